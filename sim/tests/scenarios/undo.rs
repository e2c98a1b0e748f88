//! An operator who knows only what the product says undoes the attacks of a few seeds.

use std::collections::BTreeMap;

use sim::run::{RunOptions, run};
use simhost::TraceOutput;

/// The advice brings the damaged files back under faults, and names only a few others.
#[test]
fn following_the_advice_undoes_an_attack() {
    let mut counts = BTreeMap::<String, u64>::new();
    for seed in 0..4 {
        let recipe = "small,undo-drill,kill-process=3000,isolate-leader=8000,storm-s=15".parse().unwrap();
        let report =
            run(&RunOptions { seed, recipe: Some(recipe), ..RunOptions::default() }, TraceOutput::Off);
        assert!(report.findings.is_empty(), "seed {seed}: {:#?}", report.findings);
        for (probe, count) in report.probes {
            *counts.entry(probe).or_default() += count;
        }
    }
    let back = counts["a damaged file came back"];
    let only_named = counts["a damaged file was only named"];
    assert!(back >= 100 && back > 5 * only_named, "{back} files came back, and {only_named} were only named");
    assert_ne!(counts["an advised restore ended with 0"], 0);
}
