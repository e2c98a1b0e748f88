//! A thief of an operator's certificate offers shards, as a repair from a vault does. The code is 2 + 1.

use bytes::Bytes;
use client::Admin;
use proto::limits::DAY_MS;
use proto::{DiskId, ErrorCode, ExtentId, ShardName, SlotIndex, StripeIndex, TenantTag, Timestamp, wire};
use sim::world::cluster::{Cluster, TENANT};
use sim::world::oracle;
use simhost::{Death, SimEnv};

use crate::calls::Calls;
use crate::scenario;
use crate::small::*;

/// The byte with which [`put`] fills an object.
const RIGHT: u8 = 7;
const FORGED: u8 = 8;

async fn connect(cluster: &Cluster, identity: &str, age_ms: u64) -> Admin<SimEnv> {
    let host = cluster.world.add_host(&format!("{identity}@{age_ms}"), identity.parse().unwrap());
    host.issue_certificate(Timestamp::from_millis(host.wall_ms() - age_ms));
    let options = client::Options::new(cluster.meta_addresses());
    client::Cluster::connect(host.boot(), options).await.unwrap().admin()
}

fn shard(cluster: &Cluster, slot: u8) -> (ShardName, DiskId) {
    let extent = extent(cluster);
    let name = oracle::shard_name(extent.group.id, extent.id, StripeIndex(0), SlotIndex(slot));
    (name, extent.group.slots[usize::from(slot)].disk)
}

/// Returns the reason of a refusal.
async fn offer(cluster: &Cluster, admin: &Admin<SimEnv>, slot: u8, byte: u8) -> Result<(), String> {
    offer_as(cluster, admin, shard(cluster, slot), vec![byte; SHARD_BYTES].into()).await
}

async fn offer_as(
    cluster: &Cluster,
    admin: &Admin<SimEnv>,
    (name, disk): (ShardName, DiskId),
    bytes: Bytes,
) -> Result<(), String> {
    let write = wire::WriteShard {
        shard: Some(name.into()),
        disk: disk.0,
        epoch: extent(cluster).group.epoch.0,
        tenant_tag: TenantTag::of(&TENANT.parse().unwrap()).0,
        block_crc32c: codec::block_checksums(&bytes),
        is_salvage: true,
        is_offer: true,
        ..Default::default()
    };
    let node = node_of(cluster, disk);
    match admin.write_shard(&node.address(), node.id, write, bytes).await {
        Ok(_) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::ShardConflict) => Err("conflict".to_owned()),
        Err(error) => Err(proto::text::with_causes(&error)),
    }
}

/// Neither a whole shard nor one that the cluster can rebuild takes other bytes.
#[test]
fn no_offer_changes_a_readable_stripe() {
    scenario(plan(3), async |cluster, _| {
        put(cluster, "a", 1).await;
        let thief = connect(cluster, "operator/thief", 0).await;
        assert_eq!(offer(cluster, &thief, 0, FORGED).await, Err("conflict".to_owned()));
        damage(cluster, shard(cluster, 0));
        assert_eq!(offer(cluster, &thief, 0, FORGED).await, Err("conflict".to_owned()));
        assert!(is_readable(cluster, "a", 1).await);
    });
}

/// A lost stripe takes only the bytes that fit its survivor, only from a new certificate, and not while a disk may still have a shard.
#[test]
fn a_lost_stripe_takes_only_its_own_bytes() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        world.sleep(5 * SECOND).await;
        damage(cluster, shard(cluster, 0));
        damage(cluster, shard(cluster, 1));
        assert!(!is_readable(cluster, "a", 1).await);

        let earlier = connect(cluster, "operator/thief", 8 * DAY_MS).await;
        assert!(offer(cluster, &earlier, 0, RIGHT).await.unwrap_err().contains("last 7 days"));
        let gateway = connect(cluster, "gateway/s3", 0).await;
        assert!(offer(cluster, &gateway, 0, RIGHT).await.unwrap_err().contains("only an operator"));
        let operator = connect(cluster, "operator/carol", 0).await;
        assert_eq!(offer(cluster, &operator, 0, FORGED).await, Err("conflict".to_owned()));

        node_of(cluster, shard(cluster, 2).1).process.kill(Death::Power, 120 * SECOND);
        assert!(offer(cluster, &operator, 0, FORGED).await.is_err());
        world.sleep(150 * SECOND).await;
        offer(cluster, &operator, 0, RIGHT).await.unwrap();
        assert!(is_readable(cluster, "a", 1).await);
    });
}

/// An offer has to name a shard of a stored extent, and to have its length.
#[test]
fn an_offer_adds_no_shard_that_no_version_has() {
    scenario(plan(3), async |cluster, _| {
        put(cluster, "a", 1).await;
        let operator = connect(cluster, "operator/carol", 0).await;
        let (name, disk) = shard(cluster, 0);
        for (name, length, refusal) in [
            (
                ShardName { extent: ExtentId(name.extent.0 + 1), ..name },
                SHARD_BYTES,
                "no version has this extent",
            ),
            (ShardName { stripe: StripeIndex(1), ..name }, SHARD_BYTES, "no shard of this length"),
            (name, SHARD_BYTES / 2, "no shard of this length"),
        ] {
            let error =
                offer_as(cluster, &operator, (name, disk), vec![RIGHT; length].into()).await.unwrap_err();
            assert!(error.contains(refusal), "{name}: {error}");
        }
    });
}

/// A stripe is not lost because one read has failed. The node finds its shards at the second look, and reconstructs its own from them.
#[test]
fn a_failed_read_makes_no_offer_the_last_source() {
    scenario(plan(3), async |cluster, world| {
        put(cluster, "a", 1).await;
        let operator = connect(cluster, "operator/carol", 0).await;
        let (calls, damaged) = (Calls::watch(world), shard(cluster, 0));
        let host = node_of(cluster, damaged.1).process.host().id();
        damage(cluster, damaged);
        calls.break_next(("read-shard", host));
        offer(cluster, &operator, 0, RIGHT).await.unwrap();
        assert!(has(cluster, damaged) && calls.times("read-shard", host).len() > 4);
    });
}
