//! `cargo xtask bench heal` removes a node permanently, and measures how the cluster repairs the loss without an
//! operator.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use serde_json::Value;
use support::cluster::{self, Cluster};
use support::run::{self, Profile};
use support::tree::Tree;

use super::window::Window;
use super::{machine, random_file};

/// Number of different contents. All other files are links to these.
const CONTENTS: u64 = 16;
/// The cluster waits this long for an unresponsive node, instead of the usual ten minutes.
const OUT_AFTER_MS: u64 = 20_000;
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Duration of the measurement of the idle cluster.
const QUIET: Duration = Duration::from_secs(5);
/// Time limit for the whole repair.
const TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Total size of the objects, in MiB.
    #[arg(long, default_value_t = 5120)]
    mebibytes: u64,
    /// Size of each object, in KiB.
    #[arg(long, default_value_t = 4096)]
    object_kibibytes: u64,
    /// The disks of each node.
    #[arg(long, default_value_t = 2)]
    disks: u32,
    /// Measure the `cadoled` and `clusterctl` in this directory, such as those of a release.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// The node to remove. The cluster has nine nodes in three racks.
    #[arg(long, default_value = "node-5")]
    node: String,
}

pub(super) fn run(arguments: &Arguments, profile: Profile, dir: &Path) -> anyhow::Result<()> {
    let original = dir.join("objects");
    let files = (arguments.mebibytes << 10) / arguments.object_kibibytes.max(1);
    stage(&original, files, arguments.object_kibibytes)?;
    let tree = Tree::of(&original)?;
    println!("{}", machine());
    let bin = match &arguments.programs {
        Some(programs) => std::path::absolute(programs)?,
        None => run::build(profile, &run::CLUSTER)?,
    };
    let home = dir.join("cluster");
    let disks = arguments.disks.to_string();
    let shape = ["--racks", "3", "--nodes-per-rack", "3", "--disks", &disks];
    drop(Cluster::start(&bin, &home, &shape)?);
    cluster::configure(&home, "metas", &format!("meta.out_after_ms = {OUT_AFTER_MS}"))?;
    let cluster = Cluster::start(&bin, &home, &[])?;
    let target = "files/objects";
    let began = Instant::now();
    run::check(cluster.clusterctl().args(["object", "put", "--recursive"]).arg(&original).arg(target))?;
    println!(
        "put {files} objects, {} MB, in {:.1} s",
        tree.bytes() / 1_000_000,
        began.elapsed().as_secs_f64()
    );
    settle(&cluster)?;
    lose(&cluster, &arguments.node)?;
    let copy = dir.join("copy");
    run::check(cluster.clusterctl().args(["object", "get", "--recursive"]).arg(target).arg(&copy))?;
    tree.compare(&original, &copy)?;
    println!("every byte was read again and compared with its original");
    Ok(())
}

/// Waits until every disk has verified its new shards, as in any cluster that has run for more than a minute.
fn settle(cluster: &Cluster) -> anyhow::Result<()> {
    let began = Instant::now();
    while cluster.status()?["healthy"] != true {
        if began.elapsed() > TIMEOUT {
            bail!("the cluster is not healthy after {} s", TIMEOUT.as_secs());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    println!("healthy after another {:.1} s", began.elapsed().as_secs_f64());
    Ok(())
}

/// Kills the node, and observes the other nodes.
#[allow(clippy::cast_precision_loss)]
fn lose(cluster: &Cluster, node: &str) -> anyhow::Result<()> {
    let lost = used_bytes(cluster, node)?;
    let quiet = Window::open(cluster);
    std::thread::sleep(QUIET);
    let quiet = quiet.spent(cluster);
    let idle_cpu_per_s = quiet.cpu_seconds / quiet.took.as_secs_f64();
    cluster.dev(&["kill", node])?;
    let killed = Instant::now();
    let begun = wait(cluster, killed, |open| open["slots_rebuilding"] > 0)?;
    let window = Window::open(cluster);
    let healed = wait(cluster, killed, |open| open.values().sum::<u64>() == 0)?;
    let spent = window.spent(cluster);
    let (lost_mb, took) = (lost as f64 / 1e6, (healed - begun).as_secs_f64());
    println!(
        "{node} is gone, with {lost_mb:.0} MB on its disks; given up after {:.1} s",
        begun.as_secs_f64()
    );
    println!(
        "fully redundant again after another {took:.1} s: {:.0} MB/s reconstructed, the processors {:.0} % idle",
        lost_mb / took,
        spent.idle_share * 100.0
    );
    println!(
        "the other nodes read {:.2} and wrote {:.3} bytes from and to their disks for each byte lost",
        spent.read_bytes as f64 / lost as f64,
        spent.written_bytes as f64 / lost as f64,
    );
    println!(
        "{:.1} CPU-s/GB, {:.1} of them what the cluster takes with nothing to do",
        spent.cpu_seconds / (lost_mb / 1e3),
        idle_cpu_per_s * spent.took.as_secs_f64() / (lost_mb / 1e3),
    );
    Ok(())
}

/// The number of items of each kind that are not redundant yet.
type Open = std::collections::BTreeMap<&'static str, u64>;

/// Waits until the missing redundancy satisfies `is_reached`. Returns the time since `killed`.
fn wait(cluster: &Cluster, killed: Instant, is_reached: impl Fn(&Open) -> bool) -> anyhow::Result<Duration> {
    loop {
        let status = cluster.status()?;
        let keys = ["slots_rebuilding", "slots_missing", "extents_incomplete", "groups_below_policy"];
        let open = keys.map(|key| (key, status["redundancy"][key].as_u64().unwrap_or(u64::MAX >> 8)));
        let mut open = Open::from(open);
        // Groups that tolerate fewer failures than the best groups.
        let tolerated = status["redundancy"]["groups_by_disks_tolerated"].as_array();
        let less = tolerated.and_then(|all| all.split_last()).map(|(_, less)| less).unwrap_or_default();
        open.insert("groups_exposed", less.iter().filter_map(Value::as_u64).sum());
        if is_reached(&open) {
            return Ok(killed.elapsed());
        }
        if killed.elapsed() > TIMEOUT {
            bail!("still not redundant after {} s: {open:?}", TIMEOUT.as_secs());
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// The used space on the node's disks, as the disks report it.
fn used_bytes(cluster: &Cluster, node: &str) -> anyhow::Result<u64> {
    let disks = cluster.json(&["disk", "ls"])?;
    let number = node.rsplit('-').next().and_then(|number| number.parse::<u64>().ok());
    let disks = disks.as_array().context("disk ls printed no list")?;
    let of_node = disks.iter().filter(|disk| disk["node"].as_u64() == number);
    let used: u64 = of_node.filter_map(|disk| disk["used_bytes"].as_u64()).sum();
    if used == 0 {
        bail!("there is nothing on the disks of {node}");
    }
    Ok(used)
}

pub(super) fn stage(dir: &Path, files: u64, kibibytes: u64) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    for number in 0..files {
        let path = dir.join(format!("{number:06}"));
        if number < CONTENTS {
            random_file(&path, kibibytes << 10)?;
        } else {
            fs::hard_link(dir.join(format!("{:06}", number % CONTENTS)), path)?;
        }
    }
    Ok(())
}
