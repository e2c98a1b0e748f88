//! The leader's main loop: it notices unresponsive nodes, and asks the [`Healer`] and the scrubs for their next commands.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{Clock, DaemonEnv, StorageError};
use futures_util::future;
use placement::Health;
use proto::wire::command::Action;
use proto::{DiskId, ErrorCode, Failure, wire};
use state::features::expiry::{self, Search};
use tracing::{debug, error, info, warn};

use crate::health::history::{Historian, slow_disks};
use crate::health::liveness::OutDisks;
use crate::leader::healer::Healer;
use crate::leader::round::DiskConditions;
use crate::leader::scrub::progress::ScrubRecorder;
use crate::options::Options;
use crate::server::attestations::SIGN_AFTER_MS;
use crate::server::service::{LeaderState, ServerState, Service};

/// Longest pause between two rounds.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// Shortest pause between two rounds when there is reason to go on. The pause is also `REST` times as long as the round
/// took, since planning looks at all of a large cluster.
const ROUND_MIN: Duration = Duration::from_millis(50);
const REST: u32 = 4;

/// The state that a leader keeps from round to round.
#[derive(Default)]
struct Memory {
    healer: Healer,
    scrubs: ScrubRecorder,
    historian: Historian,
    expiry: Search,
    /// The disks that are out, each of which was logged.
    out: BTreeSet<DiskId>,
    /// Whether it was logged that disks are down and not out.
    warned_of_outage: bool,
}

/// Runs until the service stops. The memory ends with the leader's term: a new leader starts afresh.
pub(in crate::server) async fn lead<E: DaemonEnv>(service: Service<E>) {
    let (mut term, mut trusted) = (None, None);
    let mut memory = Memory::default();
    while let Some(shared) = service.shared() {
        shared.since_attested();
        shared.raft.backups().remove_idle(shared.env.clock().now()).await;
        let version = shared.info_version();
        if trusted.replace(version) != Some(version) {
            shared.refresh_trust();
        }
        let leadership = shared.raft.leadership();
        if !leadership.leads {
            term = None;
        } else if term != Some(leadership.term) {
            info!(term = leadership.term, "this metadata server leads");
            term = Some(leadership.term);
            memory = Memory { healer: Healer::with_limits(shared.options.rounds), ..Memory::default() };
        }
        let clock = shared.env.clock().clone();
        let (began, mut goes_on) = (clock.now(), false);
        match term {
            Some(term) if shared.raft.is_followed() => match round(&shared, term, &mut memory).await {
                Ok(has_moved) => goes_on = has_moved,
                Err(failure) if failure.code == ErrorCode::NotLeader => debug!(%failure, "leadership lost"),
                Err(failure) => warn!(%failure, "a round of the leader failed; the next one starts over"),
            },
            Some(term) => shared.forget_heartbeats(term),
            None => {}
        }
        let pause = round_pause(&shared.options);
        let rest = clock.now().since(began).saturating_mul(REST).max(ROUND_MIN).min(pause);
        let work_done = shared.work_done.clone();
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep(rest).await;
        if !goes_on {
            // Finished work makes room for more. If none is finished, the next round comes all the same.
            clock.timeout(pause.saturating_sub(rest), work_done.notified()).await.ok();
        }
    }
}

/// The pause between two rounds when there is nothing to do.
pub(in crate::server) fn round_pause(options: &Options) -> Duration {
    ROUND_MAX.min(options.detection.suspect_after / 4)
}

/// One round over the whole cluster. Returns whether there may be more to do at once.
async fn round<E: DaemonEnv>(
    shared: &ServerState<E>,
    term: u64,
    memory: &mut Memory,
) -> Result<bool, Failure> {
    if !shared.is_bootstrapped() {
        // The bootstrapping server may have lost leadership before it proposed the cluster's id.
        return match shared.local.cluster() {
            Some(cluster) => shared.found(cluster).await.map(|()| false),
            None => Ok(false),
        };
    }
    shared.raft.settle_membership().await?;
    shared.keep_time(SIGN_AFTER_MS).await?;
    let now = shared.env.clock().now();
    update_health(shared, term).await?;
    let wall = shared.raft.wall();
    let out_disks = shared.read_local(|state| {
        shared.leader_state(term).liveness.out_disks(
            now,
            state.map(),
            state.cluster_time(),
            &state.nodes_in_maintenance(),
        )
    });
    let expected = out_disks.expected.clone();
    memory.learn(out_disks);
    let Memory { healer, scrubs, historian, expiry, out, .. } = memory;
    let conditions = shared.read_local(|state| {
        let liveness = &shared.leader_state(term).liveness;
        DiskConditions {
            at: now,
            out: out.clone(),
            expected,
            fills: liveness.fills(state.map(), shared.options.fullness),
            unheard: liveness.unheard_disks(state.map()).collect(),
            without_room: liveness.without_room().collect(),
            share_max_percent: shared.options.detection.out_share_max_percent,
            settled_after: Some(shared.options.detection.out_after),
        }
    });
    shared.read_local(|state| {
        let LeaderState { liveness, pace, .. } = &mut *shared.leader_state(term);
        pace.note(now, state, liveness, &conditions);
    });
    let actions =
        shared.read_long(|state, kv| healer.next(state, kv, wall, &conditions)).map_err(unreadable)?;
    let noted = shared.read_local(|state| {
        let liveness = &shared.leader_state(term).liveness;
        [scrubs.next(state, liveness, now), historian.next(state, liveness, now)].concat()
    });
    let every = shared.options.expiry_every;
    let expired = if expiry.is_under_way() && !shared.admits_bulk_step() {
        Ok(None)
    } else {
        shared.read_long(|state, kv| expiry.next(kv, state.retention_time_at(wall), now, every))
    };
    let expired = expired
        .map_err(unreadable)?
        .filter(|expire| shared.read_local(|state| expiry::may_expire(state, expire)));
    let (moves, others): (Vec<_>, Vec<_>) = actions
        .into_iter()
        .chain(noted)
        .chain(expired.map(Action::Expire))
        .partition(|action| matches!(action, Action::MoveSlot(_)));
    for action in others {
        if matches!(action, Action::Expire(_)) {
            shared.try_out(&action);
        }
        propose(shared, action).await?;
    }
    // Each move is of another group, so one commit is enough for all.
    let moved = future::try_join_all(moves.into_iter().map(|action| propose(shared, action))).await?;
    Ok(moved.contains(&true) || expiry.is_under_way())
}

/// Brings the health of nodes and disks in the map up to date.
pub(in crate::server) async fn update_health<E: DaemonEnv>(
    shared: &ServerState<E>,
    term: u64,
) -> Result<(), Failure> {
    let _alone = shared.updating_health.lock().await;
    let now = shared.note_listening(term);
    let health = shared.read_local(|state| {
        let liveness = &mut shared.leader_state(term).liveness;
        state.map().nodes().values().for_each(|node| liveness.reachability.expect(node));
        liveness.changes(now, state.map())
    });
    if let Some(health) = health {
        tell(&health);
        let notes = shared.read_local(|state| slow_disks(state, &health));
        for action in std::iter::once(Action::SetHealth(health)).chain(notes) {
            propose(shared, action).await?;
        }
    }
    Ok(())
}

fn unreadable(error: StorageError) -> Failure {
    error!(%error, "the state cannot be read: replace the disk of this metadata server");
    Failure::new(ErrorCode::Internal, error.to_string())
}

/// Logs the nodes and disks whose health has changed.
fn tell(changes: &wire::SetHealth) {
    for node in &changes.nodes {
        info!(node = node.node, health = %health(node.health), "the health of a node has changed");
    }
    for disk in &changes.disks {
        let (id, reason) = (disk.disk, &disk.reason);
        match health(disk.health) {
            Health::Up => info!(disk = id, "disk is healthy again"),
            Health::Suspect => warn!(disk = id, reason, "disk is slow: clients avoid it"),
            Health::Down => warn!(disk = id, reason, "disk does not serve"),
        }
    }
}

fn health(wire: i32) -> Health {
    Health::from_wire(wire).unwrap_or(Health::Down)
}

impl Memory {
    /// Takes over which disks are out, and logs the changes.
    fn learn(&mut self, out_disks: OutDisks) {
        for disk in out_disks.disks.difference(&self.out) {
            info!(%disk, "disk is out: its slots move to other disks");
        }
        self.out = out_disks.disks;
        let (disks, is_held_back) = (out_disks.held_back.len(), !out_disks.held_back.is_empty());
        if is_held_back && !self.warned_of_outage {
            warn!(
                disks,
                "many disks or a whole rack are down, which counts as an outage: their slots are not moved; \
                 drain nodes that are permanently lost"
            );
        }
        self.warned_of_outage = is_held_back;
    }
}

/// Returns whether the action was carried out. An action that is refused when it is applied was decided on an older
/// state, which is no error.
pub(in crate::server) async fn propose<E: DaemonEnv>(
    shared: &ServerState<E>,
    action: Action,
) -> Result<bool, Failure> {
    match shared.propose(action).await {
        Ok(_) => Ok(true),
        Err(failure) if matches!(failure.code, ErrorCode::NotLeader | ErrorCode::Unavailable) => Err(failure),
        Err(failure) => {
            debug!(%failure, "a proposal of the leader was refused");
            Ok(false)
        }
    }
}
