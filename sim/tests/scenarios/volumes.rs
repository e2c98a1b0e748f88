//! The metadata servers have small volumes.

use bytes::Bytes;
use client::{Bucket, Precondition, PutError, PutOptions};
use proto::{ErrorCode, wire};
use sim::world::cluster::{BUCKET, Cluster, MetaHost, PROFILE, TENANT};
use sim::world::oracle;
use sim::world::plan::Plan;
use simhost::{Death, SimEnv};

use crate::small::{SECOND, bucket, metadata, plan, until};
use crate::{leader_and_followers, scenario};

const VOLUME_BYTES: u64 = 4 << 20;

fn three_servers() -> Plan {
    Plan { metas: 3, ..plan(3) }
}

async fn set_volumes(cluster: &Cluster, capacity_bytes: u64, other_bytes: u64) {
    cluster.metas().iter().for_each(|meta| meta.process.host().kvs().set_volume(capacity_bytes, other_bytes));
    cluster.world.sleep(4 * SECOND).await;
}

async fn put(bucket: &Bucket<SimEnv>, key: u32, precondition: Precondition) -> Result<u64, PutError> {
    let options = PutOptions { precondition, ..Default::default() };
    Ok(bucket.put(&key.to_string().parse().unwrap(), Bytes::from(vec![7; 4000]), options).await?.version.0)
}

/// Adds 100 kB to the log, and hardly anything to the state. Then waits for a second.
async fn lengthen_log(cluster: &Cluster) {
    let bucket = bucket(cluster).await;
    for _ in 0..25 {
        let result = put(&bucket, 0, Precondition::IfAbsent).await;
        assert!(matches!(result, Ok(_) | Err(PutError::PreconditionFailed(_))), "{result:?}");
    }
    cluster.world.sleep(SECOND).await;
}

fn log_bytes(meta: &MetaHost) -> u64 {
    meta.process.host().kvs().row_bytes("raft")
}

/// A warning precedes the refusal, which hits the large tenant alone, outlasts the leader, and leaves no entry in the log.
#[test]
fn the_largest_tenant_is_refused_first() {
    scenario(three_servers(), async |cluster, _| {
        let admin = cluster.admin().await.unwrap();
        admin.create_tenant(&"small".parse().unwrap()).await.unwrap();
        let small = cluster.operator().await.unwrap().tenant("small".parse().unwrap());
        small.create_bucket(&BUCKET.parse().unwrap(), &PROFILE.parse().unwrap()).await.unwrap();
        let small = small.bucket(BUCKET.parse().unwrap());
        let large = bucket(cluster).await;
        large
            .set(wire::SetBucket { versioning: Some(wire::Versioning::Enabled.into()), ..Default::default() })
            .await
            .unwrap();
        set_volumes(cluster, VOLUME_BYTES, 0).await;

        let mut versions = Vec::new();
        let mut steps = Vec::new();
        for key in 0..450 {
            versions.extend(put(&large, key, Precondition::default()).await);
            steps.push(admin.status().await.unwrap().metadata_shortage.map(|it| it.tenants_refused));
            cluster.world.sleep(SECOND / 20).await;
        }
        steps.dedup();
        assert_eq!(steps[..3], [None, Some(0), Some(1)]);
        let tenant = admin.tenants().await.unwrap().into_iter().find(|it| it.name == TENANT).unwrap();
        assert!(
            (4000..4200).contains(&(tenant.metadata.unwrap().bytes / versions.len() as u64)),
            "{tenant:?}"
        );

        leader_and_followers(cluster).0.process.kill(Death::Power, SECOND);
        set_volumes(cluster, VOLUME_BYTES, VOLUME_BYTES / 16).await;
        put(&small, 0, Precondition::default()).await.unwrap();
        let applied = metadata(cluster).rows.applied;
        let key = "0".parse().unwrap();
        let marker = large.delete(&key, Precondition::default()).await.unwrap_err();
        let object = put(&large, 0, Precondition::default()).await.unwrap_err();
        assert_eq!([marker.code(), object.code()], [Some(ErrorCode::QuotaExceeded); 2]);
        assert_eq!(metadata(cluster).rows.applied, applied);

        set_volumes(cluster, VOLUME_BYTES, VOLUME_BYTES / 2).await;
        assert_eq!(
            put(&small, 1, Precondition::default()).await.unwrap_err().code(),
            Some(ErrorCode::ClusterFull)
        );
        small.head(&key).await.unwrap();
        assert!(large.delete_version(&key, versions[0], Precondition::default()).await.unwrap().existed);

        set_volumes(cluster, 4 * VOLUME_BYTES, 0).await;
        put(&large, 0, Precondition::default()).await.unwrap();
        assert_eq!(admin.status().await.unwrap().metadata_shortage, None);
    });
}

/// Servers that start with too long a log shorten it, without any new command.
#[test]
fn the_log_is_measured_after_a_restart() {
    scenario(three_servers(), async |cluster, _| {
        for _ in 0..10 {
            lengthen_log(cluster).await;
        }
        for meta in cluster.metas() {
            assert!(log_bytes(&meta) > 1_000_000);
            meta.process.kill(Death::Power, SECOND);
        }
        set_volumes(cluster, VOLUME_BYTES, 0).await;
        until(cluster, || cluster.metas().iter().all(|meta| log_bytes(meta) < VOLUME_BYTES / 16)).await;
    });
}

/// A follower that answers, but falls further and further behind, does not hold the leader's log.
#[test]
fn a_slow_follower_does_not_hold_the_log() {
    scenario(three_servers(), async |cluster, world| {
        set_volumes(cluster, VOLUME_BYTES, 0).await;
        let (leader, followers) = leader_and_followers(cluster);
        let slow = followers[0].process.host().id();
        world.network().set_bandwidth(slow, 30_000);
        for _ in 0..40 {
            lengthen_log(cluster).await;
            assert!(log_bytes(&leader) < VOLUME_BYTES / 3, "{}", log_bytes(&leader));
        }
        world.network().set_bandwidth(slow, 100_000_000);
        let applied = metadata(cluster).rows.applied;
        until(cluster, || oracle::rows(cluster).iter().all(|rows| rows.applied >= applied)).await;
        until(cluster, || log_bytes(&leader) < VOLUME_BYTES / 16).await;
    });
}
