//! Errors of commands and queries.

use std::panic::{AssertUnwindSafe, catch_unwind};

use env::{StorageError, StorageErrorKind};
use proto::{ErrorCode, Failure, InvalidInput};

/// Why a command or a query has no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A refusal, which is an answer for the caller.
    #[error(transparent)]
    Refused(Failure),
    /// The store cannot be read, or its content is damaged. The process cannot go on.
    #[error(transparent)]
    Storage(StorageError),
}

/// The result of a command or a query.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Refused(failure)
    }
}

impl From<InvalidInput> for Error {
    fn from(error: InvalidInput) -> Self {
        Self::Refused(error.into())
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// A refusal with a sentence.
pub(crate) fn refuse(code: ErrorCode, sentence: impl Into<String>) -> Error {
    Error::Refused(Failure::new(code, sentence))
}

/// A request that breaks a rule.
pub(crate) fn invalid(sentence: impl Into<String>) -> Error {
    refuse(ErrorCode::InvalidRequest, sentence)
}

/// Rows that contradict each other, or do not parse.
pub(crate) fn corrupt(what: impl Into<String>) -> StorageError {
    StorageError::new(StorageErrorKind::Corrupt, what)
}

/// The error for a change that was checked and is refused all the same. Memory may be changed only in part, so the caller
/// must drop its copy of the state.
pub(crate) fn broken(error: InvalidInput) -> Error {
    Error::Storage(
        StorageError::new(StorageErrorKind::Invalid, "a checked change was refused").because(error),
    )
}

/// Turns a panic into an error. `work` may change only a copy of the state, which the caller drops after an error.
///
/// # Errors
///
/// Those of `work`, and `Corrupt` for a panic.
pub fn catch_panic<T, E: From<StorageError>>(work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Err(corrupt(format!("panic: {}", text.unwrap_or("no message"))).into())
    })
}
