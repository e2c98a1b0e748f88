//! Measures a modest tenant beside a greedy one on a running development cluster, for `cargo xtask bench neighbours`.

// A command-line tool: it reads clocks, starts processes and prints.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::print_stderr)]

mod slow_client;
mod tenants;

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Error, anyhow, ensure};
use clap::Parser;
use neighbours::{Case, Greedy, Modest, Report, SlowJob};
use tokio::runtime::{Builder, Runtime};

use slow_client::SlowClient;
use tenants::Tenants;

const MODEST: &str = "modest";
const GREEDY: &str = "greedy";

/// Measures a modest tenant beside a greedy one. `cargo xtask bench neighbours` prepares the cluster and the slow link.
#[derive(Parser)]
struct Arguments {
    /// The directory of the cluster.
    #[arg(long)]
    cluster: PathBuf,
    /// The `clusterctl` that transfers objects over the slow link.
    #[arg(long)]
    clusterctl: PathBuf,
    /// The network namespace behind the slow link.
    #[arg(long)]
    slow_namespace: String,
    /// The length of each measurement.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Runs only these cases.
    #[arg(long, value_name = "CASE", value_delimiter = ',')]
    only: Vec<Case>,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let length = Duration::from_secs(arguments.seconds);
    // In one runtime, the tasks of the modest tenant would wait behind those of the greedy one.
    let modest_runtime = runtime()?;
    let greedy_runtime = runtime()?;
    let tenants = modest_runtime.block_on(Tenants::open(&arguments.cluster))?;
    let (bucket, _) = modest_runtime.block_on(tenants.add(MODEST))?;
    let mut modest = modest_runtime.block_on(Modest::prepare(bucket)).map_err(Error::msg)?;
    eprintln!("measuring the modest tenant alone");
    let mut report = Report::new(modest_runtime.block_on(modest.measure(length)));

    let (bucket, config) = greedy_runtime.block_on(tenants.add(GREEDY))?;
    let slow_client = SlowClient {
        clusterctl: arguments.clusterctl,
        config,
        namespace: arguments.slow_namespace,
        job: SlowJob::outlasting(length),
    };
    for case in Case::chosen(&arguments.only) {
        eprintln!("measuring it beside {case:?}");
        let greedy =
            greedy_runtime.block_on(Greedy::prepare(bucket.clone(), case, length)).map_err(Error::msg)?;
        let be_greedy = || match case {
            Case::SlowReaders => slow_client.get_all(),
            Case::SlowWriters => slow_client.put_all(),
            _ => Ok(greedy_runtime.block_on(greedy.run())),
        };
        let (samples, achieved) = thread::scope(|scope| {
            let neighbour = scope.spawn(be_greedy);
            (modest_runtime.block_on(modest.measure(length)), neighbour.join())
        });
        report.add(case, samples, achieved.map_err(|_| anyhow!("the greedy tenant has panicked"))??);
    }
    println!("{report}");
    ensure!(report.failures().is_empty(), "operations have failed");
    Ok(())
}

/// One thread for the connections of a tenant leaves the other cores to the servers.
fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()
}
