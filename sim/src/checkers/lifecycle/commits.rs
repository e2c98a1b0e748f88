//! Commits of puts, against the map at their place in the log and the shards that nodes have acknowledged.

use guards::{Commit, Row, Slots};
use meta::state::db::tables;
use proto::wire;

use super::extents::row_of;
use super::history::Step;
use super::log::{Effect, RowChange, group_in, slots_where, stripes_of};
use super::{Breach, Judge, manual};
use crate::model::Checked;
use crate::world::cluster::Cluster;

impl Judge {
    pub(super) fn judge_commit(
        &mut self,
        cluster: &Cluster,
        commit: &wire::CommitObject,
        effect: &Effect,
    ) -> Checked {
        for change in self.log.changes::<wire::ExtentRow>(effect, tables::EXTENTS)? {
            let RowChange { key, before: None, after: Some(row) } = change else { continue };
            let named = commit.extents.iter().find(|extent| key.is(extent.group, &extent.id));
            let epoch = named.ok_or_else(|| format!("a commit adds {key}, which it does not name"))?.epoch;
            let (group, profile) = group_in(effect.before.map(), key.group)?;
            let claimed = Slots(profile.all_slots() & !row.missing);
            let moved = Slots(slots_where(group, |slot| slot.since_epoch.0 > epoch));
            let written = match self.extents.written(key, group, stripes_of(profile, row.length)) {
                // The shards of a moved slot are on its former disk. The rule on epochs judges those.
                Some(written) => Slots(written.0 | moved.0),
                None => claimed,
            };
            let verdict = self.rules.commit(Commit {
                is_lease_over: self.log.is_lease_over(key.id),
                epoch,
                group_epoch: group.epoch.0,
                moved,
                written,
                claimed,
                min_durable: profile.min_durable(),
            });
            let is_forwarded = self.log.row::<wire::ForwardingRow>(tables::RECODED, key)?.is_some();
            let is_new = row_of(&self.log, key)? == Row::Absent && !is_forwarded;
            let judged =
                verdict.map_err(Breach::from).and(manual("an extent is committed only once", is_new));
            self.history.record(cluster, key, Step::Commit { epoch, missing: row.missing }, judged);
        }
        Ok(())
    }
}
