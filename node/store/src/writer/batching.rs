//! The size of batches, and the zeros that save a hard disk the way to the journal of its file system.
//!
//! A new segment is only reserved. The file system has to record each range that gets its first bytes, so a flush there moves the
//! head to the journal and back. That takes as long as writing 4 MB. So a small batch is followed by zeros, which the next batches
//! overwrite without the journal.

use std::ops::Range;

use env::disk::Medium;

use super::{PAGE, Tail};

/// The largest record, with room to spare.
const RECORD_BYTES_MAX: u64 = 5 << 20;
/// The most bytes that are written and not flushed: all batches, each with one more record.
pub(crate) const UNFLUSHED_BYTES_MAX: u64 = 26 << 20;
/// The zeros take this share of a segment, within these bounds. Only large disks have large segments, and the small ones are
/// often virtual disks that merely claim to rotate.
const ZEROS_OF_SEGMENT: u64 = 128;
const ZERO_BYTES_MIN: u64 = 64 << 10;
/// A put waits for the slowest of its disks, so the zeros must not take longer than the journal would.
const ZERO_BYTES_MAX: u64 = 4 << 20;
/// Zeros pay only if they have room for this many batches like the present one.
const BATCHES_IN_ZEROS: u64 = 8;

/// The batches of one kind of disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batching {
    /// A batch takes no more records once it has this many bytes.
    pub(super) bytes: u64,
    /// The most batches that are on their way to the disk at the same time.
    pub(super) at_once: usize,
    /// The zeros behind a small batch.
    zero_bytes: u64,
}

impl Batching {
    /// The next batch is written while the last one is flushed.
    const SOLID: Self = Self { bytes: 8 << 20, at_once: 2, zero_bytes: 0 };
    /// The one head cannot do both, so records wait for company instead. That also keeps a batch from overtaking the zeros.
    const ROTATING: Self = Self { bytes: 20 << 20, at_once: 1, zero_bytes: ZERO_BYTES_MAX };

    pub(super) fn of(medium: Medium, segment_bytes: u64) -> Self {
        match medium {
            Medium::Solid => Self::SOLID,
            Medium::Rotating => {
                let zero_bytes = (segment_bytes / ZEROS_OF_SEGMENT).clamp(ZERO_BYTES_MIN, ZERO_BYTES_MAX);
                Self { zero_bytes, ..Self::ROTATING }
            }
        }
    }

    /// The zeros behind a batch at `batch`, in a segment that was written up to `written_to`.
    pub(super) fn zeros(self, batch: &Range<u64>, written_to: u64, segment_bytes: u64) -> Option<Range<u64>> {
        let is_small = (batch.end - batch.start) * BATCHES_IN_ZEROS <= self.zero_bytes;
        let zeros = batch.end..segment_bytes.min(batch.end + self.zero_bytes);
        (is_small && batch.end > written_to && !zeros.is_empty()).then_some(zeros)
    }

    const fn unflushed_bytes_max(self) -> u64 {
        self.at_once as u64 * (self.bytes + RECORD_BYTES_MAX)
    }
}

const _: () = assert!(Batching::SOLID.unflushed_bytes_max() <= UNFLUSHED_BYTES_MAX);
const _: () = assert!(Batching::ROTATING.unflushed_bytes_max() <= UNFLUSHED_BYTES_MAX);
const _: () = assert!(ZERO_BYTES_MIN.is_multiple_of(PAGE));

/// The offset up to which the last segment is known to have been written. One that was freed has been full before.
pub(super) fn written_to(tail: &Tail, segment_bytes: u64) -> u64 {
    if tail.incarnation == 1 { tail.end } else { segment_bytes }
}
