//! Scrubs: tasks that read disks and change nothing on them.
//!
//! The nodes of the disks know which shards they have read since the task began. They keep that over restarts and report it. The
//! task's row has the progress, so that a new leader never reports less than the one before.

use placement::Disk;
use proto::{DiskId, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::tasks::begin::ExistingTask;
use crate::map::tasks::{Job, Progress, Scope, Scrub, Task};

impl MapLayer {
    /// The disks of a scope that have a slot to read.
    pub fn disks_to_read(&self, scope: Scope) -> impl Iterator<Item = &Disk> {
        let disks = self.map.disks().values().filter(move |disk| scope.covers(disk));
        disks.filter(move |disk| self.map.slots_on(disk.id) > 0)
    }

    /// Looks for a scrub that reads the disks already. Each disk is read for one task at a time.
    pub(crate) fn look_at_scrub(&self, scope: Scope) -> Result<ExistingTask> {
        if self.disks_to_read(scope).next().is_none() {
            return Err(invalid("there is nothing to read: none of these disks has a slot of any group"));
        }
        for task in self.tasks.active() {
            let Job::Scrub(Scrub { scope: other, .. }) = task.job else { continue };
            if (other.node, other.disk) == (scope.node, scope.disk) && other.deep >= scope.deep {
                return Ok(ExistingTask::Runs(task.id));
            }
            if self.disks_to_read(scope).any(|disk| other.covers(disk)) {
                return Err(invalid(format!(
                    "{} reads some of these disks: wait until it is done, or cancel it with `clusterctl task cancel {}`",
                    task, task.id
                )));
            }
        }
        Ok(ExistingTask::New(Vec::new()))
    }

    /// Takes over the progress of a scrub from the leader. Progress never falls, and the scrub ends when all slots are read.
    pub(crate) fn record_scrub(&mut self, tx: &mut Tx<'_>, note: wire::NoteScrub) -> Result<Outcome> {
        let task = self.tasks.get_active(proto::TaskId(note.id));
        let Some(task @ &Task { job: Job::Scrub(before), .. }) = task else {
            return Err(invalid(format!("task {} is no scrub that is under way", note.id)));
        };
        let mut slots = Progress::of(
            before.slots.total.max(note.slots_total),
            before.slots.bytes_total.max(note.bytes_total),
        );
        slots.set_done(before.slots.done.max(note.slots_done), before.slots.bytes_done.max(note.bytes_done));
        if slots != before.slots {
            let task = Task { job: Job::Scrub(Scrub { slots, ..before }), ..task.clone() };
            self.put_task(tx, task);
        }
        Ok(Outcome::Done(true))
    }

    /// Adds `found` damaged or wrong extents on a disk to the result of the scrub that reads the disk.
    pub(crate) fn count_found(&mut self, tx: &mut Tx<'_>, disk: DiskId, found: u32) {
        let Some(disk) = self.map.disks().get(&disk).filter(|_| found > 0) else { return };
        let reads = |task: &&Task| matches!(task.job, Job::Scrub(scrub) if scrub.scope.covers(disk));
        let Some(mut task) = self.tasks.running().find(reads).cloned() else { return };
        if let Job::Scrub(scrub) = &mut task.job {
            scrub.damaged_extents = scrub.damaged_extents.saturating_add(found.into());
        }
        self.put_task(tx, task);
    }
}
