//! Simulated key-value stores: ordered maps with a log of batches. After a crash, a prefix of the batches remains.
//!
//! - [`KvDevice`] is the device below the stores of a host. It outlives the host's processes, has the faults and the
//!   planted bugs, and gives checkers access to the contents.
//! - [`SimKvs`] and [`SimKv`] implement the traits of `env` for one process.
//!
//! When a process is killed, all its batches remain. After a power loss, a random prefix of each store's batches
//! remains, which includes all flushed ones. The creation of stores, tables and checkpoints and the removal of stores
//! are durable and atomic, at some moment during the call.
//!
//! After a failed flush, all flushes fail until the store is opened again, as in `os`. Otherwise the next flush could
//! report success although the kernel has lost pages.

mod device;
mod files;
mod forensic;
mod kvs;
mod names;
mod scratch;
mod store;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use env::Batch;
use env::kv::Change;

pub use self::device::KvDevice;
pub use self::forensic::{DurableKv, ForensicKv};
pub use self::kvs::{SimKv, SimKvs};
pub use self::scratch::ScratchKv;

/// Changes each batch before it is written. It gets the name of the store and the batch, and returns the batch to
/// write.
pub type KvFilter = Arc<dyn Fn(&str, Batch) -> Batch + Send + Sync>;

/// An action of a process on a store.
#[derive(Clone, Copy, Debug)]
pub enum KvAct<'a> {
    /// A batch with these changes was written.
    Written(&'a [Change]),
    /// The store was removed.
    Removed,
}

/// Observes each action on the stores of a host, immediately after its effect. It gets the name of the store and the
/// action.
pub type KvWitness = Arc<dyn Fn(&str, KvAct<'_>) + Send + Sync>;

/// The delays and error rates of a host's stores. Times are in microseconds, with both bounds included. Rates ending in
/// `_ppm` are in a million operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvFaults {
    /// Duration of a flush, and of opening, removing, listing and copying.
    pub flush_us: (u64, u64),
    /// How often such an operation is delayed.
    pub slow_ppm: u32,
    /// The additional delay.
    pub slow_us: (u64, u64),
    /// How often a flush fails. Later flushes fail, too, until the store is opened again.
    pub flush_error_ppm: u32,
    /// How often a write fails. A failed write has no effect.
    pub write_error_ppm: u32,
}

impl Default for KvFaults {
    /// Small latencies, no errors.
    fn default() -> Self {
        Self { flush_us: (100, 2_000), slow_ppm: 0, slow_us: (0, 0), flush_error_ppm: 0, write_error_ppm: 0 }
    }
}

/// The damaged part of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvDamage {
    /// The list of its files. The store cannot be opened.
    Root,
    /// Its rows. The store can be opened, but reads fail.
    Rows,
}

/// Planted bugs of stores, to test the checkers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KvBugs {
    /// Flushes succeed, but make nothing durable.
    pub flush_lies: bool,
    /// Restricts `flush_lies` to stores whose names have this prefix.
    pub flush_lies_of: &'static str,
    /// The reader of a row panics if its key has this end.
    pub panics_at: Option<&'static str>,
}
