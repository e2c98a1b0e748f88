//! Restores a bucket itself: its existence and its settings.
//!
//! Versioning and object lock cannot be switched off while the bucket has versions that depend on them. So they are switched off
//! last, and only if the tenant was frozen all the time, since a client could otherwise have added such a version.

use env::KeyRange;
use proto::{BucketId, Level, wire};
use wire::Versioning;

use super::{Step, raise, settings};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::tenants::buckets::has_uploads;
use crate::versions::history::{self, BucketState};
use crate::versions::lock::is_weaker_default;

/// Open uploads that one step reads, and that it aborts. Each may have thousands of parts.
const UPLOADS_READ: usize = 1_024;
const UPLOADS_ABORTED: usize = 16;

/// The bucket at the time of the restore, or as it would be without the changes of the restore's authors.
pub(super) fn bucket_then(state: &GuardLayer, tx: &Tx<'_>, step: &mut Step<'_>) -> Result<BucketState> {
    let (tenant, name) = (&step.restore.tenant, &step.progress.bucket);
    let earlier = if step.restore.is_by_author() {
        let rewound = settings::without_authors(state, tx, step)?;
        step.bucket_of_authors = rewound.of_authors;
        rewound.wanted
    } else {
        let row = state.first_after(tx, &t::bucket_history(tenant, name), step.restore.as_of_ms)?;
        row.map(|row| BucketState { row: row.bucket, settings: row.settings })
    };
    match earlier {
        Some(then) => restorable(state, step, then),
        None => state.bucket_state(tx, tenant, name),
    }
}

/// The part of an earlier state that a restore may bring back.
fn restorable(state: &GuardLayer, step: &Step<'_>, mut then: BucketState) -> Result<BucketState> {
    let (tenant, name) = (&step.restore.tenant, &step.progress.bucket);
    if let Some(bucket) = &mut then.row {
        bucket.profile = restored_profile(state, tenant, bucket)?;
        // A restore withdraws public access, but never allows it. No policy may wait for a later permission.
        bucket.allows_public &= state.bucket(tenant, name).is_ok_and(|now| now.allows_public);
        then.settings.iter_mut().filter(|_| !bucket.allows_public).for_each(|it| it.policy = None);
        then.settings.take_if(|it| *it == wire::BucketSettings::default());
    }
    Ok(then)
}

/// Creates the absent bucket of the step again, if the authors have both created and deleted it. Without them it would not exist, but
/// the files that others have put into it need it. Returns whether the bucket exists now.
pub(super) fn recreate_bucket_of_authors(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
) -> Result<bool> {
    let Some(bucket) = step.bucket_of_authors.take() else { return Ok(false) };
    let wanted = restorable(state, step, bucket)?;
    put_bucket_state(state, tx, step, BucketState::default(), wanted)?;
    Ok(true)
}

/// A restore keeps a profile that operators have set. A bucket whose profile was removed gets the newest one.
fn restored_profile(state: &GuardLayer, tenant: &str, earlier: &wire::BucketRow) -> Result<u32> {
    let profiles = state.map().profiles();
    let is_removed = !profiles.contains_key(&proto::ProfileId(earlier.profile));
    match state.bucket(tenant, &earlier.name) {
        Ok(present) if is_removed || present.former_profile != 0 => Ok(present.profile),
        _ if is_removed => profiles
            .keys()
            .next_back()
            .map(|id| id.0)
            .ok_or_else(|| invalid("the cluster has no profile: create one, and restore again")),
        _ => Ok(earlier.profile),
    }
}

/// Whether the history of the bucket begins before the time of the restore.
pub(super) fn has_earlier_history(tx: &Tx<'_>, step: &Step<'_>) -> Result<bool> {
    let subject = t::bucket_history(&step.restore.tenant, &step.progress.bucket);
    let first = tx.scan(t::HISTORY, &KeyRange::prefix(&subject), 1)?.pop();
    Ok(first.is_some_and(|(key, _)| key <= t::history_key(&subject, step.restore.as_of_ms, u64::MAX)))
}

/// Gives the bucket its earlier settings. Each step does so, in case a client has changed them again.
pub(super) fn open_bucket(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    then: &BucketState,
    is_first: bool,
) -> Result<()> {
    let (restore, target) = (step.restore, step.target().to_owned());
    let now = state.bucket_state(tx, &restore.tenant, &target)?;
    let keeps_settings = !restore.prefix.is_empty() && now.row.is_some();
    let (wanted, is_unlocking) = if keeps_settings {
        (now.clone(), false)
    } else if restore.into.is_empty() {
        restored(then, &now, restore.unlocks)
    } else if now.row.is_none() {
        (for_copies(then, &target), false)
    } else {
        return Ok(());
    };
    if is_first && *then != now && restore.into.is_empty() {
        raise(&mut step.counts.buckets, !keeps_settings);
        raise(&mut step.counts.unlocked, is_unlocking);
        step.changes.push(wire::BucketChange { then: then.describe(state), now: now.describe(state) });
    }
    put_bucket_state(state, tx, step, now, wanted)
}

/// Returns false if the bucket needs another step.
pub(super) fn close_bucket(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    then: &BucketState,
) -> Result<bool> {
    let (restore, name) = (step.restore, step.progress.bucket.clone());
    let is_whole = restore.into.is_empty() && restore.prefix.is_empty();
    let Some(row) = state.bucket(&restore.tenant, &name).ok().filter(|_| is_whole).cloned() else {
        return Ok(true);
    };
    // A plan counts no uploads, and each of its pages would find the same ones again.
    if restore.removes_newer && !step.is_plan && abort_newer_uploads(state, tx, step, row.id)? {
        return Ok(false);
    }
    let now = state.bucket_state(tx, &restore.tenant, &name)?;
    let Some((earlier, mut wanted)) = then.row.as_ref().zip(now.row.clone()) else {
        if restore.removes_newer
            && !restore.keeps_buckets
            && row.objects == 0
            && row.older_versions == 0
            && !has_uploads(tx, row.id)?
        {
            put_bucket_state(state, tx, step, now, BucketState::default())?;
        }
        return Ok(true);
    };
    let frozen = state.ledger(&restore.tenant).and_then(|ledger| ledger.frozen.as_ref());
    let was_frozen = frozen.is_some_and(|frozen| frozen.since_ms <= step.began_ms);
    if was_frozen && restore.unlocks && earlier.lock.is_none() && !step.progress.has_lock {
        wanted.lock = None;
    }
    let is_plain = was_frozen && row.older_versions == 0 && !step.progress.has_named;
    if wanted.lock.is_none() && earlier.versioning() != Versioning::Enabled {
        wanted.versioning = if is_plain { earlier.versioning } else { closest(earlier, &wanted).into() };
    }
    let lock = |row: &wire::BucketRow| row.lock.map(|lock| lock.default_retention);
    raise(
        &mut step.counts.buckets_differing,
        (wanted.versioning, lock(&wanted)) != (earlier.versioning, lock(earlier)),
    );
    let wanted = BucketState { row: Some(wanted), settings: now.settings.clone() };
    put_bucket_state(state, tx, step, now, wanted).map(|()| true)
}

/// Returns whether further newer uploads may be left. Below level 4, each step reads the first uploads of the bucket.
fn abort_newer_uploads(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    bucket: u32,
) -> Result<bool> {
    let rows =
        tx.scan(t::OPEN_UPLOADS, &t::rows_of(bucket).after(&step.progress.uploads_to), UPLOADS_READ)?;
    let mut aborted = 0;
    for (key, _) in &rows {
        let (_, id) = t::open_upload_of(key)?;
        if id.made().as_millis() > step.restore.as_of_ms {
            if aborted >= UPLOADS_ABORTED || state.is_spent(tx) {
                return Ok(true);
            }
            let row: wire::UploadRow = tx.row(t::UPLOADS, &t::command_key(id))?.unwrap_or_default();
            if !step.restore.is_by_author() || step.authors.include(row.author) {
                if !state.drop_upload(tx, id, &row)? {
                    return Ok(true);
                }
                aborted += 1;
            }
        }
        if state.has_bounds() {
            step.progress.uploads_to = key.clone();
        }
    }
    Ok(state.has_bounds() && rows.len() == UPLOADS_READ)
}

/// The bucket that gets a restored version. If the version is older than the history of its bucket, the bucket may be
/// missing, or lack the versioning that the version needs.
pub(super) fn bucket_for(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &Step<'_>,
    needs_versions: bool,
) -> Result<BucketId> {
    let (tenant, name) = (&step.restore.tenant, step.target());
    let row = state.bucket(tenant, name).map_err(|_| {
        invalid(format!(
            "bucket {name} was deleted before the cluster kept the settings of buckets: create it with `clusterctl \
             --tenant {tenant} bucket create {name}`, and restore again"
        ))
    })?;
    let id = BucketId(row.id);
    if needs_versions && row.versioning() == Versioning::Never {
        state.change_bucket(tx, id, |row| row.set_versioning(Versioning::Enabled))?;
    }
    Ok(id)
}

/// Creates, changes or deletes the target of the step. A bucket that is deleted must be empty.
fn put_bucket_state(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &Step<'_>,
    now: BucketState,
    wanted: BucketState,
) -> Result<()> {
    let (tenant, name) = (&step.restore.tenant, step.target());
    if now == wanted {
        return Ok(());
    }
    if let Some(mut wanted_row) = wanted.row {
        // The history may have a bucket from before its repair.
        if wanted_row.lock.is_some() && state.level() >= Level::SOUND_RESTORES {
            wanted_row.set_versioning(Versioning::Enabled);
        }
        if now.row.is_none() {
            state.add_bucket(
                tx,
                tenant,
                wire::BucketRow { name: name.to_owned(), profile: wanted_row.profile, ..Default::default() },
            )?;
        }
        let id = state.bucket(tenant, name)?.id;
        state.change_bucket(tx, BucketId(id), |row| {
            let wire::BucketLock { retained_until_ms, holds, .. } = row.lock.unwrap_or_default();
            row.lock = wanted_row.lock.map(|lock| wire::BucketLock { retained_until_ms, holds, ..lock });
            (row.versioning, row.quota) = (wanted_row.versioning, wanted_row.quota);
            row.is_quota_of_tenant = wanted_row.is_quota_of_tenant;
            row.allows_public = wanted_row.allows_public;
            row.routine = wanted_row.routine;
        })?;
        state.put_settings(tx, BucketId(id), &wanted.settings.unwrap_or_default())?;
    } else {
        state.delete_bucket(
            tx,
            wire::DeleteBucket { tenant: tenant.clone(), bucket: name.to_owned(), ..Default::default() },
        )?;
    }
    remember_restored(state, tx, step, now)
}

/// Keeps the earlier state of the step's target, so that another restore can return to it.
pub(super) fn remember_restored(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &Step<'_>,
    before: BucketState,
) -> Result<()> {
    let event = event_of(tx, step);
    state.remember_bucket_state(tx, &step.restore.tenant, step.target(), before, &event).map(drop)
}

/// The entry that the step leaves in the history of its bucket.
pub(super) fn event_of(tx: &Tx<'_>, step: &Step<'_>) -> wire::Event {
    let actor = wire::Actor { identity: wire::Actor::RESTORE.to_owned(), ..Default::default() };
    let detail = wire::Restore { bucket: step.progress.bucket.clone(), ..step.restore.clone() }.to_string();
    history::event(tx, actor, "restore", &detail)
}

/// The earlier state of a bucket, as far as it can be put back before the versions are. Also returns whether object lock has
/// become stronger since.
fn restored(then: &BucketState, now: &BucketState, unlocks: bool) -> (BucketState, bool) {
    let (earlier, present) = match (&then.row, &now.row) {
        (Some(earlier), Some(present)) => (earlier, present),
        (Some(_), None) => return (then.clone(), false),
        (None, _) => return (now.clone(), false),
    };
    let default = |row: &wire::BucketRow| row.lock.and_then(|lock| lock.default_retention);
    let is_weaker =
        default(present).is_some_and(|old| is_weaker_default(default(earlier).unwrap_or_default(), old));
    let default_retention = if is_weaker && !unlocks { default(present) } else { default(earlier) };
    // Only operators set the longest retention, and their quotas stay, too.
    let lock = present.lock.or(earlier.lock).map(|lock| wire::BucketLock { default_retention, ..lock });
    let limited = if present.quota.is_some() && !present.is_quota_of_tenant { present } else { earlier };
    let row = wire::BucketRow {
        versioning: if lock.is_some() { Versioning::Enabled } else { closest(earlier, present) }.into(),
        quota: limited.quota,
        is_quota_of_tenant: limited.is_quota_of_tenant,
        allows_public: earlier.allows_public,
        routine: earlier.routine,
        lock,
        ..present.clone()
    };
    let is_unlocking = is_weaker || earlier.lock.is_none() && present.lock.is_some();
    (BucketState { row: Some(row), settings: then.settings.clone() }, is_unlocking && unlocks)
}

/// The earlier versioning, but a bucket that may have versions can only be suspended.
fn closest(earlier: &wire::BucketRow, present: &wire::BucketRow) -> Versioning {
    match (earlier.versioning(), present.versioning()) {
        (Versioning::Never, Versioning::Enabled | Versioning::Suspended) => Versioning::Suspended,
        (versioning, _) => versioning,
    }
}

/// A new bucket for copies of another one. Nothing expires in it, and nothing is locked.
fn for_copies(then: &BucketState, name: &str) -> BucketState {
    let row = then.row.as_ref().map(|row| wire::BucketRow {
        name: name.to_owned(),
        profile: row.profile,
        ..Default::default()
    });
    let encrypts = then.settings.as_ref().is_some_and(|settings| settings.encrypts);
    BucketState { row, settings: encrypts.then(|| wire::BucketSettings { encrypts, ..Default::default() }) }
}
