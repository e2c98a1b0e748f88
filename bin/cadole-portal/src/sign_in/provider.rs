//! The authorization code flow of OpenID Connect.
//!
//! The `state`, the `nonce` and the PKCE verifier of a sign-in derive from one secret in a cookie. So the portal stores nothing for
//! anonymous visitors, and a stolen code is useless without the cookie (OpenID Connect Core 1.0, section 15.5.2).

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreIdToken, CoreIdTokenClaims, CoreJwsSigningAlgorithm,
    CoreUserInfoClaims,
};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, ClientSecret, CsrfToken,
    EndSessionUrl, EndpointMaybeSet, EndpointNotSet, EndpointSet, LogoutRequest, Nonce, OAuth2TokenResponse,
    PkceCodeChallenge, PkceCodeVerifier, PostLogoutRedirectUrl, ProviderMetadataWithLogout, RedirectUrl,
    Scope, TokenResponse, UserInfoResponseType,
};
use serde_json::json;

use super::sessions::locked;
use crate::config::{AcrParameter, ClientAuthentication, ProviderConfig, UserInfo};
use crate::outbound::Outbound;
use crate::web::fields::Fields;
use crate::web::origin::{Origin, is_confidential};
use crate::web::secret;

/// How long the provider's addresses and keys are reused.
const DISCOVERY_LIFETIME: Duration = Duration::from_secs(300);
/// The algorithms that gateways accept.
const ALGORITHMS: [CoreJwsSigningAlgorithm; 2] =
    [CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha256, CoreJwsSigningAlgorithm::EcdsaP256Sha256];

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// The identity provider. The portal first contacts it at a sign-in, so either may start first.
pub(crate) struct Provider {
    config: ProviderConfig,
    client_secret: ClientSecret,
    callback: RedirectUrl,
    home: PostLogoutRedirectUrl,
    http: Outbound,
    discovered: Mutex<Option<Arc<Discovered>>>,
}

/// An account that the provider has signed in.
#[derive(Default)]
pub(crate) struct Account {
    pub(crate) subject: String,
    /// It only shows the person which account is in use.
    pub(crate) email: Option<String>,
    /// The address that ends the session at the provider.
    pub(super) sign_out_url: Option<String>,
}

struct Discovered {
    client: Client,
    end_session: Option<EndSessionUrl>,
    fetched: Instant,
}

impl Provider {
    pub(crate) fn new(config: ProviderConfig, portal: &Origin) -> anyhow::Result<Self> {
        let key = format!("provider.client_secret_file: {}", config.client_secret_file.display());
        let text =
            os::text::read(&config.client_secret_file).with_context(|| format!("{key} cannot be read"))?;
        ensure!(text.trim().lines().count() == 1, "{key} must have one line, with the client's secret");
        Ok(Self {
            client_secret: ClientSecret::new(text.trim().to_owned()),
            callback: RedirectUrl::new(format!("{portal}/callback"))?,
            home: PostLogoutRedirectUrl::new(format!("{portal}/"))?,
            http: Outbound::new(config.ca.as_deref(), config.issuer.url().scheme() == "https")
                .context("provider.ca")?,
            discovered: Mutex::default(),
            config,
        })
    }

    /// The address at which the browser signs in. It has no optional parameters, since ProConnect refuses unknown ones.
    pub(super) async fn authorization_url(
        &self,
        attempt: &str,
        second_factor: bool,
    ) -> anyhow::Result<String> {
        let discovered = self.discover(DISCOVERY_LIFETIME).await?;
        let (state, nonce) = (CsrfToken::new(secret::derive(attempt, "state")), nonce(attempt));
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let mut request = discovered
            .client
            .authorize_url(flow, || state, || nonce)
            .add_scope(Scope::new("email".to_owned()));
        if let Some(verifier) = self.pkce_verifier(attempt) {
            request = request.set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier));
        }
        if second_factor {
            let values = &self.config.administrator_acr;
            request = match self.config.acr_parameter {
                AcrParameter::AcrValues => request.add_extra_param("acr_values", values.join(" ")),
                AcrParameter::Claims => {
                    let claims = json!({ "id_token": { "acr": { "essential": true, "values": values } } });
                    request.add_extra_param("claims", claims.to_string())
                }
            };
        }
        Ok(request.url().0.into())
    }

    /// Checks the query with which the browser returns, and exchanges its code. Returns the account and its ID token.
    pub(super) async fn redeem(&self, attempt: &str, query: &Fields) -> anyhow::Result<(Account, String)> {
        ensure!(!attempt.is_empty(), "the browser has no cookie of a sign-in");
        ensure!(
            secret::matches(&secret::derive(attempt, "state"), query.get("state")),
            "the state is that of another sign-in"
        );
        ensure!(
            !query.has("iss") || query.get("iss") == self.config.issuer.as_str(),
            "another issuer answered"
        );
        ensure!(
            !query.has("error"),
            "the provider refused: {:.100}: {:.300}",
            query.get("error"),
            query.get("error_description")
        );
        let mut discovered = self.discover(DISCOVERY_LIFETIME).await?;
        let mut request =
            discovered.client.exchange_code(AuthorizationCode::new(query.get("code").to_owned()))?;
        if let Some(verifier) = self.pkce_verifier(attempt) {
            request = request.set_pkce_verifier(verifier);
        }
        let tokens = request.request_async(&self.http).await.context("cannot exchange the code")?;
        let token = tokens.id_token().context("the provider gave no ID token")?;
        let mut verified = discovered.verify(token, attempt);
        if let Err(ClaimsVerificationError::SignatureVerification(_)) = verified {
            // The provider may have a new key.
            discovered = self.discover(Duration::ZERO).await?;
            verified = discovered.verify(token, attempt);
        }
        let claims = verified.context("the ID token is not valid")?;
        let email = self.email(&discovered.client, tokens.access_token(), claims).await;
        let account = Account {
            subject: claims.subject().to_string(),
            email: email.context("cannot get the user info")?,
            sign_out_url: discovered.end_session.clone().map(|endpoint| self.sign_out_url(endpoint, token)),
        };
        Ok((account, token.to_string()))
    }

    async fn email(
        &self,
        client: &Client,
        access: &AccessToken,
        claims: &CoreIdTokenClaims,
    ) -> anyhow::Result<Option<String>> {
        let format = match self.config.user_info {
            UserInfo::None => return Ok(claims.email().map(|email| email.to_string())),
            UserInfo::Json => UserInfoResponseType::Json,
            UserInfo::Jwt => UserInfoResponseType::Jwt,
        };
        let request = client.user_info(access.clone(), Some(claims.subject().clone()))?;
        let request =
            request.set_response_type(format).require_signed_response(self.config.user_info == UserInfo::Jwt);
        let info: CoreUserInfoClaims = request.request_async(&self.http).await?;
        Ok(info.email().map(|email| email.to_string()))
    }

    fn sign_out_url(&self, endpoint: EndSessionUrl, token: &CoreIdToken) -> String {
        let request = LogoutRequest::from(endpoint)
            .set_id_token_hint(token)
            .set_state(CsrfToken::new(secret::random()));
        request.set_post_logout_redirect_uri(self.home.clone()).http_get_url().into()
    }

    fn pkce_verifier(&self, attempt: &str) -> Option<PkceCodeVerifier> {
        self.config.pkce.then(|| PkceCodeVerifier::new(secret::derive(attempt, "pkce")))
    }

    async fn discover(&self, age_max: Duration) -> anyhow::Result<Arc<Discovered>> {
        if let Some(known) =
            locked(&self.discovered).clone().filter(|known| known.fetched.elapsed() < age_max)
        {
            return Ok(known);
        }
        let metadata =
            ProviderMetadataWithLogout::discover_async(self.config.issuer.clone(), &self.http).await;
        let metadata = metadata.context("cannot read the provider's discovery document and keys")?;
        let end_session = metadata.additional_metadata().end_session_endpoint.clone();
        let is_safe = is_confidential(metadata.authorization_endpoint().url())
            && end_session.iter().all(|page| is_confidential(page.url()));
        ensure!(is_safe, "the provider's discovery document names a page without HTTPS");
        let id = ClientId::new(self.config.client_id.clone());
        let client = CoreClient::from_provider_metadata(metadata, id, Some(self.client_secret.clone()))
            .set_redirect_uri(self.callback.clone())
            .set_auth_type(match self.config.client_authentication {
                ClientAuthentication::Basic => AuthType::BasicAuth,
                ClientAuthentication::Post => AuthType::RequestBody,
            });
        let discovered = Arc::new(Discovered { client, end_session, fetched: Instant::now() });
        *locked(&self.discovered) = Some(discovered.clone());
        Ok(discovered)
    }
}

impl Discovered {
    fn verify<'a>(
        &self,
        token: &'a CoreIdToken,
        attempt: &str,
    ) -> Result<&'a CoreIdTokenClaims, ClaimsVerificationError> {
        token.claims(&self.client.id_token_verifier().set_allowed_algs(ALGORITHMS), &nonce(attempt))
    }
}

fn nonce(attempt: &str) -> Nonce {
    Nonce::new(secret::derive(attempt, "nonce"))
}
