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

use env::{KvRead, StorageError};
use placement::ClusterMap;
use proto::{BucketId, CommandId, DiskId, Serial, TenantId, wire};

use crate::db::cow::{CopyOnWrite, SharedMap};
use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row, row};
use crate::map::group_bytes::GroupBytes;
use crate::map::tasks::Tasks;
use crate::map::work::index::WorkIndex;
use crate::tenants::keys;

pub use apply::refused;
pub use apply::subject::Subject;
pub use db::cost::{Cost, Growth};
pub use db::error::{Error, Result};
pub use db::invariant::Invariant;
pub use db::pending::{Overlay, Pending};
pub use map::profiles::SUBSTITUTES_MAX;
pub use map::work::report::REPORT_ITEMS_MAX;

pub use db::error::catch_panic;
pub use db::parse::shortened;
pub use globals::bounds::command_bytes_max;
pub use map::admin_state::damage_is_old;
pub use map::disk_history::printable;
pub use map::moves::{leftover_disks, to_placement_with_kept};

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
    requests: CopyOnWrite<BTreeMap<CommandId, guards::requests::Request>>,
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
}
