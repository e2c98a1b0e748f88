//! Double-entry bookkeeping of one command: each change on one side has its counterpart on the other.
//!
//! | one side | the other side |
//! | --- | --- |
//! | extents that objects, parts, shared contents and forwarding rows name | rows of extents, and forwarding rows of released ones |
//! | objects that have a shared content | the number that the content counts |
//! | rows of objects, versions, parts, extents and garbage | counters of buckets and of the cluster |

use std::collections::BTreeMap;

use bytes::Bytes;
use env::StorageError;
use proto::{BucketId, ExtentId, GroupId, wire};

use crate::checks::rows;
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::extents::extent_id;
use crate::map::forwarding::old_of;
use crate::sites::SiteLayer;

/// The changes of a bucket's counters by its rows. They are negative when the bucket loses rows.
#[derive(Debug, Default, PartialEq)]
struct BucketRows {
    objects: i128,
    bytes: i128,
    older_versions: i128,
    older_bytes: i128,
    upload_objects: i128,
}

/// The changes by all rows of the command. They are negative when rows are removed.
#[derive(Default)]
struct Books {
    /// For each extent: bytes that its owners gain, less the bytes that its own row gains.
    extents: BTreeMap<(GroupId, ExtentId), i128>,
    /// For each content: objects that gain it, less the gain of the content's own counter.
    contents: BTreeMap<Bytes, i128>,
    buckets: BTreeMap<BucketId, BucketRows>,
    objects: i128,
    object_bytes: i128,
    deleted_versions: i128,
    deleted_bytes: i128,
    part_bytes: i128,
    extent_rows: i128,
    extents_incomplete: i128,
    slots_missing: i128,
    garbage_rows: i128,
}

/// The row before and the row after the change, each with its sign.
fn sides<M>(before: Option<M>, after: Option<M>) -> impl Iterator<Item = (i128, M)> {
    before.map(|row| (-1, row)).into_iter().chain(after.map(|row| (1, row)))
}

/// Checks all changed rows, and that both sides of the books agree.
pub(super) fn check(state: &SiteLayer, before: &wire::Totals, tx: &Tx<'_>) -> Result<(), StorageError> {
    let mut books = Books::default();
    books.enter_objects(state, tx)?;
    books.enter_parts(tx)?;
    books.enter_uploads(tx)?;
    books.enter_contents(tx)?;
    books.enter_forwardings(tx)?;
    books.enter_extents(state, tx)?;
    books.enter_garbage(state, tx)?;
    books.settle_owners()?;
    books.settle_buckets(state, tx)?;
    books.settle_totals(before, &state.totals)
}

impl Books {
    fn enter_objects(&mut self, state: &SiteLayer, tx: &Tx<'_>) -> Result<(), StorageError> {
        for table in [t::OBJECTS, t::VERSIONS, t::DELETED, t::COPIES, t::ARRIVALS] {
            tx.for_each_change(table, |key, before: Option<wire::ObjectRow>, after| {
                if let Some(row) = &after {
                    rows::check_object(tx, key, row)?;
                    if table == t::OBJECTS || table == t::VERSIONS {
                        rows::check_lock(state, key, row)?;
                    }
                }

                for (sign, row) in sides(before, after) {
                    self.own(&row.extents, sign)?;
                    if !row.content.is_empty() {
                        *self.contents.entry(row.content).or_default() += sign;
                    }
                    if table == t::DELETED {
                        self.deleted_versions += sign;
                        self.deleted_bytes += sign * i128::from(row.size);
                    }
                    if table != t::OBJECTS && table != t::VERSIONS {
                        continue;
                    }
                    let bucket = self.buckets.entry(BucketId(t::number_of(key)?)).or_default();
                    let (count, bytes) = if table == t::OBJECTS {
                        self.objects += sign;
                        self.object_bytes += sign * i128::from(row.size);
                        (&mut bucket.objects, &mut bucket.bytes)
                    } else {
                        (&mut bucket.older_versions, &mut bucket.older_bytes)
                    };
                    *count += sign;
                    *bytes += sign * i128::from(row.size);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn enter_uploads(&mut self, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::UPLOADS, |key, before: Option<wire::UploadRow>, after| {
            for (sign, row) in sides(before.as_ref(), after.as_ref()) {
                self.buckets.entry(BucketId(row.bucket)).or_default().upload_objects +=
                    sign * i128::from(row.quota_objects);
            }
            rows::check_upload(tx, key, before, after)
        })
    }

    fn enter_parts(&mut self, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::PARTS, |key, before: Option<wire::PartRow>, after| {
            if let Some(row) = &after {
                rows::check_part(key, row)?;
            }
            for (sign, row) in sides(before, after) {
                self.own(&row.extents, sign)?;
                self.part_bytes += sign * i128::from(row.size);
            }
            Ok(())
        })
    }

    fn enter_contents(&mut self, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::CONTENTS, |key, before: Option<wire::ContentRow>, after| {
            let (content, _) = t::content_of(key)?;
            for (sign, row) in sides(before, after) {
                self.own(&row.extents, sign)?;
                *self.contents.entry(content.clone()).or_default() -= sign * i128::from(row.objects);
            }
            Ok(())
        })
    }

    fn enter_forwardings(&mut self, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::RECODED, |key, before: Option<wire::ForwardingRow>, after| {
            for (sign, row) in sides(before, after) {
                self.own(&row.new, sign)?;
                if !row.keeps_old {
                    self.own(&[old_of(key, &row)?], -sign)?;
                }
            }
            Ok(())
        })
    }

    fn own(&mut self, extents: &[wire::ExtentRef], sign: i128) -> Result<(), StorageError> {
        for extent in extents {
            let bytes = self.extents.entry((GroupId(extent.group), extent_id(extent)?)).or_default();
            *bytes += sign * i128::from(extent.length);
        }
        Ok(())
    }

    fn enter_extents(&mut self, state: &SiteLayer, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::EXTENTS, |key, before: Option<wire::ExtentRow>, after| {
            rows::check_extent(state, tx, key, before.as_ref(), after.as_ref())?;
            let bytes = self.extents.entry(t::extent_of(key)?).or_default();
            for (sign, row) in sides(before, after) {
                *bytes -= sign * i128::from(row.length);
                self.extent_rows += sign;
                self.extents_incomplete += sign * i128::from(row.missing != 0);
                self.slots_missing += sign * i128::from(row.missing.count_ones());
            }
            Ok(())
        })
    }

    fn enter_garbage(&mut self, state: &SiteLayer, tx: &Tx<'_>) -> Result<(), StorageError> {
        tx.for_each_change(t::GARBAGE, |key, before: Option<wire::GarbageRow>, after| {
            if let Some(row) = &after {
                rows::check_garbage(state, tx, key, before.as_ref(), row)?;
            }
            self.garbage_rows += sides(before, after).map(|(sign, _)| sign).sum::<i128>();
            Ok(())
        })
    }

    fn settle_owners(&self) -> Result<(), StorageError> {
        if let Some(((group, extent), bytes)) = self.extents.iter().find(|(_, bytes)| **bytes != 0) {
            let values = format_args!(
                "the owners of extent {extent} of group {group} gain {bytes} bytes more than its own row does"
            );
            return Err(Invariant::ExtentOwner.broken(values));
        }
        if let Some((content, objects)) = self.contents.iter().find(|(_, objects)| **objects != 0) {
            let values = format_args!("{objects} objects more gain the content {content:x} than it counts");
            return Err(Invariant::ContentObjects.broken(values));
        }
        Ok(())
    }

    /// Checks the counters of the changed buckets. A removed bucket has no counters any more.
    fn settle_buckets(&mut self, state: &SiteLayer, tx: &Tx<'_>) -> Result<(), StorageError> {
        let (mut parts_before, mut parts_after) = (0_u64, 0_u64);
        tx.for_each_change(t::BUCKETS, |key, before: Option<wire::BucketRow>, after| {
            let id = BucketId(t::number_of(key)?);
            let rows = self.buckets.remove(&id).unwrap_or_default();
            let before = before.unwrap_or_default();
            // One step of a restore may abort the uploads of a bucket, and remove it.
            parts_before = parts_before.saturating_add(before.upload_bytes);
            let Some(after) = after else { return Ok(()) };
            rows::check_bucket(state, &before, &after)?;
            parts_after = parts_after.saturating_add(after.upload_bytes);
            let counters = [
                ("objects", before.objects, rows.objects, after.objects),
                ("bytes", before.bytes, rows.bytes, after.bytes),
                ("older versions", before.older_versions, rows.older_versions, after.older_versions),
                ("bytes of older versions", before.older_bytes, rows.older_bytes, after.older_bytes),
                ("objects of uploads", before.upload_objects, rows.upload_objects, after.upload_objects),
            ];
            check_counters(format_args!("bucket {id}"), &counters)
        })?;
        if let Some((id, rows)) = self.buckets.iter().find(|(_, rows)| **rows != BucketRows::default()) {
            let values =
                format_args!("the counters of bucket {id} do not change, and its rows gain {rows:?}");
            return Err(Invariant::Counters.broken(values));
        }
        let counters = [("bytes of parts", parts_before, self.part_bytes, parts_after)];
        check_counters("all buckets together", &counters)
    }

    fn settle_totals(&self, before: &wire::Totals, after: &wire::Totals) -> Result<(), StorageError> {
        let counters = [
            ("objects", before.objects, self.objects, after.objects),
            ("bytes of objects", before.object_bytes, self.object_bytes, after.object_bytes),
            ("deleted versions", before.deleted_versions, self.deleted_versions, after.deleted_versions),
            ("bytes of deleted versions", before.deleted_bytes, self.deleted_bytes, after.deleted_bytes),
            ("extents", before.extents, self.extent_rows, after.extents),
            (
                "incomplete extents",
                before.extents_incomplete,
                self.extents_incomplete,
                after.extents_incomplete,
            ),
            ("missing slots", before.slots_missing, self.slots_missing, after.slots_missing),
            ("rows of garbage", before.garbage_extents, self.garbage_rows, after.garbage_extents),
        ];
        check_counters("the cluster", &counters)
    }
}

/// Checks counters. Each has a name, its value before the command, the change by the rows, and its present value.
fn check_counters(
    of: impl std::fmt::Display,
    counters: &[(&str, u64, i128, u64)],
) -> Result<(), StorageError> {
    let is_wrong =
        |(_, before, gain, after): &&(&str, u64, i128, u64)| i128::from(*before) + gain != i128::from(*after);
    let Some((name, before, gain, after)) = counters.iter().find(is_wrong) else { return Ok(()) };
    let values = format_args!("{of} had {before} {name}, gains {gain} by its rows, and counts {after}");
    Err(Invariant::Counters.broken(values))
}
