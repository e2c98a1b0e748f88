//! Undelete, locks, two persons and the audit, as operators and services use them.

use std::process::Command;
use std::time::Duration;

use cadole::{LockMode, Retention};
use launcher::{Layout, Shape};
use tests::program::{self, Said};
use tests::{Content, TestCluster, eventually, get, peer, put, shape};

/// The exit code of a change that waits for a second operator.
const WAITS: Option<i32> = Some(6);

/// The configuration of a client with a new certificate.
fn config_of(cluster: &TestCluster, holder: &str) -> std::path::PathBuf {
    let (paths, file) = (peer::issue(&cluster.ca(), holder), cluster.path().join("other.toml"));
    let model = std::fs::read_to_string(Layout::clusterctl_config(cluster.path())).expect("a configuration");
    let stem = paths.certificate.with_extension("");
    std::fs::write(&file, model.replace("certs/operator-developer", &stem.to_string_lossy()))
        .expect("written");
    file
}

fn run_as(cluster: &TestCluster, holder: &str, line: &str) -> Said {
    program::run(
        Command::new(program::path("clusterctl"))
            .arg("--config")
            .arg(config_of(cluster, holder))
            .args(line.split(' ')),
    )
}

/// One operator requests a change and cannot approve it. Another one sees the same text, and approves it.
fn together(cluster: &TestCluster, line: &str) -> Said {
    let asked = cluster.run(&format!("--json {line}"));
    assert_eq!(asked.code, WAITS, "{line}: {asked:?}");
    let (approve, change) =
        (format!("approve {} --yes", asked.json()["request"]), asked.json()["change"].take());
    run_as(cluster, "operator/developer", &approve).failed_with(&["another operator"]);
    let approved = run_as(cluster, "operator/bob", &approve).ok();
    assert!([&asked, &approved].iter().all(|said| said.err.contains(change.as_str().expect("a text"))));
    approved
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_protect_and_restore() {
    let cluster = TestCluster::start(Shape { disks: 1, ..shape() }).await;
    cluster.run("protect two-persons").ok();
    cluster.run("protect grants").ok();
    cluster.run("cert revoke 5fb0180405eb").failed_with(&["32 digits"]);
    run_as(&cluster, "viewer/monitor", "status").ok();
    run_as(&cluster, "viewer/monitor", "object ls files").failed_with(&["does not allow"]);
    recover_from_ransomware(&cluster).await;
    lock_as_a_service(&cluster).await;
    let address = cluster.add_meta(4);
    cluster.spawn("meta-4");
    for line in [
        &format!("meta add 4={address}"),
        "meta rm 1",
        "protect longest-retention 10y",
        "protect grants --off",
        "protect two-persons --off",
    ] {
        together(&cluster, line);
    }
    let audit = cluster.run("audit export").ok().out;
    assert!(audit.contains("[2, 3, 4]") && audit.contains("operator/developer and operator/bob"), "{audit}");
    // The service was refused a weaker lock. The requests of the operators were legitimate, and leave no refusal.
    let refusals: Vec<_> = audit.lines().filter(|record| record.contains("approval-needed")).collect();
    assert!(matches!(refusals[..], [only] if only.contains("tenant/demo")), "{refusals:?}");
    let file = cluster.path().join("audit.jsonl");
    let verify = |text: &str| {
        std::fs::write(&file, text).expect("written");
        program::run(cluster.clusterctl().args(["audit", "verify"]).arg(&file))
    };
    verify(&audit).ok();
    verify(&audit.replace("operator/bob", "operator/eve")).failed_with(&["was changed"]);
}

/// Files are overwritten and deleted, and later the whole tenant is deleted.
async fn recover_from_ransomware(cluster: &TestCluster) {
    let (bucket, files) =
        (cluster.bucket().await, [("share/a", 100), ("share/b", 30_000), ("other", 900_000)]);
    let are_whole = async || {
        for (name, size) in files {
            assert_eq!(Content::new(1, size).difference(&get(&bucket, name).await.expect(name)), None);
        }
    };
    for (name, size) in files {
        put(&bucket, name, Content::new(1, size)).await.expect("put");
    }
    // The time is typed in whole seconds.
    let before =
        bucket.head(&tests::key("other")).await.expect("head").modified.after(Duration::from_secs(1));
    tokio::time::sleep(Duration::from_secs(2)).await;
    for (name, size) in files {
        put(&bucket, name, Content::new(2, size)).await.expect("overwritten");
    }
    cluster.run("object rm files/other").ok();
    cluster.run(&format!("undelete files --as-of {before}")).failed_with(&["--yes", "3 objects"]);
    for (path, restored) in [("files/share/", 2), ("files", 1), ("files", 0)] {
        assert_eq!(cluster.json(&format!("undelete {path} --as-of {before} --yes"))["restored"], restored);
    }
    cluster.run("object rm files/other").ok();
    cluster.run("undelete files/other").ok();
    are_whole().await;

    cluster.run("tenant rm demo").failed_with(&["two operators", "--with-objects"]);
    let approved = together(cluster, "tenant rm demo --with-objects --yes").out;
    let (_, show) = approved.trim().rsplit_once("clusterctl ").expect("the command that shows the task");
    assert!(show.starts_with("task show ") && cluster.run(show).ok().out.contains("demo"), "{approved}");
    eventually("the tenant's objects are deleted", async || {
        (cluster.run("undelete files --dry-run").code == Some(0)).then_some(())
    })
    .await;
    for line in ["tenant create demo", "bucket create files --profile rs-4-2", "undelete files --yes"] {
        cluster.run(line).ok();
    }
    are_whole().await;
}

async fn lock_as_a_service(cluster: &TestCluster) {
    let service = cadole::Cluster::open(config_of(cluster, "tenant/demo")).await.expect("opened");
    let (bucket, day) =
        (service.create_bucket("vault", "rs-4-2").await.expect("created"), Duration::from_hours(24));
    bucket.enable_lock(Some((LockMode::Governance, day))).await.expect("locked");
    bucket.put("deed", vec![1; 200_000]).legal_hold().await.expect("put");
    let lock = bucket.lock_of("deed", None).await.expect("a lock");
    let default = lock.retention.filter(|_| lock.is_held).expect("a hold and the default retention");
    bucket
        .retain("deed", None, Retention { until: default.until.after(day), ..default })
        .await
        .expect("longer");
    assert!(bucket.retain("deed", None, default).await.expect_err("shorter").is_locked());
    let endless = Retention { until: default.until.after(500 * day), ..default };
    assert!(
        bucket
            .put("deed", vec![1])
            .retain(endless)
            .await
            .expect_err("too long")
            .to_string()
            .contains("longest retention")
    );
    assert!(bucket.enable_lock(None).await.expect_err("weaker").to_string().contains("two operators"));
    run_as(cluster, "tenant/demo", "lock clear vault/deed").failed_with(&["bypassing a lock"]);
    for line in ["lock clear vault/deed", "lock lift vault/deed", "lock bucket vault --no-default"] {
        together(cluster, line);
    }
    assert_eq!(bucket.lock_of("deed", None).await.expect("no lock"), cadole::Lock::default());
}
