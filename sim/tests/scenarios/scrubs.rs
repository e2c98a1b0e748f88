//! Scrubs read everything, at the right pace.

use monitor::health::problems;
use proto::DiskId;
use proto::wire::{self, TaskKind, TaskState};
use sim::world::cluster::Cluster;
use sim::world::plan::Plan;
use simhost::disk::DiskFaults;

use crate::calls::Calls;
use crate::proofs::{auditor, put_faulty};
use crate::small::*;
use crate::{scenario, wait_for};

async fn begin(cluster: &Cluster) {
    let scrub = wire::BeginTask { kind: TaskKind::Scrub.into(), ..Default::default() };
    cluster.admin().await.unwrap().begin_task(scrub).await.unwrap();
}

fn is_running(cluster: &Cluster) -> bool {
    metadata(cluster).machine.task_rows().active().any(|task| task.state() == TaskState::Running)
}

/// An operator follows the advice for a stripe whose writer has sent wrong parity and no digests.
#[test]
fn a_contradiction_ends_with_its_object() {
    scenario(Plan::bench(5), async |cluster, world| {
        // The simulator's own tap would object to the faulty put.
        Calls::watch(world);
        world.sleep(30 * SECOND).await;
        put_faulty(cluster, &auditor(cluster), "wrong", 5, Some(1)).await;
        let admin = cluster.admin().await.unwrap();
        let deep = || wire::BeginTask { kind: TaskKind::Scrub.into(), deep: true, ..Default::default() };
        let find = |status: &wire::GetStatusReply| {
            problems(status).into_iter().find(|it| it.code == "CONTRADICTION")
        };
        admin.begin_task(deep()).await.unwrap();
        until(cluster, || !is_running(cluster)).await;
        let advice = find(&admin.status().await.unwrap()).unwrap().next;
        assert!(advice.contains("put wrong ones again") && advice.contains("scrub start --deep"), "{advice}");

        put(cluster, "wrong", 1).await;
        admin.request_change(wire::change_request::Change::GraceMs(0)).await.unwrap();
        until(cluster, || metadata(cluster).committed().len() == 1).await;
        admin.begin_task(deep()).await.unwrap();
        wait_for(cluster, "the contradiction has ended", |status| find(status).is_none()).await;
    });
}

/// A shard that the disk is too busy to read does not count as verified.
#[test]
fn a_scrub_waits_for_a_busy_disk() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        let disk = device(cluster, DiskId(1));
        disk.configure(DiskFaults { busy_ppm: 1_000_000, ..DiskFaults::default() });
        begin(cluster).await;
        world.sleep(30 * SECOND).await;
        assert!(is_running(cluster));
        disk.configure(DiskFaults::default());
        until(cluster, || !is_running(cluster)).await;
    });
}

/// All damaged shards are repaired after one scrub, even if they are more than a node can report at once.
#[test]
fn a_scrub_reports_all_damage() {
    let mut plan = plan(3);
    plan.tunables.queue_max = 1;
    scenario(plan, async |cluster, world| {
        world.sleep(30 * SECOND).await;
        for key in ["a", "b", "c"] {
            put(cluster, key, 1).await;
        }
        let shards: Vec<_> = metadata(cluster).committed().iter().map(first_shard).collect();
        shards.iter().for_each(|shard| damage(cluster, *shard));
        begin(cluster).await;
        until(cluster, || !is_running(cluster)).await;
        world.sleep(5 * SECOND).await;
        assert!(shards.iter().all(|shard| has(cluster, *shard)));
    });
}

/// A node crashes before its report of the damage has arrived. Its scrub finds the damage again.
#[test]
fn a_crash_makes_no_scrub_forget_damage() {
    scenario(plan(3), async |cluster, world| {
        let calls = Calls::watch(world);
        world.sleep(30 * SECOND).await;
        put(cluster, "a", 1).await;
        let shard = first_shard(&extent(cluster));
        let node = node_of(cluster, shard.1);
        let host = node.process.host().id();
        damage(cluster, shard);
        calls.break_only(Some(("report-work", host)));
        begin(cluster).await;
        world.sleep(30 * SECOND).await;
        assert!(!calls.times("report-work", host).is_empty() && !has(cluster, shard));
        node.process.kill(simhost::Death::Process, SECOND);
        calls.break_only(None);
        until(cluster, || !is_running(cluster)).await;
        world.sleep(5 * SECOND).await;
        assert!(has(cluster, shard));
    });
}

/// Without an order, a disk is read within each period, and never much of it at once.
#[test]
fn scheduled_scrubs_are_spread_over_their_period() {
    let (mut plan, stripes) = (plan(3), 40);
    plan.tunables.audit_period = 100 * SECOND;
    scenario(plan, async |cluster, world| {
        put(cluster, "a", stripes).await;
        world.sleep(50 * SECOND).await;
        let (disk, stored) = (device(cluster, DiskId(1)), (stripes * SHARD_BYTES) as u64);
        let mut reads = Vec::new();
        for _ in 0..1000 {
            let before = disk.counters().bytes_read;
            world.sleep(SECOND / 5).await;
            reads.push(disk.counters().bytes_read - before);
        }
        assert!(
            reads.iter().sum::<u64>() >= stored && reads.iter().all(|read| *read < stored / 4),
            "{reads:?}"
        );
    });
}
