//! The conversion of errors to those that the users of `object_store` distinguish.

use std::error::Error as StdError;

use object_store::Error;
use object_store::path::Path;
use proto::ErrorCode;

/// Converts an error that names no object.
pub(super) fn elsewhere(error: impl StdError + Send + Sync + 'static) -> Error {
    Error::Generic { store: "Cadole", source: Box::new(error) }
}

/// Converts an error of the object at `location`.
pub(super) fn at(location: &Path, error: impl Into<crate::Error>) -> Error {
    let error = error.into();
    let path = location.to_string();
    match error.code() {
        _ if matches!(error, crate::Error::Encrypted { .. }) => {
            Error::NotSupported { source: Box::new(error) }
        }
        _ if error.is_not_found() => Error::NotFound { path, source: Box::new(error) },
        Some(ErrorCode::Forbidden) => Error::PermissionDenied { path, source: Box::new(error) },
        Some(ErrorCode::PreconditionFailed) => Error::Precondition { path, source: Box::new(error) },
        _ => elsewhere(error),
    }
}

/// Converts the error of a conditional write. If the write was to create the object, a failed condition means
/// that the object exists already.
pub(super) fn refused(location: &Path, is_create: bool, error: impl Into<crate::Error>) -> Error {
    match at(location, error) {
        Error::Precondition { path, source } if is_create => Error::AlreadyExists { path, source },
        error => error,
    }
}

pub(super) fn keeps_changing(location: &Path) -> Error {
    let text = format!("other programs keep replacing the object at {location}: try again");
    Error::Generic { store: "Cadole", source: text.into() }
}
