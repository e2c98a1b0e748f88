//! The errors of a service's calls, and the advice after each.

use client::{CallError, CopyError, DeleteError, GetError, PutError};
use env::NetError;
use proto::{ErrorCode, Failure, InvalidInput, ObjectKey, Remedy, marks};

/// A call of a service has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A put has failed.
    #[error(transparent)]
    Put(#[from] PutError),
    /// A get has failed.
    #[error(transparent)]
    Get(#[from] GetError),
    /// A delete has failed.
    #[error(transparent)]
    Delete(#[from] DeleteError),
    /// Another call has failed.
    #[error(transparent)]
    Service(#[from] client::Error),
    /// Only a gateway can decrypt this object.
    #[error("only an S3 gateway can decrypt object {0:?}")]
    Foreign(ObjectKey),
    /// The tenant's key is not available, for this reason.
    #[error("{0}")]
    NoKey(String),
}

impl Error {
    /// The same error, if it has ended a put.
    pub(crate) fn in_put(self) -> Self {
        match self {
            Self::Service(error) => Self::Put(PutError::Service(error)),
            other => other,
        }
    }

    /// The same error, if it has ended a get.
    pub(crate) fn in_get(self) -> Self {
        match self {
            Self::Service(error) => Self::Get(error.into()),
            other => other,
        }
    }

    /// The error code of the cluster, if the cluster gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        self.failure().map(|failure| failure.code)
    }
}

impl From<InvalidInput> for Error {
    fn from(error: InvalidInput) -> Self {
        Self::Service(error.into())
    }
}

impl From<CopyError> for Error {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Get(error) => error.into(),
            CopyError::Put(error) => error.into(),
            CopyError::Encrypted => InvalidInput::new(error.to_string()).into(),
        }
    }
}

/// An error that a repeat of the call will probably not have.
pub(crate) fn passing(text: impl Into<String>) -> client::Error {
    client::Error::Unavailable(Failure::new(ErrorCode::Unavailable, text).into())
}

/// Says what a service may do after an error.
pub trait Advice {
    /// The remedy that follows from the kind of the error and from its code.
    fn remedy_of_kind(&self) -> Remedy;

    /// The refusal of the cluster, or the reason why no answer came.
    fn cause(&self) -> Option<Cause<'_>>;

    /// The failure that the cluster has sent.
    fn failure(&self) -> Option<&Failure> {
        match self.cause()? {
            Cause::Failure(failure) => Some(failure),
            Cause::Untrusted => None,
        }
    }

    /// Whether a freeze of the tenant forbids the change.
    fn is_freeze(&self) -> bool {
        self.failure().is_some_and(|failure| {
            failure.code == ErrorCode::Locked && failure.message.contains(marks::FROZEN)
        })
    }

    /// Whether the cluster no longer accepts the certificate.
    fn refuses_certificate(&self) -> bool {
        match self.cause() {
            Some(Cause::Untrusted) => true,
            Some(Cause::Failure(failure)) => {
                failure.code == ErrorCode::Forbidden && failure.message.contains(marks::REVOKED)
            }
            None => false,
        }
    }

    /// `Retry`, `FixRequest` or `AskOperator`.
    fn advice(&self) -> Remedy {
        if self.is_freeze() || self.refuses_certificate() {
            return Remedy::AskOperator;
        }
        match self.failure() {
            Some(failure)
                if failure.code == ErrorCode::QuotaExceeded
                    && failure.message.contains(marks::GRACE_FULL) =>
            {
                return Remedy::AskOperator;
            }
            // The library has chosen the id of the command and the key, and a repeat chooses them anew.
            Some(failure) if matches!(failure.code, ErrorCode::CommandExpired | ErrorCode::StaleKey) => {
                return Remedy::Retry;
            }
            _ => {}
        }
        match self.remedy_of_kind() {
            // The client has already tried other servers. A repeated call begins with what it learned from them.
            Remedy::FindLeader | Remedy::RefreshMap | Remedy::GoElsewhere => Remedy::Retry,
            remedy => remedy,
        }
    }
}

/// The part of an error that comes from the cluster.
pub enum Cause<'a> {
    /// A server has sent this failure.
    Failure(&'a Failure),
    /// The servers and this process do not accept each other's certificates.
    Untrusted,
}

fn cause_of(error: &CallError) -> Option<Cause<'_>> {
    match error {
        CallError::Failed(failure) => Some(Cause::Failure(failure)),
        CallError::Net { error: NetError::Untrusted { .. }, .. } => Some(Cause::Untrusted),
        CallError::Net { .. } | CallError::TimedOut { .. } => None,
    }
}

impl Advice for client::Error {
    fn remedy_of_kind(&self) -> Remedy {
        self.remedy()
    }

    fn cause(&self) -> Option<Cause<'_>> {
        match self {
            Self::Invalid(_) => None,
            Self::Refused(failure) => Some(Cause::Failure(failure)),
            Self::Unavailable(error) => cause_of(error),
        }
    }
}

impl Advice for PutError {
    fn remedy_of_kind(&self) -> Remedy {
        self.remedy()
    }

    fn cause(&self) -> Option<Cause<'_>> {
        match self {
            Self::PreconditionFailed(failure) | Self::PlacementChanged(failure) => {
                Some(Cause::Failure(failure))
            }
            Self::Unknown(error) => cause_of(error),
            Self::Service(error) => error.cause(),
            Self::Invalid(_) | Self::Source(_) | Self::NotDurable { .. } | Self::DeadlineExceeded(_) => None,
        }
    }
}

impl Advice for GetError {
    fn remedy_of_kind(&self) -> Remedy {
        self.remedy()
    }

    fn cause(&self) -> Option<Cause<'_>> {
        match self {
            Self::NoSuchObject(failure) | Self::NoSuchBucket(failure) => Some(Cause::Failure(failure)),
            Self::Service(error) => error.cause(),
            _ => None,
        }
    }
}

impl Advice for DeleteError {
    fn remedy_of_kind(&self) -> Remedy {
        self.remedy()
    }

    fn cause(&self) -> Option<Cause<'_>> {
        match self {
            Self::PreconditionFailed(failure) => Some(Cause::Failure(failure)),
            Self::Unknown(error) => cause_of(error),
            Self::Service(error) => error.cause(),
        }
    }
}

impl Advice for Error {
    fn remedy_of_kind(&self) -> Remedy {
        match self {
            Self::Put(error) => error.remedy(),
            Self::Get(error) => error.remedy(),
            Self::Delete(error) => error.remedy(),
            Self::Service(error) => error.remedy(),
            Self::Foreign(_) => Remedy::FixRequest,
            Self::NoKey(_) => Remedy::AskOperator,
        }
    }

    fn cause(&self) -> Option<Cause<'_>> {
        match self {
            Self::Put(error) => error.cause(),
            Self::Get(error) => error.cause(),
            Self::Delete(error) => error.cause(),
            Self::Service(error) => error.cause(),
            Self::Foreign(_) | Self::NoKey(_) => None,
        }
    }
}
