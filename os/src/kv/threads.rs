//! RocksDB's background threads.
//!
//! The threads belong to the process. All its stores share one pool of threads that write changes from memory to
//! files, and one pool of threads that merge files. When a store is opened, RocksDB only ensures that each pool has
//! the threads that this store uses. So this module sets the sizes of the pools as stores are opened.

use env::{Lock, Purpose};
use rocksdb::Env;

use super::options::compactions_max;

/// A pool may have this many threads even on fewer cores, because the threads wait for the disk most of their time.
const THREADS_MIN: usize = 4;

/// The compactions that the open stores may run at a time.
static COMPACTIONS: Lock<usize> = Lock::new(0);

/// A store's share of the pools, until this is dropped.
#[derive(Debug)]
pub(super) struct PoolShare {
    compactions: usize,
}

impl PoolShare {
    /// Adds the compactions of one more store, and resizes the pools. `is_small` says that its volume is small or nearly full.
    pub(super) fn new(purpose: Purpose, is_small: bool) -> Self {
        let (mut all, compactions) = (COMPACTIONS.lock(), usize::from(compactions_max(purpose)));
        *all += compactions;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = i32::try_from(threads(*all, cores)).unwrap_or(i32::MAX);
        match Env::new() {
            Ok(mut process) => {
                process.set_high_priority_background_threads(threads);
                process.set_low_priority_background_threads(threads);
                // Every client waits for a metadata server. Its merges take a whole core for seconds, and can wait. But a
                // small volume would fill up while they wait for a busy processor.
                if purpose == Purpose::State && !is_small {
                    process.lower_thread_pool_cpu_priority();
                }
            }
            Err(error) => tracing::warn!(%error, "RocksDB's threads stay as they are"),
        }
        Self { compactions }
    }
}

impl Drop for PoolShare {
    fn drop(&mut self) {
        let mut all = COMPACTIONS.lock();
        *all = all.saturating_sub(self.compactions);
    }
}

/// The threads of each pool, for stores that may run this many compactions at a time.
fn threads(compactions: usize, cores: usize) -> usize {
    compactions.clamp(1, cores.max(THREADS_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Few stores have a thread each. Many stores share as many threads as there are cores.
    #[test]
    fn threads_grow_with_stores() {
        let of = |stores| [1, 2, 64].map(|cores| threads(stores, cores));
        assert_eq!([of(0), of(1), of(3), of(61)], [[1; 3], [1; 3], [3; 3], [4, 4, 61]]);
    }
}
