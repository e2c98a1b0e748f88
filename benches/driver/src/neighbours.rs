//! `cargo xtask bench neighbours` measures a modest tenant beside a greedy one. `benches/neighbours` has the loads.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap::Args;
use support::cluster::Cluster;
use support::packages;
use support::run::{self, Profile};

use super::machine;
use super::network::Link;

/// With three nodes, the tenants meet on each of them.
const SHAPE: [&str; 2] = ["--nodes-per-rack", "1"];
const SLOW_LINK: &str = "100mbit";
const PROGRAM: &str = "bench-neighbours";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Measure in the simulator's virtual time, on modelled hard disks. The result does not depend on this machine.
    #[arg(long, conflicts_with = "bin")]
    simulated: bool,
    /// Measure the programs in this directory, such as those of a release. Only the load generator is built, as for the tests.
    #[arg(long, value_name = "DIR")]
    bin: Option<PathBuf>,
    /// Duration of each measurement. The default is 8, and 10 in the simulator.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: Option<u64>,
    /// Run only these cases.
    #[arg(long, value_name = "CASE", value_delimiter = ',')]
    #[arg(value_parser = ["slow-readers", "slow-writers", "listings", "deletes", "tiny-puts", "repeats"])]
    only: Vec<String>,
}

pub(super) fn run(arguments: &Arguments, profile: Profile, dir: &Path) -> anyhow::Result<()> {
    let mut options: Vec<String> = arguments.only.iter().map(|case| format!("--only={case}")).collect();
    options.extend(arguments.seconds.map(|seconds| format!("--seconds={seconds}")));
    if arguments.simulated {
        let simulator = run::build(Profile::Dev, &["cadole-sim"])?.join("cadole-sim");
        return run::check(Command::new(simulator).arg("neighbours").args(options));
    }
    packages::ensure_for_root()?;
    // A release build of the load generator would compile the libraries again, with the features of the tests.
    let (generator, bin) = match &arguments.bin {
        Some(bin) => (run::build(Profile::Dev, &[PROGRAM])?, std::path::absolute(bin)?),
        None => (run::build(Profile::Optimized, &[PROGRAM])?, run::build(profile, &run::CLUSTER)?),
    };
    let link = Link::new(1500).context("network namespaces need root and iproute2")?;
    link.limit(SLOW_LINK)?;
    let home = dir.join("cluster");
    drop(Cluster::start(&bin, &home, &SHAPE)?);
    // Only the slow client lies behind the link.
    let cluster = Cluster::start_between(&bin, &home, &link.servers, &link.servers)?;
    cluster.wait_scrubbed()?;
    println!("{}", machine());
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &link.servers]).arg(generator.join(PROGRAM));
    command.arg("--cluster").arg(&home).arg("--clusterctl").arg(bin.join("clusterctl"));
    run::check(command.args(["--slow-namespace", &link.clients]).args(options))
}
