//! Keeps the volumes of the metadata servers from filling up. Each server measures its volume and its rows, bounds its log, and
//! compacts its state while space is short. The leader refuses commands after their trial, before it appends them, so this needs no
//! level.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::{Clock, DaemonEnv, KeyRange, Kv, Lock, Monotonic, Spawn};
use proto::wire::command::Action;
use proto::{Identity, wire};
use state::features::shares::Shares;
use state::{Cost, Growth};
use tracing::warn;

use super::changes::Sender;
use super::service::{ServerState, Service};
use crate::planning::demand::{Demand, Ration};
use crate::planning::metadata_room::{MetadataRoom, deciding_volume};
use crate::raft::node::retention::Retention;
use crate::raft::node::sequencer::CostCheck;
use crate::raft::replica::TABLES;
use crate::server::jobs::rounds::round_pause;

/// How long a look at the file systems may take. The last result counts until then.
const VOLUMES_WITHIN: Duration = Duration::from_secs(1);
/// While there is enough space, the rows are measured this often, and when the free space has changed by a 32nd.
const SHARES_EVERY: Duration = Duration::from_secs(60);
/// The pause after a measurement of the rows is at least this many times as long as the measurement.
const SHARES_REST: u32 = 20;
/// The pause after a compaction of the state. It is longer by the time of the compaction, and by a second for each 100 MB of rows.
const COMPACTION_PAUSE: Duration = Duration::from_secs(2);

/// One server's knowledge of the space. It outlives terms, so that a new leader admits nothing unchecked.
#[derive(Default)]
pub(super) struct SpaceWatch {
    pub(super) room: Arc<Lock<MetadataRoom>>,
    /// The earliest time of the next measurement of the rows. Held during a measurement.
    next_shares: Lock<Monotonic>,
    /// The state was compacted after the last snapshot.
    is_compacted: AtomicBool,
}

/// Looks at the volumes and the rows, until the service stops.
pub(super) async fn watch<E: DaemonEnv>(service: Service<E>) {
    let mut shares_due = Monotonic::default();
    let mut available_then = 0;
    while let Some(shared) = service.shared() {
        let clock = shared.env.clock().clone();
        if let Ok(volumes) = clock.timeout(VOLUMES_WITHIN, shared.env.volumes()).await {
            shared.raft.set_volumes(volumes.into_iter().map(wire::Volume::from).collect());
        }
        let volume = deciding_volume(&shared.raft.member_status());
        let is_short = {
            let mut room = shared.space.room.lock();
            *room = room.on(volume);
            room.is_short()
        };
        let available = volume.map_or(0, |volume| volume.available_bytes);
        let is_due =
            is_short || clock.now() >= shares_due || available.abs_diff(available_then) > available / 32;
        if is_due && shared.measure_shares() {
            shares_due = clock.now().after(SHARES_EVERY);
            available_then = available;
        }
        rest(shared, Duration::ZERO).await;
    }
}

/// Takes snapshots and purges the log, until the service stops.
pub(super) async fn bound_log<E: DaemonEnv>(service: Service<E>) {
    let Some(mut retention) = service.shared().map(|shared| Retention::new(shared.options.raft.clone()))
    else {
        return;
    };
    while let Some(shared) = service.shared() {
        let is_compacted = shared.space.is_compacted.swap(false, Ordering::Relaxed);
        if let Err(error) = shared.raft.bound_log(&mut retention, is_compacted).await {
            warn!(%error, "the log cannot be shortened");
        }
        rest(shared, Duration::ZERO).await;
    }
}

/// Frees the space of removed rows while this server is short of space. RocksDB alone would wait for writes, which are refused.
pub(super) async fn compact<E: DaemonEnv>(service: Service<E>) {
    let mut compacted = None;
    while let Some(shared) = service.shared() {
        let volume = shared.raft.volume();
        let shortage = shared.space.room.lock().on(volume).shortage();
        // A table that did not fit may fit now.
        let basis =
            shortage.as_ref().map(|it| (shared.raft.applied_index(), it.available_bytes.checked_ilog2()));
        let mut pause = COMPACTION_PAUSE;
        if let Some(shortage) = shortage.filter(|_| basis != compacted) {
            let began = shared.env.clock().now();
            let kv = shared.raft.replica().live().kv.clone();
            if let Err(error) = kv.reclaim(TABLES.map(|table| (table, KeyRange::all())).into()).await {
                warn!(%error, "the state cannot be compacted");
            }
            compacted = basis;
            shared.space.is_compacted.store(true, Ordering::Relaxed);
            pause +=
                shared.env.clock().now().since(began) + Duration::from_secs(shortage.row_bytes / 100_000_000);
        }
        rest(shared, pause).await;
    }
}

/// Pauses for at least a round. The state is not held meanwhile, so that a stopping server need not wait.
async fn rest<E: DaemonEnv>(shared: Arc<ServerState<E>>, pause: Duration) {
    let clock = shared.env.clock().clone();
    let pause = pause.max(round_pause(&shared.options));
    drop(shared);
    clock.sleep(pause).await;
}

impl<E: DaemonEnv> ServerState<E> {
    /// The check that refuses a command if the volumes have no room for what its trial has written.
    pub(super) fn ration_check(&self, action: &Action, sender: &Sender) -> Option<CostCheck> {
        let ration = Ration::of(action, matches!(sender.identity, Identity::Operator(_)))?;
        let room = self.space.room.clone();
        Some(Arc::new(move |cost: Cost| {
            let (mut room, demand) = (room.lock(), ration.demand(cost));
            // A repeated command has to get its first answer.
            if cost.growth != Growth::None {
                room.check(demand)?;
            }
            room.pace(demand)
        }))
    }

    /// Whether the leader may delete or restore many versions now. While space is short, compactions have to keep up with it.
    pub(super) fn admits_bulk_step(&self) -> bool {
        let mut room = self.space.room.lock();
        !room.is_short() || room.check(Demand::BULK_STEP).and_then(|()| room.pace(Demand::BULK_STEP)).is_ok()
    }

    /// Measures the rows of all tenants. Returns false if the last measurement is too recent.
    pub(super) fn measure_shares(&self) -> bool {
        let began = self.env.clock().now();
        let Some(mut next) = self.space.next_shares.try_lock().filter(|next| **next <= began) else {
            return false;
        };
        let live = self.raft.replica().live().clone();
        match self.env.spawn().compute(|| Shares::measure(live.state(), &*live.kv)) {
            Ok(shares) => self.space.room.lock().set_shares(shares),
            Err(error) => warn!(%error, "the metadata of the tenants cannot be measured"),
        }
        *next = began.after(self.env.clock().now().since(began) * SHARES_REST);
        true
    }
}
