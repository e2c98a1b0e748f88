//! Writes the bytes of one version to the storage nodes, and computes their MD5 on the way.
//!
//! An MD5 needs the bytes in order, so the pieces of a version follow each other, unlike those of a [`vault::Transfer`].
//!
//! One key must never encrypt two texts at one offset. So each attempt at the first piece gets a new key. A later piece has to keep
//! the key, and relies on the source, which is asked for the same ETag.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use client::copying::{Piece, Purpose, Stored};
use client::{PutError, Source, SourceError};
use env::{Clock, Env};
use futures_util::stream::Fuse;
use futures_util::{StreamExt, TryStreamExt};
use proto::digest::Digest;
use proto::prost::Message;
use proto::wire::{self, Arrival, Encryption};
use proto::{CommandId, ObjectKey, Timestamp};
use vault::Link;

use crate::checkpoint::Checkpoint;
use crate::error::{Error, Result};
use crate::original::Original;
use crate::{Chunks, Import, SourceStore};

/// Bytes pass in such steps, so that each of many transfers makes progress often under a limit.
const STEP_BYTES: usize = 64 << 10;

pub(crate) struct Download<'a, E: Env, S> {
    import: &'a Import<E, S>,
    original: &'a Original,
    pub(crate) part_ends: Vec<u64>,
    encrypts: bool,
    /// Names the staged pieces and the checkpoint.
    pub(crate) id: Bytes,
}

impl<'a, E: Env, S: SourceStore> Download<'a, E, S> {
    pub(crate) fn new(
        import: &'a Import<E, S>,
        original: &'a Original,
        part_sizes: &[u64],
        encrypts: bool,
    ) -> Self {
        let listed = &original.listed;
        let mut part_ends = Vec::new();
        part_sizes.iter().for_each(|size| part_ends.push(part_ends.last().unwrap_or(&0) + size));
        // The debug text of these values names released checkpoints, so their types must not change.
        let name =
            (&import.to, &listed.key, &listed.id, listed.modified_ms, &listed.etag, part_sizes, encrypts);
        let id = Digest::of_bytes(format!("{name:?}").as_bytes()).to_wire();
        Self { import, original, part_ends, encrypts, id }
    }

    /// The caller has half an hour to commit the bytes.
    pub(crate) async fn run(&self) -> Result<(Arrival, Checkpoint)> {
        let mut done = self.begin().await?;
        let pieces = vault::piece_ranges(self.stored_size(&done, self.original.listed.size)?);
        let mut arrival = Arrival::default();
        let is_staged = pieces.len() > 1;
        let random = self.id.first_chunk().copied().map_or(0, u128::from_be_bytes);
        let upload = CommandId::new(Timestamp::from_millis(self.original.listed.modified_ms), random);
        for (range, number) in pieces.into_iter().zip(1..) {
            let start = range.start;
            if done.offset > 0 && range.end <= self.stored_size(&done, done.offset)? {
                continue;
            }
            let piece = Piece {
                dated: None,
                range,
                part: is_staged.then_some((upload, number)),
                encryption: Bytes::new(),
            };
            let (stored, next) = self.import.retry(|| self.store(piece.clone(), done.clone())).await?;
            if is_staged {
                self.stage(start, stored.extents, next.crc32c).await?;
                self.import.checkpoints.save(&self.id, &next.encode());
            } else {
                arrival.inline = stored.inline;
                arrival.extents = stored.extents;
            }
            done = next;
        }
        Ok((Arrival { staged: if is_staged { self.id.clone() } else { Bytes::new() }, ..arrival }, done))
    }

    /// The stored size of the first `plain` bytes, which end with a piece.
    pub(crate) fn stored_size(&self, done: &Checkpoint, plain: u64) -> Result<u64> {
        Ok(self.import.cipher(&done.sealed_key)?.map_or(plain, |cipher| cipher.stored_size(plain)))
    }

    async fn begin(&self) -> Result<Checkpoint> {
        let import = self.import;
        if let Some(saved) = import.checkpoints.load(&self.id).and_then(|bytes| Checkpoint::decode(&bytes)) {
            let staged = import
                .ask(wire::GetStaged { collection: Some(import.to.clone()), id: self.id.clone() })
                .await?;
            if (Some(staged.size), staged.crc32c)
                == (self.stored_size(&saved, saved.offset).ok(), saved.crc32c)
            {
                return Ok(saved);
            }
        }
        self.anew()
    }

    /// The state before the first byte, with a new key.
    fn anew(&self) -> Result<Checkpoint> {
        let mut new = Checkpoint::default();
        if self.encrypts {
            let key = self.import.keys()?.new_object_key(
                self.import.cluster.env().rng(),
                &self.import.to.tenant,
                None,
            );
            new.sealed_key = key.map_err(Error::key)?.sealed_key;
        }
        Ok(new)
    }

    /// A piece at offset 0 drops all earlier ones.
    pub(crate) async fn stage(&self, offset: u64, extents: Vec<wire::Extent>, crc32c: u32) -> Result<()> {
        let command_id = self.import.cluster.command_id();
        let collection = Some(self.import.to.clone());
        let id = self.id.clone();
        self.import
            .ask(wire::StagePiece { command_id, collection, id, offset, extents, crc32c, for_vault: false })
            .await
            .map(drop)
    }

    async fn store(&self, mut piece: Piece, done: Checkpoint) -> Result<(Stored, Checkpoint)> {
        // An earlier attempt may have encrypted other bytes with the key in `done`.
        let done = if piece.range.start == 0 { self.anew()? } else { done };
        let import = self.import;
        let cipher = import.cipher(&done.sealed_key)?;
        if cipher.is_some() {
            let hint = Encryption {
                sealed_key: done.sealed_key.clone(),
                salts: vec![0],
                from: piece.range.start,
                ..Default::default()
            };
            piece.encryption = hint.encode_to_vec().into();
        }
        let key = ObjectKey::parse(self.original.listed.key.clone()).map_err(Error::key)?;
        let _memory = import.memory_for(&piece.range).await;
        let end = cipher.as_ref().map_or(piece.range.end, |cipher| cipher.plain_offset(piece.range.end));
        let body = Body::open(import, self.original, &(done.offset..end)).await?;
        let mut reader = Reader { body, part_ends: &self.part_ends, done, failure: None };
        let stored = if let Some(cipher) = &cipher {
            let is_last = end == self.original.listed.size;
            let source = cipher.encrypt(&mut reader, 0, piece.range.clone(), is_last);
            import.bucket.store(Purpose::Bucket, &key, piece, source).await
        } else {
            import.bucket.store(Purpose::Bucket, &key, piece, &mut reader).await
        };
        let stored = stored.map_err(|error| match (error, reader.failure) {
            (PutError::Source(_) | PutError::DeadlineExceeded(_), Some(failure)) => failure,
            (error, _) => error.into(),
        })?;
        let size = usize::try_from(stored.size).map_err(Error::key)?;
        reader.done.crc32c = crc32c::crc32c_combine(reader.done.crc32c, stored.crc32c, size);
        Ok((stored, reader.done))
    }
}

/// Exactly the bytes of a range, at the speed of the link.
pub(crate) struct Body<C> {
    clock: C,
    link: Arc<Link>,
    chunks: Fuse<Chunks>,
    unread: Bytes,
    left: u64,
}

impl<C: Clock> Body<C> {
    pub(crate) async fn open<E: Env<Clock = C>, S: SourceStore>(
        import: &Import<E, S>,
        of: &Original,
        range: &Range<u64>,
    ) -> Result<Self> {
        let chunks = import.source.read(of, range).await?.fuse();
        Ok(Self {
            clock: import.cluster.env().clock().clone(),
            link: import.link.clone(),
            chunks,
            unread: Bytes::new(),
            left: range.end - range.start,
        })
    }

    /// Returns no bytes only at the end. Cancelling it loses none.
    pub(crate) async fn read(&mut self, max: usize) -> Result<Bytes> {
        while self.unread.is_empty()
            && let Some(bytes) = self.chunks.try_next().await?
        {
            self.unread = bytes;
        }
        if self.unread.len() as u64 > self.left || self.unread.is_empty() && self.left > 0 {
            return Err(Error::SourceDown("the source does not send the stated number of bytes".to_owned()));
        }
        let step = self.unread.len().min(max).min(STEP_BYTES);
        self.link.pass(&self.clock, step).await;
        self.left -= step as u64;
        Ok(self.unread.split_to(step))
    }
}

struct Reader<'a, C> {
    body: Body<C>,
    part_ends: &'a [u64],
    done: Checkpoint,
    /// The error to report if the put gives up now.
    failure: Option<Error>,
}

impl<C: Clock> Source for &mut Reader<'_, C> {
    async fn read(&mut self, max: usize) -> std::result::Result<Option<Bytes>, SourceError> {
        self.failure = Some(Error::SourceDown("the bytes of the source do not arrive".to_owned()));
        let bytes = self.body.read(max).await.map_err(|error| {
            self.failure = Some(error);
            SourceError::new("the source has failed")
        })?;
        self.failure = None;
        self.done.update(self.part_ends, &bytes);
        Ok(Some(bytes).filter(|bytes| !bytes.is_empty()))
    }
}
