//! Deleted versions during their grace.
//!
//! A deleted version keeps its extents, which are repaired and moved like all others. Its row lies under the names of its tenant
//! and bucket, so it outlives both. It counts for no quota, but in the ledger of its tenant. [`purge`](crate::guards::purge) ends it.

use bytes::Bytes;
use env::StorageError;
use proto::prost::Message;
use proto::{BucketId, GroupId, TaskId, wire};

use super::lock::Released;
use crate::db::error::{Result, corrupt};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::extents::extent_id;
use crate::versions::VersionLayer;

/// The space of a row and of its place in a queue, besides the key and the content.
const ROW_BYTES: usize = 128;
/// The value in `purges` for a row of `history`. The value for a deleted version is empty.
const OF_HISTORY: &[u8] = b"h";

/// The approximate space that a row with this key and content takes until it is purged.
pub(crate) fn row_bytes(key: &[u8], content_bytes: usize) -> u64 {
    (ROW_BYTES + 2 * key.len() + content_bytes) as u64
}

/// The list of extents is left out, since it changes when the version is copied.
pub(crate) fn deleted_row_bytes(key: &[u8], row: &wire::ObjectRow) -> u64 {
    let metadata: usize = row.user_metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    row_bytes(key, row.inline.len() + metadata + row.s3.as_ref().map_or(0, Message::encoded_len))
}

impl VersionLayer {
    /// Takes over a version that has left its bucket. Returns the number of extents that went to the garbage.
    pub(crate) fn retire(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        released: &Released<'_>,
    ) -> Result<usize> {
        let (row, deleted_ms) = (released.row(), tx.now.as_millis());
        // No client has seen a version that its own command deletes.
        if row.version == tx.version.0 {
            return self.discard(tx, row);
        }
        if !row.is_marker {
            tx.tally.lose(bucket, row, tx.author);
        }
        let key = self.deleted_key(bucket, key, row.version)?;
        if self.safeguards().grace_ms == 0 {
            let tenant = t::tenant_of(&key);
            if !self.has_ledgers() {
                return self.discard(tx, row);
            } else if !self.is_held(&tenant) {
                self.change_ledger(tx, &tenant, |ledger| ledger.complete_from_ms = deleted_ms);
                return self.discard(tx, row);
            }
        }
        let left_ms = self.bucket_left_ms(bucket).unwrap_or(0);
        let row = wire::ObjectRow {
            deleted_ms,
            left_ms,
            deleted_by: tx.author,
            decided_ms: tx.decision_ms,
            ..row.clone()
        };
        if self.has_ledgers() {
            self.enqueue_deleted(tx, &key, &row);
        } else {
            tx.put_bytes(t::DELETIONS, t::deletion_key(deleted_ms, &key), Bytes::new());
        }
        tx.put(t::DELETED, key, &row);
        self.totals.deleted_versions = self.totals.deleted_versions.saturating_add(1);
        self.totals.deleted_bytes = self.totals.deleted_bytes.saturating_add(row.size);
        Ok(0)
    }

    /// The time at which a bucket was deleted, while a task still empties it. A new bucket may have its name meanwhile.
    fn bucket_left_ms(&self, bucket: BucketId) -> Option<u64> {
        let task = self.tasks().get(TaskId(self.bucket_rows().get(&bucket)?.clearing.as_ref()?.task))?;
        (self.level() >= proto::Level::HISTORIES).then_some(task.created_ms)
    }

    pub(crate) fn enqueue_deleted(&mut self, tx: &mut Tx<'_>, key: &[u8], row: &wire::ObjectRow) {
        let tenant = t::tenant_of(key);
        tx.put_bytes(t::PURGES, t::purge_key(&tenant, row.deleted_ms, key), Bytes::new());
        self.change_ledger(tx, &tenant, |ledger| {
            count_row(ledger, row.deleted_ms, deleted_row_bytes(key, row));
            ledger.deleted_versions = ledger.deleted_versions.saturating_add(1);
            ledger.deleted_bytes = ledger.deleted_bytes.saturating_add(row.size);
        });
    }

    pub(crate) fn enqueue_history(&mut self, tx: &mut Tx<'_>, tenant: &str, key: &[u8], value_bytes: usize) {
        let now_ms = tx.now.as_millis();
        tx.put_bytes(t::PURGES, t::purge_key(tenant, now_ms, key), Bytes::from_static(OF_HISTORY));
        self.change_ledger(tx, tenant, |ledger| count_row(ledger, now_ms, row_bytes(key, value_bytes)));
    }

    /// Removes a version from the deleted ones of its tenant. The caller takes over its extents.
    pub(crate) fn take_deleted(&mut self, tx: &mut Tx<'_>, tenant: &str, key: Bytes, row: &wire::ObjectRow) {
        tx.delete(t::PURGES, t::purge_key(tenant, row.deleted_ms, &key));
        self.change_ledger(tx, tenant, |ledger| {
            ledger.row_bytes = ledger.row_bytes.saturating_sub(deleted_row_bytes(&key, row));
            ledger.deleted_versions = ledger.deleted_versions.saturating_sub(1);
            ledger.deleted_bytes = ledger.deleted_bytes.saturating_sub(row.size);
        });
        self.remove_deleted_row(tx, key, row);
    }

    /// Takes a deleted version out of its grace period, and returns its row. The caller inserts it into the bucket.
    pub(crate) fn revive(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        row: &wire::ObjectRow,
    ) -> Result<wire::ObjectRow> {
        let place = self.deleted_key(bucket, key, row.version)?;
        self.take_deleted(tx, &t::tenant_of(&place), place, row);
        self.remember_version(tx, bucket, key, row)?;
        // The row of an extent names the bucket of its object, and a bucket that was made anew has another id.
        for (extent, _) in self.with_successors(&tx.view(), row.extents.clone())? {
            let key = t::extent_key(GroupId(extent.group), extent_id(&extent)?);
            if let Some(row) =
                tx.row::<wire::ExtentRow>(t::EXTENTS, &key)?.filter(|row| row.bucket != bucket.0)
            {
                tx.put(t::EXTENTS, key, &wire::ExtentRow { bucket: bucket.0, ..row });
            }
        }
        let decided_ms = self.decided_again_ms(tx);
        Ok(wire::ObjectRow { deleted_ms: 0, left_ms: 0, deleted_by: 0, decided_ms, ..row.clone() })
    }

    pub(crate) fn remove_deleted_row(&mut self, tx: &mut Tx<'_>, key: Bytes, row: &wire::ObjectRow) {
        tx.delete(t::DELETED, key);
        self.totals.deleted_versions = self.totals.deleted_versions.saturating_sub(1);
        self.totals.deleted_bytes = self.totals.deleted_bytes.saturating_sub(row.size);
    }

    /// The key that a version of this bucket has once it is deleted.
    pub(crate) fn deleted_key(
        &self,
        bucket: BucketId,
        key: &[u8],
        version: u64,
    ) -> Result<Bytes, StorageError> {
        let (tenant, name) =
            self.names_of(bucket).ok_or_else(|| corrupt(format!("bucket {bucket} has no tenant")))?;
        Ok(t::deleted_key(tenant, name, key, version))
    }
}

fn count_row(ledger: &mut wire::Ledger, time_ms: u64, bytes: u64) {
    ledger.oldest_ms = if ledger.row_bytes == 0 { time_ms } else { ledger.oldest_ms.min(time_ms) };
    ledger.row_bytes = ledger.row_bytes.saturating_add(bytes);
}
