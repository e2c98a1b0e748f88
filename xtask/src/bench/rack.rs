//! `cargo xtask bench rack` kills the storage nodes of a rack under load, and reports the longest operations.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;

use super::load::{number, table};
use super::machine;
use crate::cluster::Cluster;
use crate::run;

const KILL_AFTER: Duration = Duration::from_secs(3);

pub(super) fn run(bin: &Path, dir: &Path) -> anyhow::Result<()> {
    let (home, mut rows) = (dir.join("cluster"), Vec::new());
    for size in ["64KiB", "4MiB"] {
        // Each node has two disks, because a put needs five disks outside the rack.
        let cluster = Cluster::start(bin, &home)?;
        for kills in [false, true] {
            let mut bench = cluster.clusterctl();
            bench
                .args("--json bench mixed --bucket files --keep --objects 64 --duration 8 --size".split(' '))
                .arg(size);
            let load = thread::spawn(move || run::output(&mut bench));
            if kills {
                thread::sleep(KILL_AFTER);
                cluster.dev(&["kill", "rack-2"])?;
            }
            let said = load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            let report: Value = serde_json::from_str(&said)?;
            let longest =
                |kind| format!("{:.0}", number(&report["results"][kind]["latency_us"]["max"]) / 1000.0);
            let title = format!("{size}, {}", if kills { "a rack is killed" } else { "undisturbed" });
            rows.push(vec![title, longest("put"), longest("get")]);
        }
        drop(cluster);
        fs::remove_dir_all(&home)?;
    }
    println!(
        "{}; no operation failed\n{}",
        machine(),
        table(&["", "longest put, ms", "longest get, ms"], rows)
    );
    Ok(())
}
