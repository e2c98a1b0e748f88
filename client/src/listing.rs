//! Listing a bucket.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use env::Env;
use proto::limits::{KEY_BYTES_MAX, LIST_PAGE_MAX};
use proto::{BucketName, TenantName, wire};

use crate::error::Error;
use crate::object::{ObjectInfo, S3Object};
use crate::session::Session;

/// The selection of a listing.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// Only keys with this prefix are listed.
    pub prefix: Bytes,
    /// If not empty, keys that are equal up to the first delimiter after the prefix are combined into one
    /// common prefix.
    pub delimiter: Bytes,
    /// Maximum number of entries of a page. The default and the highest value are [`LIST_PAGE_MAX`].
    pub page: Option<usize>,
    /// The [`Page::token`] at which an earlier listing ended; empty to start at the first key.
    pub token: Bytes,
}

impl ListOptions {
    /// The options of a listing that begins with the first key after `key`. `None` if no key with the prefix can follow.
    pub fn after(self, key: &[u8]) -> Option<Self> {
        // No key lies between a longer text and its first `KEY_BYTES_MAX` bytes.
        let key = &key[..key.len().min(KEY_BYTES_MAX)];
        if self.prefix.len() > KEY_BYTES_MAX {
            None
        } else if key.starts_with(&self.prefix) {
            Some(Self { token: Bytes::copy_from_slice(key), ..self })
        } else {
            (*key < *self.prefix).then(|| Self { token: Bytes::new(), ..self })
        }
    }
}

/// One page of a listing. A page is always complete: otherwise the listing returns an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Objects, in the order of their keys.
    pub objects: Vec<ObjectInfo>,
    /// Common prefixes, each of which stands for the keys that begin with it.
    pub prefixes: Vec<Bytes>,
    /// Token of the next page; empty on the last page.
    pub token: Bytes,
}

/// A page of a listing, with the S3 metadata of the objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct S3ObjectPage {
    /// Objects, in the order of their keys.
    pub objects: Vec<S3Object>,
    /// Common prefixes, each of which stands for the keys that begin with it.
    pub prefixes: Vec<Bytes>,
    /// Token of the next page; empty on the last page.
    pub token: Bytes,
}

/// A page of a listing of versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct VersionsPage {
    /// Versions and delete markers, ordered by key. The latest version of each key comes first.
    pub versions: Vec<S3Object>,
    /// Common prefixes, each of which stands for the keys that begin with it.
    pub prefixes: Vec<Bytes>,
    /// The key and version after which the next page begins; none on the last page.
    pub next: Option<(Bytes, u64)>,
}

impl From<S3ObjectPage> for Page {
    fn from(page: S3ObjectPage) -> Self {
        let objects = page.objects.into_iter().map(|object| object.info).collect();
        Self { objects, prefixes: page.prefixes, token: page.token }
    }
}

/// A listing in progress. Each page is consistent in itself. A change between two pages may or may not be
/// visible.
pub struct Listing<E: Env> {
    session: Arc<Session<E>>,
    next: Option<wire::ListObjects>,
}

impl<E: Env> fmt::Debug for Listing<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listing").field("next", &self.next).finish_non_exhaustive()
    }
}

impl<E: Env> Listing<E> {
    pub(crate) fn new(
        session: Arc<Session<E>>,
        tenant: &TenantName,
        bucket: &BucketName,
        options: ListOptions,
    ) -> Self {
        let limit = options.page.unwrap_or(LIST_PAGE_MAX).clamp(1, LIST_PAGE_MAX);
        let next = wire::ListObjects {
            tenant: tenant.to_string(),
            bucket: bucket.to_string(),
            prefix: options.prefix,
            token: options.token,
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            delimiter: options.delimiter,
        };
        Self { session, next: Some(next) }
    }

    /// Returns the next page, and `None` after the last. Dropping the future loses nothing. After an error,
    /// this method may be called again.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn next_page(&mut self) -> Result<Option<Page>, Error> {
        Ok(self.next_s3_page().await?.map(Page::from))
    }

    /// Returns the next page like [`next_page`](Self::next_page), with the S3 metadata of the objects.
    ///
    /// # Errors
    ///
    /// As [`next_page`](Self::next_page).
    pub async fn next_s3_page(&mut self) -> Result<Option<S3ObjectPage>, Error> {
        let Some(call) = self.next.clone() else { return Ok(None) };
        self.session.note_read(&call);
        let reply = self.session.ask(call.clone()).await?;
        let objects = reply.objects.into_iter().map(S3Object::parse).collect::<Result<_, _>>()?;
        let token = reply.next_token;
        if token == call.token && !token.is_empty() {
            // A token that leads to its own page would never end.
            return Err(Error::odd_reply("list-objects"));
        }
        self.next = (!token.is_empty()).then(|| wire::ListObjects { token: token.clone(), ..call });
        Ok(Some(S3ObjectPage { objects, prefixes: reply.prefixes, token }))
    }
}
