//! The values that all layers ask for: the counters, the level, the time, and the settings of the whole cluster.
//!
//! This layer only keeps and answers. The commands that change these values are in higher layers, since they need signatures or
//! have further effects.
//!
//! | module | subject |
//! | --- | --- |
//! | [`level`] | the features that all servers know |
//! | [`time`] | cluster time, retention time and settled time |
//! | [`protection`], [`upkeep`] | the two rows with settings |
//! | [`bounds`] | the most work that one command may do |
//! | [`replies`] | a repeated command has no second effect |

pub(crate) mod bounds;
mod level;
pub(crate) mod protection;
pub(crate) mod replies;
#[cfg(test)]
mod testing;
pub(crate) mod time;
pub(crate) mod upkeep;

use env::{KvRead, StorageError};
use proto::{CommandId, ErrorCode, Failure, Timestamp, wire};

use crate::db::cow::CopyOnWrite;
use crate::db::error::Result;
use crate::db::gaps::Gaps;
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::{Tx, oldest_id, row};

/// The values that all layers ask for.
#[derive(Clone, Debug, Default)]
pub struct GlobalLayer {
    /// One stored row has the counters of all layers. So this is the only field that higher layers change directly.
    pub(crate) totals: wire::Totals,
    protection: CopyOnWrite<wire::ProtectionRow>,
    upkeep: CopyOnWrite<wire::Upkeep>,
    /// No command older than this has a row.
    oldest_command: Option<CommandId>,
    /// Ranges without rows, which the scans of commands skip.
    gaps: Gaps,
}

impl GlobalLayer {
    /// Reads the memory of this layer.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let totals = row(kv, t::TOTALS, &t::totals_key())?.unwrap_or_default();
        let mut layer = Self { totals, ..Self::default() };
        *layer.protection = row(kv, t::PROTECTION, &t::totals_key())?.unwrap_or_default();
        *layer.upkeep = row(kv, t::UPKEEP, &t::totals_key())?.unwrap_or_default();
        layer.oldest_command = oldest_id(kv, t::COMMANDS)?;
        Ok(layer)
    }

    /// Moves cluster time to that of a command, and begins its transaction with a version of its own.
    pub(crate) fn begin_command<'a>(
        &mut self,
        kv: &'a dyn KvRead,
        index: u64,
        position: usize,
        proposed_ms: u64,
        pending: &'a mut Pending,
    ) -> Tx<'a> {
        let proposed = self.limit_time(Timestamp::from_millis(proposed_ms));
        self.totals.cluster_time_ms = self.totals.cluster_time_ms.max(proposed.as_millis());
        // The commands of one entry share its index, so each further one raises the base.
        self.totals.version_base = self.totals.version_base.saturating_add(u64::from(position > 0));
        let version = index.saturating_add(self.totals.version_base);
        let mut tx = Tx::new(kv, pending, version, self.cluster_time());
        tx.gaps = std::mem::take(&mut self.gaps).into();
        tx
    }

    /// Stores the counters if they differ from those `before` the command, and keeps the gaps that the command has found.
    pub(crate) fn end_command(&mut self, tx: &mut Tx<'_>, before: &wire::Totals) {
        if self.totals != *before {
            tx.put(t::TOTALS, t::totals_key(), &self.totals);
        }
        self.gaps = tx.gaps.take().trimmed();
    }

    /// The ranges that are known to have no rows.
    pub(crate) fn gaps(&self) -> &Gaps {
        &self.gaps
    }

    /// Counters, cluster time and the cluster id.
    pub fn totals(&self) -> &wire::Totals {
        &self.totals
    }

    /// Cluster time: the latest time that a leader has claimed, within the limit of [`guards::time`](crate::guards::time).
    /// It falls only when wrong clocks are undone.
    pub fn cluster_time(&self) -> Timestamp {
        Timestamp::from_millis(self.totals.cluster_time_ms)
    }

    /// 16 bytes; empty before the cluster is bootstrapped.
    pub fn cluster_id(&self) -> &[u8] {
        &self.totals.cluster_id
    }

    /// Checks that the cluster is founded.
    ///
    /// # Errors
    ///
    /// `NotBootstrapped`.
    pub fn require_bootstrapped(&self) -> Result<(), Failure> {
        if self.totals.cluster_id.is_empty() {
            let sentence = "the cluster is not founded yet: run `clusterctl meta bootstrap` once";
            return Err(Failure::new(ErrorCode::NotBootstrapped, sentence));
        }
        Ok(())
    }
}
