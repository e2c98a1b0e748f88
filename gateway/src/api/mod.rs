//! S3 over HTTP. The library `s3s` handles signatures, XML and headers; the crate `s3` carries out the requests.

mod answers;
mod buckets;
mod expiry;
mod guards;
mod listings;
mod locks;
mod objects;
mod operations;
mod requests;
mod uploads;

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use env::rpc::Local;
use env::{Env, Rng};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, HOST};
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body as _, Incoming};
use os::Host;
use proto::BucketName;
use s3::{Caller, Gateway, Refusal, Work};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::host::SingleDomain;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::validation::NameValidation;
use s3s::{Body, HttpError, S3Request, S3Result};
use tracing::info;

use crate::api::answers::refused;
use crate::config::Config;
use crate::cors::Cors;

/// A chunk with a signature of its own is held in memory until that has been checked.
const SIGNED_CHUNK_BYTES_MAX: usize = 16 << 20;
/// Lists of parts and of keys to delete are the largest requests in XML.
const XML_BYTES_MAX: usize = 8 << 20;
/// Answers whether this gateway runs: no bucket can be called so.
const HEALTH: &str = "/-/health";
/// The methods that the metrics name. A client can invent others.
const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS"];

/// All that S3 requests are answered with.
struct Api {
    gateway: Gateway<Host>,
    /// Of expiry rules.
    day_ms: u64,
}

/// Looks up the secrets of access keys for `s3s`.
struct Keys(Gateway<Host>);

#[async_trait::async_trait]
impl S3Auth for Keys {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let signer = self.0.signer(access_key).await.map_err(refused)?;
        Ok(signer.secret.clone().into())
    }
}

impl Api {
    /// Operations on behalf of the client that signed the request.
    async fn work<T>(&self, request: &S3Request<T>) -> S3Result<Work<Host>> {
        self.reader(request, "", None).await
    }

    /// The same for reading an object of a bucket, which may be allowed to everybody. Older versions never are: a page that
    /// was replaced may have been replaced for a reason, and ids of versions are easy to guess.
    async fn reader<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
        version: Option<&str>,
    ) -> S3Result<Work<Host>> {
        let caller: Result<Caller, _> = match (&request.credentials, version) {
            (Some(signed), _) => {
                self.gateway.signer(&signed.access_key).await.map(|signer| signer.caller.clone())
            }
            (None, None) => self.gateway.visitor(bucket).await,
            (None, Some(_)) => Err(Refusal::new(
                s3::Code::AccessDenied,
                "without a signature, only the current version of an object can be read: sign the request",
            )),
        };
        Ok(self.gateway.work(caller.map_err(refused)?))
    }
}

/// Lets unsigned requests through to [`Api::work`] and [`Api::reader`], which decide.
struct Access;

#[async_trait::async_trait]
impl S3Access for Access {
    async fn check(&self, _: &mut S3AccessContext<'_>) -> S3Result<()> {
        Ok(())
    }
}

/// Existing buckets may have any name that the cluster allows, shorter ones than S3's included.
struct Names;

impl NameValidation for Names {
    fn validate_bucket_name(&self, name: &str) -> bool {
        name.parse::<BucketName>().is_ok()
    }
}

/// The HTTP service.
///
/// # Errors
///
/// When the domain is none.
pub(crate) fn service(gateway: Gateway<Host>, from: &Config, local: Local) -> anyhow::Result<Front> {
    let mut config = S3Config::default();
    config.enable_sig_v2 = from.signature_v2;
    config.aws_chunked_stream_max_chunk_size = SIGNED_CHUNK_BYTES_MAX;
    config.xml_max_body_size = XML_BYTES_MAX;
    // Objects may be as large as the cluster takes them.
    config.put_object_max_size = None;
    let mut builder = S3ServiceBuilder::new(Api { gateway: gateway.clone(), day_ms: from.day_ms });
    builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    // Without this, s3s accepts unsigned requests.
    builder.set_auth(Keys(gateway.clone()));
    builder.set_validation(Names);
    if let Some(domain) = &from.domain {
        let domain = SingleDomain::new(domain).with_context(|| format!("domain {domain:?}"))?;
        builder.set_host(domain.with_cname_fallback(false));
    }
    builder.set_access(Access);
    let env = gateway.env().clone();
    let cors = Cors { gateway, domain: from.domain.clone() };
    Ok(Front { service: builder.build(), env, cors, local })
}

/// Gives each request an id, logs and counts it, and answers health checks.
#[derive(Clone)]
pub(crate) struct Front {
    service: S3Service,
    env: Host,
    cors: Cors,
    local: Local,
}

/// Says in an error which request it is about: many clients show no more than that. When a form breaks its policy, `s3s` says that the
/// policy is wrong, and S3 that access is denied.
fn correct_error(response: &mut Response<Body>, id: &str) {
    const POLICY: &str = "<Code>InvalidPolicyDocument</Code><Message>";
    let body = response.body().bytes().and_then(|body| String::from_utf8(body.to_vec()).ok());
    let Some(mut text) = body.filter(|body| body.ends_with("</Error>")) else { return };
    let said = text.split_once(POLICY).map(|(_, said)| said);
    let breaks_policy =
        |said: &str| said.starts_with("Policy condition") || said.starts_with("Bucket in form");
    if said.is_some_and(breaks_policy) {
        text = text.replacen("InvalidPolicyDocument", "AccessDenied", 1);
        *response.status_mut() = StatusCode::FORBIDDEN;
    }
    text.insert_str(text.len() - "</Error>".len(), &format!("<RequestId>{id}</RequestId>"));
    *response.body_mut() = Body::from(text);
    response.headers_mut().remove(CONTENT_LENGTH);
}

impl hyper::service::Service<Request<Incoming>> for Front {
    type Response = Response<Body>;
    type Error = HttpError;
    type Future = BoxFuture<'static, Result<Response<Body>, HttpError>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        if request.uri().path() == HEALTH && request.method() == Method::GET {
            return async { Ok(Response::new(Body::from("ok\n".to_owned()))) }.boxed();
        }
        let (front, began) = (self.clone(), Instant::now());
        let id = format!("{:016X}", self.env.rng().u64());
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        // A proxy that changes it makes every signature wrong.
        let host =
            request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default().to_owned();
        let closes = request.version() == Version::HTTP_11 && request.headers().contains_key(EXPECT);
        let is_empty = request.body().is_end_stream();
        let page = self.cors.look_at(&request);
        async move {
            let answer = match &page {
                Some(page) => front.cors.answer(page).await,
                None => None,
            };
            let answered = match answer {
                Some(answer) => Ok(answer),
                None => {
                    let mut answered = front.service.call(request.map(Body::from)).await;
                    if let (Some(page), Ok(answered)) = (&page, &mut answered) {
                        front.cors.allow(page, answered.headers_mut()).await;
                    }
                    answered
                }
            };
            let status = answered.as_ref().map_or(StatusCode::INTERNAL_SERVER_ERROR, Response::status);
            let kind = METHODS.into_iter().find(|known| *known == method).unwrap_or("other");
            let failure = (status.as_u16() >= 400).then(|| status.canonical_reason().unwrap_or("other"));
            front.local.requests().record(kind, began.elapsed(), failure);
            let ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            info!(target: "requests", id, %method, host, path, status = status.as_u16(), ms);
            let mut response = answered?;
            if !status.is_success() {
                correct_error(&mut response, &id);
            }
            if let Ok(id) = HeaderValue::from_str(&id) {
                response.headers_mut().insert("x-amz-request-id", id);
            }
            // Such a request may get its answer without "100 Continue" before it. Then botocore misreads the next answer on the
            // same connection, and waits for its end for a minute.
            if closes && (is_empty || !status.is_success()) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(response)
        }
        .boxed()
    }
}
