//! The times of the faults.
//!
//! Some promises hold only while nothing else goes wrong, and take many seconds to be tested: a node in maintenance keeps its slots,
//! an operation succeeds, a recoding releases its old extents. So a storm may have a *lull*, in which the lasting faults have ended
//! and no new one strikes. The load and the operators go on. The faults move closer together around the lull, so that their number
//! stays the same.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use simhost::{Death, Stream};

use crate::faults::dispatch::inject;
use crate::faults::fault::Fault;
use crate::faults::{active, victims};
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;

/// A maintenance begins this long after the beginning of a lull, when most machines are back.
const SETTLING: Duration = Duration::from_secs(2);

/// The features that need a cluster which works for some seconds.
const SLOW_FEATURES: [FaultClass; 4] =
    [FaultClass::Recode, FaultClass::Prove, FaultClass::Rotation, FaultClass::Greedy];
/// The longest time for which a storm waits for them, and the interval between two checks.
const WAIT_MAX: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(500);

/// A planned fault.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Planned {
    /// Time since the begin of the storm.
    at: Duration,
    class: FaultClass,
    /// The number of earlier faults of the class, which is part of the name of the random stream.
    nth: u64,
}

/// Injects faults for the time in the plan, except those whose number `is_skipped`.
pub async fn storm(cluster: &Arc<Cluster>, is_skipped: impl Fn(u64) -> bool) {
    let world = cluster.world.clone();
    active::apply_normal_delays(cluster);
    let began = world.now();
    let root = world.stream("nemesis");
    let root = if cluster.prefix.is_empty() { root } else { root.fork(cluster.prefix) };
    let mut planned = schedule(&root, &cluster.plan.faults, cluster.plan.storm);
    let lull = cluster.plan.focus.lull.as_ref();
    if let Some(lull) = lull {
        clear(&mut planned, lull, cluster.plan.storm);
        if cluster.plan.has(FaultClass::Maintenance) {
            planned.push(Planned {
                at: lull.start + SETTLING,
                class: FaultClass::Maintenance,
                nth: u64::MAX,
            });
            planned.sort_by_key(|planned| planned.at);
        }
    }
    let last_third = (cluster.plan.storm * 2 / 3).max(lull.map_or(Duration::ZERO, |lull| lull.end));
    let faults = async {
        let mut review = cluster.plan.focus.awaits_features.then_some(last_third);
        let mut delay = Duration::ZERO;
        for (number, planned) in (1..).zip(planned) {
            if let Some(at) = review.take_if(|at| planned.at >= *at) {
                world.sleep_until(began + at).await;
                delay = await_features(cluster).await;
            }
            world.sleep_until(began + delay + planned.at).await;
            if is_skipped(number) {
                continue;
            }
            let Planned { class, nth, .. } = planned;
            let draws = root.fork(&format!("{class} {nth}"));
            inject(&Fault { cluster, number, class, draws });
        }
        world.sleep_until(began + delay + cluster.plan.storm).await;
    };
    let pause = async {
        if let Some(lull) = lull {
            world.sleep_until(began + lull.start).await;
            begin_lull(cluster, lull.end - lull.start);
        }
    };
    tokio::join!(biased; faults, pause);
}

/// Holds the faults back while a feature has not got any work done. The remaining ones then meet its results. Returns the delay.
async fn await_features(cluster: &Cluster) -> Duration {
    let began = cluster.world.now();
    let is_behind =
        |feature: FaultClass| cluster.plan.has(feature) && !cluster.faults.has_worked_during_faults(feature);
    if SLOW_FEATURES.into_iter().any(is_behind) {
        begin_lull(cluster, WAIT_MAX);
    }
    while SLOW_FEATURES.into_iter().any(is_behind) && cluster.world.now() < began + WAIT_MAX {
        cluster.world.sleep(LOOK).await;
    }
    cluster.world.now() - began
}

/// Ends the lasting faults, and boots the servers that are off, except those in maintenance.
fn begin_lull(cluster: &Cluster, length: Duration) {
    cluster.world.event(None, "lull", &[], || format!("no fault strikes for up to {length:?}"));
    active::end_all(cluster);
    let away =
        oracle::latest(cluster).map(|latest| latest.machine.nodes_in_maintenance()).unwrap_or_default();
    let nodes = victims::nodes(cluster).into_iter().filter(|node| !away.contains(&node.id));
    let metas = victims::metas(cluster).into_iter().map(|meta| meta.process.clone());
    for process in nodes.map(|node| node.process.clone()).chain(metas) {
        // Postpones the planned death of the host beyond the end of any run.
        process.host().doom(u64::MAX, Death::Process, false);
        process.rest(Duration::ZERO);
    }
}

/// All faults in the order of time. The times of a class depend only on the seed and on the class's mean interval.
fn schedule(root: &Stream, faults: &BTreeMap<FaultClass, Duration>, storm: Duration) -> Vec<Planned> {
    let mut all = Vec::new();
    for (class, pace) in faults.iter().filter(|(class, _)| !class.is_feature()) {
        let stream = root.fork(&format!("times of {class}"));
        let mut at = pause(&stream, *pace);
        let mut nth = 0;
        while at < storm {
            all.push(Planned { at, class: *class, nth });
            at += pause(&stream, *pace);
            nth += 1;
        }
    }
    all.sort_by_key(|planned| (planned.at, planned.class, planned.nth));
    all
}

/// Moves all faults out of the lull, and keeps their order.
fn clear(faults: &mut [Planned], lull: &Range<Duration>, storm: Duration) {
    let length = lull.end - lull.start;
    for fault in faults {
        let micros = fault.at.as_micros() * (storm - length).as_micros() / storm.as_micros();
        let at = Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX));
        fault.at = if at < lull.start { at } else { at + length };
    }
}

/// A random pause with this mean. It is often much shorter and sometimes much longer.
fn pause(stream: &Stream, mean: Duration) -> Duration {
    let mean_us = u64::try_from(mean.as_micros()).unwrap_or(u64::MAX / 8);
    // The mean of a uniform random number is half its bound. This bound is random, too, hence the factor 4.
    Duration::from_micros(1 + stream.below(stream.below(mean_us.saturating_mul(4)).saturating_add(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(classes: &[FaultClass]) -> BTreeMap<FaultClass, Duration> {
        classes.iter().map(|class| (*class, Duration::from_secs(3))).collect()
    }

    /// No fault strikes in a lull or after the storm, and both parts of the storm have faults.
    #[test]
    fn a_lull_has_no_faults() {
        let storm = Duration::from_secs(300);
        let lull = Duration::from_secs(100)..Duration::from_secs(250);
        let mut all = schedule(&Stream::new(5), &faults(&[FaultClass::Pause]), storm);
        clear(&mut all, &lull, storm);
        assert!(all.is_sorted_by_key(|planned| planned.at));
        assert!(all.iter().all(|planned| !lull.contains(&planned.at) && planned.at < storm));
        assert!(all[0].at < lull.start && all[all.len() - 1].at >= lull.end);
    }

    /// A class strikes at its mean interval, in order, and independently of the other enabled classes.
    #[test]
    fn times_of_a_class_are_its_own() {
        let storm = Duration::from_secs(3_000);
        let (root, both) = (Stream::new(5), [FaultClass::Doom, FaultClass::Pause]);
        let all = schedule(&root, &faults(&both), storm);
        assert!(all.is_sorted_by_key(|planned| planned.at));
        for class in both {
            let alone = schedule(&root, &faults(&[class]), storm);
            let among: Vec<Planned> = all.iter().filter(|planned| planned.class == class).cloned().collect();
            assert_eq!(alone, among, "{class}");
            assert!(
                (700..1_300).contains(&alone.len()),
                "{class} strikes {} times, expected about 1000",
                alone.len()
            );
        }
    }
}
