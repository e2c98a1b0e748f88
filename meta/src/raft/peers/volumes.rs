//! How full the file systems are that metadata servers need. Each server reports this to its leader with each append.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Lock;
use proto::wire;

/// The last report of each member, this server included. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Volumes(Arc<Lock<BTreeMap<u64, Vec<wire::Volume>>>>);

impl Volumes {
    /// Takes over the report of a member.
    pub(crate) fn set(&self, member: u64, volumes: Vec<wire::Volume>) {
        self.0.lock().insert(member, volumes);
    }

    /// Whether less than a tenth of the file system with the member's stores is free.
    pub(crate) fn is_short(&self, member: u64) -> bool {
        self.of(member).first().is_some_and(|volume| volume.available_bytes < volume.capacity_bytes / 10)
    }

    /// The last report of a member. Empty when there is none.
    pub(crate) fn of(&self, member: u64) -> Vec<wire::Volume> {
        self.0.lock().get(&member).cloned().unwrap_or_default()
    }
}
