//! Writes the bytes of one version to the storage nodes, and computes their MD5 on the way.
//!
//! An MD5 needs the bytes in order, so the pieces of a version follow each other, unlike those of a [`vault::Transfer`].

use std::ops::Range;

use bytes::Bytes;
use client::copying::{Piece, Purpose, Stored};
use client::{PutError, Source, SourceError};
use env::Env;
use proto::digest::Digest;
use proto::prost::Message;
use proto::wire::{self, Arrival, Encryption};
use proto::{CommandId, ObjectKey, Timestamp};

use super::Import;
use super::checkpoint::Checkpoint;
use super::error::{Error, Result};
use super::original::Original;

/// Bytes pass in such steps, so that each of many transfers makes progress often under a limit.
const STEP_BYTES: usize = 64 << 10;

pub(super) struct Download<'a> {
    import: &'a Import,
    original: &'a Original,
    pub(super) part_ends: Vec<u64>,
    encrypts: bool,
    /// Names the staged pieces and the checkpoint.
    pub(super) id: Bytes,
}

impl<'a> Download<'a> {
    pub(super) fn new(
        import: &'a Import,
        original: &'a Original,
        part_sizes: &[u64],
        encrypts: bool,
    ) -> Self {
        let (listed, mut part_ends) = (&original.listed, Vec::new());
        part_sizes.iter().for_each(|size| part_ends.push(part_ends.last().unwrap_or(&0) + size));
        let name =
            (&import.to, &listed.key, &listed.id, listed.modified_ms, &listed.etag, part_sizes, encrypts);
        let id = Digest::of_bytes(format!("{name:?}").as_bytes()).to_wire();
        Self { import, original, part_ends, encrypts, id }
    }

    /// The caller has half an hour to commit the bytes.
    pub(super) async fn run(&self) -> Result<(Arrival, Checkpoint)> {
        let mut done = self.begin().await?;
        let (pieces, mut arrival) =
            (vault::piece_ranges(self.stored_size(&done, self.original.listed.size)?), Arrival::default());
        let (is_staged, random) =
            (pieces.len() > 1, self.id.first_chunk().copied().map_or(0, u128::from_be_bytes));
        let upload = CommandId::new(Timestamp::from_millis(self.original.listed.modified_ms), random);
        for (range, number) in pieces.into_iter().zip(1..) {
            let start = range.start;
            if done.offset > 0 && range.end <= self.stored_size(&done, done.offset)? {
                continue;
            }
            let piece =
                Piece { range, part: is_staged.then_some((upload, number)), encryption: Bytes::new() };
            let (stored, next) = self.import.remote.retry(|| self.store(piece.clone(), done.clone())).await?;
            if is_staged {
                self.stage(start, stored.extents, next.crc32c).await?;
                next.save(&self.id);
            } else {
                (arrival.inline, arrival.extents) = (stored.inline, stored.extents);
            }
            done = next;
        }
        Ok((Arrival { staged: if is_staged { self.id.clone() } else { Bytes::new() }, ..arrival }, done))
    }

    /// The stored size of the first `plain` bytes, which end with a piece.
    pub(super) fn stored_size(&self, done: &Checkpoint, plain: u64) -> Result<u64> {
        Ok(self.import.cipher(&done.sealed_key)?.map_or(plain, |cipher| cipher.stored_size(plain)))
    }

    async fn begin(&self) -> Result<Checkpoint> {
        let import = self.import;
        if let Some(saved) = Checkpoint::load(&self.id) {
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
            let key =
                self.import.keys()?.new_object_key(&os::rng::OsRng::new(), &self.import.to.tenant, None);
            new.sealed_key = key.map_err(Error::key)?.sealed_key;
        }
        Ok(new)
    }

    /// A piece at offset 0 drops all earlier ones.
    pub(super) async fn stage(&self, offset: u64, extents: Vec<wire::Extent>, crc32c: u32) -> Result<()> {
        let (command_id, collection, id) =
            (self.import.cluster.command_id(), Some(self.import.to.clone()), self.id.clone());
        self.import
            .ask(wire::StagePiece { command_id, collection, id, offset, extents, crc32c, for_vault: false })
            .await
            .map(drop)
    }

    async fn store(&self, mut piece: Piece, done: Checkpoint) -> Result<(Stored, Checkpoint)> {
        // One key must never encrypt two texts. A repeat of a later piece relies on the source, which is asked for the same ETag.
        let done = if piece.range.start == 0 { self.anew()? } else { done };
        let (import, cipher) = (self.import, self.import.cipher(&done.sealed_key)?);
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
            let source = cipher.encrypt(import.cluster.env(), &mut reader, 0, piece.range.clone(), is_last);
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
pub(super) struct Body<'a> {
    import: &'a Import,
    response: reqwest::Response,
    unread: Bytes,
    left: u64,
}

impl<'a> Body<'a> {
    pub(super) async fn open(import: &'a Import, of: &Original, range: &Range<u64>) -> Result<Self> {
        Ok(Self {
            import,
            response: import.remote.read(of, range).await?,
            unread: Bytes::new(),
            left: range.end - range.start,
        })
    }

    /// Returns no bytes only at the end. Cancelling it loses none.
    pub(super) async fn read(&mut self, max: usize) -> Result<Bytes> {
        while self.unread.is_empty()
            && let Some(bytes) = self.response.chunk().await?
        {
            self.unread = bytes;
        }
        if self.unread.len() as u64 > self.left || self.unread.is_empty() && self.left > 0 {
            return Err(Error::SourceDown("the source does not send the stated number of bytes".to_owned()));
        }
        let step = self.unread.len().min(max).min(STEP_BYTES);
        self.import.link.pass(self.import.cluster.env().clock(), step).await;
        self.left -= step as u64;
        Ok(self.unread.split_to(step))
    }
}

struct Reader<'a> {
    body: Body<'a>,
    part_ends: &'a [u64],
    done: Checkpoint,
    /// The error to report if the put gives up now.
    failure: Option<Error>,
}

impl Source for &mut Reader<'_> {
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
