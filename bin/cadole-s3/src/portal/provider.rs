//! Verifies ID tokens with the keys that the identity provider publishes. No key or address ever comes from a token.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use env::Lock;
use openidconnect::IssuerUrl;
use openidconnect::core::CoreJsonWebKeySet;
use proto::text::with_causes;
use proto::wire::{PortalProblem, PortalRefusal};
use s3::portal::VerifiedToken;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::id_token::{Expected, IdToken};
use crate::config::portal::{PortalConfig, is_loopback, secure_url};

/// A key that the provider has withdrawn is accepted for at most this time.
const KEYS_KEPT: Duration = Duration::from_secs(300);
/// Forged tokens and failures make the gateway ask the provider no more often than this.
const FETCH_PAUSE: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const DOCUMENT_BYTES_MAX: usize = 256 << 10;

pub(super) struct Provider {
    issuer: IssuerUrl,
    expected: Expected,
    http: reqwest::Client,
    keys: Lock<Option<(Instant, CoreJsonWebKeySet)>>,
    /// The last attempt. Concurrent sign-ins wait here, and share one attempt.
    fetched: tokio::sync::Mutex<Option<(Instant, Result<CoreJsonWebKeySet, PortalRefusal>)>>,
}

/// The part of the discovery document that a gateway needs.
#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

impl Provider {
    /// Sends no request, so S3 does not depend on the provider. `None` if the section names no provider.
    pub(super) fn new(config: &PortalConfig) -> anyhow::Result<Option<Self>> {
        let Some(issuer) = config.issuer.clone() else { return Ok(None) };
        let issuer = IssuerUrl::new(issuer).context("portal.issuer")?;
        let is_https = issuer.url().scheme() == "https";
        let mut http = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .timeout(FETCH_TIMEOUT)
            .https_only(is_https);
        if issuer.url().host_str().is_some_and(is_loopback) {
            http = http.no_proxy();
        }
        if let Some(file) = &config.provider_ca {
            let place = || format!("portal.provider_ca: {}", file.display());
            let pem = os::text::read_pem(file).with_context(place)?;
            let roots = reqwest::Certificate::from_pem_bundle(pem.as_bytes()).with_context(place)?;
            ensure!(!roots.is_empty(), "{} has no certificate in PEM format", place());
            ensure!(
                is_https,
                "portal.provider_ca has no effect, since portal.issuer does not begin with https://"
            );
            http = http.tls_certs_only(roots);
        } else if !is_https {
            // The machine may have no certificates of public authorities.
            http = http.tls_certs_only([]);
        }
        Ok(Some(Self {
            expected: Expected {
                issuer: issuer.to_string(),
                client_id: config.client_id.clone().unwrap_or_default(),
                trusted_audiences: config.trusted_audiences.clone(),
                factor_claim: config.administrator_claim,
                factor_values: config.administrator_acr.clone().unwrap_or_default(),
            },
            issuer,
            http: http
                .build()
                .context("no certificate authority for portal.issuer: set portal.provider_ca")?,
            keys: Lock::default(),
            fetched: tokio::sync::Mutex::default(),
        }))
    }

    pub(super) async fn verify(&self, text: &str) -> Result<VerifiedToken, PortalRefusal> {
        let bad =
            |reason: &str| PortalProblem::BadToken.because(format!("the ID token is not valid: {reason}"));
        let token = IdToken::parse(text).map_err(bad)?;
        let known = self.keys.lock().clone().filter(|(since, _)| since.elapsed() < KEYS_KEPT);
        // The provider may have a new key.
        if !known.is_some_and(|(_, keys)| token.is_signed_by(&keys))
            && !token.is_signed_by(&self.fresh_keys().await?)
        {
            return Err(bad("no key of the provider has signed it"));
        }
        token.accept(&self.expected, crate::text::timestamp(SystemTime::now()).as_millis()).map_err(bad)
    }

    async fn fresh_keys(&self) -> Result<CoreJsonWebKeySet, PortalRefusal> {
        let mut fetched = self.fetched.lock().await;
        if let Some((_, result)) = fetched.as_ref().filter(|(since, _)| since.elapsed() < FETCH_PAUSE) {
            return result.clone();
        }
        let failed = |reason: &str| {
            PortalProblem::Unavailable.because(format!("the provider's keys cannot be read: {reason}"))
        };
        // An attempt counts even if its request is dropped.
        *fetched = Some((Instant::now(), Err(failed("the last attempt was interrupted"))));
        let result = self.fetch_keys().await.map_err(|error| failed(&with_causes(error.as_ref())));
        if let Ok(keys) = &result {
            *self.keys.lock() = Some((Instant::now(), keys.clone()));
        }
        *fetched = Some((Instant::now(), result.clone()));
        result
    }

    async fn fetch_keys(&self) -> anyhow::Result<CoreJsonWebKeySet> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let Discovery { issuer, jwks_uri } = self.get(&url).await.context(url)?;
        ensure!(
            issuer == *self.issuer,
            "the provider calls itself {issuer:?}: portal.issuer must be exactly that"
        );
        self.get(&jwks_uri).await.context(jwks_uri)
    }

    async fn get<T: DeserializeOwned>(&self, url: &str) -> anyhow::Result<T> {
        let (mut response, mut body) = (self.http.get(secure_url(url)?).send().await?, Vec::new());
        ensure!(response.status().is_success(), "the status is {}", response.status());
        while let Some(chunk) = response.chunk().await? {
            ensure!(
                body.len() + chunk.len() <= DOCUMENT_BYTES_MAX,
                "it has more than {DOCUMENT_BYTES_MAX} bytes"
            );
            body.extend(chunk);
        }
        Ok(serde_json::from_slice(&body)?)
    }
}
