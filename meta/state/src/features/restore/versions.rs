//! Restores the versions of a bucket.
//!
//! The versions of a key are handled from the newest to the oldest, and the bucket is consistent after each of them. So a step
//! may end anywhere, and a key may have any number of versions. The *top* is the newest version that existed at the time of the
//! restore.
//!
//! A deleted version returns in place, with its id and its time. Only if a newer version stays above the top, the top is copied
//! into a new current version. No bytes move in either case.

use env::StorageError;
use proto::limits::NULL_VERSION;
use proto::{BucketId, wire};

use super::{Step, raise, review};
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::restore::buckets::bucket_for;
use crate::globals::bounds::work_of;
use crate::guards::GuardLayer;
use crate::tenants::quota::Usage;
use crate::versions::ObjectEntry;
use crate::versions::contents::share;
use crate::versions::older::{find_version, newest_older, rewrite_version, with, with_access};
use crate::versions::past::{Past, copy_of};
use crate::versions::walk::Found;

/// Newer keys that are named.
const EXAMPLES_MAX: usize = 5;
/// Newer delete markers that are removed from above the top. With more of them, the top is copied.
const MARKERS_MAX: usize = 4;

/// The id under which clients know a version.
fn id_of(row: &wire::ObjectRow) -> u64 {
    if row.named { row.version } else { NULL_VERSION }
}

/// Handles at most `limit` versions behind the position of the step, and returns their number. Returns `limit` if large rows
/// have ended the step early.
pub(super) fn restore_versions(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    limit: usize,
    was_deleted: bool,
) -> Result<usize> {
    let (found, is_full) = step.read_on(state, tx, limit)?;
    let count = if is_full { limit } else { found.len() };
    let has_history = step.walk().has_history(&tx.view(), &found)?;
    for found in found {
        tx.work += work_of(&found.row);
        review::look_at(state, tx, step, &found)?;
        let position = &mut step.progress;
        if position.key != found.key {
            position.key = found.key.clone();
            (position.has_top, position.has_null, position.is_newer) = (false, false, false);
        }
        position.version = found.row.version;
        raise(&mut step.counts.versions_read, true);
        let earlier = if was_deleted { None } else { version_then(state, tx, step, &found, has_history)? };
        // A key has one `null` version at a time, even if wrong clocks make it seem otherwise.
        if let Some(earlier) = earlier.filter(|row| row.named || !step.progress.has_null) {
            step.progress.has_null |= !earlier.named;
            if let Some(existed) = &mut step.counts.existed {
                raise(existed, !earlier.is_marker);
            }
            restore_version(state, tx, step, &found, &earlier)?;
        } else if found.table != t::DELETED && step.restore.into.is_empty() {
            handle_newer(state, tx, step, &found)?;
        }
    }
    Ok(count)
}

/// The version with the tags, the ACL and the lock that it had at the time of the restore; `None` if it did not exist then.
fn version_then(
    state: &GuardLayer,
    tx: &Tx<'_>,
    step: &Step<'_>,
    found: &Found,
    has_history: bool,
) -> Result<Option<wire::ObjectRow>> {
    let (wire::Restore { tenant, as_of_ms, .. }, Found { key, row, .. }) = (step.restore, found);
    let subject = has_history.then(|| t::version_history(tenant, &step.progress.bucket, key, row.version));
    Ok(match state.version_at(tx, row, subject.as_deref(), *as_of_ms)? {
        Past::Absent => None,
        Past::Unchanged => Some(row.clone()),
        Past::Changed(earlier) => {
            Some(with(&with_access(row, earlier.is_public), Some(earlier.tags), earlier.lock))
        }
    })
}

/// Keeps or deletes a version that did not exist at the time of the restore.
fn handle_newer(state: &mut GuardLayer, tx: &mut Tx<'_>, step: &mut Step<'_>, found: &Found) -> Result<()> {
    let (bucket, key) = (bucket_for(state, tx, step, false)?, &found.key);
    // This step may have deleted a `null` version already, to make room for an older one.
    let Some(row) = live(tx, bucket, key, &found.row)? else { return Ok(()) };
    if found.table == t::OBJECTS && !step.progress.is_newer {
        step.progress.is_newer = true;
        step.count_newer_key();
    }
    if step.restore.removes_newer {
        if remove_version(state, tx, step, bucket, &row)? {
            return Ok(());
        }
        raise(&mut step.counts.locks_kept, true);
        if ObjectEntry::read(tx, bucket, key)?.version() == Some(row.version) {
            // A delete marker hides the locked version.
            state.delete_version(tx, bucket, key, 0, false)?;
        }
    }
    step.keep(&row);
    Ok(())
}

/// Deletes a version of the present key, unless its lock prevents that. Returns whether it is deleted.
pub(super) fn remove_version(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    bucket: BucketId,
    row: &wire::ObjectRow,
) -> Result<bool> {
    let key = step.progress.key.clone();
    if state.release(row, false).is_err() {
        let unlocked = with(row, None, state.restored_lock(None, row.lock(), step.restore.unlocks));
        if state.release(&unlocked, false).is_err() {
            return Ok(false);
        }
        state.change_version(tx, bucket, &key, row, &unlocked)?;
        raise(&mut step.counts.unlocked, true);
    }
    state.delete_version(tx, bucket, &key, id_of(row), false)?;
    raise(&mut step.counts.removed_versions, true);
    Ok(true)
}

/// Puts back a version that existed at the time of the restore, with the tags, the ACL and the lock that it had.
fn restore_version(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    found: &Found,
    earlier: &wire::ObjectRow,
) -> Result<()> {
    let (into, Found { key, row, .. }) = (&step.restore.into, found);
    let is_top = !std::mem::replace(&mut step.progress.has_top, true) && !row.is_marker;
    if !into.is_empty() {
        return if is_top {
            copy_to_top(state, tx, step, found, earlier).map(|()| step.count_object(row))
        } else {
            Ok(())
        };
    }
    let bucket = bucket_for(state, tx, step, row.named || row.is_marker)?;
    if is_top && step.progress.is_newer {
        step.counts.newer_keys = step.counts.newer_keys.saturating_sub(1);
        let path = step.path();
        step.counts.newer_examples.retain(|example| *example != path);
    }
    // An earlier restore or undelete may have copied the top already. An older version with the same content does not count,
    // since the versions between the two return above it.
    let is_copy = |it: &wire::ObjectRow| it.version > row.version && copy_of(it) == copy_of(earlier);
    let is_current = |tx: &Tx<'_>| {
        let latest = ObjectEntry::read(tx, bucket, key)?.row;
        Ok::<_, StorageError>(latest.is_some_and(|it| it.version == row.version || is_copy(&it)))
    };
    let was_current = is_top && is_current(tx)?;
    if was_current && found.table == t::DELETED && !row.named && !step.restore.removes_newer {
        return Ok(());
    }
    let is_back = found.table == t::DELETED && put_back(state, tx, step, bucket, found, earlier, is_top)?;
    if is_back || found.table != t::DELETED {
        restore_properties(state, tx, step, bucket, found, earlier)?;
    }
    if !is_top {
        raise(&mut step.counts.older_versions, is_back);
        return Ok(());
    }
    if !was_current {
        remove_newer_markers(state, tx, step, bucket)?;
        if !is_current(tx)? {
            copy_to_top(state, tx, step, found, earlier)?;
        }
    }
    if is_back || !was_current || found.table == t::VERSIONS && step.restore.removes_newer {
        step.count_object(row);
    }
    Ok(())
}

/// Moves a deleted version into its bucket. Returns false if a `null` version that stays takes its place.
pub(super) fn put_back(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    bucket: BucketId,
    found: &Found,
    earlier: &wire::ObjectRow,
    is_top: bool,
) -> Result<bool> {
    let Found { key, row, .. } = found;
    if !row.named
        && let Some(other) = find_version(&tx.view(), bucket, key, NULL_VERSION)?
        && !((is_top || step.restore.removes_newer) && remove_version(state, tx, step, bucket, &other)?)
    {
        return Ok(false);
    }
    let row = state.revive(tx, bucket, key, row)?;
    // A later lock that has ended must not give the bucket object lock.
    let drops_lock = state.level() >= proto::Level::SOUND_RESTORES
        && earlier.lock() == wire::Lock::default()
        && row.lock() != wire::Lock::default()
        && state.release(&row, false).is_ok();
    raise(&mut step.counts.locks, drops_lock);
    let row = if drops_lock { with(&row, None, None) } else { row };
    state.insert_version(tx, bucket, key, &row).map(|()| true)
}

pub(super) fn restore_properties(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    bucket: BucketId,
    found: &Found,
    earlier: &wire::ObjectRow,
) -> Result<()> {
    let changed = if earlier.s3 == found.row.s3 { None } else { live(tx, bucket, &found.key, earlier)? };
    let Some(row) = changed else {
        step.keep(earlier);
        return Ok(());
    };
    let then = earlier.s3.clone().unwrap_or_default();
    let lock = state.restored_lock(then.lock, row.lock(), step.restore.unlocks);
    let now = row.s3.clone().unwrap_or_default();
    raise(&mut step.counts.tags, then.tags != now.tags);
    raise(&mut step.counts.acls, then.is_public != now.is_public);
    let restored = with(&with_access(&row, then.is_public), Some(then.tags), lock);
    raise(&mut step.counts.locks, restored.lock() != row.lock());
    raise(&mut step.counts.unlocked, lock != state.restored_lock(then.lock, row.lock(), false));
    raise(&mut step.counts.locks_kept, lock != then.lock);
    step.keep(&restored);
    state.change_version(tx, bucket, &found.key, &row, &restored)
}

fn remove_newer_markers(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    bucket: BucketId,
) -> Result<()> {
    let (key, top) = (step.progress.key.clone(), step.progress.version);
    for _ in 0..MARKERS_MAX {
        if ObjectEntry::read(tx, bucket, &key)?.row.is_some() {
            break;
        }
        let Some(marker) = newest_older(&tx.view(), bucket, &key)?.filter(|row| row.version > top) else {
            break;
        };
        state.delete_version(tx, bucket, &key, id_of(&marker), false)?;
        raise(&mut step.counts.removed_versions, marker.version != tx.version.0);
    }
    Ok(())
}

/// Makes a copy of the top the current version in the target of the restore. The copy has no lock.
pub(super) fn copy_to_top(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    found: &Found,
    earlier: &wire::ObjectRow,
) -> Result<()> {
    let (tenant, name, key) = (&step.restore.tenant, &step.progress.bucket, &found.key);
    let target = bucket_for(state, tx, step, false)?;
    if step.keeps_quota {
        state.check_quota(target, Usage::object(earlier.size), || Ok(Usage::default()))?;
    }
    let (version, modified_ms) = (tx.version.0, tx.now.as_millis());
    let mut copy = wire::ObjectRow { version, modified_ms, extents: Vec::new(), ..copy_of(earlier) };
    let source = state.bucket(tenant, name).ok().map(|row| BucketId(row.id));
    if let Some(source) = source
        && let Some(mut row) = live(tx, source, key, earlier)?
    {
        share(tx, &mut row, &mut copy)?;
        rewrite_version(tx, source, key, &row)?;
    } else {
        let mut row = found.row.clone();
        share(tx, &mut row, &mut copy)?;
        tx.put(t::DELETED, t::deleted_key(tenant, name, key, row.version), &row);
    }
    // The stored counts of a task have this field only from level 5 on.
    raise(&mut step.counts.copies, step.restore.into.is_empty() && (step.is_plan || state.has_authors()));
    step.progress.has_named |= state.versioning(target) == wire::Versioning::Enabled;
    let present = ObjectEntry::read(tx, target, key)?;
    state.place_as_it_is(tx, target, key, present, copy).map(drop)
}

impl Step<'_> {
    /// Notes a version that stays in the bucket.
    pub(super) fn keep(&mut self, row: &wire::ObjectRow) {
        self.progress.has_named |= row.named;
        self.progress.has_lock |= row.lock() != wire::Lock::default();
    }

    /// Counts the present key as one that had no object at the time of the restore.
    pub(super) fn count_newer_key(&mut self) {
        raise(&mut self.counts.newer_keys, true);
        if self.counts.newer_examples.len() < EXAMPLES_MAX {
            self.counts.newer_examples.push(self.path());
        }
    }

    pub(super) fn count_object(&mut self, row: &wire::ObjectRow) {
        raise(&mut self.counts.objects, true);
        raise(&mut self.counts.bytes, row.size);
    }
}

/// The present row of a version, if the version is in the bucket.
pub(super) fn live(
    tx: &Tx<'_>,
    bucket: BucketId,
    key: &[u8],
    row: &wire::ObjectRow,
) -> Result<Option<wire::ObjectRow>, StorageError> {
    match ObjectEntry::read(tx, bucket, key)?.row {
        Some(latest) if latest.version == row.version => Ok(Some(latest)),
        _ => tx.row(t::VERSIONS, &t::version_key(bucket, key, row.version)),
    }
}
