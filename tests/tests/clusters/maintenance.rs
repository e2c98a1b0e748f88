//! Planned work on real processes: a node that is away for its announced time, and disks that are swapped while their node runs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use launcher::Shape;
use prerequisites::Prerequisite;
use serde_json::Value;
use tests::{Content, TestCluster, eventually, get, program, put, shape};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::volumes::Volume;

/// A cluster with one metadata server, which gives up a disk soon after it is down. Its daemons are not started yet.
async fn impatient() -> TestCluster {
    let cluster = TestCluster::make(Shape { metas: 1, ..shape() }).await;
    cluster.set("meta-1", "[meta]\ndown_after_ms = 4000\nout_after_ms = 5000");
    cluster
}

fn status(cluster: &TestCluster) -> Value {
    cluster.run("--json status").json()
}

fn disks(cluster: &TestCluster) -> Vec<Value> {
    cluster.json("disk ls").as_array().expect("a list").clone()
}

fn slots(cluster: &TestCluster) -> Vec<Value> {
    disks(cluster).iter().map(|disk| disk["slots"].clone()).collect()
}

async fn announce(cluster: &TestCluster, line: &str) {
    eventually("the node may stop", async || (cluster.run(line).code == Some(0)).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_announced_absence_moves_no_slot() {
    let cluster = impatient().await;
    cluster.launch().await;
    put(&cluster.bucket().await, "before", Content::new(1, 3_000_000)).await.expect("a put");
    cluster.run("maintenance start node 1 --for 4d --force").failed_with(&["at most 3d"]);
    cluster.run("maintenance start node one --for 4h").failed_with(&["not the id of a node"]);
    announce(&cluster, "maintenance start node 1 --for 1h --reason fan").await;
    let before = slots(&cluster);
    let second = cluster.run("maintenance start rack rack-2 --for 1h");
    assert!(second.code == Some(5) && second.out.contains("in maintenance: node 1"), "{second:?}");
    assert!(cluster.run("health").out.contains("node 1 is in maintenance until"));

    cluster.kill("node-1");
    eventually("the disks are overdue", async || status(&cluster)["disks_expected"].get(1).map(drop)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(slots(&cluster), before);
    put(&cluster.bucket().await, "during", Content::new(2, 3_000_000)).await.expect("a put");
    let codes = Vec::from_iter(cluster.problems().iter().map(|problem| problem["code"].clone()));
    assert!(codes.contains(&"NODE_AWAY".into()) && !codes.contains(&"NODE_SILENT".into()), "{codes:?}");
    cluster.start_again("node-1");
    cluster.run("status --wait 60").ok();
    assert!(!cluster.log_of("meta-1").contains("disk is out"));
    assert_eq!(cluster.json("maintenance end node 1")["ended"][0], 1);

    // The node stays away for longer than announced.
    announce(&cluster, "maintenance start node 1 --for 8s").await;
    cluster.kill("node-1");
    eventually("the disks are out", async || status(&cluster)["disks_out"].get(1).map(drop)).await;
    assert!(cluster.run("maintenance ls").ok().out.contains("no node is in maintenance"));
}

/// Mounts a disk that has only a folder, which the node has to leave alone.
async fn refuses_a_used_disk(cluster: &TestCluster, path: &Path) {
    let elsewhere = cluster.path().join("used");
    fs::create_dir(&elsewhere).expect("a mount point");
    let _used = Volume::ext4(elsewhere.clone(), 16);
    fs::create_dir(elsewhere.join("My photos")).expect("a folder");
    program::run(Command::new("mount").arg("--bind").arg(&elsewhere).arg(path)).ok();
    let is_refused = || cluster.log_of("node-1").contains("is not empty (it has \"My photos\")");
    eventually("the used disk is refused", async || is_refused().then_some(())).await;
    eventually("it can be unmounted", async || unmount(path).then_some(())).await;
}

/// Returns false while a process uses the file system.
fn unmount(path: &Path) -> bool {
    program::run(Command::new("umount").arg(path)).code == Some(0)
}

/// One disk dies under load, and a working one is retired. Both are swapped by the runbook, and no operation fails.
#[tokio::test(flavor = "multi_thread")]
async fn disks_are_swapped_while_their_node_serves() {
    if !rustix::process::geteuid().is_root() {
        return Prerequisite::Root.skip("only root may mount file systems");
    }
    let cluster = impatient().await;
    let bays = ["disk-0", "disk-1"];
    let path = |bay: &str| cluster.path().join("node-1").join(bay);
    let _old = bays.map(|bay| Volume::ext4(path(bay), 300));
    cluster.launch().await;
    let bucket = cluster.bucket().await;
    let (stop, mut stopped) = oneshot::channel();
    let load = tokio::spawn(async move {
        for key in (0..).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty)) {
            let (name, content) = (key.to_string(), Content::new(key, 300_000));
            put(&bucket, &name, content).await.expect("a put");
            assert_eq!(content.difference(&get(&bucket, &name).await.expect("a get")), None);
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    });
    let mut new = Vec::new();
    for bay in bays {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let of_bay =
            || Vec::from_iter(disks(&cluster).into_iter().filter(|it| it["node"] == 1 && it["name"] == bay));
        let replace = format!("disk replace {} --yes", of_bay()[0]["id"]);
        if bay == "disk-0" {
            program::run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(path(bay))).ok();
        } else {
            cluster.run(&format!("{replace} --no-wait")).ok();
        }
        eventually("the disk can be unmounted", async || unmount(&path(bay)).then_some(())).await;
        let missed = || {
            cluster.log_of("node-1").lines().any(|it| it.contains("nothing is mounted") && it.contains(bay))
        };
        eventually("the node misses the mount", async || missed().then_some(())).await;
        assert_eq!(fs::read_dir(path(bay)).expect("the mount point").count(), 0);
        if bay == "disk-1" {
            refuses_a_used_disk(&cluster, &path(bay)).await;
        }
        new.push(Volume::ext4(path(bay), 300));
        eventually("the new disk is taken", async || of_bay().get(1).map(drop)).await;
        assert!(cluster.run(&replace).ok().out.contains("is replaced by disk"));
    }
    stop.send(()).ok();
    load.await.expect("no operation has failed");
    cluster.run("status --wait 60").ok();
    assert!(cluster.run("prove").ok().out.contains("passed"));
    assert_eq!(cluster.log_of("node-1").matches("storage node starts").count(), 1);
    cluster.kill("all");
}
