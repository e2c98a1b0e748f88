//! Rebuilds the index from nothing but the segments.
//!
//! Each segment holds a part of the log. The segments are read in the order of their first records, so every
//! tombstone comes after the shards that it deletes. It is applied at once, and takes no memory. Records that no
//! later record proves durable are treated like the end of the log in [`replay`](super::replay).

use std::collections::{BTreeMap, BTreeSet};

use env::{Disk, DiskFile, Kv, Priority, StorageError};
use proto::ShardName;
use tracing::{info, warn};

use super::compact::tombstones;
use super::index::{Changes, Location, Position, SegmentState};
use super::parts::{LogParts, index_failed};
use super::record::{Body, Foreign, PAGE_BYTES, PageAddress, Record, RecordProblem, SegmentId, Tombstone};
use super::replay::{SEQUENCES_UNSEEN, newest_within, write_again};
use super::scan::{PageContent, Scan, newer, read_header};
use super::seen::ShardFilter;
use super::writer::Tail;
use crate::StoreError;

const PAGE: u64 = PAGE_BYTES as u64;
/// Bytes of the smallest usual shard. More shards than the filter expects only cost look-ups.
const SMALLEST_BYTES: u64 = PAGE;
/// The number of records that are applied at once.
const RECORDS_MAX: usize = 512;

struct Rebuild<'a, 'b, D: Disk, K: Kv> {
    parts: &'a LogParts<'b, D, K>,
    /// The incarnation of each segment, from its header.
    incarnations: BTreeMap<SegmentId, u64>,
    /// Shards that may have a row. No other shard needs a look-up.
    seen: ShardFilter,
    /// Records that were read and are not known to be durable, by sequence.
    waiting: BTreeMap<u64, (Record, D::File)>,
    /// Sequences of records that follow a gap in their segment.
    after_gaps: BTreeSet<u64>,
    /// Segments without a record that counts.
    empty: BTreeSet<SegmentId>,
    /// Segments with a record that counts.
    counting: BTreeSet<SegmentId>,
    /// Segments that are being compacted, with their incarnations.
    leaving: BTreeMap<SegmentId, u64>,
    durable_to: u64,
    newest: u64,
    /// The end of the log, as far as it is known.
    done: Position,
    damaged_records: u64,
}

/// Fills the empty index; none when no segment has ever been written to.
///
/// # Errors
///
/// `Busy`, `Failed`.
pub(super) async fn rebuild<D: Disk, K: Kv>(parts: &LogParts<'_, D, K>) -> Result<Option<Tail>, StoreError> {
    let done = Position { segment: SegmentId(0), incarnation: 0, end: PAGE, sequence: 0 };
    let shards_max = parts.there.len() as u64 * (parts.segment_bytes / SMALLEST_BYTES);
    let mut rebuild = Rebuild {
        parts,
        incarnations: BTreeMap::new(),
        seen: ShardFilter::new(shards_max),
        waiting: BTreeMap::new(),
        after_gaps: BTreeSet::new(),
        empty: BTreeSet::new(),
        counting: BTreeSet::new(),
        leaving: BTreeMap::new(),
        durable_to: 0,
        newest: 0,
        done,
        damaged_records: 0,
    };
    let mut in_order = BTreeMap::new();
    for segment in &parts.there {
        let file = parts.open(*segment).await.map_err(|error| StoreError::failed(&error))?;
        if let Some(incarnation) = rebuild.incarnation(&file, *segment).await? {
            rebuild.incarnations.insert(*segment, incarnation);
            let mut changes = Changes::new();
            changes.set_segment(*segment, incarnation, SegmentState::InLog);
            parts.apply(changes)?;
            let at = (*segment, incarnation);
            let mut scan = Scan::new(file, parts.identity, at, parts.segment_bytes, Priority::Repair);
            if let Some(first) = scan.first().await? {
                in_order.insert((first.sequence, *segment), at);
            } else {
                rebuild.empty.insert(*segment);
            }
        }
    }
    if rebuild.incarnations.is_empty() {
        return Ok(None);
    }
    for (segment, incarnation) in in_order.into_values() {
        let file = parts.open(segment).await.map_err(|error| StoreError::failed(&error))?;
        rebuild.segment(&file, (segment, incarnation)).await?;
    }
    rebuild.finish().await.map(Some)
}

impl<D: Disk, K: Kv> Rebuild<'_, '_, D, K> {
    /// The incarnation of a segment; none when the segment has no header and no record.
    async fn incarnation(&mut self, file: &D::File, segment: SegmentId) -> Result<Option<u64>, StoreError> {
        let parts = self.parts;
        let problem = match read_header(file, &parts.identity, segment).await? {
            Ok(header) => {
                self.durable_to = self.durable_to.max(header.durable_to);
                self.newest = self.newest.max(header.durable_to);
                // The process that freed the segment may have died before this header was durable. The rebuilt index
                // forgets the deletions of shards in the earlier incarnation, so that incarnation must not come back
                // with the next power failure.
                let written = parts.write_header(file, segment, header.incarnation, header.durable_to).await;
                written.map_err(|error| StoreError::failed(&error))?;
                return Ok(Some(header.incarnation));
            }
            Err(problem) => problem,
        };
        // Any record names its incarnation. The last incarnation counts.
        let mut scan =
            Scan::new(file.clone(), parts.identity, (segment, 0), parts.segment_bytes, Priority::Repair);
        let mut found = 0;
        let mut offset = PAGE;
        while offset < parts.segment_bytes {
            if let Err(RecordProblem::Foreign(Foreign::Incarnation { found: of, .. })) =
                scan.decode_at(&PageAddress { segment, incarnation: 0, offset }).await?
            {
                found = found.max(of);
            }
            offset += PAGE;
        }
        if found == 0 {
            return Ok(None);
        }
        self.damaged_records += 1;
        warn!(disk = %parts.identity.disk, %segment, %problem, "damaged segment header, written again");
        let written = parts.write_header(file, segment, found, 0).await;
        written.map_err(|error| StoreError::failed(&error))?;
        Ok(Some(found))
    }

    async fn segment(&mut self, file: &D::File, at: (SegmentId, u64)) -> Result<(), StoreError> {
        let parts = self.parts;
        let mut scan = Scan::new(file.clone(), parts.identity, at, parts.segment_bytes, Priority::Repair);
        let (mut end, mut last) = (PAGE, None);
        loop {
            let record = match scan.record_at(end).await? {
                PageContent::Record(record) if last.is_none_or(|last| record.previous == last) => {
                    Some(record)
                }
                PageContent::Newer(problem) => return Err(newer(at.0, &problem)),
                PageContent::Record(_) | PageContent::Nothing => {
                    let is_later = |record: &Record| last.is_none_or(|last| record.sequence > last);
                    let later = scan.find(end, u64::MAX, is_later).await?;
                    self.after_gaps.extend(later.as_ref().map(|record| record.sequence));
                    later
                }
            };
            let Some(record) = record else { break };
            end = record.end();
            last = Some(record.sequence);
            self.newest = self.newest.max(record.sequence);
            self.durable_to = self.durable_to.max(record.durable_to);
            let is_seal = matches!(record.body, Body::Seal { .. });
            self.waiting.insert(record.sequence, (record, file.clone()));
            if self.waiting.len() >= RECORDS_MAX {
                self.apply_durable().await?;
            }
            if is_seal {
                break;
            }
        }
        self.apply_durable().await
    }

    async fn apply_durable(&mut self) -> Result<(), StoreError> {
        let rest = self.waiting.split_off(&self.durable_to.saturating_add(1));
        let durable = std::mem::replace(&mut self.waiting, rest);
        self.take(durable.into_values().collect()).await
    }

    /// Takes records into the index, in the order of their sequences.
    async fn take(&mut self, records: Vec<(Record, D::File)>) -> Result<(), StoreError> {
        let (mut changes, mut before) = (Changes::new(), BTreeMap::new());
        for (record, file) in records {
            if self.after_gaps.remove(&record.sequence) {
                self.damaged_records += 1;
                let (disk, place) = (self.parts.identity.disk, record.place);
                warn!(%disk, %place, sequence = record.sequence, "damaged log: records before this one are missing");
            }
            match &record.body {
                Body::Shard(_) | Body::Pack(_) => {
                    for (meta, location) in Location::all_in(&record) {
                        if let Some((from, of)) = meta.from
                            && self.incarnations.get(&from) == Some(&of)
                        {
                            self.leaving.insert(from, of);
                        }
                        if self.seen.insert(&meta.name) {
                            self.look_up(&meta.name, &changes, &mut before)?;
                        }
                        changes.put(meta.name, location);
                    }
                }
                Body::Tombstones { count, payload_crc } => {
                    let at = (record.place.segment, record.place.incarnation);
                    let (identity, bytes) = (self.parts.identity, self.parts.segment_bytes);
                    let scan = Scan::new(file.clone(), identity, at, bytes, Priority::Repair);
                    match tombstones(&scan, &record, *count, *payload_crc).await? {
                        Some(dead) => self.apply_tombstones(dead, &mut changes, &mut before)?,
                        None => self.damaged_records += 1,
                    }
                }
                Body::Seal { .. } => {}
            }
            self.counting.insert(record.place.segment);
            self.note_end(&record);
            if changes.len() >= RECORDS_MAX {
                self.apply(&std::mem::take(&mut before), &std::mem::take(&mut changes))?;
            }
        }
        self.apply(&before, &changes)
    }

    fn apply(&self, before: &BTreeMap<ShardName, Location>, changes: &Changes) -> Result<(), StoreError> {
        self.parts.index.apply_over(before, changes).map_err(|error| index_failed(&error))
    }

    /// The location of a shard after these changes. A row that was read from the index is added to `before`.
    fn look_up(
        &self,
        name: &ShardName,
        changes: &Changes,
        before: &mut BTreeMap<ShardName, Location>,
    ) -> Result<Option<Location>, StoreError> {
        if let Some(location) = changes.location(name) {
            return Ok(Some(*location));
        }
        let row = self.parts.index.get(name).map_err(|error| index_failed(&error))?;
        before.extend(row.map(|row| (*name, row)));
        Ok(row)
    }

    /// Applies tombstones.
    fn apply_tombstones(
        &self,
        dead: Vec<Tombstone>,
        changes: &mut Changes,
        before: &mut BTreeMap<ShardName, Location>,
    ) -> Result<(), StoreError> {
        for Tombstone { name, sequence, .. } in dead.into_iter().filter(|dead| self.seen.has(&dead.name)) {
            if self.look_up(&name, changes, before)?.is_some_and(|there| there.created < sequence) {
                changes.remove(name);
            }
        }
        Ok(())
    }

    fn note_end(&mut self, record: &Record) {
        if record.sequence <= self.done.sequence {
            return;
        }
        let (segment, incarnation, end) = match record.body {
            Body::Seal { next, next_incarnation } => (next, next_incarnation, PAGE),
            _ => (record.place.segment, record.place.incarnation, record.end()),
        };
        self.done = Position { segment, incarnation, end, sequence: record.sequence };
    }

    /// Frees segments in which no record counts. Their records were never acknowledged, and must never count.
    async fn free_what_was_cut(&mut self, cut: BTreeSet<SegmentId>) -> Result<(), StoreError> {
        for segment in cut {
            if self.counting.contains(&segment) || segment == self.done.segment {
                continue;
            }
            let parts = self.parts;
            let next = self.incarnations.get(&segment).copied().unwrap_or(1).saturating_add(1);
            let file = parts.open(segment).await.map_err(|error| StoreError::failed(&error))?;
            let written = parts.write_header(&file, segment, next, self.done.sequence).await;
            written.map_err(|error| StoreError::failed(&error))?;
            self.incarnations.insert(segment, next);
            self.empty.insert(segment);
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Tail, StoreError> {
        let (mut cut, mut found) = (BTreeSet::new(), Vec::new());
        let mut last = self.done.sequence;
        while let Some((sequence, (record, file))) = self.waiting.pop_first() {
            // A missing predecessor that was durable is no torn write: it is damaged, or its segment was freed since.
            let follows = record.previous == last || record.previous <= self.durable_to;
            if !follows || !write_again(self.parts, &record, &file).await? {
                let (disk, place, count) = (self.parts.identity.disk, record.place, self.waiting.len() + 1);
                info!(%disk, %place, sequence, count, "torn records at the end of the log are left out");
                let rest = std::mem::take(&mut self.waiting).into_values();
                for (record, file) in std::iter::once((record, file)).chain(rest) {
                    self.newest = newest_within(self.parts, &record, &file).await?.max(self.newest);
                    cut.insert(record.place.segment);
                }
                break;
            }
            last = sequence;
            found.push((record, file));
        }
        let files: BTreeMap<SegmentId, &D::File> =
            found.iter().map(|(record, file)| (record.place.segment, file)).collect();
        for file in files.into_values() {
            file.flush().await.map_err(|error: StorageError| StoreError::failed(&error))?;
        }
        self.take(found).await?;
        self.free_what_was_cut(cut).await?;
        let last = self.tell_segments()?;
        let Position { segment, incarnation, end, sequence } = last;
        let next = self.newest.max(sequence).saturating_add(SEQUENCES_UNSEEN);
        Ok(Tail {
            segment,
            incarnation,
            end,
            last: sequence,
            next,
            damaged_records: self.damaged_records,
            is_rebuilt: false,
        })
    }

    /// Tells the index the state of the segments, and the end of the log.
    fn tell_segments(&mut self) -> Result<Position, StoreError> {
        let mut changes = Changes::new();
        for (segment, incarnation) in &self.leaving {
            changes.set_segment(*segment, *incarnation, SegmentState::Leaving);
        }
        if self.done.incarnation == 0 {
            // There is no record at all: the log may begin in any segment.
            let first = self.incarnations.first_key_value();
            let (segment, incarnation) = first.map_or((SegmentId(0), 1), |(id, of)| (*id, *of));
            self.done = Position { segment, incarnation, end: PAGE, sequence: 0 };
        }
        // The segment of the last readable seal may have been freed since. The log can go on in it all the same.
        let known = self.incarnations.get(&self.done.segment).copied().unwrap_or(1);
        if known > self.done.incarnation {
            (self.done.incarnation, self.done.end) = (known, PAGE);
        }
        for segment in std::mem::take(&mut self.empty) {
            let incarnation = self.incarnations.get(&segment).copied().unwrap_or(1);
            changes.set_segment(segment, incarnation, SegmentState::Free);
        }
        changes.set_segment(self.done.segment, self.done.incarnation, SegmentState::InLog);
        changes.set_position(self.done);
        self.parts.apply(changes)?;
        Ok(self.done)
    }
}
