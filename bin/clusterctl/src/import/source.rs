//! Translates the requests of an import into S3 operations.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use import::{Chunks, Error, Listed, Original, Page, Result, SourceStore, Texts};
use proto::wire::{Hold, Lock, LockMode, Retention};
use reqwest::{Method, Response};
use s3::put::STORED_HEADERS;

use super::pages::Cursor;
use super::remote::{Pairs, Remote, accepted, connection_failed, is_transient, time_ms, xml};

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
}

impl SourceStore for Remote {
    type Cursor = Cursor;

    async fn list(&self, prefix: &str, with_versions: bool, cursor: &Cursor) -> Result<Page<Cursor>> {
        self.page(prefix, with_versions, "1000", cursor).await
    }

    async fn is_up(&self) -> bool {
        let response = self.send(Method::GET, "", &[("list-type", "2"), ("max-keys", "1")], &[]).await;
        response.is_ok_and(|response| !is_transient(&response))
    }

    async fn serves(&self, key: &Bytes, with_markers: bool) -> Result<bool> {
        let listed = Listed { key: key.clone(), ..Listed::default() };
        let response = self.ask(Method::HEAD, &listed, &[], &[]).await?;
        if response.status() == 404 {
            let is_marker = response.headers().get("x-amz-delete-marker").is_some_and(|it| it == "true");
            return Ok(with_markers && is_marker);
        }
        accepted(response, "HeadObject").await.map(|_| true)
    }

    async fn describe(&self, listed: &Listed) -> Result<Original> {
        let mut response = self.ask(Method::HEAD, listed, &[], &[]).await?;
        if !response.status().is_success() {
            // The answer to a HEAD has no body that could name the cause.
            response = accepted(self.ask(Method::GET, listed, &[], &[]).await?, "GetObject").await?;
        }
        let mut original = parse(listed, headers_of(&response))?;
        response = self.ask(Method::GET, listed, &[("tagging", "")], &[]).await?;
        if response.status() != 501 {
            let Tagging { tag_set } = xml(accepted(response, "GetObjectTagging").await?).await?;
            original.tags =
                tag_set.into_iter().flat_map(|set| set.tags).map(|tag| (tag.key, tag.value)).collect();
        }
        Ok(original)
    }

    /// Stores omit the headers of a lock without an error if the access key may not read them.
    async fn check_lock_rights(&self, listed: &Listed) -> Result<()> {
        for (query, call) in [("retention", "GetObjectRetention"), ("legal-hold", "GetObjectLegalHold")] {
            let response = self.ask(Method::GET, listed, &[(query, "")], &[]).await?;
            if !matches!(response.status().as_u16(), 400 | 404 | 501) {
                accepted(response, call).await?;
            }
        }
        Ok(())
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

    async fn read(&self, of: &Original, range: &Range<u64>) -> Result<Chunks> {
        let etag = format!("\"{}\"", of.etag);
        let span = format!("{}-{}", range.start, range.end.saturating_sub(1));
        let asked = format!("bytes={span}");
        let is_whole = *range == (0..of.listed.size);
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
        Ok(stream::try_unfold(response, next_chunk).boxed())
    }
}

async fn next_chunk(mut response: Response) -> Result<Option<(Bytes, Response)>> {
    let chunk = response.chunk().await.map_err(connection_failed)?;
    Ok(chunk.map(|bytes| (bytes, response)))
}

fn parse(listed: &Listed, mut headers: Texts) -> Result<Original> {
    let mut take = |name| headers.remove(name).unwrap_or_default();
    let etag = take("etag").trim_matches('"').to_owned();
    let is_encrypted = !take("x-amz-server-side-encryption").is_empty();
    let original = Original::new(listed, etag, take("content-length").parse().ok(), is_encrypted)?;
    let mode = match take("x-amz-object-lock-mode").to_uppercase().as_str() {
        "" => None,
        "GOVERNANCE" => Some(LockMode::Governance),
        "COMPLIANCE" => Some(LockMode::Compliance),
        other => return Err(Error::Key(format!("its lock has the unknown mode {other}"))),
    };
    let until_ms = time_ms(&take("x-amz-object-lock-retain-until-date"));
    let retention =
        mode.map(|mode| until_ms.map(|until_ms| Retention { mode: mode.into(), until_ms })).transpose()?;
    let hold = match take("x-amz-object-lock-legal-hold").to_uppercase().as_str() {
        "ON" => Hold::Set,
        "OFF" => Hold::Lifted,
        _ => Hold::Never,
    };
    let content_type = take("content-type");
    let lock = Lock { retention, hold: hold.into() };
    let metadata = headers
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("x-amz-meta-")?.to_owned(), value.clone())))
        .collect();
    headers.retain(|name, _| STORED_HEADERS.contains(&name.as_str()));
    Ok(Original { content_type, metadata, headers, lock, ..original })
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
