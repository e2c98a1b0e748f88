//! Compares a version with its copy, and lets the tags and the lock of the copy follow.

use std::ops::Range;

use env::Env;
use keys::cipher::Decryptor;
use proto::limits::NULL_VERSION;
use proto::text::quoted;
use proto::wire::{self, Lock, Object};

use crate::download::Body;
use crate::error::{Error, Result};
use crate::listing::Listed;
use crate::original::Original;
use crate::pass::{Depth, Pass};
use crate::stamp::{self, Stamp};
use crate::{Import, SourceStore};

pub(crate) const COPY_AGAIN: &str = "delete the versions of the key in this cluster, and import again";

/// The number by which commands name a version.
pub(crate) fn version_id(object: &Object) -> u64 {
    if object.named { object.version } else { NULL_VERSION }
}

impl<E: Env, S: SourceStore> Import<E, S> {
    /// Returns whether the tags or the lock had to follow.
    pub(crate) async fn compare(&self, pass: Pass, listed: &Listed, copy: &Object) -> Result<bool> {
        let Some(stamp) = Stamp::read(&self.options.bucket, copy).filter(|_| pass.depth > Depth::Listings)
        else {
            return Ok(false);
        };
        let original = self.describe(listed).await?;
        let mut facts = copy.s3.clone().unwrap_or_default();
        facts.headers.remove(stamp::HEADER);
        if (&original.content_type, &original.metadata, &original.headers)
            != (&copy.content_type, &copy.user_metadata, &facts.headers)
        {
            return Err(Error::Key(format!("its copy has other headers or metadata: {COPY_AGAIN}")));
        }
        if pass.depth == Depth::Bytes {
            for range in vault::piece_ranges(listed.size) {
                self.retry(|| self.compare_bytes(&original, copy, range.clone())).await?;
            }
        }
        let lock = facts.lock.unwrap_or_default();
        let has_other_tags = facts.tags != original.tags;
        let set_lock = self.lock_change(copy, lock, original.lock);
        if !self.options.overwrite {
            if set_lock.as_ref().is_some_and(|set| set.bypass) && !stamp.has_lock(lock) {
                return Err(Error::key(
                    "its copy has got a stronger lock since its import: --overwrite weakens it",
                ));
            }
            if has_other_tags && stamp.has_tags(&original.tags) {
                return Err(Error::key(
                    "its copy has got other tags since its import: --overwrite replaces them",
                ));
            }
        }
        let differs = has_other_tags || set_lock.is_some();
        if pass.is_dry || !differs {
            return Ok(differs);
        }
        self.check_present(copy).await?;
        if has_other_tags {
            if !stamp.has_tags(&facts.tags) {
                (self.note)(&format!(
                    "{}: the tags of the source replace {:?}",
                    quoted(&copy.key),
                    facts.tags
                ));
            }
            let (tenant, bucket, command_id) = self.command();
            let tags = Some(wire::Tags { tags: original.tags });
            self.ask(wire::SetObjectTags {
                tenant,
                bucket,
                command_id,
                key: copy.key.clone(),
                version: version_id(copy),
                tags,
            })
            .await?;
        }
        if let Some(set) = set_lock {
            self.ask(set).await?;
        }
        Ok(true)
    }

    /// Checks that a version is still as it was listed. The id `null` may name another one by now.
    async fn check_present(&self, copy: &Object) -> Result<()> {
        let wire::Collection { tenant, bucket } = self.to.clone();
        let key = copy.key.clone();
        let version = version_id(copy);
        let found = self
            .ask(wire::GetObject { tenant, bucket, key, version, head: true, ..Default::default() })
            .await?;
        found
            .object
            .filter(|it| (it.version, &it.s3) == (copy.version, &copy.s3))
            .map(drop)
            .ok_or(Error::Changed)
    }

    fn lock_change(&self, copy: &Object, present: Lock, wanted: Lock) -> Option<wire::SetLock> {
        let now = self.cluster.now();
        let old = present.retention_at(now);
        let new = wanted.retention_at(now);
        let retention = (old != new).then(|| new.unwrap_or_default());
        let hold = Some(wanted.is_held()).filter(|is_held| *is_held != present.is_held());
        let bypass = hold == Some(false)
            || old
                .zip(retention)
                .is_some_and(|(old, new)| new.mode != old.mode || new.until_ms < old.until_ms);
        (retention.is_some() || hold.is_some()).then(|| {
            let (tenant, bucket, command_id) = self.command();
            let key = copy.key.clone();
            wire::SetLock {
                tenant,
                bucket,
                command_id,
                key,
                version: version_id(copy),
                retention,
                hold,
                bypass,
            }
        })
    }

    async fn compare_bytes(&self, original: &Original, copy: &Object, range: Range<u64>) -> Result<()> {
        let encryption = copy.s3.as_ref().and_then(|facts| facts.encryption.clone()).unwrap_or_default();
        let cipher = self.cipher(&encryption.sealed_key)?;
        let _memory = self.memory_for(&range).await;
        let mut theirs = Body::open(self, original, &range).await?;
        let decryptor = cipher
            .zip(copy.s3.as_ref())
            .map(|(cipher, facts)| cipher.decryptor(facts, copy.size, Some(range.clone())));
        let mut decryptor = decryptor.transpose().map_err(Error::key)?;
        let range = decryptor.as_ref().map_or(range, Decryptor::stored_range);
        let name = wire::RowName { key: copy.key.clone(), version: copy.version, point: 0 };
        let mut ours = self.cluster.open_row(&self.to, &name, None, range).await?;
        while let Some(mut bytes) = ours.next().await? {
            if let Some(decryptor) = &mut decryptor {
                bytes = decryptor.push(&bytes).map_err(Error::key)?;
            }
            while !bytes.is_empty() {
                let wanted = theirs.read(bytes.len()).await?;
                if wanted.is_empty() || wanted != bytes.split_to(wanted.len()) {
                    return Err(Error::key("its copy has other bytes: find out which side is right"));
                }
            }
        }
        decryptor.iter().try_for_each(Decryptor::finish).map_err(Error::key)
    }
}
