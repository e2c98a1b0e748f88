//! Charges each row whose key names no tenant to the tenant that has caused it.
//!
//! The store can [measure](crate::features::shares) the rows under a tenant's or a bucket's prefix. Stored replies, uploads, extents and audit
//! records have other keys, and a tenant could fill the volumes with them unnoticed. So from level 5 on, such a row names its
//! [payer](wire::Payer), and an account for each tenant has the bytes of all its rows.
//!
//! The accounts follow from the rows that a command has changed. So no handler can forget them, and a row is refunded to its payer
//! whichever command removes it. Older rows have no payer, and were never charged.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KvRead, StorageError, Table};
use proto::prost::Message;
use proto::{Level, TenantId, wire};

use crate::db::error::corrupt;
use crate::db::tables as t;
use crate::db::tx::{Change, Tx, decode, for_each_row};
use crate::tenants::TenantLayer;

/// The tables whose rows may name a payer.
pub const TABLES: [Table; 9] =
    [t::COMMANDS, t::UPLOADS, t::PARTS, t::EXTENTS, t::CONTENTS, t::GARBAGE, t::AUDIT, t::PORTAL, t::FEED];

/// The account of each tenant that pays for any row. That of a removed tenant ends with its last row.
pub(crate) type Accounts = BTreeMap<TenantId, wire::Charges>;

/// The counter for the rows of one of the [`TABLES`].
fn counter(charges: &mut wire::Charges, table: Table) -> &mut u64 {
    match table {
        t::COMMANDS => &mut charges.reply_bytes,
        t::UPLOADS | t::PARTS => &mut charges.upload_bytes,
        t::AUDIT | t::PORTAL => &mut charges.audit_bytes,
        t::FEED => &mut charges.feed_bytes,
        _ => &mut charges.extent_bytes,
    }
}

/// The payer of a row, and the bytes that it pays.
fn charge(table: Table, key: &[u8], value: &Bytes) -> Result<Option<(TenantId, u64)>, StorageError> {
    let mut bytes = key.len() + value.len();
    let payer = if table == t::EXTENTS {
        let row: wire::ExtentRow = decode(table, value.clone())?;
        // An extent that misses a slot has a second row, in `incomplete`.
        bytes += if row.missing == 0 { 0 } else { key.len() + t::mask_value(row.missing).len() };
        row.payer
    } else {
        let row = wire::Payer::decode(value.clone());
        row.map_err(|error| corrupt(format!("a row of {table} does not parse")).because(error))?.payer
    };
    Ok((payer != 0).then_some((TenantId(payer), bytes as u64)))
}

/// Reads the accounts.
pub(crate) fn load(kv: &dyn KvRead) -> Result<Accounts, StorageError> {
    let mut accounts = Accounts::new();
    for_each_row(kv, t::TOTALS, t::whole_table().after(&t::totals_key()), |key, value| {
        accounts.insert(TenantId(t::number_of(&key)?), decode(t::TOTALS, value)?);
        Ok(())
    })?;
    Ok(accounts)
}

/// The accounts as all rows give them, for checks.
pub(crate) fn recount(kv: &dyn KvRead) -> Result<Accounts, StorageError> {
    let mut accounts = Accounts::new();
    for table in TABLES {
        for_each_row(kv, table, t::whole_table(), |key, value| {
            if let Some((payer, bytes)) = charge(table, &key, &value)? {
                *counter(accounts.entry(payer).or_default(), table) += bytes;
            }
            Ok(())
        })?;
    }
    Ok(accounts)
}

impl TenantLayer {
    /// The accounts of all tenants that pay for any row.
    pub(crate) fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// The rows that name the tenant as their payer.
    pub fn charges(&self, tenant: TenantId) -> wire::Charges {
        self.accounts.get(&tenant).copied().unwrap_or_default()
    }

    /// The value of `payer` in a new row that this tenant causes.
    pub(crate) fn payer_named(&self, tenant: &str) -> u32 {
        self.tenants.get(tenant).map_or(0, |row| self.payer(row.id))
    }

    /// The value of `payer` in a new row that the tenant with this id causes.
    pub(crate) fn payer(&self, tenant: u32) -> u32 {
        if self.level() >= Level::CHARGES { tenant } else { 0 }
    }

    /// Brings the accounts up to date with the changes of a transaction. This is its last step, and happens once.
    pub(crate) fn settle_charges(&mut self, tx: &mut Tx<'_>) -> Result<(), StorageError> {
        if self.level() < Level::CHARGES {
            return Ok(());
        }
        let mut changed = Accounts::new();
        tx.for_each_changed_row(|Change { table, key, before, after }| {
            if !TABLES.contains(&table) {
                return Ok(());
            }
            for (value, is_added) in [(after, true), (before, false)] {
                let Some(value) = value else { continue };
                let Some((payer, bytes)) = charge(table, key, value)? else { continue };
                let sum = counter(changed.entry(payer).or_insert_with(|| self.charges(payer)), table);
                // A wrong account must not keep a tenant from deleting, so this is no invariant of commands.
                *sum = if is_added { sum.saturating_add(bytes) } else { sum.saturating_sub(bytes) };
            }
            Ok(())
        })?;
        for (tenant, charges) in changed {
            if charges == wire::Charges::default() {
                tx.delete(t::TOTALS, t::number_key(tenant.0));
                self.accounts.remove(&tenant);
            } else {
                tx.put(t::TOTALS, t::number_key(tenant.0), &charges);
                self.accounts.insert(tenant, charges);
            }
        }
        Ok(())
    }
}
