//! Lists the source key by key. It holds one page, and the versions of one key.

use std::collections::VecDeque;

use bytes::Bytes;
use env::Env;
use proto::text::quoted;

use crate::error::{Error, Result};
use crate::{Import, Page, SourceStore};

/// A version or a delete marker at the source.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The key, which need not be valid in this cluster.
    pub key: Bytes,
    /// The id of the version. It is `None` in a listing without versions.
    pub id: Option<String>,
    /// The time of the put or the delete, by the clock of the source.
    pub modified_ms: u64,
    /// The number of bytes, which is 0 for a marker.
    pub size: u64,
    /// The ETag without quotes.
    pub etag: String,
    /// The entry is a delete marker.
    pub is_marker: bool,
    /// The key has no later version or marker.
    pub is_latest: bool,
}

pub(crate) struct Listing<'a, E: Env, S: SourceStore> {
    import: &'a Import<E, S>,
    prefix: &'a str,
    page: VecDeque<Listed>,
    /// `None` behind the last page.
    next: Option<S::Cursor>,
}

impl<'a, E: Env, S: SourceStore> Listing<'a, E, S> {
    pub(crate) fn new(import: &'a Import<E, S>, prefix: &'a str) -> Self {
        Self { import, prefix, page: VecDeque::new(), next: Some(S::Cursor::default()) }
    }

    /// The next key.
    pub(crate) async fn peek(&mut self) -> Result<Option<Bytes>> {
        while self.page.is_empty()
            && let Some(cursor) = &self.next
        {
            let import = self.import;
            let prefix = self.prefix;
            let Page { entries, next } =
                import.retry(|| import.source.list(prefix, import.options.versions, cursor)).await?;
            if next.as_ref().is_some_and(|next| *next == S::Cursor::default() || next == cursor) {
                return Err(Error::key("the listing of the source does not advance"));
            }
            self.page = entries.into();
            self.next = next;
        }
        Ok(self.page.front().map(|listed| listed.key.clone()))
    }

    /// The versions of a key, the oldest first. The key must not be behind the next one.
    pub(crate) async fn take(&mut self, key: &Bytes) -> Result<Vec<Listed>> {
        let mut versions = Vec::new();
        while let Some(next) = self.peek().await?.filter(|next| next <= key) {
            if next < key {
                return Err(Error::Key(format!(
                    "the source lists {} out of order, after {}",
                    quoted(next),
                    quoted(key)
                )));
            }
            versions.extend(self.page.pop_front());
        }
        Ok(oldest_first(versions))
    }
}

/// Some stores list markers apart from versions. Each kind keeps its order, and the times decide between the kinds.
fn oldest_first(listed: Vec<Listed>) -> Vec<Listed> {
    let (mut markers, mut versions): (Vec<_>, Vec<_>) =
        listed.into_iter().enumerate().partition(|(_, it)| it.is_marker);
    let rank = |(place, it): &(usize, Listed)| (it.is_latest, it.modified_ms, std::cmp::Reverse(*place));
    let next = || match (markers.last(), versions.last()) {
        (Some(marker), version) if version.is_none_or(|version| rank(marker) < rank(version)) => {
            markers.pop()
        }
        _ => versions.pop(),
    };
    std::iter::from_fn(next).map(|(_, listed)| listed).collect()
}
