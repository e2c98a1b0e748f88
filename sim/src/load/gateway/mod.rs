//! The load on an S3 gateway, together with all other load. It puts versioned objects as a whole, in parts and as
//! copies, and reads, lists and deletes them. Some parts, completions and copies arrive twice or late: see [`repeats`].
//!
//! A machine runs the production code of gateways. One worker executes one operation at a time in buckets of its own,
//! so that a small [`model`] can predict the result. If an operation has an unknown outcome, its key is doubtful from
//! then on, and the worker uses another key. After the repairs, every version must be listed and readable, with or without
//! the effect of such an operation, the counters of each bucket must match its listing, and expired objects must be gone.

mod model;
mod repeats;
pub mod rotation;
mod worker;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use client::{Cluster as Client, Options};
use env::{Clock, Env, Spawn};
use keys::KeyError;
use proto::{Level, wire};
use s3::get::GetRequest;
use s3::list::ListRequest;
use s3::{Gateway, Limits, RequestContext, Settings};
use simhost::{Host, SimEnv, Stream, TaskHandle};

use crate::history::verify;
use crate::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::process::{Process, lock};
use crate::world::verdict::{Checked, Kind};
use model::{ANY_TAG, Bucket, Key, Version};
use worker::Worker;

/// The name of this checker in [`crate::checkers::TABLE`].
pub(crate) const NAME: &str = "s3";
const KEY: &str = "CADOLESIM";
/// Smaller than the limits of real gateways.
const LIMITS: Limits = Limits { memory_bytes: 1 << 24, part_bytes_min: 100 };
/// Objects and uploads under this prefix expire after `EXPIRY_MS`, and so do older versions and markers.
const EXPIRING: &str = "e/";
const EXPIRY_MS: u64 = 2_000;
/// Everything that expires must be gone within this time after the last fault.
const EXPIRED_WITHIN: Duration = Duration::from_secs(120);
/// Pause between two attempts to create the access key.
const REST: Duration = Duration::from_secs(3);
/// Operators copy a new file of sealing keys to a gateway within this time.
const COPY_MS_MAX: u64 = 2_000;
/// The most entries of a page.
const PAGE_MAX: u64 = 5;

/// The expected buckets. They outlive the processes of the gateway's machine.
#[derive(Default)]
struct State {
    buckets: Mutex<BTreeMap<String, Bucket>>,
    /// The upload that was completed last.
    completed: Mutex<Option<repeats::Completed>>,
    is_over: AtomicBool,
}

/// The load on the gateway. `None` in runs without a gateway.
pub(crate) struct Load(Option<Arc<State>>);

/// Starts the gateway's machine, if the plan has a gateway.
pub(crate) fn start(cluster: &Arc<Cluster>) -> Load {
    if !cluster.plan.has(FaultClass::Gateway) {
        return Load(None);
    }
    let pause_ms_max = cluster.plan.gateway_pause_ms_max;
    let draws = cluster.world.stream("gateway");
    cluster.world.spawn("access-key", make_key(cluster.clone(), KEY));
    let state = Arc::new(State::default());
    let host = add_host(cluster, "s3-1");
    if let Some(sites) = cluster.plan.sites {
        sites.place(&cluster.world, &host, sites.count);
    }
    // The cluster owns the process, so the process has only a weak reference to the cluster.
    let (weak, shared): (Weak<Cluster>, _) = (Arc::downgrade(cluster), state.clone());
    let process = Process::supervise(host, Level::NEWEST, move |env, _| {
        let Some(cluster) = weak.upgrade() else { return };
        let worker = Worker { cluster, state: shared.clone(), env: env.clone(), draws: draws.clone() };
        env.spawn().spawn("gateway", worker.run(pause_ms_max));
    });
    cluster.add_client(process);
    Load(Some(state))
}

pub(super) fn add_host(cluster: &Cluster, name: &str) -> Host {
    // These names are valid.
    let identity = format!("gateway/{name}").parse().unwrap_or_else(|error| unreachable!("{error}"));
    cluster.world.add_host(name, identity)
}

/// Creates an access key as soon as the cluster allows it.
pub(super) async fn make_key(cluster: Arc<Cluster>, id: &str) {
    loop {
        if let Ok(operator) = cluster.operator().await {
            match cluster.add_access_key(&operator, id, TENANT).await {
                Ok(()) => return,
                Err(KeyError::Cluster(error)) if error.code() == Some(proto::ErrorCode::AlreadyExists) => {
                    return;
                }
                Err(_) => {}
            }
        }
        cluster.world.sleep(REST).await;
    }
}

/// Creates a gateway with the production code of `cadole-s3`.
pub(crate) async fn connect(cluster: &Cluster, env: SimEnv) -> Option<Gateway<SimEnv>> {
    connect_with(cluster, env, |_| ()).await
}

/// Like [`connect`]. `adjust` gets the gateway's client.
pub(super) async fn connect_with(
    cluster: &Cluster,
    env: SimEnv,
    adjust: impl FnOnce(&Client<SimEnv>),
) -> Option<Gateway<SimEnv>> {
    let tunables = &cluster.plan.tunables;
    let mut options = Options::new(cluster.meta_addresses());
    options.timeout = tunables.timeout;
    options.shard_timeout = tunables.shard_timeout;
    let client = Client::connect(env.clone(), options).await.ok()?;
    client.set_extent_stripes_max(tunables.extent_stripes_max);
    client.set_part_time(tunables.part_time);
    if let Some(site) = cluster.site_of_host(env.life().host().id()) {
        client.set_site(crate::world::sites::label(site));
    }
    adjust(&client);
    let settings = Settings { profile: PROFILE.parse().ok()?, public: BTreeMap::new(), limits: LIMITS };
    Some(Gateway::new(env, client, lock(&cluster.sealing).clone(), settings))
}

/// Lets a gateway follow the file of sealing keys, and report them and the uses of access keys. A rotation waits a minute for a
/// gateway that does not.
pub(crate) fn start_reports(cluster: &Cluster, gateway: &Gateway<SimEnv>) -> TaskHandle {
    let reporter = gateway.clone();
    let file = cluster.sealing.clone();
    gateway.env().spawn().spawn("reports", async move {
        let env = reporter.env();
        let copies = async {
            loop {
                let pause_ms = env.rng().u64() % COPY_MS_MAX;
                env.clock().sleep(Duration::from_millis(pause_ms)).await;
                reporter.set_ring(lock(&file).clone());
            }
        };
        tokio::select! {
            biased;
            never = reporter.report_key_uses() => match never {},
            () = copies => {}
        }
    })
}

impl Load {
    /// Prevents further operations of the worker. An operation in progress ends with the clients' machines.
    pub(crate) fn end(&self) {
        if let Load(Some(state)) = self {
            state.is_over.store(true, Ordering::Relaxed);
        }
    }

    /// Compares a repaired cluster with the expected buckets. That may be a vault which has taken over.
    pub(crate) async fn check(&self, cluster: &Cluster) {
        let Load(Some(state)) = self else { return };
        let buckets = lock(&state.buckets).clone();
        if buckets.is_empty() {
            return;
        }
        let host = add_host(cluster, "s3-auditor");
        let found = async {
            let gateway = connect(cluster, host.boot()).await.ok_or("nobody answers the gateway")?;
            let signer = gateway.signer(KEY).await.map_err(|refusal| refusal.to_string())?;
            let work = gateway.context(signer.caller.clone());
            let draws = cluster.world.stream("s3 auditor");
            for (name, bucket) in buckets.iter().filter(|(_, bucket)| !bucket.may_be_absent) {
                check_bucket(cluster, &work, name, bucket, &draws)
                    .await
                    .map_err(|text| format!("{name}: {text}"))?;
                cluster.world.probe(match cluster.prefix {
                    "" => "a bucket of the gateway was audited",
                    _ => "a vault served the gateway's objects",
                });
            }
            for name in buckets.iter().filter(|(_, bucket)| bucket.is_gone).map(|(name, _)| name) {
                deleted(cluster, &work, name).await?;
            }
            read_clients_objects(&work, &draws).await.map_err(|error| format!("{BUCKET}: {error}"))
        };
        if let Err(text) = found.await {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
        host.kill(simhost::Death::Process);
    }
}

/// A gateway serves the objects that clients have put with the library.
async fn read_clients_objects(work: &RequestContext<SimEnv>, draws: &Stream) -> Checked {
    let all = list(work, BUCKET, draws).await?;
    for client::S3Object { info, .. } in (0..3).filter_map(|_| draws.pick(&all)) {
        let mut reader = work.get_object(BUCKET, GetRequest::new(info.key.as_str(), None)?).await?;
        let mut bytes = Vec::new();
        while let Some(piece) = reader.next().await? {
            bytes.extend_from_slice(&piece);
        }
        if bytes.len() as u64 != info.size || !verify::is_content_of(&reader.head.object.info, &bytes) {
            return Err(format!("{} has wrong bytes", info.key).into());
        }
    }
    Ok(())
}

/// A deleted bucket is invisible at once, and all its data is removed after some time.
async fn deleted(cluster: &Cluster, work: &RequestContext<SimEnv>, name: &str) -> Result<(), String> {
    if work.head_bucket(name).await.is_ok() {
        return Err(format!("{name} was deleted, and is there"));
    }
    let admin = cluster.admin().await.map_err(|error| error.to_string())?;
    let deadline = cluster.world.now().saturating_add(EXPIRED_WITHIN);
    loop {
        let tasks = admin.tasks().await.map_err(|error| error.to_string())?.tasks;
        let task = tasks.into_iter().find(|task| task.bucket == name);
        match task {
            Some(task) if task.state() != wire::TaskState::Done && cluster.world.now() < deadline => {
                cluster.world.sleep(REST).await;
            }
            Some(task) if task.state() != wire::TaskState::Done => {
                return Err(format!("{name} was not deleted in time: {task:?}"));
            }
            _ => return Ok(()),
        }
    }
}

async fn check_bucket(
    cluster: &Cluster,
    work: &RequestContext<SimEnv>,
    name: &str,
    bucket: &Bucket,
    draws: &Stream,
) -> Result<(), String> {
    let text = |refusal: s3::Error| refusal.to_string();
    expired(work, name, draws).await?;
    let all = list(work, name, draws).await.map_err(text)?;
    compare(bucket, &all)?;
    for (key, expected) in &bucket.keys {
        if expected.is_doubtful {
            let listed = all.iter().filter(|found| found.info.key.as_str() == key);
            check_doubtful(work, (name, key), expected, &Vec::from_iter(listed)).await?;
            cluster.world.probe("a doubtful key was audited");
            continue;
        }
        for version in &expected.versions {
            worker::read(work, name, key, version, None).await.map_err(text)??;
        }
    }
    let counted = work.head_bucket(name).await.map_err(text)?;
    let objects = all.iter().filter(|found| found.is_latest && !found.is_marker).count();
    let bytes = stored_bytes(cluster, name).await.map_err(|error| error.to_string())?;
    let expected = (objects as u64, (all.len() - objects) as u64, bytes);
    let found = (counted.objects, counted.older_versions, counted.bytes + counted.older_bytes);
    if expected != found {
        return Err(format!("objects, older versions and bytes are {expected:?}, but counted {found:?}"));
    }
    let total = counted.bytes + counted.older_bytes + counted.upload_bytes;
    match bucket.quota {
        Some(quota) if total > quota => Err(format!("it has {total} bytes, and a quota of {quota}")),
        _ => Ok(()),
    }
}

/// A key has its acknowledged versions, with or without the effect of its last operation.
async fn check_doubtful(
    work: &RequestContext<SimEnv>,
    (bucket, key): (&str, &str),
    expected: &Key,
    listed: &[&client::S3Object],
) -> Result<(), String> {
    let ids =
        Vec::from_iter(listed.iter().map(|found| s3::versions::name(found.is_named, found.info.version)));
    if let Some(gone) =
        expected.versions.iter().find(|it| !ids.contains(&it.id) && !expected.may_lack(&it.id))
    {
        return Err(format!("{key} lacks the acknowledged version {}, after {:?}", gone.id, expected.intent));
    }
    for (id, found) in ids.into_iter().zip(listed) {
        let mut verdict = Err(format!("{key} has the version {id}, which no operation has made"));
        for pieces in expected.may_have(&id).into_iter().filter(|pieces| pieces.is_none() == found.is_marker)
        {
            let needs_key = found.facts.encryption.as_ref().is_some_and(|it| it.is_customers);
            let version = Version { id: id.clone(), pieces, tag: Some(ANY_TAG), needs_key };
            verdict = verdict
                .or(worker::read(work, bucket, key, &version, None).await.map_err(|it| it.to_string())?);
        }
        verdict?;
    }
    Ok(())
}

/// The bytes of all versions as the cluster lists them. Unlike the sizes that a gateway lists, they include the tags of segments.
async fn stored_bytes(cluster: &Cluster, name: &str) -> Result<u64, client::Error> {
    let bucket = cluster.operator().await?.tenant(TENANT.parse()?).bucket(name.parse()?);
    let (mut bytes, mut next) = (0, Some(Default::default()));
    while let Some((after_key, after_version)) = next {
        let page = bucket
            .versions(wire::ListVersions { after_key, after_version, limit: 100, ..Default::default() })
            .await?;
        bytes += page.versions.iter().map(|found| found.info.size).sum::<u64>();
        next = page.next;
    }
    Ok(bytes)
}

/// Waits until all expired objects, versions and uploads are gone.
async fn expired(work: &RequestContext<SimEnv>, name: &str, draws: &Stream) -> Result<(), String> {
    let text = |refusal: s3::Error| refusal.to_string();
    let deadline = work.env().clock().now().after(EXPIRED_WITHIN);
    loop {
        let all = list(work, name, draws).await.map_err(text)?;
        let left = all.iter().find(|found| found.info.key.as_str().starts_with(EXPIRING));
        let asked = ListRequest { prefix: EXPIRING.into(), entries_max: 1, ..ListRequest::default() };
        let uploads = work.list_uploads(name, asked, bytes::Bytes::new()).await.map_err(text)?.uploads;
        if left.is_none() && uploads.is_empty() {
            return Ok(());
        }
        if work.env().clock().now() >= deadline {
            return Err(format!("this should have expired: {left:?}, {uploads:?}"));
        }
        work.env().clock().sleep(REST).await;
    }
}

/// Lists all versions and markers of a bucket, in small pages.
async fn list(
    work: &RequestContext<SimEnv>,
    bucket: &str,
    draws: &Stream,
) -> Result<Vec<client::S3Object>, s3::Error> {
    let (mut all, mut after) = (Vec::new(), (bytes::Bytes::new(), 0));
    loop {
        let entries_max = usize::try_from(draws.between(1, PAGE_MAX)).unwrap_or(1);
        let asked = ListRequest { after: after.0, entries_max, ..ListRequest::default() };
        let page = work.list_versions(bucket, asked, after.1).await?;
        all.extend(page.versions);
        match page.next {
            Some(next) => after = next,
            None => return Ok(all),
        }
    }
}

/// Checks that the listing contains exactly the expected versions of all keys that are not doubtful, in order.
fn compare(bucket: &Bucket, all: &[client::S3Object]) -> Result<(), String> {
    let is_certain = |key: &str| bucket.keys.get(key).is_some_and(|key| !key.is_doubtful);
    let told = all.iter().filter(|found| is_certain(found.info.key.as_str())).map(|found| {
        let id = s3::versions::name(found.is_named, found.info.version);
        (found.info.key.to_string(), id, found.is_marker)
    });
    let (told, expected): (Vec<_>, _) = (told.collect(), bucket.listed());
    if told == expected { Ok(()) } else { Err(format!("{expected:?} should be listed, not {told:?}")) }
}
