//! The parts that the metadata server, the storage node and the S3 gateway share: the common sections of the [`config`] file,
//! [`logging`], [`signals`], certificate [`renewals`] and the HTTP server for [`monitoring`]. The gateway and the portal also
//! share the rules for [`proxies`].
//!
//! The gateway links this crate, so it must not depend on `meta`, `node` or RocksDB.
//!
//! Log lines have targets below `cadoled` in all three daemons, because operators' log filters use that name.

// The daemons access files and signals of the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod config;
pub mod logging;
pub mod monitoring;
pub mod proxies;
pub mod renewals;
pub mod signals;

use anyhow::Context;

/// Starts the runtime of a daemon.
///
/// # Errors
///
/// When the system refuses to create threads.
pub fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")
}
