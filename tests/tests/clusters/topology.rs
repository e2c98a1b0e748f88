//! Mistakes in addresses, labels and racks are noticed.

use launcher::Shape;
use tests::{Content, TestCluster, eventually, put, shape};

fn small() -> Shape {
    Shape { nodes_per_rack: 1, disks: 3, ..shape() }
}

/// A node comes back with an address at which nobody answers, and then with that of another node.
#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_node_is_down() {
    let cluster = TestCluster::start(Shape { down_after_ms: 5_000, ..small() }).await;
    put(&cluster.bucket().await, "a", Content::new(1, 300_000)).await.expect("a put");
    let restart_at = async |address: String| {
        cluster.stop("node-1");
        cluster.set("node-1", &format!("node.advertise = '{address}'"));
        cluster.start_again("node-1");
        eventually("the node registers", async || {
            (cluster.run("--json node ls").json()[0]["address"] == address).then_some(())
        })
        .await;
    };
    for address in [tests::free_address(), cluster.address("node-3")] {
        restart_at(address).await;
        assert_eq!(cluster.run("--json status --wait 1").json()["whole"], false);
        assert_eq!(cluster.run("--json can-stop node 2").json()["can_stop"], false);
        eventually("the node is down", async || {
            (cluster.run("--json node ls").json()[0]["health"] == "down").then_some(())
        })
        .await;
        assert!(cluster.problems().iter().any(|problem| problem["code"] == "NODE_UNREACHABLE"));
    }
    restart_at(cluster.address("node-1")).await;
    cluster.run("status --wait 60").ok();
    eventually("another node may stop", async || {
        (cluster.run("--json can-stop node 2").json()["can_stop"] == true).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn racks_of_metadata_servers_and_new_labels_are_checked() {
    let cluster = TestCluster::make(small()).await;
    for (name, rack) in [("meta-1", "rack-1"), ("meta-2", "rack-1"), ("meta-3", "rack-2")] {
        cluster.set(name, &format!("meta.rack = '{rack}'"));
    }
    cluster.launch().await;
    eventually("rack 2 may stop", async || {
        cluster.run("can-stop rack rack-2").out.starts_with("yes").then_some(())
    })
    .await;
    for line in ["can-stop rack rack-1", "whatif --fail rack=rack-1", "health"] {
        assert!(cluster.run(line).out.contains("no majority"), "{line}");
    }
    assert_eq!(cluster.run("--json whatif --fail rack=rack-2").json()["metadata_stops"], false);

    cluster.add_node(4, "r1");
    cluster.spawn("node-4");
    let waits = || cluster.problems().iter().any(|problem| problem["code"] == "LABEL_UNCONFIRMED");
    let moves = || cluster.json("rebalance --dry-run")["plan"]["slots"].as_u64().expect("slots");
    eventually("the label is noticed", async || waits().then_some(())).await;
    assert_eq!(moves(), 0);
    assert!(cluster.run("node ls").out.contains("r1, unconfirmed"));
    cluster.run("node confirm 4").ok();
    cluster.run("status --wait 60").ok();
    assert!(moves() > 0 && cluster.run("health").out.contains("RACK_SPLIT"));
}
