//! Certificates that expire, and are renewed under running daemons.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tests::{TestCluster, program, shape};

/// Replaces the certificate of a daemon or of the operator with a new one.
fn issue(cluster: &TestCluster, role: &str, id: &str, days: u32) {
    let mut command = Command::new(program::path("cadoled"));
    command.args(["ca", "issue", "--role", role, "--id", id, "--days", &days.to_string()]);
    program::run(command.arg("--dir").arg(cluster.ca()).arg("--out").arg(cluster.path().join("certs"))).ok();
}

/// The certificates that `clusterctl health` reports as a problem.
fn ending(cluster: &TestCluster) -> BTreeSet<String> {
    let problems = cluster.problems();
    let ending = problems.iter().filter(|problem| problem["code"] == "CERTIFICATE_ENDS");
    let text = |problem: &serde_json::Value| problem["what"].as_str().unwrap_or_default().to_owned();
    ending.map(|problem| text(problem).split(" expires at").next().unwrap_or_default().to_owned()).collect()
}

async fn wait_until_ending(cluster: &TestCluster, expected: &[&str]) {
    let expected = expected.iter().map(|holder| format!("the certificate of {holder}")).collect();
    let start = Instant::now();
    while ending(cluster) != expected {
        assert!(start.elapsed() < Duration::from_secs(60), "{:?}, expected {expected:?}", ending(cluster));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Daemons load a new certificate at SIGHUP without a restart, and keep the old one if the new one is unusable.
/// `clusterctl health` names each certificate that expires soon, including the operator's.
#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_renewed_under_running_daemons() {
    let cluster = TestCluster::start(shape()).await;
    let hang_up = || cluster.names("all").iter().for_each(|name| cluster.daemon(name).signal(Signal::HUP));
    let pids = || cluster.names("all").iter().map(|name| cluster.daemon(name).pid()).collect::<Vec<_>>();
    let before = pids();
    assert!(before.iter().all(Option::is_some) && ending(&cluster).is_empty());

    for (role, id) in [("meta", "2"), ("node", "1"), ("operator", "developer")] {
        issue(&cluster, role, id, 12);
    }
    hang_up();
    let soon = ["metadata server 2", "node 1", "operator developer, which you use,"];
    wait_until_ending(&cluster, &soon).await;
    assert!(cluster.log_of("node-1").contains("certificate renewed"));

    issue(&cluster, "meta", "2", 800);
    issue(&cluster, "operator", "developer", 800);
    std::fs::write(cluster.path().join("certs/node-1.crt"), "half a certif").expect("written");
    hang_up();
    wait_until_ending(&cluster, &["node 1"]).await;
    assert!(cluster.log_of("node-1").contains("of no use"));
    assert_eq!(pids(), before, "no daemon has ended");
}
