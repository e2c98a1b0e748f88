//! The row with backups, growth, the last restore, maintenance and the limits of nodes.

use std::ops::Range;

use proto::{Level, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::globals::GlobalLayer;

/// Beyond this number of uncounted times, the two oldest become one.
const UNCOUNTED_TIMES_MAX: usize = 16;

impl GlobalLayer {
    /// Backups, growth, the last restore and maintenance.
    pub fn upkeep(&self) -> &wire::Upkeep {
        &self.upkeep
    }

    /// The time by which grants are judged when nodes search for orphans. This is settled time, but for some days after a
    /// restore it stays at the time of the restored state. So the shards of the objects that were lost can still be salvaged.
    pub fn orphan_time(&self) -> Timestamp {
        let (restoration, settled) = (self.upkeep.restoration, self.settled_time());
        let keeping = restoration.filter(|_| self.is_salvaging());
        keeping.map_or(settled, |last| settled.min(Timestamp::from_millis(last.state_ms)))
    }

    /// Whether the metadata was restored lately. The lost changes may have kept versions that this state would purge or expire.
    pub fn is_salvaging(&self) -> bool {
        self.upkeep
            .restoration
            .is_some_and(|last| self.retention_time().as_millis() < last.orphans_kept_until_ms)
    }

    pub(crate) fn record_backup(&mut self, tx: &mut Tx<'_>, note: wire::NoteBackup) -> Result<Outcome> {
        let now_ms = tx.now.as_millis();
        self.change_upkeep(
            tx,
            |row| {
                if note.is_drill { row.drill_ms = now_ms } else { row.backup_ms = now_ms }
            },
        );
        Ok(Outcome::Done(true))
    }

    pub(crate) fn set_node_limits(&mut self, tx: &mut Tx<'_>, set: wire::SetNodeLimits) -> Result<Outcome> {
        self.change_upkeep(tx, |row| {
            let before = row.node_limits.unwrap_or_default();
            row.node_limits = match (set.changes, before.link_bytes_per_s) {
                (Some(changes), _) => Some(wire::NodeLimits {
                    repair_bytes_per_s: changes.repair_bytes_per_s.or(before.repair_bytes_per_s),
                    move_bytes_per_s: changes.move_bytes_per_s.or(before.move_bytes_per_s),
                    link_bytes_per_s: changes.link_bytes_per_s.or(before.link_bytes_per_s),
                }),
                (None, None) => None,
                // The configuration has no limit for the links, so the end of a passing limit must not lift that one.
                (None, link_bytes_per_s) => Some(wire::NodeLimits { link_bytes_per_s, ..Default::default() }),
            };
        });
        Ok(Outcome::Done(true))
    }

    /// Notes that the traffic of this time was counted in another cluster, or in changes that are lost. Without the note, missing
    /// counts would pass for a time without traffic.
    pub(crate) fn note_uncounted(&mut self, tx: &mut Tx<'_>, time_ms: Range<u64>) {
        if self.level() < Level::TRAFFIC {
            return;
        }
        self.change_upkeep(tx, |wire::Upkeep { uncounted, .. }| {
            uncounted.push(wire::UncountedTime { from_ms: time_ms.start, until_ms: time_ms.end });
            wire::UncountedTime::join(uncounted);
            if uncounted.len() > UNCOUNTED_TIMES_MAX {
                uncounted[1].from_ms = uncounted[0].from_ms;
                uncounted.remove(0);
            }
        });
    }

    pub(crate) fn change_upkeep(&mut self, tx: &mut Tx<'_>, change: impl FnOnce(&mut wire::Upkeep)) {
        change(&mut self.upkeep);
        tx.put(t::UPKEEP, t::totals_key(), &*self.upkeep);
    }
}
