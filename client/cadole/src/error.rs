//! One error for all operations.

use std::io;

use client::{DeleteError, GetError, PutError};
use objects::Advice;
use os::{CredentialsError, StartError};
use proto::{ErrorCode, InvalidInput, ObjectKey, Remedy, Version};

use crate::config::ConfigError;

/// An operation failed. The text says what failed and what to do. Programs get the advice from
/// [`remedy`](Self::remedy), and the cause from [`kind`](Self::kind).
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
    /// Only an S3 gateway can decrypt the object: it has an S3 client's own key (SSE-C) or the format of 0.2, or the certificate is not
    /// that of a tenant or a writer, or the cluster is older than 0.5.0.
    #[error(
        "object {key:?} was encrypted by an S3 gateway, with a key that this program cannot get: read it through one, with an S3 client and an access key of its tenant"
    )]
    Encrypted {
        /// The key of the object.
        key: ObjectKey,
    },
    /// Another call failed.
    #[error(transparent)]
    Service(#[from] client::Error),
    /// The tenant's encryption key is not available.
    #[error("{reason}")]
    #[non_exhaustive]
    NoKey {
        /// The cause, and what to do.
        reason: String,
    },
    /// A read was repeated on a handle whose version is gone.
    #[error(
        "version {version} was replaced or deleted, so this handle can read no more: get the object again"
    )]
    #[non_exhaustive]
    Gone {
        /// The version that was read.
        version: Version,
    },
    /// The cluster was [closed](crate::Cluster::close).
    #[error("this program has closed the cluster: open it again")]
    Closed,
}

/// The cause of an [`Error`], as far as programs act differently. Later versions add kinds, so a `match` needs a last arm `_`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The object or the version does not exist.
    NoSuchObject,
    /// The upload was aborted, or is too old.
    NoSuchUpload,
    /// The bucket or its tenant does not exist.
    NoSuchBucket,
    /// The bucket exists with other properties.
    AlreadyExists,
    /// The bucket still has objects.
    NotEmpty,
    /// A condition such as [`if_absent`](crate::Put::if_absent) did not hold.
    PreconditionFailed,
    /// The version was replaced or deleted while it was read. A new get reads the new version.
    Changed,
    /// A retention or a legal hold forbids the change.
    Locked,
    /// Operators have frozen the tenant.
    Frozen,
    /// The certificate does not allow the call, or the cluster no longer accepts it.
    Forbidden,
    /// A quota or the cluster has no room.
    Full,
    /// A name, a range or another argument breaks a rule.
    InvalidInput,
    /// The configuration or the certificate cannot be used.
    Config,
    /// The body of a put has failed, or differs from its stated size or checksum.
    Body,
    /// The cluster has not answered in time, or too few of its disks have. A change may have been carried out.
    Unavailable,
    /// The stored bytes are damaged.
    Damaged,
    /// The object is encrypted, or has to be, and this program does not get the key.
    NoKey,
    /// The cluster was closed.
    Closed,
    /// Any other cause. It may get a kind of its own in a later version.
    Other,
}

impl Error {
    /// Returns what the caller may do: [`Remedy::Retry`], [`Remedy::FixRequest`] or [`Remedy::AskOperator`].
    ///
    /// `Retry` means that the same call may be made again, with the same arguments, on this [`Cluster`](crate::Cluster) or a clone of it.
    /// A change then takes effect once, and reports its own result, even if its first attempt was carried out. A read goes on at the byte
    /// at which it failed.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::NoKey { .. } | Self::Network(_) => Remedy::AskOperator,
            _ => self.of_cluster().map_or(Remedy::FixRequest, Advice::advice),
        }
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Config(_) | Self::Credentials(_) => return ErrorKind::Config,
            Self::Encrypted { .. } | Self::NoKey { .. } => return ErrorKind::NoKey,
            Self::Gone { .. } | Self::Get(GetError::Changed { .. }) => return ErrorKind::Changed,
            Self::Closed => return ErrorKind::Closed,
            Self::Put(PutError::Source(_)) => return ErrorKind::Body,
            Self::Get(GetError::BadRange { .. }) => return ErrorKind::InvalidInput,
            Self::Get(GetError::Damaged(_)) => return ErrorKind::Damaged,
            _ if self.of_cluster().is_some_and(Advice::is_freeze) => return ErrorKind::Frozen,
            _ if self.of_cluster().is_some_and(Advice::refuses_certificate) => return ErrorKind::Forbidden,
            _ if self.remedy() == Remedy::Retry => return ErrorKind::Unavailable,
            _ => {}
        }
        match self.code() {
            Some(ErrorCode::NoSuchObject) => ErrorKind::NoSuchObject,
            Some(ErrorCode::NoSuchUpload) => ErrorKind::NoSuchUpload,
            Some(ErrorCode::NoSuchBucket | ErrorCode::NoSuchTenant) => ErrorKind::NoSuchBucket,
            Some(ErrorCode::AlreadyExists) => ErrorKind::AlreadyExists,
            Some(ErrorCode::NotEmpty) => ErrorKind::NotEmpty,
            Some(ErrorCode::PreconditionFailed) => ErrorKind::PreconditionFailed,
            Some(ErrorCode::Locked) => ErrorKind::Locked,
            Some(ErrorCode::Forbidden | ErrorCode::ApprovalNeeded) => ErrorKind::Forbidden,
            Some(ErrorCode::QuotaExceeded | ErrorCode::ClusterFull) => ErrorKind::Full,
            Some(
                ErrorCode::InvalidRequest
                | ErrorCode::TooLarge
                | ErrorCode::NoSuchProfile
                | ErrorCode::WrongBucketState,
            ) => ErrorKind::InvalidInput,
            Some(ErrorCode::NoLegalPlace) => ErrorKind::Unavailable,
            Some(ErrorCode::KeyErased) => ErrorKind::NoKey,
            _ => ErrorKind::Other,
        }
    }

    /// The error of a call to the cluster, if this is one.
    fn of_cluster(&self) -> Option<&dyn Advice> {
        match self {
            Self::Put(error) => Some(error),
            Self::Get(error) => Some(error),
            Self::Delete(error) => Some(error),
            Self::Service(error) => Some(error),
            _ => None,
        }
    }

    /// The error code of the cluster, if the cluster gave one. Each code has a line in `docs/reference/errors.md`.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Config(_) | Self::Credentials(_) | Self::Network(_) => None,
            Self::NoKey { .. } | Self::Gone { .. } | Self::Closed => None,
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

#[doc(hidden)]
impl From<objects::Error> for Error {
    fn from(error: objects::Error) -> Self {
        match error {
            objects::Error::Put(error) => error.into(),
            objects::Error::Get(error) => error.into(),
            objects::Error::Delete(error) => error.into(),
            objects::Error::Service(error) => error.into(),
            objects::Error::Foreign(key) => Self::Encrypted { key },
            objects::Error::NoKey(reason) => Self::NoKey { reason },
        }
    }
}

/// The [`io::Error`] has the [`Error`] inside, and the nearest kind. That is never one at which readers stop or repeat by themselves.
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind() {
            ErrorKind::NoSuchObject | ErrorKind::NoSuchUpload | ErrorKind::NoSuchBucket => {
                io::ErrorKind::NotFound
            }
            ErrorKind::AlreadyExists => io::ErrorKind::AlreadyExists,
            ErrorKind::NotEmpty => io::ErrorKind::DirectoryNotEmpty,
            ErrorKind::Changed => io::ErrorKind::StaleNetworkFileHandle,
            ErrorKind::Locked | ErrorKind::Forbidden | ErrorKind::NoKey => io::ErrorKind::PermissionDenied,
            ErrorKind::Frozen => io::ErrorKind::ReadOnlyFilesystem,
            ErrorKind::Full => io::ErrorKind::StorageFull,
            ErrorKind::InvalidInput | ErrorKind::Config => io::ErrorKind::InvalidInput,
            ErrorKind::Unavailable => io::ErrorKind::TimedOut,
            ErrorKind::Damaged => io::ErrorKind::InvalidData,
            ErrorKind::Closed => io::ErrorKind::NotConnected,
            ErrorKind::PreconditionFailed | ErrorKind::Body | ErrorKind::Other => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
