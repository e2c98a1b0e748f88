//! The choice of the new group and of the two nodes for some extents.

use std::collections::{BTreeMap, BTreeSet};

use env::Rng;
use placement::{AdminState, Avoid, Fills, Group, Health, Node, Profile, pick_for_write, to_placement};
use proto::limits::{GRANT_MS, RECODE_PERCENT, extent_bytes_max};
use proto::{DiskId, GroupId, NodeId, wire};
use state::MetaState;
use state::features::recode;

use super::Round;
use super::pass::Batch;

/// The jobs in which a node takes part at once. It works in about half of them.
const JOBS_OF_NODE_MAX: usize = 4;
/// The groups among which a job chooses the least busy one.
const CHOICES: usize = 8;
/// A recoding stays this many points below the level at which disks take no more slots, so that repairs have room.
const REPAIR_POINTS: u32 = 15;

/// Extents that one node recodes, and that a second node compares.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// The request to the first node.
    pub call: wire::RecodeExtents,
    /// Both nodes, with their addresses.
    pub nodes: [(NodeId, String); 2],
    /// The disks of the new group, and the bytes that each gets.
    disks: Vec<DiskId>,
    slot_bytes: u64,
}

/// The reason why no job begins.
pub(super) enum Wait {
    /// The nodes are busy with other jobs.
    Turn,
    Room(String),
    Repair(String),
    Metadata(String),
}

/// The level to which a recoding fills disks.
pub(super) fn fill_percent_max(fills: &Fills) -> u32 {
    fills.backfill_full_percent.saturating_sub(REPAIR_POINTS).min(RECODE_PERCENT.into())
}

impl Job {
    pub(super) fn place(
        round: &Round<'_, impl Rng>,
        task: u32,
        batch: &Batch,
        running: &[Self],
    ) -> Result<Self, Wait> {
        let map = round.state.map();
        let nodes = choose_nodes(round, running)?;
        if has_lost_slots(round.state) {
            return Err(Wait::Repair("lost slots are repaired first".to_owned()));
        }
        if round.is_metadata_short {
            return Err(Wait::Metadata("the metadata servers are short of space".to_owned()));
        }
        let profile = map.profiles().get(&batch.profile).ok_or(Wait::Turn)?;
        let slot_bytes = batch.extents.iter().map(|extent| extent.length.div_ceil(profile.k() as u64)).sum();
        let group = choose_group(round, profile, slot_bytes, running)?;
        let swap = |old: &wire::ExtentRef| {
            let lengths = split(old.length, profile.stripe_bytes(), round.limits.stripes_max).into_iter();
            let new =
                lengths.map(|length| wire::ExtentRef { group: group.id.0, length, ..Default::default() });
            wire::Swap { old: Some(old.clone()), new: new.collect() }
        };
        let groups =
            BTreeSet::from_iter(batch.extents.iter().map(|old| GroupId(old.group)).chain([group.id]));
        let call = wire::RecodeExtents {
            task,
            placements: groups
                .iter()
                .filter_map(|id| to_placement(map, map.groups().get(id)?).ok())
                .collect(),
            swaps: batch.extents.iter().map(swap).collect(),
            // Each lease ends an hour after the time in its ids.
            granted_ms: round.wall.after(round.limits.lease).as_millis().saturating_sub(GRANT_MS),
        };
        Ok(Self { call, nodes, disks: group.disks().collect(), slot_bytes })
    }

    /// The bytes of objects in the job.
    pub(super) fn bytes(&self) -> u64 {
        self.call.swaps.iter().map(wire::Swap::length).sum()
    }
}

/// Whether any slot is being reconstructed, and not only copied from a disk that still has it.
fn has_lost_slots(state: &MetaState) -> bool {
    let map = state.map();
    let mut rebuilding =
        state.work().all_rebuilds().filter_map(|(disk, group)| map.groups().get(&group)?.slot_on(disk));
    rebuilding.any(|(_, slot)| slot.source().is_none_or(|source| map.disk_health(source) == Health::Down))
}

/// The lengths of the successors of an extent. Clients read only extents that fit into the whole stripes of a GiB, so a full extent
/// of 4 + 2 is too long for 14 + 4. Its halves fit every code.
fn split(length: u64, stripe_bytes: u64, stripes_max: u64) -> Vec<u64> {
    let stripes = length.div_ceil(stripe_bytes);
    if length <= extent_bytes_max(stripe_bytes) && stripes <= stripes_max.max(1) {
        return vec![length];
    }
    let first = stripes / 2 * stripe_bytes;
    vec![first, length - first]
}

/// The two nodes with the fewest jobs. A lot breaks ties, so that all nodes take part.
fn choose_nodes(round: &Round<'_, impl Rng>, running: &[Job]) -> Result<[(NodeId, String); 2], Wait> {
    let map = round.state.map();
    let serves = |node: &&Node| {
        node.health == Health::Up && map.disks_of(node.id).any(|disk| disk.duty != AdminState::Retired)
    };
    let jobs =
        |node: &Node| running.iter().flat_map(|job| &job.nodes).filter(|(id, _)| *id == node.id).count();
    let mut nodes =
        Vec::from_iter(map.nodes().values().filter(serves).map(|node| (jobs(node), round.rng.u64(), node)));
    nodes.sort_by_key(|(jobs, lot, _)| (*jobs, *lot));
    match nodes[..] {
        [_, (JOBS_OF_NODE_MAX.., ..), ..] => Err(Wait::Turn),
        [(.., first), (.., second), ..] => Ok([first, second].map(|node| (node.id, node.address.clone()))),
        _ => Err(Wait::Repair("fewer than two storage nodes are up".to_owned())),
    }
}

/// A whole group of the profile whose disks have room for this job, and for those that run.
fn choose_group<'a>(
    round: &Round<'a, impl Rng>,
    profile: &Profile,
    slot_bytes: u64,
    running: &[Job],
) -> Result<&'a Group, Wait> {
    let Round { state, fills, .. } = *round;
    let mut coming = BTreeMap::<DiskId, u64>::new();
    for job in running {
        job.disks.iter().for_each(|disk| *coming.entry(*disk).or_default() += job.slot_bytes);
    }
    let coming = |disk: DiskId| coming.get(&disk).copied().unwrap_or(0);
    let percent = fill_percent_max(fills);
    let lacks_room = |disk: &DiskId| {
        fills.disks.get(disk).is_none_or(|space| space.room_bytes(percent) < coming(*disk) + slot_bytes)
    };
    let choose = |avoid: Avoid| {
        let groups = pick_for_write(state.map(), profile.id(), &avoid, CHOICES, round.rng.u64());
        let groups = groups.iter().filter_map(|id| state.map().groups().get(id));
        groups
            .filter(|group| recode::is_sound(state, group) && !group.below_policy)
            .min_by_key(|group| group.disks().map(coming).sum::<u64>())
    };
    let full = state.map().disks().keys().copied().filter(lacks_room).collect();
    if let Some(group) = choose(Avoid { disks: full, ..Avoid::default() }) {
        return Ok(group);
    }
    // A second search, which ignores the room, tells which obstacle to report.
    let name = profile.name();
    Err(match choose(Avoid::default()) {
        Some(_) => Wait::Room(format!("the disks of profile {name} have reported no room below {percent} %")),
        None => Wait::Repair(format!("no group of profile {name} is whole: see `clusterctl health`")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each successor of a full extent fits into the whole stripes of a GiB.
    #[test]
    fn long_extents_are_split() {
        assert_eq!(split(1 << 30, 8 << 20, u64::MAX), [1 << 30]);
        assert_eq!(split(1022 << 20, 14 << 20, u64::MAX), [1022 << 20]);
        assert_eq!(split(1 << 30, 14 << 20, u64::MAX), [518 << 20, 506 << 20]);
        assert_eq!(split(11, 10, 1), [10, 1]);
    }
}
