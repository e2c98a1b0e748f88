//! Writes the progress of scrubs into the state, and ends them.
//!
//! Disks report everything that they have read since the task began, even after a change of leader. So this module only remembers
//! when progress was last recorded.

use std::time::Duration;

use env::Monotonic;
use placement::Health;
use proto::wire;
use state::MetaState;
use state::map::tasks::{Scope, Scrub, Task};
use wire::TaskState;
use wire::command::Action;

use crate::health::liveness::Liveness;
use crate::leader::scrub::step::running;

/// Time between two log entries with the progress.
const NOTE_EVERY: Duration = Duration::from_secs(5);

/// Remembers when progress was last recorded.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubRecorder(Option<Monotonic>);

impl ScrubRecorder {
    /// Notes the progress of scrubs from time to time. Ends a scrub when every disk with a slot reports that it has read
    /// everything.
    pub fn next(&mut self, state: &MetaState, liveness: &Liveness, now: Monotonic) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.0.is_some_and(|last| now.since(last) < NOTE_EVERY) {
            return actions;
        }
        for (task, Scrub { scope, slots, .. }) in running(state) {
            self.0 = Some(now);
            let is_done = state.disks_to_read(scope).all(|disk| is_read(state, liveness, task, disk));
            let mut note = note(state, liveness, task, scope);
            if is_done {
                // Slots that were read and have moved away since count as read and as part of the total.
                note.slots_done = note.slots_total.max(slots.total);
                note.bytes_done = note.bytes_total.max(slots.bytes_total);
            }
            if is_done || note.slots_done > slots.done || note.bytes_done > slots.bytes_done {
                actions.push(Action::NoteScrub(note));
            }
            if is_done {
                let state = TaskState::Done.into();
                actions.push(Action::EndTask(wire::EndTask { id: task.id.0, state, reason: String::new() }));
            }
        }
        actions
    }
}

/// The disk's report of its reading for this task.
fn report<'a>(
    state: &MetaState,
    liveness: &'a Liveness,
    task: &Task,
    disk: &placement::Disk,
) -> Option<&'a wire::ScrubReport> {
    let report = liveness.report(state.map(), disk.id)?.scrub.as_ref()?;
    (report.task == task.id.0).then_some(report)
}

/// Whether the disk has read everything. A node that does not know its slots yet cannot report that.
fn is_read(state: &MetaState, liveness: &Liveness, task: &Task, disk: &placement::Disk) -> bool {
    let slots = state.map().slots_on(disk.id);
    state.map().disk_health(disk.id) != Health::Down
        && report(state, liveness, task, disk).is_some_and(|report| {
            u64::from(report.groups_total) >= slots && report.groups_done >= report.groups_total
        })
}

fn note(state: &MetaState, liveness: &Liveness, task: &Task, scope: Scope) -> wire::NoteScrub {
    let mut note = wire::NoteScrub { id: task.id.0, ..Default::default() };
    for disk in state.disks_to_read(scope) {
        let Some(report) = report(state, liveness, task, disk) else {
            note.slots_total = note.slots_total.saturating_add(state.map().slots_on(disk.id));
            continue;
        };
        note.slots_total = note.slots_total.saturating_add(report.groups_total.into());
        note.slots_done = note.slots_done.saturating_add(report.groups_done.into());
        note.bytes_total = note.bytes_total.saturating_add(report.bytes_total);
        note.bytes_done = note.bytes_done.saturating_add(report.bytes_done);
    }
    note
}
