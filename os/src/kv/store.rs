//! One open store.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use env::kv::Change;
use env::{
    Batch, KeyRange, Kv, KvRead, Order, Purpose, Row, Snapshots, StorageError, StorageErrorKind, Table,
};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, FlushOptions,
    Options, Range, ReadOptions, ReadTier, Snapshot, WriteBatch,
};

use super::errors;
use super::names::{self, Directory, NameLock};
use super::options::{self, Limits};
use super::threads::PoolShare;
use super::wal::WalSyncer;
use super::worker::Worker;
use super::{reclaim, space, stall};
use crate::flush::{self, Broken, GroupFlush};
use crate::flush_times;

/// The column family that RocksDB always has. It is not used as a table.
const DEFAULT_TABLE: &str = "default";
/// Estimates take this key for the end of a table.
const LAST_KEY: &[u8] = &[u8::MAX; 32];
/// A table is rewritten to reclaim space if at least one of this many rows is a tombstone.
const ROWS_PER_TOMBSTONE: u64 = 32;
/// So is a table with more files in level 0. They pile up while automatic compactions are suspended.
const L0_FILES_MAX: usize = 12;

/// An open store.
#[derive(Clone)]
pub struct OsKv(Arc<OpenStore>);

struct OpenStore {
    name: String,
    purpose: Purpose,
    tables: Vec<Table>,
    /// Its thread keeps the database open, so this field has to be dropped before `_lock`.
    syncer: Option<WalSyncer>,
    db: Arc<DB>,
    directory: Directory,
    /// Batches share this lock, except for those that must know the last key of a table.
    order: RwLock<()>,
    flush: GroupFlush,
    broken: Arc<Broken>,
    _pool_share: PoolShare,
    _reclaimer: Option<Worker>,
    _ballast: Option<Worker>,
    /// Keeps the database open, like `syncer`.
    _compaction_guard: Option<Worker>,
    _lock: NameLock,
}

impl OsKv {
    /// Opens a store whose lock the caller holds.
    pub(super) fn open(
        directory: Directory,
        name: &str,
        lock: NameLock,
        tables: &[Table],
        limits: &Limits,
        purpose: Purpose,
    ) -> Result<Self, StorageError> {
        // A metadata server opens its log first.
        let ballast = (purpose == Purpose::Log).then(|| space::keep_ballast(directory.path())).transpose();
        let options = &mut limits.options(purpose);
        let is_state = purpose == Purpose::State;
        let space = space::of(&directory.path()).filter(|_| purpose != Purpose::Index);
        let is_small = space.is_some_and(|space| options::fit(options, purpose, space));
        let is_guarded = is_state || purpose == Purpose::Log;
        let suspends = is_guarded && space.is_some_and(|space| space::suspends_compactions(space, true));
        if suspends {
            options.set_disable_auto_compactions(true);
        }
        let path = directory.store(name);
        let what = || format!("cannot open the store {name}");
        let pool_share = PoolShare::new(purpose, is_small);
        let families = families(options, &path, tables, &what)?
            .into_iter()
            .map(|table| ColumnFamilyDescriptor::new(table, options.clone()));
        let db = DB::open_cf_descriptors(options, &path, families).map_err(|e| errors::of_open(e, what()))?;
        // RocksDB makes the names within the store durable, but not the name of the store itself.
        directory.sync()?;
        let (db, flush, broken) = (Arc::new(db), GroupFlush::default(), Arc::<Broken>::default());
        let sync = {
            let (db, flush, broken, name) =
                (Arc::clone(&db), flush.clone(), Arc::clone(&broken), name.to_owned());
            move || flush.flush_ahead(&broken, || sync_wal(&db, &name))
        };
        let guard = is_guarded
            .then(|| space::guard_compactions(directory.path(), Arc::clone(&db), tables.to_vec(), suspends));
        let syncer = is_state.then(|| WalSyncer::start(sync)).transpose();
        // The one thread serves the log and the snapshots of a metadata server, too. A small volume needs its space at once.
        let reclaimer = (is_state && !is_small).then(|| reclaim::start(directory.path())).transpose();
        Ok(Self(Arc::new(OpenStore {
            name: name.to_owned(),
            purpose,
            tables: tables.to_vec(),
            syncer: syncer.map_err(|e| errors::from_io(e, what()))?,
            db,
            directory,
            order: RwLock::new(()),
            flush,
            broken,
            _pool_share: pool_share,
            _reclaimer: reclaimer.map_err(|e| errors::from_io(e, what()))?,
            _ballast: ballast.map_err(|e| errors::from_io(e, what()))?,
            _compaction_guard: guard.transpose().map_err(|e| errors::from_io(e, what()))?,
            _lock: lock,
        })))
    }

    /// Reads all rows, so that RocksDB verifies the checksums of their blocks.
    pub(super) fn verify(&self, tables: &[Table]) -> Result<(), StorageError> {
        for table in tables {
            let mut at = self.0.db.raw_iterator_cf_opt(self.0.family(table)?, self.0.scan_options());
            at.seek_to_first();
            while at.valid() {
                at.next();
            }
            at.status().map_err(|e| errors::from(e, self.0.what("verify", table)))?;
        }
        Ok(())
    }
}

/// The existing tables and the requested ones, because RocksDB opens either all tables or none.
fn families(
    options: &Options,
    path: &Path,
    tables: &[Table],
    what: &dyn Fn() -> String,
) -> Result<BTreeSet<String>, StorageError> {
    let mut families = BTreeSet::from([DEFAULT_TABLE.to_owned()]);
    if path.join("CURRENT").exists() {
        families.extend(DB::list_cf(options, path).map_err(|e| errors::from(e, what()))?);
    } else if has_data(path).map_err(|e| errors::from_io(e, what()))? {
        // RocksDB would create an empty store over what may be the last copy of the data.
        let lost = format!("{}: there is data, and the file CURRENT is missing", what());
        return Err(StorageError::new(StorageErrorKind::Corrupt, lost));
    }
    families.extend(tables.iter().map(|table| (*table).to_owned()));
    Ok(families)
}

fn has_data(path: &Path) -> io::Result<bool> {
    let entries = match std::fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    for entry in entries {
        if names::is_data_file(&entry?.path()) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl OpenStore {
    fn what(&self, doing: &str, table: Table) -> String {
        format!("cannot {doing} table {table} of the store {}", self.name)
    }

    fn family(&self, table: Table) -> Result<&ColumnFamily, StorageError> {
        let none = || {
            let what = format!("the store {} was opened without the table {table}", self.name);
            StorageError::new(StorageErrorKind::Invalid, what)
        };
        self.db.cf_handle(table).ok_or_else(none)
    }

    /// A value as it is now, or as it was when `snapshot` was taken.
    fn get(
        &self,
        table: Table,
        key: &[u8],
        snapshot: Option<&Snapshot<'_>>,
    ) -> Result<Option<Bytes>, StorageError> {
        let family = self.family(table)?;
        let value = match snapshot {
            Some(snapshot) => snapshot.get_pinned_cf(family, key),
            None => self.db.get_pinned_cf(family, key),
        };
        let value = value.map_err(|e| errors::from(e, self.what("read", table)))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// The blocks of a copy are read once, and must not push the blocks of other stores out of the cache.
    fn scan_options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.fill_cache(self.purpose != Purpose::Copy);
        options
    }

    /// Rows as they are now, or as they were when `snapshot` was taken.
    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
        snapshot: Option<&Snapshot<'_>>,
    ) -> Result<Vec<Row>, StorageError> {
        let family = self.family(table)?;
        if is_empty(range) {
            return Ok(Vec::new());
        }
        let mut bounds = self.scan_options();
        bounds.set_iterate_lower_bound(range.start.as_slice());
        if let Some(end) = &range.end {
            bounds.set_iterate_upper_bound(end.as_slice());
        }
        let mut rows = Vec::new();
        let mut at = match snapshot {
            Some(snapshot) => snapshot.raw_iterator_cf_opt(family, bounds),
            None => self.db.raw_iterator_cf_opt(family, bounds),
        };
        match order {
            Order::Ascending => at.seek_to_first(),
            Order::Descending => at.seek_to_last(),
        }
        while rows.len() < limit
            && let Some((key, value)) = at.item()
        {
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            match order {
                // A further step would cross all tombstones behind the last row.
                _ if rows.len() == limit => break,
                Order::Ascending => at.next(),
                Order::Descending => at.prev(),
            }
        }
        at.status().map_err(|e| errors::from(e, self.what("scan", table)))?;
        Ok(rows)
    }

    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        let changes = batch.into_changes();
        let open_end =
            |change: &Change| matches!(change, Change::DeleteRange(_, range) if range.end.is_none());
        // The lock guards no data that a panic could have left incomplete.
        if changes.iter().any(open_end) {
            let _alone = self.order.write().unwrap_or_else(PoisonError::into_inner);
            self.write_in_order(&changes)
        } else {
            let _shared = self.order.read().unwrap_or_else(PoisonError::into_inner);
            self.write_in_order(&changes)
        }
    }

    fn write_in_order(&self, changes: &[Change]) -> Result<(), StorageError> {
        let bytes = stall::write(&self.db, &self.name, || self.batch_of(changes))?;
        if let Some(syncer) = &self.syncer {
            syncer.written(bytes);
        }
        Ok(())
    }

    fn batch_of(&self, changes: &[Change]) -> Result<WriteBatch, StorageError> {
        let mut batch = WriteBatch::default();
        for (index, change) in changes.iter().enumerate() {
            match change {
                Change::Put(table, key, value) => batch.put_cf(self.family(table)?, key, value),
                Change::Delete(table, key) => batch.delete_cf(self.family(table)?, key),
                Change::DeleteRange(table, range) if is_empty(range) => {
                    self.family(table)?;
                }
                Change::DeleteRange(table, range) => {
                    let end = match &range.end {
                        Some(end) => end.clone(),
                        None => self.end_of(table, &changes[..index])?,
                    };
                    if range.start < end {
                        batch.delete_range_cf(self.family(table)?, &range.start, &end);
                    }
                }
            }
        }
        Ok(batch)
    }

    /// A key beyond all keys of a table, including those that `earlier` changes put. It is needed because RocksDB's
    /// ranges have an end. The key is valid while there is no other writer.
    fn end_of(&self, table: Table, earlier: &[Change]) -> Result<Vec<u8>, StorageError> {
        let last = self.scan(table, &KeyRange::all(), Order::Descending, 1, None)?.pop();
        let put = earlier.iter().filter_map(|change| match change {
            Change::Put(to, key, _) if *to == table => Some(key),
            _ => None,
        });
        let last = put.chain(last.as_ref().map(|(key, _)| key)).max();
        // The smallest key above the last one. For an empty table this is the empty key, and no key is below it.
        Ok(last.map_or_else(Vec::new, |key| [key.as_ref(), &[0]].concat()))
    }

    /// The bytes of a range in the SST files, by their indexes.
    fn file_bytes(&self, table: Table, range: &KeyRange) -> Result<u64, StorageError> {
        let keys = Range::new(&range.start, range.end.as_deref().unwrap_or(LAST_KEY));
        Ok(self.db.get_approximate_sizes_cf(self.family(table)?, &[keys]).iter().sum())
    }

    /// Adds up the rows of a range, until they exceed `bytes_max`.
    fn row_bytes(
        &self,
        table: Table,
        range: &KeyRange,
        tier: ReadTier,
        bytes_max: u64,
    ) -> Result<u64, StorageError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_read_tier(tier);
        options.set_iterate_upper_bound(range.end.as_deref().unwrap_or(LAST_KEY));
        let mut at = self.db.raw_iterator_cf_opt(self.family(table)?, options);
        at.seek(&range.start);
        let mut bytes = 0;
        while bytes <= bytes_max
            && let Some((key, value)) = at.item()
        {
            bytes += (key.len() + value.len()) as u64;
            at.next();
        }
        at.status().map(|()| bytes).map_err(|e| errors::from(e, self.what("measure", table)))
    }

    fn reclaim(&self, ranges: &[(Table, KeyRange)]) -> Result<(), StorageError> {
        let failed = |e| errors::from(e, format!("cannot compact the store {}", self.name));
        let families = self.tables.iter().map(|table| self.family(table)).collect::<Result<Vec<_>, _>>()?;
        self.db.flush_cfs_opt(&families, &FlushOptions::default()).map_err(failed)?;
        let files = self.db.live_files().map_err(failed)?;
        let all = KeyRange::all();
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        for (table, range) in ranges.iter().filter(|(_, range)| !is_empty(range)) {
            let of_table = || files.iter().filter(|file| file.column_family_name == *table);
            let rows: u64 = of_table().map(|file| file.num_entries).sum();
            let tombstones: u64 = of_table().map(|file| file.num_deletions).sum();
            let has_at_most =
                |range, max| self.row_bytes(table, range, ReadTier::All, max).map(|bytes| bytes <= max);
            let is_due = tombstones * ROWS_PER_TOMBSTONE >= rows
                || of_table().filter(|file| file.level == 0).count() > L0_FILES_MAX;
            // One tombstone may remove a whole range.
            if rows == 0 || !is_due && !has_at_most(range, 0)? {
                continue;
            }
            // A snapshot holds the old files, and the rows may be written once for each of two levels.
            let room = space::of(&self.directory.path()).map_or(u64::MAX, |space| space.available_bytes / 3);
            // A compaction also rewrites rows outside its range, if they share files with it.
            if self.file_bytes(table, &all)? <= room || has_at_most(&all, room)? {
                self.db.compact_range_cf_opt(
                    self.family(table)?,
                    Some(&range.start),
                    range.end.as_ref(),
                    &options,
                );
            }
        }
        Ok(())
    }

    fn checkpoint(&self, name: &str) -> Result<(), StorageError> {
        names::check(name)?;
        let what = || format!("cannot make the checkpoint {name} of the store {}", self.name);
        let exists = || StorageError::new(StorageErrorKind::AlreadyExists, what());
        let lock = self.directory.lock(name)?.ok_or_else(exists)?;
        let (store, tmp) = (self.directory.store(name), self.directory.tmp(name));
        if store.exists() {
            return Err(exists());
        }
        let made = names::remove_all(&tmp)
            .map_err(|e| errors::from_io(e, what()))
            .and_then(|()| self.copy_to(&tmp).map_err(|e| errors::from(e, what())))
            .and_then(|()| sync_copy(&tmp).map_err(|e| errors::from_io(e, what())))
            .and_then(|()| std::fs::rename(&tmp, &store).map_err(|e| errors::from_io(e, what())));
        if let Err(error) = made {
            // The next sweep removes whatever is left here.
            let _ = names::remove_all(&tmp);
            lock.unlink();
            return Err(error);
        }
        self.directory.sync()
    }

    fn copy_to(&self, path: &Path) -> Result<(), rocksdb::Error> {
        Checkpoint::new(&*self.db)?.create_checkpoint(path)
    }
}

fn sync_wal(db: &DB, name: &str) -> Result<(), StorageError> {
    db.flush_wal(true).map_err(|e| errors::from(e, format!("cannot flush the store {name}")))
}

/// RocksDB syncs the files that it links, and promises nothing about the files that it copies.
fn sync_copy(path: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(path)? {
        let file = entry?.path();
        if file.extension().is_none_or(|extension| extension != "sst") {
            names::sync(&file)?;
        }
    }
    names::sync(path)
}

/// Whether no key can be in the range. RocksDB treats such ranges as errors.
fn is_empty(range: &KeyRange) -> bool {
    range.end.as_ref().is_some_and(|end| *end <= range.start)
}

impl KvRead for OsKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.0.get(table, key, None)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        self.0.scan(table, range, order, limit, None)
    }
}

/// The rows of a store at one moment.
pub struct OsKvSnapshot<'a> {
    store: &'a OpenStore,
    snapshot: Snapshot<'a>,
}

impl KvRead for OsKvSnapshot<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.store.get(table, key, Some(&self.snapshot))
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        self.store.scan(table, range, order, limit, Some(&self.snapshot))
    }
}

impl Snapshots for OsKv {
    type Snapshot<'a> = OsKvSnapshot<'a>;

    fn snapshot(&self) -> OsKvSnapshot<'_> {
        OsKvSnapshot { store: &self.0, snapshot: self.0.db.snapshot() }
    }
}

impl Kv for OsKv {
    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        self.0.write(batch)
    }

    async fn flush(&self) -> Result<(), StorageError> {
        let shared = Arc::clone(&self.0);
        let flush = move || sync_wal(&shared.db, &shared.name);
        flush_times::STORES.time(self.0.flush.flush(&self.0.broken, flush)).await
    }

    /// When this future is dropped, the checkpoint may or may not be created.
    async fn checkpoint(&self, name: &str) -> Result<(), StorageError> {
        let (shared, name) = (Arc::clone(&self.0), name.to_owned());
        flush::run(move || shared.checkpoint(&name)).await
    }

    fn bytes_of(&self, table: Table, range: &KeyRange) -> Result<u64, StorageError> {
        if is_empty(range) {
            return Ok(0);
        }
        Ok(self.0.row_bytes(table, range, ReadTier::Memtable, u64::MAX)? + self.0.file_bytes(table, range)?)
    }

    /// When this future is dropped, the work goes on.
    async fn reclaim(&self, ranges: Vec<(Table, KeyRange)>) -> Result<(), StorageError> {
        let shared = Arc::clone(&self.0);
        flush::run(move || shared.reclaim(&ranges)).await
    }
}

impl std::fmt::Debug for OsKv {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OsKv({})", self.0.name)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use env::Kvs;
    use rocksdb::WriteOptions;

    use super::*;
    use crate::kv::OsKvs;

    const TABLE: Table = "rows";

    /// A store whose earlier logs were reused opens after a crash with all synced changes, and reuses no logs from
    /// then on.
    #[tokio::test]
    async fn logs_are_not_used_again() {
        let temporary = tempfile::tempdir().unwrap();
        let (before, crashed) = (temporary.path().join("before"), temporary.path().join("stores/store"));
        let mut options = Limits::default().options(Purpose::State);
        options.set_recycle_log_file_num(2);
        let families =
            [DEFAULT_TABLE, TABLE].map(|table| ColumnFamilyDescriptor::new(table, options.clone()));
        let db = DB::open_cf_descriptors(&options, &before, families).unwrap();
        let table = db.cf_handle(TABLE).unwrap();
        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        let key = |number: u32| number.to_be_bytes();
        for number in 0..50 {
            db.put_cf_opt(table, key(number), [7; 5000], &synced).unwrap();
            if number % 10 == 3 {
                db.flush_cf(table).unwrap();
            }
        }
        fs::create_dir_all(&crashed).unwrap();
        for entry in fs::read_dir(&before).unwrap().map(Result::unwrap).filter(|e| e.file_name() != "LOCK") {
            fs::copy(entry.path(), crashed.join(entry.file_name())).unwrap();
        }
        drop(db);

        let stores = OsKvs::new(Some(temporary.path().join("stores")));
        let store = stores.open("store", &[TABLE]).await.unwrap();
        let rows = store.scan(TABLE, &KeyRange::all(), Order::Ascending, 100).unwrap();
        assert!(rows.iter().map(|(key, _)| key.to_vec()).eq((0..50).map(|number| key(number).to_vec())));
        let files = fs::read_dir(&crashed).unwrap().map(|entry| entry.unwrap().path());
        let newest = files.filter(|path| path.to_string_lossy().contains("/OPTIONS-")).max().unwrap();
        let settings = fs::read_to_string(newest).unwrap();
        assert!(settings.contains("recycle_log_file_num=0"), "{settings}");
    }

    /// A range is measured in memory and in files. Its files shrink after its rows are removed, one by one or all at once.
    #[tokio::test]
    async fn removed_rows_return_their_space() {
        for purpose in [Purpose::Log, Purpose::State] {
            let temporary = tempfile::tempdir().unwrap();
            let store = OsKvs::new(Some(temporary.path().to_owned()))
                .open_for(purpose, "store", &[TABLE])
                .await
                .unwrap();
            let key = |number: u32| number.to_be_bytes().to_vec();
            let mut batch = Batch::new();
            (0..1000).for_each(|number| batch.put(TABLE, key(number), vec![7; 3996]));
            store.write(batch).unwrap();
            let mut range = KeyRange { start: Vec::new(), end: Some(key(250)) };
            assert_eq!(store.bytes_of(TABLE, &range).unwrap(), 1_000_000);
            store.reclaim(Vec::new()).await.unwrap();
            assert!(store.bytes_of(TABLE, &range).unwrap().abs_diff(1_000_000) < 50_000);

            let mut batch = Batch::new();
            if purpose == Purpose::Log {
                batch.delete_range(TABLE, range.clone());
            } else {
                (0..250).for_each(|number| batch.delete(TABLE, key(number)));
                range = KeyRange::all();
            }
            store.write(batch).unwrap();
            store.reclaim(vec![(TABLE, range)]).await.unwrap();
            let bytes: usize = store.0.db.live_files().unwrap().iter().map(|file| file.size).sum();
            assert!(bytes.abs_diff(3_000_000) < 50_000, "{purpose:?}: {bytes}");
        }
    }

    /// The stores of a process share more than one thread for each kind of work.
    #[tokio::test]
    async fn stores_share_several_threads() {
        let temporary = tempfile::tempdir().unwrap();
        let stores = OsKvs::new(Some(temporary.path().to_owned()));
        let mut open = Vec::new();
        for name in ["a", "b", "c", "d"] {
            open.push(stores.open(name, &[TABLE]).await.unwrap());
        }
        let threads = |pool: &str| {
            let names = fs::read_dir("/proc/self/task").unwrap();
            let names = names.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
            names.filter(|name| name.trim_end().ends_with(pool)).count()
        };
        assert!(
            threads(":high") >= 4 && threads(":low") >= 4,
            "{} and {}",
            threads(":high"),
            threads(":low")
        );
    }
}
