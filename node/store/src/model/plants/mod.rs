//! Planted bugs: disks and indexes that do not do what the store asked for. They show which mistakes the histories
//! find.
//!
//! Each [`Bug`] is a mistake that the store itself could make. The bug is made below the store, at the traits of
//! `env`, so the tested store is the one that ships. [`rewrite`] defines what a bug does to written data. [`disk`]
//! and [`kv`] stand between the store and its simulated host. Without a bug, they pass everything on.

mod disk;
mod kv;
mod rewrite;
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use simhost::lock;

use super::super::record::{DiskIdentity, SegmentId};

pub(super) use disk::PlantedDisk;
pub(super) use kv::PlantedKv;

/// The mistakes that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    /// Records are acknowledged before their flush, which happens just before the next write.
    FlushLate,
    /// Records are never flushed.
    FlushSkipped,
    /// The names of new segments are never flushed.
    NamesNotFlushed,
    /// The header that frees a segment is not flushed.
    FreedHeaderNotFlushed,
    /// A segment that is freed keeps its incarnation.
    IncarnationKept,
    /// Copies are not flushed before the segment that they come from is freed, so a live segment is used again.
    CopiesNotFlushed,
    /// The index does not learn which shards live in a segment.
    SegmentRowsLost,
    /// The index's position is durable before the rows that it covers.
    PositionAhead,
    /// Rows of deleted shards stay.
    DeletedRowsStay,
    /// The rows of copies are lost, so compaction drops the newest version.
    CopyRowsLost,
    /// Copies are written as zeros.
    CopiesBlank,
    /// Copies have a birth before all others of their name.
    CopiesCreatedEarly,
    /// Copies do not name the segment from which they were made.
    CopiesWithoutSource,
    /// Deletions are acknowledged and never written.
    TombstonesLost,
    /// Tombstones name another incarnation, so compaction drops them as obsolete.
    TombstonesMisplaced,
    /// Tombstones that compaction writes again get a new sequence.
    TombstonesRenewed,
    /// Records claim that all records before them are durable.
    DurableTooHigh,
    /// Neither records nor headers say that anything is durable.
    DurableUnknown,
    /// A whole record at the end of the log is taken for a torn record.
    GoodTailCut,
    /// After a restart, the sequences of records that were cut off are used again.
    SequencesReused,
    /// Seals name another segment.
    SealsAstray,
    /// Seals are not written.
    SealsLost,
}

impl Bug {
    /// All bugs.
    pub(super) const ALL: [Self; 22] = [
        Self::FlushLate,
        Self::FlushSkipped,
        Self::NamesNotFlushed,
        Self::FreedHeaderNotFlushed,
        Self::IncarnationKept,
        Self::CopiesNotFlushed,
        Self::SegmentRowsLost,
        Self::PositionAhead,
        Self::DeletedRowsStay,
        Self::CopyRowsLost,
        Self::CopiesBlank,
        Self::CopiesCreatedEarly,
        Self::CopiesWithoutSource,
        Self::TombstonesLost,
        Self::TombstonesMisplaced,
        Self::TombstonesRenewed,
        Self::DurableTooHigh,
        Self::DurableUnknown,
        Self::GoodTailCut,
        Self::SequencesReused,
        Self::SealsAstray,
        Self::SealsLost,
    ];
}

/// One bug or none, and the state that the bug needs. Clones share it, and it outlives the processes that use it.
#[derive(Clone)]
pub(super) struct Plant {
    bug: Option<Bug>,
    identity: DiskIdentity,
    memory: Arc<Mutex<Memory>>,
}

#[derive(Default)]
struct Memory {
    /// The last write to each segment.
    written: BTreeMap<SegmentId, Wrote>,
    /// The segment and the offset of the newest flushed record.
    newest: Option<(SegmentId, u64)>,
    /// True when the next read of that record has to fail.
    is_hidden: bool,
    /// True when this process has found the end of the log.
    is_open: bool,
    /// The number of processes that have opened the log.
    openings: u32,
    /// The first sequence of this process, and the sequence before it in the log.
    sequences: Option<(u64, u64)>,
}

/// The kind of the last write, as far as it matters to a bug.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wrote {
    /// A header that frees its segment.
    FreedHeader,
    /// Another header.
    Header,
    /// Records, with the offset of the last one. `are_copies` is true if one of them is a copy.
    Records { last: u64, are_copies: bool },
}

impl Plant {
    pub(super) fn new(bug: Option<Bug>, identity: DiskIdentity) -> Self {
        Self { bug, identity, memory: Arc::default() }
    }

    /// A process begins.
    pub(super) fn booted(&self) {
        let mut memory = self.memory();
        memory.written.clear();
        memory.is_hidden = self.has(Bug::GoodTailCut);
        memory.is_open = false;
        memory.sequences = None;
    }

    /// The process has found the end of the log. Returns whether it is to pack small shards: two of three processes do
    /// so, unless a bug is planted, so that logs have records of both kinds.
    pub(super) fn opened(&self) -> bool {
        let mut memory = self.memory();
        (memory.is_hidden, memory.is_open) = (false, true);
        memory.openings += 1;
        self.bug.is_none() && memory.openings % 3 != 2
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory)
    }
}
