//! Concurrent operations of a gateway share their requests.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::{Precondition, PutOptions};
use env::{Clock, Env, Rounds};
use futures_util::future::{join, join_all};
use keys::SealingKeyRing;
use meta::raft::inspect;
use s3::access_keys::Preset;
use s3::digest::ExpectedBody;
use s3::get::GetRequest;
use s3::put::{Attributes, Condition};
use s3::{Code, Gateway, Limits, RequestContext, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::plan::Plan;
use simhost::{HostId, SimEnv, World, WorldOptions};

use crate::calls::Calls;
use crate::{leader_and_followers, scenario, small};

async fn gateway(cluster: &Cluster) -> (RequestContext<SimEnv>, HostId) {
    let host = cluster.world.add_host("s3", "gateway/s3".parse().unwrap());
    let env = host.boot();
    let ring = SealingKeyRing::generate(env.rng());
    let client =
        client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await.unwrap();
    let grants = vec![Preset::Full.grant(None, "")];
    let key = proto::wire::AccessKey {
        id: "CADOLESIM".into(),
        tenant: TENANT.into(),
        grants,
        ..Default::default()
    };
    let key = s3::access_keys::seal(&client, &ring, key, "secret").await.unwrap();
    cluster.admin().await.unwrap().add_access_key(key).await.unwrap();
    let settings =
        Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits: Limits::default() };
    let gateway = Gateway::new(env, client, ring, settings);
    (gateway.context(gateway.signer("CADOLESIM").await.unwrap().caller.clone()), host.id())
}

/// Puts an object whose key and bytes are `number`, and returns its ETag.
async fn put(gateway: &RequestContext<SimEnv>, number: u8, length: usize) -> String {
    let (key, bytes) = (number.to_string(), Bytes::from(vec![number; length]));
    let expected = ExpectedBody { size: Some(length as u64), ..Default::default() };
    gateway
        .put_object(BUCKET, &key, bytes, Attributes::default(), Condition::None, expected)
        .await
        .unwrap()
        .etag
}

/// Reads 100 objects at once, of which the even ones exist.
async fn get_all(gateway: &RequestContext<SimEnv>) {
    let get = async |number: u8| {
        let found = gateway.get_object(BUCKET, GetRequest::new(&number.to_string(), None).unwrap()).await;
        if number.is_multiple_of(2) {
            assert_eq!(found.unwrap().next().await.unwrap().unwrap()[0], number);
        } else {
            assert_eq!(found.err().map(|error| error.code), Some(Code::NoSuchKey));
        }
    };
    join_all((0..100).map(get)).await;
}

/// Commits share appends, and lookups share calls. If shared calls fail, each lookup is sent alone.
#[test]
fn commits_and_lookups_share_requests() {
    scenario(Plan::bench(5), async |cluster, world| {
        let ((gateway, host), follower) =
            (gateway(cluster).await, leader_and_followers(cluster).1[0].process.host().id());
        let calls = Calls::watch(world);
        join_all((0..50).map(|number| put(&gateway, 2 * number, 100))).await;
        let appends = calls.received("raft-append", follower);
        assert!(appends < 25, "{appends} appends, including those for reads and heartbeats");

        let lookups = || ["get-objects", "get-object"].map(|call| calls.times(call, host).len());
        get_all(&gateway).await;
        assert!(matches!(lookups(), [4..=6, 0]), "{:?}", lookups());
        calls.break_only(Some(("get-objects", host)));
        get_all(&gateway).await;
        // After the failed calls, the gateway may ask a follower first.
        assert_eq!(calls.received("get-object", leader_and_followers(cluster).0.process.host().id()), 100);
    });
}

/// Commands of one entry have their own versions and outcomes, and each counts towards the length of the log.
#[test]
fn commits_share_entries() {
    let mut plan = Plan::bench(5);
    plan.tunables.snapshot_every = 100;
    scenario(plan, async |cluster, world| {
        let (bucket, before) = (small::bucket(cluster).await, small::metadata(cluster).rows.applied);
        let mut versions = BTreeSet::new();
        for round in 0..6 {
            // Two puts compete for each key.
            let put = async |number: u32| {
                let key = format!("{round}-{}", number / 2).parse().unwrap();
                let options = PutOptions { precondition: Precondition::IfAbsent, ..Default::default() };
                let receipt = bucket.put(&key, Bytes::from(vec![7; number as usize]), options).await.ok()?;
                let stored = bucket.head(&key).await.unwrap();
                assert_eq!((stored.version, stored.size), (receipt.version, number.into()));
                Some(receipt.version)
            };
            versions.extend(join_all((0..100).map(put)).await.into_iter().flatten());
            world.sleep(small::SECOND).await;
        }
        assert_eq!(versions.len(), 300);
        let entries = small::metadata(cluster).rows.applied - before;
        assert!(entries < 100, "600 commands took {entries} entries");
        for meta in cluster.metas() {
            let log = meta.process.host().kvs().forensic("raft").unwrap();
            assert!(inspect::entries(&log, 0, 1).unwrap()[0].log_id.index > before + entries / 3);
        }
    });
}

/// More uploads than one hasher serves get the same ETags as alone. The longest one fills the queue of its hasher.
#[test]
fn concurrent_uploads_keep_their_etags() {
    scenario(Plan::bench(5), async |cluster, _| {
        let (gateway, _) = gateway(cluster).await;
        let put =
            |number| put(&gateway, number, if number == 0 { 4 << 20 } else { 9001 * usize::from(number) });
        let etags = join_all((0..20).map(put)).await;
        assert_eq!(etags[0], "b5cfa9d6c8febd618f91ac2843d50a1c", "md5sum of 4 MiB of zeros");
        for (number, etag) in (0..).zip(etags).skip(1) {
            assert_eq!(put(number).await, etag);
        }
    });
}

/// A lone operation does not wait, latecomers share the next round, and a round that hangs delays the next one only briefly.
#[test]
fn rounds_wait_only_for_each_other() {
    let world = World::new(WorldOptions::new(1));
    let (env, rounds) = (world.add_host("a", "operator/a".parse().unwrap()).boot(), Rounds::new("round", 10));
    let work = |env: SimEnv, milliseconds: Vec<u64>| async move {
        env.clock().sleep(Duration::from_millis(milliseconds[0])).await;
        vec![milliseconds.len(); milliseconds.len()]
    };
    // Returns the size of the operation's round, and the time of its end.
    let operation = async |start_ms, work_ms| {
        world.sleep_until(Duration::from_millis(start_ms)).await;
        (rounds.join(&env, work_ms, &env, work).await.unwrap(), (world.now().as_micros() + 500) / 1000)
    };
    let ended = world.run(Duration::from_secs(10), async {
        assert_eq!(join_all([0, 2, 4].map(|start| operation(start, 10))).await, [(1, 10), (2, 20), (2, 20)]);
        assert_eq!(join(operation(100, 500), operation(110, 10)).await, ((1, 600), (1, 140)));
    });
    world.end_of_days();
    assert!(ended.is_ok(), "{ended:?}");
}
