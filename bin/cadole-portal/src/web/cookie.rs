//! The cookies of the portal.
//!
//! Over HTTPS their names begin with `__Host-`, so no other host of the domain can set them. `SameSite=Lax` lets them accompany
//! the return from the identity provider.

use hyper::HeaderMap;
use hyper::header::{COOKIE, SET_COOKIE};

use super::origin::Origin;
use super::response::{Response, add_header};

#[derive(Clone, Copy)]
pub(crate) enum Cookie {
    Session,
    /// The secret of a sign-in that has begun.
    SignIn,
    /// Proves that this browser has shown the page of an invitation.
    Invitation,
    Language,
}

impl Cookie {
    /// The value, which is empty if the request does not have this cookie.
    pub(crate) fn get<'a>(self, headers: &'a HeaderMap, portal: &Origin) -> &'a str {
        let prefix = format!("{}=", self.name(portal));
        let pairs =
            headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        pairs
            .filter_map(|pair| str::from_utf8(pair).ok())
            .find_map(|pair| pair.trim().strip_prefix(&prefix))
            .unwrap_or_default()
    }

    /// Sets a value that is safe in URLs. An empty value removes the cookie.
    pub(crate) fn set(self, response: &mut Response, portal: &Origin, value: &str) {
        let lifetime = match self {
            _ if value.is_empty() => "; Max-Age=0",
            Self::Session | Self::Invitation => "",
            Self::SignIn => "; Max-Age=1800",
            Self::Language => "; Max-Age=31536000",
        };
        let (name, secure) = (self.name(portal), if portal.is_https() { "; Secure" } else { "" });
        add_header(
            response,
            SET_COOKIE,
            &format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{lifetime}"),
        );
    }

    fn name(self, portal: &Origin) -> String {
        let name = match self {
            Self::Session => "session",
            Self::SignIn => "sign-in",
            Self::Invitation => "invitation",
            Self::Language => "language",
        };
        format!("{}cadole-{name}", if portal.is_https() { "__Host-" } else { "" })
    }
}
