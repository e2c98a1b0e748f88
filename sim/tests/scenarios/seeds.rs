//! Runs of seeds that once found bugs, and tests of the simulator itself.

use sim::run::{RunOptions, run};
use sim::world::fault_class::FaultClass;
use sim::world::verdict::{Kind, Report};
use simhost::TraceOutput;

fn run_seed(seed: u64, plant: Option<&str>) -> Report {
    let without = vec![FaultClass::LyingMeta, FaultClass::Ransomware];
    let options = RunOptions { seed, plant: plant.map(str::to_owned), without, ..RunOptions::default() };
    run(&options, TraceOutput::Off)
}

/// These seeds found bugs that were fixed since. Now they must keep every promise. Some of the bugs: groups without
/// extents stayed on absent disks; existing shards stayed marked as missing; puts found no group while a node was
/// unresponsive; a metadata server acknowledged entries from its log that it had not flushed; a lost slot and a disk
/// waited for each other; a returning disk was not asked to drop old shards; an absent disk counted as healthy; an
/// executed command was refused; a rebalance ignored some groups; a node reported the deletion of a shard that was still being
/// written; the refusals of one server ended a call; slow disks took no shards although no others were left.
#[test]
fn seeds_that_found_bugs() {
    let seeds = [
        1_056_212_305_866,
        395_294_564_492,
        109_256_588_881,
        2,
        44,
        61,
        105,
        120,
        30_002,
        100_674,
        901_826,
        952_115,
        127_610_400_707,
        255_621_046_872,
        255_621_047_048,
        403_075_665_448,
        120_074_002_454,
        614_013_075_296,
        614_013_075_374,
        614_013_075_531,
        818_095_263_016,
        818_095_263_225,
    ];
    for seed in seeds {
        let report = run_seed(seed, None);
        assert!(report.findings.is_empty(), "seed {seed}: {:?}", report.findings);
        assert!(report.operations > 0, "seed {seed} did nothing");
    }
}

/// The loss of shards from all disks is detected, and counts as a violation of correctness.
#[test]
fn the_canary_is_found() {
    let report = run_seed(1, Some("canary"));
    assert_eq!(report.findings.first().map(|finding| finding.kind), Some(Kind::Correctness));
}

/// The same seed gives the same trace, and another seed a different one.
#[test]
fn seeds_repeat() {
    let [once, again, other] = [7, 7, 8].map(|seed| run_seed(seed, None));
    assert_eq!((&once.trace_hash, once.events), (&again.trace_hash, again.events));
    assert_ne!(once.trace_hash, other.trace_hash);
}

/// Skipped faults and operations do not occur.
#[test]
fn options_leave_out() {
    let (operations_max, without) = (Some(10), vec![FaultClass::Ransomware]);
    let options =
        RunOptions { seed: 3, operations_max, faults_max: Some(0), without, ..RunOptions::default() };
    let report = run(&options, TraceOutput::Off);
    assert!(report.findings.is_empty(), "{:?}", report.findings);
    let whole = run_seed(3, None);
    assert!(report.operations < whole.operations, "{} and {}", report.operations, whole.operations);
    assert_eq!(report.faults.values().sum::<u64>(), 0);
}
