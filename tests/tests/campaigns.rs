//! The runs of the simulator and of the chaos test that each change has to pass.

// Tests fail by panicking, and use real processes.
#![allow(clippy::expect_used, clippy::disallowed_methods, clippy::disallowed_types)]

use std::process::Command;

use prerequisites::Release;
use tests::program;
use tests::released::Released;

fn passes(command: &mut Command) {
    let root = tests::directory().join("..");
    let status = command.current_dir(root).status().expect("the program starts");
    assert!(status.success(), "{command:?}: {status}");
}

/// Each commit gets the same schedules of faults. The nightly jobs draw fresh ones.
fn chaos(seed: &str, from: &str) {
    let mut chaos = Command::new(program::path("cadole-chaos"));
    passes(chaos.args(["--minutes", "1.5", "--seed", seed, "--from", from]));
}

/// The first round upgrades the last release. Without its folder, only the other rounds run.
#[test]
fn chaos_after_an_upgrade() {
    let has_release = Released::find(Release::LAST.version).is_some();
    chaos("1", if has_release { Release::LAST.folder() } else { "current" });
}

#[test]
fn chaos_in_a_new_cluster() {
    chaos("2", "current");
}

/// The simulator gets a lower priority, because the clusters of other tests must respond in time. It then has about a tenth
/// of a core for each seed, so a seed counts as hung only after a longer time than usual.
#[test]
fn simulator() {
    let mut xtask = Command::new("nice");
    xtask.args(["-n", "3"]).arg(program::path("../xtask/xtask"));
    passes(xtask.args(["sim", "ci", "--time-limit=900", "--program"]).arg(program::path("cadole-sim")));
}
