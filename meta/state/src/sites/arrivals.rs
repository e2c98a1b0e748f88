//! The bytes of versions that come from another store, and their import into the cluster's own buckets.
//!
//! A write lease lasts an hour, so a large version arrives in pieces. Its row in the table `arrivals` owns them until the last one
//! is there. A transfer that was interrupted continues behind them.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{KeyRange, KvRead};
use proto::limits::{COPY_ROWS_MAX, OBJECT_BYTES_MAX, UPLOAD_MS};
use proto::text::quoted;
use proto::wire::{self, Arrival, Collection, CopyRow, ObjectRow, Versioning};
use proto::{BucketId, ErrorCode, ObjectKey, Timestamp};
use wire::outcome::Outcome;

use super::keys;
use super::rows::from_copy;
use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::{TIME_MS_MAX, check_precondition};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, row};
use crate::sites::SiteLayer;
use crate::tenants::buckets::WriteProfiles;
use crate::tenants::quota::Usage;
use crate::versions::commit::{NewExtent, check_attributes, check_content};
use crate::versions::contents::append;
use crate::versions::older::{numbered_version, rewrite_version};
use crate::versions::{ObjectEntry, rechecks, s3_metadata};

/// Most unfinished versions of one tenant. A further one replaces the one that has waited longest.
const STAGED_MAX: usize = 256;
const ID_BYTES: usize = 32;

/// Bytes that may be given to a version.
pub(super) enum Content {
    Written(Bytes, Vec<NewExtent>),
    /// The key in `arrivals`, and the id in `contents`.
    Staged(Bytes, Bytes),
}

/// Checks the attributes of a version, as a put does.
pub(super) fn check_version(row: &CopyRow) -> Result<()> {
    let object = row.object();
    ObjectKey::parse(object.key.clone())?;
    check_attributes(&object.content_type, &object.user_metadata)?;
    object.s3.as_ref().map_or(Ok(()), s3_metadata::check)?;
    let is_odd_marker = object.is_marker && (object.size > 0 || object.s3.is_some() || row.is_missing);
    let is_odd_gap = row.is_missing && object.size > OBJECT_BYTES_MAX;
    if is_odd_marker
        || is_odd_gap
        || object.is_latest
        || object.modified_ms.max(row.decided_ms) > TIME_MS_MAX
        || !row.record.is_empty()
    {
        return Err(invalid(format!("no cluster has such a version of {}", quoted(&object.key))));
    }
    Ok(())
}

/// Checks that a command has few rows, and that they share no bytes.
pub(super) fn check_batch(added: &[Arrival], rows: usize, different_rows: usize) -> Result<()> {
    let mut ids = BTreeSet::new();
    let mut named =
        added.iter().flat_map(|it| it.extents.iter().map(|extent| &extent.id).chain([&it.staged]));
    if rows > COPY_ROWS_MAX || different_rows < rows || !named.all(|id| id.is_empty() || ids.insert(id)) {
        return Err(invalid(format!(
            "a command has at most {COPY_ROWS_MAX} rows, and names no row and no extent twice"
        )));
    }
    Ok(())
}

/// An import knows its copies by their times, so it would take a copy with another time for a foreign version.
fn check_time(row: &wire::CopyRow, now_ms: u64) -> Result<(), proto::Failure> {
    if row.object().modified_ms <= now_ms {
        return Ok(());
    }
    let text = format!(
        "the time of {} is later than cluster time: check the clocks of both sides, and import again later",
        quoted(&row.object().key)
    );
    Err(proto::Failure::new(ErrorCode::InvalidRequest, text))
}

impl SiteLayer {
    pub(super) fn check_arrival(
        &self,
        tx: &Tx<'_>,
        of: &Collection,
        arrival: Arrival,
        row: &ObjectRow,
        profile: WriteProfiles,
    ) -> Result<Content> {
        let (Arrival { inline, extents, staged, .. }, size, crc32c) = (arrival, row.size, row.crc32c);
        if staged.is_empty() {
            let commit = wire::CommitObject { size, crc32c, inline, extents, ..Default::default() };
            check_content(&commit)?;
            let (extents, _) = self.check_extents(tx, &commit, profile)?;
            return Ok(Content::Written(commit.inline, extents));
        }
        let key = keys::within(of, &[&staged]);
        match tx.row::<ObjectRow>(t::ARRIVALS, &key)? {
            Some(found) if (found.size, found.crc32c) == (size, crc32c) => {
                Ok(Content::Staged(key, found.content))
            }
            _ => Err(refuse(
                ErrorCode::PreconditionFailed,
                "the staged bytes are not those of the version: copy them again",
            )),
        }
    }

    /// Gives a version its bytes. The extents of a copy have the bucket 0.
    pub(super) fn attach(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &Bytes,
        row: &mut ObjectRow,
        content: Content,
    ) -> Result<()> {
        match content {
            Content::Written(inline, extents) => {
                // A version that returns to a bucket is older than its command.
                let version = if bucket.0 == 0 { tx.version.0 } else { row.version };
                let extents = self.add_extents_of(tx, bucket, (key, version), &extents)?;
                self.list_extents(tx, row, extents);
                row.inline = inline;
            }
            Content::Staged(place, content) => {
                tx.delete(t::ARRIVALS, place);
                row.content = content;
            }
        }
        Ok(())
    }

    pub(crate) fn stage_piece(&mut self, tx: &mut Tx<'_>, piece: wire::StagePiece) -> Result<Outcome> {
        let of = Collection::parse(&piece.collection)?;
        let profile = self.profile_for_writing(&of.tenant, &of.bucket, piece.for_vault)?;
        if piece.for_vault {
            self.head(&piece.collection)?;
            self.check_budget(&of.tenant)?;
        }
        let size = piece.extents.iter().fold(0_u64, |sum, extent| sum.saturating_add(extent.length));
        if piece.id.len() != ID_BYTES || piece.offset.saturating_add(size) > OBJECT_BYTES_MAX {
            return Err(invalid(format!(
                "a staged version has an id of {ID_BYTES} bytes, and at most {OBJECT_BYTES_MAX} bytes"
            )));
        }
        let commit = wire::CommitObject { size, extents: piece.extents, ..Default::default() };
        check_content(&commit)?;
        let (extents, _) = self.check_extents(tx, &commit, profile)?;
        let key = keys::within(of, &[&piece.id]);
        let mut staged: ObjectRow = tx.row(t::ARRIVALS, &key)?.unwrap_or_default();
        if piece.offset == 0 {
            self.drop_arrival(tx, key.clone(), &std::mem::take(&mut staged))?;
            let waiting = arrivals(tx, &KeyRange::prefix(&t::tenant_key(&of.tenant, &[])))?;
            if let Some((key, oldest)) = waiting.first().filter(|_| waiting.len() >= STAGED_MAX) {
                self.drop_arrival(tx, key.clone(), oldest)?;
            }
        } else if piece.offset != staged.size {
            let sentence =
                format!("a piece begins at byte {}, but {} bytes are staged", piece.offset, staged.size);
            return Err(refuse(ErrorCode::PreconditionFailed, sentence));
        }
        if size > 0 {
            let (extents, now_ms) =
                (self.add_extents(tx, BucketId(0), &Bytes::new(), &extents)?, tx.now.as_millis());
            append(tx, &mut staged, &extents)?;
            tx.put(t::ARRIVALS, key, &ObjectRow { crc32c: piece.crc32c, modified_ms: now_ms, ..staged });
            if self.vault().oldest_arrival_ms == 0 {
                self.change_vault(tx, |vault| vault.oldest_arrival_ms = now_ms);
            }
        }
        if piece.for_vault {
            self.spend(tx, &of.tenant, wire::Quantity { versions: 0, bytes: size });
        }
        Ok(Outcome::Done(true))
    }

    pub(super) fn has_old_arrivals(&self, now: Timestamp) -> bool {
        (1..now.as_millis().saturating_sub(UPLOAD_MS)).contains(&self.vault().oldest_arrival_ms)
    }

    pub(super) fn drop_old_arrival(&mut self, tx: &mut Tx<'_>) -> Result<()> {
        if !self.has_old_arrivals(self.retention_time()) {
            return Ok(());
        }
        let oldest = arrivals(tx, &t::whole_table())?.into_iter().next();
        self.change_vault(tx, |vault| {
            vault.oldest_arrival_ms = oldest.as_ref().map_or(0, |(_, row)| row.modified_ms)
        });
        match oldest {
            Some((key, row)) if self.has_old_arrivals(self.retention_time()) => {
                self.drop_arrival(tx, key, &row)
            }
            _ => Ok(()),
        }
    }

    fn drop_arrival(&mut self, tx: &mut Tx<'_>, key: Bytes, row: &ObjectRow) -> Result<()> {
        tx.delete(t::ARRIVALS, key);
        self.discard(tx, row).map(drop)
    }

    /// Below level 4, `apply` gives a version from the future an earlier time. So the leader refuses it before the proposal.
    ///
    /// # Errors
    ///
    /// The refusal of the import.
    pub fn check_import_times(
        &self,
        import: &wire::ImportVersions,
        wall: proto::Timestamp,
    ) -> Result<(), proto::Failure> {
        if import.is_restore || self.level() >= proto::Level::HISTORIES {
            return Ok(());
        }
        let now_ms = self.limit_time(wall).max(self.cluster_time()).as_millis();
        import.added.iter().flat_map(|arrival| &arrival.row).try_for_each(|row| check_time(row, now_ms))
    }

    pub(crate) fn import_versions(
        &mut self,
        tx: &mut Tx<'_>,
        import: wire::ImportVersions,
    ) -> Result<Outcome> {
        let (of, bucket) =
            (Collection::new(&import.tenant, &import.bucket), self.bucket(&import.tenant, &import.bucket)?);
        let keys: BTreeSet<_> =
            import.added.iter().flat_map(|it| &it.row).map(|row| &row.object().key).collect();
        check_batch(&import.added, import.added.len(), keys.len())?;
        // While versioning is suspended, each imported version of a key would replace the one before.
        let is_suspended = bucket.versioning() == Versioning::Suspended;
        if is_suspended && !import.is_restore && self.level() >= proto::Level::RULES_FOR_ALL {
            let sentence = format!("the versioning of {of} is suspended: enable it, and import again");
            return Err(refuse(ErrorCode::WrongBucketState, sentence));
        }
        let (id, now_ms) = (BucketId(bucket.id), tx.now.as_millis());
        let (mut checked, mut comes, mut goes) = (Vec::new(), Usage::default(), Usage::default());
        for mut arrival in import.added {
            let given = arrival.row.take().unwrap_or_default();
            check_version(&given)?;
            let (key, mut row) = (given.name().key, from_copy(&given));
            if !import.is_restore && self.level() >= proto::Level::HISTORIES {
                check_time(&given, now_ms)?;
            }
            (row.version, row.modified_ms) =
                (tx.version.0, if import.is_restore { now_ms } else { row.modified_ms.min(now_ms) });
            if row.is_missing {
                return Err(invalid(format!("the version of {} has no bytes", quoted(&key))));
            }
            if !import.is_restore && self.level() >= proto::Level::HISTORIES {
                row.arrived_ms = now_ms;
            }
            self.check_new_lock(bucket, row.s3.as_ref())?;
            if row.is_marker && bucket.versioning() == Versioning::Never {
                return Err(refuse(
                    ErrorCode::WrongBucketState,
                    format!("{of} has no versions, so it cannot have delete markers"),
                ));
            }
            let found = ObjectEntry::read(tx, id, &key)?;
            check_precondition(arrival.precondition.as_ref(), found.version())?;
            rechecks::check_plain_bucket(tx, self.level(), bucket, row.s3.as_ref())?;
            if import.is_restore || row.is_marker {
                self.check_tenant_key(&of.tenant, row.s3.as_ref())?;
            } else {
                self.check_encryption(&of.tenant, row.s3.as_ref())?;
            }
            row.s3 = rechecks::stored(row.s3);
            comes = comes.plus(Usage::object(row.size));
            goes = goes.plus(self.replaced(&tx.view(), id, &key, found.row.as_ref())?);
            checked.push((
                self.check_arrival(tx, &of, arrival, &row, self.profiles_of(bucket))?,
                key,
                found,
                row,
            ));
        }
        self.check_quota(id, comes, || Ok(goes))?;
        for (content, key, found, mut row) in checked {
            self.attach(tx, id, &key, &mut row, content)?;
            // An imported version keeps its date, and a restored one may only repeat an earlier decision.
            tx.decision_ms = match import.is_restore {
                true => row.decided_ms.min(now_ms),
                false if self.records_decisions() => now_ms,
                false => 0,
            };
            self.place_imported(tx, id, &key, found, row, import.is_restore)?;
        }
        Ok(Outcome::Done(true))
    }

    fn place_imported(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        found: ObjectEntry,
        row: ObjectRow,
        is_restore: bool,
    ) -> Result<()> {
        let continues_import = !is_restore && found.row.as_ref().is_some_and(|latest| latest.arrived_ms != 0);
        let known = tx.tally.losses.len();
        if row.is_marker {
            self.delete_version(tx, bucket, key, 0, false)?;
            let marker = numbered_version(&tx.view(), bucket, key, row.version)?.unwrap_or_default();
            rewrite_version(
                tx,
                bucket,
                key,
                &ObjectRow {
                    modified_ms: row.modified_ms,
                    arrived_ms: row.arrived_ms,
                    decided_ms: tx.decision_ms,
                    ..marker
                },
            )?;
        } else if is_restore {
            self.place(tx, bucket, key, found, row)?;
        } else {
            self.count_lock(tx, bucket, wire::Lock::default(), row.lock())?;
            self.place_as_it_is(tx, bucket, key, found, row)?;
        }
        if continues_import {
            tx.tally.losses.truncate(known);
        }
        Ok(())
    }
}

/// Rows of `arrivals`, by the time of their last piece.
fn arrivals(tx: &Tx<'_>, range: &KeyRange) -> Result<Vec<(Bytes, ObjectRow)>> {
    let rows = tx.scan(t::ARRIVALS, range, usize::MAX)?.into_iter();
    let mut rows = rows
        .map(|(key, value)| Ok((key, decode(t::ARRIVALS, value)?)))
        .collect::<Result<Vec<(_, ObjectRow)>>>()?;
    rows.sort_by_key(|(_, row)| row.modified_ms);
    Ok(rows)
}

/// The bytes of a version that have arrived.
///
/// # Errors
///
/// `InvalidRequest`; those of the store.
pub fn get_staged(kv: &dyn KvRead, get: &wire::GetStaged) -> Result<wire::GetStagedReply> {
    let key = keys::within(Collection::parse(&get.collection)?, &[&get.id]);
    let ObjectRow { size, crc32c, .. } = row(kv, t::ARRIVALS, &key)?.unwrap_or_default();
    Ok(wire::GetStagedReply { size, crc32c })
}
