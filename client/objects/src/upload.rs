//! Uploads that outlast the process that has begun them.
//!
//! A plain upload is one stream, which the client cuts into parts at its stripes. An encrypted one cannot be that: after a crash, the
//! bytes behind the last part are sent again, and may differ. So it consists of [`parts`](crate::parts) that end after some time.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use client::{PutOptions, Receipt, Resumable, Resumed, Source, SourceError, Span};
use env::{Clock, Env, Monotonic};
use proto::limits::PARTS_MAX;
use proto::{CommandId, ErrorCode, InvalidInput, ObjectKey, wire};

use crate::error::Error;
use crate::parts::Sealed;
use crate::service::{Bucket, Stakes};

/// A crash loses the current part, so the first one is short. Each further one lasts four times as long, up to the maximum.
const FIRST_PART_TIME: Duration = Duration::from_secs(1);
const PART_TIME_MAX: Duration = Duration::from_mins(2);

/// An open upload, with the bytes that it had when it was looked up. Dropping this value leaves the upload open.
pub struct Upload<E: Env> {
    bucket: Bucket<E>,
    stored: Stored<E>,
}

enum Stored<E: Env> {
    Plain(Resumable<E>),
    Encrypted { upload: Sealed, tags: Vec<Option<Bytes>>, plain: Span },
}

impl<E: Env> fmt::Debug for Upload<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload")
            .field("id", &self.id())
            .field("offset", &self.offset())
            .finish_non_exhaustive()
    }
}

impl<E: Env> Bucket<E> {
    /// Begins an upload that [`resume_upload`](Self::resume_upload) finds again for a week. `create` has the metadata of the object.
    ///
    /// # Errors
    ///
    /// [`Error::Service`], [`Error::NoKey`].
    pub async fn create_upload(
        &self,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<Upload<E>, Error> {
        let stored = if self.encrypts(Stakes::High, self.timeout(None)).await? {
            Stored::Encrypted {
                upload: self.create_sealed(key, create).await?,
                tags: Vec::new(),
                plain: Span::default(),
            }
        } else {
            match self.client.create_resumable(key, create).await {
                Ok(upload) => Stored::Plain(upload),
                Err(error) => return Err(self.explain_refusal(error.into()).await),
            }
        };
        Ok(Upload { bucket: self.clone(), stored })
    }

    /// Finds an upload again, or the version that it has become.
    ///
    /// # Errors
    ///
    /// As [`resume`](client::Bucket::resume); [`Error::NoKey`].
    pub async fn resume_upload(&self, key: &ObjectKey, id: CommandId) -> Result<Resumed<Upload<E>>, Error> {
        let open = |stored| Resumed::Open(Upload { bucket: self.clone(), stored });
        if id.is_of_long_put() {
            return Ok(match self.client.resume(key, id).await? {
                Resumed::Open(upload) => open(Stored::Plain(upload)),
                Resumed::Completed(version) => Resumed::Completed(version),
            });
        }

        let foreign = || {
            InvalidInput::new(format!("upload {id} is not resumable: it belongs to a put or to an S3 client"))
        };
        let (created, parts) = match self.all_parts(key, id).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => {
                return Ok(Resumed::Completed(self.first_completion(key, id).await?.version));
            }
            listed => listed?,
        };
        let upload = self.open_sealed(key, id, created).await?.ok_or_else(foreign)?;
        let mut tags = Vec::new();
        let mut plain = Span::default();
        for part in parts {
            let part = upload.check(part)?;
            let fits = part.number as usize == tags.len() + 1 && part.tag == part.plain.tag(plain.bytes);
            if !fits && tags.is_empty() {
                return Err(foreign().into());
            }
            // Behind a part that was replaced by one of another length, the parts do not fit.
            if !fits {
                break;
            }
            plain = plain.followed_by(part.plain);
            tags.push(Some(part.tag));
        }
        Ok(open(Stored::Encrypted { upload, tags, plain }))
    }
}

impl<E: Env> Upload<E> {
    /// The id of the upload.
    pub fn id(&self) -> CommandId {
        match &self.stored {
            Stored::Plain(upload) => upload.id(),
            Stored::Encrypted { upload, .. } => upload.id,
        }
    }

    /// The number of stored plain bytes.
    pub fn offset(&self) -> u64 {
        match &self.stored {
            Stored::Plain(upload) => upload.offset(),
            Stored::Encrypted { plain, .. } => plain.bytes,
        }
    }

    /// The CRC-32C of the stored plain bytes.
    pub fn crc32c(&self) -> u32 {
        match &self.stored {
            Stored::Plain(upload) => upload.crc32c(),
            Stored::Encrypted { plain, .. } => plain.crc32c,
        }
    }

    /// As [`Resumable::put`].
    ///
    /// # Errors
    ///
    /// [`Error::Put`].
    pub async fn put<S: Source>(self, source: S, options: PutOptions) -> Result<Receipt, Error> {
        let Self { bucket, stored } = self;
        match stored {
            Stored::Plain(mut upload) => {
                bucket.check_plain_upload(upload.id()).await?;
                if let Some(memory) = &bucket.shared.memory {
                    upload.borrow_from(memory.loan(1));
                }
                Ok(Box::pin(upload.put(source, options)).await?)
            }
            Stored::Encrypted { upload, tags, plain } => {
                bucket.put_rest(&upload, (tags, plain), source, options).await
            }
        }
    }
}

impl<E: Env> Bucket<E> {
    /// Adds parts behind those that have these tags and plain bytes, and completes the upload.
    async fn put_rest<S: Source>(
        &self,
        upload: &Sealed,
        (mut tags, mut plain): (Vec<Option<Bytes>>, Span),
        mut source: S,
        options: PutOptions,
    ) -> Result<Receipt, Error> {
        let clock = self.client.env().clock();
        let mut has_ended = false;
        let mut lasts = FIRST_PART_TIME;
        let last_part = loop {
            let number = u32::try_from(tags.len() + 1).unwrap_or(u32::MAX);
            // The part with the highest number has to take the rest of the source.
            let due = if number < PARTS_MAX { Some(clock.now().after(lasts)) } else { None };
            let part = Part { source: &mut source, has_ended: &mut has_ended, clock, due, has_bytes: false };
            let of_part = PutOptions { timeout: options.timeout, ..Default::default() };
            let receipt = self.put_sealed_part(upload, (number, plain.bytes), part, of_part).await?;
            let span = Span { bytes: receipt.size, crc32c: receipt.crc32c };
            tags.push(Some(span.tag(plain.bytes)));
            plain = plain.followed_by(span);
            if has_ended {
                break receipt;
            }
            lasts = PART_TIME_MAX.min(4 * lasts);
        };

        let made = self.complete_sealed(upload, &tags, options.precondition).await?;
        let mut receipt = Receipt {
            version: made.version,
            modified: made.modified,
            size: plain.bytes,
            crc32c: plain.crc32c,
            ..last_part
        };
        self.client.bring_up_to_date(&upload.key, &mut receipt, made.versioning).await;
        Ok(receipt)
    }
}

/// The bytes that a source gives until some time.
struct Part<'a, S, C> {
    source: &'a mut S,
    has_ended: &'a mut bool,
    clock: &'a C,
    due: Option<Monotonic>,
    /// A part that has waited long for its memory must not stay empty, or the upload would make no progress.
    has_bytes: bool,
}

impl<S: Source, C: Clock> Source for Part<'_, S, C> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.has_bytes && self.due.is_some_and(|due| due <= self.clock.now()) {
            return Ok(None);
        }
        let piece = self.source.read(max).await?;
        self.has_bytes = true;
        *self.has_ended = piece.is_none();
        Ok(piece)
    }

    fn count_progress_in(&mut self, counter: &Arc<AtomicU64>) {
        self.source.count_progress_in(counter);
    }
}
