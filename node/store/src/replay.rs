//! Brings the index up to date: reads the log from the index's position on, up to the end of the log.
//!
//! Each record names the record before it. Where no record follows, the log has ended or is damaged. The log is
//! damaged if a later record says that the missing ones were durable when it was written.
//!
//! No later record says that the last records of the log are durable, but the header of their segment does once the log
//! has been idle. Among the records that neither confirms, the first one that is not whole is the end of the log: neither
//! this record nor any record after it was acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use env::{Disk, DiskFile, Kv, Priority, StorageError, Write};
use tracing::{info, warn};

use super::compact::{is_whole, tombstones};
use super::index::{Changes, Location, Position, SegmentState};
use super::parts::{LogParts, RecoveryError};
use super::record::{Body, PAGE_BYTES, Record, RecordProblem, SegmentId, decode_tombstones};
use super::scan::{PageContent, Scan, newer, read_header};
use super::writer::{Tail, UNFLUSHED_BYTES_MAX};
use crate::StoreError;

const PAGE: u64 = PAGE_BYTES as u64;
/// Sequences that are not used again after a restart: records with these sequences may have been written, but are not
/// found any more.
pub(super) const SEQUENCES_UNSEEN: u64 = 4096;
/// The number of changes that are applied at once.
const CHANGES_MAX: usize = 512;

/// The state of a replay.
struct Replay<'a, 'b, D: Disk, K: Kv> {
    parts: &'a LogParts<'b, D, K>,
    /// Records that were read and are not known to be durable, by sequence.
    waiting: BTreeMap<u64, (Record, D::File)>,
    /// The position after the last record that was taken into the index.
    done: Position,
    changes: Changes,
    /// All records up to this sequence were durable.
    durable_to: u64,
    /// The greatest sequence that was found.
    newest: u64,
    /// The sequence of the last record that was read.
    last: u64,
    damaged_records: u64,
    /// The segments that were read, in the order of the log.
    touched: Vec<(SegmentId, u64, D::File)>,
}

/// Brings the index up to date; none when the log does not go on at `position`.
///
/// # Errors
///
/// See [`RecoveryError`].
pub(super) async fn replay<D: Disk, K: Kv>(
    parts: &LogParts<'_, D, K>,
    position: Position,
) -> Result<Option<Tail>, RecoveryError> {
    let mut replay = Replay {
        parts,
        waiting: BTreeMap::new(),
        done: position,
        changes: Changes::new(),
        durable_to: position.sequence,
        newest: position.sequence,
        last: position.sequence,
        damaged_records: 0,
        touched: Vec::new(),
    };
    let mut at = Some((position.segment, position.incarnation, position.end));
    while let Some((segment, incarnation, end)) = at {
        let Some(file) = parts.open_if_there(segment).await? else { return Ok(None) };
        match read_header(&file, &parts.identity, segment).await? {
            Ok(header) if header.incarnation != incarnation => return Ok(None),
            Ok(header) => replay.confirm(header.durable_to).await?,
            // The file may belong to another disk: a rebuild checks its records.
            Err(RecordProblem::Foreign(_)) => return Ok(None),
            Err(problem) => {
                warn!(disk = %parts.identity.disk, %segment, %problem, "damaged segment header, written again");
                replay.damaged_records += 1;
                let written = parts.write_header(&file, segment, incarnation, 0).await;
                written.map_err(|error| StoreError::failed(&error))?;
            }
        }
        replay.touched.push((segment, incarnation, file.clone()));
        at = replay.segment(file, (segment, incarnation), end).await?;
    }
    replay.finish().await.map(Some)
}

impl<D: Disk, K: Kv> Replay<'_, '_, D, K> {
    /// Reads the log in one segment. Returns where the log goes on after this segment, if it does.
    async fn segment(
        &mut self,
        file: D::File,
        (segment, incarnation): (SegmentId, u64),
        mut end: u64,
    ) -> Result<Option<(SegmentId, u64, u64)>, RecoveryError> {
        let parts = self.parts;
        let mut scan = Scan::new(
            file.clone(),
            parts.identity,
            (segment, incarnation),
            parts.segment_bytes,
            Priority::Client,
        );
        loop {
            let record = match scan.record_at(end).await? {
                PageContent::Record(record) if record.previous == self.last => record,
                PageContent::Newer(problem) => return Err(newer(segment, &problem).into()),
                PageContent::Record(_) | PageContent::Nothing => {
                    match self.after_gap(&mut scan, end).await? {
                        Some(record) => record,
                        None => return self.after_lost_seal().await,
                    }
                }
            };
            end = record.end();
            self.last = record.sequence;
            self.newest = self.newest.max(record.sequence);
            self.durable_to = self.durable_to.max(record.durable_to);
            let next = match record.body {
                Body::Seal { next, next_incarnation } => Some((next, next_incarnation, PAGE)),
                Body::Shard(_) | Body::Pack(_) | Body::Tombstones { .. } => None,
            };
            self.waiting.insert(record.sequence, (record, file.clone()));
            self.apply_durable().await?;
            if next.is_some() {
                return Ok(next);
            }
        }
    }

    /// The next record after a gap, if there is one. Even then, the log may have ended at the gap.
    async fn after_gap(&mut self, scan: &mut Scan<D::File>, end: u64) -> Result<Option<Record>, StoreError> {
        let (last, mut newest) = (self.last, self.newest);
        let is_next = |record: &Record| {
            newest = newest.max(record.sequence);
            record.sequence > last
        };
        let next = scan.find(end, end.saturating_add(UNFLUSHED_BYTES_MAX), is_next).await?;
        self.newest = newest;
        Ok(next)
    }

    /// Where the log goes on if a seal is missing: in the segment that the writer would have chosen.
    async fn after_lost_seal(&mut self) -> Result<Option<(SegmentId, u64, u64)>, RecoveryError> {
        let parts = self.parts;
        // The index does not know yet what the waiting records say about segments.
        let read: BTreeSet<SegmentId> = self.touched.iter().map(|(segment, _, _)| *segment).collect();
        let rows = parts.index.segments();
        let free = rows.iter().find(|(id, row)| row.state == SegmentState::Free && !read.contains(id));
        let unknown = || parts.there.iter().find(|id| !rows.contains_key(id) && !read.contains(id));
        let Some(segment) = free.map(|(id, _)| id).or_else(unknown).copied() else { return Ok(None) };
        let Some(file) = parts.open_if_there(segment).await? else { return Ok(None) };
        let Ok(header) = read_header(&file, &parts.identity, segment).await? else { return Ok(None) };
        let at = (segment, header.incarnation);
        let mut scan = Scan::new(file, parts.identity, at, parts.segment_bytes, Priority::Client);
        // The first record of that segment may be damaged, too.
        Ok(self.after_gap(&mut scan, PAGE).await?.map(|_| (segment, header.incarnation, PAGE)))
    }

    /// Notes that a header confirms the records up to this sequence. The index may have lost them in a power failure.
    async fn confirm(&mut self, durable_to: u64) -> Result<(), RecoveryError> {
        self.durable_to = self.durable_to.max(durable_to);
        self.newest = self.newest.max(durable_to);
        self.apply_durable().await
    }

    /// Takes all durable records into the index, whether or not records before them are missing.
    async fn apply_durable(&mut self) -> Result<(), RecoveryError> {
        while let Some(entry) = self.waiting.first_entry()
            && *entry.key() <= self.durable_to
        {
            let (record, file) = entry.remove();
            if record.previous > self.done.sequence {
                self.damaged(&record, "records before it are damaged");
            }
            self.take(record, &file).await?;
        }
        Ok(())
    }

    fn damaged(&mut self, record: &Record, problem: &str) {
        self.damaged_records += 1;
        let (disk, place, sequence) = (self.parts.identity.disk, record.place, record.sequence);
        warn!(%disk, %place, sequence, problem, "damaged log");
    }

    /// Takes one record into the index.
    async fn take(&mut self, record: Record, file: &D::File) -> Result<(), RecoveryError> {
        let at = (record.place.segment, record.place.incarnation);
        let (mut segment, mut incarnation, mut end) = (at.0, at.1, record.end());
        if self.parts.index.segment(segment).is_none_or(|row| row.state == SegmentState::Free) {
            // The seal that named this segment may be damaged.
            self.changes.set_segment(segment, incarnation, SegmentState::InLog);
        }
        match &record.body {
            Body::Shard(_) | Body::Pack(_) => {
                for (meta, location) in Location::all_in(&record) {
                    // The compaction of that segment may have begun after the index's position.
                    if let Some((from, of)) = meta.from
                        && self.incarnation(from) == Some(of)
                    {
                        self.changes.set_segment(from, of, SegmentState::Leaving);
                    }
                    self.changes.put(meta.name, location);
                }
            }
            Body::Tombstones { count, payload_crc } => {
                let parts = self.parts;
                let scan = Scan::new(file.clone(), parts.identity, at, parts.segment_bytes, Priority::Client);
                match tombstones(&scan, &record, *count, *payload_crc).await? {
                    Some(dead) => {
                        self.apply()?;
                        for dead in dead {
                            let there = parts.index.get(&dead.name)?;
                            if there.is_some_and(|there| there.created < dead.sequence) {
                                self.changes.remove(dead.name);
                            }
                        }
                    }
                    None => self.damaged(&record, "its deletions cannot be read"),
                }
            }
            Body::Seal { next, next_incarnation } => {
                self.changes.set_segment(*next, *next_incarnation, SegmentState::InLog);
                (segment, incarnation, end) = (*next, *next_incarnation, PAGE);
            }
        }
        self.done = Position { segment, incarnation, end, sequence: record.sequence };
        if self.changes.len() >= CHANGES_MAX {
            self.apply()?;
        }
        Ok(())
    }

    /// The incarnation of a segment, as far as the log was read.
    fn incarnation(&self, segment: SegmentId) -> Option<u64> {
        let row = || self.parts.index.segment(segment).map(|row| row.incarnation);
        self.changes.incarnation(segment).or_else(row)
    }

    fn apply(&mut self) -> Result<(), RecoveryError> {
        let mut changes = std::mem::take(&mut self.changes);
        changes.set_position(self.done);
        self.parts.apply(changes)
    }

    /// Takes the last records into the index, as far as they are whole and without a gap. They are made durable
    /// first.
    async fn finish(mut self) -> Result<Tail, RecoveryError> {
        let mut found = Vec::new();
        let mut last = self.done.sequence;
        while let Some((sequence, (record, file))) = self.waiting.pop_first() {
            // After a rebuild that this index does not know of, the log goes on after the last record that the
            // rebuild found.
            let follows = record.previous == last || record.previous <= self.durable_to;
            if !follows || !write_again(self.parts, &record, &file).await? {
                let (disk, place, cut) = (self.parts.identity.disk, record.place, self.waiting.len() + 1);
                info!(%disk, %place, sequence, cut, "torn records at the end of the log are left out");
                let rest = std::mem::take(&mut self.waiting).into_values();
                for (record, file) in std::iter::once((record, file)).chain(rest) {
                    self.newest = newest_within(self.parts, &record, &file).await?.max(self.newest);
                }
                break;
            }
            last = sequence;
            found.push((record, file));
        }
        for (_, _, file) in &self.touched {
            file.flush().await.map_err(|error: StorageError| StoreError::failed(&error))?;
        }
        for (record, file) in found {
            self.take(record, &file).await?;
        }
        self.apply()?;
        self.free_what_was_cut().await?;
        let Position { segment, incarnation, end, sequence } = self.done;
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
}

impl<D: Disk, K: Kv> Replay<'_, '_, D, K> {
    /// Frees the segments after the end of the log. Their records were never acknowledged, and must never count.
    async fn free_what_was_cut(&mut self) -> Result<(), RecoveryError> {
        let ends_in = self.touched.iter().position(|(segment, _, _)| *segment == self.done.segment);
        for (segment, incarnation, file) in self.touched.split_off(ends_in.map_or(0, |at| at + 1)) {
            let (parts, next) = (self.parts, incarnation.saturating_add(1));
            let written = parts.write_header(&file, segment, next, self.done.sequence).await;
            written.map_err(|error| StoreError::failed(&error))?;
            self.changes.set_segment(segment, next, SegmentState::Free);
        }
        self.apply()
    }
}

/// Writes a record again if all of it is whole. After a flush that failed, the kernel may return bytes that the next
/// flush does not make durable.
pub(super) async fn write_again<D: Disk, K: Kv>(
    parts: &LogParts<'_, D, K>,
    record: &Record,
    file: &D::File,
) -> Result<bool, StoreError> {
    let at = (record.place.segment, record.place.incarnation);
    let scan = Scan::new(file.clone(), parts.identity, at, parts.segment_bytes, Priority::Client);
    let Some(buf) = scan.whole(record).await? else { return Ok(false) };
    let is_whole = match &record.body {
        Body::Shard(_) | Body::Pack(_) => {
            Location::all_in(record).all(|(meta, at)| is_whole(&buf, at.shard().start, meta))
        }
        Body::Tombstones { count, payload_crc } => {
            let payload = buf.as_slice().get(PAGE_BYTES..).unwrap_or_default();
            decode_tombstones(payload, *count, *payload_crc).is_ok()
        }
        Body::Seal { .. } => true,
    };
    if is_whole {
        let writes = vec![Write { offset: record.place.offset, buf }];
        file.write(writes, Priority::Client).await.map_err(|error| StoreError::failed(&error))?;
    }
    Ok(is_whole)
}

/// The greatest sequence of the records that lie in the payload area of a torn record. When several processes died
/// one after the other, the last one may have written there without overwriting the page of the torn record.
pub(super) async fn newest_within<D: Disk, K: Kv>(
    parts: &LogParts<'_, D, K>,
    torn: &Record,
    file: &D::File,
) -> Result<u64, StoreError> {
    let at = (torn.place.segment, torn.place.incarnation);
    let mut scan = Scan::new(file.clone(), parts.identity, at, parts.segment_bytes, Priority::Client);
    let mut newest = 0;
    let look = |record: &Record| {
        newest = newest.max(record.sequence);
        false
    };
    scan.find(torn.place.offset.saturating_add(PAGE), torn.end(), look).await?;
    Ok(newest)
}
