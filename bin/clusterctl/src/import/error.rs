//! The failures of an import, by the way in which it goes on.

use client::{GetError, PutError};
use proto::ErrorCode;
use proto::text::with_causes;

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub(super) enum Error {
    /// The source does not answer, or fails. The step is repeated.
    SourceDown(String),
    /// This cluster does not answer. The step is repeated.
    ClusterDown(String),
    /// The key has changed on either side since it was listed. The next pass sees its new state.
    Changed,
    /// The version can never be read, so the later versions of its key do not wait for it.
    CustomerKey,
    /// The key is reported, and the other keys go on.
    Key(String),
    /// The import ends.
    Fatal(anyhow::Error),
}

impl Error {
    /// A new version is refused as locked only if the whole tenant is frozen.
    pub(super) fn of_write(error: vault::Error) -> Self {
        if error.code() == Some(ErrorCode::Locked) { Self::Fatal(error.into()) } else { error.into() }
    }

    pub(super) fn key(reason: impl ToString) -> Self {
        Self::Key(reason.to_string())
    }
}

impl From<Error> for anyhow::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::SourceDown(text) | Error::ClusterDown(text) | Error::Key(text) => Self::msg(text),
            Error::Changed => Self::msg("it has changed since it was listed"),
            Error::CustomerKey => Self::msg(
                "it is not copied, since it is encrypted with a client's key (SSE-C): its owner has to copy it",
            ),
            Error::Fatal(error) => error,
        }
    }
}

impl From<vault::Error> for Error {
    fn from(error: vault::Error) -> Self {
        use ErrorCode::{
            ApprovalNeeded, CommandExpired, InvalidRequest, Locked, NoSuchObject, PreconditionFailed,
            StaleEpoch, WrongBucketState,
        };
        match error.code() {
            Some(PreconditionFailed | NoSuchObject | CommandExpired | StaleEpoch) => Self::Changed,
            Some(InvalidRequest | Locked | WrongBucketState | ApprovalNeeded) => {
                Self::Key(with_causes(&error))
            }
            _ if error.is_transient() => Self::ClusterDown(with_causes(&error)),
            _ => Self::Fatal(error.into()),
        }
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        vault::Error::Local(error).into()
    }
}

impl From<PutError> for Error {
    fn from(error: PutError) -> Self {
        Self::of_write(vault::Error::Write(error.into()))
    }
}

impl From<GetError> for Error {
    fn from(error: GetError) -> Self {
        match error {
            GetError::NoSuchObject(_) | GetError::Changed { .. } => Self::Changed,
            GetError::Service(error) => error.into(),
            error => Self::Key(format!("its copy is unreadable: {}", with_causes(&error))),
        }
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        let text = with_causes(&error.without_url());
        let hint = if text.contains("certificate") { "; check endpoint and ca" } else { "" };
        Self::SourceDown(format!("the connection to the source has failed: {text}{hint}"))
    }
}
