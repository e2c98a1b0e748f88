//! Listing a bucket.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use client::{ListOptions, ObjectInfo, Page, S3ObjectPage};
use env::Lock;
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt, iter, unfold};
use proto::Remedy;

use crate::bucket::Bucket;
use crate::error::Error;

/// Objects in the order of their keys: see [`Bucket::list`](crate::Bucket::list). After an error with the remedy
/// [`Retry`](Remedy::Retry), the stream goes on where it was. After any other error it ends.
pub struct Objects(Listed<ObjectInfo>);

/// An entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// An object.
    Object(ObjectInfo),
    /// All keys that begin with this prefix, which ends with `/`.
    Folder(String),
}

/// The entries of a folder, in the order of their keys: see
/// [`Bucket::list_folder`](crate::Bucket::list_folder). It goes on after an error as [`Objects`] does.
pub struct Entries(Listed<Entry>);

/// The items of a listing, and the means to begin it elsewhere.
struct Listed<T> {
    bucket: Bucket,
    options: ListOptions,
    items: fn(Page) -> Vec<T>,
    /// The lock is never taken. It only makes the listing `Sync`.
    stream: Lock<BoxStream<'static, Result<T, Error>>>,
}

impl<T: Send + 'static> Listed<T> {
    fn new(bucket: Bucket, options: ListOptions, items: fn(Page) -> Vec<T>, after: Option<&[u8]>) -> Self {
        let first = after.map_or(Some(options.clone()), |key| options.clone().after(key));
        let stream = pages(&bucket, first).map_ok(move |page| iter(items(page.into()).into_iter().map(Ok)));
        Self { stream: Lock::new(stream.try_flatten().boxed()), bucket, options, items }
    }

    fn after(self, key: &[u8]) -> Self {
        Self::new(self.bucket, self.options, self.items, Some(key))
    }
}

impl Objects {
    pub(crate) fn new(bucket: Bucket, prefix: Bytes) -> Self {
        Self(Listed::new(bucket, ListOptions { prefix, ..ListOptions::default() }, |page| page.objects, None))
    }

    /// Goes on with the first key after `key`, which need not exist. With the last key that it has seen, a program continues a
    /// listing after a restart.
    #[must_use]
    pub fn start_after(self, key: impl AsRef<[u8]>) -> Self {
        Self(self.0.after(key.as_ref()))
    }
}

impl Entries {
    pub(crate) fn new(bucket: Bucket, prefix: Bytes) -> Self {
        let delimiter = Bytes::from_static(b"/");
        Self(Listed::new(bucket, ListOptions { prefix, delimiter, ..ListOptions::default() }, entries, None))
    }

    /// Goes on with the first entry after `key`. A key in a subfolder skips that whole folder.
    #[must_use]
    pub fn start_after(self, key: impl AsRef<[u8]>) -> Self {
        Self(self.0.after(key.as_ref()))
    }
}

/// The pages of a listing, or none without options. The stream ends after an error that a repeat would have, too.
pub(crate) fn pages(
    bucket: &Bucket,
    options: Option<ListOptions>,
) -> impl Stream<Item = Result<S3ObjectPage, Error>> + Send + use<> {
    let begin =
        |options: ListOptions| (bucket.clone(), options.prefix.clone(), bucket.client().list(options));
    unfold(options.map(begin), |state| async move {
        let (bucket, prefix, mut listing) = state?;
        let mut page = bucket.run("list", &prefix, listing.next_s3_page()).await.transpose()?;
        if let Ok(page) = &mut page {
            page.objects.iter_mut().for_each(objects::show_plain);
        }
        let has_ended = page.as_ref().is_err_and(|error| error.remedy() != Remedy::Retry);
        Some((page, if has_ended { None } else { Some((bucket, prefix, listing)) }))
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
        self.0.stream.get_mut().poll_next_unpin(context)
    }
}

impl Stream for Entries {
    type Item = Result<Entry, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.stream.get_mut().poll_next_unpin(context)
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
