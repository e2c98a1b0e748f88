//! `cargo xtask s3-tests` runs Ceph's S3 test suite against a new cluster.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::Context;
use clap::Args;
use support::cluster::{self, Cluster};
use support::{packages, run};

/// The list of cases that are known to pass.
const KNOWN: &str = "tests/s3/ceph.txt";
/// The length of a day in expiry rules. The suite supports only whole seconds.
const DAY_MS: u64 = 2_000;
/// The suite's users, each with the tenant that its key belongs to.
const USERS: [(&str, &str); 6] = [
    ("s3 main", "main"),
    ("s3 alt", "alt"),
    ("s3 tenant", "other"),
    ("iam", "iam"),
    ("iam root", "iam"),
    ("iam alt root", "alt"),
];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// A clone of Ceph's repository `s3-tests`.
    suite: PathBuf,
    /// A Python with the packages in the suite's requirements.txt.
    #[arg(long, default_value = "python3")]
    python: PathBuf,
    /// Run only the cases that match this pytest expression, such as `versioning or multipart`.
    #[arg(long)]
    only: Option<String>,
    /// Write the passing cases to tests/s3/ceph.txt.
    #[arg(long, conflicts_with = "only")]
    write: bool,
}

/// Runs the suite, and compares the passing cases with those in `tests/s3/ceph.txt`.
///
/// # Errors
///
/// When the cluster or the suite does not start.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    packages::ensure_compilers()?;
    let bin = run::build(run::Profile::Dev, &run::CLUSTER)?;
    let dir = tempfile::tempdir()?;
    let cluster = Cluster::start(&bin, dir.path(), &[])?;
    shorten_days(&cluster, dir.path())?;
    // The suite locks objects until the year 2140.
    run::check(cluster.clusterctl().args(["protect", "longest-retention", "200y", "--yes"]))?;
    let config = dir.path().join("s3tests.conf");
    fs::write(&config, configuration(&cluster, dir.path())?)?;
    let mut pytest = Command::new(&arguments.python);
    pytest.args(["-m", "pytest", "-q", "-rp", "--tb=no", "-p", "no:cacheprovider"]);
    pytest.args(arguments.only.iter().flat_map(|only| ["-k", only]));
    pytest.arg("s3tests/functional/test_s3.py").current_dir(&arguments.suite);
    pytest.env("S3TEST_CONF", &config).env("AWS_EC2_METADATA_DISABLED", "true").env_remove("AWS_CA_BUNDLE");
    let passed = passed(&mut pytest)?;
    println!("{} cases pass", passed.len());
    if arguments.write {
        let lines: String = passed.iter().flat_map(|name| [name, "\n"]).collect();
        fs::write(KNOWN, lines)?;
        return Ok(ExitCode::SUCCESS);
    }
    let known = fs::read_to_string(KNOWN).with_context(|| format!("{KNOWN}: cannot be read"))?;
    let known: BTreeSet<&str> = known.lines().collect();
    let news = passed.iter().filter(|name| !known.contains(name.as_str()));
    news.for_each(|name| println!("passes now: {name}"));
    // With a selection, a missing case may simply not have run.
    let lost: Vec<_> =
        known.iter().filter(|name| arguments.only.is_none() && !passed.contains(**name)).collect();
    lost.iter().for_each(|name| println!("passed before: {name}"));
    Ok(if lost.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Shortens the days of expiry rules, as the suite expects.
fn shorten_days(cluster: &Cluster, dir: &Path) -> anyhow::Result<()> {
    let daemons = ["metas", "s3-1"];
    cluster.dev(&[&["kill"], &daemons[..]].concat())?;
    cluster::configure(dir, "metas", "meta.expiry_every_ms = 100")?;
    cluster::configure(dir, "s3-1", &format!("day_ms = {DAY_MS}"))?;
    cluster.dev(&[&["start"], &daemons[..]].concat())?;
    run::check(cluster.clusterctl().args(["status", "--wait", "60"]).stdout(Stdio::null()))
}

/// Runs pytest, prints its output, and returns the names of the cases that pass.
fn passed(pytest: &mut Command) -> anyhow::Result<BTreeSet<String>> {
    let mut child = pytest.stdout(Stdio::piped()).spawn().context("python does not start")?;
    let mut passed = BTreeSet::new();
    for line in BufReader::new(child.stdout.take().context("pytest has no output")?).lines() {
        let line = line?;
        match line.strip_prefix("PASSED ").and_then(|case| case.rsplit("::").next()) {
            Some(name) => drop(passed.insert(name.to_owned())),
            None => println!("{line}"),
        }
    }
    child.wait()?;
    Ok(passed)
}

/// The suite's configuration, with the address of the gateway and a key for each user.
fn configuration(cluster: &Cluster, dir: &Path) -> anyhow::Result<String> {
    let variables = fs::read_to_string(dir.join("s3-1/env")).context("the cluster has no S3 gateway")?;
    let endpoint =
        variables.split_whitespace().find_map(|word| word.strip_prefix("AWS_ENDPOINT_URL=http://"));
    let (host, port) = endpoint.and_then(|address| address.rsplit_once(':')).context("no endpoint")?;
    let mut text = format!(
        "[DEFAULT]\nhost = {host}\nport = {port}\nis_secure = False\nssl_verify = False\n\
         [fixtures]\nbucket prefix = t-{{random}}-\niam name prefix = t-\niam path prefix = /t/\n"
    );
    for (user, tenant) in USERS {
        run::check(cluster.clusterctl().args(["tenant", "create", tenant]).stdout(Stdio::null()))?;
        let key = cluster.json(&["--tenant", tenant, "s3", "key", "add", "--bypass"])?;
        let day_s = DAY_MS / 1000;
        let field = |name: &str| key[name].as_str().with_context(|| format!("a key without {name}"));
        writeln!(
            text,
            "[{user}]\ndisplay_name = {tenant}\nuser_id = {tenant}\nemail = {tenant}@example.org\napi_name = default\n\
             lc_debug_interval = {day_s}\ntenant = {tenant}\naccess_key = {}\nsecret_key = {}",
            field("id")?,
            field("secret")?
        )?;
    }
    Ok(text)
}
