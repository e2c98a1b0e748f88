//! Faults that strike single calls.

use sim::run::{RunOptions, run};
use simhost::TraceOutput;

/// While slots move, each class strikes, at each kind of work, and the cluster keeps its promises.
#[test]
fn single_calls_are_struck_in_the_middle_of_work() {
    let recipe = "small,storm-s=15,storm-only,move-slots=1000,call-fails=200,call-delayed=400,disk-call=400,death-at-call=1500";
    let recipe = Some(recipe.parse().unwrap());
    let report = run(&RunOptions { seed: 1, recipe, ..RunOptions::default() }, TraceOutput::Off);
    assert!(report.findings.is_empty(), "{:?}", report.findings);
    for class in ["call-fails", "call-delayed", "disk-call", "death-at-call"] {
        assert!(report.faults.contains_key(class), "{class} is not among {:?}", report.faults);
    }
    for probe in [
        "a fault struck a call of a repair or a move",
        "a fault struck a call of a drop",
        "a fault struck a call of a vacated slot",
        "a fault struck a disk in a move",
    ] {
        assert!(report.probes.contains_key(probe), "{probe} is not among {:?}", report.probes);
    }
}
