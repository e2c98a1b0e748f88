//! Syncs a write-ahead log in the background.
//!
//! The state of a metadata server is rarely flushed. RocksDB syncs the log when a memtable is full, and all reads would then wait
//! for the disk to take 64 MiB. RocksDB's own `wal_bytes_per_sync` is no remedy, since it may leave holes in the log after a crash.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::worker::Worker;

/// A sync begins when this many bytes have been written since the last one began.
const UNSYNCED_BYTES_MAX: usize = 512 << 10;

/// A thread that syncs a log as it grows. Dropping this waits for the end of the thread.
pub(super) struct WalSyncer {
    unsynced_bytes: AtomicUsize,
    worker: Worker,
}

impl WalSyncer {
    /// Starts the thread, which calls `sync` and owns it.
    pub(super) fn start(sync: impl Fn() + Send + 'static) -> io::Result<Self> {
        let worker = Worker::start("wal-sync", move |requests| requests.iter().for_each(|()| sync()))?;
        Ok(Self { unsynced_bytes: AtomicUsize::new(0), worker })
    }

    /// Counts bytes that were added to the log. This never waits.
    pub(super) fn written(&self, bytes: usize) {
        if self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes) >= UNSYNCED_BYTES_MAX
        {
            self.unsynced_bytes.store(0, Ordering::Relaxed);
            // If a request waits already, its sync covers these bytes, too.
            self.worker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// A sync follows enough bytes and no fewer, and the thread holds nothing after the drop.
    #[test]
    fn syncs_follow_the_bytes() {
        for (writes, expected) in [(3, 0), (4, 1), (7, 1)] {
            let syncs = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&syncs);
            let syncer = WalSyncer::start(move || _ = counted.fetch_add(1, Ordering::Relaxed)).unwrap();
            (0..writes).for_each(|_| syncer.written(UNSYNCED_BYTES_MAX / 4));
            drop(syncer);
            assert_eq!(Arc::into_inner(syncs).unwrap().into_inner(), expected, "{writes} writes");
        }
    }
}
