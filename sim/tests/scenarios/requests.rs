//! Single requests to a node or a metadata server.

use bytes::Bytes;
use env::rpc::{Caller, Leader, Local, Target};
use env::{Expect, KeyRange, KvRead, Order};
use proto::prost::Message;
use proto::{ErrorCode, Identity, Level, Request, ShardName, StripeIndex, TenantTag, wire};
use sim::world::cluster::{BUCKET, Cluster, TENANT};
use sim::world::plan::Plan;
use simhost::{Death, SimEnv};

use crate::calls::Calls;
use crate::small::*;
use crate::{leader_and_followers, scenario};

fn caller(cluster: &Cluster, identity: &str) -> Caller<SimEnv> {
    Caller::new(cluster.world.add_host(identity, identity.parse().unwrap()).boot(), Local::new())
}

/// Writes one more shard of the first extent for [`TENANT`], under an epoch that is `ahead` of the group's.
async fn write(cluster: &Cluster, caller: &Caller<SimEnv>, ahead: u64) -> Result<(), Option<ErrorCode>> {
    let (extent, bytes) = (extent(cluster), Bytes::from_static(&[1; 64]));
    let (shard, disk) = first_shard(&extent);
    let request = wire::WriteShard {
        shard: Some(ShardName { stripe: StripeIndex(9), ..shard }.into()),
        disk: disk.0,
        epoch: extent.group.epoch.0 + ahead,
        tenant_tag: TenantTag::of(&TENANT.parse().unwrap()).0,
        block_crc32c: codec::block_checksums(&bytes),
        hint: Bytes::new(),
        ..Default::default()
    };
    let node = node_of(cluster, disk);
    let target = Target { address: node.address(), expect: Expect::Exactly(Identity::Node(node.id)) };
    caller
        .call(&target, request.into_call(), vec![bytes], SECOND)
        .await
        .map(drop)
        .map_err(|error| error.code())
}

/// A tenant cannot write shards in the name of another tenant, and a node cannot write to a client's extent.
#[test]
fn shards_are_written_by_their_tenant_alone() {
    scenario(plan(3), async |cluster, _| {
        put(cluster, "a", 1).await;
        assert_eq!(
            write(cluster, &caller(cluster, "tenant/other"), 0).await,
            Err(Some(ErrorCode::Forbidden))
        );
        assert_eq!(write(cluster, &caller(cluster, "node/2"), 0).await, Err(Some(ErrorCode::Forbidden)));
        assert_eq!(write(cluster, &caller(cluster, &format!("tenant/{TENANT}")), 0).await, Ok(()));
    });
}

/// An operator moves a slot, and writes other bytes under the name of a committed shard before the new disk has copied it.
#[test]
fn a_rebuild_replaces_a_forged_shard() {
    scenario(plan(4), async |cluster, world| {
        put(cluster, "a", 1).await;
        let ((shard, old), new) = (first_shard(&extent(cluster)), spare_disk(cluster));
        let operator = caller(cluster, "operator/mallory");
        let call = async |disk, call, payload| {
            let target =
                Target { address: node_of(cluster, disk).address(), expect: Expect::Role(proto::Role::Node) };
            operator.call(&target, call, payload, SECOND).await.unwrap().payload
        };
        let read = |disk: proto::DiskId| {
            call(
                disk,
                wire::ReadShard { shard: Some(shard.into()), disk: disk.0, ..Default::default() }.into_call(),
                Vec::new(),
            )
        };
        let (right, forged, calls) =
            (read(old).await, Bytes::from(vec![0xf0; SHARD_BYTES]), Calls::watch(world));
        calls.break_only(Some(("take-work", node_of(cluster, new).process.host().id())));
        move_slot(cluster, new).await;
        let write = wire::WriteShard {
            shard: Some(shard.into()),
            disk: new.0,
            epoch: extent(cluster).group.epoch.0,
            tenant_tag: TenantTag::of(&TENANT.parse().unwrap()).0,
            block_crc32c: codec::block_checksums(&forged),
            ..Default::default()
        };
        call(new, write.into_call(), vec![forged.clone()]).await;
        assert!(read(new).await == forged && forged != right);
        calls.break_only(None);
        until(cluster, || !has(cluster, (shard, old))).await;
        assert!(read(new).await == right);
    });
}

/// An idle node fetches no map. Writes under unknown epochs make it fetch one, but at most 20 in a second.
#[test]
fn nodes_fetch_few_maps() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        world.sleep(5 * SECOND).await;
        let (calls, node) = (Calls::watch(world), node_of(cluster, first_shard(&extent(cluster)).1));
        let fetched = || calls.times("get-node-map", node.process.host().id()).len();
        world.sleep(10 * SECOND).await;
        assert_eq!(fetched(), 0);
        let (tenant, end) = (caller(cluster, &format!("tenant/{TENANT}")), world.now() + SECOND);
        while world.now() < end {
            write(cluster, &tenant, 1).await.unwrap_err();
        }
        assert!((1..=21).contains(&fetched()), "{}", fetched());
    });
}

/// A listing of extents moves cluster time on when its caller needs that, and never into the future.
#[test]
fn listings_reach_the_time_that_they_ask_for() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        world.sleep(3 * SECOND).await;
        let leader = Leader::new(caller(cluster, "node/1"), cluster.meta_addresses());
        let (group, now_ms) = (extent(cluster).group.id.0, cluster.metas()[0].process.host().wall_ms());
        for (not_before_ms, moves) in [(0, false), (now_ms + 60_000, false), (now_ms, true)] {
            let list = wire::ListGroupExtents { group, not_before_ms, ..Default::default() };
            assert_eq!(leader.ask(list, SECOND).await.unwrap().cluster_time_ms >= now_ms, moves);
        }
    });
}

/// Cluster time does not follow a leader whose own clock jumps ahead.
#[test]
fn a_wrong_clock_of_the_leader_is_outvoted() {
    scenario(Plan { metas: 3, ..plan(3) }, async |cluster, world| {
        world.sleep(3 * SECOND).await;
        let (leader, followers) = leader_and_followers(cluster);
        leader.process.host().jump_wall(86_400_000);
        put(cluster, "a", 1).await;
        let cluster_ms = metadata(cluster).machine.cluster_time().as_millis();
        assert!(cluster_ms.abs_diff(followers[0].process.host().wall_ms()) < 10_000);
    });
}

/// Finalizing a finalized upgrade again succeeds, also while a daemon is down.
#[test]
fn finalizing_can_be_repeated() {
    scenario(Plan { metas: 3, ..plan(3) }, async |cluster, _| {
        leader_and_followers(cluster).1[0].process.kill(Death::Process, 600 * SECOND);
        assert_eq!(cluster.admin().await.unwrap().finalize_upgrade().await, Ok(Level::NEWEST));
    });
}

/// A metadata server that was told to stop does not report a failure, after which its supervisor would restart it.
#[test]
fn a_requested_stop_is_no_failure() {
    scenario(plan(3), async |cluster, _| {
        let server = cluster.metas()[0].server().unwrap();
        let (stopped, ()) = tokio::join!(server.stopped(), server.stop());
        assert!(matches!(stopped, meta::Stopped::Requested), "{stopped:?}");
    });
}

/// Without requests, the leader plans about once in a second.
#[test]
fn an_idle_leader_rests() {
    scenario(plan(3), async |cluster, world| {
        world.time_tasks(|| std::time::Duration::ZERO);
        world.sleep(20 * SECOND).await;
        let polls = world.task_times()[&(Some(cluster.metas()[0].process.host().id()), "meta-lead")].polls;
        assert!((20..200).contains(&polls), "{polls}");
    });
}

/// A command names the level that it needs, so that a server raises the format of its log before it stores the command.
#[test]
fn commands_name_their_level() {
    scenario(plan(3), async |cluster, _| {
        let last_level = || {
            let log = cluster.metas()[0].process.host().kvs().forensic("raft").unwrap();
            let (_, row) = log.scan("log", &KeyRange::all(), Order::Descending, 1).unwrap().remove(0);
            let Some(wire::entry::Payload::Command(command)) = wire::Entry::decode(row).unwrap().payload
            else {
                return None;
            };
            Some(Level::from_wire(wire::CommandHead::decode(command).unwrap().level))
        };
        let (admin, tenant) = (cluster.admin().await.unwrap(), "other".parse().unwrap());
        admin.create_tenant(&tenant).await.unwrap();
        assert_eq!(last_level(), Some(Level::PROTECTION), "the command names its caller for the audit");
        let bucket = cluster
            .operator()
            .await
            .unwrap()
            .tenant(TENANT.parse().unwrap())
            .bucket(sim::world::cluster::BUCKET.parse().unwrap());
        bucket.put(&"small".parse().unwrap(), Bytes::new(), Default::default()).await.unwrap();
        assert_eq!(last_level(), Some(Level::RECOVERY), "the command names its caller for the ledger");
    });
}

/// A client that calls all disks late again and again causes few probes.
#[test]
fn false_complaints_cause_few_probes() {
    scenario(plan(3), async |cluster, world| {
        let leader = Leader::new(caller(cluster, &format!("tenant/{TENANT}")), cluster.meta_addresses());
        let (tenant, bucket, late_disks) = (TENANT.to_owned(), BUCKET.to_owned(), (1..=6).collect());
        let open = wire::OpenPut { tenant, bucket, late_disks, ..Default::default() };
        let (calls, began) = (Calls::watch(world), world.now());
        for _ in 0..100 {
            assert!(leader.ask(open.clone(), SECOND).await.unwrap().unresponsive_nodes.is_empty());
        }
        let probes = calls.received("list-shards", cluster.nodes()[0].process.host().id());
        let allowed = 1 + (world.now() - began).as_millis() / 100;
        assert!((1..=allowed).contains(&(probes as u128)) && allowed < 50, "{probes} of {allowed} probes");
    });
}

/// A version is looked up under its number, and then as the null version. Both lookups share the time limit.
#[test]
fn a_timeout_names_the_whole_limit() {
    scenario(plan(3), async |cluster, world| {
        let calls = Calls::watch(world);
        let host = world.add_host("reader", "operator/bob".parse().unwrap());
        let mut options = client::Options::new(cluster.meta_addresses());
        options.timeout = SECOND;
        let client = client::Cluster::connect(host.boot(), options).await.unwrap();
        let bucket = client.tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        let pause = async {
            while calls.times("get-object", host.id()).len() < 2 {
                world.sleep(SECOND / 100_000).await;
            }
            cluster.metas()[0].process.host().pause();
        };
        let key = "a".parse().unwrap();
        let (found, ()) = tokio::join!(bucket.describe_exact(&key, Some(proto::Version(7))), pause);
        let error = format!("{:?}", found.unwrap_err());
        assert!(error.contains("after: 1s"), "{error}");
    });
}
