//! The queues in which tenants wait for memory and for places.

#[path = "../../../../../env/src/fair/gates.rs"]
mod gates;
#[path = "../../../../../env/src/fair/semaphore.rs"]
mod semaphore;

pub use gates::{Gates, Held, Pass, Width};
pub use semaphore::{FairSemaphore, Permit};

/// The owner of a turn.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Party(pub u8);
