//! Multipart uploads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use client::{Lender, Source, SourceError};
use env::{Env, Rng};
use keys::cipher::{Cipher, CustomerKey, Encrypted, plain_size};
use proto::limits::{LIST_PAGE_MAX, PARTS_MAX};
use proto::text::{from_hex, hex};
use proto::wire::{ChecksumKind, Encryption, Part, Right, S3Facts};
use proto::{CommandId, ObjectKey, Timestamp};

use crate::access::RequestContext;
use crate::copy::of_source;
use crate::digest::{ExpectedBody, ExpectedChecksum, digested};
use crate::encryption::DataKey;
use crate::error::{Code, Error};
use crate::get::{GetRequest, RangeSpec, seconds};
use crate::put::{Attributes, Condition, PutResult};

/// A multipart upload, as a request identifies it.
#[derive(Clone, Copy, Debug)]
pub struct UploadRef<'a> {
    /// Its bucket.
    pub bucket: &'a str,
    /// The key of the object that it becomes.
    pub key: &'a str,
    /// Id that the creation of the upload returned.
    pub upload: &'a str,
    /// The key that the client encrypts the object with, if it has one.
    pub customer_key: Option<&'a CustomerKey>,
}

impl UploadRef<'_> {
    pub(crate) fn parse(&self) -> Result<(ObjectKey, CommandId), Error> {
        let id = from_hex(self.upload).and_then(|id| CommandId::from_wire(&id).ok());
        let id = id.ok_or_else(|| {
            Error::new(Code::NoSuchUpload, format!("upload {} does not exist", self.upload))
        })?;
        Ok((self.key.parse()?, id))
    }
}

/// A source that counts its bytes.
struct Counted<'a, S>(S, &'a AtomicU64);

impl<S: Source> Source for Counted<'_, S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.0.read(max).await?;
        self.1.fetch_add(piece.as_ref().map_or(0, |piece| piece.len() as u64), Ordering::Relaxed);
        Ok(piece)
    }
}

impl<E: Env> RequestContext<E> {
    /// Begins an upload, and returns its id. `checksum` is the kind that its parts will have, and whether the object's checksum is
    /// composite. Also returns how the object will be encrypted.
    ///
    /// # Errors
    ///
    /// `AccessDenied`, `NoSuchBucket`.
    pub async fn create_upload(
        &self,
        bucket: &str,
        key: &str,
        attributes: Attributes,
        checksum: Option<(ChecksumKind, bool)>,
    ) -> Result<(String, Option<Encryption>), Error> {
        let target = self.check_put(bucket, key, &attributes, &Condition::None, None).await?;
        let (kind, checksum_of_parts) = checksum.unwrap_or((ChecksumKind::Unspecified, false));
        let begun = self.begin_upload(&target, attributes, |create| {
            let facts = create.s3.get_or_insert_default();
            (facts.checksum_kind, facts.checksum_of_parts) = (kind.into(), checksum_of_parts);
        });
        let (id, data_key) = begun.await?;
        Ok((hex(&id.to_bytes()), data_key.map(|data_key| data_key.encryption)))
    }

    /// Puts a part.
    ///
    /// # Errors
    ///
    /// The errors of a put; `NoSuchUpload`.
    pub async fn put_part<S: Source>(
        &self,
        upload_ref: UploadRef<'_>,
        number: u32,
        source: S,
        expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        let created = self.check_part(upload_ref, number).await?;
        let transfer = self.begin_put(expected.size).await?;
        let memory = transfer.memory();
        self.write_part(upload_ref, (created, number), transfer.of(self, source), memory, expected).await
    }

    /// The checks that need no byte of the part. Returns the S3 metadata of the upload, which never changes.
    async fn check_part(&self, upload_ref: UploadRef<'_>, number: u32) -> Result<S3Facts, Error> {
        if !(1..=PARTS_MAX).contains(&number) {
            let text = format!("the part number must be between 1 and {PARTS_MAX}");
            return Err(Error::new(Code::InvalidArgument, text));
        }
        Ok(self.list_parts(upload_ref, PARTS_MAX, 1).await?.0)
    }

    async fn write_part<S: Source>(
        &self,
        upload_ref: UploadRef<'_>,
        (created, number): (S3Facts, u32),
        source: S,
        memory: Arc<dyn Lender>,
        mut expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        let (key, upload) = upload_ref.parse()?;
        let bucket = self.bucket(Right::Write, upload_ref.bucket, key.as_bytes())?.borrowing_from(memory);
        if created.checksum_kind() != ChecksumKind::Unspecified {
            expected.checksum.get_or_insert((created.checksum_kind(), ExpectedChecksum::Unknown));
        }
        let data_key = self.cipher_of(&created, upload_ref.customer_key).await?.zip(created.encryption);
        let data_key = data_key.map(|(cipher, encryption)| DataKey { cipher, encryption });
        // The salt 0 is for whole objects, so that no part can pass for one.
        let salt = if data_key.is_some() { self.env().rng().u64().max(1) } else { 0 };
        let (size, received) = (expected.size, AtomicU64::new(0));
        let (source, sums) = digested(self.gateway(), Counted(source, &received), expected);
        let cipher = data_key.as_ref().map(|data_key| &data_key.cipher);
        let (source, size) = Encrypted::new(source, cipher, salt, size);
        let hint_encryption =
            data_key.as_ref().map(|data_key| data_key.encryption_of(salt)).unwrap_or_default();
        let encryption =
            data_key.as_ref().map(|data_key| Encryption { salts: vec![salt], ..data_key.encryption.clone() });
        let mut kept = S3Facts::default();
        let facts = async {
            kept = S3Facts { encryption, ..sums.await? };
            if let Some(parts_key) = cipher.and_then(Cipher::parts_key) {
                parts_key.sign_part(number, received.load(Ordering::Relaxed), &mut kept);
            }
            Ok(Some(kept.clone()))
        };
        let put = bucket.put_part(&key, (upload, number), source, size, hint_encryption, facts);
        let receipt = Box::pin(put).await?;
        Ok(PutResult { etag: hex(&kept.md5), modified: receipt.modified, facts: kept, version: None })
    }

    /// Copies another object, or a range of it, into a part. Also returns the version id of the source.
    ///
    /// # Errors
    ///
    /// The errors of a get and of a put.
    pub async fn copy_part(
        &self,
        upload_ref: UploadRef<'_>,
        number: u32,
        from: (&str, GetRequest),
    ) -> Result<(PutResult, Option<String>), Error> {
        let (created, range) = (self.check_part(upload_ref, number).await?, from.1.range);
        let (from_bucket, request) = from;
        let reader = self.read_source(from_bucket, request).await.map_err(of_source)?;
        let (version, size) = (reader.head.version.clone(), reader.head.object.info.size);
        if matches!(range, Some(RangeSpec::From(_, Some(last))) if last >= size) {
            let text = format!("the range extends past the end of the source object, which has {size} bytes");
            return Err(Error::new(Code::InvalidRange, text));
        }
        self.record_copy(from_bucket, &reader.head, (upload_ref.bucket, upload_ref.key));
        let expected = ExpectedBody { size: Some(reader.length()), ..Default::default() };
        let memory = reader.memory_for_put();
        let stored = self.write_part(upload_ref, (created, number), reader, memory, expected).await?;
        Ok((stored, version))
    }

    /// Aborts an upload. With `initiated`, the upload must have been created at that time.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`, `PreconditionFailed`, `AccessDenied`.
    pub async fn abort_upload(
        &self,
        upload_ref: UploadRef<'_>,
        initiated: Option<Timestamp>,
    ) -> Result<(), Error> {
        let (key, upload) = upload_ref.parse()?;
        let bucket = self.bucket(Right::Write, upload_ref.bucket, key.as_bytes())?;
        if initiated.is_some_and(|time| seconds(time) != seconds(upload.made())) {
            let text = "the upload was not initiated at the time in x-amz-if-match-initiated-time: it was not aborted";
            return Err(Error::new(Code::PreconditionFailed, text));
        }
        Ok(bucket.abort_upload(&key, upload).await?)
    }

    /// The upload's S3 metadata, a page of its parts with numbers above `after`, and whether there are more.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`, `AccessDenied`.
    pub async fn list_parts(
        &self,
        upload_ref: UploadRef<'_>,
        after: u32,
        limit: usize,
    ) -> Result<(S3Facts, Vec<Part>, bool), Error> {
        let (key, upload) = upload_ref.parse()?;
        let bucket = self.bucket(Right::Write, upload_ref.bucket, key.as_bytes())?;
        let requested = u32::try_from(limit.clamp(1, LIST_PAGE_MAX)).unwrap_or(u32::MAX);
        let mut reply = bucket.parts(&key, upload, after, requested).await?;
        let created = reply.s3.unwrap_or_default();
        if upload_ref.customer_key.is_some() {
            self.cipher_of(&created, upload_ref.customer_key).await?;
        }
        reply.parts.truncate(limit);
        reply.parts.iter_mut().for_each(|part| part.size = plain_size(part.size, &created));
        Ok((created, reply.parts, reply.more && limit > 0))
    }

    pub(crate) async fn all_parts(&self, upload_ref: UploadRef<'_>) -> Result<(S3Facts, Vec<Part>), Error> {
        let mut all: Vec<Part> = Vec::new();
        loop {
            let after = all.last().map_or(0, |part| part.number);
            let (created, parts, more) = self.list_parts(upload_ref, after, LIST_PAGE_MAX).await?;
            all.extend(parts);
            if !more {
                return Ok((created, all));
            }
        }
    }
}
