//! Signatures in headers and URLs.
//!
//! Most requests of version 4 take a [shortcut](super::shortcut), as do those for which `s3s` is too strict. `s3s` checks the
//! others: they take a custom route, which hands them back with their decoded bodies.
//!
//! Version 2 is checked here, because it leaves parts of the query unsigned, and `s3s` acts on those parts.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env};
use http::{Extensions, HeaderMap, Method, Request, Uri};
use os::Host;
use proto::Timestamp;
use s3::{Caller, Code, Error, Gateway};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::route::S3Route;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, TrailingHeaders};
use s3s_sigv2::{Mode, create_string_to_sign};
use subtle::ConstantTimeEq;

use super::errors::{ErrorResponse, through};
use super::head::Head;
use super::routes::Route;
use super::shortcut::Claim;
use crate::body_end::Trailers;
use crate::text;

/// A chunk with a signature of its own is held in memory until that has been checked.
const SIGNED_CHUNK_BYTES_MAX: usize = 16 << 20;
/// The greatest difference between the time of a request and the gateway's.
pub(super) const SKEW_MAX: Duration = Duration::from_mins(15);

/// Checks signatures.
pub(super) struct Verifier {
    gateway: Gateway<Host>,
    version_4: S3Service,
    accepts_version_2: bool,
}

/// A request whose signature is right, or that has none.
pub(super) struct Verified {
    /// `None` for a request without a signature.
    pub(super) caller: Option<Caller>,
    /// The body without the framing of its chunks. It fails at its end if it is not the body that was signed.
    pub(super) body: Body,
    pub(super) trailers: Option<Trailers>,
}

/// The access key that a request names, whether or not its signature is right.
pub(super) fn key_of(head: &Head) -> Option<String> {
    let authorization = head.header("authorization").unwrap_or_default();
    let of_version_2 = || head.parameter("AWSAccessKeyId").or_else(|| Some(version_2(&authorization)?.0));
    let credential =
        head.parameter("X-Amz-Credential").or_else(|| Some(authorization.split_once("Credential=")?.1));
    credential
        .and_then(|credential| credential.split('/').next())
        .or_else(of_version_2)
        .map(ToOwned::to_owned)
}

/// The access key and the signature in a header of version 2.
fn version_2(authorization: &str) -> Option<(&str, &str)> {
    authorization.strip_prefix("AWS ")?.split_once(':')
}

/// Compares a signature in constant time.
pub(super) fn compare(given: &str, right: &str) -> Result<(), Error> {
    if given.as_bytes().ct_eq(right.as_bytes()).into() {
        return Ok(());
    }
    let text = "the signature does not match the request: check the secret key, and send the request as it was signed";
    Err(Error::new(Code::SignatureDoesNotMatch, text))
}

/// The service that checks a signature, and hands the request back.
pub(super) fn service_of_version_4(secrets: impl S3Auth) -> S3Service {
    let mut config = S3Config::default();
    config.aws_chunked_stream_max_chunk_size = SIGNED_CHUNK_BYTES_MAX;
    config.custom_route_max_body_size = None;
    config.allow_post_signature = false;
    // `s3s` takes more content types for forms than the gateway does, and would buffer their fields.
    (config.form_max_field_size, config.form_max_fields_size, config.form_max_parts) = (0, 0, 0);
    config.sig_v4_allowed_services = vec!["s3".to_owned()];
    let mut builder = S3ServiceBuilder::new(PassThrough);
    builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    builder.set_auth(secrets);
    builder.set_route(PassThrough);
    builder.build()
}

impl Verifier {
    pub(super) fn new(gateway: Gateway<Host>, accepts_version_2: bool) -> Self {
        Self { version_4: service_of_version_4(Secrets(gateway.clone())), gateway, accepts_version_2 }
    }

    /// Checks the signature. Afterwards `head` also has the headers that its query carries.
    pub(super) async fn verify(
        &self,
        head: &mut Head,
        route: &Route,
        body: Body,
    ) -> Result<Verified, ErrorResponse> {
        let authorization = head.header("authorization");
        if head.parameter("Signature").is_some() || authorization.as_deref().and_then(version_2).is_some() {
            self.check_version_2_is_accepted()?;
            head.adopt_query()?;
            return Ok(Verified {
                caller: Some(self.verify_version_2(head, route).await?),
                body,
                trailers: None,
            });
        }
        if authorization.is_none() && head.parameter("X-Amz-Signature").is_none() {
            return Ok(Verified { caller: None, body, trailers: None });
        }
        if let Some(sha256) = head
            .parameter("X-Amz-Content-Sha256")
            .filter(|text| *text != "UNSIGNED-PAYLOAD")
            .map(text::header_value)
        {
            // `s3s` compares the body only with the header.
            head.parts.headers.insert("x-amz-content-sha256", sha256);
        }
        if let Some(claim) = Claim::of(head, &body, self.gateway.env().clock().wall()) {
            let signer = self.gateway.signer(claim.access_key()).await?;
            if claim.is_signed_with(&signer.secret) {
                let (body, trailers) = claim.guard(body, &signer.secret);
                head.adopt_query()?;
                return Ok(Verified { caller: Some(signer.caller.clone()), body, trailers });
            }
        }
        let (parts, body) =
            through(&self.version_4, Request::from_parts(head.parts.clone(), body)).await?.into_parts();
        let unsigned = || Error::new(Code::AccessDenied, "the request has no valid signature");
        let Signed { key, trailers } = parts.extensions.get().cloned().ok_or_else(unsigned)?;
        head.adopt_query()?;
        let trailers = trailers.map(Trailers::OfLibrary);
        Ok(Verified { caller: Some(self.gateway.signer(&key).await?.caller.clone()), body, trailers })
    }

    pub(super) fn check_version_2_is_accepted(&self) -> Result<(), Error> {
        if self.accepts_version_2 {
            return Ok(());
        }
        Err(Error::new(
            Code::AccessDenied,
            "this gateway does not accept Signature Version 2: use Signature Version 4",
        ))
    }

    async fn verify_version_2(&self, head: &Head, route: &Route) -> Result<Caller, Error> {
        let (authorization, now) =
            (head.header("authorization").unwrap_or_default(), self.gateway.env().clock().wall());
        let (mode, (key, signature)) = match (head.parameter("Signature"), version_2(&authorization)) {
            (None, Some(signed)) => (Mode::HeaderAuth, signed),
            (signature, _) => (
                Mode::PresignedUrl,
                (head.parameter("AWSAccessKeyId").unwrap_or_default(), signature.unwrap_or_default()),
            ),
        };
        check_time(head, mode, now)?;
        let signer = self.gateway.signer(key).await?;
        let signature = signature.replace(' ', "+");
        let is_right =
            |text: &String| compare(&signature, &s3s_sigv2::calculate_signature(&signer.secret, text));
        let [text, other_text] = strings_to_sign(head, route, mode)?;
        is_right(&text).or_else(|_| is_right(&other_text))?;
        Ok(signer.caller.clone())
    }
}

fn check_time(head: &Head, mode: Mode, now: Timestamp) -> Result<(), Error> {
    let missing =
        || Error::new(Code::AccessDenied, "the signed request has no valid Date, x-amz-date or Expires");
    if let Mode::PresignedUrl = mode {
        let expires_s: u64 =
            head.parameter("Expires").and_then(|text| text.parse().ok()).ok_or_else(missing)?;
        let has_expired = now.as_millis() > expires_s.saturating_mul(1000);
        return if has_expired { Err(Error::new(Code::AccessDenied, "Request has expired")) } else { Ok(()) };
    }
    let date = head.header("x-amz-date").or_else(|| head.header("date")).unwrap_or_default();
    let as_in_version_4 = || Some(text::timestamp(s3s_sigv4::AmzDate::parse(&date).ok()?.to_time()?));
    let time = text::date(&date).or_else(as_in_version_4).ok_or_else(missing)?;
    if now.since(time).max(time.since(now)) > SKEW_MAX {
        let text = format!(
            "the request is dated {time}, but the gateway's time is {now}: correct the client's clock"
        );
        return Err(Error::new(Code::RequestTimeTooSkewed, text));
    }
    Ok(())
}

/// The texts that a client may have signed: the path of a bucket is signed with or without a final slash. A request is refused
/// if another request would have the same text.
fn strings_to_sign(head: &Head, route: &Route, mode: Mode) -> Result<[String; 2], Error> {
    let Head { parts, bucket, is_virtual_host, key, query } = head;
    let refuse = |what: &str| {
        Err(Error::new(
            Code::AccessDenied,
            format!("Signature Version 2 does not cover {what}: use Signature Version 4"),
        ))
    };
    let mut headers = Vec::new();
    for (name, value) in &parts.headers {
        let is_single = ["content-md5", "content-type", "date", "x-amz-date"].contains(&name.as_str());
        match str::from_utf8(value.as_bytes()) {
            _ if is_single && parts.headers.get_all(name).iter().count() > 1 => {
                return refuse("repeated headers");
            }
            Ok(value) if name == "x-amz-content-sha256" && value.starts_with("STREAMING") => {
                return refuse("chunked uploads");
            }
            Ok(value) => headers.push((name.as_str(), value)),
            Err(_) if is_single || name.as_str().starts_with("x-amz-") => {
                return refuse("headers that are not in UTF-8");
            }
            Err(_) => {}
        }
    }
    let hides_parameter = |value: &str| value.contains("&response-") || value.contains("&versionId");
    if query.iter().any(|(name, value)| Route::overrides_header(name) && hides_parameter(value)) {
        return refuse("this value of a parameter");
    }
    let of = |path: &str, query: &[(String, String)]| {
        let bucket = is_virtual_host.then_some(bucket.as_str());
        create_string_to_sign(mode, parts.method.as_str(), path, Some(query), &headers, bucket)
    };
    let path = parts.uri.path();
    if !route.subresource.is_empty()
        && of(path, &[(route.subresource.to_owned(), String::new())]) == of(path, &[])
    {
        return refuse(route.subresource);
    }
    let other_path =
        if key.is_empty() && !path.ends_with('/') { format!("{path}/") } else { path.to_owned() };
    Ok([of(path, query), of(&other_path, query)])
}

/// Looks up the secrets of access keys for `s3s`.
struct Secrets(Gateway<Host>);

#[async_trait::async_trait]
impl S3Auth for Secrets {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let signer = self.0.signer(access_key).await.map_err(|error| {
            let code = S3ErrorCode::from_bytes(error.code.name().as_bytes());
            S3Error::with_message(code.unwrap_or(S3ErrorCode::InternalError), error.message)
        })?;
        Ok(signer.secret.clone().into())
    }
}

/// The route that hands a request back after `s3s` has checked its signature.
struct PassThrough;

#[derive(Clone)]
struct Signed {
    key: String,
    trailers: Option<TrailingHeaders>,
}

impl s3s::S3 for PassThrough {}

#[async_trait::async_trait]
impl S3Route for PassThrough {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let mut response = S3Response::new(request.input);
        if let Some(credentials) = request.credentials {
            response
                .extensions
                .insert(Signed { key: credentials.access_key, trailers: request.trailing_headers });
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::super::head::tests::head;
    use super::*;

    /// The access key is found wherever clients put it.
    #[test]
    fn keys_are_found() {
        let version_4 =
            "AWS4-HMAC-SHA256 Credential=AKIA/20261221/us-east-1/s3/aws4_request, SignedHeaders=host";
        for (url, authorization) in [
            ("/", version_4),
            ("/", "AWS AKIA:x="),
            ("/?a=b&X-Amz-Credential=AKIA%2F20261221%2Fx", ""),
            ("/?AWSAccessKeyId=AKIA&Expires=1", ""),
        ] {
            assert_eq!(
                key_of(&head("GET", url, &[("authorization", authorization)]).unwrap()).as_deref(),
                Some("AKIA")
            );
        }
        assert_eq!(key_of(&head("GET", "/", &[]).unwrap()), None);
    }

    /// A request that is changed is refused, or needs another signature.
    #[test]
    fn version_2_signs_the_call() {
        let text = |url: &str| {
            let mut head = head("PUT", &format!("/files/k?Expires=1{url}"), &[]).unwrap();
            head.adopt_query()?;
            strings_to_sign(&head, Route::of(&head)?, Mode::PresignedUrl)
        };
        let put = text("").unwrap();
        for added in [
            "&retention",
            "&legal-hold",
            "&tagging",
            "&tagging&tagging",
            "&acl",
            "&x-amz-acl=private",
            "&uploadId=1",
        ] {
            assert_ne!(text(added).as_ref(), Ok(&put), "{added}");
        }
    }
}
