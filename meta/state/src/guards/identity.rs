//! A tenant is its name together with the time of its creation. A later tenant of the same name is another customer.
//!
//! | belongs to a tenant | at its removal | when its name is used again |
//! | --- | --- | --- |
//! | access keys, certificates, members and invitations | they end | |
//! | requests that wait for an approval | | they are rejected |
//! | keys | they stay, and their row gets the tombstone | they become *former* keys, and the new tenant gets a key of its own |
//! | deleted versions, and the points in a vault | they stay for their time | only operators can bring them into the new tenant |
//!
//! A former key encrypts no version in any bucket, so it can be erased alone. When operators bring such a version back, its key
//! passes to the present tenant.

use env::StorageError;
use proto::{Level, TenantName, Timestamp, wire};
use wire::outcome::Outcome;

use crate::MetaState;
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::buckets::next_id;

impl MetaState {
    pub(crate) fn create_tenant(&mut self, tx: &mut Tx<'_>, create: wire::CreateTenant) -> Result<Outcome> {
        let name = create.tenant.as_str();
        if self.add_tenant(tx, name)? && self.level() >= Level::IDENTITIES {
            self.reject_requests(tx, |_, change| change.tenant() == Some(name));
            self.mark_former_keys(tx, name)?;
        }
        let tenant = Some(self.describe_tenant(self.tenant(name)?));
        Ok(Outcome::CreateTenant(wire::CreateTenantReply { tenant }))
    }

    /// Adds the row of a tenant. Returns false if it exists already.
    pub(crate) fn add_tenant(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<bool> {
        let name = name.parse::<TenantName>()?.to_string();
        if self.tenants.contains_key(&name) {
            return Ok(false);
        }
        let (id, next) = next_id(self.totals.next_tenant, "tenants")?;
        self.totals.next_tenant = next;
        let row = wire::TenantRow { id, name, created_ms: tx.now.as_millis(), ..Default::default() };
        tx.put(t::TENANTS, t::number_key(id), &row);
        self.tenants.insert(row.name.clone(), row);
        Ok(true)
    }

    /// The one way in which a tenant is removed. Its buckets are gone, or a task empties them.
    pub(crate) fn forget_tenant(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<()> {
        let id = self.tenant(name)?.id;
        self.forget_access_keys(tx, name);
        self.leave_tombstone(tx, name)?;
        self.end_credentials(tx, name, tx.now)?;
        tx.delete(t::TENANTS, t::number_key(id));
        self.tenants.remove(name);
        Ok(())
    }

    /// Ends the certificates, members and invitations of a tenant, so that they open no other tenant of its name.
    pub(crate) fn end_credentials(
        &mut self,
        tx: &mut Tx<'_>,
        name: &str,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        self.forget_roster(tx, name)?;
        self.revoke_tenant(tx, name, now);
        Ok(())
    }

    /// Whether this row of a later state has the tombstone of a tenant that still exists here.
    pub fn lacks_removal(&self, later: &wire::TenantKeys) -> bool {
        self.tenants.contains_key(&later.tenant) && later.removed_ms > self.keys_of(&later.tenant).removed_ms
    }
}
