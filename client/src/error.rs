//! The errors of each operation. An error has a kind of its own where a caller would act differently.

use std::fmt;
use std::time::Duration;

use env::rpc::{CallError, UNKNOWN_CALL};
use proto::{ErrorCode, Failure, InvalidInput, Remedy, StripeIndex, Version};

/// A call to the cluster failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request breaks a rule. Nothing was sent.
    #[error("{0}")]
    Invalid(#[from] InvalidInput),
    /// The cluster refused the request.
    #[error("{0}")]
    Refused(Failure),
    /// The cluster did not answer, or could not serve the request yet. The request may have been carried out.
    #[error("the cluster is not available: {0}")]
    Unavailable(CallError),
}

impl Error {
    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Invalid(_) => Remedy::FixRequest,
            Self::Refused(failure) => failure.remedy(),
            Self::Unavailable(error) => error.remedy(),
        }
    }

    /// The error code of the cluster, if the cluster gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Invalid(_) => Some(ErrorCode::InvalidRequest),
            Self::Refused(failure) => Some(failure.code),
            Self::Unavailable(error) => error.code(),
        }
    }

    /// Converts the error of the call `call`. A server that does not know the call is older than this software.
    pub(crate) fn of_call(call: &str, error: CallError) -> Self {
        match error {
            CallError::Failed(failure) if failure.message == UNKNOWN_CALL => {
                let text = format!(
                    "the metadata servers run a version that does not know {call}: upgrade them first"
                );
                Self::Refused(Failure::new(ErrorCode::UpgradeNeeded, text))
            }
            error => error.into(),
        }
    }

    /// The error for a reply that does not fit its request.
    pub(crate) fn odd_reply(call: &str) -> Self {
        let text = format!("the answer to {call} is not one that this version understands");
        Self::Refused(Failure::new(ErrorCode::VersionMismatch, text))
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Failed(failure) if !matches!(failure.remedy(), Remedy::Retry | Remedy::FindLeader) => {
                Self::Refused(failure)
            }
            other => Self::Unavailable(other),
        }
    }
}

/// The source of an object's bytes failed.
#[derive(Debug, thiserror::Error)]
#[error("reading the source failed: {0}")]
pub struct SourceError(#[from] Box<dyn std::error::Error + Send + Sync>);

impl SourceError {
    /// Wraps the error of a source.
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(error.into())
    }
}

/// A put ended without a receipt.
///
/// Unless the error is [`PutError::Unknown`], the put changed nothing that is visible under the key. The nodes
/// drop the written shards once the write lease has expired.
#[derive(Debug, thiserror::Error)]
pub enum PutError {
    /// The request breaks a rule.
    #[error("{0}")]
    Invalid(#[from] InvalidInput),
    /// The precondition does not hold.
    #[error("{0}")]
    PreconditionFailed(Failure),
    /// The source failed.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// Too few disks stored the shards, in every group that was tried.
    #[error("too few disks took the shards: {durable} of a stripe where {needed} are needed; {reasons}")]
    NotDurable {
        /// Slots of the last group that stored their shards.
        durable: usize,
        /// Slots that must store their shards.
        needed: usize,
        /// Why the other slots did not.
        reasons: Reasons,
    },
    /// The groups changed too much during the put to continue. The object must be put again.
    #[error("the places of the object's shards changed while it was written ({0}): put it again")]
    PlacementChanged(Failure),
    /// The put made no progress for the whole idle limit.
    #[error("nothing moved for {} ms", .0.as_millis())]
    DeadlineExceeded(Duration),
    /// The commit was sent, but not answered. The object may or may not exist; `head` tells.
    #[error("the commit was not answered, the object may be there or not: {0}")]
    Unknown(CallError),
    /// The metadata service refused or did not answer.
    #[error(transparent)]
    Service(#[from] Error),
}

impl PutError {
    /// The error code of the cluster, if the error comes from the cluster.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Invalid(_) => Some(ErrorCode::InvalidRequest),
            Self::PreconditionFailed(failure) | Self::PlacementChanged(failure) => Some(failure.code),
            Self::Unknown(error) => error.code(),
            Self::Service(error) => error.code(),
            Self::Source(_) | Self::NotDurable { .. } | Self::DeadlineExceeded(_) => None,
        }
    }

    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Invalid(_) | Self::PreconditionFailed(_) | Self::Source(_) => Remedy::FixRequest,
            Self::NotDurable { .. }
            | Self::PlacementChanged(_)
            | Self::DeadlineExceeded(_)
            | Self::Unknown(_) => Remedy::Retry,
            Self::Service(error) => error.remedy(),
        }
    }
}

/// A get failed, at its start or at a later piece. All bytes that were returned before are correct.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GetError {
    /// There is no object under the key.
    #[error("{0}")]
    NoSuchObject(Failure),
    /// There is no such bucket or tenant.
    #[error("{0}")]
    NoSuchBucket(Failure),
    /// The range begins after the end of the object, or ends before its own start.
    #[error("{}", bad_range(*start, *end, *size))]
    BadRange {
        /// First byte of the range.
        start: u64,
        /// End of the range, not included.
        end: u64,
        /// Bytes of the object.
        size: u64,
    },
    /// Fewer shards of a stripe are reachable than decoding needs.
    #[error(
        "stripe {stripe} of the extent at byte {extent_start}: {reachable} shards in reach, {needed} needed; {reasons}"
    )]
    Undecodable {
        /// Where the stripe's extent begins in the object.
        extent_start: u64,
        /// The stripe within its extent.
        stripe: StripeIndex,
        /// Shards that have not failed.
        reachable: usize,
        /// Shards that are needed.
        needed: usize,
        /// Why the other shards could not be read.
        reasons: Reasons,
    },
    /// The object's bytes do not match its checksum or its size, though every shard matched its own.
    #[error("the object is damaged: {0}")]
    Damaged(String),
    /// The version was replaced or deleted while it was read.
    #[error("version {version} was replaced or deleted while it was read: get it again")]
    Changed {
        /// The version that was read.
        version: Version,
    },
    /// A stripe did not arrive within the limit.
    #[error("a stripe did not come within {} ms; {reasons}", after.as_millis())]
    DeadlineExceeded {
        /// The limit.
        after: Duration,
        /// The failures until then.
        reasons: Reasons,
    },
    /// The metadata service refused or did not answer.
    #[error(transparent)]
    Service(Error),
}

fn bad_range(start: u64, end: u64, size: u64) -> String {
    if size == 0 && start <= end {
        return format!("the range begins at byte {start}, but the object is empty: get it without a range");
    }
    let place = if start > end { "after its own end" } else { "beyond the object" };
    format!("the range begins at byte {start}, {place}: ask for bytes between 0 and {size}")
}

impl GetError {
    /// The error code of the cluster, if the error comes from the cluster.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::NoSuchObject(failure) | Self::NoSuchBucket(failure) => Some(failure.code),
            Self::Service(error) => error.code(),
            Self::BadRange { .. }
            | Self::Undecodable { .. }
            | Self::Damaged(_)
            | Self::Changed { .. }
            | Self::DeadlineExceeded { .. } => None,
        }
    }

    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::NoSuchObject(_) | Self::NoSuchBucket(_) | Self::BadRange { .. } => Remedy::FixRequest,
            Self::Undecodable { .. } | Self::Changed { .. } | Self::DeadlineExceeded { .. } => Remedy::Retry,
            Self::Damaged(_) => Remedy::AskOperator,
            Self::Service(error) => error.remedy(),
        }
    }
}

impl From<Error> for GetError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(failure) if failure.code == ErrorCode::NoSuchObject => Self::NoSuchObject(failure),
            Error::Refused(failure)
                if matches!(failure.code, ErrorCode::NoSuchBucket | ErrorCode::NoSuchTenant) =>
            {
                Self::NoSuchBucket(failure)
            }
            other => Self::Service(other),
        }
    }
}

/// A delete failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteError {
    /// The precondition does not hold.
    #[error("{0}")]
    PreconditionFailed(Failure),
    /// The delete was not answered. It may or may not have been carried out. Deleting again is safe.
    #[error("the delete was not answered, it may be done or not: {0}")]
    Unknown(CallError),
    /// The metadata service refused.
    #[error(transparent)]
    Service(Error),
}

impl DeleteError {
    /// The error code of the cluster, if the error comes from the cluster.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::PreconditionFailed(failure) => Some(failure.code),
            Self::Unknown(error) => error.code(),
            Self::Service(error) => error.code(),
        }
    }

    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::PreconditionFailed(_) => Remedy::FixRequest,
            Self::Unknown(_) => Remedy::Retry,
            Self::Service(error) => error.remedy(),
        }
    }
}

impl From<Error> for DeleteError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(failure) if failure.code == ErrorCode::PreconditionFailed => {
                Self::PreconditionFailed(failure)
            }
            // An earlier attempt may have been carried out, and the cluster may have forgotten its outcome
            // since.
            Error::Refused(failure) if failure.code == ErrorCode::CommandExpired => {
                Self::Unknown(CallError::Failed(failure))
            }
            Error::Unavailable(error) => Self::Unknown(error),
            other => Self::Service(other),
        }
    }
}

/// The reasons why places failed, one line each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reasons(Vec<String>);

impl Reasons {
    /// The reasons, one line each.
    pub fn lines(&self) -> &[String] {
        &self.0
    }
}

impl FromIterator<String> for Reasons {
    fn from_iter<I: IntoIterator<Item = String>>(lines: I) -> Self {
        Self(lines.into_iter().collect())
    }
}

impl fmt::Display for Reasons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            f.write_str("no place has failed yet")
        } else {
            f.write_str(&self.0.join("; "))
        }
    }
}
