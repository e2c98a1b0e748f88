//! Puts, copies and tags of objects.

use std::collections::BTreeMap;

use client::{Bucket, CreatedVersion, ObjectInfo, Precondition, PutOptions, S3Object, Source};
use env::Env;
use proto::limits::{OBJECT_BYTES_MAX, USER_METADATA_BYTES_MAX};
use proto::wire::{CreateUpload, Lock, Right, S3Facts};
use proto::{ObjectKey, Timestamp};

use crate::access::Work;
use crate::cipher::{DataKey, Encrypted, Wanted};
use crate::digest::{Announced, digested};
use crate::error::{Code, Refusal};
use crate::etag::{self, Matches};
use crate::get::{GetAsked, Head, look, missing};
use crate::versions;

/// A condition on the object that a put replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
    #[default]
    None,
    /// There is no object: `If-None-Match: *`.
    Absent,
    /// The object is this one: `If-Match`.
    Match(Matches),
    /// There is none, or another one: `If-None-Match` with an ETag.
    Other(Matches),
}

/// Metadata that a client gives an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Attributes {
    /// MIME type.
    pub content_type: String,
    /// `x-amz-meta-…`, without that.
    pub user_metadata: BTreeMap<String, String>,
    /// Headers such as `cache-control`, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Kept and given back; it changes nothing.
    pub storage_class: String,
    /// With which key it is encrypted, if at all.
    pub encryption: Wanted,
    /// The retention and legal hold that the request asks for.
    pub lock: Option<Lock>,
}

impl Attributes {
    /// The attributes of an object. A copy of one whose key only its owner has is encrypted as its bucket says.
    pub fn of(object: &S3Object) -> Self {
        let S3Object { info, facts, .. } = object;
        let keeps_key = facts.encryption.as_ref().is_some_and(|encryption| !encryption.is_customers);
        Self {
            encryption: if keeps_key { Wanted::Store } else { Wanted::AsBucket },
            content_type: info.content_type.clone(),
            user_metadata: info.user_metadata.clone(),
            headers: facts.headers.clone(),
            tags: facts.tags.clone(),
            storage_class: facts.storage_class.clone(),
            // A copy does not inherit the lock.
            lock: None,
        }
    }

    /// The object of a copy, with these attributes.
    fn of_copy(self, object: S3Object) -> S3Object {
        let Self { content_type, user_metadata, headers, tags, storage_class, lock, encryption: _ } = self;
        S3Object {
            info: ObjectInfo { content_type, user_metadata, ..object.info },
            facts: S3Facts { headers, tags, storage_class, lock, ..object.facts },
            ..object
        }
    }

    /// An upload of an object with these attributes.
    pub(crate) fn upload(self, data_key: Option<&DataKey>) -> CreateUpload {
        let Self { content_type, user_metadata, headers, tags, storage_class, lock, encryption: _ } = self;
        let encryption = data_key.map(|data_key| data_key.encryption.clone());
        let facts = S3Facts { headers, tags, storage_class, lock, encryption, ..Default::default() };
        CreateUpload { content_type, user_metadata, s3: Some(facts), ..Default::default() }
    }
}

/// An object that was put.
#[derive(Clone, Debug, PartialEq)]
pub struct Done {
    /// Without quotes.
    pub etag: String,
    /// Cluster time of the commit.
    pub modified: Timestamp,
    /// Checksums, tags and headers that are stored with the object.
    pub facts: S3Facts,
    /// Its version id, if its bucket was versioned at any time.
    pub version: Option<String>,
}

impl Done {
    /// An object that was put together, or copied from one with this CRC-32C.
    pub(crate) fn of(made: CreatedVersion, crc32c: u32) -> Self {
        Self {
            etag: etag::text(made.version, crc32c, &made.facts),
            modified: made.modified,
            version: versions::new_version_id(made.versioning, made.version),
            facts: made.facts,
        }
    }
}

impl<E: Env> Work<E> {
    /// Puts an object. After an error the previous object is unchanged, unless the code is `InternalError`.
    ///
    /// # Errors
    ///
    /// `BadDigest` and `IncompleteBody` when the bytes are not those that were announced; `PreconditionFailed`, `AccessDenied`,
    /// `NoSuchBucket`, `SlowDown` and so on.
    pub async fn put_object<S: Source>(
        &self,
        bucket: &str,
        key: &str,
        source: S,
        attributes: Attributes,
        condition: Condition,
        announced: Announced,
    ) -> Result<Done, Refusal> {
        let _turn = self.turn(announced.size.unwrap_or(u64::MAX)).await?;
        self.write_object(bucket, key, source, attributes, condition, announced).await
    }

    async fn write_object<S: Source>(
        &self,
        bucket: &str,
        key: &str,
        source: S,
        attributes: Attributes,
        condition: Condition,
        announced: Announced,
    ) -> Result<Done, Refusal> {
        let key: ObjectKey = key.parse()?;
        let bucket = self.bucket(Right::Write, bucket, key.as_bytes())?;
        check(&attributes, announced.size)?;
        self.check_new_lock(&bucket, &key, attributes.lock).await?;
        let precondition = precondition(&bucket, &key, &condition).await?;
        let put = if announced.size.is_some_and(|size| size < self.limits().long_bytes) {
            Box::pin(self.put_short(&bucket, &key, source, attributes, precondition, announced)).await
        } else {
            Box::pin(self.put_long(&bucket, &key, source, attributes, precondition, announced)).await
        };
        match put {
            Err(refusal) if refusal.code == Code::PreconditionFailed => {
                Err(conflict(&bucket, &key, &condition).await.unwrap_or(refusal))
            }
            put => put,
        }
    }

    async fn put_short<S: Source>(
        &self,
        bucket: &Bucket<E>,
        key: &ObjectKey,
        source: S,
        attributes: Attributes,
        precondition: Precondition,
        announced: Announced,
    ) -> Result<Done, Refusal> {
        let data_key = self.new_data_key(bucket.name(), &attributes.encryption).await?;
        let Attributes { content_type, user_metadata, headers, tags, storage_class, lock, .. } = attributes;
        let options = PutOptions {
            content_type,
            user_metadata,
            precondition,
            size_hint: announced.size,
            timeout: None,
        };
        let (source, sums) = digested(self.env(), source, announced);
        let source = Encrypted {
            source,
            cipher: data_key.as_ref().map(|data_key| &data_key.cipher),
            salt: 0,
            offset: 0,
        };
        let hint_encryption =
            data_key.as_ref().map(|data_key| data_key.encryption_of(0, 0)).unwrap_or_default();
        let encryption = data_key.as_ref().map(|data_key| data_key.encryption.clone());
        let mut kept = S3Facts::default();
        let facts = async {
            kept = S3Facts { headers, tags, storage_class, lock, encryption, ..sums.await? };
            Ok(Some(kept.clone()))
        };
        let (receipt, versioning) =
            bucket.put_with_facts(key, source, options, hint_encryption, facts).await?;
        Ok(Done {
            etag: etag::hex(&kept.md5),
            modified: receipt.modified,
            facts: kept,
            version: versions::new_version_id(versioning, receipt.version),
        })
    }

    /// Puts what lies under one key under another, with attributes of its own or those that it has. Its bytes stay where they are,
    /// unless the buckets code their objects differently, or the copy is encrypted with another key. Also returns the version id of the
    /// source.
    ///
    /// # Errors
    ///
    /// The errors of a get and of a put.
    pub async fn copy_object(
        &self,
        from: (&str, GetAsked),
        to: (&str, &str),
        attributes: Option<Attributes>,
        condition: Condition,
    ) -> Result<(Done, Option<String>), Refusal> {
        let (Head { object, version }, _) = self.head_object(from.0, from.1.clone()).await?;
        let is_itself = from.0 == to.0 && object.info.key.as_str() == to.1 && from.1.version == 0;
        if is_itself && attributes.is_none() {
            let text = "the object would be copied onto itself without any change: give it other metadata";
            return Err(Refusal::new(Code::InvalidRequest, text));
        }
        let attributes = attributes.unwrap_or_else(|| Attributes::of(&object));
        check(&attributes, None)?;
        let key: ObjectKey = to.1.parse()?;
        let source = self.bucket(Right::Read, from.0, object.info.key.as_bytes())?;
        let target = self.bucket(Right::Write, to.0, key.as_bytes())?;
        self.check_new_lock(&target, &key, attributes.lock).await?;
        let precondition = precondition(&target, &key, &condition).await?;
        let crc32c = object.info.crc32c;
        let key_was_kept = match &object.facts.encryption {
            Some(encryption) if encryption.is_customers => None,
            encryption => Some(encryption.is_some()),
        };
        let keeps_key = self.keeps_key(target.name(), &attributes.encryption).await?;
        let copied = if keeps_key.is_some() && keeps_key == key_was_kept {
            target.copy(&key, &source, attributes.clone().of_copy(object), precondition).await
        } else {
            Ok(None)
        };
        match copied.map_err(Refusal::from) {
            Ok(Some(made)) => Ok((Done::of(made, crc32c), version)),
            Ok(None) => {
                let found = Box::pin(self.get_object(from.0, from.1)).await?;
                let announced = Announced { size: Some(found.head.object.info.size), ..Default::default() };
                let version = found.head.version.clone();
                let write = self.write_object(to.0, to.1, found, attributes, condition, announced);
                let done = Box::pin(write).await?;
                Ok((done, version))
            }
            Err(refusal) if refusal.code == Code::PreconditionFailed && condition != Condition::Absent => {
                let text = "another request replaced one of the objects while it was copied: send it again";
                Err(Refusal::new(Code::ConditionalRequestConflict, text))
            }
            Err(refusal) => Err(refusal),
        }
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
    ) -> Result<(), Refusal> {
        check_tags(&tags)?;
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
) -> Result<Precondition, Refusal> {
    if *condition == Condition::None {
        return Ok(Precondition::None);
    }
    let found = match look(bucket, key, 0).await {
        Ok(head) => head.object,
        Err(refusal) if refusal.code == Code::NoSuchKey && !matches!(condition, Condition::Match(_)) => {
            return Ok(Precondition::IfAbsent);
        }
        Err(refusal) => return Err(refusal),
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
    let text = "the object under the key is not as the condition wants it, or there should be none";
    Err(Refusal::new(Code::PreconditionFailed, text))
}

/// Why a condition that held at first did not hold at the end, if that is no answer to the client's own: the object was replaced
/// by one with the same bytes.
async fn conflict<E: Env>(bucket: &Bucket<E>, key: &ObjectKey, condition: &Condition) -> Option<Refusal> {
    let Condition::Match(matches) = condition else { return None };
    let found = look(bucket, key, 0).await.ok()?.object;
    let text = "another request replaced the object while this one was under way: send it again";
    matches.holds(&found.info, &found.facts).then(|| Refusal::new(Code::ConditionalRequestConflict, text))
}

/// Checks that need no byte of the body.
pub(crate) fn check(attributes: &Attributes, size: Option<u64>) -> Result<(), Refusal> {
    if size.is_some_and(|size| size > OBJECT_BYTES_MAX) {
        return Err(Refusal::new(
            Code::EntityTooLarge,
            format!("an object has at most {OBJECT_BYTES_MAX} bytes"),
        ));
    }
    let bytes: usize = attributes.user_metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > USER_METADATA_BYTES_MAX {
        let text =
            format!("the user metadata have {bytes} bytes; at most {USER_METADATA_BYTES_MAX} are allowed");
        return Err(Refusal::new(Code::MetadataTooLarge, text));
    }
    check_tags(&attributes.tags)
}

fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), Refusal> {
    use proto::limits::{TAG_NAME_CHARS_MAX, TAG_VALUE_CHARS_MAX, TAGS_MAX};
    let is_wrong = |(name, value): (&String, &String)| {
        !(1..=TAG_NAME_CHARS_MAX).contains(&name.chars().count())
            || value.chars().count() > TAG_VALUE_CHARS_MAX
    };
    if tags.len() <= TAGS_MAX && !tags.iter().any(is_wrong) {
        return Ok(());
    }
    let text = format!(
        "an object has at most {TAGS_MAX} tags, with names of 1 to {TAG_NAME_CHARS_MAX} and values of up to \
         {TAG_VALUE_CHARS_MAX} characters"
    );
    Err(Refusal::new(Code::InvalidTag, text))
}
