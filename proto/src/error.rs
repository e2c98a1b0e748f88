//! Error codes as sent over the wire, each with the caller's remedy.

use std::fmt;

/// What the caller may do about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Retry after a pause. Nothing was changed, or a repetition has no second effect.
    Retry,
    /// Send the request to the leader.
    FindLeader,
    /// The caller's view of the cluster is out of date. Refresh it from the metadata service, then retry.
    RefreshMap,
    /// This disk or node cannot serve the request, but another one may.
    GoElsewhere,
    /// The request itself has to change.
    FixRequest,
    /// An operator has to act.
    AskOperator,
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $text:literal, $remedy:ident;)*) => {
        /// Stable numbers. A number is never reused. docs/reference/errors.md has a line for each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u32)]
        pub enum ErrorCode {
            $($(#[$doc])* $name = $code,)*
        }

        impl ErrorCode {
            /// All codes, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The number in messages.
            pub const fn number(self) -> u32 {
                self as u32
            }

            /// The code with this number in a message. A code that this version does not know becomes
            /// [`ErrorCode::Internal`].
            pub const fn from_number(number: u32) -> Self {
                match number {
                    $($code => Self::$name,)*
                    _ => Self::Internal,
                }
            }

            /// Short stable name for programs.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// What the caller may do.
            pub const fn remedy(self) -> Remedy {
                match self { $(Self::$name => Remedy::$remedy,)* }
            }
        }
    };
}

codes! {
    /// A bug, or an error without a code of its own.
    Internal = 1, "internal", Retry;
    /// The request breaks a rule; the message says which.
    InvalidRequest = 2, "invalid-request", FixRequest;
    /// The certificate's role may not do this.
    Forbidden = 3, "forbidden", FixRequest;
    /// The request's deadline passed before the answer was ready.
    DeadlineExceeded = 4, "deadline-exceeded", Retry;
    /// A queue is full.
    Overloaded = 5, "overloaded", Retry;
    /// The daemon is stopping or starting.
    Unavailable = 6, "unavailable", Retry;
    /// The header or the payload exceeds the limit.
    TooLarge = 7, "too-large", FixRequest;
    /// The two sides share no protocol version.
    VersionMismatch = 8, "version-mismatch", AskOperator;
    /// The peer belongs to another cluster.
    WrongCluster = 9, "wrong-cluster", AskOperator;

    /// This metadata server is not the leader.
    NotLeader = 20, "not-leader", FindLeader;
    /// The cluster has not been founded.
    NotBootstrapped = 21, "not-bootstrapped", AskOperator;
    /// The cluster has been founded already.
    AlreadyBootstrapped = 22, "already-bootstrapped", FixRequest;
    /// A command id older than a grant lives.
    CommandExpired = 23, "command-expired", FixRequest;
    /// A change of membership is under way, or cannot be made.
    MembershipRefused = 24, "membership-refused", FixRequest;

    /// No such tenant.
    NoSuchTenant = 30, "no-such-tenant", FixRequest;
    /// No such bucket.
    NoSuchBucket = 31, "no-such-bucket", FixRequest;
    /// No object under this key.
    NoSuchObject = 32, "no-such-object", FixRequest;
    /// No such profile.
    NoSuchProfile = 33, "no-such-profile", FixRequest;
    /// The tenant, bucket or other item exists with other properties.
    AlreadyExists = 34, "already-exists", FixRequest;
    /// The precondition of a put or delete does not hold.
    PreconditionFailed = 35, "precondition-failed", FixRequest;
    /// The topology cannot keep the profile's promise. The message names the missing capacity.
    NoLegalPlace = 36, "no-legal-place", AskOperator;
    /// No such node, or a request from an older incarnation of the node.
    StaleNode = 37, "stale-node", AskOperator;
    /// Too many disks are full for a put; deletes still work.
    ClusterFull = 38, "cluster-full", AskOperator;
    /// The bucket still has objects, or the tenant still has buckets.
    NotEmpty = 39, "not-empty", FixRequest;
    /// The cluster has not reached the level that the request needs.
    UpgradeNeeded = 40, "upgrade-needed", AskOperator;

    /// No such access key.
    NoSuchAccessKey = 41, "no-such-access-key", FixRequest;
    /// No such upload: it was completed, aborted, or removed after a week.
    NoSuchUpload = 42, "no-such-upload", FixRequest;
    /// A bucket without objects has uploads that were not completed.
    OpenUploads = 43, "open-uploads", FixRequest;
    /// The tenant or bucket would have more than its quota allows.
    QuotaExceeded = 44, "quota-exceeded", FixRequest;
    /// A retention or a legal hold protects the version.
    Locked = 45, "locked", FixRequest;
    /// The change weakens protection, so two operators have to sign it.
    ApprovalNeeded = 46, "approval-needed", AskOperator;
    /// The bucket has no object lock, or its versioning does not fit object lock.
    WrongBucketState = 47, "wrong-bucket-state", FixRequest;
    /// A value is sealed with another key than the current one, or an object names a key that its tenant does not have.
    StaleKey = 48, "stale-key", FixRequest;
    /// Operators have erased the tenant's encryption key.
    KeyErased = 49, "key-erased", AskOperator;

    /// The group's slots have changed since the caller learned of them.
    StaleEpoch = 50, "stale-epoch", RefreshMap;
    /// The node does not know this group or disk.
    NotMine = 51, "not-mine", RefreshMap;
    /// The disk has no such shard.
    NoSuchShard = 52, "no-such-shard", GoElsewhere;
    /// The shard's bytes do not match their checksum.
    DamagedShard = 53, "damaged-shard", GoElsewhere;
    /// The disk holds another shard under this name.
    ShardConflict = 54, "shard-conflict", FixRequest;
    /// The disk is full; deletes still work.
    DiskFull = 55, "disk-full", GoElsewhere;
    /// The disk fails.
    DiskFailed = 56, "disk-failed", GoElsewhere;
    /// The payload does not match its checksums: it was damaged in transit.
    ChecksumMismatch = 57, "checksum-mismatch", Retry;
    /// The grant for the shard has ended.
    GrantExpired = 58, "grant-expired", RefreshMap;
}

/// A failed request, as the server answers it and the client receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error code.
    pub code: ErrorCode,
    /// The message: what failed, and where.
    pub message: String,
    /// Further data for programs.
    pub detail: Detail,
}

/// Further data of some error codes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Detail {
    /// Nothing.
    #[default]
    None,
    /// With [`ErrorCode::NotLeader`]: the current leader.
    Leader {
        /// The leader's id.
        id: crate::id::MetaId,
        /// The leader's address.
        address: String,
    },
    /// With [`ErrorCode::StaleEpoch`]: the epoch that the server knows.
    /// With [`ErrorCode::StaleNode`]: the registered incarnation, if the caller may replace it with a later one.
    Epoch(crate::id::Epoch),
}

impl Failure {
    /// A failure without detail.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), detail: Detail::None }
    }

    /// Adds the detail.
    #[must_use]
    pub fn with(self, detail: Detail) -> Self {
        Self { detail, ..self }
    }

    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        self.code.remedy()
    }

    /// Converts the failure to its wire message.
    pub fn to_wire(&self) -> crate::wire::Failure {
        let mut wire = crate::wire::Failure {
            code: self.code.number(),
            message: self.message.clone(),
            ..Default::default()
        };
        match &self.detail {
            Detail::None => {}
            Detail::Leader { id, address } => {
                wire.leader_id = id.0;
                wire.leader_address.clone_from(address);
            }
            Detail::Epoch(epoch) => wire.epoch = epoch.0,
        }
        wire
    }

    /// Converts a wire message.
    pub fn from_wire(wire: crate::wire::Failure) -> Self {
        let code = ErrorCode::from_number(wire.code);
        let detail = match code {
            ErrorCode::NotLeader if wire.leader_id != 0 => {
                Detail::Leader { id: crate::id::MetaId(wire.leader_id), address: wire.leader_address }
            }
            ErrorCode::StaleEpoch => Detail::Epoch(crate::id::Epoch(wire.epoch)),
            ErrorCode::StaleNode if wire.epoch != 0 => Detail::Epoch(crate::id::Epoch(wire.epoch)),
            _ => Detail::None,
        };
        Self { code, message: wire.message, detail }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.code.name())
    }
}

impl std::error::Error for Failure {}

impl From<InvalidInput> for Failure {
    fn from(error: InvalidInput) -> Self {
        Self::new(ErrorCode::InvalidRequest, error.to_string())
    }
}

/// Input from outside breaks a rule. The text names the rule and the expected input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidInput(String);

impl InvalidInput {
    /// `sentence` is shown to the person or peer who sent the input.
    pub fn new(sentence: impl Into<String>) -> Self {
        Self(sentence.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Codes survive the wire, and an old reader accepts an unknown code.
    #[test]
    fn codes_round_trip() {
        for code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), *code);
        }
        assert_eq!(ErrorCode::from_number(u32::MAX), ErrorCode::Internal);
    }

    /// docs/reference/errors.md has a line for each code.
    #[test]
    fn codes_are_documented() {
        let page = include_str!("../../docs/reference/errors.md");
        for code in ErrorCode::ALL {
            let line = format!("| {} | `{}` |", code.number(), code.name());
            assert!(page.contains(&line), "docs/reference/errors.md has no line that begins {line}");
        }
    }

    /// Details survive the wire.
    #[test]
    fn failures_round_trip() {
        for failure in [
            Failure::new(ErrorCode::DiskFull, "disk 3 is full"),
            Failure::new(ErrorCode::StaleEpoch, "x").with(Detail::Epoch(crate::id::Epoch(7))),
            Failure::new(ErrorCode::NotLeader, "x")
                .with(Detail::Leader { id: crate::id::MetaId(2), address: "[::1]:7000".into() }),
        ] {
            assert_eq!(Failure::from_wire(failure.to_wire()), failure);
        }
    }
}
