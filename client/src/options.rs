//! The options of the operations.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::object::Precondition;

/// The addresses and the timeouts of a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// Addresses of metadata servers (`host:port`); one that answers is enough.
    pub metas: Vec<String>,
    /// Time limit of an operation that does not set its own. For short operations, this limits the whole
    /// operation. For puts and gets, this limits the time without progress. The highest value is
    /// [`TIMEOUT_MS_MAX`](proto::limits::TIMEOUT_MS_MAX); higher values are reduced to it.
    pub timeout: Duration,
    /// How long a put waits for the last disks of a stripe once `k` disks have stored their shards. After that,
    /// the put moves to another group, or continues without the slow disks. A put leaves an unresponsive node
    /// sooner, and a slow disk too if that does not weaken its receipt.
    pub shard_timeout: Duration,
}

impl Options {
    /// Creates options with a timeout of 30 s, and 4 s for a shard.
    pub fn new(metas: Vec<String>) -> Self {
        Self { metas, timeout: Duration::from_secs(30), shard_timeout: Duration::from_secs(4) }
    }
}

/// The options of a put.
#[derive(Clone, Debug, Default)]
pub struct PutOptions {
    /// MIME type, at most 255 bytes. The cluster does not interpret it.
    pub content_type: String,
    /// Names and values, at most 2 KiB together.
    pub user_metadata: BTreeMap<String, String>,
    /// The condition that must hold at the commit.
    pub precondition: Precondition,
    /// Size of the object in bytes, if known. The hint helps to choose places, and a wrong hint fails no put.
    /// But after a loss of the metadata, a salvage may take an object that is smaller than its hint for an interrupted put.
    pub size_hint: Option<u64>,
    /// How long the put may make no progress before it fails; the cluster's default when absent. This limit
    /// covers the source, too: the put fails when the source gives no bytes for this time. The whole put of a
    /// large object may take longer.
    pub timeout: Option<Duration>,
}

/// The options of a get.
#[derive(Clone, Debug, Default)]
pub struct GetOptions {
    /// The range of bytes to read; the whole object when absent. The range is cut at the end of the object.
    pub range: Option<Range<u64>>,
    /// Time limit of each lookup and of each attempt to read a stripe; the cluster's default when absent. After a first
    /// failure, a stripe is tried again for this time.
    pub timeout: Option<Duration>,
}
