//! Opening a log: from the index's position on, or from all segments.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{AlignedBuf, Disk, DiskFile, Kv, Priority, Read, StorageError, StorageErrorKind};
use tracing::{info, warn};

use super::index::{Changes, Index, IndexProblem, Position, SegmentRow, SegmentState};
use super::parts::{LogParts, RecoveryError, index_failed};
use super::record::{
    DiskIdentity, PAGE_BYTES, Record, RecordProblem, SEQUENCE_MAX, SegmentHeader, SegmentId,
    parse_segment_file, segment_file,
};
use super::scan::{Scan, read_header};
use super::writer::{Tail, write_header};
use super::{rebuild, replay};
use crate::StoreError;

const PAGE: u64 = PAGE_BYTES as u64;
/// The most shards that are removed from the index at once.
const FORGET_BATCH: usize = 1024;

/// Brings the index up to date, and finds the end of the log. All records that were found are durable when this
/// returns.
///
/// # Errors
///
/// `Busy`, `Failed`.
pub(super) async fn recover<D: Disk, K: Kv>(
    disk: &D,
    kv: K,
    identity: DiskIdentity,
    segment_bytes: u64,
    segments_read: &AtomicU64,
) -> Result<(Index<K>, Tail), StoreError> {
    let names = disk.list().await.map_err(|error| StoreError::failed(&error))?;
    // A process that died may have created segments whose names are not flushed.
    disk.flush_names().await.map_err(|error| StoreError::failed(&error))?;
    let there: BTreeSet<SegmentId> = names.iter().filter_map(parse_segment_file).collect();
    let (index, position) = match Index::load(kv.clone(), &identity, segment_bytes) {
        Ok(loaded) => (loaded.index, loaded.position),
        Err(problem @ IndexProblem::Storage(_)) => return Err(index_failed(&problem)),
        Err(problem) => {
            // After a swap, the bay still has the index of its earlier disk.
            if there.is_empty() && matches!(problem, IndexProblem::Foreign { .. }) {
                info!(disk = %identity.disk, "the new disk gets a new index");
            } else {
                warn!(disk = %identity.disk, %problem, "the index is made anew");
            }
            let index = Index::create(kv, &identity, segment_bytes).map_err(|error| index_failed(&error))?;
            (index, None)
        }
    };
    let mut parts = LogParts { disk, identity, segment_bytes, index, there, segments_read };
    let resumed = match position {
        Some(position) => parts.resume(position).await,
        None => Ok(None),
    };
    let tail = match resumed {
        Ok(Some(tail)) => tail,
        Ok(None) => parts.renew().await?,
        Err(RecoveryError::Unfit(problem)) => {
            warn!(disk = %identity.disk, %problem, "the index is made anew");
            parts.renew().await?
        }
        Err(RecoveryError::Store(error)) => return Err(error),
    };
    if tail.next > SEQUENCE_MAX / 2 {
        let last = tail.last;
        let text = format!(
            "a record has the number {last}, which no log ever reaches: this disk is damaged or forged"
        );
        return Err(StoreError::Failed(text));
    }
    // Which segments are free must be known after the next crash, too.
    parts.index.flush().await.map_err(|error| index_failed(&error))?;
    Ok((parts.index, tail))
}

impl<D: Disk, K: Kv> LogParts<'_, D, K> {
    /// Continues with the existing index; none when the log does not go on at the index's position.
    async fn resume(&mut self, position: Position) -> Result<Option<Tail>, RecoveryError> {
        let Some(mut tail) = replay::replay(self, position).await? else { return Ok(None) };
        self.reconcile(&mut tail).await?;
        Ok(Some(tail))
    }

    /// Rebuilds the index from nothing but the segments.
    async fn renew(&mut self) -> Result<Tail, StoreError> {
        if !self.there.is_empty() {
            info!(disk = %self.identity.disk, segments = self.there.len(), "the index is rebuilt from the segments");
        }
        let mut tail = self.rebuild_or_begin().await?;
        if self.correct_last_header(&tail).await? {
            // The first rebuild has taken the records of an earlier incarnation, which the log will overwrite.
            tail = Tail { damaged_records: tail.damaged_records.max(1), ..self.rebuild_or_begin().await? };
        }
        self.reconcile(&mut tail).await?;
        Ok(Tail { is_rebuilt: true, ..tail })
    }

    async fn rebuild_or_begin(&mut self) -> Result<Tail, StoreError> {
        self.index.wipe().map_err(|error| index_failed(&error))?;
        match rebuild::rebuild(self).await? {
            Some(tail) => Ok(tail),
            None => Ok(self.begin().await?),
        }
    }

    /// Gives the last segment the incarnation that its seal names, and returns whether its header had an earlier one. A rebuild
    /// takes the incarnation of a damaged header from the segment's records, which may all be from before the segment was freed.
    async fn correct_last_header(&self, tail: &Tail) -> Result<bool, StoreError> {
        let Some(file) = self.open_if_there(tail.segment).await? else { return Ok(false) };
        let header = read_header(&file, &self.identity, tail.segment).await?;
        if !header.is_ok_and(|header| header.incarnation < tail.incarnation) {
            return Ok(false);
        }
        let written = self.write_header(&file, tail.segment, tail.incarnation, tail.last).await;
        written.map_err(|error| StoreError::failed(&error))?;
        Ok(true)
    }

    pub(super) async fn open(&self, segment: SegmentId) -> Result<D::File, StorageError> {
        self.segments_read.fetch_add(1, Ordering::Relaxed);
        self.disk.open(&segment_file(segment)).await
    }

    /// Opens a segment; none when there is no such file. Any other error says nothing about the log.
    pub(super) async fn open_if_there(&self, segment: SegmentId) -> Result<Option<D::File>, StoreError> {
        match self.open(segment).await {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == StorageErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::failed(&error)),
        }
    }

    /// Writes a segment's header, which is durable when this returns.
    pub(super) async fn write_header(
        &self,
        file: &D::File,
        segment: SegmentId,
        incarnation: u64,
        durable_to: u64,
    ) -> Result<(), StorageError> {
        let header = SegmentHeader { segment, incarnation, segment_bytes: self.segment_bytes, durable_to };
        write_header(&self.identity, file, &header).await
    }

    pub(super) fn apply(&self, changes: Changes) -> Result<(), RecoveryError> {
        Ok(self.index.apply(changes)?)
    }

    /// Creates the first segment of a new log.
    async fn begin(&mut self) -> Result<Tail, RecoveryError> {
        let segment = (0..).map(SegmentId).find(|id| !self.there.contains(id)).unwrap_or(SegmentId(0));
        let made = async {
            let file = self.disk.create(&segment_file(segment), self.segment_bytes).await?;
            self.write_header(&file, segment, 1, 0).await?;
            self.disk.flush_names().await
        };
        made.await.map_err(|error| StoreError::failed(&error))?;
        self.there.insert(segment);
        let tail = Tail {
            segment,
            incarnation: 1,
            end: PAGE,
            last: 0,
            next: 1,
            damaged_records: 0,
            is_rebuilt: false,
        };
        let mut changes = Changes::new();
        changes.set_segment(segment, 1, SegmentState::InLog);
        changes.set_position(Position { segment, incarnation: 1, end: PAGE, sequence: 0 });
        self.apply(changes)?;
        Ok(tail)
    }

    /// Makes files and rows match:
    ///
    /// - Segments that were created and never used become free.
    /// - Segments that were freed without the index knowing it become free.
    /// - Segments whose file is gone are removed, with the rows of their shards.
    async fn reconcile(&self, tail: &mut Tail) -> Result<(), RecoveryError> {
        let rows = self.index.segments();
        for segment in self.there.iter().filter(|segment| !rows.contains_key(segment)) {
            self.adopt(*segment, tail.last).await?;
        }
        // A segment is freed only after the index has been flushed, so none of its shards lives there any more.
        let is_left = |segment: &SegmentId, row: &SegmentRow| {
            row.state != SegmentState::Free && row.live_shards == 0 && *segment != tail.segment
        };
        for (segment, row) in rows.iter().filter(|(segment, row)| is_left(segment, row)) {
            if let Some(file) = self.open_if_there(*segment).await?
                && let Ok(header) = read_header(&file, &self.identity, *segment).await?
                && header.incarnation > row.incarnation
            {
                self.free(*segment, &file, header.incarnation, tail.last).await?;
            }
        }
        for segment in rows.keys().filter(|segment| !self.there.contains(segment)) {
            let lost = self.forget(*segment)?;
            tail.damaged_records = tail.damaged_records.saturating_add(lost);
            warn!(disk = %self.identity.disk, %segment, shards = lost, "a segment is gone, with what was in it");
            if *segment == tail.segment {
                self.make_again(tail).await?;
                continue;
            }
            let mut changes = Changes::new();
            changes.remove_segment(*segment);
            self.apply(changes)?;
        }
        Ok(())
    }

    /// Creates the last segment of the log again, because its file is gone. The log goes on in the empty segment.
    async fn make_again(&self, tail: &mut Tail) -> Result<(), RecoveryError> {
        let (segment, incarnation) = (tail.segment, tail.incarnation.saturating_add(1));
        let made = async {
            let file = self.disk.create(&segment_file(segment), self.segment_bytes).await?;
            self.write_header(&file, segment, incarnation, tail.last).await?;
            self.disk.flush_names().await
        };
        made.await.map_err(|error| StoreError::failed(&error))?;
        (tail.incarnation, tail.end) = (incarnation, PAGE);
        tail.damaged_records = tail.damaged_records.saturating_add(1);
        let mut changes = Changes::new();
        changes.set_segment(segment, incarnation, SegmentState::InLog);
        changes.set_position(Position { segment, incarnation, end: PAGE, sequence: tail.last });
        self.apply(changes)
    }

    /// Renames a file that does not belong to this disk. The file is not deleted, and its new name conflicts with no
    /// other.
    async fn put_aside(&self, segment: SegmentId, problem: &RecordProblem) -> Result<(), StorageError> {
        let names = self.disk.list().await?;
        let mut aside = (0_u32..).filter_map(|number| format!("foreign-{number}-{segment}").parse().ok());
        let Some(name) = aside.find(|name| !names.contains(name)) else { return Ok(()) };
        warn!(disk = %self.identity.disk, %segment, %problem, %name, "a file that is no segment of this disk is put aside");
        self.disk.rename(&segment_file(segment), &name).await?;
        self.disk.flush_names().await
    }

    /// Handles the file of a segment that the index does not know.
    async fn adopt(&self, segment: SegmentId, last: u64) -> Result<(), RecoveryError> {
        let file = self.open(segment).await.map_err(|error| StoreError::failed(&error))?;
        let is_empty = is_empty(&file).await?;
        let problem = match read_header(&file, &self.identity, segment).await? {
            Ok(header) => {
                let at = (segment, header.incarnation);
                let mut scan =
                    Scan::new(file.clone(), self.identity, at, self.segment_bytes, Priority::Client);
                let counts = |record: &Record| record.sequence <= last;
                if !is_empty && scan.find(PAGE, u64::MAX, counts).await?.is_some() {
                    return Err(RecoveryError::Unfit(format!(
                        "the index does not know {segment}, which is in use"
                    )));
                }
                return self.free(segment, &file, header.incarnation, last).await;
            }
            Err(problem) => problem,
        };
        drop(file);
        let gone = match problem {
            // The segment was being created when the power failed.
            RecordProblem::Block(_) if is_empty => self.remove(segment).await,
            problem => self.put_aside(segment, &problem).await,
        };
        gone.map_err(|error| StoreError::failed(&error).into())
    }

    /// Frees a segment. The log may have gone on there just before its end, with records that were never
    /// acknowledged. These records must never count.
    async fn free(
        &self,
        segment: SegmentId,
        file: &D::File,
        known: u64,
        last: u64,
    ) -> Result<(), RecoveryError> {
        let incarnation = known.saturating_add(1);
        let written = self.write_header(file, segment, incarnation, last).await;
        written.map_err(|error| StoreError::failed(&error))?;
        let mut changes = Changes::new();
        changes.set_segment(segment, incarnation, SegmentState::Free);
        self.apply(changes)
    }

    async fn remove(&self, segment: SegmentId) -> Result<(), StorageError> {
        self.disk.remove(&segment_file(segment)).await?;
        self.disk.flush_names().await
    }

    fn forget(&self, segment: SegmentId) -> Result<u64, RecoveryError> {
        let mut all = 0_u64;
        loop {
            let lost = self.index.shards_in(segment, FORGET_BATCH)?;
            if lost.is_empty() {
                return Ok(all);
            }
            all = all.saturating_add(lost.len() as u64);
            let mut changes = Changes::new();
            lost.into_iter().for_each(|name| changes.remove(name));
            self.apply(changes)?;
        }
    }
}

/// Whether no record was ever written after the header.
async fn is_empty<F: DiskFile>(file: &F) -> Result<bool, StoreError> {
    let batch = vec![Read { offset: PAGE, buf: AlignedBuf::zeroed(PAGE_BYTES) }];
    match file.read(batch, Priority::Client).await.pop() {
        Some(Ok(page)) => Ok(page.as_slice().iter().all(|byte| *byte == 0)),
        Some(Err(error)) if error.kind() == StorageErrorKind::Busy => Err(StoreError::failed(&error)),
        Some(Err(_)) | None => Ok(false),
    }
}
