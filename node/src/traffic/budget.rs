//! Bounds the memory that payloads take.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use env::Lock;
use proto::{DiskId, ErrorCode, Failure};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// A number of bytes that may be in use at once. Requests for more wait, and are refused when too many wait already.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    bytes: u32,
    free: Arc<Semaphore>,
    waiters: Arc<AtomicUsize>,
    waiters_max: usize,
}

/// The number of disks that can use a whole budget together. With more disks, some may hang and leave enough for the others.
const DISKS_MIN: u32 = 4;

/// A budget of which each disk can use only its share.
#[derive(Debug)]
pub(crate) struct DiskBudget {
    all: Budget,
    share: u32,
    of_disks: Lock<BTreeMap<DiskId, Budget>>,
}

/// A budget for which the disks take turns, however many requests each of them has. A disk alone can use all of it.
#[derive(Debug)]
pub(crate) struct FairBudget {
    all: Budget,
    /// Held by the one request of each disk that waits for `all`.
    turns: Lock<BTreeMap<DiskId, Arc<Mutex<()>>>>,
}

/// Bytes that are in use until this is dropped.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    _permit: OwnedSemaphorePermit,
    _of_disk: Option<OwnedSemaphorePermit>,
}

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Budget {
    pub(crate) fn new(bytes: u32, waiters_max: usize) -> Self {
        let free = Arc::new(Semaphore::new(usize::try_from(bytes).unwrap_or(usize::MAX)));
        Self { bytes, free, waiters: Arc::default(), waiters_max }
    }

    /// Waits until `bytes` are free. A request for more than the whole budget gets all of it. Requests are served in
    /// the order in which they came, whatever their size.
    ///
    /// # Errors
    ///
    /// `Overloaded` when too many wait already, `Unavailable` when the node stops.
    pub(crate) async fn spend(&self, bytes: usize) -> Result<MemoryPermit, Failure> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes);
        if self.waiters.fetch_add(1, Ordering::SeqCst) >= self.waiters_max {
            self.waiters.fetch_sub(1, Ordering::SeqCst);
            return Err(Failure::new(ErrorCode::Overloaded, "too many requests wait for memory"));
        }
        let _waiting = Waiting(&self.waiters);
        match self.free.clone().acquire_many_owned(bytes).await {
            Ok(permit) => Ok(MemoryPermit { _permit: permit, _of_disk: None }),
            Err(_) => Err(Failure::new(ErrorCode::Unavailable, "the node is stopping")),
        }
    }

    /// Waits until nothing is in use, and refuses from then on.
    pub(crate) async fn close(&self) {
        let all = self.free.acquire_many(self.bytes).await;
        self.refuse();
        drop(all);
    }

    /// Refuses requests from now on. Bytes that are in use stay in use.
    pub(crate) fn refuse(&self) {
        self.free.close();
    }
}

impl DiskBudget {
    /// A budget for a node with this number of disks.
    pub(crate) fn new(bytes: u32, waiters_max: usize, disks: usize) -> Self {
        let parts = u32::try_from(disks).unwrap_or(DISKS_MIN).clamp(1, DISKS_MIN);
        Self { all: Budget::new(bytes, waiters_max), share: bytes / parts, of_disks: Lock::default() }
    }

    /// Like [`Budget::spend`], for a payload to or from a disk that exists.
    ///
    /// # Errors
    ///
    /// Those of [`Budget::spend`].
    pub(crate) async fn spend(&self, disk: DiskId, bytes: usize) -> Result<MemoryPermit, Failure> {
        let of_disk = {
            let mut of_disks = self.of_disks.lock();
            let new = || Budget::new(self.share, self.all.waiters_max);
            of_disks.entry(disk).or_insert_with(new).clone()
        };
        let bytes = bytes.min(usize::try_from(self.share).unwrap_or(usize::MAX));
        let own = of_disk.spend(bytes).await?;
        let spent = self.all.spend(bytes).await?;
        Ok(MemoryPermit { _of_disk: Some(own._permit), ..spent })
    }

    /// As [`Budget::close`].
    pub(crate) async fn close(&self) {
        self.all.close().await;
    }

    /// As [`Budget::refuse`].
    pub(crate) fn refuse(&self) {
        self.all.refuse();
    }
}

impl FairBudget {
    /// The callers bound the number of their requests.
    pub(crate) fn new(bytes: u32) -> Self {
        Self { all: Budget::new(bytes, usize::MAX), turns: Lock::default() }
    }

    /// Waits until `bytes` are free for work on the disk. A request for more than the whole budget gets all of it.
    ///
    /// # Errors
    ///
    /// Those of [`Budget::spend`].
    pub(crate) async fn spend(&self, disk: DiskId, bytes: usize) -> Result<MemoryPermit, Failure> {
        let turn = self.turns.lock().entry(disk).or_default().clone();
        let _turn = turn.lock().await;
        self.all.spend(bytes).await
    }
}

impl MemoryPermit {
    /// Keeps the bytes in use for as long as `bytes` lives.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        struct Owner {
            bytes: Bytes,
            _spent: MemoryPermit,
        }
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Owner { bytes, _spent: self })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Requests for disks that hang leave room for the others.
    #[test]
    fn no_disk_takes_all() {
        let budget = DiskBudget::new(100, 10, 60);
        let spend = |disk, bytes| budget.spend(DiskId(disk), bytes).now_or_never();
        let hang: Vec<_> = [1, 2, 3].map(|disk| spend(disk, 1000)).into();
        assert!(hang.iter().all(|spent| matches!(spent, Some(Ok(_)))));
        assert!(spend(1, 1).is_none() && spend(4, 25).is_some());
        drop(hang);
        assert!(spend(1, 1).is_some());
        let alone = DiskBudget::new(100, 10, 1);
        let _all = alone.spend(DiskId(1), 60).now_or_never().unwrap().unwrap();
        assert!(alone.spend(DiskId(1), 40).now_or_never().is_some());
    }

    /// A disk with one request does not wait for all earlier requests of another disk.
    #[tokio::test]
    async fn disks_take_turns() {
        let (budget, served) = (FairBudget::new(10), Lock::new(Vec::new()));
        let work = async |disk| {
            let _spent = budget.spend(DiskId(disk), 10).await.unwrap();
            served.lock().push(disk);
            tokio::task::yield_now().await;
        };
        futures_util::future::join_all([1, 1, 1, 1, 2, 2, 3].map(work)).await;
        assert_eq!(*served.lock(), [1, 1, 2, 3, 1, 2, 1]);
    }

    /// The bytes in use and the waiters are bounded, and freed bytes serve the next waiter.
    #[test]
    fn bytes_and_waiters_are_bounded() {
        let budget = Budget::new(100, 1);
        let first = budget.spend(1000).now_or_never().unwrap().unwrap();
        let bytes = first.attach(Bytes::from_static(b"x"));
        let mut waiting = Box::pin(budget.spend(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        let refused = budget.spend(1).now_or_never().unwrap().unwrap_err();
        assert_eq!(refused.code, ErrorCode::Overloaded);
        drop(bytes);
        assert!(waiting.as_mut().now_or_never().unwrap().is_ok());
        drop(waiting);
        assert!(budget.close().now_or_never().is_some());
        assert_eq!(budget.spend(1).now_or_never().unwrap().unwrap_err().code, ErrorCode::Unavailable);
    }
}
