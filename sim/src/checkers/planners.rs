//! Tests the planners with further failures. On a copy of the map, machines and disks fail or are drained, and groups have other
//! sizes. Every planned move must be possible, and moving must end. The checker also changes single fields of maps and groups,
//! as a peer with a bug may send them: the planners must refuse them or return a result.

use std::collections::{BTreeMap, BTreeSet};

use placement::{
    AdminState, ClusterMap, Disk, FailureDomain, Fills, Group, Health, Layout, Legalize, Move, MoveLimits,
    Node, PerDisk, PlannedMove, Schedule, Slot, SlotState, apply_move, check_group, create_groups,
    create_substitutes, explain, legalize, relocate, slot_rebuilt, to_placement, tolerance,
};
use proto::prost::Message;
use proto::{DiskId, GroupId, SlotIndex, wire};
use simhost::Stream;

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;
use crate::world::traffic::changed;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "planners";

/// The most rounds of a rebalance. Each round moves at least one slot, and the clusters are small.
const ROUNDS_MAX: usize = 2_000;
/// Number of groups that are created at a time.
const GROUPS: u32 = 5;
/// Number of maps and groups that are changed at a time.
const ODD: usize = 20;
/// The fullness up to which disks are filled.
const FULL_PERCENT: u32 = 90;

/// Tests the planners, with a different question in each `turn`.
pub(super) fn check(cluster: &Cluster, latest: &Metadata, turn: usize) {
    let draws = cluster.world.stream(NAME).fork(&turn.to_string());
    let mut map = latest.machine.map().clone();
    let judged = match draws.below(4) {
        0 => strike(&mut map, &draws).and_then(|()| even_out(map, &draws)),
        1 => strike(&mut map, &draws).and_then(|()| form(&map)),
        2 => try_changed(&map, &draws),
        _ => strike(&mut map, &draws).and_then(|()| mend(map)),
    };
    if let Err(text) = judged {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

/// Marks more disks as down, slow, drained or failed.
fn strike(map: &mut ClusterMap, draws: &Stream) -> Result<(), String> {
    let health = || [Health::Suspect, Health::Down][draws.index(2)];
    let nodes: Vec<Node> = map.nodes().values().filter(|_| draws.chance(80_000)).cloned().collect();
    nodes.into_iter().for_each(|node| map.put_node(Node { health: health(), ..node }));
    let disks: Vec<Disk> = map.disks().values().filter(|_| draws.chance(100_000)).cloned().collect();
    for disk in disks {
        let disk = match draws.below(4) {
            0 => Disk { health: health(), ..disk },
            1 => Disk { duty: AdminState::Draining, ..disk },
            2 => Disk { capacity_bytes: 0, ..disk },
            _ => Disk { duty: AdminState::Failed, health: Health::Down, ..disk },
        };
        map.put_disk(disk).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A message for operators must not be empty.
fn has_words(text: impl ToString) -> Result<(), String> {
    if text.to_string().is_empty() { Err("there are no words for people".to_owned()) } else { Ok(()) }
}

/// Changes single fields of maps and groups.
fn try_changed(map: &ClusterMap, draws: &Stream) -> Result<(), String> {
    let bytes = wire::Map::from(map).encode_to_vec();
    for _ in 0..ODD {
        let Ok(other) = wire::Map::decode(&*changed(&bytes, draws)) else { continue };
        match ClusterMap::try_from(other) {
            Err(error) => has_words(error)?,
            Ok(other) => ask_about(&other, other.groups().values().next(), draws)?,
        }
    }
    let Some(group) = draws.pick(&map.groups().values().collect::<Vec<_>>()).copied() else { return Ok(()) };
    let bytes = wire::Group::from(group).encode_to_vec();
    for _ in 0..ODD {
        let Ok(other) = wire::Group::decode(&*changed(&bytes, draws)) else { continue };
        match Group::try_from(other) {
            Err(error) => has_words(error)?,
            Ok(other) => ask_about(map, Some(&other), draws)?,
        }
    }
    Ok(())
}

/// Every query about a group returns a result.
fn ask_about(map: &ClusterMap, group: Option<&Group>, draws: &Stream) -> Result<(), String> {
    let Some(group) = group else { return Ok(()) };
    explain(map, group).map_or(Ok(()), has_words)?;
    if let Legalize::Stuck { rejected, .. } = legalize(map, group) {
        has_words(rejected)?;
    }
    let disks: Vec<DiskId> = map.disks().keys().copied().collect();
    let slot = SlotIndex(u8::try_from(draws.index(group.slots.len() + 1)).unwrap_or(u8::MAX));
    let to = draws.pick(&disks).copied().unwrap_or(DiskId(0));
    relocate(map, group, slot).err().map_or(Ok(()), has_words)?;
    to_placement(map, group).err().map_or(Ok(()), has_words)?;
    let Ok(after) = apply_move(map, group, slot, to) else { return Ok(()) };
    let Some(profile) = map.profiles().get(&group.profile) else {
        return Err(format!("a group of an unknown profile moves: {group:?}"));
    };
    let is_legal = |group: &Group| check_group(map, profile, &group.slots).is_ok();
    // A slot may always return to the disk that has its older shards.
    let is_back = group.slot(slot).is_ok_and(|slot| slot.source() == Some(to));
    if is_legal(group) && !is_back && !is_legal(&after) {
        return Err(format!("a move takes a group out of its policy: {after:?}"));
    }
    Ok(())
}

/// New groups satisfy their policy, or are marked as below policy. They never use a disk twice.
fn form(map: &ClusterMap) -> Result<(), String> {
    let next = GroupId(map.groups().keys().last().map_or(1, |last| last.0.saturating_add(1)));
    for profile in map.profiles().values() {
        let beyond = create_groups(map, profile, GROUPS, GroupId(u32::MAX));
        has_words(beyond.err().ok_or("groups got ids that there are not")?)?;
        let legal = placement::create_spread_groups(map, profile, GROUPS, next);
        let is_legal = |group: &Group| check_group(map, profile, &group.slots).is_ok();
        if let Some(group) = legal.iter().flatten().find(|group| !is_legal(group)) {
            return Err(format!("a new group breaks its policy: {group:?}"));
        }
        for group in create_substitutes(map, profile, GROUPS, next).into_iter().flatten() {
            let disks: BTreeSet<_> = group.disks().collect();
            if disks.len() != profile.slots() || group.below_policy == is_legal(&group) {
                return Err(format!("a substitute is not as it says: {group:?}"));
            }
            if legal.is_ok() && group.below_policy {
                return Err(format!("there are legal places, and a substitute has others: {group:?}"));
            }
        }
        legal.err().map_or(Ok(()), has_words)?;
    }
    Ok(())
}

/// Slots leave lost and drained disks, and groups return to their policy, until no further move is possible.
fn mend(mut map: ClusterMap) -> Result<(), String> {
    let ids: Vec<GroupId> = map.groups().keys().copied().collect();
    for id in ids {
        let Some(mut group) = map.groups().get(&id).cloned() else { continue };
        let Some(profile) = map.profiles().get(&group.profile).cloned() else { continue };
        for at in 0..profile.slots() {
            let slot = SlotIndex(u8::try_from(at).unwrap_or(u8::MAX));
            let leaves = group.slots.get(at).is_some_and(|slot| {
                map.disk_health(slot.disk) == Health::Down
                    || map.disk_duty(slot.disk) != AdminState::InService
            });
            if leaves && let Ok(step) = relocate(&map, &group, slot) {
                group = make(&map, &group, step)?;
            }
        }
        let mut steps = 0;
        while let Legalize::Move(step) = legalize(&map, &group) {
            steps += 1;
            if steps > profile.slots() {
                return Err(format!("group {id} moves on and on: {group:?}"));
            }
            group = make(&map, &group, step)?;
        }
        let is_whole =
            |slot: &Slot| slot.state == SlotState::Whole && map.disk_health(slot.disk) != Health::Down;
        let is_safe = group.slots.iter().all(is_whole) && check_group(&map, &profile, &group.slots).is_ok();
        let left = tolerance(&map, &profile, &group.slots, 0);
        let explained = explain(&map, &group).map(|explained| explained.to_string());
        if is_safe && profile.failure_domain() >= FailureDomain::Rack && left.racks == 0 {
            return Err(format!("a legal group is lost with one rack: {explained:?}"));
        }
        map.put_group(group).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A rebalance of groups of any sizes that together half fill the disks ends. It makes the disks less even only for a wider spread.
fn even_out(mut map: ClusterMap, draws: &Stream) -> Result<(), String> {
    let slots: u64 = map.disks().keys().map(|disk| map.slots_on(*disk)).sum();
    let capacity = map.disks().values().fold(0u64, |sum, disk| sum.saturating_add(disk.capacity_bytes));
    let most = capacity / slots.max(1);
    let sizes: BTreeMap<GroupId, u64> =
        map.groups().keys().map(|group| (*group, draws.skewed(most / 1_000, most))).collect();
    let bytes = |group: &Group| sizes.get(&group.id).copied().unwrap_or_default();
    let closed = map.disks().keys().filter(|_| draws.chance(50_000)).copied().collect();
    let fills = Fills { closed, backfill_full_percent: FULL_PERCENT, ..Fills::default() };
    let per_disk = PerDisk { slots: 1 + draws.index(3), small_slots: 4, small_bytes: most / 10 };
    let limits = MoveLimits { moves: draws.index(20), per_disk, is_free: &|_| true };
    let left = map.disks().keys().filter(|_| draws.chance(100_000)).copied().collect();
    let mut layout = Layout::new(&map, &fills, bytes);
    layout.clone().drain(&left).obstacle.map_or(Ok(()), has_words)?;
    let crowded = layout.spread().crowded;
    let plan = layout.rebalance();
    has_words(plan.before)?;
    plan.stuck.map_or(Ok(()), has_words)?;
    let permille = |fill: Option<placement::DiskFill>| fill.map_or(0, |fill| fill.permille);
    let range = |of: placement::Imbalance| permille(of.fullest).saturating_sub(permille(of.emptiest));
    if layout.spread().crowded > crowded || crowded == 0 && range(plan.after) > range(plan.before) {
        return Err(format!("more crowded or less even than before: {}; {}", plan.before, plan.after));
    }
    // Each move passes the gate in any order, and in the order of the schedule.
    let mut reversed = map.clone();
    plan.moves.iter().rev().try_for_each(|planned| carry_out(&mut reversed, planned))?;
    let mut schedule = Schedule(plan.moves);
    for _ in 0..ROUNDS_MAX {
        let moves = schedule.next(&mut Layout::new(&map, &fills, bytes), limits);
        if moves.is_empty() {
            return Ok(());
        }
        moves.iter().try_for_each(|planned| carry_out(&mut map, planned))?;
    }
    Err(format!("a rebalance does not end within {ROUNDS_MAX} rounds"))
}

fn carry_out(map: &mut ClusterMap, planned: &PlannedMove) -> Result<(), String> {
    let group = make(map, &map.groups()[&planned.group], planned.step)?;
    map.put_group(group).map_err(|error| error.to_string())
}

/// The complete group after a move.
fn make(map: &ClusterMap, group: &Group, step: Move) -> Result<Group, String> {
    let moved = apply_move(map, group, step.slot, step.to);
    let moved = moved.map_err(|error| format!("{step:?} is planned, and refused: {error}"))?;
    slot_rebuilt(&moved, step.slot).map_err(|error| error.to_string())
}
