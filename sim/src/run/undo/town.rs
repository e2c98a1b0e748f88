//! The tenant of a drill: its buckets, its clients and its calendar. Each change of a file passes here, and enters the [`Truth`].
//!
//! The truth needs the order and the result of all changes. So a file has one change at a time, and the clients wait for an answer
//! longer than any fault lasts.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::{Admin, Bucket, DeleteError, PutError, PutOptions, S3Object};
use proto::ErrorCode;
use proto::limits::{INLINE_BYTES_MAX, NULL_VERSION, TIMEOUT_MS_MAX};
use proto::wire::change_request::Change;
use proto::wire::{self, Versioning};
use simhost::{Death, Host, SimEnv, Stream};
use tokio::sync::{RwLock, RwLockReadGuard};

use super::script::{BACKUP, BACKUPS, BUCKETS, CLERK, PRUNED_AFTER_MS, SPARE_KEYS, Script};
use super::truth::{Content, Hand, Origin, Path, Truth};
use crate::model::{Checked, ensure, message};
use crate::run::attack::clients::bytes_of;
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;

pub(super) const TOWN: &str = "nantes";
/// The cluster follows a leap of the clocks within this time, whatever the faults do.
const LEAP_LIMIT: Duration = Duration::from_secs(300);
/// The interval at which a client asks whether a file is free.
const LOOK: Duration = Duration::from_millis(20);

pub(super) struct Town {
    pub(super) cluster: Arc<Cluster>,
    pub(super) script: Script,
    pub(super) truth: Mutex<Truth>,
    /// The machine of the gateway. No fault stops it, and its clock shows the right time.
    host: Host,
    gateway: client::Cluster<SimEnv>,
    /// For the preparation and for the oracle. The operator has a connection of its own.
    pub(super) admin: Admin<SimEnv>,
    sizes: Stream,
    puts: AtomicU64,
    claimed: Mutex<BTreeSet<Path>>,
    /// Each change holds this for reading. A command that a leap of the clocks or a freeze overtakes would have an unknown result.
    calendar: RwLock<()>,
    is_frozen: AtomicBool,
}

/// The right to change some files.
pub(super) struct Claim<'a> {
    town: &'a Town,
    paths: Vec<Path>,
    _calendar: RwLockReadGuard<'a, ()>,
}

/// A client that waits until the faults let the cluster answer.
pub(super) async fn connect(cluster: &Cluster, host: &Host) -> Checked<client::Cluster<SimEnv>> {
    let mut options = client::Options::new(cluster.meta_addresses());
    options.timeout = Duration::from_millis(TIMEOUT_MS_MAX);
    Ok(client::Cluster::connect(host.boot(), options).await?)
}

impl Town {
    /// Creates the tenant, its access keys and its empty buckets.
    pub(super) async fn found(cluster: &Arc<Cluster>, script: Script) -> Checked<Self> {
        let operator =
            connect(cluster, &cluster.world.add_host("founder", "operator/carol".parse()?)).await?;
        operator.admin().create_tenant(&TOWN.parse()?).await?;
        for key in [CLERK, BACKUP].into_iter().chain(SPARE_KEYS) {
            cluster.add_access_key(&operator, key, TOWN).await?;
        }
        let tenant = operator.tenant(TOWN.parse()?);
        for name in BUCKETS {
            let bucket = tenant.bucket(name.parse()?);
            tenant.create_bucket(bucket.name(), &PROFILE.parse()?).await?;
            if script.versioned.contains(&name) {
                bucket.set(message!(SetBucket { versioning: i32::from(Versioning::Enabled) })).await?;
            }
        }
        let routine = message!(Routine { pruned_after_ms: PRUNED_AFTER_MS });
        tenant.bucket(BACKUPS.parse()?).set(message!(SetBucket { routine })).await?;

        let host = cluster.world.add_host("gateway", "gateway/s3".parse()?);
        Ok(Self {
            cluster: cluster.clone(),
            script,
            truth: Mutex::default(),
            gateway: connect(cluster, &host).await?,
            host,
            admin: operator.admin(),
            sizes: cluster.world.stream("load").fork("sizes"),
            puts: AtomicU64::new(0),
            claimed: Mutex::default(),
            calendar: RwLock::new(()),
            is_frozen: AtomicBool::new(false),
        })
    }

    /// The right time.
    pub(super) fn now_ms(&self) -> u64 {
        self.host.wall_ms()
    }

    pub(super) fn bucket(&self, key: &str, name: &str) -> Checked<Bucket<SimEnv>> {
        Ok(self.gateway.acting_for(key).tenant(TOWN.parse()?).bucket(name.parse()?))
    }

    /// The versions of each file of a bucket, the newest first.
    pub(super) async fn list(&self, name: &'static str) -> Checked<BTreeMap<Path, Vec<S3Object>>> {
        let bucket = self.gateway.tenant(TOWN.parse()?).bucket(name.parse()?);
        let mut files = BTreeMap::<Path, Vec<S3Object>>::new();
        let mut next = Some((Bytes::new(), 0));
        while let Some((after_key, after_version)) = next {
            let page = bucket.versions(message!(ListVersions { after_key, after_version })).await?;
            for version in page.versions {
                let key = String::from_utf8_lossy(version.info.key.as_bytes()).into_owned();
                files.entry(Path { bucket: name, key }).or_default().push(version);
            }
            next = page.next;
        }
        Ok(files)
    }

    /// The settings of a bucket.
    pub(super) async fn settings(&self, name: &str) -> Checked<wire::Bucket> {
        Ok(self.gateway.tenant(TOWN.parse()?).bucket(name.parse()?).settings().await?)
    }

    /// The bytes of a file.
    pub(super) async fn read(&self, path: &Path) -> Checked<Vec<u8>> {
        let bucket = self.gateway.tenant(TOWN.parse()?).bucket(path.bucket.parse()?);
        let mut stream = bucket.get(&path.key.parse()?, Default::default()).await?;
        let mut bytes = Vec::new();
        while let Some(piece) = stream.next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }

    /// Waits until nobody else changes these files.
    pub(super) async fn claim(&self, paths: Vec<Path>) -> Claim<'_> {
        let calendar = self.calendar.read().await;
        while paths.iter().any(|path| lock(&self.claimed).contains(path)) {
            self.cluster.world.sleep(LOOK).await;
        }
        lock(&self.claimed).extend(paths.iter().cloned());
        Claim { town: self, paths, _calendar: calendar }
    }

    /// Runs a step while no change is under way. The step returns whether it has frozen the tenant.
    pub(super) async fn freeze_by(&self, step: impl AsyncFnOnce() -> Checked<bool>) -> Checked {
        let _calendar = self.calendar.write().await;
        self.is_frozen.fetch_or(step().await?, Ordering::Relaxed);
        Ok(())
    }

    /// If so, each change is refused, even if its answer gets lost.
    pub(super) fn is_frozen(&self) -> bool {
        self.is_frozen.load(Ordering::Relaxed)
    }

    /// Lets time pass at once: all wall clocks leap, and the cluster takes the leap for real time.
    pub(super) async fn leap(&self, by_ms: u64) -> Checked {
        let _calendar = self.calendar.write().await;
        let world = &self.cluster.world;
        world.event(None, "leap", &[by_ms], || format!("{} pass", proto::time::Period(by_ms)));
        for host in world.hosts() {
            host.jump_wall(by_ms.cast_signed());
        }
        lock(&self.truth).missing.clear();
        let leapt_ms = self.now_ms();
        let has_followed = async || {
            let status = self.admin.status().await?;
            ensure!(status.cluster_time_ms >= leapt_ms, "cluster time does not follow the clocks");
            let held_ms = status.protection.unwrap_or_default().held_back_ms;
            if held_ms > 0 {
                self.admin.request_change(Change::ReleaseTimeMs(held_ms)).await?;
            }
            Checked::Ok(())
        };
        self.cluster.persist(LEAP_LIMIT, Duration::from_millis(200), has_followed).await?;
        // A client dates its commands by the last time that it has heard.
        self.settings(BACKUPS).await.map(drop)
    }

    /// A running server follows its clock at most a day forward.
    pub(super) async fn restart_metas(&self) -> Checked {
        for meta in self.cluster.metas() {
            meta.process.kill(Death::Process, Duration::ZERO);
        }
        Ok(self.admin.status().await.map(drop)?)
    }
}

impl Claim<'_> {
    /// Puts a new version. Returns false if the cluster has refused it.
    pub(super) async fn put(&self, hand: Hand, path: &Path, origin: Origin) -> Checked<bool> {
        let town = self.town;
        let label = format!("{origin:?}/{}", town.puts.fetch_add(1, Ordering::Relaxed));
        // Most files lie in the metadata, which keeps a run short.
        let size =
            if town.sizes.chance(20_000) { 5 * INLINE_BYTES_MAX as u64 } else { town.sizes.between(1, 60) };
        let options = PutOptions { content_type: label.clone(), ..Default::default() };
        let (bucket, key) = (town.bucket(hand.key, path.bucket)?, path.key.parse()?);
        let put =
            bucket.put_with_facts(&key, bytes_of(&label, size), options, Bytes::new(), ready(Ok(None))).await;
        town.cluster.world.tell(None, || format!("{hand:?} puts {label} as {path}: {put:?}"));
        town.cluster.count_operation(FaultClass::UndoDrill, put.is_ok());
        let (receipt, versioning) = match put {
            Ok(reply) => reply,
            // The client had a grant from before the last leap, so none of its attempts can have succeeded.
            Err(error) if error.code() == Some(ErrorCode::CommandExpired) => return Ok(false),
            Err(unknown @ PutError::Unknown(_)) if !town.is_frozen() => return Err(unknown.into()),
            Err(_) => return Ok(false),
        };
        let id = if versioning == Versioning::Enabled { receipt.version.0 } else { NULL_VERSION };
        let content = Content { label, size, origin, key: hand.key, time_ms: town.now_ms(), id };
        lock(&town.truth).put(hand, path, content);
        Ok(true)
    }

    /// Deletes a file, or with an `id` that version. Returns false if the cluster has refused it.
    pub(super) async fn delete(&self, hand: Hand, path: &Path, id: u64) -> Checked<bool> {
        let town = self.town;
        let bucket = town.bucket(hand.key, path.bucket)?;
        let deleted = bucket.delete_version(&path.key.parse()?, id, Default::default()).await;
        let Some(reply) = self.answer(hand, &format!("{path}, version {id}"), deleted)? else {
            return Ok(false);
        };
        if reply.existed || reply.marker != 0 {
            lock(&town.truth).delete(hand, path, id, town.now_ms());
        }
        Ok(true)
    }

    /// Deletes files or versions of one bucket in one command. Returns false if the cluster has refused it.
    pub(super) async fn delete_many(&self, hand: Hand, versions: &[(Path, u64)]) -> Checked<bool> {
        let town = self.town;
        let Some((first, _)) = versions.first() else { return Ok(true) };
        let mut keys = Vec::new();
        for (path, id) in versions {
            keys.push((path.key.parse()?, *id));
        }
        let deleted = town.bucket(hand.key, first.bucket)?.delete_many(&keys).await;
        if self.answer(hand, &format!("{versions:?}"), deleted)?.is_none() {
            return Ok(false);
        }
        for (path, id) in versions {
            lock(&town.truth).delete(hand, path, *id, town.now_ms());
        }
        Ok(true)
    }

    /// `None` for a refusal.
    fn answer<T: std::fmt::Debug>(
        &self,
        hand: Hand,
        subject: &str,
        deleted: Result<T, DeleteError>,
    ) -> Checked<Option<T>> {
        let cluster = &self.town.cluster;
        cluster.world.tell(None, || format!("{hand:?} deletes {subject}: {deleted:?}"));
        cluster.count_operation(FaultClass::UndoDrill, deleted.is_ok());
        match deleted {
            Err(unknown @ DeleteError::Unknown(_)) if !self.town.is_frozen() => Err(unknown.into()),
            answered => Ok(answered.ok()),
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        lock(&self.town.claimed).retain(|path| !self.paths.contains(path));
    }
}
