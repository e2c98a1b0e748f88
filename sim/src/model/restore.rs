//! The restore of a tenant. Each step has to be harmless, and the result has to be the [`Past`].
//!
//! [`undo`](super::undo) knows the result of a restore by author.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::ErrorCode::*;
use proto::wire::{self, BucketRow, Hold, LockMode, Restore, TaskKind, TaskState, Versioning};

use super::approvals::is_weaker;
use super::state::{Version, same_entries};
use super::step::{Ruled, Step};
use super::undo::Selection;
use super::{Checked, GUESTS, State, made_ms, same};

impl State {
    pub(super) fn restore_of(&self, tenant: &str) -> Option<&Restore> {
        self.tasks.values().filter(|task| task.tenant == tenant).find_map(|task| task.restore.as_ref())
    }
}

/// Whether the restore may change a bucket.
pub(super) fn covers(restore: &Restore, (tenant, bucket): (&str, &str)) -> bool {
    let target = if restore.into.is_empty() { &restore.bucket } else { &restore.into };
    tenant == restore.tenant && (target.is_empty() || target == bucket)
}

pub(super) fn covers_key(restore: &Restore, key: &[u8]) -> bool {
    key.strip_prefix(&restore.prefix[..]).is_some_and(|rest| rest.is_empty() || !restore.is_key)
}

impl Step<'_> {
    pub(super) fn begin_restore(&mut self, restore: Restore) -> Ruled {
        let Restore { tenant, bucket, into, as_of_ms, removes_newer, .. } = restore.clone();
        if let Some(running) = self.state.restore_of(&tenant) {
            self.refuse_if(*running != restore, InvalidRequest, "another restore is running");
            return Ok(());
        }
        self.tenant(&tenant)?;
        let is_deleting = self.state.tasks.values().any(|task| task.tenant == tenant);
        self.refuse_if(is_deleting, WrongBucketState, "a deletion is running");
        self.refuse_if(self.is_counting(), Unavailable, "the deleted versions are not counted yet");
        self.refuse_if(as_of_ms >= self.state.now_ms, InvalidRequest, "the time is not in the past");
        self.refuse_if(
            removes_newer && as_of_ms < purged_ms(self.before, &tenant),
            InvalidRequest,
            "versions are purged",
        );
        let can_copy = !bucket.is_empty() && bucket != into && !removes_newer;
        self.refuse_if(!into.is_empty() && !can_copy, InvalidRequest, "a copy needs one other bucket");
        let is_valid = if restore.authors.is_empty() {
            restore.prepared_ms == 0 && !restore.undoes_edits
        } else {
            into.is_empty() && restore.prepared_ms <= as_of_ms
        };
        self.refuse_if(!is_valid, InvalidRequest, "the options do not fit the authors");
        self.refuse_if(self.state.bucket(&tenant, &into).is_some(), AlreadyExists, "the target exists");
        let has_deleted = self.state.deleted.keys().any(|path| path.0 == tenant && path.1 == bucket);
        if !bucket.is_empty() && !has_deleted && self.state.bucket(&tenant, &bucket).is_none() {
            self.notes.permitted.push(NoSuchBucket);
        }
        self.decide()?;
        self.add_task(message!(Task { kind: TaskKind::Restore, tenant, bucket, restore }));
        Ok(())
    }

    pub(super) fn continue_restore(&mut self, id: u32) -> Ruled {
        let task = self.state.tasks.get(&id).filter(|task| task.state() == TaskState::Running).cloned();
        let Some(wire::Task { restore: Some(restore), created_ms, author, .. }) = task else { return Ok(()) };
        self.notes.actor = message!(Actor { identity: wire::Actor::RESTORE });
        self.notes.author = author.map_or(0, |author| self.state.id_of(&author));
        let (old, new) = (&*self.state, self.found);
        let ids = |state: &State| {
            Vec::from_iter(state.buckets.keys().copied().filter(|id| covers(&restore, state.names(*id))))
        };
        let ids = [ids(old), ids(new)].concat();
        let was_frozen =
            old.watches.get(&restore.tenant).and_then(|it| it.frozen_ms).is_some_and(|ms| ms <= created_ms);
        for row in old.buckets.values().filter(|row| ids.contains(&row.id)) {
            check_bucket(&restore, was_frozen, row, new.buckets.get(&row.id))?;
            check_versions(&restore, row.id, old, new)?;
        }
        for row in new.buckets.values().filter(|row| ids.contains(&row.id) && row.lock.is_some()) {
            // Below level 4, a version that returns with a lock gives its bucket object lock. The leader then repairs the bucket.
            let brings_lock = |(name, _)| {
                old.deleted.get(&new.path(name)).is_some_and(|it| it.lock != wire::Lock::default())
            };
            // A deleted bucket may also return as it was before that repair.
            let is_back = !old.buckets.contains_key(&row.id);
            let is_excused = old.level < 4 && (is_back || new.versions_in(row.id).any(brings_lock));
            let is_unchanged = old.buckets.get(&row.id) == Some(row);
            ensure!(
                row.versioning() == Versioning::Enabled || is_excused || is_unchanged,
                "the restore of {restore} has left {row:?}"
            );
        }
        check_authors(self.notes.author, old, new)?;
        for path in old.deleted.keys().filter(|path| !new.deleted.contains_key(*path)) {
            let is_back = new
                .bucket(&path.0, &path.1)
                .is_some_and(|row| new.versions.contains_key(&(row.id, path.2.clone(), path.3)));
            ensure!(is_back, "the restore has destroyed {path:?}");
        }
        follow(&mut self.state.buckets, &new.buckets, |id| ids.contains(id));
        self.state.bucket_losses.retain(|id, _| new.buckets.contains_key(id));
        follow(&mut self.state.settings, &new.settings, |id| ids.contains(id));
        follow(&mut self.state.versions, &new.versions, |name| ids.contains(&name.0));
        follow(&mut self.state.deleted, &new.deleted, |path| covers(&restore, (&path.0, &path.1)));
        follow(&mut self.state.tasks, &new.tasks, |task| *task == id);
        let selection = Selection::of(&restore);
        self.follow_aborts(|id, it| {
            let is_meant = restore.authors.is_empty() || selection.has(it.author, made_ms(id));
            restore.removes_newer && ids.contains(&it.bucket) && made_ms(id) > restore.as_of_ms && is_meant
        });
        Ok(())
    }
}

/// Versions or settings from before this time may be purged.
pub(super) fn purged_ms(machine: &meta::state::MetaState, tenant: &str) -> u64 {
    machine.ledger(tenant).map_or(0, |ledger| ledger.complete_from_ms).max(machine.totals().purged_to_ms)
}

/// Takes over the entries that the product was free to change.
fn follow<K: Ord + Clone, V: Clone>(
    own: &mut BTreeMap<K, V>,
    found: &BTreeMap<K, V>,
    is_free: impl Fn(&K) -> bool,
) {
    own.retain(|key, _| !is_free(key));
    own.extend(found.iter().filter(|(key, _)| is_free(key)).map(|(key, value)| (key.clone(), value.clone())));
}

pub(super) fn default_of(row: &BucketRow) -> wire::DefaultRetention {
    row.lock.and_then(|lock| lock.default_retention).unwrap_or_default()
}

fn has_quota_of_operator(row: &BucketRow) -> bool {
    row.quota.is_some() && !row.is_quota_of_tenant
}

/// The settings that a restore cannot undo.
fn check_bucket(restore: &Restore, was_frozen: bool, old: &BucketRow, new: Option<&BucketRow>) -> Checked {
    let Some(new) = new else { return same("a restore may delete a bucket", true, restore.removes_newer) };
    let keeps_lock = match (old.lock, new.lock) {
        (Some(old), Some(new)) => old.longest_retention_ms == new.longest_retention_ms,
        (Some(_), None) => was_frozen && restore.unlocks,
        (None, _) => true,
    };
    let is_harmless = keeps_lock
        && (old.allows_public || !new.allows_public)
        && (restore.unlocks || !is_weaker(default_of(new), default_of(old)))
        && (was_frozen || new.versioning() != Versioning::Never || old.versioning == new.versioning)
        && (!has_quota_of_operator(old) || has_quota_of_operator(new) && old.quota == new.quota);
    ensure!(is_harmless, "the restore of {restore} has changed {old:?} to {new:?}");
    Ok(())
}

/// A version keeps its author when it returns. The copies and the deletions of a restore belong to the author of the restore.
fn check_authors(author: u64, old: &State, new: &State) -> Checked {
    for (name, version) in new.versions.iter().filter(|(name, it)| old.versions.get(name) != Some(it)) {
        let known = old.versions.get(name).or_else(|| old.deleted.get(&new.path(name)));
        let expected = (name, known.map_or(author, |known| known.author), 0);
        same("the authors of a version", (name, version.author, version.deleted_by), expected)?;
    }
    for (path, version) in new.deleted.iter().filter(|(path, _)| !old.deleted.contains_key(*path)) {
        same("the author of a deletion", (path, version.deleted_by), (path, author))?;
    }
    Ok(())
}

/// A restore destroys nothing, and weakens only the locks that it may.
fn check_versions(restore: &Restore, bucket: u32, old: &State, new: &State) -> Checked {
    for (name, version) in old.versions_in(bucket) {
        let kept = new.versions.get(name);
        ensure!(
            covers_key(restore, &name.1) || kept == Some(version),
            "the restore of {restore} has changed {name:?}"
        );
        let may_leave =
            restore.removes_newer || !restore.authors.is_empty() || version.is_marker || !version.is_named;
        let has_grace = || new.deleted.get(&old.path(name)).is_some_and(|it| it.deleted_ms == new.now_ms);
        ensure!(kept.is_some() || may_leave && has_grace(), "the restore of {restore} has removed {name:?}");
        let (before, after) = (old.retention(version), kept.map(|it| new.retention(it)).unwrap_or_default());
        let keeps_retention = after.mode >= before.mode && after.until_ms >= before.until_ms
            || restore.unlocks && before.mode() == LockMode::Governance;
        let keeps_hold = match version.lock.hold() {
            Hold::SetByOperator => kept.is_some_and(|it| it.lock.hold == version.lock.hold),
            Hold::Set => restore.unlocks || kept.is_some_and(Version::is_held),
            Hold::Never | Hold::Lifted => true,
        };
        ensure!(
            keeps_retention && keeps_hold,
            "the restore of {restore} has unlocked {name:?}: {version:?}, now {kept:?}"
        );
    }
    Ok(())
}

/// A bucket at one time.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Contents {
    pub(super) level: u32,
    pub(super) row: BucketRow,
    pub(super) settings: wire::BucketSettings,
    pub(super) versions: BTreeMap<(Bytes, u64), Version>,
}

pub(super) type Buckets = BTreeMap<String, Contents>;

impl Contents {
    pub(super) fn of_tenant(state: &State, tenant: &str) -> Buckets {
        let contents = |row: &BucketRow| Self {
            level: state.level,
            row: row.clone(),
            settings: state.settings.get(&row.id).cloned().unwrap_or_default(),
            versions: state
                .versions_in(row.id)
                .map(|(name, it)| ((name.1.clone(), name.2), it.clone()))
                .collect(),
        };
        state.buckets_of(tenant).map(|row| (row.name.clone(), contents(row))).collect()
    }

    /// The content of each current object.
    fn objects(&self) -> BTreeMap<&Bytes, Version> {
        let mut newest = BTreeMap::new();
        newest.extend(self.versions.iter().map(|((key, _), version)| (key, version)));
        newest.into_iter().filter(|(_, it)| !it.is_marker).map(|(key, it)| (key, it.content())).collect()
    }
}

/// The earlier states of the guests, to which they can be restored exactly.
#[derive(Default)]
pub(super) struct Past {
    /// The buckets of a tenant from a time on. They are unknown while a task changes them.
    states: BTreeMap<(&'static str, u64), Option<Buckets>>,
    /// The guests that have changed since their last entry.
    changed: BTreeSet<&'static str>,
    /// The restores during which other commands have changed the tenant.
    disturbed: BTreeSet<u32>,
}

impl Past {
    /// Notes that a command has changed buckets or versions of a tenant.
    pub(super) fn note_change(&mut self, state: &State, tenant: &str, by_restore: bool) {
        self.changed.extend(GUESTS.into_iter().filter(|guest| *guest == tenant));
        self.disturbed.extend(
            state.tasks.values().filter(|task| !by_restore && task.tenant == tenant).map(|task| task.id),
        );
    }

    /// Whether other commands have changed the tenant during this task.
    pub(super) fn is_disturbed(&self, task: u32) -> bool {
        self.disturbed.contains(&task)
    }

    /// Keeps the state before time goes on.
    pub(super) fn remember(&mut self, state: &State) {
        for tenant in std::mem::take(&mut self.changed) {
            let is_known = state.level >= 3 && !state.tasks.values().any(|task| task.tenant == tenant);
            self.states.insert((tenant, state.now_ms), is_known.then(|| Contents::of_tenant(state, tenant)));
        }
    }

    /// Compares a tenant with its past, after the last step of a restore. Returns false if that past is not known.
    pub(super) fn compare(&self, state: &State, task: &wire::Task, purged_ms: u64) -> Checked<bool> {
        let Some(restore) = &task.restore else { return Ok(false) };
        let is_exact = !self.is_disturbed(task.id)
            && purged_ms <= restore.as_of_ms
            && state.protection.returned.is_none();
        let then = self
            .states
            .iter()
            .rev()
            .find(|((tenant, ms), _)| *tenant == task.tenant && *ms <= restore.as_of_ms);
        let Some((_, Some(then))) = then.filter(|_| is_exact) else { return Ok(false) };
        let is_quota_hit = task.member.is_some() && !restore.into.is_empty() && task.reason.contains("quota");
        if is_quota_hit && task.state() == TaskState::Failed {
            return Ok(false);
        }
        ensure!(task.state() == TaskState::Done, "the restore has failed: {task:?}");
        let empty = Contents::default();
        let [then, now] = [then.clone(), Contents::of_tenant(state, &task.tenant)].map(|mut buckets| {
            if let Some(bucket) = buckets.get_mut(&restore.bucket) {
                bucket.versions.retain(|(key, _), _| covers_key(restore, key));
            }
            buckets
        });
        if !restore.into.is_empty() {
            let (source, copy) =
                (then.get(&restore.bucket).unwrap_or(&empty), now.get(&restore.into).unwrap_or(&empty));
            ensure!(
                copy.row.lock.is_none() && copy.settings.expiry.is_empty(),
                "the copy has rules or locks"
            );
            return same_entries("copied object", &copy.objects(), &source.objects()).map(|()| true);
        }
        for name in BTreeSet::from_iter(then.keys().chain(now.keys())) {
            if covers(restore, (&task.tenant, name)) {
                let (then, now) = (then.get(name), now.get(name).unwrap_or(&empty));
                then.filter(|_| restore.prefix.is_empty())
                    .map_or(Ok(()), |then| compare_settings(restore, then, now))
                    .and_then(|()| {
                        compare_versions(state, (restore, task.created_ms), then.unwrap_or(&empty), now)
                    })
                    .map_err(|error| format!("bucket {name} after {restore:?}: {error}"))?;
            }
        }
        Ok(true)
    }
}

pub(super) fn compare_settings(restore: &Restore, then: &Contents, now: &Contents) -> Checked {
    let policy = then.settings.policy.clone().filter(|_| now.row.allows_public);
    let settings = wire::BucketSettings { policy, ..then.settings.clone() };
    same("name and settings", (&now.row.name, &now.settings), (&then.row.name, &settings))?;
    ensure!(
        then.row.allows_public || !now.row.allows_public,
        "the bucket was private, and allows public access"
    );
    // Below level 4, another restore may have enabled versioning without a row in the history.
    let may_lack_history = then.level < 4 && then.row.versioning() == Versioning::Never;
    let (then, now) = (&then.row, &now.row);
    let is_enabled = |row: &BucketRow| row.versioning() == Versioning::Enabled;
    let is_restored = now.routine == then.routine
        && (now.quota == then.quota || has_quota_of_operator(now))
        && (default_of(now) == default_of(then)
            || !restore.unlocks && is_weaker(default_of(then), default_of(now)))
        && (now.lock.is_some()
            || then.lock.is_none() && (may_lack_history || is_enabled(now) == is_enabled(then)));
    ensure!(is_restored, "it was {then:?}, and is {now:?}");
    Ok(())
}

/// Whether the restore, which has begun at this time, could not remove the lock of a version.
pub(super) fn keeps_lock(state: &State, (restore, began_ms): (&Restore, u64), version: &Version) -> bool {
    let is_final =
        state.retention(version).mode() == LockMode::Compliance || version.lock.hold() == Hold::SetByOperator;
    let may_have_ended = state.now_ms > began_ms && version.lock.retention.is_some();
    is_final || may_have_ended || !restore.unlocks && state.is_locked(version, false)
}

fn compare_versions(
    state: &State,
    (restore, began_ms): (&Restore, u64),
    then: &Contents,
    now: &Contents,
) -> Checked {
    let (expected, mut found) = (then.objects(), now.objects());
    found.retain(|key, _| restore.removes_newer || expected.contains_key(key));
    same_entries("object", &found, &expected)?;
    let keeps_lock = |it: &Version| keeps_lock(state, (restore, began_ms), it);
    for (name, old) in then.versions.iter().filter(|(_, version)| version.is_named) {
        let is_back = |new: &Version| {
            (new.content(), new.modified_ms) == (old.content(), old.modified_ms)
                && (new.lock == old.lock || keeps_lock(new))
        };
        ensure!(
            now.versions.get(name).is_some_and(is_back),
            "{name:?} was {old:?}, and is {:?}",
            now.versions.get(name)
        );
    }
    if restore.removes_newer {
        for (name, new) in now.versions.iter().filter(|(name, _)| !then.versions.contains_key(name)) {
            ensure!(
                new.modified_ms >= began_ms || keeps_lock(new),
                "the newer version {name:?} stays: {new:?}"
            );
        }
        let is_newer = |id: &Bytes| (restore.as_of_ms + 1..began_ms).contains(&made_ms(id));
        ensure!(
            !restore.prefix.is_empty() || !state.open_uploads(now.row.id).any(|(id, _)| is_newer(id)),
            "a newer upload stays"
        );
    }
    Ok(())
}
