//! Asks the other daemons before a restore: are the other servers empty, and what does the restored state lack?

use std::collections::BTreeSet;
use std::time::Duration;

use env::rpc::{Caller, Target};
use env::{Env, Expect, KvRead, Snapshots};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use meta::raft::Replica;
use meta::state::MetaState;
use meta::state::db::tables;
use placement::{AdminState, Group};
use proto::limits::GRANT_MS;
use proto::{DiskId, ExtentId, Identity, MetaId, NodeId, ShardName, SlotIndex, StripeIndex, Timestamp, wire};

use crate::{Error, invalid};

/// How long a daemon may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Groups that are listed at once.
const GROUPS_AT_ONCE: usize = 32;

/// The changes that a state lacks, as far as the storage nodes show them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Extents on the disks that were begun up to an hour before the state or later, and that the state does not know. Puts that
    /// failed are among them. Extents of groups that were made after the state are not.
    pub extents: u64,
    /// About this many bytes of objects are in these extents.
    pub bytes: u64,
    /// The extents of recodings that the state does not know. The old extents that it names instead may be gone.
    pub recoded: u64,
    /// A node knows a later cluster map than the state has.
    pub has_map_changed: bool,
    /// The nodes that did not answer.
    pub silent_nodes: Vec<NodeId>,
    /// Groups of which no disk could be listed.
    pub groups_unknown: u64,
}

/// Checks that a future member runs, and belongs to no cluster. Servers that still have their data could form a second majority.
///
/// # Errors
///
/// The reason why the server cannot be a member, and what to do.
pub async fn check_empty<E: Env>(caller: &Caller<E>, member: &wire::Member) -> Result<(), Error> {
    let wire::Member { id, address, .. } = member;
    let target = Target { address: address.clone(), expect: Expect::Exactly(Identity::Meta(MetaId(*id))) };
    match caller.ask(&target, wire::ClusterInfo {}, TIMEOUT).await {
        Ok(info) if info.cluster_id.is_empty() => Ok(()),
        Ok(_) => Err(invalid(format!(
            "meta-{id} at {address} still has data. If a majority of the servers has, start them: nothing needs to be restored. \
             Otherwise stop it, move its data directory away, and start it again"
        ))),
        Err(error) => Err(invalid(format!(
            "meta-{id} at {address} does not answer ({error}): start it with an empty data directory, or name the members as \
             ID=HOST:PORT"
        ))),
    }
}

/// Compares the state with the disks of each group.
///
/// # Errors
///
/// When the state cannot be read.
pub async fn find<E: Env, K: Snapshots>(caller: &Caller<E>, replica: &Replica<K>) -> Result<Losses, Error> {
    let state = replica.read_memory(Clone::clone);
    let map = state.map();
    let has_disks = |node: &&NodeId| map.disks_of(**node).any(|disk| disk.duty != AdminState::Retired);
    let infos = join_all(map.nodes().keys().filter(has_disks).map(async |node| {
        let answer = async { caller.ask(&target(&state, *node)?, wire::NodeInfo {}, TIMEOUT).await.ok() };
        (*node, answer.await)
    }));
    let mut losses = Losses::default();
    for (node, info) in infos.await {
        match info {
            Some(info) => losses.has_map_changed |= info.map_version > map.version(),
            None => losses.silent_nodes.push(node),
        }
    }
    let survey =
        Survey { caller, replica, state: &state, silent: losses.silent_nodes.iter().copied().collect() };
    let mut groups =
        stream::iter(map.groups().values()).map(|group| survey.group(group)).buffered(GROUPS_AT_ONCE);
    while let Some(found) = groups.try_next().await? {
        let Unknown { extents, bytes, recoded } = found.unwrap_or_default();
        losses.recoded += recoded;
        losses.extents += extents;
        losses.bytes += bytes;
        losses.groups_unknown += u64::from(found.is_none());
    }
    Ok(losses)
}

fn target(state: &MetaState, node: NodeId) -> Option<Target> {
    let address = state.map().nodes().get(&node)?.address.clone();
    Some(Target { address, expect: Expect::Exactly(Identity::Node(node)) })
}

/// The extents of a group that the state does not know.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Unknown {
    extents: u64,
    bytes: u64,
    recoded: u64,
}

struct Survey<'a, E: Env, K> {
    caller: &'a Caller<E>,
    replica: &'a Replica<K>,
    state: &'a MetaState,
    silent: BTreeSet<NodeId>,
}

impl<E: Env, K: Snapshots> Survey<'_, E, K> {
    /// The unknown extents of a group and their bytes, by the disk that has most of them. A disk whose slot has moved has none.
    async fn group(&self, group: &Group) -> Result<Option<Unknown>, Error> {
        let k = self.state.map().profiles().get(&group.profile).map_or(1, |profile| profile.k() as u64);
        let mut most = None;
        for slot in &group.slots {
            most = most.max(self.disk(group, slot.disk).await?);
        }
        Ok(most.map(|of_slot| Unknown { bytes: of_slot.bytes * k, ..of_slot }))
    }

    async fn disk(&self, group: &Group, disk: DiskId) -> Result<Option<Unknown>, Error> {
        let node = self
            .state
            .map()
            .disks()
            .get(&disk)
            .map(|disk| disk.node)
            .filter(|node| !self.silent.contains(node));
        let Some(target) = node.and_then(|node| target(self.state, node)) else { return Ok(None) };
        // An extent with an earlier grant cannot have been committed after the state.
        let since =
            Timestamp::from_millis(self.state.cluster_time().as_millis().saturating_sub(GRANT_MS + 1));
        let mut after = ShardName {
            group: group.id,
            extent: ExtentId::new(since, 0),
            stripe: StripeIndex(0),
            slot: SlotIndex(0),
        };
        let mut unknown = Unknown::default();
        let mut is_lost_put = false;
        loop {
            let list =
                wire::ListShards { disk: disk.0, group: group.id.0, after: Some(after.into()), limit: 0 };
            let Ok(page) = self.caller.ask(&target, list, TIMEOUT).await else { return Ok(None) };
            let before = after;
            for stat in page.shards {
                let Some(name) = stat.shard.and_then(|name| ShardName::try_from(name).ok()) else {
                    return Ok(None);
                };
                if name.extent != after.extent {
                    let key = tables::extent_key(group.id, name.extent);
                    let row = self.replica.read(|_, kv| {
                        kv.get(tables::EXTENTS, &key)?
                            .map_or_else(|| kv.get(tables::GARBAGE, &key), |row| Ok(Some(row)))
                    });
                    let is_unknown = row?.is_none();
                    is_lost_put = is_unknown && !name.extent.is_of_recoding();
                    unknown.extents += u64::from(is_lost_put);
                    unknown.recoded += u64::from(is_unknown && !is_lost_put);
                }
                unknown.bytes += if is_lost_put { u64::from(stat.shard_bytes) } else { 0 };
                after = name;
            }
            if !page.more || after <= before {
                return Ok(Some(unknown));
            }
        }
    }
}
