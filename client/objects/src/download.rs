//! Reads the plain bytes of an object.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{GetError, GetOptions, ObjectStream, S3Object, Selection};
use env::Env;
use keys::cipher::{Decryptor, NotAuthentic, plain_size};
use proto::wire::ChecksumKind;
use proto::{ObjectKey, Version};

use crate::error::Error;
use crate::memory::{Loan, OneStripe};
use crate::service::Bucket;

/// Gives an encrypted object the size of its plain bytes, and their checksum if its writer has stored that.
pub fn show_plain(object: &mut S3Object) {
    let S3Object { info, facts, .. } = object;
    if facts.encryption.is_none() {
        return;
    }
    info.size = plain_size(info.size, facts);
    if facts.checksum_kind() == ChecksumKind::Crc32c
        && !facts.checksum_of_parts
        && let Ok(checksum) = facts.checksum[..].try_into()
    {
        info.crc32c = u32::from_be_bytes(checksum);
    }
}

impl<E: Env> Bucket<E> {
    /// Returns the metadata of a version, or of the latest object for `None`. It needs no key.
    ///
    /// # Errors
    ///
    /// As [`describe_exact`](client::Bucket::describe_exact).
    pub async fn describe(&self, key: &ObjectKey, version: Option<Version>) -> Result<S3Object, GetError> {
        let mut object = self.client.describe_exact(key, version).await?;
        show_plain(&mut object);
        Ok(object)
    }

    /// Opens the selected plain bytes.
    ///
    /// # Errors
    ///
    /// [`Error::Get`], [`Error::Foreign`], [`Error::NoKey`].
    pub async fn get(
        &self,
        key: &ObjectKey,
        selection: Selection,
        options: GetOptions,
    ) -> Result<Download<E>, Error> {
        let GetOptions { range, timeout } = options.clone();
        // The plain range is right for a plain object, and tells the cluster where to begin for an encrypted one.
        let stream = match self.client.select(key, selection, options).await {
            // This error names the stored size.
            Err(GetError::BadRange { .. }) => {
                self.client.select(key, selection, GetOptions { range: None, timeout }).await?
            }
            selected => selected?,
        };
        let found = Found::new(self, stream, timeout);
        let size = found.object.info.size;
        let range = match selection.suffix {
            Some(bytes) => Some(size.saturating_sub(bytes)..size),
            None => range,
        };
        found.open(range).await
    }

    /// Looks a version up, for a caller whose range depends on it.
    ///
    /// # Errors
    ///
    /// As [`select`](client::Bucket::select).
    pub async fn find(&self, key: &ObjectKey, version: Option<Version>) -> Result<Found<E>, GetError> {
        let mut selection = Selection::default();
        selection.version = version;
        Ok(Found::new(self, self.client.select(key, selection, GetOptions::default()).await?, None))
    }
}

/// A version of which no byte has been read.
pub struct Found<E: Env> {
    bucket: Bucket<E>,
    stream: ObjectStream<E>,
    object: S3Object,
    timeout: Option<Duration>,
}

impl<E: Env> Found<E> {
    fn new(bucket: &Bucket<E>, stream: ObjectStream<E>, timeout: Option<Duration>) -> Self {
        let mut object = stream.s3_object().clone();
        show_plain(&mut object);
        Self { bucket: bucket.clone(), stream, object, timeout }
    }

    /// The metadata, with the plain size.
    pub fn object(&self) -> &S3Object {
        &self.object
    }

    /// Opens a range of the plain bytes, or all of them.
    ///
    /// # Errors
    ///
    /// [`Error::Get`], [`Error::Foreign`], [`Error::NoKey`].
    pub async fn open(self, range: Option<Range<u64>>) -> Result<Download<E>, Error> {
        let Self { bucket, mut stream, object, timeout } = self;
        let size = object.info.size;
        let Range { start, end } = range.unwrap_or(0..size);
        // An empty range asks for no byte, so it is allowed anywhere.
        if start > end || (start >= size && start != end) {
            return Err(GetError::BadRange { start, end, size }.into());
        }
        let range = start.min(size)..end.min(size);

        let mut decryptor = None;
        let mut stored = range.clone();
        if let Some(encryption) = &object.facts.encryption {
            let cipher = bucket
                .cipher_of(&object.info.key, encryption, bucket.timeout(timeout))
                .await
                .map_err(Error::in_get)?;
            // Only a read of the whole object shows that nothing was cut off its end.
            let part = Some(range.clone()).filter(|range| *range != (0..size));
            let opened = cipher.decryptor(&object.facts, stream.info().size, part).map_err(damaged)?;
            stored = opened.stored_range();
            decryptor = Some(Box::new(opened));
        }
        stream.narrow(stored)?;

        let loan = bucket.shared.memory.as_ref().map(|memory| memory.loan(1));
        if let Some(loan) = &loan {
            stream.borrow_from(loan.clone());
        }
        Ok(Download { stream, object, range, decryptor, loan })
    }
}

/// The plain bytes of one version, as they arrive. Dropping it stops its reads.
pub struct Download<E: Env> {
    stream: ObjectStream<E>,
    object: S3Object,
    range: Range<u64>,
    decryptor: Option<Box<Decryptor>>,
    loan: Option<Arc<Loan<E>>>,
}

impl<E: Env> Download<E> {
    /// The metadata, with the plain size.
    pub fn object(&self) -> &S3Object {
        &self.object
    }

    /// The plain range that is read.
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// As [`ObjectStream::begin_slowly`].
    pub fn begin_slowly(&mut self) {
        self.stream.begin_slowly();
    }

    /// Leaves the memory to the put that takes these bytes.
    pub(crate) fn share_memory_with_put(&mut self) {
        if self.loan.take().is_some() {
            self.stream.borrow_from(Arc::new(OneStripe));
        }
    }

    /// Returns the next bytes, and `None` after the last. Dropping the future loses nothing. After an error, the next call goes on at
    /// the same byte, or fails again.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, GetError> {
        while let Some(stored) = self.stream.next().await? {
            let Some(decryptor) = &mut self.decryptor else { return Ok(Some(stored)) };
            let plain = decryptor.push(&stored).map_err(damaged)?;
            if !plain.is_empty() {
                return Ok(Some(plain));
            }
        }
        if let Some(decryptor) = &self.decryptor {
            decryptor.finish().map_err(damaged)?;
        }
        if let Some(loan) = &self.loan {
            loan.end();
        }
        Ok(None)
    }
}

fn damaged(error: NotAuthentic) -> GetError {
    GetError::Damaged(error.message())
}
