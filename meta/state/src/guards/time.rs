//! Moves cluster time, so that neither one server nor a source of time can push it.
//!
//! An attacker who sets clocks forward could end all retentions. So time advances only with the signatures of a majority, and
//! long jumps are held back. [`globals::time`](crate::globals::time) defines the times that follow from this.

use std::collections::BTreeMap;

use proto::limits::{DAY_MS, GRANT_MS, UNWITNESSED_MS_MAX};
use proto::time::Period;
use proto::{Identity, Level, wire};
use wire::outcome::Outcome;

use super::audit::Act;
use crate::db::error::{Result, invalid};
use crate::db::parse::TIME_MS_MAX;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;

/// Jumps of this length in all count as ordinary time within each [`JUMPS_WINDOW_MS`].
pub const JUMPS_MS_MAX: u64 = DAY_MS;
const JUMPS_WINDOW_MS: u64 = 30 * DAY_MS;
/// The leader measures the time between two commands with at most this error.
const ELAPSED_ERROR_MS: u64 = 5_000;
/// Operators set cluster time back by at least this much, so that the ids in use are too far ahead to be accepted afterwards.
const SET_BACK_MS_MIN: u64 = 2 * GRANT_MS;

impl GuardLayer {
    /// Whether cluster time goes back to this time once a majority has signed it.
    pub fn may_go_back_to(&self, time_ms: u64) -> bool {
        let (from_ms, now_ms) = (self.protection().set_back_to_ms, self.totals.cluster_time_ms);
        self.undoes_jump(time_ms)
            || from_ms > 0 && (from_ms..now_ms.saturating_sub(SET_BACK_MS_MIN)).contains(&time_ms)
    }

    /// Whether a time lies within the last jump. The servers have signed no such time before the jump or after it, so a leader
    /// has no old signatures with which it could undo a jump that was real.
    pub(crate) fn undoes_jump(&self, time_ms: u64) -> bool {
        let end_ms = self.protection().jumped_to_ms.saturating_sub(UNWITNESSED_MS_MAX);
        (self.settled_time().as_millis()..end_ms).contains(&time_ms)
    }

    /// The time to which the clocks of a majority have returned, if cluster time may follow them.
    pub fn returned_time(&self, clocks: &[wire::Testimony]) -> Option<u64> {
        let returned: Vec<_> =
            clocks.iter().filter(|clock| self.may_go_back_to(clock.time_ms)).cloned().collect();
        self.majority_time(&returned)
    }

    /// The time that a majority of the voters has signed.
    pub fn majority_time(&self, clocks: &[wire::Testimony]) -> Option<u64> {
        let voters = &self.protection().voters;
        self.time_of_servers(clocks, voters.len() / 2 + 1, |id| voters.contains(&id))
    }

    /// The time that two servers have signed, or the only server of a cluster that never had more.
    pub(crate) fn seconded_time(&self, testimonies: &[wire::Testimony]) -> Option<u64> {
        let needed = 1 + usize::from(self.protection().has_several_witnesses);
        self.time_of_servers(testimonies, needed, |id| !self.protection().former_members.contains(&id))
    }

    /// The latest time that `needed` different metadata servers have reached.
    fn time_of_servers(
        &self,
        testimonies: &[wire::Testimony],
        needed: usize,
        counts: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let of_server = |testimony: &wire::Testimony| match self.signer(testimony.signature.as_ref()?)? {
            Identity::Meta(id) if counts(id.0) => Some((id, testimony.time_ms)),
            _ => None,
        };
        let by_server: BTreeMap<_, _> = testimonies.iter().filter_map(of_server).collect();
        let mut times: Vec<u64> = by_server.into_values().collect();
        times.sort_unstable();
        times.get(times.len().checked_sub(needed)?).copied()
    }

    pub(crate) fn attest_time(&mut self, tx: &mut Tx<'_>, witness: wire::WitnessTime) -> Result<Outcome> {
        if let Some(time_ms) = self.returned_time(&witness.clocks) {
            self.go_back(tx, wire::Witnessed { time_ms, testimonies: witness.clocks })?;
            return Ok(Outcome::Done(true));
        }
        let time_ms =
            self.majority_time(&witness.clocks).filter(|ms| *ms <= TIME_MS_MAX - UNWITNESSED_MS_MAX);
        let time_ms = time_ms.ok_or_else(|| invalid("no majority of the voters has signed this time"))?;
        let step_ms = time_ms.saturating_sub(self.witnessed_ms().unwrap_or_default());
        if step_ms == 0 {
            return Ok(Outcome::Done(true));
        }
        let retention_ms = self.retention_time().as_millis();
        let is_seconded = self.seconded_time(&witness.clocks).is_some();
        let gain_ms = time_ms.saturating_sub(self.totals.cluster_time_ms);
        self.totals.cluster_time_ms = self.totals.cluster_time_ms.max(time_ms);
        let held_ms = if is_seconded {
            let jump_ms = step_ms.saturating_sub(witness.elapsed_ms.saturating_add(ELAPSED_ERROR_MS));
            self.change_protection(tx, |row| held_of_jump(row, jump_ms, retention_ms))
        } else {
            // The only voter may have removed the others itself.
            step_ms
        };
        let is_undoable = is_seconded && held_ms > 0 && self.level() >= Level::RECOVERY;
        tx.now = self.cluster_time();
        self.change_protection(tx, |row| {
            row.time = Some(wire::Witnessed { time_ms, testimonies: witness.clocks });
            row.retention_ms_min = retention_ms;
            row.held_back_ms = row.held_back_ms.saturating_add(held_ms);
            row.set_back_to_ms = 0;
            if is_undoable {
                (row.undoable_ms, row.jumped_to_ms) = (held_ms.min(gain_ms), time_ms);
            }
        });
        self.sample_usage(tx);
        if is_seconded && held_ms > 0 {
            self.record(tx, None, Act::new("hold-back-time", Period(held_ms)))?;
        }
        Ok(Outcome::Done(true))
    }

    /// Lets cluster time follow the clocks back. The leader then has them signed.
    pub(crate) fn allow_set_back(&mut self, tx: &mut Tx<'_>, time_ms: u64) -> Result<()> {
        if time_ms == 0 || time_ms.saturating_add(SET_BACK_MS_MIN) >= self.totals.cluster_time_ms {
            return Err(invalid(format!(
                "cluster time {} is not more than {} ahead: it stands still until the clocks reach it",
                tx.now,
                Period(SET_BACK_MS_MIN)
            )));
        }
        self.change_protection(tx, |row| row.set_back_to_ms = time_ms);
        Ok(())
    }

    /// Sets cluster time back to the signed clocks.
    fn go_back(&mut self, tx: &mut Tx<'_>, clocks: wire::Witnessed) -> Result<()> {
        let (from, time_ms) = (self.cluster_time(), clocks.time_ms);
        let (distance_ms, undoes_jump) =
            (from.as_millis().saturating_sub(time_ms), self.undoes_jump(time_ms));
        let retention_ms = self.retention_time().as_millis().min(time_ms);
        self.totals.cluster_time_ms = time_ms;
        tx.now = self.cluster_time();
        self.change_protection(tx, |row| {
            row.held_back_ms = row.held_back_ms.saturating_sub(distance_ms);
            row.jumps_since_ms = row.jumps_since_ms.min(retention_ms);
            // The rest of the jump is real time, such as that of a restart. It is judged like any other jump.
            let rest_ms = row.undoable_ms.saturating_sub(distance_ms);
            row.undoable_ms = held_of_jump(row, rest_ms, retention_ms);
            row.held_back_ms = row.held_back_ms.saturating_sub(rest_ms - row.undoable_ms);
            row.jumped_to_ms = row.jumped_to_ms.min(time_ms);
            (row.retention_ms_min, row.set_back_to_ms) = (retention_ms, 0);
            (row.time, row.returned) = (Some(clocks.clone()), Some(clocks));
        });
        if !undoes_jump {
            self.end_leases(tx)?;
        }
        self.forget_the_future(tx);
        Ok(self.record(tx, None, Act::new("set-time-back", format!("from {from}")))?)
    }

    /// Refuses from now on the commands and the extents of the time before. Their outcomes and shards may have been dropped.
    fn end_leases(&mut self, tx: &mut Tx<'_>) -> Result<()> {
        let now_ms = tx.now.as_millis();
        self.change_protection(tx, |row| row.command_ms_min = now_ms);
        let groups: Vec<_> = self.map().groups().values().cloned().collect();
        for mut group in groups {
            let epoch = proto::Epoch(group.epoch.0.saturating_add(1));
            group.epoch = epoch;
            group.slots.iter_mut().for_each(|slot| slot.since_epoch = epoch);
            self.put_group(tx, group)?;
        }
        self.map_changed();
        Ok(())
    }

    /// Lowers the times in the future for which the cluster would otherwise wait.
    fn forget_the_future(&mut self, tx: &mut Tx<'_>) {
        let now_ms = tx.now.as_millis();
        let lower = |ms: &mut u64| *ms = now_ms.min(*ms);
        lower(&mut self.totals.purged_to_ms);
        self.change_protection(tx, |row| row.alarm.iter_mut().for_each(|alarm| lower(&mut alarm.time_ms)));
        self.change_upkeep(tx, |row| {
            lower(&mut row.backup_ms);
            lower(&mut row.drill_ms);
            row.usage.retain(|sample| sample.time_ms <= now_ms);
            row.maintenance.retain(|maintenance| maintenance.since_ms <= now_ms);
        });
        self.lower_disk_events(tx);
        // These requests would not lapse.
        self.reject_requests(tx, |id, _| id.made().as_millis() > now_ms);
        for tenant in self.ledger_rows().keys().cloned().collect::<Vec<_>>() {
            self.change_ledger(tx, &tenant, |ledger| {
                ledger.frozen.iter_mut().for_each(|frozen| lower(&mut frozen.since_ms));
                ledger.alarm.iter_mut().for_each(|alarm| lower(&mut alarm.began_ms));
                for suspect in &mut ledger.suspects {
                    lower(&mut suspect.began_ms);
                    lower(&mut suspect.prepared_ms);
                }
                lower(&mut ledger.thawed_ms);
                lower(&mut ledger.complete_from_ms);
                // An order to purge must not reach the deletions that are still to come.
                ledger.purge_until_ms = ledger.purge_until_ms.min(now_ms.saturating_sub(1));
            });
        }
    }

    pub(crate) fn release_time(&mut self, tx: &mut Tx<'_>, ms: u64) -> Result<()> {
        let held_ms = self.protection().held_back_ms;
        let left_ms = held_ms
            .checked_sub(ms)
            .ok_or_else(|| invalid(format!("only {} are held back", Period(held_ms))))?;
        self.change_protection(tx, |row| {
            (row.held_back_ms, row.has_several_witnesses) = (left_ms, row.voters.len() > 1);
            row.undoable_ms = row.undoable_ms.min(left_ms);
        });
        Ok(())
    }
}

/// Counts a jump, and returns the time to hold back: nothing or all of it.
fn held_of_jump(row: &mut wire::ProtectionRow, jump_ms: u64, retention_ms: u64) -> u64 {
    if jump_ms > 0 && retention_ms >= row.jumps_since_ms.saturating_add(JUMPS_WINDOW_MS) {
        (row.jumps_since_ms, row.jumps_ms) = (retention_ms, 0);
    }
    if row.jumps_ms.saturating_add(jump_ms) > JUMPS_MS_MAX {
        return jump_ms;
    }
    row.jumps_ms += jump_ms;
    0
}
