//! The rules by which recoveries agree with each other. The state machine, the vault's restore and the salvage all ask here.
//!
//! A backup, a recovery point and the shards on the disks each know a part of a key's story. The date of a content cannot order
//! them, since a restore makes an old content current again. So they are ordered by the time of the *decision* that has made a
//! version current. `docs/internals/decisions/0044-recoveries-are-ordered-by-decisions.md` has the reasons.

use std::fmt;

use crate::sites::{level_of_rows, vault_level};
use crate::text::quoted;
use crate::wire::change_request::Change;
use crate::wire::{
    Activity, Actor, CopyRow, CopyRows, MarkCopy, NotePull, Point, Restore, RestoreCounts, ReturnVersions,
    Sieve, TakeOver, TakeOverByTenant, TenantTime,
};
use crate::{Level, Timestamp};

/// A client begins a put within this time after the time in the put's id.
const LEASE_USE_MS: u64 = 1000;
/// A put that is slower than this is taken for an earlier one.
const SLOW_PUT_BYTES_PER_MS: u64 = 1000;

/// Whether a put may have been committed after a recovery point. Its shards only tell when it began.
///
/// If the point lacks an earlier put, that object was deleted before the point, or was never committed.
pub fn may_follow_point(began_ms: u64, bytes: u64, point_ms: u64) -> bool {
    began_ms.saturating_add(LEASE_USE_MS).saturating_add(bytes / SLOW_PUT_BYTES_PER_MS) >= point_ms
}

impl Restore {
    /// An upper bound of the versions that the restore needs, and that are purged. `None` if nothing of its time is purged.
    pub fn purged_versions(&self, complete_from_ms: u64, activity: &[Activity]) -> Option<u64> {
        if self.as_of_ms >= complete_from_ms {
            return None;
        }
        let is_purged = |hour: &&Activity| {
            let is_selected = self.bucket.is_empty() || hour.bucket.is_empty() || hour.bucket == self.bucket;
            is_selected && hour.last_ms > self.as_of_ms && hour.first_ms <= complete_from_ms
        };
        Some(activity.iter().filter(is_purged).map(|hour| hour.lost.unwrap_or_default().versions).sum())
    }

    /// Whether a restore of some keys finds none of them at its time. `plan` has the counts of its whole plan.
    pub fn matches_nothing(&self, plan: &RestoreCounts) -> bool {
        let lacks_earlier = plan.existed == Some(0) && !self.removes_newer;
        !self.prefix.is_empty() && (plan.versions_read == 0 || lacks_earlier)
    }
}

impl CopyRow {
    /// The time at which the version last became current.
    pub fn current_since_ms(&self) -> u64 {
        if self.decided_ms == 0 { self.object().written_ms() } else { self.decided_ms }
    }
}

impl Point {
    /// The source had made all changes of the point before this time. An older point has only the vault's time.
    pub fn of_source_ms(&self) -> u64 {
        if self.source_ms == 0 { self.time_ms } else { self.source_ms }
    }
}

impl CopyRows {
    pub(crate) fn level(&self) -> Level {
        if self.removals.is_empty() { level_of_rows(&self.added) } else { Level::EXACT_RECOVERIES }
    }
}

impl MarkCopy {
    pub(crate) fn level(&self) -> Level {
        match &self.completion {
            Some(completion) if completion.source_ms != 0 => Level::EXACT_RECOVERIES,
            _ => Level::VAULT,
        }
    }
}

impl NotePull {
    pub(crate) fn level(&self) -> Level {
        if self.source_ms != 0 {
            return Level::EXACT_RECOVERIES;
        }
        vault_level(self.state.iter().any(|state| !state.frozen.is_empty()))
    }
}

impl fmt::Display for ReturnVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = self.collection.clone().unwrap_or_default();
        let time = Timestamp::from_millis(self.point_ms).to_exact_string();
        write!(f, "{} has its changes until {time} back", quoted(of.to_string()))
    }
}

impl Change {
    /// The take-over in which these tenants have their own times.
    pub fn take_over(take_over: TakeOver, tenants: Vec<TenantTime>) -> Self {
        if tenants.is_empty() {
            Self::TakeOver(take_over)
        } else {
            Self::TakeOverByTenant(TakeOverByTenant { take_over: Some(take_over), tenants })
        }
    }

    /// The reverse of [`take_over`](Self::take_over). `None` for other changes.
    pub fn as_take_over(&self) -> Option<(TakeOver, &[TenantTime])> {
        match self {
            Self::TakeOver(take_over) => Some((*take_over, &[])),
            Self::TakeOverByTenant(it) => Some((it.take_over.unwrap_or_default(), &it.tenants)),
            _ => None,
        }
    }
}

impl fmt::Display for TakeOverByTenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.take_over.unwrap_or_default())?;
        self.tenants.iter().try_for_each(|tenant| write!(f, "; {tenant}"))
    }
}

impl fmt::Display for TenantTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |ms| Timestamp::from_millis(ms).to_exact_string();
        let tenant = quoted(&self.tenant);
        if self.authors.is_empty() {
            return write!(f, "tenant {tenant} as of {}", time(self.as_of_ms));
        }
        let authors =
            Vec::from_iter(self.authors.iter().map(|actor| quoted(actor.to_string()))).join(" and ");
        write!(f, "tenant {tenant} without the changes by {authors} after {}", time(self.as_of_ms))?;
        if self.prepared_ms != 0 {
            write!(f, ", and with the settings of {}", time(self.prepared_ms))?;
        }
        Ok(())
    }
}

impl From<Restore> for TenantTime {
    fn from(Restore { tenant, as_of_ms, authors, prepared_ms, .. }: Restore) -> Self {
        Self { tenant, as_of_ms, authors, prepared_ms }
    }
}

impl TenantTime {
    /// The time of the tenant's points, if the other tenants get those of `common_ms`.
    pub fn points_ms(&self, common_ms: u64) -> u64 {
        if self.authors.is_empty() { self.as_of_ms } else { common_ms }
    }

    /// The time of the settings of its buckets. A vault does not know who has changed a setting.
    pub fn settings_ms(&self) -> u64 {
        if self.prepared_ms == 0 { self.as_of_ms } else { self.prepared_ms.min(self.as_of_ms) }
    }

    /// Whether an intruder may have this access key: he has used it, or it is from his time.
    pub fn distrusts(&self, id: &str, created_ms: u64) -> bool {
        !self.authors.is_empty()
            && (created_ms > self.settings_ms() || self.authors.iter().any(|actor| actor.access_key == id))
    }

    fn leaves_out(&self, author: u64, time_ms: u64) -> bool {
        time_ms > self.as_of_ms && self.authors.iter().map(Actor::author_id).any(|id| id == author)
    }
}

/// The fate of a row of a vault in a recovery that leaves out the changes of some authors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sifted {
    /// The recovery does not have the row.
    Absent,
    /// The row is as in the point.
    Kept,
    /// The row is uncovered or brought back, which is a new decision.
    Revived,
}

impl Sieve {
    /// Judges the next version. The rows come in their order, and have their `stay`. Those of all points up to `point` must pass.
    pub fn sift(&mut self, row: &CopyRow, point: u64, without: &TenantTime) -> Sifted {
        let object = row.object();
        let stay = row.stay.unwrap_or_default();
        if stay.arrived > point {
            return Sifted::Absent;
        }
        if self.key != object.key {
            *self = Self { key: object.key.clone(), ..Self::default() };
        } else if self.version == object.version {
            // A version has a further row for each earlier state of its tags and its lock.
            return Sifted::Absent;
        }
        self.version = object.version;

        let is_below_theirs = self.is_theirs;
        self.is_theirs = without.leaves_out(row.author, object.modified_ms);
        if self.is_theirs {
            return Sifted::Absent;
        }
        let has_left_since = stay.left_ms > without.as_of_ms;
        let fate = if stay.includes(point) {
            if is_below_theirs { Sifted::Revived } else { Sifted::Kept }
        } else if without.leaves_out(stay.left_by, stay.left_ms) || (stay.left_by == 0 && has_left_since) {
            // A removal whose author is unknown may be theirs.
            Sifted::Revived
        } else if is_below_theirs && (has_left_since || !object.named) {
            // An honest rule has expired the version because theirs lay on top. Or they have replaced a successor that the vault never saw.
            Sifted::Revived
        } else {
            Sifted::Absent
        };
        if fate == Sifted::Absent || object.named {
            return fate;
        }
        // A key has one version `null`.
        if std::mem::replace(&mut self.has_null, true) { Sifted::Absent } else { fate }
    }
}

#[cfg(test)]
mod tests {
    use super::Sifted::{Absent, Kept, Revived};
    use super::*;
    use crate::wire::{Object, Stay};

    const POINT: u64 = 5;
    const SINCE_MS: u64 = 100;

    fn actor(id: &str) -> Actor {
        Actor { access_key: id.into(), ..Default::default() }
    }

    /// A version whose number is its time. `left` has the author and the time of its removal.
    fn row(version: u64, named: bool, author: &str, left: Option<(&str, u64)>) -> CopyRow {
        let mut stay = Stay { arrived: 1, ..Default::default() };
        if let Some((by, left_ms)) = left {
            let left_by = if by.is_empty() { 0 } else { actor(by).author_id() };
            stay = Stay { left: POINT, left_by, left_ms, ..stay };
        }
        let object = Object { key: "a".into(), version, modified_ms: version, named, ..Default::default() };
        CopyRow { author: actor(author).author_id(), stay: Some(stay), ..object.into() }
    }

    fn sift(rows: &[CopyRow]) -> Vec<Sifted> {
        let without = TenantTime { as_of_ms: SINCE_MS, authors: vec![actor("THIEF")], ..Default::default() };
        let mut sieve = Sieve::default();
        rows.iter().map(|row| sieve.sift(row, POINT, &without)).collect()
    }

    /// The intruder's versions go, and those that he has replaced or deleted return. Earlier work with his key stays.
    #[test]
    fn only_their_changes_are_left_out() {
        let replaced = [row(110, false, "THIEF", None), row(50, false, "THIEF", Some(("THIEF", 110)))];
        assert_eq!(sift(&replaced), [Absent, Revived]);
        let covered = [row(110, true, "THIEF", None), row(50, true, "A", None), row(40, true, "A", None)];
        assert_eq!(sift(&covered), [Absent, Revived, Kept]);
        assert_eq!(sift(&[row(50, false, "A", Some(("THIEF", 110)))]), [Revived]);
        assert_eq!(sift(&[row(50, false, "A", Some(("", 110)))]), [Revived]);
    }

    /// Honest edits and deletions stay, also after the intruder's.
    #[test]
    fn honest_changes_stay() {
        let edited = [
            row(120, false, "A", None),
            row(110, false, "THIEF", Some(("A", 120))),
            row(50, false, "A", Some(("THIEF", 110))),
        ];
        assert_eq!(sift(&edited), [Kept, Absent, Absent]);
        assert_eq!(sift(&[row(50, false, "A", Some(("A", 110)))]), [Absent]);
        assert_eq!(sift(&[row(110, true, "THIEF", None), row(50, true, "A", Some(("A", 60)))]), [Absent; 2]);
    }

    /// A large put may still have been running at a point that a small one has long preceded.
    #[test]
    fn long_puts_may_follow_a_point() {
        assert!(!may_follow_point(0, 9000, 60_000));
        assert!(may_follow_point(0, 500 << 20, 60_000));
    }
}
