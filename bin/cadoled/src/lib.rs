//! The Cadole daemon, and a development cluster made of such daemons.
//!
//! The binary is thin: it reads a [`config`], connects `meta` or `node` to the real host of `os`, and runs until it is
//! told to stop. [`init`] sets up a cluster on real machines, and [`setup`] adds disks, gateways and the portal. [`dev`] starts a
//! whole cluster of such daemons on loopback. The crate `daemon` has the parts that the S3 gateway needs, too.

// The binaries access files, processes and signals of the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod arguments;
pub mod ca;
pub mod config;
pub mod daemon;
pub mod dev;
pub mod init;
mod monitoring;
mod power;
pub mod setup;
