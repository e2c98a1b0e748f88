//! Measures what a cluster and its machine do during an interval.

use std::time::{Duration, Instant};

use support::cluster::{Cluster, Io};
use support::{procfs, run};

/// The counters at the begin of the interval.
pub(super) struct Window {
    at: Instant,
    cpu_seconds: f64,
    idle_seconds: f64,
    io: Io,
}

/// The changes during the interval.
pub(super) struct Spent {
    pub(super) took: Duration,
    /// CPU time of all daemons.
    pub(super) cpu_seconds: f64,
    /// The idle share of the machine's processors.
    pub(super) idle_share: f64,
    /// Bytes that the running storage nodes have read from and written to their disks.
    pub(super) read_bytes: u64,
    pub(super) written_bytes: u64,
}

impl Window {
    pub(super) fn open(cluster: &Cluster) -> Self {
        Self {
            at: Instant::now(),
            cpu_seconds: cluster.cpu_seconds(),
            idle_seconds: procfs::idle_seconds(),
            io: cluster.node_io(),
        }
    }

    #[allow(clippy::cast_precision_loss)]
    pub(super) fn spent(&self, cluster: &Cluster) -> Spent {
        let (read_bytes, written_bytes) = cluster.node_io().since(&self.io);
        let took = self.at.elapsed();
        let cores = run::cores() as f64;
        Spent {
            took,
            cpu_seconds: cluster.cpu_seconds() - self.cpu_seconds,
            idle_share: (procfs::idle_seconds() - self.idle_seconds) / (took.as_secs_f64() * cores),
            read_bytes,
            written_bytes,
        }
    }
}
