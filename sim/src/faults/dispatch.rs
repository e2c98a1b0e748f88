//! Selects the function that injects a fault of each class.

use super::fault::{Outcome, Strike};
use super::{
    admin, clocks, damage, losses, metas, moves, network, operators, power, processes, requests, storage,
    stores,
};
use crate::world::fault_class::FaultClass;

/// Executes a strike.
pub(super) fn inject(strike: &Strike<'_>) {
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
        FaultClass::LateRequests => requests::late_requests(strike),
        FaultClass::RudeClient => requests::rude_client(strike),
        FaultClass::OldWork => requests::old_work(strike),
        FaultClass::OddAnswers => requests::odd_answers(strike),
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
