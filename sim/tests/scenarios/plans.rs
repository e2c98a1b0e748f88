//! Plans are compared with the results of carrying them out, on drawn clusters with objects of all sizes.

use std::time::Duration;

use bytes::Bytes;
use client::Admin;
use proto::wire::change_request::Change;
use proto::wire::{Involvement, TaskKind};
use proto::{TaskId, wire};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::plan::{NodePlan, Plan};
use simhost::{Death, SimEnv, Stream};

use crate::small::{SECOND, bucket, metadata, until};
use crate::{scenario, scenario_within, wait_for};

fn draw_node(draws: &Stream) -> NodePlan {
    NodePlan { disks: Vec::from_iter((0..draws.between(2, 3)).map(|_| draws.between(2, 4) * (32 << 20))) }
}

fn draw_cluster(draws: &Stream, seed: u64) -> Plan {
    let mut plan = Plan::bench(seed);
    plan.metas = 1;
    let draw_rack = |_| Vec::from_iter((0..draws.between(1, 2)).map(|_| draw_node(draws)));
    plan.racks = (0..draws.between(3, 5)).map(draw_rack).collect();
    plan
}

/// Objects in the metadata, copies of small ones, and stripes.
async fn fill(cluster: &Cluster, draws: &Stream) {
    let bucket = bucket(cluster).await;
    for number in 0..90 {
        let size = draws.between(1, [4_096, 16_384, 200_000, 1_500_000][number % 4]);
        let bytes = Bytes::from(vec![7; usize::try_from(size).unwrap()]);
        bucket.put(&number.to_string().parse().unwrap(), bytes, Default::default()).await.unwrap();
    }
    cluster.world.sleep(3 * SECOND).await;
}

fn assert_near(what: &str, planned: u64, real: u64) {
    assert!(planned.abs_diff(real) * 20 <= real, "{what}: the plan says {planned}, and the result is {real}");
}

/// Compares the end of a plan with the beginning of the next one, which is the cluster as it is.
async fn assert_came_true(admin: &Admin<SimEnv>, what: &str, planned: &wire::Effects) {
    let now = admin.what_if(wire::WhatIf::default()).await.unwrap().effects.unwrap();
    assert_near(&format!("{what}, bytes on disks"), planned.used_after_bytes, now.used_before_bytes);
    let planned = planned.profiles[0].after.as_ref().unwrap();
    let real =
        now.profiles.iter().flat_map(|it| &it.before).find(|it| it.profile == planned.profile).unwrap();
    assert_near(&format!("{what}, room"), planned.writable_bytes, real.writable_bytes);
    assert_eq!(planned.tolerance, real.tolerance, "{what}");
}

async fn plan_of(admin: &Admin<SimEnv>, begin: &wire::BeginTask) -> wire::TaskPlan {
    admin.begin_task(wire::BeginTask { dry_run: true, ..begin.clone() }).await.unwrap().plan.unwrap()
}

/// Carries out a drain or a rebalance, unless its plan refuses it.
async fn move_slots(cluster: &Cluster, admin: &Admin<SimEnv>, begin: wire::BeginTask) {
    let what = format!("{:?}", begin.kind());
    let plan = plan_of(admin, &begin).await;
    if !plan.shortage.is_empty() {
        return;
    }
    let id = TaskId(admin.begin_task(begin).await.unwrap().task.unwrap().id);
    let task = || metadata(cluster).machine.task_rows().get(id).cloned().unwrap();
    while task().is_active() {
        cluster.world.sleep(SECOND).await;
    }
    wait_for(cluster, "the old shards are gone", |status| status.garbage_extents == 0).await;
    cluster.world.sleep(3 * SECOND).await;
    assert_near(&format!("{what}, moved bytes"), plan.bytes, task().bytes_done);
    assert_came_true(admin, &what, &plan.effects.unwrap()).await;
}

async fn recode(cluster: &Cluster, admin: &Admin<SimEnv>, order: wire::Recode) {
    let plan = admin.plan_recode(order.clone()).await.unwrap();
    let effects = effects_of(cluster, order.clone()).await;
    admin.request_change(Change::Recode(order)).await.unwrap();
    loop {
        cluster.world.sleep(SECOND).await;
        admin
            .note_kept_backups(wire::NoteKeptBackups { place: "here".into(), oldest_index: u64::MAX })
            .await
            .unwrap();
        if admin.tasks().await.unwrap().paces.iter().any(|pace| pace.stuck.contains("running puts")) {
            break;
        }
    }
    wait_for(cluster, "the old shards are gone", |status| {
        status.kept_old_bytes + status.garbage_extents == 0
    })
    .await;
    cluster.world.sleep(3 * SECOND).await;
    assert_near("recoded bytes", plan.bytes, admin.tasks().await.unwrap().tasks.last().unwrap().bytes_done);
    assert_came_true(admin, "recoding", &effects).await;
}

fn judge_plans(seed: u64) {
    eprintln!("seed {seed}");
    let draws = Stream::new(seed);
    scenario_within(Duration::from_hours(1), draw_cluster(&draws, seed), async |cluster, world| {
        world.network().set_tap(None);
        let admin = cluster.admin().await.unwrap();
        fill(cluster, &draws).await;
        let disks = metadata(cluster).machine.map().disks().len();
        let racks = cluster.plan.racks.len() as u64;
        cluster.add_node(u32::try_from(draws.between(0, racks)).unwrap(), &draw_node(&draws));
        until(cluster, || metadata(cluster).machine.map().disks().len() > disks).await;
        world.sleep(3 * SECOND).await;

        let rebalance = wire::BeginTask { kind: TaskKind::Rebalance.into(), ..Default::default() };
        let with_all = plan_of(&admin, &rebalance).await;
        cluster.nodes()[draws.index(3)].process.kill(Death::Process, 25 * SECOND);
        world.sleep(20 * SECOND).await;
        let without_one = plan_of(&admin, &rebalance).await;
        assert!(without_one.effects.as_ref().unwrap().disks_away > 0);
        let figures =
            |plan: wire::TaskPlan| (plan.slots, plan.bytes, plan.after, plan.effects.unwrap().profiles);
        assert_eq!(figures(without_one), figures(with_all));
        world.sleep(20 * SECOND).await;

        move_slots(cluster, &admin, rebalance).await;
        let disk = u32::try_from(draws.between(1, disks as u64)).unwrap();
        move_slots(
            cluster,
            &admin,
            wire::BeginTask { kind: TaskKind::DrainDisk.into(), disk, ..Default::default() },
        )
        .await;
        let other =
            wire::CreateProfile { name: "other".into(), k: [2, 3][draws.index(2)], ..cluster.profile() };
        admin.create_profile(other).await.unwrap();
        let order = if draws.chance(500_000) {
            wire::Recode { from: PROFILE.into(), ..Default::default() }
        } else {
            wire::Recode { tenant: TENANT.into(), bucket: BUCKET.into(), ..Default::default() }
        };
        recode(cluster, &admin, wire::Recode { to: "other".into(), ..order }).await;
    });
}

async fn effects_of(cluster: &Cluster, order: wire::Recode) -> wire::Effects {
    let change = wire::PlanProfile { recode: Some(order), ..Default::default() };
    cluster.admin().await.unwrap().plan_profile(change).await.unwrap().effects.unwrap()
}

#[test]
fn plans_come_true() {
    (0..8).for_each(judge_plans);
}

#[test]
#[ignore = "nightly: it fills 192 clusters"]
fn plans_come_true_on_many_clusters() {
    (8..200).for_each(judge_plans);
}

/// A file is staged and copied into a registry. A stronger code for the staging bucket reaches the registry, and its plan
/// says so. A weaker one does not.
#[test]
fn shared_bytes_keep_the_strongest_code() {
    let mut plan = Plan::bench(5);
    plan.metas = 1;
    scenario(plan, async |cluster, world| {
        const SIZE: u64 = 500_000;
        let operator = cluster.operator().await.unwrap();
        let admin = operator.admin();
        let tenant = operator.tenant(TENANT.parse().unwrap());
        for name in ["registry", "unrelated"] {
            tenant.create_bucket(&name.parse().unwrap(), &PROFILE.parse().unwrap()).await.unwrap();
        }
        let staging = bucket(cluster).await;
        let mut from_version = 0;
        for key in ["scratch", "deed"] {
            let bytes = Bytes::from(vec![7; usize::try_from(SIZE).unwrap()]);
            from_version =
                staging.put(&key.parse().unwrap(), bytes, Default::default()).await.unwrap().version.0;
        }
        let copy = wire::CopyObject {
            tenant: TENANT.into(),
            from_bucket: BUCKET.into(),
            from_key: "deed".into(),
            from_version,
            bucket: "registry".into(),
            key: "deed".into(),
            command_id: operator.command_id(),
            ..Default::default()
        };
        operator.ask(copy).await.unwrap().object.unwrap();

        let order = |to: &str| wire::Recode {
            tenant: TENANT.into(),
            bucket: BUCKET.into(),
            to: to.into(),
            may_weaken: true,
            ..Default::default()
        };
        for (name, k, m, sharers, staying) in [("strong", 3, 3, 1, 0), ("cheap", 2, 1, 0, SIZE)] {
            admin
                .create_profile(wire::CreateProfile { name: name.into(), k, m, ..cluster.profile() })
                .await
                .unwrap();
            let plan = admin.plan_recode(order(name)).await.unwrap();
            assert_eq!((plan.bytes, plan.staying_bytes), (2 * SIZE - staying, staying));
            let mut buckets = effects_of(cluster, order(name)).await.buckets;
            buckets.retain(|bucket| bucket.involvement() != Involvement::Direct);
            assert!(
                buckets.len() == sharers && buckets.iter().all(|it| it.bucket == "registry"),
                "{buckets:?}"
            );
        }

        let request = admin.request_change(Change::Recode(order("cheap"))).await.unwrap();
        sim::faults::rescuer(cluster).await.unwrap().admin().sign_change(request.request).await.unwrap();
        world.sleep(60 * SECOND).await;
        // A recoding may cut an extent into several, so the bytes tell more than the number of extents.
        let extents = metadata(cluster).committed();
        let bytes_in = |slots: usize| -> u64 {
            extents.iter().filter(|it| it.group.slots.len() == slots).map(|it| it.length).sum()
        };
        assert_eq!(bytes_in(6), 2 * SIZE, "the deed, and the old shards of the scratch file");
        assert_eq!(bytes_in(3), SIZE, "only the scratch file has the weaker code");
    });
}
