//! The loop of the jobs that change many rows: [restores](crate::leader::restore), and [deletions and purges](crate::leader::deletion).
//!
//! Clients wait while such a command is applied. So each is first tried on a copy of the state, which reads its rows into the cache.

use std::time::Duration;

use env::{Clock, DaemonEnv, Rng};
use proto::wire::command::Action;
use proto::{CommandId, ErrorCode, Failure, wire};
use state::MetaState;
use state::features::deletion;
use tracing::debug;

use crate::leader::deletion::purge_turns::PurgeTurns;
use crate::leader::deletion::step::{Turn, has_backlog};
use crate::leader::restore;
use crate::server::jobs::rounds::{propose, round_pause};
use crate::server::preview::Preview;
use crate::server::service::{ServerState, Service};

/// The shortest pause between two turns.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Runs until the service stops.
pub(in crate::server) async fn run<E: DaemonEnv>(service: Service<E>) {
    let mut purge_turns = PurgeTurns::default();
    while let Some(shared) = service.shared() {
        let clock = shared.env.clock().clone();
        let began = clock.now();
        let turn = turn(&shared, &mut purge_turns)
            .await
            .inspect_err(|failure| debug!(%failure, "a round of deletions was aborted"));
        let length = turn.ok().flatten().unwrap_or_else(|| round_pause(&shared.options));
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep_until(began.after(length).max(clock.now().after(PAUSE_MIN))).await;
    }
}

/// Proposes one command for each deletion, and a purge. Returns the time until the next turn; `None` if this server does not lead.
async fn turn<E: DaemonEnv>(
    shared: &ServerState<E>,
    purge_turns: &mut PurgeTurns,
) -> Result<Option<Duration>, Failure> {
    let leadership = shared.raft.leadership();
    if !leadership.leads || !shared.raft.is_followed() {
        return Ok(None);
    }
    shared.measure_room(leadership.term);
    let is_restoring = restore(shared).await?;
    repair(shared).await?;
    let deletions = shared.read_local(|state| deletion::deletions(state));
    let purge = shared.next_purge(leadership.term, purge_turns).await?;
    let has_backlog = has_backlog(&deletions, purge.as_ref());
    let mut cleared = None;
    for clear in deletions {
        if shared.admits_bulk_step()
            && let Some(versions) = carry_out(shared, Action::Clear(clear)).await?
        {
            *cleared.get_or_insert(0) += versions;
        }
    }
    let purged = match purge {
        Some(purge) => carry_out_purge(shared, purge, purge_turns).await?,
        None => None,
    };
    let has_metadata_room = shared.space.room.lock().check_rows("").is_ok();
    let turn = Turn { has_backlog, removed: cleared.max(purged), has_metadata_room };
    // Drops are not held back while disks are short of space, since an early purge would go on until their space is free.
    let batches_drops =
        turn.is_bulk() && shared.read_local(|state| shared.full_nodes(state, leadership.term).is_empty());
    shared.leader_state(leadership.term).batches_drops = batches_drops;
    Ok(Some(turn.length(shared.options.delete_objects_per_s, round_pause(&shared.options), is_restoring)))
}

/// Continues the restores and the work for vaults for the length of a round. Returns whether there is more to do.
async fn restore<E: DaemonEnv>(shared: &ServerState<E>) -> Result<bool, Failure> {
    let end = shared.env.clock().now().after(round_pause(&shared.options));
    loop {
        let wall = shared.raft.wall();
        let steps =
            shared.read_local(|state| restore::steps(state, shared.options.restore_step_versions, wall));
        if steps.is_empty() || shared.env.clock().now() >= end {
            return Ok(!steps.is_empty());
        }
        // A step that is refused does not hold up the restores of other tenants.
        let mut has_moved = false;
        for action in steps {
            if matches!(action, Action::ContinueRestore(_)) && !shared.admits_bulk_step() {
                continue;
            }
            shared.try_out(&action);
            has_moved |= propose(shared, action).await?;
        }
        if !has_moved {
            return Ok(false);
        }
    }
}

/// Repairs the buckets that a restore at level 3 has left with object lock and no versioning.
async fn repair<E: DaemonEnv>(shared: &ServerState<E>) -> Result<(), Failure> {
    let command_id = || CommandId::new(shared.raft.wall(), shared.env.rng().u128()).to_wire();
    for action in shared.read_local(|state| state.repairs(command_id)) {
        propose(shared, action).await?;
    }
    Ok(())
}

/// Returns about how many versions the action has cleared; `None` if it was refused.
async fn carry_out<E: DaemonEnv>(shared: &ServerState<E>, action: Action) -> Result<Option<u64>, Failure> {
    let versions = versions_removed_by(shared, &action);
    Ok(propose(shared, action).await?.then_some(versions))
}

/// Like [`carry_out`]. A purge that fails in its trial changes the turns of its tenants.
async fn carry_out_purge<E: DaemonEnv>(
    shared: &ServerState<E>,
    purge: wire::Purge,
    turns: &mut PurgeTurns,
) -> Result<Option<u64>, Failure> {
    let (tenants, action) = (purge.tenants.clone(), Action::Purge(purge));
    let versions = versions_removed_by(shared, &action);
    match shared.propose(action).await {
        Ok(_) => Ok(Some(versions)),
        Err(failure) if matches!(failure.code, ErrorCode::NotLeader | ErrorCode::Unavailable) => Err(failure),
        Err(failure) => {
            debug!(%failure, "a purge was refused");
            if failure.code == ErrorCode::Internal {
                turns.note_failure(tenants, shared.env.clock().now());
            }
            Ok(None)
        }
    }
}

/// About how many versions the action will clear or purge.
fn versions_removed_by<E: DaemonEnv>(shared: &ServerState<E>, action: &Action) -> u64 {
    let cleared =
        |state: &MetaState| state.tasks().all().map(|task| task.progress().done).fold(0, u64::saturating_add);
    shared.try_out(action).map_or(0, |Preview { before, after, .. }| {
        let purged = before.totals().deleted_versions.saturating_sub(after.totals().deleted_versions);
        cleared(&after).saturating_sub(cleared(&before)).max(purged)
    })
}
