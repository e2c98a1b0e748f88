//! The three times by which commands are judged. [`guards::time`](crate::guards::time) moves them.
//!
//! *Cluster time* is at most five minutes ahead of the time that a majority of the voters has signed. Signatures can be
//! checked at any later time, so a server with a wrong clock follows the log like any other.
//!
//! *Retention time* ends retentions, graces and the lives of expiring objects. It is cluster time less the jumps that were held
//! back. A jump is the part of a step that the leader's monotonic clock has not seen: an outage, or a change of the clocks.
//!
//! *Settled time* is cluster time less the last jump that was held back. Outcomes of commands and orphaned shards are dropped by
//! settled time. So from level 3 on, cluster time can return as far as settled time when the clocks do, and no id becomes valid
//! again whose outcome or shards are gone. Going back further takes the signatures of operators.

use proto::limits::UNWITNESSED_MS_MAX;
use proto::{CommandId, ErrorCode, Timestamp};

use crate::db::error::{Result, refuse};
use crate::db::parse::{check_age, is_far_ahead};
use crate::globals::GlobalLayer;

impl GlobalLayer {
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

    /// Raises the retention time of a copy of the state, to find out what commands could have done until then. No row changes.
    pub(crate) fn assume_retention_time(&mut self, time_ms: u64) {
        self.protection.retention_ms_min = self.protection.retention_ms_min.max(time_ms);
    }

    /// Settled time. It falls only when operators set cluster time back.
    pub fn settled_time(&self) -> Timestamp {
        self.settled_time_at(Timestamp::ZERO)
    }

    /// The settled time of a command that is proposed at `wall`.
    pub fn settled_time_at(&self, wall: Timestamp) -> Timestamp {
        let time = self.cluster_time().max(wall);
        Timestamp::from_millis(time.as_millis().saturating_sub(self.protection.undoable_ms))
    }

    /// Checks that a command with this id is still accepted.
    pub(crate) fn check_command_age(&self, id: CommandId) -> Result<()> {
        let is_ahead = self.protection.returned.is_some() && is_far_ahead(id.made(), self.cluster_time());
        if is_ahead || id.made().as_millis() < self.protection.command_ms_min {
            let sentence = "cluster time was set back after the command was made; whether it was carried out can \
                            no longer be told: look at the result, then send a new command";
            return Err(refuse(ErrorCode::CommandExpired, sentence));
        }
        check_age(id, self.cluster_time())
    }

    /// The time of a change by the right clocks. A change that is dated in the future was made before cluster time last went back.
    pub(crate) fn corrected_ms(&self, dated_ms: u64, now: Timestamp) -> u64 {
        let returned = self.protection.returned.as_ref().filter(|_| dated_ms > now.as_millis());
        returned.map_or(dated_ms, |returned| returned.time_ms)
    }
}
