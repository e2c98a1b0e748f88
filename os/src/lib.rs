//! The implementation of `env` for Linux.
//!
//! This is the one crate that touches sockets, files, threads, the wall clock and the operating system's randomness.
//! `Host` bundles a network with certificates on both sides, time, randomness and tasks as an [`env::Env`]. As an
//! [`env::DaemonEnv`], it also has disks and RocksDB. Each part passes the suites of `env::conformance`, and so does
//! its counterpart in the simulator.
//!
//! The crate also has everything that concerns certificates: the credentials with which a process starts, their
//! renewal while the process runs, and the cluster's own authority.
//!
//! # Features
//!
//! Clients need `net` alone, which is on by default and compiles neither RocksDB nor any other C++.
//!
//! | feature | adds |
//! | --- | --- |
//! | `net` | `Host`, certificates, TLS over TCP, QUIC |
//! | `aws-lc` | a second cryptographic library: faster on some processors |
//! | `disks`, `kv`, `daemon` | disks for shards; key-value stores; a `Host` that has both |
//! | `files` | files that are complete and durable when they get their name |
//! | `authority` | the cluster's certificate authority |
//! | `http` | HTTP for gateways, metrics and the status page |

// Only this crate touches the machine: the bans of clippy.toml refer all other crates to it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

#[cfg(any(feature = "disks", feature = "kv"))]
mod blocking;
#[cfg(feature = "authority")]
pub mod ca;
#[cfg(feature = "net")]
mod certificate;
pub mod clock;
#[cfg(feature = "net")]
pub mod credentials;
#[cfg(feature = "disks")]
pub mod disk;
mod fatal;
#[cfg(feature = "files")]
pub mod file;
#[cfg(any(feature = "disks", feature = "kv"))]
mod flush;
#[cfg(any(feature = "disks", feature = "kv"))]
pub mod flush_times;
#[cfg(feature = "net")]
mod host;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "kv")]
pub mod kv;
#[cfg(feature = "disks")]
mod limits;
#[cfg(any(feature = "disks", feature = "kv"))]
mod locked;
#[cfg(any(feature = "disks", all(feature = "http", target_os = "linux")))]
mod memory;
#[cfg(feature = "net")]
pub mod net;
#[doc(hidden)]
pub mod own_runtime;
#[cfg(feature = "daemon")]
pub mod power;
#[cfg(feature = "net")]
mod renewal;
pub mod rng;
#[cfg(feature = "net")]
mod signature;
pub mod spawn;
#[cfg(feature = "daemon")]
mod storage;
#[cfg(feature = "disks")]
mod sysfs;
#[cfg(feature = "daemon")]
pub mod syslog;
mod task_times;
pub mod text;
#[cfg(feature = "daemon")]
mod volumes;

#[cfg(feature = "net")]
pub use certificate::Certificate;
#[cfg(feature = "net")]
pub use credentials::{CredentialPaths, Credentials, CredentialsError};
#[cfg(feature = "net")]
pub use host::{Host, HostOptions, StartError};
#[cfg(feature = "net")]
pub use signature::verify_signature;
