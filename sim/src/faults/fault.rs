//! A single strike: its target, its duration and its entry in the story.

use std::sync::Arc;
use std::time::Duration;

use simhost::{Host, Stream};

use super::ailments::{self, Ailment};
use super::class::FaultClass;
use super::{
    admin, clocks, damage, losses, metas, moves, network, operators, power, processes, storage, stores,
    strangers,
};
use crate::cluster::Cluster;

/// One strike.
pub(super) struct Strike<'a> {
    /// The cluster.
    pub(super) cluster: &'a Arc<Cluster>,
    /// The number of the strike in the run.
    pub(super) number: u64,
    /// The class of the fault.
    pub(super) class: FaultClass,
    /// The random stream of the strike.
    pub(super) draws: Stream,
}

/// The outcome of a strike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The fault was injected.
    Struck,
    /// There was no possible target.
    Nobody,
    /// The atlas or the class itself refused the fault, because it would exceed a limit.
    Refused(String),
}

/// Executes a strike.
pub(super) fn strike(strike: &Strike<'_>) {
    let world = &strike.cluster.world;
    match perform(strike) {
        Outcome::Struck => {}
        Outcome::Nobody => {
            world.tell(None, || format!("fault {} {} finds nobody", strike.number, strike.class));
        }
        Outcome::Refused(reason) => {
            strike.cluster.nemesis.count_refusal(strike.class);
            let numbers = [strike.number, strike.class.number()];
            world.event(None, "fault-refused", &numbers, || {
                format!("{} {}: {reason}", strike.number, strike.class)
            });
        }
    }
}

fn perform(strike: &Strike<'_>) -> Outcome {
    match strike.class {
        FaultClass::KillProcess => processes::kill(strike),
        FaultClass::Doom => processes::doom(strike),
        FaultClass::Pause => processes::pause(strike),
        FaultClass::CleanRestart => processes::restart(strike),
        FaultClass::ClientVanishes => processes::client_vanishes(strike),
        FaultClass::PowerMachine => power::machine(strike),
        FaultClass::PowerRack => power::rack(strike),
        FaultClass::PowerAll => power::all(strike),
        FaultClass::RackOutage => power::rack_outage(strike),
        FaultClass::Partition => network::partition(strike),
        FaultClass::PartitionOneWay => network::partition_one_way(strike),
        FaultClass::IsolateLeader => network::isolate_leader(strike),
        FaultClass::IsolateSome => network::isolate_some(strike),
        FaultClass::SlowLinks => network::slow_links(strike),
        FaultClass::BreakConnections => network::break_connections(strike),
        FaultClass::LatencySpikes => network::latency_spikes(strike),
        FaultClass::DiskSlow => storage::slow(strike),
        FaultClass::DiskStuck => storage::stuck(strike),
        FaultClass::DiskErrors => storage::errors(strike),
        FaultClass::DiskFull => storage::full(strike),
        FaultClass::DiskAway => storage::away(strike),
        FaultClass::Damage => damage::damage(strike),
        FaultClass::DiskLost => losses::disk(strike),
        FaultClass::NodeLost => losses::node(strike),
        FaultClass::KvSlow => stores::slow(strike),
        FaultClass::KvStuck => stores::stuck(strike),
        FaultClass::KvFull => stores::full(strike),
        FaultClass::KvErrors => stores::errors(strike),
        FaultClass::MetaLost => metas::lost(strike),
        FaultClass::ClockDrift => clocks::drift(strike),
        FaultClass::ClockJump => clocks::jump(strike),
        FaultClass::AddNode => operators::add_node(strike),
        FaultClass::SwapMeta => operators::swap_meta(strike),
        FaultClass::TransferLeader => operators::transfer_leader(strike),
        FaultClass::MoveSlots => moves::move_slots(strike),
        FaultClass::LateRequests => strangers::late_requests(strike),
        FaultClass::RudeClient => strangers::rude_client(strike),
        FaultClass::OldWork => strangers::old_work(strike),
        FaultClass::OddAnswers => strangers::odd_answers(strike),
        // The siege tells its own lies.
        FaultClass::LyingMeta => Outcome::Nobody,
        FaultClass::Ambush => power::ambush(strike),
        FaultClass::LogDamage => damage::log(strike),
        FaultClass::IndexLost => stores::index_lost(strike),
        FaultClass::Drain => admin::drain(strike),
        FaultClass::Undrain => admin::undrain(strike),
        FaultClass::FailDisk => admin::fail_disk(strike),
        FaultClass::ReplaceDisk => admin::replace_disk(strike),
        FaultClass::RetireNode => admin::retire_node(strike),
        FaultClass::Rebalance => admin::rebalance(strike),
        FaultClass::SetTask => admin::set_task(strike),
        FaultClass::Scrub => admin::scrub(strike),
        FaultClass::Upgrade => admin::upgrade(strike),
        FaultClass::SecondDaemon => processes::second_daemon(strike),
        FaultClass::DiskReadOnly => storage::read_only(strike),
    }
}

impl Strike<'_> {
    /// Records the strike and its victim. Called once, before the fault takes effect.
    pub(super) fn hits(&self, victim: Option<&Host>, story: impl FnOnce() -> String) -> Outcome {
        self.cluster.nemesis.count(self.class);
        let victim = victim.map(Host::id);
        let numbers = [self.number, self.class.number()];
        let world = &self.cluster.world;
        world.event(victim, "fault", &numbers, || format!("{} {}: {}", self.number, self.class, story()));
        Outcome::Struck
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

    /// Begins faults that end by themselves after `lasting`.
    pub(super) fn ail(&self, ailments: Vec<Ailment>, lasting: Duration) {
        ailments::begin(self.cluster, self.number, ailments);
        let number = self.number;
        self.later(lasting, move |cluster| ailments::end(cluster, number));
    }

    /// Does something after a delay, unless the last fault has ended by then.
    pub(super) fn later(&self, wait: Duration, what: impl FnOnce(&Arc<Cluster>) + Send + 'static) {
        let cluster = self.cluster.clone();
        let world = cluster.world.clone();
        world.clone().spawn("fault-ends", async move {
            world.sleep(wait).await;
            if !cluster.nemesis.is_calm() {
                what(&cluster);
            }
        });
    }
}
