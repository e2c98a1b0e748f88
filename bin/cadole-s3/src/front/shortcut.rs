//! Checks signatures of version 4 without a pass through `s3s`.
//!
//! The shortcut refuses no request. Those that it does not accept go to `s3s`, which also words the errors. It accepts three
//! kinds that `s3s` refuses: any name of a region, `Date` in place of `x-amz-date`, and a signed `Content-Length: 0` that a proxy
//! has dropped.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{AUTHORIZATION, AsHeaderName};
use http::{HeaderMap, Version};
use hyper::body::{Body as _, Frame, SizeHint};
use percent_encoding::percent_decode_str;
use proto::Timestamp;
use s3s::Body;
use s3s::crypto::{Checksum, Sha256};
use s3s::region::Region;
use s3s_sigv4::{AmzContentSha256, AmzDate, AuthorizationV4, CredentialV4, Payload, PresignedUrlV4};

use super::chunks::{self, ChunkSigner};
use super::head::Head;
use super::signature::{SKEW_MAX, compare};
use crate::body_end::{Trailers, wrong_sha256};
use crate::text;

const CONTENT_SHA256: &str = "x-amz-content-sha256";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// A presigned URL lasts a week at most.
const EXPIRES_S_MAX: u32 = 7 * 24 * 3_600;

/// A signature that is not compared yet.
pub(super) struct Claim<'a> {
    head: &'a Head,
    signature: Signature<'a>,
    headers: Vec<(&'a str, &'a str)>,
    content: Content,
}

/// The parts that a header and a presigned URL have in common.
struct Signature<'a> {
    scope: CredentialV4<'a>,
    date: AmzDate,
    signed_headers: Vec<&'a str>,
    value: &'a str,
    /// The text that stands for the body. `None` for a presigned URL.
    payload: Option<&'a str>,
}

/// The protection of a body.
#[derive(Clone, Copy)]
enum Content {
    Unsigned,
    Sha256([u8; 32]),
    Chunks { decoded_bytes: u64, are_signed: bool },
}

impl<'a> Signature<'a> {
    fn of_header(head: &'a Head, now: Timestamp) -> Option<Self> {
        let headers = &head.parts.headers;
        let AuthorizationV4 { algorithm, credential, signed_headers, signature } =
            AuthorizationV4::parse(only(headers, AUTHORIZATION)?).ok()?;
        let date = if headers.contains_key("x-amz-date") {
            AmzDate::parse(only(headers, "x-amz-date")?).ok()?
        } else {
            parse_date(only(headers, "date").filter(|_| signed_headers.contains(&"date"))?)?
        };
        let time = text::timestamp(date.to_time()?);
        let payload = Some(only(headers, CONTENT_SHA256)?);
        (algorithm == ALGORITHM && now.since(time).max(time.since(now)) < SKEW_MAX).then_some(Self {
            scope: credential,
            date,
            signed_headers,
            value: signature,
            payload,
        })
    }

    fn of_url(head: &'a Head, now: Timestamp) -> Option<Self> {
        let url = PresignedUrlV4::parse(&head.query, EXPIRES_S_MAX).ok()?;
        let time = text::timestamp(url.amz_date.to_time()?);
        let is_valid = time.since(now) < SKEW_MAX && now.since(time) <= url.expires.unsigned_abs();
        (url.algorithm == ALGORITHM && is_valid).then(|| Self {
            scope: url.credential,
            date: url.amz_date,
            signed_headers: url.signed_headers.to_vec(),
            value: url.signature,
            payload: None,
        })
    }

    fn content(&self, headers: &HeaderMap, body: &Body) -> Option<Content> {
        let has_length = body.size_hint().exact().is_some();
        if !headers.contains_key(CONTENT_SHA256) {
            return has_length.then_some(Content::Unsigned);
        }
        let declared = only(headers, CONTENT_SHA256)?;
        let are_signed = match AmzContentSha256::parse(declared).ok()? {
            AmzContentSha256::UnsignedPayload => return has_length.then_some(Content::Unsigned),
            AmzContentSha256::SingleChunk(sum) => {
                return (has_length && proto::text::hex(&sum) == declared).then_some(Content::Sha256(sum));
            }
            AmzContentSha256::StreamingUnsignedPayloadTrailer => false,
            AmzContentSha256::StreamingAws4HmacSha256Payload
            | AmzContentSha256::StreamingAws4HmacSha256PayloadTrailer => true,
            _ => return None,
        };
        // `s3s` decodes the chunks of all requests that it accepts.
        let is_refused =
            self.scope.aws_region.parse::<Region>().is_err() || !headers.contains_key("x-amz-date");
        let decoded_bytes = only(headers, "x-amz-decoded-content-length")?.parse().ok()?;
        (is_refused && self.payload.is_some()).then_some(Content::Chunks { decoded_bytes, are_signed })
    }
}

impl<'a> Claim<'a> {
    /// `None` for a request that is unusual or wrong.
    pub(super) fn of(head: &'a Head, body: &Body, now: Timestamp) -> Option<Self> {
        let Head { parts, query, .. } = head;
        let is_presigned = head.parameter("X-Amz-Signature").is_some();
        let signature =
            if is_presigned { Signature::of_url(head, now) } else { Signature::of_header(head, now) }?;
        let is_covered = |name: &str| {
            !name.starts_with("x-amz-") || name == CONTENT_SHA256 || signature.signed_headers.contains(&name)
        };
        let is_usual = query.is_sorted_by(|one, next| one.0 < next.0)
            && signature.scope.aws_service == "s3"
            && signature.scope.date == signature.date.fmt_date().as_str()
            && parts.headers.keys().all(|name| is_covered(name.as_str()));
        let content = signature.content(&parts.headers, body).filter(|_| is_usual)?;
        let mut headers = Vec::with_capacity(signature.signed_headers.len());
        for name in signature.signed_headers.iter().copied() {
            for value in parts.headers.get_all(name) {
                headers.push((name, str::from_utf8(value.as_bytes()).ok()?));
            }
            match name {
                _ if parts.headers.contains_key(name) => {}
                "host" if parts.version == Version::HTTP_2 => {
                    headers.push((name, parts.uri.authority()?.as_str()))
                }
                "content-length" if body.size_hint().exact() == Some(0) => headers.push((name, "0")),
                _ => return None,
            }
        }
        Some(Self { head, signature, headers, content })
    }

    pub(super) fn access_key(&self) -> &str {
        self.signature.scope.access_key_id
    }

    /// Some clients sign the path as they send it, with characters that they should have encoded.
    pub(super) fn is_signed_with(&self, secret: &str) -> bool {
        let Signature { scope, date, value, .. } = &self.signature;
        [false, true].into_iter().any(|is_raw| {
            let text = s3s_sigv4::create_string_to_sign(
                &self.canonical_request(is_raw),
                date,
                scope.aws_region,
                "s3",
            );
            compare(value, &s3s_sigv4::calculate_signature(&text, secret, date, scope.aws_region, "s3"))
                .is_ok()
        })
    }

    fn canonical_request(&self, is_raw: bool) -> String {
        let Head { parts, query, .. } = self.head;
        let method = parts.method.as_str();
        let raw = parts.uri.path();
        let headers = &self.headers;
        // `Head` has checked the encoding.
        let path = percent_decode_str(raw).decode_utf8_lossy();
        match (self.signature.payload.map(Payload::SingleChunk), is_raw) {
            (Some(payload), false) => {
                s3s_sigv4::create_canonical_request(method, &path, query, headers, payload)
            }
            (Some(payload), true) => {
                s3s_sigv4::create_canonical_request_with_raw_uri_path(method, raw, query, headers, payload)
            }
            (None, false) => s3s_sigv4::create_presigned_canonical_request(method, &path, query, headers),
            (None, true) => {
                s3s_sigv4::create_presigned_canonical_request_with_raw_uri_path(method, raw, query, headers)
            }
        }
    }

    /// The decoded body, which fails at its end or before if it is not the body that was signed.
    pub(super) fn guard(&self, body: Body, secret: &str) -> (Body, Option<Trailers>) {
        match self.content {
            Content::Unsigned => (body, None),
            Content::Sha256(expected) => {
                (Body::http_body(SignedBody { body, expected, hasher: Some(Sha256::new()) }), None)
            }
            Content::Chunks { decoded_bytes, are_signed } => {
                let Signature { scope, date, value, .. } = &self.signature;
                let signer = are_signed.then(|| ChunkSigner::new(secret, date, scope.aws_region, value));
                let (body, trailers) = chunks::decode(body, decoded_bytes, signer);
                (body, Some(trailers))
            }
        }
    }
}

/// The header `Date`, in the form of `x-amz-date` or in that of HTTP.
fn parse_date(text: &str) -> Option<AmzDate> {
    let of_http = || {
        let digits = text::date(text)?.to_string().replace(['-', ':'], "");
        AmzDate::parse(&format!("{}Z", digits.get(..15)?)).ok()
    };
    AmzDate::parse(text).ok().or_else(of_http)
}

/// The text of a header that occurs once.
fn only(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    let mut values = headers.get_all(name).into_iter();
    str::from_utf8(values.next().filter(|_| values.next().is_none())?.as_bytes()).ok()
}

struct SignedBody {
    body: Body,
    expected: [u8; 32],
    /// `None` after the comparison.
    hasher: Option<Sha256>,
}

impl hyper::body::Body for SignedBody {
    type Data = Bytes;
    type Error = s3s::StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
        if let Some((hasher, piece)) = self.hasher.as_mut().zip(frame.as_ref().and_then(Frame::data_ref)) {
            hasher.update(piece);
        }
        let has_ended = frame.is_none() || self.body.size_hint().exact() == Some(0);
        if has_ended && self.hasher.take().is_some_and(|hasher| hasher.finalize() != self.expected) {
            return Poll::Ready(Some(Err(wrong_sha256().into())));
        }
        Poll::Ready(frame.map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use futures_util::TryStreamExt;
    use http::Request;
    use s3s::auth::SimpleAuth;

    use super::super::errors::through;
    use super::super::head::tests::head;
    use super::super::signature::service_of_version_4;
    use super::*;
    use crate::body_end::of_body;

    /// The parts of a request, and of the text that its sender signs.
    #[derive(Clone, Debug)]
    struct Sender {
        method: &'static str,
        url: &'static str,
        algorithm: &'static str,
        region: &'static str,
        service: &'static str,
        secret: &'static str,
        age: Duration,
        sha256: String,
        unsigned_header: (&'static str, &'static str),
        /// Replaces the URL after the signing.
        sent_url: Option<&'static str>,
    }

    fn usual() -> Sender {
        Sender {
            method: "PUT",
            url: "/files/a%20%C3%A9?partNumber=1&uploadId=a%2Bb",
            algorithm: "AWS4-HMAC-SHA256",
            region: "fr-1",
            service: "s3",
            secret: "secret",
            age: Duration::from_mins(14),
            sha256: proto::text::hex(&Sha256::checksum(b"bytes")),
            unsigned_header: ("user-agent", "test"),
            sent_url: None,
        }
    }

    impl Sender {
        fn sign(&self) -> Head {
            let Self { method, url, algorithm, region, service, secret, .. } = *self;
            let time = text::timestamp(SystemTime::now() - self.age).to_string().replace(['-', ':'], "");
            let time = format!("{}Z", &time[..15]);
            let date = AmzDate::parse(&time).unwrap();
            let signed = [("host", "s3.example.org"), (CONTENT_SHA256, &self.sha256), ("x-amz-date", &time)];
            let Head { parts, query, .. } = head(method, url, &[]).unwrap();
            let path = percent_decode_str(parts.uri.path()).decode_utf8().unwrap();
            let payload = Payload::SingleChunk(&self.sha256);
            let canonical = s3s_sigv4::create_canonical_request(method, &path, &query, signed, payload);
            let text = s3s_sigv4::create_string_to_sign(&canonical, &date, region, service);
            let signature = s3s_sigv4::calculate_signature(&text, secret, &date, region, service);
            let authorization = format!(
                "{algorithm} Credential=AKIA/{}/{region}/{service}/aws4_request, SignedHeaders=host;{CONTENT_SHA256};x-amz-date, Signature={signature}",
                date.fmt_date()
            );
            let headers = [&signed[..], &[("authorization", &authorization), self.unsigned_header]].concat();
            head(method, self.sent_url.unwrap_or(url), &headers).unwrap()
        }

        /// Whether the shortcut and whether `s3s` accept the request.
        async fn verdicts(&self) -> [bool; 2] {
            let head = self.sign();
            let body = Body::from("bytes".to_owned());
            let claim = Claim::of(&head, &body, text::timestamp(SystemTime::now()));
            let is_accepted = claim.is_some_and(|claim| claim.is_signed_with("secret"));
            let service = service_of_version_4(SimpleAuth::from_single("AKIA", "secret"));
            [is_accepted, through(&service, Request::from_parts(head.parts, body)).await.is_ok()]
        }
    }

    /// Each sender of a wrong request knows the secret, or has a signed request.
    #[tokio::test]
    async fn the_shortcut_agrees_with_s3s() {
        for sender in [usual(), Sender { sha256: "UNSIGNED-PAYLOAD".to_owned(), ..usual() }] {
            assert_eq!(sender.verdicts().await, [true; 2], "{sender:?}");
        }
        for region in ["US", "fr_par", "a b"] {
            assert_eq!(Sender { region, ..usual() }.verdicts().await, [true, false], "{region}");
        }
        for sender in [
            Sender { secret: "other", ..usual() },
            Sender { algorithm: "AWS4-ECDSA-P256-SHA256", ..usual() },
            Sender { service: "sts", ..usual() },
            Sender { age: Duration::from_mins(16), ..usual() },
            Sender { sha256: "STREAMING-UNSIGNED-PAYLOAD-TRAILER".to_owned(), ..usual() },
            Sender { unsigned_header: ("x-amz-bypass-governance-retention", "true"), ..usual() },
            Sender { unsigned_header: ("host", "other.example"), ..usual() },
            Sender { unsigned_header: (CONTENT_SHA256, "UNSIGNED-PAYLOAD"), ..usual() },
            Sender { url: "/files/a?X-Amz-Signature=0", ..usual() },
            Sender { sent_url: Some("/files/b?partNumber=1&uploadId=a%2Bb"), ..usual() },
            Sender { url: "/files/a", sent_url: Some("/files/a?retention"), ..usual() },
        ] {
            assert_eq!(sender.verdicts().await, [false; 2], "{sender:?}");
        }
    }

    /// A body that differs from the signed one gives an error, also if it is empty.
    #[tokio::test]
    async fn signed_bodies_are_compared() {
        let head = usual().sign();
        for sent in ["bytes", "byteS", ""] {
            let body = Body::from(sent.to_owned());
            let claim = Claim::of(&head, &body, text::timestamp(SystemTime::now())).unwrap();
            let (body, _) = claim.guard(body, "secret");
            assert_eq!(body.size_hint().exact(), Some(sent.len() as u64));
            let read = body.try_collect::<Vec<Bytes>>().await.map_err(|error| of_body(&*error));
            assert_eq!(read, if sent == "bytes" { Ok(vec![sent.into()]) } else { Err(wrong_sha256()) });
        }
    }
}
