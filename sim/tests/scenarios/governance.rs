//! The limit of a task governs all its moves, and nothing else.

use monitor::health::{notices, problems};
use proto::wire::{TaskKind, TaskState};
use proto::{NodeId, wire};
use sim::world::cluster::Cluster;
use sim::world::oracle;
use sim::world::plan::{NodePlan, Plan};
use simhost::Death;

use crate::small::{SECOND, SHARD_BYTES, put};
use crate::{scenario, wait_for};

fn node() -> NodePlan {
    NodePlan { disks: vec![64 << 20; 2] }
}

fn three_nodes() -> Plan {
    let mut plan = Plan::bench(5);
    (plan.metas, plan.racks) = (1, vec![vec![node()]; 3]);
    plan.tunables.out_after = 20 * SECOND;
    plan
}

/// Fills three racks, adds three, and begins a rebalance with this limit. Returns its id.
async fn begin_rebalance(cluster: &Cluster, limit_bytes_per_s: u64) -> u32 {
    for number in 0..80 {
        put(cluster, &number.to_string(), 4).await;
    }
    (3..6).for_each(|rack| drop(cluster.add_node(rack, &node())));
    wait_for(cluster, "the new disks serve", |status| monitor::summary::disks_up(status).0 == 12).await;
    let begin = wire::BeginTask { kind: TaskKind::Rebalance.into(), limit_bytes_per_s, ..Default::default() };
    let id = cluster.admin().await.unwrap().begin_task(begin).await.unwrap().task.unwrap().id;
    wait_for(cluster, "slots move", |status| status.moves.iter().any(|moves| moves.slots >= 8)).await;
    cluster.world.sleep(5 * SECOND).await;
    id
}

async fn set(cluster: &Cluster, id: u32, state: TaskState, limit_bytes_per_s: Option<u64>) {
    let set = wire::SetTask { id, state: state.into(), limit_bytes_per_s, ..Default::default() };
    cluster.admin().await.unwrap().set_task(set).await.unwrap();
}

fn bytes_on_new_nodes(cluster: &Cluster) -> u64 {
    let disks = oracle::disks(cluster).by_uuid.into_values().filter(|disk| disk.node > NodeId(3));
    disks
        .flat_map(|disk| disk.places.clone().into_values())
        .map(|place| place.shard.end - place.shard.start)
        .sum()
}

#[test]
fn a_cancelled_task_keeps_its_limit_until_that_is_lifted() {
    scenario(three_nodes(), async |cluster, world| {
        let limit = SHARD_BYTES as u64 / 2;
        let id = begin_rebalance(cluster, limit).await;
        set(cluster, id, TaskState::Cancelled, None).await;
        let before = bytes_on_new_nodes(cluster);
        world.sleep(40 * SECOND).await;
        let moved = bytes_on_new_nodes(cluster) - before;
        assert!((20 * limit..60 * limit).contains(&moved), "{moved} bytes in 40 s");

        let status = cluster.admin().await.unwrap().status().await.unwrap();
        assert!(
            problems(&status)[0].next.ends_with(&format!("clusterctl task limit {id} 0")),
            "{:?}",
            problems(&status)
        );
        set(cluster, id, TaskState::Unspecified, Some(0)).await;
        world.sleep(10 * SECOND).await;
        assert_eq!(cluster.admin().await.unwrap().status().await.unwrap().slots_rebuilding, 0);
    });
}

/// The dead node is the source of a third of the moves, and has slots in the groups of all others.
#[test]
fn no_limit_or_pause_delays_a_repair() {
    for state in [TaskState::Running, TaskState::Paused, TaskState::Cancelled] {
        scenario(three_nodes(), async |cluster, world| {
            let id = begin_rebalance(cluster, 10).await;
            set(cluster, id, state, None).await;
            cluster.nodes()[0].process.want(false);
            cluster.nodes()[0].process.host().kill(Death::Power);
            let admin = cluster.admin().await.unwrap();
            // The loss of a rack is an outage, until an operator says that it is permanent.
            for disk in crate::small::metadata(cluster).machine.map().disks_of(NodeId(1)) {
                let fail = wire::BeginTask {
                    kind: TaskKind::FailDisk.into(),
                    disk: disk.id.0,
                    ..Default::default()
                };
                admin.begin_task(fail).await.unwrap();
            }
            world.sleep(75 * SECOND).await;
            let status = admin.status().await.unwrap();
            assert_eq!(status.bytes_by_disks_tolerated[..2], [0, 0], "{state:?}");
            assert!(
                status.moves.iter().any(|moves| moves.task == id),
                "{state:?}: the task has been hurried"
            );
        });
    }
}

#[test]
fn a_paused_task_is_no_problem() {
    scenario(three_nodes(), async |cluster, _| {
        let id = begin_rebalance(cluster, 10).await;
        set(cluster, id, TaskState::Paused, None).await;
        let status = cluster.admin().await.unwrap().status().await.unwrap();
        assert_eq!(problems(&status), []);
        assert!(
            notices(&status, &[]).iter().any(|notice| notice.next == format!("clusterctl task resume {id}"))
        );
    });
}
