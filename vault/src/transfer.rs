//! Writes the bytes of versions that come from another store.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use client::copying::{Piece, Purpose, Stored};
use client::{Cluster, PutError, Source, SourceError};
use env::{Clock, Env};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use proto::digest::Digest;
use proto::limits::OBJECT_BYTES_MAX;
use proto::prost::Message;
use proto::wire::{Arrival, Collection, Object};
use proto::{CommandId, ObjectKey, Timestamp, wire};
use tokio::sync::Semaphore;

use crate::Error;
use crate::link::{Link, MEMORY_MIB};
use crate::pieces::pieces;
use crate::task::spawned;

/// The pieces of one version that are on their way at once.
const PIECES_AT_ONCE: usize = 6;
/// One piece reaches this rate. Under a limit, further pieces would only delay the first commit.
const PIECE_BYTES_PER_S: u64 = 50_000_000;
/// A piece takes this much of the link's memory: its bytes, and their shards, but only a few stripes at a time.
const PIECE_MIB: Range<u64> = 4..32;
/// Under a limit, bytes pass in such steps, so that each of many transfers makes progress often.
const LIMITED_STEP_BYTES: usize = 64 << 10;

/// Reads a range of one version.
pub type Origin = Arc<dyn Fn(Range<u64>) -> BoxStream<'static, Result<Bytes, Error>> + Send + Sync>;

/// Writes to one bucket, or to its copy.
#[derive(Debug)]
pub struct Transfer<E: Env> {
    pub(crate) cluster: Cluster<E>,
    pub(crate) link: Arc<Link>,
    pub(crate) to: Collection,
    purpose: Purpose,
    /// Bounds this transfer's part of the queue for the link's memory, so that a large bucket does not hold up the others.
    share: Semaphore,
}

impl<E: Env> Transfer<E> {
    /// This sends no request.
    pub fn new(cluster: Cluster<E>, to: Collection, purpose: Purpose, link: Arc<Link>) -> Arc<Self> {
        Arc::new(Self { cluster, link, to, purpose, share: Semaphore::new(MEMORY_MIB) })
    }

    /// Writes the bytes of a version, which the caller has to commit within half an hour. The result has their CRC-32C, which must
    /// be `expected`, if that is known. A large version continues behind the pieces that an earlier call has staged for the same
    /// key, version, time and attributes.
    ///
    /// # Errors
    ///
    /// Those of `origin`; [`Error::Unreadable`] for wrong bytes; [`Error::Write`], [`Error::Local`].
    pub async fn bring(
        self: &Arc<Self>,
        object: Object,
        expected: Option<u32>,
        origin: Origin,
    ) -> Result<Arrival, Error> {
        self.bring_dated(object, expected, origin, None).await
    }

    /// Like [`bring`](Self::bring). A salvage takes the shards for those of a put at the time `dated`.
    pub(crate) async fn bring_dated(
        self: &Arc<Self>,
        object: Object,
        expected: Option<u32>,
        origin: Origin,
        dated: Option<Timestamp>,
    ) -> Result<Arrival, Error> {
        if object.size > OBJECT_BYTES_MAX {
            return Err(Error::Unreadable(format!("it has more than {OBJECT_BYTES_MAX} bytes")));
        }
        let (key, id) = (
            ObjectKey::parse(object.key.clone())?,
            Digest::of_bytes(&object.constant().encode_to_vec()).to_wire(),
        );
        let random = id.first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes));
        let mut pieces = pieces(&object, CommandId::new(Timestamp::from_millis(object.modified_ms), random));
        pieces.iter_mut().for_each(|piece| piece.dated = dated);
        let (mut arrival, mut crc32c) = (Arrival::default(), 0);
        if pieces.len() > 1 {
            (crc32c, arrival.staged) = (self.stage(key, &id, pieces, origin).await?, id);
        } else if let Some(whole) = pieces.pop() {
            let stored =
                spawned(self.cluster.env(), "copy a version", self.clone().store(key, whole, origin).boxed())
                    .await?;
            (crc32c, arrival.inline, arrival.extents) = (stored.crc32c, stored.inline, stored.extents);
        }
        if let Some(expected) = expected.filter(|expected| *expected != crc32c) {
            self.discard(&arrival).await?;
            return Err(Error::Unreadable(format!(
                "its bytes have the CRC-32C {crc32c:#010x} instead of {expected:#010x}"
            )));
        }
        Ok(Arrival { row: Some(Object { crc32c, ..object }.into()), ..arrival })
    }

    /// Drops staged bytes that have turned out to be wrong.
    ///
    /// # Errors
    ///
    /// [`Error::Local`].
    pub async fn discard(&self, arrival: &Arrival) -> Result<(), Error> {
        if arrival.staged.is_empty() { Ok(()) } else { self.append(&arrival.staged, 0, Vec::new(), 0).await }
    }

    /// Returns the CRC-32C of the whole version.
    async fn stage(
        self: &Arc<Self>,
        key: ObjectKey,
        id: &Bytes,
        mut pieces: Vec<Piece>,
        origin: Origin,
    ) -> Result<u32, Error> {
        let get = wire::GetStaged { collection: Some(self.to.clone()), id: id.clone() };
        let mut staged = self.cluster.ask(get).await.map_err(Error::Local)?;
        if pieces.iter().all(|piece| piece.range.end != staged.size) {
            staged = Default::default();
        }
        pieces.retain(|piece| piece.range.start >= staged.size);
        let store = |piece| {
            spawned(
                self.cluster.env(),
                "copy a piece",
                self.clone().store(key.clone(), piece, origin.clone()).boxed(),
            )
        };
        let limit = self.link.bytes_per_s(self.cluster.env().clock().wall());
        let at_once = limit
            .and_then(|rate| usize::try_from(rate.div_ceil(PIECE_BYTES_PER_S)).ok())
            .unwrap_or(PIECES_AT_ONCE);
        let mut stored = stream::iter(pieces).map(store).buffered(at_once.min(PIECES_AT_ONCE)).boxed();
        while let Some(Stored { extents, size, crc32c, .. }) = stored.try_next().await? {
            staged.crc32c =
                crc32c::crc32c_combine(staged.crc32c, crc32c, usize::try_from(size).unwrap_or(usize::MAX));
            self.append(id, staged.size, extents, staged.crc32c).await?;
            staged.size += size;
        }
        Ok(staged.crc32c)
    }

    async fn append(
        &self,
        id: &Bytes,
        offset: u64,
        extents: Vec<wire::Extent>,
        crc32c: u32,
    ) -> Result<(), Error> {
        let (command_id, collection, for_vault) =
            (self.cluster.command_id(), Some(self.to.clone()), self.purpose == Purpose::Vault);
        let piece =
            wire::StagePiece { command_id, collection, id: id.clone(), offset, extents, crc32c, for_vault };
        self.cluster.ask(piece).await.map(drop).map_err(Error::Local)
    }

    async fn store(self: Arc<Self>, key: ObjectKey, piece: Piece, origin: Origin) -> Result<Stored, Error> {
        let left = piece.range.end - piece.range.start;
        let mib = u32::try_from((left >> 19).clamp(PIECE_MIB.start, PIECE_MIB.end)).unwrap_or(u32::MAX);
        let _memory = (self.share.acquire_many(mib).await, self.link.memory.acquire_many(mib).await);
        let bucket = self.cluster.tenant(self.to.tenant.parse()?).bucket(self.to.bucket.parse()?);
        let failure = Arc::new(env::Lock::new(None));
        let reader = Reader {
            transfer: self.clone(),
            bytes: origin(piece.range.clone()),
            unread: Bytes::new(),
            left,
            failure: failure.clone(),
        };
        bucket.store(self.purpose, &key, piece, reader).await.map_err(|error| {
            match (error, failure.lock().take()) {
                (PutError::Source(_) | PutError::DeadlineExceeded(_), Some(failure)) => failure,
                (error, _) => Error::Write(error.into()),
            }
        })
    }
}

/// Gives a put exactly the bytes of a piece, at the speed of the link.
struct Reader<E: Env> {
    transfer: Arc<Transfer<E>>,
    bytes: BoxStream<'static, Result<Bytes, Error>>,
    unread: Bytes,
    left: u64,
    /// The error to report if the put gives up now.
    failure: Arc<env::Lock<Option<Error>>>,
}

impl<E: Env> Reader<E> {
    async fn fill(&mut self) -> Result<(), Error> {
        while self.unread.is_empty()
            && let Some(bytes) = self.bytes.try_next().await?
        {
            self.unread = bytes;
        }
        if self.unread.len() as u64 > self.left || self.unread.is_empty() && self.left > 0 {
            return Err(Error::Unreadable("its bytes do not have the stated length".to_owned()));
        }
        Ok(())
    }
}

impl<E: Env> Source for Reader<E> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        *self.failure.lock() =
            Some(Error::Unreadable("its bytes do not arrive: are the storage nodes reachable?".to_owned()));
        let failure = self.fill().await.err();
        let has_failed = failure.is_some();
        *self.failure.lock() = failure;
        if has_failed {
            return Err(SourceError::new("the other store has failed"));
        }
        let (link, clock) = (&self.transfer.link, self.transfer.cluster.env().clock());
        let step = link.bytes_per_s(clock.wall()).map_or(max, |_| LIMITED_STEP_BYTES.min(max));
        let bytes = self.unread.split_to(step.min(self.unread.len()));
        self.left -= bytes.len() as u64;
        link.pass(clock, bytes.len()).await;
        Ok(Some(bytes).filter(|bytes| !bytes.is_empty()))
    }
}
