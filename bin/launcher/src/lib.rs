//! Configures and starts the daemons of development and test clusters.
//!
//! An [`Installer`] writes the files of a daemon, a [`Daemon`] runs its process, and a [`Layout`] lists the daemons of a cluster.
//! `cadoled dev`, the tests on real processes and the chaos test use this library. Scripts and `xtask` use its program,
//! `cadole-launcher`, which is not part of a release. The caller founds the cluster, and supplies networks and file systems.
//!
//! ```text
//! DIR/
//!   cluster.toml       the layout: read again by the next start
//!   clusterctl.toml    for clusterctl, as operator
//!   ca/  certs/
//!   pid  log           of `cadoled dev` itself; it has a log only in the background
//!   meta-1/  meta.toml  data/  log  pid
//!   node-1/  node.toml  data/  disk-0/  disk-1/  log  pid
//!   s3-1/    s3.toml  log  pid
//! ```

// The launcher accesses files, processes and signals of the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod installer;
mod layout;
pub mod ports;
mod process;
mod settings;
mod starting;

pub use installer::Installer;
pub use layout::{Layout, MetaServer, S3Gateway, Shape, StorageNode, select};
pub use process::{Daemon, PORTAL, PULLER, kill_all_in, stop};
pub use settings::{read_toml, write_toml};
pub use starting::start;

/// The tenant in the configurations of a cluster's clients.
pub const TENANT: &str = "demo";
