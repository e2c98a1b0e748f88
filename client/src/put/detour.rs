//! The search for another group while shards are overdue.
//!
//! The writes continue during the search. The put names the late disks in a request for a lease, and the leader probes their
//! nodes. The put leaves an unresponsive node for any group that can be committed. It leaves a disk that is only slow under far
//! stricter conditions, because a move adds load. Decision 29 has the reasons.

use std::future::pending;
use std::time::Duration;

use codec::SlotMask;
use env::{Clock, Env};
use proto::wire::Health;

use super::Put;
use super::choice::bad_slots;
use super::lease::Size;
use super::progress::Awaited;
use crate::group::{Group, SlotPlace};
use crate::leases::{GroupKind, WriteLease};
use crate::suspects::OVERDUE_AFTER;

/// The pause between two checks of overdue shards.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Number of checks before a put leaves a slow disk. Unlike the clock, this count stands still while the client is paused.
const SLOW_CHECKS: u32 = 8;
/// A disk is slow when it takes this many times as long as the first `k` disks of the stripe.
const SLOW_TIMES_USUAL: u32 = 4;

/// The search for one extent.
pub(super) struct Detour<'a, E: Env> {
    pub(super) put: &'a Put<'a, E>,
    pub(super) kind: GroupKind,
    /// A size for which leases have groups of the extent's kind.
    pub(super) size: Size,
    /// The put has left a group before.
    pub(super) has_moved: bool,
}

impl<E: Env> Detour<'_, E> {
    /// Returns a lease whose groups are all better than a further wait in `group`. Never returns if there is no such lease.
    ///
    /// The future may be dropped at any time.
    pub(super) async fn find(&self, group: &Group, awaited: Option<Awaited>) -> WriteLease {
        if let Some(awaited) = awaited {
            self.put.session.env.clock().sleep_until(awaited.sent_at.after(OVERDUE_AFTER)).await;
            // Few puts get here, so the others need no room for this future.
            if let Some(lease) = Box::pin(self.search(group, awaited)).await {
                return lease;
            }
        }
        pending().await
    }

    async fn search(&self, group: &Group, awaited: Awaited) -> Option<WriteLease> {
        let (session, clock) = (self.put.session, self.put.session.env.clock());
        let late: Vec<&SlotPlace> = awaited.slots.iter().map(|slot| group.place(slot)).collect();
        let is_unresponsive = |place: &&SlotPlace| session.suspects().is_unresponsive(place, clock.now());
        for checks in 0.. {
            let asked_at = clock.now();
            let waited = asked_at.since(awaited.sent_at);
            let is_slow = checks >= SLOW_CHECKS
                && awaited.usual.is_some_and(|usual| waited >= usual.saturating_mul(SLOW_TIMES_USUAL));
            // Only a move at the first stripe adds no extent to the object.
            let leaves = is_slow && awaited.is_first && !self.has_moved;
            if late.iter().any(is_unresponsive)
                || session.suspects().take_turn_to_ask(&late, leaves, asked_at)
            {
                let disks = late.iter().map(|place| place.disk.0).collect();
                let lease = self.put.open_despite(self.size, &[], disks).await.ok()?;
                if late.iter().any(is_unresponsive) {
                    session.leases().clear();
                    return self
                        .narrow(lease, group, |other, bad| other.slots() - bad.len() >= other.min_durable);
                }
                if leaves {
                    late.iter().for_each(|place| session.note_slow(place));
                    let lease =
                        self.narrow(lease, group, |other, bad| bad.is_empty() && is_as_safe(other, &late));
                    if lease.is_some() {
                        return lease;
                    }
                }
            }
            clock.sleep(CHECK_EVERY).await;
        }
        None
    }

    /// Keeps the groups of the lease that can follow `group`, and that `accepts` with their bad slots. `None` if none is left.
    fn narrow(
        &self,
        mut lease: WriteLease,
        group: &Group,
        accepts: impl Fn(&Group, SlotMask) -> bool,
    ) -> Option<WriteLease> {
        let offered = lease.offered_mut(self.kind);
        offered.retain(|other| {
            let bad = bad_slots(other, |place| self.put.session.has_failed(place));
            other.geometry() == group.geometry() && accepts(other, bad)
        });
        (!offered.is_empty()).then_some(lease)
    }
}

/// Returns true if the group is legal and healthy, and has none of the late disks.
fn is_as_safe(group: &Group, late: &[&SlotPlace]) -> bool {
    let is_good =
        |place: &SlotPlace| place.health == Health::Up && late.iter().all(|late| late.disk != place.disk);
    !group.below_policy && group.places.iter().all(is_good)
}
