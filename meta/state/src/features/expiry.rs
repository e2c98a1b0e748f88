//! Expiry of objects, older versions, markers and uploads by the rules of their bucket.
//!
//! The leader searches for expired versions and uploads ([`Search`]) and names them in commands. `apply` checks each of them
//! against the rules once more, by retention time, so no leader can delete anything that the rules keep.

use std::time::Duration;

use bytes::Bytes;
use env::{KeyRange, KvRead, Monotonic, Order, StorageError};
use proto::limits::{EXTENT_BYTES_MAX, NULL_VERSION};
use proto::{BucketId, CommandId, Timestamp, wire};
use wire::ExpiryRule;
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::parse::command_id;
use crate::db::tables as t;
use crate::db::tally::Way;
use crate::db::tx::{Tx, decode, row};
use crate::globals::bounds::{EXTENTS_PER_COMMAND, ROW_BYTES_PER_EXTENT, work_of};
use crate::versions::VersionLayer;
use crate::versions::older::Versions;

/// Rows that one step of the leader's search reads.
const ROWS: usize = 2_048;
/// Rows that one scan reads.
const CHUNK: usize = 256;
/// Versions that one command deletes.
const VERSIONS_PER_COMMAND: usize = 256;
/// Uploads that one command aborts. Each may have thousands of parts.
const UPLOADS_PER_COMMAND: usize = 16;
/// A search takes at most one part in `REST` of the time, whatever the size of the cluster.
const REST: u32 = 20;
/// The most time that counts for each step of a search. A leader that stalls during a search does not rest longer for it.
const STEP_MAX: Duration = Duration::from_secs(1);

/// The place of a version among the versions of its key.
#[derive(Clone, Copy, Debug)]
enum VersionPosition {
    /// The newest version. `is_alone` tells whether the key has no other version.
    Newest { is_alone: bool },
    /// An older version. `newer` is the number of older versions that are newer than this one.
    Older { newer: usize },
}

impl VersionPosition {
    fn has_expired(self, rule: &ExpiryRule, key: &[u8], row: &wire::ObjectRow, now_ms: u64) -> bool {
        let is_past = |since: u64, after: u64| after > 0 && since.saturating_add(after) <= now_ms;
        let is_of_age = is_past(row.modified_ms, rule.after_ms) || (1..=now_ms).contains(&rule.from_ms);
        let is_due = match self {
            // The time at which a marker is replaced is not recorded.
            Self::Older { newer } => {
                let since = row.replaced_ms.max(row.modified_ms);
                newer >= rule.older_kept as usize && is_past(since, rule.older_after_ms)
            }
            Self::Newest { is_alone } if row.is_marker => is_alone && (rule.markers || is_of_age),
            Self::Newest { .. } => is_of_age,
        };
        is_due
            && rule.is_for(
                key,
                proto::keys::plain_size(row.size, row.s3.as_ref()),
                row.s3.as_ref().map(|facts| &facts.tags),
            )
    }

    /// The place of a row of `versions`, before which its key has `newer` rows in that table.
    fn in_versions(
        kv: &dyn KvRead,
        bucket: BucketId,
        key: &[u8],
        newer: usize,
    ) -> Result<Self, StorageError> {
        let all = t::versions_of(bucket, key);
        if kv.get(t::OBJECTS, &t::object_key(bucket, key))?.is_some() {
            return Ok(Self::Older { newer });
        }
        // The key has no latest object, so its newest row is a marker and not an older version.
        Ok(match newer.checked_sub(1) {
            Some(newer) => Self::Older { newer },
            None => Self::Newest { is_alone: kv.scan(t::VERSIONS, &all, Order::Ascending, 2)?.len() == 1 },
        })
    }
}

/// The number of rows that a key has in `versions` before the row `before`.
#[derive(Default)]
struct NewerRows {
    before: Bytes,
    count: usize,
}

impl NewerRows {
    /// Counts at most `limit` rows before a version. For a version that is older than the last one, the count goes on from there.
    fn count_to(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        version: u64,
        limit: usize,
    ) -> Result<usize, StorageError> {
        let before = t::version_key(bucket, key, version);
        let newer = KeyRange { end: Some(before.to_vec()), ..t::versions_of(bucket, key) };
        if !newer.contains(&self.before) {
            *self = Self::default();
        }
        let rows =
            tx.view().scan(t::VERSIONS, &newer.from(&self.before), Order::Ascending, limit - self.count)?;
        tx.work += rows.iter().map(|(_, row)| row.len() / ROW_BYTES_PER_EXTENT).sum::<usize>();
        *self = Self { before, count: self.count + rows.len() };
        Ok(self.count)
    }
}

fn upload_has_expired(rules: &[ExpiryRule], key: &[u8], upload: CommandId, now: Timestamp) -> bool {
    rules.iter().any(|rule| {
        let after = Duration::from_millis(rule.uploads_after_ms);
        !rule.is_off && !after.is_zero() && key.starts_with(&rule.prefix) && upload.made().after(after) <= now
    })
}

/// Whether expiry is not held for the tenant of the command.
pub fn may_expire(state: &VersionLayer, expire: &wire::Expire) -> bool {
    state.names_of(BucketId(expire.bucket)).is_some_and(|(tenant, _)| !state.is_held(tenant))
}

/// Deletes those versions and uploads of a leader's command that have expired.
pub(crate) fn expire(state: &mut VersionLayer, tx: &mut Tx<'_>, expire: wire::Expire) -> Result<Outcome> {
    let uploads = expire.uploads.iter().take(UPLOADS_PER_COMMAND).map(|upload| command_id(upload));
    let uploads = uploads.collect::<Result<Vec<_>, _>>()?;
    if state.has_ledgers() && !may_expire(state, &expire) {
        return Ok(Outcome::Done(true));
    }
    let bucket = BucketId(expire.bucket);
    let settings: Option<wire::BucketSettings> =
        row(&tx.view(), t::BUCKET_SETTINGS, &t::number_key(bucket.0))?;
    let wire::BucketSettings { expiry: rules, expiry_origins: origins, .. } = settings.unwrap_or_default();
    let of_older_rules = tx.author;
    let kept_max = rules.iter().map(|rule| rule.older_kept as usize).max().unwrap_or_default();
    let mut extents = 0;
    let mut newer = NewerRows::default();
    for wire::VersionName { key, version } in expire.versions {
        if rules.is_empty() || extents >= EXTENTS_PER_COMMAND || state.is_spent(tx) {
            break;
        }
        let latest: Option<wire::ObjectRow> = tx.row(t::OBJECTS, &t::object_key(bucket, &key))?;
        let is_latest = latest.as_ref().is_some_and(|latest| latest.version == version);
        let (found, position) = if is_latest {
            // The key may get further rows in `versions`.
            newer = NewerRows::default();
            (latest, VersionPosition::Newest { is_alone: false })
        } else {
            let newer = newer.count_to(tx, bucket, &key, version, kept_max + 1)?;
            let position = VersionPosition::in_versions(&tx.view(), bucket, &key, newer)?;
            (tx.row(t::VERSIONS, &t::version_key(bucket, &key, version))?, position)
        };
        tx.work += found.as_ref().map_or(0, work_of);
        let now_ms = state.retention_time().as_millis();
        let Some(row) = found else { continue };
        // If several rules apply, the loss belongs to the oldest. A later one has not changed the fate of the version.
        let due = rules.iter().enumerate().filter(|(_, rule)| position.has_expired(rule, &key, &row, now_ms));
        let due_origins = due.map(|(place, _)| origins.get(place).copied().unwrap_or_default());
        let Some(origin) = due_origins.min_by_key(|origin| origin.set_ms) else { continue };
        // The latest version of a bucket with object lock only gets a marker.
        if !is_latest && state.release(&row, false).is_err() {
            continue;
        }
        let version = match (is_latest, row.named) {
            (true, _) => 0,
            (false, true) => version,
            (false, false) => NULL_VERSION,
        };
        tx.author = if origin.author == 0 { of_older_rules } else { origin.author };
        let known = tx.tally.losses.len();
        extents += state.delete_version(tx, bucket, &key, version, false)?.1;
        tx.tally.set_way(known, Way::Expired { rule_set_ms: origin.set_ms });
    }
    for id in uploads {
        if state.is_spent(tx) {
            break;
        }
        let found: Option<wire::UploadRow> = tx.row(t::UPLOADS, &t::command_key(id))?;
        let found = found.filter(|found| found.bucket == bucket.0 && found.completed.is_none());
        if let Some(found) = found.filter(|found| upload_has_expired(&rules, &found.key, id, tx.now)) {
            state.drop_upload(tx, id, &found)?;
        }
    }
    Ok(Outcome::Done(true))
}

/// A leader's search through all buckets with rules, one step at a time. A new leader begins again.
#[derive(Clone, Debug, Default)]
pub struct Search {
    /// The steps of this search so far.
    steps: u32,
    began: Option<Monotonic>,
    due: Monotonic,
    /// The first bucket that is not searched completely.
    bucket: u32,
    place: Progress,
}

/// The progress of the search within a bucket.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The last version that was checked, and the number of older versions of its key that were checked.
    key: Bytes,
    version: u64,
    older: usize,
    /// The last upload that was checked, once all versions are done.
    uploads: Option<Bytes>,
}

impl Search {
    /// Searches one step further, and returns what has expired there. A new search begins every `every`, or later if the last
    /// search took long.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn next(
        &mut self,
        kv: &dyn KvRead,
        now: Timestamp,
        clock: Monotonic,
        every: Duration,
    ) -> Result<Option<wire::Expire>, StorageError> {
        if self.began.is_none() && clock < self.due {
            return Ok(None);
        }
        let began = *self.began.get_or_insert(clock);
        self.steps = self.steps.saturating_add(1);
        let buckets = t::whole_table().from(&t::number_key(self.bucket));
        let Some((key, value)) = kv.scan(t::BUCKET_SETTINGS, &buckets, Order::Ascending, 1)?.pop() else {
            let took = clock.since(began).min(STEP_MAX.saturating_mul(self.steps));
            *self = Self { due: began.after(every.max(took.saturating_mul(REST))), ..Self::default() };
            return Ok(None);
        };
        let bucket = BucketId(t::number_of(&key)?);
        if bucket.0 != self.bucket {
            (self.bucket, self.place) = (bucket.0, Progress::default());
        }
        let rules = decode::<wire::BucketSettings>(t::BUCKET_SETTINGS, value)?.expiry;
        let mut expire = wire::Expire { bucket: bucket.0, ..Default::default() };
        let is_done = rules.iter().all(|rule| rule.is_off)
            || self.place.look_at_versions(kv, bucket, &rules, now, &mut expire)?
                && self.place.look_at_uploads(kv, bucket, &rules, now, &mut expire)?;
        if is_done {
            (self.bucket, self.place) = (bucket.0.saturating_add(1), Progress::default());
        }
        Ok(Some(expire).filter(|expire| !expire.versions.is_empty() || !expire.uploads.is_empty()))
    }

    /// Whether the present search has more to check.
    pub fn is_under_way(&self) -> bool {
        self.began.is_some()
    }
}

impl Progress {
    /// Returns true when all versions of the bucket are checked.
    fn look_at_versions(
        &mut self,
        kv: &dyn KvRead,
        bucket: BucketId,
        rules: &[ExpiryRule],
        now: Timestamp,
        expire: &mut wire::Expire,
    ) -> Result<bool, StorageError> {
        if self.uploads.is_some() {
            return Ok(true);
        }
        let mut versions = Versions::new(kv, bucket, b"", CHUNK);
        if !self.key.is_empty() {
            versions.go_behind(&self.key, self.version);
        }
        let mut extents = 0;
        for _ in 0..ROWS {
            if expire.versions.len() >= VERSIONS_PER_COMMAND || extents >= EXTENTS_PER_COMMAND {
                return Ok(false);
            }
            let Some((key, is_latest)) = versions.peek()? else {
                self.uploads = Some(Bytes::new());
                return Ok(true);
            };
            let Some(row) = versions.next(is_latest)? else { return Ok(true) };
            let position = if key == self.key {
                VersionPosition::Older { newer: self.older }
            } else {
                self.older = 0;
                VersionPosition::Newest { is_alone: versions.peek()?.is_none_or(|(next, _)| next != key) }
            };
            let stays = !is_latest && (row.lock().is_held() || row.lock().retention_at(now).is_some());
            if !stays && rules.iter().any(|rule| position.has_expired(rule, &key, &row, now.as_millis())) {
                extents = extents.saturating_add(extents_of(&row));
                expire.versions.push(wire::VersionName { key: key.clone(), version: row.version });
            }
            self.older =
                self.older.saturating_add(usize::from(matches!(position, VersionPosition::Older { .. })));
            (self.key, self.version) = (key, row.version);
        }
        Ok(false)
    }

    /// Returns true when all uploads of the bucket are checked.
    fn look_at_uploads(
        &mut self,
        kv: &dyn KvRead,
        bucket: BucketId,
        rules: &[ExpiryRule],
        now: Timestamp,
        expire: &mut wire::Expire,
    ) -> Result<bool, StorageError> {
        let after = self.uploads.get_or_insert_default();
        let mut range = t::rows_of(bucket.0);
        if !after.is_empty() {
            range = range.after(after);
        }
        let rows = kv.scan(t::OPEN_UPLOADS, &range, Order::Ascending, ROWS)?;
        let is_last = rows.len() < ROWS;
        for (row, _) in rows {
            if expire.uploads.len() >= UPLOADS_PER_COMMAND {
                return Ok(false);
            }
            let (key, upload) = t::open_upload_of(&row)?;
            if upload_has_expired(rules, &key, upload, now) {
                expire.uploads.push(upload.to_wire());
            }
            *after = row;
        }
        Ok(is_last)
    }
}

/// The approximate number of extents of an object.
fn extents_of(row: &wire::ObjectRow) -> usize {
    let parts = row.s3.as_ref().map_or(0, |facts| facts.parts as usize);
    usize::try_from(row.size / EXTENT_BYTES_MAX).unwrap_or(usize::MAX).saturating_add(parts)
}
