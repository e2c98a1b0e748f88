//! The simulated implementation of `env`: hosts in one thread and in virtual time, with many kinds of faults.
//!
//! A [`World`] has a seed and runs tasks. A [`Host`] is a machine with a certificate, disks ([`DiskDevice`]), key-value
//! stores ([`KvDevice`]) and clocks. It can be booted, killed and paused. Booting it returns a [`SimEnv`], the
//! simulated `env::Env` of one process. The [`Network`] connects the hosts. Each implementation passes the suites of
//! `env::conformance`, as `os` does.
//!
//! This crate contains the *mechanism* of faults: everything that can happen to a disk, a link, a clock or a process.
//! The crate `sim` decides which faults occur, and when. This crate does not depend on the data or messages of Cadole.
//!
//! All random numbers come from named streams of the seed ([`Stream`]). The code iterates only over ordered
//! collections, and reads no wall clock. So the same seed always gives the same [trace](World::trace_hash).

pub mod clock;
pub mod disk;
pub mod host;
pub mod kv;
pub mod net;
pub mod rng;
pub mod trace;
pub mod world;

pub use clock::SimClock;
pub use disk::{DiskDevice, SimDisks};
pub use host::{Death, Host, HostId, Life, SimEnv, SimSpawn};
pub use kv::{KvDevice, SimKvs};
pub use net::{Network, SimNet};
pub use rng::Stream;
pub use trace::TraceOutput;
pub use world::{
    Costs, ProcessorSpeed, Schedule, Sleep, Spent, Stuck, TaskHandle, World, WorldOptions, current_host, lock,
};
