//! A limit for each key on the bytes that it has in flight.
//!
//! A request beyond the limit waits without holding anything, and delays no request of another key. A [`Width`] sets the limit, and
//! may learn it from the speed at which earlier requests have moved their bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::{Clock, Lock, Monotonic};

/// The requests of a key that have passed its gate, and have not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Their number.
    pub requests: usize,
    /// The sum of their bytes.
    pub bytes: u64,
}

/// The limit of one gate. A gate without requests is forgotten, and begins again with a clone of the first width.
pub trait Width: Clone + Send + Sync + 'static {
    /// Whether a request of `bytes` may pass. A gate that holds nothing does not ask, so each key advances.
    fn admits(&mut self, held: Held, bytes: u64, now: Monotonic) -> bool;

    /// Learns that a request has moved its bytes in the time `took`. It still counts in `held`.
    fn note_moved(&mut self, _bytes: u64, _took: Duration, _held: Held, _now: Monotonic) {}
}

/// A fixed number of bytes.
impl Width for u64 {
    fn admits(&mut self, held: Held, bytes: u64, _: Monotonic) -> bool {
        held.bytes + bytes <= *self
    }
}

/// One gate for each key.
pub struct Gates<K: Ord + Clone, W: Width, C: Clock>(Arc<Shared<K, W, C>>);

struct Shared<K: Ord + Clone, W: Width, C: Clock> {
    clock: C,
    first_width: W,
    gates: Lock<BTreeMap<K, Gate<K, W, C>>>,
}

/// A request's rank, and a number that tells requests of one rank apart.
type Place = (u64, u64);

/// The bytes of a request that waits, and the way to its task.
type Waiting<K, W, C> = (u64, oneshot::Sender<Pass<K, W, C>>);

struct Gate<K: Ord + Clone, W: Width, C: Clock> {
    width: W,
    holders: BTreeSet<Place>,
    held_bytes: u64,
    waiting: BTreeMap<Place, Waiting<K, W, C>>,
    arrivals: u64,
    moved_at: Option<Monotonic>,
}

/// A request that has passed its gate. Dropping it makes room for the next ones.
pub struct Pass<K: Ord + Clone, W: Width, C: Clock> {
    shared: Arc<Shared<K, W, C>>,
    key: K,
    place: Place,
    bytes: u64,
    began: Monotonic,
    has_moved: bool,
}

impl<K: Ord + Clone, W: Width, C: Clock> Gates<K, W, C> {
    /// Gates that begin with this width.
    pub fn new(clock: C, first_width: W) -> Self {
        Self(Arc::new(Shared { clock, first_width, gates: Lock::default() }))
    }

    /// Waits until `bytes` fit through the key's gate. Requests pass in the order of their arrival. Dropping the future gives up the
    /// place in the queue.
    pub async fn enter(&self, key: K, bytes: u64) -> Pass<K, W, C> {
        self.enter_by_rank(key, 0, bytes).await
    }

    /// Like [`enter`](Self::enter), but the lowest rank passes first. A request passes at once if its rank is below those of all
    /// holders, because they may be waiting for it.
    pub async fn enter_by_rank(&self, key: K, rank: u64, bytes: u64) -> Pass<K, W, C> {
        let granted = {
            let mut gates = self.0.gates.lock();
            let gate = gates.entry(key.clone()).or_insert_with(|| Gate::new(self.0.first_width.clone()));
            let (place, now) = ((rank, gate.arrivals), self.0.clock.now());
            gate.arrivals += 1;
            let is_first = gate.waiting.first_key_value().is_none_or(|(first, _)| place < *first);
            if is_first && gate.admits(place, bytes, now) {
                return gate.grant(&self.0, key, place, bytes, now);
            }
            let (sender, granted) = oneshot::channel();
            gate.waiting.insert(place, (bytes, sender));
            granted
        };
        match granted.await {
            Ok(pass) => pass,
            // A gate keeps the sender of each request that still waits.
            Err(_) => std::future::pending().await,
        }
    }

    /// The last time at which a request of this key has moved its bytes, since the gate was last empty.
    pub fn moved_at(&self, key: &K) -> Option<Monotonic> {
        self.0.gates.lock().get(key)?.moved_at
    }
}

impl<K: Ord + Clone, W: Width, C: Clock> Gate<K, W, C> {
    fn new(width: W) -> Self {
        let (holders, waiting) = (BTreeSet::new(), BTreeMap::new());
        Self { width, holders, held_bytes: 0, waiting, arrivals: 0, moved_at: None }
    }

    fn held(&self) -> Held {
        Held { requests: self.holders.len(), bytes: self.held_bytes }
    }

    fn admits(&mut self, place: Place, bytes: u64, now: Monotonic) -> bool {
        let held = self.held();
        self.holders.first().is_none_or(|oldest| place < *oldest) || self.width.admits(held, bytes, now)
    }

    fn grant(
        &mut self,
        shared: &Arc<Shared<K, W, C>>,
        key: K,
        place: Place,
        bytes: u64,
        now: Monotonic,
    ) -> Pass<K, W, C> {
        self.holders.insert(place);
        self.held_bytes += bytes;
        Pass { shared: shared.clone(), key, place, bytes, began: now, has_moved: false }
    }

    fn release(&mut self, place: Place, bytes: u64) {
        self.holders.remove(&place);
        self.held_bytes -= bytes;
    }
}

impl<K: Ord + Clone, W: Width, C: Clock> Pass<K, W, C> {
    /// Makes the bytes count as moved once the pass is dropped. Those of a request that has failed say nothing about the speed.
    pub fn count_as_moved(&mut self) {
        self.has_moved = true;
    }
}

impl<K: Ord + Clone, W: Width, C: Clock> Drop for Pass<K, W, C> {
    fn drop(&mut self) {
        let mut granted = Vec::new();
        {
            let (mut gates, now) = (self.shared.gates.lock(), self.shared.clock.now());
            let Some(gate) = gates.get_mut(&self.key) else { return };
            if self.has_moved {
                let held = gate.held();
                gate.width.note_moved(self.bytes, now.since(self.began), held, now);
                gate.moved_at = Some(now);
            }
            gate.release(self.place, self.bytes);
            while let Some((place, (bytes, sender))) = gate.waiting.pop_first() {
                if sender.is_closed() {
                    continue;
                }
                if !gate.admits(place, bytes, now) {
                    gate.waiting.insert(place, (bytes, sender));
                    break;
                }
                granted.push((sender, gate.grant(&self.shared, self.key.clone(), place, bytes, now)));
            }
            if gate.holders.is_empty() {
                gates.remove(&self.key);
            }
        }
        for (sender, pass) in granted {
            // If the request has just gone, its pass is dropped here, outside the lock.
            drop(sender.send(pass));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proto::Timestamp;

    use super::*;

    #[derive(Clone)]
    struct Stopped;

    impl Clock for Stopped {
        fn now(&self) -> Monotonic {
            Monotonic::default()
        }

        fn wall(&self) -> Timestamp {
            Timestamp::ZERO
        }

        async fn sleep(&self, _: Duration) {}
    }

    /// A full gate delays only its own key, lets a request of any size pass alone, and is forgotten when it is empty.
    #[test]
    fn each_key_has_its_own_limit() {
        let gates = Gates::new(Stopped, 10_u64);
        let first = gates.enter("slow", 8).now_or_never().unwrap();
        let (mut large, mut small) = (Box::pin(gates.enter("slow", 50)), Box::pin(gates.enter("slow", 1)));
        assert!(large.as_mut().now_or_never().is_none() && small.as_mut().now_or_never().is_none());
        assert!(gates.enter("quick", 10).now_or_never().is_some());
        drop(first);
        let large = large.now_or_never().unwrap();
        assert!(small.as_mut().now_or_never().is_none());
        drop(large);
        assert!(small.now_or_never().is_some());
        assert!(gates.0.gates.lock().is_empty());
    }

    /// The bytes of a later stream may wait behind those of an earlier one, so the earlier one never waits for the later.
    #[test]
    fn an_older_request_passes_a_full_gate() {
        let gates = Gates::new(Stopped, 10_u64);
        let _later = gates.enter_by_rank((), 5, 10).now_or_never().unwrap();
        let mut latest = Box::pin(gates.enter_by_rank((), 6, 10));
        assert!(latest.as_mut().now_or_never().is_none());
        assert!(gates.enter_by_rank((), 4, 10).now_or_never().is_some());
    }

    /// A request that is dropped while it waits leaves nothing behind.
    #[test]
    fn dropped_requests_leave_the_queue() {
        let gates = Gates::new(Stopped, 1_u64);
        let first = gates.enter((), 1).now_or_never().unwrap();
        assert!(gates.enter((), 1).now_or_never().is_none());
        drop(first);
        assert!(gates.0.gates.lock().is_empty());
    }
}
