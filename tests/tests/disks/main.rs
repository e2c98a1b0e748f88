//! The log of a disk on real file systems, while the process or the power fails.

// Tests fail by panicking, and use real processes, files and clocks.
#![allow(clippy::expect_used, clippy::panic, clippy::disallowed_methods, clippy::disallowed_types)]

mod disk_log;
mod power_cut;
mod shutdown;
