//! Repairs buckets that have object lock and no versioning.
//!
//! A restore at level 3 can leave such a bucket, and has to go on doing so, since servers of 0.3.0 apply the same log. The
//! leader then enables versioning with an ordinary command. The rise to level 4 repairs the remaining buckets.

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::{BucketId, Level, wire};
use wire::Versioning;
use wire::command::Action;

use crate::apply::MetaState;
use crate::db::pending::Pending;
use crate::db::tx::Tx;
use crate::tenants::buckets::lacks_versioning;

impl MetaState {
    /// The commands that repair buckets at level 3. A frozen tenant takes them only after its thaw.
    pub fn repairs(&self, mut command_id: impl FnMut() -> Bytes) -> Vec<Action> {
        if self.level() != Level::RECOVERY {
            return Vec::new();
        }
        let rows = self.bucket_rows().values().filter(|row| lacks_versioning(row) && row.clearing.is_none());
        rows.filter_map(|row| self.names_of(BucketId(row.id)))
            .filter(|(tenant, _)| !self.is_frozen(tenant))
            .map(|(tenant, bucket)| {
                Action::SetBucket(wire::SetBucket {
                    tenant: tenant.to_owned(),
                    bucket: bucket.to_owned(),
                    command_id: command_id(),
                    versioning: Some(Versioning::Enabled.into()),
                    ..Default::default()
                })
            })
            .collect()
    }

    /// Repairs all buckets in front of the committed command at which 0.3.0 stops.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn repair_before(
        &mut self,
        kv: &dyn KvRead,
        index: u64,
        pending: &mut Pending,
    ) -> Result<(), StorageError> {
        self.repair_buckets(&mut Tx::new(kv, pending, index, self.cluster_time()))
    }

    pub(crate) fn repair_buckets(&mut self, tx: &mut Tx<'_>) -> Result<(), StorageError> {
        let ids: Vec<u32> =
            self.bucket_rows().values().filter(|row| lacks_versioning(row)).map(|row| row.id).collect();
        ids.into_iter().try_for_each(|id| {
            self.change_bucket(tx, BucketId(id), |row| row.set_versioning(Versioning::Enabled))
        })
    }
}
