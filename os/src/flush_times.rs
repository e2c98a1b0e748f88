//! The durations of all flushes of this process, for its metrics.

use std::sync::LazyLock;
use std::time::Instant;

use env::{Histogram, Lock};

/// Flushes of files on the disks for shards.
pub static DISKS: LazyLock<FlushTimes> = LazyLock::new(FlushTimes::default);
/// Flushes of key-value stores.
pub static STORES: LazyLock<FlushTimes> = LazyLock::new(FlushTimes::default);

/// The times that callers have waited for flushes of one kind.
#[derive(Debug, Default)]
pub struct FlushTimes(Lock<Histogram>);

impl FlushTimes {
    /// The durations since the start of the process.
    pub fn histogram(&self) -> Histogram {
        self.0.lock().clone()
    }

    pub(crate) async fn time<T>(&self, flush: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let result = flush.await;
        self.0.lock().record(began.elapsed());
        result
    }
}
