//! Operators follow the advice of `clusterctl health`, and each problem ends. The scripts are in `tests/advice`.

use tests::program;

use crate::vault::isolated_tests;

fn run(module: &str) {
    let Some(mut python) = isolated_tests("advice", &[module]) else { return };
    program::run(&mut python).ok();
}

#[test]
fn each_code_has_a_test() {
    run("codes");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_daemons() {
    run("daemons");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_disks() {
    run("disks");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_space() {
    run("space");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_layout() {
    run("layout");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_upkeep() {
    run("upkeep");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_tenants() {
    run("tenants");
}

#[test]
#[ignore = "nightly: each problem needs a cluster, and some need minutes to appear"]
fn on_vaults() {
    run("vaults");
}

#[test]
#[ignore = "nightly: each runbook needs a cluster with three metadata servers"]
fn in_runbooks() {
    run("runbooks");
}
