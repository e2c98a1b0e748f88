//! The bytes of objects in each group. They tell how much data the move of a slot copies, and how full disks will be.
//!
//! The bytes have a table of their own, since every node reads the rows of groups, and the bytes change with every put. For a
//! state that is older than the table, the bytes are counted once from the extents. The next command writes the rows, so all
//! replicas have them from the same place of the log on.

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use placement::Group;
use proto::limits::DAY_MS;
use proto::{GroupId, wire};

use crate::db::cow::SharedMap;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row};
use crate::map::MapLayer;

/// Samples of the usage that are kept: those of a month.
const SAMPLES_MAX: usize = 31;

/// Bytes by group. Groups without bytes are left out.
pub(crate) type GroupBytes = SharedMap<GroupId, u64>;

impl MapLayer {
    /// Bytes of objects in the group.
    pub fn group_bytes(&self, group: GroupId) -> u64 {
        self.group_bytes.get(&group).copied().unwrap_or_default()
    }

    /// The bytes of objects in each slot of the group, without the padding of the last stripes.
    pub fn slot_bytes(&self, group: GroupId) -> u64 {
        self.map.groups().get(&group).map_or(0, |row| self.bytes_per_slot(row, self.group_bytes(group)))
    }

    /// The bytes of objects in each group that has any.
    pub(crate) fn all_group_bytes(&self) -> &GroupBytes {
        &self.group_bytes
    }

    /// The part of these bytes of objects that each slot of the group has.
    pub fn bytes_per_slot(&self, group: &Group, bytes: u64) -> u64 {
        let k = self.map.profiles().get(&group.profile).and_then(|profile| u64::try_from(profile.k()).ok());
        bytes.div_ceil(k.unwrap_or(1).max(1))
    }

    /// Counts an extent that is added or removed.
    pub(crate) fn count_bytes(&mut self, tx: &mut Tx<'_>, group: GroupId, gone: u64, come: u64) {
        let bytes = self.group_bytes(group).saturating_add(come).saturating_sub(gone);
        let key = t::number_key(group.0);
        if bytes == 0 {
            self.group_bytes.remove(&group);
            tx.delete(t::GROUP_BYTES, key);
        } else {
            self.group_bytes.insert(group, bytes);
            tx.put_bytes(t::GROUP_BYTES, key, t::bytes_value(bytes));
        }
    }

    /// Writes the table, if the state is older than the table.
    pub(crate) fn keep_group_bytes(&mut self, tx: &mut Tx<'_>) {
        if self.totals.group_bytes_kept || self.totals.cluster_id.is_empty() {
            return;
        }
        for (group, bytes) in self.group_bytes.iter() {
            tx.put_bytes(t::GROUP_BYTES, t::number_key(group.0), t::bytes_value(*bytes));
        }
        self.totals.group_bytes_kept = true;
    }

    /// Adds a sample of the usage, if the last one is a day old.
    pub(crate) fn sample_usage(&mut self, tx: &mut Tx<'_>) {
        let time_ms = tx.now.as_millis();
        if self.upkeep().usage.last().is_some_and(|last| time_ms < last.time_ms.saturating_add(DAY_MS)) {
            return;
        }
        let groups = self.map.groups().values();
        let bytes = groups.map(|group| self.slot_bytes(group.id).saturating_mul(group.slots.len() as u64));
        let sample = wire::UsageSample { time_ms, bytes: bytes.fold(0, u64::saturating_add) };
        self.change_upkeep(tx, |row| {
            row.usage.push(sample);
            row.usage.drain(..row.usage.len().saturating_sub(SAMPLES_MAX));
        });
    }
}

/// Reads the bytes from the table, or counts them from the extents when the table does not exist yet.
pub(crate) fn load(kv: &dyn KvRead, kept: bool) -> Result<GroupBytes, StorageError> {
    let mut all = BTreeMap::<GroupId, u64>::new();
    if kept {
        for_each_row(kv, t::GROUP_BYTES, t::whole_table(), |key, value| {
            all.insert(GroupId(t::number_of(&key)?), t::bytes_of(&value)?);
            Ok(())
        })?;
    } else {
        for_each_row(kv, t::EXTENTS, t::whole_table(), |key, value| {
            let (group, _) = t::extent_of(&key)?;
            let row: wire::ExtentRow = decode(t::EXTENTS, value)?;
            let bytes = all.entry(group).or_default();
            *bytes = bytes.saturating_add(row.length);
            Ok(())
        })?;
        all.retain(|_, bytes| *bytes > 0);
    }
    Ok(all.into_iter().collect())
}
