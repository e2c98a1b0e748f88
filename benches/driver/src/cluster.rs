//! `cargo xtask bench cluster` measures a development cluster, then Ceph, and then the disk below both.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;
use support::cluster::Cluster;
use support::{packages, run, tools};

use super::ceph::{CODED, COPIES, Ceph};
use super::load::{Load, Workload, cases, compare, memory_bytes, number, table, title};
use super::machine;

pub(super) const SIZES: [u32; 3] = [4 << 10, 64 << 10, 4 << 20];
/// Cadole replicates objects up to this size, so they are compared with Ceph's pool of three copies, too.
const SMALL_BYTES_MAX: u32 = 64 << 10;
/// Six nodes with one disk each, as Ceph has six OSDs.
pub(super) const SHAPE: [&str; 2] = ["--disks", "1"];
/// How long a cluster stays idle after its start before its memory is read.
const IDLE: Duration = Duration::from_secs(5);

pub(super) fn run(load: Load, bin: &Path, dir: &Path) -> anyhow::Result<()> {
    println!("{}; {} in flight, {} s each", machine(), load.concurrency, load.seconds);
    let (cases, home) = (cases(&SIZES), dir.join("cluster"));
    let cluster = Cluster::start(bin, &home, &SHAPE)?;
    print_idle("Cadole", &cluster.pids());
    let measured = cases.iter().map(|(workload, bytes)| load.measure(&cluster, *workload, *bytes));
    let (ours, reports): (Vec<_>, Vec<_>) = measured.collect::<anyhow::Result<_>>()?;
    drop(cluster);
    fs::remove_dir_all(home)?;
    let header =
        ["", "median ms", "p99 ms", "client CPU-s/GB", "servers CPU-s/GB", "sent", "written", "read"];
    println!("{}", table(&header, cases.iter().zip(&reports).map(|(case, report)| details(*case, report))));
    println!("sent, written, read: bytes on the network and on the disks for each byte of objects");

    if let Err(error) = tools::link_ceph(dir) {
        eprintln!("no comparison with Ceph: {error:#}");
        println!("{}", compare(&cases, ["Cadole", "Ceph"], &ours, &[]));
    } else {
        let ceph = Ceph::start(dir)?;
        print_idle("Ceph", &ceph.pids);
        let small = &cases[..cases.partition_point(|(_, bytes)| *bytes <= SMALL_BYTES_MAX)];
        for (name, pool, cases) in [("Ceph, 3 copies", COPIES, small), ("Ceph, 4 + 2", CODED, &cases)] {
            let theirs: anyhow::Result<Vec<_>> =
                cases.iter().map(|case| ceph.measure(load, pool, *case)).collect();
            println!("{}\n", compare(cases, ["Cadole", name], &ours, &theirs?));
        }
    }
    print_disk(load, dir)
}

fn print_idle(system: &str, pids: &[u32]) {
    thread::sleep(IDLE);
    let (all, largest) = (memory_bytes(pids), pids.chunks(1).map(memory_bytes).max().unwrap_or(0));
    println!(
        "{system}: {} idle daemons have {} MiB, the largest {} MiB",
        pids.len(),
        all >> 20,
        largest >> 20
    );
}

fn details(case: (Workload, u32), report: &Value) -> Vec<String> {
    let (latency, per_byte) = (&report["results"][case.0.name()]["latency_us"], &report["per_byte"]);
    let milliseconds = ["median", "p99"].map(|key| number(&latency[key]) / 1000.0);
    let cpu = ["client_cpu_s_per_gb", "server_cpu_s_per_gb"].map(|key| number(&report[key]));
    let bytes = ["sent", "written", "read"].map(|key| number(&per_byte[key]));
    let numbers = milliseconds.into_iter().chain(cpu).chain(bytes).map(|number| format!("{number:.2}"));
    std::iter::once(title(case)).chain(numbers).collect()
}

/// Prints the bandwidth of the disk with direct I/O.
fn print_disk(load: Load, dir: &Path) -> anyhow::Result<()> {
    if !packages::runs("fio") {
        eprintln!("no comparison with the disk: install fio");
        return Ok(());
    }
    for direction in ["write", "read"] {
        let mut fio = run::words(
            "fio --name=disk --size=4g --bs=4m --direct=1 --ioengine=io_uring --end_fsync=1 --output-format=json",
        );
        fio.args([format!("--rw={direction}"), format!("--iodepth={}", load.concurrency)]).current_dir(dir);
        let report: Value = serde_json::from_str(&run::output(&mut fio)?)?;
        println!("fio {direction}s {:.0} MB/s", number(&report["jobs"][0][direction]["bw_bytes"]) / 1e6);
    }
    Ok(())
}
