//! RocksDB's settings.

use std::ffi::c_int;

use env::{Purpose, Space};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, LogLevel, Options,
};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The changes of one table that are kept in memory before they are written to a file.
const MEMTABLE_BYTES: usize = 16 * MIB;
/// The changes of all tables of one store that are kept in memory.
const MEMTABLES_BYTES: usize = 32 * MIB;
/// The same for the state of a metadata server. Its keys come in any order, so each flush is merged with a whole level, and fewer
/// flushes save that work.
const STATE_MEMTABLES_BYTES: usize = 64 * MIB;
/// The same on a very small file system. The empty memtables of the state take a quarter of it.
const MEMTABLES_BYTES_MIN: usize = MIB;
/// A flush of all tables begins at this length of the log. The log goes on growing during the flush, until the memtables are full.
const WAL_BYTES_MAX: u64 = 64 << 20;
const WAL_BYTES_MIN: u64 = 256 << 10;
/// The default memory for blocks of files, which all stores of a process share.
const CACHE_BYTES: usize = 64 * MIB;
const BLOCK_BYTES: usize = 16 * KIB;
/// The most open files of one index. A process may have an index for each of sixty disks.
const INDEX_FILES_MAX: c_int = 256;
/// Files with this many tombstones among `ROWS_LOOKED_AT` consecutive rows are compacted soon, since scans step over
/// each tombstone.
const REMOVED_ROWS: usize = 5_000;
const ROWS_LOOKED_AT: usize = 10_000;
/// Files with at least this share of tombstones are compacted soon, too.
const REMOVED_SHARE: f64 = 0.5;
/// The size of RocksDB's own log for operators, which is bounded so that it never fills the disk.
const INFO_LOG_BYTES_MAX: usize = MIB;
const INFO_LOGS_KEPT: usize = 5;
const MANIFEST_BYTES_MAX: usize = 16 * MIB;
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// The filter of a memtable of the state, as a share of its size: 256 KiB for each table.
const MEMTABLE_FILTER_SHARE: f64 = 0.004;
/// New files of the tree are handed to the disk in pieces of this size.
const WRITEBACK_BYTES: u64 = 256 << 10;
/// The highest rate at which the state's files are written. RocksDB begins each burst of work at a twentieth of it, and raises
/// the rate by 5 % a second while the work goes on.
const STATE_BYTES_PER_S_MAX: i64 = 400 << 20;
/// The interval in which RocksDB grants bytes at that rate. It adjusts the rate after every 100 intervals.
const RATE_INTERVAL_MICROS: i64 = 10_000;
/// While flushes and compactions both wait for bytes, compactions come first in one of this many intervals.
const RATE_FAIRNESS: i32 = 10;
/// A compaction of the state reads and writes pieces of this size, and waits for its rate between them.
const STATE_PIECE_BYTES: usize = 128 * KIB;
/// RocksDB slows and then stops all writes when one table has this many files in level 0. Each flush adds a file to each changed
/// table, and small tables wait for minutes behind the compactions of large ones. They then pass the default of 20.
const STATE_L0_FILES_TO_SLOW: c_int = 64;
const STATE_L0_FILES_TO_STOP: c_int = 96;

/// The resources that all stores of a process share.
pub(super) struct Limits {
    cache: Cache,
}

impl Default for Limits {
    fn default() -> Self {
        Self::new(CACHE_BYTES)
    }
}

impl Limits {
    /// Limits the memory for blocks of files, for all stores together.
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self { cache: Cache::new_lru_cache(cache_bytes) }
    }

    /// The settings of a store and of each of its tables.
    pub(super) fn options(&self, purpose: Purpose) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        set_durability(&mut options);
        set_bounds(&mut options);
        options.set_compression_type(DBCompressionType::None);
        // A store runs one flush at a time besides its compactions. Their threads are shared, see `threads`.
        options.set_max_background_jobs(1 + c_int::from(compactions_max(purpose)));
        options.set_log_level(LogLevel::Warn);
        options.set_block_based_table_factory(&self.blocks(purpose));
        match purpose {
            Purpose::Log => options.set_max_open_files(-1),
            Purpose::State => {
                options.set_max_open_files(-1);
                options.add_compact_on_deletion_collector_factory(
                    ROWS_LOOKED_AT,
                    REMOVED_ROWS,
                    REMOVED_SHARE,
                );
                options.set_write_buffer_size(STATE_MEMTABLES_BYTES);
                options.set_db_write_buffer_size(STATE_MEMTABLES_BYTES);
                // Writes go on while a slow disk takes two memtables.
                options.set_max_write_buffer_number(3);
                options.set_level_zero_slowdown_writes_trigger(STATE_L0_FILES_TO_SLOW);
                options.set_level_zero_stop_writes_trigger(STATE_L0_FILES_TO_STOP);
                // Most look-ups of a commit are for keys that do not exist.
                options.set_memtable_whole_key_filtering(true);
                options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_SHARE);
                set_rate_limit(&mut options);
            }
            Purpose::Copy => {
                options.set_max_open_files(INDEX_FILES_MAX);
                options.set_disable_auto_compactions(true);
            }
            Purpose::Index => options.set_max_open_files(INDEX_FILES_MAX),
        }
        options
    }

    fn blocks(&self, purpose: Purpose) -> BlockBasedOptions {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&self.cache);
        blocks.set_block_size(BLOCK_BYTES);
        if purpose != Purpose::Log {
            blocks.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
        }
        // The index and the filter are read piece by piece. As a whole, those of one file are larger than their share
        // of the cache, and a look-up would read all of both.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        blocks.set_pin_top_level_index_and_filter(true);
        // The index and the filter are in the cache, so that the bound of the cache covers them, too.
        blocks.set_cache_index_and_filter_blocks(true);
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
        blocks
    }
}

/// Shrinks the files of a store on a small or nearly full file system. RocksDB allocates a whole write-ahead log in advance, and a
/// compaction needs room for about a dozen files. Returns whether the file system is such a one.
pub(super) fn fit(options: &mut Options, purpose: Purpose, space: Space) -> bool {
    let wal_bytes = (space.capacity_bytes / 64).min(space.available_bytes / 8).max(WAL_BYTES_MIN);
    if wal_bytes < WAL_BYTES_MAX {
        options.set_max_total_wal_size(wal_bytes);
        shrink_memtables(options, purpose, usize::try_from(wal_bytes).unwrap_or(MIB));
        options.set_target_file_size_base(wal_bytes / 2);
        options.set_max_bytes_for_level_base(4 * wal_bytes);
        let small_bytes = usize::try_from(wal_bytes / 8).unwrap_or(MIB);
        options.set_manifest_preallocation_size(small_bytes.min(MIB));
        options.set_max_manifest_file_size(small_bytes);
        options.set_max_log_file_size(small_bytes.min(INFO_LOG_BYTES_MAX));
        // Obsolete files are removed at once.
        options.set_avoid_unnecessary_blocking_io(false);
    }
    wal_bytes < WAL_BYTES_MAX
}

/// Only full memtables stop the writes while a flush lags. The write-ahead logs then have at most twice `bytes`.
fn shrink_memtables(options: &mut Options, purpose: Purpose, bytes: usize) {
    let bytes = bytes.max(MEMTABLES_BYTES_MIN);
    if purpose == Purpose::State || bytes < MEMTABLE_BYTES {
        options.set_write_buffer_size(bytes);
        options.set_db_write_buffer_size(bytes);
        // Each changed table takes a whole block. By default, eight blocks would fill the memtables.
        options.set_arena_block_size(bytes / 256);
    }
}

/// The most compactions that a store runs at a time. RocksDB runs more than one only while a table falls behind.
pub(super) fn compactions_max(purpose: Purpose) -> u8 {
    if purpose == Purpose::State { 2 } else { 1 }
}

/// Settings that decide what a crash leaves; see the parent module.
fn set_durability(options: &mut Options) {
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_atomic_flush(true);
    options.set_paranoid_checks(true);
    // Log files are never reused for later changes. Where the numbers of reused logs leave a gap, recovery after a
    // power loss would take the rest of earlier changes for the end of the log, and lose synced changes after it.
    options.set_recycle_log_file_num(0);
    // Logs are not written out early. A newer log could reach the disk before the end of an older one, and leave a hole.
    options.set_wal_bytes_per_sync(0);
}

fn set_bounds(options: &mut Options) {
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_db_write_buffer_size(MEMTABLES_BYTES);
    options.set_max_total_wal_size(WAL_BYTES_MAX);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_keep_log_file_num(INFO_LOGS_KEPT);
    options.set_max_manifest_file_size(MANIFEST_BYTES_MAX);
    // Dirty pages are written as they appear. Otherwise a sync finds megabytes of them, and reads wait behind it.
    options.set_bytes_per_sync(WRITEBACK_BYTES);
    // The last reader of an obsolete file leaves its removal to a background thread.
    options.set_avoid_unnecessary_blocking_io(true);
}

/// Spreads flushes and compactions over time. At full speed they take a core and the disk for seconds, and every lookup waits.
fn set_rate_limit(options: &mut Options) {
    options.set_auto_tuned_ratelimiter(STATE_BYTES_PER_S_MAX, RATE_INTERVAL_MICROS, RATE_FAIRNESS);
    options.set_compaction_readahead_size(STATE_PIECE_BYTES);
    options.set_writable_file_max_buffer_size(STATE_PIECE_BYTES as u64);
}

#[cfg(test)]
mod tests {
    use rocksdb::{DB, ErrorKind, WriteOptions};

    use super::*;
    use crate::kv::space::ballast_bytes;

    /// While a flush lags, writes stop before the write-ahead logs outgrow the ballast. A start has to write these logs to SST files.
    #[test]
    fn the_write_ahead_logs_fit_into_the_ballast() {
        for capacity_bytes in [48 << 20, 1 << 30, 1 << 40] {
            for (purpose, tables) in [(Purpose::Log, 1), (Purpose::State, 1), (Purpose::State, 44)] {
                let space = Space { capacity_bytes, available_bytes: capacity_bytes };
                let ballast = ballast_bytes(space);
                let mut options = Limits::default().options(purpose);
                fit(&mut options, purpose, space);
                options.set_ratelimiter(ballast.cast_signed() / 2, RATE_INTERVAL_MICROS, RATE_FAIRNESS);
                // Obsolete logs must not be counted.
                options.set_avoid_unnecessary_blocking_io(false);
                let bytes = log_bytes_after(&options, tables, ballast);
                assert!((1..ballast / 3 * 2).contains(&bytes), "{bytes}: {purpose:?}, {tables}, {space:?}");
            }
        }
    }

    /// Writes `bytes` to a new store, or less if a write would have to wait. Returns the length of its write-ahead logs then.
    fn log_bytes_after(options: &Options, tables: usize, bytes: u64) -> u64 {
        let temporary = tempfile::tempdir().unwrap();
        let names = Vec::from_iter((0..tables).map(|number| number.to_string()));
        let families = names.iter().map(|name| (name, options.clone()));
        let db = DB::open_cf_with_opts(options, temporary.path(), families).unwrap();
        let mut without_waiting = WriteOptions::default();
        without_waiting.set_no_slowdown(true);
        for (number, name) in (0..bytes / 4000).zip(names.iter().cycle()) {
            let table = db.cf_handle(name).unwrap();
            if let Err(error) = db.put_cf_opt(table, number.to_be_bytes(), [7; 4000], &without_waiting) {
                assert_eq!(error.kind(), ErrorKind::Incomplete);
                break;
            }
        }
        let files = std::fs::read_dir(temporary.path()).unwrap().map(|entry| entry.unwrap().path());
        let logs = files.filter(|path| path.extension() == Some("log".as_ref()));
        logs.flat_map(std::fs::metadata).map(|log| log.len()).sum()
    }
}
