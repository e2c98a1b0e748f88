//! Undoes the changes that some authors have made to the versions of a bucket.
//!
//! Most keys are untouched, and the walk only passes them. A key that the authors have touched is read twice, from its newest version
//! to its oldest. The first pass *decides* which version would be current without their changes. The second pass removes their versions,
//! and puts back those that they removed. All that a pass has learnt is in [`KeyUndo`], so a step may end anywhere.
//!
//! If others have changed the file on top of the authors' change, nobody knows whether their work is sound: they may have saved an
//! encrypted file again. Such a file is *edited*. It stays as it is unless the restore says otherwise, and the plan names it.

use bytes::Bytes;
use proto::limits::NULL_VERSION;
use proto::wire::{Doubt, KeyUndo};
use proto::{BucketId, wire};

use super::authors::Share;
use super::versions::{copy_to_top, live, put_back, remove_version, restore_properties};
use super::{Step, raise, review};
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::restore::buckets::{bucket_for, recreate_bucket_of_authors};
use crate::globals::bounds::work_of;
use crate::guards::GuardLayer;
use crate::versions::ObjectEntry;
use crate::versions::older::{find_version, with, with_access};
use crate::versions::past::{arrival_ms, copy_of, departure_ms};
use crate::versions::walk::Found;

/// The versions of a key that are read at once. A key with fewer is never divided between two steps.
const CHUNK: usize = 16;

/// The versions that a step has read in one scan.
struct Page {
    versions: Vec<Found>,
    has_history: bool,
    has_more: bool,
    /// An earlier step may have passed the newest versions of this key.
    first_key: Bytes,
}

impl Page {
    /// All versions of a key, if the page has them. To read each touched key again would take most of the time of a restore.
    fn whole_key(&self, key: &Bytes) -> Option<&[Found]> {
        let start = self.versions.partition_point(|found| found.key < *key);
        let end = self.versions.partition_point(|found| found.key <= *key);
        let may_be_cut = *key == self.first_key || (self.has_more && end == self.versions.len());
        if may_be_cut { None } else { Some(&self.versions[start..end]) }
    }
}

/// Handles about `limit` versions behind the position of the step, and returns their number. Returns at least `limit` unless the
/// bucket is done.
pub(super) fn undo_versions(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    limit: usize,
) -> Result<usize> {
    let mut read = 0;
    if step.progress.undo.is_some() && !undo_key(state, tx, step, None, limit, &mut read)? {
        return Ok(limit);
    }
    let (versions, has_more) = step.read_on(state, tx, limit)?;
    let has_history = step.walk().has_history(&tx.view(), &versions)?;
    let page = Page { versions, has_history, has_more, first_key: step.progress.key.clone() };
    for found in &page.versions {
        // `undo_key` has read all versions of its key, and has left the position behind them.
        if found.key == step.progress.key && found.row.version >= step.progress.version {
            continue;
        }
        if read >= limit || state.is_spent(tx) || step.has_full_page() {
            return Ok(limit);
        }
        if step.authors.share_in(state, tx, step.walk(), found, has_history)?.change.is_none() {
            pass(state, tx, step, found)?;
            if !found.is_deleted() {
                step.keep(&found.row);
            }
            read += 1;
            continue;
        }
        if step.progress.key != found.key {
            review::begin_key(step);
            step.progress.key = found.key.clone();
            step.progress.version = u64::MAX;
        }
        step.progress.undo = Some(KeyUndo { below: u64::MAX, ..Default::default() });
        if !undo_key(state, tx, step, Some(&page), limit, &mut read)? {
            return Ok(limit);
        }
    }
    Ok(if has_more { limit } else { read.min(limit - 1) })
}

/// Moves the position to a version, which the walk sees for the first time.
fn pass(state: &GuardLayer, tx: &mut Tx<'_>, step: &mut Step<'_>, found: &Found) -> Result<()> {
    tx.work += work_of(&found.row);
    review::look_at(state, tx, step, found)?;
    step.progress.key = found.key.clone();
    step.progress.version = found.row.version;
    raise(&mut step.counts.versions_read, true);
    Ok(())
}

/// Goes on with the key of the position. Returns whether it is done.
fn undo_key(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    page: Option<&Page>,
    limit: usize,
    read: &mut usize,
) -> Result<bool> {
    let mut undo = step.progress.undo.take().unwrap_or_default();
    let chunk = CHUNK.min(limit);
    let known = page.and_then(|page| page.whole_key(&step.progress.key)).filter(|all| all.len() < chunk);
    'chunks: loop {
        let read_now;
        let versions = match known {
            Some(all) => all,
            None => {
                read_now =
                    step.walk().read_key(state, &tx.view(), (&step.progress.key, undo.below), chunk)?;
                &read_now
            }
        };
        let has_history = match page {
            Some(page) if known.is_some() => page.has_history,
            _ => step.walk().has_history(&tx.view(), versions)?,
        };
        for found in versions {
            let share = step.authors.share_in(state, tx, step.walk(), found, has_history)?;
            if undo.is_decided {
                tx.work += work_of(&found.row);
                mend(state, tx, step, &mut undo, found, share)?;
            } else {
                if found.row.version < step.progress.version {
                    pass(state, tx, step, found)?;
                }
                if ends_newer_null(state, tx, step, &undo, found, &share)? {
                    // The decision on the newer version lacked this edit, so it begins again.
                    undo = KeyUndo { below: u64::MAX, ..Default::default() };
                    note_edit(&mut undo, found.row.deleted_by, departure_ms(&found.row));
                    *read += versions.len();
                    continue 'chunks;
                }
                note_change(step, &mut undo, &share);
                let is_pruned = undo.buried_ms != 0 && is_pruned_by_age(state, tx, step, found)?;
                decide(&mut undo, found, &share, is_pruned);
            }
            undo.below = found.row.version;
        }
        *read += versions.len();
        if versions.len() == chunk {
            if *read >= limit || state.is_spent(tx) {
                step.progress.undo = Some(undo);
                return Ok(false);
            }
        } else if undo.is_decided {
            finish(state, tx, step, &undo)?;
            step.progress.version = 0;
            return Ok(true);
        } else {
            undo.is_decided = true;
            undo.below = u64::MAX;
        }
    }
}

/// Keeps the oldest change of the authors. One by the key of a program has priority, since it may be honest, and is the reason for a doubt.
fn note_change(step: &Step<'_>, undo: &mut KeyUndo, share: &Share) {
    let Some((author, time_ms)) = share.change else { return };
    if review::has_worked(step, author) || !review::has_worked(step, undo.changed_by) {
        undo.changed_by = author;
        undo.changed_ms = time_ms;
    }
}

/// Whether the routine of the bucket explains the deletion of a version, and no rule for older versions does.
fn is_pruned_by_age(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>, found: &Found) -> Result<bool> {
    if !found.is_deleted() {
        return Ok(false);
    }
    let bucket = state.bucket_state(tx, &step.restore.tenant, &step.progress.bucket)?;
    let routine = bucket.row.and_then(|row| row.routine).unwrap_or_default();
    let has_rule = bucket.settings.is_some_and(|it| it.expiry.iter().any(|rule| rule.older_after_ms != 0));
    Ok(!has_rule && routine.prunes(departure_ms(&found.row).saturating_sub(found.row.modified_ms)))
}

/// The deletion of a `null` version ends the file. That of another version only uncovers an older one.
fn is_ended_by_others(found: &Found, share: &Share) -> bool {
    found.is_deleted() && !share.has_removed && !found.row.named
}

/// Whether the authors have put this `null` version back in the place of the one that is to return, and others have then deleted it.
/// It lies at its old number, so the pass learns of the deletion only after it has seen the newer version.
fn ends_newer_null(
    state: &GuardLayer,
    tx: &Tx<'_>,
    step: &Step<'_>,
    undo: &KeyUndo,
    found: &Found,
    share: &Share,
) -> Result<bool> {
    if !share.has_added || !is_ended_by_others(found, share) {
        return Ok(false);
    }
    let newer = version_of_key(state, tx, step, undo.returning_null)?;
    let ended_ms = departure_ms(&found.row);
    // A version that arrived at that very time has replaced this one.
    Ok(newer.is_some_and(|it| {
        it.is_deleted() && arrival_ms(&it.row) < ended_ms && departure_ms(&it.row) <= ended_ms
    }))
}

/// Takes the next older version of the key into the decision.
fn decide(undo: &mut KeyUndo, found: &Found, share: &Share, is_pruned: bool) {
    let row = &found.row;
    if found.table == t::OBJECTS {
        undo.current = row.version;
    }
    let is_ended_by_others = is_ended_by_others(found, share);

    if share.has_added {
        // A version that the authors have brought back lies at its old number. If a newer one was there, that one was the file.
        let returned_ms = share.change.map_or(0, |(_, time_ms)| time_ms);
        if returned_ms > arrival_ms(row) && (1..=returned_ms).contains(&undo.first_arrival_ms) {
            return;
        }
        if is_ended_by_others {
            note_edit(undo, row.deleted_by, departure_ms(row));
        }
        // A rule may have deleted the version between two later edits.
        let is_replaced_by_others = row.replaced_ms != 0 && undo.buried_ms == 0;
        let stood_until_edit =
            !found.is_deleted() || is_replaced_by_others || departure_ms(row) >= undo.edited_ms;
        undo.is_edit_on_top |= undo.edited_ms != 0 && stood_until_edit;
        // A version that they have brought back covers the older ones only since its return.
        undo.covered_ms = if undo.buried_ms == 0 { returned_ms } else { undo.covered_ms.min(returned_ms) };
        undo.buried_ms = arrival_ms(row);
        undo.has_lost_own |= !row.is_marker && found.table != t::OBJECTS;
        return;
    }

    // An honest rule or program may have deleted the version only because the authors had made it an older one.
    let was_covered = !found.is_deleted() || departure_ms(row) >= undo.covered_ms;
    let was_buried =
        undo.wanted == 0 && undo.buried_ms != 0 && row.replaced_ms >= undo.buried_ms && was_covered;
    // But a program that prunes by age would have deleted it anyway. That is an edit on top, which stays.
    if was_buried && is_pruned && !share.has_removed && !row.is_marker {
        undo.original = row.version;
        note_edit(undo, row.deleted_by, departure_ms(row));
    }
    let is_taken = found.is_deleted() && (share.has_removed || (was_buried && !is_pruned));
    // A key has one `null` version at a time, so a later one of others has its place.
    let is_displaced = is_taken && !row.named && undo.edited_ms >= departure_ms(row);
    let survives = !found.is_deleted() || (is_taken && !is_displaced);
    let is_original = (is_displaced && was_the_file(undo, row))
        || is_rolled_back(undo, row, share)
        || (survives && undo.is_edit_on_top);
    if is_original && !row.is_marker {
        undo.original = row.version;
    }
    if survives || is_displaced {
        // The return of a version that the authors had deleted is no new work on the older ones.
        undo.first_arrival_ms = if share.absence_ms.is_empty() { arrival_ms(row) } else { row.modified_ms };
    }
    if survives && undo.wanted == 0 {
        undo.wanted = row.version;
        undo.is_wanted_an_object = !row.is_marker;
    }
    if survives && found.is_deleted() && !row.named && undo.returning_null == 0 {
        undo.returning_null = row.version;
    }

    note_edit(undo, row.author, arrival_ms(row));
    if is_ended_by_others && !is_taken {
        note_edit(undo, row.deleted_by, departure_ms(row));
    }
    // A version that had left before the authors came did not lie between them and the file.
    // If they have brought an old version back, they came later than that version's arrival.
    let came_ms = if undo.buried_ms == 0 { 0 } else { undo.buried_ms.max(undo.changed_ms) };
    let had_left = found.is_deleted() && !is_taken && departure_ms(row) <= came_ms;
    if !had_left {
        undo.buried_ms = 0;
        undo.is_edit_on_top = false;
    }
}

/// Whether a deleted version would have been current when it left, had the authors changed nothing before.
fn was_the_file(undo: &KeyUndo, row: &wire::ObjectRow) -> bool {
    // The authors may have deleted a newer version of others first, and so have uncovered this one.
    let was_superseded = (1..departure_ms(row)).contains(&undo.first_arrival_ms);
    let had_only_theirs_on_top = row.replaced_ms == 0 || undo.buried_ms != 0;
    had_only_theirs_on_top && !was_superseded
}

/// Whether the authors have deleted this version while it was current or lay below their own, and others have then gone on from an older
/// one, or from none.
fn is_rolled_back(undo: &KeyUndo, row: &wire::ObjectRow, share: &Share) -> bool {
    if share.has_removed {
        was_the_file(undo, row) && undo.edited_ms >= departure_ms(row)
    } else {
        share.absence_ms.contains(&undo.first_arrival_ms)
    }
}

fn note_edit(undo: &mut KeyUndo, author: u64, time_ms: u64) {
    if time_ms > undo.edited_ms {
        undo.edited_by = author;
        undo.edited_ms = time_ms;
    }
}

/// Removes a version of the authors, or gives another version back what they have taken.
fn mend(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    undo: &mut KeyUndo,
    found: &Found,
    share: Share,
) -> Result<()> {
    let has_bucket = present_bucket(state, step).is_some();
    if share.has_added {
        return if has_bucket { remove(state, tx, step, undo, found) } else { Ok(()) };
    }
    let row = &found.row;
    let has_removed = share.has_removed;
    let earlier = earlier_row(row, share);
    let returns =
        row.version == undo.wanted || row.version == undo.returning_null || (has_removed && row.named);
    if found.is_deleted() && !returns {
        return Ok(());
    }
    // A bucket that others have deleted stays deleted.
    if !has_bucket && !recreate_bucket_of_authors(state, tx, step)? {
        return Ok(());
    }
    let bucket = bucket_for(state, tx, step, row.named || row.is_marker)?;
    if found.is_deleted() {
        if !row.named && find_version(&tx.view(), bucket, &found.key, NULL_VERSION)?.is_some() {
            undo.needs_copy |= row.version == undo.wanted;
            return Ok(());
        }
        put_back(state, tx, step, bucket, found, &earlier, false)?;
        raise(&mut step.counts.older_versions, row.version != undo.wanted || row.is_marker);
    }
    restore_properties(state, tx, step, bucket, found, &earlier)
}

fn remove(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    undo: &mut KeyUndo,
    found: &Found,
) -> Result<()> {
    let bucket = bucket_for(state, tx, step, false)?;
    let Some(row) = live(tx, bucket, &found.key, &found.row)? else { return Ok(()) };
    let is_above_wanted = row.version > undo.wanted;
    if is_above_wanted && !undo.is_wanted_an_object && !step.restore.removes_newer {
        step.keep(&row);
    } else if !remove_version(state, tx, step, bucket, &row)? {
        raise(&mut step.counts.locks_kept, true);
        undo.needs_copy |= is_above_wanted;
        step.keep(&row);
    }
    Ok(())
}

/// Makes the right version current where the second pass could not, and counts the result for the key.
fn finish(state: &mut GuardLayer, tx: &mut Tx<'_>, step: &mut Step<'_>, undo: &KeyUndo) -> Result<()> {
    let wanted = version_of_key(state, tx, step, undo.wanted)?.filter(|found| !found.row.is_marker);
    let original = version_of_key(state, tx, step, undo.original)?;
    // Somebody may have put the original back already.
    let original =
        original.filter(|it| wanted.as_ref().is_none_or(|wanted| copy_of(&wanted.row) != copy_of(&it.row)));
    let Some(bucket) = present_bucket(state, step) else {
        if wanted.is_some() || original.is_some() {
            review::doubt(step, Doubt::Edited, 0, undo.changed_ms);
        }
        return Ok(());
    };
    if let Some(original) = &original {
        if step.restore.undoes_edits {
            copy_without_authors(state, tx, step, original)?;
            step.count_object(&original.row);
            return Ok(());
        }
        review::doubt(step, Doubt::Edited, undo.edited_by, undo.edited_ms);
    }

    match wanted {
        Some(wanted) if wanted.row.version != undo.current => {
            if undo.needs_copy {
                // A client may have written since the first pass, unless the tenant is frozen.
                let present = ObjectEntry::read(tx, bucket, &wanted.key)?.row;
                let may_cover = match &present {
                    // The second pass has removed the authors' version, and so has uncovered an older one.
                    Some(row) if row.version < undo.current => true,
                    Some(row) if !step.authors.include(row.author) => {
                        has_added_current(state, tx, step, row.clone())?
                    }
                    _ => true,
                };
                if !may_cover && !step.restore.undoes_edits {
                    review::doubt(step, Doubt::Edited, present.map_or(0, |it| it.author), undo.changed_ms);
                    return Ok(());
                }
                copy_without_authors(state, tx, step, &wanted)?;
            }
            step.count_object(&wanted.row);
            review::doubt_undone_change(step, undo);
        }
        Some(_) => {}
        None => {
            let is_current_theirs = match version_of_key(state, tx, step, undo.current)? {
                Some(current) => step.authors.share_in(state, tx, step.walk(), &current, true)?.has_added,
                None => false,
            };
            if is_current_theirs {
                step.count_newer_key();
            }
            if step.restore.removes_newer && undo.needs_copy {
                hide_locked_version(state, tx, step, bucket)?;
            }
            review::doubt_new_key(step, undo, is_current_theirs);
        }
    }
    Ok(())
}

/// Makes a copy of a version current. A version that stays deleted still has the tags and the ACL that the authors have given it.
fn copy_without_authors(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &mut Step<'_>,
    found: &Found,
) -> Result<()> {
    let share = step.authors.share_in(state, tx, step.walk(), found, found.is_deleted())?;
    copy_to_top(state, tx, step, found, &earlier_row(&found.row, share))
}

/// The row with the tags, the ACL and the lock that it would have without the authors.
fn earlier_row(row: &wire::ObjectRow, share: Share) -> wire::ObjectRow {
    match share.properties {
        Some(then) => with(&with_access(row, then.is_public), Some(then.tags), then.lock),
        None => row.clone(),
    }
}

/// Adds a delete marker if a version of the authors is current. The removal of their own marker may have uncovered it.
fn hide_locked_version(
    state: &mut GuardLayer,
    tx: &mut Tx<'_>,
    step: &Step<'_>,
    bucket: BucketId,
) -> Result<()> {
    let key = &step.progress.key;
    let Some(row) = ObjectEntry::read(tx, bucket, key)?.row else { return Ok(()) };
    if has_added_current(state, tx, step, row)? {
        state.delete_version(tx, bucket, key, 0, false)?;
    }
    Ok(())
}

/// Whether the authors have put the current version of the key, or have brought it back.
fn has_added_current(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>, row: wire::ObjectRow) -> Result<bool> {
    let current = Found { key: step.progress.key.clone(), row, table: t::OBJECTS };
    Ok(step.authors.share_in(state, tx, step.walk(), &current, true)?.has_added)
}

fn present_bucket(state: &GuardLayer, step: &Step<'_>) -> Option<BucketId> {
    state.bucket(&step.restore.tenant, &step.progress.bucket).ok().map(|row| BucketId(row.id))
}

/// The version of the present key with this number, wherever it is now. `None` for 0.
fn version_of_key(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>, version: u64) -> Result<Option<Found>> {
    if version == 0 {
        return Ok(None);
    }
    let key = step.progress.key.clone();
    if let Some(bucket) = present_bucket(state, step)
        && let Some(row) = live(tx, bucket, &key, &wire::ObjectRow { version, ..Default::default() })?
    {
        return Ok(Some(Found { key, row, table: t::VERSIONS }));
    }
    let deleted =
        tx.row(t::DELETED, &t::deleted_key(&step.restore.tenant, &step.progress.bucket, &key, version))?;
    Ok(deleted.map(|row| Found { key, row, table: t::DELETED }))
}
