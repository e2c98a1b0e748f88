//! Scans the records of a segment.

use std::collections::VecDeque;
use std::future::{Future, poll_fn, ready};
use std::ops::Range;
use std::pin::Pin;
use std::task::Poll;

use env::{AlignedBuf, DiskFile, Lock, Priority, Read, StorageError, StorageErrorKind};

use super::index::Location;
use super::record::{DiskIdentity, PAGE_BYTES, PageAddress, Record, RecordProblem, SegmentHeader, SegmentId};
use crate::StoreError;

const PAGE: u64 = PAGE_BYTES as u64;
/// Bytes of one read where records are small.
const CHUNK_BYTES: u64 = 512 << 10;
/// Chunks that are read ahead while one is processed.
const CHUNKS_AHEAD: usize = 3;
/// The payload of a record that is larger than this is not read.
const LARGE_BYTES: u64 = 64 << 10;
/// The least bytes of a read for a compaction. A hard disk reads them in about the time of a seek.
const LOAD_BYTES: u64 = 1 << 20;
/// Failed reads of the same bytes before they count as damaged.
const ATTEMPTS: u32 = 6;
/// Pages of a file that are tried to see whether the file can be read at all.
const PROBES: u64 = 8;

/// A scan of one segment, in one incarnation.
pub(super) struct Scan<F> {
    file: F,
    identity: DiskIdentity,
    segment: SegmentId,
    incarnation: u64,
    segment_bytes: u64,
    priority: Priority,
    /// The bytes of the last read, and their offset.
    chunk: Option<(u64, AlignedBuf)>,
    chunk_bytes: u64,
    /// The chunks after it, which are read while this chunk is processed. The lock is never contended.
    ahead: Lock<VecDeque<Prefetch>>,
    /// The end of the last [`load`](Self::load), which may have failed; 0 before the first one.
    loaded_to: u64,
}

/// A read that is under way, and its range.
struct Prefetch {
    offset: u64,
    end: u64,
    read: Pin<Box<dyn Future<Output = Answer> + Send>>,
}

/// The bytes, or why they are damaged; an error when it is unknown whether they are damaged.
type Answer = Result<Result<AlignedBuf, String>, StoreError>;

/// The content of a place.
pub(super) enum PageContent {
    Record(Record),
    /// There is no record of this log and incarnation.
    Nothing,
    /// The record was written by a later version of this software.
    Newer(String),
}

impl<F: DiskFile> Scan<F> {
    pub(super) fn new(
        file: F,
        identity: DiskIdentity,
        (segment, incarnation): (SegmentId, u64),
        segment_bytes: u64,
        priority: Priority,
    ) -> Self {
        let chunk_bytes = CHUNK_BYTES;
        let ahead = Lock::new(VecDeque::new());
        Self {
            file,
            identity,
            segment,
            incarnation,
            segment_bytes,
            priority,
            chunk: None,
            chunk_bytes,
            ahead,
            loaded_to: 0,
        }
    }

    /// Sets the priority of all later reads.
    pub(super) fn set_priority(&mut self, priority: Priority) {
        self.priority = priority;
    }

    /// Reads these bytes and the following ones at once, so that the next records and shards take no reads of their own. If
    /// that fails, they are read one by one. A scan that uses this does not read ahead otherwise.
    pub(super) async fn load(&mut self, bytes: Range<u64>) {
        let end = (bytes.end + PAGE).max(bytes.start + LOAD_BYTES).min(self.segment_bytes);
        if bytes.end <= self.loaded_to || end <= bytes.start {
            return;
        }
        self.loaded_to = end;
        let length = usize::try_from(end - bytes.start).unwrap_or(PAGE_BYTES);
        let read = read_once(&self.file, bytes.start, length, self.priority).await;
        self.chunk = read.ok().map(|chunk| (bytes.start, chunk));
    }

    /// The record at this offset.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`. A damaged page counts as [`PageContent::Nothing`].
    pub(super) async fn record_at(&mut self, offset: u64) -> Result<PageContent, StoreError> {
        if offset < PAGE || offset.saturating_add(PAGE) > self.segment_bytes {
            return Ok(PageContent::Nothing);
        }
        let place = PageAddress { segment: self.segment, incarnation: self.incarnation, offset };
        let identity = self.identity;
        let Ok(page) = self.page(offset).await? else { return Ok(PageContent::Nothing) };
        Ok(match Record::decode(&identity, &place, page) {
            Ok(record) if record.end() > self.segment_bytes => PageContent::Nothing,
            Ok(record) => {
                self.chunk_bytes = if record.bytes() > LARGE_BYTES { PAGE } else { CHUNK_BYTES };
                PageContent::Record(record)
            }
            Err(problem) if problem.is_newer() => PageContent::Newer(problem.to_string()),
            Err(_) => PageContent::Nothing,
        })
    }

    /// Decodes the page at a place that may belong to another incarnation than this scan.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`.
    pub(super) async fn decode_at(
        &mut self,
        place: &PageAddress,
    ) -> Result<Result<Record, RecordProblem>, StoreError> {
        self.chunk_bytes = CHUNK_BYTES;
        let identity = self.identity;
        let page = self.page(place.offset).await?;
        Ok(Record::decode(&identity, place, page.unwrap_or_default()))
    }

    /// The first record from `from` up to `to` for which `wanted` returns true.
    ///
    /// # Errors
    ///
    /// `Busy`; `Failed`, also when a record of a later version is found on the way.
    pub(super) async fn find(
        &mut self,
        from: u64,
        to: u64,
        mut wanted: impl FnMut(&Record) -> bool,
    ) -> Result<Option<Record>, StoreError> {
        self.chunk_bytes = CHUNK_BYTES;
        let mut offset = from;
        while offset < to.min(self.segment_bytes) {
            match self.record_at(offset).await? {
                PageContent::Record(record) if wanted(&record) => return Ok(Some(record)),
                PageContent::Newer(problem) => return Err(newer(self.segment, &problem)),
                PageContent::Record(_) | PageContent::Nothing => {}
            }
            self.chunk_bytes = CHUNK_BYTES;
            offset += PAGE;
        }
        Ok(None)
    }

    /// The first record of the segment that can be read.
    ///
    /// # Errors
    ///
    /// As [`find`](Self::find).
    pub(super) async fn first(&mut self) -> Result<Option<Record>, StoreError> {
        self.chunk_bytes = PAGE;
        match self.record_at(PAGE).await? {
            PageContent::Record(record) => Ok(Some(record)),
            PageContent::Newer(problem) => Err(newer(self.segment, &problem)),
            PageContent::Nothing => self.find(PAGE, u64::MAX, |_| true).await,
        }
    }

    /// A whole record, its page included; none when it is damaged.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`.
    pub(super) async fn whole(&self, record: &Record) -> Result<Option<AlignedBuf>, StoreError> {
        let bytes = usize::try_from(record.bytes()).unwrap_or(usize::MAX);
        let buf = self.read(record.place.offset, bytes).await?;
        Ok(buf.ok().filter(|buf| buf.len() == bytes))
    }

    /// A page for a record, and then the bytes of a shard; none when they cannot be read. Of a pack, only the pages of
    /// this shard are read, so that a bad sector elsewhere does not cost it.
    ///
    /// # Errors
    ///
    /// `Busy`, `Failed`.
    pub(super) async fn shard(
        &self,
        record: &Record,
        at: &Location,
    ) -> Result<Option<AlignedBuf>, StoreError> {
        if at.in_pack.is_none() {
            return self.whole(record).await;
        }
        let (shard, pages) = (at.shard(), pages_of(&at.shard()));
        let Ok(read) = self.read(at.offset + pages.start as u64, pages.len()).await? else { return Ok(None) };
        Ok(read.as_slice().get(shard.start - pages.start..shard.end - pages.start).map(|bytes| {
            let mut buf = AlignedBuf::zeroed(PAGE_BYTES + bytes.len());
            buf.as_mut_slice()[PAGE_BYTES..].copy_from_slice(bytes);
            buf
        }))
    }

    async fn page(&mut self, offset: u64) -> Result<Result<&[u8], String>, StoreError> {
        let is_inside = |(start, chunk): &(u64, AlignedBuf)| {
            *start <= offset && offset + PAGE <= start + chunk.len() as u64
        };
        if !self.chunk.as_ref().is_some_and(is_inside) {
            self.chunk = self.arrived(offset).await?;
        }
        if !self.chunk.as_ref().is_some_and(is_inside) {
            let bytes = self.chunk_bytes.min(self.segment_bytes - offset).max(PAGE);
            let mut read = self.read(offset, usize::try_from(bytes).unwrap_or(PAGE_BYTES)).await?;
            if read.is_err() && bytes > PAGE {
                // One bad sector must not hide the pages beside it.
                read = self.read(offset, PAGE_BYTES).await?;
            }
            match read {
                Ok(chunk) => self.chunk = Some((offset, chunk)),
                Err(problem) => return Ok(Err(problem)),
            }
        }
        self.read_ahead().await;
        let page = self.chunk.as_ref().and_then(|(start, chunk)| {
            let at = usize::try_from(offset - start).ok()?;
            chunk.as_slice().get(at..at + PAGE_BYTES)
        });
        Ok(page.ok_or_else(|| "the file ends early".to_owned()))
    }

    /// The chunk with this page, if it was read ahead; none when the chunk cannot be read as a whole.
    async fn arrived(&mut self, page: u64) -> Result<Option<(u64, AlignedBuf)>, StoreError> {
        let ahead = self.ahead.get_mut();
        let has_page = |ahead: &Prefetch| ahead.offset <= page && page + PAGE <= ahead.end;
        let Some(Prefetch { offset, read, .. }) = ahead.pop_front().filter(has_page) else {
            ahead.clear();
            return Ok(None);
        };
        Ok(read.await?.ok().map(|chunk| (offset, chunk)))
    }

    /// Begins to read the next chunks, where records are small.
    async fn read_ahead(&mut self) {
        let ahead = self.ahead.get_mut();
        let Some((start, chunk)) = &self.chunk else { return };
        if chunk.len() as u64 != CHUNK_BYTES || self.chunk_bytes != CHUNK_BYTES || self.loaded_to > 0 {
            return;
        }
        while ahead.len() < CHUNKS_AHEAD {
            let offset = ahead.back().map_or(start + chunk.len() as u64, |last| last.end);
            let end = self.segment_bytes.min(offset + CHUNK_BYTES);
            let Some(bytes) = end.checked_sub(offset).and_then(|bytes| usize::try_from(bytes).ok()) else {
                return;
            };
            if bytes == 0 {
                return;
            }
            let (file, priority) = (self.file.clone(), self.priority);
            let mut read: Pin<Box<dyn Future<Output = Answer> + Send>> =
                Box::pin(async move { read_surely(&file, offset, bytes, priority).await });
            // The read begins with the first poll.
            match poll_fn(|context| Poll::Ready(read.as_mut().poll(context))).await {
                Poll::Pending => {}
                Poll::Ready(Ok(answer)) => read = Box::pin(ready(Ok(answer))),
                // The caller that needs the page tries again.
                Poll::Ready(Err(_)) => return,
            }
            ahead.push_back(Prefetch { offset, end, read });
        }
    }

    /// Reads whole pages, or copies them from the chunk.
    async fn read(&self, offset: u64, bytes: usize) -> Result<Result<AlignedBuf, String>, StoreError> {
        let loaded = self.chunk.as_ref().and_then(|(start, chunk)| {
            chunk.as_slice().get(usize::try_from(offset.checked_sub(*start)?).ok()?..)?.get(..bytes)
        });
        let Some(loaded) = loaded else { return read_surely(&self.file, offset, bytes, self.priority).await };
        let mut buf = AlignedBuf::uncleared(bytes);
        buf.as_mut_slice().copy_from_slice(loaded);
        Ok(Ok(buf))
    }
}

/// Extends a range of bytes to whole pages.
pub(super) fn pages_of(bytes: &Range<usize>) -> Range<usize> {
    bytes.start - bytes.start % PAGE_BYTES..bytes.end.next_multiple_of(PAGE_BYTES)
}

/// Reads bytes that decide which records the log has. A transient error must not be taken for damage, because the
/// records would then be forgotten. So a failed read is repeated. The bytes count as damaged only if other parts of
/// the file can be read meanwhile.
///
/// # Errors
///
/// `Busy`; `Failed` when the disk seems to be gone. Damaged bytes are not an error but part of the result.
async fn read_surely<F: DiskFile>(
    file: &F,
    offset: u64,
    bytes: usize,
    priority: Priority,
) -> Result<Result<AlignedBuf, String>, StoreError> {
    let mut attempts = 0;
    loop {
        let error = match read_once(file, offset, bytes, priority).await {
            Ok(buf) => return Ok(Ok(buf)),
            Err(error) if error.kind() == StorageErrorKind::Busy => return Err(StoreError::failed(&error)),
            Err(error) => error,
        };
        attempts += 1;
        if attempts == ATTEMPTS {
            return Ok(Err(error.to_string()));
        }
        if attempts == ATTEMPTS - 1 && !is_there(file, priority).await {
            return Err(StoreError::Failed(error.to_string()));
        }
    }
}

/// Whether at least one of `PROBES` pages of the file can be read.
pub(super) async fn is_there<F: DiskFile>(file: &F, priority: Priority) -> bool {
    let bytes = file.size().await.unwrap_or_default();
    for part in 0..PROBES {
        let offset = bytes / PROBES / PAGE * PAGE * part;
        if read_once(file, offset, PAGE_BYTES, priority).await.is_ok() {
            return true;
        }
    }
    false
}

async fn read_once<F: DiskFile>(
    file: &F,
    offset: u64,
    bytes: usize,
    priority: Priority,
) -> Result<AlignedBuf, StorageError> {
    let batch = vec![Read { offset, buf: AlignedBuf::uncleared(bytes) }];
    let no_answer = || StorageError::new(StorageErrorKind::Io, "the disk engine did not answer a read");
    file.read(batch, priority).await.pop().unwrap_or_else(|| Err(no_answer()))
}

/// Reads the header of a segment.
///
/// # Errors
///
/// `Busy`; `Failed`, also for a header of a later version. Any other problem of the header is part of the result.
pub(super) async fn read_header<F: DiskFile>(
    file: &F,
    identity: &DiskIdentity,
    segment: SegmentId,
) -> Result<Result<SegmentHeader, RecordProblem>, StoreError> {
    let page = read_surely(file, 0, PAGE_BYTES, Priority::Client).await?;
    let header = SegmentHeader::decode(identity, page.as_ref().map_or(&[], AlignedBuf::as_slice));
    match header.and_then(|header| header.is_of(segment).map(|()| header)) {
        Err(problem) if problem.is_newer() => Err(newer(segment, &problem.to_string())),
        header => Ok(header),
    }
}

/// The error for a segment of a later version, which must not be changed.
pub(super) fn newer(segment: SegmentId, problem: &str) -> StoreError {
    StoreError::Failed(format!("{segment} was written by a later version: {problem}; upgrade this node"))
}
