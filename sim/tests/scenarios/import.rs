//! Imports from a [simulated store](crate::source_store) under faults. A gateway reads the copies.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Lock;
use import::{Checkpoints, Counts, Error, Import, Options, Outcome, Pass, Passes, Resources, Target};
use proto::prost::Message;
use proto::wire::request::Call;
use proto::wire::{self, AccessKey, Collection, Hold, Object};
use proto::{ObjectHint, frame};
use s3::get::GetRequest;
use s3::keys::Preset;
use s3::{Gateway, KeyRing, Limits, Settings};
use sim::faults;
use sim::world::cluster::{Cluster, PROFILE, TENANT};
use sim::world::fault_class::FaultClass;
use sim::world::plan::Plan;
use simhost::net::{Sent, Tap, Verdict};
use simhost::{Death, Host, SimEnv, Stream};
use vault::{Link, Rows};

use crate::scenario;
use crate::source_store::{Attributes, Cut, Store, Version};

const BUCKET: &str = "share";
const ACCESS_KEY: &str = "reader";
const MIB: u64 = 1 << 20;
const FAULTS: [FaultClass; 5] = [
    FaultClass::KillProcess,
    FaultClass::PowerMachine,
    FaultClass::IsolateLeader,
    FaultClass::BreakConnections,
    FaultClass::TransferLeader,
];

/// The import is killed again and again. Each version arrives once, and the tenant loses nothing, so no alarm is raised.
#[test]
fn a_first_import_with_versions_survives_faults_and_raises_no_alarm() {
    for seed in seeds() {
        scenario(stormy(seed), async |cluster, _| {
            let site = Site::new(cluster, true).await;
            site.fill(30, 10);
            let replaced: usize = site.source.state.lock().keys.values().map(|it| it.len() - 1).sum();
            assert!(replaced as u64 > proto::limits::ALARM_VERSIONS_MIN, "only {replaced} older versions");

            site.import_in_storm(false, || ()).await;
            site.finish(false).await;
            let status = cluster.admin().await.unwrap().ledger(&TENANT.parse().unwrap()).await.unwrap();
            assert_eq!(status.lost.unwrap_or_default(), wire::Quantity::default());
            assert_eq!(status.ledger.unwrap_or_default().alarm, None);
        });
    }
}

/// The source gets versions, markers, tags and locks, and loses versions. One import after its last change makes both sides equal.
#[test]
fn an_import_follows_a_source_that_changes() {
    for seed in seeds() {
        scenario(stormy(seed), async |cluster, _| {
            let site = Site::new(cluster, seed % 2 == 1).await;
            site.fill(8, 3);
            site.import_in_storm(true, || site.source.change(&key(site.draws.index(10)))).await;
            site.finish(true).await;
        });
    }
}

/// A node dies during the first piece, and the import during the second. The next import does not read the first piece again.
#[test]
fn a_large_encrypted_version_continues_behind_its_last_piece() {
    scenario(Plan::bench(5), async |cluster, world| {
        let site = Site::new(cluster, true).await;
        site.source.put("large", &[33 * MIB + 1, 31 * MIB + 400_000], true);
        let cut = Some(Cut { offset: 64 * MIB + 300_000, is_damaged: false });
        site.source.state.lock().cut = cut;
        let faults = async {
            while site.source.state.lock().reads.is_empty() {
                world.sleep(Duration::from_millis(500)).await;
            }
            cluster.nodes()[0].process.kill(Death::Process, Duration::from_secs(1));
            while site.source.state.lock().cut.is_some() {
                world.sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(site.import_until(faults, false, false).await.is_none());
        assert_eq!((site.rows().await.len(), site.cache.0.lock().len()), (0, 1));

        site.source.state.lock().reads.clear();
        site.source.state.lock().cut = cut;
        let outcome = site.import(false, false).await;
        assert!(outcome.is_complete() && outcome.counts.copied == 1, "{outcome:?}");
        let reads = site.source.state.lock().reads.clone();
        assert!(reads.len() == 2 && reads.iter().all(|range| range.start > 63 * MIB), "{reads:?}");
        assert!(site.cache.0.lock().is_empty());
        site.check_copies().await;
    });
}

/// A download sends wrong bytes, and breaks after some of their shards were written. The right bytes get another key.
#[test]
fn a_repeated_download_is_encrypted_with_a_new_key() {
    scenario(Plan::bench(5), async |cluster, world| {
        let site = Site::new(cluster, true).await;
        site.source.put("secret", &[2 * MIB], true);
        site.source.state.lock().cut = Some(Cut { offset: 2 * MIB - 1, is_damaged: true });
        let keys = Arc::new(KeysOfShards::default());
        world.network().set_tap(Some(keys.clone()));
        site.finish(false).await;
        assert_eq!(keys.0.lock().len(), 2);
    });
}

/// `--delete` removes the copy of a key that is gone. It reports the keys that the source only does not list, and keeps their copies.
#[test]
fn keys_that_the_source_hides_are_not_deleted() {
    for has_versions in [false, true] {
        scenario(Plan::bench(5), async |cluster, _| {
            let site = Site::new(cluster, has_versions).await;
            for key in ["gone", "photos/1", "photos/1", "photos/2"] {
                site.source.put(key, &[100], false);
            }
            site.source.delete("photos/2");
            site.finish(true).await;

            site.source.state.lock().keys.remove("gone");
            let hidden = BTreeSet::from_iter(site.source.state.lock().keys.keys().cloned());
            site.source.state.lock().hidden = hidden.clone();
            let Counts { deleted, problems, .. } = site.import(true, false).await.counts;
            assert_eq!(BTreeSet::from_iter(problems.iter().map(|it| it.key.clone())), hidden);
            assert!(problems.iter().all(|it| it.reason.contains("does not list it")), "{problems:?}");
            assert_eq!(deleted, 1);
            site.check_copies().await;
        });
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    let seeds =
        std::env::var("CADOLE_IMPORT_SEEDS").map_or(2, |seeds| seeds.parse().expect("a number of seeds"));
    (1..=seeds).inspect(|seed| eprintln!("seed {seed}"))
}

fn stormy(seed: u64) -> Plan {
    let mut plan = Plan::bench(seed);
    plan.faults = FAULTS.map(|class| (class, Duration::from_secs(10))).into();
    plan.storm = Duration::from_secs(20);
    plan
}

fn key(number: usize) -> String {
    format!("folder/{number}")
}

/// The cluster, the source, and the machine on which an operator imports.
struct Site {
    cluster: Arc<Cluster>,
    source: Store,
    host: Host,
    cache: Arc<Cache>,
    ring: KeyRing,
    gateway: Gateway<SimEnv>,
    draws: Stream,
}

impl Site {
    /// Even seeds have a legacy sealing key, and so the older format of encryption.
    async fn new(cluster: &Arc<Cluster>, has_versions: bool) -> Self {
        let world = &cluster.world;
        let draws = world.stream("importer");
        let is_legacy = world.seed().is_multiple_of(2);
        let ring =
            if is_legacy { KeyRing::parse(&"07".repeat(32)).unwrap() } else { KeyRing::generate(&draws) };
        let operator = cluster.operator().await.unwrap();
        let grants = vec![Preset::Full.grant(None, "")];
        let key = AccessKey { id: ACCESS_KEY.into(), tenant: TENANT.into(), grants, ..Default::default() };
        let key = s3::keys::seal(&operator, &ring, key, "secret").await.unwrap();
        operator.admin().add_access_key(key).await.unwrap();

        let env = world.add_host("s3-1", "gateway/s3-1".parse().unwrap()).boot();
        let options = client::Options::new(cluster.meta_addresses());
        let client = client::Cluster::connect(env.clone(), options).await.unwrap();
        let limits = Limits::default();
        let settings = Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits };
        Self {
            cluster: cluster.clone(),
            source: Store::new(cluster, has_versions),
            host: world.add_host("importer", "operator/bob".parse().unwrap()),
            cache: Arc::default(),
            gateway: Gateway::new(env, client, ring.clone(), settings),
            ring,
            draws,
        }
    }

    /// Gives the source its history.
    fn fill(&self, keys: usize, changes_per_key: usize) {
        (0..keys * changes_per_key).for_each(|number| self.source.change(&key(number % keys)));
    }

    /// Makes the calls of `clusterctl import s3` in a new process.
    async fn command(&self, delete: bool, compares_bytes: bool) -> import::Result<Outcome> {
        let options = client::Options::new(self.cluster.meta_addresses());
        let cluster = client::Cluster::connect(self.host.boot(), options).await?;
        let target = Target::open(&cluster, &TENANT.parse().unwrap(), BUCKET.parse().unwrap()).await?;
        let options = Options {
            bucket: BUCKET.into(),
            versions: self.source.has_versions,
            source_has_lock: self.source.has_versions,
            delete,
            profile: Some(PROFILE.into()),
            ..Options::default()
        };
        let resources = Resources {
            link: Link::new(Vec::new()),
            ring: Ok(self.ring.clone()),
            checkpoints: self.cache.clone(),
            note: |_| (),
        };
        let mut import = Arc::new(Import::open(self.source.clone(), target, options, resources).await?);
        let mut passes = Passes::new(make(Pass::PLAN, &import).await?, compares_bytes, 10);
        Arc::get_mut(&mut import).expect("the plan has ended").prepare().await?;
        loop {
            if let Some(outcome) = passes.record(make(passes.pass(), &import).await?) {
                return Ok(outcome);
            }
        }
    }

    /// Returns `None` if `end` comes first, and kills the command.
    async fn import_until(
        &self,
        end: impl Future<Output = ()>,
        delete: bool,
        compares_bytes: bool,
    ) -> Option<import::Result<Outcome>> {
        let done = tokio::select! {
            biased;
            done = Box::pin(self.command(delete, compares_bytes)) => Some(done),
            () = end => None,
        };
        self.host.kill(Death::Process);
        done
    }

    async fn import(&self, delete: bool, compares_bytes: bool) -> Outcome {
        self.import_until(std::future::pending(), delete, compares_bytes).await.unwrap().unwrap()
    }

    /// Starts imports and kills them at random times, while both sides have faults. `change` is called a few times a second.
    async fn import_in_storm(&self, delete: bool, change: impl Fn()) {
        let pause = |ms_max| self.cluster.world.sleep(Duration::from_millis(self.draws.below(ms_max)));
        let is_over = Cell::new(false);
        self.source.state.lock().is_faulty = true;
        let storm = async {
            faults::storm(&self.cluster, |_| false).await;
            is_over.set(true);
            faults::calm(&self.cluster).await;
        };
        let writers = async {
            while !is_over.get() {
                change();
                pause(500).await;
            }
        };
        let operator = async {
            while !is_over.get() {
                let done = self.import_until(pause(8_000), delete, false).await;
                assert!(!matches!(done, Some(Err(Error::Refused(_)))), "{done:?}");
                // A later `--delete` would remove a doubled version, so it has to be found now.
                let rows = self.rows().await;
                let names = BTreeSet::from_iter(rows.iter().map(|it| (&it.key, it.modified_ms)));
                assert_eq!(names.len(), rows.len(), "a version is doubled: {rows:?}");
                eprintln!("{} versions after {done:?}", rows.len());
                pause(500).await;
            }
        };
        tokio::join!(biased; storm, writers, operator);
        self.source.state.lock().is_faulty = false;
    }

    /// Without faults, one import must complete the copy.
    async fn finish(&self, delete: bool) {
        let outcome = self.import(delete, true).await;
        assert!(outcome.is_complete(), "{outcome:?}");
        assert_eq!((outcome.counts.surplus, outcome.counts.foreign), (0, 0), "{outcome:?}");
        self.check_copies().await;
    }

    /// All versions in the bucket, by key, and the newest first. This waits for a cluster that is down.
    async fn rows(&self) -> Vec<Object> {
        let operator = self.cluster.operator().await.unwrap();
        let mut rows = Rows::new(&operator, &Collection::new(TENANT, BUCKET), 0, None);
        let mut objects = Vec::new();
        loop {
            match rows.next().await {
                Ok(Some(row)) if row.is_record() => {}
                Ok(Some(row)) => objects.extend(row.object),
                Ok(None) => return objects,
                Err(client::Error::Unavailable(_)) => self.cluster.world.sleep(Duration::from_secs(1)).await,
                Err(error) => unreachable!("{error}"),
            }
        }
    }

    /// The bucket has exactly the versions of the source, in their order, with all their attributes and bytes.
    async fn check_copies(&self) {
        let mut copies = BTreeMap::<String, Vec<Version>>::new();
        for object in self.rows().await.into_iter().rev() {
            let key = String::from_utf8(object.key.to_vec()).unwrap();
            let copy = self.read(&key, &object).await;
            copies.entry(key).or_default().push(copy);
        }
        let originals = self.source.state.lock().keys.clone();
        assert_eq!(Vec::from_iter(copies.keys()), Vec::from_iter(originals.keys()));
        let attributes =
            |versions: &[Version]| Vec::from_iter(versions.iter().map(|it| it.attributes.clone()));
        for ((key, copies), originals) in copies.iter().zip(originals.values()) {
            assert_eq!(attributes(copies), attributes(originals), "{key}");
            assert!(
                copies.iter().zip(originals).all(|(copy, it)| copy.bytes == it.bytes),
                "{key} has wrong bytes"
            );
        }
    }

    /// A version as S3 clients see it.
    async fn read(&self, key: &str, object: &Object) -> Version {
        let mut attributes = Attributes {
            modified_ms: object.modified_ms,
            is_marker: object.is_marker,
            ..Attributes::default()
        };
        if object.is_marker {
            return Version { attributes, bytes: Bytes::new() };
        }
        let version = if object.named { object.version } else { 0 };
        let request = GetRequest { version, ..GetRequest::new(key, None).unwrap() };
        let context = self.gateway.context(self.gateway.signer(ACCESS_KEY).await.unwrap().caller.clone());
        let mut reader = context.get_object(BUCKET, request).await.unwrap();
        let mut bytes = Vec::new();
        while let Some(piece) = reader.next().await.unwrap() {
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
        Version { attributes, bytes: bytes.into() }
    }
}

async fn make(pass: Pass, import: &Arc<Import<SimEnv, Store>>) -> import::Result<Counts> {
    let mut counts = Lock::new(Counts::default());
    pass.run(import, &counts).await?;
    Ok(std::mem::take(counts.get_mut()))
}

/// The checkpoints, which outlive the process.
#[derive(Default)]
struct Cache(Lock<BTreeMap<Vec<u8>, Vec<u8>>>);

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

/// Collects the sealed keys that the shards on the network name.
#[derive(Default)]
struct KeysOfShards(Lock<BTreeSet<Bytes>>);

impl Tap for KeysOfShards {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        if sent.opener
            && sent.index == 0
            && let Ok(request) = frame::decode::<wire::Request>(sent.bytes.slice(frame::LENGTH_BYTES..))
            && let Some(Call::WriteShard(write)) = request.call
        {
            let hint = ObjectHint::decode(write.hint).unwrap();
            self.0.lock().insert(wire::Encryption::decode(hint.encryption).unwrap().sealed_key);
        }
        Verdict::Pass
    }
}
