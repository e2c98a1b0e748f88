//! The way of a shard between a peer and a disk, in one direction.
//!
//! Memory that is handed out in the order of arrival goes to the peer with the most requests, and a peer on a slow link keeps it for
//! long. So a request takes three steps, and waits at each of them only behind requests that deserve it:
//!
//! 1. **The window of its connection.** A connection gets about as much memory as it moves in half a second. Further requests wait
//!    without any.
//! 2. **The memory of its disk**, for which the parties take turns. Each disk has its own, so a disk that hangs stops no other.
//! 3. **A place at the disk.** Beside other parties, a party has only a few requests there, so the queue of the disk stays short.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::fair::{Company, FairSemaphore, Gates, Held, Party, Pass, Permit, Width};
use env::rpc::Origin;
use env::{Clock, Lock, Monotonic};
use proto::{DiskId, ErrorCode, Failure};
use tokio::sync::watch;

/// The most requests that a passage holds or queues. One party gets two thirds of them.
const REQUESTS_MAX: u64 = 16_384;
/// Moved bytes count half as much after this time.
const HALF_LIFE: Duration = Duration::from_millis(250);
/// The bytes that a new connection may hold of a disk's memory, and that a party may have at a disk beside others. A single put or
/// get has three shards on one disk.
const BURST_BYTES: u64 = 4 << 20;

/// The limit of a connection at one disk: the bytes that it has moved lately.
#[derive(Clone, Debug)]
pub(crate) struct Speed {
    moved_bytes: u64,
    /// The window never closes further, so that small requests do not wait for each other.
    bytes_min: u64,
    halved_at: Option<Monotonic>,
}

impl Speed {
    fn forget_old_bytes(&mut self, now: Monotonic) {
        let halved_at = self.halved_at.get_or_insert(now);
        let halvings = now.since(*halved_at).as_nanos() / HALF_LIFE.as_nanos();
        let halvings = u32::try_from(halvings).unwrap_or(u32::MAX);
        self.moved_bytes = self.moved_bytes.checked_shr(halvings).unwrap_or(0);
        *halved_at = halved_at.after(HALF_LIFE * halvings);
    }
}

impl Width for Speed {
    fn admits(&mut self, held: Held, bytes: u64, now: Monotonic) -> bool {
        self.forget_old_bytes(now);
        held.bytes + bytes <= self.moved_bytes.max(self.bytes_min)
    }

    fn note_moved(&mut self, bytes: u64, _: Duration, _: Held, now: Monotonic) {
        self.forget_old_bytes(now);
        self.moved_bytes += bytes;
    }
}

/// A request's place in the window of its connection.
pub(crate) type WindowPass<C> = Pass<(u64, DiskId), Speed, C>;
/// A request's place at a disk. A party that has the disk for itself needs none.
pub(crate) type DiskPass<C> = Option<Pass<(Party, DiskId), u64, C>>;

/// The reads or the writes of all disks.
pub(crate) struct Passage<C: Clock> {
    clock: C,
    /// The memory of each disk.
    disk_bytes: u64,
    requests: FairSemaphore,
    windows: Gates<(u64, DiskId), Speed, C>,
    memory: Lock<BTreeMap<DiskId, FairSemaphore>>,
    places: Gates<(Party, DiskId), u64, C>,
    /// The parties that use each disk, in either direction.
    company: Arc<Lock<BTreeMap<DiskId, Company>>>,
    /// Each [`Memory`] holds a receiver.
    in_use: watch::Sender<()>,
    is_closed: AtomicBool,
}

/// Memory that is in use until this is dropped.
pub(crate) struct Memory {
    _bytes: Permit,
    _request: Permit,
    _in_use: watch::Receiver<()>,
}

impl<C: Clock> Passage<C> {
    /// The passages for reads and for writes, each with this much memory for each disk.
    pub(crate) fn pair(clock: &C, disk_bytes: u64) -> [Self; 2] {
        let company = Arc::default();
        let burst_bytes = burst_bytes(disk_bytes);
        let speed = Speed { moved_bytes: burst_bytes, bytes_min: burst_bytes / 4, halved_at: None };
        std::array::from_fn(|_| Self {
            clock: clock.clone(),
            disk_bytes,
            requests: FairSemaphore::new(REQUESTS_MAX),
            windows: Gates::new(clock.clone(), speed.clone()),
            memory: Lock::default(),
            places: Gates::new(clock.clone(), burst_bytes),
            company: Arc::clone(&company),
            in_use: watch::Sender::new(()),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Waits until the request may keep `bytes` in memory. The caller holds the pass until the bytes have crossed the network.
    ///
    /// # Errors
    ///
    /// `Overloaded` when too many requests of the party wait already, `Unavailable` when the node stops.
    pub(crate) async fn reserve(
        &self,
        party: &Party,
        origin: Origin,
        disk: DiskId,
        bytes: u64,
    ) -> Result<(WindowPass<C>, Memory), Failure> {
        let Some(request) = self.requests.try_take(party, 1) else {
            return Err(Failure::new(ErrorCode::Overloaded, "too many requests wait for memory"));
        };
        let window = self.windows.enter_by_rank((origin.connection, disk), origin.stream, bytes).await;
        let of_disk =
            self.memory.lock().entry(disk).or_insert_with(|| FairSemaphore::new(self.disk_bytes)).clone();
        let bytes = of_disk.take(party, bytes).await;
        // This comes before the check, so that `close` either waits for the request or has refused it.
        let in_use = self.in_use.subscribe();
        if self.is_closed.load(Ordering::SeqCst) {
            return Err(Failure::new(ErrorCode::Unavailable, "the node is stopping"));
        }
        Ok((window, Memory { _bytes: bytes, _request: request, _in_use: in_use }))
    }

    /// Waits until the party may give the disk a transfer of `bytes`.
    pub(crate) async fn take_place(
        &self,
        party: &Party,
        disk: DiskId,
        bytes: u64,
        access: Access,
    ) -> DiskPass<C> {
        let has_company = self.company.lock().entry(disk).or_default().visit(party, self.clock.now());
        if !has_company {
            return None;
        }
        // The disk could transfer this many further bytes in the time that the request takes to begin.
        let overhead_bytes = match access {
            Access::Seek => burst_bytes(self.disk_bytes) / 4,
            Access::Direct => burst_bytes(self.disk_bytes) / 128,
        };
        Some(self.places.enter((party.clone(), disk), bytes + overhead_bytes).await)
    }

    /// Refuses requests from now on. Memory that is in use stays in use.
    pub(crate) fn refuse(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    /// Refuses requests from now on, and waits until no memory is in use.
    pub(crate) async fn close(&self) {
        self.refuse();
        self.in_use.closed().await;
    }
}

/// A node with little memory for each disk has smaller bursts, so that several connections fit.
fn burst_bytes(disk_bytes: u64) -> u64 {
    BURST_BYTES.min(disk_bytes / 6)
}

/// The way in which a disk reaches the bytes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// A rotating disk moves its head.
    Seek,
    /// The disk has no head, or appends to its log.
    Direct,
}

/// Keeps `held` for as long as `bytes` lives.
pub(crate) fn attach<T: Send + 'static>(bytes: Bytes, held: T) -> Bytes {
    struct Owner<T> {
        bytes: Bytes,
        _held: T,
    }
    impl<T> AsRef<[u8]> for Owner<T> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Owner { bytes, _held: held })
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proto::{TenantTag, Timestamp};

    use super::*;

    const MIB: u64 = 1 << 20;
    const DISK: DiskId = DiskId(1);

    #[derive(Clone, Default)]
    struct Manual(Arc<Lock<Monotonic>>);

    impl Clock for Manual {
        fn now(&self) -> Monotonic {
            *self.0.lock()
        }

        fn wall(&self) -> Timestamp {
            Timestamp::ZERO
        }

        async fn sleep(&self, duration: Duration) {
            let later = self.now().after(duration);
            *self.0.lock() = later;
        }
    }

    fn passage() -> Passage<Manual> {
        let [passage, _] = Passage::pair(&Manual::default(), 24 * MIB);
        passage
    }

    fn tenant(tag: u64) -> Party {
        Party::Tenant(TenantTag(tag))
    }

    type Reserved = (WindowPass<Manual>, Memory);

    /// Takes shards of 1 MiB for a tenant on a connection of its own, until one would wait.
    fn fill(passage: &Passage<Manual>, tag: u64, disk: DiskId, held: &mut Vec<Reserved>) {
        let origin = Origin { connection: tag, ..Origin::default() };
        while let Some(reserved) = passage.reserve(&tenant(tag), origin, disk, MIB).now_or_never() {
            held.push(reserved.unwrap());
        }
    }

    /// The shards that a connection holds after it has sent one shard in each `pace` for a while, and always asked for more.
    fn held_at(pace: Duration) -> usize {
        let (passage, mut held) = (passage(), Vec::new());
        fill(&passage, 1, DISK, &mut held);
        let origin = Origin { connection: 1, ..Origin::default() };
        for _ in 0..100 {
            // A request that waits keeps the gate from being forgotten.
            let party = tenant(1);
            let mut next = Box::pin(passage.reserve(&party, origin, DISK, MIB));
            assert!(next.as_mut().now_or_never().is_none());
            passage.clock.sleep(pace).now_or_never().unwrap();
            held.remove(0).0.count_as_moved();
            held.extend(next.now_or_never().map(Result::unwrap));
            fill(&passage, 1, DISK, &mut held);
        }
        held.len()
    }

    /// A slow connection ends with one shard of a disk's memory, and a fast one with its tenant's whole share.
    #[test]
    fn a_connection_holds_what_it_moves() {
        assert_eq!(held_at(Duration::from_millis(500)), 1);
        assert_eq!(held_at(Duration::from_millis(5)), 16);
    }

    /// Tenants that never take their bytes leave memory for the next one, and a disk that hangs takes none of another disk.
    #[test]
    fn stalled_requests_leave_room() {
        let (passage, mut held) = (passage(), Vec::new());
        (1..=5).for_each(|tag| fill(&passage, tag, DISK, &mut held));
        assert_eq!(held.len(), 20);
        fill(&passage, 6, DISK, &mut held);
        fill(&passage, 1, DiskId(2), &mut held);
        assert_eq!(held.len(), 20 + 2 + 4);
    }

    /// A tenant that is alone may queue everything at the disk. Beside another one, it has two seeks there.
    #[test]
    fn a_disk_is_shared_only_when_others_come() {
        let passage = passage();
        let place = |tag| passage.take_place(&tenant(tag), DISK, MIB, Access::Seek).now_or_never();
        let alone: Vec<_> = (0..100).map_while(|_| place(1)).collect();
        assert_eq!(alone.len(), 100);
        assert!(place(2).is_some());
        let beside: Vec<_> = (0..100).map_while(|_| place(1)).collect();
        assert_eq!(beside.len(), 2);
        assert!(place(2).is_some());
    }

    /// A node that stops waits for the memory in use, and refuses further requests.
    #[test]
    fn a_closed_passage_refuses() {
        let (passage, party) = (passage(), tenant(1));
        let reserve = || passage.reserve(&party, Origin::default(), DISK, MIB).now_or_never().unwrap();
        let bytes = attach(Bytes::from_static(b"x"), reserve().ok());
        assert!(passage.close().now_or_never().is_none());
        assert_eq!(reserve().err().map(|failure| failure.code), Some(ErrorCode::Unavailable));
        drop(bytes);
        assert!(passage.close().now_or_never().is_some());
    }
}
