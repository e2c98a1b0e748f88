//! The task that restores a tenant, or one of its buckets, to a point in time.
//!
//! The task walks through the buckets by name, and through all versions of each bucket, deleted ones included. Its position is
//! in its row, so any leader continues it. A step puts back the settings of its bucket ([`buckets`]) before it touches a version
//! ([`versions`]), so no later setting applies to restored data.
//!
//! A restore *by author* takes the same way, but undoes only the changes of its [`authors`]: those of [`settings`], and key by key those
//! of versions ([`undo`]). The plan of either kind also names the files that somebody has to look at ([`review`]).
//!
//! A restore destroys nothing: the versions and settings that it replaces have a grace period, so it can be repeated with another
//! time. A plan runs the same steps on a copy of the state.

mod authors;
mod buckets;
mod review;
mod rewind;
mod settings;
mod undo;
mod versions;

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::limits::SUSPECTS_MAX;
use proto::prost::Message;
use proto::{BucketName, ErrorCode, ObjectKey, TaskId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::pending::Pending;
use crate::db::tx::Tx;
use crate::features::restore::authors::Authors;
use crate::features::restore::buckets::{
    bucket_then, close_bucket, has_earlier_history, open_bucket, remember_restored,
};
use crate::features::restore::versions::restore_versions;
use crate::guards::GuardLayer;
use crate::guards::watch::caller;
use crate::map::tasks::{Ending, Job, Progress, Restore, Task};
use crate::tenants::bounds::Sharing;
use crate::versions::history;
use crate::versions::walk::{Found, Walk, bucket_behind, next_bucket};

/// The versions that one step handles. Other commands wait meanwhile.
const VERSIONS_PER_STEP: usize = 1_024;
/// A bucket counts as this many versions.
const VERSIONS_PER_BUCKET: usize = 128;
/// A page of a plan ends with the bucket at which its settings reach this size. That bucket may add 2.5 MiB.
const PLAN_PAGE_BYTES: usize = 1 << 20;
/// No real author has a longer name.
const AUTHOR_BYTES_MAX: usize = 1 << 10;

/// One step of a restore.
struct Step<'a> {
    restore: &'a wire::Restore,
    /// None, unless the restore is by author.
    authors: Authors,
    /// The bucket of the position, if the authors have created it, and others have not deleted it.
    bucket_of_authors: Option<history::BucketState>,
    /// The time at which the task began.
    began_ms: u64,
    progress: wire::RestoreProgress,
    counts: wire::RestoreCounts,
    /// The buckets that this step has entered, and found changed.
    changes: Vec<wire::BucketChange>,
    /// The evidence of a plan, and the files of this page that are in doubt.
    review: Option<wire::PlanReview>,
    files: Vec<wire::DoubtfulFile>,
    /// The step runs on a copy of the state.
    is_plan: bool,
    /// The step makes copies for a member of the portal, and fails at the quota.
    keeps_quota: bool,
}

/// An undelete passes the freeze, and may add a version behind the position of a restore. That restore must then keep the
/// versioning and the object lock that the version needs.
pub(crate) fn tell_restore(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    bucket: &str,
) -> Result<()> {
    if state.level() >= proto::Level::SOUND_RESTORES
        && let Some(mut task) = state.restore_of(tenant).cloned()
        && let Job::Restore(restore) = &mut task.job
        && let Some(progress) = restore.position.as_mut().filter(|progress| progress.bucket == bucket)
    {
        let row = state.bucket(tenant, bucket)?;
        progress.has_named |= row.versioning() == wire::Versioning::Enabled;
        progress.has_lock |= row.lock.is_some_and(|lock| lock.default_retention.is_some());
        state.put_task(tx, task);
    }
    Ok(())
}

/// Commands that continue the running restores.
pub fn restores(state: &GuardLayer, versions_max: u32) -> Vec<wire::ContinueRestore> {
    let restores = state.tasks().running().filter(|task| matches!(task.job, Job::Restore(_)));
    restores.map(|task| wire::ContinueRestore { task: task.id.0, versions_max }).collect()
}

pub(crate) fn begin_restore(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    begin: wire::BeginRestore,
) -> Result<Outcome> {
    let restore = begin.restore.unwrap_or_default();
    if let Some(task) = state.restore_of(&restore.tenant) {
        if matches!(&task.job, Job::Restore(running) if running.order == restore) {
            return Ok(Outcome::Task(task.to_row()));
        }
        return Err(invalid(format!("{task} is under way: wait for it, or cancel it")));
    }
    check_new_restore(state, tx, &restore)?;
    let id = state.take_task_id()?;
    let member = (!tx.person.is_empty() && state.level() >= proto::Level::HISTORIES).then(|| caller(tx));
    if let Some(member) = &member {
        let event = history::event(tx, member.clone(), "begin-restore", &restore.to_string());
        state.remember_event(tx, &restore.tenant, event)?;
    }
    let versions = Progress::of(begin.versions_total, begin.bytes_total);
    let author = state.has_authors().then(|| caller(tx));
    if let Some(author) = &author {
        state.note_author(tx, &restore.tenant, author)?;
    }
    let job = Job::Restore(Box::new(Restore { order: restore, position: None, member, versions }));
    let task = Task { author, ..Task::new(id, tx.now, job) };
    let row = task.to_row();
    state.put_task(tx, task);
    Ok(Outcome::Task(row))
}

fn check_new_restore(state: &GuardLayer, tx: &Tx<'_>, restore: &wire::Restore) -> Result<()> {
    let wire::Restore { tenant, bucket, as_of_ms, removes_newer, into, .. } = restore;
    check_restorable(state, tenant)?;
    for name in [bucket, into].into_iter().filter(|name| !name.is_empty()) {
        name.parse::<BucketName>()?;
    }
    state.check_level_of(&wire::change_request::Change::Restore(restore.clone()))?;
    check_authors(restore)?;
    if restore.is_key || !restore.prefix.is_empty() {
        ObjectKey::parse(restore.prefix.clone())?;
        if bucket.is_empty() {
            return Err(invalid("a restore of a prefix or a key needs one bucket"));
        }
    }
    if *as_of_ms >= tx.now.as_millis() {
        return Err(invalid(format!(
            "the time of the restore is not in the past: cluster time is {}",
            tx.now
        )));
    }
    let complete_from_ms = state.complete_from_ms(tenant);
    if *removes_newer && *as_of_ms < complete_from_ms {
        return Err(invalid(format!(
            "versions that were deleted until {} are purged, so a newer version may be the only one of its key: choose a \
             later time, or do not remove newer versions",
            Timestamp::from_millis(complete_from_ms)
        )));
    }
    if !into.is_empty() && (bucket.is_empty() || *removes_newer || into == bucket) {
        return Err(invalid("a restore into another bucket needs one source bucket, and removes nothing"));
    }
    if state.bucket(tenant, into).is_ok() {
        return Err(refuse(
            ErrorCode::AlreadyExists,
            format!("bucket {into} exists already: name a new bucket"),
        ));
    }
    if !bucket.is_empty()
        && next_bucket(state, &tx.view(), tenant, bucket.as_bytes())?.as_ref() != Some(bucket)
    {
        let sentence =
            format!("tenant {tenant} has no bucket {bucket}, and no deleted versions of such a bucket");
        return Err(refuse(ErrorCode::NoSuchBucket, sentence));
    }
    Ok(())
}

fn check_authors(restore: &wire::Restore) -> Result<()> {
    if !restore.is_by_author() {
        if restore.prepared_ms != 0 || restore.undoes_edits {
            return Err(invalid(
                "only a restore by author undoes a preparation, or has edits on top: name an author",
            ));
        }
        return Ok(());
    }
    if restore.authors.len() > SUSPECTS_MAX
        || restore.authors.iter().any(|it| it.encoded_len() > AUTHOR_BYTES_MAX)
    {
        return Err(invalid(format!(
            "a restore names at most {SUSPECTS_MAX} authors, as the tenant's history has them"
        )));
    }
    if !restore.into.is_empty() {
        return Err(invalid("a restore by author works in place: leave out the new bucket, or the authors"));
    }
    if restore.prepared_ms > restore.as_of_ms {
        return Err(invalid("the preparation has to begin before the time of the restore"));
    }
    Ok(())
}

fn check_restorable(state: &GuardLayer, tenant: &str) -> Result<()> {
    state.check_known(tenant)?;
    if !state.tenant_rows().contains_key(tenant) {
        let sentence =
            format!("tenant {tenant} is deleted: create it again with `clusterctl tenant create {tenant}`");
        return Err(refuse(ErrorCode::NoSuchTenant, sentence));
    }
    if let Some(task) = state
        .tasks()
        .active()
        .find(|task| matches!(task.job, Job::Deletion(_)) && task.tenant() == Some(tenant))
    {
        let sentence = format!("{task} is under way: let it end, since its versions can be restored then");
        return Err(refuse(ErrorCode::WrongBucketState, sentence));
    }
    state.check_counted_bytes(tenant, Sharing::Restore)?;
    state.check_ledgers_complete()
}

pub(crate) fn continue_restore(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    next: wire::ContinueRestore,
) -> Result<Outcome> {
    let id = TaskId(next.task);
    let Some(mut task) = state.tasks().running().find(|task| task.id == id).cloned() else {
        return Ok(Outcome::Done(true));
    };
    let Job::Restore(restore) = &mut task.job else { return Ok(Outcome::Done(true)) };
    if let Some(author) = &task.author {
        state.act_as(tx, author);
    }
    let Restore { order, position, member, versions } = &mut **restore;
    let mut step = Step::new(order, task.created_ms, position.take());
    step.keeps_quota = member.is_some() && !order.into.is_empty();
    let stepped = check_restorable(state, &order.tenant)
        .and_then(|()| check_still_past(state, tx, order))
        .and_then(|()| take_step(state, tx, &mut step, next.versions_max));
    let ending = match stepped {
        Ok(true) => Some(Ending::done()),
        Ok(false) => None,
        Err(Error::Refused(failure)) => Some(Ending::failed(&failure.message)),
        Err(error) => return Err(error),
    };
    if let Some(member) = member {
        state.count_own_restore(tx, &order.tenant, member)?;
    }
    versions.set_done(step.counts.versions_read, step.counts.bytes);
    *position = Some(step.into_progress());
    state.put_task(tx, task);
    if let Some(ending) = ending {
        state.finish_task(tx, id, &ending);
    }
    Ok(Outcome::Done(true))
}

/// Once cluster time has gone back before the time of a restore, the dates no longer tell which changes came after that time.
fn check_still_past(state: &GuardLayer, tx: &Tx<'_>, restore: &wire::Restore) -> Result<()> {
    if restore.as_of_ms < tx.now.as_millis() || state.level() < proto::Level::SOUND_RESTORES {
        return Ok(());
    }
    Err(invalid(format!(
        "cluster time was set back to before the time of this restore, and is {} now: restore to an earlier time",
        tx.now
    )))
}

/// Returns whether the restore is complete.
fn take_step(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    versions_max: u32,
) -> Result<bool> {
    let mut budget =
        if versions_max == 0 { VERSIONS_PER_STEP } else { VERSIONS_PER_STEP.min(versions_max as usize) };
    while budget > 0 && !state.is_spent(tx) && !step.has_full_page() {
        let is_new = step.progress.bucket.is_empty() || step.progress.is_bucket_done;
        if is_new {
            let Some(bucket) = bucket_after(state, tx, step)? else { return Ok(true) };
            step.progress = wire::RestoreProgress { bucket, ..Default::default() };
        }
        let then = bucket_then(state, tx, step)?;
        open_bucket(state, tx, step, &then, is_new)?;
        let opened = state.bucket_state(tx, &step.restore.tenant, step.target())?;
        let read = if step.restore.is_by_author() {
            undo::undo_versions(state, tx, step, budget)?
        } else {
            // The versions of a deleted bucket are deleted one by one, after the bucket.
            let was_deleted = then.row.is_none() && has_earlier_history(tx, step)?;
            restore_versions(state, tx, step, budget, was_deleted)?
        };
        // Versions that return may switch on versioning or object lock.
        if state.level() >= proto::Level::SOUND_RESTORES {
            remember_restored(state, tx, step, opened)?;
        }
        if read < budget {
            step.progress.is_bucket_done = close_bucket(state, tx, step, &then)?;
        }
        budget = budget.saturating_sub(read + VERSIONS_PER_BUCKET);
    }
    Ok(false)
}

fn bucket_after(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>) -> Result<Option<String>> {
    let (wire::Restore { tenant, bucket, .. }, done) = (step.restore, &step.progress.bucket);
    if bucket.is_empty() {
        Ok(bucket_behind(state, &tx.view(), tenant, done)?)
    } else {
        Ok(done.is_empty().then(|| bucket.clone()))
    }
}

impl<'a> Step<'a> {
    fn new(restore: &'a wire::Restore, began_ms: u64, progress: Option<wire::RestoreProgress>) -> Self {
        let mut progress = progress.unwrap_or_default();
        let counts = progress.counts.take().unwrap_or_default();
        Self {
            restore,
            authors: Authors::of(restore),
            bucket_of_authors: None,
            began_ms,
            review: progress.review.take(),
            progress,
            counts,
            changes: Vec::new(),
            files: Vec::new(),
            is_plan: false,
            keeps_quota: false,
        }
    }

    fn into_progress(self) -> wire::RestoreProgress {
        wire::RestoreProgress { counts: Some(self.counts), review: self.review, ..self.progress }
    }

    fn has_full_page(&self) -> bool {
        let settings_bytes: usize = self.changes.iter().map(Message::encoded_len).sum();
        let files_bytes: usize = self.files.iter().map(Message::encoded_len).sum();
        self.is_plan && settings_bytes + files_bytes >= PLAN_PAGE_BYTES
    }

    /// The versions of the present bucket that the restore is about.
    fn walk(&self) -> Walk<'_> {
        let wire::Restore { tenant, prefix, is_key, .. } = self.restore;
        Walk { tenant, bucket: &self.progress.bucket, prefix, is_key: *is_key }
    }

    /// The next versions behind the position, and whether more may follow.
    fn read_on(
        &self,
        state: &GuardLayer,
        tx: &Tx<'_>,
        limit: usize,
    ) -> Result<(Vec<Found>, bool), StorageError> {
        self.walk().read(state, &tx.view(), (&self.progress.key, self.progress.version), limit)
    }

    /// The bucket that the restore changes.
    fn target(&self) -> &str {
        if self.restore.into.is_empty() { &self.progress.bucket } else { &self.restore.into }
    }

    /// The present key as `bucket/key`.
    fn path(&self) -> Bytes {
        [self.progress.bucket.as_bytes(), b"/", &self.progress.key].concat().into()
    }
}

/// Adds to a count. The counts of a plan come from the caller, and may have any value.
fn raise(count: &mut u64, by: impl Into<u64>) {
    *count = count.saturating_add(by.into());
}

/// Runs one step of a restore on a copy of the state, as if it were proposed at `wall`.
///
/// # Errors
///
/// The refusals of `BeginRestore`; those of the store.
pub fn plan_restore(
    state: &GuardLayer,
    kv: &dyn KvRead,
    plan: wire::PlanRestore,
    wall: Timestamp,
) -> Result<wire::PlanRestoreReply> {
    let (mut copy, mut pending, restore) = (state.clone(), Pending::new(), plan.restore.unwrap_or_default());
    let now = state.cluster_time().max(state.limit_time(wall));
    // The versions that the step creates are newer than all others.
    let mut tx = Tx::new(kv, &mut pending, u64::MAX >> 1, now);
    check_new_restore(&copy, &tx, &restore)?;
    let mut step = Step { is_plan: true, ..Step::new(&restore, now.as_millis(), plan.progress) };
    if step.progress.bucket.is_empty() {
        step.review = Some(review::begin(state, &tx, &restore)?);
        if state.records_decisions() && !restore.is_by_author() {
            step.counts.existed = Some(0);
        }
    }
    let is_done = crate::db::error::catch_panic(|| take_step(&mut copy, &mut tx, &mut step, 0))?;
    Ok(wire::PlanRestoreReply {
        is_done,
        prefix: restore.prefix.clone(),
        authors: restore.authors.clone(),
        buckets: std::mem::take(&mut step.changes),
        files: std::mem::take(&mut step.files),
        progress: Some(step.into_progress()),
        complete_from_ms: state.complete_from_ms(&restore.tenant),
    })
}
