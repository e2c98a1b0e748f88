//! A load of many operations at a time, its figures, and the table that compares two systems.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use comfy_table::{Table, presets};
use serde_json::Value;
use support::cluster::Cluster;
use support::{procfs, run, table};

const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Load {
    /// Duration of each measurement in seconds. Puts and gets of each object size are measured separately.
    #[arg(long, default_value_t = 10)]
    pub(super) seconds: u64,
    /// Number of operations in flight.
    #[arg(long, default_value_t = 16)]
    pub(super) concurrency: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    Put,
    Get,
}

impl Workload {
    pub(super) fn name(self) -> &'static str {
        if self == Self::Put { "put" } else { "get" }
    }
}

/// Puts and then gets, for objects of each of these sizes in bytes.
pub(super) fn cases(sizes: &[u32]) -> Vec<(Workload, u32)> {
    sizes.iter().flat_map(|bytes| [(Workload::Put, *bytes), (Workload::Get, *bytes)]).collect()
}

pub(super) fn title((workload, bytes): (Workload, u32)) -> String {
    format!("{} {}", workload.name(), indicatif::BinaryBytes(bytes.into())).replace(".00", "")
}

/// The result of one measurement.
pub(super) struct Figures {
    pub(super) operations_per_s: f64,
    /// The CPU time of the client and of all servers.
    pub(super) cpu_s_per_gb: f64,
    /// The peak memory of all servers together.
    pub(super) memory_bytes: u64,
}

impl Load {
    /// Runs `clusterctl bench`, and returns its report, too. The objects stay, because their removal would take CPU time from the
    /// next measurement.
    pub(super) fn measure(
        self,
        cluster: &Cluster,
        workload: Workload,
        bytes: u32,
    ) -> anyhow::Result<(Figures, Value)> {
        let (Self { seconds, concurrency }, name, pids) = (self, workload.name(), cluster.pids());
        let options =
            format!("--json bench {name} --bucket files --keep --size {bytes} -d {seconds} -c {concurrency}");
        let mut bench = cluster.clusterctl();
        bench.args(options.split(' ')).args(pids.iter().map(|pid| format!("--server-pid={pid}")));
        let (said, Costs { memory_bytes, .. }) = watched(&pids, || run::output(&mut bench))?;
        let report: Value = serde_json::from_str(&said).context("clusterctl bench printed no JSON")?;
        let operations_per_s = number(&report["results"][name]["operations_per_s"]);
        let cpu_s_per_gb = number(&report["client_cpu_s_per_gb"]) + number(&report["server_cpu_s_per_gb"]);
        Ok((Figures { operations_per_s, cpu_s_per_gb, memory_bytes }, report))
    }
}

/// A number of a report, which prints as `NaN` if it is missing.
pub(super) fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(f64::NAN)
}

/// The CPU time of a client and its servers, and the peak memory of the servers.
pub(super) struct Costs {
    cpu_seconds: f64,
    memory_bytes: u64,
}

impl Costs {
    pub(super) fn figures(&self, operations: f64, bytes: u32, seconds: f64) -> Figures {
        let cpu_s_per_gb = self.cpu_seconds / (operations * f64::from(bytes) / 1e9);
        Figures { operations_per_s: operations / seconds, cpu_s_per_gb, memory_bytes: self.memory_bytes }
    }
}

/// The resident memory of these processes together, in bytes.
pub(super) fn memory_bytes(pids: &[u32]) -> u64 {
    pids.iter().copied().filter_map(procfs::resident_bytes).sum()
}

/// Watches the processes `servers` while `client` runs a child process.
pub(super) fn watched<T>(
    servers: &[u32],
    client: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, Costs)> {
    let cpu = || {
        procfs::cpu_seconds_of_children()
            + servers.iter().copied().filter_map(procfs::cpu_seconds).sum::<f64>()
    };
    let (is_done, before) = (AtomicBool::new(false), cpu());
    thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut most = 0;
            while !is_done.load(Ordering::Relaxed) {
                most = memory_bytes(servers).max(most);
                thread::sleep(LOOK_EVERY);
            }
            most
        });
        let (result, cpu_seconds) = (client(), cpu() - before);
        is_done.store(true, Ordering::Relaxed);
        Ok((result?, Costs { cpu_seconds, memory_bytes: watcher.join().unwrap_or_default() }))
    })
}

/// A table in Markdown with a title and numbers in each row.
pub(super) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Table {
    let mut table = table::new(presets::ASCII_MARKDOWN, header, 1..header.len());
    table.add_rows(rows);
    table
}

/// Compares the figures of each case with those of a yardstick, which may have none.
pub(super) fn compare(
    cases: &[(Workload, u32)],
    names: [&str; 2],
    ours: &[Figures],
    yardstick: &[Figures],
) -> Table {
    let rates = names.map(|name| format!("{name}: operations/s"));
    let columns = rates.iter().flat_map(|rate| [rate, "MB/s", "CPU-s/GB", "MiB"]);
    let mut header: Vec<&str> =
        std::iter::once("").chain(columns).chain(["speed ratio", "CPU ratio"]).collect();
    header.truncate(if yardstick.is_empty() { 5 } else { header.len() });
    let rows = cases.iter().zip(ours).enumerate().map(|(index, (case, ours))| {
        let (mut row, other) = (vec![title(*case)], yardstick.get(index));
        for Figures { operations_per_s: rate, cpu_s_per_gb: cpu, memory_bytes } in
            std::iter::once(ours).chain(other)
        {
            let megabytes = rate * f64::from(case.1) / 1e6;
            row.extend([
                format!("{rate:.0}"),
                format!("{megabytes:.0}"),
                format!("{cpu:.1}"),
                (memory_bytes >> 20).to_string(),
            ]);
        }
        let ratios = other.map(|other| {
            [ours.operations_per_s / other.operations_per_s, ours.cpu_s_per_gb / other.cpu_s_per_gb]
        });
        row.extend(ratios.into_iter().flatten().map(|ratio| format!("{ratio:.2}")));
        row
    });
    table(&header, rows)
}
