//! The writer of one disk: the only task that changes its log.
//!
//! All waiting requests are laid out at the end of the log as one batch, written, and flushed. On a solid-state disk, the next
//! batch is already on its way meanwhile, unless it is small. Any other batch waits for the one before it, so that more records
//! share a flush. The index learns of the batches in the order of the log. Only then are the requests answered.

mod batching;
mod packing;

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::disk::Medium;
use env::{AlignedBuf, Disk, DiskFile, Kv, Priority, StorageError, StorageErrorKind, Write};
use futures_util::StreamExt;
use futures_util::future::{join, join3, poll_immediate};
use futures_util::stream::FuturesOrdered;
use proto::ShardName;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::free_space::SPARE;
use super::index::{Changes, Location, Position, SegmentRow, SegmentState};
use super::record::{
    Body, DiskIdentity, PAGE_BYTES, PageAddress, Record, SegmentHeader, SegmentId, ShardMeta, Tombstone,
    encode_tombstones, segment_file, tombstones_bytes,
};
use super::scan::{Scan, read_header};
use crate::StoreError;
use crate::inner::{Claim, Inner};
use crate::mark;
use batching::Batching;
pub(super) use batching::UNFLUSHED_BYTES_MAX;

const PAGE: u64 = PAGE_BYTES as u64;
/// Records of at most `SMALL_BYTES` are combined into writes of at most `COMBINED_BYTES_MAX`.
const SMALL_BYTES: usize = (64 << 10) + PAGE_BYTES;
const COMBINED_BYTES_MAX: usize = 512 << 10;
/// A batch with fewer bytes begins only when no other batch is under way.
const ALONE_BYTES_MAX: u64 = 512 << 10;
/// The index is flushed after this many segments or bytes of the log, or after the records that the limits allow.
const CHECKPOINT_SEGMENTS: u64 = 8;
const CHECKPOINT_BYTES: u64 = 64 << 20;

/// The segment that is being compacted.
pub(super) struct Victim<F> {
    pub(super) segment: SegmentId,
    pub(super) incarnation: u64,
    pub(super) scan: Scan<F>,
    /// All live records before this offset have been copied.
    pub(super) offset: u64,
    /// Whether the record before this offset is large.
    pub(super) follows_large: bool,
    /// Shards that the index still had in the segment at the end of the scan.
    pub(super) missed: Vec<ShardName>,
}

/// A request to the writer.
pub(super) enum Request {
    Append(Append),
    Compact(oneshot::Sender<Result<bool, StoreError>>),
    ConfirmEnd,
}

/// A record that is to be written.
pub(super) struct Append {
    pub(super) what: RecordBody,
    pub(super) priority: Priority,
    /// They receive the result once the record is durable or has failed.
    pub(super) replies: Vec<Reply>,
}

/// The caller that waits for a record.
pub(super) struct Reply {
    to: oneshot::Sender<Result<(), StoreError>>,
    claim: Option<Claim>,
}

impl Reply {
    /// `claim` is released before the answer is sent.
    pub(super) fn new(to: oneshot::Sender<Result<(), StoreError>>, claim: Option<Claim>) -> Self {
        Self { to, claim }
    }

    fn send(self, result: Result<(), StoreError>) {
        drop(self.claim);
        // The caller may be gone.
        self.to.send(result).ok();
    }
}

/// The content of a record that is to be written.
pub(super) enum RecordBody {
    /// A shard, in a buffer with room for the record's page. `created` is 0 for a new shard.
    Shard(Box<ShardMeta>, AlignedBuf),
    /// Small shards, each at its place in the buffer.
    Pack(Vec<ShardMeta>, AlignedBuf),
    /// Tombstones. `sequence` is 0 for a new tombstone.
    Tombstones(Vec<Tombstone>),
}

impl Append {
    fn bytes(&self) -> u64 {
        match &self.what {
            RecordBody::Shard(_, buf) | RecordBody::Pack(_, buf) => buf.capacity() as u64,
            RecordBody::Tombstones(tombstones) => PAGE + tombstones_bytes(tombstones.len()) as u64,
        }
    }

    /// Segments that must stay free if this record needs a new segment. Deletions and copies need fewer, because they
    /// make room. Copies need none, because compaction consists of copies and must never wait for itself.
    fn spare(&self) -> u64 {
        match &self.what {
            RecordBody::Shard(meta, _) if meta.created == 0 => 2,
            RecordBody::Pack(shards, _) if shards.iter().any(|meta| meta.created == 0) => 2,
            RecordBody::Tombstones(tombstones) if tombstones.iter().any(|new| new.sequence == 0) => 1,
            RecordBody::Shard(..) | RecordBody::Pack(..) | RecordBody::Tombstones(_) => 0,
        }
    }

    fn refuse(self, error: &StoreError) {
        for reply in self.replies {
            reply.send(Err(error.clone()));
        }
    }
}

/// The end of the log.
#[derive(Clone, Debug)]
pub(super) struct Tail {
    /// Whether the index had to be rebuilt from the segments.
    pub(super) is_rebuilt: bool,
    pub(super) segment: SegmentId,
    pub(super) incarnation: u64,
    /// The offset where the next record begins.
    pub(super) end: u64,
    /// The sequence of the last record.
    pub(super) last: u64,
    /// The sequence of the next record.
    pub(super) next: u64,
    /// Damaged records that were found on the way to the end of the log.
    pub(super) damaged_records: u64,
}

/// The change that the index learns once the record is durable.
enum Effect {
    Shards(Box<Record>),
    Tombstones(Vec<Tombstone>),
    /// The log goes on in this segment, in this incarnation.
    Seal(SegmentId, u64),
}

/// The part of a batch that is needed once the batch is durable.
struct Pending {
    effects: Vec<Effect>,
    replies: Vec<Reply>,
    bytes: u64,
}

impl Pending {
    fn answer(self, result: &Result<(), StoreError>) {
        for reply in self.replies {
            reply.send(result.clone());
        }
    }
}

/// A batch whose write and flush have ended, with or without success.
struct Ended {
    result: Result<(), StorageError>,
    /// The end of the log after the batch.
    position: Position,
    pending: Pending,
}

/// The state of the writer.
pub(super) struct Writer<D: Disk, K: Kv> {
    pub(super) inner: Arc<Inner<D, K>>,
    pub(super) requests: mpsc::Receiver<Request>,
    /// Receives each segment in which the log goes on.
    begun: mpsc::Sender<SegmentId>,
    /// Batches on their way to the disk, in the order of the log.
    under_way: FuturesOrdered<Pin<Box<dyn Future<Output = Ended> + Send>>>,
    /// Notified when the index should be flushed.
    checkpoint: mpsc::Sender<()>,
    /// Bytes and records that the index has learned of since the last checkpoint.
    learned: (u64, u64),
    batching: Batching,
    pub(super) tail: Tail,
    /// The last segment has been written up to this offset at some time, if only with zeros.
    written_to: u64,
    pub(super) victim: Option<Victim<D::File>>,
    /// Bytes that had been written to each segment when it was sealed, as far as this is known since the log was
    /// opened.
    pub(super) sealed: BTreeMap<SegmentId, u64>,
    /// Bytes of tombstones that compaction has copied, by the segment that holds the tombstones and the segment of
    /// the deleted shards. While both segments exist, compacting the first one does not reclaim these bytes.
    pub(super) kept: BTreeMap<(SegmentId, SegmentId), u64>,
    /// Compaction failed, and is tried again after the next request.
    pub(super) is_stalled: bool,
    /// Closed when the writer ends.
    _over: oneshot::Sender<()>,
}

/// Serves requests until no caller is left.
pub(super) async fn run<D: Disk, K: Kv>(
    inner: Arc<Inner<D, K>>,
    requests: mpsc::Receiver<Request>,
    tail: Tail,
) {
    let (checkpoint, checkpoints) = mpsc::channel(1);
    let (begun, segments_begun) = mpsc::channel(1);
    let (ends, over) = oneshot::channel();
    begun.try_send(tail.segment).ok();
    let is_rotating = inner.disk.hardware().await.device.is_some_and(|device| device.is_rotating);
    let medium = if is_rotating { Medium::Rotating } else { Medium::Solid };
    let writer = Writer {
        inner: inner.clone(),
        requests,
        begun,
        under_way: FuturesOrdered::new(),
        checkpoint,
        learned: (0, 0),
        batching: Batching::of(medium, inner.segment_bytes),
        written_to: batching::written_to(&tail, inner.segment_bytes),
        tail,
        victim: None,
        sealed: BTreeMap::new(),
        kept: BTreeMap::new(),
        is_stalled: false,
        _over: ends,
    };
    let aside = join3(
        checkpoint_all(inner.clone(), checkpoints),
        make_ahead(inner.clone(), segments_begun),
        mark_damage(inner, over),
    );
    join(writer.write_all(), aside).await;
}

impl<D: Disk, K: Kv> Writer<D, K> {
    async fn write_all(mut self) {
        loop {
            let mut asked = Vec::new();
            // Compaction that is due goes on while no request waits. Otherwise the disk is left idle.
            match self.requests.try_recv() {
                Ok(request) => asked.push(request),
                Err(mpsc::error::TryRecvError::Empty) if self.is_compaction_due() => {}
                Err(_) => match self.next_request().await {
                    Some(request) => {
                        asked.push(request);
                        // Shards that have arrived together share one write.
                        env::yield_now().await;
                    }
                    None => return self.settle_all().await,
                },
            }
            self.is_stalled &= asked.is_empty();
            let mut bytes = self.gather(&mut asked);
            while bytes < ALONE_BYTES_MAX
                && let Some(ended) = self.under_way.next().await
            {
                self.settle(ended);
                bytes = self.gather(&mut asked);
            }
            let mut appends = VecDeque::new();
            for request in asked {
                match request {
                    Request::Append(append) => appends.push_back(append),
                    Request::ConfirmEnd => self.confirm_end().await,
                    Request::Compact(reply) => {
                        reply.send(self.compact_one(Priority::Repair).await).ok();
                    }
                }
            }
            self.append_all(appends).await;
            if self.is_compaction_due() {
                // Compaction processes as many bytes as were written, so that it reclaims dead space at the rate at
                // which it appears.
                self.compact_some(bytes).await;
            }
        }
    }

    /// Writes the header of the last segment again, with the present `durable_to`. Only its first sector changes, so a power
    /// loss leaves the old header or the new one.
    async fn confirm_end(&mut self) {
        self.settle_all().await;
        let (inner, Tail { segment, incarnation, .. }) = (&*self.inner, self.tail.clone());
        let (segment_bytes, durable_to) = (inner.segment_bytes, inner.durable_to.load(Ordering::Acquire));
        let header = SegmentHeader { segment, incarnation, segment_bytes, durable_to };
        let write = async { write_header(&inner.identity, &inner.file(segment).await?, &header).await };
        if inner.check_works().is_ok()
            && let Err(error) = write.await
        {
            inner.confirmed_to.store(0, Ordering::Relaxed);
            inner.fail(&error);
        }
    }

    /// Waits for the next request, and settles the batches that end meanwhile.
    async fn next_request(&mut self) -> Option<Request> {
        loop {
            // Either order is correct, so this is not `biased`, and the simulator tries both.
            tokio::select! {
                request = self.requests.recv() => return request,
                Some(ended) = self.under_way.next() => self.settle(ended),
            }
        }
    }

    /// Takes waiting requests, up to one batch, and returns their bytes.
    fn gather(&mut self, asked: &mut Vec<Request>) -> u64 {
        let bytes_of = |request: &Request| match request {
            Request::Append(append) => append.bytes(),
            Request::Compact(_) | Request::ConfirmEnd => 0,
        };
        let mut bytes: u64 = asked.iter().map(bytes_of).sum();
        while bytes < self.batching.bytes
            && asked.len() < self.inner.limits.batch_records
            && let Ok(request) = self.requests.try_recv()
        {
            bytes = bytes.saturating_add(bytes_of(&request));
            asked.push(request);
        }
        bytes
    }

    /// Writes the records, in order, in batches of one segment each.
    pub(super) async fn append_all(&mut self, mut appends: VecDeque<Append>) {
        if self.inner.packs.load(Ordering::Relaxed) {
            appends = packing::pack(appends, self.inner.segment_bytes);
        }
        while let Some(first) = appends.pop_front() {
            if let Err(error) = self.inner.check_works() {
                first.refuse(&error);
                continue;
            }
            if !self.fits(self.tail.end, first.bytes())
                && let Err(error) = self.switch(first.bytes(), first.spare()).await
            {
                first.refuse(&error);
                continue;
            }
            let mut end = self.tail.end.saturating_add(first.bytes());
            let mut batch = vec![first];
            while appends.front().is_some_and(|next| self.fits(end, next.bytes()))
                && let Some(next) = appends.pop_front()
            {
                end = end.saturating_add(next.bytes());
                batch.push(next);
            }
            self.write(batch).await;
        }
    }

    /// Whether a record fits the segment, with the seal after it.
    fn fits(&self, end: u64, bytes: u64) -> bool {
        end.saturating_add(bytes).saturating_add(PAGE) <= self.inner.segment_bytes
    }

    async fn write(&mut self, batch: Vec<Append>) {
        let inner = self.inner.clone();
        let mut tail = self.tail.clone();
        let durable_to = inner.durable_to.load(Ordering::Acquire);
        let (mut writes, mut effects, mut replies) = (Vec::new(), Vec::new(), Vec::new());
        let priority = batch.iter().map(|append| append.priority).min().unwrap_or(Priority::Client);
        for Append { what, replies: waiting, .. } in batch {
            let (buf, effect) = lay_out(&inner, &mut tail, durable_to, what);
            if let Effect::Tombstones(all) = &effect {
                self.note_kept(tail.segment, all, tail.last);
            }
            writes.push(Write { offset: tail.end - buf.capacity() as u64, buf });
            effects.push(effect);
            replies.extend(waiting);
        }
        let bytes = tail.end - self.tail.end;
        let mut writes = joined(writes);
        if let Some(zeros) =
            self.batching.zeros(&(self.tail.end..tail.end), self.written_to, inner.segment_bytes)
        {
            let buf = AlignedBuf::zeroed(usize::try_from(zeros.end - zeros.start).unwrap_or(PAGE_BYTES));
            writes.push(Write { offset: zeros.start, buf });
            self.written_to = zeros.end;
        }
        self.submit(writes, priority, tail, Pending { effects, replies, bytes }).await;
    }

    /// Counts copied tombstones in `kept`. Copies are the tombstones that are older than their record.
    fn note_kept(&mut self, segment: SegmentId, all: &[Tombstone], sequence: u64) {
        let bytes = (PAGE + tombstones_bytes(all.len()) as u64) / all.len().max(1) as u64;
        for dead in all.iter().filter(|dead| dead.sequence < sequence) {
            *self.kept.entry((segment, dead.segment)).or_default() += bytes;
        }
    }

    /// Gives a batch to the disk, and waits until the disk may get the next one. The end of the log moves only if the
    /// disk accepts the batch.
    async fn submit(&mut self, writes: Vec<Write>, priority: Priority, tail: Tail, pending: Pending) {
        let file = match self.inner.file(self.tail.segment).await {
            Ok(file) => file,
            Err(error) => return self.refuse(&error, &tail, pending),
        };
        let to = file.clone();
        let mut write = Box::pin(async move { to.write(writes, priority).await });
        // The disk refuses a write at once or not at all. An accepted write goes on even if no task waits for it.
        let begun = poll_immediate(&mut write).await;
        if let Some(Err(error)) = begun {
            return self.refuse(&error, &tail, pending);
        }
        let position = Position {
            segment: tail.segment,
            incarnation: tail.incarnation,
            end: tail.end,
            sequence: tail.last,
        };
        self.tail = tail;
        self.under_way.push_back(Box::pin(async move {
            let written = match begun {
                Some(written) => written,
                None => write.await,
            };
            let result = match written {
                Ok(()) => file.flush().await,
                error => error,
            };
            Ended { result, position, pending }
        }));
        while self.under_way.len() >= self.batching.at_once
            && let Some(ended) = self.under_way.next().await
        {
            self.settle(ended);
        }
    }

    /// Tells the index of a batch, and answers its requests. After a failure no later batch is acknowledged, because
    /// it might follow a gap.
    fn settle(&mut self, Ended { result, position, mut pending }: Ended) {
        let inner = &*self.inner;
        let result = result.map_err(|error| inner.fail_in_doubt(&error)).and_then(|()| inner.check_works());
        let effects = std::mem::take(&mut pending.effects);
        self.learned.0 = self.learned.0.saturating_add(pending.bytes);
        self.learned.1 = self.learned.1.saturating_add(effects.len() as u64);
        pending.answer(&result.and_then(|()| inner.learn(position, effects)));
        let bytes_max = CHECKPOINT_BYTES.min(CHECKPOINT_SEGMENTS * inner.segment_bytes);
        if self.learned.0 >= bytes_max || self.learned.1 >= inner.limits.checkpoint_records as u64 {
            self.learned = (0, 0);
            // A checkpoint that is under way, or waits, covers much of this one.
            self.checkpoint.try_send(()).ok();
        }
    }

    /// Waits until each batch that was written is durable and in the index, or has failed.
    pub(super) async fn settle_all(&mut self) {
        while let Some(ended) = self.under_way.next().await {
            self.settle(ended);
        }
    }

    /// Answers a batch that the disk refused. A busy disk has written nothing. Any other error leaves the end of the
    /// log in doubt.
    fn refuse(&mut self, error: &StorageError, tail: &Tail, pending: Pending) {
        // A sequence is never used twice, whatever became of its record.
        self.tail.next = tail.next;
        pending.answer(&Err(match error.kind() {
            StorageErrorKind::Busy => StoreError::failed(error),
            _ => self.inner.fail_in_doubt(error),
        }));
    }

    /// Makes room for a record of `bytes` bytes: the log goes on in a free segment, if `spare` others stay free.
    ///
    /// The seal that names the next segment is durable when this returns. So the next segment is known, whatever a
    /// power loss leaves of its content. And all bytes that are not flushed always lie in one segment.
    async fn switch(&mut self, bytes: u64, spare: u64) -> Result<(), StoreError> {
        // At most one compaction for each segment: a segment full of tombstones that are still needed yields no room.
        let mut compactions = self.inner.index.segments().len();
        let (next, next_incarnation) = loop {
            while self.free_segments() <= spare {
                compactions = compactions.saturating_sub(1);
                if spare == 0 || compactions == 0 || !Box::pin(self.compact_one(Priority::Client)).await? {
                    return Err(StoreError::Full { used_bytes: self.inner.index.used_bytes() });
                }
                // The copies may have gone on in another segment, which has room for the record.
                if self.fits(self.tail.end, bytes) {
                    return Ok(());
                }
            }
            match self.free_segment(spare).await {
                // Other files have taken the room on the disk: the existing segments have to suffice.
                Err(StoreError::Full { .. }) if self.free_segments() <= spare => {}
                found => break found?,
            }
        };
        let mut tail = self.tail.clone();
        let place = PageAddress { segment: tail.segment, incarnation: tail.incarnation, offset: tail.end };
        let record = Record {
            place,
            sequence: tail.next,
            previous: tail.last,
            durable_to: self.inner.durable_to.load(Ordering::Acquire),
            body: Body::Seal { next, next_incarnation },
        };
        let mut buf = AlignedBuf::zeroed(PAGE_BYTES);
        record.encode(&self.inner.identity, buf.as_mut_slice());
        (tail.last, tail.next) = (tail.next, tail.next + 1);
        (tail.segment, tail.incarnation, tail.end) = (next, next_incarnation, PAGE);
        let (reply, answer) = oneshot::channel();
        let writes = vec![Write { offset: place.offset, buf }];
        let effects = vec![Effect::Seal(next, next_incarnation)];
        let before = self.tail.segment;
        let pending = Pending { effects, replies: vec![Reply::new(reply, None)], bytes: PAGE };
        self.submit(writes, Priority::Client, tail, pending).await;
        self.settle_all().await;
        answer.await.map_err(|_| StoreError::closed())??;
        self.written_to = batching::written_to(&self.tail, self.inner.segment_bytes);
        self.sealed.insert(before, place.offset.saturating_sub(PAGE));
        self.update_wasted_bytes();
        // One waiting message is enough.
        self.begun.try_send(self.tail.segment).ok();
        Ok(())
    }

    /// Segments that are available: the free ones, and those that the disk still has room for.
    pub(super) fn free_segments(&self) -> u64 {
        let rows = self.inner.index.segments();
        let free = free_rows(&rows, self.tail.segment).count() as u64;
        free + self.inner.free_space().segments_max().saturating_sub(rows.len() as u64)
    }

    /// A free segment, and its incarnation. Segments are created until `spare` others are free.
    async fn free_segment(&mut self, spare: u64) -> Result<(SegmentId, u64), StoreError> {
        let made = self.inner.make_free(self.tail.segment, spare + 1).await;
        made.map_err(|error| self.inner.fail(&error))?;
        let rows = self.inner.index.segments();
        let free = free_rows(&rows, self.tail.segment).next();
        let Some((id, incarnation)) = free.map(|(id, row)| (*id, row.incarnation)) else {
            return Err(StoreError::Full { used_bytes: self.inner.index.used_bytes() });
        };
        Ok((id, self.trusted(id, incarnation).await?))
    }

    /// The incarnation of a free segment. If the segment's header does not match the index, which may be too old, the
    /// header is written again with a higher incarnation.
    async fn trusted(&mut self, segment: SegmentId, known: u64) -> Result<u64, StoreError> {
        let inner = &*self.inner;
        let file = inner.file(segment).await.map_err(|error| inner.fail(&error))?;
        let found = match read_header(&file, &inner.identity, segment).await? {
            Ok(header) if header.incarnation == known => return Ok(known),
            Ok(header) => header.incarnation,
            Err(_) => 0,
        };
        let (disk, incarnation) = (inner.identity.disk, known.max(found).saturating_add(1));
        warn!(%disk, %segment, known, found, incarnation, "a free segment is not as the index has it");
        let (segment_bytes, durable_to) = (inner.segment_bytes, inner.durable_to.load(Ordering::Acquire));
        let header = SegmentHeader { segment, incarnation, segment_bytes, durable_to };
        write_header(&inner.identity, &file, &header).await.map_err(|error| inner.fail(&error))?;
        Ok(incarnation)
    }
}

impl<D: Disk, K: Kv> Inner<D, K> {
    /// Creates segments until `count` are free beside `tail`. They are durable when this returns.
    async fn make_free(&self, tail: SegmentId, count: u64) -> Result<(), StorageError> {
        let _alone = self.making.lock().await;
        loop {
            let rows = self.index.segments();
            if free_rows(&rows, tail).count() as u64 >= count {
                return Ok(());
            }
            self.make_segment(&rows).await.inspect_err(|error| {
                if error.kind() == StorageErrorKind::Full {
                    self.free_space().set_no_more(rows.len());
                }
            })?;
        }
    }

    /// Creates one segment that is not in `rows`.
    async fn make_segment(&self, rows: &BTreeMap<SegmentId, SegmentRow>) -> Result<(), StorageError> {
        let unused = (0..).map(SegmentId).find(|id| !rows.contains_key(id));
        let id =
            unused.ok_or_else(|| StorageError::new(StorageErrorKind::Full, "there are too many segments"))?;
        let file = match self.disk.create(&segment_file(id), self.segment_bytes).await {
            // The file was created earlier, but a later step failed.
            Err(error) if error.kind() == StorageErrorKind::AlreadyExists => self.file(id).await?,
            file => file?,
        };
        let (segment_bytes, durable_to) = (self.segment_bytes, self.durable_to.load(Ordering::Acquire));
        let header = SegmentHeader { segment: id, incarnation: 1, segment_bytes, durable_to };
        write_header(&self.identity, &file, &header).await?;
        self.disk.flush_names().await?;
        let mut changes = Changes::new();
        changes.set_segment(id, 1, SegmentState::Free);
        let applied = self.index.apply(changes);
        applied
            .map_err(|error| StorageError::new(StorageErrorKind::Io, self.index_failed(&error).to_string()))
    }
}

/// Free segments in which the log can go on after `tail`.
fn free_rows(
    rows: &BTreeMap<SegmentId, SegmentRow>,
    tail: SegmentId,
) -> impl Iterator<Item = (&SegmentId, &SegmentRow)> {
    rows.iter().filter(move |(id, row)| row.state == SegmentState::Free && **id != tail)
}

/// Creates the next segments while one is being filled. So no write waits for them, and other files on the file
/// system cannot take this room, without which not even a deletion would be possible.
async fn make_ahead<D: Disk, K: Kv>(inner: Arc<Inner<D, K>>, mut begun: mpsc::Receiver<SegmentId>) {
    while let Some(tail) = begun.recv().await {
        let rows = inner.index.segments();
        let free = free_rows(&rows, tail).count() as u64;
        let more = inner.free_space().segments_max().saturating_sub(rows.len() as u64);
        if let Err(error) = inner.make_free(tail, SPARE.min(free + more)).await {
            // The writer tries again when it needs a segment.
            inner.fail(&error);
        }
    }
}

/// Writes a segment's header, which is durable when this returns.
pub(super) async fn write_header<F: DiskFile>(
    identity: &DiskIdentity,
    file: &F,
    header: &SegmentHeader,
) -> Result<(), StorageError> {
    file.write(vec![Write { offset: 0, buf: header.encode(identity) }], Priority::Client).await?;
    file.flush().await
}

/// Combines small records that follow each other into one write: copying them costs less than a call for each.
fn joined(writes: Vec<Write>) -> Vec<Write> {
    let mut all: Vec<Write> = Vec::with_capacity(writes.len());
    let mut run: Vec<Write> = Vec::new();
    let mut run_bytes = 0;
    for write in writes {
        let bytes = write.buf.capacity();
        if bytes > SMALL_BYTES || run_bytes + bytes > COMBINED_BYTES_MAX {
            all.extend(join_run(std::mem::take(&mut run)));
            run_bytes = 0;
        }
        if bytes > SMALL_BYTES {
            all.push(write);
        } else {
            run_bytes += bytes;
            run.push(write);
        }
    }
    all.extend(join_run(run));
    all
}

fn join_run(mut run: Vec<Write>) -> Option<Write> {
    if run.len() < 2 {
        return run.pop();
    }
    let offset = run.first().map(|write| write.offset)?;
    let mut buf = AlignedBuf::uncleared(run.iter().map(|write| write.buf.capacity()).sum());
    let mut room = buf.as_mut_slice();
    for write in run {
        let bytes = write.buf.as_capacity_slice();
        let (place, rest) = room.split_at_mut(bytes.len());
        place.copy_from_slice(bytes);
        room = rest;
    }
    Some(Write { offset, buf })
}

/// Gives a record its place at the log's end.
fn lay_out<D: Disk, K: Kv>(
    inner: &Inner<D, K>,
    tail: &mut Tail,
    durable_to: u64,
    what: RecordBody,
) -> (AlignedBuf, Effect) {
    let place = PageAddress { segment: tail.segment, incarnation: tail.incarnation, offset: tail.end };
    let sequence = tail.next;
    let created =
        |meta: ShardMeta| if meta.created == 0 { ShardMeta { created: sequence, ..meta } } else { meta };
    let (body, mut buf, tombstones) = match what {
        RecordBody::Shard(meta, buf) => (Body::Shard(created(*meta)), buf, None),
        RecordBody::Pack(shards, buf) => (Body::Pack(shards.into_iter().map(created).collect()), buf, None),
        RecordBody::Tombstones(mut tombstones) => {
            for tombstone in tombstones.iter_mut().filter(|tombstone| tombstone.sequence == 0) {
                tombstone.sequence = sequence;
                // Compaction may have moved the shard since its deletion was requested.
                if let Ok(Some(at)) = inner.index.get(&tombstone.name)
                    && let Some(row) = inner.index.segment(at.segment)
                {
                    (tombstone.segment, tombstone.incarnation) = (at.segment, row.incarnation);
                }
            }
            let mut buf = AlignedBuf::zeroed(PAGE_BYTES + tombstones_bytes(tombstones.len()));
            let payload = buf.as_mut_slice().get_mut(PAGE_BYTES..).unwrap_or_default();
            let payload_crc = encode_tombstones(&tombstones, payload);
            let count = u32::try_from(tombstones.len()).unwrap_or(u32::MAX);
            (Body::Tombstones { count, payload_crc }, buf, Some(tombstones))
        }
    };
    let record = Record { place, sequence, previous: tail.last, durable_to, body };
    record.encode(&inner.identity, buf.as_mut_slice());
    (tail.last, tail.next) = (sequence, sequence + 1);
    tail.end += buf.capacity() as u64;
    (buf, tombstones.map_or_else(|| Effect::Shards(Box::new(record)), Effect::Tombstones))
}

impl<D: Disk, K: Kv> Inner<D, K> {
    /// Tells the index of a batch that is durable.
    fn learn(&self, position: Position, effects: Vec<Effect>) -> Result<(), StoreError> {
        self.durable_to.store(position.sequence, Ordering::Release);
        let mut changes = Changes::new();
        for effect in effects {
            match effect {
                Effect::Shards(record) => {
                    for (meta, at) in Location::all_in(&record) {
                        note_source(self, &mut changes, meta);
                        changes.put(meta.name, at);
                    }
                }
                Effect::Tombstones(all) => {
                    for dead in all {
                        // A tombstone that compaction has copied must not delete a shard that was created after it.
                        let there = self.index.get(&dead.name).map_err(|error| self.index_failed(&error))?;
                        if there.is_some_and(|there| there.created < dead.sequence) {
                            changes.remove(dead.name);
                        }
                    }
                }
                Effect::Seal(next, incarnation) => {
                    changes.set_segment(next, incarnation, SegmentState::InLog);
                }
            }
        }
        changes.set_position(position);
        self.index.apply(changes).map_err(|error| self.index_failed(&error))
    }
}

/// Marks the segment from which a copy was made as being compacted.
fn note_source<D: Disk, K: Kv>(inner: &Inner<D, K>, changes: &mut Changes, meta: &ShardMeta) {
    if let Some((segment, incarnation)) = meta.from
        && inner.index.segment(segment).is_some_and(|row| row.incarnation == incarnation)
    {
        changes.set_segment(segment, incarnation, SegmentState::Leaving);
    }
}

/// Marks the disk when its index turns out to be damaged, so that the next start rebuilds the index.
async fn mark_damage<D: Disk, K: Kv>(inner: Arc<Inner<D, K>>, over: oneshot::Receiver<()>) {
    tokio::select! {
        biased;
        () = inner.index_damaged.notified() => mark::leave(&inner.disk).await,
        _ = over => {}
    }
}

/// Flushes the index from time to time, so that little of the log has to be replayed after a crash.
async fn checkpoint_all<D: Disk, K: Kv>(inner: Arc<Inner<D, K>>, mut due: mpsc::Receiver<()>) {
    while due.recv().await.is_some() {
        if let Err(error) = inner.index.flush().await {
            inner.index_failed(&error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Small records that follow each other are combined into one write. Large ones are written alone, since copying
    /// them would cost more.
    #[test]
    fn small_writes_are_joined() {
        let lengths = |pages: &[usize]| {
            let mut offset = 0;
            let writes = pages.iter().map(|pages| {
                let buf = AlignedBuf::zeroed(pages * PAGE_BYTES);
                let write = Write { offset, buf };
                offset += (pages * PAGE_BYTES) as u64;
                write
            });
            let joined = joined(writes.collect());
            joined
                .iter()
                .map(|write| (write.offset / PAGE, write.buf.capacity() / PAGE_BYTES))
                .collect::<Vec<_>>()
        };
        let large = SMALL_BYTES / PAGE_BYTES + 1;
        assert_eq!(lengths(&[1, 1, 2]), [(0, 4)]);
        assert_eq!(lengths(&[1, 1, large, 1]), [(0, 2), (2, large), (2 + large as u64, 1)]);
        assert_eq!(lengths(&[large, large]), [(0, large), (large as u64, large)]);
    }
}
