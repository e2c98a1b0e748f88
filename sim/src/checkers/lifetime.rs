//! A bucket lives and ends under its clients: an object disappears in the middle of a get, and the bucket is deleted with open
//! uploads.
//!
//! The ordinary load hardly meets these situations, because its readers are faster than the removal of shards.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetError, GetOptions, Precondition, PutOptions, Source, SourceError, Tenant};
use proto::limits::NULL_VERSION;
use proto::{Level, ObjectKey, wire};
use simhost::{SimEnv, Stream, World};

use super::convergence::whole_again;
use crate::world::cluster::{Cluster, PROFILE, TENANT};
use crate::world::oracle;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "lifetime";

/// How often a run has this check, in a million.
const SHARE_PPM: u32 = 150_000;
/// Stripes of the object: more than a get reads ahead.
const STRIPES: usize = 5;
const REMOVAL_LIMIT: Duration = Duration::from_secs(600);
const DELETION_LIMIT: Duration = Duration::from_secs(60);
/// A slow source pauses this many times, for a third of the put's timeout each.
const PAUSES: u32 = 5;

type Checked = Result<(), Box<dyn std::error::Error + Send + Sync>>;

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
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
}

/// A get whose version is removed returns a beginning of that version, and then says that the object has changed.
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
    let mut stream = bucket.get(key, GetOptions::default()).await?;
    let mut read = stream.next().await?.unwrap_or_default().to_vec();
    if draws.chance(500_000) {
        bucket.put(key, Bytes::from_static(b"newer"), PutOptions::default()).await?;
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
    loop {
        match stream.next().await {
            Ok(Some(piece)) => read.extend_from_slice(&piece),
            Err(GetError::Changed { .. }) if content.starts_with(&read) => return Ok(()),
            end => {
                return Err(format!(
                    "the get of a removed version ends after {} bytes with {end:?}",
                    read.len()
                )
                .into());
            }
        }
    }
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
