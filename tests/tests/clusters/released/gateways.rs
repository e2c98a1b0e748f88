//! The gateways of a released cluster, and the S3 clients of `tests/s3/released.py`.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use tests::{TestCluster, eventually, free_address, program};

/// The gateways that serve a cluster.
pub(super) struct Gateways {
    /// The variables that `cadoled dev` wrote for S3 clients.
    variables: BTreeMap<String, String>,
    endpoints: Vec<String>,
}

impl Gateways {
    /// The gateway that `cadoled dev` has started.
    pub(super) fn of_dev(cluster: &TestCluster) -> Self {
        let variables = cluster.s3_variables();
        Self { endpoints: vec![variables["AWS_ENDPOINT_URL"].clone()], variables }
    }

    /// Starts the gateway that lies beside the `released` daemon, and the current gateway with the same settings.
    pub(super) async fn start(cluster: &TestCluster, released: &Path) -> Self {
        let mut gateways = Self::of_dev(cluster);
        let first = &cluster.layout().gateways[0].address;
        let second = free_address();
        let home = cluster.path().join("s3-2");
        fs::create_dir(&home).expect("made");
        for file in ["s3.toml", "sealing.key"] {
            fs::copy(cluster.path().join("s3-1").join(file), home.join(file)).expect("copied");
        }
        let daemon = cluster.daemon("s3-2");
        daemon.set(&format!("listen = {second:?}")).expect("set");
        // The API for the portal has an address of its own.
        if launcher::read_toml(&daemon.config()).expect("a configuration").contains_key("portal") {
            daemon.set(&format!("portal.listen = {:?}", free_address())).expect("set");
        }
        cluster.spawn_as("s3-1", released);
        cluster.spawn("s3-2");
        for address in [first, &second] {
            eventually("a gateway listens", async || TcpStream::connect(address).ok()).await;
        }
        gateways.endpoints.push(format!("http://{second}"));
        gateways
    }

    /// Each gateway returns the versions of `list` as the released version stored them.
    pub(super) fn compare(&self, list: &Path) {
        let list = std::path::absolute(list).expect("a path");
        program::run(self.python("released.Stored").env("VERSIONS", list)).ok();
    }

    /// Each gateway writes objects, and the next one reads them.
    pub(super) fn exchange(&self) {
        program::run(&mut self.python("released.Exchange")).ok();
    }

    /// The released gateway knows no networks, so it has to refuse a key that is bound to some.
    pub(super) fn refuse_bound_keys(&self, cluster: &TestCluster) {
        let added = cluster.run("--json s3 key add --from 127.0.0.1");
        if added.code != Some(0) {
            return added.failed_with(&["a sealing key of 0.2 cannot seal networks"]);
        }
        let key = added.json();
        let mut python = self.python("released.Bound");
        python.env("AWS_ACCESS_KEY_ID", key["id"].as_str().expect("an id"));
        python.env("AWS_SECRET_ACCESS_KEY", key["secret"].as_str().expect("a secret"));
        program::run(&mut python).ok();
    }

    /// `health` names the released gateway, which counts no reads, until it is upgraded.
    pub(super) async fn follow_advice_to_upgrade(&self, cluster: &TestCluster) {
        let is_named = || cluster.run("health").out.contains("GATEWAY_OLD");
        // An idle gateway of 0.2 sends nothing.
        self.exchange();
        eventually("health names the old gateway", async || is_named().then_some(())).await;
        cluster.stop("s3-1");
        cluster.spawn("s3-1");
        eventually("health names it no longer", async || (!is_named()).then_some(())).await;
    }

    /// Debian's Python with these tests, isolated from the settings of the machine.
    fn python(&self, tests: &str) -> Command {
        let mut python = Command::new("/usr/bin/python3");
        python.args(["-B", "-W", "ignore::ResourceWarning", "-m", "unittest", tests]);
        python.current_dir(tests::directory().join("s3"));
        python.env_clear().env("HOME", "/nonexistent").envs(&self.variables);
        python.env("ENDPOINTS", self.endpoints.join(" "));
        python
    }
}
