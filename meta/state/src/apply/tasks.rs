//! The commands that begin and end tasks. The kind of a task decides which layer has its rules.

use proto::{TaskId, wire};
use wire::outcome::Outcome;

use crate::apply::MetaState;
use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::features::{deletion, recode};

impl MetaState {
    pub(super) fn begin_task(&mut self, tx: &mut Tx<'_>, begin: wire::BeginTask) -> Result<Outcome> {
        if begin.dry_run {
            return Err(invalid("a dry run changes nothing: it is no command"));
        }
        if begin.kind().is_deletion() {
            deletion::begin_deletion(self, tx, &begin)
        } else {
            self.begin_disk_task(tx, begin)
        }
    }

    /// Ends a task that has no work left. The leader has found that, and each server checks it again.
    pub(super) fn end_task(&mut self, tx: &mut Tx<'_>, end: wire::EndTask) -> Result<Outcome> {
        let Some(task) = self.tasks().get_active(TaskId(end.id)).cloned() else {
            return Ok(Outcome::Done(true));
        };
        let is_finished = self.is_finished(&task) || recode::may_end_recode(self, &task);
        self.close_task(tx, &task, &end, is_finished)
    }
}
