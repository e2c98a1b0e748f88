//! Object lock. Each version that leaves its bucket needs a [`Released`], and only [`VersionLayer::release`] makes one.

use proto::time::Period;
use proto::{BucketId, ErrorCode, ObjectKey, Timestamp, wire};
use wire::outcome::Outcome;
use wire::{Hold, LockMode, Retention};

use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::invariant::Invariant;
use crate::db::tx::Tx;
use crate::versions::older::find_version;
use crate::versions::{VersionLayer, no_such_object};

/// Proof that no lock keeps the version.
pub(crate) struct Released<'a>(&'a wire::ObjectRow);

impl<'a> Released<'a> {
    pub(crate) fn row(&self) -> &'a wire::ObjectRow {
        self.0
    }
}

impl VersionLayer {
    /// The one gate. `bypass` overrides a retention in GOVERNANCE mode, and nothing else.
    pub(crate) fn release<'a>(&self, row: &'a wire::ObjectRow, bypass: bool) -> Result<Released<'a>> {
        let lock = row.lock();
        if lock.is_held() {
            return Err(refuse(ErrorCode::Locked, "the version is under a legal hold: have it lifted first"));
        }
        match lock.retention_at(self.retention_time()) {
            Some(retention) if !yields(retention, bypass) => Err(self.retained(retention)),
            _ => Ok(Released(row)),
        }
    }

    /// Releases a version of a bucket that can have no locked versions. The command has begun its changes, so it cannot be refused.
    pub(crate) fn release_unlocked<'a>(&self, row: &'a wire::ObjectRow) -> Result<Released<'a>> {
        self.release(row, false).map_err(|error| Invariant::LockedBucket.broken(error).into())
    }

    /// The earlier lock of a version, but with those parts of its present lock that a recovery may not weaken.
    pub(crate) fn restored_lock(
        &self,
        then: Option<wire::Lock>,
        now: wire::Lock,
        unlocks: bool,
    ) -> Option<wire::Lock> {
        let mut lock = then.unwrap_or_default();
        let earlier = lock.retention.unwrap_or_default();
        if let Some(present) = now.retention_at(self.retention_time())
            && (earlier.mode < present.mode || earlier.until_ms < present.until_ms)
            && (present.mode() == LockMode::Compliance || !unlocks)
        {
            lock.retention = Some(present);
        }
        if now.hold() == Hold::SetByOperator || now.is_held() && !lock.is_held() && !unlocks {
            lock.hold = now.hold;
        }
        (then.is_some() || lock != wire::Lock::default()).then_some(lock)
    }

    /// Refuses to delete a whole bucket that may have locked versions.
    pub(crate) fn check_unlocked(&self, bucket: &wire::BucketRow) -> Result<()> {
        let Some(lock) = bucket.lock.filter(|_| bucket.objects > 0 || bucket.older_versions > 0) else {
            return Ok(());
        };
        let (name, until) = (&bucket.name, Timestamp::from_millis(lock.retained_until_ms));
        let sentence = match lock.holds {
            0 if until <= self.retention_time() => return Ok(()),
            0 => format!("bucket {name} has retentions until {until}: it cannot be deleted before"),
            holds => format!(
                "bucket {name} has versions under a legal hold ({holds}): have the holds lifted first"
            ),
        };
        Err(refuse(ErrorCode::Locked, sentence))
    }

    /// Checks the lock that a new object or upload asks for.
    pub(crate) fn check_new_lock(
        &self,
        bucket: &wire::BucketRow,
        facts: Option<&wire::S3Facts>,
    ) -> Result<()> {
        let Some(lock) = facts.and_then(|facts| facts.lock) else { return Ok(()) };
        let settings = self.lock_settings(bucket).ok_or_else(|| without_lock(bucket))?;
        if Hold::try_from(lock.hold).is_err() || lock.hold() == Hold::SetByOperator {
            return Err(invalid("a new object cannot have this kind of legal hold"));
        }
        lock.retention.map_or(Ok(()), |retention| self.check_retention(settings, retention))
    }

    /// Gives a new version the default retention of its bucket, unless it has its own, and counts its lock.
    pub(crate) fn lock_new_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        row: &mut wire::ObjectRow,
    ) -> Result<()> {
        let Some(settings) = self.bucket_rows().get(&bucket).and_then(|bucket| bucket.lock) else {
            return Ok(());
        };
        if let Some(default) = settings.default_retention {
            let until_ms = tx.now.as_millis().saturating_add(default.period_ms);
            let lock = row.s3.get_or_insert_default().lock.get_or_insert_default();
            lock.retention.get_or_insert(Retention { mode: default.mode, until_ms });
        }
        self.count_lock(tx, bucket, wire::Lock::default(), row.lock())
    }

    pub(crate) fn set_lock(&mut self, tx: &mut Tx<'_>, set: wire::SetLock) -> Result<Outcome> {
        let key = ObjectKey::parse(set.key.clone())?;
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        let settings = self.lock_settings(bucket).ok_or_else(|| without_lock(bucket))?;
        let bucket = BucketId(bucket.id);
        let found =
            find_version(&tx.view(), bucket, key.as_bytes(), set.version)?.filter(|row| !row.is_marker);
        let found = found.ok_or_else(|| no_such_object(&set.bucket, &key))?;
        let (before, mut after) = (found.lock(), found.lock());
        let by_operator = tx.caller.as_ref().is_some_and(wire::Holder::is_operator);
        if let Some(retention) = set.retention {
            // No restore could remove this lock from an intruder's version, so a freeze prevents it.
            let is_strict = |retention: Retention| retention.mode() == LockMode::Compliance;
            let was_strict = before.retention_at(self.retention_time()).is_some_and(is_strict);
            if is_strict(retention) && !was_strict && !by_operator {
                self.check_writable(&set.tenant, false)?;
            }
            after.retention = Some(retention).filter(|retention| *retention != Retention::default());
            if let Some(old) = before.retention_at(self.retention_time())
                && (retention.mode != old.mode || retention.until_ms < old.until_ms)
                && !yields(old, set.bypass)
            {
                return Err(self.retained(old));
            }
            after.retention.map_or(Ok(()), |retention| self.check_retention(settings, retention))?;
        }
        if let Some(is_wanted) = set.hold {
            after.set_hold(next_hold(before.hold(), is_wanted, by_operator, set.bypass)?);
        }
        tx.extension = extended_until_ms(before, after).map(|until_ms| (set.bucket, until_ms));
        let mut row = found.clone();
        row.s3.get_or_insert_default().lock = Some(after);
        self.change_version(tx, bucket, key.as_bytes(), &found, &row)?;
        Ok(Outcome::Done(true))
    }

    pub(crate) fn set_bucket_lock(&mut self, tx: &mut Tx<'_>, set: wire::SetBucketLock) -> Result<Outcome> {
        self.protected()?;
        let bucket = self.bucket(&set.tenant, &set.bucket)?;
        if bucket.versioning() != wire::Versioning::Enabled {
            let sentence =
                format!("object lock needs versions: enable the versioning of bucket {} first", bucket.name);
            return Err(refuse(ErrorCode::WrongBucketState, sentence));
        }
        let mut lock = bucket.lock.unwrap_or_default();
        lock.longest_retention_ms = set.longest_retention_ms.unwrap_or(lock.longest_retention_ms);
        if let Some(default) = set.default_retention {
            lock.default_retention =
                Some(default).filter(|default| *default != wire::DefaultRetention::default());
        }
        if let Some(default) = lock.default_retention {
            if default.period_ms == 0 {
                return Err(invalid("a default retention needs a period"));
            }
            check_period(default.mode(), default.period_ms, self.longest_ms(lock.longest_retention_ms))?;
        }
        let id = BucketId(bucket.id);
        self.change_bucket(tx, id, |row| row.lock = Some(lock))?;
        Ok(Outcome::Done(true))
    }

    /// Whether the change weakens the default retention of a bucket, or sets its longest retention. A lower limit makes
    /// backups fail, and a higher one lets a stolen key fill the disks for years.
    pub(crate) fn weakens_bucket_lock(&self, set: &wire::SetBucketLock) -> bool {
        let Ok(bucket) = self.bucket(&set.tenant, &set.bucket) else { return false };
        let old = bucket.lock.and_then(|lock| lock.default_retention);
        set.longest_retention_ms.is_some()
            || old.zip(set.default_retention).is_some_and(|(old, new)| is_weaker_default(new, old))
    }

    fn check_retention(&self, settings: wire::BucketLock, retention: Retention) -> Result<()> {
        let period_ms = retention.until_ms.saturating_sub(self.totals.cluster_time_ms);
        check_period(retention.mode(), period_ms, settings.longest_retention_ms)
    }

    pub(crate) fn count_lock(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        before: wire::Lock,
        after: wire::Lock,
    ) -> Result<()> {
        if before == after {
            return Ok(());
        }
        // A version that returns with a lock may give its bucket object lock.
        let enables_versioning = self.level() >= proto::Level::SOUND_RESTORES;
        Ok(self.change_bucket(tx, bucket, |row| {
            if enables_versioning {
                row.set_versioning(wire::Versioning::Enabled);
            }
            let sums = row.lock.get_or_insert_default();
            sums.holds =
                sums.holds.saturating_add(after.is_held().into()).saturating_sub(before.is_held().into());
            sums.retained_until_ms = sums.retained_until_ms.max(after.retention.unwrap_or_default().until_ms);
        })?)
    }

    fn retained(&self, retention: Retention) -> Error {
        let longer = match self.protection().held_back_ms {
            0 => String::new(),
            ms => format!(", and for {} of held-back time", Period(ms)),
        };
        let way =
            if yields(retention, true) { "only a bypass overrides that" } else { "nobody can shorten that" };
        refuse(ErrorCode::Locked, format!("the version is locked in mode {retention}{longer}: {way}"))
    }
}

pub(crate) fn is_weaker_default(new: wire::DefaultRetention, old: wire::DefaultRetention) -> bool {
    new.mode() < old.mode() || new.period_ms < old.period_ms
}

fn yields(retention: Retention, bypass: bool) -> bool {
    bypass && retention.mode() == LockMode::Governance
}

fn next_hold(hold: Hold, is_wanted: bool, by_operator: bool, bypass: bool) -> Result<Hold> {
    match (hold, is_wanted) {
        (_, true) if by_operator => Ok(Hold::SetByOperator),
        (Hold::SetByOperator, true) => Ok(hold),
        (_, true) => Ok(Hold::Set),
        (Hold::SetByOperator, false) if !by_operator => {
            Err(refuse(ErrorCode::Locked, "an operator has set this legal hold, and only operators lift it"))
        }
        (Hold::Set | Hold::SetByOperator, false) if !bypass => {
            Err(refuse(ErrorCode::Locked, "lifting a legal hold takes the right to bypass locks"))
        }
        (_, false) => Ok(Hold::Lifted),
    }
}

fn check_period(mode: LockMode, period_ms: u64, longest_ms: u64) -> Result<()> {
    if mode == LockMode::None {
        return Err(invalid("a retention has the mode GOVERNANCE or COMPLIANCE"));
    }
    if period_ms > longest_ms {
        return Err(invalid(format!(
            "the longest retention of this bucket is {}: choose a shorter one, or ask the operators to raise it",
            Period(longest_ms)
        )));
    }
    Ok(())
}

fn without_lock(bucket: &wire::BucketRow) -> Error {
    refuse(ErrorCode::WrongBucketState, format!("bucket {} has no object lock: enable it first", bucket.name))
}

/// The new end of the retention, if the lock has only become longer.
pub(crate) fn extended_until_ms(before: wire::Lock, after: wire::Lock) -> Option<u64> {
    let (old, new) = before.retention.zip(after.retention)?;
    (before.hold == after.hold && old.mode == new.mode && old.until_ms < new.until_ms).then_some(new.until_ms)
}
