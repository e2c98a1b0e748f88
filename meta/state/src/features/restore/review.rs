//! The part of a plan that says what the restore may get wrong.
//!
//! The authors and the time of a restore come from the alarm or from an operator, and both can only guess. So the plan compares the
//! restore with the evidence, and names each file that it leaves in doubt. The task itself does none of this.

use proto::BucketId;
use proto::incident::Trail;
use proto::limits::{DAY_MS, LOOK_BACK_MS, SCRATCH_MS};
use proto::wire::{self, Doubt, KeyUndo, PlanReview, WatchedAuthor};

use super::{Step, raise};
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::{GuardLayer, activity, alarm, scratch};
use crate::versions::ObjectEntry;
use crate::versions::past::{arrival_ms, copy_of, departure_ms};
use crate::versions::walk::Found;

/// The pairs of an author and a bucket that one plan watches. Those of suspects come first.
const WATCHED_MAX: usize = 2_048;

/// The change with which a version stopped being the content of its key.
struct Lost {
    author: u64,
    time_ms: u64,
    is_deletion: bool,
}

/// Reads the evidence, on the first page of a plan.
pub(super) fn begin(state: &GuardLayer, tx: &Tx<'_>, restore: &wire::Restore) -> Result<PlanReview> {
    let suspects = state.ledger(&restore.tenant).map_or(&[][..], |ledger| &ledger.suspects);
    let beginnings = suspects.iter().map(|suspect| suspect.began_ms);
    let Some(began_ms) = beginnings.chain(restore.is_by_author().then_some(restore.as_of_ms)).min() else {
        return Ok(PlanReview::default());
    };
    let day_before_ms = began_ms.saturating_sub(DAY_MS);
    let mut authors = Vec::new();
    for trail in activity::trails(&tx.view(), &restore.tenant, day_before_ms.saturating_sub(LOOK_BACK_MS))? {
        let is_suspect = |suspect: &&wire::MassDeletion| suspect.actor.as_ref() == Some(trail.actor());
        let is_selected = restore.authors.contains(trail.actor());
        let mut attacks_ms = suspects.iter().filter(is_suspect).map(|suspect| suspect.began_ms).min();
        // A further stolen key may have deleted only what the routine covers, and so has no alarm.
        if attacks_ms.is_none() && !suspects.is_empty() {
            attacks_ms = alarm::first_pruning_of_newcomer(&[&trail], day_before_ms);
        }
        let suspicious_ms = if attacks_ms.is_some() || is_selected {
            suspicious_from(&trail, began_ms, attacks_ms)
        } else if !suspects.is_empty() && trail.is_unusual(day_before_ms, tx.now.as_millis()) {
            day_before_ms.max(1)
        } else {
            continue;
        };
        authors.push(WatchedAuthor {
            author: trail.actor().author_id(),
            bucket: trail.bucket().to_owned(),
            suspicious_ms,
            attacks_ms: attacks_ms.unwrap_or_default(),
            has_put: is_selected && trail.has_put(restore.as_of_ms),
            has_removed: is_selected && trail.has_removed(restore.as_of_ms),
        });
    }
    authors.sort_by_key(|watched| watched.attacks_ms == 0);
    authors.truncate(WATCHED_MAX);
    Ok(PlanReview { authors, ..Default::default() })
}

/// The time from which the losses of an intruder's key are suspicious; 0 for never. He may have begun slowly, days before the alarm.
/// If the key loses versions every day, only those of the last day are evidence. Losses that an operator has explained are none.
fn suspicious_from(trail: &Trail, began_ms: u64, attacks_ms: Option<u64>) -> u64 {
    let is_habit = trail.usual_per_day(began_ms.saturating_sub(DAY_MS)) > 0;
    let from_ms = began_ms.saturating_sub(if is_habit { DAY_MS } else { LOOK_BACK_MS });
    let first_losses = trail.hours_from(from_ms).map(|hour| hour.first_loss_ms).filter(|ms| *ms != 0);
    first_losses.chain(attacks_ms.map(disguised_from)).min().unwrap_or_default()
}

/// An attack begins with its first loss that counts. The losses just before it may only have looked like scratch objects or like the
/// routine, so they are suspicious from this time on.
fn disguised_from(attacks_ms: u64) -> u64 {
    attacks_ms.saturating_sub(SCRATCH_MS).max(1)
}

/// The walk has reached another key.
pub(super) fn begin_key(step: &mut Step<'_>) {
    if let Some(review) = &mut step.review {
        review.newer_author = 0;
        review.newer_ms = 0;
    }
}

/// Looks at a version before the position moves to it.
pub(super) fn look_at(state: &GuardLayer, tx: &Tx<'_>, step: &mut Step<'_>, found: &Found) -> Result<()> {
    if !step.is_plan {
        return Ok(());
    }
    if found.key != step.progress.key {
        begin_key(step);
    }
    let row = &found.row;
    raise(&mut step.counts.without_author, row.author == 0 && state.has_authors());
    let Some(review) = &mut step.review else { return Ok(()) };
    let lost = if found.is_deleted() {
        // The row does not tell a deletion from an overwrite, but the next version does.
        let is_deletion = review.newer_ms != departure_ms(row);
        Some(Lost { author: row.deleted_by, time_ms: departure_ms(row), is_deletion })
    } else if found.table == t::VERSIONS && review.newer_ms != 0 {
        Some(Lost {
            author: review.newer_author,
            time_ms: review.newer_ms,
            is_deletion: review.is_newer_a_marker,
        })
    } else {
        None
    };
    if !found.is_deleted() || !row.named {
        review.newer_author = row.author;
        review.newer_ms = arrival_ms(row);
        review.is_newer_a_marker = row.is_marker;
    }

    if step.restore.is_by_author() {
        let put_ms = if row.author == 0 { arrival_ms(row) } else { 0 };
        let deleted_ms = if row.deleted_by == 0 { departure_ms(row) } else { 0 };
        if put_ms.max(deleted_ms) > step.restore.as_of_ms {
            doubt_key(step, found.key.clone(), Doubt::UnknownChange, 0, put_ms.max(deleted_ms));
        }
    }
    if let Some(lost) = lost.filter(|_| !row.is_marker)
        && let Some(doubt) = suspicion_of(state, step, row, &lost)
        && !is_back(state, tx, step, found)?
    {
        doubt_key(step, found.key.clone(), doubt, lost.author, lost.time_ms);
    }
    Ok(())
}

/// The doubt about a loss that the restore does not undo. `None` if nothing suggests that it is an intruder's work.
fn suspicion_of(state: &GuardLayer, step: &Step<'_>, row: &wire::ObjectRow, lost: &Lost) -> Option<Doubt> {
    let loser = watched(step, lost.author)?;
    let is_selected = !step.restore.is_by_author() || step.authors.include(lost.author);
    if is_selected && lost.time_ms > step.restore.as_of_ms {
        return None;
    }
    // The intruder's own versions are no loss.
    if row.author == lost.author && (1..=arrival_ms(row)).contains(&loser.attacks_ms) {
        return None;
    }
    // Nor are they if somebody else has replaced them: that file is edited. But a key that a program uses also puts good versions.
    let has_worked = watched(step, row.author).is_some_and(|putter| putter.has_put);
    if step.authors.undo(row.author, arrival_ms(row), false) && !has_worked {
        return None;
    }
    let is_attacker = loser.attacks_ms != 0;
    let is_near_attack = is_attacker && lost.time_ms >= disguised_from(loser.attacks_ms);
    if is_near_attack || !looks_ordinary(state, step, row, lost) {
        return (1..=lost.time_ms).contains(&loser.suspicious_ms).then_some(Doubt::LossLeft);
    }
    // The intruder may have imitated the program whose key he has, during the whole day that an alarm counts.
    let is_of_last_day = is_attacker && lost.time_ms.saturating_add(DAY_MS) >= loser.attacks_ms;
    (is_of_last_day && step.restore.is_by_author()).then_some(Doubt::OwnWork)
}

/// Whether the loss passes for the bucket's routine, or for that of a scratch object.
fn looks_ordinary(state: &GuardLayer, step: &Step<'_>, row: &wire::ObjectRow, lost: &Lost) -> bool {
    let bucket = state.bucket(&step.restore.tenant, &step.progress.bucket).ok();
    let routine = bucket.and_then(|bucket| bucket.routine).unwrap_or_default();
    let is_routine = lost.is_deletion && routine.prunes(lost.time_ms.saturating_sub(row.modified_ms));
    let is_scratch = row.author == lost.author && scratch::is_young(row.modified_ms, lost.time_ms);
    is_routine || is_scratch
}

/// Whether an earlier recovery has made a copy of the version current.
fn is_back(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>, found: &Found) -> Result<bool> {
    let Ok(bucket) = state.bucket(&step.restore.tenant, &step.progress.bucket) else { return Ok(false) };
    let current = ObjectEntry::read(tx, BucketId(bucket.id), &found.key)?.row;
    Ok(current.is_some_and(|current| copy_of(&current) == copy_of(&found.row)))
}

fn watched<'a>(step: &'a Step<'_>, author: u64) -> Option<&'a WatchedAuthor> {
    let authors = &step.review.as_ref()?.authors;
    authors.iter().find(|watched| watched.author == author && watched.bucket == step.progress.bucket)
}

/// Whether a selected author had changed the present bucket before the time of the restore. Only a plan knows that.
pub(super) fn has_worked(step: &Step<'_>, author: u64) -> bool {
    watched(step, author).is_some_and(|watched| watched.has_put || watched.has_removed)
}

/// A file returns. If its author replaced or deleted files before the attack, too, this change may have been its program's.
pub(super) fn doubt_undone_change(step: &mut Step<'_>, undo: &KeyUndo) {
    if watched(step, undo.changed_by).is_some_and(|watched| watched.has_removed) {
        doubt(step, Doubt::OwnWork, undo.changed_by, undo.changed_ms);
    }
}

/// The authors have added a key. If they put files before the attack, too, it may be a program's file that is removed now, or that the
/// intruder has destroyed.
pub(super) fn doubt_new_key(step: &mut Step<'_>, undo: &KeyUndo, exists: bool) {
    let is_affected = undo.has_lost_own || (exists && step.restore.removes_newer);
    if is_affected && watched(step, undo.changed_by).is_some_and(|watched| watched.has_put) {
        doubt(step, Doubt::OwnWork, undo.changed_by, undo.changed_ms);
    }
}

/// Names the key of the position.
pub(super) fn doubt(step: &mut Step<'_>, doubt: Doubt, author: u64, time_ms: u64) {
    doubt_key(step, step.progress.key.clone(), doubt, author, time_ms);
}

fn doubt_key(step: &mut Step<'_>, key: bytes::Bytes, doubt: Doubt, author: u64, time_ms: u64) {
    let counts = &mut step.counts;
    let count = match doubt {
        Doubt::Edited | Doubt::Unspecified => &mut counts.edited,
        Doubt::LossLeft => &mut counts.losses_left,
        Doubt::OwnWork => &mut counts.own_work,
        Doubt::UnknownChange => &mut counts.unknown_changes,
    };
    raise(count, true);
    if step.is_plan {
        let bucket = step.progress.bucket.clone();
        step.files.push(wire::DoubtfulFile { bucket, key, doubt: doubt.into(), author, time_ms });
    }
}
