//! The index: where each shard of a disk lies. It is a copy of the log's information in a key-value store of the
//! node.
//!
//! The index promises:
//!
//! - Changes that are applied together are there together, before a crash and after it. After a crash a prefix of the
//!   changes is there, and the position in it says how far it goes.
//! - Listings come in the order of names, and read pages of bounded length.
//! - Only the segments are in memory, never the shards. Live bytes and shards of a segment are always those of the
//!   rows that point into it.
//!
//! Other modules make the log durable first (writer), read it again from the position on (replay), and create the
//! index anew when it does not match the log (rebuild). The index never flushes on its own.

mod changes;
#[cfg(any(fuzzing, test))]
pub(crate) mod fuzzing;
mod list;
mod memory;
mod problem;
mod rows;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Batch, KeyRange, Kv, Lock, Table};
use proto::ShardName;

use super::record::{DiskIdentity, SegmentId};
use memory::{Memory, Step};
use rows::{DISK_KEY, FORMAT_KEY, LOG, POSITION_KEY, SEGMENTS, SHARDS};

pub(crate) use changes::Changes;
pub(crate) use list::{peek_extent, peek_position, peek_segment};
pub(crate) use problem::IndexProblem;
pub(crate) use rows::{Location, Position, SegmentRow, SegmentState};

/// The tables with which the key-value store has to be opened.
pub const TABLES: &[Table] = &[SHARDS, SEGMENTS, LOG];

/// The index of one disk.
pub(crate) struct Index<K> {
    kv: K,
    identity: DiskIdentity,
    segment_bytes: u64,
    /// Held during each change, so that the rows on which the change is based still hold when it is written.
    turn: Lock<()>,
    memory: Lock<Memory>,
}

/// A loaded index, and its position.
pub(crate) struct Loaded<K> {
    pub(crate) index: Index<K>,
    /// Where the replay of the log begins; none when the index is empty, although the log may not be.
    pub(crate) position: Option<Position>,
}

impl<K: Kv> Index<K> {
    /// Loads the index from a key-value store. Reads the segments and never the shards.
    ///
    /// A store without a position is emptied: it is new, or its rebuild did not complete.
    ///
    /// # Errors
    ///
    /// When the index belongs to another disk, or has rows that no writer writes. Then [`Index::create`] has to make
    /// a new one.
    pub(crate) fn load(
        kv: K,
        identity: &DiskIdentity,
        segment_bytes: u64,
    ) -> Result<Loaded<K>, IndexProblem> {
        rows::check_segment_bytes(segment_bytes)?;
        let Some(position) = stored_position(&kv, identity, segment_bytes)? else {
            return Ok(Loaded { index: Self::create(kv, identity, segment_bytes)?, position: None });
        };
        let memory = Memory::load(&kv, position, segment_bytes)?;
        let index = Self::new(kv, identity, segment_bytes, memory);
        Ok(Loaded { index, position: Some(position) })
    }

    /// Creates an empty index of this disk. All previous content of the store is removed.
    ///
    /// # Errors
    ///
    /// When the store fails, or no segment can have this size.
    pub(crate) fn create(kv: K, identity: &DiskIdentity, segment_bytes: u64) -> Result<Self, IndexProblem> {
        rows::check_segment_bytes(segment_bytes)?;
        let index = Self::new(kv, identity, segment_bytes, Memory::default());
        index.wipe()?;
        Ok(index)
    }

    fn new(kv: K, identity: &DiskIdentity, segment_bytes: u64, memory: Memory) -> Self {
        let (turn, memory) = (Lock::new(()), Lock::new(memory));
        Self { kv, identity: *identity, segment_bytes, turn, memory }
    }

    /// Removes everything except the format and the identity of the disk.
    ///
    /// # Errors
    ///
    /// When the store fails; then nothing is removed.
    pub(crate) fn wipe(&self) -> Result<(), IndexProblem> {
        let _turn = self.turn.lock();
        let mut batch = Batch::new();
        TABLES.iter().for_each(|table| batch.delete_range(table, KeyRange::all()));
        batch.put(LOG, FORMAT_KEY, rows::FORMAT.to_le_bytes().to_vec());
        batch.put(LOG, DISK_KEY, rows::encode_disk(&self.identity, self.segment_bytes));
        self.kv.write(batch)?;
        *self.memory.lock() = Memory::default();
        Ok(())
    }

    /// Where a shard lies.
    ///
    /// # Errors
    ///
    /// When the store fails, or the row has a value that no writer writes.
    pub(crate) fn get(&self, name: &ShardName) -> Result<Option<Location>, IndexProblem> {
        let value = self.kv.get(SHARDS, &rows::shard_key(name))?;
        value.map(|value| Location::decode(&value, self.segment_bytes)).transpose()
    }

    /// Applies all changes in one batch: visible at once, durable after the next [`flush`](Self::flush).
    ///
    /// # Errors
    ///
    /// When the store fails, or the result could not be loaded again. Examples are a shard in a segment that is
    /// unknown, free or removed, more in a segment than fits, and an incarnation lower than before. A position is
    /// refused when it is outside the log, before the previous position, or before a shard. After an error nothing
    /// has changed.
    pub(crate) fn apply(&self, changes: Changes) -> Result<(), IndexProblem> {
        let _turn = self.turn.lock();
        let mut before = BTreeMap::new();
        for name in changes.shards.keys() {
            if let Some(location) = self.get(name)? {
                before.insert(*name, location);
            }
        }
        self.step(&before, &changes)
    }

    /// As [`apply`](Self::apply), for a caller that alone changes the index and knows `before`: the present rows of
    /// the shards that change.
    ///
    /// # Errors
    ///
    /// As [`apply`](Self::apply).
    pub(crate) fn apply_over(
        &self,
        before: &BTreeMap<ShardName, Location>,
        changes: &Changes,
    ) -> Result<(), IndexProblem> {
        let _turn = self.turn.lock();
        self.step(before, changes)
    }

    fn step(&self, before: &BTreeMap<ShardName, Location>, changes: &Changes) -> Result<(), IndexProblem> {
        let step = self.memory.lock().plan(changes, before, self.segment_bytes)?;
        let batch = self.batch(changes, before, &step)?;
        if !batch.is_empty() {
            self.kv.write(batch)?;
            self.memory.lock().take(step);
        }
        Ok(())
    }

    fn batch(
        &self,
        changes: &Changes,
        before: &BTreeMap<ShardName, Location>,
        step: &Step,
    ) -> Result<Batch, IndexProblem> {
        let mut batch = Batch::new();
        for (name, after) in &changes.shards {
            match after {
                Some(location) => {
                    batch.put(SHARDS, rows::shard_key(name), location.encode(self.segment_bytes)?);
                }
                None if before.contains_key(name) => batch.delete(SHARDS, rows::shard_key(name)),
                None => {}
            }
        }
        for (segment, row) in &step.segments {
            let key = rows::segment_key(*segment).to_vec();
            match row {
                Some(row) => batch.put(SEGMENTS, key, row.encode(self.segment_bytes)?),
                None => batch.delete(SEGMENTS, key),
            }
        }
        if let Some(position) = &changes.position {
            batch.put(LOG, POSITION_KEY, position.encode());
        }
        Ok(batch)
    }

    /// Makes all changes durable that were applied before this call.
    ///
    /// # Errors
    ///
    /// When the store fails.
    pub(crate) async fn flush(&self) -> Result<(), IndexProblem> {
        Ok(self.kv.flush().await?)
    }

    /// The index has everything up to this position of the log; none before the first position.
    pub(crate) fn position(&self) -> Option<Position> {
        self.memory.lock().position
    }

    /// Bytes of all records to which a row points.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.memory.lock().totals.used_bytes
    }

    /// Number of shards.
    pub(crate) fn shards(&self) -> u64 {
        self.memory.lock().totals.shards
    }

    /// The row of a segment; none when the segment is unknown.
    pub(crate) fn segment(&self, segment: SegmentId) -> Option<SegmentRow> {
        self.memory.lock().segments.get(&segment).copied()
    }

    /// All segments, as they are now. The rows are copied only if they change while the caller holds them.
    pub(crate) fn segments(&self) -> Arc<BTreeMap<SegmentId, SegmentRow>> {
        self.memory.lock().segments.clone()
    }
}

/// The position in a store of this disk; none in a store that is new, or whose rebuild did not complete.
fn stored_position<K: Kv>(
    kv: &K,
    identity: &DiskIdentity,
    segment_bytes: u64,
) -> Result<Option<Position>, IndexProblem> {
    let disk = kv.get(LOG, DISK_KEY)?;
    let position = kv.get(LOG, POSITION_KEY)?;
    match kv.get(LOG, FORMAT_KEY)? {
        Some(format) => rows::check_format(&format)?,
        None if disk.is_none() && position.is_none() => return Ok(None),
        None => return Err(IndexProblem::Missing { row: "format" }),
    }
    let disk = disk.ok_or(IndexProblem::Missing { row: "disk" })?;
    rows::check_disk(&disk, identity, segment_bytes)?;
    position.map(|value| Position::decode(&value)).transpose()
}

// Each change under a lock is complete: a panic elsewhere leaves no partial change.
