//! One tenant does not stop another one, and a slow or greedy tenant slows only itself.

use std::sync::Arc;

use bytes::Bytes;
use client::{Bucket, GetOptions, Precondition, PutOptions};
use env::kv::Change;
use env::{Batch, Clock, Env};
use futures_util::future::join_all;
use keys::SealingKeyRing;
use meta::state::db::tables;
use proto::{ErrorCode, ObjectKey, wire};
use s3::get::GetRequest;
use s3::{Gateway, Limits, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::plan::NodePlan;
use simhost::SimEnv;

use crate::small::{SECOND, bucket, metadata, plan, until};
use crate::{calls, scenario};

fn key(number: u32) -> ObjectKey {
    number.to_string().parse().unwrap()
}

async fn bucket_of_new_tenant(cluster: &Cluster, name: &str) -> Bucket<SimEnv> {
    cluster.admin().await.unwrap().create_tenant(&name.parse().unwrap()).await.unwrap();
    let tenant = cluster.operator().await.unwrap().tenant(name.parse().unwrap());
    tenant.create_bucket(&BUCKET.parse().unwrap(), &PROFILE.parse().unwrap()).await.unwrap();
    tenant.bucket(BUCKET.parse().unwrap())
}

async fn put_small(bucket: &Bucket<SimEnv>, number: u32) {
    bucket.put(&key(number), Bytes::from_static(b"x"), PutOptions::default()).await.unwrap();
}

/// Forty transfers at once need twice their timeout on this link. Each of them ends well, and no put loses a slot.
#[test]
fn all_transfers_on_a_slow_link_finish() {
    const OBJECT_BYTES: usize = 2 << 20;
    let mut plan = plan(3);
    plan.racks = vec![vec![NodePlan { disks: vec![256 << 20] }]; 3];
    (plan.profile.shard_bytes, plan.tunables.bytes_in_flight) = (512 << 10, 24 << 20);
    scenario(plan, async |cluster, world| {
        let host = world.add_host("town", format!("tenant/{TENANT}").parse().unwrap());
        world.network().set_bandwidth(host.id(), 1_500_000);
        let client =
            client::Cluster::connect(host.boot(), client::Options::new(cluster.meta_addresses())).await;
        let bucket = client.unwrap().tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        let (content, began) = (Bytes::from(vec![7; OBJECT_BYTES]), world.now());
        let put = async |number| bucket.put(&key(number), content.clone(), PutOptions::default()).await;
        for receipt in join_all((0..40).map(put)).await {
            assert_eq!(receipt.unwrap().slots_missing, 0);
        }
        let get = async |number| {
            let mut stream = bucket.get(&key(number), GetOptions::default()).await.unwrap();
            let mut bytes = 0;
            while let Some(piece) = stream.next().await.unwrap() {
                bytes += piece.len();
            }
            bytes
        };
        assert_eq!(join_all((0..40).map(get)).await, [OBJECT_BYTES; 40]);
        // The link needs 140 s for the shards, and hedged reads and detours of puts add to that.
        assert!((140..210).contains(&(world.now() - began).as_secs()), "{:?}", world.now() - began);
    });
}

/// Downloads whose clients read nothing make a gateway fetch no more than its memory holds, also under a wide code.
#[test]
fn a_gateway_counts_the_stripes_of_the_real_code() {
    const MEMORY_BYTES: u64 = 128 << 20;
    let mut plan = plan(18);
    plan.racks = vec![vec![NodePlan { disks: vec![256 << 20] }]; 18];
    (plan.profile.k, plan.profile.m, plan.profile.shard_bytes) = (14, 4, 1 << 20);
    scenario(plan, async |cluster, world| {
        let content = Bytes::from(vec![7; 3 * (14 << 20)]);
        bucket(cluster).await.put(&key(0), content, PutOptions::default()).await.unwrap();
        let host = world.add_host("gateway", "gateway/s3".parse().unwrap());
        let env = host.boot();
        let client =
            client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await;
        let public = [(BUCKET.parse().unwrap(), TENANT.parse().unwrap())].into();
        let limits = Limits { memory_bytes: MEMORY_BYTES, ..Limits::default() };
        let settings = Settings { profile: PROFILE.parse().unwrap(), public, limits };
        let gateway =
            Gateway::new(env.clone(), client.unwrap(), SealingKeyRing::generate(env.rng()), settings);
        let context = gateway.context(gateway.anonymous_caller(BUCKET).await.unwrap());
        let calls = calls::Calls::watch(world);
        let download = async |_| {
            env.clock()
                .timeout(5 * SECOND, context.get_object(BUCKET, GetRequest::new("0", None).unwrap()))
                .await
        };
        let readers: Vec<_> = join_all((0..16).map(download)).await.into_iter().flatten().collect();
        let fetched_bytes = calls.times("read-shard", host.id()).len() as u64 * (1 << 20);
        // One party gets two thirds of the three quarters that large transfers have.
        assert!(
            readers.len() >= 3 && fetched_bytes <= MEMORY_BYTES / 2,
            "{} readers, {fetched_bytes} bytes",
            readers.len()
        );
    });
}

/// A tenant without any object stores replies by deleting missing keys. It is named and refused, and the others go on.
#[test]
fn stored_replies_count_for_their_tenant() {
    scenario(plan(3), async |cluster, world| {
        let (modest, greedy) = (bucket(cluster).await, bucket_of_new_tenant(cluster, "greedy").await);
        for number in 0..50 {
            put_small(&modest, number).await;
        }
        let versioning = Some(wire::Versioning::Enabled.into());
        greedy.set(wire::SetBucket { versioning, ..Default::default() }).await.unwrap();
        cluster.metas()[0].process.host().kvs().set_volume(2 << 20, 0);
        let missing: Vec<_> = (0..500).map(|number| (key(number), 7)).collect();
        let refusal = loop {
            world.sleep(SECOND / 10).await;
            if let Err(refusal) = greedy.delete_many(&missing).await {
                break refusal;
            }
        };
        assert_eq!(refusal.code(), Some(ErrorCode::QuotaExceeded), "{refusal}");
        assert!(refusal.to_string().contains("stored replies"), "{refusal}");
        let shortage = cluster.admin().await.unwrap().status().await.unwrap().metadata_shortage.unwrap();
        assert_eq!((shortage.largest_tenant.as_str(), shortage.tenants_refused), ("greedy", 1));
        assert!(shortage.available_bytes > shortage.reserve_bytes, "{shortage:?}");
        put_small(&modest, 50).await;
    });
}

/// The store has lost a row of the tenant with the oldest deletion. The other tenant is purged, and the status names the first.
#[test]
fn a_bad_row_stops_only_the_purges_of_its_tenant() {
    let mut plan = plan(3);
    plan.tunables.grace = 20 * SECOND;
    scenario(plan, async |cluster, _| {
        let (damaged, sound) = (bucket_of_new_tenant(cluster, "damaged").await, bucket(cluster).await);
        cluster.metas()[0].process.host().kvs().set_filter(Some(Arc::new(|_: &str, batch: Batch| {
            let mut kept = Batch::new();
            for change in batch.into_changes() {
                match change {
                    Change::Put(tables::PURGES, key, _) if key.starts_with(b"\0\0damaged") => {}
                    Change::Put(table, key, value) => kept.put(table, key, value),
                    Change::Delete(table, key) => kept.delete(table, key),
                    Change::DeleteRange(table, range) => kept.delete_range(table, range),
                }
            }
            kept
        })));
        for bucket in [&damaged, &sound] {
            put_small(bucket, 0).await;
            bucket.delete(&key(0), Precondition::default()).await.unwrap();
        }
        until(cluster, || metadata(cluster).machine.totals().deleted_versions == 1).await;
        let breaches = cluster.admin().await.unwrap().status().await.unwrap().breaches;
        assert!(breaches.iter().any(|breach| breach.tenant == "damaged"), "{breaches:?}");
    });
}
