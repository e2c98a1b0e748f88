//! The channel and the lock of Tokio, made of Loom's locks.
//!
//! Loom cannot see into the real Tokio, so it would not try a reply before and after the steps of other threads. Here, each
//! operation is one step of the schedule.

pub mod sync;
