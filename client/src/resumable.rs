//! Uploads that outlast the process that has begun them.

use std::fmt;
use std::future::ready;

use env::{Env, Rng};
use proto::{CommandId, ErrorCode, ExtentId, InvalidInput, ObjectKey, Version, wire};

use crate::bucket::Bucket;
use crate::error::{Error, PutError};
use crate::object::{Precondition, Receipt};
use crate::options::PutOptions;
use crate::put::Put;
use crate::put::parts::Parts;
use crate::put::span::Span;
use crate::source::Source;

/// An open upload, with the bytes that it had when it was looked up. Dropping this value leaves the upload open.
pub struct Resumable<E: Env> {
    bucket: Bucket<E>,
    key: ObjectKey,
    id: CommandId,
    named: Vec<wire::NamedPart>,
    stored: Span,
}

impl<E: Env> fmt::Debug for Resumable<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, id, stored, .. } = self;
        f.debug_struct("Resumable")
            .field("key", key)
            .field("id", id)
            .field("stored", stored)
            .finish_non_exhaustive()
    }
}

/// The state of an upload that is looked up by its id.
#[derive(Debug)]
pub enum Resumed<U> {
    /// The upload waits for its remaining bytes.
    Open(U),
    /// The upload has become this version. The cluster remembers that for a day.
    Completed(Version),
}

impl<E: Env> Bucket<E> {
    /// Begins an upload that [`resume`](Self::resume) finds again for a week. `create` has the metadata of the object.
    ///
    /// # Errors
    ///
    /// As [`create_upload`](Self::create_upload).
    pub async fn create_resumable(
        &self,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<Resumable<E>, Error> {
        let session = self.session();
        let id = CommandId::of_long_put(session.leader.cluster_now(), ExtentId(session.env.rng().u128()));
        self.create_upload_as(id, key, wire::CreateUpload { is_hidden: true, ..create }).await?;
        Ok(Resumable {
            bucket: self.clone(),
            key: key.clone(),
            id,
            named: Vec::new(),
            stored: Span::default(),
        })
    }

    /// Looks up an upload that [`create_resumable`](Self::create_resumable) has begun.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload` when the upload was aborted, is a week old, or has another key. `InvalidRequest` for an upload of another kind.
    pub async fn resume(&self, key: &ObjectKey, id: CommandId) -> Result<Resumed<Resumable<E>>, Error> {
        let foreign = || {
            InvalidInput::new(format!("upload {id} is not resumable: it belongs to a put or to an S3 client"))
        };
        if !id.is_of_long_put() {
            return Err(foreign().into());
        }
        // Otherwise a completion that got no answer could arrive after the upload was found open.
        self.settle_key(key).await?;
        let mut upload = Resumable {
            bucket: self.clone(),
            key: key.clone(),
            id,
            named: Vec::new(),
            stored: Span::default(),
        };
        loop {
            let after = upload.named.last().map_or(0, |part| part.number);
            let page = match self.parts(key, id, after, 0).await {
                Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => {
                    // A repeated completion gets the answer of the first one.
                    let again =
                        self.complete_upload(key, id, Vec::new(), Default::default(), Precondition::None);
                    return Ok(Resumed::Completed(again.await?.version));
                }
                page => page?,
            };
            if page.s3.is_some_and(|facts| facts.encryption.is_some()) {
                return Err(foreign().into());
            }
            for part in page.parts {
                let tag = part.s3.unwrap_or_default().md5;
                let span = Span { bytes: part.size, crc32c: Span::checksum_in(&tag).ok_or_else(foreign)? };
                // Behind a part that was replaced by one of another length, the parts do not fit.
                if part.number as usize != upload.named.len() + 1 || tag != span.tag(upload.stored.bytes) {
                    return Ok(Resumed::Open(upload));
                }
                upload.named.push(wire::NamedPart { number: part.number, md5: tag });
                upload.stored = upload.stored.followed_by(span);
            }
            if !page.more {
                return Ok(Resumed::Open(upload));
            }
        }
    }
}

impl<E: Env> Resumable<E> {
    /// The id of the upload.
    pub fn id(&self) -> CommandId {
        self.id
    }

    /// Makes the [`put`](Self::put) take its memory from `lender`.
    #[doc(hidden)]
    pub fn borrow_from(&mut self, lender: std::sync::Arc<dyn crate::Lender>) {
        self.bucket.lender = Some(lender);
    }

    /// The number of stored bytes.
    pub fn offset(&self) -> u64 {
        self.stored.bytes
    }

    /// The CRC-32C of the stored bytes.
    pub fn crc32c(&self) -> u32 {
        self.stored.crc32c
    }

    /// Adds the bytes of `source`, which begin at the [`offset`](Self::offset), and makes the object visible. The size hint is that
    /// of `source`. If this fails or is dropped, the upload stays open with the parts that were committed.
    ///
    /// # Errors
    ///
    /// See [`PutError`]. `Invalid` when the options have metadata, which belongs to the beginning of the upload.
    pub async fn put<S: Source>(self, source: S, options: PutOptions) -> Result<Receipt, PutError> {
        if !options.content_type.is_empty() || !options.user_metadata.is_empty() {
            return Err(InvalidInput::new("an upload gets its metadata when it begins").into());
        }
        let Self { bucket, key, id, named, stored } = self;
        let put = Put::new(&bucket, &key, options);
        Ok(put.run(source, Some(Parts::resuming(id, named, stored)), ready(Ok(None))).await?.receipt)
    }
}
