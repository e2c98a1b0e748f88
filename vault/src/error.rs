//! The failures of a copy, by the side on which they happen.

use client::{GetError, PutError};
use proto::text::{quoted, with_causes};
use proto::{ErrorCode, InvalidInput, Remedy, wire};

/// The reason for which a copy, a check or a restore has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The metadata service of the other site refuses, or does not answer.
    #[error("the other site cannot be read")]
    Remote(#[source] client::Error),
    /// The metadata service of this site refuses, or does not answer.
    #[error(transparent)]
    Local(client::Error),
    /// The version was purged after it was listed.
    #[error("the version no longer exists")]
    Gone,
    /// The bytes of one version do not arrive, or are wrong.
    #[error("{0}")]
    Unreadable(String),
    /// The storage nodes of this site do not take the bytes.
    #[error("the bytes cannot be stored")]
    Write(#[source] Box<PutError>),
    /// The other site is not fit to be copied, or its answers make no sense.
    #[error(transparent)]
    Invalid(#[from] InvalidInput),
}

impl Error {
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        InvalidInput::new(text.into()).into()
    }

    /// The code with which a cluster has refused.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Remote(error) | Self::Local(error) => error.code(),
            Self::Write(error) => error.code(),
            Self::Gone | Self::Unreadable(_) | Self::Invalid(_) => None,
        }
    }

    /// Whether the same work may succeed later without an operator.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Remote(error) | Self::Local(error) => {
                matches!(error, client::Error::Unavailable(_))
                    || matches!(error.code(), Some(ErrorCode::StaleEpoch | ErrorCode::CommandExpired))
            }
            Self::Write(error) => {
                matches!(error.remedy(), Remedy::Retry | Remedy::FindLeader) || error.code().is_none()
            }
            Self::Gone | Self::Unreadable(_) | Self::Invalid(_) => false,
        }
    }

    /// Adds the name of the version to a failure of its bytes.
    pub(crate) fn of(self, object: &wire::Object) -> Self {
        let Self::Unreadable(reason) = self else { return self };
        Self::Unreadable(format!(
            "version {:016x} of {} is unreadable: {reason}",
            object.version,
            quoted(&object.key)
        ))
    }
}

impl From<GetError> for Error {
    fn from(error: GetError) -> Self {
        match error {
            GetError::NoSuchObject(_) | GetError::Changed { .. } => Self::Gone,
            GetError::Service(error) => Self::Remote(error),
            error => Self::Unreadable(with_causes(&error)),
        }
    }
}
