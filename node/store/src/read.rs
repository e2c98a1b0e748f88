//! Reads shards from the places that the index names.
//!
//! Bytes that differ from what was written are damaged. An unresponsive disk is not damaged: it may come back with
//! all of its data. So bytes that cannot be read count as damaged only if a second attempt fails while the disk
//! returns other data.

use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use codec::{block_checksums, verify_blocks};
use env::{AlignedBuf, Disk, DiskFile, Kv, Priority, Read, StorageError, StorageErrorKind};
use proto::ShardName;
use proto::limits::BLOCK_BYTES;
use tracing::{info, warn};

use super::index::Location;
use super::inner::Inner;
use super::record::{PAGE_BYTES, PageAddress, Record, SegmentId, ShardMeta};
use super::scan::{is_there, pages_of};
use crate::StoreError;

/// Failed reads of a place before it counts as damaged. Hard disks take seconds for each.
const ATTEMPTS: u32 = 2;
/// The most segments that are tried to see whether the disk returns any data.
const SEGMENTS_TRIED_MAX: usize = 4;

/// Why a shard cannot be read from one place.
pub(super) enum ReadFailure {
    /// The number of damaged blocks, and the problem. A missing record counts as one block.
    Damaged(u64, String),
    /// The disk did not return the bytes.
    Withheld(String),
    Other(StoreError),
}

/// The meaning of a place that the disk fails to read, while it reads others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unreadable {
    /// The shard counts as damaged, so that it is repaired.
    IsDamage,
    /// The call fails, since the errors may pass and the shard may be intact.
    IsUnknown,
}

impl ReadFailure {
    fn of(error: &StorageError, what: &str) -> Self {
        match error.kind() {
            StorageErrorKind::Busy => Self::Other(StoreError::failed(error)),
            StorageErrorKind::NotFound => Self::Damaged(1, format!("{what}: {error}")),
            _ => Self::Withheld(format!("{what}: {error}")),
        }
    }
}

impl<D: Disk, K: Kv> Inner<D, K> {
    pub(super) fn locate(&self, name: ShardName) -> Result<Option<Location>, StoreError> {
        self.index.get(&name).map_err(|error| self.index_failed(&error))
    }

    /// The fields of a shard's record; none when the shard is absent or its record damaged.
    pub(super) async fn meta_if_there(
        &self,
        name: ShardName,
        priority: Priority,
        unreadable: Unreadable,
    ) -> Result<Option<ShardMeta>, StoreError> {
        match self.read_shard(name, None, priority, unreadable).await {
            Ok((meta, _)) => Ok(Some(meta)),
            Err(StoreError::NoSuchShard(_) | StoreError::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads blocks and verifies each. `wanted` is the first block and the number of blocks, or 0 for all to the end.
    pub(super) async fn read_verified(
        &self,
        name: ShardName,
        wanted: (usize, usize),
        priority: Priority,
    ) -> Result<(ShardMeta, Bytes, Range<usize>), StoreError> {
        let (meta, payload) = self.read_shard(name, Some(wanted), priority, Unreadable::IsDamage).await?;
        let (bytes, range) = payload.unwrap_or_default();
        Ok((meta, bytes, range))
    }

    /// Reads a shard. If compaction moves the shard meanwhile, it is read again from its new place.
    async fn read_shard(
        &self,
        name: ShardName,
        wanted: Option<(usize, usize)>,
        priority: Priority,
        unreadable: Unreadable,
    ) -> Result<(ShardMeta, Option<(Bytes, Range<usize>)>), StoreError> {
        let mut at = self.locate(name)?.ok_or(StoreError::NoSuchShard(name))?;
        let mut withheld = 0;
        loop {
            let (count, problem) = match self.read_at(name, &at, wanted, priority).await {
                Ok(read) => return Ok(read),
                Err(ReadFailure::Other(error)) => return Err(error),
                Err(ReadFailure::Damaged(count, problem)) => (count, problem),
                Err(ReadFailure::Withheld(problem)) => {
                    if !self.gives_anything(priority).await {
                        return Err(self.mark_unresponsive(problem));
                    }
                    withheld += 1;
                    if withheld < ATTEMPTS {
                        continue;
                    }
                    if unreadable == Unreadable::IsUnknown {
                        return Err(StoreError::Failed(problem));
                    }
                    (1, problem)
                }
            };
            let now = self.locate(name)?.ok_or(StoreError::NoSuchShard(name))?;
            if now == at {
                self.damaged_blocks.fetch_add(count, Ordering::Relaxed);
                let (disk, segment, offset) = (self.identity.disk, at.segment, at.offset);
                warn!(%disk, shard = %name, %segment, offset, problem, "damaged shard");
                return Err(StoreError::Damaged { name, problem });
            }
            (at, withheld) = (now, 0);
        }
    }

    /// Whether the disk returns any data.
    async fn gives_anything(&self, priority: Priority) -> bool {
        let segments: Vec<SegmentId> = self.index.segments().keys().copied().collect();
        let step = segments.len().div_ceil(SEGMENTS_TRIED_MAX).max(1);
        for segment in segments.into_iter().step_by(step) {
            if let Ok(file) = self.file(segment).await
                && is_there(&file, priority).await
            {
                return true;
            }
        }
        false
    }

    /// Marks the disk as unresponsive. This is reported until the disk can be read again.
    fn mark_unresponsive(&self, problem: String) -> StoreError {
        let mut silence = self.silence.lock();
        if silence.is_none() {
            warn!(disk = %self.identity.disk, problem, "no data can be read from the disk");
        }
        *silence = Some(problem.clone());
        StoreError::Failed(problem)
    }

    /// Why the disk was unresponsive at the last read.
    pub(super) fn last_silence(&self) -> Option<String> {
        self.silence.lock().clone()
    }

    /// As `last_silence`, but first tries whether the disk can be read again.
    pub(super) async fn silence(&self) -> Option<String> {
        let problem = self.last_silence()?;
        if !self.gives_anything(Priority::Client).await {
            return Some(problem);
        }
        info!(disk = %self.identity.disk, "the disk can be read again");
        *self.silence.lock() = None;
        None
    }

    async fn read_at(
        &self,
        name: ShardName,
        at: &Location,
        wanted: Option<(usize, usize)>,
        priority: Priority,
    ) -> Result<(ShardMeta, Option<(Bytes, Range<usize>)>), ReadFailure> {
        let incarnation = self.index.segment(at.segment).map_or(0, |row| row.incarnation);
        let shard = at.shard();
        let range = wanted.map(|wanted| block_range(name, shard.len(), wanted));
        let range = range.transpose().map_err(ReadFailure::Other)?;
        let start_of = |block: usize| shard.end.min(shard.start + block * BLOCK_BYTES);
        let span = range.as_ref().map_or(0..PAGE_BYTES, |range| start_of(range.start)..start_of(range.end));
        let pages = pages_of(&span);
        let read = |bytes: Range<usize>| Read {
            offset: at.offset + bytes.start as u64,
            buf: AlignedBuf::uncleared(bytes.len()),
        };
        // One read is enough when the blocks follow the header.
        let start = if pages.start > PAGE_BYTES { pages.start } else { 0 };
        let header = (start > 0).then(|| read(0..PAGE_BYTES));
        let batch = header.into_iter().chain([read(start..pages.end)]).collect();
        let file = self.file(at.segment).await;
        let file = file.map_err(|error| ReadFailure::of(&error, "its segment"))?;
        let mut answers = file.read(batch, priority).await.into_iter();
        let mut next = || match answers.next() {
            Some(Ok(buf)) => Ok(buf),
            Some(Err(error)) => Err(ReadFailure::of(&error, "it cannot be read")),
            None => {
                let text = "the disk engine did not answer a read".to_owned();
                Err(ReadFailure::Other(StoreError::Failed(text)))
            }
        };
        let place = PageAddress { segment: at.segment, incarnation, offset: at.offset };
        let first = next()?.freeze();
        let page = first.get(..PAGE_BYTES).unwrap_or_default();
        let meta = self.check_record(name, at, &place, page)?;
        let Some(range) = range else { return Ok((meta, None)) };
        let payload = if start == 0 { first } else { next()?.freeze() };
        if payload.len() < span.end - start {
            return Err(ReadFailure::Damaged(1, "its segment ends early".to_owned()));
        }
        let bytes = payload.slice(span.start - start..span.end - start);
        let crcs = meta.block_crcs.get(range.clone()).unwrap_or_default();
        let first = u32::try_from(range.start).unwrap_or(u32::MAX);
        if verify_blocks(&bytes, first, crcs).is_err() {
            return Err(damaged_blocks(first, &bytes, crcs));
        }
        Ok((meta, Some((bytes, range))))
    }

    pub(super) fn check_record(
        &self,
        name: ShardName,
        at: &Location,
        place: &PageAddress,
        page: &[u8],
    ) -> Result<ShardMeta, ReadFailure> {
        let record = Record::decode(&self.identity, place, page)
            .map_err(|problem| ReadFailure::Damaged(1, format!("its record: {problem}")))?;
        let place = |at: &Location| (at.sequence, at.bytes, at.shard());
        let found =
            Location::all_in(&record).find(|(meta, there)| meta.name == name && place(there) == place(at));
        let other = || ReadFailure::Damaged(1, "another record lies in its place".to_owned());
        found.map(|(meta, _)| meta.clone()).ok_or_else(other)
    }
}

fn damaged_blocks(first_block: u32, bytes: &[u8], crcs: &[u32]) -> ReadFailure {
    let found = block_checksums(bytes);
    let bad: Vec<u64> = (u64::from(first_block)..)
        .zip(found.iter().zip(crcs))
        .filter(|(_, (found, expected))| found != expected)
        .map(|(block, _)| block)
        .collect();
    ReadFailure::Damaged(bad.len() as u64, format!("blocks {bad:?} do not match their checksums"))
}

fn block_range(
    name: ShardName,
    shard_bytes: usize,
    (first, count): (usize, usize),
) -> Result<Range<usize>, StoreError> {
    let blocks = shard_bytes.div_ceil(BLOCK_BYTES);
    let end = if count == 0 { blocks } else { first.saturating_add(count) };
    if first < end && end <= blocks {
        return Ok(first..end);
    }
    Err(StoreError::Invalid(format!(
        "{count} blocks from {first} on of shard {name}, which has {blocks} blocks"
    )))
}
