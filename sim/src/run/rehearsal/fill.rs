//! Fills chosen groups with objects. A tap steers the puts of an ordinary client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, PutOptions, Source, SourceError};
use futures_util::{StreamExt, TryStreamExt, stream};
use placement::to_placement;
use proto::wire::response::Result as Reply;
use proto::{DiskId, frame, wire};
use simhost::net::{Sent, Tap, Verdict};
use simhost::{HostId, SimEnv, World};

use super::{OBJECT_BYTES, text};
use crate::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use crate::world::oracle;

const PUTS_AT_ONCE: usize = 32;
/// Half of the stored objects come from this many slow writers at once, so that their shards lie between those of other objects.
const SLOW_PUTS_AT_ONCE: usize = 256;
/// The pause of a slow writer before each stripe.
const SLOW_PAUSE: Duration = Duration::from_millis(50);

/// Zeros, which take no memory on sparse disks, and neither does their parity.
pub(super) fn content() -> Bytes {
    Bytes::from(vec![0; usize::try_from(OBJECT_BYTES).unwrap_or_default()])
}

pub(super) fn bucket_of(client: &client::Cluster<SimEnv>) -> Result<Bucket<SimEnv>, String> {
    Ok(client.tenant(TENANT.parse().map_err(text)?).bucket(BUCKET.parse().map_err(text)?))
}

/// The content of an object, with a pause before each piece.
struct Paced(World, Duration, Bytes);

impl Source for Paced {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        self.0.sleep(self.1).await;
        self.2.read(max).await
    }
}

/// Puts the objects `<prefix><number>`.
pub(super) async fn put_all(
    cluster: &Cluster,
    prefix: &str,
    objects: u64,
    is_slow: bool,
) -> Result<(), String> {
    let (bucket, content) = (bucket_of(&cluster.operator().await.map_err(text)?)?, content());
    let pause = if is_slow { SLOW_PAUSE } else { Duration::ZERO };
    let at_once = if is_slow { SLOW_PUTS_AT_ONCE } else { PUTS_AT_ONCE };
    let put = async |number| {
        let key = format!("{prefix}{number}").parse().map_err(text)?;
        let source = Paced(cluster.world.clone(), pause, content.clone());
        let options = PutOptions { size_hint: Some(OBJECT_BYTES), ..PutOptions::default() };
        bucket.put(&key, source, options).await.map(drop).map_err(text)
    };
    stream::iter(0..objects).map(put).buffer_unordered(at_once).try_collect().await
}

/// Spreads the objects evenly over the groups with a slot on one of the disks, or over all groups if no disk is named.
pub(super) async fn groups_on(
    cluster: &Cluster,
    disks: &BTreeSet<DiskId>,
    objects: u64,
) -> Result<(), String> {
    let metadata = oracle::metadata(cluster)?;
    let map = metadata.machine.map();
    let profile = map.profile_named(PROFILE).ok_or("there is no profile")?.id();
    let groups = map.groups().values().filter(|group| group.profile == profile);
    let groups = groups.filter(|group| disks.is_empty() || group.disks().any(|disk| disks.contains(&disk)));
    let groups = groups.map(|group| to_placement(map, group).map_err(text)).collect::<Result<_, _>>()?;
    let steering = Steering { client: cluster.operator_host().id(), groups, turn: AtomicUsize::new(0) };
    cluster.world.network().set_tap(Some(Arc::new(steering)));
    put_all(cluster, "fast/", objects / 2, false).await?;
    put_all(cluster, "slow/", objects / 2, true).await?;
    cluster.world.network().set_tap(None);
    Ok(())
}

/// Replaces the groups that a client is offered.
struct Steering {
    client: HostId,
    groups: Vec<wire::Placement>,
    turn: AtomicUsize,
}

impl Steering {
    fn steer(&self, reply: &Bytes) -> Option<Bytes> {
        let mut response: wire::Response =
            frame::decode(reply.slice(frame::LENGTH_BYTES.min(reply.len())..)).ok()?;
        let Some(Reply::OpenPut(open)) = &mut response.result else { return None };
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(self.groups.len())?;
        open.groups = vec![self.groups[turn].clone()];
        frame::encode(&response).ok()
    }
}

impl Tap for Steering {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let is_reply = sent.to == self.client && !sent.opener && sent.index == 0;
        is_reply.then(|| self.steer(sent.bytes)).flatten().map_or(Verdict::Pass, Verdict::Replace)
    }
}
