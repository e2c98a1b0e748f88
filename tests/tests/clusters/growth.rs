//! A cluster grows from one machine to six racks under load, by the commands of docs/operators/routine/nodes.md.

use std::time::Duration;

use launcher::Shape;
use serde_json::Value;
use tests::{Load, TestCluster, eventually, shape};

fn ctl(cluster: &TestCluster, line: &str) -> Value {
    let began = std::time::Instant::now();
    let answer = cluster.json(line);
    eprintln!("{line}: {} ms", began.elapsed().as_millis());
    answer
}

async fn start_nodes(cluster: &TestCluster, nodes: &[u64], disks: u64) {
    nodes.iter().for_each(|id| cluster.spawn(&format!("node-{id}")));
    eventually("the disks serve", async || {
        (cluster.run("--json status").json()["disks_up"] == disks).then_some(())
    })
    .await;
}

fn add_meta(cluster: &TestCluster, id: u64, address: &str) {
    cluster.spawn(&format!("meta-{id}"));
    ctl(cluster, &format!("meta add {id}={address}"));
}

/// Reads all objects, and checks the failures of racks that they tolerate.
fn prove(cluster: &TestCluster, racks: u64) {
    ctl(cluster, "status --wait 300");
    let proof = ctl(cluster, "prove --all");
    assert_eq!(proof["report"]["tolerates"]["racks"], racks, "{proof}");
}

#[tokio::test(flavor = "multi_thread")]
async fn from_one_machine_to_six_racks() {
    let cluster = TestCluster::make(Shape { racks: 6, nodes_per_rack: 1, ..shape() }).await;
    cluster.limit_disks("2GiB");
    cluster.add_node(7, "rack-1");
    let disks = (0..6).map(|disk| {
        std::fs::create_dir_all(cluster.path().join(format!("node-1/disk-{disk}"))).expect("a directory");
        format!(
            "{{ name = 'disk-{disk}', path = 'disk-{disk}', capacity = '{}GiB' }}",
            if disk < 2 { 2 } else { 1 }
        )
    });
    cluster.set("node-1", &format!("node.disk = [{}]", Vec::from_iter(disks).join(", ")));
    cluster.spawn("meta-1");
    ctl(&cluster, &format!("meta bootstrap 1={}", cluster.address("meta-1")));
    start_nodes(&cluster, &[1], 6).await;
    cluster.run("profile create rs-4-2 --k 4 --m 2").failed_with(&["add 2 racks"]);
    ctl(&cluster, "profile create rs-4-2 --k 4 --m 2 --failure-domain disk");
    ctl(&cluster, "tenant create demo");
    ctl(&cluster, "bucket create files --profile rs-4-2");
    let load = Load::mixed(&cluster, 2, Duration::from_millis(100)).await;
    load.go_on(100, "one machine").await;
    cluster.run("profile set rs-4-2 --failure-domain rack --yes").failed_with(&["add 2 racks"]);
    prove(&cluster, 0);

    start_nodes(&cluster, &[2, 3], 10).await;
    (2..=3).for_each(|id| add_meta(&cluster, id, &cluster.address(&format!("meta-{id}"))));
    assert!(cluster.run("health").out.contains("clusterctl profile set rs-4-2 --failure-domain rack"));
    let planned = || cluster.run("--json profile set rs-4-2 --failure-domain rack --dry-run").json();
    assert!(planned()["groups_to_move"].as_u64() > Some(0), "{}", planned());
    ctl(&cluster, "profile set rs-4-2 --failure-domain rack --yes");
    prove(&cluster, 1);
    ctl(&cluster, "rebalance --yes");
    load.go_on(20, "three racks").await;

    start_nodes(&cluster, &[4, 5, 6, 7], 18).await;
    add_meta(&cluster, 4, &cluster.add_meta(4));
    ctl(&cluster, "node drain 1 --yes");
    ctl(&cluster, "meta rm 1");
    cluster.stop("node-1");
    cluster.stop("meta-1");
    eventually("the node is removed", async || {
        cluster.run("node rm 1 --yes").out.contains("is removed").then_some(())
    })
    .await;
    ctl(&cluster, "rebalance --yes");
    prove(&cluster, 2);
    load.go_on(20, "six racks").await;

    ctl(&cluster, "profile create rs-8-4 --k 8 --m 4");
    ctl(&cluster, "bucket set files --profile rs-8-4");
    load.go_on(40, "another profile").await;
    cluster.run("profile rm rs-4-2 --yes").failed_with(&["in use"]);
    let ledger = load.finish("the cluster has grown").await;
    prove(&cluster, 2);
    cluster.kill("node-5");
    cluster.kill("node-6");
    ledger.check(&cluster.bucket().await, "without two racks").await;
}
