//! `cargo xtask bench` runs measurements, and prints the hardware on which they ran.

// Part of a command-line tool: it runs processes and reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod ceph;
mod cluster;
mod codec;
mod costs;
mod heal;
mod idle;
mod load;
mod neighbours;
mod network;
mod rack;
mod rebalance;
mod s3;
mod store;
mod window;

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use std::process::Command as Process;
use std::time::Instant;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use support::cluster::Cluster;
use support::run::Profile;
use support::{packages, procfs, run, tree};

use load::Load;

/// The arguments of `cargo xtask bench`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Measure the programs as operators install them. The first time, this compiles everything again.
    #[arg(long, global = true)]
    release: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Put and get objects of 4 KiB, 64 KiB and 4 MiB, many at a time, beside Ceph and fio: rates, CPU seconds, memory.
    ///
    /// Goals, as multiples of Ceph's rate for puts and gets: 20 and 12 at 4 KiB, 8 and 5 at 64 KiB, and 2.5 and 2 at 4 MiB with
    /// half its CPU time. Large puts and gets reach 0.47 and 0.85 of fio. The daemons use a quarter of Ceph's memory, and an idle
    /// one at most 30 MiB.
    Cluster(Load),
    /// Count the system calls, wake-ups and allocations of one put and one get. Needs perf and root.
    Costs,
    /// Compare TCP and QUIC between two network namespaces, with packets of 1500 and 9000 bytes. Needs root.
    Network(Load),
    /// Compare Cadole with four other stores through S3: puts, gets, listing, deleting, restic and the AWS CLI. Needs root,
    /// micromamba and fio.
    ///
    /// Goals, as multiples of the best peer's rate: 4 at 4 KiB, 2 at 64 KiB, 1.4 for large puts with 0.7 of its CPU time, and 1.2
    /// for large gets. Encrypted objects of 4 MiB reach 0.85 of the rate of plain ones.
    ///
    /// Goals with --hard-disks: objects of 1 and 16 MiB take half of the best peer's disk time, and those of 16 MiB at most 1.5
    /// times that of their bytes alone.
    #[command(disable_help_flag = true)]
    S3 {
        /// The options that `cargo xtask bench s3 --help` lists.
        #[arg(allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Kill or pause the storage nodes of a rack under load, and measure the longest operations.
    ///
    /// Goal: no operation fails. A killed rack stalls none for more than 500 ms, and a paused rack none for more than 1 s.
    Rack,
    /// Measure the CPU time of an idle cluster with 300 disks and 15 000 groups, during its first scrub and afterwards. Needs 9 GB.
    ///
    /// Goal: the leader takes 2 % of a core.
    Idle,
    /// Put and get one large object on a development cluster: MB/s, CPU seconds, client memory.
    Object {
        /// Size in MiB.
        #[arg(long, default_value_t = 1024)]
        mebibytes: u64,
    },
    /// Compare the erasure code and checksums with other libraries, on one core: a table of GB/s and ratios.
    ///
    /// Goal: 1.2 times the speed of the fastest other library.
    Codec(codec::Arguments),
    /// Remove a node of a development cluster permanently, and measure the time until full redundancy, and the costs.
    ///
    /// Goals: 143 MB/s for objects of 4 MiB and 23 MB/s for 64 KiB, and at most 1.05 bytes written for each lost byte.
    Heal(heal::Arguments),
    /// Add a node to a development cluster, and measure how much slower clients become while the disks are rebalanced.
    ///
    /// Goals: clients keep 0.6 of their rate, and no operation fails. At most 1.1 times the new node's share moves, and the disks
    /// end within 3 percentage points of each other.
    Rebalance(rebalance::Arguments),
    /// Measure a metadata server with 1e6, 1e7 or 1e8 objects: start, commits, lookups, catch-up, replies, connections.
    ///
    /// Goals with 1e8 objects: a start within 10 s, 2000 commits/s, lookups with a p99 of 5 ms beside them, no pause of commits
    /// over 100 ms, and the deletion of 1e7 objects within an hour.
    #[command(disable_help_flag = true)]
    Meta {
        /// The options that `cargo xtask bench meta --help` lists.
        #[arg(allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Copy a cluster to a vault, beside `rclone sync`, with and without a round trip of 20 ms. Needs root.
    ///
    /// Goals, as multiples of rclone's speed: 1.5 for large objects, 5 for 4 KiB, and 10 for a round without changes. The delay
    /// costs at most a fifth, the puller needs under 512 MiB for 1e7 objects, and the lag is under a minute.
    #[command(disable_help_flag = true)]
    Vault {
        /// The options that `cargo xtask bench vault --help` lists.
        #[arg(allow_hyphen_values = true)]
        options: Vec<String>,
    },
    /// Measure a modest tenant beside slow readers, slow writers, huge listings, batches of deletes, tiny puts and repeated
    /// requests of another tenant. Needs root, unless it is simulated.
    ///
    /// Goal: no operation of either tenant fails, and the p99 of the modest one is at most twice its p99 alone.
    Neighbours(neighbours::Arguments),
    /// Simulate a cluster of 290 disks on a busy evening: a disk, a node and a rack die, and a node is added.
    ///
    /// Then simulate one node of 60 disks under full load. Goal: it writes and reads 5 GB/s.
    Rehearsal,
    /// Compare one shard store with fio in the same directory: bandwidth, rates, flushes, latency, starts.
    Store(store::Arguments),
}

/// Builds the programs of a measurement, and runs it in `.cadole/bench`.
///
/// # Errors
///
/// When a program cannot be built or installed, or the measurement fails.
pub fn run(arguments: &Arguments) -> anyhow::Result<()> {
    packages::ensure_compilers()?;
    let dir = std::path::absolute(".cadole/bench")?;
    tree::clear(&dir)?;
    fs::create_dir_all(&dir)?;
    let profile = if arguments.release { Profile::Release } else { Profile::Optimized };
    let programs = || run::build(profile, &run::CLUSTER);
    match &arguments.command {
        Command::Meta { options } => {
            // A release build of the benchmark would compile the server again, with the features of the tests.
            let bench = run::build(Profile::Optimized, &["bench-meta"])?.join("bench-meta");
            let server = programs()?.join("cadoled");
            println!("{}", machine());
            run::check(Process::new(bench).arg("--dir").arg(&dir).arg("--server").arg(server).args(options))?;
        }
        Command::Vault { options } => {
            packages::install([&packages::S3_CLIENTS])?;
            packages::ensure_for_root()?;
            println!("{}", machine());
            run::check(
                run::words("python3 -u benches/vault.py --bin")
                    .arg(programs()?)
                    .arg("--dir")
                    .arg(&dir)
                    .args(options),
            )?;
        }
        Command::Rehearsal => {
            let simulator = run::build(profile, &["cadole-sim"])?.join("cadole-sim");
            for event in ["disk", "disk-beside-empty", "node", "rack", "growth", "recode"] {
                run::check(Process::new(&simulator).args(["rehearse", event]))?;
            }
            run::check(Process::new(&simulator).arg("large-node"))?;
        }
        Command::Object { mebibytes } => {
            let cluster = Cluster::start(&programs()?, &dir.join("cluster"), &[])?;
            object(&cluster, &dir, *mebibytes)?;
        }
        Command::Cluster(load) => cluster::run(*load, &programs()?, &dir)?,
        Command::Network(load) => {
            packages::ensure_for_root()?;
            network::run(*load, &programs()?, &dir)?;
        }
        Command::Costs => costs::run(&programs()?, &dir)?,
        Command::S3 { options } => s3::run(options, programs, &dir)?,
        Command::Neighbours(arguments) => neighbours::run(arguments, profile, &dir)?,
        Command::Rack => rack::run(&programs()?, &dir)?,
        Command::Idle => idle::run(&programs()?, &dir)?,
        Command::Codec(arguments) => codec::run(arguments)?,
        Command::Heal(arguments) => heal::run(arguments, profile, &dir)?,
        Command::Rebalance(arguments) => rebalance::run(arguments, profile, &dir)?,
        Command::Store(arguments) => store::run(arguments, profile, &dir)?,
    }
    fs::remove_dir_all(&dir)?;
    Ok(())
}

fn object(cluster: &Cluster, dir: &Path, mebibytes: u64) -> anyhow::Result<()> {
    let original = dir.join("object");
    random_file(&original, mebibytes << 20)?;
    println!("{}", machine());
    let put = |cluster: &Cluster| {
        cluster.clusterctl().args(["object", "put"]).arg(&original).arg("files/object").spawn()
    };
    measure(cluster, "put", mebibytes, put)?;
    let copy = dir.join("copy");
    let get =
        |cluster: &Cluster| cluster.clusterctl().args(["object", "get", "files/object"]).arg(&copy).spawn();
    measure(cluster, "get", mebibytes, get)?;
    run::check(Process::new("cmp").arg(&original).arg(&copy)).context("the object came back changed")
}

/// Runs a client process and prints its rate, the CPU seconds of client and servers, and its memory.
#[allow(clippy::cast_precision_loss)]
fn measure(
    cluster: &Cluster,
    name: &str,
    mebibytes: u64,
    start: impl FnOnce(&Cluster) -> std::io::Result<std::process::Child>,
) -> anyhow::Result<()> {
    let servers_before = cluster.cpu_seconds();
    let begun = Instant::now();
    let child = start(cluster).context("cannot start clusterctl")?;
    let usage = wait_with_usage(child)?;
    let took = begun.elapsed().as_secs_f64();
    let gigabytes = (mebibytes << 20) as f64 / 1e9;
    println!(
        "{name} {mebibytes} MiB: {:.0} MB/s; CPU-s/GB: client {:.2}, servers {:.2}; client memory at most {} MiB",
        gigabytes * 1000.0 / took,
        usage.cpu_seconds / gigabytes,
        (cluster.cpu_seconds() - servers_before) / gigabytes,
        usage.memory_bytes_max >> 20,
    );
    Ok(())
}

struct Usage {
    cpu_seconds: f64,
    memory_bytes_max: u64,
}

/// Samples /proc until the process ends: its CPU time and the peak of its resident memory.
fn wait_with_usage(mut child: std::process::Child) -> anyhow::Result<Usage> {
    let pid = child.id();
    let mut usage = Usage { cpu_seconds: 0.0, memory_bytes_max: 0 };
    loop {
        usage.cpu_seconds = procfs::cpu_seconds(pid).unwrap_or_default().max(usage.cpu_seconds);
        usage.memory_bytes_max =
            procfs::resident_bytes_max(pid).unwrap_or_default().max(usage.memory_bytes_max);
        if let Some(status) = child.try_wait()? {
            if !status.success() {
                bail!("clusterctl failed: {status}");
            }
            return Ok(usage);
        }
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
}

fn random_file(path: &Path, bytes: u64) -> anyhow::Result<()> {
    let mut random = File::open("/dev/urandom")?.take(bytes);
    let mut file = File::create(path)?;
    std::io::copy(&mut random, &mut file)?;
    Ok(file.flush()?)
}

/// Describes processor, cores, memory and kernel.
fn machine() -> String {
    let of = |file, key| procfs::value(file, key).unwrap_or_else(|| "?".to_owned());
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!(
        "{}, {} cores, {} of memory, Linux {}",
        of("cpuinfo", "model name"),
        run::cores(),
        of("meminfo", "MemTotal"),
        kernel.trim()
    )
}
