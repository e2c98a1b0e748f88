//! Actors, losses and restores, and their text forms. The audit log contains these texts, so they change only with a new level.

use std::fmt;

use crate::change::path;
use crate::text::quoted;
use crate::wire::{Actor, LedgerStatus, LossLimit, OnFullDisks, Quantity, Restore};
use crate::{Serial, Timestamp};

impl Quantity {
    /// One version of this size.
    pub fn version(bytes: u64) -> Self {
        Self { versions: 1, bytes }
    }

    /// Adds `other`, saturating.
    pub fn add(&mut self, other: Self) {
        self.versions = self.versions.saturating_add(other.versions);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    /// The rest without `other`, saturating.
    #[must_use]
    pub fn less(self, other: Self) -> Self {
        Self {
            versions: self.versions.saturating_sub(other.versions),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

impl LossLimit {
    /// Whether these losses are above the limit.
    pub fn is_exceeded_by(&self, lost: Quantity) -> bool {
        self.versions.is_some_and(|max| lost.versions > max) || self.bytes.is_some_and(|max| lost.bytes > max)
    }
}

impl LedgerStatus {
    /// Whether the tenant's writes are refused, because its deleted versions take too much space.
    pub fn is_refused(&self) -> bool {
        self.uses_more_than(1)
    }

    /// Whether the tenant's deleted versions take more than half of the space that they may.
    pub fn is_half_used(&self) -> bool {
        self.uses_more_than(2)
    }

    fn uses_more_than(&self, divisor: u64) -> bool {
        let is_above = |used: u64, max: Option<u64>| max.is_some_and(|max| used > max / divisor);
        self.ledger.as_ref().is_some_and(|ledger| {
            is_above(ledger.deleted_bytes, self.deleted_bytes_max)
                || is_above(ledger.row_bytes, self.row_bytes_max)
        })
    }
}

impl Actor {
    /// The stored identity of the cluster when it deletes by an expiry rule. It is a part of the format.
    pub const EXPIRY_RULES: &str = "expiry rules";
    /// The stored identity of the cluster when it changes a bucket for a restore. It is a part of the format.
    pub const RESTORE: &str = "a restore";

    /// The command that stops this actor, unless the actor is the cluster itself.
    pub fn stop_command(&self) -> Option<String> {
        let (id, serial) = (&self.access_key, Serial::new(&self.serial));
        let of_key = (!id.is_empty()).then(|| format!("clusterctl s3 key suspend {id}"));
        of_key.or_else(|| (!self.serial.is_empty()).then(|| format!("clusterctl cert revoke {serial}")))
    }
}

impl OnFullDisks {
    /// The name in commands and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Undecided => "undecided",
            Self::RefuseWrites => "refuse-writes",
            Self::PurgeEarly => "purge-early",
        }
    }
}

/// `access key AKIA1`, `certificate 01ab of tenant/dijon`, or `expiry rules`.
impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { identity, serial, access_key } = self;
        if !access_key.is_empty() {
            write!(f, "access key {access_key}")
        } else if !serial.is_empty() {
            write!(f, "certificate {} of {identity}", Serial::new(serial))
        } else {
            f.write_str(if identity.is_empty() { "an unknown caller" } else { identity })
        }
    }
}

impl fmt::Display for LossLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts =
            [self.versions.map(|n| format!("{n} versions")), self.bytes.map(|n| format!("{n} bytes"))];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        if parts.is_empty() {
            return f.write_str("none");
        }
        write!(
            f,
            "{} in 24 hours, then {}",
            parts.join(" or "),
            if self.suspends { "suspend" } else { "freeze" }
        )
    }
}

impl crate::wire::Task {
    /// The refusal to thaw the tenant that this task is restoring.
    pub fn refusal_of_thaw(&self) -> crate::Failure {
        let Self { id, tenant, .. } = self;
        let text = format!(
            "task {id} is still restoring tenant {tenant}, and would undo new writes: wait for it, or type `clusterctl task cancel {id}`"
        );
        crate::Failure::new(crate::ErrorCode::Locked, text)
    }
}

impl Restore {
    /// The level from which all servers know the fields of this restore.
    pub fn level(&self) -> crate::Level {
        if self.is_by_author() || self.prepared_ms != 0 || self.undoes_edits {
            crate::Level::AUTHORS
        } else if self.is_key || !self.prefix.is_empty() {
            crate::Level::HISTORIES
        } else {
            crate::Level::RECOVERY
        }
    }

    /// Whether the restore undoes only the changes of some authors.
    pub fn is_by_author(&self) -> bool {
        !self.authors.is_empty()
    }

    /// Whether the restore is about this key of its bucket.
    pub fn covers(&self, key: &[u8]) -> bool {
        selects(&self.prefix, self.is_key, key)
    }

    /// `key "a" of `, `prefix "a/" of `, or nothing for whole buckets.
    pub fn part_text(&self) -> String {
        match (self.prefix.is_empty(), self.is_key) {
            (true, _) => String::new(),
            (false, true) => format!("key {} of ", quoted(&self.prefix)),
            (false, false) => format!("prefix {} of ", quoted(&self.prefix)),
        }
    }
}

/// Whether a recovery of this prefix is about `key`. With `is_key`, the prefix is the one key to recover.
pub fn selects(prefix: &[u8], is_key: bool, key: &[u8]) -> bool {
    if is_key { key == prefix } else { key.starts_with(prefix) }
}

impl fmt::Display for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            tenant,
            bucket,
            as_of_ms,
            removes_newer,
            into,
            unlocks,
            keeps_buckets,
            prefix: _,
            is_key: _,
            authors,
            prepared_ms,
            undoes_edits,
        } = self;
        f.write_str(&self.part_text())?;
        if bucket.is_empty() {
            write!(f, "tenant {}", quoted(tenant))?;
        } else {
            write!(f, "bucket {}", path(tenant, bucket))?;
        }
        write!(f, " as of {}", Timestamp::from_millis(*as_of_ms).to_exact_string())?;
        for (place, author) in authors.iter().enumerate() {
            let words = if place == 0 { ", only the later changes by" } else { " and" };
            write!(f, "{words} {}", quoted(author.to_string()))?;
        }
        if *prepared_ms != 0 {
            write!(
                f,
                ", and their preparation after {}",
                Timestamp::from_millis(*prepared_ms).to_exact_string()
            )?;
        }
        f.write_str(if *undoes_edits { ", also below the edits of others" } else { "" })?;
        if !into.is_empty() {
            write!(f, ", into the new bucket {}", quoted(into))?;
        }
        f.write_str(if *removes_newer { ", deleting newer keys and versions" } else { "" })?;
        f.write_str(if *keeps_buckets { ", keeping all buckets" } else { "" })?;
        f.write_str(if *unlocks { ", undoing later locks" } else { "" })
    }
}
