//! `clusterctl bench` counts its operations correctly, and deletes its objects.

use std::process::Stdio;

use client::Bucket;
use os::Host;
use proto::wire;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Map, Value};
use tests::program::{self, Said};
use tests::{TestCluster, eventually, shape};

const BUCKET: &str = "measured";

fn bench(cluster: &TestCluster, line: &str) -> Said {
    program::run(cluster.clusterctl().args(["--json", "bench"]).args(line.split_whitespace()))
}

/// Creates a bucket with versioning, where a plain delete would keep the older versions.
async fn versioned_bucket(cluster: &TestCluster) -> Bucket<Host> {
    let tenant = cluster.operator().await.tenant(cadoled::dev::TENANT.parse().expect("a name"));
    let name = BUCKET.parse().expect("a name");
    tenant.create_bucket(&name, &"rs-4-2".parse().expect("a name")).await.expect("created");
    let bucket = tenant.bucket(name);
    let versioning = Some(wire::Versioning::Enabled.into());
    bucket.set(wire::SetBucket { versioning, ..Default::default() }).await.expect("set");
    bucket
}

async fn assert_empty(bucket: &Bucket<Host>, after: &str) {
    let left = bucket.settings().await.expect("there");
    assert_eq!((left.objects, left.older_versions), (0, 0), "after {after}");
}

/// Measurements report the requested operations, and leave no objects, even after an interrupt.
#[tokio::test(flavor = "multi_thread")]
async fn measurements_count_and_leave_nothing() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = versioned_bucket(&cluster).await;
    workloads_are_counted(&cluster, &bucket).await;
    interrupts_leave_nothing(&cluster, &bucket).await;
    let refused = bench(&cluster, "put --size 1TiB --operations 1000");
    refused.failed_with(&["not enough space for 1000 objects of 1 TiB"]);
    let tenant = cluster.operator().await.tenant(bucket.tenant().clone());
    let mut names = tenant.buckets().await.expect("listed").into_iter().map(|bucket| bucket.name);
    assert!(names.all(|name| name != "clusterctl-bench"), "the command did not delete its bucket");
}

/// Each workload does the requested number of operations, reports their latencies, and leaves no objects or older versions.
async fn workloads_are_counted(cluster: &TestCluster, bucket: &Bucket<Host>) {
    for (workload, expected) in [
        ("put --size 0 --rate 1000000", [("put", 20, 0)].as_slice()),
        ("get --size 64KiB --objects 5 --verify", &[("get", 20, 20 * 65_536)]),
        (
            "mixed --size 2MB --gets 75 --objects 3 --verify",
            &[("get", 15, 30_000_000), ("put", 5, 10_000_000)],
        ),
        ("list --size 10 --objects 20", &[("list", 20, 0)]),
        ("delete --size 4KiB", &[("delete", 20, 0)]),
    ] {
        let line = format!("{workload} --operations 20 --concurrency 4 --bucket {BUCKET}");
        let found = bench(cluster, &line).ok().json();
        assert_eq!(found["results"].as_object().map(Map::len), Some(expected.len()), "{found:#}");
        for (kind, operations, bytes) in expected {
            let result = &found["results"][kind];
            assert_eq!(
                (&result["operations"], &result["bytes"]),
                (&(*operations).into(), &(*bytes).into()),
                "{found:#}"
            );
            let latency = |name: &str| result["latency_us"][name].as_u64().expect("a latency");
            assert!(0 < latency("median") && latency("median") <= latency("p99_9"), "{found:#}");
            assert!(latency("p99_9") <= latency("max"), "{found:#}");
        }
        // The test cluster cannot put a million objects per second.
        let is_followed = if workload.contains("--rate") { Value::from(false) } else { Value::Null };
        assert_eq!((&found["failed"], &found["rate_followed"]), (&0.into(), &is_followed), "{found:#}");
        assert_empty(bucket, workload).await;
    }
}

/// A signal ends a measurement early. The command still prints the result and deletes the objects.
///
/// The signal is SIGTERM, because shells start background processes with SIGINT ignored, and `clusterctl` respects that.
async fn interrupts_leave_nothing(cluster: &TestCluster, bucket: &Bucket<Host>) {
    let mut command = cluster.clusterctl();
    command.args(["--json", "bench", "put", "--size", "1MiB", "--duration", "60", "--bucket", BUCKET]);
    let child = command.stdout(Stdio::piped()).spawn().expect("started");
    let has_begun = async || (bucket.settings().await.expect("there").objects > 0).then_some(());
    eventually("the first object is put", has_begun).await;
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).expect("a process");
    kill_process(pid, Signal::TERM).expect("interrupted");
    let output = child.wait_with_output().expect("it ends");
    let found: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!((output.status.code(), &found["interrupted"]), (Some(1), &true.into()), "{found:#}");
    assert!(found["results"]["put"]["operations"].as_u64() > Some(0), "{found:#}");
    assert_empty(bucket, "an interrupt").await;
}
