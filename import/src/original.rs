//! The attributes of one version at the source.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::Env;
use futures_util::future::try_join_all;
use proto::limits::PARTS_MAX;
use proto::text::from_hex;
use proto::wire::Lock;

use crate::error::{Error, Result};
use crate::listing::Listed;
use crate::{Import, SourceStore};

const PARTS_AT_ONCE: usize = 8;

/// Values by their names.
pub type Texts = BTreeMap<String, String>;

/// A version at the source, with the attributes that listings omit.
#[derive(Debug, Default)]
pub struct Original {
    /// The entry of the listing.
    pub listed: Listed,
    /// The MIME type, which may be empty.
    pub content_type: String,
    /// The user's metadata, without the prefix `x-amz-meta-`.
    pub metadata: Texts,
    /// The headers that a gateway stores with an object, such as `cache-control`.
    pub headers: Texts,
    /// The tags.
    pub tags: Texts,
    /// The retention and the legal hold.
    pub lock: Lock,
    /// The source encrypts the version with a key of its own.
    pub is_encrypted: bool,
    /// The ETag without quotes. The listing may have another one for an encrypted version.
    pub etag: String,
}

impl Original {
    /// A version without further attributes, from the source's answer to a request for `listed`.
    ///
    /// # Errors
    ///
    /// [`Error::Changed`] if the answer describes other content than the listing.
    pub fn new(listed: &Listed, etag: String, size: Option<u64>, is_encrypted: bool) -> Result<Self> {
        if size.is_some_and(|size| size != listed.size) || etag != listed.etag && !is_encrypted {
            return Err(Error::Changed);
        }
        Ok(Self { listed: listed.clone(), is_encrypted, etag, ..Self::default() })
    }

    /// The MD5 and the number of parts, if the ETag has such a form.
    pub(crate) fn md5(&self) -> Option<(Bytes, u32)> {
        let (md5, parts) = self.etag.split_once('-').unwrap_or((&self.etag, "0"));
        let md5 = from_hex(&md5.to_lowercase()).filter(|md5| md5.len() == 16)?;
        Some((md5.into(), parts.parse().ok().filter(|parts| *parts <= PARTS_MAX)?))
    }
}

impl<E: Env, S: SourceStore> Import<E, S> {
    /// Asks the source until it answers.
    pub(crate) async fn describe(&self, listed: &Listed) -> Result<Original> {
        let original = self.retry(|| self.source.describe(listed)).await?;
        if self.options.source_has_lock {
            self.may_read_locks
                .get_or_try_init(|| self.retry(|| self.source.check_lock_rights(listed)))
                .await?;
        }
        Ok(original)
    }

    /// The size of each part. The list is empty if the version has no parts, or the source does not tell their sizes.
    pub(crate) async fn part_sizes(&self, of: &Original) -> Result<Vec<u64>> {
        let numbers = Vec::from_iter(1..=of.md5().unwrap_or_default().1);
        let mut sizes = Vec::new();
        for numbers in numbers.chunks(PARTS_AT_ONCE) {
            let mut asked = Vec::new();
            for &number in numbers {
                asked.push(self.retry(move || self.source.part_size(&of.listed, number)));
            }
            let Some(more) = Option::<Vec<_>>::from_iter(try_join_all(asked).await?) else {
                return Ok(Vec::new());
            };
            sizes.extend(more);
        }
        let total = sizes.iter().copied().try_fold(0, u64::checked_add);
        Ok(if total == Some(of.listed.size) { sizes } else { Vec::new() })
    }
}
