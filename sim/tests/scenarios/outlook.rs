//! Forecasts and metrics are compared with the failures themselves.

use proto::{NodeId, wire};
use sim::checkers::metrics::{Scrape, tolerances};
use sim::world::cluster::Cluster;
use sim::world::plan::Plan;
use simhost::Death;

use crate::small::*;
use crate::{scenario, wait_for};

async fn fill(cluster: &Cluster) {
    for number in 0..30 {
        put(cluster, &number.to_string(), 1 + number % 3).await;
    }
    cluster.world.sleep(5 * SECOND).await;
}

/// One node, a rack, and more than the code tolerates fail. `whatif` has said before what the metrics say afterwards, and both
/// agree with the shards on the machines that still run.
#[test]
fn forecasts_and_metrics_come_true() {
    for (nodes, loses_data) in [(&[5][..], false), (&[4, 5, 6], false), (&[1, 4, 5, 7], true)] {
        scenario(Plan::bench(5), async |cluster, world| {
            fill(cluster).await;
            let admin = cluster.admin().await.unwrap();
            let forecast = admin
                .what_if(wire::WhatIf { failed_nodes: nodes.into(), ..Default::default() })
                .await
                .unwrap();
            let failed = cluster.nodes().into_iter().filter(|node| nodes.contains(&node.id.0));
            failed.for_each(|node| node.process.kill(Death::Power, 900 * SECOND));
            world.sleep(30 * SECOND).await;

            let scrape = Scrape::of(&admin.status().await.unwrap());
            scrape.check(cluster, &metadata(cluster)).unwrap();
            scrape.expect("disk_up", 18 - 2 * nodes.len() as u64).unwrap();
            scrape.expect("problems{code=\"UNREADABLE\"}", loses_data.into()).unwrap();
            let truth = tolerances(cluster, &metadata(cluster));
            let bytes = |left: &[_]| {
                truth.values().filter(|(is, _)| left.contains(is)).map(|(_, bytes)| bytes).sum::<u64>()
            };
            let foreseen =
                [forecast.unreadable, forecast.degraded].map(|amount| amount.unwrap_or_default().bytes);
            assert_eq!(foreseen, [bytes(&[None]), bytes(&[Some(0), Some(1)])]);
            assert!(foreseen[1] > 0 && (foreseen[0] > 0) == loses_data, "{foreseen:?}");
            world.sleep(620 * SECOND).await;
            let scrape = Scrape::of(&admin.status().await.unwrap());
            scrape.expect("problems{code=\"OUTAGE\"}", forecast.is_outage.into()).unwrap();
        });
    }
}

/// Nodes fail one after another. `UNWRITABLE` appears exactly when puts begin to fail.
#[test]
fn health_says_when_puts_fail() {
    scenario(Plan::bench(5), async |cluster, world| {
        let admin = cluster.admin().await.unwrap();
        let bucket = bucket(cluster).await;
        let mut failures = 0;
        for node in &cluster.nodes()[..8] {
            node.process.kill(Death::Power, 9000 * SECOND);
            world.sleep(30 * SECOND).await;
            let bytes = bytes::Bytes::from(vec![7; 500_000]);
            let put = bucket.put(&"large".parse().unwrap(), bytes, client::PutOptions::default()).await;
            let scrape = Scrape::of(&admin.status().await.unwrap());
            scrape.expect("problems{code=\"UNWRITABLE\"}", put.is_err().into()).unwrap();
            failures += u32::from(put.is_err());
        }
        assert!((1..8).contains(&failures), "{failures}");
    });
}

/// The repair of a node makes as many bytes as `whatif` has said, and the metrics count them down.
#[test]
fn the_forecast_of_a_repair_comes_true() {
    let mut plan = Plan::bench(5);
    plan.tunables.out_after = 60 * SECOND;
    scenario(plan, async |cluster, world| {
        fill(cluster).await;
        let admin = cluster.admin().await.unwrap();
        let forecast =
            admin.what_if(wire::WhatIf { failed_nodes: vec![5], ..Default::default() }).await.unwrap();
        let shard_bytes = || {
            let disks = sim::world::oracle::disks(cluster)
                .by_uuid
                .into_values()
                .filter(|disk| disk.node != NodeId(5));
            disks
                .flat_map(|disk| disk.places.clone().into_values())
                .map(|place| place.shard.end - place.shard.start)
                .sum::<u64>()
        };
        let before = shard_bytes();
        cluster.nodes()[4].process.kill(Death::Power, 900 * SECOND);
        world.sleep(30 * SECOND).await;
        Scrape::of(&admin.status().await.unwrap())
            .expect("repair_remaining_bytes", forecast.repair_bytes)
            .unwrap();
        wait_for(cluster, "the repair has ended", |status| {
            Scrape::of(status).expect("repair_remaining_bytes", 0).is_ok()
        })
        .await;
        world.sleep(30 * SECOND).await;
        assert_eq!(shard_bytes() - before, forecast.repair_bytes);
        Scrape::of(&admin.status().await.unwrap()).check(cluster, &metadata(cluster)).unwrap();
    });
}

/// Heartbeats, scrapes, backups and the search for orphans touch no disk of an idle cluster.
#[test]
fn idle_disks_stay_idle() {
    let mut plan = plan(3);
    plan.tunables.orphan_period = 60 * SECOND;
    scenario(plan, async |cluster, world| {
        put(cluster, "a", 2).await;
        world.sleep(120 * SECOND).await;
        let counters = || Vec::from_iter((1..=3).map(|disk| device(cluster, proto::DiskId(disk)).counters()));
        let (before, admin) = (counters(), cluster.admin().await.unwrap());
        for _ in 0..12 {
            world.sleep(60 * SECOND).await;
            admin.status().await.unwrap();
            admin.begin_backup(0).await.unwrap();
        }
        assert_eq!(counters(), before);
    });
}
