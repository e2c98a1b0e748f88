//! Listing a bucket.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use client::{ListOptions, ObjectInfo, Page, S3ObjectPage};
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, iter, unfold};
use os::Host;

use crate::error::Error;

/// Objects in the order of their keys: see [`Bucket::list`](crate::Bucket::list). After an error the stream ends.
pub struct Objects(BoxStream<'static, Result<ObjectInfo, Error>>);

/// An entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// An object.
    Object(ObjectInfo),
    /// All keys that begin with this prefix, which ends with `/`.
    Folder(String),
}

/// The entries of a folder, in the order of their keys: see
/// [`Bucket::list_folder`](crate::Bucket::list_folder). After an error the stream ends.
pub struct Entries(BoxStream<'static, Result<Entry, Error>>);

impl Objects {
    pub(crate) fn new(bucket: &client::Bucket<Host>, prefix: Bytes) -> Self {
        let objects = pages(bucket, ListOptions { prefix, ..ListOptions::default() });
        Self(objects.map_ok(|page| iter(Page::from(page).objects.into_iter().map(Ok))).try_flatten().boxed())
    }
}

impl Entries {
    pub(crate) fn new(bucket: &client::Bucket<Host>, prefix: Bytes) -> Self {
        let delimiter = Bytes::from_static(b"/");
        let pages = pages(bucket, ListOptions { prefix, delimiter, ..ListOptions::default() });
        Self(pages.map_ok(|page| iter(entries(page.into()).into_iter().map(Ok))).try_flatten().boxed())
    }
}

/// The pages of a listing. The stream ends after an error.
pub(crate) fn pages(
    bucket: &client::Bucket<Host>,
    options: ListOptions,
) -> impl Stream<Item = Result<S3ObjectPage, Error>> + Send + use<> {
    unfold(Some(bucket.list(options)), |listing| async move {
        let mut listing = listing?;
        match listing.next_s3_page().await.transpose()? {
            Ok(page) => Some((Ok(page), Some(listing))),
            Err(error) => Some((Err(error.into()), None)),
        }
    })
    .fuse()
}

/// The objects and folders of a page, sorted together by key.
fn entries(page: Page) -> Vec<Entry> {
    let folders =
        page.prefixes.iter().map(|prefix| Entry::Folder(String::from_utf8_lossy(prefix).into_owned()));
    let mut entries: Vec<Entry> = page.objects.into_iter().map(Entry::Object).chain(folders).collect();
    entries.sort_by(|one, other| one.key().cmp(other.key()));
    entries
}

impl Entry {
    /// The object's key, or the folder's prefix.
    pub fn key(&self) -> &str {
        match self {
            Self::Object(info) => info.key.as_str(),
            Self::Folder(prefix) => prefix,
        }
    }
}

impl Stream for Objects {
    type Item = Result<ObjectInfo, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl Stream for Entries {
    type Item = Result<Entry, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Objects").finish_non_exhaustive()
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entries").finish_non_exhaustive()
    }
}
