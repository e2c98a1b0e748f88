//! Points expire, and the rows that no point has any more are destroyed.
//!
//! The retention of a point begins when the next point is complete, so the newest point never expires. It counts in retention
//! time, which no jump of the clocks advances. Neither full disks nor any command shorten it, except a signed change.

use bytes::Bytes;
use proto::Timestamp;
use proto::wire::{CopyHead, ObjectRow, RowName, TenantCopy};

use super::keys::{self, Queue};
use super::points::read_point;
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::globals::bounds::EXTENTS_PER_COMMAND;
use crate::sites::SiteLayer;

/// The rows of a queue that one step reads.
const CHUNK: usize = 32;

/// The next step of the purge of a collection.
#[derive(Clone, Copy)]
pub(super) enum Step {
    /// The rows that only expired points have.
    Rows,
    /// The oldest point.
    Point,
    /// The rows whose locks have ended.
    Unlocked,
    /// The head of a collection that has long been deleted.
    Head,
}

impl SiteLayer {
    pub(super) fn next_copy_to_purge(&self, now: Timestamp) -> Option<(&CopyHead, Step)> {
        self.sites.heads.values().find_map(|head| Some((head, self.next_purge_step(head, now)?)))
    }

    fn next_purge_step(&self, head: &CopyHead, now: Timestamp) -> Option<Step> {
        let copy = self.sites.tenants.get(&head.collection().tenant);
        let is_dropped = copy.is_some_and(|copy| copy.drops_history);
        let is_over =
            |since_ms: u64| is_dropped || since_ms.saturating_add(self.keep_ms()) <= now.as_millis();
        let newest = head.newest.as_ref()?;
        let has_older = head.expired + 1 < newest.number;
        let step = if !head.purged_to.is_empty() {
            Step::Rows
        } else if has_older && is_over(head.replaced_ms) {
            Step::Point
        } else if (1..=now.as_millis()).contains(&head.locked_until_ms) {
            Step::Unlocked
        } else if !has_older
            && head.locked_until_ms == 0
            && head.is_gone()
            && is_over(newest.completed_ms)
            && !head.has_changes()
        {
            Step::Head
        } else {
            return None;
        };
        let is_held = self.is_salvaging() || copy.is_some_and(TenantCopy::has_alarm) || self.holds_keys(head);
        (!is_held).then_some(step)
    }

    pub(super) fn purge_copies(&mut self, tx: &mut Tx<'_>, rows_max: usize) -> Result<()> {
        let (now, extents) = (self.retention_time(), self.totals.extents);
        for _ in 0..rows_max.div_ceil(CHUNK) {
            let has_room = extents.saturating_sub(self.totals.extents) < EXTENTS_PER_COMMAND as u64
                && !self.is_spent(tx);
            let Some((head, step)) = self.next_copy_to_purge(now).filter(|_| has_room) else { break };
            let mut head = head.clone();
            match step {
                Step::Rows => self.purge_departed(tx, &mut head)?,
                Step::Point => expire_point(tx, &mut head)?,
                Step::Unlocked => self.purge_unlocked(tx, &mut head)?,
                Step::Head => {
                    self.forget_copy(tx, &head)?;
                    continue;
                }
            }
            self.put_head(tx, head);
        }
        Ok(())
    }

    fn purge_departed(&mut self, tx: &mut Tx<'_>, head: &mut CopyHead) -> Result<()> {
        let end = keys::queue(head.collection(), Queue::Point, head.expired + 2);
        let rows = tx.scan(t::DEPARTURES, &keys::between(&head.purged_to, &end), CHUNK)?;
        head.purged_to = rows.get(CHUNK - 1).map(|(key, _)| key.clone()).unwrap_or_default();
        for (key, _) in rows {
            if self.is_spent(tx) {
                head.purged_to = key;
                break;
            }
            let (_, name) = keys::departure_of(head.collection(), &key)?;
            tx.delete(t::DEPARTURES, key);
            self.purge_row(tx, head, &name)?;
        }
        Ok(())
    }

    fn purge_unlocked(&mut self, tx: &mut Tx<'_>, head: &mut CopyHead) -> Result<()> {
        let [start, end] =
            [head.locked_until_ms, u64::MAX].map(|ms| keys::queue(head.collection(), Queue::Lock, ms));
        head.locked_until_ms = 0;
        for (key, _) in tx.scan(t::DEPARTURES, &keys::between(&start, &end), CHUNK)? {
            let name;
            (head.locked_until_ms, name) = keys::departure_of(head.collection(), &key)?;
            if head.locked_until_ms > self.retention_time().as_millis() || self.is_spent(tx) {
                break;
            }
            tx.delete(t::DEPARTURES, key);
            self.purge_row(tx, head, &name)?;
        }
        Ok(())
    }

    /// The row itself decides, and not its place in a queue, which the check of a snapshot does not cover.
    fn purge_row(&mut self, tx: &mut Tx<'_>, head: &mut CopyHead, name: &RowName) -> Result<()> {
        let key = keys::copy(head.collection(), name);
        let row: ObjectRow = tx.row(t::COPIES, &key)?.unwrap_or_default();
        let Some(stay) = row.stay.filter(|stay| (1..=head.expired + 1).contains(&stay.left)) else {
            return Ok(());
        };
        if stay.locked_until_ms <= self.retention_time().as_millis() {
            tx.delete(t::COPIES, key);
            return self.discard(tx, &row).map(drop);
        }
        tx.put_bytes(
            t::DEPARTURES,
            keys::departure(head.collection(), Queue::Lock, stay.locked_until_ms, name),
            Bytes::new(),
        );
        if !(1..stay.locked_until_ms).contains(&head.locked_until_ms) {
            head.locked_until_ms = stay.locked_until_ms;
        }
        Ok(())
    }

    fn forget_copy(&mut self, tx: &mut Tx<'_>, head: &CopyHead) -> Result<()> {
        let of = head.collection();
        tx.delete(t::POINTS, keys::point(of, head.expired + 1));
        tx.delete(t::SITES, keys::head(of));
        self.sites.heads.remove(of);
        if self.heads_of(&of.tenant).next().is_none() {
            self.end_served_tenant(tx, &of.tenant)?;
            tx.delete(t::SITES, keys::tenant(&of.tenant));
            self.sites.tenants.remove(&of.tenant);
        }
        Ok(())
    }
}

/// Ends the oldest point, unless the time in the head was too early.
fn expire_point(tx: &mut Tx<'_>, head: &mut CopyHead) -> Result<()> {
    let replaced_ms = read_point(&tx.view(), head.collection(), head.expired + 2)?.completed_ms;
    if replaced_ms <= head.replaced_ms {
        head.expired += 1;
        tx.delete(t::POINTS, keys::point(head.collection(), head.expired));
        head.purged_to = keys::queue(head.collection(), Queue::Point, head.expired + 1);
    }
    if head.expired + 2 < head.open_point() {
        head.replaced_ms = read_point(&tx.view(), head.collection(), head.expired + 2)?.completed_ms;
    }
    Ok(())
}
