//! The calls about the keys of tenants and the sealing keys. They carry only sealed values, and all need level 3.

use env::Env;
use proto::limits::REWRAPS_MAX;
use proto::{TenantName, wire};

use crate::{Admin, Cluster, Error};

impl<E: Env> Cluster<E> {
    /// Returns the wrapped keys of a tenant, and the id of the current sealing key, for gateways and operators.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded` below level 3, or when no server answers.
    pub async fn tenant_keys(&self, tenant: &TenantName) -> Result<wire::GetTenantKeysReply, Error> {
        self.session.ask(wire::GetTenantKeys { tenant: tenant.to_string() }).await
    }

    /// Returns the ids of the cluster's sealing keys, for gateways and operators.
    ///
    /// # Errors
    ///
    /// As [`tenant_keys`](Self::tenant_keys).
    pub async fn sealing(&self) -> Result<wire::Sealing, Error> {
        self.session
            .ask(wire::GetTenantKeys::default())
            .await?
            .sealing
            .ok_or_else(|| Error::odd_reply("get-tenant-keys"))
    }

    /// Adds a key to a tenant, and returns all its keys. Of two first keys only one is added, so the caller must encrypt with
    /// the last key of the reply.
    ///
    /// # Errors
    ///
    /// As [`tenant_keys`](Self::tenant_keys); `StaleKey` unless the current sealing key wraps the key; `KeyErased`.
    pub async fn add_tenant_key(
        &self,
        tenant: &TenantName,
        key: wire::TenantKey,
        origin: wire::KeyOrigin,
    ) -> Result<wire::GetTenantKeysReply, Error> {
        self.session
            .ask(wire::AddTenantKey { tenant: tenant.to_string(), key: Some(key), origin: origin.into() })
            .await?;
        self.tenant_keys(tenant).await
    }

    /// Reports the ids of a gateway's sealing keys. `instance` is a random number of the process.
    ///
    /// # Errors
    ///
    /// As [`tenant_keys`](Self::tenant_keys).
    pub async fn report_sealing_keys(
        &self,
        instance: u64,
        keys: Vec<u64>,
    ) -> Result<wire::ReportSealingKeysReply, Error> {
        self.session.ask(wire::ReportSealingKeys { instance, keys, ..Default::default() }).await
    }
}

impl<E: Env> Admin<E> {
    /// Returns the wrapped keys of all tenants, including deleted ones, and the sealing keys that gateways report.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` below level 3.
    pub async fn list_tenant_keys(&self) -> Result<wire::ListTenantKeysReply, Error> {
        let mut tenants: Vec<wire::TenantKeys> = Vec::new();
        loop {
            let after = tenants.last().map(|last| last.tenant.clone()).unwrap_or_default();
            let mut page = self.session.ask(wire::ListTenantKeys { after }).await?;
            let is_last = !page.more || page.tenants.is_empty();
            tenants.append(&mut page.tenants);
            if is_last {
                return Ok(wire::ListTenantKeysReply { tenants, ..page });
            }
        }
    }

    /// Returns all access keys with their sealed secrets.
    ///
    /// # Errors
    ///
    /// As [`list_tenant_keys`](Self::list_tenant_keys).
    pub async fn sealed_access_keys(&self) -> Result<Vec<wire::AccessKey>, Error> {
        let mut keys: Vec<wire::AccessKey> = Vec::new();
        loop {
            let after = keys.last().map(|last| last.id.clone()).unwrap_or_default();
            let page = self.session.ask(wire::ListSecrets { after }).await?;
            let is_last = !page.more || page.keys.is_empty();
            keys.extend(page.keys);
            if is_last {
                return Ok(keys);
            }
        }
    }

    /// Makes a sealing key the one that all new values need.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `PreconditionFailed` unless `expected` is current; `StaleKey` for a retired key.
    pub async fn set_sealing_key(&self, id: u64, expected: u64) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::SetSealingKey { command_id, id, expected }).await.map(drop)
    }

    /// Stores values that are sealed anew. Values that have changed meanwhile are skipped, so the caller lists them again.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `StaleKey` when another rotation has begun. Some values may be stored then.
    pub async fn rewrap(
        &self,
        tenant_keys: Vec<wire::Resealed>,
        secrets: Vec<wire::Resealed>,
    ) -> Result<(), Error> {
        let empty = || wire::Rewrap { command_id: self.session.command_id().to_wire(), ..Default::default() };
        for some in tenant_keys.chunks(REWRAPS_MAX) {
            self.session.ask(wire::Rewrap { tenant_keys: some.to_vec(), ..empty() }).await?;
        }
        for some in secrets.chunks(REWRAPS_MAX) {
            self.session.ask(wire::Rewrap { secrets: some.to_vec(), ..empty() }).await?;
        }
        Ok(())
    }

    /// Sets whether the new objects of a tenant, or of all tenants, have to be encrypted.
    ///
    /// # Errors
    ///
    /// As [`list_tenant_keys`](Self::list_tenant_keys); `NoSuchTenant`.
    pub async fn require_encryption(
        &self,
        tenant: Option<&TenantName>,
        is_required: bool,
    ) -> Result<(), Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::RequireEncryption { command_id, tenant, is_required }).await.map(drop)
    }

    /// Counts the versions, deleted versions and open uploads of a tenant by their encryption. This reads all their rows.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn count_encrypted(&self, tenant: &TenantName) -> Result<wire::CountEncryptedReply, Error> {
        let mut sum = wire::CountEncryptedReply::default();
        loop {
            let count = wire::CountEncrypted { tenant: tenant.to_string(), token: sum.next.clone() };
            sum.add_page(self.session.ask(count).await?);
            if sum.next.is_empty() {
                return Ok(sum);
            }
        }
    }
}
