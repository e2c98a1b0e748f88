//! Writes one extent to the disks of one group.
//!
//! A put that waited for each stripe would leave its source and the network idle while the disks flush. So a window of several
//! stripes is on its way at a time. A stripe passes these places:
//!
//! ```text
//! source ─► backlog ─► window ─► written
//!              ▲          │
//!              └──────────┘ if the extent leaves its group
//! ```
//!
//! A stripe stays in the window until each slot has stored it or has been given up, because a source cannot be read twice. If the
//! extent leaves its group, the written stripes remain as a shorter extent, and the next extent takes the others.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use codec::SlotMask;
use env::rpc::CallError;
use env::{AlignedBuf, Clock, Env, NetError};
use futures_util::future::{Fuse, FusedFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, Stream, StreamExt};
use proto::{
    Epoch, ErrorCode, ExtentId, Failure, GroupId, ShardName, SlotIndex, StripeIndex, TenantTag, wire,
};

use super::back_references::BackReferences;
use super::backlog::Backlog;
use super::choice::Choice;
use super::detour::Detour;
use super::parts::Due;
use super::progress::{Awaited, Progress};
use super::retries::Strategy;
use super::shard::{Route, ShardDone, ShardWrite, Unsent};
use super::stripes::StripeStream;
use crate::error::{PutError, Reasons};
use crate::group::Group;
use crate::leases::WriteLease;
use crate::link::{Direction, InFlight};
use crate::session::Session;
use crate::source::Idle;

/// How many times an extent adapts to a new epoch of its group.
const REFRESHES_MAX: u32 = 4;

/// The limits of the write of an extent.
pub(super) struct Limits {
    /// The limit for the time without progress.
    pub(super) idle: Idle,
    /// How long to wait for the last slots of a stripe.
    pub(super) timeout: Duration,
    pub(super) strategy: Strategy,
    /// The end of the part that has the extent.
    pub(super) due: Due,
}

/// The written part of an extent.
pub(super) struct Written {
    /// `None` when no stripe was written.
    pub(super) extent: Option<wire::Extent>,
    pub(super) below_policy: bool,
    pub(super) end: End,
}

/// Why an extent ended.
pub(super) enum End {
    /// The object has no more bytes.
    Source,
    /// The extent has its maximum length.
    Full,
    /// The part that has the extent is due.
    Due,
    /// Shards are overdue in this group. The stripes in memory must be written under this lease.
    Overdue(GroupId, WriteLease),
    /// Too few disks stored the shards. The stripes in memory must be written to another group.
    Broken(Breakage),
}

/// The state of an extent that cannot continue in its group.
pub(super) struct Breakage {
    pub(super) group: GroupId,
    /// Slots that have stored all their shards.
    pub(super) durable: usize,
    /// Slots that must store all their shards.
    pub(super) needed: usize,
    /// The failures.
    pub(super) reasons: Reasons,
    /// A node could not be reached. It may be restarting.
    pub(super) has_unreachable_node: bool,
}

/// Writes one extent.
pub(super) struct ExtentWriter<'a, E: Env> {
    session: &'a Session<E>,
    tag: TenantTag,
    /// The capability token of the lease.
    token: Bytes,
    id: ExtentId,
    /// The group's epoch at the start. The record of the extent has this epoch.
    epoch: Epoch,
    /// The group as it is known now.
    group: Group,
    limits: Limits,
    progress: Progress,
    back_references: BackReferences,
    /// The bytes of the stripes that `progress` has in its window.
    window: VecDeque<(Bytes, InFlight<E::Clock>)>,
    /// The bytes of the stripes that have left the window.
    length: u64,
    /// How often the writer has asked for a new epoch of the group.
    refreshes: u32,
    /// The failures in this extent, for an error message.
    reasons: Vec<String>,
    has_unreachable_node: bool,
    /// The part that has the extent ends, so the extent takes no further stripe from the source.
    is_due: bool,
}

enum Event<C: Clock> {
    /// The source has given a stripe, has failed, or has ended.
    Stripe(Option<Result<Bytes, PutError>>),
    /// The link has room for the first stripe of the backlog.
    Room(InFlight<C>),
    /// A disk has stored a shard, or the write has failed.
    Shard(ShardDone),
    /// The time for the last slots of a stripe is over, or else the time for which the part waits for its source.
    Timer,
    /// Shards are overdue, and this lease has better groups.
    Detour(WriteLease),
}

/// What the writer does after an event.
enum Verdict {
    Continue,
    /// The shard is sent again, with a newer epoch.
    Resend(Box<ShardWrite>),
    /// The extent cannot continue in its group.
    Broken,
}

impl<'a, E: Env> ExtentWriter<'a, E> {
    pub(super) fn new(
        session: &'a Session<E>,
        tag: TenantTag,
        token: Bytes,
        id: ExtentId,
        choice: Choice,
        back_references: BackReferences,
        limits: Limits,
    ) -> Self {
        let Choice { group, missing } = choice;
        Self {
            session,
            tag,
            token,
            id,
            epoch: group.epoch,
            limits,
            progress: Progress::new(group.geometry().shards_needed(), group.slots(), missing),
            group,
            back_references,
            window: VecDeque::new(),
            length: 0,
            refreshes: 0,
            reasons: Vec::new(),
            has_unreachable_node: false,
            is_due: false,
        }
    }

    /// Writes stripes until the extent ends, those in `backlog` first. At the end, `backlog` has the stripes
    /// that were read, but not written.
    pub(super) async fn run<S: StripeStream>(
        mut self,
        stripes: &mut S,
        backlog: &mut Backlog,
        detour: Detour<'_, E>,
    ) -> Result<Written, PutError> {
        let session = self.session;
        let clock = session.env.clock();
        let stripes_max = self.stripes_max();
        let idle = self.limits.idle.clone();
        let mut writes = FuturesUnordered::new();
        // The wait for room on the link. It is terminated while no stripe waits.
        let mut room = pin!(Fuse::terminated());
        loop {
            self.release_written_stripes();

            // Send the next stripe of the backlog as soon as the link has room for it.
            let is_full = u64::from(self.progress.begun()) >= stripes_max;
            let takes_stripe = backlog.has_room(self.window.len()) && !is_full;
            if takes_stripe
                && room.is_terminated()
                && let Some(next) = backlog.stripes.front()
            {
                // A put that waits behind other stripes is not idle, as long as these stripes arrive.
                let entering =
                    session.enter_link(Direction::Put, next.len(), idle.limit, || idle.note_progress());
                room.set(entering.fuse());
            }

            // Decide what to wait for. If there is nothing, the extent ends.
            let now = clock.now();
            self.is_due |= self.limits.due.has_come(now);
            let is_sending = !self.window.is_empty() || !room.is_terminated();
            let is_reading = takes_stripe && backlog.is_empty() && !self.is_due && !stripes.is_terminated();
            let timer = if is_sending {
                self.progress.laggards_due(self.limits.timeout)
            } else if is_reading {
                self.limits.due.source_timeout(now).map(|timeout| now.after(timeout))
            } else if stripes.is_terminated() && backlog.is_empty() {
                return self.finish(End::Source);
            } else if self.is_due {
                return self.finish(End::Due);
            } else {
                return self.finish(End::Full);
            };
            let better_lease = detour.find(&self.group, self.awaited_for_detour());
            let event =
                next_event(clock, stripes, is_reading, room.as_mut(), &mut writes, timer, better_lease);

            let verdict = match idle.wait(clock, event).await? {
                Event::Stripe(Some(stripe)) => {
                    backlog.stripes.push_back(stripe?);
                    Verdict::Continue
                }
                Event::Stripe(None) => Verdict::Continue,
                Event::Room(in_flight) => {
                    if let Some(bytes) = backlog.stripes.pop_front() {
                        for shard in self.begin_stripe(bytes, in_flight)? {
                            writes.push(shard.run(session, idle.limit));
                        }
                    }
                    Verdict::Continue
                }
                Event::Shard(done) => self.settle(done).await,
                Event::Timer => self.time_out(),
                Event::Detour(lease) => {
                    self.give_back(backlog);
                    let end = End::Overdue(self.group.id, lease);
                    return self.finish(end);
                }
            };
            match verdict {
                Verdict::Continue => {}
                Verdict::Resend(shard) => writes.push(shard.run(session, idle.limit)),
                Verdict::Broken => {
                    self.give_back(backlog);
                    return self.finish_broken();
                }
            }
        }
    }

    /// The number of stripes at which the extent is full.
    fn stripes_max(&self) -> u64 {
        let geometry = self.group.geometry();
        let format_max = geometry.extent_bytes_max() / geometry.stripe_bytes() as u64;
        format_max.min(self.session.extent_stripes_max.load(Ordering::Relaxed))
    }

    /// The shards whose delay would make the put look for a better group.
    fn awaited_for_detour(&self) -> Option<Awaited> {
        match self.limits.strategy {
            Strategy::SeekBetterGroup => self.progress.awaited(),
            Strategy::StayInGroup => None,
        }
    }

    /// Returns the stripes in memory to the backlog.
    fn give_back(&mut self, backlog: &mut Backlog) {
        while let Some((bytes, _)) = self.window.pop_back() {
            backlog.stripes.push_front(bytes);
        }
    }

    /// Encodes a stripe, adds it to the window, and returns the shards to send.
    fn begin_stripe(
        &mut self,
        bytes: Bytes,
        in_flight: InFlight<E::Clock>,
    ) -> Result<Vec<ShardWrite>, PutError> {
        let encoded = self.group.codec.encode_with_digests(bytes.clone(), AlignedBuf::uncleared);
        let (encoded, mut checksums, digests) = encoded.map_err(|error| {
            PutError::Invalid(proto::InvalidInput::new(format!("a stripe cannot be encoded: {error}")))
        })?;
        let hint = self.back_references.of_stripe(bytes.len(), &digests);
        self.window.push_back((bytes, in_flight));

        // Slots that have been given up get no shard.
        let (stripe, slots) = self.progress.begin(self.session.env.clock().now());
        let mut shards = encoded.into_shards();
        let mut writes = Vec::with_capacity(slots.len());
        for slot in slots.iter() {
            let payload = std::mem::take(&mut shards[usize::from(slot.0)]);
            let block_crc32c = std::mem::take(&mut checksums[usize::from(slot.0)]);
            writes.push(self.shard(stripe, slot, Unsent { payload, block_crc32c, hint: hint.clone() }));
        }
        Ok(writes)
    }

    /// Addresses a shard to the disk of its slot, with the epoch that is known now.
    fn shard(&self, stripe: StripeIndex, slot: SlotIndex, shard: Unsent) -> ShardWrite {
        let Unsent { payload, block_crc32c, hint } = shard;
        let place = self.group.place(slot);
        let name = ShardName { group: self.group.id, extent: self.id, stripe, slot };
        let call = wire::WriteShard {
            grant: self.token.clone(),
            is_salvage: false,
            is_offer: false,
            shard: Some(name.into()),
            disk: place.disk.0,
            epoch: self.group.epoch.0,
            tenant_tag: self.tag.0,
            block_crc32c,
            hint,
        };
        self.session.local.site().note_written(&place.site, payload.len());
        let route = Route::of(self.group.geometry(), stripe, payload.len());
        ShardWrite { stripe, slot, target: place.target(), call, route, payload }
    }

    /// Releases the stripes that every slot has stored, apart from the slots that have been given up.
    fn release_written_stripes(&mut self) {
        while self.progress.pop()
            && let Some((bytes, in_flight)) = self.window.pop_front()
        {
            self.length += bytes.len() as u64;
            in_flight.arrive();
        }
    }

    /// Records the result of a shard's write.
    async fn settle(&mut self, done: ShardDone) -> Verdict {
        let ShardDone { stripe, slot, epoch, result } = done;
        let Err((error, shard)) = result else {
            let now = self.session.env.clock().now();
            self.progress.acknowledged(stripe, slot, now);
            self.session.suspects().disk_stored(self.group.place(slot).disk, now);
            return Verdict::Continue;
        };
        if !self.progress.awaits(stripe, slot) {
            // The slot has been given up already.
            return Verdict::Continue;
        }

        // The epoch of a group rises when any of its slots moves, and the nodes of all slots then refuse the old epoch. So such a
        // refusal is no fault of this disk. The refusal of another shard may have brought the new epoch already.
        if matches!(error.code(), Some(ErrorCode::StaleEpoch | ErrorCode::NotMine)) {
            let knows_newer_epoch = self.group.epoch > epoch || self.refresh().await;
            if knows_newer_epoch {
                return self.after_refresh(stripe, slot, shard);
            }
        }

        if matches!(error, CallError::Net { error: NetError::Unreachable { .. }, .. }) {
            self.has_unreachable_node = true;
        }
        self.session.note_failure(self.group.place(slot), &error);
        self.give_up_slot(stripe, slot, &error.to_string());
        self.verdict()
    }

    /// Decides about a shard after the group has changed its epoch. Unless the slot moved, the shard is sent to
    /// its disk again, with the new epoch.
    fn after_refresh(&mut self, stripe: StripeIndex, slot: SlotIndex, shard: Unsent) -> Verdict {
        match self.verdict() {
            Verdict::Continue if self.progress.awaits(stripe, slot) => {
                Verdict::Resend(Box::new(self.shard(stripe, slot, shard)))
            }
            other => other,
        }
    }

    /// Asks for the current state of the group. Returns true if the writer has learned a newer epoch.
    async fn refresh(&mut self) -> bool {
        self.refreshes += 1;
        if self.refreshes > REFRESHES_MAX {
            return false;
        }
        let fresh = match self.session.placement(self.group.id, self.limits.idle.limit).await {
            Ok(fresh) => fresh,
            Err(error) => {
                self.reasons.push(error.to_string());
                return false;
            }
        };
        if fresh.epoch <= self.group.epoch || fresh.geometry() != self.group.geometry() {
            return false;
        }

        // A move leaves uncommitted shards behind, so a slot that moved misses the extent from its first stripe on.
        let moved = fresh.changed_since(self.epoch);
        for slot in moved.iter() {
            self.give_up_slot(StripeIndex(0), slot, "the slot moved to another disk");
        }
        // A further move might leave too few slots. Once the stripes are committed, the cluster fills the slot, and moves do no
        // harm. So the part ends now.
        if !moved.is_empty() && self.limits.due.may_come_early() {
            self.is_due = true;
        }
        self.group = fresh;
        true
    }

    /// Handles [`Event::Timer`].
    fn time_out(&mut self) -> Verdict {
        if self.window.is_empty() {
            // No shard is on its way, so the part has waited for its source.
            self.is_due = true;
            return Verdict::Continue;
        }
        let now = self.session.env.clock().now();
        for (stripe, slot) in self.progress.laggards(self.limits.timeout, now) {
            let address = self.group.place(slot).address.clone();
            let after = self.limits.timeout;
            let error = CallError::TimedOut { address, call: "write-shard", after };
            self.session.note_failure(self.group.place(slot), &error);
            self.give_up_slot(stripe, slot, &error.to_string());
        }
        self.verdict()
    }

    /// Records that the slot misses this stripe, and gets no later one.
    fn give_up_slot(&mut self, stripe: StripeIndex, slot: SlotIndex, reason: &str) {
        if self.progress.failed(stripe, slot) {
            let disk = self.group.place(slot).disk;
            self.reasons.push(format!("slot {slot} on disk {disk}: {reason}"));
        }
    }

    /// Decides after a failure whether the extent continues without the slot, or moves to another group.
    fn verdict(&self) -> Verdict {
        if self.progress.durable() < self.group.min_durable {
            return Verdict::Broken;
        }
        // A missing slot costs a repair, and weakens the object until then. A move avoids that, and adds no extent to the object
        // while all stripes are still in memory.
        let has_failure = !self.reasons.is_empty();
        let is_all_in_memory = self.progress.done() == 0;
        if has_failure && is_all_in_memory && self.limits.strategy == Strategy::SeekBetterGroup {
            return Verdict::Broken;
        }
        Verdict::Continue
    }

    fn finish_broken(self) -> Result<Written, PutError> {
        let end = End::Broken(Breakage {
            group: self.group.id,
            durable: self.progress.durable(),
            needed: self.group.min_durable,
            reasons: self.reasons.iter().cloned().collect(),
            has_unreachable_node: self.has_unreachable_node,
        });
        self.finish(end)
    }

    /// Ends the extent after the stripes that have left the window.
    fn finish(self, end: End) -> Result<Written, PutError> {
        let below_policy = self.group.below_policy;
        let written_stripes = self.progress.done();
        if written_stripes == 0 {
            return Ok(Written { extent: None, below_policy, end });
        }
        let missing = self.progress.missing(written_stripes);
        if !self.group.can_commit_without(missing) {
            // Slots moved after some stripes had left memory, so these stripes cannot be sent again.
            let text = format!("group {} changed {missing:?}", self.group.id);
            return Err(PutError::PlacementChanged(Failure::new(ErrorCode::StaleEpoch, text)));
        }
        let extent = wire::Extent {
            id: self.id.to_wire(),
            group: self.group.id.0,
            epoch: self.epoch.0,
            length: self.length,
            missing: missing.to_wire(),
        };
        Ok(Written { extent: Some(extent), below_policy, end })
    }
}

/// Waits for the next event. Answers that have arrived are handled before the timer and the detour.
async fn next_event<C, S, F>(
    clock: &C,
    stripes: &mut S,
    is_reading: bool,
    room: impl FusedFuture<Output = InFlight<C>>,
    writes: &mut FuturesUnordered<F>,
    timer: Option<env::Monotonic>,
    detour: impl Future<Output = WriteLease>,
) -> Event<C>
where
    C: Clock,
    S: Stream<Item = Result<Bytes, PutError>> + Unpin,
    F: Future<Output = ShardDone>,
{
    let awaits_room = !room.is_terminated();
    tokio::select! {
        biased;
        in_flight = room, if awaits_room => Event::Room(in_flight),
        Some(done) = writes.next(), if !writes.is_empty() => Event::Shard(done),
        stripe = stripes.next(), if is_reading => Event::Stripe(stripe),
        () = clock.sleep_until(timer.unwrap_or_default()), if timer.is_some() => Event::Timer,
        lease = detour => Event::Detour(lease),
    }
}

/// Number of slots that miss shards, over all extents.
pub(super) fn slots_missing(extents: &[wire::Extent]) -> usize {
    extents
        .iter()
        .map(|extent| SlotMask::from_wire(extent.missing, proto::limits::SLOTS_MAX))
        .map(|mask| mask.map_or(0, SlotMask::len))
        .sum()
}
