//! The promised space of uneven clusters on real file systems, against the bytes that they take.

use client::PutOptions;
use futures_util::future::join_all;
use launcher::Shape;
use prerequisites::Prerequisite;
use tests::{Content, TestCluster, eventually, put_with, shape};

use crate::volumes::Volume;

const SHARD_BYTES: u64 = 64 << 10;
const AT_ONCE: usize = 4;
/// With this hint, each put draws its own group. Short puts would share a few groups, and on disks of some hundred shards, chance
/// would then decide several percent of the capacity.
const SIZE_HINT: u64 = 2 << 20;
/// How often the writer tries again while space is promised and no put stores all its shards. A node may only have been slow.
const RETRIES: u32 = 5;

/// The state of a cluster whose disks are all up, and whose reports have stopped changing.
#[derive(Clone, Copy, Debug)]
struct Settled {
    promised_bytes: u64,
    /// The bytes of the objects that have all their shards, also if a repair has made one that a slow node missed.
    stored_bytes: u64,
}

async fn settled(cluster: &TestCluster, object_bytes: u64) -> Settled {
    let status = || cluster.run("--json status").json();
    eventually("the reports are complete", async || {
        let before = status();
        tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
        let after = status();
        let extents = |name: &str| after["redundancy"][name].as_u64().expect("a count");
        let is_steady = ["space", "disks_up"].iter().all(|name| before[name] == after[name])
            && before["redundancy"]["extents_incomplete"] == extents("extents_incomplete");
        (is_steady && after["disks_up"] == after["disks"]).then_some(Settled {
            promised_bytes: after["space"]["profiles"][0]["writable_bytes"].as_u64()?,
            stored_bytes: (extents("extents") - extents("extents_incomplete")) * object_bytes,
        })
    })
    .await
}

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
    cluster.launch().await;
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
            let puts = keys.by_ref().take(AT_ONCE).map(async |key: u64| {
                let options = PutOptions { size_hint: Some(SIZE_HINT), ..PutOptions::default() };
                put_with(&bucket, &key.to_string(), Content::new(key, object_bytes), options).await
            });
            let whole =
                join_all(puts).await.iter().flatten().filter(|receipt| receipt.slots_missing == 0).count();
            if whole == 0 {
                break;
            }
            written += whole as u64 * object_bytes;
        }
        written
    };
    let mut fill_to = async |bytes_max: u64, mut state: Settled| {
        let mut retries = 0;
        while state.stored_bytes < bytes_max {
            let written = write(bytes_max - state.stored_bytes).await;
            state = settled(&cluster, object_bytes).await;
            retries = if written == 0 { retries + 1 } else { 0 };
            if written == 0 && (state.promised_bytes == 0 || retries > RETRIES) {
                break;
            }
        }
        state
    };
    let empty = settled(&cluster, object_bytes).await;
    let quarter = fill_to(empty.promised_bytes / 4, empty).await;
    let promised = quarter.promised_bytes;
    let nearly_full = fill_to(quarter.stored_bytes + promised / 100 * 95, quarter).await;
    assert!(
        cluster.problems().iter().any(|problem| problem["code"].to_string().contains("_FULL")),
        "no warning"
    );
    let full = fill_to(u64::MAX, nearly_full).await;
    let written = full.stored_bytes - quarter.stored_bytes;
    eprintln!("{racks:?}: {promised} promised, {written} written; when empty {empty:?}, when full {full:?}");
    assert!(
        (written * 90..=written * 102).contains(&(promised * 100)),
        "{promised} promised, {written} written"
    );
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
