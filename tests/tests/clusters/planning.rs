//! `clusterctl plan`, without a cluster and with one.

use std::process::Command;

use launcher::Shape;
use tests::program::{self, Said};
use tests::{Content, TestCluster, eventually, put, shape};

fn plan(options: &str) -> Said {
    let mut command = Command::new(program::path("clusterctl"));
    program::run(command.args(["--config", "absent.toml", "plan"]).args(options.split(' ')))
}

#[test]
fn a_plan_needs_no_cluster() {
    let manual = include_str!("../../../docs/operators/set-up/planning.md");
    let example = manual.split("$ clusterctl plan ").nth(1).and_then(|rest| rest.split_once("…\n"));
    let (options, output) = example.and_then(|(example, _)| example.split_once('\n')).expect("an example");
    let printed = plan(options).ok().out;
    assert!(printed.starts_with(output), "the manual differs from\n{printed}");

    let small = "--data 100TB --objects 1e7 --disk-size 20TB";
    assert_eq!(plan(&format!("{small} --racks 3 --json")).ok().json()["recommended"], "rs-8-4");
    assert!(plan(&format!("{small} --racks 3 --html fr")).ok().out.contains("<html lang=\"fr\">"));
    plan(&format!("{small} --racks 1")).failed_with(&["possible with 3 racks", "--failure-domain node"]);
    plan(&format!("{small} --racks 1 --failure-domain node")).ok();
    plan(small).failed_with(&["to plan without one, add --racks"]);
    plan("--data 100TB --objects 1e7 --racks 3 --disk-size 20").failed_with(&["give it a unit"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_starts_from_the_cluster() {
    let cluster = TestCluster::start(Shape { nodes_per_rack: 1, disks: 3, ..shape() }).await;
    cluster.run("plan").failed_with(&["add --data and --objects"]);
    put(&cluster.bucket().await, "a", Content::new(1, 8_000_000)).await.expect("a put");
    let answer = eventually("the nodes report their shards", async || {
        let answer = cluster.json("plan --profile rs-3-3,rs-8-4");
        (answer["cluster"]["used_bytes"].as_u64() >= Some(12_000_000)).then_some(answer)
    })
    .await;
    assert_eq!(answer["assumptions"]["demand"]["bytes"], 8_000_000);
    assert_eq!(answer["assumptions"]["hardware"]["racks"], 3);
    let freed_mb = |at: usize| {
        answer["profiles"][at]["on_present_disks"]["freed_bytes"].as_f64().map(|bytes| (bytes / 1e6).round())
    };
    // The present profile comes first. Nine disks cannot hold twelve slots.
    assert_eq!([0, 1, 2].map(freed_mb), [Some(0.0), Some(-4.0), None], "{answer}");
}
