//! Verifies ID tokens with the keys that the identity provider publishes. No key or address ever comes from a token.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use env::Lock;
use openidconnect::core::CoreJwsSigningAlgorithm::{EcdsaP256Sha256, RsaSsaPkcs1V15Sha256};
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKeySet};
use openidconnect::{ClaimsVerificationError, ClientId, IssuerUrl, Nonce};
use proto::text::with_causes;
use proto::wire::{PortalAccount, PortalProblem, PortalRefusal};
use s3::portal::VerifiedToken;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::config::{PortalConfig, is_loopback, secure_url};

/// A key that the provider has withdrawn is accepted for at most this time.
const KEYS_KEPT: Duration = Duration::from_secs(300);
/// Forged tokens and failures make the gateway ask the provider no more often than this.
const FETCH_PAUSE: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const DOCUMENT_BYTES_MAX: usize = 256 << 10;

pub(super) struct Provider {
    issuer: IssuerUrl,
    client_id: ClientId,
    administrator_acr: Vec<String>,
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
            issuer,
            client_id: ClientId::new(config.client_id.clone().unwrap_or_default()),
            administrator_acr: config.administrator_acr.clone().unwrap_or_default(),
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
        let (token, (signed_part, _)) = (text.parse::<CoreIdToken>().ok().zip(text.rsplit_once('.')))
            .ok_or_else(|| bad("it is not a signed JWT with the required claims"))?;
        let verify = |keys| {
            let verifier =
                CoreIdTokenVerifier::new_public_client(self.client_id.clone(), self.issuer.clone(), keys)
                    .set_allowed_algs([RsaSsaPkcs1V15Sha256, EcdsaP256Sha256]);
            // Only the portal knows the browser's nonce. Access, logout and refreshed tokens usually have none.
            let has_nonce = |nonce: Option<&Nonce>| nonce.map(drop).ok_or_else(|| "it is missing".to_owned());
            token.claims(&verifier, has_nonce).cloned()
        };
        let known = self.keys.lock().clone().filter(|(since, _)| since.elapsed() < KEYS_KEPT);
        let claims = match known.map(|(_, keys)| verify(keys)) {
            // The provider may have a new key.
            None | Some(Err(ClaimsVerificationError::SignatureVerification(_))) => {
                verify(self.fresh_keys().await?)
            }
            Some(result) => result,
        };
        let claims = claims.map_err(|error| bad(&with_causes(&error)))?;
        if claims.authorized_party().is_some_and(|party| *party != self.client_id) {
            return Err(bad("it was issued to another client"));
        }
        Ok(VerifiedToken {
            account: PortalAccount { issuer: self.issuer.to_string(), subject: claims.subject().to_string() },
            signed_part: signed_part.into(),
            issued_ms: u64::try_from(claims.issue_time().timestamp_millis()).unwrap_or_default(),
            has_second_factor: claims
                .auth_context_ref()
                .is_some_and(|acr| self.administrator_acr.contains(acr)),
        })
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
