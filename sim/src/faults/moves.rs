//! Moves of slots without a failure.
//!
//! Usually the leader moves slots only off disks that are out, and back to legal places. Here it also moves slots off working
//! disks, so that epochs change while clients write. Each such move is legal, and keeps the former disk as the source, so no
//! shard is lost.

use std::time::Duration;

use placement::{ClusterMap, Group, Health, SlotState, relocate};
use proto::wire::command::Action;
use proto::{DiskId, GroupId, SlotIndex, wire};
use simhost::Stream;

use super::operators::operate;
use super::{losses, victims};
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::{ActiveFault, DiskAt};
use crate::world::cluster::Cluster;
use crate::world::oracle;

/// The most slots of a disk that move at once.
const SLOTS_MAX: u64 = 12;
/// The most attempts to propose a move if no server answers.
const ATTEMPTS: u32 = 20;
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(250);

/// Moves some or all slots of a disk.
pub(super) fn move_slots(fault: &Fault<'_>) -> Outcome {
    let Some(metadata) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let map = metadata.machine.map();
    let is_used = |disk: &DiskId| map.disk_health(*disk) == Health::Up && map.slots_on(*disk) > 0;
    let used: Vec<DiskId> = map.disks().keys().copied().filter(is_used).collect();
    let Some(disk) = fault.pick(&used) else { return Outcome::Nobody };
    let moves = map.groups_on(disk).filter_map(|group| {
        let place = group.slots.iter().position(|slot| slot.disk == disk)?;
        move_of(map, group, SlotIndex(u8::try_from(place).ok()?))
    });
    let mut moves: Vec<wire::MoveSlot> = moves.collect();
    if moves.is_empty() {
        return Outcome::Nobody;
    }
    fault.draws.shuffle(&mut moves);
    moves.truncate(usize::try_from(fault.draws.between(1, SLOTS_MAX)).unwrap_or(1));
    let outcome = fault.hits(None, || format!("{} slots leave disk {disk}", moves.len()));
    let cluster = fault.cluster.clone();
    operate(fault.cluster, async move {
        for to in moves {
            decide(&cluster, to).await;
        }
    });
    outcome
}

/// Moves a slot with data. Then some disks of its group fail at once, mostly the old and the new one of that slot.
pub(super) fn strike_move(fault: &Fault<'_>) -> Outcome {
    let Some(latest) = oracle::latest(fault.cluster) else { return Outcome::Nobody };
    let Some(extent) = fault.pick(&latest.committed()) else { return Outcome::Nobody };
    let map = latest.machine.map();
    let slots = Vec::from_iter(extent.group.indexed_slots());
    let Some((slot, place)) = fault.pick(&slots) else { return Outcome::Nobody };
    let Some(to) = move_of(map, &extent.group, slot) else { return Outcome::Nobody };
    let mut disks = vec![DiskId(to.to_disk), place.disk];
    disks.retain(|_| fault.draws.chance(700_000));
    disks.extend(extent.group.disks().filter(|disk| *disk != place.disk && fault.draws.chance(200_000)));
    let mut struck =
        Vec::from_iter(disks.iter().filter_map(|disk| DiskAt::of(fault.cluster, &latest, *disk)));
    let outcome = fault.hits(None, || format!("{to:?}, and then {disks:?} fail"));
    let Fault { number, class, .. } = *fault;
    let cluster = fault.cluster.clone();
    let draws = fault.draws.clone();
    operate(fault.cluster, async move {
        decide(&cluster, to).await;
        let present = victims::disks(&cluster);
        let is_present =
            |disk: &DiskAt| present.iter().any(|it| it.node == disk.node && it.path == disk.path);
        struck.retain(|disk| is_present(disk) && !cluster.faults.is_calm());
        let fault = Fault { cluster: &cluster, number, class, draws };
        if fault.draws.chance(500_000) {
            struck.retain(|disk| losses::lose(&fault, disk.clone()) != Outcome::Injected);
        }
        let lasting = Duration::from_millis(fault.draws.between(1_000, 20_000));
        fault.begin_effects(struck.into_iter().map(ActiveFault::DiskAway).collect(), lasting);
    });
    outcome
}

/// Moves a slot of the group, if a legal place exists.
pub(crate) async fn move_one(cluster: &Cluster, draws: &Stream, group: GroupId) {
    let to = oracle::latest(cluster).and_then(|metadata| {
        let map = metadata.machine.map();
        let group = map.groups().get(&group)?;
        let mut slots: Vec<u8> = (0..u8::try_from(group.slots.len()).ok()?).collect();
        draws.shuffle(&mut slots);
        slots.into_iter().find_map(|slot| move_of(map, group, SlotIndex(slot)))
    });
    if let Some(to) = to {
        decide(cluster, to).await;
    }
}

/// Moves the slot to another disk if possible, even after the last fault.
pub(crate) async fn move_off(cluster: &Cluster, group: GroupId, slot: SlotIndex) {
    let to = oracle::latest(cluster).and_then(|metadata| {
        let map = metadata.machine.map();
        move_of(map, map.groups().get(&group)?, slot)
    });
    if let Some(to) = to {
        cluster.propose(Action::MoveSlot(to)).await;
    }
}

/// A legal move for a complete slot on a working disk.
fn move_of(map: &ClusterMap, group: &Group, slot: SlotIndex) -> Option<wire::MoveSlot> {
    let at = group.slot(slot).ok()?;
    if at.state != SlotState::Whole || map.disk_health(at.disk) != Health::Up {
        return None;
    }
    let to = relocate(map, group, slot).ok()?;
    let (group, epoch) = (group.id.0, group.epoch.0);
    Some(wire::MoveSlot { group, slot: u32::from(to.slot.0), epoch, to_disk: to.to.0, ..Default::default() })
}

/// Makes the leader propose a move. If the group has changed meanwhile, the move is refused.
async fn decide(cluster: &Cluster, to: wire::MoveSlot) {
    for _ in 0..ATTEMPTS {
        if cluster.faults.is_calm() {
            return;
        }
        if let Some(done) = cluster.propose(Action::MoveSlot(to)).await {
            cluster.world.tell(None, || format!("{to:?}: {done:?}"));
            return;
        }
        cluster.world.sleep(RETRY).await;
    }
}
