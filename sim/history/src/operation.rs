//! An operation of a client: its request, its times, and its outcome.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use proto::{ObjectKey, Version};

use super::content::ValueId;

/// A key of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The number of the bucket. The workload assigns the numbers, which are unique over all tenants.
    pub bucket: u32,
    /// The object's key.
    pub name: ObjectKey,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "bucket {} key {}", self.bucket, self.name)
    }
}

/// The condition of a put or delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// No condition.
    Any,
    /// The key has no object.
    MustNotExist,
    /// The key has this version.
    IfVersion(Version),
}

/// Prints ` if absent`, with a leading space, or nothing without a condition.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::MustNotExist => f.write_str(" if absent"),
            Self::IfVersion(version) => write!(f, " if version {version}"),
        }
    }
}

/// The request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Put a value.
    Put {
        /// The value. No other put of the ledger uses it.
        value: ValueId,
        /// Its size in bytes.
        size: u64,
        /// The condition of the put.
        condition: Condition,
    },
    /// Get an object or a range of it.
    Get {
        /// The requested bytes. `None` for the whole object.
        range: Option<Range<u64>>,
    },
    /// Get the metadata of an object.
    Head,
    /// Delete an object.
    Delete {
        /// The condition of the delete.
        condition: Condition,
    },
    /// The entry of a listing page for the key. Only the ledger creates these operations.
    List,
}

impl Op {
    /// Returns true if the operation can change the state of the key.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete { .. })
    }

    /// Returns true if an operation of this kind can have this outcome.
    pub fn may_end_as(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Acknowledged(_) => matches!(self, Self::Put { .. }),
            Outcome::Deleted { .. } => matches!(self, Self::Delete { .. }),
            Outcome::Refused => self.is_write(),
            Outcome::Read(_) => !self.is_write(),
            Outcome::Failed | Outcome::Unknown => true,
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { value, size, condition } => write!(f, "put {value} ({size} bytes){condition}"),
            Self::Get { range: None } => f.write_str("get"),
            Self::Get { range: Some(range) } => write!(f, "get {}..{}", range.start, range.end),
            Self::Head => f.write_str("head"),
            Self::Delete { condition } => write!(f, "delete{condition}"),
            Self::List => f.write_str("list"),
        }
    }
}

/// The receipt of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The version that the put created.
    pub version: Version,
    /// Number of arbitrary disks that may be lost.
    pub disks: u32,
    /// Number of arbitrary nodes that may be lost.
    pub nodes: u32,
    /// Number of arbitrary racks that may be lost.
    pub racks: u32,
    /// Number of shards that were missing at the commit.
    pub slots_missing: usize,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectRead {
    /// The value, identified from its bytes. `None` if the read returned too few bytes.
    pub value: Option<ValueId>,
    /// The version that the service reported.
    pub version: Version,
    /// The size of the object that the service reported, in bytes.
    pub size: u64,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The put succeeded.
    Acknowledged(Receipt),
    /// The condition of the put or delete did not hold, and it had no effect.
    Refused,
    /// The operation failed. It had no effect and will have none, or it was a read.
    Failed,
    /// The operation may take effect at any time after its begin, or never.
    Unknown,
    /// The read succeeded. `None` if the key had no object.
    Read(Option<ObjectRead>),
    /// The delete succeeded.
    Deleted {
        /// True if the key had an object.
        existed: bool,
    },
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acknowledged(receipt) => write!(f, "acknowledged as version {}", receipt.version),
            Self::Refused => f.write_str("refused: the condition did not hold"),
            Self::Failed => f.write_str("failed without effect"),
            Self::Unknown => f.write_str("unknown"),
            Self::Read(None) => f.write_str("found nothing"),
            Self::Read(Some(ObjectRead { value: Some(value), version, size })) => {
                write!(f, "found {value} as version {version} ({size} bytes)")
            }
            Self::Read(Some(ObjectRead { value: None, version, size })) => {
                write!(f, "found version {version} ({size} bytes)")
            }
            Self::Deleted { existed: true } => f.write_str("deleted it"),
            Self::Deleted { existed: false } => f.write_str("found nothing to delete"),
        }
    }
}

/// The index of an operation in a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpIndex(pub usize);

/// An operation in the ledger.
///
/// `call` and `ret` count the events of the ledger, and show whether an operation ended before another began. Many events share one
/// instant of virtual time, so the times are only for reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Its index in the ledger. For [`Op::List`], the index of the page.
    pub index: OpIndex,
    /// The number of the client.
    pub client: u32,
    /// The key of the object.
    pub key: Key,
    /// The request.
    pub op: Op,
    /// The outcome. [`Outcome::Unknown`] until the operation has ended.
    pub outcome: Outcome,
    /// The event of its begin.
    pub call: u64,
    /// The event of its end, if it has ended.
    pub ret: Option<u64>,
    /// Time of its begin.
    pub began: Duration,
    /// Time of its end, if it has ended.
    pub ended: Option<Duration>,
}

/// `operation 12, client 3, 1.204000 s to 1.310000 s: put value-7 (10 bytes): acknowledged as version 9`.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.op == Op::List { "page" } else { "operation" };
        let Self { index, client, .. } = self;
        write!(f, "{what} {}, client {client}, {:.6} s to ", index.0, self.began.as_secs_f64())?;
        match self.ended {
            Some(ended) => write!(f, "{:.6} s", ended.as_secs_f64())?,
            None => f.write_str("no end")?,
        }
        write!(f, ": {}: {}", self.op, self.outcome)
    }
}
