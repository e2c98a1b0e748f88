//! Fetching a part of one stripe.
//!
//! A dead disk often gives no error, and a get must not wait for its timeout. So after a short delay the fetch *hedges*: it asks
//! further shards, and uses those that arrive first. [`StripeRead`] decides which shards to ask. This module sends the requests,
//! verifies the answers, and keeps the time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codec::{SlotMask, StripePart, verify_blocks};
use env::rpc::{CallError, Target};
use env::{Clock, Env, Monotonic, NetError};
use futures_util::stream::{FuturesUnordered, StreamExt};
use proto::wire::{self, Health};
use proto::{DiskId, ErrorCode, Failure, Request, ShardName, SlotIndex, TenantTag};

use super::plan::PlannedExtent;
use super::stripe::{Blocks, PlaceQuality, Step, StripeRead};
use crate::error::{GetError, Reasons};
use crate::group::SlotPlace;
use crate::latency::{DELAYS_WITHOUT_BUDGET, Distance};
use crate::link::Direction;
use crate::session::Session;

/// A part of a stripe to fetch.
pub(crate) struct Fetch<E: Env> {
    pub(crate) session: Arc<Session<E>>,
    pub(crate) extent: Arc<PlannedExtent>,
    pub(crate) part: StripePart,
    pub(crate) tag: TenantTag,
    pub(crate) timeout: Duration,
}

/// The result of a [`Fetch`].
pub(crate) struct Fetched {
    pub(crate) result: Result<Vec<Verified>, GetError>,
    /// A place answered that it does not have the slot, so the plan is outdated.
    pub(crate) is_stale: bool,
    /// The stripe may be readable a moment later, because enough of the failures are temporary.
    pub(crate) is_temporary: bool,
}

/// Bytes, with the verified checksums of the blocks with which they begin. Reconstructed bytes have none.
pub(crate) type Verified = (Bytes, Vec<u32>);

/// An answer for one slot.
type Answer = (SlotIndex, Blocks, Result<Verified, CallError>);

/// The event that ended a wait.
enum Event {
    Answer(Answer),
    /// The slots that have not answered yet count as slow.
    Hedge,
    /// The time of the fetch is over.
    Deadline,
}

/// The time at which the requests of a fetch count as slow.
#[derive(Clone, Copy)]
struct HedgeTime {
    /// If the budget of hedges allows it.
    soon: Monotonic,
    /// In any case.
    late: Monotonic,
}

impl<E: Env> Fetch<E> {
    /// Fetches the part, verifies it, and decodes it if necessary. Ends within the timeout, unless it waits for a link that
    /// moves other stripes.
    pub(crate) async fn run(self) -> Fetched {
        let in_flight =
            self.session.enter_link(Direction::Get, self.part.range.len(), self.timeout, || {}).await;
        let deadline = in_flight.since.after(self.timeout);
        let fetched = self.read_stripe(deadline, in_flight.has_waited).await;
        if fetched.result.is_ok() {
            in_flight.arrive();
        }
        fetched
    }

    async fn read_stripe(&self, deadline: Monotonic, is_link_full: bool) -> Fetched {
        let clock = self.session.env.clock();
        let group = &self.extent.group;
        let slots = SlotMask::first(group.slots()).iter();
        let qualities: Vec<PlaceQuality> = slots.map(|slot| self.quality(slot)).collect();
        let remote = SlotMask::first(group.slots()).iter().filter(|slot| self.is_remote(*slot)).collect();
        let mut read = StripeRead::new(&group.codec, &self.part, &qualities).with_remote(remote);
        let mut reasons = Vec::new();
        let mut answers = Vec::new();
        let mut is_stale = false;
        let mut failed_temporarily = SlotMask::EMPTY;
        let mut calls = FuturesUnordered::new();
        let mut hedge = HedgeTime { soon: deadline, late: deadline };
        loop {
            match read.step() {
                Step::Ask(asks) => {
                    for (slot, blocks) in asks {
                        calls.push(self.ask(slot, blocks, deadline));
                    }
                    hedge = self.next_hedge(&read, is_link_full, deadline);
                }
                Step::Wait => {}
                Step::Done => {
                    self.note_slow_places(&read);
                    let result = match read.assemble() {
                        Ok(pieces) => Ok(with_checksums(pieces, &answers)),
                        Err(error) => Err(GetError::Damaged(error.to_string())),
                    };
                    return Fetched { result, is_stale, is_temporary: false };
                }
                Step::Lost => {
                    let is_temporary = read.would_do_with(failed_temporarily);
                    let result = Err(self.undecodable(read.reachable().len(), reasons));
                    return Fetched { result, is_stale, is_temporary };
                }
            }
            match next_event(clock, &mut calls, hedge.soon, deadline).await {
                Event::Answer((slot, blocks, Ok(verified))) => {
                    read.received(slot, blocks, verified.0.clone());
                    answers.push(verified);
                }
                Event::Answer((slot, _, Err(error))) => {
                    is_stale |= is_stale_answer(&error, group.place(slot));
                    if is_temporary_error(&error) {
                        failed_temporarily.insert(slot);
                    }
                    read.failed(slot);
                    reasons.push(format!("slot {slot} on disk {}: {error}", group.place(slot).disk));
                }
                Event::Hedge if hedge.soon < hedge.late && !self.session.latencies().take_hedge() => {
                    hedge.soon = hedge.late;
                }
                Event::Hedge => {
                    read.hedge();
                    hedge = self.next_hedge(&read, is_link_full, deadline);
                }
                Event::Deadline => {
                    // All slots that have not answered by now are slow.
                    read.hedge();
                    self.note_slow_places(&read);
                    let reasons = Reasons::from_iter(reasons);
                    let result = Err(GetError::DeadlineExceeded { after: self.timeout, reasons });
                    return Fetched { result, is_stale, is_temporary: false };
                }
            }
        }
    }

    /// The time for the requests that are sent now. The budget never takes more than a third of the remaining time.
    fn next_hedge(&self, read: &StripeRead, is_link_full: bool, deadline: Monotonic) -> HedgeTime {
        let now = self.session.env.clock().now();
        let delay = self.session.latencies().hedge_delay(read.farthest_awaited(), is_link_full);
        let longest = (delay * DELAYS_WITHOUT_BUDGET).min(deadline.since(now) / 3);
        HedgeTime { soon: now.after(delay), late: now.after(longest.max(delay)) }
    }

    fn is_remote(&self, slot: SlotIndex) -> bool {
        self.session.local.site().is_remote(&self.extent.group.place(slot).site)
    }

    /// Tells the session which places were slow, so that the next stripes do not wait for them again.
    fn note_slow_places(&self, read: &StripeRead) {
        for slot in read.slow().iter() {
            self.session.note_slow(self.extent.group.place(slot));
        }
    }

    /// Reads the blocks of one slot from its disk. If that fails while the disk is being filled, the disks that
    /// had the slot before are asked.
    async fn ask(&self, slot: SlotIndex, blocks: Blocks, deadline: Monotonic) -> Answer {
        let place = self.extent.group.place(slot);
        let started = self.session.env.clock().now();
        let mut result = self.read(slot, blocks, place.disk, &place.target(), deadline).await;
        if matches!(result, Err(CallError::Net { error: NetError::Lost(_), .. })) {
            // Perhaps the node has restarted, and only the old connection to it is dead.
            result = self.read(slot, blocks, place.disk, &place.target(), deadline).await;
        }
        match &result {
            Ok((bytes, _)) => {
                let took = self.session.env.clock().now().since(started);
                let distance = if self.is_remote(slot) { Distance::Remote } else { Distance::Local };
                self.session.latencies().add(distance, took);
                self.session.local.site().note_read(&place.site, bytes.len());
            }
            Err(error) => {
                self.session.note_failure(place, error);
                for source in &place.sources {
                    result = self.read(slot, blocks, source.disk, &source.target, deadline).await;
                    if let Ok((bytes, _)) = &result {
                        self.session.local.site().note_read(&source.site, bytes.len());
                        break;
                    }
                }
            }
        }
        (slot, blocks, result)
    }

    /// Reads the blocks from one disk, and verifies them.
    async fn read(
        &self,
        slot: SlotIndex,
        blocks: Blocks,
        disk: DiskId,
        target: &Target,
        deadline: Monotonic,
    ) -> Result<Verified, CallError> {
        let extent = &self.extent;
        let name = ShardName { group: extent.group.id, extent: extent.id, stripe: self.part.stripe, slot };
        let request = wire::ReadShard {
            shard: Some(name.into()),
            disk: disk.0,
            first_block: blocks.first,
            blocks: blocks.end - blocks.first,
            digest: false,
            grant: extent.token.clone(),
            tenant_tag: self.tag.0,
            ..Default::default()
        };
        let left = deadline.since(self.session.env.clock().now());
        if left.as_millis() == 0 {
            // The fetch ends at its deadline. A node that has no time to answer must not be blamed for that.
            return std::future::pending().await;
        }
        let bytes = blocks.bytes(self.part.shard_bytes).len();
        let trip = self.session.lanes.choose(self.session.party.as_ref(), &target.address, bytes);
        let reply = trip.caller.call(target, request.into_call(), Vec::new(), left).await?;
        let (head, payload) = reply.of::<wire::ReadShard>()?;
        let payload = check(&head, payload, blocks, self.part.shard_bytes, self.tag)?;
        Ok((payload, head.block_crc32c))
    }

    fn quality(&self, slot: SlotIndex) -> PlaceQuality {
        let place = self.extent.group.place(slot);
        if self.extent.missing.contains(slot) {
            PlaceQuality::Missing
        } else if place.health != Health::Up || self.session.is_suspect(place) {
            PlaceQuality::Suspect
        } else if place.is_incomplete {
            PlaceQuality::Incomplete
        } else {
            PlaceQuality::Good
        }
    }

    fn undecodable(&self, reachable: usize, reasons: Vec<String>) -> GetError {
        GetError::Undecodable {
            extent_start: self.extent.start,
            stripe: self.part.stripe,
            reachable,
            needed: self.extent.group.geometry().k(),
            reasons: reasons.into_iter().collect(),
        }
    }
}

/// Gives each piece the verified checksums of its blocks, so that the checksum of the object needs no second pass over the bytes.
fn with_checksums(pieces: Vec<Bytes>, answers: &[Verified]) -> Vec<Verified> {
    let verified = pieces.into_iter().map(|piece| {
        let checksums = checksums_of(&piece, answers);
        (piece, checksums)
    });
    verified.collect()
}

/// The checksums of the answer with which the piece begins, or none if there is no such answer.
///
/// The answer is found by its address in memory, and not by its slot. So the checksum of the object is about the bytes that are
/// returned, even if the wrong ones were chosen.
fn checksums_of(piece: &Bytes, answers: &[Verified]) -> Vec<u32> {
    for (bytes, checksums) in answers {
        if bytes.as_ptr() == piece.as_ptr() && bytes.len() >= piece.len() {
            return checksums.clone();
        }
    }
    Vec::new()
}

/// Waits for the next event.
async fn next_event<C: Clock, F: Future<Output = Answer>>(
    clock: &C,
    calls: &mut FuturesUnordered<F>,
    hedge_at: Monotonic,
    deadline: Monotonic,
) -> Event {
    let wake_at = hedge_at.min(deadline);
    tokio::select! {
        biased;
        Some(answer) = calls.next(), if !calls.is_empty() => Event::Answer(answer),
        () = clock.sleep_until(wake_at) => if wake_at >= deadline { Event::Deadline } else { Event::Hedge },
    }
}

/// Returns true if the answer shows that the plan is outdated. A disk that is being filled lacks shards in any
/// case.
fn is_stale_answer(error: &CallError, place: &SlotPlace) -> bool {
    match error.code() {
        Some(ErrorCode::NotMine | ErrorCode::StaleEpoch | ErrorCode::GrantExpired) => true,
        Some(ErrorCode::NoSuchShard) => !place.is_incomplete,
        _ => false,
    }
}

/// Returns true if the place may answer differently a moment later. A place without the shard, or with a
/// damaged shard, will not.
fn is_temporary_error(error: &CallError) -> bool {
    !matches!(error.code(), Some(ErrorCode::NoSuchShard | ErrorCode::DamagedShard | ErrorCode::Forbidden))
}

/// Returns the bytes of an answer if they match the request and are undamaged.
fn check(
    head: &wire::ReadShardReply,
    payload: Bytes,
    blocks: Blocks,
    shard_bytes: usize,
    tag: TenantTag,
) -> Result<Bytes, Failure> {
    let damaged = |text: String| Err(Failure::new(ErrorCode::DamagedShard, text));
    if head.shard_bytes as usize != shard_bytes {
        return damaged(format!("the shard has {} bytes, expected {shard_bytes}", head.shard_bytes));
    }
    if head.tenant_tag != tag.0 {
        return damaged("the shard belongs to another tenant".to_owned());
    }
    let expected = blocks.bytes(shard_bytes).len();
    if payload.len() != expected {
        return damaged(format!("{} bytes came, expected {expected}", payload.len()));
    }
    match verify_blocks(&payload, blocks.first, &head.block_crc32c) {
        Ok(()) => Ok(payload),
        Err(error) => damaged(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use codec::block_checksums;

    use super::*;

    /// An answer that differs from the request is refused.
    #[test]
    fn answers_are_checked() {
        let shard = Bytes::from(vec![3; 100_032]);
        let (blocks, tag) = (Blocks { first: 1, end: 2 }, TenantTag(9));
        let payload = shard.slice(65_536..);
        let head = wire::ReadShardReply {
            shard_bytes: 100_032,
            block_crc32c: block_checksums(&payload),
            tenant_tag: 9,
            ..Default::default()
        };
        let take = |head: &wire::ReadShardReply, payload: Bytes| {
            check(head, payload, blocks, 100_032, tag).map_err(|f| f.code)
        };
        assert_eq!(take(&head, payload.clone()), Ok(payload.clone()));
        let damaged = Err(ErrorCode::DamagedShard);
        assert_eq!(take(&head, payload.slice(1..)), damaged);
        assert_eq!(take(&head, Bytes::from(vec![4; payload.len()])), damaged);
        for wrong in [
            wire::ReadShardReply { shard_bytes: 100_096, ..head.clone() },
            wire::ReadShardReply { tenant_tag: 8, ..head.clone() },
            wire::ReadShardReply { block_crc32c: Vec::new(), ..head },
        ] {
            assert_eq!(take(&wrong, payload.clone()), damaged);
        }
    }
}
