//! Adds one version or delete marker to the bucket.

use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Env};
use proto::limits::OBJECT_BYTES_MAX;
use proto::text::hex;
use proto::time::Period;
use proto::wire::precondition::Condition;
use proto::wire::{self, Arrival, Encryption, Object, PartSizes, S3Facts};
use proto::{ErrorCode, Timestamp};

use crate::counts::PROBLEMS_MAX;
use crate::download::Download;
use crate::error::{Error, Result};
use crate::listing::Listed;
use crate::original::Original;
use crate::stamp::{self, Stamp};
use crate::steps::Identity;
use crate::{Import, SourceStore};

/// The cluster stores no time that lies in its future, and its time is known only roughly here. So younger versions wait.
const AGE_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The version that a copy may replace.
pub(crate) enum Previous<'a> {
    /// The latest version when the key was listed, unless that is a marker.
    Listed(Option<u64>),
    /// The copy of this version or marker, which was just made.
    Copied(&'a Listed),
}

impl<E: Env, S: SourceStore> Import<E, S> {
    /// Returns false if the source's ETag could not be checked, so that the copy has another one.
    pub(crate) async fn copy(&self, listed: &Listed, previous: &Previous<'_>) -> Result<bool> {
        let wait = Timestamp::from_millis(listed.modified_ms).after(AGE_MIN).since(self.cluster.now());
        if wait > WAIT_MAX {
            return Err(Error::key(
                "its time is in the future: check the clocks of both sides, and import again later",
            ));
        }
        self.cluster.env().clock().sleep(wait).await;
        let Listed { key, modified_ms, size, is_marker, .. } = listed.clone();
        let object = Object { key, modified_ms, size, is_marker, ..Default::default() };
        if is_marker {
            return self.commit(object, Arrival::default(), previous).await.map(|()| true);
        }
        let original = self.describe(listed).await?;
        self.check_fits(&original)?;
        let sizes = self.part_sizes(&original).await?;
        let download =
            Download::new(self, &original, &sizes, original.is_encrypted || self.settings.encrypts);
        if let Some(reason) = self.damaged.lock().get(&download.id) {
            return Err(Error::key(reason));
        }
        let (arrival, done) = download.run().await?;
        let crc32c = done.crc32c;
        let sealed_key = done.sealed_key.clone();
        let is_staged = !arrival.staged.is_empty();
        let size = download.stored_size(&done, size)?;
        let facts = self.facts(&original, &sizes, done.md5(&download.part_ends), sealed_key);
        let stated = original.md5().filter(|(_, parts)| *parts == facts.parts);
        let is_checked = stated.as_ref().is_some_and(|(md5, _)| *md5 == facts.md5);
        // The ETag of an encrypted version may only look like an MD5.
        if stated.is_some() && !is_checked && !original.is_encrypted && !self.options.has_opaque_etags {
            self.checkpoints.remove(&download.id);
            download.stage(0, Vec::new(), 0).await?;
            return Err(self.note_damage(download.id, listed, &facts.md5));
        }
        let content_type = original.content_type.clone();
        let user_metadata = original.metadata.clone();
        self.commit(
            Object { size, crc32c, content_type, user_metadata, s3: Some(facts), ..object },
            arrival,
            previous,
        )
        .await?;
        if is_staged {
            self.checkpoints.remove(&download.id);
        }
        Ok(is_checked)
    }

    fn note_damage(&self, id: Bytes, listed: &Listed, md5: &[u8]) -> Error {
        let reason = format!(
            "it is not copied, since its bytes have the MD5 {}, but its ETag is {}",
            hex(md5),
            listed.etag
        );
        let mut damaged = self.damaged.lock();
        if damaged.len() < PROBLEMS_MAX {
            damaged.insert(id, reason.clone());
        }
        Error::Key(reason)
    }

    /// Finds the likely refusals before any byte is read.
    pub(crate) fn check_fits(&self, original: &Original) -> Result<()> {
        if original.listed.size > OBJECT_BYTES_MAX {
            return Err(Error::Key(format!("it has more than {OBJECT_BYTES_MAX} bytes")));
        }
        proto::limits::check_user_metadata(&original.metadata).map_err(Error::key)?;
        let left_ms = original
            .lock
            .retention
            .unwrap_or_default()
            .until_ms
            .saturating_sub(self.cluster.now().as_millis());
        if let Some(lock) = self.settings.lock.filter(|lock| left_ms > lock.longest_retention_ms) {
            return Err(Error::Key(format!(
                "its retention exceeds the longest retention of the bucket, which is {}: raise that, and import again",
                Period(lock.longest_retention_ms).in_words()
            )));
        }
        if original.is_encrypted { self.keys().map(drop) } else { Ok(()) }
    }

    fn facts(&self, original: &Original, sizes: &[u64], md5: Bytes, sealed_key: Bytes) -> S3Facts {
        let count = |sizes: &[u64]| u32::try_from(sizes.len()).unwrap_or(u32::MAX);
        let mut headers = original.headers.clone();
        headers.insert(stamp::HEADER.to_owned(), Stamp::text(&self.options.bucket, original));
        S3Facts {
            md5,
            parts: count(sizes),
            part_sizes: sizes
                .chunk_by(u64::eq)
                .map(|run| PartSizes { parts: count(run), size: run[0] })
                .collect(),
            headers,
            tags: original.tags.clone(),
            lock: Some(original.lock).filter(|lock| *lock != wire::Lock::default()),
            // Without salts, one key stream runs through all parts.
            encryption: (!sealed_key.is_empty()).then(|| Encryption { sealed_key, ..Default::default() }),
            ..Default::default()
        }
    }

    /// A download may take hours, so this looks at the bucket and the key again.
    async fn commit(&self, mut object: Object, arrival: Arrival, previous: &Previous<'_>) -> Result<()> {
        object.s3.iter_mut().for_each(|facts| facts.assumes_plain_bucket = facts.encryption.is_none());
        let (tenant, bucket, command_id) = self.command();
        let import = wire::ImportVersions { command_id, tenant, bucket, ..Default::default() };
        let attempt = || async {
            let now = self.bucket.settings().await?;
            let then = &self.settings;
            if (now.id, now.encrypts, now.versioning) != (then.id, then.encrypts, then.versioning) {
                return Err(Error::Refused(format!(
                    "the encryption or the versioning of {} has changed",
                    self.to
                )));
            }
            let latest = self.latest(&object.key).await?;
            let condition = Some(
                latest.as_ref().map_or(Condition::IfAbsent(true), |it| Condition::IfVersion(it.version)),
            );
            let is_unchanged = match (previous, latest) {
                (Previous::Listed(version), latest) => *version == latest.map(|it| it.version),
                (Previous::Copied(listed), None) => listed.is_marker,
                (Previous::Copied(listed), Some(latest)) => {
                    Identity::of_source(listed) == Identity::of_target(&self.options.bucket, &latest)
                }
            };
            if !is_unchanged {
                return Err(Error::Changed);
            }
            let row = Some(object.clone().into());
            let precondition = Some(wire::Precondition { condition });
            let added = vec![Arrival { row, precondition, ..arrival.clone() }];
            self.cluster.ask(wire::ImportVersions { added, ..import.clone() }).await.map_err(|error| {
                match error.code() {
                    Some(ErrorCode::PreconditionFailed) => Error::Changed,
                    _ => Error::of_write(vault::Error::Local(error)),
                }
            })
        };
        self.retry(attempt).await.map(drop)
    }

    async fn latest(&self, key: &Bytes) -> Result<Option<Object>> {
        let wire::Collection { tenant, bucket } = self.to.clone();
        match self
            .cluster
            .ask(wire::GetObject { tenant, bucket, key: key.clone(), head: true, ..Default::default() })
            .await
        {
            Err(error) if error.code() == Some(ErrorCode::NoSuchObject) => Ok(None),
            found => Ok(found?.object.filter(|object| !object.is_marker)),
        }
    }
}
