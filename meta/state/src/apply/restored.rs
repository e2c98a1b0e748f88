//! A state that goes on after its newest changes were lost, and the check of such a state.
//!
//! Nodes and clients may remember numbers that the lost changes gave out. So every such number leaps to a value that follows
//! from the present time, and is higher than any earlier one.

use env::{KvRead, StorageError};
use proto::limits::{ORPHANS_KEPT_MS, VERSIONS_PER_MS_MAX};
use proto::{BucketId, Level, Timestamp, wire};

use crate::apply::MetaState;
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row};
use crate::features::portal;
use crate::guards::audit::Act;

impl MetaState {
    /// The changes with which this state goes on at the entry `index` instead of `next_index`, with these voters. The tenants
    /// in `removed` lose their credentials.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn restored(
        mut self,
        kv: &dyn KvRead,
        (next_index, index): (u64, u64),
        voters: Vec<u64>,
        removed: &[String],
        now: Timestamp,
    ) -> Result<Pending, StorageError> {
        let mut pending = Pending::new();
        self.follow_voters(kv, index, voters, &mut pending)?;
        let leap = |number: u64| number.saturating_add(1).max(now.as_millis());
        let mut tx = Tx::new(kv, &mut pending, index, self.cluster_time());
        // Each node registers again, and learns the ids of its disks.
        for node in self.map().nodes().values() {
            let row = wire::Node { incarnation: leap(node.incarnation.0), ..node.into() };
            tx.put(t::NODES, t::number_key(row.id), &row);
        }
        // No put commits shards that it wrote under a lost map.
        for group in self.map().groups().values() {
            let mut row = wire::Group { epoch: leap(group.epoch.0), ..group.into() };
            row.slots.iter_mut().for_each(|slot| slot.since_epoch = row.epoch);
            tx.put(t::GROUPS, t::number_key(row.id), &row);
        }
        self.totals.map_version = leap(self.totals.map_version);
        // The index has leapt with the time. Only the lead that a take-over has given the versions over the time remains.
        let by_time = self.vault().since_ms.saturating_mul(VERSIONS_PER_MS_MAX);
        let lead = self.totals.version_base.min(self.vault().highest_version.saturating_sub(by_time));
        // After clocks have gone back, the leap may be shorter than the base.
        self.totals.version_base = lead.max(self.totals.version_base.saturating_sub(index - next_index));
        // From this level on, a disk keeps shards that the map has on another disk until that disk has them, too.
        self.totals.level = self.level().max(Level::PROTECTION).number();
        let restoration = wire::Restoration {
            state_ms: self.orphan_time().as_millis(),
            orphans_kept_until_ms: now.as_millis().saturating_add(ORPHANS_KEPT_MS),
        };
        self.change_upkeep(&mut tx, |row| row.restoration = Some(restoration));
        let lost_ms = self.settled_time().as_millis()..now.as_millis();
        self.note_uncounted(&mut tx, lost_ms);
        self.record(&mut tx, None, Act::new("restore-metadata", format!("changes until {now} are lost")))?;
        for tenant in removed {
            self.forget_access_keys(&mut tx, tenant);
            // The certificates of a later tenant of this name end, too.
            self.end_credentials(&mut tx, tenant, now);
            let text = format!("tenant {tenant} was removed since, so its credentials end");
            self.record(&mut tx, None, Act::new("restore-metadata", text))?;
        }
        portal::take_notices(&self, &mut tx)?;
        tx.put(t::TOTALS, t::totals_key(), &self.totals);
        self.settle_charges(&mut tx)?;
        Ok(pending)
    }
}

/// The result of reading the whole object index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Census {
    /// Rows of objects.
    pub objects: u64,
    /// Their sizes.
    pub object_bytes: u64,
    /// The objects that are stored only in the metadata.
    pub inline_objects: u64,
    /// Rows of extents.
    pub extents: u64,
    /// Queries for objects that are spread evenly over the index.
    pub sample: Vec<wire::GetObject>,
}

/// Counts the rows of objects and extents, and picks about `sample` objects. Memory does not grow with the state.
///
/// # Errors
///
/// Those of the store.
pub fn census(state: &MetaState, kv: &dyn KvRead, sample: u64) -> Result<Census, StorageError> {
    let mut census = Census::default();
    let stride = (sample > 0).then(|| state.totals.objects.div_ceil(sample).max(1));
    for_each_row(kv, t::OBJECTS, t::whole_table(), |key, value| {
        let row: wire::ObjectRow = decode(t::OBJECTS, value)?;
        let id = BucketId(t::number_of(&key)?);
        let is_named = state.bucket_rows().get(&id).is_some_and(|bucket| bucket.clearing.is_none());
        if is_named
            && stride.is_some_and(|stride| census.objects.is_multiple_of(stride))
            && let Some((tenant, bucket)) = state.names_of(id)
        {
            let (tenant, bucket, key) = (tenant.to_owned(), bucket.to_owned(), t::object_of(&key)?);
            census.sample.push(wire::GetObject { tenant, bucket, key, markers: true, ..Default::default() });
        }
        census.objects += 1;
        census.object_bytes = census.object_bytes.saturating_add(row.size);
        census.inline_objects += u64::from(row.extents.is_empty() && row.content.is_empty());
        Ok(())
    })?;
    for_each_row(kv, t::EXTENTS, t::whole_table(), |_, _| {
        census.extents += 1;
        Ok(())
    })?;
    Ok(census)
}
