//! The runs of the simulator and of the chaos test that each change has to pass.

// Tests fail by panicking, and use real processes.
#![allow(clippy::expect_used, clippy::disallowed_methods, clippy::disallowed_types)]

use std::process::Command;

use tests::program;

fn passes(command: &mut Command) {
    let root = tests::directory().join("..");
    let status = command.current_dir(root).status().expect("the program starts");
    assert!(status.success(), "{command:?}: {status}");
}

fn chaos(options: [&str; 2]) {
    passes(Command::new(program::path("cadole-chaos")).args(["--minutes", "1.5"]).args(options));
}

#[test]
fn chaos_with_a_fixed_seed() {
    chaos(["--seed", "1"]);
}

#[test]
fn chaos_with_a_fresh_seed() {
    chaos(["--from", "current"]);
}

/// The simulator gets a lower priority, because the clusters of other tests must respond in time. It then has about a tenth
/// of a core for each seed, so a seed counts as hung only after a longer time than usual.
#[test]
fn simulator() {
    let mut xtask = Command::new("nice");
    xtask.args(["-n", "3"]).arg(program::path("../xtask/xtask"));
    passes(xtask.args(["sim", "ci", "--time-limit=900", "--program"]).arg(program::path("cadole-sim")));
}
