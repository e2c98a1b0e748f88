//! Compaction reclaims the space of deleted shards: it copies the live records of a segment to the end of the log,
//! and frees the segment.
//!
//! One segment is compacted at a time, and completely, before the next one is begun. After a crash, the segment that
//! was being compacted comes first. So every shard has at most one older copy, in the segment that is being
//! compacted. And a tombstone is of no more use once the segment that it names has been freed.
//!
//! A segment is freed only after all copies from it are durable and the index has been flushed. So no row of the
//! index, however old the index is that a crash leaves, points into a segment that was freed since.
//!
//! A request to the writer waits for the compaction step that is under way. So while a request waits, steps are short,
//! and their reads and writes are as urgent as a client's.
//!
//! Damaged shards are reported, so that they are repaired. Their readable bytes are copied all the same. The index
//! forgets a shard that cannot be read. A damaged page can hide later records from the scan, so the shards that the
//! scan has missed are then read at their places in the index.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use codec::verify_blocks;
use env::{AlignedBuf, Disk, Kv, Priority};
use proto::ShardName;
use proto::limits::SHARD_BYTES_MAX;
use tokio::sync::oneshot;
use tracing::{debug, warn};

use super::index::{Changes, Location, SegmentRow, SegmentState};
use super::record::{
    Body, PAGE_BYTES, Record, SegmentHeader, SegmentId, ShardMeta, TOMBSTONES_MAX, Tombstone,
    decode_tombstones, tombstones_bytes,
};
use super::scan::{PageContent, Scan, newer, read_header};
use super::writer::{Append, RecordBody, Reply, Victim, Writer, write_header};
use crate::StoreError;
use crate::inner::Inner;

const PAGE: u64 = PAGE_BYTES as u64;
/// The bytes that one step copies, about, while small requests wait.
const STEP_BYTES: u64 = 1 << 20;
/// A record counts for a quarter of its bytes, up to this limit, even if nothing of it is copied. So a step through dead
/// records takes at most 16 seeks for each MiB that it may copy.
const PASSED_BYTES_MAX: u64 = 64 << 10;
/// After a record of this size, the next header is read alone, so that the bytes of large dead records are not read.
const SKIPPED_BYTES_MIN: u64 = 512 << 10;
/// Compaction is due when fewer than one in `FREE_SHARE` segments are free, or fewer than `FREE_MIN`.
const FREE_SHARE: u64 = 32;
const FREE_MIN: u64 = 4;
/// A segment is worth a compaction when at least `DEAD_PARTS_MIN` of its `PARTS` equal parts are dead.
const DEAD_PARTS_MIN: u64 = 1;
const PARTS: u64 = 16;
/// Bytes of the record of the largest shard.
const RECORD_BYTES_MAX: u64 = PAGE + SHARD_BYTES_MAX as u64;

/// The records that one step found in the segment.
#[derive(Default)]
struct StepRecords {
    shards: Vec<RecordBody>,
    deletions: Vec<Tombstone>,
    bytes: u64,
    /// Shards that cannot be read.
    lost: Vec<ShardName>,
    is_end: bool,
}

impl StepRecords {
    /// Adds tombstones that are still needed. The tombstones of many records are combined into one record, so that a
    /// segment full of them shrinks.
    fn keep(&mut self, needed: Vec<Tombstone>) {
        if needed.is_empty() {
            return;
        }
        let before = tombstones_bytes(self.deletions.len());
        self.deletions.extend(needed);
        let more = tombstones_bytes(self.deletions.len()).saturating_sub(before);
        self.bytes = self.bytes.saturating_add(more as u64);
    }

    /// All records that have to be written again.
    fn into_copies(self) -> Vec<RecordBody> {
        let deletions =
            self.deletions.chunks(TOMBSTONES_MAX).map(|some| RecordBody::Tombstones(some.to_vec()));
        self.shards.into_iter().chain(deletions).collect()
    }
}

enum Step {
    Nothing,
    Moved,
    Freed,
}

impl<D: Disk, K: Kv> Writer<D, K> {
    /// Whether free segments are scarce, and a segment is worth a compaction.
    pub(super) fn is_compaction_due(&self) -> bool {
        if self.is_stalled || self.inner.failure.get().is_some() {
            return false;
        }
        let wanted = (self.inner.free_space().segments_max() / FREE_SHARE).max(FREE_MIN);
        self.victim.is_some() || (self.free_segments() < wanted && self.candidate().is_some())
    }

    /// Compacts segments until about `bytes` bytes were processed.
    pub(super) async fn compact_some(&mut self, bytes: u64) {
        let step_bytes_max = self.inner.limits.compaction_step_bytes;
        let mut left = bytes.max(STEP_BYTES.min(step_bytes_max));
        while left > 0 && self.is_compaction_due() {
            if let Err(error) = self.step(Priority::Repair, left).await {
                debug!(disk = %self.inner.identity.disk, %error, "compaction waits for the next request");
                self.is_stalled = true;
            }
            left = left.saturating_sub(step_bytes_max);
        }
    }

    /// Compacts one segment completely, with this priority, if one is worth it.
    pub(super) async fn compact_one(&mut self, priority: Priority) -> Result<bool, StoreError> {
        loop {
            match self.step(priority, self.inner.limits.compaction_step_bytes).await? {
                Step::Nothing => return Ok(false),
                Step::Moved => {}
                Step::Freed => return Ok(true),
            }
        }
    }

    /// The segment with the most dead space. A segment whose compaction has begun comes before all others.
    ///
    /// There is no candidate while the current segment has no record. The seal that names the current segment may lie
    /// in any segment, and would be lost with that segment. A rebuild would then continue the log elsewhere, where an index
    /// from before the rebuild would never look.
    fn candidate(&self) -> Option<(SegmentId, SegmentRow)> {
        if self.tail.end == PAGE {
            return None;
        }
        let usable = self.usable_bytes();
        let live = |id: &SegmentId, row: &SegmentRow| row.live_bytes.saturating_add(self.kept_in(*id));
        // Two segments that are half full fit into one. Compacting a fuller one reclaims only its dead records. The
        // unused end of the segment is not reclaimed: the next record did not fit there, and the segment that takes
        // the copies may end the same way.
        let full_bytes = |id: &SegmentId, row: &SegmentRow| match self.sealed.get(id) {
            Some(written_bytes) if live(id, row) > usable / 2 => *written_bytes,
            _ => usable,
        };
        let dead = |id: &SegmentId, row: &SegmentRow| match row.state {
            SegmentState::Free => 0,
            SegmentState::InLog => full_bytes(id, row).saturating_sub(live(id, row)),
            SegmentState::Leaving => u64::MAX,
        };
        let rows = self.inner.index.segments();
        let others = rows.iter().map(|(id, row)| (*id, *row)).filter(|(id, _)| *id != self.tail.segment);
        let most = others.max_by_key(|(id, row)| (dead(id, row), std::cmp::Reverse(*id)))?;
        (dead(&most.0, &most.1) >= usable / PARTS * DEAD_PARTS_MIN).then_some(most)
    }

    /// The candidate, and its incarnation.
    ///
    /// For a segment that was sealed before the log was opened, the number of its written bytes is looked up, if that
    /// can make a difference. Otherwise each start would copy all segments that are full except for their ends,
    /// without a gain.
    async fn choose(&mut self, priority: Priority) -> Result<Option<(SegmentId, u64)>, StoreError> {
        let usable = self.usable_bytes();
        loop {
            let Some((segment, row)) = self.candidate() else { return Ok(None) };
            let is_known = self.sealed.contains_key(&segment) || usable / PARTS >= RECORD_BYTES_MAX;
            let live_bytes = row.live_bytes.saturating_add(self.kept_in(segment));
            if is_known || live_bytes <= usable / 2 || row.state == SegmentState::Leaving {
                return Ok(Some((segment, row.incarnation)));
            }
            let mut scan = self.inner.victim(segment, row.incarnation).await?.scan;
            scan.set_priority(self.urgency(priority));
            self.sealed.insert(segment, written_bytes(&mut scan).await?.unwrap_or(usable));
            self.update_wasted_bytes();
        }
    }

    /// Bytes of the copied tombstones in a segment that still have to stay.
    fn kept_in(&self, segment: SegmentId) -> u64 {
        let (first, last) = (SegmentId(0), SegmentId(u32::MAX));
        self.kept.range((segment, first)..=(segment, last)).map(|(_, bytes)| bytes).sum()
    }

    /// Bytes of a segment without its header and its seal.
    fn usable_bytes(&self) -> u64 {
        self.inner.segment_bytes.saturating_sub(2 * PAGE)
    }

    /// Updates the number of wasted bytes: the unused ends of segments that are more than half full.
    pub(super) fn update_wasted_bytes(&self) {
        let (usable, rows) = (self.usable_bytes(), self.inner.index.segments());
        let stays = |id: &SegmentId| rows.get(id).is_some_and(|row| row.live_bytes > usable / 2);
        let ends = self.sealed.iter().filter(|(id, _)| stays(id));
        let wasted = ends.map(|(_, written_bytes)| usable.saturating_sub(*written_bytes)).sum();
        // After a start only the long ends are looked up, so the other segments count as having none.
        let sampled = rows.keys().filter(|id| stays(id) && **id != self.tail.segment).count();
        self.inner.free_space().set_wasted(wasted, sampled as u64 * usable);
    }

    /// The priority of a step that was requested with priority `asked`. While requests wait for the writer, they wait
    /// for the step, too, so it gets the priority of a client.
    fn urgency(&self, asked: Priority) -> Priority {
        if self.requests.is_empty() { asked } else { Priority::Client }
    }

    /// Copies the next records. The step ends after `bytes` if a request waits.
    async fn step(&mut self, priority: Priority, bytes: u64) -> Result<Step, StoreError> {
        self.settle_all().await;
        self.inner.check_works()?;
        let mut victim = match self.victim.take() {
            Some(victim) => victim,
            None => match self.choose(priority).await? {
                Some((segment, incarnation)) => self.inner.victim(segment, incarnation).await?,
                None => return Ok(Step::Nothing),
            },
        };
        // If this step fails, the segment is begun anew. Shards that were already copied do not live there any more.
        let mut records = StepRecords::default();
        while !records.is_end
            && records.bytes < self.inner.limits.compaction_step_bytes
            && (records.bytes < bytes || self.requests.is_empty())
        {
            victim.scan.set_priority(self.urgency(priority));
            if let Some(name) = victim.missed.pop() {
                self.inner.look_at_missed(&mut victim, name, &mut records).await?;
                records.is_end = victim.missed.is_empty();
            } else {
                self.inner.look(&mut victim, &mut records).await?;
            }
        }
        let (lost, is_end) = (std::mem::take(&mut records.lost), records.is_end);
        let priority = self.urgency(priority);
        let mut answers = Vec::new();
        let mut appends = VecDeque::new();
        for what in records.into_copies() {
            let (reply, answer) = oneshot::channel();
            answers.push(answer);
            appends.push_back(Append { what, priority, replies: vec![Reply::new(reply, None)] });
        }
        self.append_all(appends).await;
        self.settle_all().await;
        for answer in answers {
            answer.await.map_err(|_| StoreError::closed())??;
        }
        self.inner.forget(lost)?;
        if is_end {
            let missed = self.inner.index.shards_in(victim.segment, self.inner.limits.missed_shards);
            victim.missed = missed.map_err(|error| self.inner.index_failed(&error))?;
        }
        if !is_end || !victim.missed.is_empty() {
            self.victim = Some(victim);
            return Ok(Step::Moved);
        }
        let left = victim.segment;
        self.sealed.remove(&left);
        self.inner.free(victim).await?;
        self.kept.retain(|(segment, of), _| *segment != left && *of != left);
        self.update_wasted_bytes();
        Ok(Step::Freed)
    }
}

impl<D: Disk, K: Kv> Inner<D, K> {
    async fn victim(&self, segment: SegmentId, incarnation: u64) -> Result<Victim<D::File>, StoreError> {
        let file = self.file(segment).await.map_err(|error| StoreError::failed(&error))?;
        let scan =
            Scan::new(file, self.identity, (segment, incarnation), self.segment_bytes, Priority::Repair);
        Ok(Victim { segment, incarnation, scan, offset: PAGE, follows_large: false, missed: Vec::new() })
    }

    /// Adds the parts of the next record that have to be copied.
    async fn look(&self, victim: &mut Victim<D::File>, records: &mut StepRecords) -> Result<(), StoreError> {
        if !victim.follows_large {
            victim.scan.load(victim.offset..victim.offset + PAGE).await;
        }
        let next = match victim.scan.record_at(victim.offset).await? {
            PageContent::Record(record) => Some(record),
            PageContent::Newer(problem) => return Err(newer(victim.segment, &problem)),
            PageContent::Nothing => victim.scan.find(victim.offset + PAGE, u64::MAX, |_| true).await?,
        };
        let Some(record) = next else {
            records.is_end = true;
            return Ok(());
        };
        (victim.offset, victim.follows_large) = (record.end(), record.bytes() >= SKIPPED_BYTES_MIN);
        records.bytes = records.bytes.saturating_add((record.bytes() / 4).min(PASSED_BYTES_MAX));
        match &record.body {
            Body::Shard(_) | Body::Pack(_) => {
                let shards: Vec<_> = Location::all_in(&record).collect();
                for shard in shards {
                    self.look_at_shard(victim, &record, shard, records).await?;
                }
            }
            Body::Tombstones { count, payload_crc } => {
                let dead = tombstones(&victim.scan, &record, *count, *payload_crc).await?;
                let dead = dead.unwrap_or_default().into_iter();
                records.keep(dead.filter(|dead| self.is_needed(dead, victim.segment)).collect());
            }
            Body::Seal { .. } => records.is_end = true,
        }
        Ok(())
    }

    /// Adds a shard that the scan has not found. The shard is lost if the header of its record is damaged.
    async fn look_at_missed(
        &self,
        victim: &mut Victim<D::File>,
        name: ShardName,
        records: &mut StepRecords,
    ) -> Result<(), StoreError> {
        let Some(at) = self.locate(name)?.filter(|at| at.segment == victim.segment) else { return Ok(()) };
        records.bytes = records.bytes.saturating_add(PASSED_BYTES_MAX);
        match victim.scan.record_at(at.offset).await? {
            PageContent::Record(record) => {
                let is_it =
                    |(meta, of): &(&ShardMeta, Location)| meta.name == name && of.sequence == at.sequence;
                let shard = Location::all_in(&record).find(is_it);
                if let Some(shard) = shard {
                    return self.look_at_shard(victim, &record, shard, records).await;
                }
            }
            PageContent::Newer(problem) => return Err(newer(victim.segment, &problem)),
            PageContent::Nothing => {}
        }
        warn!(disk = %self.identity.disk, segment = %victim.segment, shard = %name, "damaged shards are not copied");
        self.note_damaged([name]);
        records.lost.push(name);
        Ok(())
    }

    async fn look_at_shard(
        &self,
        victim: &mut Victim<D::File>,
        record: &Record,
        (meta, at): (&ShardMeta, Location),
        records: &mut StepRecords,
    ) -> Result<(), StoreError> {
        let place = |at: Location| (at.segment, at.offset, at.sequence);
        if self.locate(meta.name)?.map(place) != Some(place(at)) {
            return Ok(());
        }
        // After a start, compaction may run before the node has learned the level. Unpacked copies might not fit.
        self.packs.fetch_or(at.in_pack.is_some(), Ordering::Relaxed);
        victim.scan.load(at.offset..record.end()).await;
        let buf = victim.scan.shard(record, &at).await?;
        let is_readable = buf.is_some();
        if !buf.as_ref().is_some_and(|buf| is_whole(buf, PAGE_BYTES, meta)) {
            let (disk, segment, offset) = (self.identity.disk, victim.segment, at.offset);
            warn!(%disk, shard = %meta.name, %segment, offset, is_readable, "a shard that is to be copied is damaged");
            self.note_damaged([meta.name]);
        }
        // The undamaged blocks of the shard are still served: its checksums tell them from the damaged ones.
        let Some(buf) = buf else {
            records.lost.push(meta.name);
            return Ok(());
        };
        let mut meta = meta.clone();
        meta.from = Some((victim.segment, victim.incarnation));
        records.bytes = records.bytes.saturating_add(buf.capacity() as u64);
        records.shards.push(RecordBody::Shard(Box::new(meta), buf));
        Ok(())
    }

    /// Whether a shard that the tombstone deletes may still lie in a segment that stays.
    fn is_needed(&self, dead: &Tombstone, leaving: SegmentId) -> bool {
        let row = self.index.segment(dead.segment);
        dead.segment != leaving && row.is_some_and(|row| row.incarnation == dead.incarnation)
    }

    fn forget(&self, lost: Vec<ShardName>) -> Result<(), StoreError> {
        let mut changes = Changes::new();
        lost.into_iter().for_each(|name| changes.remove(name));
        self.index.apply(changes).map_err(|error| self.index_failed(&error))
    }

    /// Frees the segment, which is durable when this returns.
    async fn free(&self, victim: Victim<D::File>) -> Result<(), StoreError> {
        let Victim { segment, incarnation, .. } = victim;
        self.index.flush().await.map_err(|error| self.index_failed(&error))?;
        let freed = async {
            let file = self.file(segment).await.map_err(|error| StoreError::failed(&error))?;
            // The segment may have been freed before a crash that left the index without this information.
            let on_disk =
                read_header(&file, &self.identity, segment).await?.map_or(0, |header| header.incarnation);
            let next = incarnation.max(on_disk).saturating_add(1);
            let durable_to = self.durable_to.load(Ordering::Acquire);
            let header =
                SegmentHeader { segment, incarnation: next, segment_bytes: self.segment_bytes, durable_to };
            let written = write_header(&self.identity, &file, &header).await;
            written.map_err(|error| self.fail(&error)).map(|()| next)
        };
        let next = freed.await?;
        let mut changes = Changes::new();
        changes.set_segment(segment, next, SegmentState::Free);
        self.index.apply(changes).map_err(|error| self.index_failed(&error))?;
        // The index must know of the free segment before the log uses it. If the seal that names the segment is
        // damaged, replay looks for the next records in free segments.
        self.index.flush().await.map_err(|error| self.index_failed(&error))?;
        debug!(disk = %self.identity.disk, %segment, "segment freed");
        Ok(())
    }
}

/// Bytes between the header and the seal of a segment; none when a record between them is damaged.
async fn written_bytes<F: env::DiskFile>(scan: &mut Scan<F>) -> Result<Option<u64>, StoreError> {
    let mut end = PAGE;
    while let PageContent::Record(record) = scan.record_at(end).await? {
        if matches!(record.body, Body::Seal { .. }) {
            return Ok(Some(end - PAGE));
        }
        end = record.end();
    }
    Ok(None)
}

/// Whether every block of the shard that begins at `start` matches its checksum.
pub(super) fn is_whole(record: &AlignedBuf, start: usize, meta: &ShardMeta) -> bool {
    let shard = record.as_slice().get(start..start + meta.shard_bytes as usize);
    shard.is_some_and(|shard| verify_blocks(shard, 0, &meta.block_crcs).is_ok())
}

/// The tombstones of a record; none when the record is damaged.
///
/// # Errors
///
/// `Busy`.
pub(super) async fn tombstones<F: env::DiskFile>(
    scan: &Scan<F>,
    record: &Record,
    count: u32,
    payload_crc: u32,
) -> Result<Option<Vec<Tombstone>>, StoreError> {
    let buf = scan.whole(record).await?;
    let payload = buf.as_ref().and_then(|buf| buf.as_slice().get(PAGE_BYTES..));
    Ok(payload.and_then(|payload| decode_tombstones(payload, count, payload_crc).ok()))
}
