//! Lists the source key by key. It holds one page, and the versions of one key.

use std::collections::VecDeque;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use proto::text::quoted;
use reqwest::Method;

use super::error::{Error, Result};
use super::remote::{Remote, accepted, not_s3, time_ms, xml};

/// A version or a delete marker at the source.
#[derive(Clone, Debug, Default)]
pub(super) struct Listed {
    pub(super) key: Bytes,
    /// `None` in a listing without versions.
    pub(super) id: Option<String>,
    pub(super) modified_ms: u64,
    pub(super) size: u64,
    /// Without quotes.
    pub(super) etag: String,
    pub(super) is_marker: bool,
    pub(super) is_latest: bool,
}

#[derive(serde::Deserialize)]
struct Page {
    #[serde(rename = "$value", default)]
    elements: Vec<Element>,
}

#[derive(serde::Deserialize)]
enum Element {
    Contents(Entry),
    Version(Entry),
    DeleteMarker(Entry),
    IsTruncated(bool),
    EncodingType(String),
    NextContinuationToken(String),
    NextKeyMarker(String),
    NextVersionIdMarker(String),
    #[serde(other)]
    Other,
}

#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Entry {
    key: String,
    version_id: Option<String>,
    last_modified: String,
    size: u64,
    e_tag: String,
    is_latest: bool,
}

/// The parameters that select a page.
type Cursor = Vec<(&'static str, String)>;

pub(super) struct Listing<'a> {
    remote: &'a Remote,
    prefix: &'a str,
    with_versions: bool,
    page_keys: &'static str,
    page: VecDeque<Listed>,
    /// `None` behind the last page.
    next: Option<Cursor>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(remote: &'a Remote, prefix: &'a str, with_versions: bool) -> Self {
        Self {
            remote,
            prefix,
            with_versions,
            page_keys: "1000",
            page: VecDeque::new(),
            next: Some(Vec::new()),
        }
    }

    /// Asks for one page, and does not wait for a source that is down.
    pub(super) async fn probe(self) -> Result<()> {
        Self { page_keys: "1", ..self }.read(&Vec::new()).await.map(drop)
    }

    /// The next key.
    pub(super) async fn peek(&mut self) -> Result<Option<Bytes>> {
        while self.page.is_empty()
            && let Some(cursor) = &self.next
        {
            let (page, next) = self.remote.retry(|| self.read(cursor)).await?;
            if next.as_ref().is_some_and(|next| next.is_empty() || next == cursor) {
                return Err(Error::key("the listing of the source does not advance"));
            }
            (self.page, self.next) = (page.into(), next);
        }
        Ok(self.page.front().map(|listed| listed.key.clone()))
    }

    /// The versions of a key, the oldest first. The key must not be behind the next one.
    pub(super) async fn take(&mut self, key: &Bytes) -> Result<Vec<Listed>> {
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

    async fn read(&self, cursor: &Cursor) -> Result<(Vec<Listed>, Option<Cursor>)> {
        let (call, kind) = if self.with_versions {
            ("ListObjectVersions", ("versions", ""))
        } else {
            ("ListObjectsV2", ("list-type", "2"))
        };
        let mut query =
            vec![kind, ("encoding-type", "url"), ("max-keys", self.page_keys), ("prefix", self.prefix)];
        query.extend(cursor.iter().map(|(name, value)| (*name, value.as_str())));
        let response = self.remote.send(Method::GET, "", &query, &[]).await?;
        parse(xml(accepted(response, call).await?).await?)
    }
}

fn parse(Page { elements }: Page) -> Result<(Vec<Listed>, Option<Cursor>)> {
    let is_encoded = elements.iter().any(|it| matches!(it, Element::EncodingType(kind) if kind == "url"));
    let decode = |text: String| -> Bytes {
        if is_encoded { percent_decode_str(&text.replace('+', " ")).collect() } else { text.into() }
    };
    let (mut page, mut next, mut is_truncated) = (Vec::new(), Vec::new(), None);
    for element in elements {
        let is_marker = matches!(element, Element::DeleteMarker(_));
        match element {
            Element::Contents(entry) | Element::Version(entry) | Element::DeleteMarker(entry) => {
                page.push(Listed {
                    key: decode(entry.key),
                    id: entry.version_id.filter(|id| !id.is_empty()),
                    modified_ms: time_ms(&entry.last_modified)?,
                    size: if is_marker { 0 } else { entry.size },
                    etag: entry.e_tag.trim_matches('"').to_owned(),
                    is_marker,
                    is_latest: entry.is_latest,
                })
            }
            Element::IsTruncated(said) => is_truncated = Some(said),
            Element::NextContinuationToken(token) => next.push(("continuation-token", token)),
            Element::NextKeyMarker(key) => {
                next.push(("key-marker", String::from_utf8_lossy(&decode(key)).into()))
            }
            Element::NextVersionIdMarker(id) => next.push(("version-id-marker", id)),
            Element::EncodingType(_) | Element::Other => {}
        }
    }
    page.sort_by(|one, other| one.key.cmp(&other.key));
    next.retain(|(_, value)| !value.is_empty());
    Ok((page, is_truncated.ok_or_else(|| not_s3("it is no listing"))?.then_some(next)))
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
