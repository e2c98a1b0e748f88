//! Versions return from a vault with their numbers, times, authors, tags and locks. [`needs`](super::needs) has the decisions.
//!
//! The command destroys nothing, and changes no content: a version that goes has its grace period, a locked one stays, and a number
//! that the bucket knows keeps its bytes.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::text::quoted;
use proto::wire::{self, Collection, Need, ObjectRow, Versioning};
use proto::{BucketId, ErrorCode, limits::NULL_VERSION};
use wire::outcome::Outcome;

use super::arrivals::{Content, check_batch};
use super::needs::{Judge, Verdict, with_properties_of};
use super::open_point::check_record;
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::sites::SiteLayer;
use crate::versions::older::{next_newer, numbered_version, rewrite_version};

/// The effects of an order that has passed all checks.
struct Changes {
    removed: Vec<(Bytes, ObjectRow)>,
    added: Vec<Checked>,
}

/// A version of the point that has passed all checks.
struct Checked {
    key: Bytes,
    verdict: Verdict,
    /// Absent unless the version needs bytes, and is no marker.
    content: Option<Content>,
}

impl SiteLayer {
    pub(crate) fn return_versions(
        &mut self,
        tx: &mut Tx<'_>,
        order: wire::ReturnVersions,
    ) -> Result<Outcome> {
        let of = Collection::parse(&order.collection)?;
        if order.point_ms > tx.now.as_millis() || (order.is_complete && !order.keeps_later) {
            return Err(invalid("the time of the point is in the future, or the order contradicts itself"));
        }
        if !of.is_bucket() {
            return self.return_authors(tx, of, &order);
        }
        let bucket = BucketId(self.bucket(&of.tenant, &of.bucket)?.id);
        let Changes { removed, added } = self.check_return(tx, of, &order)?;

        if order.keeps_later {
            tx.decision_ms = order.point_ms.saturating_sub(1).max(1);
        }
        for (key, row) in removed {
            self.delete_version(tx, bucket, &key, if row.named { row.version } else { NULL_VERSION }, false)?;
        }
        let highest = added.iter().map(|it| it.verdict.wanted.version).max().unwrap_or(0);
        for checked in added {
            self.return_version(tx, bucket, checked, &order)?;
        }
        // A rebuilt site has begun with low numbers, and its next puts would lie below the returned versions.
        if highest >= tx.version.0 {
            self.number_versions_above(tx, highest);
        }
        if order.is_complete {
            self.change_bucket(tx, bucket, |row| row.recovered_ms = row.recovered_ms.max(order.point_ms))?;
            // The versions that came and went before the point are not here, so a restore to an earlier time would be incomplete.
            self.change_ledger(tx, &of.tenant, |ledger| {
                ledger.complete_from_ms = ledger.complete_from_ms.max(order.point_ms)
            });
        }
        Ok(Outcome::Done(true))
    }

    fn check_return(&self, tx: &Tx<'_>, of: &Collection, order: &wire::ReturnVersions) -> Result<Changes> {
        let view = tx.view();
        let judge = Judge::new(self, &view, order)?;
        let bucket = self.bucket(&of.tenant, &of.bucket)?;
        let given = Vec::from_iter(order.added.iter().map(|it| it.row.clone().unwrap_or_default()));
        let surplus = order.removed.iter().map(|it| it.name.clone().unwrap_or_default());
        let names = given.iter().map(wire::CopyRow::name).chain(surplus);
        let names = BTreeSet::from_iter(names.map(|name| (name.key, name.version)));
        check_batch(&order.added, order.added.len() + order.removed.len(), names.len())?;

        let mut removed = Vec::new();
        for surplus in &order.removed {
            if let (Need::Delete, Some(row)) = judge.surplus(surplus)? {
                removed.push((surplus.name.clone().unwrap_or_default().key, row));
            }
        }
        let mut added = Vec::new();
        let mut nulls = BTreeSet::new();
        for (arrival, given) in order.added.iter().zip(&given) {
            let key = given.object().key.clone();
            self.check_numbered_version(given)?;
            if given.is_record() || (!given.object().named && !nulls.insert(key.clone())) {
                return Err(invalid(format!("no bucket has such versions of {}", quoted(&key))));
            }
            let verdict = judge.arrival(given)?;
            if !matches!(verdict.need, Need::Properties | Need::Time | Need::Undelete | Need::Bytes) {
                continue;
            }
            check_fits(of, bucket, &verdict.wanted)?;
            let mut content = None;
            if verdict.need == Need::Bytes && !verdict.wanted.is_marker {
                let has_bytes =
                    !(arrival.inline.is_empty() && arrival.extents.is_empty() && arrival.staged.is_empty());
                if given.is_missing || (!has_bytes && verdict.wanted.size > 0) {
                    let sentence =
                        format!("{} has changed since the plan, and needs its bytes", quoted(&key));
                    return Err(refuse(ErrorCode::PreconditionFailed, sentence));
                }
                self.check_tenant_key(&of.tenant, verdict.wanted.s3.as_ref())?;
                let profiles = self.profiles_of(bucket);
                content = Some(self.check_arrival(tx, of, arrival.clone(), &verdict.wanted, profiles)?);
            }
            added.push(Checked { key, verdict, content });
        }
        Ok(Changes { removed, added })
    }

    fn return_version(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        Checked { key, verdict, content }: Checked,
        order: &wire::ReturnVersions,
    ) -> Result<()> {
        let Verdict { need, found, wanted, displaces } = verdict;
        if matches!(need, Need::Properties | Need::Time) {
            // A removal by this command may have made the version current.
            let Some(live) = numbered_version(&tx.view(), bucket, &key, wanted.version)? else {
                return Ok(());
            };
            let mut changed = with_properties_of(&live, &wanted);
            if order.keeps_later {
                changed.decided_ms = live.decided_ms.max(wanted.decided_ms);
            }
            if need == Need::Time {
                return Ok(rewrite_version(tx, bucket, &key, &ObjectRow { s3: live.s3, ..changed })?);
            }
            return self.change_version(tx, bucket, &key, &live, &changed);
        }

        if displaces {
            self.delete_version(tx, bucket, &key, NULL_VERSION, false)?;
        }
        let mut row = match found {
            Some(deleted) => with_properties_of(&self.revive(tx, bucket, &key, &deleted)?, &wanted),
            None => {
                if !order.keeps_later {
                    // The version was away from the point until now. So a restore to that time undoes this one.
                    let away = ObjectRow { deleted_ms: order.point_ms.max(1), ..wanted.clone() };
                    self.remember_version(tx, bucket, &key, &away)?;
                }
                wanted.clone()
            }
        };
        if let Some(content) = content {
            self.attach(tx, bucket, &key, &mut row, content)?;
        }
        row.is_missing = false;
        row.decided_ms = if order.keeps_later { wanted.decided_ms } else { tx.now.as_millis() };
        // Expiry counts the age of an older version from this time.
        let newer = next_newer(&tx.view(), bucket, &key, row.version)?;
        row.replaced_ms = if row.is_marker { 0 } else { newer.map_or(0, |newer| newer.modified_ms) };
        tx.tally.bucket = Some(bucket);
        tx.tally.put.add(wire::Quantity::version(row.size));
        self.insert_version(tx, bucket, &key, &row)
    }

    /// The versions name their authors by id, and the tenant may not know these yet.
    fn return_authors(
        &mut self,
        tx: &mut Tx<'_>,
        of: &Collection,
        order: &wire::ReturnVersions,
    ) -> Result<Outcome> {
        let tenant = self.tenant(&of.tenant)?.clone();
        Judge::new(self, &tx.view(), order)?;
        let mut authors = Vec::new();
        for row in order.added.iter().flat_map(|arrival| &arrival.row) {
            if !wire::Author::has_record_key(&row.object().key) {
                return Err(invalid("only the authors of a tenant return this way"));
            }
            check_record(of, row, self.level())?;
            authors.push(decode::<wire::Author>(t::COPIES, row.record.clone())?);
        }
        for author in authors {
            let place = t::author_key(&of.tenant, author.id());
            if tx.get(t::AUTHORS, &place)?.is_none() {
                tx.put(t::AUTHORS, place, &author);
            }
        }
        if order.is_complete {
            let recovered_ms = tenant.recovered_ms.max(order.point_ms);
            self.put_tenant_row(tx, wire::TenantRow { recovered_ms, ..tenant });
        }
        Ok(Outcome::Done(true))
    }
}

/// The settings of a bucket change only by their own commands, which the history and the audit log record.
fn check_fits(of: &Collection, bucket: &wire::BucketRow, row: &ObjectRow) -> Result<()> {
    let lacking = if row.lock() != wire::Lock::default() && bucket.lock.is_none() {
        "object lock"
    } else if (row.named || row.is_marker) && bucket.versioning() == Versioning::Never {
        "versioning"
    } else {
        return Ok(());
    };
    Err(refuse(
        ErrorCode::WrongBucketState,
        format!("the versions need {lacking}, which {of} lacks: enable it"),
    ))
}
