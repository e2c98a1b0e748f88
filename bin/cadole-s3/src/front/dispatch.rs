//! Hands an authenticated request to [`api`](crate::api), in the plain form that `s3s` reads correctly.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderValue, Request, Response};
use s3::access::bucket_name;
use s3::{Code, Error};
use s3s::Body;
use s3s::service::S3Service;

use super::errors::{ErrorResponse, through};
use super::head::Head;
use super::routes::{Payload, Route};
use crate::api::{Call, CheckedBody, Document};
use crate::checksums::Checksums;
use crate::{text, xml};

/// Lists of parts and of keys to delete are the largest documents.
const DOCUMENT_BYTES_MAX: u64 = 8 << 20;
/// The limit for a document whose length is not declared.
const UNDECLARED_BYTES_MAX: u64 = 64 << 10;
/// The memory that a page of a listing counts for.
const LISTING_BYTES: u64 = 1 << 20;

/// Headers that `s3s` refuses or misreads although they are valid. The calls read them from [`Call::headers`].
const WITHHELD: [&str; 17] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-unmodified-since",
    "range",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];

/// Carries out a request whose sender is admitted.
pub(super) async fn dispatch(
    service: &S3Service,
    route: &Route,
    head: Head,
    mut call: Call,
    mut body: Body,
) -> Result<Response<Body>, ErrorResponse> {
    for name in ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"] {
        head.header(name).map_or(Ok(()), |owner| call.context.check_owner(&owner))?;
    }
    let mut _document_memory = None;
    match route.payload {
        Payload::Streamed => {}
        Payload::Listing => call.exchange.admit(call.context.reserve(LISTING_BYTES).await?),
        Payload::Document(right) => {
            let (caller, bucket) = (&call.context.caller, bucket_name(&head.bucket)?);
            right.map_or_else(
                || caller.check_bucket(&bucket),
                |right| caller.may(right, &bucket, head.key.as_bytes()),
            )?;
            let bytes_max = call.length.unwrap_or(UNDECLARED_BYTES_MAX);
            if bytes_max > DOCUMENT_BYTES_MAX {
                return Err(too_long(&call).into());
            }
            // The document is in memory as it came, in its plain form, and parsed.
            _document_memory = Some(call.context.reserve(2 * bytes_max).await?);
            let document = read_document(&call, route, body, bytes_max).await?;
            let document = if route.subresource == "policy" {
                checked_json(document)?
            } else {
                xml::normalize(&document)?
            };
            call.length = Some(document.len() as u64);
            body = document.into();
        }
    }
    let mut response = through(service, plain_request(route, head, call, body)?).await?;
    if let Some(Document(document)) = response.extensions_mut().remove() {
        *response.body_mut() = document.into();
    }
    Ok(response)
}

/// `s3s` would refuse these policies without a reason.
fn checked_json(document: Bytes) -> Result<Bytes, Error> {
    if document.is_empty() || str::from_utf8(&document).is_err() {
        return Err(Error::new(
            Code::MalformedPolicy,
            "the policy is empty or not in UTF-8: save it as UTF-8",
        ));
    }
    Ok(document)
}

fn too_long(call: &Call) -> Error {
    let text = format!(
        "the XML of the request is too long: the limit is {DOCUMENT_BYTES_MAX} bytes, or {UNDECLARED_BYTES_MAX} without Content-Length"
    );
    call.context.gateway().over_limit("document", Code::MaxMessageLengthExceeded, text)
}

async fn read_document(call: &Call, route: &Route, body: Body, bytes_max: u64) -> Result<Bytes, Error> {
    // In the completion of an upload, the checksums of S3 are those of the object.
    let checksums = if route.subresource == "uploadId" { Checksums::default() } else { call.checksums()? };
    let mut body = CheckedBody::new(body, checksums.with_content_md5(&call.headers)?);
    let mut document = Vec::new();
    while let Some(piece) = body.next().await? {
        document.extend_from_slice(&piece);
        if document.len() as u64 > bytes_max {
            return Err(too_long(call));
        }
    }
    Ok(document.into())
}

/// The request in path style, without its signature, and with only those parameters that its route honours.
fn plain_request(route: &Route, head: Head, call: Call, body: Body) -> Result<Request<Body>, Error> {
    let Head { mut parts, bucket, key, query, .. } = head;
    let kept = query.iter().filter(|(name, _)| route.honours(name) && !Route::overrides_header(name));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish();
    let path =
        if key.is_empty() { bucket } else { format!("{bucket}/{}", text::url_encoded(key.as_bytes())) };
    let too_long = |_| Error::new(Code::InvalidURI, "the URL of the request is too long");
    parts.uri = format!("/{path}?{query}").parse().map_err(too_long)?;
    for name in WITHHELD.into_iter().chain(["authorization", "content-length", "x-amz-trailer"]) {
        parts.headers.remove(name);
    }
    parts.headers.extend(call.length.map(|length| (CONTENT_LENGTH, HeaderValue::from(length))));
    // `s3s` only has to know that the call is a copy.
    if let Some(source) = parts.headers.get_mut("x-amz-copy-source") {
        *source = HeaderValue::from_static("bucket/key");
    }
    parts.extensions.insert(Arc::new(call));
    Ok(Request::from_parts(parts, body))
}
