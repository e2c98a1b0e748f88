//! Decides what each version needs, so that a bucket agrees with a recovery point. A plan and the command both ask here.
//!
//! The bucket may have changed since the point: by clients, by a salvage, or by another recovery. If the order `keeps_later`, the
//! later decision wins, version by version. So the result does not depend on the order in which recoveries run.

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::BucketId;
use proto::limits::{COPY_ROWS_MAX, DAY_MS, NULL_VERSION};
use proto::recovery::may_follow_point;
use proto::wire::{self, Collection, CopyRow, Need, ObjectRow, Surplus};

use super::rows::{from_copy, has_same_content};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{decode, row};
use crate::sites::SiteLayer;
use crate::versions::history::{Properties, alterations};
use crate::versions::older::{find_version, newest_version, numbered_version, with, with_access};
use crate::versions::past::{arrival_ms, decision_ms};

/// The newest deleted versions of a key among which its last deletion is searched.
const DELETED_MAX: usize = 16;

/// Compares one bucket with one point.
pub(super) struct Judge<'a> {
    state: &'a SiteLayer,
    kv: &'a dyn KvRead,
    of: &'a Collection,
    /// `None` in the plan for a bucket that does not exist.
    bucket: Option<BucketId>,
    /// The decisions from this time on stay. `None` if the order is the latest decision.
    later_ms: Option<u64>,
}

/// The need of one of the point's versions, with the rows that it concerns.
pub(super) struct Verdict {
    pub(super) need: Need,
    /// The version as the bucket has it, or as it was deleted.
    pub(super) found: Option<ObjectRow>,
    /// The version as it should be, without its bytes.
    pub(super) wanted: ObjectRow,
    /// Another version `null` has to make room.
    pub(super) displaces: bool,
}

impl<'a> Judge<'a> {
    pub(super) fn new(
        state: &'a SiteLayer,
        kv: &'a dyn KvRead,
        order: &'a wire::ReturnVersions,
    ) -> Result<Self> {
        let of = Collection::parse(&order.collection)?;
        if order.added.len() + order.removed.len() > COPY_ROWS_MAX {
            return Err(invalid(format!("at most {COPY_ROWS_MAX} versions return at once")));
        }
        let bucket = state.bucket(&of.tenant, &of.bucket).ok().map(|row| BucketId(row.id));
        let later_ms = if order.keeps_later { Some(order.point_ms) } else { None };
        Ok(Self { state, kv, of, bucket, later_ms })
    }

    fn is_later(&self, decided_ms: u64) -> bool {
        self.later_ms.is_some_and(|point_ms| decided_ms >= point_ms)
    }

    fn live(&self, key: &[u8], version: u64) -> Result<Option<ObjectRow>, StorageError> {
        self.bucket.map_or(Ok(None), |bucket| numbered_version(self.kv, bucket, key, version))
    }

    /// Judges a version that the point lacks, and returns its row.
    pub(super) fn surplus(&self, surplus: &Surplus) -> Result<(Need, Option<ObjectRow>)> {
        let name = surplus.name.clone().unwrap_or_default();
        let Some(row) = self.live(&name.key, name.version)? else { return Ok((Need::Nothing, None)) };
        Ok((self.removal(&row, surplus.key_decided_ms), Some(row)))
    }

    fn removal(&self, row: &ObjectRow, key_decided_ms: u64) -> Need {
        let stays = match self.later_ms {
            // Of a salvaged put, only the beginning is known.
            Some(point_ms) if is_salvaged(row) => {
                row.decided_ms > key_decided_ms && may_follow_point(row.decided_ms, row.size, point_ms)
            }
            _ => self.is_later(decision_ms(row)),
        };
        if stays {
            Need::KeepLater
        } else if self.state.release(row, false).is_err() {
            Need::Locked
        } else {
            Need::Delete
        }
    }

    /// Judges a version of the point.
    pub(super) fn arrival(&self, given: &CopyRow) -> Result<Verdict> {
        let key = &given.object().key;
        let mut wanted = from_copy(given);
        wanted.decided_ms = wanted.decided_ms.min(self.state.totals.cluster_time_ms);
        self.cut_retention(&mut wanted);
        if let Some(live) = self.live(key, wanted.version)? {
            let need = self.properties(key, &live, &mut wanted, given)?;
            return Ok(Verdict { need, found: Some(live), wanted, displaces: false });
        }

        let place = t::deleted_key(&self.of.tenant, &self.of.bucket, key, wanted.version);
        let found: Option<ObjectRow> = row(self.kv, t::DELETED, &place)?;
        let mut need = match &found {
            Some(deleted) if !has_same_content(deleted, &wanted) => Need::Conflict,
            Some(deleted) if self.is_later(decision_ms(deleted)) => Need::KeepLater,
            Some(_) => Need::Undelete,
            None => Need::Bytes,
        };
        let mut displaces = false;
        if matches!(need, Need::Undelete | Need::Bytes) {
            match self.obstacle(key, &wanted, given.current_since_ms())? {
                Need::Nothing => {}
                Need::Delete => displaces = true,
                obstacle => need = obstacle,
            }
        }
        Ok(Verdict { need, found, wanted, displaces })
    }

    /// What has to happen to the other versions of the key, before this one can return.
    fn obstacle(&self, key: &Bytes, wanted: &ObjectRow, decided_ms: u64) -> Result<Need> {
        let Some(bucket) = self.bucket else { return Ok(Need::Nothing) };
        if !wanted.named {
            if let Some(null) = find_version(self.kv, bucket, key, NULL_VERSION)? {
                return Ok(self.removal(&null, decided_ms));
            }
            // A client has deleted the key, when it still had an earlier content.
            if self.is_later(last_deletion_ms(self.kv, self.of, key, |row| !row.named)?) {
                return Ok(Need::KeepLater);
            }
        }
        Ok(match newest_version(self.kv, bucket, key)? {
            // The version would cover a later decision: a restore, or a put into a rebuilt site that has begun with low numbers.
            Some(top) if top.version < wanted.version && self.is_later(decision_ms(&top)) => {
                if top.modified_ms < wanted.modified_ms { Need::KeepLater } else { Need::Conflict }
            }
            _ => Need::Nothing,
        })
    }

    /// Compares a version that is in the bucket. `wanted` loses those of its properties that the version cannot get.
    fn properties(
        &self,
        key: &[u8],
        live: &ObjectRow,
        wanted: &mut ObjectRow,
        given: &CopyRow,
    ) -> Result<Need> {
        if !has_same_content(live, wanted) {
            return Ok(Need::Conflict);
        }
        let mut lock = self.state.restored_lock(Properties::of(wanted).lock, live.lock(), false);
        // A retention that is cut ends a little later with each run.
        if wanted.lock() != from_copy(given).lock()
            && let Some((lock, has)) = lock.as_mut().zip(live.lock().retention)
            && lock
                .retention
                .is_some_and(|it| it.mode == has.mode && it.until_ms < has.until_ms.saturating_add(DAY_MS))
        {
            lock.retention = Some(has);
        }
        *wanted = with(wanted, None, lock);
        let differs = |one: Properties, other: Properties| {
            (one.tags, one.is_public, one.lock.unwrap_or_default())
                != (other.tags, other.is_public, other.lock.unwrap_or_default())
        };
        if differs(Properties::of(wanted), Properties::of(live)) {
            return Ok(if self.has_later_properties(key, live)? {
                Need::KeepLater
            } else {
                Need::Properties
            });
        }
        let knows_less = wanted.decided_ms > decision_ms(live);
        Ok(if self.later_ms.is_some() && knows_less { Need::Time } else { Need::Nothing })
    }

    fn has_later_properties(&self, key: &[u8], live: &ObjectRow) -> Result<bool> {
        let Some(point_ms) = self.later_ms else { return Ok(false) };
        let subject = t::version_history(&self.of.tenant, &self.of.bucket, key, live.version);
        let changes = alterations(self.kv, &subject, live, point_ms, DELETED_MAX)?;
        Ok(changes.iter().any(|change| change.before != change.after && !change.is_repeated))
    }

    /// A vault cannot lock a version for longer than a client could.
    fn cut_retention(&self, row: &mut ObjectRow) {
        let own = self.bucket.and_then(|id| self.state.bucket_rows().get(&id)?.lock);
        let longest_ms = self.state.longest_ms(own.map_or(0, |lock| lock.longest_retention_ms));
        let latest_ms = self.state.totals.cluster_time_ms.saturating_add(longest_ms);
        if let Some(retention) = row.s3.as_mut().and_then(|facts| facts.lock.as_mut()?.retention.as_mut()) {
            retention.until_ms = retention.until_ms.min(latest_ms);
        }
    }
}

/// A row with the tags, the ACL and the lock of another one.
pub(super) fn with_properties_of(row: &ObjectRow, other: &ObjectRow) -> ObjectRow {
    let Properties { tags, lock, is_public } = Properties::of(other);
    with(&with_access(row, is_public), Some(tags), lock)
}

/// Only a salvage dates its decision before the put. A client that copies the mark does not.
fn is_salvaged(row: &ObjectRow) -> bool {
    row.user_metadata.contains_key(wire::Object::SALVAGE_MARK)
        && (1..row.modified_ms).contains(&row.decided_ms)
}

/// 0 if the key has no such deleted version.
fn last_deletion_ms(
    kv: &dyn KvRead,
    of: &Collection,
    key: &[u8],
    counts: impl Fn(&ObjectRow) -> bool,
) -> Result<u64, StorageError> {
    let range = KeyRange::prefix(&[&t::deleted_of(&of.tenant, &of.bucket)[..], key, &[0]].concat());
    let mut last_ms = 0;
    for (_, value) in kv.scan(t::DELETED, &range, Order::Ascending, DELETED_MAX)? {
        let row = decode(t::DELETED, value)?;
        if counts(&row) {
            last_ms = last_ms.max(decision_ms(&row));
        }
    }
    Ok(last_ms)
}

/// The needs of the versions of an order.
///
/// # Errors
///
/// `UpgradeNeeded`, `InvalidRequest`; `Locked` if the cluster is a vault; those of the store.
pub fn plan_return(
    state: &SiteLayer,
    kv: &dyn KvRead,
    plan: &wire::PlanReturn,
) -> Result<wire::PlanReturnReply> {
    let order = plan.order.clone().unwrap_or_default();
    state.allows(&wire::command::Action::ReturnVersions(Default::default()))?;
    state.check_serving()?;
    let judge = Judge::new(state, kv, &order)?;
    let mut reply = wire::PlanReturnReply::default();
    for arrival in &order.added {
        let verdict = judge.arrival(&arrival.row.clone().unwrap_or_default())?;
        reply.push_added(verdict.need);
        reply.displaced += u64::from(verdict.displaces);
    }
    for surplus in &order.removed {
        reply.push_removed(judge.surplus(surplus)?.0);
    }
    Ok(reply)
}

/// The last decision on the content of a key.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn get_decision(
    state: &SiteLayer,
    kv: &dyn KvRead,
    get: &wire::GetDecision,
) -> Result<wire::GetDecisionReply> {
    let of = Collection::parse(&get.collection)?;
    if !of.is_bucket() {
        return Ok(wire::GetDecisionReply {
            recovered_ms: state.tenant(&of.tenant)?.recovered_ms,
            ..Default::default()
        });
    }
    let bucket = state.bucket(&of.tenant, &of.bucket)?;
    let mut reply = wire::GetDecisionReply { recovered_ms: bucket.recovered_ms, ..Default::default() };
    if get.key.is_empty() {
        return Ok(reply);
    }
    match newest_version(kv, BucketId(bucket.id), &get.key)? {
        Some(top) => {
            reply.decided_ms = decision_ms(&top);
            reply.is_of_recovery = reply.decided_ms != arrival_ms(&top);
        }
        None => reply.decided_ms = last_deletion_ms(kv, of, &get.key, |_| true)?,
    }
    Ok(reply)
}
