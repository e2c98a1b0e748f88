//! The failures of an import, by the way in which it goes on.

use client::{GetError, PutError};
use proto::ErrorCode;
use proto::text::with_causes;

/// The result of a step of an import.
pub type Result<T> = std::result::Result<T, Error>;

/// The failure of a step. Any of these ends the import if it concerns no single key, such as the failure of a listing.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The source does not answer, or fails. The step is repeated.
    #[error("{0}")]
    SourceDown(String),
    /// This cluster does not answer. The step is repeated.
    #[error("{0}")]
    ClusterDown(String),
    /// The key has changed on either side since it was listed. The next pass sees its new state.
    #[error("it has changed since it was listed")]
    Changed,
    /// The version can never be read, so the later versions of its key do not wait for it.
    #[error("it is not copied, since it is encrypted with a client's key (SSE-C): its owner has to copy it")]
    CustomerKey,
    /// The key is reported, and the other keys go on.
    #[error("{0}")]
    Key(String),
    /// The source refuses all requests, or the bucket is not fit for the import. The import ends.
    #[error("{0}")]
    Refused(String),
    /// The import ends with this error of the cluster. The error is also the source, so that callers find its code.
    #[error("{0}")]
    Cluster(#[source] vault::Error),
}

impl Error {
    /// A problem of one key.
    pub fn key(reason: impl ToString) -> Self {
        Self::Key(reason.to_string())
    }

    /// A new version is refused as locked only if the whole tenant is frozen.
    pub(crate) fn of_write(error: vault::Error) -> Self {
        if error.code() == Some(ErrorCode::Locked) { Self::Cluster(error) } else { error.into() }
    }

    /// The failure of a call that is not repeated.
    pub(crate) fn fatal(error: client::Error) -> Self {
        Self::Cluster(vault::Error::Local(error))
    }

    pub(crate) fn is_fatal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Cluster(_))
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
            _ => Self::Cluster(error),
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
