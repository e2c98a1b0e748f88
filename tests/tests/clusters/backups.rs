//! Backups of the metadata, drills, and the way back after the loss of metadata servers.

use std::fs;

use cadoled::dev::Shape;
use proto::wire;
use tests::{Content, TestCluster, eventually, get, put, shape};

/// Sizes of objects that lie in the metadata, in copies, and in shards.
const SIZES: [u64; 3] = [100, 10_000, 1_000_000];

async fn put_round(cluster: &TestCluster, round: u64) {
    let bucket = cluster.bucket().await;
    for size in SIZES {
        put(&bucket, &format!("{round}/{size}"), Content::new(round, size)).await.expect("a receipt");
    }
}

/// Checks that the cluster has the objects of these rounds, and no others.
async fn check(cluster: &TestCluster, rounds: &[u64]) {
    let (operator, bucket) = (cluster.operator().await, cluster.bucket().await);
    cluster.wait_whole(&operator, tests::TIMEOUT).await;
    for (round, size) in rounds.iter().flat_map(|round| SIZES.map(|size| (*round, size))) {
        let bytes = get(&bucket, &format!("{round}/{size}")).await.expect("an object");
        assert_eq!(Content::new(round, size).difference(&bytes), None);
    }
    assert_eq!(operator.admin().status().await.expect("a status").objects, 3 * rounds.len() as u64);
    cluster.run("audit verify").ok();
}

fn lose_disks(cluster: &TestCluster, names: &[&str]) {
    for name in names {
        cluster.kill(name);
        fs::remove_dir_all(cluster.path().join(name).join("data")).expect("removed");
    }
}

async fn start_empty(cluster: &TestCluster, names: [&str; 2]) {
    for name in names {
        cluster.start_again(name);
        eventually("the server listens", async || std::net::TcpStream::connect(cluster.address(name)).ok())
            .await;
    }
}

fn go_on(cluster: &TestCluster) {
    cluster.start_again("metas");
    cluster.kill("nodes");
    cluster.start_again("nodes");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_outlive_their_servers() {
    let cluster = TestCluster::start(Shape { disks: 1, ..shape() }).await;
    let run = |line: &str| cluster.run(&format!("{line} --key-file key"));
    run("meta backup backups").failed_with(&["meta backup-key"]);
    cluster.run("meta backup-key key").ok();
    cluster.run("meta backup-key key").failed_with(&["not overwritten"]);
    run("meta backup backups").failed_with(&["create it, or mount"]);
    fs::create_dir(cluster.path().join("backups")).expect("made");
    let mut names = Vec::new();
    for round in [1, 2] {
        put_round(&cluster, round).await;
        let made = run("--json meta backup backups").ok().json();
        assert_eq!((&made["full"], &made["objects"]), (&(round == 1).into(), &(3 * round).into()));
        names.push(cluster.path().join("backups").join(made["name"].as_str().expect("a name")));
        assert_eq!(made["bytes"], fs::metadata(&names[names.len() - 1]).expect("a file").len());
    }
    let evidence = run("--json meta drill backups --scratch .").ok().json();
    assert_eq!([&evidence["objects"], &evidence["inline_objects"], &evidence["objects_read"]], [6, 2, 6]);

    let whole = fs::read(&names[1]).expect("a file");
    assert!(!whole.windows(7).any(|bytes| bytes == b"2/10000"), "names are encrypted");
    fs::write(&names[1], &whole[..whole.len() - 1]).expect("written");
    run("meta drill backups --scratch .").failed_with(&["its end is missing", "earlier file"]);
    fs::write(&names[1], whole).expect("written");
    cluster.run("meta backup-key other").ok();
    cluster.run("meta drill backups --scratch . --key-file other").failed_with(&["another key"]);

    put_round(&cluster, 3).await;
    let restore = "meta restore backups --server meta-2/meta.toml";
    run(restore).failed_with(&["stop this metadata server"]);
    lose_disks(&cluster, &["meta-1", "meta-2", "meta-3"]);
    run(&format!("{restore} --yes")).failed_with(&["meta-1", "does not answer"]);
    start_empty(&cluster, ["meta-1", "meta-3"]).await;
    run(restore).failed_with(&["6 objects", "2 extents", "--yes"]);
    run(&format!("{restore} --yes")).ok();
    go_on(&cluster);
    put_round(&cluster, 4).await;
    check(&cluster, &[1, 2, 4]).await;
    assert_eq!(
        run("--json meta backup backups").ok().json()["full"],
        true,
        "no chain leads across a restore"
    );

    let operator = cluster.operator().await;
    let applied = operator.admin().status().await.expect("a status").applied_index;
    let has_round_4 = |member: &wire::MemberStatus| member.is_leader || member.matched_index >= applied;
    let lag = |status: &wire::GetStatusReply| (!status.members.iter().all(has_round_4)).then(String::new);
    cluster.wait_for(&operator, tests::TIMEOUT, "all servers have round 4", lag).await;
    cluster.kill("meta-3");
    put_round(&cluster, 5).await;
    lose_disks(&cluster, &["meta-1"]);
    cluster.start_again("meta-1");
    let recover = "meta recover --server meta-3/meta.toml";
    // The shards of round 3 are still there, and so are those of attempts that failed while the nodes started.
    let plan = cluster.run(&format!("--json {recover} --dry-run")).ok().json();
    assert_eq!(plan["objects"], 9);
    assert!(plan["extents_lost"].as_u64() >= Some(4), "{plan}");
    cluster
        .run(&format!("{recover} --yes 3=127.0.0.1:1 2={}", cluster.address("meta-2")))
        .failed_with(&["meta-2", "still has data"]);
    lose_disks(&cluster, &["meta-2"]);
    start_empty(&cluster, ["meta-1", "meta-2"]).await;
    cluster.run(&format!("{recover} --yes")).ok();
    go_on(&cluster);
    put_round(&cluster, 6).await;
    check(&cluster, &[1, 2, 4, 6]).await;
}

/// Backups in a bucket come back from the disks alone.
#[tokio::test(flavor = "multi_thread")]
async fn backups_in_the_cluster_are_salvaged() {
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    cluster.run("meta backup-key key").ok();
    for round in [1, 2] {
        put_round(&cluster, round).await;
        cluster.run("meta backup files/backups --in-cluster --key-file key").ok();
    }
    cluster.run("meta drill files/backups --in-cluster --scratch . --key-file key").ok();
    lose_disks(&cluster, &["meta-1"]);
    cluster.stop("nodes");
    let disks = Vec::from_iter(cluster.names("nodes").iter().map(|node| format!("{node}/disk-0")));
    cluster.run(&format!("offline salvage --to saved {}", disks.join(" "))).ok();
    cluster.run("meta restore saved/demo/files/backups --server meta-1/meta.toml --key-file key --yes").ok();
    go_on(&cluster);
    cluster.run("object rm --recursive --yes files/backups/").ok();
    check(&cluster, &[1, 2]).await;
}
