//! Requests to the bucket at the source. They only read, and go only to the configured endpoint.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use import::{Error, Result};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpRequest, HttpRequestBody};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::text::with_causes;
use reqwest::{Method, Response, Url};
use serde::de::DeserializeOwned;

use super::config::Config;

const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');
const XML_BYTES_MAX: usize = 16 << 20;

pub(super) type Pairs<'a> = &'a [(&'static str, &'a str)];

pub(super) struct Remote {
    http: reqwest::Client,
    credential: AwsCredential,
    region: String,
    pub(super) address: String,
    pub(super) has_opaque_etags: bool,
}

#[derive(Default, serde::Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Refusal {
    code: String,
    message: String,
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LockConfiguration {
    object_lock_enabled: Option<String>,
}

impl Remote {
    /// This sends no request.
    pub(super) fn open(file: &Path, bucket: &str, timeout: Duration) -> anyhow::Result<Self> {
        let config = Config::open(file)?;
        let address = config.address_of(bucket)?;
        let mut http = reqwest::Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .http1_only()
            .user_agent(concat!("cadole-import/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(timeout)
            .read_timeout(timeout);
        if let Some(ca) = &config.ca {
            http = http
                .tls_backend_preconfigured(super::trust::only(ca).with_context(|| ca.display().to_string())?);
        } else if address.starts_with("http:") {
            // The machine need not have any authorities then.
            http = http.tls_certs_only([]);
        }
        let Config { access_key: key_id, secret_key, session_token: token, .. } = config;
        Ok(Self {
            http: http
                .build()
                .context("HTTPS cannot be set up: set ca to the certificate of the source's authority")?,
            credential: AwsCredential { key_id, secret_key, token },
            region: config.region.unwrap_or_else(|| "us-east-1".to_owned()),
            address,
            has_opaque_etags: config.opaque_etags,
        })
    }

    /// Returns the response, whatever its status. The empty key stands for the bucket.
    pub(super) async fn send(
        &self,
        method: Method,
        key: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
    ) -> Result<Response> {
        // The parser of URLs would resolve these segments, and the request would reach another object.
        if key.split('/').any(|segment| matches!(segment, "." | "..")) {
            return Err(Error::key(
                "it is not copied, since its key has the segment . or ..: copy it with an S3 client",
            ));
        }
        let query: Vec<_> = query
            .iter()
            .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, IN_QUERY)))
            .collect();
        let url = format!("{}/{}?{}", self.address, utf8_percent_encode(key, IN_PATH), query.join("&"));
        let url = Url::parse(url.trim_end_matches('?')).map_err(Error::key)?;
        let mut signed = HttpRequest::new(HttpRequestBody::empty());
        *signed.method_mut() = method.clone();
        *signed.uri_mut() = url.as_str().parse().map_err(Error::key)?;
        AwsAuthorizer::new(&self.credential, "s3", &self.region)
            .try_authorize(&mut signed, None)
            .map_err(Error::key)?;
        let mut request = self.http.request(method, url).headers(signed.into_parts().0.headers);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.send().await.map_err(connection_failed)
    }

    /// Whether the bucket has object lock.
    pub(super) async fn has_lock(&self) -> Result<bool> {
        let response = self.send(Method::GET, "", &[("object-lock", "")], &[]).await?;
        if matches!(response.status().as_u16(), 400 | 404 | 405 | 501) {
            return Ok(false);
        }
        let found: LockConfiguration = xml(accepted(response, "GetObjectLockConfiguration").await?).await?;
        Ok(found.object_lock_enabled.as_deref() == Some("Enabled"))
    }
}

pub(super) fn connection_failed(error: reqwest::Error) -> Error {
    let text = with_causes(&error.without_url());
    let hint = if text.contains("certificate") { "; check endpoint and ca" } else { "" };
    Error::SourceDown(format!("the connection to the source has failed: {text}{hint}"))
}

pub(super) fn is_transient(response: &Response) -> bool {
    matches!(response.status().as_u16(), 408 | 429 | 500 | 502..)
}

/// Turns a refusal of the S3 operation `call` into an error.
pub(super) async fn accepted(response: Response, call: &str) -> Result<Response> {
    let status = response.status();
    let is_transient = is_transient(&response);
    if status.is_success() {
        return Ok(response);
    }
    let Refusal { code, message } = xml(response).await.unwrap_or_default();
    let said = if code.is_empty() { status.to_string() } else { format!("{code} ({message})") };
    let text = format!("the source answers {call} with {said}");
    let remedy = match code.as_str() {
        _ if is_transient => return Err(Error::SourceDown(text)),
        "NoSuchKey" | "NoSuchVersion" | "PreconditionFailed" => return Err(Error::Changed),
        "InvalidRequest" | "InvalidArgument" if message.to_lowercase().contains("server side encryption") => {
            return Err(Error::CustomerKey);
        }
        "InvalidAccessKeyId" => "check access_key",
        "SignatureDoesNotMatch" => "check secret_key",
        "ExpiredToken" | "InvalidToken" => "renew session_token",
        "AuthorizationHeaderMalformed" | "InvalidRegion" | "PermanentRedirect" => "check region and endpoint",
        "RequestTimeTooSkewed" => "check the clocks of this machine and of the source",
        "NoSuchBucket" => "check the name of the bucket",
        "AccessDenied" => return Err(Error::Key(format!("{text}: give the access key this right"))),
        "" => return Err(Error::Key(format!("{text}: check the scheme and the port of endpoint"))),
        _ => return Err(Error::Key(text)),
    };
    Err(Error::Refused(format!("{text}: {remedy}")))
}

pub(super) async fn xml<T: DeserializeOwned>(mut response: Response) -> Result<T> {
    let mut body = Vec::new();
    while let Some(bytes) = response.chunk().await.map_err(connection_failed)? {
        body.extend_from_slice(&bytes);
        if body.len() > XML_BYTES_MAX {
            return Err(not_s3("it is too long"));
        }
    }
    quick_xml::de::from_str(&String::from_utf8_lossy(&body)).map_err(not_s3)
}

pub(super) fn not_s3(reason: impl std::fmt::Display) -> Error {
    Error::Key(format!("the answer is not that of an S3 store ({reason}): check the port of endpoint"))
}

/// Parses a time of RFC 3339.
pub(super) fn time_ms(text: &str) -> Result<u64> {
    let time =
        chrono::DateTime::parse_from_rfc3339(text).map_err(|_| not_s3(format!("{text:?} is no time")))?;
    Ok(u64::try_from(time.timestamp_millis()).unwrap_or_default())
}
