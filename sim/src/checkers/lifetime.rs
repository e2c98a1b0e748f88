//! A bucket lives and ends under its clients: an object moves, is replaced or disappears during slow gets, and the bucket is deleted
//! with open uploads.
//!
//! The ordinary load hardly meets these situations, because its readers are faster than the removal of shards.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{
    Bucket, GetError, GetOptions, ObjectStream, Precondition, PutOptions, Source, SourceError, Tenant,
};
use proto::limits::NULL_VERSION;
use proto::{Level, ObjectKey, wire};
use simhost::{SimEnv, Stream, World};

use super::convergence::whole_again;
use crate::faults;
use crate::model::{Checked, ensure};
use crate::world::cluster::{Cluster, PROFILE, TENANT};
use crate::world::oracle;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "lifetime";

/// How often a run has this check, in a million.
const SHARE_PPM: u32 = 250_000;
/// Stripes of the object: more than a get reads ahead.
const STRIPES: usize = 9;
const REMOVAL_LIMIT: Duration = Duration::from_secs(600);
const DELETION_LIMIT: Duration = Duration::from_secs(60);
/// A slow source pauses this many times, for a third of the put's timeout each.
const PAUSES: u32 = 5;

/// Plays the life of a bucket in the repaired cluster.
pub async fn lifetime(cluster: &Arc<Cluster>) {
    let draws = cluster.world.stream(NAME);
    let has_versions = || oracle::latest(cluster).is_some_and(|latest| latest.machine.level() >= Level::S3);
    if cluster.plan.beyond || !cluster.findings.is_empty() || !draws.chance(SHARE_PPM) || !has_versions() {
        return;
    }
    let life = async {
        let operator = cluster.operator().await?;
        // Clocks have leapt, and a client learns the cluster time from answers.
        operator.admin().status().await?;
        let tenant = operator.tenant(TENANT.parse()?);
        let (bucket, key) = (tenant.bucket(NAME.parse()?), NAME.parse()?);
        tenant.create_bucket(bucket.name(), &PROFILE.parse()?).await?;
        interrupt_get(cluster, &bucket, &key, &draws).await?;
        delete_with_uploads(cluster, &tenant, &bucket, &key).await
    };
    if let Err(error) = life.await {
        return cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
    // Later checkers expect a cluster that has nothing left to purge.
    whole_again(cluster, REMOVAL_LIMIT).await;
}

/// A get whose version is removed returns a beginning of that version, and then says that the object has changed. If it has returned
/// nothing yet, it may return the newer version instead.
async fn interrupt_get(
    cluster: &Cluster,
    bucket: &Bucket<SimEnv>,
    key: &ObjectKey,
    draws: &Stream,
) -> Checked {
    let is_versioned = draws.chance(400_000);
    if is_versioned {
        bucket
            .set(wire::SetBucket { versioning: Some(wire::Versioning::Enabled.into()), ..Default::default() })
            .await?;
    }
    let stripe_bytes = usize::try_from(cluster.plan.profile.k * cluster.plan.profile.shard_bytes)?;
    let content: Bytes = (0..251).cycle().take(STRIPES * stripe_bytes).collect();
    let pause = cluster.plan.tunables.timeout / 3;
    let source = Slow { world: cluster.world.clone(), pause, pauses: PAUSES, rest: [content.clone()].into() };
    let version = bucket.put(key, source, PutOptions::default()).await?.version;
    if bucket.stat(key).await?.info.version != version {
        return Err(format!("stat does not find {version}").into());
    }
    read_during_moves(cluster, bucket, key, &content, draws).await?;
    let mut stream = bucket.get(key, GetOptions::default()).await?;
    let mut read = stream.next().await?.unwrap_or_default().to_vec();
    let mut unbegun = bucket.get(key, GetOptions::default()).await?;
    let newer: Bytes = (0..241).cycle().take(draws.index(2 * content.len())).collect();
    let is_replaced = draws.chance(700_000);
    if is_replaced {
        bucket.put(key, newer.clone(), PutOptions::default()).await?;
    } else {
        bucket.delete(key, Precondition::None).await?;
        if !matches!(bucket.stat(key).await, Err(GetError::NoSuchObject(_))) {
            return Err("stat finds a deleted object".into());
        }
    }
    if is_versioned {
        bucket.delete_many(&[(key.clone(), version.0)]).await?;
    }
    whole_again(cluster, REMOVAL_LIMIT).await;
    let end = read_on(&mut stream, &mut read).await;
    let is_right = matches!(end, Err(GetError::Changed { .. })) && content.starts_with(&read);
    ensure!(is_right, "the get of a removed version ends after {} bytes with {end:?}", read.len());
    read.clear();
    let end = read_on(&mut unbegun, &mut read).await;
    let is_right = if is_replaced {
        end.is_ok() && read == newer
    } else {
        matches!(end, Err(GetError::NoSuchObject(_)))
    };
    ensure!(
        is_right,
        "a get that had not begun ends after {} of {} bytes with {end:?}",
        read.len(),
        newer.len()
    );
    Ok(())
}

/// A get returns all bytes, although all slots of its object move twice while it rests for longer than its timeout.
async fn read_during_moves(
    cluster: &Cluster,
    bucket: &Bucket<SimEnv>,
    key: &ObjectKey,
    content: &[u8],
    draws: &Stream,
) -> Checked {
    let timeout = Duration::from_secs(3);
    let mut stream = bucket.get(key, GetOptions { range: None, timeout: Some(timeout) }).await?;
    let mut read = Vec::new();
    for length in [1, content.len() * 5 / STRIPES] {
        while read.len() < length {
            read.extend_from_slice(&stream.next().await?.ok_or("a slow get ends early")?);
        }
        let committed = oracle::metadata(cluster)?.committed();
        let share_ppm = [300_000, 1_000_000, 1_000_000][draws.index(3)];
        for extent in committed.iter().filter(|extent| extent.row.key == key.as_bytes()) {
            for (slot, _) in extent.group.indexed_slots().filter(|_| draws.chance(share_ppm)) {
                faults::move_off(cluster, extent.group.id, slot).await;
            }
        }
        cluster.world.sleep(timeout).await;
        whole_again(cluster, REMOVAL_LIMIT).await;
    }
    read_on(&mut stream, &mut read).await?;
    ensure!(read == content, "a slow get has returned {} bytes that are not those of its object", read.len());
    Ok(())
}

async fn read_on(stream: &mut ObjectStream<SimEnv>, read: &mut Vec<u8>) -> Result<(), GetError> {
    while let Some(piece) = stream.next().await? {
        read.extend_from_slice(&piece);
    }
    Ok(())
}

/// Open uploads do not keep an empty bucket, not even the hidden one that a gateway leaves when it dies during a put.
async fn delete_with_uploads(
    cluster: &Cluster,
    tenant: &Tenant<SimEnv>,
    bucket: &Bucket<SimEnv>,
    key: &ObjectKey,
) -> Checked {
    for found in bucket.versions(wire::ListVersions::default()).await?.versions {
        let version = if found.is_named { found.info.version.0 } else { NULL_VERSION };
        bucket.delete_many(&[(found.info.key, version)]).await?;
    }
    for is_hidden in [false, true] {
        bucket.create_upload(key, wire::CreateUpload { is_hidden, ..Default::default() }).await?;
    }
    tokio::select! {
        biased;
        deleted = tenant.delete_bucket(bucket.name()) => Ok(deleted?),
        () = cluster.world.sleep(DELETION_LIMIT) => Err("the deletion of a bucket with open uploads does not end".into()),
    }
}

/// A source whose first bytes come one by one. It takes longer than the timeout of its put, but never pauses for that long.
struct Slow {
    world: World,
    pause: Duration,
    pauses: u32,
    rest: VecDeque<Bytes>,
}

impl Source for Slow {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.pauses == 0 {
            return self.rest.read(max).await;
        }
        self.pauses -= 1;
        self.world.sleep(self.pause).await;
        self.rest.read(1).await
    }
}
