//! Puts and tags of objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Bucket, CreatedVersion, Lender, Precondition, PutOptions, Source};
use env::Env;
use keys::cipher::Encrypted;
use proto::limits::{
    OBJECT_BYTES_MAX, TAG_NAME_CHARS_MAX, TAG_VALUE_CHARS_MAX, TAGS_MAX, check_user_metadata,
};
use proto::text::hex;
use proto::wire::{CreateUpload, Encryption, Lock, Right, S3Facts};
use proto::{CommandId, ObjectKey, Timestamp};

use crate::access::RequestContext;
use crate::digest::{ExpectedBody, digested};
use crate::encryption::{DataKey, SseMode};
use crate::error::{Code, Error};
use crate::etag::{self, Matches};
use crate::get::{missing, read_head};
use crate::versions;

/// The headers that are stored with an object, besides its content type.
pub const STORED_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "expires",
    "x-amz-website-redirect-location",
];

/// The length of a form is a bound for that of its file. Above this length, it is no hint, since it may be any number.
const BOUND_AS_HINT_MAX: u64 = 64 << 20;

/// A condition on the object that a put replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The put is unconditional.
    #[default]
    None,
    /// There is no object: `If-None-Match: *`.
    Absent,
    /// The object is this one: `If-Match`.
    Match(Matches),
    /// The object is missing or different: `If-None-Match` with an ETag.
    Other(Matches),
}

/// Metadata that a client gives an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Attributes {
    /// MIME type.
    pub content_type: String,
    /// The headers `x-amz-meta-…`, by their names without that prefix.
    pub user_metadata: BTreeMap<String, String>,
    /// Headers such as `cache-control`, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// The storage class is stored and returned, but has no effect.
    pub storage_class: String,
    /// The kind of server-side encryption.
    pub encryption: SseMode,
    /// The retention and legal hold that the request asks for.
    pub lock: Option<Lock>,
    /// The object has the ACL `public-read`.
    pub is_public: bool,
}

impl Attributes {
    /// An upload of an object with these attributes.
    fn upload(self, data_key: Option<&DataKey>) -> CreateUpload {
        let Self {
            content_type,
            user_metadata,
            headers,
            tags,
            storage_class,
            lock,
            is_public,
            encryption: _,
        } = self;
        let encryption = data_key.map(|data_key| data_key.encryption.clone());
        let facts = S3Facts { headers, tags, storage_class, lock, is_public, ..encrypted(encryption) };
        CreateUpload { content_type, user_metadata, s3: Some(facts), ..Default::default() }
    }
}

/// S3 metadata with this encryption. The cluster refuses a plain object if its bucket has begun to encrypt meanwhile.
fn encrypted(encryption: Option<Encryption>) -> S3Facts {
    S3Facts { assumes_plain_bucket: encryption.is_none(), encryption, ..Default::default() }
}

/// The destination of a put that has passed all checks before its body is read.
pub(crate) struct Target<E: Env> {
    pub(crate) bucket: Bucket<E>,
    pub(crate) key: ObjectKey,
    pub(crate) precondition: Precondition,
}

impl<E: Env> Target<E> {
    /// The same destination for a put with this memory.
    pub(crate) fn borrowing_from(&self, memory: Arc<dyn Lender>) -> Self {
        Self {
            bucket: self.bucket.borrowing_from(memory),
            key: self.key.clone(),
            precondition: self.precondition,
        }
    }
}

/// An object that was put.
#[derive(Clone, Debug, PartialEq)]
pub struct PutResult {
    /// The ETag, without quotes.
    pub etag: String,
    /// Cluster time of the commit.
    pub modified: Timestamp,
    /// Checksums, tags and headers that are stored with the object.
    pub facts: S3Facts,
    /// Its version id, if its bucket was versioned at any time.
    pub version: Option<String>,
}

impl PutResult {
    /// The result of a completed upload, or of a copy whose source has this CRC-32C.
    pub(crate) fn of(made: CreatedVersion, crc32c: u32) -> Self {
        Self {
            etag: etag::text(made.version, crc32c, &made.facts),
            modified: made.modified,
            version: versions::new_version_id(made.versioning, made.version),
            facts: made.facts,
        }
    }
}

impl<E: Env> RequestContext<E> {
    /// Puts an object. After an error the previous object is unchanged, unless the code is `InternalError`.
    ///
    /// # Errors
    ///
    /// `BadDigest` and `IncompleteBody` when the body differs from what the client declared; `PreconditionFailed`, `AccessDenied`,
    /// `NoSuchBucket`, `SlowDown` and so on.
    pub async fn put_object<S: Source>(
        &self,
        bucket: &str,
        key: &str,
        source: S,
        attributes: Attributes,
        condition: Condition,
        expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        let target = self.check_put(bucket, key, &attributes, &condition, expected.size).await?;
        // A long form says too little about its file, whose first bytes are then read before the memory for its stripes is known.
        let length = expected.size.or(expected.size_max.filter(|bytes| *bytes < BOUND_AS_HINT_MAX));
        let transfer = self.begin_put(length).await?;
        let target = target.borrowing_from(transfer.memory());
        match self.write_object(&target, transfer.of(self, source), attributes, expected).await {
            Err(error) if error.code == Code::PreconditionFailed => Err(conflict(&target, &condition).await),
            put => put,
        }
    }

    /// The checks that need no byte of the body.
    pub(crate) async fn check_put(
        &self,
        bucket: &str,
        key: &str,
        attributes: &Attributes,
        condition: &Condition,
        size: Option<u64>,
    ) -> Result<Target<E>, Error> {
        let key: ObjectKey = key.parse()?;
        let bucket = self.bucket(Right::Write, bucket, key.as_bytes())?;
        check(attributes, size)?;
        self.check_new_lock(&bucket, &key, attributes.lock).await?;
        let precondition = precondition(&bucket, &key, condition).await?;
        Ok(Target { bucket, key, precondition })
    }

    pub(crate) async fn write_object<S: Source>(
        &self,
        target: &Target<E>,
        source: S,
        attributes: Attributes,
        expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        match Box::pin(self.send_object(target, source, attributes, expected)).await {
            Err(error) if self.missed_encryption(target.bucket.name(), &error).await => {
                let text = "default encryption was enabled for the bucket during this request: try again";
                Err(Error::new(Code::SlowDown, text))
            }
            put => put,
        }
    }

    /// Begins an upload, and returns its id and its key. `adjust` completes the command.
    pub(crate) async fn begin_upload(
        &self,
        Target { bucket, key, .. }: &Target<E>,
        attributes: Attributes,
        adjust: impl Fn(&mut CreateUpload),
    ) -> Result<(CommandId, Option<DataKey>), Error> {
        let begin = || async {
            let data_key = self.new_data_key(bucket.name(), &attributes.encryption).await?;
            let mut create = attributes.clone().upload(data_key.as_ref());
            adjust(&mut create);
            Ok((bucket.create_upload(key, create).await?, data_key))
        };
        match begin().await {
            Err(error) if self.missed_encryption(bucket.name(), &error).await => begin().await,
            begun => begun,
        }
    }

    async fn send_object<S: Source>(
        &self,
        Target { bucket, key, precondition }: &Target<E>,
        source: S,
        attributes: Attributes,
        expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        let data_key = self.new_data_key(bucket.name(), &attributes.encryption).await?;
        let Attributes { content_type, user_metadata, headers, tags, storage_class, lock, is_public, .. } =
            attributes;
        let size_hint = expected.size.or(expected.size_max.filter(|bytes| *bytes < BOUND_AS_HINT_MAX));
        let (source, sums) = digested(self.gateway(), source, expected);
        let cipher = data_key.as_ref().map(|data_key| &data_key.cipher);
        let (source, size_hint) = Encrypted::new(source, cipher, 0, size_hint);
        let options =
            PutOptions { content_type, user_metadata, precondition: *precondition, size_hint, timeout: None };
        let encryption = data_key.as_ref().map(|data_key| data_key.encryption.clone());
        let known = S3Facts { headers, tags, storage_class, lock, is_public, ..encrypted(encryption) };
        let mut kept = S3Facts::default();
        let facts = async {
            let S3Facts { md5, checksum_kind, checksum, .. } = sums.await?;
            kept = S3Facts { md5, checksum_kind, checksum, ..known.clone() };
            Ok(Some(kept.clone()))
        };
        let (receipt, versioning) = bucket.put_with_sums(key, source, options, Some(&known), facts).await?;
        Ok(PutResult {
            etag: hex(&kept.md5),
            modified: receipt.modified,
            facts: kept,
            version: versions::new_version_id(versioning, receipt.version),
        })
    }

    /// Replaces the tags of an object or of a version.
    ///
    /// # Errors
    ///
    /// `InvalidTag`, `NoSuchKey`, `NoSuchVersion`, `AccessDenied`.
    pub async fn put_tags(
        &self,
        bucket: &str,
        key: &str,
        version: Option<&str>,
        tags: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        check_tags(&tags, TAGS_MAX)?;
        let (key, version): (ObjectKey, _) = (key.parse()?, versions::parse(version)?);
        let bucket = self.bucket(Right::Write, bucket, key.as_bytes())?;
        bucket.set_tags(&key, version, tags).await.map_err(|error| missing(error.into(), version))
    }
}

/// The precondition for the cluster. A condition that already fails is refused before the body is read.
pub(crate) async fn precondition<E: Env>(
    bucket: &Bucket<E>,
    key: &ObjectKey,
    condition: &Condition,
) -> Result<Precondition, Error> {
    if *condition == Condition::None {
        return Ok(Precondition::None);
    }
    let found = match read_head(bucket, key, 0).await {
        Ok(head) => head.object,
        Err(error) if error.code == Code::NoSuchKey && !matches!(condition, Condition::Match(_)) => {
            return Ok(Precondition::IfAbsent);
        }
        Err(error) => return Err(error),
    };
    let holds = match condition {
        Condition::None => true,
        Condition::Absent => false,
        Condition::Match(matches) => matches.holds(&found.info, &found.facts),
        Condition::Other(matches) => !matches.holds(&found.info, &found.facts),
    };
    if holds {
        return Ok(Precondition::IfVersion(found.info.version));
    }
    let text = "the existing object does not meet the If-Match or If-None-Match condition";
    Err(Error::new(Code::PreconditionFailed, text))
}

/// The error of a put whose object was replaced while the put was under way. It depends on whether the condition holds now.
pub(crate) async fn conflict<E: Env>(target: &Target<E>, condition: &Condition) -> Error {
    let text = "another request replaced the object during this request: try again";
    match precondition(&target.bucket, &target.key, condition).await {
        Err(error) if [Code::PreconditionFailed, Code::NoSuchKey].contains(&error.code) => {
            Error { code: Code::PreconditionFailed, ..error }
        }
        _ => Error::new(Code::ConditionalRequestConflict, text),
    }
}

fn check(attributes: &Attributes, size: Option<u64>) -> Result<(), Error> {
    if size.is_some_and(|size| size > OBJECT_BYTES_MAX) {
        return Err(Error::new(
            Code::EntityTooLarge,
            format!("the object exceeds the maximum size of {OBJECT_BYTES_MAX} bytes"),
        ));
    }
    check_user_metadata(&attributes.user_metadata)
        .map_err(|error| Error::new(Code::MetadataTooLarge, error.to_string()))?;
    check_tags(&attributes.tags, TAGS_MAX)
}

pub(crate) fn check_tags(tags: &BTreeMap<String, String>, most: usize) -> Result<(), Error> {
    let is_wrong = |(name, value): (&String, &String)| {
        !(1..=TAG_NAME_CHARS_MAX).contains(&name.chars().count())
            || value.chars().count() > TAG_VALUE_CHARS_MAX
    };
    if tags.len() <= most && !tags.iter().any(is_wrong) {
        return Ok(());
    }
    let text = format!(
        "at most {most} tags are allowed, with keys of 1 to {TAG_NAME_CHARS_MAX} and values of up to \
         {TAG_VALUE_CHARS_MAX} characters"
    );
    Err(Error::new(Code::InvalidTag, text))
}
