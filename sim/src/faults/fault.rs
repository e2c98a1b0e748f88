//! A single fault: its target, its duration and its entry in the story.

use std::sync::Arc;
use std::time::Duration;

use simhost::{Host, Stream};

use crate::faults::active;
use crate::world::active_fault::ActiveFault;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;

/// One fault.
pub(super) struct Fault<'a> {
    /// The cluster.
    pub(super) cluster: &'a Arc<Cluster>,
    /// The number of the fault in the run.
    pub(super) number: u64,
    /// The class of the fault.
    pub(super) class: FaultClass,
    /// The random stream of the fault.
    pub(super) draws: Stream,
}

/// The outcome of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The fault was injected.
    Injected,
    /// There was no possible target.
    Nobody,
    /// The fault budget or the class itself refused the fault, because it would exceed a limit.
    Refused(String),
}

impl Fault<'_> {
    /// Records the fault and its victim. Called once, before the fault takes effect.
    pub(super) fn hits(&self, victim: Option<&Host>, story: impl FnOnce() -> String) -> Outcome {
        self.cluster.faults.count(self.class);
        let victim = victim.map(Host::id);
        let numbers = [self.number, self.class.number()];
        let world = &self.cluster.world;
        world.event(victim, "fault", &numbers, || format!("{} {}: {}", self.number, self.class, story()));
        Outcome::Injected
    }

    /// A random element. `None` if there are none.
    pub(super) fn pick<T: Clone>(&self, of: &[T]) -> Option<T> {
        self.draws.pick(of).cloned()
    }

    /// A random duration between `low_ms` and `high_ms`, more often short than long.
    pub(super) fn lasting(&self, low_ms: u64, high_ms: u64) -> Duration {
        Duration::from_millis(self.draws.skewed(low_ms, high_ms))
    }

    /// A random rate in a million between `low` and `most`, more often small than large.
    pub(super) fn ppm(&self, low: u32, most: u32) -> u32 {
        u32::try_from(self.draws.skewed(low.into(), most.into())).unwrap_or(most)
    }

    /// Begins effects that end by themselves after `lasting`.
    pub(super) fn begin_effects(&self, effects: Vec<ActiveFault>, lasting: Duration) {
        active::begin(self.cluster, self.number, effects);
        let number = self.number;
        self.later(lasting, move |cluster| active::end(cluster, number));
    }

    /// Does something after a delay, unless the last fault has ended by then.
    pub(super) fn later(&self, wait: Duration, what: impl FnOnce(&Arc<Cluster>) + Send + 'static) {
        let cluster = self.cluster.clone();
        let world = cluster.world.clone();
        world.clone().spawn("fault-ends", async move {
            world.sleep(wait).await;
            if !cluster.faults.is_calm() {
                what(&cluster);
            }
        });
    }
}
