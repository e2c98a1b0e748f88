//! Stands in for the failures of a disk.

use rustix::io::Errno;

pub(super) const LOST_AFTER: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IoFailure {
    Errno(Errno),
    Busy,
    Stuck(u64),
    Ended,
}
