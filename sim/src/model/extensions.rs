//! From level 4 on, a tenant's retentions that only become longer are counted by sender, bucket and hour.

use proto::wire::command::Action;
use proto::wire::{AuditRecord, LockExtensions};

use super::step::Step;
use super::{Checked, HOUR_MS, same};

/// The sender, the bucket and the hour of a count.
pub(super) fn name_of(row: &LockExtensions) -> String {
    format!("{:?}", (row.hour, &row.tenant, &row.bucket, &row.caller, &row.access_key))
}

impl Step<'_> {
    /// Returns whether the command is counted. The first extension of an hour is recorded instead.
    pub(super) fn count_extension(&mut self, action: &Action) -> bool {
        let (Action::SetLock(set), true) = (action, self.notes.only_extends && self.state.level >= 4) else {
            return false;
        };
        let first = message!(LockExtensions {
            hour: self.state.now_ms / HOUR_MS,
            tenant: &set.tenant,
            bucket: &set.bucket,
            caller: self.caller.clone(),
            access_key: &self.command.access_key
        });
        let row = self.state.extensions.entry(name_of(&first)).and_modify(|row| {
            row.count += 1;
            row.until_ms = row.until_ms.max(set.retention.unwrap_or_default().until_ms);
        });
        row.or_insert(first).count > 0
    }

    /// A tick ends the counts of past hours, and no count ends without its record.
    pub(super) fn check_counts(&mut self, action: &Action, records: &[AuditRecord]) -> Checked {
        let hour = self.state.now_ms / HOUR_MS;
        let is_tick = matches!(action, Action::Tick(_));
        let ends = |name: &String, row: &mut LockExtensions| {
            is_tick && (row.hour < hour || row.hour > hour && !self.found.extensions.contains_key(name))
        };
        let ended =
            Vec::from_iter(self.state.extensions.extract_if(.., ends).filter(|(_, row)| row.count > 0));
        let records = Vec::from_iter(records.iter().filter(|record| record.act == "extend-locks"));
        for (_, row) in &ended {
            let words = [&row.tenant, &row.bucket, &row.access_key, &format!(" {} ", row.count)];
            let names = |it: &&AuditRecord| {
                it.actor == row.caller && words.iter().all(|word| it.detail.contains(*word))
            };
            ensure!(records.iter().any(names), "no audit record has {row:?}");
        }
        same("records of counted extensions", records.len(), ended.len())
    }
}
