//! The code that the commands of `cargo xtask` share, also those in `sim/driver` and `benches/driver`.
//!
//! It builds and runs programs, installs what they need, starts development clusters, and measures processes. The first
//! `cargo xtask` in a checkout waits for this crate, so it depends on no crate of the product.

// Part of a command-line tool: it runs processes and reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod cache;
pub mod cluster;
pub mod packages;
pub mod procfs;
pub mod rocksdb;
pub mod run;
pub mod stop;
pub mod table;
pub mod tools;
pub mod tree;
