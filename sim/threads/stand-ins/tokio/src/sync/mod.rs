//! Synchronisation of tasks.

mod mutex;
pub mod oneshot;

pub use mutex::{Mutex, MutexGuard};
