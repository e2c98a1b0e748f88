//! Stories that are played on simulated clusters. They reach situations that random faults meet too rarely.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a panic is how a test fails")]

mod calls;
mod catch_up;
mod copied_disks;
mod disasters;
mod doubtful;
mod fairness;
mod false_codes;
mod governance;
mod import;
mod keys;
mod library;
mod long_puts;
mod offers;
mod outlook;
mod overdue;
mod planning;
mod plans;
mod portal;
mod proofs;
mod public;
mod rare;
mod recoding;
mod recovery_points;
mod repairs;
mod requests;
mod restores;
mod rounds;
mod runs;
mod scale;
mod scrubs;
mod seeds;
mod seeks;
mod silence;
mod single_calls;
mod sites;
mod small;
mod taken;
mod undo;
mod uploads;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use proto::wire;
use proto::wire::DiskTrouble;
use sim::checkers::tap;
use sim::load;
use sim::world::cluster::{BUCKET, Cluster, MetaHost, TENANT};
use sim::world::plan::Plan;
use simhost::net::{Link, NetFaults};
use simhost::{Death, World, WorldOptions};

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
        load.end(cluster, None).await;
        let (operations, acknowledged) = load::counts(cluster);
        assert!(acknowledged > 100, "{acknowledged} of {operations}");
    });
}

/// The store of the leader fails when it appends the commit of a put. The server ends without a panic, and the put succeeds.
#[test]
fn a_leader_with_a_full_store_ends_without_a_panic() {
    scenario(Plan::bench(5), async |cluster, _| {
        put(cluster).await;
        let (leader, _) = leader_and_followers(cluster);
        leader.process.host().kvs().set_full(true);
        put(cluster).await;
    });
}

/// The search for a version takes two lookups of 300 ms here. They share the time limit of the get.
#[test]
fn the_lookups_of_a_version_share_one_time_limit() {
    scenario(small::plan(3), async |cluster, world| {
        let bucket = small::bucket(cluster).await;
        small::put_inline(cluster, 0..1, 1).await;
        let key = "0".parse().unwrap();
        bucket.head(&key).await.unwrap();
        let latency_us = (150_000, 150_000);
        world.network().configure(NetFaults { latency_us, spike_ppm: 0, split_ppm: 0, ..Default::default() });
        let mut selection = client::Selection::default();
        selection.version = Some(proto::Version(1_000_000));
        for (limit_ms, is_enough) in [(900, true), (450, false)] {
            let options = client::GetOptions { range: None, timeout: Some(Duration::from_millis(limit_ms)) };
            let error = bucket.select(&key, selection, options).await.unwrap_err();
            assert_eq!(matches!(error, client::GetError::NoSuchObject(_)), is_enough, "{error}");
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

/// Nodes complete their connections to a follower that has restarted, although the other servers always answer sooner.
#[test]
fn nodes_connect_to_a_restarted_follower() {
    scenario(Plan::bench(5), async |cluster, world| {
        let replace = async || {
            for _ in 0..20 {
                put(cluster).await;
                world.sleep(Duration::from_secs(2)).await;
            }
        };
        replace().await;
        let (leader, followers) = leader_and_followers(cluster);
        followers[0].process.kill(Death::Process, Duration::from_secs(1));
        replace().await;
        let calls = calls::Calls::watch(world);
        replace().await;
        let [all, restarted] =
            [&leader, &followers[0]].map(|meta| calls.received("confirm-drops", meta.process.host().id()));
        assert!(2 * restarted > all, "the follower has got {restarted} of {all} questions");
    });
}

/// A server whose clock is ahead begins to lead, and gets a command before any other server has sent it a clock.
#[test]
fn a_new_leader_does_not_trust_its_own_clock() {
    scenario(Plan::bench(5), async |cluster, world| {
        let wrong = leader_and_followers(cluster).1.remove(0);
        wrong.process.host().jump_wall(60_000);
        let admin = cluster.admin().await.unwrap();
        let server = wrong.server().unwrap();
        let id = cluster.operator().await.unwrap().command_id();
        let command = async {
            while !server.leadership().is_some_and(|leadership| leadership.leads) {
                world.sleep(Duration::from_micros(20)).await;
            }
            let create = wire::CreateTenant { tenant: "beaune".to_owned(), command_id: id };
            server.propose(wire::command::Action::CreateTenant(create)).await.unwrap();
        };
        tokio::join!(biased; admin.transfer_leader(wrong.id), command).0.unwrap();
        let time_ms = sim::world::oracle::latest(cluster).unwrap().machine.cluster_time().as_millis();
        assert!(time_ms <= cluster.operator_host().wall_ms() + 1_000, "cluster time is {time_ms}");
    });
}

/// Founds the cluster of the plan, and plays `story` on it.
fn scenario(plan: Plan, story: impl AsyncFnOnce(&Arc<Cluster>, &World)) {
    scenario_within(Duration::from_secs(900), plan, story);
}

/// Like [`scenario`], for a story of up to this much virtual time.
fn scenario_within(limit: Duration, plan: Plan, story: impl AsyncFnOnce(&Arc<Cluster>, &World)) {
    scenario_at(proto::Level::NEWEST, limit, plan, story);
}

/// Like [`scenario_within`], with metadata servers that know only this level.
fn scenario_at(
    level: proto::Level,
    limit: Duration,
    plan: Plan,
    story: impl AsyncFnOnce(&Arc<Cluster>, &World),
) {
    let world = World::new(WorldOptions { schedule: plan.schedule, ..WorldOptions::new(plan.seed) });
    let cluster = Cluster::build(&world, plan);
    tap::install(&cluster);
    let ended = world.run(limit, async {
        if level < proto::Level::NEWEST {
            for meta in cluster.metas() {
                meta.process.install(level);
                meta.process.kill(Death::Process, Duration::ZERO);
            }
            world.sleep(Duration::from_secs(2)).await;
        }
        cluster.found().await.expect("a cluster without faults");
        story(&cluster, &world).await;
    });
    world.end_of_days();
    assert!(ended.is_ok(), "{ended:?}");
}

fn leader_and_followers(cluster: &Cluster) -> (Arc<MetaHost>, Vec<Arc<MetaHost>>) {
    let leads = |meta: &Arc<MetaHost>| {
        meta.server().and_then(|server| server.leadership()).is_some_and(|leadership| leadership.leads)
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
        load.end(cluster, None).await;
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
