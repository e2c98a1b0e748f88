//! The rate limit of a slot's repair or move.
//!
//! A move may wait for hours under a low limit, and the cluster changes meanwhile. Its old disk may die, which makes the move a
//! repair. Or other work may need the lock of its group, which the move holds. So a waiting move looks again every second, and a
//! move that others wait for hurries to the end of its page. It pays for that before it takes the lock again.
//!
//! Work that reads from another site also keeps to the limit of the link.

use std::sync::Arc;
use std::time::Duration;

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

    /// The shards that have to come from other sites for one shard of the slot, if all donors answer.
    fn remote_shards(&self, placement: &Placement, slot: SlotIndex, missing: SlotMask) -> u64 {
        let Some(own) = placement.place(slot) else { return 0 };
        if let Self::Move(_) = self {
            return placement.source(slot).is_some_and(|source| source.site != own.at.site).into();
        }
        let mut local_donors = 0;
        let mut remote_donors = 0;
        for (other, place) in (0_u8..).map(SlotIndex).zip(&placement.places) {
            if other == slot || missing.contains(other) || !place.may_have_all(None) {
                continue;
            }
            if place.at.site == own.at.site {
                local_donors += 1;
            } else {
                remote_donors += 1;
            }
        }
        placement.geometry.shards_needed().saturating_sub(local_donors).min(remote_donors) as u64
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
        let remote_shards = urgency.remote_shards(&placement, slot, missing);
        // The bytes are spent only when both limits allow them.
        let pause = link_pause(node, remote_shards).or_else(|| pacer.try_spend(clock.now(), bytes));
        if let Some(pause) = pause {
            let must_hurry = matches!(urgency, Urgency::Move(_)) && is_wanted(node, placement.group);
            if !must_hurry {
                clock.sleep(pause.min(LOOK)).await;
                continue;
            }
            pacer.borrow(clock.now(), bytes);
        }
        node.repair.link_pace.borrow(clock.now(), bytes.saturating_mul(remote_shards));
        return placement;
    }
}

/// The time until the limit of the link has no debt. Work within the site never waits for it.
fn link_pause<E: DaemonEnv>(node: &Node<E>, remote_shards: u64) -> Option<Duration> {
    if remote_shards == 0 { None } else { node.repair.link_pace.try_spend(node.env.clock().now(), 0) }
}

/// Whether other work waits for the lock of the group. A scrub does not count: it visits each group, so all moves would hurry.
fn is_wanted<E: DaemonEnv>(node: &Node<E>, group: GroupId) -> bool {
    node.groups.users(&group) > 1 + node.scrubbed_groups.users(&group).min(1)
}

/// Waits until the limits of a move have no debt, or the move is paused or has become a repair. The caller does not hold the lock.
pub(super) async fn pay_debt<E: DaemonEnv>(node: &Node<E>, placement: &Placement, slot: SlotIndex) {
    let clock = node.env.clock();
    loop {
        let placement = newest(node, placement, slot);
        let urgency = Urgency::of(&placement, slot, SlotMask::default());
        let Urgency::Move(task) = urgency else { return };
        let remote_shards = urgency.remote_shards(&placement, slot, SlotMask::default());
        let is_paused = placement.place(slot).is_some_and(|place| place.is_paused);
        match link_pause(node, remote_shards)
            .or_else(|| node.repair.move_paces.of(task).try_spend(clock.now(), 0))
        {
            Some(pause) if !is_paused => clock.sleep(pause.min(LOOK)).await,
            _ => return,
        }
    }
}
