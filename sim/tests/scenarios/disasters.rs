//! An operator who knows only `clusterctl recover` gets through the disasters of a few seeds.

use std::collections::BTreeMap;

use sim::run::{RunOptions, run};
use simhost::TraceOutput;

/// Status 0 never meets a missing or wrong version, and each way back is taken.
#[test]
fn one_command_leads_through_several_disasters() {
    let mut counts = BTreeMap::<String, u64>::new();
    for seed in 0..16 {
        let recipe = Some("small,undo-drill,disasters".parse().unwrap());
        let report = run(&RunOptions { seed, recipe, ..RunOptions::default() }, TraceOutput::Off);
        assert!(report.findings.is_empty(), "seed {seed}: {:#?}", report.findings);
        for (probe, count) in report.probes {
            *counts.entry(probe).or_default() += count;
        }
    }
    assert!(counts["a recovery ended with 0"] >= 10, "{counts:?}");
    for way in [
        "versions returned with their ids",
        "versions were repaired in place",
        "a recovery took puts from the disks",
        "a recovery undid an attack",
        "a recovery was interrupted",
    ] {
        assert!(counts.contains_key(way), "{way} is not among {counts:?}");
    }
}
