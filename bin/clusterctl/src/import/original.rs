//! Reads the attributes and the bytes of one version at the source.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::try_join_all;
use proto::limits::PARTS_MAX;
use proto::text::from_hex;
use proto::wire::{Hold, Lock, LockMode, Retention};
use reqwest::{Method, Response};
use s3::put::STORED_HEADERS;

use super::error::{Error, Result};
use super::listing::Listed;
use super::remote::{Pairs, Remote, accepted, time_ms, xml};

const PARTS_AT_ONCE: usize = 8;

pub(super) type Texts = BTreeMap<String, String>;

/// A version at the source, with the attributes that listings omit.
#[derive(Debug, Default)]
pub(super) struct Original {
    pub(super) listed: Listed,
    pub(super) content_type: String,
    pub(super) metadata: Texts,
    pub(super) headers: Texts,
    pub(super) tags: Texts,
    pub(super) lock: Lock,
    pub(super) is_encrypted: bool,
    /// The listing may have another ETag for an encrypted version.
    etag: String,
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Tagging {
    tag_set: Option<TagSet>,
}

#[derive(serde::Deserialize)]
struct TagSet {
    #[serde(rename = "Tag", default)]
    tags: Vec<Tag>,
}

#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Tag {
    key: String,
    value: String,
}

impl Original {
    /// The MD5 and the number of parts, if the ETag has such a form.
    pub(super) fn md5(&self) -> Option<(Bytes, u32)> {
        let (md5, parts) = self.etag.split_once('-').unwrap_or((&self.etag, "0"));
        let md5 = from_hex(&md5.to_lowercase()).filter(|md5| md5.len() == 16)?;
        Some((md5.into(), parts.parse().ok().filter(|parts| *parts <= PARTS_MAX)?))
    }

    fn parse(listed: &Listed, mut headers: Texts) -> Result<Self> {
        let mut take = |name| headers.remove(name).unwrap_or_default();
        let (etag, is_encrypted) =
            (take("etag").trim_matches('"').to_owned(), !take("x-amz-server-side-encryption").is_empty());
        if take("content-length").parse().is_ok_and(|size: u64| size != listed.size)
            || etag != listed.etag && !is_encrypted
        {
            return Err(Error::Changed);
        }
        let mode = match take("x-amz-object-lock-mode").to_uppercase().as_str() {
            "" => None,
            "GOVERNANCE" => Some(LockMode::Governance),
            "COMPLIANCE" => Some(LockMode::Compliance),
            other => return Err(Error::Key(format!("its lock has the unknown mode {other}"))),
        };
        let until_ms = time_ms(&take("x-amz-object-lock-retain-until-date"));
        let retention = mode
            .map(|mode| until_ms.map(|until_ms| Retention { mode: mode.into(), until_ms }))
            .transpose()?;
        let hold = match take("x-amz-object-lock-legal-hold").to_uppercase().as_str() {
            "ON" => Hold::Set,
            "OFF" => Hold::Lifted,
            _ => Hold::Never,
        };
        let (content_type, lock) = (take("content-type"), Lock { retention, hold: hold.into() });
        let metadata = headers
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix("x-amz-meta-")?.to_owned(), value.clone())))
            .collect();
        headers.retain(|name, _| STORED_HEADERS.contains(&name.as_str()));
        Ok(Self {
            listed: listed.clone(),
            content_type,
            metadata,
            headers,
            tags: Texts::new(),
            lock,
            is_encrypted,
            etag,
        })
    }
}

impl Remote {
    async fn ask(
        &self,
        method: Method,
        of: &Listed,
        query: Pairs<'_>,
        headers: Pairs<'_>,
    ) -> Result<Response> {
        let mut query = query.to_vec();
        query.extend(of.id.as_deref().map(|id| ("versionId", id)));
        self.send(method, std::str::from_utf8(&of.key).map_err(Error::key)?, &query, headers).await
    }

    /// Whether the key has an object. A listing is no proof that it has none.
    pub(super) async fn serves(&self, key: &Bytes) -> Result<bool> {
        let listed = Listed { key: key.clone(), ..Listed::default() };
        self.retry(|| async {
            let response = self.ask(Method::HEAD, &listed, &[], &[]).await?;
            if response.status() == 404 {
                Ok(false)
            } else {
                accepted(response, "HeadObject").await.map(|_| true)
            }
        })
        .await
    }

    pub(super) async fn describe(&self, listed: &Listed) -> Result<Original> {
        let mut response = self.ask(Method::HEAD, listed, &[], &[]).await?;
        if !response.status().is_success() {
            // The answer to a HEAD has no body that could name the cause.
            response = accepted(self.ask(Method::GET, listed, &[], &[]).await?, "GetObject").await?;
        }
        let mut original = Original::parse(listed, headers_of(&response))?;
        response = self.ask(Method::GET, listed, &[("tagging", "")], &[]).await?;
        if response.status() != 501 {
            let Tagging { tag_set } = xml(accepted(response, "GetObjectTagging").await?).await?;
            original.tags =
                tag_set.into_iter().flat_map(|set| set.tags).map(|tag| (tag.key, tag.value)).collect();
        }
        Ok(original)
    }

    /// Stores omit the headers of a lock without an error if the access key may not read them.
    pub(super) async fn check_lock_rights(&self, listed: &Listed) -> Result<()> {
        for (query, call) in [("retention", "GetObjectRetention"), ("legal-hold", "GetObjectLegalHold")] {
            let response = self.ask(Method::GET, listed, &[(query, "")], &[]).await?;
            if !matches!(response.status().as_u16(), 400 | 404 | 501) {
                accepted(response, call).await?;
            }
        }
        Ok(())
    }

    /// The size of each part. The list is empty if the version has no parts, or the source does not tell their sizes.
    pub(super) async fn part_sizes(&self, of: &Original) -> Result<Vec<u64>> {
        let (numbers, mut sizes) = (Vec::from_iter(1..=of.md5().unwrap_or_default().1), Vec::new());
        for numbers in numbers.chunks(PARTS_AT_ONCE) {
            let mut asked = Vec::new();
            for &number in numbers {
                asked.push(self.retry(move || self.part_size(&of.listed, number)));
            }
            let Some(more) = Option::<Vec<_>>::from_iter(try_join_all(asked).await?) else {
                return Ok(Vec::new());
            };
            sizes.extend(more);
        }
        let total = sizes.iter().copied().try_fold(0, u64::checked_add);
        Ok(if total == Some(of.listed.size) { sizes } else { Vec::new() })
    }

    async fn part_size(&self, of: &Listed, number: u32) -> Result<Option<u64>> {
        let response = self.ask(Method::HEAD, of, &[("partNumber", &number.to_string())], &[]).await?;
        if matches!(response.status().as_u16(), 400 | 404 | 416 | 501) {
            return Ok(None);
        }
        Ok(headers_of(&accepted(response, "HeadObject").await?)
            .get("content-length")
            .and_then(|size| size.parse().ok()))
    }

    /// Opens a range of exactly this content.
    pub(super) async fn read(&self, of: &Original, range: &Range<u64>) -> Result<Response> {
        let (etag, span) =
            (format!("\"{}\"", of.etag), format!("{}-{}", range.start, range.end.saturating_sub(1)));
        let (asked, is_whole) = (format!("bytes={span}"), *range == (0..of.listed.size));
        let mut headers = Vec::from_iter((!of.etag.is_empty()).then_some(("if-match", etag.as_str())));
        headers.extend((!is_whole).then_some(("range", asked.as_str())));
        let response = accepted(self.ask(Method::GET, &of.listed, &[], &headers).await?, "GetObject").await?;
        let headers = headers_of(&response);
        if headers.get("etag").is_some_and(|etag| etag.trim_matches('"') != of.etag) {
            return Err(Error::Changed);
        }
        if !is_whole && headers.get("content-range") != Some(&format!("bytes {span}/{}", of.listed.size)) {
            return Err(Error::key("the source sends another range than it was asked for"));
        }
        Ok(response)
    }
}

/// Repeated headers are joined. A value that is not UTF-8 is read as Latin-1.
fn headers_of(response: &Response) -> Texts {
    let mut headers = Texts::new();
    for (name, value) in response.headers() {
        let bytes = value.as_bytes();
        let text = String::from_utf8(bytes.to_vec())
            .unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect());
        headers.entry(name.to_string()).and_modify(|all| *all = format!("{all},{text}")).or_insert(text);
    }
    headers
}
