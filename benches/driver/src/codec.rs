//! `cargo xtask bench codec` runs the package in `benches/codec`, which prints the table. The package is not part of
//! the workspace.

use clap::Args;
use support::run;

use super::machine;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Compare both libraries without vector instructions.
    #[arg(long)]
    scalar: bool,
    /// Further arguments for the benchmark, such as `--code rs-8-3` or `--rounds 30`.
    #[arg(last = true)]
    rest: Vec<String>,
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    println!("{}", machine());
    let manifest = ["--manifest-path", "benches/codec/Cargo.toml"];
    let mut cargo = vec!["run", "--release", "--quiet"];
    cargo.extend(manifest);
    if arguments.scalar {
        cargo.push("--no-default-features");
    }
    cargo.push("--");
    cargo.extend(arguments.rest.iter().map(String::as_str));
    run::cargo(&cargo, &[])
}
