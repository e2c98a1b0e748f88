//! Writing one extent: a window of stripes on their way to the disks of one group.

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
use super::progress::Progress;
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
    /// None when no stripe was written.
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
    length: u64,
    refreshes: u32,
    reasons: Vec<String>,
    has_unreachable_node: bool,
    /// The extent takes no further stripe from the source.
    is_due: bool,
}

enum Event<C: Clock> {
    Stripe(Option<Result<Bytes, PutError>>),
    /// The link has room for the first stripe of the backlog.
    Room(InFlight<C>),
    Shard(ShardDone),
    Timer,
    Detour(WriteLease),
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
        let geometry = self.group.geometry();
        let stripes_max = geometry.extent_bytes_max() / geometry.stripe_bytes() as u64;
        let stripes_max = stripes_max.min(session.extent_stripes_max.load(Ordering::Relaxed));
        let idle = self.limits.idle.clone();
        let write = |shard: ShardWrite| shard.run(session, idle.limit);
        let mut writes = FuturesUnordered::new();
        let enter_link =
            |bytes| session.enter_link(Direction::Put, bytes, idle.limit, || idle.note_progress());
        let mut room = pin!(Fuse::terminated());
        loop {
            self.pop_done();
            let is_full = u64::from(self.progress.begun()) >= stripes_max;
            let has_room = backlog.has_room(self.window.len()) && !is_full;
            if let Some(next) = backlog.stripes.front().filter(|_| has_room && room.is_terminated()) {
                room.set(enter_link(next.len()).fuse());
            }
            let now = clock.now();
            self.is_due |= self.limits.due.has_come(now);
            let read = has_room && backlog.is_empty() && !self.is_due && !stripes.is_terminated();
            let timer = if !self.window.is_empty() || !room.is_terminated() {
                self.progress.laggards_due(self.limits.timeout)
            } else if read {
                self.limits.due.source_timeout(now).map(|patience| now.after(patience))
            } else if stripes.is_terminated() && backlog.is_empty() {
                return self.finish(End::Source);
            } else {
                let end = if self.is_due { End::Due } else { End::Full };
                return self.finish(end);
            };
            let lease = detour.find(
                &self.group,
                self.progress.awaited().filter(|_| self.limits.strategy == Strategy::SeekBetterGroup),
            );
            let event = next_event(clock, (stripes, read), room.as_mut(), &mut writes, timer, lease);
            let broken = match idle.wait(clock, event).await? {
                Event::Stripe(stripe) => {
                    backlog.stripes.extend(stripe.transpose()?);
                    false
                }
                Event::Room(in_flight) => {
                    if let Some(bytes) = backlog.stripes.pop_front() {
                        self.begin(bytes, in_flight)?.into_iter().for_each(|shard| writes.push(write(shard)));
                    }
                    false
                }
                Event::Shard(done) => match self.settle(done).await {
                    ShardOutcome::Going => false,
                    ShardOutcome::Again(shard) => {
                        writes.push(write(*shard));
                        false
                    }
                    ShardOutcome::Broken => true,
                },
                Event::Timer if self.window.is_empty() => {
                    self.is_due = true;
                    false
                }
                Event::Timer => self.give_up_laggards(),
                Event::Detour(lease) => {
                    self.give_back(backlog);
                    let end = End::Overdue(self.group.id, lease);
                    return self.finish(end);
                }
            };
            if broken {
                self.give_back(backlog);
                return self.finish_broken();
            }
        }
    }

    /// Returns the stripes in memory to the backlog.
    fn give_back(&mut self, backlog: &mut Backlog) {
        while let Some((bytes, _)) = self.window.pop_back() {
            backlog.stripes.push_front(bytes);
        }
    }

    /// Encodes a stripe, and returns the shards to send.
    fn begin(&mut self, bytes: Bytes, in_flight: InFlight<E::Clock>) -> Result<Vec<ShardWrite>, PutError> {
        let encoded = self.group.codec.encode_with_digests(bytes.clone(), AlignedBuf::uncleared);
        let (encoded, mut checksums, digests) = encoded.map_err(|error| {
            PutError::Invalid(proto::InvalidInput::new(format!("a stripe cannot be encoded: {error}")))
        })?;
        let hint = self.back_references.of_stripe(bytes.len(), &digests);
        self.window.push_back((bytes, in_flight));
        let (stripe, slots) = self.progress.begin(self.session.env.clock().now());
        let mut shards = encoded.into_shards();
        let taken = slots.iter().map(|slot| {
            let payload = std::mem::take(&mut shards[usize::from(slot.0)]);
            let block_crc32c = std::mem::take(&mut checksums[usize::from(slot.0)]);
            self.shard(stripe, slot, Unsent { payload, block_crc32c, hint: hint.clone() })
        });
        Ok(taken.collect())
    }

    fn shard(&self, stripe: StripeIndex, slot: SlotIndex, shard: Unsent) -> ShardWrite {
        let Unsent { payload, block_crc32c, hint } = shard;
        let place = self.group.place(slot);
        let name = ShardName { group: self.group.id, extent: self.id, stripe, slot };
        let call = wire::WriteShard {
            grant: self.token.clone(),
            is_salvage: false,
            shard: Some(name.into()),
            disk: place.disk.0,
            epoch: self.group.epoch.0,
            tenant_tag: self.tag.0,
            block_crc32c,
            hint,
        };
        let route = Route::of(self.group.geometry(), stripe, payload.len());
        ShardWrite { stripe, slot, target: place.target(), call, route, payload }
    }

    /// Releases the stripes that every slot has stored.
    fn pop_done(&mut self) {
        while self.progress.pop()
            && let Some((bytes, in_flight)) = self.window.pop_front()
        {
            self.length += bytes.len() as u64;
            in_flight.arrive();
        }
    }

    async fn settle(&mut self, done: ShardDone) -> ShardOutcome {
        let ShardDone { stripe, slot, epoch, result } = done;
        let (error, shard) = match result {
            Ok(()) => {
                let now = self.session.env.clock().now();
                self.progress.acknowledged(stripe, slot, now);
                self.session.suspects().disk_stored(self.group.place(slot).disk, now);
                return ShardOutcome::Going;
            }
            Err(failed) => failed,
        };
        if !self.progress.awaits(stripe, slot) {
            return ShardOutcome::Going;
        }
        if matches!(error.code(), Some(ErrorCode::StaleEpoch | ErrorCode::NotMine))
            && (self.group.epoch > epoch || self.refresh().await)
        {
            return self.after_refresh(stripe, slot, shard);
        }
        self.has_unreachable_node |=
            matches!(error, CallError::Net { error: NetError::Unreachable { .. }, .. });
        self.session.note_failure(self.group.place(slot), &error);
        self.fail(stripe, slot, &error.to_string());
        self.verdict()
    }

    /// Decides about a shard after the group has changed its epoch. Unless the slot moved, the shard is sent to
    /// its disk again, with the new epoch.
    fn after_refresh(&mut self, stripe: StripeIndex, slot: SlotIndex, shard: Unsent) -> ShardOutcome {
        match self.verdict() {
            ShardOutcome::Going if self.progress.awaits(stripe, slot) => {
                ShardOutcome::Again(Box::new(self.shard(stripe, slot, shard)))
            }
            other => other,
        }
    }

    /// Asks for the current state of the group. Returns false when the answer does not help.
    async fn refresh(&mut self) -> bool {
        self.refreshes += 1;
        if self.refreshes > REFRESHES_MAX {
            return false;
        }
        let fresh = match self.session.placement(self.group.id, self.limits.idle.limit).await {
            Ok(fresh) if fresh.epoch > self.group.epoch && fresh.geometry() == self.group.geometry() => fresh,
            Ok(_) => return false,
            Err(error) => {
                self.reasons.push(error.to_string());
                return false;
            }
        };
        let moved = fresh.changed_since(self.epoch);
        // Once its stripes are committed, the cluster fills the slot, and a further move does no harm.
        self.is_due |= !moved.is_empty() && self.limits.due.may_come_early();
        for slot in moved.iter() {
            self.fail(StripeIndex(0), slot, "the slot moved to another disk");
        }
        self.group = fresh;
        true
    }

    /// Gives up the slots that are too slow. Returns true when the extent cannot continue without them.
    fn give_up_laggards(&mut self) -> bool {
        let now = self.session.env.clock().now();
        for (stripe, slot) in self.progress.laggards(self.limits.timeout, now) {
            let address = self.group.place(slot).address.clone();
            let after = self.limits.timeout;
            let error = CallError::TimedOut { address, call: "write-shard", after };
            self.session.note_failure(self.group.place(slot), &error);
            self.fail(stripe, slot, &error.to_string());
        }
        matches!(self.verdict(), ShardOutcome::Broken)
    }

    fn fail(&mut self, stripe: StripeIndex, slot: SlotIndex, reason: &str) {
        if self.progress.failed(stripe, slot) {
            let disk = self.group.place(slot).disk;
            self.reasons.push(format!("slot {slot} on disk {disk}: {reason}"));
        }
    }

    /// Decides after a failure whether the extent continues without the slot, or moves to another group. Moving
    /// costs nothing while all stripes are still in memory.
    fn verdict(&self) -> ShardOutcome {
        let all_in_memory = self.progress.done() == 0;
        let too_few = self.progress.durable() < self.group.min_durable;
        let is_whole = self.reasons.is_empty();
        if too_few || (all_in_memory && self.limits.strategy == Strategy::SeekBetterGroup && !is_whole) {
            ShardOutcome::Broken
        } else {
            ShardOutcome::Going
        }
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

    fn finish(self, end: End) -> Result<Written, PutError> {
        let done = self.progress.done();
        let missing = self.progress.missing(done);
        if done > 0 && self.group.slots() - missing.len() < self.group.min_durable {
            // Slots moved after some stripes had left memory, so these stripes cannot be sent again.
            let text = format!("group {} changed {missing:?}", self.group.id);
            return Err(PutError::PlacementChanged(Failure::new(ErrorCode::StaleEpoch, text)));
        }
        let extent = (done > 0).then(|| wire::Extent {
            id: self.id.to_wire(),
            group: self.group.id.0,
            epoch: self.epoch.0,
            length: self.length,
            missing: missing.to_wire(),
        });
        Ok(Written { extent, below_policy: self.group.below_policy, end })
    }
}

/// The consequence of a shard's result.
enum ShardOutcome {
    Going,
    Again(Box<ShardWrite>),
    Broken,
}

/// Waits for the next event.
async fn next_event<C, S, F>(
    clock: &C,
    (stripes, read): (&mut S, bool),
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
        stripe = stripes.next(), if read => Event::Stripe(stripe),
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
