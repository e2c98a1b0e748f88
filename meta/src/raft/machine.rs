//! The state machine as openraft drives it: it applies entries, makes snapshots and installs them.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, MutexGuard};

use env::{Batch, Kv, Kvs, Lock, Purpose};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::Mutex;

use super::backup;
use super::handle::{Handle, User, io_error};
use super::replica::{Live, Replica, TABLES, number_of, store_name};
use super::root::Root;
use super::snapshot::{Rows, Shelf, SnapshotData, Source, remove_unused};
use super::types::{Entry, LogId, RaftPeer, SnapshotMeta, StoredMembership, TypeConfig};

/// Entries applied as one batch.
const APPLY_ENTRIES_MAX: usize = 64;
/// Bytes of entries applied as one batch, unless one entry alone is larger.
const APPLY_BYTES_MAX: usize = 1024 * 1024;

type SnapshotOf<S> =
    Snapshot<openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>, u64, RaftPeer, SnapshotData<S>>;

/// The state machine, as openraft sees it. Clones share one state.
#[derive(Clone)]
pub struct StateMachine<S: Kvs> {
    root: Root<S::Kv>,
    replica: Replica<S::Kv>,
    shelf: Arc<Mutex<Shelf<S>>>,
    spares: Spares<S>,
}

impl<S: Kvs> StateMachine<S> {
    /// Opens the current state store and the newest snapshot, and removes the remains of an interrupted transfer or backup.
    pub(crate) async fn open(stores: S, root: Root<S::Kv>, user: &User) -> io::Result<Self> {
        let number = root.state_number().map_err(|error| io_error(error.into()))?;
        let mut highest = number;
        for name in stores.list().await.map_err(io_error)? {
            let other = number_of(&name).filter(|other| *other != number);
            if other.is_some() || name.starts_with(backup::PREFIX) {
                highest = highest.max(other.unwrap_or(0));
                stores.remove(&name).await.map_err(io_error)?;
            }
        }
        let live = Live::open(&stores, user, number, root.knows()).await?;
        let shelf = Shelf::open(stores.clone(), user.clone()).await?;
        let spares = Spares::new(stores, user.clone(), highest);
        Ok(Self { root, replica: Replica::new(live), shelf: Arc::new(Mutex::new(shelf)), spares })
    }

    /// The state, for questions.
    pub fn replica(&self) -> &Replica<S::Kv> {
        &self.replica
    }

    /// Fresh stores to receive snapshots into.
    pub(crate) fn spares(&self) -> &Spares<S> {
        &self.spares
    }

    /// Takes a snapshot of the present state. No entry is applied meanwhile, since openraft calls this between two applies.
    async fn take_snapshot(&self) -> io::Result<()> {
        let (kv, meta) = {
            let live = self.replica.live();
            (live.kv.clone(), live.meta().clone())
        };
        self.shelf.lock().await.take(&kv, meta).await
    }

    async fn current(&self) -> Option<SnapshotOf<S>> {
        let (meta, snapshot) = self.shelf.lock().await.current()?;
        Some(Snapshot { meta, snapshot })
    }

    /// Puts the rows of a snapshot into a state store of this server.
    async fn adopt(&self, snapshot: SnapshotData<S>) -> io::Result<Spare<S>> {
        let checkpoint = match snapshot.source {
            Source::Received(spare) => return Ok(spare),
            Source::Checkpoint(checkpoint) => checkpoint,
        };
        let mut rows = Rows::new(checkpoint.open().await?);
        let spare = self.spares.open().await?;
        while let Some((table, page)) = rows.next()? {
            let mut batch = Batch::new();
            page.into_iter().for_each(|(key, value)| batch.put(table, key, value));
            spare.kv().write(batch).map_err(io_error)?;
        }
        spare.kv().flush().await.map_err(io_error)?;
        Ok(spare)
    }
}

impl<S: Kvs> RaftStateMachine<TypeConfig> for StateMachine<S> {
    type SnapshotData = SnapshotData<S>;
    type SnapshotBuilder = Builder<S>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let live = self.replica.live();
        Ok((live.meta().last_log_id, live.meta().last_membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut more = true;
        while more {
            let mut batch = Vec::new();
            let mut responders = Vec::new();
            let mut bytes = 0;
            while batch.len() < APPLY_ENTRIES_MAX && bytes < APPLY_BYTES_MAX {
                let Some(next) = entries.next().await else {
                    more = false;
                    break;
                };
                let (entry, responder) = next?;
                bytes += size_of_entry(&entry);
                batch.push(entry);
                responders.push(responder);
            }
            if batch.is_empty() {
                return Ok(());
            }
            let outcomes = self.replica.apply(batch)?;
            for (responder, outcome) in responders.into_iter().zip(outcomes) {
                if let Some(responder) = responder {
                    responder.send(outcome);
                }
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<S>> {
        match self.take_snapshot().await {
            Err(error) if !force => {
                tracing::error!(%error, "no snapshot could be made: the log keeps growing; look at the disk");
                None
            }
            result => Some(Builder { machine: self.clone(), result }),
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder<S> {
        let result = self.take_snapshot().await;
        Builder { machine: self.clone(), result }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData<S>) -> io::Result<()> {
        let spare = self.adopt(snapshot).await?;
        let live = Live::load(spare.kv().clone(), spare.number(), self.root.knows())?;
        if live.meta() != meta {
            let (found, announced) = (live.meta(), meta);
            return Err(io::Error::other(format!("the snapshot is of {found}, announced was {announced}")));
        }
        // After this write, a restart finds the new state.
        self.root.set_state_number(spare.number(), live.level()).await.map_err(io_error)?;
        spare.keep();
        self.spares.give_up(self.replica.replace(live));
        self.spares.sweep().await?;
        self.take_snapshot().await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<S>>> {
        Ok(self.current().await)
    }
}

fn size_of_entry(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// Returns the snapshot that was made together with this builder.
pub struct Builder<S: Kvs> {
    machine: StateMachine<S>,
    result: io::Result<()>,
}

impl<S: Kvs> RaftSnapshotBuilder<TypeConfig> for Builder<S> {
    type SnapshotData = SnapshotData<S>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<S>> {
        std::mem::replace(&mut self.result, Ok(()))?;
        self.machine.current().await.ok_or_else(|| io::Error::other("there is no snapshot"))
    }
}

/// Opens state stores that are not in use yet, each with a number that was never used.
#[derive(Clone)]
pub(crate) struct Spares<S> {
    stores: S,
    user: User,
    state: Arc<Lock<SpareNumbers>>,
}

#[derive(Debug)]
struct SpareNumbers {
    highest: u64,
    /// Abandoned stores, which are removed as soon as no reader has them open.
    abandoned: BTreeSet<u64>,
}

/// A state store that is not in use yet. Unless it is kept, the next call of [`Spares::open`] removes it.
pub(crate) struct Spare<S: Kvs> {
    number: u64,
    kv: Handle<S::Kv>,
    kept: bool,
    state: Arc<Lock<SpareNumbers>>,
}

impl<S: Kvs> Spares<S> {
    fn new(stores: S, user: User, highest: u64) -> Self {
        let state = SpareNumbers { highest, abandoned: BTreeSet::new() };
        Self { stores, user, state: Arc::new(Lock::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, SpareNumbers> {
        self.state.lock()
    }

    /// Notes that the store with this number is no longer needed.
    fn give_up(&self, number: u64) {
        self.state().abandoned.insert(number);
    }

    /// Removes abandoned stores. Stores that are still read stay until the next time.
    async fn sweep(&self) -> io::Result<()> {
        let abandoned = std::mem::take(&mut self.state().abandoned);
        for number in abandoned {
            if !remove_unused(&self.stores, &store_name(number)).await? {
                self.give_up(number);
            }
        }
        Ok(())
    }

    /// Opens a fresh store, and removes abandoned ones.
    pub(crate) async fn open(&self) -> io::Result<Spare<S>> {
        self.sweep().await?;
        let number = {
            let mut state = self.state();
            state.highest += 1;
            state.highest
        };
        let kv =
            self.stores.open_for(Purpose::State, &store_name(number), &TABLES).await.map_err(io_error)?;
        Ok(Spare { number, kv: self.user.holding(kv), kept: false, state: self.state.clone() })
    }
}

impl<S: Kvs> Spare<S> {
    pub(crate) fn kv(&self) -> &Handle<S::Kv> {
        &self.kv
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Keeps the store, since it is the current state store from now on.
    fn keep(mut self) {
        self.kept = true;
    }
}

impl<S: Kvs> Drop for Spare<S> {
    fn drop(&mut self) {
        if !self.kept {
            self.state.lock().abandoned.insert(self.number);
        }
    }
}
