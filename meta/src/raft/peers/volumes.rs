//! How full the file systems are that metadata servers need. Each server reports this to its leader with each append.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Lock, Space};
use proto::wire;

/// Two compactions of the state fit in here.
const RESERVE_BYTES_MAX: u64 = 2 << 30;

/// The last report of each member, this server included. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Volumes(Arc<Lock<BTreeMap<u64, Vec<wire::Volume>>>>);

impl Volumes {
    /// Takes over the report of a member.
    pub(crate) fn set(&self, member: u64, volumes: Vec<wire::Volume>) {
        self.0.lock().insert(member, volumes);
    }

    /// The file system with the member's stores, if it is known.
    pub(crate) fn space_of(&self, member: u64) -> Option<Space> {
        space_of_stores(&self.of(member))
    }

    /// The last report of a member. Empty when there is none.
    pub(crate) fn of(&self, member: u64) -> Vec<wire::Volume> {
        self.0.lock().get(&member).cloned().unwrap_or_default()
    }
}

/// A report names the file system of the stores first.
pub(crate) fn space_of_stores(report: &[wire::Volume]) -> Option<Space> {
    let &wire::Volume { capacity_bytes, available_bytes, .. } = report.first()?;
    (capacity_bytes > 0).then_some(Space { capacity_bytes, available_bytes })
}

/// The free space that new rows never get.
pub fn reserve_bytes(volume: Space) -> u64 {
    RESERVE_BYTES_MAX.min(volume.capacity_bytes / 4)
}
