//! An admitted request, with the parts of it that do not pass through `s3s`.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::{Source, SourceError};
use futures_util::StreamExt;
use http::HeaderMap;
use os::Host;
use os::http::Exchange;
use percent_encoding::percent_decode_str;
use s3::digest::ExpectedBody;
use s3::etag::Matches;
use s3::get::{Conditions, GetRequest, Validator};
use s3::put::{Attributes, Condition, STORED_HEADERS};
use s3::{Code, Error, RequestContext};
use s3s::Body;
use s3s::dto::StreamingBlob;

use super::requests;
use crate::body_end::{Trailers, of_body};
use crate::checksums::{self, Checksums};
use crate::record::Record;
use crate::text;

/// An admitted request.
#[derive(Clone)]
pub(crate) struct Call {
    /// Operations on behalf of its sender.
    pub(crate) context: RequestContext<Host>,
    pub(crate) exchange: Exchange,
    /// The facts about the request for the log.
    pub(crate) record: Record,
    /// All headers, with those of the query or the form.
    pub(crate) headers: HeaderMap,
    /// The parameters `response-…`, which replace headers in the response to a read.
    pub(crate) overrides: Vec<(String, String)>,
    pub(crate) trailers: Option<Trailers>,
    /// The length of the decoded body, if it is known.
    pub(crate) length: Option<u64>,
    /// A bound on the length of a form's file.
    pub(crate) length_max: Option<u64>,
    /// The length of a day in expiry rules.
    pub(crate) day_ms: u64,
}

impl Call {
    pub(super) fn header(&self, name: &str) -> Option<String> {
        text::header(&self.headers, name)
    }

    pub(crate) fn checksums(&self) -> Result<Checksums, Error> {
        Checksums::of(&self.headers, self.trailers.clone())
    }

    /// The bytes of an object or a part, and the properties that the request declares for them.
    pub(super) fn upload(&self, body: Option<StreamingBlob>) -> Result<(CheckedBody, ExpectedBody), Error> {
        if self.length.or(self.length_max).is_none() {
            return Err(Error::new(
                Code::MissingContentLength,
                "the request must have a Content-Length header",
            ));
        }
        let is_chunked = self.header("content-encoding").is_some_and(|text| text.contains("aws-chunked"));
        let decoded = self.header("x-amz-decoded-content-length").filter(|_| is_chunked);
        if decoded.is_some_and(|length| length.parse().ok() != self.length) {
            // The framing of the chunks would be stored as the object's bytes.
            let text = "an aws-chunked body requires Signature Version 4 in the Authorization header, with x-amz-content-sha256: STREAMING-…";
            return Err(Error::new(Code::InvalidRequest, text));
        }
        let (mut others, md5) = (self.checksums()?, checksums::content_md5(&self.headers)?);
        let expected = ExpectedBody {
            size: self.length,
            size_max: self.length_max,
            md5,
            checksum: others.take_stored(),
        };
        Ok((CheckedBody::new(body.map(Body::from).unwrap_or_default(), others), expected))
    }

    /// The content type, the headers and the tags of a new object.
    pub(super) fn attributes(&self) -> Result<Attributes, Error> {
        let stored = |name: &str| {
            let text = self.header(name)?;
            let text = if name == "content-encoding" { requests::encoding(&text)? } else { text };
            Some((name.to_owned(), text))
        };
        let tags = self.header("x-amz-tagging").unwrap_or_default();
        Ok(Attributes {
            content_type: self.header("content-type").unwrap_or_default(),
            headers: STORED_HEADERS.into_iter().filter_map(stored).collect::<BTreeMap<_, _>>(),
            tags: requests::distinct_tags(form_urlencoded::parse(tags.as_bytes()).into_owned())?,
            ..Default::default()
        })
    }

    /// The conditions of a read; with the prefix `x-amz-copy-source-`, those on the source of a copy. RFC 9110, section 13.1, says
    /// that an invalid date is ignored.
    pub(super) fn conditions(&self, prefix: &str) -> Conditions {
        let header = |name: &str| match prefix {
            "" => self.header(name),
            _ => self.header(&format!("{prefix}{name}")),
        };
        let validator = |text: String| {
            text::date(&text)
                .map_or_else(|| Validator::Etag(Matches::parse(&text, false)), Validator::Modified)
        };
        Conditions {
            matches: header("if-match").map(|text| Matches::parse(&text, false)),
            none_match: header("if-none-match").map(|text| Matches::parse(&text, true)),
            modified_since: header("if-modified-since").and_then(|text| text::date(&text)),
            unmodified_since: header("if-unmodified-since").and_then(|text| text::date(&text)),
            if_range: self.header("if-range").filter(|_| prefix.is_empty()).map(validator),
        }
    }

    /// The condition on the object that the call replaces.
    pub(super) fn condition(&self) -> Result<Condition, Error> {
        let Conditions { matches, none_match, .. } = self.conditions("");
        match (matches, none_match) {
            (None, None) => Ok(Condition::None),
            (None, Some(Matches::Any)) => Ok(Condition::Absent),
            (Some(matches), None) => Ok(Condition::Match(matches)),
            (None, Some(other)) => Ok(Condition::Other(other)),
            (Some(_), Some(_)) => Err(Error::new(
                Code::InvalidRequest,
                "If-Match and If-None-Match cannot be combined in a write: send only one of them",
            )),
        }
    }

    /// The bucket and the object from which a copy is made.
    pub(super) fn source(&self) -> Result<(String, GetRequest), Error> {
        if self.length.is_some_and(|length| length > 0) {
            return Err(Error::new(
                Code::InvalidRequest,
                "a copy request must not have a body: omit either the body or x-amz-copy-source",
            ));
        }
        let (bucket, request) = parse_source(&self.header("x-amz-copy-source").unwrap_or_default())?;
        Ok((bucket, GetRequest { conditions: self.conditions("x-amz-copy-source-"), ..request }))
    }
}

/// Splits `BUCKET/KEY?versionId=ID`, which is encoded like a query: `+` is a space.
pub(crate) fn split_source(text: &str) -> Option<(String, String, Option<&str>)> {
    let (path, version) =
        text.rsplit_once("?versionId=").map_or((text, None), |(path, version)| (path, Some(version)));
    let path = path.replace('+', " ");
    let path = percent_decode_str(&path).decode_utf8().ok()?;
    let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
    Some((bucket.to_owned(), key.to_owned(), version))
}

fn parse_source(text: &str) -> Result<(String, GetRequest), Error> {
    let wrong =
        || Error::new(Code::InvalidArgument, "x-amz-copy-source must be BUCKET/KEY, URL-encoded from UTF-8");
    let (bucket, key, version) = split_source(text).ok_or_else(wrong)?;
    Ok((bucket, GetRequest::new(&key, version)?))
}

/// The bytes of a request. They end with an error unless they match their checksums.
pub(crate) struct CheckedBody {
    body: Body,
    checksums: Checksums,
}

impl CheckedBody {
    pub(crate) fn new(body: Body, checksums: Checksums) -> Self {
        Self { body, checksums }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let piece = self.body.next().await.transpose().map_err(|error| of_body(&*error))?;
        match &piece {
            Some(piece) => self.checksums.update(piece),
            None => self.checksums.compare()?,
        }
        Ok(piece)
    }
}

impl Source for CheckedBody {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        self.next().await.map_err(SourceError::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plus is a space, as Go programs send it, and a plus itself is encoded.
    #[test]
    fn sources_parse() {
        let of = |text| {
            parse_source(text)
                .map(|(bucket, request)| format!("{bucket}|{}|{}", request.key.as_str(), request.version))
        };
        assert_eq!(of("ab/c+d%2Be/é").unwrap(), "ab|c d+e/é|0");
        assert_eq!(of("/ab%2Fc%3FversionId=?versionId=000000000000000a").unwrap(), "ab|c?versionId=|10");
        assert!(["", "ab", "ab/", "ab/%ff"].into_iter().all(|text| of(text).is_err()));
    }
}
