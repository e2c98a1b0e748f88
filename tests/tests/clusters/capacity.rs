//! The promised space of uneven clusters on real file systems, against the bytes that they take.

use cadoled::dev::Shape;
use futures_util::future::join_all;
use prerequisites::Prerequisite;
use tests::{Content, TestCluster, eventually, put, shape};

use crate::volumes::Volume;

const SHARD_BYTES: u64 = 64 << 10;
const AT_ONCE: usize = 4;

/// Fills a cluster with one node in each rack, whose two disks have these sizes in MiB. The promise is taken when a quarter is
/// written, since the overhead of small shards on small segments is known only then.
async fn fill(racks: &[[u64; 2]], k: u64, m: u64) {
    if !rustix::process::geteuid().is_root() {
        return Prerequisite::Root.skip("only root may mount file systems");
    }
    let cluster = TestCluster::make(Shape {
        metas: 1,
        racks: racks.len().try_into().expect("few"),
        nodes_per_rack: 1,
        ..shape()
    })
    .await;
    let disks = (1..).zip(racks).flat_map(|(node, sizes)| {
        (0..).zip(sizes).map(move |(disk, size)| (format!("node-{node}/disk-{disk}"), *size))
    });
    let _volumes = Vec::from_iter(disks.map(|(path, size)| Volume::ext4(cluster.path().join(path), size)));
    cluster.start_again("all");
    cluster.found().await;
    let create = format!("profile create p --k {k} --m {m} --shard 64KiB");
    for line in [
        "bucket rm files",
        "profile rm rs-4-2 --yes",
        &create,
        "bucket create files --profile p",
        "status --wait 60",
    ] {
        cluster.run(line).ok();
    }
    let bucket = cluster.bucket().await;
    let object_bytes = k * SHARD_BYTES;
    let mut keys = 0..;
    // Returns the bytes that were written with all their shards, until a put is refused or lacks a shard.
    let mut write = async |bytes_max: u64| {
        let mut written = 0;
        while written < bytes_max {
            let puts = keys
                .by_ref()
                .take(AT_ONCE)
                .map(async |key: u64| put(&bucket, &key.to_string(), Content::new(key, object_bytes)).await);
            let whole =
                join_all(puts).await.iter().flatten().filter(|receipt| receipt.slots_missing == 0).count();
            if whole == 0 {
                break;
            }
            written += whole as u64 * object_bytes;
        }
        written
    };
    let promise = async || {
        let status = || cluster.run("--json status").json();
        eventually("the reports are complete", async || {
            let before = status()["space"].take();
            tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
            before["profiles"][0]["writable_bytes"].as_u64().filter(|_| before == status()["space"])
        })
        .await
    };
    let when_empty = promise().await;
    let first = write(when_empty / 4).await;
    let promised = promise().await;
    let mut written = write(promised / 100 * 95).await;
    promise().await;
    assert!(
        cluster.problems().iter().any(|problem| problem["code"].to_string().contains("_FULL")),
        "no warning"
    );
    while let more @ 1.. = write(u64::MAX).await {
        written += more;
        promise().await;
    }
    eprintln!(
        "{racks:?}: {promised} promised, {written} written; when empty {when_empty} of {}",
        first + written
    );
    assert!((written * 90..=written * 102).contains(&(promised * 100)));
    cluster.kill("all");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_small_rack() {
    fill(&[[120, 120], [120, 80], [48, 48]], 4, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_uneven_disks() {
    fill(&[[64, 128], [96, 96], [64, 64], [128, 48]], 2, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_wide_profile() {
    fill(&[[64, 96], [96, 96], [64, 64], [128, 48], [80, 80]], 6, 2).await;
}
