//! Snapshots: checkpoints `snapshot-<index>-<sequence>` of the state store, and snapshots that a leader sends.
//!
//! Opening a store changes its files. So the files that are sent are those of a copy `outgoing-<name of the snapshot>`, which is
//! never opened, and is removed with its snapshot.

pub mod catch_up;
pub(super) mod receive;
pub(super) mod send;
pub(super) mod spares;
pub(crate) mod transfer;

use std::fmt;
use std::io;
use std::sync::{Arc, Weak};

use env::{KeyRange, Kv, Kvs, Lock, Order, Purpose, Row, StorageErrorKind, Table};
use tokio::sync::Mutex;

use super::handle::{Handle, User, io_error, remove_unused};
use super::replica::{Replica, TABLES, read_meta};
use super::types::SnapshotMeta;
use crate::raft::snapshot::spares::Spare;

/// The names of the checkpoints that backups read begin with this.
pub(super) const BACKUP: &str = "backup-";
const OUTGOING: &str = "outgoing-";

/// A snapshot, as openraft passes it around: a handle without data.
pub struct SnapshotData<S: Kvs> {
    pub(crate) source: Source<S>,
}

/// Where the rows of a snapshot are.
pub(crate) enum Source<S: Kvs> {
    /// The rows are in a checkpoint. In tests, it may be a checkpoint of another server.
    Checkpoint(Arc<Checkpoint<S>>),
    /// The rows are in a state store of this server that is not in use yet. The store is complete and flushed.
    Received(Spare<S>),
}

impl<S: Kvs> fmt::Debug for SnapshotData<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::Checkpoint(checkpoint) => f.write_str(&checkpoint.name),
            Source::Received(spare) => write!(f, "state-{}", spare.number()),
        }
    }
}

impl<S: Kvs> SnapshotData<S> {
    /// Opens the rows of the snapshot.
    pub(crate) async fn open(&self) -> io::Result<Arc<Handle<S::Kv>>> {
        match &self.source {
            Source::Checkpoint(checkpoint) => checkpoint.open().await,
            Source::Received(spare) => Ok(Arc::new(spare.kv().clone())),
        }
    }

    /// The name of a store with the files of the snapshot. These files stay the same, also after a restart.
    pub(crate) async fn outgoing(&self) -> io::Result<String> {
        let name = format!("{OUTGOING}{self:?}");
        match self.open().await?.checkpoint(&name).await {
            Err(error) if error.kind() != StorageErrorKind::AlreadyExists => Err(io_error(error)),
            _ => Ok(name),
        }
    }
}

/// A checkpoint on disk. It is opened for reading, and all readers at a time share one open store.
pub(crate) struct Checkpoint<S: Kvs> {
    stores: S,
    user: User,
    name: String,
    opened: Mutex<Weak<Handle<S::Kv>>>,
}

impl<S: Kvs> Checkpoint<S> {
    fn new(stores: S, user: User, name: String) -> Arc<Self> {
        Arc::new(Self { stores, user, name, opened: Mutex::default() })
    }

    pub(crate) async fn open(&self) -> io::Result<Arc<Handle<S::Kv>>> {
        let mut opened = self.opened.lock().await;
        if let Some(kv) = opened.upgrade() {
            return Ok(kv);
        }
        let kv = self.stores.open_for(Purpose::Copy, &self.name, &TABLES).await.map_err(io_error)?;
        let kv = Arc::new(self.user.holding(kv));
        *opened = Arc::downgrade(&kv);
        Ok(kv)
    }
}

/// The newest snapshot of this server. Older ones are removed.
pub(crate) struct SnapshotStore<S: Kvs> {
    stores: S,
    user: User,
    /// The sequence number of the last snapshot. Held while a snapshot is made.
    sequence: Mutex<u64>,
    current: Lock<Option<(SnapshotMeta, Arc<Checkpoint<S>>)>>,
    /// The current snapshot, and those that senders still have. A sender that opened a removed one would send an empty store.
    in_use: Lock<Vec<Weak<Checkpoint<S>>>>,
}

/// Order of the snapshots of a server: by index, then by sequence.
type SnapshotId = (u64, u64);

pub(super) fn place_of(name: &str) -> Option<SnapshotId> {
    let (index, sequence) = name.strip_prefix("snapshot-")?.split_once('-')?;
    Some((index.parse().ok()?, sequence.parse().ok()?))
}

impl<S: Kvs> SnapshotStore<S> {
    /// Finds the newest snapshot that can be read, and removes all others.
    pub(crate) async fn open(stores: S, user: User) -> io::Result<Self> {
        let mut places: Vec<(SnapshotId, String)> = Vec::new();
        for name in stores.list().await.map_err(io_error)? {
            places.extend(place_of(&name).map(|place| (place, name)));
        }
        places.sort();
        let sequence = places.iter().map(|((_, sequence), _)| *sequence).max().unwrap_or(0);
        let (current, in_use) = Default::default();
        let snapshots = Self { stores, user, sequence: Mutex::new(sequence), current, in_use };
        while let Some((_, name)) = places.pop() {
            let checkpoint = Checkpoint::new(snapshots.stores.clone(), snapshots.user.clone(), name);
            match checkpoint.open().await.and_then(|kv| read_meta(&**kv)) {
                Ok(meta) => {
                    snapshots.make_current(meta, checkpoint);
                    break;
                }
                // A new snapshot can be made at any time, since the state itself is in another store.
                Err(error) => {
                    tracing::warn!(snapshot = checkpoint.name, %error, "snapshot dropped: it cannot be read");
                }
            }
        }
        snapshots.sweep().await?;
        Ok(snapshots)
    }

    /// The newest snapshot.
    pub(crate) fn current(&self) -> Option<(SnapshotMeta, SnapshotData<S>)> {
        let (meta, checkpoint) = self.current.lock().clone()?;
        Some((meta, SnapshotData { source: Source::Checkpoint(checkpoint) }))
    }

    /// Makes a snapshot of the state, which becomes the current snapshot. Entries may be applied meanwhile.
    pub(crate) async fn take(&self, replica: &Replica<S::Kv>) -> io::Result<()> {
        let mut sequence = self.sequence.lock().await;
        *sequence += 1;
        let (kv, index) = {
            let live = replica.live();
            (live.kv.clone(), live.applied_index())
        };
        let name = format!("snapshot-{index:020}-{:010}", *sequence);
        kv.checkpoint(&name).await.map_err(io_error)?;
        // The state has to be durable up to the snapshot, since the log may be purged up to there.
        kv.flush().await.map_err(io_error)?;
        let checkpoint = Checkpoint::new(self.stores.clone(), self.user.clone(), name);
        // Only the checkpoint knows which entries it has.
        let meta = read_meta(&**checkpoint.open().await?)?;
        self.make_current(meta, checkpoint);
        self.sweep().await
    }

    fn make_current(&self, meta: SnapshotMeta, checkpoint: Arc<Checkpoint<S>>) {
        self.in_use.lock().push(Arc::downgrade(&checkpoint));
        *self.current.lock() = Some((meta, checkpoint));
    }

    /// Removes all snapshots but the current one. A snapshot that a sender still has stays until the next time.
    async fn sweep(&self) -> io::Result<()> {
        let mut kept = Vec::new();
        self.in_use.lock().retain(|used| used.upgrade().map(|used| kept.push(used.name.clone())).is_some());
        for name in self.stores.list().await.map_err(io_error)? {
            let snapshot = name.strip_prefix(OUTGOING).unwrap_or(&name);
            if place_of(snapshot).is_some() && !kept.iter().any(|kept| kept == snapshot) {
                remove_unused(&self.stores, &name).await?;
            }
        }
        Ok(())
    }
}

/// Reads the rows of a snapshot a page at a time, in the order of [`TABLES`] and keys.
#[derive(Debug)]
pub(crate) struct Rows<K> {
    kv: Arc<Handle<K>>,
    table: usize,
    range: KeyRange,
}

/// Rows that one read takes from a snapshot.
const PAGE_ROWS: usize = 256;

impl<K: Kv> Rows<K> {
    pub(crate) fn new(kv: Arc<Handle<K>>) -> Self {
        Self { kv, table: 0, range: KeyRange::all() }
    }

    /// Continues behind a row.
    pub(crate) fn behind(self, table: Table, key: &[u8]) -> Self {
        let table = TABLES.iter().position(|known| *known == table).unwrap_or(TABLES.len());
        Self { table, range: KeyRange::all().after(key), ..self }
    }

    /// The next rows of one table; `None` after the last row of the last table.
    pub(crate) fn next(&mut self) -> io::Result<Option<(Table, Vec<Row>)>> {
        while let Some(table) = TABLES.get(self.table) {
            let rows = self.kv.scan(table, &self.range, Order::Ascending, PAGE_ROWS).map_err(io_error)?;
            match rows.last() {
                Some((last, _)) => {
                    self.range = KeyRange::all().after(last);
                    return Ok(Some((table, rows)));
                }
                None => {
                    self.table += 1;
                    self.range = KeyRange::all();
                }
            }
        }
        Ok(None)
    }
}
