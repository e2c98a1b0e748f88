//! Backups of the metadata, drills, and the way back after the loss of metadata servers.

use std::fs;
use std::future::ready;
use std::process::Command;

use bytes::Bytes;
use client::{Bucket, Precondition};
use env::{Batch, Kv, Kvs, Purpose};
use launcher::Shape;
use meta::raft::{encoding, inspect};
use os::Host;
use os::kv::OsKvs;
use proto::prost::Message;
use proto::{CommandId, wire};
use tests::{Content, TestCluster, eventually, get, key, program, put, shape};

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

/// Puts parts of an upload. Its object is `Content::new(7, size)`, in parts of 100,000 bytes.
async fn put_parts(bucket: &Bucket<Host>, name: &str, upload: CommandId, size: u64, numbers: &[u32]) {
    for number in numbers {
        let end = u64::from(*number) * 100_000;
        let bytes = Content::new(7, size).slice(end - 100_000..end.min(size));
        let (key, length) = (key(name), Some(bytes.len() as u64));
        let put = bucket.put_part(&key, (upload, *number), bytes, length, Bytes::new(), ready(Ok(None)));
        put.await.expect("a part");
    }
}

/// Changes that a restore loses. The upload `begun` has its first part in the backup.
async fn change_after_backup(cluster: &TestCluster, begun: CommandId) {
    let bucket = cluster.bucket().await;
    put_parts(&bucket, "begun", begun, 150_000, &[2]).await;
    let named = [1, 2].map(|number| wire::NamedPart { number, md5: Bytes::new() }).to_vec();
    bucket
        .complete_upload(&key("begun"), begun, named, Default::default(), Precondition::None)
        .await
        .expect("completed");
    for (name, size) in [("parts", 150_000), ("open", 200_000)] {
        let upload = bucket.create_upload(&key(name), Default::default()).await.expect("an upload");
        put_parts(&bucket, name, upload, size, &[1, 2]).await;
    }
    for name in ["1/10000", "rewritten", "deleted"] {
        put(&bucket, name, Content::new(7, 20_000)).await.expect("a receipt");
    }
    cluster.run("bucket create new --profile rs-4-2").ok();
    let new = cluster.operator().await.tenant(bucket.tenant().clone()).bucket("new".parse().expect("a name"));
    put(&new, "a", Content::new(7, 20_000)).await.expect("a receipt");
}

/// The running cluster takes back what two restores have lost, and leaves later changes alone.
async fn salvage(cluster: &TestCluster) {
    let bucket = cluster.bucket().await;
    for name in ["rewritten", "deleted"] {
        put(&bucket, name, Content::new(8, 100)).await.expect("a receipt");
    }
    bucket.delete(&key("deleted"), Precondition::None).await.expect("deleted");
    cluster.run("salvage").failed_with(&["can take back 7 versions", "--open-ends", "demo/new", "--yes"]);
    assert!(get(&bucket, "parts").await.is_err(), "a plan changes nothing");
    let counts = &cluster.run("--json salvage --yes").json()["counts"];
    assert_eq!([&counts["taken_back"], &counts["open_end"], &counts["no_bucket"]], [7, 1, 1], "{counts}");
    cluster.run("bucket create new --profile rs-4-2").ok();
    assert_eq!(cluster.json("salvage --yes --open-ends")["counts"]["taken_back"], 2);
    for (name, seed, size) in [
        ("3/10000", 3, 10_000),
        ("3/1000000", 3, 1_000_000),
        ("5/1000000", 5, 1_000_000),
        ("1/10000", 7, 20_000),
        ("begun", 7, 150_000),
        ("parts", 7, 150_000),
        ("open", 7, 200_000),
        ("rewritten", 8, 100),
    ] {
        assert_eq!(
            Content::new(seed, size).difference(&get(&bucket, name).await.expect(name)),
            None,
            "{name}"
        );
    }
    assert!(get(&bucket, "deleted").await.is_err());
}

pub(crate) fn lose_disks(cluster: &TestCluster, names: &[&str]) {
    for name in names {
        cluster.kill(name);
        fs::remove_dir_all(cluster.path().join(name).join("data")).expect("removed");
    }
}

pub(crate) async fn start_empty(cluster: &TestCluster, names: [&str; 2]) {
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
    cluster.run("salvage").failed_with(&["never restored"]);
    let bucket = cluster.bucket().await;
    let begun = bucket.create_upload(&key("begun"), Default::default()).await.expect("an upload");
    put_parts(&bucket, "begun", begun, 150_000, &[1]).await;
    let mut names = Vec::new();
    for round in [1, 2] {
        put_round(&cluster, round).await;
        let made = run("--json meta backup backups").ok().json();
        assert_eq!((&made["full"], &made["objects"]), (&(round == 1).into(), &(3 * round).into()));
        names.push(cluster.path().join("backups").join(made["name"].as_str().expect("a name")));
        assert_eq!(made["bytes"], fs::metadata(&names[names.len() - 1]).expect("a file").len());
    }
    // The timer has the certificate of a metadata server.
    let os::CredentialPaths { ca, certificate, key: private } = tests::peer::issue(&cluster.ca(), "meta/1");
    let metas = Vec::from_iter(cluster.names("metas").iter().map(|name| cluster.address(name)));
    let timer =
        format!("metas = {metas:?}\n[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {private:?}\n");
    fs::write(cluster.path().join("timer.toml"), timer).expect("written");
    let mut drill = Command::new(program::path("clusterctl"));
    drill.args("--json --config timer.toml meta drill backups --scratch . --key-file key".split(' '));
    let evidence = program::run(drill.current_dir(cluster.path())).ok().json();
    let upkeep = cluster.operator().await.admin().status().await.expect("a status").upkeep;
    assert!(upkeep.is_some_and(|upkeep| upkeep.drill_ms > 0), "the drill is recorded");
    assert_eq!([&evidence["objects"], &evidence["inline_objects"], &evidence["objects_read"]], [6, 2, 6]);

    let whole = fs::read(&names[1]).expect("a file");
    assert!(!whole.windows(7).any(|bytes| bytes == b"2/10000"), "names are encrypted");
    fs::write(&names[1], &whole[..whole.len() - 1]).expect("written");
    run("meta drill backups --scratch .").failed_with(&["its end is missing", "earlier file"]);
    let made = run("--json meta backup backups").ok().json();
    assert!(made["full"] == true && made["broken_chain"].is_string(), "{made}");
    fs::remove_file(cluster.path().join("backups").join(made["name"].as_str().expect("a name")))
        .expect("removed");
    fs::write(&names[1], whole).expect("written");
    cluster.run("meta backup-key other").ok();
    cluster.run("meta drill backups --scratch . --key-file other").failed_with(&["another key"]);

    put_round(&cluster, 3).await;
    change_after_backup(&cluster, begun).await;
    let restore = "meta restore backups --server meta-2/meta.toml";
    run(restore).failed_with(&["stop this metadata server"]);
    lose_disks(&cluster, &["meta-1", "meta-2", "meta-3"]);
    run(&format!("{restore} --yes")).failed_with(&["meta-1", "does not answer"]);
    start_empty(&cluster, ["meta-1", "meta-3"]).await;
    run(restore).failed_with(&["6 objects", "11 extents", "--yes"]);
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
    let plan = cluster.json(&format!("{recover} --dry-run"));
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
    salvage(&cluster).await;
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
    let made = cluster.json("meta backup files/backups --in-cluster --key-file key");
    let (stem, _) = made["name"].as_str().and_then(|name| name.rsplit_once('-')).expect("a name");
    // A backup of a discarded history is beyond the log, and must not hide newer backups.
    let (bucket, later) = (cluster.bucket().await, format!("backups/{stem}-99999999.full"));
    put(&bucket, &later, Content::new(1, 100)).await.expect("a receipt");
    cluster.run("meta backup files/backups --in-cluster --key-file key").ok();
    assert_eq!(get(&bucket, &format!("{later}.abandoned")).await.expect("renamed").len(), 100);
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

/// Appends a command that no version knows, 1001 deletes and a damaged entry to the log of `meta-1`. Returns the first index.
async fn spoil_log(cluster: &TestCluster) -> u64 {
    let stores = OsKvs::new(Some(cluster.path().join("meta-1/data")));
    let raft = stores.open_for(Purpose::Log, "raft", &["log", "meta"]).await.expect("a store");
    let mut log_id = inspect::entries(&raft, 0, usize::MAX).expect("a log").pop().expect("an entry").log_id;
    let first = log_id.index + 1;
    let delete = |key: &'static str| {
        let delete = wire::DeleteObject {
            tenant: "demo".into(),
            bucket: "files".into(),
            key: key.into(),
            ..Default::default()
        };
        Some(wire::command::Action::DeleteObject(delete))
    };
    let mut batch = Batch::new();
    for action in [None, delete("\u{1b}[2J\n")].into_iter().chain(vec![delete("1/100"); 1000]) {
        log_id.index += 1;
        let command = wire::Command { action, ..Default::default() }.encode_to_vec();
        let payload = Some(wire::entry::Payload::Command(command.into()));
        let entry = wire::Entry { log_id: Some(encoding::log_id(&log_id)), payload };
        batch.put("log", log_id.index.to_be_bytes().to_vec(), entry.encode_to_vec());
    }
    batch.put("log", (log_id.index + 1).to_be_bytes().to_vec(), vec![0xff]);
    raft.write(batch).expect("written");
    raft.flush().await.expect("flushed");
    first
}

/// A recovery names the entry that it cannot apply. A recovery and a restore end before an entry, and list what that discards.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_ends_before_an_entry() {
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    cluster.run("meta backup-key key").ok();
    fs::create_dir(cluster.path().join("backups")).expect("made");
    let mut ends = Vec::new();
    for round in 1..=4 {
        put_round(&cluster, round).await;
        let made = cluster.json("meta backup backups --key-file key");
        ends.push(made["index"].as_u64().expect("an index") + 1);
    }
    cluster
        .run("meta recover --server meta-1/meta.toml --yes")
        .failed_with(&["stop this metadata server first"]);
    cluster.kill("meta-1");
    let first = spoil_log(&cluster).await;
    let recover = |end: u64, flags: &str| {
        cluster.run(&format!("meta recover --server meta-1/meta.toml --before-entry {end} {flags}"))
    };
    let way_out = format!("--before-entry {first}:");
    cluster.run("meta recover --server meta-1/meta.toml --yes").failed_with(&["cannot be applied", &way_out]);
    recover(first + 1, "--yes").failed_with(&[&way_out]);
    recover(ends[0], "--yes").failed_with(&["cannot go back"]);
    let discarded = &recover(first, "--dry-run --json").ok().json()["discarded"];
    assert_eq!([&discarded["commands"], &discarded["tenants"]["demo"]], [1002, 1001]);
    assert_eq!(discarded["listed"].as_array().map(Vec::len), Some(1000));
    assert_eq!(discarded["listed"][1]["key"], "\u{1b}[2J\n");
    let text = recover(first, "--yes").ok().out;
    println!("{text}");
    for part in ["1002 commands", "demo    files   \\u{1b}[2J\\n", "982 more", "the log is unreadable"] {
        assert!(text.contains(part), "{part}");
    }
    go_on(&cluster);
    put_round(&cluster, 5).await;
    check(&cluster, &[1, 2, 3, 4, 5]).await;

    lose_disks(&cluster, &["meta-1"]);
    let restore = |end: u64| {
        cluster.run(&format!(
            "--json meta restore backups --server meta-1/meta.toml --key-file key --yes --before-entry {end}"
        ))
    };
    restore(ends[0] - 1).failed_with(&["earlier full backup"]);
    restore(ends[3]).failed_with(&["there is no entry"]);
    let listed = restore(ends[1]).ok().json()["discarded"]["listed"].to_string();
    assert_eq!(["2/100", "3/100", "4/100"].map(|key| listed.contains(key)), [false, true, true], "{listed}");
    go_on(&cluster);
    check(&cluster, &[1, 2]).await;
}

/// The leader is killed while it serves a full backup, and the same command stores a new one. A round in which the kill comes too
/// late is repeated.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_outlives_the_leader() {
    let cluster = TestCluster::start(Shape { nodes_per_rack: 1, ..shape() }).await;
    // These objects lie in the metadata, and fill several pages of a backup.
    cluster.run("bench put --keep --bucket files --size 4KiB -n 1000 -c 32").ok();
    cluster.run("meta backup-key key").ok();
    let operator = cluster.operator().await;
    for round in 0..10 {
        let (leader, place) =
            (cluster.leader(&operator).await, cluster.path().join(format!("backups-{round}")));
        fs::create_dir(&place).expect("made");
        let files = || fs::read_dir(&place).expect("a directory").count();
        let said = std::thread::scope(|scope| {
            let backup = scope.spawn(|| cluster.run(&format!("meta backup backups-{round} --key-file key")));
            // The temporary file appears after the backup has begun, and before its first page is read.
            while files() == 0 && !backup.is_finished() {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            cluster.kill(&leader);
            cluster.start_again(&leader);
            backup.join().expect("no panic").ok()
        });
        assert_eq!(files(), 1, "an unfinished file is left");
        if said.err.contains("beginning a new backup") {
            let drill = cluster.json(&format!("meta drill backups-{round} --key-file key --scratch ."));
            return assert_eq!(drill["objects"], 1000, "{drill}");
        }
    }
    panic!("no kill has interrupted a backup");
}
