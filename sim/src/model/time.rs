//! Cluster time follows the clocks that a majority has signed. Jumps are held back once they exceed a day in 30 days.

use std::collections::BTreeMap;

use proto::ErrorCode::InvalidRequest;
use proto::wire::{self, Testimony};

use super::step::{Ruled, Step};
use super::{DAY_MS, HOUR_MS, MINUTE_MS, State, made_ms};

/// Cluster time is at most this far ahead of the signed time.
pub(super) const LEAD_MS_MAX: u64 = 5 * MINUTE_MS;
/// A step of the clocks may exceed the leader's own measurement by this much without being a jump.
const TOLERANCE_MS: u64 = 5_000;

impl State {
    /// The time by which retentions, grace periods and the lives of objects end.
    pub(crate) fn retention_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.protection.held_back_ms).max(self.protection.retention_ms_min)
    }

    /// Cluster time without the last jump that was held back.
    pub(crate) fn settled_ms(&self) -> u64 {
        self.now_ms.saturating_sub(self.protection.undoable_ms)
    }

    pub(crate) fn signed_ms(&self) -> Option<u64> {
        self.protection.time.as_ref().map(|time| time.time_ms)
    }

    /// The cluster time of a command that a leader proposes at this time.
    pub(crate) fn time_of(&self, proposed_ms: u64) -> u64 {
        self.now_ms.max(proposed_ms.min(self.signed_ms().map_or(u64::MAX, |ms| ms + LEAD_MS_MAX)))
    }

    /// One time for each daemon of a role that has signed with a valid certificate, the latest first.
    pub(super) fn signed_times(
        &self,
        all: &[Testimony],
        role: &str,
        counts: impl Fn(&u64) -> bool,
    ) -> Vec<u64> {
        let read = |one: &Testimony| {
            let holder = one.signature.as_ref()?.holder.as_ref().filter(|holder| !self.is_revoked(holder))?;
            Some((holder.identity.strip_prefix(role)?.parse().ok().filter(&counts)?, one.time_ms))
        };
        let mut times = Vec::from_iter(BTreeMap::from_iter(all.iter().filter_map(read)).into_values());
        times.sort_unstable_by(|a, b| b.cmp(a));
        times
    }

    /// The time that two metadata servers have signed, or the only one that the cluster ever had.
    pub(super) fn seconded_ms(&self, all: &[Testimony]) -> Option<u64> {
        let times = self.signed_times(all, "meta/", |id| !self.protection.former_members.contains(id));
        times.get(usize::from(self.protection.has_several_witnesses)).copied()
    }

    fn is_in_last_jump(&self, time_ms: u64) -> bool {
        self.settled_ms() <= time_ms && time_ms + LEAD_MS_MAX < self.protection.jumped_to_ms
    }

    fn may_return_to(&self, time_ms: u64) -> bool {
        let is_approved =
            (1..=time_ms).contains(&self.protection.set_back_to_ms) && time_ms + 2 * HOUR_MS < self.now_ms;
        is_approved || self.is_in_last_jump(time_ms)
    }
}

impl Step<'_> {
    pub(super) fn witness(&mut self, witness: &wire::WitnessTime) -> Ruled {
        let voters = &self.state.protection.voters;
        let (times, median) =
            (self.state.signed_times(&witness.clocks, "meta/", |id| voters.contains(id)), voters.len() / 2);
        if let Some(time_ms) = times.iter().filter(|ms| self.state.may_return_to(**ms)).nth(median) {
            return self.return_to(*time_ms);
        }
        let time_ms = self.need(times.get(median).copied(), InvalidRequest)?;
        self.decide()?;
        let step_ms = time_ms.saturating_sub(self.state.signed_ms().unwrap_or_default());
        if step_ms == 0 {
            return Ok(());
        }
        let (retention_ms, is_alone) =
            (self.state.retention_ms(), self.state.seconded_ms(&witness.clocks).is_none());
        let jump_ms = step_ms.saturating_sub(witness.elapsed_ms.saturating_add(TOLERANCE_MS));
        let row = &mut self.state.protection;
        if !is_alone && jump_ms > 0 && row.jumps_since_ms + 30 * DAY_MS <= retention_ms {
            (row.jumps_since_ms, row.jumps_ms) = (retention_ms, 0);
        }
        if is_alone {
            row.held_back_ms += step_ms;
        } else if row.jumps_ms + jump_ms <= DAY_MS {
            row.jumps_ms += jump_ms;
        } else {
            row.held_back_ms += jump_ms;
            self.notes.acts.push("hold-back-time");
            if self.state.level >= 3 {
                (row.undoable_ms, row.jumped_to_ms) =
                    (jump_ms.min(time_ms.saturating_sub(self.state.now_ms)), time_ms);
            }
        }
        (row.time, row.retention_ms_min, row.set_back_to_ms) =
            (Some(message!(Witnessed { time_ms })), retention_ms, 0);
        self.state.now_ms = self.state.now_ms.max(time_ms);
        Ok(())
    }

    /// After a return, nothing waits for a date of the wrong clocks, and no order reaches into the future.
    fn return_to(&mut self, time_ms: u64) -> Ruled {
        self.decide()?;
        ensure!(
            self.found.retention_ms() <= self.state.retention_ms() + DAY_MS,
            "the return ends retentions early"
        );
        let wire::ProtectionRow { held_back_ms, jumps_since_ms, jumps_ms, undoable_ms, jumped_to_ms, .. } =
            self.found.protection;
        let old = self.state.protection.clone();
        self.state.protection = wire::ProtectionRow {
            time: Some(message!(Witnessed { time_ms })),
            returned: Some(message!(Witnessed { time_ms })),
            retention_ms_min: self.state.retention_ms().min(time_ms),
            command_ms_min: if self.state.is_in_last_jump(time_ms) { old.command_ms_min } else { time_ms },
            set_back_to_ms: 0,
            held_back_ms,
            jumps_since_ms,
            jumps_ms,
            undoable_ms,
            jumped_to_ms,
            ..old
        };
        self.state.now_ms = time_ms;
        for watch in self.state.watches.values_mut() {
            watch.frozen_ms = watch.frozen_ms.min(Some(time_ms));
            watch.alarms.iter_mut().for_each(|alarm| alarm.began_ms = alarm.began_ms.min(time_ms));
            watch.thawed_ms = watch.thawed_ms.min(time_ms);
            watch.purge_until_ms = watch.purge_until_ms.min(time_ms - 1);
        }
        for (id, request) in &mut self.state.requests {
            request.is_rejected |= request.done_index == 0 && made_ms(id) > time_ms;
        }
        self.notes.acts.push("set-time-back");
        Ok(())
    }
}
