//! The [`Layout`] of the state, and its answers about space as messages.

use std::collections::{BTreeMap, BTreeSet};

use placement::{
    CannotLeave, ClusterMap, DiskFill, Domain, FailureDomain, Fills, Layout, Profile, check_hardware,
};
use proto::{DiskId, wire};
use state::MetaState;
use state::map::tasks::Task;

/// The present layout. This visits each slot.
pub fn layout<'a>(state: &'a MetaState, fills: &'a Fills) -> Layout<'a> {
    layout_of(state, state.map(), fills)
}

/// The layout of the state's data on a changed copy of its map.
pub(crate) fn layout_of<'a>(state: &MetaState, map: &'a ClusterMap, fills: &'a Fills) -> Layout<'a> {
    Layout::new(map, fills, |group| state.bytes_per_slot(group, state.group_bytes(group.id)))
}

/// The disks that tasks are emptying.
pub fn leaving_disks(state: &MetaState) -> BTreeSet<DiskId> {
    state.tasks().active().flat_map(Task::disks).copied().collect()
}

/// Plans the moves that bring groups back to their policy. Returns the shortage of each profile whose moves find no room.
pub fn legalize(state: &MetaState, layout: &mut Layout<'_>) -> BTreeMap<String, CannotLeave> {
    let of_profile = |profile: &Profile| {
        let ids = Vec::from_iter(state.with_companion(profile.id()).map(Profile::id));
        let shortage = layout.legalize(|group| group.below_policy && ids.contains(&group.profile)).obstacle?;
        Some((profile.name().to_string(), shortage))
    };
    state
        .map()
        .profiles()
        .values()
        .filter(|profile| profile.small().is_some())
        .filter_map(of_profile)
        .collect()
}

/// The room of each profile that buckets can have.
pub fn of_profiles(state: &MetaState, map: &ClusterMap, layout: &Layout<'_>) -> Vec<wire::ProfileSpace> {
    let used = state.used_profiles();
    let describe = |profile: &Profile| {
        let capacity = layout.capacity(profile);
        let reserve = layout.reserve(profile);
        wire::ProfileSpace {
            name: profile.name().to_string(),
            is_used: used.contains(&profile.id()),
            writable_bytes: capacity.writable_bytes,
            raw_bytes: capacity.raw_bytes,
            degraded_bytes: capacity.degraded_bytes,
            limit: capacity.limit.as_ref().map(Domain::to_string).unwrap_or_default(),
            size_without_rack_bytes: reserve.as_ref().map_or(0, |reserve| reserve.size_bytes),
            size_without_reserve_bytes: reserve
                .as_ref()
                .map_or(0, |reserve| reserve.size_without_reserve_bytes),
            reserve_rack: reserve.map(|reserve| reserve.rack.to_string()).unwrap_or_default(),
            shard_bytes: profile.shard_bytes(),
            safer_domain: safer_domain(map, profile).map(|kind| kind.to_string()).unwrap_or_default(),
            shortage: check_hardware(map, profile).err().map(|error| error.to_string()).unwrap_or_default(),
        }
    };
    map.profiles().values().filter(|profile| profile.small().is_some()).map(describe).collect()
}

fn safer_domain(map: &ClusterMap, profile: &Profile) -> Option<FailureDomain> {
    std::iter::successors(Some(FailureDomain::Site), |kind| kind.inner())
        .take_while(|kind| *kind > profile.failure_domain())
        .find(|kind| check_hardware(map, &profile.clone().with_failure_domain(*kind)).is_ok())
}

pub(crate) fn to_numbers(fill: Option<DiskFill>) -> (u32, u32) {
    fill.map_or((0, 0), |fill| (fill.disk.0, fill.permille))
}
