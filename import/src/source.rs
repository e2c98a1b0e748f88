//! The requests that an import makes of its source.

use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::BoxStream;

use crate::error::Result;
use crate::listing::Listed;
use crate::original::Original;

/// The bytes of a download. The import checks their number.
pub type Chunks = BoxStream<'static, Result<Bytes>>;

/// A page of a listing.
#[derive(Debug)]
pub struct Page<C> {
    /// The entries in the order of their keys. The versions of a key have the newest first, and so have its markers.
    pub entries: Vec<Listed>,
    /// The cursor of the next page, unless this is the last one.
    pub next: Option<C>,
}

/// One bucket of an S3 store, which is only read.
///
/// # Contract
///
/// Each method makes one attempt, and ends within a time limit. The import repeats it after
/// [`SourceDown`](crate::Error::SourceDown). A version that no longer exists gives [`Changed`](crate::Error::Changed). Any future
/// may be dropped.
pub trait SourceStore: Send + Sync + 'static {
    /// Selects a page of a listing. The default value selects the first page.
    type Cursor: Default + PartialEq + Send + Sync + 'static;

    /// Lists the keys with a prefix: all their versions and markers, or only their present objects.
    fn list(
        &self,
        prefix: &str,
        with_versions: bool,
        cursor: &Self::Cursor,
    ) -> impl Future<Output = Result<Page<Self::Cursor>>> + Send;

    /// Whether the store answers at all. This tells an outage from a request that always fails.
    fn is_up(&self) -> impl Future<Output = bool> + Send;

    /// Whether the key has an object, or with `with_markers` a delete marker. A listing is no proof that it has none.
    fn serves(&self, key: &Bytes, with_markers: bool) -> impl Future<Output = Result<bool>> + Send;

    /// Reads the attributes of a version, and gives them to [`Original::new`].
    fn describe(&self, listed: &Listed) -> impl Future<Output = Result<Original>> + Send;

    /// Fails if [`describe`](Self::describe) would omit the lock of this version for lack of a right.
    fn check_lock_rights(&self, listed: &Listed) -> impl Future<Output = Result<()>> + Send;

    /// The size of a part, if the store tells it. The first part has the number 1.
    fn part_size(&self, of: &Listed, number: u32) -> impl Future<Output = Result<Option<u64>>> + Send;

    /// Opens a range of the content that has exactly [`Original::etag`]. The encryption of a large version relies on that.
    fn read(&self, of: &Original, range: &Range<u64>) -> impl Future<Output = Result<Chunks>> + Send;
}
