//! Tells members who has changed their tenant, and turns their choice of authors into a restore. All of it needs level 5.
//!
//! Calls name authors by their ids, so a member can choose only among those that the tenant knows.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use proto::Timestamp;
use proto::incident::{Chart, Trail};
use proto::limits::{DAY_MS, LOOK_BACK_MS, SUSPECTS_MAX};
use proto::portal::AUTHORS_MAX;
use proto::wire::{self, Actor, Author, MassDeletion, PortalProblem, PortalTrail, PortalUndo, TenantRow};

use super::acts::{check_own_past, own_past_ms};
use super::{PortalResult, settled};
use crate::features::trace::trace_versions;
use crate::guards::activity;
use crate::sites::SiteLayer;
use crate::tenants::authors;

/// The trails of one answer. Each is a chart.
const TRAILS_MAX: usize = 24;

pub(super) fn list_authors(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    ids: &[u64],
) -> PortalResult<wire::PortalAuthors> {
    if ids.len() > AUTHORS_MAX {
        return Err(PortalProblem::Invalid.because(format!("name at most {AUTHORS_MAX} authors")).into());
    }
    let mut found = wire::PortalAuthors::default();
    for id in ids {
        found.authors.extend(find(state, kv, tenant, *id)?);
    }
    Ok(found)
}

/// A page of the versions that an author has changed.
pub(super) fn list_changes(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    list: &wire::PortalListChanges,
) -> PortalResult<wire::TraceVersionsReply> {
    let trace = wire::TraceVersions {
        tenant: tenant.to_owned(),
        bucket: list.bucket.clone(),
        authors: vec![list.author],
        since_ms: list.since_ms.max(own_past_ms(state, tenant)?),
        after: list.after.clone(),
        ..Default::default()
    };
    Ok(trace_versions(state, kv, &trace)?)
}

/// The evidence by which a member judges an alarm.
pub(super) fn losses(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &TenantRow,
    now: Timestamp,
) -> PortalResult<wire::PortalLosses> {
    let suspects = alarms(state, &tenant.name);
    let began_ms = suspects.iter().map(|suspect| suspect.began_ms).min();
    // A chart begins a day before this time, so it shows a week unless there is an alarm.
    let since_ms = began_ms.unwrap_or(now.as_millis().saturating_sub(LOOK_BACK_MS - DAY_MS));
    let chart = Chart::around(since_ms, now.as_millis());
    // The usual level is that of the week before the last day, or before the day that leads into the attack.
    let usual_until_ms = began_ms.unwrap_or(now.as_millis()).saturating_sub(DAY_MS);
    let mut rows = activity::evidence(kv, &tenant.name, usual_until_ms.saturating_sub(LOOK_BACK_MS))?;
    // Earlier rows belong to a removed tenant of this name.
    rows.retain(|row| row.first_ms >= tenant.created_ms);

    let mut trails = Vec::new();
    for trail in Trail::all(rows) {
        let routine = trail.hours_from(chart.begin_ms()).flat_map(|hour| hour.routine);
        trails.push(PortalTrail {
            author: Some(Author { actor: Some(trail.actor().clone()), ..Default::default() }),
            bucket: trail.bucket().to_owned(),
            series: trail.series(chart),
            routine: routine.fold(0, |sum, lost| lost.versions.saturating_add(sum)),
            usual_per_day: trail.usual_per_day(usual_until_ms),
            is_suspect: suspects.iter().any(|suspect| is_accused(&trail, suspect)),
        });
    }
    trails.retain(|trail| counted(trail) > 0 || trail.routine > 0);
    trails.sort_by_key(|trail| Reverse((trail.is_suspect, counted(trail))));
    let omitted = trails.len().saturating_sub(TRAILS_MAX) as u64;
    trails.truncate(TRAILS_MAX);
    for author in trails.iter_mut().flat_map(|trail| &mut trail.author) {
        if let Some(known) = find(state, kv, &tenant.name, author.id())? {
            *author = known;
        }
    }
    Ok(wire::PortalLosses { from_ms: chart.begin_ms(), column_ms: chart.column_ms(), trails, omitted })
}

/// The restore that a member asks for.
pub(super) fn restore_for(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    undo: &PortalUndo,
) -> PortalResult<wire::Restore> {
    // Without an author, the restore would undo the changes of all.
    if !(1..=SUSPECTS_MAX).contains(&undo.authors.len()) {
        return Err(PortalProblem::Invalid.because(format!("choose 1 to {SUSPECTS_MAX} authors")).into());
    }
    check_own_past(state, tenant, undo.as_of_ms)?;
    if undo.prepared_ms != 0 {
        check_own_past(state, tenant, undo.prepared_ms)?;
    }
    let mut actors: Vec<Actor> = Vec::new();
    for id in BTreeSet::from_iter(&undo.authors) {
        let Some(author) = find(state, kv, tenant, *id)? else {
            return Err(PortalProblem::NotFound.because("the tenant has no such author").into());
        };
        actors.push(author.actor());
    }
    Ok(undo.of(tenant, actors))
}

/// The text of the act for the audit log. It is empty for a request that names no restore.
pub(super) fn describe_undo(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    undo: &PortalUndo,
) -> Result<String, StorageError> {
    let restore = settled(restore_for(state, kv, tenant, undo))?;
    Ok(restore.map(|restore| restore.to_string()).unwrap_or_default())
}

/// The source of an alarm from before level 5 may have changed nothing since, so only the alarm knows it.
fn find(state: &SiteLayer, kv: &dyn KvRead, tenant: &str, id: u64) -> Result<Option<Author>, StorageError> {
    if let Some(author) = authors::find(kv, tenant, id)? {
        return Ok(Some(author));
    }
    Ok(alarms(state, tenant).iter().map(MassDeletion::author).find(|author| author.id() == id))
}

fn alarms<'a>(state: &'a SiteLayer, tenant: &str) -> &'a [MassDeletion] {
    state.ledger(tenant).map_or(&[], wire::Ledger::alarms)
}

fn is_accused(trail: &Trail, suspect: &MassDeletion) -> bool {
    let is_in_bucket = suspect.bucket.is_empty() || suspect.bucket == trail.bucket();
    is_in_bucket && suspect.actor.as_ref() == Some(trail.actor())
}

fn counted(trail: &PortalTrail) -> u64 {
    trail.series.iter().copied().fold(0, u64::saturating_add)
}
