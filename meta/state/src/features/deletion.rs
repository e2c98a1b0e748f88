//! Buckets that are deleted with all their objects.
//!
//! The bucket loses its name as soon as the deletion begins, so no client can read it or write to it. A task then deletes its
//! rows, a limited number with each command, so that no command takes long.

use bytes::Bytes;
use env::Table;
use proto::limits::DELETE_KEYS_MAX;
use proto::{BucketId, TaskId, TenantId, wire};
use wire::TaskKind;
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::pages::CHUNK_MAX;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::globals::bounds::{EXTENTS_PER_COMMAND, work_of};
use crate::guards::GuardLayer;
use crate::guards::watch::caller;
use crate::map::tasks::{Deletion, Ending, Job, Progress, Task};

/// The numbers of rows that a command has deleted.
#[derive(Default)]
struct Deleted {
    versions: u64,
    bytes: u64,
    extents: usize,
}

/// Commands that continue the running deletions of buckets.
pub fn deletions(state: &GuardLayer) -> Vec<wire::Clear> {
    let deletions = state.tasks().running().filter(|task| matches!(task.job, Job::Deletion(_)));
    let ready = deletions.filter(|task| !waits_for_locks(state, task.id.0));
    ready.map(|task| wire::Clear { task: task.id.0 }).collect()
}

/// Retentions that had ended when a deletion began apply again if cluster time goes back.
fn waits_for_locks(state: &GuardLayer, task: u32) -> bool {
    let is_meant = |row: &&wire::BucketRow| row.clearing.as_ref().is_some_and(|it| it.task == task);
    state.bucket_rows().values().filter(is_meant).any(|row| state.check_unlocked(row).is_err())
}

/// The buckets that a task would delete, and the number and bytes of their versions.
///
/// # Errors
///
/// When the tenant or the bucket does not exist, or a bucket may have locked versions.
pub fn plan_deletion(state: &GuardLayer, begin: &wire::BeginTask) -> Result<(Vec<BucketId>, u64, u64)> {
    let rows: Vec<&wire::BucketRow> = if begin.kind() == TaskKind::DeleteTenant {
        state.buckets_of(TenantId(state.tenant(&begin.tenant)?.id)).collect()
    } else {
        vec![state.bucket(&begin.tenant, &begin.bucket)?]
    };
    rows.iter().try_for_each(|row| state.check_unlocked(row))?;
    let versions = rows.iter().map(|row| row.objects.saturating_add(row.older_versions)).sum();
    let bytes = rows.iter().map(|row| row.bytes.saturating_add(row.older_bytes)).sum();
    Ok((rows.into_iter().map(|row| BucketId(row.id)).collect(), versions, bytes))
}

pub(crate) fn begin_deletion(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    begin: &wire::BeginTask,
) -> Result<Outcome> {
    let (buckets, versions, bytes) = plan_deletion(state, begin)?;
    let id = state.take_task_id()?;
    for bucket in buckets {
        state.take_name_of_bucket(tx, bucket, id.0)?;
    }
    let is_of_tenant = begin.kind() == TaskKind::DeleteTenant;
    if is_of_tenant {
        state.forget_tenant(tx, &begin.tenant)?;
    }
    let deletion = Deletion {
        tenant: begin.tenant.clone(),
        bucket: begin.bucket.clone(),
        is_of_tenant,
        versions: Progress::of(versions, bytes),
    };
    let author = state.has_authors().then(|| caller(tx));
    let task = Task { author, ..Task::new(id, tx.now, Job::Deletion(deletion)) };
    let row = task.to_row();
    state.put_task(tx, task);
    Ok(Outcome::Task(row))
}

/// Deletes some rows of a task's buckets. The task ends when no row is left.
pub(crate) fn continue_deletion(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    clear: wire::Clear,
) -> Result<Outcome> {
    let Some(mut task) = state.tasks().get_active(TaskId(clear.task)).cloned() else {
        return Ok(Outcome::Done(true));
    };
    let Job::Deletion(Deletion { versions, .. }) = &mut task.job else { return Ok(Outcome::Done(true)) };
    if waits_for_locks(state, clear.task) {
        return Ok(Outcome::Done(true));
    }
    let is_meant = |row: &&wire::BucketRow| row.clearing.as_ref().is_some_and(|it| it.task == clear.task);
    let Some(row) = state.bucket_rows().values().find(is_meant) else {
        state.finish_task(tx, task.id, &Ending::done());
        return Ok(Outcome::Done(true));
    };
    let (bucket, mut clearing) = (BucketId(row.id), row.clearing.clone().unwrap_or_default());
    let mut deleted = Deleted::default();
    clear_rows(state, tx, t::OBJECTS, bucket, &mut clearing.objects_to, &mut deleted)?;
    clear_rows(state, tx, t::VERSIONS, bucket, &mut clearing.versions_to, &mut deleted)?;
    let uploads = if deleted.versions == 0 { state.clear_uploads(tx, bucket)? } else { 0 };
    if deleted.versions == 0 && uploads == 0 {
        state.remove_nameless_bucket(tx, bucket);
        return Ok(Outcome::Done(true));
    }
    state.change_bucket(tx, bucket, |row| row.clearing = Some(clearing))?;
    versions.done = versions.done.saturating_add(deleted.versions);
    versions.bytes_done = versions.bytes_done.saturating_add(deleted.bytes);
    state.put_task(tx, task);
    Ok(Outcome::Done(true))
}

/// Deletes rows of `objects` or `versions` behind the key `to`, while the command has room.
fn clear_rows(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    table: Table,
    bucket: BucketId,
    to: &mut Bytes,
    deleted: &mut Deleted,
) -> Result<()> {
    let mut rows = Vec::new().into_iter();
    while deleted.versions < DELETE_KEYS_MAX as u64
        && deleted.extents < EXTENTS_PER_COMMAND
        && !state.is_spent(tx)
    {
        if rows.as_slice().is_empty() {
            rows = tx.scan(table, &t::rows_of(bucket.0).after(to), CHUNK_MAX)?.into_iter();
        }
        let Some((key, value)) = rows.next() else { break };
        let row: wire::ObjectRow = decode(table, value)?;
        let released = state.release_unlocked(&row)?;
        let extents = if table == t::OBJECTS {
            state.count_object(tx, bucket, Some(row.size), None)?;
            tx.delete(t::OBJECTS, key.clone());
            tx.work += work_of(&row);
            state.retire(tx, bucket, &t::object_of(&key)?, &released)?
        } else {
            state.drop_older(tx, bucket, &t::versioned_object_of(&key)?, &released)?
        };
        deleted.add(&row, extents);
        *to = key;
    }
    Ok(())
}

impl Deleted {
    fn add(&mut self, row: &wire::ObjectRow, extents: usize) {
        self.versions = self.versions.saturating_add(1);
        self.bytes = self.bytes.saturating_add(row.size);
        self.extents = self.extents.saturating_add(extents);
    }
}
