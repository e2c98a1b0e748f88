//! Bounds the memory of repairs, moves and scrubs, on the node that does them and on those that it reads from.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use env::Lock;
use proto::{DiskId, ErrorCode, Failure};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// A number of bytes that may be in use at once. Requests for more wait, and are refused when too many wait already.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    bytes: usize,
    free: Arc<Semaphore>,
    waiters: Arc<AtomicUsize>,
    waiters_max: usize,
}

/// One budget for each disk, so that a disk that hangs takes no memory from the others.
#[derive(Debug)]
pub(crate) struct DiskBudget {
    disk_bytes: u64,
    waiters_max: usize,
    of_disks: Lock<BTreeMap<DiskId, Budget>>,
    is_refusing: AtomicBool,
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
}

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Budget {
    pub(crate) fn new(bytes: u64, waiters_max: usize) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        let free = Arc::new(Semaphore::new(bytes));
        Self { bytes, free, waiters: Arc::default(), waiters_max }
    }

    /// Waits until `bytes` are free. A request for more than the whole budget gets all of it. Requests are served in
    /// the order in which they came, whatever their size.
    ///
    /// # Errors
    ///
    /// `Overloaded` when too many wait already, `Unavailable` when the node stops.
    pub(crate) async fn spend(&self, bytes: usize) -> Result<MemoryPermit, Failure> {
        let bytes = u32::try_from(bytes.min(self.bytes)).unwrap_or(u32::MAX);
        if self.waiters.fetch_add(1, Ordering::SeqCst) >= self.waiters_max {
            self.waiters.fetch_sub(1, Ordering::SeqCst);
            return Err(Failure::new(ErrorCode::Overloaded, "too many requests wait for memory"));
        }
        let _waiting = Waiting(&self.waiters);
        match self.free.clone().acquire_many_owned(bytes).await {
            Ok(permit) => Ok(MemoryPermit { _permit: permit }),
            Err(_) => Err(stopping()),
        }
    }
}

fn stopping() -> Failure {
    Failure::new(ErrorCode::Unavailable, "the node is stopping")
}

impl DiskBudget {
    pub(crate) fn new(disk_bytes: u64, waiters_max: usize) -> Self {
        Self { disk_bytes, waiters_max, of_disks: Lock::default(), is_refusing: AtomicBool::new(false) }
    }

    /// Like [`Budget::spend`], for a payload from a disk that exists.
    ///
    /// # Errors
    ///
    /// Those of [`Budget::spend`].
    pub(crate) async fn spend(&self, disk: DiskId, bytes: usize) -> Result<MemoryPermit, Failure> {
        let new = || Budget::new(self.disk_bytes, self.waiters_max);
        let of_disk = self.of_disks.lock().entry(disk).or_insert_with(new).clone();
        let spent = of_disk.spend(bytes).await?;
        if self.is_refusing.load(Ordering::SeqCst) { Err(stopping()) } else { Ok(spent) }
    }

    /// Refuses requests from now on. Bytes that are in use stay in use.
    pub(crate) fn refuse(&self) {
        self.is_refusing.store(true, Ordering::SeqCst);
    }
}

impl FairBudget {
    /// The callers bound the number of their requests.
    pub(crate) fn new(bytes: u64) -> Self {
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Requests for disks that hang leave room for the others.
    #[test]
    fn no_disk_takes_all() {
        let budget = DiskBudget::new(25, 10);
        let spend = |disk, bytes| budget.spend(DiskId(disk), bytes).now_or_never();
        let hang: Vec<_> = [1, 2, 3, 4, 5].map(|disk| spend(disk, 1000)).into();
        assert!(hang.iter().all(|spent| matches!(spent, Some(Ok(_)))));
        assert!(spend(1, 1).is_none() && spend(6, 25).is_some());
        drop(hang);
        assert!(spend(1, 1).unwrap().is_ok());
        budget.refuse();
        assert_eq!(spend(1, 1).unwrap().unwrap_err().code, ErrorCode::Unavailable);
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
        let mut waiting = Box::pin(budget.spend(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        let refused = budget.spend(1).now_or_never().unwrap().unwrap_err();
        assert_eq!(refused.code, ErrorCode::Overloaded);
        drop(first);
        assert!(waiting.as_mut().now_or_never().unwrap().is_ok());
    }
}
