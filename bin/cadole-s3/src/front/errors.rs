//! Error responses.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use s3::{Code, Error};
use s3s::Body;
use s3s::service::S3Service;

use crate::{text, xml};

/// The response to a request that was refused, by the gateway or by `s3s`.
pub(super) struct ErrorResponse(pub(super) Box<Response<Body>>);

impl ErrorResponse {
    pub(super) fn is(&self, code: Code) -> bool {
        xml::error_element(&self.0, "Code").is_some_and(|name| name == code.name())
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
