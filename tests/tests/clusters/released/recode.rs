//! The cluster of 0.3.0 gets three more racks, and goes from 4 + 2 to 8 + 3 under load. Its leader and a rack die on the way.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use proto::limits::INLINE_BYTES_MAX;
use serde_json::Value;
use tests::released::{Released, ReleasedObject};
use tests::{Load, TestCluster, eventually, program};

use super::HEALING;
use super::gateways::Gateways;
use super::objects::{check_objects, delete_all};

const RECODE: &str = "recode --from rs-4-2 --to rs-8-3 --keep-old 0s";
const BACKUP: &str = "meta backup later --key-file later.key --full-every 0s --yes";

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_3_is_recoded() {
    let versions = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"].map(Released::find);
    let [Some(_), Some(_), Some(version), Some(_)] = &versions else { return };
    let cluster = version.cluster().await;
    let programs = Vec::from_iter(versions.iter().flatten().map(|version| version.programs(cluster.path())));
    let objects = version.objects();
    let daemons = grow(&cluster).await;
    let operator = cluster.operator().await;
    let gateways = Gateways::start(&cluster, &programs[2].join("cadoled")).await;
    let read = || {
        version.s3_versions().inspect(|list| gateways.compare(list));
        read_with_releases(&cluster, &programs, &objects);
    };
    std::fs::create_dir(cluster.path().join("later")).expect("made");
    cluster.run("meta backup-key later.key").ok();
    cluster.run(BACKUP).ok();
    program::run(Command::new("cp").args(["-r", "later", "copy"]).current_dir(cluster.path())).ok();

    let load = Load::mixed(&cluster, 2, Duration::from_millis(100)).await;
    load.go_on(30, "before the recoding").await;
    let begun = cluster.json(&format!("{RECODE} --limit 1MB/s --yes --no-wait"));
    assert_eq!(["tolerates_before", "tolerates_after"].map(|name| &begun["plan"][name]["disks"]), [2, 3]);
    let id = &begun["task"]["id"];
    wait(&cluster, id, |task| task["bytes_done"] != 0).await;
    let leader = cluster.leader(&operator).await;
    [&leader, "rack-2"].iter().for_each(|name| cluster.kill(name));
    load.go_on(20, "without the leader and a rack").await;
    read();
    [&leader, "rack-2"].iter().for_each(|name| cluster.start_again(name));
    cluster.json(&format!("task limit {id} 0"));
    let ledger = load.finish("during the recoding").await;
    let task = wait(&cluster, id, |task| says(task, "the oldest backup")).await;
    let old_shard_bytes = task["bytes_done"].as_u64().expect("a number") / 4 * 6;
    cluster.run("meta drill later --key-file later.key --scratch . --sample 9999").ok();
    cluster.wait_whole(&operator, HEALING).await;
    let used_by_both = used_bytes(&operator).await;

    cluster.run(&format!("{BACKUP} --keep 0s")).ok();
    wait(&cluster, id, |task| says(task, "running puts")).await;
    restart_later(&cluster, &daemons);
    wait(&cluster, id, |task| task["state"] == "done").await;
    cluster.wait_whole(&operator, HEALING).await;
    cluster.json(&format!("prove --all --recoding {id} --report recoded.json"));
    assert!(
        cluster.run("prove verify recoded.json").ok().out.contains("recode profile \"rs-4-2\" to \"rs-8-3\"")
    );
    eventually("the old profile is removed", async || {
        (cluster.run("profile rm rs-4-2 --yes").code == Some(0)).then_some(())
    })
    .await;
    eventually("the space is returned", async || {
        (used_bytes(&operator).await <= used_by_both - old_shard_bytes / 10 * 9).then_some(())
    })
    .await;

    // An older copy of the backup names shards that are gone, of objects that still exist.
    let drill = cluster.run("--json meta drill copy --key-file later.key --scratch . --sample 20");
    assert_eq!((drill.code, drill.json()["objects_gone"].as_u64()), (Some(1), Some(0)), "{drill:?}");
    // A service still starts with the name of the old profile.
    assert_eq!(cluster.json("bucket create files --profile rs-4-2")["profile"], "rs-8-3");
    read();
    let bucket = cluster.bucket().await;
    ledger.check(&bucket, "after the recoding").await;
    delete_all(&bucket, &ledger).await;
    check_objects(&operator, &objects, "after the recoding").await;
    daemons.iter().for_each(|name| cluster.kill(name));
    salvage(&cluster, &objects);
}

/// Upgrades the cluster, adds the racks and the profile, and returns the names of all servers and nodes.
async fn grow(cluster: &TestCluster) -> Vec<String> {
    let mut daemons = cluster.metas_and_nodes();
    // The fill level of the disks must not depend on the other files of the machine.
    cluster.limit_disks("2GiB");
    for id in 7..=12_u32 {
        cluster.add_node(id, &format!("rack-{}", id.div_ceil(2)));
        daemons.push(format!("node-{id}"));
    }
    daemons.iter().for_each(|name| cluster.spawn(name));
    eventually("the disks serve", async || {
        (cluster.run("--json status").json()["disks_up"] == 12).then_some(())
    })
    .await;
    cluster.run(&format!("{RECODE} --dry-run")).failed_with(&["upgrade finalize"]);
    let operator = cluster.operator().await;
    eventually("the upgrade is finalized", async || operator.admin().finalize_upgrade().await.ok()).await;
    cluster.json("profile create rs-8-3 --k 8 --m 3");
    daemons
}

async fn wait(cluster: &TestCluster, id: &Value, holds: impl Fn(&Value) -> bool) -> Value {
    let began = std::time::Instant::now();
    loop {
        let task = cluster.run(&format!("--json task show {id}")).json();
        if holds(&task) {
            return task;
        }
        assert!(began.elapsed() < 3 * HEALING, "{task}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn says(task: &Value, words: &str) -> bool {
    task["stuck"].as_str().is_some_and(|reason| reason.contains(words))
}

async fn used_bytes(operator: &client::Cluster<os::Host>) -> u64 {
    let status = operator.admin().status().await.expect("a status");
    status.disks.iter().flat_map(|disk| &disk.report).map(|report| report.used_bytes).sum()
}

/// Puts may use the old profile for two hours, so the daemons go on three hours later.
fn restart_later(cluster: &TestCluster, daemons: &[String]) {
    daemons.iter().for_each(|name| cluster.kill(name));
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    assert!(
        std::fs::exists(&library).is_ok_and(|exists| exists),
        "install libfaketime: {library} is missing"
    );
    let variables = [
        ("LD_PRELOAD", &*library),
        ("FAKETIME", "+3h"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("NO_FAKE_STAT", "1"),
        ("FAKETIME_DISABLE_SHM", "1"),
    ];
    for name in daemons {
        cluster.spawn_with(name, &program::path("cadoled"), |command| _ = command.envs(variables));
    }
}

fn check_file(path: PathBuf, object: &ReleasedObject) {
    let bytes = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert_eq!(proto::text::hex(digest(&SHA256, &bytes).as_ref()), object.sha256, "{}", object.key);
    std::fs::remove_file(path).expect("removed");
}

/// The client of each release reads an object of each size.
fn read_with_releases(cluster: &TestCluster, programs: &[PathBuf], objects: &[ReleasedObject]) {
    let settings = std::fs::read_to_string(cluster.path().join("clusterctl.toml")).expect("a configuration");
    std::fs::write(cluster.path().join("old.toml"), settings.split("[s3]").next().unwrap_or_default())
        .expect("written");
    for folder in programs {
        for object in objects.iter().filter(|object| object.key.starts_with("size-")) {
            let mut get = Command::new(folder.join("clusterctl"));
            get.args(["--config", "old.toml", "object", "get", &format!("files/{}", object.key), "read"]);
            program::run(get.current_dir(cluster.path())).ok();
            check_file(cluster.path().join("read"), object);
        }
    }
}

/// The stopped disks alone have each larger object.
fn salvage(cluster: &TestCluster, objects: &[ReleasedObject]) {
    let disks = Vec::from_iter((1..=12).map(|id| format!("node-{id}/disk-0"))).join(" ");
    let keys = "--sealing-key s3-1/sealing.key --backup later --key-file later.key";
    // The exit status also counts the objects whose keys only clients have.
    let said = cluster.run(&format!("offline salvage {disks} --to saved {keys}"));
    assert!(said.out.contains("saved "), "{said:?}");
    for object in objects.iter().filter(|object| object.size > INLINE_BYTES_MAX) {
        check_file(
            cluster.path().join("saved").join(&object.tenant).join(&object.bucket).join(&object.key),
            object,
        );
    }
}
