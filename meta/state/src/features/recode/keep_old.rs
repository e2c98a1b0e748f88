//! Corrects the time for which a recoding keeps its old extents.
//!
//! Each batch has its time in its key, and a recoding has millions of batches, which no command can rewrite. So one row overrules
//! the times of all batches that a task has made so far.

use proto::limits::RECODE_KEEP_MS_MAX;
use proto::time::Period;
use proto::{TaskId, wire};

use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::map::tasks::Job;
use crate::sites::SiteLayer;

/// The tasks that have a corrected time at once.
const CORRECTIONS_MAX: usize = 256;

/// Refuses a time that is probably a slip.
///
/// # Errors
///
/// When it is longer than [`RECODE_KEEP_MS_MAX`].
pub fn check_keep_time(keep_ms: u64) -> Result<()> {
    if keep_ms <= RECODE_KEEP_MS_MAX {
        return Ok(());
    }
    Err(invalid(format!(
        "old shards are kept for at most {} at a time, not for {}: `clusterctl task keep-old` extends the time later",
        Period(RECODE_KEEP_MS_MAX),
        Period(keep_ms)
    )))
}

/// Carries out a correction that has its signatures.
pub(crate) fn keep_old(state: &mut SiteLayer, tx: &mut Tx<'_>, keep: &wire::KeepOld) -> Result<()> {
    check_keep_time(keep.keep_ms)?;
    // A task that is no longer listed may still have old extents.
    let may_be_recoding = match state.tasks().get(TaskId(keep.task)) {
        Some(task) => matches!(task.job, Job::Recoding(_)),
        None => (1..state.totals.next_task).contains(&keep.task),
    };
    if !may_be_recoding {
        return Err(invalid(format!("task {} is no recoding: see `clusterctl task ls`", keep.task)));
    }
    let has_old_extents = state.replaced_bytes().iter().next().is_some();
    let mut rows = state.upkeep().keep_old.clone();
    rows.retain(|row| row.task != keep.task);
    rows.retain(|row| has_old_extents || state.tasks().get_active(TaskId(row.task)).is_some());
    if rows.len() >= CORRECTIONS_MAX {
        return Err(invalid(format!(
            "{CORRECTIONS_MAX} recodings have a corrected time already: wait until all old shards are gone"
        )));
    }
    rows.push(wire::KeepOldRow {
        task: keep.task,
        keep_ms: keep.keep_ms,
        before_batch: tx.version.0.saturating_sub(state.totals.version_base),
        due_ms: state.retention_time().as_millis().saturating_add(keep.keep_ms),
    });
    state.change_upkeep(tx, |upkeep| upkeep.keep_old = rows);
    Ok(())
}

/// The retention time from which the old extents of a batch may go.
pub fn due_ms(state: &SiteLayer, release: &wire::ReleaseExtents) -> u64 {
    match correction(state, release.task) {
        Some(row) if release.batch < row.before_batch => row.due_ms,
        _ => release.due_ms,
    }
}

pub(super) fn correction(state: &SiteLayer, task: u32) -> Option<&wire::KeepOldRow> {
    state.upkeep().keep_old.iter().find(|row| row.task == task)
}
