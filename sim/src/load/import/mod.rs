//! An operator imports a bucket from a [simulated store](source) with the code of `clusterctl import s3`. A gateway reads the copies.

pub mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use env::Lock;
use import::{Checkpoints, Counts, Import, Options, Outcome, Pass, Passes, Resources, Target};
use proto::wire::{self, Collection, Hold, Object};
use s3::RequestContext;
use s3::get::GetRequest;
use simhost::{Death, Host, SimEnv, Stream};
use vault::{Link, Rows};

use super::gateway;
use crate::world::cluster::{Cluster, PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::verdict::{Checked, Kind};
use source::{Attributes, Store, Version};

/// The name of this checker in [`crate::checkers::TABLE`].
pub(crate) const NAME: &str = "import";
const BUCKET: &str = "share";

/// The source, and the machine on which an operator imports.
pub struct Importer {
    /// The cluster was full or its clock was behind, so the last import has to follow the healing.
    pub(crate) is_postponed: AtomicBool,
    /// The bucket that is imported.
    pub source: Store,
    /// The checkpoints, which outlive the process.
    pub cache: Arc<Cache>,
    cluster: Arc<Cluster>,
    host: Host,
    /// The machine of the gateway that reads the copies.
    reader: Host,
    draws: Stream,
}

/// Checkpoints in memory.
#[derive(Default)]
pub struct Cache(pub Lock<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Importer {
    /// Gives the source a history of `changes` changes of `keys` keys.
    ///
    /// # Errors
    ///
    /// When the simulator has an invalid name.
    pub fn new(cluster: &Arc<Cluster>, has_versions: bool, keys: usize, changes: usize) -> Checked<Self> {
        let world = &cluster.world;
        let host = world.add_host("s3-importer", "operator/bob".parse()?);
        let source = Store::new(cluster, host.clone(), has_versions);
        (0..changes).for_each(|number| source.change(&key(number % keys)));
        Ok(Self {
            is_postponed: AtomicBool::new(false),
            source,
            cache: Arc::default(),
            cluster: cluster.clone(),
            host,
            reader: gateway::add_host(cluster, "s3-reader"),
            draws: world.stream("importer"),
        })
    }

    /// Starts imports and kills them at random times until the faults end. The source fails, too. With `follows`, it changes a few
    /// times a second, and the imports delete what it has lost.
    ///
    /// # Errors
    ///
    /// When an import has doubled a version. A later `--delete` would hide that.
    pub async fn work(&self, follows: bool) -> Checked {
        let pause = |ms_max| self.cluster.world.sleep(Duration::from_millis(self.draws.below(ms_max)));
        self.source.state.lock().is_faulty = true;
        let writers = async {
            while follows && !self.cluster.faults.is_calm() {
                self.source.change(&key(self.draws.index(10)));
                pause(500).await;
            }
        };
        let operator = async {
            while !self.cluster.faults.is_calm() {
                let done = self.import_until(pause(8_000), follows, false).await;
                self.cluster.world.tell(None, || format!("an import has ended with {done:?}"));
                let rows = self.rows().await.unwrap_or_default();
                self.cluster.count_operation(FaultClass::Import, !rows.is_empty());
                if BTreeSet::from_iter(rows.iter().map(|it| (&it.key, it.modified_ms))).len() < rows.len() {
                    return Err(format!("a version is doubled: {rows:?}").into());
                }
                pause(500).await;
            }
            Ok(())
        };
        let ((), worked) = tokio::join!(biased; writers, operator);
        self.source.state.lock().is_faulty = false;
        worked
    }

    /// Whether an import has failed for the time of a version, while a jump of the clocks keeps cluster time behind the source.
    pub(crate) fn is_too_early(&self, failure: &str) -> bool {
        let last_ms = self.source.state.lock().last_ms;
        failure.contains("check the clocks of both sides")
            && self.cluster.plan.has(FaultClass::ClockJump)
            && oracle::latest(&self.cluster).is_some_and(|it| it.machine.totals().cluster_time_ms < last_ms)
    }

    /// Runs an import, which has to complete the copy.
    ///
    /// # Errors
    ///
    /// When it does not.
    pub async fn finish(&self, delete: bool) -> Checked {
        self.complete(delete, true).await
    }

    async fn complete(&self, delete: bool, compares_bytes: bool) -> Checked {
        let done = self.import_until(std::future::pending(), delete, compares_bytes).await;
        let outcome = done.ok_or("it was killed")??;
        let is_exact = outcome.is_complete() && outcome.counts.surplus + outcome.counts.foreign == 0;
        if is_exact { Ok(()) } else { Err(format!("the last import has ended with {outcome:?}").into()) }
    }

    /// Imports a further key, and restores the bucket to the time before. The key has to go, although its date is older.
    ///
    /// # Errors
    ///
    /// When it stays, or a step fails.
    pub(crate) async fn undo(&self) -> Checked {
        let key = format!("mistake/{}", self.draws.u64());
        self.source.put(&key, &[100], false);
        self.cluster.world.sleep(Duration::from_secs(2)).await;
        let operator = self.cluster.operator().await?;
        let as_of_ms = operator.admin().status().await?.cluster_time_ms;
        self.cluster.world.sleep(Duration::from_secs(1)).await;
        // A comparison of all bytes might outlast the grace period, within which the restore has to begin.
        self.complete(true, false).await?;
        let restore = wire::Restore {
            tenant: TENANT.into(),
            bucket: BUCKET.into(),
            prefix: key.clone().into(),
            is_key: true,
            as_of_ms,
            removes_newer: true,
            ..Default::default()
        };
        let id = operator.admin().begin_restore(&restore, &Default::default()).await?.id;
        while operator.admin().tasks().await?.tasks.iter().any(|task| task.id == id && task.is_active()) {
            self.cluster.world.sleep(Duration::from_millis(200)).await;
        }
        if self.rows().await?.iter().any(|row| row.key == key) {
            let text = format!("a restore to {as_of_ms} has left {key}, which was imported later");
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, NAME, text);
        }
        self.cluster.world.probe("a restore undid an import");
        self.finish(true).await
    }

    /// Runs an import in a new process. Returns `None` if `end` comes first, and kills the process.
    pub async fn import_until(
        &self,
        end: impl Future<Output = ()>,
        delete: bool,
        compares_bytes: bool,
    ) -> Option<Checked<Outcome>> {
        let done = tokio::select! {
            biased;
            done = Box::pin(self.command(delete, compares_bytes)) => Some(done),
            () = end => None,
        };
        self.host.kill(Death::Process);
        done
    }

    async fn command(&self, delete: bool, compares_bytes: bool) -> Checked<Outcome> {
        let options = client::Options::new(self.cluster.meta_addresses());
        let cluster = client::Cluster::connect(self.host.boot(), options).await?;
        let target = Target::open(&cluster, &TENANT.parse()?, BUCKET.parse()?).await?;
        // A recoding may have given the bucket another profile.
        let is_new = cluster.tenant(TENANT.parse()?).bucket(BUCKET.parse()?).settings().await.is_err();
        let options = Options {
            bucket: BUCKET.into(),
            versions: self.source.has_versions,
            source_has_lock: self.source.has_versions,
            delete,
            profile: is_new.then(|| PROFILE.into()),
            ..Options::default()
        };
        let ring = Ok(lock(&self.cluster.sealing).clone());
        let resources =
            Resources { link: Link::new(Vec::new()), ring, checkpoints: self.cache.clone(), note: |_| () };
        let mut import = Arc::new(Import::open(self.source.clone(), target, options, resources).await?);
        let mut passes = Passes::new(make(Pass::PLAN, &import).await?, compares_bytes, 10);
        Arc::get_mut(&mut import).ok_or("the plan has not ended")?.prepare().await?;
        loop {
            if let Some(outcome) = passes.record(make(passes.pass(), &import).await?) {
                return Ok(outcome);
            }
        }
    }

    /// All versions in the bucket, by key, and the newest first.
    ///
    /// # Errors
    ///
    /// When the cluster does not answer.
    pub async fn rows(&self) -> Checked<Vec<Object>> {
        let operator = self.cluster.operator().await?;
        let mut rows = Rows::new(&operator, &Collection::new(TENANT, BUCKET), 0, None);
        let mut objects = Vec::new();
        while let Some(row) = rows.next().await? {
            objects.extend((!row.is_record()).then_some(row.object).flatten());
        }
        Ok(objects)
    }

    /// Checks that the bucket has exactly the versions of the source, in their order, with all their attributes and bytes.
    ///
    /// # Errors
    ///
    /// Describes the first difference.
    pub async fn check_copies(&self) -> Checked {
        // The listing comes first, because its answer tells the operator's client the cluster time, which may have leapt.
        let rows = self.rows().await?;
        let id = format!("READER{}", self.draws.u64());
        self.cluster.add_access_key(&self.cluster.operator().await?, &id, TENANT).await?;
        let gateway = gateway::connect(&self.cluster, self.reader.boot())
            .await
            .ok_or("no server answers the gateway")?;
        let context = gateway.context(gateway.signer(&id).await?.caller.clone());
        let mut copies = BTreeMap::<String, Vec<Version>>::new();
        for object in rows.into_iter().rev() {
            let key = String::from_utf8(object.key.to_vec())?;
            let copy = read(&context, &key, &object).await?;
            copies.entry(key).or_default().push(copy);
        }
        self.reader.kill(Death::Process);
        let originals = &self.source.state.lock().keys;
        let Some(key) =
            copies.keys().chain(originals.keys()).find(|key| copies.get(*key) != originals.get(*key))
        else {
            return Ok(());
        };
        let attributes = |versions: Option<&Vec<Version>>| {
            Vec::from_iter(versions.into_iter().flatten().map(|it| it.attributes.clone()))
        };
        let found = attributes(copies.get(key));
        let expected = attributes(originals.get(key));
        Err(format!("the bytes or attributes of {key} differ: found {found:?}, expected {expected:?}").into())
    }
}

/// A version as S3 clients see it.
async fn read(context: &RequestContext<SimEnv>, key: &str, object: &Object) -> Checked<Version> {
    let mut attributes =
        Attributes { modified_ms: object.modified_ms, is_marker: object.is_marker, ..Attributes::default() };
    if object.is_marker {
        return Ok(Version { attributes, bytes: Bytes::new() });
    }
    let version = if object.named { object.version } else { 0 };
    let mut reader =
        context.get_object(BUCKET, GetRequest { version, ..GetRequest::new(key, None)? }).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = reader.next().await? {
        bytes.extend_from_slice(&piece);
    }
    let client::S3Object { info, facts, .. } = reader.head.object.clone();
    attributes.etag = s3::etag::of(&info, &facts);
    for run in &facts.part_sizes {
        attributes.part_sizes.extend(std::iter::repeat_n(run.size, run.parts as usize));
    }
    attributes.content_type = info.content_type;
    attributes.metadata = info.user_metadata;
    attributes.is_encrypted = facts.encryption.is_some();
    attributes.lock = facts.lock.unwrap_or_default();
    // A hold that follows later is an operator's.
    if attributes.lock.is_held() {
        attributes.lock.set_hold(Hold::Set);
    }
    attributes.tags = facts.tags;
    attributes.headers = facts.headers;
    attributes.headers.remove("x-cadole-import");
    Ok(Version { attributes, bytes: bytes.into() })
}

fn key(number: usize) -> String {
    format!("folder/{number}")
}

async fn make(pass: Pass, import: &Arc<Import<SimEnv, Store>>) -> import::Result<Counts> {
    let mut counts = Lock::new(Counts::default());
    pass.run(import, &counts).await?;
    Ok(std::mem::take(counts.get_mut()))
}

impl Checkpoints for Cache {
    fn save(&self, id: &[u8], checkpoint: &[u8]) {
        self.0.lock().insert(id.to_vec(), checkpoint.to_vec());
    }

    fn load(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.0.lock().get(id).cloned()
    }

    fn remove(&self, id: &[u8]) {
        self.0.lock().remove(id);
    }
}
