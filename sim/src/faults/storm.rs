//! The times of the faults.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use simhost::Stream;

use crate::faults::active;
use crate::faults::dispatch::inject;
use crate::faults::fault::Fault;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;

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
    for (number, planned) in (1..).zip(schedule(&root, &cluster.plan.faults, cluster.plan.storm)) {
        world.sleep_until(began + planned.at).await;
        if is_skipped(number) {
            continue;
        }
        let Planned { class, nth, .. } = planned;
        let draws = root.fork(&format!("{class} {nth}"));
        inject(&Fault { cluster, number, class, draws });
    }
    world.sleep_until(began + cluster.plan.storm).await;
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
