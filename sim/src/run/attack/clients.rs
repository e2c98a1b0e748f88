//! The clients of an attack: the owner of the victim, an intruder with its access key, and another tenant.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, PutError, PutOptions, Tenant};
use proto::limits::DAY_MS;
use proto::{ErrorCode, ObjectKey, wire};
use simhost::{SimEnv, Stream};
use wire::Versioning;

use super::contents::Name;
use super::{Attack, BUCKETS, DISK_BYTES, Outcome, SECOND, VAULT, VICTIM};
use crate::checkers::attack::GRACE;
use crate::world::cluster::PROFILE;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::process::lock;

/// Number of keys in a bucket.
const KEYS: u64 = 6;
/// No run lasts this long.
pub(super) const MONTH_MS: u64 = 30 * DAY_MS;
/// A bucket that only the intruder creates.
const RANSOM: &str = "ransom";
/// Until shards fill this share of some disk, a tenant with few deleted bytes must find room. Headers and reserves take a quarter of
/// these small disks.
const ROOM_PERCENT: u64 = 72;
/// The leader knows within this time that disks have become emptier.
const ROOM_REPORTED: Duration = Duration::from_secs(3);

/// The bytes of the version with this label.
pub(crate) fn bytes_of(label: &str, size: u64) -> Bytes {
    let mut bytes = vec![0; usize::try_from(size).unwrap_or_default()];
    Stream::new(0).fork(label).fill(&mut bytes);
    bytes.into()
}

pub(crate) fn tags(draws: &Stream) -> BTreeMap<String, String> {
    (0..draws.below(3)).map(|number| (format!("tag-{number}"), draws.below(100).to_string())).collect()
}

impl Attack {
    /// Puts new bytes under a key.
    pub(super) async fn put(
        &self,
        bucket: &Bucket<SimEnv>,
        key: &ObjectKey,
        size: u64,
        facts: Option<wire::S3Facts>,
    ) -> Result<client::Receipt, PutError> {
        let label = format!("put/{}", self.puts.fetch_add(1, Ordering::Relaxed));
        let (bytes, options) =
            (bytes_of(&label, size), PutOptions { content_type: label, ..Default::default() });
        Ok(bucket.put_with_facts(key, bytes, options, Bytes::new(), ready(Ok(facts))).await?.0)
    }

    /// The size of an object. Objects lie in the metadata, in copies, or in shards.
    pub(super) fn size(&self, draws: &Stream) -> u64 {
        if self.has_full_disks { draws.between(1, 1_000_000) } else { draws.skewed(10, 150_000) }
    }

    /// Changes the victim at random until the faults end.
    pub(super) async fn change_victim(&self, tenant: &Tenant<SimEnv>, name: &str, pause_ms_max: u64) {
        let (world, draws) = (&self.cluster.world, self.cluster.world.stream("load").fork(name));
        while !self.cluster.faults.is_calm() {
            let changed = self.change(tenant, &draws).await;
            world.event(None, "client", &[u64::from(changed.is_ok())], || format!("{name}: {changed:?}"));
            self.cluster.count_operation(FaultClass::Ransomware, changed.is_ok());
            world.sleep(Duration::from_millis(draws.between(1, pause_ms_max))).await;
        }
    }

    async fn change(&self, tenant: &Tenant<SimEnv>, draws: &Stream) -> Outcome {
        let name = if draws.chance(100_000) { RANSOM } else { BUCKETS[draws.index(BUCKETS.len())] };
        let (bucket, mut key) = (tenant.bucket(name.parse()?), format!("key-{}", draws.below(KEYS)).parse()?);
        let versions = self.versions_of(name);
        let kind = draws.below(100);
        let (found, version) = draws.pick(&versions).cloned().unzip();
        let version = version.unwrap_or_default();
        if let Some(found) = found.filter(|_| kind >= 55) {
            key = found;
        }
        self.cluster.world.tell(None, || format!("change {kind} of {name}/{key}, version {version}"));
        match kind {
            0..45 => {
                let facts =
                    draws.chance(300_000).then(|| wire::S3Facts { tags: tags(draws), ..Default::default() });
                let put = self.put(&bucket, &key, self.size(draws), facts).await;
                match put.as_ref().err().and_then(PutError::code) {
                    Some(ErrorCode::QuotaExceeded) => {
                        self.cluster.world.probe("a tenant had too many deleted bytes")
                    }
                    Some(ErrorCode::Locked) => self.cluster.world.probe("a frozen tenant tried to write"),
                    _ => {}
                }
                put?;
            }
            45..55 => drop(bucket.delete(&key, Default::default()).await?),
            55..65 => drop(bucket.delete_version(&key, version, Default::default()).await?),
            65..77 => bucket.set_tags(&key, version, tags(draws)).await?,
            77..81 => {
                let retention = self.retention(wire::LockMode::Governance, MONTH_MS);
                let holds = draws.chance(300_000);
                bucket.set_lock(&key, version, (!holds).then_some(retention), holds.then_some(true)).await?;
            }
            81..91 => bucket.set(settings(draws)).await?,
            91..93 => {
                let mode = wire::LockMode::Governance.into();
                let default = wire::DefaultRetention { mode, period_ms: MONTH_MS, is_in_years: false };
                bucket.set_object_lock(Some(default), None).await?;
            }
            93..95 => {
                bucket.delete_many(&versions).await?;
                tenant.delete_bucket(bucket.name()).await?;
                self.cluster.world.probe("an intruder deleted a bucket");
            }
            _ => drop(tenant.create_bucket(bucket.name(), &PROFILE.parse()?).await?),
        }
        Ok(())
    }

    /// The keys and ids of all versions in a bucket of the victim.
    fn versions_of(&self, bucket: &str) -> Vec<(ObjectKey, u64)> {
        let victim = lock(&self.model).state.victim.clone();
        let id = |name: &Name, id| Some((ObjectKey::parse(name.key.clone()).ok()?, id));
        let versions = victim.live.iter().filter(|(name, _)| name.bucket == bucket);
        versions.filter_map(|(name, version)| id(name, version.id(name))).collect()
    }

    /// Creates the buckets and objects that the victim has before the attack.
    pub(super) async fn fill(&self) -> Outcome {
        let tenant = &self.owner;
        let profile = PROFILE.parse()?;
        for name in BUCKETS {
            let bucket = tenant.bucket(name.parse()?);
            match name {
                VAULT => tenant.create_bucket_with_lock(bucket.name(), &profile).await?,
                _ => tenant.create_bucket(bucket.name(), &profile).await?,
            };
            let versioning = (name == "versioned").then_some(Versioning::Enabled.into());
            bucket
                .set(wire::SetBucket { versioning, expiry: Some(expiry(MONTH_MS)), ..Default::default() })
                .await?;
        }
        for name in BUCKETS {
            let bucket = tenant.bucket(name.parse()?);
            for number in 0..KEYS {
                let retention = self.retention(wire::LockMode::Compliance, MONTH_MS);
                let lock = (name == VAULT && number % 2 == 0)
                    .then_some(wire::Lock { retention: Some(retention), hold: 0 });
                let facts = wire::S3Facts { tags: tags(&self.draws), lock, ..Default::default() };
                let key = format!("key-{}", self.draws.below(KEYS)).parse()?;
                let put = self.put(&bucket, &key, self.size(&self.draws), Some(facts)).await;
                // Other files may leave the disks little room.
                if self.cluster.plan.room.is_none() {
                    put?;
                }
            }
        }
        self.cluster.world.tell(None, || format!("tenant {VICTIM} has its data"));
        Ok(())
    }

    /// Another tenant overwrites small objects until the faults end. It must not suffer for the deletions of the victim.
    pub(super) async fn work_beside(&self) -> Outcome {
        let bucket = &self.neighbour.bucket("plain".parse()?);
        let (world, draws) = (&self.cluster.world, self.cluster.world.stream("load").fork("neighbour"));
        let mut refused_since = None;
        while !self.cluster.faults.is_calm() {
            let put = self
                .put(bucket, &format!("key-{}", draws.below(3)).parse()?, draws.between(1, 500), None)
                .await;
            self.cluster.count_operation(FaultClass::Ransomware, put.is_ok());
            let since = refused_since.take().unwrap_or(world.now());
            if let Some(error) = put.err().filter(|error| error.code() == Some(ErrorCode::QuotaExceeded)) {
                let disks = oracle::disks(&self.cluster).by_uuid;
                let used = disks
                    .values()
                    .map(|disk| disk.survey.shards.iter().map(|it| u64::from(it.shard_bytes)).sum::<u64>());
                let percent = used.max().unwrap_or_default() * 100 / DISK_BYTES;
                refused_since = (percent < ROOM_PERCENT).then_some(since);
                if refused_since.is_some_and(|since| world.now() > since + ROOM_REPORTED) {
                    self.report(
                        GRACE,
                        format!("another tenant is refused, with disks {percent} % full: {error}"),
                    );
                }
            }
            world.sleep(SECOND / 2).await;
        }
        Ok(())
    }

    /// A retention from the right time on.
    pub(super) fn retention(&self, mode: wire::LockMode, period_ms: u64) -> wire::Retention {
        wire::Retention { mode: mode.into(), until_ms: self.now_ms() + period_ms }
    }
}

fn expiry(after_ms: u64) -> wire::ExpiryRules {
    let rule =
        wire::ExpiryRule { id: "all".to_owned(), after_ms, older_after_ms: after_ms, ..Default::default() };
    wire::ExpiryRules { rules: vec![rule] }
}

/// A change of one setting.
fn settings(draws: &Stream) -> wire::SetBucket {
    let mut set = wire::SetBucket::default();
    match draws.below(8) {
        0 => set.versioning = Some(Versioning::Enabled.into()),
        1 => set.versioning = Some(Versioning::Suspended.into()),
        2 => set.tags = Some(wire::Tags { tags: tags(draws) }),
        3 => set.quota = Some(wire::Quota { bytes: None, objects: Some(draws.between(10_000, 20_000)) }),
        4 => set.is_owner_enforced = Some(draws.chance(500_000)),
        5 => set.expiry = Some(wire::ExpiryRules::default()),
        _ => set.expiry = Some(expiry(draws.between(1_000, 10_000))),
    }
    set
}
