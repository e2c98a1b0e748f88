//! Lets the stores of a metadata server work on a small or full file system.
//!
//! RocksDB needs free space to open a store, and to remove rows. So the file `ballast` holds space that no other program can take,
//! and is removed when the file system is nearly full. RocksDB also begins compactions that do not fit, and refuses all writes after
//! their failure. So they are suspended meanwhile, and only `reclaim` compacts, which looks at the free space first.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use env::{Space, Table};
use rocksdb::DB;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::worker::Worker;

/// A start writes the write-ahead logs to SST files, one store after the other. Those of the state have up to 128 MiB.
const BALLAST_BYTES_MAX: u64 = 192 << 20;
/// Two compactions of the state fit in here.
const COMPACTION_BYTES_MAX: u64 = 2 << 30;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The file system of a directory, if it tells its size.
pub(super) fn of(directory: &Path) -> Option<Space> {
    let found = statvfs(directory).ok().filter(|found| found.f_blocks > 0)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Some(Space { capacity_bytes: bytes(found.f_blocks), available_bytes: bytes(found.f_bavail) })
}

/// Adjusts the ballast now, and then regularly until the result is dropped.
pub(super) fn keep_ballast(directory: PathBuf) -> io::Result<Worker> {
    let ballast = directory.join("ballast");
    of(&directory).into_iter().for_each(|space| adjust(&ballast, space));
    watch("ballast", directory, move |space| adjust(&ballast, space))
}

/// Whether automatic compactions may not fit. It takes more space to resume them than to keep them running.
pub(super) fn suspends_compactions(space: Space, are_suspended: bool) -> bool {
    let needed = COMPACTION_BYTES_MAX.min(space.capacity_bytes / 8 * 3);
    space.available_bytes < if are_suspended { needed } else { needed / 8 * 7 }
}

/// Suspends and resumes the automatic compactions of a store, until the result is dropped.
pub(super) fn guard_compactions(
    directory: PathBuf,
    db: Arc<DB>,
    tables: Vec<Table>,
    mut are_suspended: bool,
) -> io::Result<Worker> {
    watch("compactions", directory, move |space| {
        let suspends = suspends_compactions(space, are_suspended);
        let option = [("disable_auto_compactions", if suspends { "true" } else { "false" })];
        let mut families = tables.iter().filter_map(|table| db.cf_handle(table));
        // After an error, the next check tries again.
        if suspends != are_suspended && families.all(|family| db.set_options_cf(family, &option).is_ok()) {
            tracing::info!(store = %db.path().display(), suspended = suspends, "automatic compactions follow the free space");
            are_suspended = suspends;
        }
    })
}

fn watch(
    name: &str,
    directory: PathBuf,
    mut check: impl FnMut(Space) + Send + 'static,
) -> io::Result<Worker> {
    Worker::start(name, move |dropped| {
        while dropped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            of(&directory).into_iter().for_each(&mut check);
        }
    })
}

/// The size of the ballast on a file system.
pub(super) fn ballast_bytes(space: Space) -> u64 {
    (space.capacity_bytes / 8).min(BALLAST_BYTES_MAX)
}

fn adjust(ballast: &Path, space: Space) {
    let bytes = ballast_bytes(space);
    if space.available_bytes < bytes {
        if fs::remove_file(ballast).is_ok() {
            tracing::warn!(path = %ballast.display(), "the file system is nearly full: the ballast is removed");
        }
    } else if space.available_bytes > 4 * bytes
        && fs::metadata(ballast).map_or(0, |file| file.len()) < bytes
        && let Ok(file) = File::options().create(true).write(true).truncate(false).open(ballast)
    {
        // A file system that cannot allocate space in advance has no ballast.
        let _ = fallocate(file, FallocateFlags::empty(), 0, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ballast is removed when space is short, and returns only when there is plenty.
    #[test]
    fn the_ballast_follows_the_free_space() {
        let temporary = tempfile::tempdir().unwrap();
        let ballast = temporary.path().join("ballast");
        let lengths = [700, 100, 99, 400, 401].map(|available_bytes| {
            adjust(&ballast, Space { capacity_bytes: 800, available_bytes });
            fs::metadata(&ballast).map_or(0, |file| file.len())
        });
        assert_eq!(lengths, [100, 100, 0, 0, 100]);
    }
}
