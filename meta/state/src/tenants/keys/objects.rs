//! The rules of encryption for new objects. `apply` checks them, since gateways decide on keys and settings that they remember.

use proto::wire::outcome::Outcome;
use proto::{ErrorCode, wire};

use super::erased;
use crate::db::error::{Result, refuse};
use crate::db::tx::Tx;
use crate::tenants::TenantLayer;

impl TenantLayer {
    pub(crate) fn require_encryption(
        &mut self,
        tx: &mut Tx<'_>,
        require: wire::RequireEncryption,
    ) -> Result<Outcome> {
        let wire::RequireEncryption { tenant, is_required, .. } = require;
        if tenant.is_empty() {
            self.change_sealing(tx, |sealing| sealing.requires_encryption = is_required);
        } else {
            self.tenant(&tenant)?;
            self.put_keys(
                tx,
                wire::TenantKeys { requires_encryption: is_required, ..self.keys_of(&tenant) },
            )?;
        }
        Ok(Outcome::Done(true))
    }

    /// Whether the tenant's own setting, or that of the cluster, requires encryption.
    pub(crate) fn requires_encryption(&self, tenant: &str) -> bool {
        self.sealing().requires_encryption
            || self.keys.tenants.get(tenant).is_some_and(|row| row.requires_encryption)
    }

    /// Checks a new object, upload or part.
    pub(crate) fn check_encryption(&self, tenant: &str, facts: Option<&wire::S3Facts>) -> Result<()> {
        if facts.is_some_and(|facts| facts.encryption.is_some()) || !self.requires_encryption(tenant) {
            return self.check_tenant_key(tenant, facts);
        }
        // This code makes a gateway read the bucket's settings again.
        Err(refuse(
            ErrorCode::WrongBucketState,
            format!(
                "the operators require encryption for tenant {tenant}: begin a new put or upload, through an S3 gateway or the crate cadole"
            ),
        ))
    }

    /// Refuses an object that nobody could read, because its tenant does not have its key.
    pub(crate) fn check_tenant_key(&self, tenant: &str, facts: Option<&wire::S3Facts>) -> Result<()> {
        let Some(id) = facts.and_then(|facts| facts.encryption.as_ref()?.tenant_key()) else { return Ok(()) };
        match self.keys.tenants.get(tenant) {
            Some(row) if row.key(id).is_some() => Ok(()),
            Some(row) if row.has_erased(id) => Err(erased(tenant)),
            _ => Err(refuse(
                ErrorCode::StaleKey,
                format!("the object is encrypted with key {id:016x}, which tenant {tenant} does not have"),
            )),
        }
    }
}
