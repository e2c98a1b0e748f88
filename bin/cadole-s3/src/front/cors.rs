//! Requests of browsers for web pages of other origins.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use os::Host;
use proto::wire::CorsRule;
use s3::Gateway;
use s3::cors::{CorsRequest, allowing};
use s3s::Body;

use super::head::Head;
use super::signature::key_of;
use crate::text;

/// A request that a page of another origin makes, or wants to.
pub(super) struct CrossOrigin {
    origin: String,
    method: String,
    headers: Vec<String>,
    bucket: String,
    /// The access key that the request names.
    pub(super) key: Option<String>,
    /// The request is a preflight, in which the browser asks whether it may send the actual request.
    pub(super) is_preflight: bool,
}

impl CrossOrigin {
    /// `None` for a request that no page makes.
    pub(super) fn of(head: &Head) -> Option<Self> {
        let header = |name: HeaderName| text::header(&head.parts.headers, name);
        let (origin, method) = (header(ORIGIN)?, &head.parts.method);
        let requested = header(ACCESS_CONTROL_REQUEST_METHOD).filter(|_| method == Method::OPTIONS);
        let headers =
            header(ACCESS_CONTROL_REQUEST_HEADERS).filter(|_| requested.is_some()).unwrap_or_default();
        let headers = headers.split(',').map(|name| name.trim().to_owned());
        Some(Self {
            origin,
            is_preflight: requested.is_some(),
            method: requested.unwrap_or_else(|| method.to_string()),
            headers: headers.filter(|name| !name.is_empty()).collect(),
            bucket: head.bucket.clone(),
            key: key_of(head),
        })
    }

    /// The response to a preflight.
    pub(super) async fn serve_preflight(&self, gateway: &Gateway<Host>) -> Response<Body> {
        let mut response = Response::new(Body::empty());
        if !self.allow(gateway, response.headers_mut()).await {
            *response.status_mut() = StatusCode::FORBIDDEN;
            let text = "no CORS rule of the bucket allows this origin, method and set of headers\n";
            *response.body_mut() = Body::from(text.to_owned());
        }
        response
    }

    /// Adds the headers that let the page read the response, if a rule allows that.
    pub(super) async fn allow(&self, gateway: &Gateway<Host>, headers: &mut HeaderMap) -> bool {
        let varies = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
        headers.insert(VARY, HeaderValue::from_static(varies));
        let rules = gateway.cors_rules(self.key.as_deref(), &self.bucket, self.is_preflight).await;
        let requested: Vec<&str> = self.headers.iter().map(String::as_str).collect();
        let requested = CorsRequest { origin: &self.origin, method: &self.method, headers: &requested };
        let Some(rule) = allowing(&rules, requested) else { return false };
        for (name, value) in cors_headers(rule, self) {
            headers.insert(name, text::header_value(&value));
        }
        true
    }
}

fn cors_headers(rule: &CorsRule, page: &CrossOrigin) -> Vec<(HeaderName, String)> {
    let is_for_all = rule.origins.iter().any(|origin| origin == "*");
    let origin = if is_for_all { "*" } else { &page.origin };
    let mut cors_headers = vec![(ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned())];
    if !is_for_all {
        cors_headers.push((ACCESS_CONTROL_ALLOW_CREDENTIALS, "true".to_owned()));
    }
    if !rule.exposed.is_empty() {
        cors_headers.push((ACCESS_CONTROL_EXPOSE_HEADERS, rule.exposed.join(", ")));
    }
    cors_headers.push((ACCESS_CONTROL_ALLOW_METHODS, rule.methods.join(", ")));
    if page.is_preflight {
        if !page.headers.is_empty() {
            cors_headers.push((ACCESS_CONTROL_ALLOW_HEADERS, page.headers.join(", ")));
        }
        cors_headers.extend(rule.max_age_s.map(|seconds| (ACCESS_CONTROL_MAX_AGE, seconds.to_string())));
    }
    cors_headers
}
