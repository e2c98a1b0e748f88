//! This server's copy of the state: the store `state-<n>`, and the memory that is loaded from it.
//!
//! ```text
//! tables of meta::state   the state itself
//! table raft              "applied"     -> wire::LogId of the last entry applied
//!                         "membership"  -> wire::StoredMembership
//! ```
//!
//! The changes by the entries, the index of the last entry and the membership go into one batch. So a store always has the state
//! after one certain entry. Batches are not flushed, since the log restores what a crash loses. The log is purged only up to a
//! snapshot, and the state is flushed before a snapshot counts.

use std::io;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use env::{
    Batch, Kv, KvRead, Kvs, Lock, LockGuard, Purpose, Snapshots, StorageError, StorageErrorKind, Table,
};
use proto::{Level, wire};
use state::MetaState;
use state::db::tables;

use super::encoding;
use super::handle::{Handle, User, corrupt, io_error};
use super::trial::Trial;
use super::types::{Applied, Entry, LogId, SnapshotMeta, StoredMembership};

/// The last entry that the state has applied, and the membership at that entry.
pub(crate) const RAFT: Table = "raft";
const APPLIED: &[u8] = b"applied";
const MEMBERSHIP: &[u8] = b"membership";

/// All tables of a state store and of a snapshot.
pub(crate) const TABLES: [Table; tables::ALL.len() + 1] = {
    let mut all = [RAFT; tables::ALL.len() + 1];
    let mut place = 0;
    while place < tables::ALL.len() {
        all[place] = tables::ALL[place];
        place += 1;
    }
    all
};

/// This server's copy of the state. Clones are the same copy.
#[derive(Clone, Debug)]
pub struct Replica<K> {
    live: Arc<RwLock<Live<K>>>,
    /// Locked while the store may be a batch ahead of the memory. `live` is not locked for that time, since every request needs it.
    writing: Arc<Lock<()>>,
    tried: Arc<Lock<Option<Tried<K>>>>,
}

/// The entries that the leader is appending, with the result of their trial.
type Tried<K> = (Vec<Entry>, Trial<K>);

/// A store, and the memory that is loaded from it.
#[derive(Clone, Debug)]
pub(crate) struct Live<K> {
    pub(crate) kv: Handle<K>,
    /// The number `n` in the name `state-<n>`.
    pub(crate) number: u64,
    /// The number of commands that were applied since the store was loaded.
    pub(crate) commands: u64,
    /// The newest level that this software knows.
    pub(super) knows: Level,
    pub(super) state: MetaState,
    pub(super) meta: SnapshotMeta,
}

/// The name of the state store with this number.
pub(crate) fn store_name(number: u64) -> String {
    format!("state-{number}")
}

/// The number in the name of a state store.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.parse().ok()
}

impl<K: Kv> Live<K> {
    /// Opens the state store with this number.
    pub(crate) async fn open<S: Kvs<Kv = K>>(
        stores: &S,
        user: &User,
        number: u64,
        knows: Level,
    ) -> io::Result<Self> {
        let kv = stores.open_for(Purpose::State, &store_name(number), &TABLES).await.map_err(io_error)?;
        Self::load(user.holding(kv), number, knows)
    }

    /// Loads the memory from the store.
    pub(crate) fn load(kv: Handle<K>, number: u64, knows: Level) -> io::Result<Self> {
        let state = MetaState::load(&*kv).map_err(io_error)?;
        if state.level() > knows {
            let sentence = format!(
                "the state has reached level {}, this version knows level {knows}: upgrade this server",
                state.level()
            );
            return Err(io_error(StorageError::new(StorageErrorKind::Invalid, sentence)));
        }
        let meta = read_meta(&*kv)?;
        Ok(Self { kv, number, commands: 0, knows, state, meta })
    }

    /// The level that the state has reached.
    pub(crate) fn level(&self) -> Level {
        self.state.level()
    }

    pub(crate) fn state(&self) -> &MetaState {
        &self.state
    }

    pub(crate) fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Index of the last entry applied; 0 before the first.
    pub(crate) fn applied_index(&self) -> u64 {
        self.meta.last_log_id.map_or(0, |applied| applied.index)
    }
}

impl<K: Snapshots> Replica<K> {
    pub(crate) fn new(live: Live<K>) -> Self {
        Self { live: Arc::new(RwLock::new(live)), writing: Arc::default(), tried: Arc::default() }
    }

    /// Asks the machine and the store, both in the state after the same entry. The question rarely waits for a write of the
    /// store, and at most for one. Later entries do not wait for the answer.
    pub fn read<T>(&self, question: impl FnOnce(&MetaState, &K::Snapshot<'_>) -> T) -> T {
        let parts = || {
            let live = self.live();
            (live.state.clone(), live.kv.clone(), live.meta.last_log_id)
        };
        let (state, kv, applied) = parts();
        let rows = kv.snapshot();
        if read_applied(&rows).is_ok_and(|stored| stored == applied.as_ref().map(encoding::log_id)) {
            return question(&state, &rows);
        }
        let settled = self.settle();
        let (state, kv, _) = parts();
        let rows = kv.snapshot();
        drop(settled);
        question(&state, &rows)
    }

    /// Asks the machine alone. Otherwise like [`read`](Self::read).
    pub fn read_memory<T>(&self, question: impl FnOnce(&MetaState) -> T) -> T {
        let state = self.live().state.clone();
        question(&state)
    }

    /// Waits for a batch that is being written, and holds back further batches. Until the guard is dropped, the memory and the
    /// store have the same entries.
    pub(crate) fn settle(&self) -> LockGuard<'_, ()> {
        self.writing.lock()
    }

    pub(crate) fn live(&self) -> RwLockReadGuard<'_, Live<K>> {
        self.live.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn live_mut(&self) -> RwLockWriteGuard<'_, Live<K>> {
        self.live.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies entries that follow the last one applied, as one batch. They are applied to a clone, so questions go on meanwhile.
    /// Only one task may apply entries or replace the store.
    pub(crate) fn apply(&self, entries: Vec<Entry>) -> io::Result<Vec<Applied>> {
        let tried = self.tried.lock().take().filter(|(tried, _)| *tried == entries);
        let Trial { live: mut next, outcomes, batch, .. } = match tried {
            Some((_, trial)) => trial,
            None => {
                let live = self.live().clone();
                Trial::of_committed(&live, &entries).map_err(io::Error::other)?
            }
        };
        let _settled = self.settle();
        next.kv.write(batch).map_err(io_error)?;
        // The old memory is freed after the locks.
        std::mem::swap(&mut *self.live_mut(), &mut next);
        Ok(outcomes)
    }

    /// Keeps the result of a trial, so that [`apply`](Self::apply) need not compute it again. `None` drops it.
    pub(crate) fn keep_trial(&self, tried: Option<Tried<K>>) {
        *self.tried.lock() = tried;
    }

    /// Replaces the store by another one. Returns the number of the old store.
    pub(crate) fn replace(&self, live: Live<K>) -> u64 {
        std::mem::replace(&mut *self.live_mut(), live).number
    }
}

/// The voters of all configurations, in ascending order.
pub(crate) fn voters_of(membership: &StoredMembership) -> Vec<u64> {
    std::collections::BTreeSet::from_iter(membership.voter_ids()).into_iter().collect()
}

fn read_applied(kv: &impl KvRead) -> io::Result<Option<wire::LogId>> {
    let applied = kv.get(RAFT, APPLIED).map_err(io_error)?;
    applied.map(|bytes| encoding::message("the entry applied", bytes)).transpose().map_err(corrupt)
}

/// The last entry and the membership of a state store or snapshot.
pub(crate) fn read_meta(kv: &impl KvRead) -> io::Result<SnapshotMeta> {
    let applied = read_applied(kv)?;
    let membership = kv.get(RAFT, MEMBERSHIP).map_err(io_error)?;
    let membership: wire::StoredMembership = membership
        .map(|bytes| encoding::message("the membership", bytes))
        .transpose()
        .map_err(corrupt)?
        .unwrap_or_default();
    encoding::parse_snapshot_meta(applied.as_ref(), Some(membership)).map_err(corrupt)
}

/// Most entries do not change the membership, so its row is written only when it changes.
pub(super) fn put_meta(batch: &mut Batch, applied: Option<&LogId>, membership: Option<&StoredMembership>) {
    if let Some(applied) = applied {
        batch.put(RAFT, Bytes::from_static(APPLIED), encoding::bytes(&encoding::log_id(applied)));
    }
    if let Some(membership) = membership {
        let membership = encoding::stored_membership(membership);
        batch.put(RAFT, Bytes::from_static(MEMBERSHIP), encoding::bytes(&membership));
    }
}
