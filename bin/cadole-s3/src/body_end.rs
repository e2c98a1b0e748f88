//! The end of a request's body: its trailers, or an error.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use s3::{Code, Error};
use s3s::TrailingHeaders;
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;

use crate::text;

/// The headers that follow a body. They are known once the body has ended.
#[derive(Clone)]
pub(crate) enum Trailers {
    OfLibrary(TrailingHeaders),
    Decoded(Arc<OnceLock<BTreeMap<String, String>>>),
}

impl Trailers {
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        match self {
            Self::OfLibrary(trailers) => trailers.read(|headers| text::header(headers, name))?,
            Self::Decoded(trailers) => trailers.get()?.get(name).cloned(),
        }
    }
}

pub(crate) fn wrong_sha256() -> Error {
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
