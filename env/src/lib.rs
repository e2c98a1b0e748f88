//! The seam between Cadole and the machine.
//!
//! Many faults of a storage system show only with a rare timing or after a crash, and a test on real machines cannot
//! repeat them. A simulator can, if it controls everything that the code learns from the machine.
//!
//! So `meta`, `node` and `client` use time, randomness, tasks, disks, the network and the key-value store only
//! through the traits of this crate. The traits are bundled in [`Env`] and, for daemons, in [`DaemonEnv`]. `os`
//! implements them on Linux. The simulator implements them in one process, in virtual time and with faults. The
//! documentation of each trait is its contract. [`conformance`] (a feature) checks this contract for every
//! implementation.
//!
//! The seam lies above TCP and QUIC (ordered streams that can be reset), above the submission ring (owned, aligned
//! buffers, batches, an explicit flush) and above RocksDB (get, ordered scan, atomic batch, sync, checkpoint).
//! These are narrow contracts, which a simulator can keep exactly.
//!
//! Only [`rpc`], [`rounds`], [`fair`] and [`traffic`] have behaviour of their own: requests and replies over a [`Net`], their batching,
//! the turns of tenants, and the counts of their traffic.

use std::future::Future;

pub mod back_off;
pub mod buf;
pub mod clock;
#[cfg(feature = "conformance")]
pub mod conformance;
pub mod disk;
pub mod fair;
pub mod histogram;
pub mod kv;
pub mod lock;
#[cfg(any(lock_times, test))]
pub mod lock_times;
pub mod net;
pub mod rng;
pub mod rounds;
pub mod rpc;
pub mod site;
pub mod spawn;
pub mod storage;
pub mod traffic;
pub mod volume;

pub use back_off::BackOff;
pub use buf::AlignedBuf;
pub use clock::{Clock, Elapsed, Monotonic};
pub use disk::{Disk, DiskFile, Disks, FileName, Priority, Read, Space, Write};
pub use histogram::Histogram;
pub use kv::{
    Batch, FilePiece, KeyRange, Kv, KvRead, Kvs, MemoryKv, Order, Purpose, Row, Snapshots, StoreFile, Table,
};
pub use lock::{Lock, LockGuard, SharedLock};
pub use net::{Connection, Expect, Listener, Net, NetError, RecvStream, SendStream};
pub use rng::Rng;
pub use rounds::Rounds;
pub use spawn::{Spawn, Task, yield_now};
pub use storage::{StorageError, StorageErrorKind};
pub use volume::Volume;

/// The parts of a host that every crate needs. A client needs no others. An `Env` is cheap to clone, and all
/// clones refer to the same host.
pub trait Env: Clone + Send + Sync + 'static {
    /// Time.
    type Clock: Clock;
    /// Randomness.
    type Rng: Rng;
    /// Tasks.
    type Spawn: Spawn;
    /// The network, under this host's certificate.
    type Net: Net;

    /// The host's clock.
    fn clock(&self) -> &Self::Clock;
    /// The host's randomness.
    fn rng(&self) -> &Self::Rng;
    /// The host's tasks.
    fn spawn(&self) -> &Self::Spawn;
    /// The host's network.
    fn net(&self) -> &Self::Net;
}

/// The additional parts of a host that daemons need, because they store data.
pub trait DaemonEnv: Env {
    /// Disks for shards.
    type Disks: Disks;
    /// Key-value stores.
    type Kvs: Kvs;

    /// The host's disks.
    fn disks(&self) -> &Self::Disks;
    /// The host's key-value stores.
    fn kvs(&self) -> &Self::Kvs;

    /// Returns the free space of the file systems that this process needs besides its disks: the file system of
    /// its key-value stores, and the file system of its log. The result is empty where the free space is not
    /// known.
    fn volumes(&self) -> impl Future<Output = Vec<Volume>> + Send {
        async { Vec::new() }
    }
}
