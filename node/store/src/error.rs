//! The errors of a shard store, and the proof that a change is durable.

use env::{StorageError, StorageErrorKind};
use proto::{ByteSize, ErrorCode, Failure, Remedy, ShardName};

/// Proof that the change which `T` describes is on stable storage. Only the store makes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Durable<T>(T);

impl<T> Durable<T> {
    pub(crate) fn proven(value: T) -> Self {
        Self(value)
    }

    /// The durable change.
    pub fn get(&self) -> &T {
        &self.0
    }
}

/// An error of a shard store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There is no such shard.
    #[error("no shard {0} on this disk")]
    NoSuchShard(ShardName),
    /// The shard is there, but its bytes are not those that were written.
    #[error("shard {name} is damaged: {problem}")]
    Damaged {
        /// The shard.
        name: ShardName,
        /// A description of the damage.
        problem: String,
    },
    /// Another shard with other bytes has this name. That shard stays.
    #[error("another shard stands under the name {0} already")]
    Conflict(ShardName),
    /// The bytes do not match the checksums that came with them; nothing was written.
    #[error("the bytes of shard {name} do not match their checksums: {problem}")]
    Mismatch {
        /// The shard.
        name: ShardName,
        /// The first difference.
        problem: String,
    },
    /// The request breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// Only the reserve is left. Deletions still work.
    #[error("the disk is full: {} are used", ByteSize(*used_bytes))]
    Full {
        /// Bytes that shards take.
        used_bytes: u64,
    },
    /// Too many bytes or requests wait for the disk; nothing was done.
    #[error("{0}")]
    Busy(String),
    /// The disk failed, now or earlier. It takes no more writes.
    #[error("the disk has failed: {0}")]
    Failed(String),
    /// The key-value store of the disk's index failed. The disk itself may be healthy.
    #[error("{0}")]
    IndexFailed(String),
    /// The disk cannot be opened with its index, which has to be rebuilt.
    #[error("the disk has failed: {0}")]
    IndexDamaged(String),
}

impl StoreError {
    /// The error code for peers.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoSuchShard(_) => ErrorCode::NoSuchShard,
            Self::Damaged { .. } => ErrorCode::DamagedShard,
            Self::Conflict(_) => ErrorCode::ShardConflict,
            Self::Mismatch { .. } => ErrorCode::ChecksumMismatch,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Full { .. } => ErrorCode::DiskFull,
            Self::Busy(_) => ErrorCode::Overloaded,
            Self::Failed(_) | Self::IndexFailed(_) | Self::IndexDamaged(_) => ErrorCode::DiskFailed,
        }
    }

    /// The remedy that the caller may try.
    pub fn remedy(&self) -> Remedy {
        self.code().remedy()
    }

    /// The queue of the disk is full.
    pub(crate) fn busy() -> Self {
        Self::Busy("too much waits for the disk already: try again".to_owned())
    }

    /// The writer of the store has ended.
    pub(crate) fn closed() -> Self {
        Self::Failed("the store has been closed".to_owned())
    }

    /// The error of a read or a query that the disk did not answer.
    pub(crate) fn failed(error: &StorageError) -> Self {
        match error.kind() {
            StorageErrorKind::Busy => Self::Busy(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}
