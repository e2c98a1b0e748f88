//! `cargo xtask bench rack` kills or pauses the daemons of a rack under load, and reports the longest operations.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use anyhow::Context;
use rustix::process::Signal;
use serde_json::Value;
use support::cluster::Cluster;
use support::run;

use super::load::{number, table};
use super::machine;

const FAIL_AFTER: Duration = Duration::from_secs(3);

/// The failure of the second rack.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Killed,
    /// Like machines without power, paused daemons answer nothing and close no connection.
    Paused,
    PausedWithLeader,
}

const FAULTS: [(Fault, &str); 4] = [
    (Fault::None, "undisturbed"),
    (Fault::Killed, "a rack is killed"),
    (Fault::Paused, "a rack is unresponsive"),
    (Fault::PausedWithLeader, "a rack and the leader are unresponsive"),
];

pub(super) fn run(bin: &Path, dir: &Path) -> anyhow::Result<()> {
    let (home, mut rows) = (dir.join("cluster"), Vec::new());
    for size in ["64KiB", "4MiB"] {
        for (fault, title) in FAULTS {
            // Each node has two disks, because a put needs five disks outside the rack.
            let report = measure(&Cluster::start(bin, &home, &[])?, size, fault)?;
            fs::remove_dir_all(&home)?;
            let longest =
                |kind| format!("{:.0}", number(&report["results"][kind]["latency_us"]["max"]) / 1000.0);
            rows.push(vec![format!("{size}, {title}"), longest("put"), longest("get")]);
        }
    }
    println!(
        "{}; no operation failed\n{}",
        machine(),
        table(&["", "longest put, ms", "longest get, ms"], rows)
    );
    Ok(())
}

/// Returns the report of a load during which the fault begins.
fn measure(cluster: &Cluster, size: &str, fault: Fault) -> anyhow::Result<Value> {
    let mut paused = Vec::new();
    if matches!(fault, Fault::Paused | Fault::PausedWithLeader) {
        paused.extend(["node-3", "node-4"].map(str::to_owned));
    }
    if fault == Fault::PausedWithLeader {
        let leader = cluster.status()?["view_of"].as_u64().context("the status names no leader")?;
        paused.push(format!("meta-{leader}"));
    }
    let mut bench = cluster.clusterctl();
    bench
        .args("--json bench mixed --bucket files --keep --objects 64 --duration 8 --size".split(' '))
        .arg(size);
    let load = thread::spawn(move || run::output(&mut bench));
    thread::sleep(FAIL_AFTER);
    if fault == Fault::Killed {
        cluster.dev(&["kill", "rack-2"])?;
    }
    cluster.signal(&paused, Signal::STOP)?;
    let said = load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    cluster.signal(&paused, Signal::CONT)?;
    Ok(serde_json::from_str(&said?)?)
}
