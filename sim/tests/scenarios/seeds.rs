//! Tests of the simulator itself. They hold for any seed.

use proto::{ShardName, SlotIndex};
use sim::checkers;
use sim::run::{RunOptions, journeys, run};
use sim::world::cluster::Cluster;
use sim::world::fault_class::FaultClass;
use sim::world::verdict::{Kind, Report};
use simhost::{TraceOutput, World, WorldOptions};

use crate::small::{self, SECOND};

fn run_seed(seed: u64, plant: Option<&str>) -> Report {
    let without = vec![FaultClass::LyingMeta, FaultClass::Ransomware, FaultClass::UndoDrill];
    let options = RunOptions { seed, plant: plant.map(str::to_owned), without, ..RunOptions::default() };
    run(&options, TraceOutput::Off)
}

/// The loss of shards from all disks is detected, and counts as a violation of correctness.
#[test]
fn the_canary_is_found() {
    let report = run_seed(1, Some("canary"));
    assert_eq!(report.findings.first().map(|finding| finding.kind), Some(Kind::Correctness));
}

/// A cluster that cannot heal, because data is gone, has failed in correctness.
#[test]
fn a_healing_that_lacks_data_is_a_loss() {
    let world = World::new(WorldOptions::new(5));
    let cluster = Cluster::build(&world, small::plan(4));
    let story = async {
        cluster.found().await.unwrap();
        small::put(&cluster, "a", 1).await;
        let extent = small::extent(&cluster);
        // The code tolerates the loss of one shard.
        for (slot, place) in (0..2).map(SlotIndex).zip(&extent.group.slots) {
            small::damage(&cluster, (ShardName { slot, ..small::first_shard(&extent).0 }, place.disk));
        }
        checkers::healing(&cluster, SECOND).await;
    };
    let ended = world.run(900 * SECOND, story);
    world.end_of_days();
    let findings = cluster.findings.all();
    assert_eq!(findings.first().map(|it| it.kind), Some(Kind::Correctness), "{ended:?}: {findings:?}");
}

/// The same seed gives the same trace, and another seed a different one.
#[test]
fn seeds_repeat() {
    let [once, again, other] = [7, 7, 8].map(|seed| run_seed(seed, None));
    assert_eq!((&once.trace_hash, once.events), (&again.trace_hash, again.events));
    assert_ne!(once.trace_hash, other.trace_hash);
}

/// Journeys carry out every command and every signed change, and none of them breaks an invariant.
#[test]
fn journeys_reach_every_command() {
    let report = journeys(&RunOptions { seed: 1, ..RunOptions::default() }, 0..300, TraceOutput::Off);
    assert!(report.findings.is_empty(), "{:#?}", report.findings);
}

/// Skipped faults and operations do not occur.
#[test]
fn options_leave_out() {
    let recipe = Some("small,slow-links=500".parse().unwrap());
    let all = RunOptions { seed: 3, recipe, ..RunOptions::default() };
    let options = RunOptions { operations_max: Some(10), faults_max: Some(0), ..all.clone() };
    let report = run(&options, TraceOutput::Off);
    assert!(report.findings.is_empty(), "{:?}", report.findings);
    let whole = run(&all, TraceOutput::Off);
    assert_ne!(whole.faults.values().sum::<u64>(), 0);
    assert!(report.operations < whole.operations, "{} and {}", report.operations, whole.operations);
    assert_eq!(report.faults.values().sum::<u64>(), 0);
}
