//! The log: entries, vote and commit mark in the store `raft`.
//!
//! Promises: an entry can be read as soon as `append` returns, and its callback comes when the entry is durable. A vote is
//! durable when `save_vote` returns. All writes reach the disk in the order of the calls. Any error ends openraft, and with it
//! the server, since a log that lost a write must not acknowledge it.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use env::{Batch, KeyRange, Kv, KvRead, Lock, LockGuard, Order, Spawn};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use proto::Level;
use proto::prost::Message;

use super::encoding;
use super::flusher::Flusher;
use super::handle::{Handle, corrupt, io_error};
use super::level;
use super::progress::{Progress, Store};
use super::recent::RecentEntries;
use super::root::{LOG, META, RaftStore};
use super::types::{Entry, LogId, TypeConfig, Vote};
use crate::raft::peers::flush_times::FlushTimes;

pub(super) const VOTE: &[u8] = b"vote";
pub(super) const COMMITTED: &[u8] = b"committed";
pub(super) const PURGED: &[u8] = b"purged";

/// Entries that one read takes from the store.
const PAGE_ENTRIES: usize = 64;
/// Bytes of entries in one message to a follower, unless a single entry is larger.
const SEND_BYTES_MAX: usize = 1024 * 1024;
const _: () = assert!(SEND_BYTES_MAX * 2 <= proto::limits::HEADER_BYTES_MAX);

/// The log. Clones are the same log.
#[derive(Clone, Debug)]
#[cfg_attr(not(any(test, feature = "testing")), allow(unreachable_pub, reason = "only `testing` exports it"))]
pub struct LogStore<K> {
    kv: Handle<K>,
    root: RaftStore<K>,
    flusher: Flusher,
    progress: Progress,
    ends: Arc<Lock<Ends>>,
    recent: Arc<Lock<RecentEntries>>,
}

/// The ends of the log: the last entry that was purged, and the last entry.
#[derive(Clone, Debug, Default)]
struct Ends {
    purged: Option<LogId>,
    last: Option<LogId>,
    /// The index of the last entry that was committed since the start.
    committed: u64,
}

impl<K: Kv> LogStore<K> {
    /// Finds the ends of the log, and starts the task that flushes it.
    pub(crate) fn open(spawn: &impl Spawn, root: &RaftStore<K>, times: FlushTimes) -> io::Result<Self> {
        let kv = root.kv().clone();
        let purged = read_log_id(&*kv, PURGED)?;
        let last = kv.scan(LOG, &KeyRange::all(), Order::Descending, 1).map_err(io_error)?.pop();
        let last = last.map(|(_, value)| parse(value)).transpose()?.map(|entry| entry.log_id);
        let ends = Ends { last: last.or(purged), purged, committed: 0 };
        let progress = times.progress().clone();
        let flusher = Flusher::start(spawn, kv.clone(), times);
        Ok(Self {
            kv,
            root: root.clone(),
            flusher,
            progress,
            ends: Arc::new(Lock::new(ends)),
            recent: Arc::default(),
        })
    }

    /// Returns when all earlier writes are durable.
    pub(crate) async fn flushed(&self) -> io::Result<()> {
        let room = self.flusher.room(0).await?;
        self.flusher.wait(room).await
    }

    /// The last entry that was purged, and the last entry of the log; 0 for none.
    pub(super) fn purged_and_last(&self) -> (u64, u64) {
        let ends = self.ends();
        (ends.purged.map_or(0, |id| id.index), ends.last.map_or(0, |id| id.index))
    }

    pub(super) fn committed_index(&self) -> u64 {
        self.ends().committed
    }

    /// Estimates the bytes of the entries behind `after`, up to `last`.
    pub(super) fn bytes_between(&self, after: u64, last: u64) -> io::Result<u64> {
        self.kv.bytes_of(LOG, &up_to(last).after(&key(after))).map_err(io_error)
    }

    /// Returns the space of the purged entries to the file system. The files of `META` are merged, too, since nothing else merges
    /// them while space is short.
    pub(super) async fn reclaim(&self, purged: u64) -> io::Result<()> {
        self.kv.reclaim(vec![(LOG, up_to(purged)), (META, KeyRange::all())]).await.map_err(io_error)
    }

    fn ends(&self) -> LockGuard<'_, Ends> {
        self.ends.lock()
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        let _busy = self.progress.begin_on(Store::Log);
        self.kv.write(batch).map_err(io_error)
    }

    /// Up to [`PAGE_ENTRIES`] entries from `start` on, with their sizes.
    fn page(&self, start: u64, end: u64) -> io::Result<Vec<(Entry, usize)>> {
        if let Some(page) = self.recent.lock().page(start, end, PAGE_ENTRIES) {
            return Ok(page);
        }
        let _busy = self.progress.begin_on(Store::Log);
        let range = KeyRange { start: key(start).to_vec(), end: Some(key(end).to_vec()) };
        let rows = self.kv.scan(LOG, &range, Order::Ascending, PAGE_ENTRIES).map_err(io_error)?;
        let mut entries = Vec::with_capacity(rows.len());
        for (index, (row, value)) in (start..).zip(rows) {
            let size = value.len();
            let entry = parse(value)?;
            // The first entry may be missing, if it was purged. Later entries must not have a hole.
            let expected = entries.last().map_or(entry.log_id.index, |(before, _): &(Entry, usize)| {
                before.log_id.index.saturating_add(1)
            });
            if row[..] != key(entry.log_id.index) || entry.log_id.index != expected {
                return Err(corrupt(proto::InvalidInput::new(format!(
                    "the log has {} where entry {index} belongs",
                    entry.log_id
                ))));
            }
            entries.push((entry, size));
        }
        Ok(entries)
    }

    fn range(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut next = start;
        while next < end {
            let page = self.page(next, end)?;
            let Some((last, _)) = page.last() else { break };
            next = last.log_id.index.saturating_add(1);
            entries.extend(page.into_iter().map(|(entry, _)| entry));
        }
        Ok(entries)
    }

    /// The bounds of `range` as `start..end`, within the log.
    fn clip(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let ends = self.ends();
        let first = ends.purged.as_ref().map_or(0, |purged| purged.index.saturating_add(1));
        let beyond = ends.last.as_ref().map_or(0, |last| last.index.saturating_add(1));
        (start.max(first), end.min(beyond))
    }
}

fn key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

fn up_to(last: u64) -> KeyRange {
    KeyRange { start: Vec::new(), end: last.checked_add(1).map(|next| key(next).to_vec()) }
}

fn parse(value: bytes::Bytes) -> io::Result<Entry> {
    encoding::message("an entry of the log", value).and_then(encoding::parse_entry).map_err(corrupt)
}

pub(super) fn read_log_id<K: KvRead>(kv: &K, name: &'static [u8]) -> io::Result<Option<LogId>> {
    let Some(stored) = kv.get(META, name).map_err(io_error)? else { return Ok(None) };
    let wire = encoding::message("a log id", stored).map_err(corrupt)?;
    Ok(Some(encoding::parse_log_id(&wire)))
}

impl<K: Kv> RaftLogReader<TypeConfig> for LogStore<K> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = self.clip(&range);
        self.range(start, end)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let Some(stored) = self.kv.get(META, VOTE).map_err(io_error)? else { return Ok(None) };
        let wire = encoding::message("the vote", stored).map_err(corrupt)?;
        Ok(Some(encoding::parse_vote(&wire)))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let (start, end) = self.clip(&(start..end));
        let (mut entries, mut bytes, mut next) = (Vec::new(), 0, start);
        // Each message waits for a flush of the follower, so one that catches up needs more than a page in it.
        while next < end {
            let page = self.page(next, end)?;
            let Some((last, _)) = page.last() else { break };
            let is_adjacent = page.first().is_some_and(|(first, _)| first.log_id.index == next);
            if !is_adjacent && !entries.is_empty() {
                break;
            }
            next = last.log_id.index.saturating_add(1);
            for (entry, size) in page {
                bytes += size;
                if bytes > SEND_BYTES_MAX && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
            }
        }
        Ok(entries)
    }
}

impl<K: Kv> RaftLogStorage<TypeConfig> for LogStore<K> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let ends = self.ends().clone();
        Ok(LogState { last_purged_log_id: ends.purged, last_log_id: ends.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let room = self.flusher.room(0).await?;
        let mut batch = Batch::new();
        batch.put(META, VOTE, encoding::bytes(&encoding::vote(vote)));
        self.write(batch)?;
        self.flusher.wait(room).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.ends().committed = committed.map_or(0, |id| id.index);
        let mut batch = Batch::new();
        match committed {
            Some(id) => batch.put(META, COMMITTED, encoding::bytes(&encoding::log_id(&id))),
            None => batch.delete(META, COMMITTED),
        }
        // The commit mark is not flushed: an older mark only costs a replay.
        self.write(batch)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        read_log_id(&*self.kv, COMMITTED)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = Batch::new();
        let mut added = Vec::new();
        let mut bytes = 0;
        let mut needed = Level::FIRST;
        for entry in entries {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                let level = level::of_command(entry.log_id.index, &proposal.0, self.root.knows());
                needed = needed.max(level.map_err(io_error)?);
            }
            let value = encoding::entry(&entry).encode_to_vec();
            let size = value.len();
            bytes += size;
            batch.put(LOG, key(entry.log_id.index).to_vec(), value);
            added.push((entry, size));
        }
        let room = self.flusher.room(bytes).await?;
        let _busy = self.progress.begin_on(Store::Log);
        self.root.write_at(needed, batch).map_err(io_error)?;
        let last = added.last().map(|(entry, _)| entry.log_id);
        self.recent.lock().extend(added);
        if last.is_some() {
            self.ends().last = last;
        }
        self.flusher.notify(callback, room).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        self.recent.lock().clear();
        let first_gone = last_log_id.as_ref().map_or(0, |last| last.index.saturating_add(1));
        let mut batch = Batch::new();
        batch.delete_range(LOG, KeyRange { start: key(first_gone).to_vec(), end: None });
        self.write(batch)?;
        let mut ends = self.ends();
        if ends.last > last_log_id {
            ends.last = last_log_id.max(ends.purged);
        }
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.recent.lock().clear();
        let mut batch = Batch::new();
        batch.put(META, PURGED, encoding::bytes(&encoding::log_id(&log_id)));
        batch.delete_range(LOG, up_to(log_id.index));
        self.write(batch)?;
        let mut ends = self.ends();
        if ends.last.as_ref().is_none_or(|last| last.index <= log_id.index) {
            ends.last = Some(log_id);
        }
        ends.purged = Some(log_id);
        Ok(())
    }
}
