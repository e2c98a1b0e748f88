//! Reads the pages of the source's listings.

use bytes::Bytes;
use import::{Listed, Page, Result};
use percent_encoding::percent_decode_str;
use reqwest::Method;

use super::remote::{Remote, accepted, not_s3, time_ms, xml};

/// The parameters that select a page.
pub(super) type Cursor = Vec<(&'static str, String)>;

#[derive(serde::Deserialize)]
struct Document {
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

impl Remote {
    pub(super) async fn page(
        &self,
        prefix: &str,
        with_versions: bool,
        keys_max: &str,
        cursor: &Cursor,
    ) -> Result<Page<Cursor>> {
        let call = if with_versions { "ListObjectVersions" } else { "ListObjectsV2" };
        let kind = if with_versions { ("versions", "") } else { ("list-type", "2") };
        let mut query = vec![kind, ("encoding-type", "url"), ("max-keys", keys_max), ("prefix", prefix)];
        query.extend(cursor.iter().map(|(name, value)| (*name, value.as_str())));
        let response = self.send(Method::GET, "", &query, &[]).await?;
        parse(xml(accepted(response, call).await?).await?)
    }
}

fn parse(Document { elements }: Document) -> Result<Page<Cursor>> {
    let is_encoded = elements.iter().any(|it| matches!(it, Element::EncodingType(kind) if kind == "url"));
    let decode = |text: String| -> Bytes {
        if is_encoded { percent_decode_str(&text.replace('+', " ")).collect() } else { text.into() }
    };
    let mut page = Vec::new();
    let mut next = Vec::new();
    let mut is_truncated = None;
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
    let is_truncated = is_truncated.ok_or_else(|| not_s3("it is no listing"))?;
    Ok(Page { entries: page, next: is_truncated.then_some(next) })
}
