//! The charges of all tenants together cover the metadata that tenants have caused.
//!
//! The [model](crate::model::charges) judges each command on a replica. This checker adds up the rows that the servers really store. It
//! does not read the payers in the rows, since the table and the kind of a row show whether a tenant has caused it.

use std::collections::BTreeMap;

use env::{KvRead, Order, Table};
use meta::state::db::tables as t;
use meta::state::features::shares::Shares;
use proto::prost::Message;
use proto::wire::outcome::Outcome;
use proto::{Level, wire};

use crate::model::charges::{Place, sum};
use crate::model::{Checked, ensure};
use crate::world::cluster::Cluster;
use crate::world::oracle::{Metadata, is_account};
use crate::world::verdict::Kind;
use crate::world::versions::first_level;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "charges";

/// A counter of the accounts: its subject, its value, and the tables of its rows.
type Counter = (&'static str, fn(&wire::Charges) -> u64, &'static [Table]);

const COUNTERS: [Counter; 5] = [
    ("stored replies", |charges| charges.reply_bytes, &[t::COMMANDS]),
    ("uploads", |charges| charges.upload_bytes, &[t::UPLOADS, t::PARTS]),
    ("extents", |charges| charges.extent_bytes, &[t::EXTENTS, t::INCOMPLETE, t::CONTENTS, t::GARBAGE]),
    ("audit records and sessions", |charges| charges.audit_bytes, &[t::AUDIT, t::PORTAL]),
    ("the feed", |charges| charges.feed_bytes, &[t::FEED]),
];

/// Compares the accounts of a server with its rows.
pub(super) fn check(cluster: &Cluster, latest: &Metadata) {
    // Rows from before the level of charges have no payer.
    let is_all_charged = first_level(&cluster.world, &cluster.plan) >= Level::CHARGES;
    report(cluster, latest, check_sums(&latest.rows.kv, is_all_charged));
}

/// The share by which the leader rations a tenant has all rows whose keys name the tenant, and its account.
pub(super) fn check_shares(cluster: &Cluster, latest: &Metadata) {
    report(cluster, latest, compare_shares(latest));
}

fn report(cluster: &Cluster, latest: &Metadata, checked: Checked) {
    if let Err(error) = checked {
        let text = format!("meta-{} at entry {}: {error}", latest.rows.meta.id, latest.rows.applied);
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

fn rows(kv: &dyn KvRead, table: Table) -> Checked<Vec<env::Row>> {
    Ok(kv.scan(table, &t::whole_table(), Order::Ascending, usize::MAX)?)
}

/// The accounts, by the id of their tenant.
fn accounts(kv: &dyn KvRead) -> Checked<BTreeMap<u32, wire::Charges>> {
    let mut accounts = BTreeMap::new();
    for (key, value) in rows(kv, t::TOTALS)?.into_iter().filter(|(key, _)| is_account(t::TOTALS, key)) {
        accounts.insert(u32::from_be_bytes(key[2..].try_into()?), wire::Charges::decode(value)?);
    }
    Ok(accounts)
}

fn check_sums(kv: &dyn KvRead, is_all_charged: bool) -> Checked {
    let accounts = accounts(kv)?;
    for (subject, counter, tables) in COUNTERS {
        let (mut all_bytes, mut bytes_of_tenants) = (0, 0);
        for table in tables {
            for (key, value) in rows(kv, table)? {
                if Place::of(table, &key, &value)? == Place::Account {
                    let bytes = (key.len() + value.len()) as u64;
                    all_bytes += bytes;
                    bytes_of_tenants += if is_caused_by_tenant(table, &value)? { bytes } else { 0 };
                }
            }
        }
        let charged: u64 = accounts.values().map(counter).sum();
        ensure!(
            charged <= all_bytes,
            "tenants are charged {charged} bytes for {subject}, and the rows have {all_bytes}"
        );
        ensure!(
            charged >= bytes_of_tenants || !is_all_charged,
            "tenants have caused {bytes_of_tenants} bytes of rows for {subject}, and are charged {charged}"
        );
    }
    Ok(())
}

/// Whether the row is certainly that of a tenant. Operators and the cluster itself have replies, records and garbage, too.
fn is_caused_by_tenant(table: Table, value: &bytes::Bytes) -> Checked<bool> {
    Ok(match table {
        t::COMMANDS => matches!(
            wire::CommandRow::decode(value.clone())?.outcome.and_then(|it| it.outcome),
            Some(
                Outcome::CommitObject(_)
                    | Outcome::DeleteObject(_)
                    | Outcome::DeleteObjects(_)
                    | Outcome::CompleteUpload(_)
            )
        ),
        t::AUDIT | t::GARBAGE | t::PORTAL => false,
        _ => true,
    })
}

fn compare_shares(latest: &Metadata) -> Checked {
    let kv = &latest.rows.kv;
    let mut names = BTreeMap::new();
    for (_, value) in rows(kv, t::TENANTS)? {
        let row = wire::TenantRow::decode(value)?;
        names.insert(row.id, row.name);
    }
    let mut owners = BTreeMap::new();
    for (_, value) in rows(kv, t::BUCKETS)? {
        let row = wire::BucketRow::decode(value)?;
        owners.insert(row.id, names.get(&row.tenant).cloned());
    }
    let mut expected: BTreeMap<String, u64> = BTreeMap::new();
    for (tenant, charges) in accounts(kv)? {
        expected.extend(names.get(&tenant).map(|name| (name.clone(), sum(charges))));
    }
    for table in t::ALL {
        for (key, value) in rows(kv, table)? {
            let owner = match Place::of(table, &key, &value)? {
                Place::Bucket(id) => owners.get(&id).cloned().flatten(),
                Place::Tenant(name) => Some(name),
                Place::Account | Place::Bounded | Place::Cluster => None,
            };
            if let Some(owner) = owner {
                *expected.entry(owner).or_default() += (key.len() + value.len()) as u64;
            }
        }
    }
    let shares = Shares::measure(&latest.machine, &kv.scratch())?;
    for (tenant, bytes) in expected {
        let share = shares.tenants.get(&tenant).map_or(0, |share| share.bytes);
        ensure!(share >= bytes, "the rows of tenant {tenant} have {bytes} bytes, and its share has {share}");
    }
    Ok(())
}
