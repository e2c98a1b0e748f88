//! `cargo xtask bench costs` counts the system calls, wake-ups and allocations of one put and one get with `perf`.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use support::cluster::Cluster;
use support::{packages, run};

use super::cluster::{SHAPE, SIZES};
use super::load::{Workload, cases, table, title};
use super::machine;

/// The title of each column, and the beginning of the names of its events.
const COLUMNS: [(&str, &str); 3] = [
    ("system calls", "raw_syscalls:sys_enter"),
    ("wake-ups", "sched:sched_waking"),
    ("allocations", "cadole:"),
];

/// Probes on the allocator of Rust code in the programs. They are removed when this value is dropped.
struct Probes;

impl Probes {
    fn add(bin: &Path) -> anyhow::Result<Self> {
        let probes = Self;
        for program in ["cadoled", "clusterctl"] {
            for function in ["mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned"] {
                let offset = offset_of(function, &bin.join(program))?;
                let probe = format!("--add=cadole:{program}_{function}={offset}");
                run::output(run::words("perf probe --quiet --exec").arg(bin.join(program)).arg(probe))?;
            }
        }
        Ok(probes)
    }
}

/// The offset of a function in the file of a program. `perf` does not find functions without debug information by name.
fn offset_of(function: &str, program: &Path) -> anyhow::Result<String> {
    let listing =
        run::output(run::words(&format!("objdump --file-offsets --disassemble={function}")).arg(program))?;
    let rest = listing.split_once(&format!("<{function}> (File Offset: "));
    let offset = rest.and_then(|(_, rest)| Some(rest.split_once(')')?.0.to_owned()));
    offset.with_context(|| format!("{} has no function {function}", program.display()))
}

impl Drop for Probes {
    fn drop(&mut self) {
        if let Err(error) = run::output(&mut run::words("perf probe --quiet --del cadole:*")) {
            eprintln!("no probes were removed: {error}");
        }
    }
}

pub(super) fn run(bin: &Path, dir: &Path) -> anyhow::Result<()> {
    ensure!(packages::runs("perf"), "this measurement needs perf (Debian: linux-perf), and root");
    println!("{}; 16 in flight; counts of the whole machine for each operation", machine());
    let _probes = Probes::add(bin)?;
    let cluster = Cluster::start(bin, &dir.join("cluster"), &SHAPE)?;
    cluster.wait_scrubbed()?;
    let mut rows = Vec::new();
    for case in cases(&SIZES) {
        let mut row = vec![title(case)];
        let operations = if case.1 < 1 << 20 { 2000 } else { 100 };
        // Probes slow the programs down, which would change the other counts.
        for (_, events) in COLUMNS {
            let count = |operations| count(&cluster, &dir.join("counts"), events, case, operations);
            // The difference of two runs is free of the costs of a start.
            let (short, long) = (count(operations)?, count(2 * operations)?);
            row.push(format!("{:.1}", (long - short) / f64::from(operations)));
        }
        rows.push(row);
    }
    println!("{}", table(&[&[""][..], &COLUMNS.map(|(title, _)| title)].concat(), rows));
    Ok(())
}

/// The number of events during one run of `clusterctl bench`. `file` receives the report of `perf`.
fn count(
    cluster: &Cluster,
    file: &Path,
    events: &str,
    (workload, bytes): (Workload, u32),
    operations: u32,
) -> anyhow::Result<f64> {
    let clusterctl = cluster.clusterctl();
    let objects = if workload == Workload::Get { "--objects 32" } else { "" };
    let bench = format!(
        "--json bench {} --bucket files --keep --size {bytes} -n {operations} {objects}",
        workload.name()
    );
    let mut perf =
        run::words(&format!("perf stat --all-cpus --field-separator=, --event={events}* --output"));
    perf.arg(file).arg(clusterctl.get_program()).args(clusterctl.get_args()).args(bench.split_whitespace());
    run::output(&mut perf)?;
    let report = fs::read_to_string(file)?;
    let counts = report.lines().filter_map(|line| line.split_once(',')?.0.parse::<f64>().ok());
    counts.reduce(|sum, count| sum + count).with_context(|| format!("perf counted nothing: {report}"))
}
