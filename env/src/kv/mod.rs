//! Key-value stores.
//!
//! Metadata servers keep their log and their state in such stores, and nodes keep the index of each disk. [`Kvs`] opens the stores
//! of a host. A [`Kv`] is one store: it has ordered tables, writes a [`Batch`] atomically, and is durable only after a flush.

mod memory;

use std::future::Future;

use bytes::Bytes;

use crate::storage::{StorageError, StorageErrorKind};

pub use memory::MemoryKv;

/// The name of a table (a column family).
pub type Table = &'static str;

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// The key-value stores of a host, each under a name of its own.
pub trait Kvs: Clone + Send + Sync + 'static {
    /// One store.
    type Kv: Snapshots;

    /// Opens a store with these tables. A missing store or table is created. No other owner can open the store
    /// until the last clone is dropped. `name` consists of `a-z 0-9 -`.
    ///
    /// # Errors
    ///
    /// `Locked` when any process has the store open, this process included; `Corrupt`, `Full`, `Io`.
    fn open(
        &self,
        name: &str,
        tables: &[Table],
    ) -> impl Future<Output = Result<Self::Kv, StorageError>> + Send;

    /// Opens a store like [`open`](Self::open), for a certain way of reading and writing.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    fn open_for(
        &self,
        _use: Purpose,
        name: &str,
        tables: &[Table],
    ) -> impl Future<Output = Result<Self::Kv, StorageError>> + Send {
        self.open(name, tables)
    }

    /// The names of all stores, checkpoints included, in byte order.
    ///
    /// # Errors
    ///
    /// `Io`.
    fn list(&self) -> impl Future<Output = Result<Vec<String>, StorageError>> + Send;

    /// Removes a store that no process has open. A store that does not exist counts as removed.
    ///
    /// # Errors
    ///
    /// `Locked`, `Io`.
    fn remove(&self, name: &str) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// The files of a checkpoint that was never opened, or the complete files that were [written](Self::write_file) under this
    /// name, in byte order. The result is empty when there is no such store.
    ///
    /// # Errors
    ///
    /// `Io`.
    fn files(&self, name: &str) -> impl Future<Output = Result<Vec<StoreFile>, StorageError>> + Send;

    /// Reads up to `bytes_max` bytes of a checkpoint's file. The result is shorter only at the end of the file.
    ///
    /// # Errors
    ///
    /// `NotFound`, `Corrupt`, `Io`.
    fn read_file(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Bytes, StorageError>> + Send;

    /// Writes a piece of a file that another host has read. The files collect under `name`, which [`list`](Self::list) and
    /// [`remove`](Self::remove) treat like a store. A piece at offset 0 begins its file anew. After its last piece the file is
    /// complete and durable.
    ///
    /// # Errors
    ///
    /// `Invalid` when the piece does not follow the previous one, or no file can have that name; `Locked`, `Full`, `Io`.
    fn write_file(
        &self,
        name: &str,
        piece: FilePiece,
    ) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Verifies the checksums of all rows in the files that were written under `received`, and turns the files into the durable
    /// store `name`. The files must come from a trusted host: forged files can make lookups and scans disagree.
    ///
    /// # Errors
    ///
    /// `Corrupt`, `AlreadyExists`, `Locked`, `Io`.
    fn import(
        &self,
        received: &str,
        name: &str,
        tables: &[Table],
    ) -> impl Future<Output = Result<(), StorageError>> + Send;
}

/// A file of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFile {
    /// The name within the store.
    pub name: String,
    /// The length.
    pub bytes: u64,
}

/// A piece of a store's file.
#[derive(Clone, Debug)]
pub struct FilePiece {
    /// The name of the file within the store.
    pub file: String,
    /// The place of the piece in the file.
    pub offset: u64,
    /// The bytes of the piece.
    pub content: Bytes,
    /// Whether the file ends with this piece.
    pub is_last: bool,
}

/// Checks that a name from another host can only name a file within a store.
///
/// # Errors
///
/// `Invalid`.
pub fn check_file_name(file: &str) -> Result<(), StorageError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=100).contains(&file.len()) && !file.starts_with('.') && file.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(StorageError::new(
        StorageErrorKind::Invalid,
        format!("{file:.100?} cannot be the name of a store's file"),
    ))
}

/// How a store is read and written. The purpose changes only speed and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Rows are added at the end and removed at the beginning. Reads ask only for keys that exist.
    Log,
    /// Rows of all sizes, read in any order, too many for memory.
    State,
    /// A checkpoint of such rows, which is read once from its beginning to its end.
    Copy,
    /// Many small rows; a process may have dozens of such stores.
    Index,
}

/// Reads of a store.
///
/// # Contract
///
/// Every read sees each batch as a whole or not at all. It sees all batches that were written before the read
/// began. A read may wait briefly for a disk.
pub trait KvRead {
    /// The value of a key.
    ///
    /// # Errors
    ///
    /// `Corrupt`, `Io`.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// Returns up to `limit` rows of a range, in the byte order of the keys or in the reverse order. All rows
    /// are from the same point in time.
    ///
    /// # Errors
    ///
    /// `Corrupt`, `Io`.
    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError>;
}

/// One store. All clones refer to the same store.
///
/// # Contract
///
/// - A batch is written whole or not at all, and batches take effect in the order of the calls.
/// - After a crash, the store has a prefix of the batches. The prefix has at least all batches that the last
///   successful [`flush`](Kv::flush) covers.
pub trait Kv: KvRead + Clone + Send + Sync + 'static {
    /// Writes a batch. The batch is visible at once, and durable after the next [`flush`](Kv::flush). The call
    /// may wait briefly for a disk.
    ///
    /// # Errors
    ///
    /// `Full`, `Io`. Then no change of the batch is visible.
    fn write(&self, batch: Batch) -> Result<(), StorageError>;

    /// Makes all batches durable that were written before this call began. Concurrent calls may share one flush
    /// of the device.
    ///
    /// # Errors
    ///
    /// `Full`, `Io`. Then no batch since the last success may be relied on.
    fn flush(&self) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Makes a durable copy of the store as it is now, at little cost. The copy is a separate store under
    /// `name`. It appears as a whole or not at all.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`, `Full`, `Io`.
    fn checkpoint(&self, name: &str) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Waits while reads are known to hang. A real store cannot know that, and blocks the thread that reads. A simulated
    /// store has no thread to block, and holds the task here instead.
    fn readable(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Estimates the space that a range takes. Removed rows may count until their space is [reclaimed](Kv::reclaim). The default
    /// reads all rows, and suits only stores in memory.
    ///
    /// # Errors
    ///
    /// `Corrupt`, `Io`.
    fn bytes_of(&self, table: Table, range: &KeyRange) -> Result<u64, StorageError> {
        let rows = self.scan(table, range, Order::Ascending, usize::MAX)?;
        Ok(rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum())
    }

    /// Returns the space of removed rows to the file system, unless a checkpoint holds it. This may rewrite the other rows of the
    /// ranges. So a range is left out if few of its rows were removed, or if the others do not fit the free space.
    ///
    /// # Errors
    ///
    /// `Corrupt`, `Full`, `Io`.
    fn reclaim(
        &self,
        _ranges: Vec<(Table, KeyRange)>,
    ) -> impl Future<Output = Result<(), StorageError>> + Send {
        async { Ok(()) }
    }
}

/// A store whose rows of one point in time can be read during later writes.
pub trait Snapshots: Kv {
    /// The rows of one point in time.
    type Snapshot<'a>: KvRead
    where
        Self: 'a;

    /// Returns the rows as they are now. A snapshot costs little. Rows that are changed or removed afterwards
    /// take space until the snapshot is dropped.
    fn snapshot(&self) -> Self::Snapshot<'_>;
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// From the smallest key.
    Ascending,
    /// From the largest key.
    Descending,
}

/// A range of keys, `start` inclusive, `end` exclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key.
    pub start: Vec<u8>,
    /// The first key after the range; none when the range ends with the table.
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// All keys.
    pub fn all() -> Self {
        Self::default()
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        Self { start: prefix.to_vec(), end: successor_of_prefix(prefix) }
    }

    /// The part of this range after `key`.
    #[must_use]
    pub fn after(self, key: &[u8]) -> Self {
        // The smallest key that is greater than `key` is `key` with a zero byte appended.
        let mut start = key.to_vec();
        start.push(0);
        Self { start: start.max(self.start), end: self.end }
    }

    /// The part of this range from `key` on.
    #[must_use]
    pub fn from(self, key: &[u8]) -> Self {
        Self { start: key.to_vec().max(self.start), end: self.end }
    }

    /// Returns true if the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.start.as_slice() && self.end.as_deref().is_none_or(|end| key < end)
    }
}

/// The smallest key that is greater than all keys with this `prefix`; none when there is no such key.
pub fn successor_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    // A byte 0xff cannot be incremented. So the last other byte is incremented, and the bytes behind it are cut off.
    let kept = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix[..=kept].to_vec();
    end[kept] += 1;
    Some(end)
}

/// Changes that take effect together, in order.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    changes: Vec<Change>,
}

/// One change of a batch.
#[derive(Clone, Debug)]
pub enum Change {
    /// Sets a key's value.
    Put(Table, Bytes, Bytes),
    /// Removes a key.
    Delete(Table, Bytes),
    /// Removes all keys of a range.
    DeleteRange(Table, KeyRange),
}

impl Batch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key's value.
    pub fn put(&mut self, table: Table, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.changes.push(Change::Put(table, key.into(), value.into()));
    }

    /// Removes a key. Removing an absent key has no effect.
    pub fn delete(&mut self, table: Table, key: impl Into<Bytes>) {
        self.changes.push(Change::Delete(table, key.into()));
    }

    /// Removes all keys of a range.
    pub fn delete_range(&mut self, table: Table, range: KeyRange) {
        self.changes.push(Change::DeleteRange(table, range));
    }

    /// True when the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The changes, in order.
    pub fn into_changes(self) -> Vec<Change> {
        self.changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        /// A prefix range contains exactly the keys that begin with the prefix.
        #[test]
        fn prefix_range_is_exact(prefix: Vec<u8>, key: Vec<u8>, tail: Vec<u8>) {
            let range = KeyRange::prefix(&prefix);
            assert_eq!(range.contains(&key), key.starts_with(&prefix));
            assert!(range.contains(&[prefix.clone(), tail].concat()));
        }
    }
}
