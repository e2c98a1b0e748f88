//! Who may read the metrics and the page.

use std::net::IpAddr;

use env::rpc::Trust;
use hyper::Request;
use hyper::header::HOST;
use hyper::http::uri::Authority;
use os::Certificate;
use proto::Identity;

/// Over HTTPS, the reader needs the certificate of a viewer or an operator. Plain HTTP is served only on loopback, and only under
/// a name of loopback: otherwise a foreign web page could point its own name there, and read the answers.
///
/// # Errors
///
/// The reason for the refusal.
pub(super) fn check<B>(request: &Request<B>, is_https: bool, trust: &Trust) -> Result<(), String> {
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
        Some(Certificate { identity: identity @ (Identity::Viewer(_) | Identity::Operator(_)), serial, .. }) => {
            trust.check(identity, serial).map_err(|failure| failure.message)
        }
        _ => Err("this needs the certificate of a viewer / il faut le certificat d’un lecteur: `cadoled ca issue --role viewer`".to_owned()),
    }
}
