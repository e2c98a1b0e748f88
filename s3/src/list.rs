//! Listings.

use bytes::Bytes;
use client::{ListOptions, S3ObjectPage};
use env::Env;
use proto::limits::LIST_PAGE_MAX;
use proto::wire::{ListUploads, Right, Upload};

use crate::access::RequestContext;
use crate::encryption::show_plain_sizes;
use crate::error::Error;

/// A request for one page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListRequest {
    /// Only keys with this prefix.
    pub prefix: Bytes,
    /// Delimiter that folds keys into common prefixes; empty for none.
    pub delimiter: Bytes,
    /// Only keys after this key, or after all keys with this common prefix.
    pub after: Bytes,
    /// The length of the page, which is capped at 1000.
    pub entries_max: usize,
}

impl ListRequest {
    /// The key after which the page begins, and the length of the page. `None` if the page is empty.
    pub(crate) fn start(&self) -> Option<(Bytes, usize)> {
        let is_within = self.after.starts_with(&self.prefix);
        let is_behind = !is_within && self.after > self.prefix;
        let after = if is_within { self.after.clone() } else { Bytes::new() };
        (self.entries_max > 0 && !is_behind).then(|| (after, self.entries_max.min(LIST_PAGE_MAX)))
    }

    /// The common prefix into which a key is folded, if any.
    fn fold(&self, key: &Bytes) -> Option<Bytes> {
        let rest = key.strip_prefix(&self.prefix[..]).filter(|_| !self.delimiter.is_empty())?;
        let at = rest.windows(self.delimiter.len()).position(|window| window == self.delimiter)?;
        Some(key.slice(..self.prefix.len() + at + self.delimiter.len()))
    }
}

/// A page of the open uploads of a bucket.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UploadsPage {
    /// The uploads by key, the oldest first.
    pub uploads: Vec<Upload>,
    /// The common prefixes.
    pub prefixes: Vec<Bytes>,
    /// The last entry, if another page follows. A common prefix has no id.
    pub next: Option<Upload>,
}

impl<E: Env> RequestContext<E> {
    /// One page. Its token is the `after` of the next one, and empty on the last.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn list(&self, bucket: &str, request: ListRequest) -> Result<S3ObjectPage, Error> {
        self.screen_listing(&request.prefix.clone(), self.read_page(bucket, request)).await
    }

    async fn read_page(&self, bucket: &str, request: ListRequest) -> Result<S3ObjectPage, Error> {
        let bucket = self.bucket(Right::List, bucket, &request.prefix)?;
        let Some((token, entries)) = request.start() else {
            // A missing bucket is an error even for an empty page.
            bucket.settings().await?;
            return Ok(S3ObjectPage::default());
        };
        let options =
            ListOptions { prefix: request.prefix, delimiter: request.delimiter, page: Some(entries), token };
        let mut page = bucket.list(options).next_s3_page().await?.unwrap_or_default();
        page.objects.iter_mut().for_each(show_plain_sizes);
        Ok(page)
    }

    /// One page of the uploads that are neither completed nor aborted. It begins after the upload `after_upload` of the key
    /// `request.after`, or after all uploads of that key if `after_upload` is empty.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn list_uploads(
        &self,
        bucket: &str,
        request: ListRequest,
        after_upload: Bytes,
    ) -> Result<UploadsPage, Error> {
        self.check_signed()?;
        let bucket = self.bucket(Right::List, bucket, &request.prefix)?;
        let mut page = UploadsPage::default();
        let Some((after_key, entries)) = request.start() else {
            bucket.settings().await?;
            return Ok(page);
        };
        let mut last = Upload { key: after_key, id: after_upload, details: None };
        loop {
            let after_key = match request.fold(&last.key) {
                // No key contains this byte, so it sorts after all keys with the prefix.
                Some(prefix) => [&prefix[..], &[0xff]].concat().into(),
                None => last.key.clone(),
            };
            let limit = u32::try_from(entries + 1).unwrap_or(u32::MAX);
            let (prefix, after_upload) = (request.prefix.clone(), last.id.clone());
            let reply =
                bucket.uploads(ListUploads { prefix, after_key, after_upload, limit, ..Default::default() });
            let reply = reply.await?;
            for upload in reply.uploads {
                let folded = request.fold(&upload.key);
                if folded.is_some() && folded.as_ref() == page.prefixes.last() {
                    continue;
                }
                if page.uploads.len() + page.prefixes.len() >= entries {
                    return Ok(UploadsPage { next: Some(last), ..page });
                }
                if let Some(prefix) = folded {
                    last = Upload { key: prefix.clone(), id: Bytes::new(), details: None };
                    page.prefixes.push(prefix);
                } else {
                    last = upload.clone();
                    page.uploads.push(upload);
                }
            }
            if !reply.more {
                return Ok(page);
            }
        }
    }
}
