//! The queues of a disk.

#[path = "../../../../../env/src/disk/shares.rs"]
mod shares;

pub use shares::{Medium, PLACES_MAX, Shares};

/// Only the thread of a disk reads priorities, so the checks need just one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The most urgent one.
    Client,
}
