//! The command that forwards old extents to new ones.
//!
//! The nodes know the groups only from the leader. So they sign the codes and the disks that they were told, and each server compares
//! these with its own map.

use std::collections::BTreeSet;

use placement::{Group, to_placement};
use proto::limits::{SWAPS_MAX, extent_bytes_max};
use proto::prost::Message;
use proto::{ErrorCode, ExtentId, GroupId, Identity, Timestamp, wire};
use wire::outcome::Outcome;

use super::{Conversion, Destination, keep_old};
use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::granted_extent;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::recode::{conversions, destination};
use crate::map::extents::extent_id;
use crate::map::forwarding::key_of;
use crate::map::tasks::Job;
use crate::map::{swaps, wrong_map};
use crate::sites::SiteLayer;

/// The old extent of a swap whose lengths and ids are valid at `now`.
fn check_names(swap: &wire::Swap, now: Timestamp) -> Result<&wire::ExtentRef> {
    let old = swap.old.as_ref().filter(|_| swap.adds_up());
    let old =
        old.ok_or_else(|| invalid("the new extents of a swap do not have the length of the old one"))?;
    let old_id = ExtentId::from_wire(&old.id)?;
    for new in &swap.new {
        let id = granted_extent(&new.id, now)?;
        if !may_follow(old_id, id) {
            return Err(invalid(format!("extent {id} cannot follow extent {old_id}")));
        }
    }
    Ok(old)
}

/// Whether an extent may be forwarded to this id. The rule allows no cycle.
pub(crate) fn may_follow(old: ExtentId, new: ExtentId) -> bool {
    new.is_of_recoding() && (!old.is_of_recoding() || old < new)
}

/// Applies the swaps of a batch. It skips those whose old extent was purged or swapped meanwhile.
pub(crate) fn swap_extents(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    signed: wire::SwapExtents,
) -> Result<Outcome> {
    let batch = signed_swaps(state, &signed, tx.now)?;
    let found = conversions(state)
        .find(|(task, _)| task.id.0 == batch.task && task.state == wire::TaskState::Running);
    let (task, conversion) =
        found.ok_or_else(|| invalid(format!("task {} is no running recoding", batch.task)))?;
    let mut task = task.clone();
    let mut names = BTreeSet::new();
    let mut due = Vec::new();
    for swap in &batch.swaps {
        let old = check_names(swap, tx.now)?;
        if !swap.new.iter().chain([old]).all(|extent| names.insert((extent.group, &extent.id))) {
            return Err(invalid("the batch names an extent twice"));
        }
        let key = key_of(old)?;
        if let Some(row) = tx.row::<wire::ExtentRow>(t::EXTENTS, &key)?
            && tx.get(t::RECODED, &key)?.is_none()
        {
            check_swap(state, tx, conversion, &batch, (old, &row), &swap.new)?;
            due.push((old, row, &swap.new));
        }
    }
    if due.is_empty() {
        return Ok(Outcome::Done(true));
    }

    let Job::Recoding(recoding) = &mut task.job else { return Ok(Outcome::Done(true)) };
    let keep_ms = keep_old::correction(state, task.id.0).map_or(recoding.order.keep_ms, |row| row.keep_ms);
    let release = wire::ReleaseExtents {
        batch: tx.version.0.saturating_sub(state.totals.version_base),
        due_ms: state.retention_time().as_millis().saturating_add(keep_ms),
        task: task.id.0,
        bytes: due.iter().map(|(old, ..)| old.length).sum(),
    };
    for (old, row, successors) in &due {
        for new in *successors {
            let row = wire::ExtentRow { length: new.length, missing: 0, ..row.clone() };
            state.insert_extent(tx, GroupId(new.group), extent_id(new)?, row)?;
        }
        let forwarding =
            wire::ForwardingRow { new: (*successors).clone(), batch: release.batch, keeps_old: true };
        tx.put(t::RECODED, key_of(old)?, &forwarding);
        state.count_replaced(tx, GroupId(old.group), 0, old.length);
        state.totals.has_recoded_twice |= extent_id(old)?.is_of_recoding();
    }
    state.totals.has_recoded = true;
    tx.put(t::SWAPS, swaps::evidence_key(release.batch), &signed);
    tx.put_bytes(t::SWAPS, swaps::uses_key(release.batch), t::bytes_value(due.len() as u64));
    tx.put(t::SWAPS, swaps::release_key(&release), &release);
    recoding.extents.add(due.len() as u64, release.bytes);
    recoding.kept_bytes = recoding.kept_bytes.saturating_add(release.bytes);
    state.put_task(tx, task);
    Ok(Outcome::Done(true))
}

/// The statement, if two storage nodes have signed it whose certificates count at `now`.
pub(crate) fn signed_swaps(
    state: &SiteLayer,
    signed: &wire::SwapExtents,
    now: Timestamp,
) -> Result<wire::Swaps> {
    let signers = state.valid_signers(&signed.signatures, now);
    if BTreeSet::from_iter(signers.filter(|signer| matches!(signer, Identity::Node(_)))).len() < 2 {
        return Err(refuse(
            ErrorCode::Forbidden,
            "a swap of extents lacks the signatures of two storage nodes",
        ));
    }
    let batch = wire::Swaps::decode(signed.swaps.clone()).ok().filter(|batch| batch.swaps.len() <= SWAPS_MAX);
    batch.ok_or_else(|| invalid(format!("the statement is no batch of at most {SWAPS_MAX} swaps")))
}

fn check_swap(
    state: &SiteLayer,
    tx: &Tx<'_>,
    conversion: Conversion,
    batch: &wire::Swaps,
    (old, row): (&wire::ExtentRef, &wire::ExtentRow),
    successors: &[wire::ExtentRef],
) -> Result<()> {
    let id = extent_id(old)?;
    if row.length != old.length {
        return Err(invalid(format!("extent {id} has {} bytes, and its swap {}", row.length, old.length)));
    }
    let destination = destination(state, conversion, signed_group(state, batch, old.group)?, row);
    for new in successors {
        let group = signed_group(state, batch, new.group)?;
        let is_too_long = new.length > extent_bytes_max(state.profile(group.profile)?.stripe_bytes());
        if destination != Destination::Profile(group.profile) || group.below_policy || is_too_long {
            return Err(invalid(format!(
                "task {} may not put extent {id} into group {}",
                batch.task, group.id
            )));
        }
        if state.is_known_extent(tx, &key_of(new)?)? {
            return Err(invalid(format!("a successor of extent {id} was committed before")));
        }
    }
    Ok(())
}

/// The group, if it has the code, the epoch and the disks that the nodes have signed.
fn signed_group<'a>(state: &'a SiteLayer, batch: &wire::Swaps, id: u32) -> Result<&'a Group> {
    let group =
        state.map().groups().get(&GroupId(id)).ok_or_else(|| invalid(format!("there is no group {id}")))?;
    if batch.group(id) != Some(&(&to_placement(state.map(), group).map_err(wrong_map)?).into()) {
        return Err(refuse(
            ErrorCode::StaleEpoch,
            format!("group {id} has changed since the nodes have used it"),
        ));
    }
    Ok(group)
}
