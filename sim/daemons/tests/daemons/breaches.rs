//! A command that panics costs only itself, a server that alone panics stops, and a frozen tenant does not reach the log.

use std::time::Duration;

use env::rpc::CallError;
use env::{KeyRange, KvRead, Order, Row};
use futures_util::future::join_all;
use meta::Stopped;
use meta::state::db::tables;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{ErrorCode, wire};
use simhost::kv::KvBugs;

use crate::members::{Scene, at, command_id};

const POISON: &str = "poison";

/// Founds a cluster with the bucket `dijon/files`, and returns its leader.
async fn with_bucket(scene: &mut Scene) -> u64 {
    scene.found().await;
    let leader = scene.all_answer().await.leader_id;
    let server = scene.servers[at(leader)].clone().unwrap();
    for node in 1..=3_u32 {
        let uuid = u128::from(node).to_be_bytes().to_vec().into();
        let disk = wire::DiskReport { uuid, name: "d".into(), capacity_bytes: 1 << 40, ..Default::default() };
        let register = wire::RegisterNode {
            takes_refusals: false,
            node,
            incarnation: 1,
            site: "s".into(),
            rack: format!("r{node}"),
            address: format!("node{node}:7000"),
            disks: vec![disk],
        };
        server.propose(Action::RegisterNode(register)).await.unwrap();
    }
    let profile = wire::CreateProfile {
        name: "p".into(),
        k: 2,
        m: 1,
        shard_bytes: 1 << 16,
        failure_domain: wire::Domain::Rack.into(),
        min_durable: 2,
        slots_per_disk: 3,
        command_id: command_id(scene, 1),
        ..Default::default()
    };
    let tenant = wire::CreateTenant { tenant: "dijon".into(), command_id: command_id(scene, 2) };
    let bucket = wire::CreateBucket {
        tenant: "dijon".into(),
        bucket: "files".into(),
        profile: "p".into(),
        command_id: command_id(scene, 3),
        ..Default::default()
    };
    for call in [Call::CreateProfile(profile), Call::CreateTenant(tenant), Call::CreateBucket(bucket)] {
        scene.ask(call).await.unwrap();
    }
    leader
}

fn put(scene: &Scene, number: u64, key: &str) -> Call {
    Call::CommitObject(wire::CommitObject {
        tenant: "dijon".into(),
        bucket: "files".into(),
        key: format!("{number}/{key}").into(),
        command_id: command_id(scene, 100 + number),
        ..Default::default()
    })
}

fn plant(scene: &Scene, id: u64) {
    scene.hosts[at(id)].kvs().set_bugs(KvBugs { panics_at: Some(POISON), ..KvBugs::default() });
}

/// The objects, buckets and outcomes of a server.
fn rows(scene: &Scene, id: u64) -> [Vec<Row>; 3] {
    let kvs = scene.hosts[at(id)].kvs();
    let store = kvs.stores().into_iter().find(|name| name.starts_with("state-")).unwrap();
    let kv = kvs.forensic(&store).unwrap();
    [tables::OBJECTS, tables::BUCKETS, tables::COMMANDS]
        .map(|table| kv.scan(table, &KeyRange::all(), Order::Ascending, usize::MAX).unwrap())
}

/// The commands beside the failing ones succeed. A server without the bug gets the same state from the log.
#[test]
fn a_panic_costs_one_command() {
    for seed in 0..5 {
        Scene::new(seed).run(async |scene: &mut Scene| {
            let leader = with_bucket(scene).await;
            let (follower, fixed) = (leader % 3 + 1, (leader + 1) % 3 + 1);
            [leader, follower].into_iter().for_each(|id| plant(scene, id));
            scene.kill(fixed);
            let key = |number| if number % 20 == 7 { POISON } else { "good" };
            let results = join_all((0..60).map(|number| scene.ask(put(scene, number, key(number))))).await;
            for (number, result) in (0..).zip(results) {
                let code = result.map(drop).map_err(|error| error.code());
                let expected = if key(number) == POISON { Err(Some(ErrorCode::Internal)) } else { Ok(()) };
                assert_eq!(code, expected, "put {number}");
            }
            scene.start(fixed).await;
            assert_eq!(scene.all_answer().await.objects, 57);
            // The leader may wait for the connection to the dead process to time out.
            scene.world.sleep(Duration::from_secs(10)).await;
            assert!((1..=3).all(|id| rows(scene, id) == rows(scene, leader)));

            scene.ask(Call::TransferLeader(wire::TransferLeader { to: follower })).await.unwrap();
            let breaches = scene.status().await.unwrap().breaches;
            let [wire::Breach { text, .. }] = &breaches[..] else { panic!("{breaches:?}") };
            assert!(text.starts_with(r#"CommitObject, tenant "dijon", bucket "files", key "#), "{text}");
            assert!(text.ends_with(r#"7/poison": panic: a planted panic"#), "{text}");
        });
    }
}

/// Whether it leads or follows, the damaged server writes nothing of the command, and the other two accept it.
#[test]
fn a_server_that_alone_fails_stops() {
    for seed in 0..6 {
        Scene::new(seed).run(async |scene: &mut Scene| {
            let leader = with_bucket(scene).await;
            let damaged = if seed % 2 == 0 { leader } else { leader % 3 + 1 };
            plant(scene, damaged);
            scene.ask(put(scene, 0, POISON)).await.unwrap();
            let stopped = scene.servers[at(damaged)].clone().unwrap().stopped().await;
            assert!(matches!(&stopped, Stopped::Failed(why) if why.contains("0/poison")), "{stopped:?}");
            assert_eq!(rows(scene, damaged)[0], []);
            let status = scene.status().await.unwrap();
            assert_eq!((status.objects, status.breaches), (1, Vec::new()));
        });
    }
}

/// A put from before the freeze still gets its answer when it is repeated.
#[test]
fn a_frozen_tenant_adds_no_entries() {
    Scene::new(1).run(async |scene: &mut Scene| {
        with_bucket(scene).await;
        let earlier = put(scene, 0, "earlier");
        scene.ask(earlier.clone()).await.unwrap();
        let freeze = wire::Freeze { tenant: "dijon".into(), command_id: command_id(scene, 4) };
        scene.ask(Call::Freeze(freeze)).await.unwrap();
        let index = scene.status().await.unwrap().applied_index;
        let batch = Call::DeleteObjects(wire::DeleteObjects {
            tenant: "dijon".into(),
            bucket: "files".into(),
            keys: (0..100).map(|number| format!("{number:900}").into()).collect(),
            command_id: command_id(scene, 5),
            ..Default::default()
        });
        for call in [put(scene, 1, "later"), batch] {
            assert_eq!(
                scene.ask(call).await.err().as_ref().and_then(CallError::code),
                Some(ErrorCode::Locked)
            );
        }
        assert_eq!(scene.status().await.unwrap().applied_index, index);
        scene.ask(earlier).await.unwrap();
    });
}
