//! The status of the cluster for operators. Every number is read from the records that the work itself commits to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use env::{KvRead, Order, StorageError};
use placement::{ClusterMap, Group, Health, Profile, Tolerance, slot_bit, tolerance};
use proto::{BucketId, DiskId, ExtentId, GroupId, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::sites::SiteLayer;

/// Incomplete extents of one group that are checked. In a group with more, a slot that any extent misses counts as lost for all
/// extents.
const INCOMPLETE_MAX: usize = 4096;

/// The part of a status that comes from the state alone.
///
/// The caller adds the time, leader, term, applied index, members, the times of the last heartbeats, and the [`disks`].
///
/// Visits all groups: call it for an operator, not in a loop.
///
/// # Errors
///
/// Those of the store.
pub fn get_status(state: &SiteLayer, kv: &dyn KvRead) -> Result<wire::GetStatusReply> {
    let (map, totals) = (state.map(), state.totals());
    let nodes =
        map.nodes().values().map(|node| wire::NodeStatus { node: Some(node.into()), ..Default::default() });
    let down: Vec<_> =
        map.disks().keys().copied().filter(|disk| map.disk_health(*disk) == Health::Down).collect();
    let left = Redundancy::of(state, kv, &down)?;
    Ok(wire::GetStatusReply {
        cluster_id: totals.cluster_id.clone(),
        map_version: map.version(),
        nodes: nodes.collect(),
        tenants: count(state.tenant_rows().len()),
        buckets: count(state.bucket_rows().len()),
        objects: totals.objects,
        object_bytes: totals.object_bytes,
        groups: count(map.groups().len()),
        groups_below_policy: count(state.work().below_policy().len()),
        slots_rebuilding: count(state.work().rebuilding()),
        extents_incomplete: totals.extents_incomplete,
        slots_missing: totals.slots_missing,
        garbage_extents: totals.garbage_extents,
        extents: totals.extents,
        groups_by_disks_tolerated: left.groups,
        groups_unreadable: left.groups_unreadable,
        bytes_by_disks_tolerated: left.bytes,
        bytes_unreadable: left.bytes_unreadable,
        bytes_rebuilding: bytes_rebuilding(state),
        bytes_away: state.slots_and_bytes(&down).1,
        moves: moves_under_way(state),
        kept_old_bytes: state.replaced_bytes().values().copied().fold(0, u64::saturating_add),
        kept_old_stored_bytes: kept_old_stored_bytes(state),
        sites: state.sites_status(),
        upkeep: Some(state.upkeep().clone()),
        ..Default::default()
    })
}

/// The disks behind the one with the id `after`. Their reports have only the disk's id and the bytes of its slots.
pub fn disks(state: &SiteLayer, after: u32) -> impl Iterator<Item = wire::DiskStatus> {
    let map = state.map();
    map.disks().range((Excluded(DiskId(after)), Unbounded)).map(|(_, disk)| wire::DiskStatus {
        disk: Some(disk.into()),
        report: Some(wire::DiskReport {
            disk: disk.id.0,
            used_bytes: state.slots_and_bytes(&[disk.id]).1,
            ..Default::default()
        }),
        slots: u32::try_from(map.slots_on(disk.id)).unwrap_or(u32::MAX),
        history: state.disk_history(disk.id).cloned(),
    })
}

/// Adds to each quarantined stripe the name of its object.
///
/// # Errors
///
/// Those of the store.
pub fn name_objects(state: &SiteLayer, kv: &dyn KvRead, aside: &mut [wire::SetAside]) -> Result<()> {
    for aside in aside {
        let Some(shard) = &aside.shard else { continue };
        let Ok(extent) = ExtentId::from_wire(&shard.extent) else { continue };
        let row: Option<wire::ExtentRow> = row(kv, t::EXTENTS, &t::extent_key(GroupId(shard.group), extent))?;
        let Some(row) = row else { continue };
        let Some(bucket) = state.bucket_rows().get(&BucketId(row.bucket)) else { continue };
        let tenant = state.tenant_rows().values().find(|tenant| tenant.id == bucket.tenant);
        let tenant = tenant.map_or("", |tenant| &tenant.name);
        aside.object = format!("{tenant}/{}/{}", bucket.name, row.key.escape_ascii());
    }
    Ok(())
}

/// The failures that the groups tolerate, with the present health of the disks.
#[derive(Default)]
struct Redundancy {
    /// The number of groups that tolerate 0, 1, 2, … more lost disks. Unreadable groups count at 0.
    groups: Vec<u64>,
    groups_unreadable: u64,
    /// For the same numbers of disks, the bytes of objects in readable groups.
    bytes: Vec<u64>,
    bytes_unreadable: u64,
}

impl Redundancy {
    fn of(state: &SiteLayer, kv: &dyn KvRead, down: &[DiskId]) -> Result<Self, StorageError> {
        let (map, mut all) = (state.map(), Self::default());
        let on_down_disks = down.iter().flat_map(|disk| map.groups_on(*disk)).map(|group| group.id);
        let harmed: BTreeSet<GroupId> = on_down_disks.chain(state.work().unwhole_groups()).collect();
        for group in map.groups().values() {
            let Some(profile) = map.profiles().get(&group.profile) else { continue };
            let (disks, readable) = if harmed.contains(&group.id) {
                let left = left_of(state, kv, map, profile, group)?;
                (usize::try_from(left.disks).unwrap_or_default(), left.readable)
            } else {
                (profile.losses_max(), true)
            };
            all.add(disks, readable, state.current_bytes(group.id));
        }
        Ok(all)
    }

    fn add(&mut self, disks: usize, readable: bool, bytes: u64) {
        for counts in [&mut self.groups, &mut self.bytes] {
            counts.resize(counts.len().max(disks.saturating_add(1)), 0);
        }
        if let Some(groups) = self.groups.get_mut(disks) {
            *groups += 1;
        }
        if !readable {
            self.groups_unreadable += 1;
            self.bytes_unreadable = self.bytes_unreadable.saturating_add(bytes);
        } else if let Some(sum) = self.bytes.get_mut(disks) {
            *sum = sum.saturating_add(bytes);
        }
    }
}

/// The tolerance of the group's least safe extent, with the disks as they are in `map`.
///
/// # Errors
///
/// Those of the store.
pub fn left_of(
    state: &SiteLayer,
    kv: &dyn KvRead,
    map: &ClusterMap,
    profile: &Profile,
    group: &Group,
) -> Result<Tolerance, StorageError> {
    let of = |missing: u32| tolerance(map, profile, &group.slots, missing);
    Ok(missing_of(state, kv, group)?.into_iter().map(of).reduce(Tolerance::min_of).unwrap_or_else(|| of(0)))
}

/// The failures that all data tolerates now. `None` if no group has data. Visits all groups.
///
/// # Errors
///
/// Those of the store.
pub fn least_tolerance(state: &SiteLayer, kv: &dyn KvRead) -> Result<Option<Tolerance>, StorageError> {
    let map = state.map();
    let mut least = None;
    for group in map.groups().values().filter(|group| state.current_bytes(group.id) > 0) {
        let Some(profile) = map.profiles().get(&group.profile) else { continue };
        let left = left_of(state, kv, map, profile, group)?;
        least = Some(left.min_of(least.unwrap_or(Tolerance::UNLIMITED)));
    }
    Ok(least)
}

/// The slots that single extents of the group miss, as bits. Each combination is in the result once.
pub(crate) fn missing_of(
    state: &SiteLayer,
    kv: &dyn KvRead,
    group: &Group,
) -> Result<BTreeSet<u32>, StorageError> {
    let missed = group.indexed_slots().filter(|(_, slot)| state.work().misses(slot.disk, group.id));
    let any = missed.fold(0, |mask, (index, _)| mask | slot_bit(index));
    if any.count_ones() <= 1 {
        return Ok(BTreeSet::from([any]));
    }
    let rows = kv.scan(t::INCOMPLETE, &t::rows_of(group.id.0), Order::Ascending, INCOMPLETE_MAX + 1)?;
    if rows.len() > INCOMPLETE_MAX {
        return Ok(BTreeSet::from([any]));
    }
    rows.iter().map(|(_, value)| t::mask_of(value)).collect()
}

/// For each task, the slots that it is copying from disks that still have them. Lost slots are repairs, which no task governs.
pub fn moves_under_way(state: &SiteLayer) -> Vec<wire::MovesUnderWay> {
    let map = state.map();
    let mut all = BTreeMap::new();
    for (disk, group) in state.work().all_rebuilds() {
        let Some((_, slot)) = map.groups().get(&group).and_then(|group| group.slot_on(disk)) else {
            continue;
        };
        let Some(task) = slot.task.and_then(|task| state.tasks().get(task)) else { continue };
        if slot.source().is_none_or(|source| map.disk_health(source) == Health::Down) {
            continue;
        }
        let moves = all.entry(task.id).or_insert(wire::MovesUnderWay {
            task: task.id.0,
            state: task.state.into(),
            limit_bytes_per_s: task.limit_bytes_per_s,
            ..Default::default()
        });
        moves.slots += 1;
        moves.bytes = moves.bytes.saturating_add(state.slot_bytes(group));
    }
    all.into_values().collect()
}

fn kept_old_stored_bytes(state: &SiteLayer) -> u64 {
    let stored = |(group, bytes): (&GroupId, &u64)| {
        let group = state.map().groups().get(group)?;
        Some(state.bytes_per_slot(group, *bytes).saturating_mul(count(group.slots.len())))
    };
    state.replaced_bytes().iter().filter_map(stored).fold(0, u64::saturating_add)
}

fn bytes_rebuilding(state: &SiteLayer) -> u64 {
    let bytes = state.work().all_rebuilds().map(|(_, group)| state.slot_bytes(group));
    bytes.fold(0, u64::saturating_add)
}

fn count(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}
