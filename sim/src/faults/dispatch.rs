//! Selects the function that injects a fault of each class.

use super::fault::{Fault, Outcome};
use super::{
    admin, calls, clocks, damage, losses, metas, moves, network, operators, power, processes, requests,
    restores, storage, stores,
};
use crate::world::fault_class::FaultClass;

/// Injects a fault.
pub(super) fn inject(fault: &Fault<'_>) {
    let world = &fault.cluster.world;
    match perform(fault) {
        Outcome::Injected => {}
        Outcome::Nobody => {
            world.tell(None, || format!("fault {} {} finds nobody", fault.number, fault.class));
        }
        Outcome::Refused(reason) => {
            fault.cluster.faults.count_refusal(fault.class);
            let numbers = [fault.number, fault.class.number()];
            world.event(None, "fault-refused", &numbers, || {
                format!("{} {}: {reason}", fault.number, fault.class)
            });
        }
    }
}

fn perform(fault: &Fault<'_>) -> Outcome {
    match fault.class {
        FaultClass::KillProcess => processes::kill(fault),
        FaultClass::Doom => processes::doom(fault),
        FaultClass::Pause => processes::pause(fault),
        FaultClass::CleanRestart => processes::restart(fault),
        FaultClass::ClientVanishes => processes::client_vanishes(fault),
        FaultClass::PowerMachine => power::machine(fault),
        FaultClass::PowerRack => power::rack(fault),
        FaultClass::PowerAll => power::all(fault),
        FaultClass::RackOutage => power::rack_outage(fault),
        FaultClass::Partition => network::partition(fault),
        FaultClass::PartitionOneWay => network::partition_one_way(fault),
        FaultClass::IsolateLeader => network::isolate_leader(fault),
        FaultClass::IsolateSome => network::isolate_some(fault),
        FaultClass::SlowLinks => network::slow_links(fault),
        FaultClass::BreakConnections => network::break_connections(fault),
        FaultClass::LatencySpikes => network::latency_spikes(fault),
        FaultClass::DiskSlow => storage::slow(fault),
        FaultClass::DiskStuck => storage::stuck(fault),
        FaultClass::DiskErrors => storage::errors(fault),
        FaultClass::DiskFull => storage::full(fault),
        FaultClass::DiskAway => storage::away(fault),
        FaultClass::Damage => damage::damage(fault),
        FaultClass::DiskLost => losses::disk(fault),
        FaultClass::NodeLost => losses::node(fault),
        FaultClass::KvSlow => stores::slow(fault),
        FaultClass::KvStuck => stores::stuck(fault),
        FaultClass::KvFull => stores::full(fault),
        FaultClass::KvErrors => stores::errors(fault),
        FaultClass::MetaLost => metas::lost(fault),
        FaultClass::ClockDrift => clocks::drift(fault),
        FaultClass::ClockJump => clocks::jump(fault),
        FaultClass::AddNode => operators::add_node(fault),
        FaultClass::SwapMeta => operators::swap_meta(fault),
        FaultClass::TransferLeader => operators::transfer_leader(fault),
        FaultClass::MoveSlots => moves::move_slots(fault),
        FaultClass::LateRequests => requests::late_requests(fault),
        FaultClass::RudeClient => requests::rude_client(fault),
        FaultClass::OldWork => requests::old_work(fault),
        FaultClass::OddAnswers => requests::odd_answers(fault),
        FaultClass::Firewall => network::firewall(fault),
        FaultClass::CutSites => network::cut_sites(fault),
        FaultClass::VolumesFull => stores::volumes_full(fault),
        FaultClass::BreakSnapshots => metas::break_snapshots(fault),
        FaultClass::Poison => metas::poison(fault),
        FaultClass::StrikeMove => moves::strike_move(fault),
        FaultClass::CallFails => calls::fail(fault),
        FaultClass::CallDelayed => calls::delay(fault),
        FaultClass::DiskCall => calls::disk(fault),
        FaultClass::DeathAtCall => calls::die(fault),
        // Features have no numbered faults.
        FaultClass::LyingMeta
        | FaultClass::Ransomware
        | FaultClass::Vault
        | FaultClass::Clients
        | FaultClass::Guests
        | FaultClass::Gateway
        | FaultClass::Import
        | FaultClass::Salvage
        | FaultClass::Rotation
        | FaultClass::Portal
        | FaultClass::Prove
        | FaultClass::Recode
        | FaultClass::Greedy
        | FaultClass::UndoDrill
        | FaultClass::Reports => Outcome::Nobody,
        FaultClass::AllClocksJump => clocks::jump_all(fault),
        FaultClass::MetaRestore => restores::restore(fault),
        FaultClass::Ambush => power::ambush(fault),
        FaultClass::LogDamage => damage::log(fault),
        FaultClass::IndexLost => stores::index_lost(fault),
        FaultClass::Drain => admin::drain(fault),
        FaultClass::Undrain => admin::undrain(fault),
        FaultClass::FailDisk => admin::fail_disk(fault),
        FaultClass::ReplaceDisk => admin::replace_disk(fault),
        FaultClass::RetireNode => admin::retire_node(fault),
        FaultClass::Rebalance => admin::rebalance(fault),
        FaultClass::SetTask => admin::set_task(fault),
        FaultClass::Scrub => admin::scrub(fault),
        FaultClass::Maintenance => admin::maintain(fault),
        FaultClass::Upgrade => admin::upgrade(fault),
        FaultClass::SecondDaemon => processes::second_daemon(fault),
        FaultClass::DiskReadOnly => storage::read_only(fault),
    }
}
