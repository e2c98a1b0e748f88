//! Error responses.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use s3::{Code, Error};
use s3s::Body;
use s3s::service::S3Service;
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;

use crate::{text, xml};

/// The response to a request that was refused, by the gateway or by `s3s`.
pub(super) struct ErrorResponse(pub(super) Box<Response<Body>>);

impl ErrorResponse {
    pub(super) fn is(&self, code: Code) -> bool {
        element(&self.0, "Code").is_some_and(|name| name == code.name())
    }
}

impl From<Error> for ErrorResponse {
    fn from(Error { code, message, headers }: Error) -> Self {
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

/// Sends a request through `s3s`. Only a successful response is `Ok`.
pub(super) async fn through(
    service: &S3Service,
    request: http::Request<Body>,
) -> Result<Response<Body>, ErrorResponse> {
    // `s3s` fails when its own error message would repeat a control character of the request.
    let unwritable = |_| {
        Error::new(Code::InvalidArgument, "a header or query parameter of the request has an invalid value")
    };
    let mut response = Box::pin(service.call(request)).await.map_err(unwritable)?;
    match response.extensions_mut().remove::<Error>() {
        Some(error) => Err(error.into()),
        None if response.status().is_success() => Ok(response),
        None => Err(ErrorResponse(Box::new(response))),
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

/// The text of an element in the document of an error response, for the log.
pub(super) fn element(response: &Response<Body>, name: &str) -> Option<String> {
    let body = response.body().bytes()?;
    let (_, rest) = str::from_utf8(&body).ok()?.split_once(&format!("<{name}>"))?;
    Some(quick_xml::escape::unescape(rest.split_once('<')?.0).ok()?.into_owned())
}

pub(super) fn wrong_sha256() -> Error {
    Error::new(Code::BadDigest, "the request body does not match x-amz-content-sha256")
}

/// The error for a body that could not be read to its end.
pub(crate) fn of_body(error: &(dyn std::error::Error + 'static)) -> Error {
    let causes = || std::iter::successors(Some(error), |error| (*error).source());
    if let Some(error) = causes().find_map(|cause| cause.downcast_ref::<Error>()) {
        return error.clone();
    }
    let chunked = error.downcast_ref::<AwsChunkedStreamError>().map(AwsChunkedStreamError::to_s3_error_code);
    let code = chunked
        .or_else(|| error.downcast_ref::<UploadStreamError>().map(UploadStreamError::to_s3_error_code));
    let (code, text) = match code.as_ref().map(s3s::S3ErrorCode::as_str) {
        Some("BadDigest") => return wrong_sha256(),
        Some("SignatureDoesNotMatch") => {
            (Code::SignatureDoesNotMatch, "the signature of a chunk does not match the request body")
        }
        Some("EntityTooLarge") => {
            (Code::EntityTooLarge, "a signed chunk of the request body is too large: send smaller chunks")
        }
        _ => (
            Code::IncompleteBody,
            "the request body is incomplete or differs from its declared length: try again",
        ),
    };
    Error::new(code, text)
}
