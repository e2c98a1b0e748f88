//! The faults of a disk.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{FileName, Priority};

/// Changes or drops each write of a process. It gets the file, the offset and the bytes, which are whole pages, and
/// returns the same number of bytes, or `None` to drop the write.
pub type DiskFilter = Arc<dyn Fn(&FileName, u64, Bytes) -> Option<Bytes> + Send + Sync>;

/// Observes each write of a process before it takes effect. It gets the file, the offset and the bytes.
pub type DiskWitness = Arc<dyn Fn(&FileName, u64, &Bytes) + Send + Sync>;

/// Sees each read, write, flush and creation of a file before it begins, and may strike it. It is called without any lock.
pub type DiskTrap = Arc<dyn Fn(DiskCall, Priority) -> Option<Mishap> + Send + Sync>;

/// A call that a [`DiskTrap`] can strike. Flushes and creations count with the priority of the disk's last write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskCall {
    /// A batch of reads.
    Read,
    /// A batch of writes.
    Write,
    /// The flush of a file.
    Flush,
    /// The creation of a file.
    Create,
}

/// The fate of a single call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// The call fails, as by the error rates of [`DiskFaults`]. Of a batch of reads, only one fails.
    Fails,
    /// The call is refused without any effect: a creation for lack of room, a transfer because too many wait. A flush fails.
    Refused,
    /// The call begins this much later. Other calls may overtake it.
    Delayed(Duration),
}

/// The delays and error rates of a disk. Times are in microseconds, with both bounds included, and drawn for each
/// operation. Rates ending in `_ppm` are in a million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFaults {
    /// Duration of a batch of transfers, or of a change of names.
    pub latency_us: (u64, u64),
    /// Duration of a flush of content or names.
    pub flush_us: (u64, u64),
    /// How often an operation is delayed by [`slow_us`](Self::slow_us).
    pub slow_ppm: u32,
    /// The additional delay.
    pub slow_us: (u64, u64),
    /// How often a batch of transfers is refused because too many are waiting. A refused batch has no effect.
    pub busy_ppm: u32,
    /// How often a read fails. This also applies to opening a file and to listing the names.
    pub read_error_ppm: u32,
    /// How often a write fails. Any part of a failed batch may have been written, and a failed change of names may have
    /// taken effect.
    pub write_error_ppm: u32,
    /// How often a flush fails. Any part of the content may then be durable, and the rest is lost unless it is written
    /// again. Of changes of names, the first ones may be durable, and a later flush makes up for the others.
    pub flush_error_ppm: u32,
}

impl Default for DiskFaults {
    fn default() -> Self {
        Self {
            latency_us: (50, 400),
            flush_us: (200, 2_000),
            slow_ppm: 0,
            slow_us: (20_000, 500_000),
            busy_ppm: 0,
            read_error_ppm: 0,
            write_error_ppm: 0,
            flush_error_ppm: 0,
        }
    }
}

/// Planted bugs of a disk, to test the checkers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskBugs {
    /// Flushes of files succeed and make nothing durable.
    pub flush_lies: bool,
    /// Flushes of names succeed and make nothing durable.
    pub name_flush_lies: bool,
    /// Flushes of names skip changes that an earlier process made.
    pub inherited_flush_lies: bool,
}

/// Counters of the operations since the disk was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounters {
    /// Number of seeks: one for each transfer that does not continue the previous one, and one for each file flush.
    pub seeks: u64,
    /// Number of read transfers.
    pub reads: u64,
    /// Number of write transfers.
    pub writes: u64,
    /// Number of write batches with a low priority, for which no client waits.
    pub patient_writes: u64,
    /// Bytes of these batches.
    pub patient_bytes: u64,
    /// Number of file flushes.
    pub flushes: u64,
    /// Number of name flushes.
    pub name_flushes: u64,
    /// Bytes of all read transfers.
    pub bytes_read: u64,
    /// Bytes of all write transfers.
    pub bytes_written: u64,
}

/// Damage of a file at rest. Offsets are relative to the start of the file. Parts beyond its end are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Flips bits of one byte.
    Flip {
        /// The offset of the byte.
        offset: u64,
        /// The bits to flip.
        mask: u8,
    },
    /// A write was lost, and left zeros.
    Zero {
        /// The offset of the first byte.
        offset: u64,
        /// The number of bytes.
        bytes: u64,
    },
    /// Latent errors. The affected sectors cannot be read until they are written again.
    Unreadable {
        /// The offset of the first byte.
        offset: u64,
        /// The number of bytes.
        bytes: u64,
    },
    /// A misdirected write has overwritten this range with the content of another place.
    Misdirected {
        /// The offset of the first byte.
        offset: u64,
        /// The number of bytes.
        bytes: u64,
        /// The file with the source of the content.
        from: FileName,
        /// The offset of the content in that file.
        from_offset: u64,
    },
    /// The next read of this range returns zeros. Later reads are correct.
    StaleOnce {
        /// The offset of the first byte.
        offset: u64,
        /// The number of bytes.
        bytes: u64,
    },
}
