//! Situations that fewer than one seed in 500 reaches.

use bytes::Bytes;
use client::{GetOptions, PutOptions, Source, SourceError};
use proto::wire;
use sim::history::outcome;
use sim::run::{RunOptions, run};
use sim::world::logs;
use simhost::kv::KvDamage;
use simhost::{Death, TraceOutput, World};

use crate::scenario;
use crate::small::{self, SECOND};

fn has_reached(world: &World, situation: &str) -> bool {
    world.probes().get(situation).is_some_and(|count| *count > 0)
}

/// The state is in another store than its snapshots, so the server starts, and has all objects.
#[test]
fn a_damaged_snapshot_is_dropped() {
    let mut plan = small::plan(3);
    plan.tunables.snapshot_every = 20;
    scenario(plan, async |cluster, world| {
        let _logs = logs::into_world(world);
        small::put(cluster, "a", 1).await;
        small::put_inline(cluster, 0..50, 1).await;
        world.sleep(5 * SECOND).await;

        let process = &cluster.metas()[0].process;
        let stores = process.host().kvs();
        for name in stores.stores().iter().filter(|name| name.starts_with("snapshot-")) {
            stores.damage(name, KvDamage::Root);
        }
        process.kill(Death::Process, SECOND);
        world.sleep(20 * SECOND).await;

        assert!(has_reached(world, "a snapshot was dropped"));
        assert!(small::is_readable(cluster, "a", 1).await);
    });
}

/// Another daemon has registered under a node's id, and has died. The node learns that from its heartbeat, and serves again.
#[test]
fn a_node_follows_its_dead_successor() {
    scenario(small::plan(3), async |cluster, world| {
        let _logs = logs::into_world(world);
        small::put(cluster, "a", 1).await;
        let id = cluster.nodes()[0].id;
        let known = || small::metadata(cluster).machine.map().nodes()[&id].clone();
        let before = known();

        let successor = wire::RegisterNode {
            node: id.0,
            incarnation: before.incarnation.0 + 1,
            site: before.site.to_string(),
            rack: before.rack.to_string(),
            address: "successor:7400".to_owned(),
            ..Default::default()
        };
        let server = cluster.metas()[0].server().unwrap();
        server.propose(wire::command::Action::RegisterNode(successor)).await.unwrap();
        world.sleep(60 * SECOND).await;

        assert!(has_reached(world, "a node was told to register again"));
        assert_eq!(known().address, before.address);
        assert!(small::is_readable(cluster, "a", 1).await);
    });
}

/// A source that never gives a byte.
struct Stuck;

impl Source for Stuck {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        std::future::pending().await
    }
}

/// A put whose source hangs, and a get whose nodes hang, fail at their time limits. The put leaves the old object.
#[test]
fn transfers_that_stand_still_end_in_time() {
    scenario(small::plan(3), async |cluster, world| {
        small::put(cluster, "a", 1).await;
        let bucket = small::bucket(cluster).await;
        let key = "a".parse().unwrap();
        let timeout = Some(SECOND / 2);
        let began = world.now();

        let error = bucket.put(&key, Stuck, PutOptions { timeout, ..Default::default() }).await.unwrap_err();
        assert_eq!(outcome::of_put(&error).probe, "a put failed: nothing moved");

        cluster.nodes().iter().for_each(|node| node.process.host().pause());
        let get = async { bucket.get(&key, GetOptions { timeout, range: None }).await?.next().await };
        let error = get.await.unwrap_err();
        // The reads have the deadline of their stripe, so they fail first, and the error names their nodes.
        assert_eq!(outcome::of_get(&error).probe, "a get failed: too few shards in reach", "{error}");
        assert!(world.now() - began < 3 * SECOND, "{:?}", world.now() - began);

        cluster.nodes().iter().for_each(|node| node.process.host().resume());
        world.sleep(10 * SECOND).await;
        assert!(small::is_readable(cluster, "a", 1).await);
    });
}

/// All clocks jump ahead during an attack, and the servers restart meanwhile.
#[test]
fn operators_set_the_time_back() {
    let recipe = "small,ransomware,all-clocks-jump=1000,transfer-leader=1000,grace-s=100000,order=thaw,intruder-ms=2000,storm-s=20";
    let is_set_back = |seed| {
        let options = RunOptions { seed, recipe: Some(recipe.parse().unwrap()), ..RunOptions::default() };
        let report = run(&options, TraceOutput::Off);
        assert!(report.findings.is_empty(), "seed {seed}: {:#?}", report.findings);
        report.probes.get("operators set cluster time back").is_some_and(|count| *count > 0)
    };
    assert!((0..5).any(is_set_back));
}
