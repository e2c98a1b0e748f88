//! The rate limit of a slot's repair or move.
//!
//! A move may wait for hours under a low limit, and the cluster changes meanwhile. Its old disk may die, which makes the move a
//! repair. Or other work may need the lock of its group, which the move holds. So a waiting move looks again every second, and a
//! move that others wait for hurries to the end of its page. It pays for that before it takes the lock again.

use std::sync::Arc;

use codec::SlotMask;
use env::{Clock, DaemonEnv, Priority};
use proto::{GroupId, SlotIndex};

use crate::membership::map::Placement;
use crate::node::Node;
use crate::pace::{LOOK, Pacer};

/// The kind of work on a slot, by the newest map.
pub(super) enum Urgency {
    /// The stripes tolerate no further failure, so they have no limit.
    Endangered,
    Repair,
    /// The old disk still has the shards. The number is that of the move's task, or 0.
    Move(u32),
}

impl Urgency {
    pub(super) fn of(placement: &Placement, slot: SlotIndex, missing: SlotMask) -> Self {
        if placement.spare(missing) == 0 {
            return Self::Endangered;
        }
        // The old disk of a move does not have the shards that the slot is known to miss either.
        match placement.place(slot) {
            Some(place) if placement.source(slot).is_some() && !missing.contains(slot) => {
                Self::Move(place.task)
            }
            _ => Self::Repair,
        }
    }

    pub(super) fn priority(&self) -> Priority {
        match self {
            Self::Endangered | Self::Repair => Priority::Repair,
            Self::Move(_) => Priority::Move,
        }
    }

    fn pacer<E: DaemonEnv>(&self, node: &Node<E>) -> Option<Arc<Pacer>> {
        match self {
            Self::Endangered => None,
            Self::Repair => Some(node.repair.repair_pace.clone()),
            Self::Move(task) => Some(node.repair.move_paces.of(*task)),
        }
    }
}

/// The placement with the newest health of its disks. It stays as it is if the slot has left its disk.
pub(super) fn newest<E: DaemonEnv>(node: &Node<E>, placement: &Placement, slot: SlotIndex) -> Placement {
    let disk = placement.place(slot).map(|place| place.at.disk);
    match node.membership.placement(placement.group) {
        Some(newer) if disk.is_some_and(|disk| newer.has(slot, disk)) => placement.clone().renewed(newer),
        _ => placement.clone(),
    }
}

/// Waits until these bytes may go on, and returns the placement of that moment. The caller holds the lock of the group.
pub(super) async fn admit<E: DaemonEnv>(
    node: &Node<E>,
    placement: &Placement,
    (slot, missing): (SlotIndex, SlotMask),
    bytes: u64,
) -> Placement {
    let clock = node.env.clock();
    loop {
        let placement = newest(node, placement, slot);
        let urgency = Urgency::of(&placement, slot, missing);
        let Some(pacer) = urgency.pacer(node) else { return placement };
        let Some(pause) = pacer.try_spend(clock.now(), bytes) else { return placement };
        if matches!(urgency, Urgency::Move(_)) && is_wanted(node, placement.group) {
            pacer.borrow(clock.now(), bytes);
            return placement;
        }
        clock.sleep(pause.min(LOOK)).await;
    }
}

/// Whether other work waits for the lock of the group. A scrub does not count: it visits each group, so all moves would hurry.
fn is_wanted<E: DaemonEnv>(node: &Node<E>, group: GroupId) -> bool {
    node.groups.users(&group) > 1 + node.scrubbed_groups.users(&group).min(1)
}

/// Waits until the limit of a move has no debt, or the move is paused or has become a repair. The caller does not hold the lock.
pub(super) async fn pay_debt<E: DaemonEnv>(node: &Node<E>, placement: &Placement, slot: SlotIndex) {
    let clock = node.env.clock();
    loop {
        let placement = newest(node, placement, slot);
        let Urgency::Move(task) = Urgency::of(&placement, slot, SlotMask::default()) else { return };
        let is_paused = placement.place(slot).is_some_and(|place| place.is_paused);
        match node.repair.move_paces.of(task).try_spend(clock.now(), 0) {
            Some(pause) if !is_paused => clock.sleep(pause.min(LOOK)).await,
            _ => return,
        }
    }
}
