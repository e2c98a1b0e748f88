//! The checks of an ID token (OpenID Connect Core 1.0, section 3.1.3.7).
//!
//! Only the claims that decide something are parsed. The parser of `openidconnect` refuses a token for the form of any standard
//! claim, such as a phone number that is no string.

use base64_simd::URL_SAFE_NO_PAD;
use openidconnect::core::CoreJsonWebKeySet;
use openidconnect::core::CoreJwsSigningAlgorithm::{self, EcdsaP256Sha256, RsaSsaPkcs1V15Sha256};
use openidconnect::{JsonWebKey, JsonWebKeyId};
use proto::portal::{CLOCK_LEAD_MS_MAX, FIELD_BYTES_MAX};
use proto::wire::PortalAccount;
use s3::portal::VerifiedToken;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::portal::FactorClaim;

/// A second factor counts for this time after it was given. That is the length of a session at ProConnect.
const SECOND_FACTOR_MS: u64 = 12 * 3_600_000;

/// The values that a token must have.
pub(super) struct Expected {
    pub(super) issuer: String,
    pub(super) client_id: String,
    pub(super) trusted_audiences: Vec<String>,
    pub(super) factor_claim: FactorClaim,
    pub(super) factor_values: Vec<String>,
}

/// A token whose signature is not verified yet.
pub(super) struct IdToken<'a> {
    signed_part: &'a str,
    signature: Vec<u8>,
    header: Header,
    claims: Claims,
}

#[derive(Deserialize)]
struct Header {
    alg: CoreJwsSigningAlgorithm,
    kid: Option<JsonWebKeyId>,
    typ: Option<String>,
    cty: Option<Value>,
    crit: Option<Value>,
}

#[derive(Deserialize)]
struct Claims {
    iss: String,
    sub: String,
    aud: Value,
    azp: Option<String>,
    exp: Value,
    iat: Value,
    nbf: Option<Value>,
    auth_time: Option<Value>,
    /// Only the portal knows the browser's nonce. Access, logout and refreshed tokens usually have none.
    nonce: Option<String>,
    #[serde(default)]
    acr: Value,
    #[serde(default)]
    acrs: Value,
    #[serde(default)]
    amr: Value,
    #[serde(default)]
    email: Value,
}

impl<'a> IdToken<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, &'static str> {
        let parse = || {
            let (signed_part, signature) = text.rsplit_once('.')?;
            let (header, claims) = signed_part.split_once('.')?;
            let signature = URL_SAFE_NO_PAD.decode_to_vec(signature).ok()?;
            Some(Self { signed_part, signature, header: json(header)?, claims: json(claims)? })
        };
        let token = parse().ok_or("it is not a signed JWT with the required claims")?;
        let Header { alg, typ, cty, crit, .. } = &token.header;
        if ![RsaSsaPkcs1V15Sha256, EcdsaP256Sha256].contains(alg) {
            return Err("its algorithm is neither RS256 nor ES256");
        }
        let is_jwt =
            |kind: &String| matches!(kind.to_lowercase().trim_start_matches("application/"), "jwt" | "jose");
        if !typ.iter().all(is_jwt) || cty.is_some() || crit.is_some() {
            return Err("its header is that of another kind of token");
        }
        Ok(token)
    }

    /// `verify_signature` also checks the use, the type and the algorithm of a key.
    pub(super) fn is_signed_by(&self, keys: &CoreJsonWebKeySet) -> bool {
        let Header { alg, kid, .. } = &self.header;
        let mut named = keys.keys().iter().filter(|key| kid.is_none() || key.key_id() == kid.as_ref());
        named.any(|key| key.verify_signature(alg, self.signed_part.as_bytes(), &self.signature).is_ok())
    }

    /// Checks the claims of a token whose signature is verified.
    pub(super) fn accept(self, expected: &Expected, now_ms: u64) -> Result<VerifiedToken, &'static str> {
        let claims = self.claims;
        let is_trusted =
            |name: &str| name == expected.client_id || expected.trusted_audiences.iter().any(|it| it == name);
        let is_early =
            |time: &Value| time_ms(time).is_none_or(|ms| ms > now_ms.saturating_add(CLOCK_LEAD_MS_MAX));
        let problems = [
            (claims.iss != expected.issuer, "it has another issuer"),
            (!texts(&claims.aud).any(|name| name == expected.client_id), "its audience is another client"),
            (
                !texts(&claims.aud).all(is_trusted),
                "it has a further audience that portal.trusted_audiences lacks",
            ),
            (claims.azp.is_some_and(|party| party != expected.client_id), "it was issued to another client"),
            (claims.nonce.is_none(), "it has no nonce"),
            (time_ms(&claims.exp).is_none_or(|ms| ms <= now_ms), "it has expired"),
            (claims.nbf.iter().any(is_early), "it is not valid yet"),
        ];
        if let Some((_, problem)) = problems.into_iter().find(|(is_there, _)| *is_there) {
            return Err(problem);
        }
        let factors = match expected.factor_claim {
            FactorClaim::Acr => &claims.acr,
            FactorClaim::Acrs => &claims.acrs,
            FactorClaim::Amr => &claims.amr,
        };
        let is_recent =
            |time: &Value| time_ms(time).is_some_and(|ms| now_ms.saturating_sub(ms) <= SECOND_FACTOR_MS);
        let names_factor = texts(factors).any(|value| expected.factor_values.iter().any(|it| it == value));
        let is_fresh = claims.auth_time.iter().all(is_recent);
        if names_factor && !is_fresh {
            tracing::warn!(
                auth_time = ?claims.auth_time,
                "a second factor does not count, since the identity provider states no recent sign-in in the claim auth_time"
            );
        }
        Ok(VerifiedToken {
            has_second_factor: names_factor && is_fresh,
            email: texts(&claims.email).find(|it| it.len() <= FIELD_BYTES_MAX).unwrap_or_default().to_owned(),
            account: PortalAccount { issuer: claims.iss, subject: claims.sub },
            signed_part: self.signed_part.into(),
            issued_ms: time_ms(&claims.iat).unwrap_or_default(),
        })
    }
}

fn json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode_to_vec(part).ok()?).ok()
}

/// A string, or the strings of a list.
fn texts(claim: &Value) -> impl Iterator<Item = &str> {
    claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice).iter().filter_map(Value::as_str)
}

/// A time is a number of seconds, which may have a fraction.
fn time_ms(claim: &Value) -> Option<u64> {
    std::time::Duration::try_from_secs_f64(claim.as_f64()?).ok()?.as_millis().try_into().ok()
}
