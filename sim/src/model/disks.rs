//! A disk leaves its service, returns to it, or is retired only by the commands that the manual names.

use placement::AdminState::{Draining, Failed, InService, Retired};
use placement::Health;
use proto::TaskId;
use proto::wire::command::Action;
use proto::wire::{TaskKind, TaskState};

use super::Checked;
use super::step::Step;

impl Step<'_> {
    pub(super) fn check_disks(&self, action: &Action) -> Checked {
        let (before, after) = (self.before.map(), self.after.map());
        for disk in before.disks().values().filter(|_| self.refusal().is_none()) {
            let (id, duty) = (disk.id.0, after.disk_duty(disk.id));
            // A failed disk stays failed when the drain of its node ends.
            let returns = match action {
                _ if disk.duty == Retired => false,
                Action::Undrain(it) => it.disk == id || it.node == disk.node.0 && disk.duty == Draining,
                Action::SetTask(set) if set.state() == TaskState::Cancelled => {
                    let task = self.before.task_rows().get(TaskId(set.id)).filter(|task| task.is_active());
                    task.is_some_and(|it| {
                        it.disks.contains(&id) && (disk.duty != Failed || it.kind() != TaskKind::DrainNode)
                    })
                }
                _ => false,
            };
            let is_empty = || after.groups_on(disk.id).next().is_none();
            let is_right = match (disk.duty, duty, action) {
                _ if returns => duty == InService,
                _ if disk.duty == duty => true,
                (Draining, InService, Action::RegisterNode(_)) => {
                    placement::labels::awaits_confirmation(&disk.duty_reason)
                }
                (Retired, ..) | (_, InService, _) => false,
                (_, Retired, Action::ForgetNode(_)) => {
                    is_empty() && before.nodes()[&disk.node].health == Health::Down
                }
                (_, Retired, _) => is_empty(),
                (_, _, Action::BeginTask(begin)) => begin.disk == id || begin.node == disk.node.0,
                (_, _, Action::FailDisk(fail)) => fail.disk == id,
                _ => matches!(action, Action::RegisterNode(_)),
            };
            ensure!(is_right, "disk {id} was {}, and is {duty}", disk.duty);
        }
        Ok(())
    }
}
