//! Copies of objects.
//!
//! A copy takes all its decisions on one description of the source. Its command names that version and its tags, and the bucket's
//! encryption. If one of them has changed when the command is applied, the copy begins again. A copy that has to move its bytes
//! is a get and a put: it keeps the tags that it has read.

use client::{ObjectInfo, S3Object};
use env::Env;
use keys::cipher::stored_part_sizes;
use proto::ObjectKey;
use proto::wire::{ChecksumKind, Right, S3Facts, SourceExpectation, Tags};

use crate::access::RequestContext;
use crate::digest::{ExpectedBody, ExpectedChecksum};
use crate::encryption::SseMode;
use crate::error::{Code, Error};
use crate::get::GetRequest;
use crate::put::{Attributes, Condition, PutResult};

/// How often a copy begins when other requests keep changing its objects.
const ATTEMPTS: u32 = 5;
const REDIRECT: &str = "x-amz-website-redirect-location";

/// The ways in which a copy differs from its source.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopyOptions {
    /// The attributes in the request. Lock, ACL, encryption, storage class and redirection always count.
    pub attributes: Attributes,
    /// Content type, user metadata and headers come from the request instead of the source.
    pub replaces_metadata: bool,
    /// Tags come from the request instead of the source.
    pub replaces_tags: bool,
    /// The kind of checksum that the copy must have.
    pub checksum: Option<ChecksumKind>,
}

impl CopyOptions {
    fn changes_something(&self) -> bool {
        let Attributes { headers, storage_class, encryption, lock, .. } = &self.attributes;
        self.replaces_metadata
            || self.replaces_tags
            || self.checksum.is_some()
            || headers.contains_key(REDIRECT)
            || !storage_class.is_empty()
            || *encryption != SseMode::BucketDefault
            || lock.is_some()
    }

    /// The attributes of the copy. It never inherits a lock, an ACL or a customer's key.
    fn merge(&self, source: &S3Object) -> Attributes {
        let (S3Object { info, facts, .. }, mut merged) = (source, self.attributes.clone());
        if !self.replaces_metadata {
            let redirect = merged.headers.remove_entry(REDIRECT);
            merged.headers = facts.headers.clone().into_iter().chain(redirect).collect();
            merged.content_type = info.content_type.clone();
            merged.user_metadata = info.user_metadata.clone();
            if merged.storage_class.is_empty() {
                merged.storage_class = facts.storage_class.clone();
            }
        }
        if !self.replaces_tags {
            merged.tags = facts.tags.clone();
        }
        if merged.encryption == SseMode::BucketDefault && stores_key(facts) == Some(true) {
            merged.encryption = SseMode::SseS3;
        }
        merged
    }
}

/// Whether the cluster keeps a key of the object. `None` when only the customer has one.
fn stores_key(facts: &S3Facts) -> Option<bool> {
    match &facts.encryption {
        Some(encryption) if encryption.is_customers => None,
        encryption => Some(encryption.is_some()),
    }
}

/// The description of a copy that shares the bytes of `source`.
fn sharing(source: S3Object, attributes: Attributes) -> S3Object {
    let Attributes {
        content_type,
        user_metadata,
        headers,
        tags,
        storage_class,
        lock,
        is_public,
        encryption: _,
    } = attributes;
    let assumes_plain_bucket = source.facts.encryption.is_none();
    let part_sizes = stored_part_sizes(&source.facts);
    S3Object {
        info: ObjectInfo { content_type, user_metadata, ..source.info },
        facts: S3Facts {
            headers,
            tags,
            storage_class,
            lock,
            is_public,
            assumes_plain_bucket,
            part_sizes,
            ..source.facts
        },
        ..source
    }
}

/// The error of a copy whose source does not meet its conditions: a copy has no response "not modified".
pub(crate) fn of_source(error: Error) -> Error {
    if error.code != Code::NotModified {
        return error;
    }
    Error::new(Code::PreconditionFailed, "the source does not meet the conditions of the copy")
}

impl<E: Env> RequestContext<E> {
    /// Copies an object, and also returns the version id of the source. The copy shares the bytes of the source, unless it needs
    /// another profile, key, format or checksum.
    ///
    /// # Errors
    ///
    /// The errors of a get and of a put; `ConditionalRequestConflict`.
    pub async fn copy_object(
        &self,
        from: (&str, GetRequest),
        to: (&str, &str),
        options: CopyOptions,
        condition: Condition,
    ) -> Result<(PutResult, Option<String>), Error> {
        let to = (to.0, &to.1.parse()?);
        for _ in 0..ATTEMPTS {
            if let Some(copied) = Box::pin(self.try_copy((from.0, &from.1), to, &options, &condition)).await?
            {
                return Ok(copied);
            }
        }
        let text = "other requests keep changing the source or the destination of the copy: try again";
        Err(Error::new(Code::ConditionalRequestConflict, text))
    }

    /// Returns `None` when a row on which the copy relied has changed.
    async fn try_copy(
        &self,
        (from_bucket, from): (&str, &GetRequest),
        (to_bucket, key): (&str, &ObjectKey),
        options: &CopyOptions,
        condition: &Condition,
    ) -> Result<Option<(PutResult, Option<String>)>, Error> {
        let source_bucket = self.bucket(Right::Read, from_bucket, from.key.as_bytes())?;
        let (head, _) = self.head_object(from_bucket, from.clone()).await.map_err(of_source)?;
        let is_itself = from_bucket == to_bucket && from.key == *key && from.version == 0;
        let source = head.object.clone();
        if is_itself && !options.changes_something() {
            let text = "an object cannot be copied onto itself without a change: replace its metadata, tags, storage class or encryption";
            return Err(Error::new(Code::InvalidRequest, text));
        }
        let attributes = options.merge(&source);
        let size = source.info.size;
        let mut target = self.check_put(to_bucket, key.as_str(), &attributes, condition, Some(size)).await?;
        if is_itself {
            // Otherwise the old bytes could replace those of a put that came in between.
            let unchanged = client::Precondition::IfVersion(source.info.version);
            if *condition != Condition::None && target.precondition != unchanged {
                return Ok(None);
            }
            target.precondition = unchanged;
        }
        self.record_copy(from_bucket, &head, (to_bucket, key.as_str()));
        let will_store_key = self.stores_key(target.bucket.name(), &attributes.encryption).await?;
        let has_checksum = |kind| source.facts.checksum_kind() == kind && !source.facts.checksum_of_parts;
        let can_share = will_store_key.is_some()
            && will_store_key == stores_key(&source.facts)
            && options.checksum.is_none_or(has_checksum)
            && !self.is_outdated(&source.facts).await?;
        if can_share {
            let tags = (!options.replaces_tags).then(|| Tags { tags: source.facts.tags.clone() });
            let expectation = Some(SourceExpectation { is_latest: from.version == 0, tags });
            let copy = sharing(source.clone(), attributes.clone());
            let copied =
                target.bucket.copy_expecting(key, &source_bucket, copy, target.precondition, expectation);
            match copied.await.map_err(Error::from) {
                Ok(Some(made)) => return Ok(Some((PutResult::of(made, source.info.crc32c), head.version))),
                Ok(None) => {}
                Err(error) if error.code == Code::PreconditionFailed => return Ok(None),
                Err(error) if self.missed_encryption(target.bucket.name(), &error).await => {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
        let reader = self.read_source(from_bucket, from.clone()).await.map_err(of_source)?;
        if reader.head.object.info.version != source.info.version {
            return Ok(None);
        }
        let checksum = options.checksum.map(|kind| (kind, ExpectedChecksum::Unknown));
        let expected = ExpectedBody { size: Some(size), checksum, ..Default::default() };
        let target = target.borrowing_from(reader.memory_for_put());
        match Box::pin(self.write_object(&target, reader, attributes, expected)).await {
            Err(error) if error.code == Code::PreconditionFailed => Ok(None),
            written => Ok(Some((written?, head.version))),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::{Encryption, Lock};

    use super::*;
    use crate::get::tests::object;

    /// Each directive replaces its own attributes and no others. Options of the request count with or without a directive.
    #[test]
    fn attributes_are_merged() {
        let map = |value: &str| [("name".to_owned(), value.to_owned())].into();
        let facts = S3Facts {
            headers: map("old"),
            tags: map("old"),
            storage_class: "OLD".into(),
            encryption: Some(Encryption::default()),
            lock: Some(Lock { hold: 1, ..Default::default() }),
            ..Default::default()
        };
        let source = object(1, facts);
        let attributes = Attributes { headers: map("new"), tags: map("new"), ..Default::default() };
        let plain = CopyOptions { attributes, ..Default::default() };
        let merged = plain.merge(&source);
        assert_eq!(
            (&merged.headers, &merged.tags, &*merged.storage_class),
            (&map("old"), &map("old"), "OLD")
        );
        assert_eq!(
            (merged.encryption, merged.lock, plain.changes_something()),
            (SseMode::SseS3, None, false)
        );
        let merged = CopyOptions { replaces_metadata: true, ..plain.clone() }.merge(&source);
        assert_eq!((merged.headers, merged.tags), (map("new"), map("old")));
        let merged = CopyOptions { replaces_tags: true, ..plain.clone() }.merge(&source);
        assert_eq!((merged.headers, merged.tags), (map("old"), map("new")));
        let attributes = Attributes { storage_class: "NEW".into(), ..Default::default() };
        let reclassed = CopyOptions { attributes, ..plain };
        assert!(reclassed.changes_something() && reclassed.merge(&source).storage_class == "NEW");
    }
}
