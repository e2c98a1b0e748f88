//! The header that tells imported versions from the writes of others.
//!
//! It has four digests, with dots between them: of the source's bucket, the key and the time; of the source's ETag; of the tags
//! at the import; and of the lock at the import. S3 clients cannot set the header. A copy of the version has another key or
//! time, so its stamp is not valid.

use md5::{Digest, Md5};
use proto::prost::Message;
use proto::text::hex;
use proto::wire::{Lock, Object, Tags};

use crate::original::{Original, Texts};

pub(crate) const HEADER: &str = "x-cadole-import";

pub(crate) struct Stamp<'a> {
    pub(crate) etag: &'a str,
    tags: &'a str,
    lock: &'a str,
}

pub(crate) fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex(&Md5::digest(bytes)[..6])
}

fn of_name(bucket: &str, key: &[u8], modified_ms: u64) -> String {
    digest([bucket.as_bytes(), b"/", key, &modified_ms.to_le_bytes()].concat())
}

fn of_tags(tags: &Texts) -> String {
    digest(Tags { tags: tags.clone() }.encode_to_vec())
}

impl<'a> Stamp<'a> {
    pub(crate) fn text(bucket: &str, Original { listed, tags, lock, .. }: &Original) -> String {
        [
            of_name(bucket, &listed.key, listed.modified_ms),
            digest(&listed.etag),
            of_tags(tags),
            digest(lock.encode_to_vec()),
        ]
        .join(".")
    }

    /// Returns `None` unless the version was imported from a bucket of this name.
    pub(crate) fn read(bucket: &str, object: &'a Object) -> Option<Self> {
        let mut digests = object.s3.as_ref()?.headers.get(HEADER)?.split('.');
        digests.next().filter(|name| *name == of_name(bucket, &object.key, object.modified_ms))?;
        Some(Self { etag: digests.next()?, tags: digests.next()?, lock: digests.next()? })
    }

    pub(crate) fn has_tags(&self, tags: &Texts) -> bool {
        self.tags == of_tags(tags)
    }

    pub(crate) fn has_lock(&self, lock: Lock) -> bool {
        self.lock == digest(lock.encode_to_vec())
    }
}
