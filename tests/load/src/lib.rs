//! The load on clusters of real processes.
//!
//! A [`Library`] is a client that records each operation in a [`Book`]. The simulator's checkers ([`history`]) judge that record.
//! An operation returns a [`Finding`] if its answer breaks a promise, and another error if the cluster has not served it. The cluster
//! tests allow neither, and the chaos test allows the second kind during its faults.

// These clients use the real clock. The text above describes the errors of all operations.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::missing_errors_doc)]

mod book;
mod content;
mod library;
mod promise;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use book::{Book, Kept, PLAIN, VERSIONED, draw_range, draw_size};
pub use content::{Content, ContentSource};
pub use library::Library;
pub use promise::{Finding, Promise};

/// Locks a mutex, even if another client has panicked with it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
