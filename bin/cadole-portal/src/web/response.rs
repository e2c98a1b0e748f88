//! Responses, and the headers that protect them.

use hyper::StatusCode;
use hyper::header::{self, HeaderName, HeaderValue};

use super::origin::Origin;
use crate::failure::Failure;

pub(crate) type Response = hyper::Response<String>;
pub(crate) type Outcome = Result<Response, Failure>;

/// Pages run no script, load nothing from other hosts, and appear in no frame.
const POLICY: &str = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

pub(crate) fn text(media_type: &str, body: String) -> Response {
    let mut response = Response::new(body);
    add_header(&mut response, header::CONTENT_TYPE, &format!("{media_type}; charset=utf-8"));
    response
}

/// A file that is the same for all users.
pub(crate) fn asset(media_type: &str, body: &str) -> Response {
    let mut response = text(media_type, body.to_owned());
    add_header(&mut response, header::CACHE_CONTROL, "max-age=600");
    response
}

pub(crate) fn redirect(location: &str) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::SEE_OTHER;
    add_header(&mut response, header::LOCATION, location);
    response
}

/// Adds a header. A value with control characters makes the response an error.
pub(crate) fn add_header(response: &mut Response, name: HeaderName, value: &str) {
    match HeaderValue::from_str(value) {
        Ok(value) => drop(response.headers_mut().append(name, value)),
        Err(_) => *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Adds the headers that each response has, and those that its status requires.
pub(crate) fn protect(response: &mut Response, portal: &Origin) {
    let always = [
        ("cache-control", "no-store"),
        ("content-security-policy", POLICY),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        // With `no-referrer`, browsers would not name the origin of a form.
        ("referrer-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ];
    let https = portal.is_https().then_some(("strict-transport-security", "max-age=31536000"));
    let by_status = match response.status() {
        StatusCode::UNAUTHORIZED => Some(("www-authenticate", "Cookie")),
        StatusCode::METHOD_NOT_ALLOWED => Some(("allow", "GET, HEAD, POST")),
        StatusCode::TOO_MANY_REQUESTS => Some(("retry-after", "60")),
        _ => None,
    };
    for (name, value) in always.into_iter().chain(https).chain(by_status) {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
}
