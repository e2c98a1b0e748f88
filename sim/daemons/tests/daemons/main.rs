//! Tests of single daemons on simulated machines. They are here so that the unit tests of a daemon do not wait for this crate.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, reason = "a panic is how a test fails")]

mod breaches;
mod hung_disks;
mod members;
