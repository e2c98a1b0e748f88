//! The loops of the scrub, which read all disks again and again.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, DaemonEnv, Kvs};
use futures_util::future::{join_all, join3};
use proto::{DiskId, GroupId, Timestamp};
use tokio::sync::Mutex;
use tracing::{debug, warn};

use super::memory::{Level, STORE, TABLES};
use super::reader::{LastRead, Reader};
use super::report::parity_groups;
use super::schedule::{self, Failures, Next};
use super::{parity, period_of};
use crate::disks::{StoreOf, has_index_room};
use crate::node::Node;
use store::StoreError;

/// Readings are remembered for this number of periods.
const PERIODS_WORTH: u32 = 4;
/// Longest pause before the next group is chosen, since new slots may have come.
const LOOK_MAX: Duration = Duration::from_mins(1);
/// Back-off after the first failed attempt at a group. It doubles with each further failure.
const RETRY_MIN: Duration = Duration::from_mins(1);
/// Longest back-off. A group with shards lost for good must not take the time of the others.
const RETRY_MAX: Duration = Duration::from_mins(10);

/// Reads all disks until dropped. `turn` is held while a page is compared.
pub(crate) async fn run<E: DaemonEnv>(node: &Arc<Node<E>>, turn: &Mutex<()>) {
    let places = 0..node.options.disks.len();
    let loops = places.flat_map(|place| {
        Level::ALL.map(|level| node.disks.hold(place, move || look_after(node, turn, place, level)))
    });
    join3(join_all(loops), check_suspects(node), remember_again(node)).await;
}

/// Opens the store again when it has failed and there is room.
async fn remember_again<E: DaemonEnv>(node: &Node<E>) {
    loop {
        node.scrub.memory.has_failed().await;
        node.env.clock().sleep(node.options.disk_retry).await;
        while !has_index_room(&node.env).await {
            node.env.clock().sleep(node.options.disk_retry).await;
        }
        remember(node).await;
    }
}

/// Tells the nodes of shards that a repair found to be wrong.
async fn check_suspects<E: DaemonEnv>(node: &Node<E>) {
    loop {
        let shard = node.scrub.suspects.next().await;
        let Some(placement) = node.membership.placement(shard.group) else { continue };
        if let Err(error) = parity::tell(node, &placement, shard).await {
            debug!(%shard, %error, "a wrong shard is left to the next comparison");
        }
    }
}

/// Loads the readings from before the start.
pub(crate) async fn remember<E: DaemonEnv>(node: &Node<E>) {
    let mut failures = 0;
    loop {
        let worth = node.options.scrub_period.max(node.options.parity_period).saturating_mul(PERIODS_WORTH);
        let opened = node.env.kvs().open(STORE, TABLES).await;
        let taken = opened
            .and_then(|store| node.scrub.memory.open(store, node.membership.leader.cluster_now(), worth));
        match taken {
            Ok(()) => return,
            Err(error) if failures == 0 => {
                warn!(%error, "the store \"scrub\" cannot be opened, will be tried again")
            }
            Err(error) => debug!(%error, "the store \"scrub\" cannot be opened"),
        }
        node.back_off(failures).await;
        failures = failures.saturating_add(1);
    }
}

async fn look_after<E: DaemonEnv>(node: &Node<E>, turn: &Mutex<()>, place: usize, level: Level) {
    let clock = node.env.clock();
    let period = period_of(&node.options, level);
    let (look, retry) = (LOOK_MAX.min(period / 10), RETRY_MIN.min(period / 10));
    let mut stride = LastRead::default();
    let mut failures = Failures::default();
    loop {
        let changed = node.scrub.orders.changed();
        let Some((disk, store)) = node.disks.serving(place).filter(|_| node.membership.map().version > 0)
        else {
            clock.sleep(node.options.disk_retry.min(period)).await;
            continue;
        };
        let next = choose(node, disk, &store, level, &failures).unwrap_or_else(|error| {
            debug!(%disk, %error, "disk cannot be read");
            Next::Wait(retry)
        });
        let pause = match next {
            Next::Read(group, urgency) => {
                let mut reader = Reader { node, turn, disk, store, level, urgency, stride: &mut stride };
                match reader.read(group).await {
                    Ok(()) => failures.succeeded(group),
                    Err(error) => {
                        debug!(%disk, %group, ?level, %error, "group not read whole, will be tried again");
                        failures.failed(group, clock.now(), retry, RETRY_MAX.min(period / 10));
                    }
                }
                continue;
            }
            Next::Wait(pause) => pause.min(look),
        };
        tokio::select! {
            biased;
            () = changed => {}
            () = clock.sleep(pause) => {}
        }
    }
}

fn choose<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    store: &StoreOf<E>,
    level: Level,
    failures: &Failures,
) -> Result<Next, StoreError> {
    let (map, order) = (node.membership.map(), node.scrub.orders.of(disk));
    let uuid = store.superblock().uuid;
    let groups = match level {
        Level::Shards => {
            // The disk may have shards of groups that have no slot on it.
            let mut all = store.groups()?;
            all.extend(map.groups_on(disk));
            all.sort_unstable();
            all.dedup();
            node.scrub.memory.retain(uuid, &all);
            all
        }
        Level::Parity => parity_groups(&map, disk, order.as_ref()),
    };
    let read = |group: GroupId| {
        (group, Timestamp::from_millis(node.scrub.memory.progress(uuid, group, level).read_ms))
    };
    let since = order.filter(|order| order.asks_for(level)).map(|order| order.since);
    if since.is_none() && period_of(&node.options, level) == Duration::MAX {
        return Ok(Next::Wait(LOOK_MAX));
    }
    let hurries = level == Level::Shards;
    let now = node.membership.leader.cluster_now();
    let period = period_of(&node.options, level);
    Ok(failures.choose(groups, node.env.clock().now(), |groups| {
        schedule::next(groups.iter().copied().map(read), since, now, period, hurries)
    }))
}
