//! Deletion of objects and versions.

use client::{Bucket, Precondition};
use env::Env;
use proto::limits::NULL_VERSION;
use proto::wire::{DeleteObjectReply, Right, Versioning};
use proto::{BucketName, ObjectKey, Timestamp, Version};

use crate::access::{RequestContext, bucket_name};
use crate::error::{Code, Error};
use crate::etag::Matches;
use crate::get::seconds;
use crate::versions::{self, describe};

/// How often a conditional deletion is tried when other requests keep replacing the object.
const ATTEMPTS: u32 = 5;

/// A request to delete an object or a version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Deletion {
    /// The key.
    pub key: String,
    /// A version to delete permanently. Without one, a versioned bucket keeps the object as an older version.
    pub version: Option<String>,
    /// Conditions on the object.
    pub expected: Expected,
}

/// Conditions on an object; absent fields match any object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Expected {
    /// Its ETag.
    pub etag: Option<Matches>,
    /// Its size.
    pub size: Option<u64>,
    /// When it was put, in whole seconds.
    pub modified: Option<Timestamp>,
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The version that was named.
    pub version: Option<String>,
    /// The delete marker that was created or deleted.
    pub marker: Option<String>,
}

impl<E: Env> RequestContext<E> {
    /// Deletes an object. A missing object is not an error.
    ///
    /// # Errors
    ///
    /// `PreconditionFailed`, `AccessDenied`, `NoSuchBucket`.
    pub async fn delete_object(&self, bucket: &str, deletion: &Deletion) -> Result<Deleted, Error> {
        let name = bucket_name(bucket)?;
        let (key, version) = self.deletable(&name, deletion)?;
        let bucket = self.bypassing(self.tenant().bucket(name), &key);
        for _ in 0..ATTEMPTS {
            let Some(precondition) = deletion.expected.check(&bucket, &key, version).await? else {
                return Ok(Deleted::default());
            };
            match bucket.delete_version(&key, version, precondition).await.map_err(Error::from) {
                // The object was replaced since it was checked. The new one may meet the conditions, too.
                Err(error) if error.code == Code::PreconditionFailed => {}
                reply => return Ok(deletion.result(&reply?)),
            }
        }
        let text = "other requests keep replacing the object: try again";
        Err(Error::new(Code::ConditionalRequestConflict, text))
    }

    /// Deletes many objects, and returns the result of each. A refused deletion does not stop the others.
    ///
    /// # Errors
    ///
    /// Errors of the whole request: `NoSuchBucket`, `SlowDown`.
    pub async fn delete_objects(
        &self,
        bucket: &str,
        deletions: &[Deletion],
    ) -> Result<Vec<Result<Deleted, Error>>, Error> {
        let name = bucket_name(bucket)?;
        let bypasses = |key: &str| self.requests_bypass && self.may_bypass(&name, key.as_bytes());
        let is_plain = |deletion: &Deletion| {
            deletion.expected == Expected::default() && bypasses(&deletion.key) == bypasses("")
        };
        let parsed: Vec<_> = deletions.iter().map(|deletion| self.deletable(&name, deletion)).collect();
        let together: Vec<(ObjectKey, u64)> = parsed
            .iter()
            .zip(deletions)
            .filter(|(_, deletion)| is_plain(deletion))
            .filter_map(|(parsed, _)| parsed.as_ref().ok().cloned())
            .collect();
        let mut replies = self
            .tenant()
            .bucket(name.clone())
            .bypassing_governance(bypasses(""))
            .delete_many(&together)
            .await?
            .into_iter();
        let mut outcomes = Vec::with_capacity(deletions.len());
        for (parsed, deletion) in parsed.into_iter().zip(deletions) {
            outcomes.push(match parsed {
                Err(error) => Err(error),
                Ok(_) if is_plain(deletion) => match replies.next().unwrap_or_default() {
                    reply if reply.is_locked => Err(Error::new(
                        Code::AccessDenied,
                        "the version is protected by an Object Lock retention period or legal hold",
                    )),
                    reply => Ok(deletion.result(&reply)),
                },
                Ok(_) => self.delete_object(bucket, deletion).await,
            });
        }
        Ok(outcomes)
    }

    /// Deleting a version permanently needs a right of its own, or `configure`, so a stolen backup key cannot destroy older versions.
    fn deletable(&self, bucket: &BucketName, deletion: &Deletion) -> Result<(ObjectKey, u64), Error> {
        let key: ObjectKey = deletion.key.parse()?;
        let version = versions::parse(deletion.version.as_deref())?;
        self.caller.may(Right::Delete, bucket, key.as_bytes())?;
        if version != 0 {
            let text = "deleting a version permanently also requires the right to delete versions: omit the version ID, or use a key with that right";
            let may = |right| self.caller.may(right, bucket, key.as_bytes());
            let allowed = may(Right::DeleteVersions).or_else(|_| may(Right::Configure));
            allowed.map_err(|error| Error::new(error.code, text))?;
        }
        Ok((key, version))
    }
}

impl Deletion {
    fn result(&self, reply: &DeleteObjectReply) -> Deleted {
        let version = self.version.clone().filter(|version| !version.is_empty());
        let made = || versions::name(reply.versioning() == Versioning::Enabled, Version(reply.marker));
        let marker = (reply.marker != 0).then(|| version.clone().unwrap_or_else(made));
        Deleted { version, marker }
    }
}

impl Expected {
    /// The precondition for the cluster; none when there is no object, so that nothing has to be deleted.
    async fn check<E: Env>(
        &self,
        bucket: &Bucket<E>,
        key: &ObjectKey,
        version: u64,
    ) -> Result<Option<Precondition>, Error> {
        if *self == Self::default() {
            return Ok(Some(Precondition::None));
        }
        // A put can replace the null version. Such a put also changes the latest version, which is therefore read first.
        let latest = if version == NULL_VERSION { describe(bucket, key, 0).await? } else { None };
        let Some(found) = describe(bucket, key, version).await? else { return Ok(None) };
        let holds = self.etag.as_ref().is_none_or(|etag| etag.holds(&found.info, &found.facts))
            && self.size.is_none_or(|size| size == found.info.size)
            && self.modified.is_none_or(|time| seconds(time) == seconds(found.info.modified));
        if !holds {
            let text = "the object does not meet the conditions of the request: nothing was deleted";
            return Err(Error::new(Code::PreconditionFailed, text));
        }
        let latest = match version {
            0 => Some(found),
            NULL_VERSION => latest,
            // A version with a name never changes.
            _ => return Ok(Some(Precondition::None)),
        };
        let latest = latest.filter(|latest| !latest.is_marker);
        Ok(Some(latest.map_or(Precondition::IfAbsent, |latest| Precondition::IfVersion(latest.info.version))))
    }
}
