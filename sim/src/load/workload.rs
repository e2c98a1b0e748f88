//! The state that all clients share.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use proto::Version;
use simhost::World;

use super::running::Running;
use crate::history::ValueId;

/// The number of the clients' bucket in the ledger.
pub const BUCKET: u32 = 1;

/// The checker for wrong bytes, and for bytes of another object.
pub(super) const INTEGRITY: &str = "integrity";

/// The state that all clients share.
pub(super) struct Workload {
    pub(super) world: World,
    pub(super) tickets: AtomicU64,
    pub(super) is_ending: AtomicBool,
    /// For each key, the newest version that was seen, and its size.
    pub(super) seen: Mutex<BTreeMap<u64, (Version, u64)>>,
    /// The version of each value that was seen. It never changes.
    pub(super) versions: Mutex<BTreeMap<ValueId, Version>>,
    pub(super) running: Running,
}

impl Workload {
    /// Reserves up to `wanted` further operations, and returns how many are allowed. Returns 0 when the load ends.
    pub(super) fn take_tickets(&self, wanted: u64) -> u64 {
        if self.is_ending.load(Ordering::Relaxed) {
            return 0;
        }
        let left = self.tickets.load(Ordering::Relaxed);
        let taken = left.min(wanted);
        self.tickets.store(left - taken, Ordering::Relaxed);
        taken
    }
}
