//! Certificates that expire, and are renewed under running daemons.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use launcher::Shape;
use rustix::process::Signal;
use tests::program::Running;
use tests::{TestCluster, eventually, peer, program, shape};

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
    let cluster = TestCluster::make(shape()).await;
    let socket = cluster.path().join("syslog");
    let syslog = UnixDatagram::bind(&socket).expect("a socket");
    for name in cluster.names("metas") {
        cluster.set(&name, &format!("meta.syslog = {socket:?}"));
    }
    cluster.launch().await;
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
    assert!(cluster.log_of("node-1").contains("cannot be used"));
    assert_eq!(pids(), before, "no daemon has ended");

    // A reload also sends the newest hash of the audit.
    let mut message = [0; 512];
    syslog.set_read_timeout(Some(tests::TIMEOUT)).expect("a timeout");
    let length = syslog.recv(&mut message).expect("a message");
    let anchor =
        str::from_utf8(&message[..length]).ok().and_then(|text| text.rsplit(' ').next()).expect("an anchor");
    program::run(cluster.clusterctl().args(["audit", "verify", "--anchor", anchor])).ok();
}

/// Starts the authority's server, and returns its address.
async fn start_authority(cluster: &TestCluster, flags: &[&str]) -> (Running, String) {
    let log = cluster.path().join("authority.log");
    let mut command = Command::new(program::path("cadoled"));
    command.current_dir(cluster.path()).args(["ca", "serve", "--listen", "127.0.0.1:0"]).args(flags);
    let authority = Running::start(command.stderr(std::fs::File::create(&log).expect("a log")));
    let address = eventually("the authority serves", async || {
        Some(std::fs::read_to_string(&log).ok()?.split_once("address=")?.1.split_once('\n')?.0.to_owned())
    })
    .await;
    (authority, address)
}

/// The puller renews both certificates, serves metrics, logs JSON, and ends at a signal. No other reader is renewed.
#[tokio::test(flavor = "multi_thread")]
async fn a_puller_is_a_daemon() {
    let cluster = TestCluster::start(Shape { metas: 1, ..shape() }).await;
    let (_authority, address) = start_authority(&cluster, &["--renew-reader", "vault-1"]).await;
    let day = Duration::from_hours(24);
    let aging = |identity| peer::issue_from(&cluster.ca(), identity, SystemTime::now() - 80 * day, 90 * day);
    let [importer, reader] = ["importer/vault-1", "reader/vault-1"].map(|identity| {
        let os::CredentialPaths { ca, certificate, key } = aging(identity);
        let file = cluster.path().join(identity.replace('/', "-") + ".toml");
        let meta = cluster.address("meta-1");
        let text =
            format!("metas = [{meta:?}]\n[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {key:?}\n");
        std::fs::write(&file, text).expect("written");
        file
    });
    let log = cluster.path().join("puller.log");
    let metrics = tests::free_address();
    let mut command = Command::new(program::path("clusterctl"));
    command.arg("--config").arg(importer).args(["vault", "pull", "--json-log", "--from"]).arg(reader);
    command.args(["--metrics", &metrics, "--authority", &address, "--source-authority", &address]);
    let mut puller = Running::start(command.stderr(std::fs::File::create(&log).expect("a log")));
    let log = || std::fs::read_to_string(&log).expect("a log");
    eventually("both are renewed", async || {
        (log().matches("certificate renewed").count() == 2).then_some(())
    })
    .await;

    let mut stream = std::net::TcpStream::connect(&metrics).expect("connected");
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").expect("sent");
    let page = std::io::read_to_string(stream).expect("metrics");
    assert!(
        page.contains("importer/vault-1") && page.contains("cadole_puller_copied_bytes_total 0"),
        "{page}"
    );
    puller.signal(Signal::HUP);
    eventually("it has reloaded", async || log().find("already in use")).await;
    puller.signal(Signal::TERM);
    assert!(eventually("it has ended", async || puller.ended()).await.success());
    assert!(log().lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()), "{}", log());

    let other = aging("reader/restore").credentials().expect("credentials");
    let refusal = os::ca::renew(&address, &other).await.expect_err("refused");
    assert!(refusal.to_string().contains("--renew-reader restore"), "{refusal}");
}

/// Backups read the certificate of a metadata server through its group.
#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_keeps_the_mode_of_the_file() {
    let cluster = TestCluster::make(Shape { metas: 1, ..shape() }).await;
    let (_authority, address) = start_authority(&cluster, &[]).await;
    let day = Duration::from_hours(24);
    let paths = peer::issue_from(&cluster.ca(), "meta/1", SystemTime::now() - 80 * day, 90 * day);
    let before = std::fs::read(&paths.certificate).expect("a certificate");
    std::fs::set_permissions(&paths.certificate, Permissions::from_mode(0o660)).expect("changed");

    os::ca::renew(&address, &paths.credentials().expect("credentials")).await.expect("renewed");
    assert_ne!(std::fs::read(&paths.certificate).expect("a certificate"), before);
    assert_eq!(paths.certificate.metadata().expect("a file").permissions().mode() & 0o777, 0o660);
}

/// A token gets one node its certificate. A daemon renews an aging certificate by itself, under the same serial number.
#[tokio::test(flavor = "multi_thread")]
async fn the_authority_serves_nodes() {
    let cluster = TestCluster::make(Shape { metas: 1, disks: 1, ..shape() }).await;
    let (_authority, address) = start_authority(&cluster, &[]).await;
    let files = |node| ["crt", "key"].map(|kind| cluster.path().join(format!("certs/node-{node}.{kind}")));
    let join = |token: &str| {
        files(1).iter().for_each(|file| drop(std::fs::remove_file(file)));
        std::fs::write(cluster.path().join("token"), token).expect("written");
        cluster.cadoled("join --config node-1/node.toml --token-file token")
    };
    let token = |node| cluster.cadoled(&format!("ca token --node {node} --address {address}")).ok().out;
    join(&token(2)).failed_with(&["is for node/2"]);
    let first = token(1);
    join(&token(2).replace("node/2", "node/1")).failed_with(&["does not know this token"]);
    join(&first).ok();
    join(&first).failed_with(&["another machine has used the token"]);
    join(&format!("\u{feff}{}\r\n", token(1).trim())).ok();

    let day = Duration::from_hours(24);
    let aging = peer::issue_from(&cluster.ca(), "node/2", SystemTime::now() - 80 * day, 90 * day);
    for (from, to) in [&aging.certificate, &aging.key].into_iter().zip(files(2)) {
        std::fs::copy(from, to).expect("copied");
    }
    cluster.set("node-2", &format!("network.authority = '{address}'"));
    cluster.launch().await;
    eventually("the node has renewed", async || cluster.log_of("node-2").find("certificate renewed")).await;
    wait_until_ending(&cluster, &[]).await;
    assert_eq!(
        os::Certificate::open(&files(2)[0]).expect("a certificate").serial.to_wire(),
        peer::serial(&aging)
    );
}
