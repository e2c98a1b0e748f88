//! Applies entries to a copy of the state, and writes nothing.
//!
//! Every server does this with committed entries before it writes their rows. The leader does it earlier, before it appends the
//! entries to its log. So a command that panics or breaks an invariant never reaches the other servers.

use std::cell::Cell;

use bytes::Bytes;
use env::{Batch, KeyRange, Kv, KvRead, Order, Row, StorageError, Table};
use openraft::EntryPayload;
use proto::prost::Message;
use proto::{Level, wire};
use state::{Cost, Invariant, Pending, Subject, catch_panic};

use super::level;
use super::replica::{Live, put_meta, voters_of};
use super::types::{Applied, Entry, StoredMembership};

/// The result of entries.
#[derive(Debug)]
pub(crate) struct Trial<K> {
    /// The memory after the entries.
    pub(super) live: Live<K>,
    pub(super) outcomes: Vec<Applied>,
    /// Changes the store likewise.
    pub(super) batch: Batch,
    /// One for each command that was tried.
    pub(super) efforts: Vec<Effort>,
}

/// This many written bytes are as much work as one row.
const BYTES_PER_WORK: u64 = 1024;

/// The effort of one command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effort {
    pub(super) cost: Cost,
    /// The rows that it has read from the store or written, and a further unit for each KiB that it has written. Unlike the budget
    /// of a command, this changes no result, so it may count anything at any level.
    pub(super) work: u64,
}

/// A command has panicked, would break an invariant, or could not read the store.
#[derive(Debug, thiserror::Error)]
#[error(
    "entry {index} of the log ({subject}) cannot be applied: {error}; docs/reference/invariants.md says what to do"
)]
pub(crate) struct TrialError {
    pub(super) index: u64,
    /// The number of commands in front of this one, in all entries of the trial.
    pub(super) place: usize,
    pub(super) subject: Box<Subject>,
    /// Whether a read of the store has failed, which says nothing about the command.
    pub(super) is_of_store: bool,
    pub(super) error: StorageError,
}

impl<K: Kv> Trial<K> {
    /// Tries entries that follow those of `live`. It ends after the command with which their work reaches `work_max`, so it is then
    /// the trial of entries that end with that command.
    pub(crate) fn of_proposed(live: &Live<K>, entries: &[Entry], work_max: u64) -> Result<Self, TrialError> {
        Self::run(live, entries, &[], work_max)
    }

    /// Like [`of_proposed`](Self::of_proposed), for entries that a leader of 0.3.0 may have committed without a trial. Where
    /// that version stops at a bucket with object lock and no versioning, the bucket is repaired first.
    pub(crate) fn of_committed(live: &Live<K>, entries: &[Entry]) -> Result<Self, TrialError> {
        let mut repairs = Vec::new();
        loop {
            match Self::run(live, entries, &repairs, u64::MAX) {
                Err(failed)
                    if Invariant::LockedBucket.has_caused(&failed.error)
                        && !repairs.contains(&failed.place) =>
                {
                    repairs.push(failed.place)
                }
                result => return result,
            }
        }
    }

    fn run(
        before: &Live<K>,
        entries: &[Entry],
        repairs: &[usize],
        work_max: u64,
    ) -> Result<Self, TrialError> {
        let store = WatchedStore { kv: &*before.kv, has_failed: Cell::new(false), rows_read: Cell::new(0) };
        let (live, pending) = (before.clone(), Pending::new());
        let mut run = Run { live, store, pending, efforts: Vec::new(), work_left: work_max, repairs };
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            if run.work_left == 0 {
                break;
            }
            let first = run.efforts.len();
            outcomes.push(catch_panic(|| run.apply(entry)).map_err(|error| TrialError {
                index: entry.log_id.index,
                place: run.efforts.len(),
                subject: Box::new(subject(before, entry, run.efforts.len() - first)),
                is_of_store: run.store.has_failed.get(),
                error,
            })?);
        }
        let mut batch = run.pending.into_batch();
        let meta = run.live.meta();
        let has_new_members = meta.last_membership.log_id() != before.meta().last_membership.log_id();
        put_meta(&mut batch, meta.last_log_id.as_ref(), has_new_members.then_some(&meta.last_membership));
        Ok(Self { live: run.live, outcomes, batch, efforts: run.efforts })
    }
}

/// A trial that is under way.
struct Run<'a, K> {
    live: Live<K>,
    store: WatchedStore<'a>,
    pending: Pending,
    /// One for each command that is applied.
    efforts: Vec<Effort>,
    work_left: u64,
    /// The places of the commands in front of which buckets are repaired.
    repairs: &'a [usize],
}

impl<K: Kv> Run<'_, K> {
    fn apply(&mut self, Entry { log_id, payload }: &Entry) -> Result<Applied, StorageError> {
        let Self { live, store, pending, efforts, work_left, repairs } = self;
        let changes_voters = matches!(payload, EntryPayload::Membership(_)) || !live.state.is_protected();
        let mut applied = Applied::default();
        match payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposal) => {
                let first = level::parse_command(log_id.index, proposal.0.clone(), live.knows)?;
                for (position, command) in first.into_commands().enumerate() {
                    if repairs.contains(&efforts.len()) && live.level() < Level::SOUND_RESTORES {
                        live.state.repair_before(store, log_id.index, pending)?;
                    }
                    let (outcome, cost) =
                        live.state.apply_with_cost(store, log_id.index, position, command, pending)?;
                    let work = store.rows_read.take() + cost.rows + cost.bytes / BYTES_PER_WORK;
                    applied.0.push(outcome);
                    efforts.push(Effort { cost, work });
                    *work_left = work_left.saturating_sub(work);
                    if *work_left == 0 {
                        break;
                    }
                }
            }
            EntryPayload::Membership(changed) => {
                live.meta.last_membership = StoredMembership::new(Some(*log_id), changed.clone());
            }
        }
        live.commands += applied.0.len() as u64;
        if changes_voters {
            live.state.follow_voters(store, log_id.index, voters_of(&live.meta.last_membership), pending)?;
        }
        live.meta.last_log_id = Some(*log_id);
        Ok(applied)
    }
}

/// Names the command at a position of its entry.
fn subject<K: Kv>(live: &Live<K>, entry: &Entry, position: usize) -> Subject {
    let first = match &entry.payload {
        EntryPayload::Normal(proposal) => wire::Command::decode(proposal.0.clone()).ok(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    match first.and_then(|first| first.into_commands().nth(position)?.action) {
        Some(action) => Subject::of(live.state(), &action),
        None => Subject { command: "no known command".to_owned(), ..Subject::default() },
    }
}

/// A store that counts its reads, and notes whether one has failed.
struct WatchedStore<'a> {
    kv: &'a dyn KvRead,
    has_failed: Cell<bool>,
    rows_read: Cell<u64>,
}

impl KvRead for WatchedStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.rows_read.update(|rows| rows + 1);
        self.kv.get(table, key).inspect_err(|_| self.has_failed.set(true))
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.kv.scan(table, range, order, limit).inspect_err(|_| self.has_failed.set(true))?;
        self.rows_read.update(|read| read + 1 + rows.len() as u64);
        Ok(rows)
    }
}
