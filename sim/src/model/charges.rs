//! Each byte by which a tenant's command grows the metadata belongs to that tenant.
//!
//! The cluster rations its volumes by the shares of the tenants. A row that counts for nobody would let one tenant fill the volumes of
//! all. So from level 5 on, a row that such a command writes has a key that names the tenant, or is in the tenant's account, or is one
//! of the few rows whose number is bounded. The accounts move by exactly the bytes of their rows, whichever command changes these.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::Table;
use meta::state::db::tables as t;
use proto::prost::Message;
use proto::wire;
use proto::wire::command::Action;
use proto::wire::portal_request::Call as PortalCall;

use super::{Checked, State, rights, same};

/// The beginning of the keys of the portal's sessions.
const SESSION: &[u8] = b"session\0";

/// The value of each changed row before and after a command.
pub(super) type Changes = BTreeMap<(Table, Bytes), [Option<Bytes>; 2]>;

/// The way in which a row counts for a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The key begins with the id of a bucket.
    Bucket(u32),
    /// The key or the row names the tenant.
    Tenant(String),
    /// The row has to be in the account of a tenant, unless the cluster itself has caused it.
    Account,
    /// Tenants cannot make many such rows.
    Bounded,
    /// No command of a tenant may make such a row longer.
    Cluster,
}

impl Place {
    pub(crate) fn of(table: Table, key: &[u8], value: &Bytes) -> Checked<Self> {
        let key = key.get(2..).ok_or("a key has no partition")?;
        let mut names = key.split(|byte| *byte == 0).map(|name| String::from_utf8_lossy(name).into_owned());
        Ok(match table {
            t::BUCKETS
            | t::BUCKET_SETTINGS
            | t::OBJECTS
            | t::VERSIONS
            | t::NULLS
            | t::OPEN_UPLOADS
            | t::LOSSES => Self::Bucket(u32::from_be_bytes(*key.first_chunk().ok_or("a key has no bucket")?)),
            // A count of extended locks lasts for an hour, and follows an audit record that its tenant pays for.
            t::ACTIVITY if key.starts_with(&[0]) => Self::Bounded,
            // Each certificate of a daemon has one row, of a bounded size.
            t::TRAFFIC if key.starts_with(&[0]) => Self::Bounded,
            t::LEDGERS | t::DELETED | t::PURGES | t::HISTORY | t::ACTIVITY | t::AUTHORS | t::TRAFFIC => {
                Self::Tenant(names.next().unwrap_or_default())
            }
            t::ACCESS_KEYS => Self::Tenant(wire::AccessKey::decode(value.clone())?.tenant),
            t::PORTAL if key.starts_with(SESSION) => Self::Account,
            t::PORTAL => Self::Tenant(names.nth(1).unwrap_or_default()),
            t::COMMANDS | t::AUDIT | t::FEED | t::UPLOADS | t::PARTS => Self::Account,
            t::EXTENTS | t::INCOMPLETE | t::CONTENTS | t::GARBAGE => Self::Account,
            // There is one row for the cluster, for each tenant, or for each group. Only the latest tasks are kept.
            t::TOTALS | t::PROTECTION | t::TENANTS | t::KEYS | t::GROUP_BYTES | t::TASKS => Self::Bounded,
            _ => Self::Cluster,
        })
    }
}

/// The rows that one command has changed.
pub(super) struct Growth<'a> {
    pub(super) changes: &'a Changes,
    pub(super) before: &'a State,
    pub(super) after: &'a State,
}

/// The places of the two values in [`Changes`].
const OLD: usize = 0;
const NEW: usize = 1;

impl Growth<'_> {
    pub(super) fn check(&self, command: &wire::Command, action: &Action) -> Checked {
        self.check_accounts()?;
        self.check_counted_locks()?;
        let tenant = tenant_of(action);
        let is_of_client = command.caller.iter().any(|caller| {
            ["tenant/", "writer/", "gateway/"].iter().any(|role| caller.identity.starts_with(role))
        });
        if !is_of_client && !tenant.is_some_and(|name| self.before.tenants.contains_key(name)) {
            return Ok(());
        }
        // A session from before level 5 has no payer for its one sign-out.
        if is_sign_out(action) && self.has_changed_uncharged_session()? {
            return Ok(());
        }
        for ((table, key), [old, new]) in self.changes {
            if let Some(new) = new
                && old.as_ref().is_none_or(|old| old.len() < new.len())
            {
                ensure!(
                    self.counts_for(tenant, table, key, new)?,
                    "the row {key:?} of {table} has grown to {} bytes, and is not charged to the command's tenant",
                    key.len() + new.len()
                );
            }
        }
        Ok(())
    }

    /// Each account changes by the bytes of the rows that name its tenant.
    fn check_accounts(&self) -> Checked {
        let mut accounts: BTreeMap<u32, i128> = BTreeMap::new();
        let mut rows = accounts.clone();
        for ((table, key), values) in self.changes {
            for (side, sign) in [(OLD, -1), (NEW, 1)] {
                let Some(value) = &values[side] else { continue };
                if *table == t::TOTALS && *key != t::totals_key() {
                    let tenant = u32::from_be_bytes(key[2..].try_into()?);
                    *accounts.entry(tenant).or_default() +=
                        sign * i128::from(sum(wire::Charges::decode(value.clone())?));
                } else if Place::of(table, key, value)? == Place::Account
                    && let Some(payer @ 1..) = self.payer(table, key, side)?
                {
                    *rows.entry(payer).or_default() += sign * i128::try_from(key.len() + value.len())?;
                }
            }
        }
        accounts.retain(|_, bytes| *bytes != 0);
        rows.retain(|_, bytes| *bytes != 0);
        same("the change of each tenant's account", accounts, rows)
    }

    /// A tick turns the counts of a tenant's extended locks into audit records, which are that tenant's, too.
    fn check_counted_locks(&self) -> Checked {
        let records = self.changes.iter().filter(|((table, _), _)| *table == t::AUDIT);
        for value in records.filter_map(|(_, values)| values[NEW].clone()) {
            let record = wire::AuditRecord::decode(value)?;
            let is_named = |name: &String| record.detail.starts_with(&format!("\"{name}/"));
            let is_of_tenant = record.act == "extend-locks" && self.before.tenants.keys().any(is_named);
            ensure!(!is_of_tenant || record.payer != 0, "no tenant is charged for {record:?}");
        }
        Ok(())
    }

    /// Whether a row that has grown counts for the tenant. A command that names none may charge any tenant.
    fn counts_for(&self, tenant: Option<&str>, table: Table, key: &Bytes, value: &Bytes) -> Checked<bool> {
        let is_own = |name: &str| tenant.is_none_or(|tenant| tenant == name);
        Ok(match Place::of(table, key, value)? {
            Place::Bucket(id) => is_own(self.after.names(id).0),
            // The first command of a day samples the usage of each tenant of the portal.
            Place::Tenant(_) if table == t::PORTAL && key[2..].starts_with(b"usage\0") => true,
            Place::Tenant(name) => is_own(&name),
            Place::Account => {
                let payer = self.payer(table, key, NEW)?;
                // A row may be from before level 5. The row of a deleted extent takes the place of the extent's own.
                let former = self.payer(if table == t::GARBAGE { t::EXTENTS } else { table }, key, OLD)?;
                let is_charged = match tenant {
                    Some(name) => self.after.tenants.get(name).is_some_and(|row| Some(row.id) == payer),
                    None => payer != Some(0),
                };
                is_charged || payer == former
            }
            Place::Bounded => true,
            Place::Cluster => false,
        })
    }

    fn has_changed_uncharged_session(&self) -> Checked<bool> {
        for (table, key) in self.changes.keys() {
            if *table == t::PORTAL && key[2..].starts_with(SESSION) && self.payer(table, key, OLD)? == Some(0)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The payer that a changed row names, or 0. `None` if there is no such row. A row of `incomplete` goes with its extent.
    fn payer(&self, table: Table, key: &Bytes, side: usize) -> Checked<Option<u32>> {
        let table = if table == t::INCOMPLETE { t::EXTENTS } else { table };
        let Some(Some(value)) = self.changes.get(&(table, key.clone())).map(|values| &values[side]) else {
            return Ok(None);
        };
        Ok(Some(wire::Payer::decode(value.clone())?.payer))
    }
}

/// All bytes of an account.
pub(crate) fn sum(charges: wire::Charges) -> u64 {
    let wire::Charges { reply_bytes, upload_bytes, extent_bytes, audit_bytes, feed_bytes } = charges;
    reply_bytes + upload_bytes + extent_bytes + audit_bytes + feed_bytes
}

fn is_sign_out(action: &Action) -> bool {
    let Action::PortalAct(wire::PortalAct { request: Some(request), .. }) = action else { return false };
    matches!(request.call, Some(PortalCall::SignOut(_)))
}

/// The tenant in whose name a client sends the command. A sign-in and a sign-out name none.
fn tenant_of(action: &Action) -> Option<&str> {
    match action {
        Action::AddTenantKey(add) => Some(&add.tenant),
        Action::Withdraw(withdraw) => Some(&withdraw.tenant),
        Action::PortalAct(wire::PortalAct { request: Some(request), .. }) => match request.call {
            Some(PortalCall::SignIn(_) | PortalCall::SignOut(_)) => None,
            _ => Some(&request.tenant),
        },
        _ => rights::bucket_of(action).map(|(tenant, _)| tenant),
    }
}
