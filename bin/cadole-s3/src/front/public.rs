//! Requests of anonymous readers: the calls that they may make, index and error documents, and the sandbox for pages.

use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Method, Response, StatusCode};
use os::http::Exchange;
use proto::wire::Website;
use s3::get::GetRequest;
use s3::public::{PublicBucket, unsigned};
use s3::{Code, Error};
use s3s::Body;

use super::dispatch::dispatch;
use super::errors::ErrorResponse;
use super::head::Head;
use super::routes::Route;
use super::{Record, Service};
use crate::api::Call;
use crate::text;

/// In path style, all buckets share one origin. A page in this sandbox has an origin of its own, without cookies or storage.
const SANDBOX: &str = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-popups-to-escape-sandbox allow-scripts";
/// The headers that select a part or a state of the requested object. They do not apply to the error document.
const CONDITIONS: [&str; 6] =
    ["if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since", "range"];

type Served = Result<Response<Body>, ErrorResponse>;

impl Service {
    pub(super) async fn serve_public(
        &self,
        mut head: Head,
        route: &Route,
        exchange: &Exchange,
        record: &Record,
    ) -> Served {
        if !route.may_be_public() || head.parameter("versionId").is_some() {
            return Err(unsigned().into());
        }
        let caller = self.gateway.anonymous_caller(&head.bucket).await?;
        let public = caller.public.clone().ok_or_else(unsigned)?;
        if head.query.iter().any(|(name, _)| Route::overrides_header(name)) {
            let text = "the response-* parameters require a signed request";
            return Err(Error::new(Code::InvalidRequest, text).into());
        }
        record.note_reader(&caller);
        head.bucket.clone_from(&public.settings.name);
        let needs_sandbox = !head.is_virtual_host && !public.settings.is_open_at_gateway;
        let call = self.admit(caller, &head, exchange, record).await?;
        let is_page = route.reads_object() || route.is_bare(&head);
        let served =
            match public.settings.website.as_ref().filter(|_| is_page && public.settings.allows_public) {
                Some(website) => self.serve_page(website, head, call).await,
                None if route.describes_bucket() && !has_policy(&public) => Err(unsigned().into()),
                None => dispatch(&self.api, route, head, call, Body::empty()).await,
            };
        let mut response = served.unwrap_or_else(|failed| *failed.0);
        if needs_sandbox {
            confine(&mut response);
        }
        Ok(response)
    }

    async fn serve_page(&self, website: &Website, mut head: Head, call: Call) -> Served {
        let is_folder = head.parts.uri.path().ends_with('/');
        if !is_folder && head.key.is_empty() {
            return Ok(to_folder(&head));
        }
        if is_folder {
            head.key += &website.index;
        }
        let route = Route::of(&head)?;
        let failed = match dispatch(&self.api, route, head.clone(), call.clone(), Body::empty()).await {
            Err(failed) if failed.is(Code::NoSuchKey) || failed.is(Code::AccessDenied) => failed,
            served => return served,
        };
        if !is_folder
            && let Ok(index) = GetRequest::new(&format!("{}/{}", head.key, website.index), None)
            && call.context.describe(&head.bucket, &index).await.is_ok()
        {
            return Ok(to_folder(&head));
        }
        if website.error.is_empty() || head.parts.method == Method::HEAD {
            return Err(failed);
        }
        let mut call = call;
        CONDITIONS.into_iter().for_each(|name| drop(call.headers.remove(name)));
        let head = Head { key: website.error.clone(), query: Vec::new(), ..head };
        let Ok(mut page) = dispatch(&self.api, route, head, call, Body::empty()).await else {
            return Err(failed);
        };
        *page.status_mut() = failed.0.status();
        Ok(page)
    }
}

fn has_policy(public: &PublicBucket) -> bool {
    let is_restricted = public.settings.public_access.is_some_and(|block| block.is_restricted);
    public.settings.allows_public && public.settings.policy.is_some() && !is_restricted
}

/// Relative links in an index document need the slash. The address is relative, too, so no path can lead to another host.
fn to_folder(head: &Head) -> Response<Body> {
    let name = head.parts.uri.path().rsplit('/').next().unwrap_or_default();
    let name = name.replace('\\', "%5C");
    let query = head.parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::FOUND;
    response.headers_mut().insert(LOCATION, text::header_value(&format!("./{name}/{query}")));
    response
}

/// Browsers show no PDF in a sandbox, and a PDF has no access to its origin. A 304 would change the headers of a cached PDF.
fn confine(response: &mut Response<Body>) {
    let is_pdf = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/pdf");
    if is_pdf {
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    } else if response.status() != StatusCode::NOT_MODIFIED {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(SANDBOX));
    }
}
