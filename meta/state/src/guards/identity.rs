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

use proto::{ErrorCode, Level, TenantId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, refuse};
use crate::db::tx::{Notice, Tx};
use crate::guards::GuardLayer;

impl GuardLayer {
    pub(crate) fn create_tenant(&mut self, tx: &mut Tx<'_>, create: wire::CreateTenant) -> Result<Outcome> {
        let name = create.tenant.as_str();
        if self.add_tenant(tx, name)? && self.level() >= Level::IDENTITIES {
            self.reject_requests(tx, |_, change| change.tenant() == Some(name));
            self.mark_former_keys(tx, name)?;
        }
        let tenant = Some(self.describe_tenant(self.tenant(name)?));
        Ok(Outcome::CreateTenant(wire::CreateTenantReply { tenant }))
    }

    /// The one way in which a tenant is removed. Its buckets are gone, or a task empties them.
    pub(crate) fn forget_tenant(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<()> {
        self.tenant(name)?;
        self.forget_access_keys(tx, name);
        self.forget_traffic(tx, name)?;
        self.leave_tombstone(tx, name)?;
        self.end_credentials(tx, name, tx.now);
        self.remove_tenant_row(tx, name);
        Ok(())
    }

    /// Ends the certificates, members and invitations of a tenant, so that they open no other tenant of its name.
    pub(crate) fn end_credentials(&mut self, tx: &mut Tx<'_>, name: &str, now: Timestamp) {
        tx.notices.push(Notice::MembersEnd { tenant: name.to_owned() });
        self.revoke_tenant(tx, name, now);
    }

    /// Whether this row of a later state has the tombstone of a tenant that still exists here.
    pub fn lacks_removal(&self, later: &wire::TenantKeys) -> bool {
        self.tenant_rows().contains_key(&later.tenant)
            && later.removed_ms > self.keys_of(&later.tenant).removed_ms
    }

    pub(crate) fn delete_tenant(&mut self, tx: &mut Tx<'_>, delete: wire::DeleteTenant) -> Result<Outcome> {
        let row = self.tenant(&delete.tenant)?;
        let buckets = self.buckets_of(TenantId(row.id)).count();
        if buckets > 0 {
            let sentence = format!("tenant {} has {buckets} buckets: remove them first", row.name);
            return Err(refuse(ErrorCode::NotEmpty, sentence));
        }
        self.forget_tenant(tx, &delete.tenant)?;
        Ok(Outcome::Done(true))
    }
}
