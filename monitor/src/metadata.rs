//! The kinds of rows in a tenant's metadata. Each kind goes away by other means, so the advice for a full volume depends on them.

use proto::wire;

/// A kind of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind {
    /// Versions, also deleted ones, with their extents, and all rows that are not counted apart.
    Objects,
    /// The stored replies of requests.
    Replies,
    /// Uploads and their parts.
    Uploads,
    /// Audit records and sessions of the portal.
    Audit,
    /// The names of changed versions, for vaults.
    Feed,
}

impl RowKind {
    /// The bytes of each kind in a tenant's share of `bytes`.
    pub fn split(bytes: u64, charges: wire::Charges) -> [(Self, u64); 5] {
        let apart = charges.passing_bytes() + charges.upload_bytes;
        [
            (Self::Objects, bytes.saturating_sub(apart)),
            (Self::Replies, charges.reply_bytes),
            (Self::Uploads, charges.upload_bytes),
            (Self::Audit, charges.audit_bytes),
            (Self::Feed, charges.feed_bytes),
        ]
    }

    /// The kind with the most bytes. It is `Objects` if the leader is too old to tell the charges.
    pub fn largest(bytes: u64, charges: Option<wire::Charges>) -> (Self, u64) {
        let mut largest = (Self::Objects, 0);
        for part in Self::split(bytes, charges.unwrap_or_default()) {
            if part.1 > largest.1 {
                largest = part;
            }
        }
        largest
    }

    /// The rows of this kind, for a sentence.
    pub fn in_words(self) -> &'static str {
        match self {
            Self::Objects => "objects",
            Self::Replies => "stored replies",
            Self::Uploads => "uploads",
            Self::Audit => "audit records and sessions of the portal",
            Self::Feed => "the feed of changes for vaults",
        }
    }

    /// The steps that free rows of this kind, or stop their growth.
    pub fn advice(self, tenant: &str) -> String {
        let slow_down = format!(
            "slow the tenant down: clusterctl tenant limit {tenant} --requests COUNT; or stop its writes: clusterctl tenant freeze {tenant}"
        );
        match self {
            Self::Objects => format!("delete objects, then clusterctl tenant purge {tenant}"),
            Self::Replies => {
                format!("stored replies go after an hour, and no purge frees them, so {slow_down}")
            }
            Self::Uploads => format!(
                "the rows of completed uploads go after a week; abort needless open ones: clusterctl --tenant {tenant} upload ls"
            ),
            Self::Audit | Self::Feed => format!("no purge frees these rows, so {slow_down}"),
        }
    }
}
