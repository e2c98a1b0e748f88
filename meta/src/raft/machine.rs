//! The state machine as openraft drives it: it applies entries, makes snapshots and installs them.

use std::io;
use std::sync::Arc;

use env::{Batch, Kv, Kvs};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};

use super::handle::{User, io_error};
use super::outline::count_object_commands;
use super::progress::Progress;
use super::replica::{Live, Replica, number_of};
use super::root::RaftStore;
use super::runtime;
use super::snapshot::{BACKUP, Rows, SnapshotData, SnapshotStore, Source};
use super::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::raft::snapshot::spares::{Spare, Spares};

/// Entries applied as one batch.
pub(super) const APPLY_ENTRIES_MAX: usize = 64;
/// Bytes of entries applied as one batch, unless one entry alone is larger.
pub(super) const APPLY_BYTES_MAX: usize = 1024 * 1024;
/// This many puts and deletes of single objects take about two milliseconds.
pub(super) const QUICK_COMMANDS_MAX: usize = 24;

type SnapshotOf<S> = Snapshot<SnapshotData<S>>;

/// The state machine, as openraft sees it. Clones share one state.
#[derive(Clone)]
pub struct StateMachine<S: Kvs> {
    root: RaftStore<S::Kv>,
    replica: Replica<S::Kv>,
    snapshots: Arc<SnapshotStore<S>>,
    spares: Spares<S>,
    progress: Progress,
}

impl<S: Kvs> StateMachine<S> {
    /// Opens the current state store and the newest snapshot, and removes the remains of an interrupted transfer or backup.
    pub(crate) async fn open(stores: S, root: RaftStore<S::Kv>, user: &User) -> io::Result<Self> {
        let number = root.state_number().map_err(|error| io_error(error.into()))?;
        let mut highest = number;
        for name in stores.list().await.map_err(io_error)? {
            let other = number_of(&name).filter(|other| *other != number);
            if other.is_some() || name.starts_with(BACKUP) {
                highest = highest.max(other.unwrap_or(0));
                stores.remove(&name).await.map_err(io_error)?;
            }
        }
        let live = Live::open(&stores, user, number, root.knows()).await?;
        // The last process may have made a snapshot without flushing the state, and the log may be purged up to that snapshot.
        live.kv.flush().await.map_err(io_error)?;
        let snapshots = SnapshotStore::open(stores.clone(), user.clone()).await?;
        let spares = Spares::new(stores, user.clone(), highest);
        Ok(Self {
            root,
            replica: Replica::new(live),
            snapshots: Arc::new(snapshots),
            spares,
            progress: Progress::new(env::Monotonic::default),
        })
    }

    /// Counts each batch of entries as a step of `progress`.
    pub(crate) fn reporting_to(self, progress: Progress) -> Self {
        Self { progress, ..self }
    }

    /// The state, for questions.
    pub fn replica(&self) -> &Replica<S::Kv> {
        &self.replica
    }

    /// Fresh stores to receive snapshots into.
    pub(crate) fn spares(&self) -> &Spares<S> {
        &self.spares
    }

    async fn take_snapshot(&self) -> io::Result<()> {
        self.snapshots.take(&self.replica).await
    }

    fn current(&self) -> Option<SnapshotOf<S>> {
        self.snapshots.current().map(|(meta, snapshot)| Snapshot { meta, snapshot })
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
            let _busy = self.progress.begin();
            let kv = self.replica.live().kv.clone();
            kv.readable().await;
            let outcomes = if is_quick(&batch) {
                self.replica.apply(batch)?
            } else {
                runtime::compute(|| self.replica.apply(batch))?
            };
            for (responder, outcome) in responders.into_iter().zip(outcomes) {
                if let Some(responder) = responder {
                    responder.send(outcome);
                }
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<S>> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        // A builder that fails answers with the previous snapshot, so there has to be one. The first snapshot is small.
        if self.current().is_none() {
            // No entry is applied before this call returns.
            let _busy = self.progress.begin();
            self.take_snapshot().await.map_err(|error| complain(&error)).ok()?;
        }
        Some(Builder { state: self.clone(), is_required: false })
    }

    async fn get_snapshot_builder(&mut self) -> Builder<S> {
        Builder { state: self.clone(), is_required: true }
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
        Ok(self.current())
    }
}

/// Whether the entries take so little time that other tasks may wait for them. Applying each batch beside the tasks would cost a
/// sixth more processor time.
fn is_quick(entries: &[Entry]) -> bool {
    let counts = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(proposal) => count_object_commands(&proposal.0),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    counts.sum::<Option<usize>>().is_some_and(|commands| commands <= QUICK_COMMANDS_MAX)
}

fn size_of_entry(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

fn complain(error: &io::Error) {
    tracing::error!(%error, "no snapshot could be made: the log keeps growing; look at the disk");
}

/// Makes a snapshot in a task of its own, while entries are applied.
pub struct Builder<S: Kvs> {
    state: StateMachine<S>,
    /// A failure ends the server.
    is_required: bool,
}

impl<S: Kvs> RaftSnapshotBuilder<TypeConfig> for Builder<S> {
    type SnapshotData = SnapshotData<S>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<S>> {
        match self.state.take_snapshot().await {
            Err(error) if !self.is_required => complain(&error),
            taken => taken?,
        }
        self.state.current().ok_or_else(|| io::Error::other("there is no snapshot"))
    }
}
