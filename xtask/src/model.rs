//! `cargo xtask model` runs the model of a shard's life. Its package in `sim/lifecycle` is a workspace of its own.

use std::process::Command;

use support::run;

use crate::standalone::LIFECYCLE;

/// The command that checks the configurations. Further arguments go to the checker.
pub(crate) fn checker() -> anyhow::Result<Command> {
    LIFECYCLE.program()
}

/// Checks the format and the lints of the package, its small configurations, and each of its rules.
pub(crate) fn test() -> anyhow::Result<()> {
    run::cargo(&["fmt", "--check", "--manifest-path", &LIFECYCLE.manifest()], &[])?;
    run::check(LIFECYCLE.cargo("clippy")?.args(["--quiet", "--all-targets", "--", "-D", "warnings"]))?;
    run::check(LIFECYCLE.cargo("test")?.arg("--quiet"))
}
