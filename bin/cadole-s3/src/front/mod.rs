//! The path of a request through the gateway.
//!
//! 1. [`head`] and [`routes`] find the call, and decide on each parameter.
//! 2. [`signature`] or [`form`] authenticates the sender. Until then, the [`body`] is not read, except for the fields of a form.
//! 3. The request is admitted if its tenant is within its share, and waits for its turn under the rate. Anonymous readers go
//!    through [`public`].
//! 4. [`mod@dispatch`] checks a document, and hands the request to [`api`].
//! 5. The response gets the request's id and its [`cors`] headers, and is counted. The request is logged with its [`Record`].

mod body;
mod chunks;
mod cors;
mod dispatch;
mod errors;
mod form;
mod head;
mod policy;
mod public;
mod routes;
mod shortcut;
mod signature;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use daemon::proxies::Proxies;
use env::rpc::Local;
use env::{Clock, Env, Rng};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, ETAG, EXPECT, LAST_MODIFIED, VARY,
};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body as _, Incoming};
use os::Host;
use os::http::Exchange;
use proto::public::SEPARATOR;
use s3::public::PublicName;
use s3::{Caller, Code, Error, Gateway, RequestContext};
use s3s::Body;
use s3s::service::S3Service;

use crate::api::{self, Call};
use crate::config::Config;
use crate::record::Record;
use crate::text;
use body::RequestBody;
use cors::CrossOrigin;
use dispatch::dispatch;
use errors::ErrorResponse;
use form::Form;
use head::Head;
use routes::Route;
use signature::{Verified, Verifier};

/// Answers whether this gateway can serve. No bucket can have this name.
const HEALTH: &str = "/-/health";
/// The methods that the metrics name. A client can invent others.
const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS"];

/// The HTTP service. Clones are the same service.
#[derive(Clone)]
pub(crate) struct Front(Arc<Service>);

struct Service {
    gateway: Gateway<Host>,
    verifier: Verifier,
    api: S3Service,
    local: Local,
    domain: Option<String>,
    proxies: Proxies,
    is_https: bool,
    day_ms: u64,
}

impl Front {
    pub(crate) fn new(gateway: Gateway<Host>, config: &Config, local: Local) -> Self {
        Self(Arc::new(Service {
            verifier: Verifier::new(gateway.clone(), config.signature_v2),
            gateway,
            api: api::service(),
            local,
            domain: config.domain.clone(),
            proxies: Proxies { networks: config.trusted_proxies.clone(), header: config.proxy_header },
            is_https: config.https.is_some(),
            day_ms: config.day_ms,
        }))
    }
}

impl hyper::service::Service<Request<Incoming>> for Front {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let service = self.0.clone();
        async move {
            let is_head = request.method() == Method::HEAD;
            let is_health = request.uri().path() == HEALTH && (is_head || request.method() == Method::GET);
            let response = if is_health { service.health().await } else { service.serve(request).await };
            Ok(if is_head { response.map(|_| Body::empty()) } else { response })
        }
        .boxed()
    }
}

impl Service {
    async fn health(&self) -> Response<Body> {
        let (status, text) = match self.gateway.check_health().await {
            Ok(()) => (StatusCode::OK, "ok".to_owned()),
            Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason),
        };
        let mut response = Response::new(Body::from(format!("{text}\n")));
        *response.status_mut() = status;
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    /// Answers a request, and logs and counts it. If the future is dropped, the request is logged all the same.
    async fn serve(&self, request: Request<Incoming>) -> Response<Body> {
        let (began, id) = (Instant::now(), format!("{:016X}", self.gateway.env().rng().guessable_u64()));
        let (mut parts, incoming) = request.into_parts();
        let record = Record::begin(&id, &parts, &head::host_of(&parts), &self.proxies);
        let _line = record.log_on_drop();
        let kind = METHODS.into_iter().find(|known| *known == parts.method).unwrap_or("other");
        let expects_continue = parts.version == Version::HTTP_11 && parts.headers.contains_key(EXPECT);
        let is_empty = incoming.is_end_stream();
        let decoded_bytes =
            text::header(&parts.headers, "x-amz-decoded-content-length").and_then(|text| text.parse().ok());
        let body = RequestBody::new(incoming, self.gateway.clone(), decoded_bytes);
        let mut response = match parts.extensions.remove::<Exchange>() {
            Some(exchange) => {
                let response = self.respond(parts, Body::http_body(body.clone()), &exchange, &record).await;
                body.discard(exchange);
                response
            }
            None => *ErrorResponse::from(Error::new(Code::InternalError, "the request has no connection")).0,
        };
        let (status, took) = (response.status(), began.elapsed());
        let failure = (status.as_u16() >= 400).then(|| status.canonical_reason().unwrap_or("other"));
        self.local.requests().record(kind, took, failure);
        record.note_response(&response);
        if failure.is_some() {
            errors::add_request_id(&mut response, &id);
        }
        response.headers_mut().insert("x-amz-request-id", text::header_value(&id));
        // Such a request may get its response without "100 Continue" before it. Then botocore misreads the next response on the same
        // connection, and waits for its end for a minute.
        if expects_continue && (is_empty || !status.is_success()) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// The response to a request, with its CORS headers.
    async fn respond(
        &self,
        parts: Parts,
        body: Body,
        exchange: &Exchange,
        record: &Record,
    ) -> Response<Body> {
        let head = match Head::parse(parts, self.domain.as_deref()) {
            Ok(head) => head,
            Err(error) => return *ErrorResponse::from(error).0,
        };
        record.note_claim(signature::key_of(&head).as_deref(), Some(&head.key));
        record.note_target(&head.bucket, head.parameter("versionId"));
        let (mut page, is_get) = (CrossOrigin::of(&head), head.parts.method == Method::GET);
        let result = match (&mut page, form::boundary_of(&head)) {
            (Some(page), _) if page.is_preflight => {
                record.note_operation("Preflight");
                return page.serve_preflight(&self.gateway).await;
            }
            (page, Some(boundary)) => {
                Box::pin(self.serve_form(head, &boundary, body, exchange, record, page)).await
            }
            (_, None) => Box::pin(self.serve_call(head, body, exchange, record)).await,
        };
        let mut response = result.unwrap_or_else(|failed| *failed.0);
        if let Some(page) = page {
            Box::pin(page.allow(&self.gateway, response.headers_mut())).await;
        } else if is_get {
            // Otherwise a browser would use this response from its cache for a page, which cannot read it without CORS headers.
            response.headers_mut().insert(VARY, HeaderValue::from_static("Origin"));
        }
        response
    }

    async fn serve_call(
        &self,
        mut head: Head,
        mut body: Body,
        exchange: &Exchange,
        record: &Record,
    ) -> Result<Response<Body>, ErrorResponse> {
        if head.parts.method == Method::OPTIONS {
            let text =
                "a CORS preflight request must have the headers Origin and Access-Control-Request-Method";
            return Err(Error::new(Code::InvalidRequest, text).into());
        }
        if body.size_hint().exact().is_none() && ![Method::PUT, Method::POST].contains(&head.parts.method) {
            // The call has no body, but HTTP/2 may not have said so yet.
            body = Body::empty();
        }
        let route = Route::of(&head)?;
        note_route(record, route, &head);
        let Verified { caller, body, trailers } = self.verifier.verify(&mut head, route, body).await?;
        let caller = caller.map(|caller| self.accept(caller, record)).transpose()?;
        // The query may have added headers.
        note_route(record, route, &head);
        route.check_headers(&head)?;
        if route.creates_bucket() {
            // A name with a tenant only refers to a bucket that exists.
            s3::access::bucket_name(&head.bucket)?;
        }
        let name = PublicName::parse(&head.bucket).ok();
        let Some(caller) = caller.filter(|caller| name.iter().all(|name| name.is_of(caller))) else {
            return Box::pin(self.serve_public(head, route, exchange, record)).await;
        };
        if let Some(PublicName { tenant: Some(_), bucket }) = name {
            head.bucket = bucket.to_string();
        }
        let length = body.size_hint().exact();
        let call = Call { trailers, length, ..self.admit(caller, &head, exchange, record).await? };
        let read =
            route.reads_object().then(|| (call.context.clone(), head.bucket.clone(), head.key.clone()));
        match (dispatch(&self.api, route, head, call, body).await, read) {
            (Err(failed), Some((context, bucket, key))) => {
                Box::pin(after_failed_read(&context, &bucket, &key, failed)).await
            }
            (response, _) => response,
        }
    }

    async fn serve_form(
        &self,
        mut head: Head,
        boundary: &str,
        body: Body,
        exchange: &Exchange,
        record: &Record,
        page: &mut Option<CrossOrigin>,
    ) -> Result<Response<Body>, ErrorResponse> {
        record.note_operation("PostObject");
        if head.bucket.is_empty() || !head.key.is_empty() {
            return Err(Error::new(
                Code::MethodNotAllowed,
                "a form must be posted to the URL of the bucket, with the object key in the field named key",
            )
            .into());
        }
        let length_max = body.size_hint().exact().unwrap_or(u64::MAX);
        let (form, file) = Form::read(&self.gateway, boundary, body).await?;
        record.note_claim(form.access_key(), form.field("key"));
        if let Some(page) = page {
            page.key = form.access_key().map(ToOwned::to_owned);
        }
        let caller = self.accept(form.verify(&self.gateway, &self.verifier).await?, record)?;
        let (bucket, location) = (head.bucket.clone(), form.location(&head, self.is_https));
        let body = form.to_put(&self.gateway, &mut head, file)?;
        let call =
            Call { length_max: Some(length_max), ..self.admit(caller, &head, exchange, record).await? };
        let response = dispatch(&self.api, Route::of(&head)?, head, call, body).await?;
        Ok(form.finish_response(&bucket, location, response)?)
    }

    /// Notes a verified signature for the log, and checks the client's address against the networks of its access key.
    fn accept(&self, caller: Caller, record: &Record) -> Result<Caller, Error> {
        record.note_caller(&caller);
        self.gateway.accept(caller, record.client())
    }

    async fn admit(
        &self,
        caller: Caller,
        head: &Head,
        exchange: &Exchange,
        record: &Record,
    ) -> Result<Call, Error> {
        let context = self.gateway.context(caller);
        let (permit, wait) = context.admit()?;
        exchange.admit(permit);
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let overrides = head.query.iter().filter(|(name, _)| Route::overrides_header(name));
        Ok(Call {
            context,
            exchange: exchange.clone(),
            record: record.clone(),
            headers: head.parts.headers.clone(),
            overrides: overrides.cloned().collect(),
            trailers: None,
            length: None,
            length_max: None,
            day_ms: self.day_ms,
        })
    }
}

/// A signed read that finds no object may ask for one of Veeam's documents, or mean the public bucket of another tenant.
async fn after_failed_read(
    context: &RequestContext<Host>,
    bucket: &str,
    key: &str,
    failed: ErrorResponse,
) -> Result<Response<Body>, ErrorResponse> {
    if failed.is(Code::NoSuchBucket)
        && let Ok(Caller { tenant, .. }) = context.gateway().anonymous_caller(bucket).await
        && tenant != context.caller.tenant
    {
        let text = format!(
            "your tenant has no bucket {bucket}: to read the public bucket of that name, send no signature, or call it {tenant}{SEPARATOR}{bucket}"
        );
        return Err(Error::new(Code::NoSuchBucket, text).into());
    }
    if !failed.is(Code::NoSuchKey) && !failed.is(Code::AccessDenied) {
        return Err(failed);
    }
    let Some(document) = context.veeam_document(bucket, key).await? else { return Err(failed) };
    let headers = [
        (CONTENT_TYPE, "application/xml".to_owned()),
        (CONTENT_LENGTH, document.len().to_string()),
        (ETAG, format!("\"{}\"", proto::text::hex(&s3::digest::md5(document.as_bytes())))),
        (
            LAST_MODIFIED,
            httpdate::fmt_http_date(
                UNIX_EPOCH + Duration::from_millis(context.env().clock().wall().as_millis()),
            ),
        ),
    ];
    let mut response = Response::new(Body::from(document));
    response.headers_mut().extend(headers.map(|(name, value)| (name, text::header_value(&value))));
    Ok(response)
}

fn note_route(record: &Record, route: &Route, head: &Head) {
    let operation = route.operation(head);
    record.note_operation(operation);
    if operation.contains("Copy")
        && let Some(source) = head.header("x-amz-copy-source")
        && let Some((bucket, key, version)) = api::split_source(&source)
    {
        record.note_source(&bucket, &key, version);
    }
}
