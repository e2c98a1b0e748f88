//! While a vault follows, the source keeps the digest of each bucket, and the names of the versions that have changed.
//!
//! Both follow from the rows that a command has changed, so no handler can forget them. A cluster without a vault pays nothing.
//! When the first vault reports, the leader sums up the existing rows step by step.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use proto::digest::Digest;
use proto::limits::HOUR_MS;
use proto::text::quoted;
use proto::wire::{self, Collection, RowName};
use proto::{BucketId, OperatorName, TenantName, Timestamp};
use wire::outcome::Outcome;

use super::keys;
use super::rows::{own_versions, to_copy};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::audit::Act;
use crate::sites::SiteLayer;

const PERIOD_MS: u64 = 12 * HOUR_MS;
/// The periods that are kept besides the present one.
const PERIODS_KEPT: u64 = 4;
/// Most vaults of one source.
const VAULTS_MAX: usize = 4;
/// A row costs so much less to sum up than to move.
const SUMMED_PER_ROW: usize = 4;

/// Whether the digest of a bucket counts the version with this name.
pub(crate) fn is_summed(feed: &wire::Feed, name: &RowName) -> bool {
    feed.is_summed || Some(name) <= feed.summed_to.as_ref()
}

impl SiteLayer {
    fn has_feed(&self) -> bool {
        !self.sites.source.vaults.is_empty()
    }

    /// A step of `apply`: begins the feeds of the buckets that the command has created. They have no older versions to sum up.
    pub(crate) fn begin_feeds(&mut self, tx: &mut Tx<'_>, before: &wire::Totals) -> Result<(), StorageError> {
        if !self.has_feed() {
            return Ok(());
        }
        for id in (before.next_bucket..self.totals.next_bucket).map(BucketId) {
            if self.bucket_rows().contains_key(&id) {
                let feed = wire::Feed { is_summed: true, ..Default::default() };
                self.change_bucket(tx, id, |bucket| bucket.feed = Some(feed))?;
            }
        }
        Ok(())
    }

    /// A step of `apply`: enters the changes of a command. A version that only moves between the two tables has not changed.
    pub(crate) fn write_feed(&mut self, tx: &mut Tx<'_>) -> Result<(), StorageError> {
        if !self.has_feed() {
            return Ok(());
        }
        let mut changes = BTreeMap::<u32, BTreeMap<RowName, Digest>>::new();
        for table in [t::OBJECTS, t::VERSIONS] {
            tx.for_each_change(table, |key, before: Option<wire::ObjectRow>, after| {
                let object =
                    if table == t::OBJECTS { t::object_of(key)? } else { t::versioned_object_of(key)? };
                let of_bucket = changes.entry(t::number_of(key)?).or_default();
                for (row, is_added) in [(before, false), (after, true)] {
                    let Some(row) = row.map(|row| to_copy(&object, &row)) else { continue };
                    let sum = of_bucket.entry(row.name()).or_default();
                    *sum = if is_added { *sum + Digest::of(&row) } else { *sum - Digest::of(&row) };
                }
                Ok(())
            })?;
        }
        for (id, changes) in changes {
            let Some(bucket) = self.bucket_rows().get(&BucketId(id)).filter(|it| it.clearing.is_none())
            else {
                continue;
            };
            let payer = self.payer(bucket.tenant);
            let mut feed = bucket.feed.clone().unwrap_or_default();
            for (name, difference) in changes.into_iter().filter(|(_, sum)| *sum != Digest::default()) {
                feed.position = feed.position.saturating_add(1);
                let row = wire::FeedRow { key: name.key.clone(), version: name.version, payer };
                tx.put(t::FEED, keys::feed(self.sites.source.period, id, feed.position), &row);
                if is_summed(&feed, &name) {
                    feed.digest = (Digest::from_wire(&feed.digest) + difference).to_wire();
                }
            }
            self.change_bucket(tx, BucketId(id), |bucket| bucket.feed = Some(feed))?;
        }
        Ok(())
    }

    /// The names at the positions that directly follow `after`.
    pub(super) fn read_feed(
        &self,
        kv: &dyn KvRead,
        bucket: u32,
        after: u64,
        limit: usize,
    ) -> Result<Vec<RowName>> {
        let (present, mut names) = (self.sites.source.period, Vec::new());
        for period in present.saturating_sub(PERIODS_KEPT)..=present {
            let next = keys::feed(period, bucket, after.saturating_add(names.len() as u64 + 1));
            if names.len() < limit && kv.get(t::FEED, &next)?.is_some() {
                let range = keys::between(&next, &keys::feed(period, bucket, u64::MAX));
                for (_, value) in kv.scan(t::FEED, &range, Order::Ascending, limit - names.len())? {
                    let wire::FeedRow { key, version, .. } = decode(t::FEED, value)?;
                    names.push(RowName { key, version, point: 0 });
                }
            }
        }
        Ok(names)
    }

    pub(super) fn has_feed_work(&self, now: Timestamp) -> bool {
        self.is_period_over(now) || self.has_old_periods() || self.bucket_to_sum().is_some()
    }

    fn is_period_over(&self, now: Timestamp) -> bool {
        self.has_feed() && now.as_millis().abs_diff(self.sites.source.period_began_ms) >= PERIOD_MS
    }

    fn has_old_periods(&self) -> bool {
        self.sites.source.oldest_period < self.sites.source.period.saturating_sub(PERIODS_KEPT)
    }

    /// The smallest bucket comes first, so that most buckets soon have a recovery point.
    fn bucket_to_sum(&self) -> Option<BucketId> {
        let buckets = self.has_feed().then(|| self.bucket_rows().values())?;
        let waiting =
            buckets.filter(|it| it.clearing.is_none() && it.feed.as_ref().is_none_or(|feed| !feed.is_summed));
        waiting.min_by_key(|bucket| bucket.objects).map(|bucket| BucketId(bucket.id))
    }

    pub(super) fn tend_feed(&mut self, tx: &mut Tx<'_>, rows_max: usize) -> Result<()> {
        let now = tx.now;
        if self.is_period_over(now) {
            self.change_source(tx, |row| {
                (row.period, row.period_began_ms) = (row.period + 1, now.as_millis())
            });
        }
        if self.has_old_periods() {
            let kept = self.sites.source.period - PERIODS_KEPT;
            let rows = tx.scan(
                t::FEED,
                &keys::between(&self.sites.source.dropped_to, &keys::feed(kept, 0, 0)),
                rows_max,
            )?;
            self.change_source(tx, |row| match rows.last() {
                Some((last, _)) => row.dropped_to = last.clone(),
                None => row.oldest_period = kept,
            });
            rows.into_iter().for_each(|(key, _)| tx.delete(t::FEED, key));
        }
        let Some(id) = self.bucket_to_sum() else { return Ok(()) };
        let mut feed = self.bucket_rows().get(&id).and_then(|bucket| bucket.feed.clone()).unwrap_or_default();
        let (rows, next) = own_versions(&tx.view(), id, feed.summed_to.as_ref(), rows_max * SUMMED_PER_ROW)?;
        let sum = rows.iter().map(|(key, row)| Digest::of(&to_copy(key, row))).sum();
        feed.digest = (Digest::from_wire(&feed.digest) + sum).to_wire();
        (feed.is_summed, feed.summed_to) = (next.is_none(), next);
        Ok(self.change_bucket(tx, id, |bucket| bucket.feed = Some(feed))?)
    }

    pub(crate) fn record_vault(&mut self, tx: &mut Tx<'_>, note: wire::NoteVault) -> Result<Outcome> {
        note.vault.parse::<OperatorName>()?;
        let (mut report, now_ms) = (note.report.unwrap_or_default(), tx.now.as_millis());
        report.overflowing.iter().try_for_each(|tenant| tenant.parse::<TenantName>().map(drop))?;
        for point in &report.behind {
            Collection::parse(&Some(Collection::new(&point.tenant, &point.bucket)))?;
        }
        report.time_ms = report.time_ms.min(now_ms);
        report.since_ms = match self.sites.source.vaults.get(&note.vault) {
            Some(known) if (report.time_ms + 1..=now_ms).contains(&known.time_ms) => {
                return Ok(Outcome::Done(true));
            }
            Some(known) => known.since_ms,
            None if self.sites.source.vaults.len() >= VAULTS_MAX => {
                return Err(invalid(format!(
                    "{VAULTS_MAX} vaults follow the source already: its operators remove one with `clusterctl vault forget NAME`"
                )));
            }
            None => {
                self.record(tx, None, Act::new("begin-vault", quoted(&note.vault)))?;
                now_ms
            }
        };
        self.change_source(tx, |row| drop(row.vaults.insert(note.vault, report)));
        Ok(Outcome::Done(true))
    }

    pub(crate) fn forget_vault(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<()> {
        if !self.sites.source.vaults.contains_key(name) {
            return Err(invalid(format!(
                "no vault {} follows this cluster: `clusterctl vault status` lists them",
                quoted(name)
            )));
        }
        self.change_source(tx, |row| drop(row.vaults.remove(name)));
        if self.has_feed() { Ok(()) } else { self.stop_feed(tx) }
    }

    /// Forgets all vaults and all digests. The rows of the feed become too old to be read.
    pub(super) fn stop_feed(&mut self, tx: &mut Tx<'_>) -> Result<()> {
        self.change_source(tx, |row| {
            (row.vaults, row.period, row.dropped_to) =
                (BTreeMap::new(), row.period + PERIODS_KEPT + 1, Bytes::new());
        });
        let ids: Vec<_> = self.bucket_rows().keys().copied().collect();
        Ok(ids.into_iter().try_for_each(|id| self.change_bucket(tx, id, |bucket| bucket.feed = None))?)
    }

    fn change_source(&mut self, tx: &mut Tx<'_>, change: impl FnOnce(&mut wire::SourceRow)) {
        change(&mut self.sites.source);
        tx.put(t::SITES, keys::source(), &*self.sites.source);
    }
}
