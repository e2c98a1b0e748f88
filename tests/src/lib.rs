//! The harness of the end-to-end and chaos tests: real processes, real sockets, real files.
//!
//! [`TestCluster`] starts the `cadoled` in the test's build directory, with its own [`scratch`] directory and free ports, and
//! always ends its processes, even if the test crashes. [`Content`] is data that can be generated again for a
//! comparison, and [`Ledger`] records operations for the checkers. [`shards`] reads and damages the disks of a node
//! directly, and [`peer`] sends messages that the library would not send. [`log_disk`] is a disk without a node, and
//! [`block`] a device with simulated power cuts. [`released`] contains the programs and data of earlier versions.
//!
//! The simulator finds more bugs, and finds them sooner. These tests prove what it cannot: that the real
//! implementations of `Env` keep their contracts when a process is killed. No test depends on speed: deadlines are
//! generous, and measured times are only printed.

// Tests use real processes, files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]
// Tests fail by panicking, and most of this crate runs within a test.
#![allow(clippy::expect_used, clippy::panic, clippy::missing_panics_doc)]

pub mod block;
mod clients;
mod cluster;
mod ledger;
pub mod log_disk;
mod objects;
pub mod peer;
mod ports;
pub mod program;
pub mod released;
pub mod scratch;
pub mod shards;
mod watchdog;

// Only the tests use these. The manifest says why they are dependencies of the library.
use {axum as _, cadole_test as _};

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use simhost::Stream;

pub use clients::{Load, SIZES};
pub use cluster::{PLANTED_KEY, TestCluster, free_address, has_had_a_stall, shape};
pub use ledger::Ledger;
pub use load::{Content, ContentSource};
pub use objects::{BUCKET, TIMEOUT, get, get_range, get_with, key, put, put_with};

/// The absolute path of `tests` in the repository. It is not compiled in, because `.ci/run` uses compiled tests in another place.
pub fn directory() -> &'static Path {
    static DIRECTORY: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::current_dir().expect("a working directory"));
    &DIRECTORY
}

/// The number of cases that a test tries: the value of this environment variable, or `usual`.
pub fn cases(variable: &str, usual: u64) -> u64 {
    std::env::var(variable).map_or(usual, |text| text.parse().expect(variable))
}

/// Random numbers with the seed in `CADOLE_TEST_SEED`, or with the seed 1, so that a verdict repeats. The seed is printed.
pub fn draws() -> Stream {
    let seed = cases("CADOLE_TEST_SEED", 1);
    eprintln!("CADOLE_TEST_SEED={seed}");
    Stream::new(seed)
}

/// Waits until `attempt` has a result, for at most a minute.
pub async fn eventually<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let start = std::time::Instant::now();
    loop {
        if let Some(result) = attempt().await {
            eprintln!("{what}: after {} ms", start.elapsed().as_millis());
            return result;
        }
        assert!(start.elapsed() < TIMEOUT, "waited in vain until {what}");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}
