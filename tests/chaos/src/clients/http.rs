//! Signed requests to a gateway. An SDK would repeat requests, and so hide their outcomes from the ledger.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use http::{HeaderMap, Method};
use load::Promise;
use object_store::aws::{AwsAuthorizer, AwsCredential};

use crate::cluster::{SECRET, TENANT, access_key};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The errors that faults may cause. They do not say whether a write has taken effect.
const TRANSIENT: [&str; 6] = [
    "InternalError",
    "SlowDown",
    "ServiceUnavailable",
    "RequestTimeout",
    "RequestTimeTooSkewed",
    "ConditionalRequestConflict",
];

pub(super) type Headers = Vec<(&'static str, String)>;

pub(super) struct Endpoint {
    client: reqwest::Client,
    bucket: String,
    credential: AwsCredential,
}

pub(super) struct Answer {
    request: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// False if the connection broke within the body.
    pub(super) is_complete: bool,
    /// The S3 error code.
    pub(super) error: Option<String>,
}

impl Endpoint {
    pub(super) fn new(address: &str, bucket: &str, ca: &Path, is_http1: bool) -> anyhow::Result<Self> {
        let root = reqwest::Certificate::from_pem(&std::fs::read(ca)?)?;
        let builder = reqwest::Client::builder()
            .no_proxy()
            .retry(reqwest::retry::never())
            .tls_certs_only([root])
            .timeout(TIMEOUT);
        let builder =
            if is_http1 { builder.http1_only() } else { builder.http2_keep_alive_interval(TIMEOUT / 4) };
        let credential =
            AwsCredential { key_id: access_key(TENANT), secret_key: SECRET.to_owned(), token: None };
        Ok(Self { client: builder.build()?, bucket: format!("https://{address}/{bucket}"), credential })
    }

    /// Reads one page of a listing.
    pub(super) async fn list(&self, query: &str) -> anyhow::Result<Answer> {
        let answer =
            self.send(Method::GET, &format!("?{query}"), &Vec::new(), Bytes::new()).await?.success()?;
        anyhow::ensure!(answer.is_complete, "{}: the listing broke off", answer.request);
        Ok(answer)
    }

    /// Sends a request once. `target` is a key with its query.
    pub(super) async fn send(
        &self,
        method: Method,
        target: &str,
        headers: &Headers,
        body: Bytes,
    ) -> anyhow::Result<Answer> {
        let url = format!("{}/{target}", self.bucket);
        let request = format!("{method} {url}");
        let mut builder = http::Request::builder().method(&method).uri(url);
        if method == Method::PUT {
            builder = builder.header("content-length", body.len());
        }
        let builder = headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, value));
        let mut signed = builder.body(body.clone().into())?;
        AwsAuthorizer::new(&self.credential, "s3", "us-east-1").try_authorize(&mut signed, None)?;
        let mut response = self.client.execute(signed.map(|_| body).try_into()?).await?;
        let mut received = Vec::new();
        let is_complete = loop {
            match response.chunk().await {
                Ok(Some(piece)) => received.extend_from_slice(&piece),
                end => break end.is_ok(),
            }
        };
        let mut answer = Answer {
            request,
            headers: response.headers().clone(),
            body: received.into(),
            is_complete,
            error: None,
        };
        let is_success = response.status().is_success();
        if method != Method::GET || !is_success {
            anyhow::ensure!(is_complete, "{}: the answer broke off", answer.request);
            // A slow copy or completion has its error in the body of a success.
            answer.error =
                answer.element("Code").ok().or_else(|| (!is_success).then(|| response.status().to_string()));
        }
        Ok(answer)
    }
}

impl Answer {
    pub(super) fn is(&self, code: &str) -> bool {
        self.error.as_deref() == Some(code)
    }

    /// Passes a success on. An error that no fault explains is a finding.
    pub(super) fn success(self) -> anyhow::Result<Self> {
        let Some(code) = &self.error else { return Ok(self) };
        let text = format!("{}: {code}: {}", self.request, self.element("Message").unwrap_or_default());
        // On full disks, a tenant exceeds its limit on deleted data.
        let is_explained = TRANSIENT.contains(&code.as_str()) || self.is("QuotaExceeded");
        Err(if is_explained { anyhow!(text) } else { Promise::RULES.broken(text).into() })
    }

    pub(super) fn header(&self, name: &str) -> anyhow::Result<&str> {
        let value = self.headers.get(name).and_then(|value| value.to_str().ok());
        Ok(value
            .ok_or_else(|| Promise::RULES.broken(format!("{}: the answer lacks {name}", self.request)))?)
    }

    /// The text of the first XML element with this name, with its entities.
    pub(super) fn element(&self, name: &str) -> anyhow::Result<String> {
        self.elements(name)
            .into_iter()
            .next()
            .with_context(|| format!("{}: the answer lacks {name}", self.request))
    }

    /// The texts of all XML elements with this name.
    pub(super) fn elements(&self, name: &str) -> Vec<String> {
        let body = String::from_utf8_lossy(&self.body);
        body.split(&format!("<{name}>"))
            .skip(1)
            .filter_map(|rest| rest.split('<').next())
            .map(str::to_owned)
            .collect()
    }
}
