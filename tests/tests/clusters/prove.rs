//! `clusterctl prove` on real disks, with real signatures. The simulator's scenarios have the other faults.

use std::fs;

use launcher::Shape;
use tests::{Content, TestCluster, eventually, program, put, shape, shards};

/// A drain ends with a proof, each verdict has its exit status, and only an unchanged report verifies without the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn reports_are_made_and_verified() {
    let cluster = TestCluster::start(Shape { metas: 1, nodes_per_rack: 1, disks: 3, ..shape() }).await;
    put(&cluster.bucket().await, "été", Content::new(1, 300_000)).await.expect("a receipt");
    cluster.settle().await;
    let passed = cluster.run("prove --all --json --report passed.json").ok().json();
    assert_eq!(passed["report"]["confidence"]["percent"], 100);
    cluster.run("prove --report passed.json").failed_with(&["exists"]);

    let mut slow = cluster.clusterctl();
    slow.current_dir(cluster.path()).args("prove --all --limit 1KB/s --resume progress".split(' '));
    let slow = program::Running::start(&mut slow);
    let progress = cluster.path().join("progress");
    let is_saved = async || fs::read_to_string(&progress).ok().filter(|text| text.contains("began_ms"));
    let saved = eventually("a group has passed", is_saved).await;
    drop(slow);
    cluster.run("prove --resume progress").failed_with(&["another check"]);
    cluster.run("prove --resume passed.json").failed_with(&["no progress"]);
    let resumed = &cluster.run("prove --all --json --resume progress").ok().json()["report"];
    assert_eq!(resumed["counts"], passed["report"]["counts"]);
    assert!(saved.contains(&resumed["began_ms"].to_string()) && !progress.exists());

    let shard = shards::all(cluster.path()).remove(0);
    shard.damage(shard.content.0);
    let degraded = cluster.run("prove --all --json --report degraded.json");
    let finding = &degraded.json()["report"]["findings"][0];
    assert_eq!((degraded.code, finding["objects"][0]["key"].as_str()), (Some(4), Some("été")));

    let drained =
        cluster.run(&format!("disk drain {} --yes --json", finding["faults"][0]["disk"])).ok().json();
    let report = &drained["proof"]["report"];
    assert!(report["verdict"] == "passed" && report["counts"]["extents"] == 1, "{report}");
    assert_eq!(drained["task"]["slots_done"], report["groups"].as_array().expect("groups").len());

    cluster.kill("nodes");
    let unreadable = cluster.run("prove --timeout 2");
    assert!(unreadable.code == Some(7) && unreadable.out.contains("/été (version"), "{}", unreadable.out);

    cluster.kill("metas");
    cluster.run("prove verify passed.json").ok();
    let text = fs::read_to_string(cluster.path().join("degraded.json")).expect("the report");
    let verify = |text: String| {
        fs::write(cluster.path().join("copy.json"), text).expect("written");
        cluster.run("prove verify copy.json --ca ca/ca.crt")
    };
    assert_eq!(verify(format!("\u{feff}{}", text.replace('\n', "\r\n"))).code, Some(4));
    verify(text.replace("\"degraded\"", "\"passed\"")).failed_with(&["it was changed"]);
    verify(text[..100].to_owned()).failed_with(&["not a whole"]);
}
