//! The authorization code flow of OpenID Connect.
//!
//! The `state`, the `nonce` and the PKCE verifier of a sign-in derive from one secret in a cookie. So the portal stores nothing for
//! anonymous visitors, and a stolen code is useless without the cookie (OpenID Connect Core 1.0, section 15.5.2).
//!
//! The portal only compares the nonce of an ID token. A gateway verifies the rest before any session begins.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base64_simd::{STANDARD, URL_SAFE_NO_PAD};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreUserInfoClaims};
use openidconnect::{
    AccessToken, ClientId, ClientSecret, CsrfToken, EndSessionUrl, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, Nonce, PkceCodeChallenge, PkceCodeVerifier, PostLogoutRedirectUrl,
    ProviderMetadataWithLogout, RedirectUrl, Scope, SubjectIdentifier, UserInfoResponseType,
};
use proto::text::with_causes;
use serde::Deserialize;
use serde_json::{Value, json};
use tracing::warn;

use super::sessions::locked;
use crate::config::{AcrParameter, ClientAuthentication, ProviderConfig, UserInfo};
use crate::outbound::Outbound;
use crate::web::fields::Fields;
use crate::web::origin::{Origin, is_confidential};
use crate::web::secret;

/// How long the provider's addresses and keys are reused.
const DISCOVERY_LIFETIME: Duration = Duration::from_secs(300);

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
    pub(crate) sign_out_url: Option<String>,
}

/// The answer of the token endpoint. The type of `openidconnect` would refuse an ID token for the form of an unused claim.
#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: AccessToken,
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
    pub(crate) async fn authorization_url(
        &self,
        attempt: &str,
        second_factor: bool,
        asks_again: bool,
    ) -> anyhow::Result<String> {
        let discovered = self.discover(DISCOVERY_LIFETIME).await?;
        let state = CsrfToken::new(state(attempt));
        let nonce = nonce(attempt);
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
                AcrParameter::Acrs => {
                    let claims =
                        json!({ "id_token": { "acrs": { "essential": true, "value": values.first() } } });
                    request.add_extra_param("claims", claims.to_string())
                }
                AcrParameter::None => request,
            };
        }
        if asks_again {
            request = request.add_extra_param("prompt", "login");
        }
        Ok(request.url().0.into())
    }

    /// Exchanges the code with which the browser returns, and returns the account and its ID token. `attempt` is the sign-in
    /// whose state the query has.
    pub(crate) async fn redeem(&self, attempt: &str, query: &Fields) -> anyhow::Result<(Account, String)> {
        ensure!(!attempt.is_empty(), "the browser has no cookie of a sign-in with this state");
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
        let discovered = self.discover(DISCOVERY_LIFETIME).await?;
        let tokens = self.exchange(&discovered.client, attempt, query.get("code")).await;
        let Tokens { id_token, access_token } = tokens.context("cannot exchange the code")?;
        let claims = id_token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode_to_vec(part).ok());
        let claims: Value =
            serde_json::from_slice(&claims.unwrap_or_default()).context("the ID token is no JWT")?;
        let text = |name: &str| claims[name].as_str().or(claims[name][0].as_str());
        ensure!(
            secret::matches(nonce(attempt).secret(), text("nonce").unwrap_or_default()),
            "the ID token has the nonce of another sign-in"
        );
        let subject = text("sub").context("the ID token has no subject")?.to_owned();
        let email = self.email(&discovered.client, access_token, &subject).await.unwrap_or_else(|error| {
            warn!(subject, error = with_causes(error.as_ref()), "the sign-in goes on without the user info");
            None
        });
        let account = Account {
            subject,
            email: email.or(text("email").map(ToOwned::to_owned)),
            sign_out_url: self.sign_out_url(&discovered, ("id_token_hint", &id_token)),
        };
        Ok((account, id_token))
    }

    /// RFC 6749, sections 2.3.1 and 4.1.3.
    async fn exchange(&self, client: &Client, attempt: &str, code: &str) -> anyhow::Result<Tokens> {
        let endpoint = client.token_uri().context("the provider has no token endpoint")?;
        let mut post = hyper::Request::post(endpoint.as_str())
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let verifier = self.pkce_verifier(attempt);
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.callback.as_str()),
        ];
        fields.extend(verifier.iter().map(|verifier| ("code_verifier", verifier.secret().as_str())));
        let credentials = [self.config.client_id.as_str(), self.client_secret.secret()];
        match self.config.client_authentication {
            ClientAuthentication::Basic => {
                let encoded = credentials
                    .map(|text| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes())));
                post = post
                    .header(AUTHORIZATION, format!("Basic {}", STANDARD.encode_to_string(encoded.join(":"))));
            }
            ClientAuthentication::Post => {
                fields.extend(["client_id", "client_secret"].into_iter().zip(credentials))
            }
        }
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let response = self.http.send(post.body(body.into_bytes())?).await?;
        let status = response.status();
        ensure!(
            status.is_success(),
            "the status is {status}: {:.300}",
            String::from_utf8_lossy(response.body())
        );
        Ok(serde_json::from_slice(response.body())?)
    }

    async fn email(
        &self,
        client: &Client,
        access: AccessToken,
        subject: &str,
    ) -> anyhow::Result<Option<String>> {
        let format = match self.config.user_info {
            UserInfo::None => return Ok(None),
            UserInfo::Json => UserInfoResponseType::Json,
            UserInfo::Jwt => UserInfoResponseType::Jwt,
        };
        let request = client.user_info(access, Some(SubjectIdentifier::new(subject.to_owned())))?;
        let request =
            request.set_response_type(format).require_signed_response(self.config.user_info == UserInfo::Jwt);
        let info: CoreUserInfoClaims = request.request_async(&self.http).await?;
        Ok(info.email().map(|email| email.to_string()))
    }

    /// The address that ends the provider's session of a person whom the portal does not know, if the provider has one.
    pub(crate) async fn anonymous_sign_out_url(&self) -> anyhow::Result<Option<String>> {
        let discovered = self.discover(DISCOVERY_LIFETIME).await?;
        Ok(self.sign_out_url(&discovered, ("client_id", &self.config.client_id)))
    }

    /// OpenID Connect RP-Initiated Logout 1.0, section 2.
    fn sign_out_url(&self, discovered: &Discovered, (name, hint): (&str, &str)) -> Option<String> {
        let mut url = discovered.end_session.as_ref()?.url().clone();
        url.query_pairs_mut()
            .append_pair(name, hint)
            .append_pair("post_logout_redirect_uri", self.home.as_str())
            .append_pair("state", &secret::random());
        Some(url.into())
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
            .set_redirect_uri(self.callback.clone());
        let discovered = Arc::new(Discovered { client, end_session, fetched: Instant::now() });
        *locked(&self.discovered) = Some(discovered.clone());
        Ok(discovered)
    }
}

pub(crate) fn state(attempt: &str) -> String {
    secret::derive(attempt, "state")
}

fn nonce(attempt: &str) -> Nonce {
    Nonce::new(secret::derive(attempt, "nonce"))
}
