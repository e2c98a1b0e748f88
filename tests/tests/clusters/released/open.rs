//! `cadoled dev` opens a cluster that a released version wrote. The daemons repair the slot with a missing shard, and all objects
//! are unchanged. The cluster goes to the newest level in one step, and has the features of all levels after a restart.

use std::process::Command;

use proto::Level;
use tests::released::{Released, ReleasedObject};
use tests::{Ledger, TestCluster, eventually, get, has_had_a_stall, key, program};

use super::HEALING;
use super::gateways::Gateways;
use super::leftovers::check_leftovers;
use super::objects::{check_objects, delete_all};
use crate::dev::Dev;

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_1_opens_whole() {
    open("0.1.0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_2_opens_whole() {
    open("0.2.0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_3_opens_whole() {
    open("0.3.0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_4_opens_whole() {
    open("0.4.0").await;
}

async fn open(release: &str) {
    let Some(version) = Released::find(release) else { return };
    let cluster = version.cluster().await;
    let dev = Dev::start(&cluster).await;
    let operator = cluster.operator().await;
    cluster.wait_whole(&operator, HEALING).await;
    let mut objects = version.objects();
    check_objects(&operator, &objects, version.name()).await;
    check_leftovers(&cluster, &operator, &version).await;
    if let Some(list) = version.s3_versions() {
        Gateways::of_dev(&cluster).compare(&list);
    } else {
        let said = dev.said();
        assert!(said.contains("S3 needs level 2") && said.contains("clusterctl upgrade finalize"), "{said}");
        assert!(!cluster.path().join("s3-1").exists(), "a gateway has files");
    }

    let bucket = cluster.bucket().await;
    let ledger = Ledger::default();
    for size in [0, 100, 5_000, 300_000, 5_000_000] {
        let name = format!("new/{size}");
        let receipt = ledger.put(&bucket, &name, size).await;
        let is_whole = receipt.slots_missing == 0 && !receipt.below_policy;
        assert!(is_whole || has_had_a_stall(cluster.path()), "{name}: {receipt}");
    }
    let finalize = async || operator.admin().finalize_upgrade().await.ok();
    assert_eq!(eventually("the upgrade is finalized", finalize).await, Level::NEWEST);
    drop(dev);

    let _dev = Dev::start(&cluster).await;
    let gateways = Gateways::of_dev(&cluster);
    version.s3_versions().inspect(|list| gateways.compare(list));
    gateways.exchange();
    ledger.check(&bucket, "after a restart").await;
    delete_all(&bucket, &ledger).await;
    cluster.run("undelete files/new/ --yes").ok();
    for (name, content) in ledger.objects() {
        assert_eq!(content.difference(&get(&bucket, &name).await.expect("undeleted")), None, "{name}");
    }
    delete_all(&bucket, &ledger).await;
    for object in version.deleted() {
        let ReleasedObject { tenant, bucket, key, .. } = &object;
        cluster.run(&format!("--tenant {tenant} undelete {bucket}/{key} --yes")).ok();
        objects.push(object);
    }
    check_objects(&operator, &objects, version.name()).await;
    check_leftovers(&cluster, &operator, &version).await;
    let is_undecided = cluster.run("health").out.contains("FULL_DISKS_UNDECIDED");
    assert_eq!(
        is_undecided,
        version.level() < Level::RECOVERY,
        "only older clusters ask operators to choose"
    );
    if is_undecided {
        let advice = "protect full-disks purge-early";
        assert!(cluster.run("health").out.contains(advice));
        cluster.run(&format!("{advice} --yes")).ok();
        assert!(!cluster.run("health").out.contains("FULL_DISKS_UNDECIDED"));
    }
    // Backups came with S3.
    if version.s3_versions().is_some() {
        restore_released_backup(&cluster, &version);
    }
    if release == "0.2.0" {
        drill_finds_wrong_part(&cluster).await;
    }
}

/// The encryption of 0.2.0 has no authentication tags, so only the ETag shows that a part decrypts to garbage.
async fn drill_finds_wrong_part(cluster: &TestCluster) {
    let drill = || {
        cluster.run("meta backup later --key-file later.key").ok();
        cluster.run(
            "meta drill later --key-file later.key --scratch . --sample 9999 --sealing-key s3-1/sealing.key",
        )
    };
    drill().ok();
    let tenant = cluster.operator().await.tenant(cadoled::dev::TENANT.parse().expect("a name"));
    let bucket = tenant.bucket("encrypted".parse().expect("a name"));
    let (mut object, _) = bucket.describe(&key("in-parts"), 0).await.expect("the upload");
    object.facts.encryption.as_mut().expect("it is encrypted").salts[1] ^= 1;
    bucket.copy(&key("raced"), &bucket, object, client::Precondition::None).await.expect("a copy");
    drill().failed_with(&["raced", "do not match its ETag"]);
}

/// A backup that the released `clusterctl` makes at the newest level can be restored.
fn restore_released_backup(cluster: &TestCluster, version: &Released) {
    let mut released = Command::new(version.programs(cluster.path()).join("clusterctl"));
    std::fs::create_dir(cluster.path().join("later")).expect("made");
    cluster.run("meta backup-key later.key").ok();
    released.args("--config clusterctl.toml meta backup later --key-file later.key".split(' '));
    program::run(released.current_dir(cluster.path())).ok();
    cluster.run("meta drill later --key-file later.key --scratch .").ok();
}
