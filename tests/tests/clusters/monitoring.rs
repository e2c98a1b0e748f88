//! Metrics in Debian's Prometheus, the status page in a browser, and the forecasts of `clusterctl`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use launcher::Shape;
use proto::{Request, Role, wire};
use serde_json::{Value, json};
use tests::program::{self, Running, Said};
use tests::{Content, TestCluster, eventually, free_address, get, peer, put, shape};

fn deployed(path: &str) -> PathBuf {
    tests::directory().join("../deploy").join(path)
}

fn curl(arguments: &[&str]) -> Said {
    program::run(
        Command::new("curl")
            .args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*"])
            .args(arguments),
    )
}

/// The page as the browser has built it.
fn browse(cluster: &TestCluster, url: &str) -> String {
    let mut browser = Command::new("chromium");
    browser.args([
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-background-networking",
        "--no-proxy-server",
    ]);
    // The browser gets no name resolved, so it reaches nothing but the page.
    browser.arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1");
    browser.arg(format!("--user-data-dir={}", cluster.path().join("browser").display()));
    program::run(browser.args(["--dump-dom", url])).ok().out
}

struct Prometheus {
    address: String,
    _server: Running,
}

impl Prometheus {
    /// Starts a server with the deployed rules, which do not wait.
    fn start(directory: &Path, targets: Vec<&String>) -> Self {
        let rules = fs::read_to_string(deployed("prometheus/alerts.yml")).expect("the rules");
        let hasty = Vec::from_iter(rules.lines().filter(|line| !line.trim_start().starts_with("for:")));
        fs::write(directory.join("alerts.yml"), hasty.join("\n")).expect("written");
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" }, "rule_files": ["alerts.yml"],
            "scrape_configs": [{ "job_name": "cadole", "static_configs": [{ "targets": targets }] }],
        });
        fs::write(directory.join("prometheus.yml"), config.to_string()).expect("written");
        let (address, mut server) = (free_address(), Command::new(program::path("prometheus")));
        server.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=series",
            "--web.listen-address",
            &address,
        ]);
        Self { _server: Running::start(server.current_dir(directory).stderr(Stdio::null())), address }
    }

    fn ask(&self, path: &str, parameter: &str) -> Value {
        let said = curl(&[
            "--get",
            "--data-urlencode",
            parameter,
            &format!("http://{}/api/v1/{path}", self.address),
        ]);
        serde_json::from_str::<Value>(&said.out).unwrap_or_default()["data"].take()
    }

    async fn has_data(&self, query: &str) {
        eventually(query, async || self.ask("query", &format!("query={query}"))["result"].get(0).cloned())
            .await;
    }

    /// The annotations of an alert, once it fires.
    async fn alert(&self, name: &str) -> Value {
        let is_it = |alert: &Value| alert["labels"]["alertname"] == name && alert["state"] == "firing";
        let firing =
            async || self.ask("alerts", "")["alerts"].as_array()?.iter().find(|alert| is_it(alert)).cloned();
        eventually(name, firing).await["annotations"].take()
    }
}

#[test]
fn promtool_accepts_the_rules() {
    let mut promtool = Command::new(program::path("promtool"));
    program::run(promtool.args(["check", "rules", "--lint-fatal"]).arg(deployed("prometheus/alerts.yml")))
        .ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_reaches_the_pager_and_the_page() {
    let cluster = TestCluster::make(Shape { disks: 1, ..shape() }).await;
    let metrics = BTreeMap::from_iter(cluster.names("all").into_iter().map(|name| (name, free_address())));
    let (page, secure_page) = (free_address(), free_address());
    for (name, address) in &metrics {
        let more = match name.as_str() {
            "meta-1" => format!("page = {page:?}"),
            "meta-2" => format!(
                "page = {secure_page:?}\npage_certificate = \"../certs/meta-2.crt\"\npage_key = \"../certs/meta-2.key\""
            ),
            "meta-3" => String::new(),
            _ => "[power]\nsysfs = \"sys\"".to_owned(),
        };
        cluster.set(name, &format!("[monitor]\nmetrics = {address:?}\n{more}"));
    }
    let meter = cluster.path().join("node-1/sys/class/hwmon/hwmon0");
    fs::create_dir_all(&meter).expect("made");
    for (file, value) in [("name", "power_meter\n"), ("power1_average", "212000000\n")] {
        fs::write(meter.join(file), value).expect("written");
    }
    cluster.launch().await;
    let (bucket, prometheus) =
        (cluster.bucket().await, Prometheus::start(cluster.path(), metrics.values().collect()));
    put(&bucket, "secret name", Content::new(1, 1_000_000)).await.expect("a receipt");
    cluster.settle().await;
    get(&bucket, "missing").await.expect_err("no such object");
    prometheus.alert("CadoleNoBackup").await;
    for line in ["meta backup-key key", "meta backup . --key-file key", "scrub start"] {
        cluster.run(line).ok();
    }

    // The panels of the busiest tenants show only the last minute.
    get(&bucket, "secret name").await.expect("the object");
    let mut of_vaults = Vec::new();
    for file in ["grafana/cluster.json", "grafana/daemons.json"] {
        let dashboard: Value = serde_json::from_slice(&fs::read(deployed(file)).expect(file)).expect("JSON");
        for panel in dashboard["panels"].as_array().expect("panels") {
            for target in panel["targets"].as_array().expect("queries") {
                match target["expr"].as_str().expect("a query") {
                    query if query.contains("cadole_vault_") => of_vaults.push(query.to_owned()),
                    // This cluster has one site, so Prometheus can only say whether the query is valid.
                    query if query.contains("cadole_sites_") || query.contains("cadole_remote_") => {
                        prometheus.has_data(&format!("({query}) or vector(0)")).await;
                    }
                    query => prometheus.has_data(query).await,
                }
            }
        }
    }
    prometheus.has_data(r#"cadole_node_power_watts{node="1",source="meter"} == 212"#).await;
    prometheus.has_data(r#"count(max by (node) (cadole_node_power_watts{source="model"})) == 5"#).await;
    assert_eq!(cluster.json("energy")["total"]["watts"], 212.0 + 5.0 * 118.0);
    for address in metrics.values() {
        let text = curl(&[&format!("http://{address}/metrics")]).ok().out;
        assert!(
            text.ends_with("# EOF\n") && !text.contains("secret") && !text.contains("\"files\""),
            "{text}"
        );
    }
    let url = format!("http://{page}/");
    assert!(curl(&[&url]).ok().out.contains("<h1>The data is safe"));
    curl(&["--header", "Host: example.org", &url]).failed_with(&["403"]);
    curl(&["--data", "a", &url]).failed_with(&["405"]);
    only_viewers_read(&cluster, &secure_page).await;

    // Only the report of a vault brings its series, which name buckets.
    let reader = peer::Peer::of(&cluster.ca(), "reader/vault-1");
    let behind = vec![wire::BucketPoint { tenant: "demo".into(), ..Default::default() }];
    let report = Some(wire::VaultReport { time_ms: u64::MAX, behind, ..Default::default() });
    let (note, operator) =
        (wire::NoteVault { vault: String::new(), report }.into_call(), cluster.operator().await);
    eventually("the leader takes the report", async || {
        reader.call(&cluster.address(&cluster.leader(&operator).await), Role::Meta, note.clone()).await.ok()
    })
    .await;
    // Drills are known only at the vault itself.
    for query in of_vaults.iter().filter(|query| !query.contains("drill")) {
        prometheus.has_data(query).await;
    }

    let forecast = cluster.json("whatif --fail node=3 --rate 1kB/s");
    assert_eq!([&forecast["unreadable"]["bytes"], &forecast["degraded"]["bytes"]], [0, 1_000_000]);
    assert_eq!(forecast["repair"]["seconds"], 250);
    assert_eq!(cluster.json("whatif --fail rack=rack-1 --fail node=3")["unreadable"]["bytes"], 1_000_000);
    assert!(cluster.run("whatif --add node").ok().out.contains("a node in rack"));
    cluster.run("whatif --fail disk=99").failed_with(&["no disk 99"]);

    cluster.kill("node-3");
    let alert = prometheus.alert("CadoleNodeSilent").await;
    assert_eq!(alert["summary"], "node 3 in rack rack-2: A storage server does not answer.");
    assert_eq!(alert["runbook_url"], "file:///usr/share/doc/cadole/health.md#node_silent");
    assert_eq!(alert["command"], "clusterctl node ls");
    for (language, parts) in [
        ("en", ["rack rack-2, server 3", "<td>demo</td><td>1</td>"]),
        ("fr", ["armoire rack-2, serveur 3", "Qui utilise quoi"]),
    ] {
        let built = browse(&cluster, &format!("{url}?lang={language}"));
        assert!(parts.iter().all(|part| built.contains(part)) && !built.contains("<script"), "{built}");
    }
    ["meta-2", "meta-3"].iter().for_each(|name| cluster.kill(name));
    prometheus.alert("CadoleNoLeader").await;
    curl(&["--header", "Accept-Language: fr-FR, en;q=0.5", &url]).failed_with(&["503", "est inconnu"]);
}

/// Over HTTPS, the page needs the certificate of a viewer that is not revoked.
async fn only_viewers_read(cluster: &TestCluster, address: &str) {
    let (ca, route) = (cluster.ca().join("ca.crt"), format!("::{address}"));
    let read = |holder: Option<&os::CredentialPaths>| {
        let own = holder.map(|paths| [("--cert", &paths.certificate), ("--key", &paths.key)]);
        let files = own.into_iter().flatten().chain([("--cacert", &ca)]);
        let files = Vec::from_iter(files.flat_map(|(option, file)| [option, file.to_str().expect("a path")]));
        curl(&[&files[..], &["--connect-to", &route, "https://meta.cadole.internal/"]].concat())
    };
    let viewer = peer::issue(&cluster.ca(), "viewer/mayor");
    assert!(read(Some(&viewer)).ok().out.contains("<h1>The data is safe"));
    read(None).failed_with(&["403", "viewer"]);
    read(Some(&peer::issue(&cluster.ca(), "tenant/demo"))).failed_with(&["403"]);
    cluster.run(&format!("cert revoke {:x}", peer::serial(&viewer))).ok();
    eventually("the viewer is refused", async || read(Some(&viewer)).err.contains("403").then_some(())).await;
}
