//! Faults that wait for a single call.
//!
//! A repair or a drop takes milliseconds, so a fault at a random time hardly ever falls between two of its calls. And a fault with
//! a duration fails the first call, so that the later ones are never made. A trap waits for one call of a chosen [`step`], and
//! strikes only that. It sees the messages behind the tap, so the checkers still learn what a server has sent.

mod corruption;
mod full_pages;
pub(crate) mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use env::Priority;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, ExtentId, Failure, GroupId, frame, wire};
use simhost::disk::{DiskCall, Mishap};
use simhost::net::{Direction, Sent, Tap, Verdict};
use simhost::{HostId, World};
use tokio::sync::oneshot;

use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::traffic::parse;
use corruption::Corruption;
use step::{Activity, DiskWork, Run, Step};

/// A node counts as busy with its work for this long after a call that shows it.
const ACTIVITY_TIME: Duration = Duration::from_millis(200);
/// The longest time after a strike in which a call counts as a further attempt.
pub(crate) const RETRY_TIME: Duration = Duration::from_millis(500);

/// The calls for which a trap waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aim {
    Request(Step),
    /// The answer to a request that has had its effect.
    Answer(Step),
    Disk(DiskWork, DiskCall),
    /// The answers to one node's reads of one stripe of a long extent, from all disks. Without that, another disk would step in.
    Stripe,
    /// All requests of one node for this step. Without that, its next attempt would hide the failure from the work behind it.
    Every(Step),
    /// The questions about drops that any node sends to one server.
    OneVoter,
    /// Those to all servers but one.
    OtherVoters,
}

/// The effect of a trap on its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blow {
    /// The call goes on, and the trap only reports it.
    Nothing,
    /// The message is lost with its stream.
    Lose,
    /// The message does not arrive until the trap is removed.
    Hold,
    /// The answer becomes a failure with this code.
    Refuse(ErrorCode),
    /// A written shard gets a wrong byte, and checksums that fit it.
    Corrupt,
    Disk(Mishap),
}

/// A fault that waits for its call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trap {
    pub(crate) aim: Aim,
    pub(crate) blow: Blow,
    /// The calls that pass before the strike, so that it falls into the middle of the work.
    pub(crate) passing: u64,
    /// The further calls of the same machine that are struck. Without them, a retry would hide most failures from the caller.
    pub(crate) retries: u64,
}

/// The call that a trap has struck.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Strike {
    /// The machine that has made the call.
    pub(crate) caller: HostId,
    /// The machine that answers it. For a disk, that is the caller.
    pub(crate) server: HostId,
    pub(crate) group: Option<GroupId>,
    /// The stripes that the call reads.
    run: Option<Run>,
}

/// The traps of a cluster.
#[derive(Default)]
pub(crate) struct Traps(Mutex<State>);

#[derive(Default)]
struct State {
    nodes: BTreeSet<HostId>,
    metas: BTreeSet<HostId>,
    /// The traps, by the numbers of their faults.
    traps: BTreeMap<u64, (Trap, Stage)>,
    /// The messages that these traps hold up.
    held: BTreeMap<u64, Direction>,
    /// The requests of background work that have no answer yet, by connection and stream.
    asked: BTreeMap<(u64, u64), (Call, Option<Step>)>,
    active_until: BTreeMap<(HostId, Activity), Duration>,
    corruption: Corruption,
}

enum Stage {
    Waiting(oneshot::Sender<Strike>),
    Struck { first: Strike, at: Duration },
}

impl Traps {
    /// Lets the traps see the messages and the disks of all present machines.
    pub(crate) fn install(self: &Arc<Self>, cluster: &Cluster) {
        let world = &cluster.world;
        let mut state = lock(&self.0);
        state.metas.extend(cluster.metas().iter().map(|meta| meta.process.host().id()));
        for node in cluster.nodes() {
            let host = node.process.host();
            state.nodes.insert(host.id());
            for disk in host.disks().values() {
                let watcher = Watcher { traps: Arc::downgrade(self), world: world.clone() };
                let id = host.id();
                disk.set_trap(Arc::new(move |call, priority| watcher.disk_call(id, call, priority)));
            }
        }
        let watcher = Watcher { traps: Arc::downgrade(self), world: world.clone() };
        world.network().set_second_tap(Some(Arc::new(watcher)));
    }

    /// Whether a trap waits for these calls already.
    pub(crate) fn waits_for(&self, aim: Aim) -> bool {
        lock(&self.0)
            .traps
            .values()
            .any(|(trap, stage)| trap.aim == aim && matches!(stage, Stage::Waiting(_)))
    }

    /// Whether a node has stored a shard of this extent that a trap has changed.
    pub(crate) fn has_corrupted(&self, extent: ExtentId) -> bool {
        lock(&self.0).corruption.has_reached(extent)
    }

    /// Whether a node has stored any such shard.
    pub(crate) fn has_corrupted_any(&self) -> bool {
        lock(&self.0).corruption.has_reached_any()
    }

    /// Sets the trap of a fault. The receiver gets its strike, or an error if the trap is removed before.
    pub(crate) fn set(&self, number: u64, trap: Trap) -> oneshot::Receiver<Strike> {
        let (report, strike) = oneshot::channel();
        lock(&self.0).traps.insert(number, (trap, Stage::Waiting(report)));
        strike
    }

    /// Removes the trap of a fault. A message that it has held up goes on.
    pub(crate) fn remove(&self, world: &World, number: u64) {
        let mut state = lock(&self.0);
        state.traps.remove(&number);
        let held = state.held.remove(&number);
        drop(state);
        if let Some(held) = held {
            world.network().release(held);
        }
    }
}

impl State {
    /// Shows a call to the traps. Returns the number and the blow of the one that strikes it.
    fn spring(&mut self, now: Duration, aim: Aim, call: Strike) -> Option<(u64, Blow)> {
        for (number, (trap, stage)) in self.traps.iter_mut().filter(|(_, (trap, _))| trap.aim == aim) {
            match *stage {
                Stage::Waiting(_) if aim == Aim::Stripe && !call.run.is_some_and(Run::is_of_long_extent) => {}
                Stage::Waiting(_) if trap.passing > 0 => trap.passing -= 1,
                Stage::Waiting(_) => {
                    let struck = Stage::Struck { first: call, at: now };
                    if let Stage::Waiting(report) = std::mem::replace(stage, struck) {
                        // Nobody listens once the run has ended.
                        let _ = report.send(call);
                    }
                    return Some((*number, trap.blow));
                }
                Stage::Struck { first, .. } if matches!(aim, Aim::OneVoter | Aim::OtherVoters) => {
                    if (first.server == call.server) == (aim == Aim::OneVoter) {
                        return Some((*number, trap.blow));
                    }
                }
                Stage::Struck { first, .. } if first.caller != call.caller => {}
                Stage::Struck { .. } if matches!(aim, Aim::Every(_)) => return Some((*number, trap.blow)),
                Stage::Struck { first, .. } if aim == Aim::Stripe => {
                    if call.run.zip(first.run).is_some_and(|(run, struck)| run.has_first_stripe_of(struck)) {
                        return Some((*number, trap.blow));
                    }
                }
                Stage::Struck { at, .. } if trap.retries > 0 && now < at + RETRY_TIME => {
                    trap.retries -= 1;
                    return Some((*number, trap.blow));
                }
                Stage::Struck { .. } => {}
            }
        }
        None
    }

    fn does(&self, now: Duration, host: HostId, activity: Activity) -> bool {
        self.active_until.get(&(host, activity)).is_some_and(|until| now < *until)
    }

    /// Notes the work that an answer lets this node do next.
    fn note_activity(&mut self, now: Duration, node: HostId, step: Step, reply: &Reply) {
        let mut note = |activity| self.active_until.insert((node, activity), now + ACTIVITY_TIME);
        if matches!(step, Step::TakeRepairs | Step::ReadForRepair | Step::ReadForMove) {
            note(Activity::Repairs);
        }
        if matches!(step, Step::TakeDrops | Step::ConfirmDrops | Step::MapBeforeDrop | Step::ListShards) {
            note(Activity::Drops);
        }
        if let Reply::TakeWork(work) = reply
            && work.drops.iter().any(|drop| drop.extent.is_empty())
        {
            note(Activity::DropsSlot);
        }
    }

    fn request(&mut self, now: Duration, sent: Sent<'_>) -> Option<Verdict> {
        let is_order = self.metas.contains(&sent.from) && self.nodes.contains(&sent.to);
        if !is_order && !self.nodes.contains(&sent.from) {
            return None;
        }
        let call = parse::<wire::Request>(sent.bytes)?.call?;
        let stream = (sent.connection, sent.stream);
        if matches!(call, Call::TakeWork(_)) {
            self.asked.insert(stream, (call, None));
            return None;
        }
        let step = Step::of_request(&call, |activity| self.does(now, sent.from, activity))?;
        let strike =
            Strike { caller: sent.from, server: sent.to, group: step::group_of(&call, None), run: None };
        self.asked.insert(stream, (call, Some(step)));
        let aims = match step {
            Step::ConfirmDrops => &[Aim::OneVoter, Aim::OtherVoters, Aim::Request(step)][..],
            _ => &[Aim::Every(step), Aim::Request(step)],
        };
        let (number, blow) = aims.iter().find_map(|aim| self.spring(now, *aim, strike))?;
        self.verdict(number, blow, sent)
    }

    fn answer(&mut self, world: &World, sent: Sent<'_>) -> Option<Verdict> {
        let (call, step) = self.asked.remove(&(sent.connection, sent.stream))?;
        let reply = parse::<wire::Response>(sent.bytes)?.result?;
        self.corruption.note_answer(sent, &reply);
        let step = match &reply {
            Reply::Failure(_) => return None,
            Reply::TakeWork(work) => Step::of_work(work)?,
            _ => step?,
        };
        if let Some(probe) = full_pages::probe_of(step, &call, &reply) {
            world.probe(probe);
        }
        self.note_activity(world.now(), sent.to, step, &reply);
        let group = step::group_of(&call, Some(&reply));
        let strike = Strike { caller: sent.to, server: sent.from, group, run: Run::of(&call) };
        let struck = self.spring(world.now(), Aim::Stripe, strike);
        let (number, blow) = struck.or_else(|| self.spring(world.now(), Aim::Answer(step), strike))?;
        self.verdict(number, blow, sent)
    }

    fn verdict(&mut self, number: u64, blow: Blow, sent: Sent<'_>) -> Option<Verdict> {
        match blow {
            Blow::Lose => Some(Verdict::Reset),
            Blow::Hold => {
                self.held.insert(number, sent.direction());
                Some(Verdict::Hold)
            }
            Blow::Refuse(code) => {
                let mut response: wire::Response = parse(sent.bytes)?;
                response.result = Some(Reply::Failure(Failure::new(code, "a simulated failure").to_wire()));
                frame::encode(&response).ok().map(Verdict::Replace)
            }
            Blow::Corrupt => self.corruption.header(sent).map(Verdict::Replace),
            Blow::Nothing | Blow::Disk(_) => None,
        }
    }
}

/// Shows the calls of the network and of disks to the traps.
struct Watcher {
    traps: Weak<Traps>,
    world: World,
}

impl Watcher {
    fn disk_call(&self, host: HostId, call: DiskCall, priority: Priority) -> Option<Mishap> {
        let now = self.world.now();
        let traps = self.traps.upgrade()?;
        let mut state = lock(&traps.0);
        let work = DiskWork::of(call, priority, state.does(now, host, Activity::Drops))?;
        match state.spring(
            now,
            Aim::Disk(work, call),
            Strike { caller: host, server: host, group: None, run: None },
        )? {
            (_, Blow::Disk(mishap)) => Some(mishap),
            _ => None,
        }
    }
}

impl Tap for Watcher {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(traps) = self.traps.upgrade() else { return Verdict::Pass };
        let mut state = lock(&traps.0);
        // Later writes are payload, which shares the fate of its header.
        if sent.index > 0 {
            return state.corruption.payload(sent).map_or(Verdict::Pass, Verdict::Replace);
        }
        let verdict =
            if sent.opener { state.request(self.world.now(), sent) } else { state.answer(&self.world, sent) };
        verdict.unwrap_or(Verdict::Pass)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A trap lets its first calls pass, strikes one, and then only the prompt retries of the same machine.
    #[test]
    fn a_trap_strikes_one_call_and_its_retries() {
        let aim = Aim::Answer(Step::ListShards);
        let traps = Traps::default();
        let mut strike = traps.set(7, Trap { aim, blow: Blow::Lose, passing: 1, retries: 2 });
        let is_struck = |at: Duration, aim, caller| {
            let call = Strike { caller: HostId(caller), server: HostId(9), group: None, run: None };
            lock(&traps.0).spring(at, aim, call) == Some((7, Blow::Lose))
        };
        let start = Duration::ZERO;
        assert!(!is_struck(start, Aim::Request(Step::ListShards), 1), "another aim");
        assert!(!is_struck(start, aim, 1), "the first call passes");
        assert!(traps.waits_for(aim));
        assert!(is_struck(start, aim, 2));
        assert_eq!(strike.try_recv().unwrap().caller, HostId(2));
        assert!(!traps.waits_for(aim));
        assert!(!is_struck(start, aim, 1), "another machine");
        assert!(is_struck(start, aim, 2), "a retry");
        assert!(!is_struck(RETRY_TIME, aim, 2), "a later call");
    }
}
