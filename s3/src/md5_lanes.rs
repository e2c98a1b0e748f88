//! The MD5 of several uploads at once.
//!
//! Each step of MD5 needs the one before it, so one stream cannot use vector instructions. But each lane of a vector can carry
//! another stream. A *hasher* is a task that serves up to [`STREAMS_MAX`] streams, while their bytes are encoded and sent. It
//! rests until one stream has a backlog or has ended, and then takes the waiting bytes of all others along. No stream waits for
//! the bytes of another, and a lone stream is hashed as its bytes arrive.
//!
//! Lanes save processor time, but a lone stream is nearly twice as fast as one in a lane. So streams share a hasher only when half
//! of the processors have one.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use env::{Clock, Env, Lock, Spawn};
use md5_many::{Md5Many, Md5State};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Further streams get another hasher, and with it another processor.
const STREAMS_MAX: usize = 16;
/// A stream queues at most `PIECES_MAX` pieces of at most `PIECE_BYTES`. From `BACKLOG_PIECES` on, its hasher works.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_MAX: usize = 48;
const BACKLOG_PIECES: usize = 32;
/// A lone stream fills no lanes by waiting, and its bytes would leave the cache.
const LONE_BACKLOG_PIECES: usize = 4;
/// A hasher lets other tasks run after this many bytes of each stream.
const TURN_BYTES: usize = 256 << 10;
const BLOCK_BYTES: usize = 64;

/// The hashers of a gateway. Their tasks end with it.
#[derive(Default)]
pub(crate) struct Hashers(Lock<Vec<Hasher>>);

struct Hasher {
    places: Arc<Semaphore>,
    arrivals: mpsc::Sender<Lane>,
    wake: Arc<Notify>,
}

/// Takes the bytes of one stream. Dropping it ends the stream.
pub(crate) struct Md5Stream {
    pieces: mpsc::Sender<Bytes>,
    places: Arc<Semaphore>,
    /// Dropped after `pieces`, so the hasher finds the stream ended.
    wake: WakeOnDrop,
}

struct WakeOnDrop(Arc<Notify>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

/// A stream, as its hasher sees it.
struct Lane {
    pieces: mpsc::Receiver<Bytes>,
    /// The rest of the piece that is being hashed.
    piece: Bytes,
    state: Md5State,
    /// Whether the hasher works until the queue is empty.
    is_due: bool,
    result: oneshot::Sender<[u8; 16]>,
    place: OwnedSemaphorePermit,
}

impl Hashers {
    /// Begins a stream. `result` gets its MD5 after its end.
    pub(crate) fn begin(&self, env: &impl Env, result: oneshot::Sender<[u8; 16]>) -> Md5Stream {
        let spread_max = (env.spawn().processors() / 2).max(1);
        let mut hashers = self.0.lock();
        loop {
            let streams = Vec::from_iter(hashers.iter().map(Hasher::streams));
            if let Some(hasher) = choose(&streams, spread_max).map(|index| &hashers[index])
                && let Ok(place) = hasher.places.clone().try_acquire_owned()
            {
                let (pieces, lane) = Lane::new(result, place);
                // The queue has room for all places, so this fails only when the host stops.
                let _ = hasher.arrivals.try_send(lane);
                return Md5Stream {
                    pieces,
                    places: hasher.places.clone(),
                    wake: WakeOnDrop(hasher.wake.clone()),
                };
            }
            hashers.push(Hasher::start(env));
        }
    }
}

/// The hasher for a new stream, from the number of streams that each has. `None` if a further hasher is needed.
fn choose(streams: &[usize], spread_max: usize) -> Option<usize> {
    let busy = streams.iter().filter(|count| **count > 0).count();
    if busy < spread_max {
        return streams.iter().position(|count| *count == 0);
    }
    // A vector costs the same however many of its lanes are filled, and the other streams stay alone.
    let with_room = (0..streams.len()).filter(|index| streams[*index] < STREAMS_MAX);
    with_room.max_by_key(|index| streams[*index])
}

impl Hasher {
    fn start(env: &impl Env) -> Self {
        let (arrivals, arriving) = mpsc::channel(STREAMS_MAX);
        let wake = Arc::new(Notify::new());
        env.spawn().spawn("md5", serve(env.clock().clone(), arriving, wake.clone()));
        Self { places: Arc::new(Semaphore::new(STREAMS_MAX)), arrivals, wake }
    }

    fn streams(&self) -> usize {
        STREAMS_MAX - self.places.available_permits()
    }
}

impl Md5Stream {
    /// Queues the next bytes, and waits while the queue is full. Dropping the future loses bytes.
    pub(crate) async fn update(&self, mut bytes: Bytes) {
        while !bytes.is_empty() {
            // The hasher is gone only when the host stops.
            let _ = self.pieces.send(bytes.split_to(bytes.len().min(PIECE_BYTES))).await;
            if PIECES_MAX - self.pieces.capacity() >= backlog_pieces(&self.places) {
                self.wake.0.notify_one();
            }
        }
    }
}

/// The number of queued pieces from which the hasher with these places works.
fn backlog_pieces(places: &Semaphore) -> usize {
    if places.available_permits() + 1 == STREAMS_MAX { LONE_BACKLOG_PIECES } else { BACKLOG_PIECES }
}

async fn serve(clock: impl Clock, mut arriving: mpsc::Receiver<Lane>, wake: Arc<Notify>) {
    let mut lanes = Vec::new();
    loop {
        lanes.extend(std::iter::from_fn(|| arriving.try_recv().ok()));
        if !turn(&mut lanes) {
            tokio::select! {
                biased;
                () = wake.notified() => {}
                lane = arriving.recv() => match lane {
                    Some(lane) => lanes.push(lane),
                    None => return,
                },
            }
        }
        clock.sleep(Duration::ZERO).await;
    }
}

/// Hashes for one turn, and finishes the streams that have ended. Returns false if no stream needs the hasher now.
fn turn(lanes: &mut Vec<Lane>) -> bool {
    let mut bytes = 0;
    loop {
        for lane in lanes.extract_if(.., |lane| lane.refill() == Err(TryRecvError::Disconnected)) {
            // The receiver is gone when the put has failed.
            let _ = lane.result.send(lane.state.finalize());
        }
        let is_due = lanes.iter().any(|lane| lane.is_due);
        if !is_due || bytes >= TURN_BYTES {
            return is_due;
        }
        bytes += step(lanes.iter_mut().filter(|lane| !lane.piece.is_empty()).collect());
    }
}

/// Hashes as many whole blocks as all these lanes have, and returns their bytes.
fn step(mut lanes: Vec<&mut Lane>) -> usize {
    let bytes = lanes.iter().map(|lane| lane.piece.len()).min().unwrap_or(0) / BLOCK_BYTES * BLOCK_BYTES;
    if let [lane] = &mut lanes[..] {
        lane.state.update(&lane.piece.split_to(bytes));
        return bytes;
    }
    // The library is fast only with full vectors, so some streams are hashed twice.
    let engine = Md5Many::new();
    let filled = lanes.iter().cycle().take(lanes.len().next_multiple_of(engine.lanes()));
    let (mut states, inputs): (Vec<_>, Vec<_>) =
        filled.map(|lane| (lane.state, &lane.piece[..bytes])).unzip();
    engine.update_many(&mut states, &inputs);
    for (lane, state) in lanes.into_iter().zip(states) {
        lane.state = state;
        lane.piece.advance(bytes);
    }
    bytes
}

impl Lane {
    fn new(result: oneshot::Sender<[u8; 16]>, place: OwnedSemaphorePermit) -> (mpsc::Sender<Bytes>, Self) {
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        (sender, Self { pieces, piece: Bytes::new(), state: Md5State::new(), is_due: false, result, place })
    }

    /// Hashes the blocks that lie across pieces, until `piece` begins with a whole block. After an error, `piece` is empty.
    fn refill(&mut self) -> Result<(), TryRecvError> {
        self.is_due |= self.pieces.len() >= backlog_pieces(self.place.semaphore()) || self.pieces.is_closed();
        while self.piece.len() < BLOCK_BYTES {
            self.state.update(&std::mem::take(&mut self.piece));
            self.piece = self.pieces.try_recv().inspect_err(|_| self.is_due = false)?;
            let [to_border, ..] =
                (self.state.bytes_hashed().wrapping_neg() % BLOCK_BYTES as u64).to_le_bytes();
            self.state.update(&self.piece.split_to(self.piece.len().min(to_border.into())));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::md5;

    /// The streams of each hasher after this many have begun.
    fn spread(count: usize, spread_max: usize) -> Vec<usize> {
        let mut streams = Vec::new();
        for _ in 0..count {
            match choose(&streams, spread_max) {
                Some(index) => streams[index] += 1,
                None => streams.push(1),
            }
        }
        streams
    }

    /// Streams take idle processors first, and then fill one hasher after the other.
    #[test]
    fn streams_spread_and_then_share() {
        assert_eq!(spread(3, 4), [1, 1, 1]);
        assert_eq!(spread(24, 4), [1, 1, 6, 16]);
        assert_eq!(spread(40, 1), [16, 16, 8]);
        assert_eq!(choose(&[3, 0], 2), Some(1), "an idle hasher is used again");
        assert_eq!(choose(&[3, 0], 1), Some(0));
    }

    /// Any number of streams, in uneven pieces, get the MD5 of another library. A stream that stands still delays no other.
    #[test]
    fn lanes_agree_with_another_library() {
        let bytes: Bytes = (0..200_000_u32).map(|at| at.wrapping_mul(0x9e37_79b9).to_be_bytes()[0]).collect();
        let places = Arc::new(Semaphore::new(STREAMS_MAX + 1));
        let lane = |result| Lane::new(result, places.clone().try_acquire_owned().unwrap());
        for streams in 1..=STREAMS_MAX {
            let (_stalled, stalled) = lane(oneshot::channel().0);
            let (mut lanes, mut results) = (vec![stalled], Vec::new());
            for stream in 0..streams {
                let (body, (sender, result)) = (bytes.slice(stream * 11_003..), oneshot::channel());
                let ((pieces, lane), mut rest) = (lane(sender), body.clone());
                for length in [stream, 1, 63, 64, 65, 4096 + stream, 7, PIECE_BYTES, usize::MAX] {
                    pieces.try_send(rest.split_to(length.min(rest.len()))).unwrap();
                }
                lanes.push(lane);
                results.push((body, result));
            }
            while turn(&mut lanes) {}
            for (body, mut result) in results {
                assert_eq!(result.try_recv().unwrap()[..], md5(&body), "{streams} streams");
            }
        }
    }
}
