//! The leader empties deleted buckets, continues restores, and purges versions after their grace.
//!
//! Each command removes thousands of versions, and clients wait while it is applied. So the commands keep to a rate, and their rows
//! are read into the cache before.

use std::time::Duration;

use env::{Clock, DaemonEnv};
use proto::wire::command::Action;
use proto::{Failure, wire};
use tracing::debug;

use super::leading::{propose, round_pause};
use super::service::{ServerState, Service};
use crate::state::{MetaState, Pending};

/// The shortest pause between two turns.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// A turn that removes this many versions is part of a bulk deletion.
const BULK_VERSIONS: u64 = 1_000;

/// Runs until the service stops.
pub(super) async fn run<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        let clock = shared.env.clock().clone();
        let began = clock.now();
        let turn =
            turn(&shared).await.inspect_err(|failure| debug!(%failure, "a round of deletions was aborted"));
        let length = turn.ok().flatten().unwrap_or_else(|| round_pause(&shared.options));
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep_until(began.after(length).max(clock.now().after(PAUSE_MIN))).await;
    }
}

/// Proposes one command for each deletion, and a purge. Returns how long they take at the allowed rate; `None` when there is no
/// reason to hurry.
async fn turn<E: DaemonEnv>(shared: &ServerState<E>) -> Result<Option<Duration>, Failure> {
    let leadership = shared.raft.leadership();
    if !leadership.leads || !shared.raft.is_followed() {
        return Ok(None);
    }
    shared.measure_room(leadership.term);
    let restored = restore(shared).await?;
    let deletions = shared.read_local(MetaState::deletions);
    let purge = shared.next_purge(leadership.term).await?;
    // An early purge does not hurry, since disks need time to report the space that it frees.
    let hurries = purge.as_ref().map_or(!deletions.is_empty(), |purge| purge.full.is_empty());
    let mut cleared = 0;
    for clear in deletions {
        cleared += carry_out(shared, Action::Clear(clear)).await?;
    }
    let purged = match purge {
        Some(purge) => carry_out(shared, Action::Purge(purge)).await?,
        None => 0,
    };
    let removed = cleared.max(purged);
    // Drops are not held back while disks are short of space, since an early purge would go on until their space is free.
    let has_room = |state: &MetaState| shared.full_nodes(state, leadership.term).is_empty();
    let batches_drops = hurries && removed >= BULK_VERSIONS && shared.read_local(has_room);
    shared.leader_state(leadership.term).batches_drops = batches_drops;
    let millis = (removed * 1000).checked_div(shared.options.delete_objects_per_s);
    let length = Duration::from_millis(millis.unwrap_or(0));
    Ok(Some(if hurries || restored && removed == 0 {
        length
    } else {
        length.max(round_pause(&shared.options))
    }))
}

/// Continues the restores and the work for vaults for the length of a round. Returns whether there is more to do.
///
/// A restore has no rate limit, since its tenant waits for it. The commands of other tenants are applied between its steps.
async fn restore<E: DaemonEnv>(shared: &ServerState<E>) -> Result<bool, Failure> {
    let end = shared.env.clock().now().after(round_pause(&shared.options));
    loop {
        let (rows_max, wall) = (shared.options.restore_step_versions, shared.raft.wall());
        let steps: Vec<_> = shared.read_local(|state| {
            let tend = state.has_site_work(wall).then_some(Action::TendSites(wire::TendSites { rows_max }));
            state.restores(rows_max).into_iter().map(Action::ContinueRestore).chain(tend).collect()
        });
        if steps.is_empty() || shared.env.clock().now() >= end {
            return Ok(!steps.is_empty());
        }
        for action in steps {
            shared.try_out(&action);
            if !propose(shared, action).await? {
                return Ok(false);
            }
        }
    }
}

/// Returns about how many versions the action has removed.
async fn carry_out<E: DaemonEnv>(shared: &ServerState<E>, action: Action) -> Result<u64, Failure> {
    let versions = shared.try_out(&action);
    propose(shared, action).await.map(|_| versions)
}

impl<E: DaemonEnv> ServerState<E> {
    /// Applies an action to a copy of the state, which brings its rows into the cache. So the real `apply` does not wait for
    /// thousands of reads of the disk. Returns the number of versions that were cleared or purged.
    pub(super) fn try_out(&self, action: &Action) -> u64 {
        let proposed_ms = self.raft.wall().as_millis();
        let command = wire::Command { proposed_ms, action: Some(action.clone()), ..Default::default() };
        let index = self.raft.applied_index() + 1;
        self.read_long(|state, kv| {
            let mut copy = state.clone();
            // The real `apply` meets the same error.
            drop(copy.apply(kv, index, command, &mut Pending::new()));
            let cleared = |state: &MetaState| {
                state.tasks().all().map(|task| task.slots_done).fold(0, u64::saturating_add)
            };
            let purged = state.totals().deleted_versions.saturating_sub(copy.totals().deleted_versions);
            cleared(&copy).saturating_sub(cleared(state)).max(purged)
        })
    }
}
