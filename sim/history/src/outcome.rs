//! Maps a result of the client library to the outcome of the operation.
//!
//! The mapping follows the documented promises of the client library, not its present code. For example, if a put
//! returns an error that promises "nothing of it is visible", but the object is read later, this is a bug that the
//! checkers find. If the service reports that it does not know the result, the outcome is unknown.

use client::{DeleteError, Error, GetError, Precondition, PutError, Receipt};
use proto::error::{ErrorCode, Remedy};

use crate::{Condition, Outcome};

/// The result of an unsuccessful operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The outcome for the ledger.
    pub outcome: Outcome,
    /// The name of the rare situation.
    pub probe: &'static str,
    /// True if the metadata service was unavailable.
    pub is_unavailable: bool,
    /// True if the call was refused for another reason than its condition, its age or the absence of its object.
    pub is_refused: bool,
    /// The remedy that the error suggests to the caller.
    pub remedy: Remedy,
    /// The error code of the cluster, if there is one.
    pub code: Option<ErrorCode>,
}

const fn ended(outcome: Outcome, probe: &'static str) -> Ended {
    Ended { outcome, probe, is_unavailable: false, is_refused: false, remedy: Remedy::Retry, code: None }
}

impl Ended {
    fn with(self, remedy: Remedy, code: Option<ErrorCode>) -> Self {
        Self { remedy, code, ..self }
    }

    /// Returns true if the suggested remedy is wrong. The requests are valid, so only a condition that does not hold
    /// may ask the caller to change the request.
    pub fn misleads(&self) -> bool {
        let is_for_caller = self.remedy == Remedy::FixRequest;
        is_for_caller && self.is_unavailable || !is_for_caller && self.outcome == Outcome::Refused
    }
}

/// Returns true if the answer leaves open whether the call took effect.
fn is_open(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::CommandExpired | ErrorCode::VersionMismatch))
}

/// The result of a failed put. By its contract, only [`PutError::Unknown`] leaves open whether the object is visible. A
/// commit that is refused as expired does so, too.
pub fn of_put(error: &PutError) -> Ended {
    let how = match error {
        PutError::PreconditionFailed(_) => ended(Outcome::Refused, "the condition of a put did not hold"),
        PutError::Unknown(_) => {
            Ended { is_unavailable: true, ..ended(Outcome::Unknown, "the commit of a put was not answered") }
        }
        PutError::Service(error) if is_open(error) => ended(Outcome::Unknown, "a put became too old"),
        PutError::Invalid(_) => ended(Outcome::Failed, "a put was invalid"),
        PutError::Source(_) => ended(Outcome::Failed, "a put failed: its source did"),
        PutError::NotDurable { .. } => ended(Outcome::Failed, "a put failed: too few disks took its shards"),
        PutError::PlacementChanged(_) => ended(Outcome::Failed, "a put failed: its places kept changing"),
        PutError::DeadlineExceeded(_) => ended(Outcome::Failed, "a put failed: nothing moved"),
        PutError::Service(error) => of_service(error),
    };
    how.with(error.remedy(), error.code())
}

/// The result of a failed delete. A delete is one command that is repeated until it is answered. Its id prevents a
/// second execution.
pub fn of_delete(error: &DeleteError) -> Ended {
    let how = match error {
        DeleteError::PreconditionFailed(_) => {
            ended(Outcome::Refused, "the condition of a delete did not hold")
        }
        DeleteError::Unknown(_) => {
            Ended { is_unavailable: true, ..ended(Outcome::Unknown, "a delete was not answered") }
        }
        DeleteError::Service(error) if is_open(error) => ended(Outcome::Unknown, "a delete became too old"),
        DeleteError::Service(error) => of_service(error),
    };
    how.with(error.remedy(), error.code())
}

/// The result of a failed get or head. Other checkers judge whether the faults explain the failure.
pub fn of_get(error: &GetError) -> Ended {
    let how = match error {
        GetError::NoSuchObject(_) => ended(Outcome::Read(None), "a get found nothing"),
        GetError::NoSuchBucket(_) => ended(Outcome::Failed, "a get found no bucket"),
        GetError::BadRange { .. } => ended(Outcome::Failed, "a get asked for a range behind the end"),
        GetError::Undecodable { .. } => ended(Outcome::Failed, "a get failed: too few shards in reach"),
        GetError::Damaged(_) => ended(Outcome::Failed, "a get failed: the object is damaged"),
        GetError::Changed { .. } => {
            ended(Outcome::Failed, "a get failed: another version took the key's place")
        }
        GetError::DeadlineExceeded { .. } => {
            ended(Outcome::Failed, "a get failed: a stripe did not come in time")
        }
        GetError::Service(error) => of_service(error),
    };
    how.with(error.remedy(), error.code())
}

/// The result of a failed call without effect.
pub fn of_service(error: &Error) -> Ended {
    let is_unavailable = matches!(error, Error::Unavailable(_));
    let probe = match error {
        Error::Unavailable(_) => "an operation failed: the metadata service was not available",
        Error::Invalid(_) | Error::Refused(_) => "an operation was refused",
    };
    Ended { is_unavailable, is_refused: !is_unavailable, ..ended(Outcome::Failed, probe) }
        .with(error.remedy(), error.code())
}

/// Converts a receipt for the ledger.
pub fn ledger_receipt(receipt: &Receipt) -> crate::Receipt {
    crate::Receipt {
        version: receipt.version,
        disks: receipt.tolerates.disks,
        nodes: receipt.tolerates.nodes,
        racks: receipt.tolerates.racks,
        slots_missing: receipt.slots_missing,
    }
}

/// Converts a condition of the ledger for the client library.
pub fn precondition(condition: Condition) -> Precondition {
    match condition {
        Condition::Any => Precondition::None,
        Condition::MustNotExist => Precondition::IfAbsent,
        Condition::IfVersion(version) => Precondition::IfVersion(version),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use env::rpc::CallError;
    use proto::Failure;

    use super::*;

    fn silence() -> CallError {
        CallError::TimedOut { address: "a".into(), call: "x", after: Duration::ZERO }
    }

    fn refused(code: ErrorCode) -> Error {
        Error::Refused(Failure::new(code, "x"))
    }

    /// A put has an unknown outcome only if the service does not know the result. A condition that did not hold is
    /// distinguished from a failure.
    #[test]
    fn puts() {
        let failure = || Failure::new(ErrorCode::PreconditionFailed, "x");
        assert_eq!(of_put(&PutError::PreconditionFailed(failure())).outcome, Outcome::Refused);
        assert_eq!(of_put(&PutError::Unknown(silence())).outcome, Outcome::Unknown);
        for (error, outcome) in [
            (Error::Unavailable(silence()), Outcome::Failed),
            (refused(ErrorCode::NoLegalPlace), Outcome::Failed),
            (refused(ErrorCode::NoSuchBucket), Outcome::Failed),
            (refused(ErrorCode::CommandExpired), Outcome::Unknown),
        ] {
            assert_eq!(of_put(&PutError::Service(error.clone())).outcome, outcome, "{error:?}");
        }
        assert_eq!(of_put(&PutError::DeadlineExceeded(Duration::ZERO)).outcome, Outcome::Failed);
    }

    /// A delete without an answer may still take effect. A refused delete will not.
    #[test]
    fn deletes() {
        assert_eq!(of_delete(&DeleteError::from(Error::Unavailable(silence()))).outcome, Outcome::Unknown);
        for (code, outcome) in [
            (ErrorCode::PreconditionFailed, Outcome::Refused),
            (ErrorCode::NoSuchBucket, Outcome::Failed),
            (ErrorCode::CommandExpired, Outcome::Unknown),
        ] {
            assert_eq!(of_delete(&DeleteError::from(refused(code))).outcome, outcome, "{code:?}");
        }
    }

    /// Only "no such object" is a valid result of a read. All other errors are failures.
    #[test]
    fn gets() {
        assert_eq!(of_get(&GetError::from(refused(ErrorCode::NoSuchObject))).outcome, Outcome::Read(None));
        assert_eq!(of_get(&GetError::from(refused(ErrorCode::NoSuchBucket))).outcome, Outcome::Failed);
        assert!(of_get(&GetError::from(Error::Unavailable(silence()))).is_unavailable);
    }
}
