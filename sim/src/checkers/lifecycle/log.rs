//! The state after the last entry that any server has applied, and the rows that each command changes.
//!
//! Servers apply entries in batches, so their stores do not show the state that a single command has met. A copy does.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::kv::Change;
use env::{Batch, Kv, KvRead, Order, Table};
use meta::raft::{encoding, inspect};
use meta::state::db::tables;
use meta::state::{MetaState, Pending};
use placement::{ClusterMap, Group, Profile};
use proto::limits::GRANT_MS;
use proto::prost::Message;
use proto::wire::entry::Payload;
use proto::wire::outcome::Outcome;
use proto::{ExtentId, GroupId, wire};
use simhost::Host;
use simhost::kv::ScratchKv;

use super::extents::ExtentKey;
use crate::model::Checked;
use crate::world::oracle::Metadata;

/// The tables whose rows are about one extent.
pub(super) const OF_EXTENTS: [Table; 3] = [tables::EXTENTS, tables::GARBAGE, tables::RECODED];

/// A copy of the metadata.
pub(super) struct Log {
    pub(super) machine: MetaState,
    pub(super) rows: ScratchKv,
    /// The last entry that was applied.
    pub(super) index: u64,
    /// The latest time by which any state has judged orphans.
    settled_ms: u64,
}

/// A command that has changed the memory of a [`Log`], but not yet its rows.
pub(super) struct Effect {
    /// The memory before the command.
    pub(super) before: MetaState,
    pub(super) is_refused: bool,
    pub(super) changes_groups: bool,
    /// The new rows about extents. `None` is a deletion.
    changed: BTreeMap<(Table, ExtentKey), Option<Bytes>>,
    batch: Batch,
}

/// A row before and after a command.
pub(super) struct RowChange<M> {
    pub(super) key: ExtentKey,
    pub(super) before: Option<M>,
    pub(super) after: Option<M>,
}

impl Log {
    pub(super) fn new(latest: Metadata) -> Self {
        let settled_ms = settled_ms(&latest.machine);
        Self {
            machine: latest.machine,
            rows: latest.rows.kv.scratch(),
            index: latest.rows.applied,
            settled_ms,
        }
    }

    /// Goes on from the rows of a server.
    pub(super) fn reload(&mut self, latest: Metadata) {
        let new = Self::new(latest);
        *self = Self { settled_ms: self.settled_ms.max(new.settled_ms), ..new };
    }

    /// Whether protection has just begun. The servers then add the voters, which this copy lacks.
    pub(super) fn lacks_voters(&self) -> bool {
        let protection = self.machine.protection();
        protection.time.is_some() && protection.voters.is_empty()
    }

    /// The commands of the next entries in a server's log, up to `last`, a gap, or a change of the voters.
    pub(super) fn entries(&self, host: &Host, last: u64) -> Checked<Vec<Vec<wire::Command>>> {
        let log = host.kvs().forensic("raft").ok_or("a server without a log applies entries")?;
        let first = self.index + 1;
        let mut all = Vec::new();
        for (index, entry) in
            (first..).zip(inspect::entries(&log, first, usize::try_from(last - self.index)?)?)
        {
            match encoding::entry(&entry).payload {
                _ if entry.log_id.index != index => break,
                Some(Payload::Membership(_)) => break,
                Some(Payload::Command(bytes)) => {
                    all.push(wire::Command::decode(bytes)?.into_commands().collect())
                }
                _ => all.push(Vec::new()),
            }
        }
        Ok(all)
    }

    /// Applies the command at `position` within the entry [`index`](Self::index).
    pub(super) fn apply(&mut self, position: usize, command: wire::Command) -> Checked<Effect> {
        let before = self.machine.clone();
        let mut pending = Pending::new();
        let outcome = self.machine.apply_within(&self.rows, self.index, position, command, &mut pending)?;
        self.settled_ms = self.settled_ms.max(settled_ms(&self.machine));

        let batch = pending.into_batch();
        let mut changed = BTreeMap::new();
        let mut changes_groups = false;
        for change in batch.clone().into_changes() {
            let (table, key, value) = match change {
                Change::Put(table, key, value) => (table, key, Some(value)),
                Change::Delete(table, key) => (table, key, None),
                Change::DeleteRange(..) => continue,
            };
            changes_groups |= table == tables::GROUPS;
            if OF_EXTENTS.contains(&table) {
                changed.insert((table, ExtentKey::of_row(&key)?), value);
            }
        }
        let is_refused = matches!(outcome.outcome, Some(Outcome::Failure(_)));
        Ok(Effect { before, is_refused, changes_groups, changed, batch })
    }

    /// Writes the rows of a command. Returns the extents whose rows have changed.
    pub(super) fn write(&mut self, effect: Effect) -> Checked<Vec<ExtentKey>> {
        self.rows.write(effect.batch)?;
        Ok(effect.changed.into_keys().map(|(_, key)| key).collect())
    }

    pub(super) fn row<M: Message + Default>(&self, table: Table, key: ExtentKey) -> Checked<Option<M>> {
        Ok(self.rows.get(table, &key.to_row())?.map(M::decode).transpose()?)
    }

    /// A row as a command leaves it.
    pub(super) fn row_after<M: Message + Default>(
        &self,
        effect: &Effect,
        table: Table,
        key: ExtentKey,
    ) -> Checked<Option<M>> {
        match effect.changed.get(&(table, key)) {
            Some(row) => Ok(row.clone().map(M::decode).transpose()?),
            None => self.row(table, key),
        }
    }

    /// The rows of one table that a command changes.
    pub(super) fn changes<M: Message + Default>(
        &self,
        effect: &Effect,
        table: Table,
    ) -> Checked<Vec<RowChange<M>>> {
        let mut changes = Vec::new();
        for &(_, key) in effect.changed.keys().filter(|(of, _)| *of == table) {
            changes.push(RowChange {
                key,
                before: self.row(table, key)?,
                after: self.row_after(effect, table, key)?,
            });
        }
        Ok(changes)
    }

    /// The stored extents of a group.
    pub(super) fn stored_in(&self, group: GroupId) -> Checked<Vec<(ExtentKey, wire::ExtentRow)>> {
        let mut stored = Vec::new();
        for (key, row) in
            self.rows.scan(tables::EXTENTS, &tables::rows_of(group.0), Order::Ascending, usize::MAX)?
        {
            stored.push((ExtentKey::of_row(&key)?, wire::ExtentRow::decode(row)?));
        }
        Ok(stored)
    }

    /// Whether it is too late for a commit or a swap of the extent.
    pub(super) fn is_lease_over(&self, extent: ExtentId) -> bool {
        lease_end_ms(extent) < self.machine.totals().cluster_time_ms
    }

    /// The same by a time that no return of the clocks can undo. Only this time makes an orphan.
    pub(super) fn is_lease_over_for_good(&self, extent: ExtentId) -> bool {
        lease_end_ms(extent) < self.settled_ms
    }

    /// Cluster time without the jumps that are held back.
    pub(super) fn retention_ms(&self) -> u64 {
        let protection = self.machine.protection();
        self.machine
            .totals()
            .cluster_time_ms
            .saturating_sub(protection.held_back_ms)
            .max(protection.retention_ms_min)
    }
}

fn settled_ms(machine: &MetaState) -> u64 {
    machine.totals().cluster_time_ms.saturating_sub(machine.protection().undoable_ms)
}

fn lease_end_ms(extent: ExtentId) -> u64 {
    extent.granted().as_millis().saturating_add(GRANT_MS)
}

/// A group with its profile.
pub(super) fn group_in(map: &ClusterMap, id: GroupId) -> Checked<(&Group, &Profile)> {
    let group = map.groups().get(&id).ok_or_else(|| format!("group {id} is used, and not in the map"))?;
    Ok((group, map.profiles().get(&group.profile).ok_or("a group has no profile")?))
}

/// The mask of the slots of a group for which a condition holds.
pub(super) fn slots_where(group: &Group, holds: impl Fn(&placement::Slot) -> bool) -> u32 {
    group.indexed_slots().filter(|(_, slot)| holds(slot)).map(|(index, _)| placement::slot_bit(index)).sum()
}

/// The number of stripes of an extent of this length.
pub(super) fn stripes_of(profile: &Profile, length: u64) -> u32 {
    u32::try_from(length.div_ceil(profile.stripe_bytes())).unwrap_or(u32::MAX)
}
