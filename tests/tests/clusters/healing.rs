//! Operator tasks on a running cluster: drain and remove a node, rebalance disks, replace a dead disk, and scrub.
//! Meanwhile clients write, and the metadata leader and `clusterctl` are killed.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use launcher::Shape;
use serde_json::Value;
use tests::program::{self, Said};
use tests::{Ledger, Load, TestCluster, shape, shards};

/// Longest duration of a task, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(200);

/// A client that pauses after each put, so that small disks do not fill up.
async fn writer(cluster: &TestCluster, ledger: Ledger, pause: Duration) -> Load {
    Load::writers(&cluster.buckets(1).await, ledger, &tests::SIZES, pause)
}

async fn fill(cluster: &TestCluster, count: usize, size: u64) -> Ledger {
    let ledger = Ledger::default();
    ledger.fill(&cluster.bucket().await, vec![size; count], 4).await;
    ledger
}

fn ctl(cluster: &TestCluster, arguments: &str) -> Command {
    let mut command = cluster.clusterctl();
    command.args(arguments.split_whitespace());
    command
}

/// Runs `clusterctl` to its end without blocking the other tasks of the test.
async fn run_beside(cluster: &TestCluster, arguments: &str) -> Said {
    let mut command = ctl(cluster, arguments);
    let start = Instant::now();
    let said = tokio::task::spawn_blocking(move || program::run(&mut command)).await.expect("it ran");
    eprintln!("clusterctl {arguments}: after {} ms, {:?}", start.elapsed().as_millis(), said.code);
    said
}

fn spawn(cluster: &TestCluster, arguments: &str) -> Child {
    let mut command = ctl(cluster, arguments);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().expect("the program starts")
}

/// Kills a `clusterctl` that waits for a task, and then the metadata leader. Returns the name of the leader.
async fn kill_who_waits(cluster: &TestCluster, mut waiting: Child) -> String {
    waiting.kill().expect("killed");
    waiting.wait().expect("reaped");
    let leader = cluster.leader(&cluster.operator().await).await;
    cluster.kill(&leader);
    leader
}

/// The latest task of this kind; `None` if there is none, or no server answers.
fn task(cluster: &TestCluster, kind: &str) -> Option<Value> {
    let said = cluster.run("task ls --json");
    let tasks = if said.code == Some(0) { said.json() } else { Value::Null };
    let mut found = tasks.as_array().into_iter().flatten().filter(|task| task["kind"] == kind);
    found.next_back().cloned()
}

async fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < TIMEOUT, "waited in vain until {what}");
        tokio::time::sleep(POLL).await;
    }
    eprintln!("{what}: after {} ms", start.elapsed().as_millis());
}

fn disks_of(cluster: &TestCluster, node: u64) -> Vec<Value> {
    let disks = cluster.json("disk ls");
    disks.as_array().expect("disks").iter().filter(|disk| disk["node"] == node).cloned().collect()
}

/// A node is drained while clients write. `clusterctl` and the metadata leader are killed in the middle. The same
/// command finds the existing task, whose progress has not fallen, and ends with no shards left on the node. Then the
/// node can be removed, which was refused before.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_drained_and_removed() {
    let cluster = TestCluster::start(shape()).await;
    let ledger = fill(&cluster, 40, 2_000_000).await;
    let writer = writer(&cluster, ledger, Duration::ZERO).await;

    cluster.run("node rm 1 --yes").failed_with(&["clusterctl node drain 1"]);
    cluster.run("node drain 1").failed_with(&["--yes"]);
    let plan = cluster.json("node drain 1 --dry-run");
    assert!(plan["plan"]["slots"].as_u64() > Some(0), "{plan}");
    assert_eq!(task(&cluster, "drain-node"), None);

    let first = spawn(&cluster, "node drain 1 --yes --limit 1MiB/s");
    let done = |task: &Value| task["slots_done"].as_u64().unwrap_or_default();
    wait_until("some slots have moved", || task(&cluster, "drain-node").is_some_and(|task| done(&task) > 0))
        .await;
    let before = task(&cluster, "drain-node").expect("it goes on");
    assert_eq!(before["state"], "running", "{before}");
    let leader = kill_who_waits(&cluster, first).await;
    let said = run_beside(&cluster, "node drain 1 --yes --limit 0").await.ok();
    assert!(said.err.contains("is under way already"), "{}", said.err);
    cluster.start_again(&leader);
    let after = task(&cluster, "drain-node").expect("it is remembered");
    assert_eq!((&after["id"], &after["state"]), (&before["id"], &Value::from("done")), "{after}");
    assert!(done(&after) >= done(&before), "{before} {after}");
    for disk in disks_of(&cluster, 1) {
        assert_eq!((&disk["slots"], &disk["duty"]), (&Value::from(0), &Value::from("draining")), "{disk}");
    }
    let again = cluster.run("node drain 1 --yes").ok();
    assert!(again.out.contains("drained already"), "{}", again.out);

    cluster.run("node rm 1 --yes").failed_with(&["stop its daemon"]);
    cluster.stop("node-1");
    wait_until("the node is removed", || cluster.run("node rm 1 --yes").code == Some(0)).await;
    let ledger = writer.finish("a node was drained and removed").await;
    run_beside(&cluster, "status --wait 120").await.ok();
    cluster.run("health").ok();
    ledger.check(&cluster.bucket().await, "without the node").await;
}

/// Three nodes join. A rebalance is planned, started slowly, paused, resumed and accelerated, and fills the new nodes
/// while clients write. Meanwhile the waiting `clusterctl` and the metadata leader are killed. A second rebalance has
/// nothing to do.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it is slow, and the simulator and the chaos test make the same faults"]
async fn disks_are_rebalanced_after_nodes_join() {
    let cluster = TestCluster::make(shape()).await;
    cluster.limit_disks("256MiB");
    cluster.launch().await;
    let ledger = fill(&cluster, 60, 5_000_000).await;
    for (id, rack) in [(7, "rack-1"), (8, "rack-2"), (9, "rack-3")] {
        cluster.add_node(id, rack);
        cluster.spawn(&format!("node-{id}"));
    }
    wait_until("the new nodes serve", || {
        let disks = cluster.json("disk ls");
        disks.as_array().expect("disks").iter().filter(|disk| disk["health"] == "up").count() == 18
    })
    .await;
    let writer = writer(&cluster, ledger, Duration::from_millis(200)).await;

    cluster.run("rebalance").failed_with(&["--yes"]);
    let plan = cluster.json("rebalance --dry-run");
    let (before, after) = (&plan["plan"]["before"], &plan["plan"]["after"]);
    assert_eq!(before["emptiest_permille"], 0, "{plan}");
    assert!(
        after["emptiest_permille"].as_u64() > Some(0) && plan["plan"]["bytes"].as_u64() > Some(0),
        "{plan}"
    );
    cluster.run("rebalance --yes --no-wait --limit 1MiB/s").ok();
    let paused = cluster.json("rebalance pause");
    assert_eq!(paused["state"], "paused", "{paused}");
    let shown = cluster.run("rebalance status").ok();
    assert!(shown.out.contains("paused") && shown.out.contains("task resume"), "{}", shown.out);
    assert_eq!(cluster.json("rebalance resume")["state"], "running");
    // At this rate, the task outlasts the election.
    let limited = cluster.json(&format!("task limit {} 2MB/s", paused["id"]));
    assert_eq!(limited["limit_bytes_per_s"], 2_000_000);
    let leader = kill_who_waits(&cluster, spawn(&cluster, "rebalance --yes")).await;
    let said = run_beside(&cluster, "rebalance --yes --limit 200MB/s").await.ok();
    assert!(said.err.contains("is under way already"), "{}", said.err);
    cluster.start_again(&leader);
    let ledger = writer.finish("disks were rebalanced").await;
    let done = cluster.json("rebalance status");
    assert_eq!(done["state"], "done", "{done}");
    eprintln!("{} bytes planned, {} moved", plan["plan"]["bytes"], done["bytes_done"]);
    for id in [7, 8, 9] {
        let slots: u64 = disks_of(&cluster, id).iter().filter_map(|disk| disk["slots"].as_u64()).sum();
        assert!(slots > 0, "node {id} has no slot");
    }
    cluster.run("rebalance --dry-run").ok();
    cluster.run("rebalance cancel").failed_with(&["no rebalance is running"]);
    run_beside(&cluster, "status --wait 120").await.ok();
    ledger.check(&cluster.bucket().await, "rebalanced").await;
}

/// A disk dies with all its shards. `disk replace` names the next step, then waits for the new disk and for full
/// redundancy. It is killed together with the metadata leader, and the same command continues the task. The old disk is
/// retired. Running the command once more finds everything done.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_disk_is_replaced() {
    let cluster = TestCluster::start(shape()).await;
    let ledger = fill(&cluster, 20, 1_500_000).await;
    let old = disks_of(&cluster, 1)[0].clone();
    cluster.kill("node-1");
    let path = cluster.path().join("node-1").join(old["name"].as_str().expect("a name"));
    std::fs::remove_dir_all(&path).expect("the disk dies");
    let plan = cluster.run(&format!("disk replace {} --dry-run", old["id"])).ok();
    assert!(plan.err.contains("cadoled setup disks "), "{}", plan.err);
    assert_eq!(task(&cluster, "replace-disk"), None);
    std::fs::create_dir(&path).expect("a new disk");
    cluster.start_again("node-1");
    let replace = format!("disk replace {} --yes", old["id"]);
    let first = spawn(&cluster, &replace);
    wait_until("the disk is given up", || task(&cluster, "replace-disk").is_some()).await;
    let leader = kill_who_waits(&cluster, first).await;
    let said = run_beside(&cluster, &replace).await.ok();
    assert!(said.out.contains("is replaced by disk"), "{}", said.out);
    cluster.start_again(&leader);
    let again = cluster.json(&format!("disk replace {}", old["id"]));
    assert_ne!(again["new_disk"], old["id"], "{again}");
    let disks = disks_of(&cluster, 1);
    let found = disks.iter().find(|disk| disk["id"] == old["id"]).expect("it is remembered");
    assert_eq!((&found["duty"], &found["slots"]), (&Value::from("retired"), &Value::from(0)), "{found}");
    run_beside(&cluster, "status --wait 120").await.ok();
    ledger.check(&cluster.bucket().await, "with the new disk").await;
}

/// A shard is damaged on a disk that was verified before. An operator scrubs all disks; `clusterctl`, the metadata leader and the
/// node of the shard are killed meanwhile. The same command finds its task, which ends after the damage was found and repaired,
/// and a restarted node still knows which shards it has verified.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it is slow, and the simulator and the chaos test make the same faults"]
async fn a_scrub_finds_what_has_rotted() {
    // A node scrubs at most 20 groups per second, whatever their size.
    let cluster = TestCluster::start(Shape { disks: 1, ..shape() }).await;
    let ledger = fill(&cluster, 12, 2_000_000).await;
    let read =
        |cluster: &TestCluster| cluster.json("scrub status")["disks"].as_array().expect("disks").clone();
    let is_known = |disk: &Value| disk["whole_since_ms"].is_u64();
    wait_until("every disk was read", || read(&cluster).iter().all(is_known)).await;
    let victim = shards::all(cluster.path()).into_iter().next().expect("there are shards");
    victim.damage(shards::HEADER_BYTES + 1234);

    let first = spawn(&cluster, "scrub start --deep --limit 1MiB/s");
    let done = |task: &Value| task["bytes_done"].as_u64().unwrap_or_default();
    wait_until("something was read", || task(&cluster, "scrub").is_some_and(|task| done(&task) > 0)).await;
    let before = task(&cluster, "scrub").expect("it goes on");
    let leader = kill_who_waits(&cluster, first).await;
    cluster.kill(&victim.node);
    cluster.start_again(&victim.node);
    let said = run_beside(&cluster, "scrub start --deep --limit 0").await.ok();
    assert!(said.err.contains("is under way already"), "{}", said.err);
    assert!(said.out.contains("found damaged"), "{}", said.out);
    cluster.start_again(&leader);
    let after = task(&cluster, "scrub").expect("it is remembered");
    assert_eq!((&after["id"], &after["state"]), (&before["id"], &Value::from("done")), "{after}");
    assert!(done(&after) >= done(&before), "{before} {after}");

    let since = |disk: &Value| disk["whole_since_ms"].as_u64();
    let latest = read(&cluster).iter().filter_map(since).max();
    cluster.stop(&victim.node);
    cluster.start_again(&victim.node);
    run_beside(&cluster, "status --wait 120").await.ok();
    wait_until("every disk is known", || read(&cluster).iter().all(is_known)).await;
    assert!(read(&cluster).iter().all(|disk| since(disk) <= latest), "what was read was forgotten");
    let health = cluster.run("health").ok();
    assert!(health.out.contains("healthy: every node and disk answers"), "{}", health.out);
    ledger.check(&cluster.bucket().await, "after the scrub").await;
}
