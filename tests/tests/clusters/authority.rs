//! The replacement of the certificate authority, by the runbooks of docs/operators/protection/certificate-authority.md.

use std::fs;

use launcher::Shape;
use rustix::process::Signal;
use tests::{TIMEOUT, TestCluster, eventually, program, shape};

use crate::backups::{lose_disks, start_empty};

/// A cluster with a locked object, and with signatures of the old authority in its log and in its state.
async fn start() -> TestCluster {
    let cluster = TestCluster::make(Shape { disks: 1, ..shape() }).await;
    trust(&cluster, "trusted.crt", &["ca"]);
    let configs = cluster.metas_and_nodes().into_iter().map(|name| cluster.config_of(&name));
    for file in configs.chain([cluster.path().join("clusterctl.toml")]) {
        let text = fs::read_to_string(&file).expect("read");
        fs::write(file, text.replace("ca/ca.crt", "trusted.crt")).expect("written");
    }
    cluster.launch().await;
    fs::write(cluster.path().join("original"), vec![7; 300_000]).expect("written");
    cluster.run("protect grants --yes").ok();
    cluster.run("protect grace 3d --yes").ok();
    cluster.run("lock bucket files --mode compliance --for 2d --yes").ok();
    cluster.run("object put original files/locked").ok();
    fs::rename(cluster.ca(), cluster.path().join("old-ca")).expect("moved");
    fs::remove_file(cluster.path().join("certs/ca.crt")).expect("removed");
    cluster.cadoled("ca init --dir ca").ok();
    cluster
}

/// Gives a holder, such as `node-3`, a certificate of the new authority.
fn issue(cluster: &TestCluster, holder: &str) {
    let (role, id) = holder.split_once('-').expect("a role and an id");
    cluster.cadoled(&format!("ca issue --dir ca --role {role} --id {id} --out new")).ok();
    for file in [format!("{holder}.crt"), format!("{holder}.key")] {
        fs::copy(cluster.path().join("new").join(&file), cluster.path().join("certs").join(file))
            .expect("copied");
    }
}

/// Writes the certificates of these authorities into one file.
fn trust(cluster: &TestCluster, file: &str, authorities: &[&str]) {
    let read = |name: &&str| fs::read_to_string(cluster.path().join(name).join("ca.crt")).expect("read");
    fs::write(cluster.path().join(file), String::from_iter(authorities.iter().map(read))).expect("written");
}

/// The data and its lock are there, and an empty server accepts the cluster's history and can lead.
async fn check(cluster: &TestCluster) {
    cluster.wait_whole(&cluster.operator().await, TIMEOUT).await;
    let address = cluster.add_meta(4);
    cluster.spawn("meta-4");
    for line in [&format!("meta add 4={address}"), "meta lead 4", "object put original files/new"] {
        eventually(line, async || (cluster.run(line).code == Some(0)).then_some(())).await;
    }
    cluster.run("object get files/locked copy").ok();
    assert!(fs::read(cluster.path().join("copy")).expect("read") == vec![7; 300_000]);
    assert!(cluster.run("lock show files/locked").ok().out.to_lowercase().contains("compliance"));
    cluster.run("audit verify").ok();
    assert!(cluster.problems().iter().all(|problem| problem["code"] != "META_REFUSED"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_key_is_replaced_while_the_cluster_serves() {
    let cluster = start().await;
    fs::remove_file(cluster.path().join("old-ca/ca.key")).expect("removed");
    let reload = async |name: &str, count| {
        cluster.daemon(name).signal(Signal::HUP);
        eventually("the daemon has read its files", async || {
            (cluster.log_of(name).matches("certificate renewed").count() >= count).then_some(())
        })
        .await;
    };
    trust(&cluster, "trusted.crt", &["old-ca", "ca"]);
    for name in cluster.metas_and_nodes() {
        reload(&name, 1).await;
    }
    for name in cluster.metas_and_nodes() {
        issue(&cluster, &name);
        reload(&name, 2).await;
        cluster.run(&format!("object put original files/{name}")).ok();
    }
    issue(&cluster, "operator-developer");
    check(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_key_opens_nothing_afterwards() {
    let cluster = start().await;
    cluster.run("meta lead 3").ok();
    cluster.kill("metas");
    cluster.kill("nodes");
    trust(&cluster, "trusted.crt", &["ca"]);
    cluster.metas_and_nodes().iter().for_each(|name| issue(&cluster, name));
    issue(&cluster, "operator-developer");
    let others = ["meta-1", "meta-2"];
    lose_disks(&cluster, &others);
    start_empty(&cluster, others).await;
    cluster.run("meta recover --server meta-3/meta.toml --yes").ok();
    cluster.start_again("metas");
    cluster.start_again("nodes");
    check(&cluster).await;

    trust(&cluster, "both.crt", &["old-ca", "ca"]);
    for (authority, code) in [("ca", 0), ("old-ca", 1)] {
        cluster
            .cadoled(&format!("ca issue --dir {authority} --role operator --id eve --out by-{authority}"))
            .ok();
        let mut command = cluster.clusterctl();
        command.current_dir(cluster.path()).env("CADOLE_CA", "both.crt");
        command.env("CADOLE_CERTIFICATE", format!("by-{authority}/operator-eve.crt"));
        command.env("CADOLE_KEY", format!("by-{authority}/operator-eve.key"));
        assert_eq!(program::run(command.args(["--timeout", "5", "tenant", "ls"])).code, Some(code));
    }
}
