//! The progress of tasks, and the speed at which nodes may work for them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use env::Monotonic;
use placement::Health;
use proto::{DiskId, NodeId, TaskId, wire};
use state::MetaState;
use state::map::tasks::{Progress, Task};
use tracing::warn;

use crate::health::liveness::Liveness;
use crate::leader::round::DiskConditions;
use crate::leader::tasks::obstacle::why_stuck;
use crate::options::Throttle;

/// Period over which progress is measured …
const WINDOW: Duration = Duration::from_mins(1);
/// … and the time between two measurements.
const STEP: Duration = Duration::from_secs(2);

/// From this number of slots on that became whole within the period, these slots alone tell the pace.
const SLOTS_MIN: u64 = 16;

/// The leader's measurements of active tasks. They are not replicated, so a new leader starts over.
#[derive(Clone, Debug, Default)]
pub struct Pace {
    seen: BTreeMap<u32, History>,
    made_bytes_per_s_max: u64,
    /// By task: the reason why a recoding waits, from the last round of the recoder.
    pub recodings_waiting: BTreeMap<u32, String>,
    /// Those of them whose wait only an operator can end.
    pub recodings_blocked: BTreeSet<u32>,
}

#[derive(Clone, Debug, Default)]
struct History {
    /// Measurements, the oldest first.
    samples: VecDeque<Sample>,
    /// Bytes per second that disks reconstruct or copy for the task's slots, as they report. `None` when no slot is under way, or
    /// no disk has reported.
    made_bytes_per_s: Option<u64>,
    /// The finished work at the last measurement, if that found an obstacle.
    done_at_obstacle: Option<u64>,
    stuck: Option<String>,
}

/// The progress of a task at one time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Monotonic,
    /// In the unit of its job.
    done: u64,
    bytes: u64,
}

impl Pace {
    /// Measures the progress of all tasks.
    pub fn note(
        &mut self,
        now: Monotonic,
        state: &MetaState,
        reports: &Liveness,
        conditions: &DiskConditions,
    ) {
        let map = state.map();
        let serving = map.disks().keys().filter(|disk| map.disk_health(**disk) == Health::Up);
        let made =
            serving.filter_map(|disk| reports.report(map, *disk)).map(|report| report.made_bytes_per_s);
        self.made_bytes_per_s_max = self.made_bytes_per_s_max.max(made.fold(0, u64::saturating_add));
        let tasks = state.tasks();
        self.seen.retain(|task, _| tasks.get(TaskId(*task)).is_some_and(Task::is_active));
        for task in tasks.active() {
            let seen = self.seen.entry(task.id.0).or_default();
            let Progress { done, bytes_done, .. } = task.progress();
            if !seen.sample(Sample { at: now, done, bytes: bytes_done }) {
                continue;
            }
            seen.made_bytes_per_s = made_bytes_per_s(state, reports, task.id);
            // An obstacle counts only if it outlasts a round of the healer, which may just be about to move the next slots.
            let obstacle = why_stuck(state, task, conditions);
            let has_lasted = seen.done_at_obstacle == Some(done);
            seen.done_at_obstacle = obstacle.is_some().then_some(done);
            let stuck = obstacle.filter(|_| has_lasted);
            if let Some(reason) = stuck.as_ref().filter(|_| seen.stuck.is_none()) {
                warn!(task = task.id.0, reason, "a task stands still");
            }
            seen.stuck = stuck;
        }
    }

    /// The highest rate at which all disks together have made shards.
    pub fn made_bytes_per_s_max(&self) -> u64 {
        self.made_bytes_per_s_max
    }

    /// The pace of each task that has been measured for some time.
    pub fn all(&self) -> Vec<wire::TaskPace> {
        let pace = |(id, seen): (&u32, &History)| {
            let rate = seen.bytes_per_s();
            let stuck = seen.stuck.as_ref().or(self.recodings_waiting.get(id)).cloned();
            let is_known = rate.is_some() || stuck.is_some();
            let (bytes_per_s, stuck) = (rate.unwrap_or_default(), stuck.unwrap_or_default());
            is_known.then_some(wire::TaskPace { id: *id, bytes_per_s, stuck })
        };
        self.seen.iter().filter_map(pace).collect()
    }

    /// The running tasks that stand still, apart from recodings that only wait for their time.
    pub fn blocked(&self, state: &MetaState) -> Vec<wire::TaskPace> {
        let mut paces = self.all();
        paces.retain(|pace| {
            let is_running = state.tasks().running().any(|task| task.id.0 == pace.id);
            let only_waits =
                self.recodings_waiting.contains_key(&pace.id) && !self.recodings_blocked.contains(&pace.id);
            is_running && !pace.stuck.is_empty() && !only_waits
        });
        paces
    }
}

impl History {
    /// Returns false when the last measurement is too recent.
    fn sample(&mut self, sample: Sample) -> bool {
        if self.samples.back().is_some_and(|last| sample.at.since(last.at) < STEP) {
            return false;
        }
        self.samples.push_back(sample);
        while self.samples.len() > 2
            && self.samples.front().is_some_and(|first| sample.at.since(first.at) > WINDOW)
        {
            self.samples.pop_front();
        }
        true
    }

    /// A slot counts only when it is whole, which takes hours for a large slot. So while few slots become whole, the work that
    /// disks report is a better measure.
    fn bytes_per_s(&self) -> Option<u64> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        let are_few = last.done.saturating_sub(first.done) < SLOTS_MIN;
        if let Some(made) = self.made_bytes_per_s.filter(|_| are_few) {
            return Some(made);
        }
        let millis = last.at.since(first.at).as_millis();
        let bytes = u128::from(last.bytes.saturating_sub(first.bytes)).saturating_mul(1000);
        bytes.checked_div(millis).map(|rate| u64::try_from(rate).unwrap_or(u64::MAX))
    }
}

/// The part of each disk's work that belongs to the task. It is in proportion to the task's part of the slots that are rebuilding
/// on the disk.
fn made_bytes_per_s(state: &MetaState, reports: &Liveness, task: TaskId) -> Option<u64> {
    let made = |(disk, slots): (DiskId, u64)| {
        let report = reports.report(state.map(), disk)?;
        let all = u64::try_from(state.work().rebuilds(disk).count()).unwrap_or(u64::MAX).max(slots).max(1);
        let part = u128::from(report.made_bytes_per_s).saturating_mul(slots.into()) / u128::from(all);
        u64::try_from(part).ok()
    };
    state.work().moving_to(task).filter_map(made).reduce(u64::saturating_add)
}

/// The limits for the slots that move to a node: one for each task that has its own, and the default for all other moves. So the
/// limit of a task slows no other work, and no other work lifts it.
///
/// A task's limit is divided among the nodes on which its slots are rebuilding. The other nodes get it, too, since they may learn of
/// a move before their next heartbeat. A cancelled task keeps its limit until its last move has ended.
pub fn move_limits(state: &MetaState, node: NodeId, default: &Throttle) -> Vec<wire::MoveLimit> {
    let (map, work) = (state.map(), state.work());
    let receiving = map.disks_of(node).filter(|disk| work.rebuilds(disk.id).next().is_some()).count();
    let mut limits = vec![wire::MoveLimit { task: 0, bytes_per_s: default.moves_to(receiving) }];
    for task in state.tasks().all().filter(|task| task.limit_bytes_per_s > 0) {
        let nodes = work.moving_to(task.id).filter_map(|(disk, _)| Some(map.disks().get(&disk)?.node));
        let nodes = BTreeSet::from_iter(nodes).len() as u64;
        if nodes > 0 || task.is_active() {
            limits.push(wire::MoveLimit {
                task: task.id.0,
                bytes_per_s: task.limit_bytes_per_s.div_ceil(nodes.max(1)),
            });
        }
    }
    limits
}

/// The node's part of the limit on reads from other sites; 0 for no limit. The nodes of a site that have work share it evenly.
pub(crate) fn link_limit(state: &MetaState, node: NodeId) -> u64 {
    let limit = state.upkeep().node_limits.and_then(|limits| limits.link_bytes_per_s).unwrap_or(0);
    if limit == 0 {
        return 0;
    }
    let nodes = state.map().nodes();
    let site = nodes.get(&node).map(|node| &node.site);
    let neighbours = nodes.values().filter(|other| other.id != node && Some(&other.site) == site);
    let busy = neighbours.filter(|other| state::map::work::assign::has_work(state, other.id)).count();
    limit.div_ceil(1 + busy as u64)
}

/// The one limit for all slots that move to a node before 0.5.0; 0 for no limit. It is the sum of the node's parts of the tasks.
pub fn move_limit(state: &MetaState, node: NodeId, default: &Throttle) -> u64 {
    let (map, work) = (state.map(), state.work());
    let mut sum = None;
    for task in state.tasks().all() {
        let nodes = || work.moving_to(task.id).filter_map(|(disk, _)| Some(map.disks().get(&disk)?.node));
        let part = match (nodes().filter(|to| *to == node).count(), task.limit_bytes_per_s) {
            (0, _) => continue,
            (disks, 0) => default.moves_to(disks),
            (_, limit) => limit.div_ceil(BTreeSet::from_iter(nodes()).len() as u64),
        };
        if part == 0 {
            return 0;
        }
        sum = Some(part.saturating_add(sum.unwrap_or(0)));
    }
    let receiving = || map.disks_of(node).filter(|disk| work.rebuilds(disk.id).next().is_some()).count();
    sum.unwrap_or_else(|| default.moves_to(receiving()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(seconds))
    }

    /// The pace is that of the last minute, measured by the slots that became whole.
    #[test]
    fn paces() {
        let mut seen = History::default();
        let mut sample = |second, bytes| {
            seen.sample(Sample { at: at(second), done: bytes, bytes });
            (seen.bytes_per_s(), seen.samples.len())
        };
        assert_eq!(sample(0, 0), (None, 1));
        assert_eq!(sample(1, 100), (None, 1), "too early");
        assert_eq!(sample(10, 1000), (Some(100), 2));
        for second in 11..200 {
            sample(second, 1000 + (second - 10) * 7);
        }
        let (rate, samples) = sample(200, 1000 + 190 * 7);
        assert!(rate == Some(7) && samples <= 32, "{rate:?}, {samples} looks");
    }

    /// For a few large slots, the reports of the disks tell the pace. It is neither 0 for hours nor jumps when a slot is whole.
    #[test]
    fn large_slots_have_a_pace() {
        let mut seen = History { made_bytes_per_s: Some(500), ..History::default() };
        for (second, slots, rate) in [(0, 0, 500), (10, 0, 500), (20, 1, 500), (30, SLOTS_MIN, 1 << 30)] {
            let bytes = slots * (30 << 30) / SLOTS_MIN;
            seen.sample(Sample { at: at(second), done: slots, bytes });
            assert_eq!(seen.bytes_per_s(), Some(rate), "after {second} s");
        }
    }
}
