//! `cargo xtask bench rebalance` adds a node, and rebalances the disks while clients write and read.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use support::cluster::{self, Cluster};
use support::run::{self, Profile};
use support::tree::Tree;

use super::heal::stage;
use super::machine;
use super::window::Window;

/// Number of objects that the writer overwrites repeatedly, and that the reader reads.
const LOAD_OBJECTS: u64 = 32;
/// The capacity of each disk, as a multiple of its share of the data.
const ROOM: u64 = 8;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Total size of the objects, in MiB.
    #[arg(long, default_value_t = 5120)]
    mebibytes: u64,
    /// Size of each object, in KiB.
    #[arg(long, default_value_t = 4096)]
    object_kibibytes: u64,
    /// Number of nodes before the new node joins. Each has two disks and its own rack.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(6..=20))]
    nodes: u32,
    /// Duration of the measurement without a rebalance, in seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

pub(super) fn run(arguments: &Arguments, profile: Profile, dir: &Path) -> anyhow::Result<()> {
    let (all, some) = (dir.join("objects"), dir.join("load"));
    let files = (arguments.mebibytes << 10) / arguments.object_kibibytes.max(1);
    stage(&all, files, arguments.object_kibibytes)?;
    stage(&some, LOAD_OBJECTS, arguments.object_kibibytes)?;
    println!("{}", machine());
    let bin = run::build(profile, &run::CLUSTER)?;
    let home = dir.join("cluster");
    drop(Cluster::start(&bin, &home, &["--nodes-per-rack", "1", "--racks", &arguments.nodes.to_string()])?);
    // RS(4,2) stores three bytes for every two bytes of data.
    let share = arguments.mebibytes * 3 / 2 / u64::from(arguments.nodes) / 2;
    cluster::limit_disks(&home, (share * ROOM).max(1024))?;
    let cluster = Cluster::start(&bin, &home, &[])?;
    for (from, to) in [(&all, "files/objects"), (&some, "files/read"), (&some, "files/written")] {
        run::check(cluster.clusterctl().args(["object", "put", "--recursive"]).arg(from).arg(to))?;
    }
    drop(cluster);
    cluster::add_node(&home, arguments.nodes + 1)?;
    let cluster = Cluster::start(&bin, &home, &[])?;
    wait_for_disks(&cluster, arguments.nodes + 1)?;
    let load = Load {
        cluster: &cluster,
        objects: &some,
        copies: dir.join("copies"),
        bytes: Tree::of(&some)?.bytes(),
    };
    let before = load.beside(|| {
        thread::sleep(Duration::from_secs(arguments.seconds));
        Ok(())
    })?;
    println!("with nothing else to do: {before}");
    let window = Window::open(&cluster);
    let beside = load
        .beside(|| run::output(cluster.clusterctl().args(["rebalance", "--yes", "--no-proof"])).map(drop))?;
    let spent = window.spent(&cluster);
    println!("while a node of {} is filled: {beside}", arguments.nodes + 1);
    println!(
        "that is {:.0} % and {:.0} %; no operation failed",
        beside.written / before.written * 100.0,
        beside.read / before.read * 100.0
    );
    let bytes = (Tree::of(&all)?.bytes() + 2 * load.bytes) * 3 / 2;
    tell_result(&cluster, bytes, arguments.nodes, spent.took)
}

/// Prints how much data was moved, and how full the disks are.
#[allow(clippy::cast_precision_loss)]
fn tell_result(cluster: &Cluster, bytes: u64, nodes: u32, took: Duration) -> anyhow::Result<()> {
    let task = cluster.json(&["rebalance", "status"])?;
    let moved = task["bytes_done"].as_u64().context("the rebalance tells no bytes")?;
    let (seconds, part) = (took.as_secs_f64(), moved as f64 / bytes as f64);
    println!(
        "{} MB moved in {seconds:.1} s, {:.0} MB/s: {:.2} of 1/(N+1) of the data",
        moved / 1_000_000,
        moved as f64 / 1e6 / seconds,
        part * f64::from(nodes + 1)
    );
    let plan = cluster.json(&["rebalance", "--dry-run"])?;
    let fill = |key: &str| plan["plan"]["before"][key].as_f64().map(|permille| permille / 10.0);
    let fills = [fill("mean_permille"), fill("emptiest_permille"), fill("fullest_permille")];
    let [Some(mean), Some(emptiest), Some(fullest)] = fills else { bail!("the plan tells no fill: {plan}") };
    println!(
        "disks are {mean:.1} % full on average, the emptiest {emptiest:.1} %, the fullest {fullest:.1} %"
    );
    Ok(())
}

fn wait_for_disks(cluster: &Cluster, nodes: u32) -> anyhow::Result<()> {
    let start = Instant::now();
    loop {
        let disks = cluster.json(&["disk", "ls"])?;
        let up = disks.as_array().into_iter().flatten().filter(|disk| disk["health"] == "up").count();
        if up == nodes as usize * 2 {
            return Ok(());
        }
        if start.elapsed() > Duration::from_mins(1) {
            bail!("{up} disks are up, of {nodes} nodes");
        }
        thread::sleep(Duration::from_millis(250));
    }
}

/// A writer and a reader. Each runs one `clusterctl` command after another.
struct Load<'a> {
    cluster: &'a Cluster,
    objects: &'a Path,
    copies: PathBuf,
    bytes: u64,
}

/// Rates in MB/s.
struct Rates {
    written: f64,
    read: f64,
}

impl std::fmt::Display for Rates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.0} MB/s written, {:.0} MB/s read", self.written, self.read)
    }
}

impl Load<'_> {
    /// Measures the rates of the clients during `work`.
    fn beside(&self, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Rates> {
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let writer = scope.spawn(|| self.repeat(&stop, || self.write()));
            let reader = scope.spawn(|| self.repeat(&stop, || self.read()));
            let worked = work();
            stop.store(true, Ordering::Relaxed);
            let (written, read) = (ended(writer), ended(reader));
            worked?;
            Ok(Rates { written: written.context("the writer")?, read: read.context("the reader")? })
        })
    }

    fn write(&self) -> anyhow::Result<()> {
        let mut put = self.cluster.clusterctl();
        run::output(put.args(["object", "put", "--recursive"]).arg(self.objects).arg("files/written"))
            .map(drop)
    }

    fn read(&self) -> anyhow::Result<()> {
        let mut get = self.cluster.clusterctl();
        run::output(get.args(["object", "get", "--recursive", "files/read"]).arg(&self.copies))?;
        Ok(fs::remove_dir_all(&self.copies)?)
    }

    /// Repeats `turn` until `stop` is set, and returns the mean rate. The last turn is completed and counted.
    #[allow(clippy::cast_precision_loss)]
    fn repeat(&self, stop: &AtomicBool, turn: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<f64> {
        let (start, mut bytes) = (Instant::now(), 0);
        while !stop.load(Ordering::Relaxed) {
            turn()?;
            bytes += self.bytes;
        }
        Ok(bytes as f64 / 1e6 / start.elapsed().as_secs_f64())
    }
}

fn ended(thread: ScopedJoinHandle<'_, anyhow::Result<f64>>) -> anyhow::Result<f64> {
    thread.join().unwrap_or_else(|_| bail!("it panicked"))
}
