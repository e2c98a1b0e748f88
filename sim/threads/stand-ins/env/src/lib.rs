//! The files of `env` that threads share, with Loom's locks, and the few types that these files need.

// The file `clock.rs` imports `proto::Timestamp`.
extern crate self as proto;

#[path = "../../../../../env/src/buf/mod.rs"]
pub mod buf;
#[path = "../../../../../env/src/clock.rs"]
pub mod clock;
pub mod disk;
pub mod fair;
#[path = "../../../../../env/src/storage.rs"]
pub mod storage;

pub use clock::{Clock, Monotonic};
pub use disk::Priority;
pub use loom::sync::MutexGuard as LockGuard;
pub use storage::{StorageError, StorageErrorKind};

/// No check reads the wall clock.
pub struct Timestamp;

/// The lock of the product is a plain mutex, and so is this one.
#[derive(Debug, Default)]
pub struct Lock<T>(loom::sync::Mutex<T>);

impl<T> Lock<T> {
    /// Guards `value`.
    pub fn new(value: T) -> Self {
        Self(loom::sync::Mutex::new(value))
    }

    /// Waits until no other thread holds the lock.
    #[track_caller]
    pub fn lock(&self) -> LockGuard<'_, T> {
        self.0.lock().expect("a panic ends the process")
    }
}
