//! Runs of seeds that once found bugs, and tests of the simulator itself.

#![allow(clippy::expect_used, reason = "a panic is how a test fails")]

use std::sync::Arc;
use std::time::Duration;

use proto::wire;
use proto::wire::DiskTrouble;
use sim::cluster::{BUCKET, Cluster, MetaHost, TENANT};
use sim::plan::Plan;
use sim::run::{RunOptions, run};
use sim::verdict::{Kind, Report};
use sim::{load, tap};
use simhost::net::Link;
use simhost::{Death, TraceOutput, World, WorldOptions};

fn run_seed(seed: u64, plant: Option<&str>) -> Report {
    let options = RunOptions { seed, plant: plant.map(str::to_owned), ..RunOptions::default() };
    run(&options, TraceOutput::Off)
}

/// These seeds found bugs that were fixed since. Now they must keep every promise. Some of the bugs: groups without
/// extents stayed on absent disks; existing shards stayed marked as missing; puts found no group while a node was
/// unresponsive; a metadata server acknowledged entries from its log that it had not flushed; a lost slot and a disk
/// waited for each other; a returning disk was not asked to drop old shards; an absent disk counted as healthy; an
/// executed command was refused; a rebalance ignored some groups; a node reported the deletion of a shard that was still being
/// written; the refusals of one server ended a call; slow disks took no shards although no others were left.
#[test]
fn seeds_that_found_bugs() {
    let seeds = [
        1_056_212_305_866,
        2,
        44,
        61,
        105,
        120,
        30_002,
        100_674,
        901_826,
        952_115,
        127_610_400_707,
        255_621_046_872,
        255_621_047_048,
        403_075_665_448,
        120_074_002_454,
        614_013_075_296,
        614_013_075_374,
        614_013_075_531,
        818_095_263_016,
        818_095_263_225,
    ];
    for seed in seeds {
        let report = run_seed(seed, None);
        assert!(report.findings.is_empty(), "seed {seed}: {:?}", report.findings);
        assert!(report.operations > 0, "seed {seed} did nothing");
    }
}

/// The loss of shards from all disks is detected, and counts as a violation of correctness.
#[test]
fn the_canary_is_found() {
    let report = run_seed(1, Some("canary"));
    assert_eq!(report.findings.first().map(|finding| finding.kind), Some(Kind::Correctness));
}

/// The same seed gives the same trace, and another seed a different one.
#[test]
fn seeds_repeat() {
    let [once, again, other] = [7, 7, 8].map(|seed| run_seed(seed, None));
    assert_eq!((&once.trace_hash, once.events), (&again.trace_hash, again.events));
    assert_ne!(once.trace_hash, other.trace_hash);
}

/// A leader is cut off from the other metadata servers, but can still reach all nodes. The nodes must follow the new
/// leader, and clients must be able to continue.
#[test]
fn a_deposed_leader_lets_nodes_go() {
    scenario(Plan::bench(5), async |cluster, world| {
        let (leader, followers) = leader_and_followers(cluster);
        for follower in &followers {
            let (one, other) = (leader.process.host().id(), follower.process.host().id());
            world.network().set_link(one, other, Link::Cut);
            world.network().set_link(other, one, Link::Cut);
        }
        world.sleep(Duration::from_secs(60)).await;
        let load = load::start(cluster);
        world.sleep(Duration::from_secs(20)).await;
        load.end(cluster).await;
        let (operations, acknowledged) = load::counts(cluster);
        assert!(acknowledged > 100, "{acknowledged} of {operations}");
    });
}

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

/// The daemons of one of three racks are killed. The next put gets substitute groups without waiting for missed heartbeats.
#[test]
fn a_killed_rack_hardly_delays_a_put() {
    scenario(Plan::bench(5), async |cluster, _| {
        put(cluster).await;
        kill_rack(cluster, Duration::from_secs(60));
        let took = put(cluster).await;
        assert!(took < Duration::from_millis(100), "{took:?} of virtual time");
    });
}

/// A put that has no other place waits for daemons that restart, although their machines refuse each attempt at once.
#[test]
fn a_put_outlasts_a_restart() {
    let mut plan = Plan::bench(5);
    plan.profile.refuse_below_policy = true;
    scenario(plan, async |cluster, _| {
        kill_rack(cluster, Duration::from_secs(6));
        assert!(put(cluster).await >= Duration::from_secs(6));
    });
}

/// Founds the cluster of the plan, and plays `story` on it.
fn scenario(plan: Plan, story: impl AsyncFnOnce(&Arc<Cluster>, &World)) {
    let world = World::new(WorldOptions { schedule: plan.schedule, ..WorldOptions::new(plan.seed) });
    let cluster = Cluster::build(&world, plan);
    tap::install(&cluster);
    let ended = world.run(Duration::from_secs(900), async {
        cluster.found().await.expect("a cluster without faults");
        story(&cluster, &world).await;
    });
    world.end_of_days();
    assert!(ended.is_ok(), "{ended:?}");
}

fn leader_and_followers(cluster: &Cluster) -> (Arc<MetaHost>, Vec<Arc<MetaHost>>) {
    let leads = |meta: &Arc<MetaHost>| {
        meta.server().and_then(|server| server.standing()).is_some_and(|standing| standing.leads)
    };
    let (mut leaders, followers): (Vec<_>, Vec<_>) = cluster.metas().into_iter().partition(leads);
    assert_eq!(leaders.len(), 1);
    (leaders.remove(0), followers)
}

fn kill_rack(cluster: &Cluster, rest: Duration) {
    cluster
        .nodes()
        .iter()
        .filter(|node| node.rack == 2)
        .for_each(|node| node.process.kill(Death::Process, rest));
}

/// Puts an erasure-coded object, and returns how long that took.
async fn put(cluster: &Cluster) -> Duration {
    let tenant = cluster.operator().await.expect("a connection").tenant(TENANT.parse().expect("a name"));
    let (bucket, key) = (tenant.bucket(BUCKET.parse().expect("a name")), "scenario".parse().expect("a key"));
    let began = cluster.world.now();
    bucket
        .put(&key, bytes::Bytes::from(vec![7; 20_000]), client::PutOptions::default())
        .await
        .expect("a receipt");
    cluster.world.now() - began
}

/// A second daemon of a node does not replace the first one, and the status names both. A node with a full index store
/// or a read-only disk serves its disks again after the problem has ended, under load and without a restart.
#[test]
fn nodes_need_no_restart() {
    let mut plan = Plan::bench(5);
    (plan.load.clients, plan.load.workers, plan.load.size_max) = (1, 1, 100_000);
    plan.tunables.disk_retry = Duration::from_secs(2);
    scenario(plan, async |cluster, world| {
        let load = load::start(cluster);
        let (node, other) = (&cluster.nodes()[0], &cluster.nodes()[1]);
        let lives = || (node.process.host().lives(), other.process.host().lives());
        let before = lives();

        let over = world.now() + Duration::from_secs(15);
        let clock = world.clone();
        node.start_second(cluster, move || clock.now() >= over);
        let rival = |status: &wire::GetStatusReply| {
            let of = status.nodes.iter().find(|of| of.node.as_ref().is_some_and(|of| of.id == node.id.0));
            let of = of.expect("the node is known");
            assert_eq!(of.node.as_ref().map(|of| of.address.clone()), Some(node.address()));
            of.rival.as_ref().is_some_and(|rival| rival.is_beside && rival.address != node.address())
        };
        wait_for(cluster, "both daemons are named", rival).await;
        wait_for(cluster, "one daemon is left", |status| !rival(status) && troubles(status).is_empty()).await;

        other.process.host().kvs().set_full(true);
        let no_room = |status: &wire::GetStatusReply| troubles(status).contains(&DiskTrouble::Index);
        wait_for(cluster, "the indexes have no room", no_room).await;
        other.process.host().kvs().set_full(false);
        wait_for(cluster, "all disks serve", |status| troubles(status).is_empty()).await;

        let disk = other.process.host().disk(&other.disks[0]).expect("the node has disks");
        disk.set_read_only(true);
        let reads_only = |status: &wire::GetStatusReply| troubles(status).contains(&DiskTrouble::ReadOnly);
        wait_for(cluster, "the disk is read-only", reads_only).await;
        disk.set_read_only(false);
        wait_for(cluster, "all disks serve again", |status| troubles(status).is_empty()).await;
        assert_eq!(lives(), before);
        load.end(cluster).await;
    });
}

/// The problems that prevent disks from serving.
fn troubles(status: &wire::GetStatusReply) -> Vec<DiskTrouble> {
    let is_down = |status: &&wire::DiskStatus| {
        status.disk.as_ref().is_some_and(|disk| !disk.reason.is_empty() || disk.health() != wire::Health::Up)
    };
    let down = status.disks.iter().filter(is_down);
    down.map(|status| status.report.clone().unwrap_or_default().trouble()).collect()
}

/// Queries the status until the condition holds, for at most two minutes.
async fn wait_for(cluster: &Cluster, what: &str, is_so: impl Fn(&wire::GetStatusReply) -> bool) {
    let until = cluster.world.now() + Duration::from_secs(120);
    loop {
        if let Ok(admin) = cluster.admin().await
            && let Ok(status) = admin.status().await
        {
            if is_so(&status) {
                return;
            }
            let found = (troubles(&status), status.nodes);
            assert!(cluster.world.now() < until, "waited in vain until {what}: {found:?}");
        }
        cluster.world.sleep(Duration::from_millis(500)).await;
    }
}

/// Skipped faults and operations do not occur.
#[test]
fn options_leave_out() {
    let options =
        RunOptions { seed: 3, operations_max: Some(10), faults_max: Some(0), ..RunOptions::default() };
    let report = run(&options, TraceOutput::Off);
    assert!(report.findings.is_empty(), "{:?}", report.findings);
    let whole = run_seed(3, None);
    assert!(report.operations < whole.operations, "{} and {}", report.operations, whole.operations);
    assert_eq!(report.faults.values().sum::<u64>(), 0);
}
