//! The silence of a node counts only while the leader can hear heartbeats.

use std::collections::BTreeSet;
use std::time::Duration;

use placement::Health;
use sim::world::cluster::Cluster;
use sim::world::plan::Plan;
use simhost::Death;

use crate::small::{SECOND, metadata};
use crate::{leader_and_followers, put, scenario};

/// A leader refuses heartbeats while it has no majority. When the majority returns, it does not take the nodes for failed.
#[test]
fn puts_succeed_as_soon_as_the_majority_returns() {
    scenario(Plan::bench(5), async |cluster, world| {
        for follower in leader_and_followers(cluster).1 {
            follower.process.kill(Death::Process, Duration::from_secs(40));
        }
        let back = world.now() + Duration::from_secs(40);
        world.sleep_until(back).await;
        while world.now() < back + Duration::from_secs(5) {
            put(cluster).await;
        }
    });
}

/// Both followers stand still. With some of these delays, a round of the leader waits for its command about a dead node meanwhile.
#[test]
fn paused_followers_take_no_living_node_down() {
    for seed in 5..=12_u32 {
        scenario(Plan::bench(seed.into()), async |cluster, world| {
            let followers = leader_and_followers(cluster).1;
            cluster.nodes()[0].process.kill(Death::Power, 100 * SECOND);
            world.sleep(SECOND * (seed + 2) / 4).await;
            followers.iter().for_each(|meta| meta.process.host().pause());
            world.sleep(19 * SECOND).await;
            followers.iter().for_each(|meta| meta.process.host().resume());
            assert_eq!(nodes_down_within(cluster, 25).await, 1, "seed {seed}");
        });
    }
}

/// The machine of the only server stands still, so no other leader takes over.
#[test]
fn a_paused_leader_takes_no_node_down() {
    for seed in 1..=4 {
        scenario(Plan { metas: 1, ..Plan::bench(seed) }, async |cluster, world| {
            let leader = leader_and_followers(cluster).0;
            leader.process.host().pause();
            world.sleep(40 * SECOND).await;
            leader.process.host().resume();
            assert_eq!(nodes_down_within(cluster, 5).await, 0, "seed {seed}");
        });
    }
}

/// The number of nodes that are down at any time in the next seconds.
async fn nodes_down_within(cluster: &Cluster, seconds: u32) -> usize {
    let mut down = BTreeSet::new();
    for _ in 0..4 * seconds {
        cluster.world.sleep(SECOND / 4).await;
        let state = metadata(cluster);
        let nodes = state.machine.map().nodes().values();
        down.extend(nodes.filter(|node| node.health == Health::Down).map(|node| node.id));
    }
    down.len()
}
