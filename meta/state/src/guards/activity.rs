//! The changes that each actor has made to a tenant, summed by the hour, and from level 5 on by bucket. They are the evidence from
//! which the alarm and the operators learn who did what, and when.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError};
use proto::incident::Trail;
use proto::limits::{ALARM_VERSIONS_MIN, DAY_MS, HOUR_MS, LOOK_BACK_MS};
use proto::{BucketId, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tally::{Loss, Tally, Way};
use crate::db::tx::{Tx, decode};
use crate::guards::GuardLayer;
use crate::guards::alarm::{ACCOMPLICE_VERSIONS_MIN, Counted, grow};
use crate::guards::scratch::{self, Counting, YoungLoss};
use crate::tenants::authors;

/// Rows are kept this long, or for the grace period if that is longer.
const KEPT_MS: u64 = 31 * DAY_MS;
/// Old rows that each new one drops. They are more than one, so that old rows never pile up.
const DROPPED_PER_ROW: usize = 4;
/// The newest rows that a command or a page of a plan takes as evidence. Without the older ones, more losses seem unusual.
const EVIDENCE_ROWS_MAX: usize = 8_192;

/// Rows of activity or authors on one page.
const ACTIVITY_PAGE: usize = 512;
/// Rows of buckets on one page. Each may have large settings.
const EVENTS_PAGE: usize = 64;

/// The guards for which the losses of a command count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judging {
    AlarmAndLimits,
    OnlyLimits,
    /// They are the work of a recovery.
    Nothing,
}

/// The rows of a tenant from this hour on.
pub(crate) fn rows_from(tenant: &str, hour: u64) -> KeyRange {
    KeyRange::prefix(&t::tenant_key(tenant, &[])).from(&t::tenant_key(tenant, &[&hour.to_be_bytes()]))
}

/// The trails of all authors of a tenant, from the hour of this time on.
pub(crate) fn trails(kv: &dyn KvRead, tenant: &str, from_ms: u64) -> Result<Vec<Trail>, StorageError> {
    Ok(Trail::all(evidence(kv, tenant, from_ms)?))
}

/// The newest rows of a tenant, from the hour of this time on.
pub(crate) fn evidence(
    kv: &dyn KvRead,
    tenant: &str,
    from_ms: u64,
) -> Result<Vec<wire::Activity>, StorageError> {
    let rows =
        kv.scan(t::ACTIVITY, &rows_from(tenant, from_ms / HOUR_MS), Order::Descending, EVIDENCE_ROWS_MAX)?;
    rows.into_iter().map(|(_, value)| decode(t::ACTIVITY, value)).collect()
}

impl GuardLayer {
    /// Records the effects of a command on versions, and lets the alarm and the limits judge its losses.
    pub(super) fn account_for(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        judging: Judging,
    ) -> Result<()> {
        let mut tally = std::mem::take(&mut tx.tally);
        if tally == Tally::default() {
            return Ok(());
        }
        if !self.has_authors() {
            self.record_activity(tx, tenant, actor, "", &tally)?;
            let lost = tally.lost();
            if lost.versions > 0 && judging != Judging::Nothing {
                let exceeded = self.count_for_limits(tx, tenant, &actor.access_key, lost);
                self.judge_tenant(tx, tenant, lost, exceeded.is_any())?;
                self.enforce_limits(tx, tenant, actor, exceeded)?;
            }
            return Ok(());
        }

        // A step of a restore may have several buckets, and an expiry the rules of several authors.
        let own_id = actor.author_id();
        let losses = std::mem::take(&mut tally.losses);
        let mut parts = BTreeMap::new();
        if let Some(bucket) = tally.bucket {
            parts.insert((bucket, own_id), tally);
        }
        for loss in losses {
            parts.entry((loss.bucket, loss.lost_by)).or_insert_with(Tally::default).losses.push(loss);
        }
        for ((bucket, id), part) in parts {
            let other = if id == own_id { None } else { authors::find(&tx.view(), tenant, id)? };
            let author = other.and_then(|other| other.actor).unwrap_or_else(|| actor.clone());
            self.account_for_bucket(tx, tenant, &author, bucket, &part, judging)?;
        }
        Ok(())
    }

    fn account_for_bucket(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        bucket: BucketId,
        tally: &Tally,
        judging: Judging,
    ) -> Result<()> {
        let Some(bucket_row) = self.bucket_rows().get(&bucket) else { return Ok(()) };
        let (name, routine) = (bucket_row.name.clone(), bucket_row.routine.unwrap_or_default());
        let mut stored = tally.lost();
        stored.add(wire::Quantity {
            versions: bucket_row.objects.saturating_add(bucket_row.older_versions),
            bytes: bucket_row.bytes.saturating_add(bucket_row.older_bytes),
        });

        let (key, mut row) = self.activity_with(tx, tenant, actor, &name, tally)?;
        scratch::add_keys(&mut row.scratch, tally.new_keys);
        let mut for_limits = wire::Quantity::default();
        let mut counted = Counted::none(bucket, stored);
        for loss in tally.losses.iter().filter(|_| judging != Judging::Nothing) {
            let Some(Counting { lost, first_ms }) = without_scratch(tx, &mut row.scratch, loss) else {
                continue;
            };
            for_limits.add(lost);
            // A program prunes by deleting. An overwrite is never routine, since that is how ransomware encrypts.
            let age_ms = tx.now.as_millis().saturating_sub(loss.modified_ms);
            if loss.way != Way::Replaced && routine.prunes(age_ms) {
                row.routine.get_or_insert_default().add(lost);
            } else if judging == Judging::AlarmAndLimits && !is_work_of_intruder(tx, tenant, &name, loss)? {
                counted.add(lost, loss.way);
                keep_earliest(&mut row.first_loss_ms, first_ms);
            }
        }
        if counted.lost.versions > 0 {
            let sum = row.counted.get_or_insert_default();
            counted.has_grown =
                grow(&mut sum.versions, counted.lost.versions) | grow(&mut sum.bytes, counted.lost.bytes);
            let largest = row.stored.get_or_insert_default();
            largest.versions = largest.versions.max(stored.versions);
            largest.bytes = largest.bytes.max(stored.bytes);
        }
        tx.put(t::ACTIVITY, key, &row);
        if for_limits.versions == 0 {
            return Ok(());
        }

        // The suspension of a key would not stop its rule.
        let is_expiry = tally.losses.iter().any(|loss| matches!(loss.way, Way::Expired { .. }));
        let access_key = if is_expiry { "" } else { &actor.access_key };
        let exceeded = self.count_for_limits(tx, tenant, access_key, for_limits);
        self.judge(tx, tenant, actor, &counted, exceeded.is_any())?;
        self.enforce_limits(tx, tenant, actor, exceeded)
    }

    /// Adds changes to the present hour of an actor. The bucket is empty below level 5.
    pub(super) fn record_activity(
        &self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        bucket: &str,
        tally: &Tally,
    ) -> Result<(), StorageError> {
        let (key, row) = self.activity_with(tx, tenant, actor, bucket, tally)?;
        tx.put(t::ACTIVITY, key, &row);
        Ok(())
    }

    /// The row of the present hour with these further changes, and its key. The caller stores it.
    fn activity_with(
        &self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        bucket: &str,
        tally: &Tally,
    ) -> Result<(Bytes, wire::Activity), StorageError> {
        let now_ms = tx.now.as_millis();
        let key = t::activity_key(tenant, now_ms / HOUR_MS, actor, bucket);
        let mut row = match tx.row(t::ACTIVITY, &key)? {
            Some(row) => row,
            None => self.begin_hour(tx, tenant, actor, bucket)?,
        };
        row.last_ms = now_ms;
        row.put.get_or_insert_default().add(tally.put);
        row.lost.get_or_insert_default().add(tally.lost());
        row.settings += tally.settings;
        row.tags += tally.tags;
        row.acls += tally.acls;
        row.locks += tally.locks;
        if !self.has_authors() {
            if row.first_loss_ms == 0 && !tally.losses.is_empty() {
                row.first_loss_ms = now_ms;
            }
            return Ok((key, row));
        }
        if tally.put.versions > 0 {
            keep_earliest(&mut row.first_put_ms, now_ms);
        }
        if !tally.losses.is_empty() {
            keep_earliest(&mut row.first_removal_ms, now_ms);
        }
        if tally.has_weakened {
            keep_earliest(&mut row.first_weakening_ms, now_ms);
        }
        Ok((key, row))
    }

    fn begin_hour(
        &self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        bucket: &str,
    ) -> Result<wire::Activity, StorageError> {
        self.drop_old_activity(tx, tenant)?;
        self.note_author(tx, tenant, actor)?;
        let now_ms = tx.now.as_millis();
        let mut row = wire::Activity { actor: Some(actor.clone()), first_ms: now_ms, ..Default::default() };
        if self.has_authors() {
            // An attack must not pass for scratch objects because it spans a full hour.
            let key_before = t::activity_key(tenant, (now_ms / HOUR_MS).saturating_sub(1), actor, bucket);
            let before: Option<wire::Activity> = tx.row(t::ACTIVITY, &key_before)?;
            row.scratch = before.and_then(|before| before.scratch);
            bucket.clone_into(&mut row.bucket);
        }
        Ok(row)
    }

    fn drop_old_activity(&self, tx: &mut Tx<'_>, tenant: &str) -> Result<(), StorageError> {
        let kept_ms = KEPT_MS.max(self.safeguards().grace_ms);
        let kept = rows_from(tenant, self.retention_time().as_millis().saturating_sub(kept_ms) / HOUR_MS);
        for (key, _) in
            tx.view().scan(t::ACTIVITY, &rows_from(tenant, 0), Order::Ascending, DROPPED_PER_ROW)?
        {
            if !kept.contains(&key) {
                tx.delete(t::ACTIVITY, key);
            }
        }
        Ok(())
    }
}

/// The losses that count because of this one: none for a scratch object, and many if they turn out to be none.
fn without_scratch(tx: &Tx<'_>, run: &mut Option<wire::ScratchRun>, loss: &Loss) -> Option<Counting> {
    let now_ms = tx.now.as_millis();
    let is_own_and_young = loss.put_by == loss.lost_by && scratch::is_young(loss.modified_ms, now_ms);
    match loss.way {
        Way::Replaced | Way::Deleted if is_own_and_young => {
            let young = YoungLoss {
                version: loss.version,
                bytes: loss.bytes,
                now_ms,
                highest_version: tx.version.0 - 1,
            };
            scratch::add_loss(run, young, |missing| missing.versions >= ALARM_VERSIONS_MIN)
        }
        // It was judged when it became an older version.
        Way::DeletedOlder if is_own_and_young => None,
        _ => Some(Counting { lost: wire::Quantity::version(loss.bytes), first_ms: now_ms }),
    }
}

/// Whether the lost version is probably an intruder's. Its author is another one, is new to the tenant, and has mostly destroyed
/// versions of this bucket in the hour of that put.
///
/// Programs prune and replace their files by name, also after an intruder has overwritten them. If that counted, the programs would
/// become suspects, and the advised restore would undo their work.
fn is_work_of_intruder(tx: &Tx<'_>, tenant: &str, bucket: &str, loss: &Loss) -> Result<bool, StorageError> {
    let is_recent = |time_ms: u64| tx.now.as_millis().saturating_sub(time_ms) < LOOK_BACK_MS;
    if loss.put_by == loss.lost_by || !is_recent(loss.modified_ms) {
        return Ok(false);
    }
    let author = authors::find(&tx.view(), tenant, loss.put_by)?;
    let Some(newcomer) = author.filter(|author| is_recent(author.first_ms)) else { return Ok(false) };
    let key = t::activity_key(tenant, loss.modified_ms / HOUR_MS, &newcomer.actor(), bucket);
    let hour: wire::Activity = tx.row(t::ACTIVITY, &key)?.unwrap_or_default();
    let destroyed = hour.unexplained().versions;
    Ok(destroyed >= ACCOMPLICE_VERSIONS_MIN && destroyed >= hour.put.unwrap_or_default().versions / 2)
}

/// In a stored time, 0 stands for never.
pub(super) fn keep_earliest(stored_ms: &mut u64, time_ms: u64) {
    if time_ms != 0 && (*stored_ms == 0 || time_ms < *stored_ms) {
        *stored_ms = time_ms;
    }
}

/// Marks the losses of some actors since this hour as explained, so that they are not the cause of a later alarm.
pub(super) fn dismiss(
    tx: &mut Tx<'_>,
    tenant: &str,
    hour: u64,
    is_meant: impl Fn(&wire::Actor) -> bool,
) -> Result<(), StorageError> {
    for (key, value) in tx.scan(t::ACTIVITY, &rows_from(tenant, hour), usize::MAX)? {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        if is_meant(&row.actor.clone().unwrap_or_default()) {
            tx.put(
                t::ACTIVITY,
                key,
                &wire::Activity { first_loss_ms: 0, examined: row.counted, scratch: None, ..row },
            );
        }
    }
    Ok(())
}

/// A page of a tenant's activity, of its events, or of its authors. The first byte of the position tells the table.
///
/// # Errors
///
/// `NoSuchTenant`, `UpgradeNeeded`; those of the store.
pub fn list_history(
    state: &GuardLayer,
    kv: &dyn KvRead,
    list: &wire::ListHistory,
) -> Result<wire::ListHistoryReply> {
    state.check_known(&list.tenant)?;
    let mut reply =
        wire::ListHistoryReply { status: state.ledger_status(&list.tenant), ..Default::default() };
    let behind =
        |range: KeyRange, after: &[u8]| if range.contains(after) { range.after(after) } else { range };
    let position = |table: u8, key: &[u8]| Bytes::from([&[table], key].concat());
    if let Some(after) = list.after.strip_prefix(b"n") {
        let after = after.first_chunk().map_or(0, |id| u64::from_be_bytes(*id));
        reply.authors = authors::list(kv, &list.tenant, after, ACTIVITY_PAGE)?;
        if let Some(last) = reply.authors.get(ACTIVITY_PAGE - 1) {
            reply.next = position(b'n', &last.id().to_be_bytes());
        }
        return Ok(reply);
    }
    if let Some(after) = list.after.strip_prefix(b"e") {
        if state.has_authors() {
            reply.next = position(b'n', &[]);
        }
        let range = behind(KeyRange::prefix(&t::bucket_histories(&list.tenant)), after);
        for (key, value) in kv.scan(t::HISTORY, &range, Order::Ascending, EVENTS_PAGE)? {
            let row: wire::HistoryRow = decode(t::HISTORY, value)?;
            reply.events.extend(row.event.filter(|event| event.time_ms >= list.since_ms));
            reply.next = position(b'e', &key);
        }
        return Ok(reply);
    }
    let range = rows_from(&list.tenant, list.since_ms / HOUR_MS);
    reply.next = position(b'e', &[]);
    for (key, value) in kv.scan(
        t::ACTIVITY,
        &behind(range, list.after.get(1..).unwrap_or_default()),
        Order::Ascending,
        ACTIVITY_PAGE,
    )? {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        reply.activity.extend(Some(row).filter(|row| row.last_ms >= list.since_ms));
        reply.next = position(b'a', &key);
    }
    Ok(reply)
}
