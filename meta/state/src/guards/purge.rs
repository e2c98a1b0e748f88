//! Ends the grace of deleted versions.
//!
//! From level 3 on, each tenant has its own queue in the table `purges`, so one tenant can be held or purged without the others.
//! Before, all tenants share the queue `deletions`. After the upgrade, its rows move to the new queues before anything is purged.
//! From level 5 on, the leader names the tenants of each purge. So they take turns, and it can leave out one whose purge fails.
//! A deleted version counts in the ledger of its tenant once it is in the new queue.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::limits::DELETE_KEYS_MAX;
use proto::{ErrorCode, Identity, Level, Timestamp, wire};
use wire::OnFullDisks;
use wire::outcome::Outcome;

use super::audit::Act;
use crate::db::error::{Result, corrupt, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::globals::bounds::{EXTENTS_PER_COMMAND, ROW_BYTES_PER_EXTENT};
use crate::guards::GuardLayer;
use crate::versions::deleted::row_bytes;

/// The rows of a queue that one scan reads. An early purge takes them from one tenant at a time.
const CHUNK: usize = 64;
/// The most tenants that a purge names: one command has room for a chunk of each.
pub const TENANTS_PER_PURGE: usize = DELETE_KEYS_MAX / CHUNK;

/// The purge that the leader should propose next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextPurge {
    /// Nothing may be purged.
    None,
    /// A purge has work.
    Due,
    /// A purge has work only with an attestation that space was short at this time or later.
    IfFull(u64),
}

/// The work of one command so far.
#[derive(Default)]
struct Purged {
    rows: usize,
    extents: usize,
    /// The versions that full disks have ended, and the time at which the last of them was deleted.
    early: usize,
    early_to_ms: u64,
}

impl Purged {
    fn has_room(&self) -> bool {
        self.rows < DELETE_KEYS_MAX && self.extents < EXTENTS_PER_COMMAND
    }
}

impl GuardLayer {
    /// Decides on the next purge, for a command that is proposed at `wall`.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn next_purge(&self, kv: &dyn KvRead, wall: Timestamp) -> Result<NextPurge, StorageError> {
        if !self.has_ledgers() {
            let is_empty = self.totals.deleted_versions == 0 || self.is_salvaging();
            let oldest = if is_empty { None } else { self.shared_queue(kv, 1)?.pop() };
            let next =
                |(ms, _)| if self.is_grace_over(ms, wall) { NextPurge::Due } else { NextPurge::IfFull(ms) };
            return Ok(oldest.map_or(NextPurge::None, next));
        }
        if !self.are_ledgers_complete()
            || self.ledgers().any(|ledger| self.is_due(ledger, ledger.oldest_ms, wall))
        {
            return Ok(NextPurge::Due);
        }
        Ok(self
            .first_to_purge_early(&[])
            .map_or(NextPurge::None, |ledger| NextPurge::IfFull(ledger.oldest_ms)))
    }

    /// The tenants with rows whose grace is over for a command that is proposed at `wall`, in the order of their names.
    pub fn tenants_due(&self, wall: Timestamp) -> impl Iterator<Item = &str> {
        self.ledgers()
            .filter(move |ledger| self.is_due(ledger, ledger.oldest_ms, wall))
            .map(|ledger| &*ledger.tenant)
    }

    /// The tenants whose deleted versions full disks may end early.
    pub fn ledgers_to_purge_early(&self) -> impl Iterator<Item = &wire::Ledger> {
        let is_allowed = self.safeguards().on_full_disks() != OnFullDisks::RefuseWrites;
        self.ledgers().filter(move |it| is_allowed && it.deleted_versions > 0 && !self.is_held(&it.tenant))
    }

    /// Whether a purge may name its tenants.
    pub fn purges_in_turns(&self) -> bool {
        self.level() >= Level::PURGE_TURNS && self.are_ledgers_complete()
    }

    /// Whether the grace of a version is over for a command that is proposed at `wall`.
    pub fn is_grace_over(&self, deleted_ms: u64, wall: Timestamp) -> bool {
        deleted_ms.saturating_add(self.safeguards().grace_ms) <= self.retention_time_at(wall).as_millis()
    }

    /// Whether a row of the tenant's queue may be purged without full disks.
    fn is_due(&self, ledger: &wire::Ledger, time_ms: u64, wall: Timestamp) -> bool {
        let is_over =
            || self.is_grace_over(time_ms.max(ledger.thawed_ms), wall) && !self.is_held(&ledger.tenant);
        ledger.row_bytes > 0 && (time_ms <= ledger.purge_until_ms || is_over())
    }

    /// The tenant with the oldest row, among the `named` ones if there are any.
    fn first_to_purge_early(&self, named: &[String]) -> Option<&wire::Ledger> {
        let ledgers =
            self.ledgers_to_purge_early().filter(|it| named.is_empty() || named.contains(&it.tenant));
        ledgers.min_by_key(|ledger| ledger.oldest_ms)
    }

    /// The next tenant with a row whose grace is over. The `named` ones take turns, and `turn` counts these.
    fn next_due(&self, named: &[String], turn: &mut usize, now: Timestamp) -> Option<&wire::Ledger> {
        let is_due = |ledger: &&wire::Ledger| self.is_due(ledger, ledger.oldest_ms, now);
        if named.is_empty() {
            return self.ledgers().filter(is_due).min_by_key(|ledger| ledger.oldest_ms);
        }
        for _ in named {
            let tenant = &named[*turn % named.len()];
            *turn += 1;
            if let Some(ledger) = self.ledger(tenant).filter(is_due) {
                return Some(ledger);
            }
        }
        None
    }

    /// The latest time at which space was short, if more than the leader alone says so.
    pub fn proven_full_ms(&self, full: &[wire::Testimony]) -> Option<u64> {
        let signer = |testimony: &wire::Testimony| self.signer(testimony.signature.as_ref()?);
        let of_nodes = full.iter().filter(|testimony| matches!(signer(testimony), Some(Identity::Node(_))));
        of_nodes.map(|testimony| testimony.time_ms).max().max(self.seconded_time(full))
    }

    pub(crate) fn full_ms(&self) -> u64 {
        self.protection().full.as_ref().map_or(0, |full| full.time_ms)
    }

    pub(crate) fn purge(&mut self, tx: &mut Tx<'_>, purge: wire::Purge) -> Result<Outcome> {
        self.protected()?;
        let full_ms = self.proven_full_ms(&purge.full);
        if full_ms.is_none() && !purge.full.is_empty() {
            return Err(invalid("there is no proof that space is short"));
        }
        if purge.tenants.len() > TENANTS_PER_PURGE {
            return Err(invalid(format!("a purge names at most {TENANTS_PER_PURGE} tenants")));
        }
        let mut purged = Purged::default();
        if !self.has_ledgers() {
            self.purge_shared_queue(tx, full_ms, &mut purged)?;
        } else if self.are_ledgers_complete() {
            self.purge_tenants(tx, &purge.tenants, full_ms, &mut purged)?;
        } else {
            self.split_shared_queue(tx)?;
        }
        if let Some(time_ms) = full_ms.filter(|_| purged.early > 0) {
            if time_ms > self.full_ms() {
                self.change_protection(tx, |row| {
                    row.full = Some(wire::Witnessed { time_ms, testimonies: purge.full })
                });
            }
            let (early, to) = (purged.early, Timestamp::from_millis(purged.early_to_ms));
            self.record(tx, None, Act::new("purge-early", format!("versions {early}, deleted until {to}")))?;
        }
        Ok(Outcome::Done(true))
    }

    /// Purges a chunk of one tenant after another. Rows whose grace is over come first, and then the oldest ones if disks are full.
    fn purge_tenants(
        &mut self,
        tx: &mut Tx<'_>,
        named: &[String],
        full_ms: Option<u64>,
        purged: &mut Purged,
    ) -> Result<()> {
        let mut turn = 0;
        while purged.has_room() && !self.is_spent(tx) {
            let due = self.next_due(named, &mut turn, tx.now).map(|ledger| (ledger, None));
            let early = || {
                self.first_to_purge_early(named)
                    .filter(|it| full_ms >= Some(it.oldest_ms))
                    .map(|it| (it, full_ms))
            };
            let Some((ledger, full_ms)) = due.or_else(early) else { break };
            self.purge_tenant(tx, &ledger.clone(), full_ms, purged)?;
            purged.rows += 1;
        }
        Ok(())
    }

    fn purge_tenant(
        &mut self,
        tx: &mut Tx<'_>,
        ledger: &wire::Ledger,
        full_ms: Option<u64>,
        purged: &mut Purged,
    ) -> Result<()> {
        let (tenant, mut reached_ms, mut purged_ms) = (&ledger.tenant, ledger.oldest_ms, 0);
        let rows = tx.scan(t::PURGES, &queue_from(tenant, ledger.oldest_ms), CHUNK)?;
        if rows.is_empty() {
            return Err(
                corrupt(format!("the ledger of tenant {tenant} counts rows that its queue lacks")).into()
            );
        }
        for (place, kind) in rows {
            let (time_ms, key) = t::purge_of(&place, tenant)?;
            let is_early = !self.is_due(ledger, time_ms, tx.now);
            reached_ms = time_ms;
            if !purged.has_room() || self.is_spent(tx) || is_early && full_ms < Some(time_ms) {
                break;
            }
            if kind.is_empty() {
                let row = deleted_row(&tx.view(), &key, time_ms)?;
                purged.extents += self.discard(tx, &row)?;
                purged.early += usize::from(is_early);
                purged.early_to_ms = purged.early_to_ms.max(if is_early { time_ms } else { 0 });
                self.take_deleted(tx, tenant, key, &row);
            } else {
                let value_bytes = tx.get(t::HISTORY, &key)?.unwrap_or_default().len();
                tx.work += value_bytes / ROW_BYTES_PER_EXTENT;
                let bytes = row_bytes(&key, value_bytes);
                self.change_ledger(tx, tenant, |ledger| {
                    ledger.row_bytes = ledger.row_bytes.saturating_sub(bytes)
                });
                tx.delete(t::HISTORY, key);
                tx.delete(t::PURGES, place);
            }
            (purged.rows, purged_ms) = (purged.rows + 1, time_ms);
        }
        self.change_ledger(tx, tenant, |ledger| {
            (ledger.oldest_ms, ledger.complete_from_ms) =
                (reached_ms, ledger.complete_from_ms.max(purged_ms));
        });
        self.forget_deleted_tenant(tx, tenant)
    }

    /// Removes the ledger, the activity and the authors of a deleted tenant when its last row is purged.
    pub(crate) fn forget_deleted_tenant(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let is_in_use = self.tenant_rows().contains_key(tenant)
            || self.tasks().active().any(|task| task.tenant() == Some(tenant));
        if !is_in_use && self.ledger(tenant).is_some_and(|ledger| ledger.row_bytes == 0) {
            let base = t::tenant_key(tenant, &[]);
            for table in [t::ACTIVITY, t::AUTHORS] {
                for (key, _) in tx.scan(table, &KeyRange::prefix(&base), usize::MAX)? {
                    tx.delete(table, key);
                }
            }
            self.remove_ledger(tx, tenant);
        }
        Ok(())
    }

    /// Lets the next purges destroy the versions that a tenant has deleted until a time. Operators have signed that.
    pub(crate) fn purge_deleted(&mut self, tx: &mut Tx<'_>, purge: &wire::PurgeDeleted) -> Result<()> {
        let wire::PurgeDeleted { tenant, until_ms } = purge;
        self.check_known(tenant)?;
        if self.is_frozen(tenant) || self.restore_of(tenant).is_some() {
            let sentence = format!(
                "tenant {tenant} is frozen or being restored: nothing is purged until that has ended"
            );
            return Err(refuse(ErrorCode::Locked, sentence));
        }
        if *until_ms >= tx.now.as_millis() {
            return Err(invalid(format!(
                "the time of the purge is not in the past: cluster time is {}",
                tx.now
            )));
        }
        self.change_ledger(tx, tenant, |ledger| ledger.purge_until_ms = ledger.purge_until_ms.max(*until_ms));
        Ok(())
    }

    fn are_ledgers_complete(&self) -> bool {
        self.ledgers().map(|ledger| ledger.deleted_versions).sum::<u64>() >= self.totals.deleted_versions
    }

    pub(crate) fn check_ledgers_complete(&self) -> Result<()> {
        let sentence =
            "the cluster is still counting the deleted versions of each tenant, after its upgrade: try again";
        if self.are_ledgers_complete() { Ok(()) } else { Err(refuse(ErrorCode::Unavailable, sentence)) }
    }

    fn split_shared_queue(&mut self, tx: &mut Tx<'_>) -> Result<()> {
        for (deleted_ms, key) in self.shared_queue(&tx.view(), DELETE_KEYS_MAX)? {
            let row = deleted_row(&tx.view(), &key, deleted_ms)?;
            tx.delete(t::DELETIONS, t::deletion_key(deleted_ms, &key));
            self.enqueue_deleted(tx, &key, &row);
            self.totals.moved_to_ms = deleted_ms;
        }
        Ok(())
    }

    fn purge_shared_queue(
        &mut self,
        tx: &mut Tx<'_>,
        full_ms: Option<u64>,
        purged: &mut Purged,
    ) -> Result<()> {
        for (deleted_ms, key) in self.shared_queue(&tx.view(), DELETE_KEYS_MAX)? {
            let is_early = !self.is_grace_over(deleted_ms, tx.now);
            if !purged.has_room() || is_early && full_ms < Some(deleted_ms) {
                break;
            }
            let row = deleted_row(&tx.view(), &key, deleted_ms)?;
            purged.extents += self.discard(tx, &row)?;
            (purged.early, purged.early_to_ms) = (purged.early + usize::from(is_early), deleted_ms);
            tx.delete(t::DELETIONS, t::deletion_key(deleted_ms, &key));
            self.remove_deleted_row(tx, key, &row);
            self.totals.purged_to_ms = deleted_ms;
        }
        Ok(())
    }

    fn shared_queue(&self, kv: &dyn KvRead, limit: usize) -> Result<Vec<(u64, Bytes)>, StorageError> {
        // The scan does not begin at the table's start, where removed rows would slow it down.
        let from = t::deletion_key(self.totals.purged_to_ms.max(self.totals.moved_to_ms), &[]);
        let rows = kv.scan(t::DELETIONS, &t::whole_table().from(&from), Order::Ascending, limit)?;
        rows.iter().map(|(key, _)| t::deletion_of(key)).collect()
    }
}

fn queue_from(tenant: &str, time_ms: u64) -> KeyRange {
    KeyRange::prefix(&t::tenant_key(tenant, &[])).from(&t::purge_key(tenant, time_ms, &[]))
}

fn deleted_row(kv: &dyn KvRead, key: &[u8], deleted_ms: u64) -> Result<wire::ObjectRow, StorageError> {
    let found = row::<wire::ObjectRow>(kv, t::DELETED, key)?.filter(|row| row.deleted_ms == deleted_ms);
    found.ok_or_else(|| corrupt("a deletion has no deleted version"))
}

/// Counts a page of the versions that a purge would destroy.
///
/// # Errors
///
/// `NoSuchTenant`, `UpgradeNeeded`; those of the store.
pub fn plan_purge(
    state: &GuardLayer,
    kv: &dyn KvRead,
    plan: &wire::PlanPurge,
) -> Result<wire::PlanPurgeReply> {
    let (tenant, mut reply) = (&plan.tenant, wire::PlanPurgeReply::default());
    state.check_known(tenant)?;
    state.check_ledgers_complete()?;
    let range = queue_from(tenant, state.ledger(tenant).map_or(0, |ledger| ledger.oldest_ms));
    let range = if range.contains(&plan.after) { range.after(&plan.after) } else { range };
    for (place, kind) in kv.scan(t::PURGES, &range, Order::Ascending, DELETE_KEYS_MAX)? {
        let (time_ms, key) = t::purge_of(&place, tenant)?;
        if time_ms > plan.until_ms {
            return Ok(wire::PlanPurgeReply { next: Bytes::new(), ..reply });
        }
        if kind.is_empty() {
            let bucket = t::name_at(&key, t::tenant_key(tenant, &[]).len());
            reply
                .buckets
                .entry(bucket)
                .or_default()
                .add(wire::Quantity::version(deleted_row(kv, &key, time_ms)?.size));
            (reply.first_ms, reply.last_ms) =
                (if reply.first_ms == 0 { time_ms } else { reply.first_ms }, time_ms);
        }
        reply.next = place;
    }
    Ok(reply)
}
