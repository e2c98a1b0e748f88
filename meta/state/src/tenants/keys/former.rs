//! The keys and the tombstone of a [removed tenant](crate::guards::identity).

use proto::wire::{ObjectRow, TenantKeys};
use proto::{BucketId, Level};

use crate::db::error::Result;
use crate::db::tx::Tx;
use crate::tenants::TenantLayer;

impl TenantLayer {
    /// Resets the settings of a tenant that is removed. Its keys stay, since its deleted versions can come back.
    pub(crate) fn leave_tombstone(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let row = self.keys_of(tenant);
        // Cluster time can be set back, but a vault takes an earlier tombstone for a lost one.
        let removed_ms =
            if self.level() >= Level::IDENTITIES { tx.now.as_millis().max(row.removed_ms) } else { 0 };
        self.put_keys(tx, TenantKeys { is_erased: false, requires_encryption: false, removed_ms, ..row })
    }

    /// Keeps the keys under a name from the tenant that has just got this name.
    pub(crate) fn mark_former_keys(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let mut row = self.keys_of(tenant);
        row.keys.iter_mut().chain(&mut row.erased).for_each(|key| key.is_former = true);
        self.put_keys(tx, row)
    }

    /// Gives the tenant of a bucket the former key of a version that enters this bucket. That includes an erased key, since its
    /// erasure may be undone.
    pub(crate) fn adopt_key(&mut self, tx: &mut Tx<'_>, bucket: BucketId, version: &ObjectRow) -> Result<()> {
        let Some(id) = version.s3.as_ref().and_then(|facts| facts.encryption.as_ref()?.tenant_key()) else {
            return Ok(());
        };
        let row = self.names_of(bucket).and_then(|(tenant, _)| self.keys.tenants.get(tenant));
        let is_former =
            |row: &&TenantKeys| row.keys.iter().chain(&row.erased).any(|key| key.id == id && key.is_former);
        let Some(mut row) = row.filter(is_former).cloned() else { return Ok(()) };
        row.keys.iter_mut().chain(&mut row.erased).for_each(|key| key.is_former &= key.id != id);
        self.put_keys(tx, row)
    }
}
