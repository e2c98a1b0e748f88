//! The replicated state machine: the state of the metadata service, and the only code that changes it.
//!
//! [`MetaState::apply`] is a pure function of the state and a command. It uses no clock, no randomness and no floats, and its only
//! I/O is reading the store that it is given. Its changes go into a [`Pending`], which the caller writes together with the index
//! of the log. Equal logs give equal rows, byte for byte, however the commands are spread over batches and whenever the process
//! restarts.
//!
//! Memory holds the data that every call needs: the cluster map, the counters, tenants, buckets and access keys, tasks, bytes by
//! group, and which disk has work. Everything else is read from the store. [`MetaState::load`] builds the memory from the rows
//! alone.
//!
//! Promises:
//!
//! - A refused command changes nothing but cluster time and the audit log, and no content of a command causes a panic.
//! - A command id has one effect and one answer for as long as a command with this id is accepted.
//! - Counters are exact, and every reference has its counterpart: [`invariants`] checks the changes of each command, and
//!   [`checks::verify::verify`] checks everything.
//! - A disk drops a shard only after its replacement is recorded as whole.
//!
//! Queries must see the memory and the store in the same state. So the caller must not let a query run between an `apply` and the
//! write of its batch.
//!
//! Commands and queries are grouped by subject: [`objects`], [`tenants`], [`cluster`], [`work`], [`tasks`], [`protect`],
//! [`incident`], [`keys`], [`portal`], [`recode`] and [`sites`]. [`db`] has the tables below them.
//!
//! Left to others: agreeing on the order of commands, waiting, and access rights.

pub mod apply;
pub mod checks;
pub mod db;
pub mod features;
pub mod globals;
pub mod guards;
pub mod map;
pub mod sites;
pub mod tenants;
pub mod versions;

// The test cluster is also compiled in `meta`, and names this crate as it does there.
#[cfg(test)]
extern crate self as state;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use env::{KvRead, StorageError, Table};
use placement::{ClusterMap, Group};
use proto::prost::Message;
use proto::{
    BucketId, BucketName, CommandId, DiskId, ErrorCode, Failure, GroupId, InvalidInput, Serial, TenantId,
    TenantName, Timestamp, wire,
};

use crate::db::cow::{CopyOnWrite, SharedMap};
use crate::db::error::corrupt;
use crate::db::tx::{Tx, decode, for_each_row, row};
use crate::db::{parse, tables as t};
use crate::map::group_bytes::GroupBytes;
use crate::map::moves::leftovers;
use crate::map::tasks::Tasks;
use crate::map::work::index::WorkIndex;
use crate::tenants::keys;

pub use apply::refused;
pub use apply::subject::Subject;
pub use checks::Invariant;
pub use db::cost::{Cost, Growth};
pub use db::error::{Error, Result};
pub use db::pending::{Overlay, Pending};
pub use map::profiles::SUBSTITUTES_MAX;
pub use map::work::report::REPORT_ITEMS_MAX;

pub use db::error::catch_panic;
pub use map::admin_state::damage_is_old;
pub use map::disk_history::printable;
pub use map::moves::{leftover_disks, to_placement_with_kept};
pub use map::register::shortened;
pub use tenants::bounds::command_bytes_max;

/// The part of the state that is in memory. A clone costs next to nothing.
#[derive(Clone, Debug, Default)]
pub struct MetaState {
    map: CopyOnWrite<ClusterMap>,
    totals: wire::Totals,
    tenants: CopyOnWrite<BTreeMap<String, wire::TenantRow>>,
    buckets: SharedMap<BucketId, wire::BucketRow>,
    bucket_ids: CopyOnWrite<BTreeMap<(TenantId, String), BucketId>>,
    work: WorkIndex,
    tasks: CopyOnWrite<Tasks>,
    group_bytes: GroupBytes,
    /// The part of `group_bytes` that a recoding has replaced and not released yet.
    replaced_bytes: GroupBytes,
    access_keys: CopyOnWrite<BTreeMap<String, wire::AccessKey>>,
    protection: CopyOnWrite<wire::ProtectionRow>,
    requests: CopyOnWrite<BTreeMap<CommandId, apply::approvals::Request>>,
    revoked: CopyOnWrite<BTreeSet<Serial>>,
    upkeep: CopyOnWrite<wire::Upkeep>,
    disk_histories: CopyOnWrite<BTreeMap<DiskId, wire::DiskHistory>>,
    ledgers: CopyOnWrite<BTreeMap<String, CopyOnWrite<wire::Ledger>>>,
    sites: sites::Sites,
    keys: CopyOnWrite<keys::Keys>,
    /// For each tenant, the sums over its buckets.
    usage: CopyOnWrite<BTreeMap<TenantId, tenants::quota::Usage>>,
    accounts: CopyOnWrite<tenants::charges::Accounts>,
    /// No command older than this has a row.
    oldest_command: Option<CommandId>,
    /// No upload older than this has a row.
    oldest_upload: Option<CommandId>,
    /// Ranges without rows, which the scans of commands skip.
    gaps: db::gaps::Gaps,
}

impl MetaState {
    /// Reads the state from its rows. An empty store is a cluster that is not bootstrapped yet.
    ///
    /// The time grows with the numbers of groups, buckets, incomplete extents and garbage rows, not with the number of objects.
    /// Only a state from before bytes were counted by group costs more: then all extents are read once.
    ///
    /// # Errors
    ///
    /// `Corrupt` when rows do not parse or contradict each other; those of the store.
    pub fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut state =
            Self { totals: row(kv, t::TOTALS, &t::totals_key())?.unwrap_or_default(), ..Self::default() };
        state.load_map(kv)?;
        state.load_names(kv)?;
        state.load_work(kv)?;
        state.load_protection(kv)?;
        state.sites = sites::Sites::load(kv)?;
        *state.keys = keys::Keys::load(kv)?;
        *state.accounts = tenants::charges::load(kv)?;
        *state.upkeep = row(kv, t::UPKEEP, &t::totals_key())?.unwrap_or_default();
        *state.disk_histories = map::disk_history::load(kv)?;
        for_each_row(kv, t::TASKS, t::whole_table(), |_, value| {
            state.tasks.remember(decode(t::TASKS, value)?);
            Ok(())
        })?;
        state.group_bytes = map::group_bytes::load(kv, state.totals.group_bytes_kept)?;
        state.replaced_bytes = map::swaps::load_replaced_bytes(kv)?;
        let oldest = |table| {
            let first = kv.scan(table, &t::whole_table(), env::Order::Ascending, 1)?;
            first.first().map(|(key, _)| t::command_of(key)).transpose()
        };
        state.oldest_command = oldest(t::COMMANDS)?;
        state.oldest_upload = oldest(t::UPLOADS)?;
        Ok(state)
    }

    fn load_map(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        let map = &mut self.map;
        load_rows::<wire::Node, _>(kv, t::NODES, |node| {
            map.put_node(node.try_into()?);
            Ok(())
        })?;
        load_rows::<wire::Disk, _>(kv, t::DISKS, |disk| map.put_disk(disk.try_into()?))?;
        load_rows::<wire::Profile, _>(kv, t::PROFILES, |profile| map.put_profile(profile.try_into()?))?;
        let work = &mut self.work;
        load_rows::<wire::Group, _>(kv, t::GROUPS, |group| {
            let group = Group::try_from(group)?;
            work.put_group(None, &group);
            map.put_group(group)
        })?;
        self.map.set_version(self.totals.map_version);
        self.map.forget_changes();
        Ok(())
    }

    fn load_names(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        load_rows::<wire::TenantRow, _>(kv, t::TENANTS, |tenant| {
            tenant.name.parse::<TenantName>()?;
            self.tenants.insert(tenant.name.clone(), tenant);
            Ok(())
        })?;
        load_rows::<wire::AccessKey, _>(kv, t::ACCESS_KEYS, |key| {
            self.access_keys.insert(key.id.clone(), key);
            Ok(())
        })?;
        load_rows::<wire::Ledger, _>(kv, t::LEDGERS, |ledger| {
            self.ledgers.insert(ledger.tenant.clone(), ledger.into());
            Ok(())
        })?;
        load_rows::<wire::BucketRow, _>(kv, t::BUCKETS, |bucket| {
            bucket.name.parse::<BucketName>()?;
            self.remember_bucket(bucket);
            Ok(())
        })?;
        *self.usage = tenants::quota::sums(&self.buckets);
        Ok(())
    }

    fn load_work(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        for_each_row(kv, t::INCOMPLETE, t::whole_table(), |key, value| {
            let (group, extent) = t::extent_of(&key)?;
            let known = self.map.groups().get(&group);
            let known =
                known.ok_or_else(|| corrupt(format!("extent {extent} is in unknown group {group}")))?;
            self.work.missing(known, 0, t::mask_of(&value)?);
            Ok(())
        })?;
        for_each_row(kv, t::GARBAGE, t::whole_table(), |key, value| {
            let (group, _) = t::extent_of(&key)?;
            self.work.garbage(&key, group, &[], &decode::<wire::GarbageRow>(t::GARBAGE, value)?.slots);
            Ok(())
        })
    }

    /// The cluster map.
    pub fn map(&self) -> &ClusterMap {
        &self.map
    }

    /// The names of all tenants.
    pub fn tenant_names(&self) -> impl Iterator<Item = &str> {
        self.tenants.keys().map(String::as_str)
    }

    /// Counters, cluster time and the cluster id.
    pub fn totals(&self) -> &wire::Totals {
        &self.totals
    }

    /// Cluster time: the latest time that a leader has claimed, within the limit of [`guards::time`]. It falls only when
    /// wrong clocks are undone.
    pub fn cluster_time(&self) -> Timestamp {
        Timestamp::from_millis(self.totals.cluster_time_ms)
    }

    /// 16 bytes; empty before the cluster is bootstrapped.
    pub fn cluster_id(&self) -> &[u8] {
        &self.totals.cluster_id
    }

    /// Whether expired outcomes wait to be dropped. An outcome expires when no command with its id is accepted after `now`.
    pub fn has_expired_commands(&self, now: Timestamp) -> bool {
        self.oldest_command.is_some_and(|id| parse::is_over(id.made(), self.settled_time_at(now)))
    }

    /// The number of slots that are being rebuilt.
    pub fn slots_rebuilding(&self) -> usize {
        self.work.rebuilding()
    }

    /// The groups that are below their policy.
    pub fn groups_below_policy(&self) -> &BTreeSet<GroupId> {
        self.work.below_policy()
    }

    /// The work of each disk.
    pub fn work(&self) -> &WorkIndex {
        &self.work
    }

    /// Checks that the cluster is founded.
    ///
    /// # Errors
    ///
    /// `NotBootstrapped`.
    pub fn require_bootstrapped(&self) -> Result<(), Failure> {
        if self.totals.cluster_id.is_empty() {
            let sentence = "the cluster is not founded yet: run `clusterctl meta bootstrap` once";
            return Err(Failure::new(ErrorCode::NotBootstrapped, sentence));
        }
        Ok(())
    }

    /// The tenant with this name.
    ///
    /// # Errors
    ///
    /// When the name is invalid, or there is no such tenant.
    pub fn tenant(&self, name: &str) -> Result<&wire::TenantRow, Failure> {
        self.require_bootstrapped()?;
        name.parse::<TenantName>()?;
        self.tenants.get(name).ok_or_else(|| {
            Failure::new(
                ErrorCode::NoSuchTenant,
                format!("there is no tenant {name}; an operator creates tenants"),
            )
        })
    }

    pub(crate) fn bucket(&self, tenant: &str, name: &str) -> Result<&wire::BucketRow, Failure> {
        let id = TenantId(self.tenant(tenant)?.id);
        name.parse::<BucketName>()?;
        self.bucket_ids.get(&(id, name.to_owned())).and_then(|id| self.buckets.get(id)).ok_or_else(|| {
            let sentence = format!("tenant {tenant} has no bucket {name}; create it first");
            Failure::new(ErrorCode::NoSuchBucket, sentence)
        })
    }

    /// The buckets of a tenant, by name. Those that a task is deleting are left out.
    pub fn buckets_of(&self, tenant: TenantId) -> impl Iterator<Item = &wire::BucketRow> {
        let from = (tenant, String::new());
        let ids = self.bucket_ids.range(from..).take_while(move |((owner, _), _)| *owner == tenant);
        ids.filter_map(|(_, id)| self.buckets.get(id))
    }

    fn remember_bucket(&mut self, bucket: wire::BucketRow) {
        let id = BucketId(bucket.id);
        if bucket.clearing.is_none() {
            self.bucket_ids.insert((TenantId(bucket.tenant), bucket.name.clone()), id);
        }
        self.buckets.insert(id, bucket);
    }

    /// Puts a group into memory and its table.
    ///
    /// # Errors
    ///
    /// When the group breaks an invariant, which means that the caller did not check it.
    fn put_group(&mut self, tx: &mut Tx<'_>, group: Group) -> Result<(), StorageError> {
        let id = group.id;
        let before = self.map.groups().get(&id).cloned();
        if let Some(before) = &before {
            checks::check_group(before, &group, || leftovers(tx, id))?;
        }
        let row = wire::Group::from(&group);
        self.map.put_group(group).map_err(|error| Invariant::GroupSlots.broken(error))?;
        if let Some(after) = self.map.groups().get(&id) {
            self.work.put_group(before.as_ref(), after);
        }
        tx.put(t::GROUPS, t::number_key(id.0), &row);
        Ok(())
    }

    /// Raises the map's version, once for a command that changed the map.
    fn map_changed(&mut self) {
        self.totals.map_version = self.totals.map_version.saturating_add(1);
        self.map.set_version(self.totals.map_version);
    }
}

fn load_rows<M, F>(kv: &dyn KvRead, table: Table, mut put: F) -> Result<(), StorageError>
where
    M: Message + Default,
    F: FnMut(M) -> Result<(), InvalidInput>,
{
    for_each_row(kv, table, t::whole_table(), |_, value| {
        put(decode(table, value)?)
            .map_err(|error| corrupt(format!("a row of {table} is wrong")).because(error))
    })
}
