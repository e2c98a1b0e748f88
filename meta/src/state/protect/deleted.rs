//! Deleted versions during their grace.
//!
//! A deleted version keeps its extents, which are repaired and moved like all others. Its row lies under the names of its tenant
//! and bucket, so it outlives both. It counts for no quota.

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use proto::limits::DELETE_KEYS_MAX;
use proto::{BucketId, Identity, TaskId, Timestamp, wire};
use wire::outcome::Outcome;

use super::audit::Act;
use super::lock::Released;
use crate::state::db::tables as t;
use crate::state::error::{Result, corrupt, invalid};
use crate::state::objects::delete::EXTENTS_PER_COMMAND;
use crate::state::{MetaState, Tx};

impl MetaState {
    /// Takes over a version that has left its bucket. Returns the number of extents that went to the garbage.
    pub(crate) fn retire(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        released: &Released<'_>,
    ) -> Result<usize> {
        let row = released.row();
        // No client has seen a version that its own command deletes.
        if self.safeguards().grace_ms == 0 || row.version == tx.version.0 {
            return self.discard(tx, row);
        }
        let (key, deleted_ms) = (self.deleted_key(bucket, key, row.version)?, tx.now.as_millis());
        tx.put_bytes(t::DELETIONS, t::deletion_key(deleted_ms, &key), Bytes::new());
        tx.put(t::DELETED, key, &wire::ObjectRow { deleted_ms, ..row.clone() });
        self.totals.deleted_versions = self.totals.deleted_versions.saturating_add(1);
        self.totals.deleted_bytes = self.totals.deleted_bytes.saturating_add(row.size);
        Ok(0)
    }

    /// The key that a version of this bucket has once it is deleted.
    pub(super) fn deleted_key(
        &self,
        bucket: BucketId,
        key: &[u8],
        version: u64,
    ) -> Result<Bytes, StorageError> {
        let (tenant, name) =
            self.names_of(bucket).ok_or_else(|| corrupt(format!("bucket {bucket} has no tenant")))?;
        Ok(t::deleted_key(tenant, name, key, version))
    }

    /// The names of a bucket's tenant and of the bucket.
    pub(crate) fn names_of(&self, bucket: BucketId) -> Option<(&str, &str)> {
        let row = self.buckets.get(&bucket)?;
        let tenant = match &row.clearing {
            Some(clearing) => &self.tasks.get(TaskId(clearing.task))?.tenant,
            None => &self.tenants.values().find(|tenant| tenant.id == row.tenant)?.name,
        };
        Some((tenant, &row.name))
    }

    /// When the oldest deleted version was deleted.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn oldest_deletion_ms(&self, kv: &dyn KvRead) -> Result<Option<u64>, StorageError> {
        if self.totals.deleted_versions == 0 {
            return Ok(None);
        }
        Ok(self.oldest_deletions(kv, 1)?.pop().map(|(deleted_ms, _)| deleted_ms))
    }

    /// Whether the grace of a version is over for a command that is proposed at `wall`.
    pub fn is_grace_over(&self, deleted_ms: u64, wall: Timestamp) -> bool {
        deleted_ms.saturating_add(self.safeguards().grace_ms) <= self.retention_time_at(wall).as_millis()
    }

    /// The latest time at which space was short, if more than the leader alone says so.
    pub fn proven_full_ms(&self, full: &[wire::Testimony]) -> Option<u64> {
        let signer = |testimony: &wire::Testimony| self.signer(testimony.signature.as_ref()?);
        let of_nodes = full.iter().filter(|testimony| matches!(signer(testimony), Some(Identity::Node(_))));
        of_nodes.map(|testimony| testimony.time_ms).max().max(self.seconded_time(full))
    }

    pub(super) fn full_ms(&self) -> u64 {
        self.protection.full.as_ref().map_or(0, |full| full.time_ms)
    }

    pub(crate) fn purge(&mut self, tx: &mut Tx<'_>, purge: wire::Purge) -> Result<Outcome> {
        self.protected()?;
        let full_ms = self.proven_full_ms(&purge.full);
        if full_ms.is_none() && !purge.full.is_empty() {
            return Err(invalid("there is no proof that space is short"));
        }
        let (mut extents, mut early) = (0, 0);
        for (deleted_ms, key) in self.oldest_deletions(&tx.view(), DELETE_KEYS_MAX)? {
            let is_early = !self.is_grace_over(deleted_ms, tx.now);
            if extents >= EXTENTS_PER_COMMAND || is_early && full_ms < Some(deleted_ms) {
                break;
            }
            let row = tx.row::<wire::ObjectRow>(t::DELETED, &key)?.filter(|row| row.deleted_ms == deleted_ms);
            let row = row.ok_or_else(|| corrupt("a deletion has no deleted version"))?;
            extents += self.discard(tx, &row)?;
            early += usize::from(is_early);
            tx.delete(t::DELETIONS, t::deletion_key(deleted_ms, &key));
            tx.delete(t::DELETED, key);
            self.totals.deleted_versions = self.totals.deleted_versions.saturating_sub(1);
            self.totals.deleted_bytes = self.totals.deleted_bytes.saturating_sub(row.size);
            self.totals.purged_to_ms = deleted_ms;
        }
        if let Some(time_ms) = full_ms.filter(|_| early > 0) {
            if time_ms > self.full_ms() {
                self.change_protection(tx, |row| {
                    row.full = Some(wire::Witnessed { time_ms, testimonies: purge.full })
                });
            }
            let to = Timestamp::from_millis(self.totals.purged_to_ms);
            self.record(tx, None, Act::new("purge-early", format!("versions {early}, deleted until {to}")))?;
        }
        Ok(Outcome::Done(true))
    }

    fn oldest_deletions(&self, kv: &dyn KvRead, limit: usize) -> Result<Vec<(u64, Bytes)>, StorageError> {
        // The scan does not begin at the table's start, where removed rows would slow it down.
        let range = t::whole_table().from(&t::deletion_key(self.totals.purged_to_ms, &[]));
        kv.scan(t::DELETIONS, &range, Order::Ascending, limit)?
            .iter()
            .map(|(key, _)| t::deletion_of(key))
            .collect()
    }
}
