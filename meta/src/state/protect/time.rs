//! Cluster time that neither one server nor a source of time can push.
//!
//! *Cluster time* is at most five minutes ahead of the time that a majority of the voters has signed. Signatures can be
//! checked at any later time, so a server with a wrong clock follows the log like any other.
//!
//! *Retention time* ends retentions, graces and the lives of expiring objects. It is cluster time less the jumps that were held
//! back. A jump is the part of a step that the leader's monotonic clock has not seen: an outage, or a change of the clocks.

use std::collections::BTreeMap;

use proto::limits::{DAY_MS, UNWITNESSED_MS_MAX};
use proto::time::Period;
use proto::{Identity, Timestamp, wire};
use wire::outcome::Outcome;

use super::audit::Act;
use crate::state::error::{Result, invalid};
use crate::state::parse::TIME_MS_MAX;
use crate::state::{MetaState, Tx};

/// Jumps of this length in all count as ordinary time within each [`JUMPS_WINDOW_MS`].
pub const JUMPS_MS_MAX: u64 = DAY_MS;
const JUMPS_WINDOW_MS: u64 = 30 * DAY_MS;
/// The leader measures the time between two commands with at most this error.
const ELAPSED_ERROR_MS: u64 = 5_000;

impl MetaState {
    /// The latest time that a majority has signed; at first the time at which protection began.
    pub fn witnessed_ms(&self) -> Option<u64> {
        self.protection.time.as_ref().map(|time| time.time_ms)
    }

    /// Limits the reading of a clock to the time that cluster time may reach now.
    pub fn limit_time(&self, time: Timestamp) -> Timestamp {
        let limit = self.witnessed_ms().map_or(u64::MAX, |ms| ms.saturating_add(UNWITNESSED_MS_MAX));
        time.min(Timestamp::from_millis(limit))
    }

    /// Retention time.
    pub fn retention_time(&self) -> Timestamp {
        self.retention_time_at(Timestamp::ZERO)
    }

    /// The retention time of a command that is proposed at `wall`.
    pub fn retention_time_at(&self, wall: Timestamp) -> Timestamp {
        let time = self.cluster_time().max(self.limit_time(wall));
        Timestamp::from_millis(
            time.as_millis()
                .saturating_sub(self.protection.held_back_ms)
                .max(self.protection.retention_ms_min),
        )
    }

    /// The time that a majority of the voters has signed.
    pub fn majority_time(&self, clocks: &[wire::Testimony]) -> Option<u64> {
        let voters = &self.protection.voters;
        self.time_of_servers(clocks, voters.len() / 2 + 1, |id| voters.contains(&id))
    }

    /// The time that two servers have signed, or the only server of a cluster that never had more.
    pub(super) fn seconded_time(&self, testimonies: &[wire::Testimony]) -> Option<u64> {
        let needed = 1 + usize::from(self.protection.has_several_witnesses);
        self.time_of_servers(testimonies, needed, |id| !self.protection.former_members.contains(&id))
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
        let time_ms =
            self.majority_time(&witness.clocks).filter(|ms| *ms <= TIME_MS_MAX - UNWITNESSED_MS_MAX);
        let time_ms = time_ms.ok_or_else(|| invalid("no majority of the voters has signed this time"))?;
        let step_ms = time_ms.saturating_sub(self.witnessed_ms().unwrap_or_default());
        if step_ms == 0 {
            return Ok(Outcome::Done(true));
        }
        let retention_ms = self.retention_time().as_millis();
        let is_seconded = self.seconded_time(&witness.clocks).is_some();
        self.totals.cluster_time_ms = self.totals.cluster_time_ms.max(time_ms);
        let held_ms = if is_seconded {
            let jump_ms = step_ms.saturating_sub(witness.elapsed_ms.saturating_add(ELAPSED_ERROR_MS));
            held_of_jump(&mut self.protection, jump_ms, retention_ms)
        } else {
            // The only voter may have removed the others itself.
            step_ms
        };
        tx.now = self.cluster_time();
        self.change_protection(tx, |row| {
            row.time = Some(wire::Witnessed { time_ms, testimonies: witness.clocks });
            row.retention_ms_min = retention_ms;
            row.held_back_ms = row.held_back_ms.saturating_add(held_ms);
        });
        self.sample_usage(tx);
        if is_seconded && held_ms > 0 {
            self.record(tx, None, Act::new("hold-back-time", Period(held_ms)))?;
        }
        Ok(Outcome::Done(true))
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
