//! The settings of a storage node, with their defaults and ranges.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use proto::limits::RUN_BYTES_MAX;
use proto::{ByteSize, Label, Level, NodeId};

use env::NetError;

use crate::hours::Hours;
use crate::limits::Limits;

/// The memory for repairs, for each disk: two runs of `rs-4-2`, with their sources.
const REPAIR_BYTES_OF_DISK: u64 = 64 << 20;
/// The memory for the reads of clients, and as much for their writes, for each disk. One tenant gets two thirds of it, which are
/// two batches of the disk's log.
const PAYLOAD_BYTES_OF_DISK: u64 = 24 << 20;
/// A node with fewer disks gets the memory of this many. Such disks are often SSDs or arrays, which serve more at once.
const PAYLOAD_DISKS_MIN: usize = 4;

/// The settings of a storage node.
///
/// An operator sets them in a configuration file, except `heartbeat`, `disk_retry`, `run_bytes`, `limits`,
/// `queue_max` and `knows`. `docs/reference/configuration.md` lists the keys of the file.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's id, as in its certificate.
    pub id: NodeId,
    /// The site of the node.
    pub site: Label,
    /// The rack of the node, within its site.
    pub rack: Label,
    /// `host:port` on which the node listens. The system chooses the port if it is 0.
    pub listen: String,
    /// `host:port` at which others reach this node; `None` for the address on which it listens.
    pub advertise: Option<String>,
    /// The disks of the node; at least one.
    pub disks: Vec<DiskOptions>,
    /// `host:port` of metadata servers; at least one.
    pub metas: Vec<String>,
    /// Time between two heartbeats.
    pub heartbeat: Duration,
    /// Time between two attempts to open a disk that could not be opened.
    pub disk_retry: Duration,
    /// Largest number of bytes of shards in flight. Writes and reads of clients each have this bound, and reads of other nodes
    /// three times as much. Each disk has an equal part of it.
    pub payload_bytes_in_flight: ByteSize,
    /// Bytes of shards that the node reconstructs at the same time.
    pub repair_bytes_in_flight: ByteSize,
    /// Bytes of consecutive shards that repairs, moves and the scrub transfer at once; at most [`RUN_BYTES_MAX`].
    pub run_bytes: usize,
    /// The node reads and verifies each shard once in about this time.
    pub scrub_period: Duration,
    /// The node compares the shards of each stripe with one another once in about this time; [`Duration::MAX`] to compare
    /// them only when an operator starts a scrub.
    pub parity_period: Duration,
    /// Largest rate at which scrubs and parity checks read a disk; 0 for no limit. A scrub that an operator starts may
    /// have another rate.
    pub scrub_bytes_per_s: u64,
    /// The hours in which scrubs and parity checks read disks. A scrub that an operator starts reads at any hour.
    pub scrub_hours: Hours,
    /// Time between two searches for orphaned shards.
    pub orphan_period: Duration,
    /// The bounds of pages and batches. Simulations set small ones, since their clusters would otherwise have a single page.
    pub limits: Limits,
    /// Largest number of lost shards that wait for a report, and of suspect shards that wait for their nodes. A scrub waits
    /// for room; other findings are dropped and made again later. Simulations set a small one, too.
    pub queue_max: usize,
    /// The newest level that this node knows. Only simulations of older software set an older one.
    pub knows: Level,
}

/// One disk of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskOptions {
    /// The operator's name for the disk.
    pub name: Label,
    /// The directory where the disk is mounted.
    pub path: String,
    /// The capacity that the node may use; `None` for all of it.
    pub capacity: Option<ByteSize>,
}

impl Options {
    /// The defaults for a node with this identity, these addresses and these disks.
    pub fn new(
        id: NodeId,
        site: Label,
        rack: Label,
        listen: impl Into<String>,
        metas: Vec<String>,
        disks: Vec<DiskOptions>,
    ) -> Self {
        let repair_bytes_in_flight = ByteSize(disks.len().max(1) as u64 * REPAIR_BYTES_OF_DISK);
        let payload_bytes_in_flight =
            ByteSize(disks.len().max(PAYLOAD_DISKS_MIN) as u64 * PAYLOAD_BYTES_OF_DISK);
        Self {
            id,
            site,
            rack,
            listen: listen.into(),
            advertise: None,
            disks,
            metas,
            heartbeat: Duration::from_secs(1),
            disk_retry: Duration::from_secs(10),
            payload_bytes_in_flight,
            repair_bytes_in_flight,
            run_bytes: RUN_BYTES_MAX,
            scrub_period: Duration::from_hours(14 * 24),
            parity_period: Duration::from_hours(56 * 24),
            scrub_bytes_per_s: 64 << 20,
            scrub_hours: Hours::default(),
            orphan_period: Duration::from_hours(1),
            limits: Limits::DEFAULT,
            queue_max: 4096,
            knows: Level::NEWEST,
        }
    }

    /// Checks each setting, and that the settings fit together.
    ///
    /// # Errors
    ///
    /// [`StartError::Options`] names the first wrong setting, by its key in the configuration file if it has one.
    pub fn validate(&self) -> Result<(), StartError> {
        let refuse = |sentence: String| Err(StartError::Options(sentence));
        if self.metas.is_empty() {
            return refuse(
                "node.metas is empty, so there is no metadata server to ask: name at least one, host:port"
                    .to_owned(),
            );
        }
        if self.disks.is_empty() {
            return refuse("the node has no disks: add at least one [[node.disk]]".to_owned());
        }
        let (mut names, mut paths) = (BTreeSet::new(), BTreeSet::new());
        for disk in &self.disks {
            if !names.insert(&disk.name) {
                return refuse(format!("two disks are named {}: give each a name of its own", disk.name));
            }
            if !paths.insert(Path::new(&disk.path)) {
                return refuse(format!("two disks have the path {}: each needs its own", disk.path));
            }
            if disk.capacity == Some(ByteSize(0)) {
                return refuse(format!("disk {} may hold 0 bytes: leave its capacity out", disk.name));
            }
        }
        if self.heartbeat.is_zero() || self.disk_retry.is_zero() {
            return refuse("times between heartbeats and retries cannot be zero".to_owned());
        }
        let periods = [
            ("audit_period_s", self.scrub_period),
            ("parity_period_s", self.parity_period),
            ("orphan_period_s", self.orphan_period),
        ];
        if let Some((key, _)) = periods.iter().find(|(_, period)| period.is_zero()) {
            return refuse(format!("node.{key} is 0: the node would read its disks without a pause"));
        }
        if !(1..=RUN_BYTES_MAX).contains(&self.run_bytes) {
            return refuse(format!("run_bytes must be between 1 and {RUN_BYTES_MAX}"));
        }
        if !self.limits.are_valid() {
            return refuse(format!(
                "a limit is too small, or a page is longer than its default: {:?}",
                self.limits
            ));
        }
        let shard = proto::limits::SHARD_BYTES_MAX as u64;
        if self.payload_bytes_in_flight.0 < shard || self.repair_bytes_in_flight.0 < shard {
            return refuse(format!("bytes in flight must hold a shard of {}", ByteSize(shard)));
        }
        Ok(())
    }
}

/// A node could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An option cannot take effect; the text says which, and what to change.
    #[error("{0}")]
    Options(String),
    /// The address cannot be listened on.
    #[error(transparent)]
    Listen(#[from] NetError),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(name: &str, path: &str) -> DiskOptions {
        DiskOptions { name: name.parse().unwrap(), path: path.to_owned(), capacity: None }
    }

    fn options(disks: Vec<DiskOptions>) -> Options {
        let (site, rack) = ("s1".parse().unwrap(), "r1".parse().unwrap());
        Options::new(NodeId(1), site, rack, "[::1]:0", vec!["[::1]:7000".to_owned()], disks)
    }

    /// Each rule refuses settings that break it, and says how to correct them.
    #[test]
    fn options_are_checked() {
        assert!(options(vec![disk("a", "/a"), disk("b", "/b")]).validate().is_ok());
        let mut no_meta = options(vec![disk("a", "/a")]);
        no_meta.metas.clear();
        let mut tiny = options(vec![disk("a", "/a")]);
        tiny.payload_bytes_in_flight = ByteSize(1);
        let mut no_pause = options(vec![disk("a", "/a")]);
        no_pause.orphan_period = Duration::ZERO;
        let mut no_progress = options(vec![disk("a", "/a")]);
        no_progress.limits.repair.failed_extents = 1;
        let mut long_page = options(vec![disk("a", "/a")]);
        long_page.limits.pages.work += 1;
        let mut long_record = options(vec![disk("a", "/a")]);
        long_record.limits.store.delete_shards += 1;
        for (bad, part) in [
            (no_progress, "failed_extents: 1"),
            (long_page, "work: 257"),
            (long_record, "delete_shards: 1025"),
            (options(vec![]), "no disks"),
            (options(vec![disk("a", "/a"), disk("a", "/b")]), "named a"),
            (options(vec![disk("a", "/a"), disk("b", "/a/")]), "path /a/"),
            (no_meta, "no metadata server"),
            (tiny, "4 MiB"),
            (no_pause, "without a pause"),
        ] {
            let error = bad.validate().expect_err(part).to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
