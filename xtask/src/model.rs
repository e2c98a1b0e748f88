//! `cargo xtask model` runs the model of a shard's life. Its package in `sim/lifecycle` is a workspace of its own.

use std::process::Command;

use support::run;

const MANIFEST: &str = "sim/lifecycle/Cargo.toml";

/// The command that checks the configurations. Further arguments go to the checker.
pub(crate) fn checker() -> anyhow::Result<Command> {
    let mut command = cargo("run")?;
    command.args(["--quiet", "--"]);
    Ok(command)
}

/// Checks the format and the lints of the package, its small configurations, and each of its rules.
pub(crate) fn test() -> anyhow::Result<()> {
    run::cargo(&["fmt", "--check", "--manifest-path", MANIFEST], &[])?;
    run::check(cargo("clippy")?.args(["--quiet", "--all-targets", "--", "-D", "warnings"]))?;
    run::check(cargo("test")?.arg("--quiet"))
}

fn cargo(verb: &str) -> anyhow::Result<Command> {
    let mut command = run::cargo_command();
    command.args([verb, "--locked", "--manifest-path"]).arg(run::root()?.join(MANIFEST));
    command.arg("--target-dir").arg(run::target_directory()?.join("lifecycle"));
    Ok(command)
}
