//! Waits outside of RocksDB while RocksDB stops writes, which it does when flushes or compactions lag.
//!
//! If a flush fails for lack of space, RocksDB begins a recovery that waits for the current writer. A writer that RocksDB has stopped
//! waits for the end of that recovery. The store would then hang for good, also after the space has returned.
//!
//! A write that RocksDB only slows down still waits inside RocksDB. If a stop and a failed flush both follow during that wait, the
//! store can still hang until the process is restarted.

use std::thread;
use std::time::Duration;

use env::StorageError;
use rocksdb::properties::{ACTUAL_DELAYED_WRITE_RATE, IS_WRITE_STOPPED};
use rocksdb::{DB, ErrorKind, WriteBatch, WriteOptions};

use super::errors;

const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Writes a batch as soon as the store `name` accepts writes, and returns its size. RocksDB consumes a batch that it refuses, so
/// `build` is called again after a stop.
pub(super) fn write(
    db: &DB,
    name: &str,
    build: impl Fn() -> Result<WriteBatch, StorageError>,
) -> Result<usize, StorageError> {
    let is_accepted = |batch, may_wait: bool| {
        let mut options = WriteOptions::default();
        options.set_no_slowdown(!may_wait);
        match db.write_opt(batch, &options) {
            Ok(()) => Ok(true),
            Err(error) if is_stall(&error) => Ok(false),
            Err(error) => Err(errors::from(error, format!("cannot write to the store {name}"))),
        }
    };
    let mut may_wait = false;
    loop {
        let batch = build()?;
        let bytes = batch.size_in_bytes();
        if is_accepted(batch, may_wait)? {
            return Ok(bytes);
        }
        loop {
            // Each refused attempt counts against a reduced rate, so attempts alone might never succeed.
            may_wait = is_only_slowed(db);
            // An empty batch finds the end of a stop, and also an error that keeps the stop from ending.
            if may_wait || is_accepted(WriteBatch::default(), false)? {
                break;
            }
            thread::sleep(RETRY_AFTER);
        }
    }
}

fn is_stall(error: &rocksdb::Error) -> bool {
    error.kind() == ErrorKind::Incomplete && error.as_ref().contains("Write stall")
}

fn is_only_slowed(db: &DB) -> bool {
    let is_set = |property| matches!(db.property_int_value(property), Ok(Some(1..)));
    is_set(ACTUAL_DELAYED_WRITE_RATE) && !is_set(IS_WRITE_STOPPED)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::sync::mpsc;

    use env::{Purpose, StorageErrorKind};
    use rocksdb::compaction_filter::Decision;
    use rocksdb::{DBCompactionStyle, Options};

    use super::*;
    use crate::kv::options::Limits;

    const ROW_BYTES: usize = 100_000;

    /// Each row fills a memtable, and flushes are much slower than writes.
    fn lagging() -> Options {
        let mut options = Limits::default().options(Purpose::Index);
        options.set_write_buffer_size(ROW_BYTES);
        options.set_ratelimiter(1_000_000, 100_000, 10);
        options
    }

    fn row(key: u8) -> WriteBatch {
        let mut batch = WriteBatch::default();
        batch.put([key], vec![key; ROW_BYTES]);
        batch
    }

    fn put(db: &DB, key: u8) -> Result<usize, StorageError> {
        write(db, "store", || Ok(row(key)))
    }

    /// A writer does not build its batch again while a stop lasts. The empty batches leave a log that can be replayed.
    #[test]
    fn a_stopped_writer_builds_few_batches() {
        let temporary = tempfile::tempdir().unwrap();
        let db = DB::open(&lagging(), temporary.path()).unwrap();
        let builds = Vec::from_iter((0..10).map(|key| {
            let builds = Cell::new(0);
            let build = || {
                builds.set(builds.get() + 1);
                Ok(row(key))
            };
            write(&db, "store", build).unwrap();
            builds.get()
        }));
        assert!(matches!(builds.iter().max(), Some(2..=3)), "{builds:?}");

        drop(db);
        let db = DB::open(&lagging(), temporary.path()).unwrap();
        for key in 0..10 {
            assert!(db.get([key]).unwrap() == Some(vec![key; ROW_BYTES]), "{key}");
        }
    }

    /// A flush finds no space while a writer waits for it. The writer gets the error, and the store works again once there is space.
    #[test]
    fn a_full_volume_does_not_hang_a_stopped_writer() {
        let temporary = tempfile::tempdir().unwrap();
        let db = DB::open(&lagging(), temporary.path()).unwrap();
        let files = Vec::from_iter((20..100).map(|number| temporary.path().join(format!("{number:06}.sst"))));
        files.iter().for_each(|file| symlink("/dev/full", file).unwrap());

        let (failed, error) = (0..50).find_map(|key| Some((key, put(&db, key).err()?))).unwrap();
        assert_eq!(error.kind(), StorageErrorKind::Full, "{error}");

        // RocksDB removes such files, too.
        files.iter().filter(|file| file.is_symlink()).for_each(|file| drop(fs::remove_file(file)));
        while put(&db, failed).is_err() {
            thread::sleep(RETRY_AFTER);
        }
        for key in 0..=failed {
            assert!(db.get([key]).unwrap() == Some(vec![key; ROW_BYTES]), "{key}");
        }
    }

    /// Writes go on while RocksDB slows them down for a compaction that does not end.
    #[test]
    fn slowed_writes_succeed() {
        let temporary = tempfile::tempdir().unwrap();
        let mut options = lagging();
        options.set_write_buffer_size(10 * ROW_BYTES);
        // A leveled compaction would only move the files.
        options.set_compaction_style(DBCompactionStyle::Universal);
        options.set_level_zero_file_num_compaction_trigger(2);
        options.set_level_zero_slowdown_writes_trigger(2);
        let (release, released) = mpsc::channel::<()>();
        options.set_compaction_filter("waits", move |_, _, _| {
            let _ = released.recv();
            Decision::Keep
        });
        let db = DB::open(&options, temporary.path()).unwrap();
        // The compaction has to end before the store is closed.
        let _release = release;
        for _ in 0..2 {
            put(&db, 0).unwrap();
            db.flush().unwrap();
        }
        for key in 1..5 {
            put(&db, key).unwrap();
        }
        assert!(is_only_slowed(&db));
        assert_eq!(db.get([4]).unwrap().map(|row| row.len()), Some(ROW_BYTES));
    }
}
