//! The end of old extents: they go when their time is over, no backup needs them, and their successors are whole.

use env::KvRead;
use placement::{Group, Health, SlotState};
use proto::limits::RECODE_KEEP_MS;
use proto::prost::Message;
use proto::text::quoted;
use proto::{ErrorCode, GroupId, TaskId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, refuse};
use crate::db::parse::shortened;
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::map::forwarding::key_of;
use crate::map::swaps;
use crate::map::tasks::Job;
use crate::sites::SiteLayer;

/// The places of backups that are told apart. Further places share an entry.
const PLACES_MAX: usize = 16;
/// The longest name of such a place.
const PLACE_BYTES_MAX: usize = 256;

/// Remembers the oldest backup of a place. A place that has got no backup for a week is forgotten.
pub(crate) fn record_kept_backups(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    note: wire::NoteKeptBackups,
) -> Result<Outcome> {
    let noted_ms = state.retention_time().as_millis();
    let place = shortened(&note.place, PLACE_BYTES_MAX);
    // No backup covers an entry behind this one.
    let oldest_index = note.oldest_index.min(tx.version.0.saturating_sub(state.totals.version_base));
    state.change_upkeep(tx, |wire::Upkeep { backup_places: places, .. }| {
        places.retain(|it| it.place != place && noted_ms <= it.noted_ms.saturating_add(RECODE_KEEP_MS));
        places.push(wire::BackupPlace { place, oldest_index, noted_ms });
        places.sort_by_key(|it| it.oldest_index);
        if places.len() > PLACES_MAX {
            // The entry before the removed one needs at least the same extents.
            places.truncate(PLACES_MAX);
            let last = &mut places[PLACES_MAX - 1];
            *last = wire::BackupPlace { place: "one of several".to_owned(), noted_ms, ..*last };
        }
    });
    Ok(Outcome::Done(true))
}

pub(crate) fn release_extents(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    named: wire::ReleaseExtents,
) -> Result<Outcome> {
    let key = swaps::release_key(&named);
    let Some(release) = tx.row::<wire::ReleaseExtents>(t::SWAPS, &key)? else {
        return Ok(Outcome::Done(true));
    };
    if let Some(reason) = obstacle_to_release(state, &tx.view(), &release, tx.now)? {
        return Err(refuse(ErrorCode::Locked, reason));
    }
    for (old, row) in kept_extents(&tx.view(), release.batch)? {
        tx.put(t::RECODED, key_of(&old)?, &wire::ForwardingRow { keeps_old: false, ..row });
        state.retire_old(tx, &old)?;
    }
    tx.delete(t::SWAPS, key);
    if let Some(mut task) = state.tasks().get_active(TaskId(release.task)).cloned()
        && let Job::Recoding(recoding) = &mut task.job
    {
        recoding.kept_bytes = recoding.kept_bytes.saturating_sub(release.bytes);
        state.put_task(tx, task);
    }
    Ok(Outcome::Done(true))
}

/// Why the old extents of a batch have to stay at the cluster time `now`.
///
/// # Errors
///
/// Those of the store.
pub fn obstacle_to_release(
    state: &SiteLayer,
    kv: &dyn KvRead,
    release: &wire::ReleaseExtents,
    now: Timestamp,
) -> Result<Option<String>> {
    if state.tasks().get(TaskId(release.task)).is_some_and(|task| task.state == wire::TaskState::Paused) {
        return Ok(Some(format!("task {} is paused", release.task)));
    }
    let due_ms = super::due_ms(state, release);
    if state.retention_time_at(now).as_millis() < due_ms {
        let due = Timestamp::from_millis(due_ms.saturating_add(state.protection().held_back_ms));
        return Ok(Some(format!("the next old shards stay until {due}")));
    }
    match state.upkeep().backup_places.iter().min_by_key(|place| place.oldest_index) {
        None => {
            return Ok(Some(
                "the old shards stay until `clusterctl meta backup` has made a backup".to_owned(),
            ));
        }
        Some(oldest) if oldest.oldest_index < release.batch => {
            return Ok(Some(format!(
                "the oldest backup still needs the old shards (place: {})",
                quoted(&oldest.place)
            )));
        }
        Some(_) => {}
    }
    let successors = kept_extents(kv, release.batch)?.into_iter().flat_map(|(_, row)| row.new).collect();
    for new in state.current_extents(kv, successors)? {
        let group = state.map().groups().get(&GroupId(new.group));
        if !group.is_some_and(|group| is_sound(state, group) && !group.below_policy)
            || kv.get(t::INCOMPLETE, &key_of(&new)?)?.is_some()
        {
            return Ok(Some(format!("the old shards stay until group {} is whole again", new.group)));
        }
    }
    Ok(None)
}

/// Whether each slot of the group is whole, on a disk that is up.
pub fn is_sound(state: &SiteLayer, group: &Group) -> bool {
    group
        .slots
        .iter()
        .all(|slot| slot.state == SlotState::Whole && state.map().disk_health(slot.disk) == Health::Up)
}

/// The old extents that a batch has swapped and still keeps, with their forwarding rows.
fn kept_extents(kv: &dyn KvRead, batch: u64) -> Result<Vec<(wire::ExtentRef, wire::ForwardingRow)>> {
    let evidence: wire::SwapExtents = row(kv, t::SWAPS, &swaps::evidence_key(batch))?.unwrap_or_default();
    let mut kept = Vec::new();
    for old in
        wire::Swaps::decode(evidence.swaps).unwrap_or_default().swaps.into_iter().filter_map(|swap| swap.old)
    {
        let row: Option<wire::ForwardingRow> = row(kv, t::RECODED, &key_of(&old)?)?;
        kept.extend(row.filter(|row| row.keeps_old && row.batch == batch).map(|row| (old, row)));
    }
    Ok(kept)
}
