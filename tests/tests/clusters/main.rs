//! Tests of whole clusters of real processes. They share one program, because linking takes longer than compiling them.

// Tests fail by panicking, and use real processes, files and clocks.
#![allow(clippy::expect_used, clippy::panic, clippy::disallowed_methods, clippy::disallowed_types)]

mod advice;
mod authority;
mod backups;
mod bench;
mod breaches;
mod capacity;
mod catch_up;
mod certificates;
mod chaos;
mod compliance;
mod dev;
mod devices;
mod encryption;
mod growth;
mod healing;
mod hostile;
mod init;
mod library;
mod maintenance;
mod monitoring;
mod objects;
mod offline;
mod planning;
mod portal;
mod protection;
mod prove;
mod rehearsal;
mod released;
mod rights;
mod s3;
mod service_handles;
mod service_safety;
mod services;
mod stalls;
mod stores;
mod stretched;
mod systemd;
mod tables;
mod tenants;
mod thefts;
mod topology;
mod uploads;
mod vault;
mod volumes;
