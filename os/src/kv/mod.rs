//! Key-value stores on RocksDB. Each store is a directory below one directory of the process.
//!
//! - The store `name` is the directory `name`. Its tables are column families.
//! - `name.lock`, locked with `flock`, gives the right to change `name`. The lock is held while the store is open,
//!   while a checkpoint creates the store, and while the store is removed. RocksDB's own lock is a second protection.
//! - `name.tmp` is an incomplete checkpoint, or a store that is being removed. After a crash, the next operation that
//!   gets the lock removes the rest.
//!
//! Batches go to the write-ahead log without a sync. So they survive a crash of the process at once, and a crash of
//! the machine after a flush. Three settings make sure that a crash keeps a *prefix* of the batches:
//!
//! - Recovery stops at the first gap of the log (point in time).
//! - All tables reach the files of the tree together (atomic flush).
//! - Closed logs are synced before anything newer reaches the tree. RocksDB does so when there are several column
//!   families, and every store here has at least two.

mod errors;
mod files;
mod names;
mod options;
mod reclaim;
mod space;
mod stall;
mod store;
mod threads;
mod wal;
mod worker;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use env::{FilePiece, Kvs, Purpose, StorageError, StorageErrorKind, StoreFile, Table};

use self::names::Directory;
use self::options::Limits;
pub use self::store::OsKv;
use crate::flush;

/// The stores below one directory.
#[derive(Clone)]
pub struct OsKvs {
    directory: Option<Directory>,
    limits: Arc<Limits>,
}

impl OsKvs {
    /// The stores below `directory`, which is created with the first store. Without a directory there are no stores,
    /// and opening one returns `NotFound`.
    pub fn new(directory: Option<PathBuf>) -> Self {
        Self { directory: directory.map(Directory::new), limits: Arc::default() }
    }

    /// Sets the memory in bytes in which all stores together keep blocks of their files.
    #[must_use]
    pub fn caching(self, bytes: usize) -> Self {
        Self { limits: Arc::new(Limits::new(bytes)), ..self }
    }

    fn directory(&self) -> Result<Directory, StorageError> {
        let none = || StorageError::new(StorageErrorKind::NotFound, "no directory for stores is configured");
        self.directory.clone().ok_or_else(none)
    }
}

impl std::fmt::Debug for OsKvs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OsKvs").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Kvs for OsKvs {
    type Kv = OsKv;

    async fn open(&self, name: &str, tables: &[Table]) -> Result<OsKv, StorageError> {
        self.open_for(Purpose::Index, name, tables).await
    }

    async fn open_for(&self, purpose: Purpose, name: &str, tables: &[Table]) -> Result<OsKv, StorageError> {
        let directory = self.directory()?;
        let (name, tables, limits) = (name.to_owned(), tables.to_vec(), Arc::clone(&self.limits));
        flush::run(move || {
            names::check(&name)?;
            directory.make()?;
            let lock = directory.lock(&name)?.ok_or_else(|| names::locked(&name))?;
            directory.sweep();
            OsKv::open(directory, &name, lock, &tables, &limits, purpose)
        })
        .await
    }

    async fn list(&self) -> Result<Vec<String>, StorageError> {
        let Some(directory) = self.directory.clone() else { return Ok(Vec::new()) };
        flush::run(move || {
            directory.sweep();
            directory.list()
        })
        .await
    }

    async fn remove(&self, name: &str) -> Result<(), StorageError> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let name = name.to_owned();
        flush::run(move || {
            names::check(&name)?;
            directory.remove(&name)
        })
        .await
    }

    async fn files(&self, name: &str) -> Result<Vec<StoreFile>, StorageError> {
        let (directory, name) = (self.directory()?, name.to_owned());
        flush::run(move || files::list(&directory, &name)).await
    }

    async fn read_file(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Bytes, StorageError> {
        let (directory, name, file) = (self.directory()?, name.to_owned(), file.to_owned());
        flush::run(move || files::read(&directory, &name, &file, offset, bytes_max)).await
    }

    async fn write_file(&self, name: &str, piece: FilePiece) -> Result<(), StorageError> {
        let (directory, name) = (self.directory()?, name.to_owned());
        flush::run(move || files::write(&directory, &name, &piece)).await
    }

    async fn import(&self, received: &str, name: &str, tables: &[Table]) -> Result<(), StorageError> {
        let directory = self.directory()?;
        let (received, name, tables) = (received.to_owned(), name.to_owned(), tables.to_vec());
        flush::run(move || files::import(&directory, &received, &name, &tables)).await
    }
}
