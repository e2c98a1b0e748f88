//! The search for another group while shards are overdue.
//!
//! The writes continue during the search. The put names the late disks in a request for a lease, and the leader probes their
//! nodes. The put leaves an unresponsive node for any group that can be committed. It leaves a disk that is only slow under far
//! stricter conditions, because a move adds load. Decision 29 has the reasons.

use std::future::pending;
use std::time::Duration;

use codec::SlotMask;
use env::{Clock, Env, Monotonic};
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

    /// Checks the late disks until there is a reason to leave them. `None` if the put has to keep waiting for them.
    async fn search(&self, group: &Group, awaited: Awaited) -> Option<WriteLease> {
        let session = self.put.session;
        let clock = session.env.clock();
        let late: Vec<&SlotPlace> = awaited.slots.iter().map(|slot| group.place(slot)).collect();
        for checks in 0.. {
            let now = clock.now();
            let leaves_slow_disk = self.may_leave_slow_disk(awaited, checks, now);
            // Many puts may wait for one disk, so they take turns to ask the leader. A put that knows of an unresponsive node
            // needs its own lease, and does not wait for a turn.
            let asks_leader = self.has_unresponsive_node(&late)
                || session.suspects().take_turn_to_ask(&late, leaves_slow_disk, now);
            if asks_leader {
                let late_disks = late.iter().map(|place| place.disk.0).collect();
                // The writes may still succeed, so a failed request only ends the search.
                let lease = self.put.open_despite(self.size, &[], late_disks).await.ok()?;

                // The reply has told the session which nodes are unresponsive.
                if self.has_unresponsive_node(&late) {
                    // The kept leases might send further puts to that node.
                    session.leases().clear();
                    return self.narrow(lease, group, Group::can_commit_without);
                }
                if leaves_slow_disk {
                    for place in &late {
                        session.note_slow(place);
                    }
                    let better =
                        self.narrow(lease, group, |other, bad| bad.is_empty() && is_as_safe(other, &late));
                    if better.is_some() {
                        return better;
                    }
                }
            }
            clock.sleep(CHECK_EVERY).await;
        }
        None
    }

    /// Returns true if the leader has said a moment ago that the node of one of these places is unresponsive.
    fn has_unresponsive_node(&self, places: &[&SlotPlace]) -> bool {
        let session = self.put.session;
        places.iter().any(|place| session.suspects().is_unresponsive(place, session.env.clock().now()))
    }

    /// Returns true if the put should leave the late disks even if their nodes answer.
    fn may_leave_slow_disk(&self, awaited: Awaited, checks: u32, now: Monotonic) -> bool {
        // A move adds load, so a put moves only once. Only a move at the first stripe adds no extent to the object.
        if self.has_moved || !awaited.is_first_stripe {
            return false;
        }
        // Until enough other disks have stored the stripe, there is no usual time to compare with.
        let Some(usual) = awaited.usual else { return false };
        let waited = now.since(awaited.sent_at);
        checks >= SLOW_CHECKS && waited >= usual.saturating_mul(SLOW_TIMES_USUAL)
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
        if offered.is_empty() { None } else { Some(lease) }
    }
}

/// Returns true if the group is legal and healthy, and has none of the late disks.
fn is_as_safe(group: &Group, late: &[&SlotPlace]) -> bool {
    if group.below_policy {
        return false;
    }
    group.places.iter().all(|place| {
        let is_late = late.iter().any(|late| late.disk == place.disk);
        place.health == Health::Up && !is_late
    })
}
