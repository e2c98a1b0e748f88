//! The invariants of the state, checked before the changes of a command are written.
//!
//! [`check`] reads only the rows that a command has changed, as they were before and as they are now. Its cost grows with the
//! command, never with the cluster. `MapLayer::put_group` checks the changes of groups when they are made.
//!
//! A command that would break an invariant is a bug, or has met a damaged store. Nothing of it is written. The leader finds that in
//! its trial, and does not propose the command. The message has the number of the invariant and the values.
//! `docs/reference/invariants.md` explains each number.
//!
//! [`verify`] checks the same invariants from all rows, for tests and the simulator. [`snapshot`] checks that commands could have led
//! from a server's own state to a snapshot of its leader.

mod books;
mod rows;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod verify;
pub(crate) mod verify_sites;

use env::StorageError;
use proto::{Level, wire};

use crate::db::invariant::Invariant;
use crate::db::tx::Tx;
use crate::sites::SiteLayer;

/// Checks the changes of a command. `before` are the totals before the command.
///
/// # Errors
///
/// The first invariant that does not hold; those of the store.
pub(crate) fn check(state: &SiteLayer, before: &wire::Totals, tx: &Tx<'_>) -> Result<(), StorageError> {
    let cluster_time_ms = state.totals.cluster_time_ms;
    if state.protection().returned.as_ref().is_some_and(|returned| returned.time_ms == cluster_time_ms) {
        check_progress(&wire::Totals { cluster_time_ms, ..before.clone() }, &state.totals)?;
    } else {
        check_progress(before, &state.totals)?;
    }
    if tx.has_changes() { books::check(state, before, tx) } else { Ok(()) }
}

fn check_progress(before: &wire::Totals, after: &wire::Totals) -> Result<(), StorageError> {
    if after.cluster_time_ms < before.cluster_time_ms {
        let (from, to) = (before.cluster_time_ms, after.cluster_time_ms);
        return Err(
            Invariant::ClusterTime.broken(format_args!("cluster time falls from {from} ms to {to} ms"))
        );
    }
    let level = |totals: &wire::Totals| u64::from(Level::from_wire(totals.level).number());
    let pairs = [
        ("the version of the map", before.map_version, after.map_version),
        ("the level", level(before), level(after)),
        ("the next disk", before.next_disk.into(), after.next_disk.into()),
        ("the next profile", before.next_profile.into(), after.next_profile.into()),
        ("the next group", before.next_group.into(), after.next_group.into()),
        ("the next tenant", before.next_tenant.into(), after.next_tenant.into()),
        ("the next bucket", before.next_bucket.into(), after.next_bucket.into()),
        ("the next task", before.next_task.into(), after.next_task.into()),
    ];
    if let Some((name, from, to)) = pairs.into_iter().find(|(_, before, after)| after < before) {
        return Err(Invariant::Progress.broken(format_args!("{name} falls from {from} to {to}")));
    }
    if !before.cluster_id.is_empty() && after.cluster_id != before.cluster_id {
        let (from, to) = (&before.cluster_id, &after.cluster_id);
        return Err(
            Invariant::Progress.broken(format_args!("the id of the cluster goes from {from:?} to {to:?}"))
        );
    }
    Ok(())
}
