//! Access control for the metrics and the status page.

use std::net::IpAddr;

use env::rpc::Trust;
use hyper::Request;
use hyper::header::HOST;
use hyper::http::uri::Authority;
use os::Certificate;
use proto::{Identity, Timestamp};

/// Over HTTPS, the reader needs the certificate of a viewer or an operator. Plain HTTP is served only on loopback, and only under
/// a name of loopback: otherwise a foreign web page could point its own name there, and read the answers.
///
/// The certificate has to be valid at `now`, because a connection can outlive the certificate that its handshake verified.
///
/// # Errors
///
/// The reason for the refusal.
pub(super) fn check<B>(
    request: &Request<B>,
    is_https: bool,
    trust: &Trust,
    now: Timestamp,
) -> Result<(), String> {
    if !is_https {
        let header = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
        let is_loopback = request.uri().authority().cloned().or_else(header).is_some_and(|authority| {
            let host = authority.host().trim_matches(['[', ']']);
            host.eq_ignore_ascii_case("localhost")
                || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        });
        return is_loopback
            .then_some(())
            .ok_or_else(|| "without HTTPS, only the names localhost and 127.0.0.1 are served".to_owned());
    }
    match request.extensions().get::<Certificate>() {
        Some(Certificate { not_before, not_after, .. }) if !(*not_before..=*not_after).contains(&now) => {
            Err(format!("the certificate is valid from {not_before} to {not_after}, and it is {now}: `cadoled ca issue` issues a new one"))
        }
        Some(Certificate { identity: identity @ (Identity::Viewer(_) | Identity::Operator(_)), serial, .. }) => {
            trust.check(identity, serial).map_err(|failure| failure.message)
        }
        _ => Err("this needs the certificate of a viewer / il faut le certificat d’un lecteur: `cadoled ca issue --role viewer`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use proto::Serial;

    use super::*;

    /// Each request of a connection is compared with the validity of the certificate that opened it.
    #[test]
    fn certificates_count_only_while_they_are_valid() {
        let mut request = Request::new(());
        request.extensions_mut().insert(Certificate {
            identity: "viewer/mayor".parse().expect("an identity"),
            serial: Serial::new(&[7]),
            not_before: Timestamp::from_millis(1_000),
            not_after: Timestamp::from_millis(2_000),
        });
        for (now_ms, is_served) in [(999, false), (1_000, true), (2_000, true), (2_001, false)] {
            let checked = check(&request, true, &Trust::default(), Timestamp::from_millis(now_ms));
            assert_eq!(checked.is_ok(), is_served, "at {now_ms} ms: {checked:?}");
        }
    }
}
