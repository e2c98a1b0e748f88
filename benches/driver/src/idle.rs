//! `cargo xtask bench idle` measures the CPU time of a large cluster that has no clients.
//!
//! A new cluster is not idle at once: its first scrub asks the leader about each slot, which takes some minutes.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, ensure};
use support::cluster::{self, Cluster};
use support::procfs;

use super::load::table;
use super::machine;

const SHAPE: [&str; 6] = ["--racks", "5", "--nodes-per-rack", "3", "--disks", "1"];
const DISKS_OF_NODE: u32 = 20;
const DISK_MIB: u64 = 64;
const WINDOW: Duration = Duration::from_secs(30);

pub(super) fn run(bin: &Path, dir: &Path) -> anyhow::Result<()> {
    let cluster = start(bin, &dir.join("cluster"))?;
    let began = Instant::now();
    // The scrub of a disk looks for new slots once a minute.
    thread::sleep(Duration::from_mins(1));
    let scrubbing = measure(&cluster, "during the first scrub")?;
    cluster.wait_scrubbed()?;
    let scrubbed_s = began.elapsed().as_secs();
    let idle = measure(&cluster, "idle")?;
    let groups = &cluster.status()?["redundancy"]["groups"];
    println!("{}; {groups} groups; the first scrub has ended after {scrubbed_s} s", machine());
    println!("{}", table(&["% of a core", "leader", "follower", "node with 20 disks"], [scrubbing, idle]));
    Ok(())
}

/// Starts a cluster with small disks, since 300 disks without a limit reserve a quarter of their file system or more. The
/// first start only writes the configurations.
fn start(bin: &Path, home: &Path) -> anyhow::Result<Cluster> {
    drop(Cluster::start(bin, home, &SHAPE)?);
    for daemon in fs::read_dir(home)? {
        let daemon = daemon?.path();
        let stored = ["data", "disk-0"].map(|name| daemon.join(name));
        stored.iter().filter(|path| path.exists()).try_for_each(fs::remove_dir_all)?;
        if daemon.join("env").exists() {
            fs::remove_file(daemon.join("env"))?;
        }
        let Ok(mut config) = fs::read_to_string(daemon.join("node.toml")) else { continue };
        config.extend(
            (1..DISKS_OF_NODE)
                .map(|disk| format!("\n[[node.disk]]\nname = \"disk-{disk}\"\npath = \"disk-{disk}\"\n")),
        );
        fs::write(daemon.join("node.toml"), config)?;
        (0..DISKS_OF_NODE).try_for_each(|disk| fs::create_dir(daemon.join(format!("disk-{disk}"))))?;
    }
    cluster::limit_disks(home, DISK_MIB)?;
    Cluster::start(bin, home, &[])
}

/// A row with the shares of a core that the leader, a follower and a node take.
fn measure(cluster: &Cluster, title: &str) -> anyhow::Result<Vec<String>> {
    let status = cluster.status()?;
    let leader = status["view_of"].as_u64().context("the cluster has no leader")?;
    let daemons = [format!("meta-{leader}"), format!("meta-{}", leader % 3 + 1), "node-1".to_owned()];
    let pids = cluster.daemons();
    let seconds_of = |daemon: &String| procfs::cpu_seconds(*pids.get(daemon)?);
    let seconds = || daemons.iter().map(seconds_of).collect::<Option<Vec<_>>>().context("a daemon has ended");
    let before = seconds()?;
    thread::sleep(WINDOW);
    let after = seconds()?;
    ensure!(cluster.status()?["term"] == status["term"], "the leader has changed during the measurement");
    let percent = |(after, before)| format!("{:.1}", (after - before) * 100.0 / WINDOW.as_secs_f64());
    Ok([title.to_owned()].into_iter().chain(after.into_iter().zip(before).map(percent)).collect())
}
