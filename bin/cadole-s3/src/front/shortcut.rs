//! Checks the usual signature of version 4 without a pass through `s3s`: one in the header, for a body that is not in chunks.
//!
//! The shortcut accepts only requests that `s3s` would accept, and refuses none. All others go to `s3s`, which also words the errors.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{AUTHORIZATION, AsHeaderName};
use http::{HeaderMap, Method, Version};
use hyper::body::{Body as _, Frame, SizeHint};
use percent_encoding::percent_decode_str;
use proto::Timestamp;
use s3s::Body;
use s3s::crypto::{Checksum, Sha256};
use s3s::region::Region;
use s3s_sigv4::{AmzContentSha256, AmzDate, AuthorizationV4, Payload};

use super::errors::wrong_sha256;
use super::head::Head;
use super::signature::{SKEW_MAX, compare};
use crate::text;

const CONTENT_SHA256: &str = "x-amz-content-sha256";

/// A signature that is not compared yet.
pub(super) struct Claim<'a> {
    authorization: AuthorizationV4<'a>,
    date: AmzDate,
    canonical_request: String,
    /// `None` for a body that is not signed.
    sha256: Option<[u8; 32]>,
}

impl<'a> Claim<'a> {
    /// `None` for a request that is unusual or wrong.
    pub(super) fn of(head: &'a Head, body: &Body, now: Timestamp) -> Option<Self> {
        let Head { parts, query, .. } = head;
        let authorization = AuthorizationV4::parse(only(&parts.headers, AUTHORIZATION)?).ok()?;
        let date = AmzDate::parse(only(&parts.headers, "x-amz-date")?).ok()?;
        let time = text::timestamp(date.to_time()?);
        let scope = &authorization.credential;
        let is_covered = |name: &str| {
            !name.starts_with("x-amz-")
                || name == CONTENT_SHA256
                || authorization.signed_headers.contains(&name)
        };
        let is_usual = parts.method != Method::POST
            && body.size_hint().exact().is_some()
            && head.parameter("X-Amz-Signature").is_none()
            && query.is_sorted_by(|one, next| one.0 < next.0)
            && authorization.algorithm == "AWS4-HMAC-SHA256"
            && scope.aws_service == "s3"
            && scope.aws_region.parse::<Region>().is_ok()
            && scope.date == date.fmt_date().as_str()
            && now.since(time).max(time.since(now)) < SKEW_MAX
            && parts.headers.keys().all(|name| is_covered(name.as_str()));
        if !is_usual {
            return None;
        }
        let declared = only(&parts.headers, CONTENT_SHA256)?;
        let (payload, sha256) = match AmzContentSha256::parse(declared).ok()? {
            AmzContentSha256::UnsignedPayload => (Payload::Unsigned, None),
            AmzContentSha256::SingleChunk(sha256) if proto::text::hex(&sha256) == declared => {
                (Payload::SingleChunk(declared), Some(sha256))
            }
            _ => return None,
        };
        let of_http_2 = parts.uri.authority().filter(|_| parts.version == Version::HTTP_2);
        let signed = authorization.signed_headers.iter().map(|name| match of_http_2 {
            Some(host) if *name == "host" && !parts.headers.contains_key("host") => {
                Some((*name, host.as_str()))
            }
            _ => Some((*name, only(&parts.headers, *name)?)),
        });
        let signed: Vec<(&str, &str)> = signed.collect::<Option<_>>()?;
        let path = percent_decode_str(parts.uri.path()).decode_utf8().ok()?;
        let canonical_request =
            s3s_sigv4::create_canonical_request(parts.method.as_str(), &path, query, signed, payload);
        Some(Self { authorization, date, canonical_request, sha256 })
    }

    pub(super) fn access_key(&self) -> &str {
        self.authorization.credential.access_key_id
    }

    pub(super) fn is_signed_with(&self, secret: &str) -> bool {
        let region = self.authorization.credential.aws_region;
        let text = s3s_sigv4::create_string_to_sign(&self.canonical_request, &self.date, region, "s3");
        let right = s3s_sigv4::calculate_signature(&text, secret, &self.date, region, "s3");
        compare(self.authorization.signature, &right).is_ok()
    }

    /// The body, which fails in place of its last piece if it is not the body that was signed.
    pub(super) fn guard(&self, body: Body) -> Body {
        match self.sha256 {
            Some(expected) => Body::http_body(SignedBody { body, expected, hasher: Some(Sha256::new()) }),
            None => body,
        }
    }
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

    use super::super::errors::{of_body, through};
    use super::super::head::tests::head;
    use super::super::signature::service_of_version_4;
    use super::*;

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
        for sender in [
            Sender { secret: "other", ..usual() },
            Sender { algorithm: "AWS4-ECDSA-P256-SHA256", ..usual() },
            Sender { service: "sts", ..usual() },
            Sender { region: "a b", ..usual() },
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
            let body = Claim::of(&head, &body, text::timestamp(SystemTime::now())).unwrap().guard(body);
            assert_eq!(body.size_hint().exact(), Some(sent.len() as u64));
            let read = body.try_collect::<Vec<Bytes>>().await.map_err(|error| of_body(&*error));
            assert_eq!(read, if sent == "bytes" { Ok(vec![sent.into()]) } else { Err(wrong_sha256()) });
        }
    }
}
