//! A ransomware attack on nearly full disks, and the recovery by the runbooks of the manual.

use std::process::Command;
use std::time::Duration;

use cadoled::dev::Access;
use client::Bucket;
use launcher::Shape;
use os::Host;
use proto::Timestamp;
use serde_json::{Value, json};
use tests::program::{self, Said};
use tests::{Ledger, Load, TestCluster, eventually, shape};

/// The access key and the time of the runbook's example.
const EXAMPLE_KEY: &str = "STOLEN-KEY";
const EXAMPLE_TIME: &str = "2026-12-25T18:00:00+01:00";

struct Rehearsal {
    cluster: TestCluster,
    endpoint: String,
}

impl Rehearsal {
    async fn start() -> Self {
        let cluster = TestCluster::make(Shape { disks: 1, ..shape() }).await;
        cluster.limit_disks("64MiB");
        cluster.launch().await;
        let access = Access::open_or_make(cluster.path(), cluster.layout()).await.expect("an access key");
        cluster.spawn(&access.gateway);
        eventually("the gateway listens", async || access.is_served().then_some(())).await;
        Self { endpoint: cluster.s3_variables()["AWS_ENDPOINT_URL"].clone(), cluster }
    }

    /// Runs a step of `tests/s3/ransomware.py` with an access key.
    fn s3(&self, step: &str, key: &Value) -> Said {
        let mut python = Command::new("python3");
        python.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.cluster.path());
        python
            .env("ENDPOINT", &self.endpoint)
            .env("ACCESS_KEY", text(&key["id"]))
            .env("SECRET_KEY", text(&key["secret"]));
        python.current_dir(tests::directory().join("s3"));
        program::run(python.args(["-B", "ransomware.py", step]).arg(self.cluster.path().join("friday.json")))
            .ok()
    }

    /// Puts objects of the other tenant until the disks are 70 % full.
    async fn fill(&self, bucket: &Bucket<Host>) -> Ledger {
        // Four shards of such an object fill a segment of these small disks.
        const OBJECT_BYTES: u64 = 1_000_000;
        let admin = self.cluster.operator().await.admin();
        let capacity: u64 =
            admin.map().await.expect("a map").disks.iter().map(|disk| disk.capacity_bytes).sum();
        // The profile stores 6 bytes for 4.
        let missing = capacity * 70 / 100 * 4 / 6 - admin.status().await.expect("a status").object_bytes;
        let ledger = Ledger::default();
        ledger.fill(bucket, (0..missing.div_ceil(OBJECT_BYTES)).map(|_| OBJECT_BYTES), 1).await;
        ledger
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

/// The commands in the first block of a runbook, without the name of the program, and with the answer to their questions.
fn runbook(page: &str, title: &str, time: &str) -> Vec<String> {
    let page = std::fs::read_to_string(tests::directory().join("../docs").join(page));
    let page = page.expect("the page");
    let (_, section) = page.split_once(&format!("## {title}")).expect("the runbook");
    let command = |line: &str| {
        let command = line.split('#').next()?.trim().strip_prefix("$ clusterctl ")?;
        let asks = command.starts_with("tenant restore") || command.starts_with("cert");
        Some(command.replace(EXAMPLE_TIME, time) + if asks { " --yes" } else { "" })
    };
    section.split("```").nth(1).expect("its commands").lines().filter_map(command).collect()
}

/// A service that replaces an object until its deleted versions fill the disks is sent to an operator, whose purge helps.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_without_room_asks_an_operator() {
    let cluster = TestCluster::make(Shape { disks: 1, ..shape() }).await;
    cluster.limit_disks("64MiB");
    cluster.launch().await;
    let tenant = cluster.client("tenant/demo").await.tenant("demo".parse().expect("a name"));
    let bucket = tenant.bucket(tests::BUCKET.parse().expect("a name"));
    let put = async || tests::put(&bucket, "replaced", tests::Content::new(1, 1_000_000)).await;
    let mut puts = 0;
    let refusal = loop {
        match put().await {
            Ok(_) => puts += 1,
            Err(error) => break error,
        }
        assert!(puts < 400, "the disks cannot hold this much");
    };
    assert!(refusal.to_string().contains("no room for more deleted data"), "{refusal}");
    assert_eq!(cadole::Error::from(refusal).remedy(), cadole::Remedy::AskOperator);
    cluster.run("tenant purge demo --yes").ok();
    eventually("the tenant can write again", async || put().await.ok()).await;
}

/// An intruder destroys all he can. The alarm names his key, four commands undo everything, and another tenant notices nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_attack_is_noticed_stopped_and_undone() {
    let rehearsal = Rehearsal::start().await;
    let cluster = &rehearsal.cluster;
    cluster.run("tenant create dijon").ok();
    cluster.run("tenant quota dijon --bytes 10MB").ok();
    let [own, stolen] = [(); 2].map(|()| cluster.json("--tenant dijon s3 key add --preset full"));
    rehearsal.s3("friday", &own);
    let other = cluster.client("tenant/demo").await.tenant("demo".parse().expect("a name"));
    let other = other.bucket(tests::BUCKET.parse().expect("a name"));
    let writer = Load::writers(
        std::slice::from_ref(&other),
        rehearsal.fill(&other).await,
        &[8_000],
        Duration::from_millis(200),
    );

    let refusal = rehearsal.s3("attack", &stolen).out;
    assert!(refusal.contains("no room for more deleted data"), "{refusal}");
    let problems = cluster.problems();
    let alarm = problems.iter().find(|problem| problem["code"] == "MASS_DELETION").expect("the alarm");
    assert!(alarm.to_string().contains(text(&stolen["id"])), "{alarm}");
    let incident = cluster.json("incident dijon");
    assert_eq!(incident["actors"][0]["actor"]["access_key"], stolen["id"]);
    // The intruder's first settings weaken nothing, so only the plan of the advised restore leads to their time.
    let advised = text(&incident["undo"]).trim_start_matches("clusterctl ");
    let plan = cluster.run(&format!("{advised} --dry-run")).ok().out;
    let (_, earlier) = plan.split_once("if the attack began with that").expect(&plan);
    let time = earlier.split_whitespace().skip_while(|word| *word != "--since").nth(1).expect("a time");
    eprintln!("{}", cluster.run("incident dijon").ok().out);
    cluster.run(&format!("--tenant dijon undelete share --as-of {time} --yes")).failed_with(&[
        "READ-ME",
        "after 1 day",
        "clusterctl tenant restore dijon",
    ]);

    let late = text(&incident["restore"]).trim_start_matches("clusterctl ");
    let plan = cluster.run(&format!("{late} --dry-run")).ok().out;
    assert!(plan.contains("is not undone"), "{plan}");

    let commands = runbook("operators/emergencies/attack-on-a-tenant.md", "A stolen access key", time);
    let changing = commands.iter().filter(|command| !command.starts_with("tenant incident"));
    assert!((1..=4).contains(&changing.count()), "{commands:?}");
    for command in commands {
        let said = cluster.run(&command.replace(EXAMPLE_KEY, text(&stolen["id"]))).ok();
        eprintln!("{command}\n{}{}", said.err, said.out);
        assert_eq!(
            command.starts_with("tenant thaw"),
            said.err.contains("expiry resumes in dijon/share: \"town\"")
        );
    }
    cluster.run(&format!("s3 key rm {}", text(&stolen["id"]))).ok();
    rehearsal.s3("monday", &own);
    assert!(cluster.problems().iter().all(|problem| problem["code"] != "MASS_DELETION"));
    writer.finish("the other tenant").await.check(&other, "after the attack").await;

    purge_and_copy(cluster, time).await;
    limit_deletions(cluster, text(&own["id"]));
    add_keys_with_mistakes(cluster);
}

/// A key for a missing bucket gets a warning, and an expiry that overflows the clock is refused.
fn add_keys_with_mistakes(cluster: &TestCluster) {
    cluster.run("--tenant dijon s3 key add --days 999999999999").failed_with(&["too large", "--days 0"]);
    let early = cluster.run("--tenant dijon s3 key add --preset backup --bucket missing").ok();
    assert!(early.err.contains("there is no bucket missing"), "{}", early.err);
}

/// A purge ends the refusal of writes. A copy of a bucket has the objects of that time.
async fn purge_and_copy(cluster: &TestCluster, time: &str) {
    let copied =
        cluster.json(&format!("restore dijon --as-of {time} --bucket archive --into evidence --yes"));
    assert_eq!(copied["task"]["restore"]["counts"]["objects"], 2, "{copied}");
    cluster.run("--tenant dijon object stat evidence/minutes").ok();
    cluster.run("purge dijon").failed_with(&["destroys", "share", "--yes"]);
    assert!(cluster.json("purge dijon --yes")["bytes"].as_u64() > Some(1_000_000));
    let is_purged = async || (cluster.json("incident dijon")["deleted_versions"] == 0).then_some(());
    eventually("the intruder's versions are purged", is_purged).await;
    let plan = cluster.run(&format!("restore dijon --as-of {time} --dry-run")).ok().out;
    assert!(plan.contains("are purged"), "{plan}");
}

/// The deletion that exceeds a tenant's limit is its last one.
fn limit_deletions(cluster: &TestCluster, key: &str) {
    let run = |line: &str| cluster.run(&format!("--tenant dijon {line}"));
    run(&format!("s3 key limit {key} --deleted-bytes 2MB")).ok();
    run(&format!("s3 key suspend {key}")).ok();
    let listed = &cluster.json("--tenant dijon s3 key ls")[0];
    assert_eq!(listed["deleted_limit"], json!({ "bytes": 2_000_000, "versions": null, "then": "suspend" }));
    assert!(listed["suspended_ms"].is_u64(), "{listed}");
    assert_eq!(cluster.json("--tenant dijon bucket expiry share --remove town")["rules"], json!([]));
    run("tenant limit dijon --deleted-versions 1").ok();
    run("object rm share/letters/0").ok();
    run("object rm share/letters/1").ok();
    run("object rm share/letters/2").failed_with(&["frozen", "its limit"]);
    run("purge dijon --yes").failed_with(&["frozen"]);
    assert_eq!(cluster.json("thaw --all")["thawed"], json!(["dijon"]));
}

/// Under the two-person rule, one operator stops the thief of a tenant's certificate and of her own, by the runbooks.
#[tokio::test(flavor = "multi_thread")]
async fn stolen_certificates_are_stopped() {
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    let issue = |role: &str, id: &str, out: &str| {
        let line = format!("ca issue --dir ca --role {role} --id {id} --out {out}");
        cluster.cadoled(&line).ok();
        format!("{out}/{role}-{id}")
    };
    let run_as = |files: &str, line: &str| {
        let mut command = cluster.clusterctl();
        command.env("CADOLE_CERTIFICATE", format!("{files}.crt")).env("CADOLE_KEY", format!("{files}.key"));
        program::run(command.current_dir(cluster.path()).args(line.split(' ')))
    };
    let stat = "--tenant dijon object stat share/budget";
    let wait_until_revoked = async |files: &str| {
        eventually("the thief is refused", async || {
            run_as(files, stat).err.contains("revoked").then_some(())
        })
        .await;
    };
    cluster.run("protect two-persons --yes").ok();
    cluster.run("tenant create dijon").ok();
    cluster.run("--tenant dijon bucket create share --profile rs-4-2").ok();
    cluster.run("--tenant dijon object put cluster.toml share/budget").ok();

    let thief = issue("tenant", "dijon", "stolen");
    run_as(&thief, "--tenant dijon object rm share/budget").ok();
    let actor = &cluster.json("incident dijon")["actors"][0];
    assert_eq!(actor["actor"]["identity"], "tenant/dijon");
    let time = Timestamp::from_millis(actor["first_ms"].as_u64().expect("a time") - 1).to_exact_string();
    cluster.run("--tenant demo cert revoke-all tenant/dijon --yes").failed_with(&["belongs to tenant dijon"]);
    cluster.run("cert revoke-all tenant/djion --yes").failed_with(&["no tenant djion"]);
    for command in runbook("operators/protection/certificates.md", "A stolen tenant certificate", &time) {
        cluster.run(&command).ok();
    }
    wait_until_revoked(&thief).await;
    run_as(&issue("tenant", "dijon", "certs"), stat).ok();

    let (thief, alice) = (issue("operator", "alice", "stolen"), issue("operator", "alice", "certs"));
    for line in ["cert revoke certs/meta-1.crt --yes", "protect full-disks purge-early --yes"] {
        assert_eq!(run_as(&thief, line).code, Some(6), "{line} waits for a second operator");
    }
    for command in runbook("operators/protection/certificates.md", "A stolen operator certificate", &time) {
        run_as(&alice, &command).ok();
    }
    wait_until_revoked(&thief).await;
    run_as(&alice, "--tenant dijon object rm share/budget").failed_with(&["frozen"]);
}
