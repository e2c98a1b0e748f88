//! S3 client programs work with the gateway of a real cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cadoled::dev::Access;
use launcher::Layout;
use tests::program::{self, Said};
use tests::{TestCluster, eventually, shape};

/// The directories of Debian's packages, so that the tests use known versions.
const PATH: &str = "/usr/bin:/bin";
/// The variables that choose the cases of the modules in `tests/s3`.
const CASES: [&str; 3] = ["CADOLE_LISTING_SEED", "CADOLE_LISTING_CASES", "CADOLE_OVERLOAD_SCALE"];

pub(crate) struct S3 {
    cluster: TestCluster,
    access: Access,
    variables: BTreeMap<String, String>,
    /// The home directory of the clients.
    home: PathBuf,
}

impl S3 {
    pub(crate) async fn start() -> Self {
        let cluster = TestCluster::start(shape()).await;
        let access = Access::open_or_make(cluster.path(), cluster.layout()).await.expect("an access key");
        cluster.spawn(&access.gateway);
        let began = Instant::now();
        while !access.is_served() {
            assert!(began.elapsed() < Duration::from_secs(60), "the gateway does not listen");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let variables = cluster.s3_variables();
        let home = cluster.path().join("clients");
        fs::create_dir(&home).expect("made");
        Self { cluster, access, variables, home }
    }

    /// A program with the endpoint and the access key of the gateway, isolated from other settings of the machine.
    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command.env_clear().env("PATH", PATH).env("HOME", &self.home).env("LC_ALL", "C.UTF-8");
        command.envs(&self.variables).env("TMPDIR", &self.home).current_dir(&self.home);
        command
    }

    fn run(&self, line: &str) -> Said {
        eprintln!("{line}");
        let mut words = line.split(' ');
        program::run(self.command(words.next().expect("a program")).args(words)).ok()
    }

    fn assert_no_alarm_for_theft(&self) {
        for problem in self.cluster.problems() {
            assert!(problem["code"] != "MASS_READ" && problem["code"] != "FOREIGN_ADDRESS", "{problem}");
        }
    }

    pub(crate) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).expect("set")
    }
}

/// Small files, empty files, a file with an unusual name, and one that needs several parts.
fn make_tree(dir: &Path) {
    fs::create_dir_all(dir.join("deep/er")).expect("made");
    for number in 0..40_u8 {
        fs::write(dir.join(format!("deep/{number}")), vec![number; usize::from(number) * 997])
            .expect("written");
    }
    fs::write(dir.join("deep/er/a + b%20ü.txt"), "odd").expect("written");
    let large: Vec<u8> =
        (0..20_000_000_u32).map(|place| (place.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    fs::write(dir.join("large"), large).expect("written");
}

fn same(one: &Path, other: &Path) {
    program::run(Command::new("diff").arg("-r").args([one, other])).ok();
}

/// Runs modules of `tests/s3`.
fn unit_tests(s3: &S3, modules: &[&str]) {
    let modules = prerequisites::selected(modules);
    if modules.is_empty() {
        return;
    }
    let mut python = s3.command("python3");
    python.args(["-B", "-W", "ignore::ResourceWarning", "-m", "unittest"]).args(&modules);
    python.current_dir(tests::directory().join("s3"));
    python.env("ENDPOINT", s3.variable("AWS_ENDPOINT_URL"));
    python.env("ACCESS_KEY", s3.variable("AWS_ACCESS_KEY_ID"));
    python.env("SECRET_KEY", s3.variable("AWS_SECRET_ACCESS_KEY"));
    python.env("CADOLE_CONFIG", Layout::clusterctl_config(s3.cluster.path()));
    python.env("GATEWAY_CONFIG", s3.cluster.config_of(&s3.access.gateway));
    // `cargo xtask` links the programs that it unpacks into the directory of Cadole's programs.
    let built = program::path("cadole-s3").parent().expect("a directory").to_owned();
    python.env("PATH", format!("{}:{PATH}:/usr/sbin", built.display()));
    python.env("NODE_PATH", built.join("node_modules"));
    python.envs(CASES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    eprintln!("{}: {}", modules.join(" "), program::run(&mut python).ok().err);
}

/// The modules share a cluster, to save the time of its start. At the end, the gateway loses the metadata servers, and
/// tells load balancers.
#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_keeps_its_promises() {
    let s3 = S3::start().await;
    unit_tests(&s3, &["listings", "uploads", "downloads", "forms", "inputs", "signatures", "limits.Limits"]);
    unit_tests(&s3, &["public", "habits"]);
    unit_tests(&s3, &["log", "browser", "proxies.Nginx", "clients.Usual"]);
    unit_tests(&s3, &["overload"]);

    let endpoint = s3.variable("AWS_ENDPOINT_URL");
    let ask = format!("curl --silent --output health --write-out %{{http_code}} {endpoint}/-/health");
    let health_is = async |status: &str| {
        let what = format!("the health check returns {status}");
        eventually(&what, async || (s3.run(&ask).out == status).then_some(())).await;
    };
    health_is("200").await;
    s3.cluster.kill("metas");
    health_is("503").await;
    s3.cluster.start_again("metas");
    health_is("200").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it waits for the gateway's deadlines"]
async fn stalled_clients_are_closed_and_slow_clients_are_served() {
    unit_tests(&S3::start().await, &["limits.Deadlines"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it needs mc, s5cmd, the SDK for JavaScript, pgBackRest and HAProxy"]
async fn more_programs_work() {
    let s3 = S3::start().await;
    unit_tests(&s3, &["clients.Nightly", "proxies.HaProxy"]);
    s3.assert_no_alarm_for_theft();
}

/// An operator who types only the commands that the product prints undoes an attack with two keys, and keeps the honest work.
#[tokio::test(flavor = "multi_thread")]
async fn an_intruder_is_undone_by_the_advice() {
    unit_tests(&S3::start().await, &["intruders"]);
}

/// A copy of a bucket through two gateways raises the alarm, ends at a limit, and is listed. A bound key works only from its networks.
#[tokio::test(flavor = "multi_thread")]
async fn a_theft_is_noticed_bounded_and_listed() {
    unit_tests(&S3::start().await, &["thefts"]);
}

/// With their recipes, five programs prune in one tenant without an alarm, and an attack beside them is named at once.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it runs pgBackRest, Litestream, the Docker registry, Delta Lake and restic for minutes"]
async fn programs_prune_side_by_side() {
    unit_tests(&S3::start().await, &["recipes"]);
}

/// `clusterctl import s3` copies from a real MinIO, and the gateway then gives the same answers.
#[tokio::test(flavor = "multi_thread")]
async fn buckets_are_imported_from_minio() {
    import_tests("imports.Usual").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it copies thousands of versions, and waits for a long outage"]
async fn long_imports_end() {
    import_tests("imports.Nightly").await;
}

async fn import_tests(class: &str) {
    if !program::path("cadole-s3").with_file_name("minio").exists() {
        return prerequisites::Prerequisite::Minio
            .skip("MinIO is missing: install micromamba, and type `cargo xtask test`");
    }
    unit_tests(&S3::start().await, &[class]);
}

/// A lock that was set through S3 holds against S3 clients and operators.
#[tokio::test(flavor = "multi_thread")]
async fn locks_hold() {
    let s3 = S3::start().await;
    unit_tests(&s3, &["locks"]);
    s3.cluster.run("tenant rm demo --with-objects --yes").failed_with(&["(locked)"]);
}

/// Requests that other stores answered incorrectly get the answers that clients expect.
#[tokio::test(flavor = "multi_thread")]
async fn requests_are_answered_as_clients_expect() {
    let s3 = S3::start().await;
    let operator = |line: &str| s3.cluster.run(line).ok();
    operator("protect grants");
    operator("bucket create full --profile rs-4-2");
    operator("bucket quota full --bytes 1MB");
    unit_tests(&s3, &["cases", "programs"]);
    let usage = operator("--json usage demo").json();
    let full = usage.as_array().expect("buckets").iter().find(|bucket| bucket["bucket"] == "full");
    assert_eq!(full.expect("listed")["total_bytes"], 0);
    let refused = s3.cluster.run("tenant rm demo");
    refused.failed_with(&["buckets", "clusterctl tenant rm demo --with-objects"]);
    let removed = operator("--json tenant rm demo --with-objects --yes").json();
    assert_eq!(removed["task"]["slots_done"], removed["task"]["slots_total"], "{removed:#}");
    assert_eq!(operator("--json usage").json().as_array().map(Vec::len), Some(0));
}

/// Objects that a gateway encrypted can be read only through a gateway. With its key, operators can also save them from the disks.
#[tokio::test(flavor = "multi_thread")]
async fn encrypted_objects_need_their_key() {
    let s3 = S3::start().await;
    unit_tests(&s3, &["encryption", "vectors"]);
    let home = &s3.home;
    make_tree(&home.join("tree"));
    let aws = format!("aws --endpoint-url {} s3", s3.variable("AWS_ENDPOINT_URL"));
    s3.run(&format!("{aws} mb s3://sealed"));
    s3.run(&format!("{aws} cp --quiet --recursive --sse AES256 tree s3://sealed"));
    s3.run(&format!("{aws} sync --quiet s3://sealed opened"));
    same(&home.join("tree"), &home.join("opened"));
    let past = s3.cluster.run("object get sealed/large -");
    past.failed_with(&["encrypted by an S3 gateway"]);

    let tenant_keys = home.join("tenant.keys");
    program::run(s3.cluster.clusterctl().args(["s3", "tenant-key", "export"]).arg(&tenant_keys)).ok();
    s3.cluster.kill("all");
    let disks = (1..=6).flat_map(|node| (0..2).map(move |disk| format!("node-{node}/disk-{disk}")));
    let disks: Vec<PathBuf> = disks.map(|disk| s3.cluster.path().join(disk)).collect();
    let salvage = |to: &str, key: &Path| {
        let mut clusterctl = s3.cluster.clusterctl();
        clusterctl.args(["offline", "salvage", "--bucket", "sealed", "--prefix", "large", "--to"]);
        clusterctl.arg(home.join(to)).arg("--tenant-keys").arg(&tenant_keys);
        program::run(clusterctl.arg("--sealing-key").arg(key).args(&disks))
    };
    let other = home.join("other.key");
    fs::write(&other, "0a".repeat(32)).expect("written");
    salvage("nothing", &other).failed_with(&["a different sealing key"]);
    salvage("saved", &s3.cluster.path().join("s3-1/sealing.key")).ok();
    same(&home.join("tree/large"), &home.join("saved/demo/sealed/large"));
}

/// A backup, a synchronised folder and plain copies are restored unchanged, although a rack fails in between.
#[tokio::test(flavor = "multi_thread")]
async fn tools_bring_back_what_they_stored() {
    let s3 = S3::start().await;
    let (endpoint, home) = (s3.variable("AWS_ENDPOINT_URL"), &s3.home);
    make_tree(&home.join("tree"));
    fs::write(home.join("password"), "secret").expect("written");
    let aws = format!("aws --endpoint-url {endpoint}");
    let restic = format!("restic -q --password-file password -r s3:{endpoint}/backup");
    let s3cmd = format!(
        "s3cmd --no-ssl --host={0} --host-bucket={0} --access_key={1} --secret_key={2}",
        s3.access.address,
        s3.variable("AWS_ACCESS_KEY_ID"),
        s3.variable("AWS_SECRET_ACCESS_KEY")
    );
    s3.run(&format!("{aws} s3 mb s3://plain"));
    s3.run(&format!("{restic} init"));
    s3.run(&format!("{restic} backup tree"));
    s3.run("rclone sync tree cadole:synced/tree");
    s3.run(&format!("{aws} s3 sync --quiet tree s3://plain/tree"));
    s3.cluster.settle().await;
    s3.cluster.kill("rack-2");
    s3.run("rclone check --download tree cadole:synced/tree");
    s3.run(&format!("{s3cmd} get --recursive --force s3://plain/tree ."));
    s3.run(&format!("{aws} s3 sync --quiet s3://plain/tree copied"));
    same(&home.join("tree"), &home.join("copied"));
    fs::remove_file(home.join("tree/deep/1")).expect("removed");
    s3.run("rclone sync tree cadole:synced/tree");
    s3.run("rclone check tree cadole:synced/tree");
    s3.run(&format!("{restic} backup tree"));
    s3.run(&format!("{restic} forget --keep-last 1 --prune"));
    s3.run(&format!("{restic} check --read-data"));
    s3.run(&format!("{restic} restore latest --target restored"));
    same(&home.join("tree"), &home.join("restored/tree"));
    s3.run(&format!("{s3cmd} del --recursive --force s3://plain"));
    s3.run(&format!("{aws} s3 rb s3://plain"));
    s3.assert_no_alarm_for_theft();
}

/// Restic prunes a tenth of its repository each night for a week. The threshold that the manual recommends raises no false alarm,
/// and still notices the deletion of the repository. A declared check reads all 5 GB, and raises none either.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it stores 9 GB"]
async fn a_week_of_restic_raises_no_alarm() {
    let s3 = S3::start().await;
    let endpoint = s3.variable("AWS_ENDPOINT_URL");
    let write =
        |file: u32| s3.run(&format!("dd if=/dev/urandom of=tree/{file} bs=12M count=1 iflag=fullblock"));
    let restic = |line: &str| {
        let options = "-q --password-file password --pack-size 4 --compression off";
        s3.run(&format!("restic {options} -r s3:{endpoint}/backup {line}"))
    };
    let alarm = || s3.cluster.json("tenant alarm demo");
    fs::write(s3.home.join("password"), "secret").expect("written");
    fs::create_dir(s3.home.join("tree")).expect("made");
    s3.cluster.run("tenant alarm demo 40").ok();
    (0..400).for_each(|file| drop(write(file)));
    restic("init");
    restic("backup tree");
    let mut versions_max = 0;
    for day in 0..7 {
        (day..400).step_by(10).for_each(|file| drop(write(file)));
        restic("backup tree");
        restic("forget --keep-last 1 --prune");
        let alarm = alarm();
        eprintln!("day {day}: {alarm}\n{}", s3.cluster.run("usage").ok().out);
        assert_eq!(alarm["raised"], false, "{alarm}");
        s3.assert_no_alarm_for_theft();
        versions_max = alarm["lost"]["versions"].as_u64().expect("a count").max(versions_max);
        // This stands for the 24 hours after which the losses no longer count.
        s3.cluster.run("incident demo --close").ok();
    }
    assert!(versions_max >= proto::limits::ALARM_VERSIONS_MIN, "no threshold would have raised the alarm");

    s3.cluster.run("bucket routine backup --checked").ok();
    let read_bytes = || {
        let usage = s3.cluster.json("usage --traffic demo");
        let days = usage[0]["days"].as_array().expect("days");
        days.iter().map(|day| day["read_bytes"].as_u64().expect("a number")).sum::<u64>()
    };
    let before = read_bytes();
    restic("check --read-data");
    eventually("the check is counted", async || (read_bytes() - before >= 400 * (12 << 20)).then_some(()))
        .await;
    s3.assert_no_alarm_for_theft();

    s3.run("rclone delete cadole:backup");
    assert_eq!(alarm()["raised"], true);
}
