//! Faults that strike a single call of a repair, a move, a recoding, a drop or a scrub.
//!
//! Each sets a [trap](crate::world::traps), and counts only when that strikes. None destroys durable data, so none asks the budget.
//! Clients make none of these calls, so a strike excuses their operations only if it disturbs a disk, the map of a node, or a process.

use std::time::Duration;

use proto::{ErrorCode, GroupId, MetaId};
use simhost::disk::{DiskCall, Mishap};
use simhost::{Death, Host, HostId};

use super::operators::operate;
use super::{active, metas, moves};
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::ActiveFault;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::traps::step::{DiskWork, Step};
use crate::world::traps::{Aim, Blow, RETRY_TIME, Strike, Trap};
use crate::world::verdict::Checked;

/// The number of a trap that is set after the last fault.
const AFTER_FAULTS: u64 = u64::MAX;
/// The longest time that a trap waits for its call.
const WAITING_MAX: Duration = Duration::from_secs(20);
/// The most calls that pass before a strike.
const PASSING_MAX: u64 = 7;
const PASSING_SHARDS_MAX: u64 = 40;
/// The time for which a message is held up at most. It outlasts the timeouts of most calls, and the lease of a recoding.
const HELD_MS_MAX: u64 = 28_000;
/// The longest time that a message stays held up after the change for which it has waited. The nodes learn of it meanwhile.
const AFTER_CHANGE_MS_MAX: u64 = 1_500;
/// A node gives up a request for the map after this time, and asks again.
const MAP_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time for which a stripe cannot be read. It is enough for its quarantine.
const STRIPE_MS_MAX: u64 = 10_000;
/// The longest time for which voters get no question about drops.
const SILENCE_MS_MAX: u64 = 6_000;
/// A job of a recoding has only two calls, so traps choose them this much more often than others.
const JOB_WEIGHT: usize = 3;
/// The longest delay of a call to a disk.
const DISK_DELAY_MS_MAX: u64 = 3_000;
/// The most operations of a process between a call and its death.
const LAST_OPERATIONS_MAX: u64 = 15;

/// The steps whose calls a node repeats by itself, and the longest time for which they fail. It outlasts the node's patience.
const REPEATED_STEPS: [Step; 6] = [
    Step::ReportFinding,
    Step::ReportRepair,
    Step::ReportDrop,
    Step::ExtentsToRepair,
    Step::ExtentsToCompare,
    Step::Placement,
];
const STEP_MS_MAX: u64 = 16_000;

/// The calls of disks that each kind of work makes. Only a write that needs a new segment creates a file.
const DISK_AIMS: [(DiskWork, DiskCall); 11] = [
    (DiskWork::Repair, DiskCall::Read),
    (DiskWork::Repair, DiskCall::Write),
    (DiskWork::Repair, DiskCall::Flush),
    (DiskWork::Repair, DiskCall::Create),
    (DiskWork::Move, DiskCall::Read),
    (DiskWork::Move, DiskCall::Write),
    (DiskWork::Move, DiskCall::Flush),
    (DiskWork::Move, DiskCall::Create),
    (DiskWork::Drop, DiskCall::Write),
    (DiskWork::Drop, DiskCall::Flush),
    (DiskWork::Scrub, DiskCall::Read),
];

/// A request or an answer is lost, or the answer becomes a failure. Or a stripe cannot be read, a recoded shard is changed,
/// voters cannot be asked, or all attempts at a step fail.
pub(super) fn fail(fault: &Fault<'_>) -> Outcome {
    match fault.draws.below(10) {
        0 => fail_stripe(fault),
        1 if fault.cluster.plan.has(FaultClass::Recode) => corrupt_write(fault),
        2 => silence_voters(fault),
        3 | 4 => fail_step(fault),
        _ => fail_call(fault),
    }
}

fn fail_stripe(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &[Aim::Stripe]) else { return Outcome::Nobody };
    let code = if fault.draws.chance(750_000) { ErrorCode::Internal } else { ErrorCode::DamagedShard };
    set_trap(fault, aim, Blow::Refuse(code), 0, |fault, _| fault.lasting(200, STRIPE_MS_MAX))
}

/// A node that drops shards on too few votes is noticed only if the other votes are not even sent.
fn silence_voters(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &[Aim::OneVoter, Aim::OtherVoters]) else { return Outcome::Nobody };
    set_trap(fault, aim, Blow::Lose, 0, |fault, _| fault.lasting(500, SILENCE_MS_MAX))
}

fn fail_step(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &REPEATED_STEPS.map(Aim::Every)) else { return Outcome::Nobody };
    set_trap(fault, aim, Blow::Lose, 0, |fault, _| {
        Duration::from_millis(fault.draws.between(1_000, STEP_MS_MAX))
    })
}

fn corrupt_write(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &[Aim::Request(Step::WriteRecoded)]) else { return Outcome::Nobody };
    set_trap(fault, aim, Blow::Corrupt, 0, |_, _| Duration::ZERO)
}

fn fail_call(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &network_aims(fault)) else { return Outcome::Nobody };
    // A caller repeats a lost call by itself, so mostly only a failure reaches the work behind it.
    let blow = if matches!(aim, Aim::Answer(_)) && fault.draws.chance(700_000) {
        let codes = [ErrorCode::Internal, ErrorCode::Internal, ErrorCode::Unavailable, ErrorCode::Overloaded];
        Blow::Refuse(codes[fault.draws.index(codes.len())])
    } else {
        Blow::Lose
    };
    let retries = [0, 0, 1, 3][fault.draws.index(4)];
    set_trap(fault, aim, blow, retries, move |fault, strike| {
        note_stale_map(fault, aim, strike, RETRY_TIME);
        RETRY_TIME
    })
}

/// A request or an answer is held up, for a time or until the cluster has changed.
pub(super) fn delay(fault: &Fault<'_>) -> Outcome {
    let Some(aim) = free_aim(fault, &network_aims(fault)) else { return Outcome::Nobody };
    set_trap(fault, aim, Blow::Hold, 0, move |fault, strike| {
        let mut lasting = fault.lasting(200, HELD_MS_MAX);
        if let Some(change) = Change::draw(fault, strike) {
            change.make_and_release(fault);
            lasting = Duration::from_millis(HELD_MS_MAX);
        }
        note_stale_map(fault, aim, strike, lasting.min(MAP_TIMEOUT));
        lasting
    })
}

/// A call to a disk fails, is refused or is delayed.
pub(super) fn disk(fault: &Fault<'_>) -> Outcome {
    let Some(aim @ Aim::Disk(_, call)) = free_aim(fault, &disk_aims()) else { return Outcome::Nobody };
    let mishap = match fault.draws.below(5) {
        0 => Mishap::Delayed(fault.lasting(50, DISK_DELAY_MS_MAX)),
        1 | 2 if call != DiskCall::Flush => Mishap::Refused,
        _ => Mishap::Fails,
    };
    // A store reads twice before it gives up. A compaction drops a shard only after more attempts, which would need the budget.
    let retries = if call == DiskCall::Read { fault.draws.below(2) } else { 0 };
    set_trap(fault, aim, Blow::Disk(mishap), retries, move |fault, strike| {
        let Some(host) = host_of(fault.cluster, strike.caller) else { return Duration::ZERO };
        let delay = if let Mishap::Delayed(delay) = mishap { delay } else { Duration::ZERO };
        lock(&fault.cluster.faults.reach).note_strike(&host, fault.cluster.world.now() + delay + RETRY_TIME);
        if mishap == Mishap::Fails && call != DiskCall::Read {
            lock(&fault.cluster.faults.reach).note_failed_disk(&host);
            restart_soon(fault, host);
        }
        RETRY_TIME
    })
}

/// The caller or the server dies, just before a call or an answer arrives, or within the next operations.
pub(super) fn die(fault: &Fault<'_>) -> Outcome {
    let mut aims = network_aims(fault);
    aims.extend(disk_aims());
    let Some(aim) = free_aim(fault, &aims) else { return Outcome::Nobody };
    let dies_before = !matches!(aim, Aim::Disk(..)) && fault.draws.chance(400_000);
    let blow = if dies_before { Blow::Hold } else { Blow::Nothing };
    set_trap(fault, aim, blow, 0, move |fault, strike| {
        let victim = if fault.draws.chance(700_000) { strike.caller } else { strike.server };
        let Some(host) = host_of(fault.cluster, victim) else { return Duration::ZERO };
        let death = if fault.draws.chance(400_000) { Death::Process } else { Death::Power };
        if dies_before {
            host.kill(death);
        } else if host.is_alive() {
            host.doom(fault.draws.skewed(0, LAST_OPERATIONS_MAX), death, fault.draws.chance(500_000));
        }
        Duration::ZERO
    })
}

fn network_aims(fault: &Fault<'_>) -> Vec<Aim> {
    let mut steps = Step::COMMON.to_vec();
    if fault.cluster.plan.has(FaultClass::Recode) {
        steps.push(Step::WriteRecoded);
        steps.extend([Step::Recode; JOB_WEIGHT]);
    }
    let mut aims = Vec::new();
    for step in steps {
        // Answers count twice, since their callers cannot know whether the request has had an effect.
        aims.extend([Aim::Answer(step); 2]);
        if step.shows_in_request() {
            aims.push(Aim::Request(step));
        }
    }
    aims
}

fn disk_aims() -> Vec<Aim> {
    DISK_AIMS.map(|(work, call)| Aim::Disk(work, call)).to_vec()
}

/// A random one of these aims, unless a trap waits there already. So rare calls keep their traps, and frequent ones get no more.
fn free_aim(fault: &Fault<'_>, aims: &[Aim]) -> Option<Aim> {
    fault.pick(aims).filter(|aim| !fault.cluster.traps.waits_for(*aim))
}

/// Sets a trap. When it has struck, `follow_up` does the rest of the fault, and returns how long the trap stays.
fn set_trap(
    fault: &Fault<'_>,
    aim: Aim,
    blow: Blow,
    retries: u64,
    follow_up: impl FnOnce(&Fault<'_>, Strike) -> Duration + Send + 'static,
) -> Outcome {
    let Fault { number, class, .. } = *fault;
    let cluster = fault.cluster.clone();
    let draws = fault.draws.clone();
    let passing = match aim {
        // A job reads and writes dozens of shards. If each trap struck one of the first, hardly any job would get through.
        Aim::Stripe | Aim::Request(Step::WriteRecoded) | Aim::Answer(Step::WriteRecoded) => {
            draws.below(PASSING_SHARDS_MAX)
        }
        _ => draws.skewed(0, PASSING_MAX),
    };
    let trap = Trap { aim, blow, passing, retries };
    let strike = cluster.traps.set(number, trap);
    active::begin(&cluster, number, vec![ActiveFault::Trap(number)]);
    fault.cluster.world.spawn("trap", async move {
        let strike = tokio::select! {
            biased;
            strike = strike => strike.ok(),
            () = cluster.world.sleep(WAITING_MAX) => None,
        };
        match strike {
            Some(strike) if !cluster.faults.is_calm() => {
                let fault = Fault { cluster: &cluster, number, class, draws };
                fault.hits(host_of(&cluster, strike.caller).as_ref(), || format!("{trap:?}"));
                cluster.world.probe(probe_of(aim));
                let lasting = follow_up(&fault, strike);
                cluster.world.sleep(lasting).await;
            }
            _ => cluster.world.tell(None, || format!("fault {number} {class} finds nobody: {aim:?}")),
        }
        active::end(&cluster, number);
    });
    Outcome::Injected
}

fn probe_of(aim: Aim) -> &'static str {
    let step = match aim {
        Aim::Request(step) | Aim::Answer(step) | Aim::Every(step) => step,
        Aim::Stripe => return "a node could not read one stripe of a long extent",
        Aim::OneVoter | Aim::OtherVoters => return "voters could not be asked about drops",
        Aim::Disk(DiskWork::Repair, _) => return "a fault struck a disk in a repair",
        Aim::Disk(DiskWork::Move, _) => return "a fault struck a disk in a move",
        Aim::Disk(DiskWork::Drop, _) => return "a fault struck a disk in a drop",
        Aim::Disk(DiskWork::Scrub, _) => return "a fault struck a disk in a scrub",
    };
    match step {
        Step::TakeRepairs
        | Step::ExtentsToRepair
        | Step::ReadForRepair
        | Step::ReadForMove
        | Step::ReportRepair => "a fault struck a call of a repair or a move",
        Step::TakeDrops | Step::ConfirmDrops | Step::ReportDrop => "a fault struck a call of a drop",
        Step::MapBeforeDrop | Step::Placement | Step::ListShards => "a fault struck a call of a vacated slot",
        Step::ExtentsToCompare | Step::ReadDigest | Step::ReportFinding => {
            "a fault struck a call of a comparison"
        }
        Step::Recode | Step::WriteRecoded => "a fault struck a call of a recoding",
        Step::Map => "a fault struck a request for the map",
    }
}

fn host_of(cluster: &Cluster, id: HostId) -> Option<Host> {
    cluster.world.hosts().into_iter().find(|host| host.id() == id)
}

/// A node that waits for the map cannot take writes under a new epoch, so it is out of reach for that time.
fn note_stale_map(fault: &Fault<'_>, aim: Aim, strike: Strike, lasting: Duration) {
    if let Aim::Request(Step::Map | Step::MapBeforeDrop) | Aim::Answer(Step::Map | Step::MapBeforeDrop) = aim
        && let Some(host) = host_of(fault.cluster, strike.caller)
    {
        lock(&fault.cluster.faults.reach).note_strike(&host, fault.cluster.world.now() + lasting);
    }
}

/// Restarts a node whose disk has failed a write. It would refuse all further work otherwise, and later traps would find none.
fn restart_soon(fault: &Fault<'_>, host: Host) {
    let life = host.lives();
    fault.later(fault.lasting(500, 5_000), move |cluster| {
        let node = cluster.nodes().into_iter().find(|node| node.process.host().id() == host.id());
        if let Some(node) = node
            && host.lives() == life
        {
            node.stop();
        }
    });
}

/// A change of the cluster for which a message waits, so that it is outdated when it arrives.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// A slot of the group moves.
    Epoch(GroupId),
    Leader(MetaId),
    /// The leader hands over to this voter, and then leads again.
    Term(MetaId),
}

impl Change {
    fn draw(fault: &Fault<'_>, strike: Strike) -> Option<Self> {
        let cluster = fault.cluster;
        match fault.draws.below(8) {
            // Checkers rely on it that slots leave working disks without a task only in runs with such a class.
            0..=3 if cluster.plan.has(FaultClass::MoveSlots) => strike.group.map(Self::Epoch),
            4 => fault.pick(&followers(cluster)).map(Self::Leader),
            5 => fault.pick(&followers(cluster)).map(Self::Term),
            _ => None,
        }
    }

    /// Tries the change once, and then ends the fault.
    fn make_and_release(self, fault: &Fault<'_>) {
        let cluster = fault.cluster.clone();
        let number = fault.number;
        let draws = fault.draws.fork("change");
        let pause = fault.lasting(0, AFTER_CHANGE_MS_MAX);
        operate(fault.cluster, async move {
            cluster.world.tell(None, || format!("the message of fault {number} waits for {self:?}"));
            match self {
                Self::Epoch(group) => moves::move_one(&cluster, &draws, group).await,
                Self::Leader(to) => {
                    if let Ok(admin) = cluster.admin().await {
                        admin.transfer_leader(to).await.ok();
                    }
                }
                Self::Term(via) => drop(lead_again(&cluster, via).await),
            }
            cluster.world.sleep(pause).await;
            active::end(&cluster, number);
        });
    }
}

/// The voters that do not lead.
fn followers(cluster: &Cluster) -> Vec<MetaId> {
    let Some(leader) = cluster.leader() else { return Vec::new() };
    metas::voters(cluster).into_iter().filter(|id| *id != leader.id).collect()
}

/// The leader hands over to another voter, and gets a new term without a restart. It has to forget the work of its old term by itself.
async fn lead_again(cluster: &Cluster, via: MetaId) -> Checked {
    let leader = cluster.leader().ok_or("no server leads")?.id;
    let admin = cluster.admin().await?;
    admin.transfer_leader(via).await?;
    admin.transfer_leader(leader).await?;
    cluster.world.probe("a leader was elected again while a call was held up");
    Ok(())
}

/// Gives the leader a new term in the middle of the next job of a recoding, if one begins within `limit`.
pub(crate) async fn interrupt_next_job(cluster: &Cluster, limit: Duration) {
    let Some(&via) = followers(cluster).first() else { return };
    let trap = Trap { aim: Aim::Request(Step::Recode), blow: Blow::Hold, passing: 0, retries: 0 };
    let strike = cluster.traps.set(AFTER_FAULTS, trap);
    tokio::select! {
        biased;
        _ = strike => drop(lead_again(cluster, via).await),
        () = cluster.world.sleep(limit) => {}
    }
    cluster.traps.remove(&cluster.world, AFTER_FAULTS);
}
