//! Sends one shard to its disk.
//!
//! Errors that pass quickly, such as a closed connection or an overloaded node, are retried here on the same disk. All other
//! errors go to the writer of the extent, which decides whether to continue without the disk.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use codec::Geometry;
use env::rpc::{CallError, Caller, Target};
use env::{BackOff, Clock, Env, Lock, NetError, Rounds};
use futures_util::future::join_all;
use proto::{Epoch, ErrorCode, Failure, Request, SlotIndex, StripeIndex, wire};
use tokio::sync::oneshot;

use crate::session::Session;

/// The pauses after a node has answered that it is overloaded.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(20), Duration::from_secs(3));

/// For a shard of at most this length, the request and the flush cost more than the bytes.
const SMALL_SHARD_BYTES: usize = 64 << 10;
/// The most small shards that wait for one write.
const ROUND_SHARDS_MAX: usize = 15;

/// One attempt to write a shard, with its connection and its time limit.
struct Attempt<E: Env> {
    caller: Caller<E>,
    target: Target,
    call: wire::WriteShard,
    payload: Bytes,
    timeout: Duration,
}

type Sent = Result<(), CallError>;
/// An attempt in a round. It gets its result at once, because another write of the round may wait for seconds.
type Joined<E> = (Attempt<E>, oneshot::Sender<Sent>);

/// The rounds of each disk. The small shards of concurrent puts arrive together, so they share a write to the socket, a write to
/// the disk and a flush. Their puts then go on together, and their commits share an append.
pub(crate) struct ShardRounds<E: Env>(Lock<BTreeMap<u32, Rounds<Joined<E>, ()>>>);

impl<E: Env> Default for ShardRounds<E> {
    fn default() -> Self {
        Self(Lock::default())
    }
}

impl<E: Env> ShardRounds<E> {
    /// Sends the shard in the next round of its disk.
    async fn send(&self, env: &E, attempt: Attempt<E>) -> Sent {
        let rounds = self.of_disk(attempt.call.disk);
        let (sender, mut result) = oneshot::channel();
        let sent = tokio::select! {
            biased;
            sent = &mut result => sent,
            _ = rounds.join(env, (attempt, sender), &(), send_round) => result.await,
        };
        match sent {
            Ok(sent) => sent,
            // The task of the round was dropped before it had a result.
            Err(_) => Err(Failure::new(ErrorCode::Unavailable, "the host is stopping").into()),
        }
    }

    fn of_disk(&self, disk: u32) -> Rounds<Joined<E>, ()> {
        let mut by_disk = self.0.lock();
        by_disk.entry(disk).or_insert_with(|| Rounds::new("write", ROUND_SHARDS_MAX)).clone()
    }
}

/// Sends all shards of a round at the same time. Their results travel through their own channels.
async fn send_round<E: Env>((): (), attempts: Vec<Joined<E>>) -> Vec<()> {
    let writes = attempts.into_iter().map(|(attempt, result)| async move {
        // This fails only when the put is gone.
        let _ = result.send(send(attempt).await);
    });
    join_all(writes).await
}

async fn send<E: Env>(attempt: Attempt<E>) -> Sent {
    let Attempt { caller, target, call, payload, timeout } = attempt;
    let reply = caller.call(&target, call.into_call(), vec![payload], timeout).await?;
    reply.of::<wire::WriteShard>()?;
    Ok(())
}

/// How a shard travels to its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// The shard is sent at once.
    Direct,
    /// The shard waits for the next of the [`ShardRounds`] of its disk.
    Round,
}

impl Route {
    /// Chooses the route for a shard of `bytes` bytes.
    pub(super) fn of(geometry: Geometry, stripe: StripeIndex, bytes: usize) -> Self {
        if bytes > SMALL_SHARD_BYTES {
            return Self::Direct;
        }
        // The full stripes of a large object must not wait for each other. The first stripe of a replicated extent is an
        // exception, because it may be a whole small object.
        let is_full = bytes == geometry.shard_bytes();
        let may_be_small_object = geometry.k() == 1 && stripe.0 == 0;
        if is_full && !may_be_small_object { Self::Direct } else { Self::Round }
    }
}

/// A shard to write.
pub(super) struct ShardWrite {
    pub(super) stripe: StripeIndex,
    pub(super) slot: SlotIndex,
    pub(super) target: Target,
    pub(super) call: wire::WriteShard,
    pub(super) route: Route,
    pub(super) payload: Bytes,
}

/// The result of a [`ShardWrite`].
pub(super) struct ShardDone {
    pub(super) stripe: StripeIndex,
    pub(super) slot: SlotIndex,
    /// The epoch under which the shard was sent.
    pub(super) epoch: Epoch,
    /// The shard is returned when the disk did not store it.
    pub(super) result: Result<(), (CallError, Unsent)>,
}

/// The parts of a shard that are needed to send it again.
pub(super) struct Unsent {
    pub(super) payload: Bytes,
    /// The checksum of each block of the payload.
    pub(super) block_crc32c: Vec<u32>,
    pub(super) hint: Bytes,
}

impl ShardWrite {
    /// Sends the shard until the disk has stored it, the node refuses it, or `timeout` is over. Repeating is
    /// safe: a shard that the disk already has is a success.
    pub(super) async fn run<E: Env>(self, session: &Session<E>, timeout: Duration) -> ShardDone {
        let Self { stripe, slot, target, call, route, payload } = self;
        let epoch = Epoch(call.epoch);
        let clock = session.env.clock();
        let deadline = clock.now().after(timeout);
        let mut tries = 0;
        let error = loop {
            let left = deadline.since(clock.now());
            let trip = session.lanes.choose(session.party.as_ref(), &target.address, payload.len());
            let attempt = Attempt {
                caller: trip.caller.clone(),
                target: target.clone(),
                call: call.clone(),
                payload: payload.clone(),
                timeout: left,
            };
            let sent = match route {
                Route::Round => session.shard_rounds.send(&session.env, attempt).await,
                Route::Direct => send(attempt).await,
            };
            drop(trip);
            let Err(error) = sent else {
                return ShardDone { stripe, slot, epoch, result: Ok(()) };
            };
            match pause_before_retry(&error, tries) {
                Some(pause) if clock.now().after(pause) < deadline => clock.sleep(pause).await,
                _ => break error,
            }
            tries += 1;
        };
        let unsent = Unsent { payload, block_crc32c: call.block_crc32c, hint: call.hint };
        ShardDone { stripe, slot, epoch, result: Err((error, unsent)) }
    }
}

/// Returns the pause before the next attempt on the same disk, or `None` when another attempt would not help.
fn pause_before_retry(error: &CallError, tries: u32) -> Option<Duration> {
    match error {
        // The connection was closed while it was idle, or the node was just restarted.
        CallError::Net { error: NetError::Lost(_) | NetError::Reset, .. } if tries == 0 => {
            Some(Duration::ZERO)
        }
        CallError::Failed(failure) => match failure.code {
            ErrorCode::ChecksumMismatch if tries < 2 => Some(Duration::ZERO),
            ErrorCode::Overloaded if tries < 8 => Some(BACK_OFF.pause(tries)),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A temporary error is retried a few times, a permanent error never.
    #[test]
    fn retries_are_few() {
        let failed = |code| CallError::from(Failure::new(code, "x"));
        let lost = CallError::Net { address: "a".into(), error: NetError::Lost("x".into()) };
        assert_eq!(pause_before_retry(&lost, 0), Some(Duration::ZERO));
        assert_eq!(pause_before_retry(&lost, 1), None);
        assert_eq!(pause_before_retry(&failed(ErrorCode::Overloaded), 3), Some(Duration::from_millis(160)));
        for code in ErrorCode::ALL {
            assert_eq!(pause_before_retry(&failed(*code), 8), None, "{}", code.name());
        }
        assert_eq!(pause_before_retry(&failed(ErrorCode::DiskFull), 0), None);
    }
}
