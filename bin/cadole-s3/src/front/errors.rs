//! Answers with errors.

use std::error::Error;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use s3::{Code, Refusal};
use s3s::Body;
use s3s::service::S3Service;
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;
use tracing::error;

use crate::{text, xml};

/// The answer to a request that was refused, by the gateway or by `s3s`.
pub(super) struct Rejection(pub(super) Box<Response<Body>>);

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        let Refusal { code, message, headers } = refusal;
        if code == Code::InternalError {
            error!(
                message,
                "a request failed, and asking again may not help: see whether the cluster is well"
            );
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() =
            StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        for (name, value) in headers {
            response.headers_mut().insert(name, text::header_value(&value));
        }
        if code != Code::NotModified {
            let document = xml::write(|xml| {
                xml.element("Error", |xml| {
                    xml.content("Code", code.name())?;
                    // Clients could not parse a message with control characters.
                    xml.content("Message", &message.replace(char::is_control, "?"))
                })
            });
            *response.body_mut() = Body::from(document.unwrap_or_default());
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        }
        Self(Box::new(response))
    }
}

/// Sends a request through `s3s`. Only a successful answer is `Ok`.
pub(super) async fn through(
    service: &S3Service,
    request: http::Request<Body>,
) -> Result<Response<Body>, Rejection> {
    // `s3s` fails when its own error message would repeat a control character of the request.
    let unwritable =
        |_| Refusal::new(Code::InvalidArgument, "a header or parameter of the request has a wrong value");
    let mut response = Box::pin(service.call(request)).await.map_err(unwritable)?;
    match response.extensions_mut().remove::<Refusal>() {
        Some(refusal) => Err(refusal.into()),
        None if response.status().is_success() => Ok(response),
        None => Err(Rejection(Box::new(response))),
    }
}

/// Names the request in its error, because many clients show nothing else.
pub(super) fn add_request_id(response: &mut Response<Body>, id: &str) {
    let body = response.body().bytes().unwrap_or_default();
    if let Some(start) = body.strip_suffix(b"</Error>") {
        *response.body_mut() =
            Body::from([start, format!("<RequestId>{id}</RequestId></Error>").as_bytes()].concat());
        response.headers_mut().remove(CONTENT_LENGTH);
    }
}

/// The refusal for a body that could not be read to its end.
pub(crate) fn of_body(error: &(dyn Error + 'static)) -> Refusal {
    let causes = || std::iter::successors(Some(error), |error| (*error).source());
    if let Some(refusal) = causes().find_map(|cause| cause.downcast_ref::<Refusal>()) {
        return refusal.clone();
    }
    let chunked = error.downcast_ref::<AwsChunkedStreamError>().map(AwsChunkedStreamError::to_s3_error_code);
    let code = chunked
        .or_else(|| error.downcast_ref::<UploadStreamError>().map(UploadStreamError::to_s3_error_code));
    let (code, text) = match code.as_ref().map(s3s::S3ErrorCode::as_str) {
        Some("BadDigest") => (Code::BadDigest, "the bytes do not match the SHA-256 that was signed"),
        Some("SignatureDoesNotMatch") => {
            (Code::SignatureDoesNotMatch, "a chunk of the body has a wrong signature")
        }
        Some("EntityTooLarge") => {
            (Code::EntityTooLarge, "a signed chunk of the body is too large: send smaller ones")
        }
        _ => (Code::IncompleteBody, "the body has not arrived as it was announced: send the request again"),
    };
    Refusal::new(code, text)
}
