//! One error for all operations.

use client::{DeleteError, GetError, PutError};
use os::{CredentialsError, StartError};
use proto::{ErrorCode, InvalidInput, ObjectKey, Remedy};

use crate::config::ConfigError;

/// An operation failed. The text says what failed and what to do. Programs get the advice from
/// [`remedy`](Self::remedy).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The operating system of this machine provides no socket.
    #[error(transparent)]
    Network(#[from] StartError),
    /// A put failed. Unless the error is [`PutError::Unknown`], the key is unchanged.
    #[error(transparent)]
    Put(#[from] PutError),
    /// A get failed. All bytes that arrived before the error are correct.
    #[error(transparent)]
    Get(#[from] GetError),
    /// A delete failed.
    #[error(transparent)]
    Delete(#[from] DeleteError),
    /// An S3 gateway has encrypted the object. Only gateways have the key, since it opens the objects of all tenants.
    #[error(
        "object {key:?} was encrypted by an S3 gateway: read it through one, with an S3 client and an access key of its tenant"
    )]
    Encrypted {
        /// The key of the object.
        key: ObjectKey,
    },
    /// Another call failed.
    #[error(transparent)]
    Service(#[from] client::Error),
}

impl Error {
    /// Returns what the caller may do: [`Remedy::Retry`], [`Remedy::FixRequest`] or [`Remedy::AskOperator`].
    /// `Retry` is always safe to follow, also after a put whose outcome is unknown.
    pub fn remedy(&self) -> Remedy {
        let remedy = match self {
            Self::Config(_) | Self::Credentials(_) | Self::Encrypted { .. } => Remedy::FixRequest,
            Self::Network(_) => Remedy::AskOperator,
            Self::Put(error) => error.remedy(),
            Self::Get(error) => error.remedy(),
            Self::Delete(error) => error.remedy(),
            Self::Service(error) => error.remedy(),
        };
        match remedy {
            // The client has already tried other servers. A repeated call begins with what it learned from them.
            Remedy::FindLeader | Remedy::RefreshMap | Remedy::GoElsewhere => Remedy::Retry,
            remedy => remedy,
        }
    }

    /// The error code of the cluster, if the cluster gave one. Each code has a line in `docs/errors.md`.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Config(_) | Self::Credentials(_) | Self::Network(_) => None,
            Self::Encrypted { .. } => Some(ErrorCode::InvalidRequest),
            Self::Put(error) => error.code(),
            Self::Get(error) => error.code(),
            Self::Delete(error) => error.code(),
            Self::Service(error) => error.code(),
        }
    }

    /// Returns true if the object, the version, the upload, the bucket or the tenant does not exist.
    pub fn is_not_found(&self) -> bool {
        let missing = [
            ErrorCode::NoSuchObject,
            ErrorCode::NoSuchUpload,
            ErrorCode::NoSuchBucket,
            ErrorCode::NoSuchTenant,
        ];
        self.code().is_some_and(|code| missing.contains(&code))
    }

    /// Returns true if a retention or a legal hold forbids the change.
    pub fn is_locked(&self) -> bool {
        self.code() == Some(ErrorCode::Locked)
    }

    /// Returns true if a condition such as [`if_absent`](crate::Put::if_absent) did not hold.
    pub fn is_precondition_failed(&self) -> bool {
        self.code() == Some(ErrorCode::PreconditionFailed)
    }
}

impl From<InvalidInput> for Error {
    fn from(error: InvalidInput) -> Self {
        Self::Service(error.into())
    }
}
