//! Where the extents of an object are listed. An object that has few extents and does not share them lists them in its row.
//! Otherwise they are in the table `contents`, from which a reader takes only those that it needs, and which several objects may
//! share.

use std::ops::Range;

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use proto::{Level, wire};

use crate::db::error::{Result, corrupt};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::globals::bounds::work_of;
use crate::map::extents::bytes_of;
use crate::versions::VersionLayer;

/// Most extents in an object's row. With more, a page of a listing would be slow.
const IN_ROW_MAX: usize = 32;
/// Extents in one row of `contents`.
const PAGE: usize = 256;

impl VersionLayer {
    /// Lists the extents of a new object.
    pub(crate) fn list_extents(
        &self,
        tx: &mut Tx<'_>,
        object: &mut wire::ObjectRow,
        extents: Vec<wire::ExtentRef>,
    ) {
        if extents.len() <= IN_ROW_MAX || self.level() < Level::S3 {
            object.extents = extents;
        } else {
            object.content = add_content(tx, &extents, 1);
        }
    }

    /// Whether all extents of an object are stored with this profile.
    pub(crate) fn has_profile(
        &self,
        tx: &mut Tx<'_>,
        object: &wire::ObjectRow,
        profile: proto::ProfileId,
    ) -> Result<bool> {
        let mut extents = object.extents.clone();
        if !object.content.is_empty() {
            for (_, value) in tx.scan(t::CONTENTS, &t::rows_of_id(&object.content), usize::MAX)? {
                extents.extend(decode::<wire::ContentRow>(t::CONTENTS, value)?.extents);
            }
        }
        tx.work += extents.len();
        let extents = self.current_extents(&tx.view(), extents)?;
        let mut groups =
            extents.iter().filter_map(|extent| self.map().groups().get(&proto::GroupId(extent.group)));
        Ok(groups.all(|group| self.with_companion(profile).any(|own| own.id() == group.profile)))
    }

    /// Moves the extents of a version that is no longer reachable to the garbage, unless another object shares them. Returns the
    /// number of extents that were moved.
    pub(crate) fn discard(&mut self, tx: &mut Tx<'_>, object: &wire::ObjectRow) -> Result<usize> {
        tx.work += work_of(object);
        self.retire_extents(tx, &object.extents)?;
        let mut retired = object.extents.len();
        if object.content.is_empty() {
            return Ok(retired);
        }
        let head = head(tx, &object.content)?;
        if head.objects > 1 {
            let objects = head.objects - 1;
            tx.put(t::CONTENTS, t::content_key(&object.content, 0), &wire::ContentRow { objects, ..head });
            return Ok(retired);
        }
        for (key, value) in tx.scan(t::CONTENTS, &t::rows_of_id(&object.content), usize::MAX)? {
            let page: wire::ContentRow = decode(t::CONTENTS, value)?;
            self.retire_extents(tx, &page.extents)?;
            retired = retired.saturating_add(page.extents.len());
            tx.delete(t::CONTENTS, key);
        }
        Ok(retired)
    }
}

/// Appends extents to the content of a row that does not share it. A row without a content gets one.
pub(crate) fn append(
    tx: &mut Tx<'_>,
    object: &mut wire::ObjectRow,
    extents: &[wire::ExtentRef],
) -> Result<(), StorageError> {
    if object.content.is_empty() {
        object.content = add_content(tx, extents, 1);
    } else {
        let key = t::content_key(&object.content, object.size);
        let last = tx.row::<wire::ContentRow>(t::CONTENTS, &key)?.unwrap_or_default().extents;
        tx.delete(t::CONTENTS, key);
        add_pages(
            tx,
            &object.content,
            object.size.saturating_sub(bytes_of(&last)),
            &[&last, extents].concat(),
        );
    }
    object.size = object.size.saturating_add(bytes_of(extents));
    Ok(())
}

fn head(tx: &Tx<'_>, content: &[u8]) -> Result<wire::ContentRow, StorageError> {
    let head = tx.row(t::CONTENTS, &t::content_key(content, 0))?;
    head.ok_or_else(|| corrupt("the extents of an object are not listed"))
}

/// The id of a content is the command's version, and a number within the command.
fn add_content(tx: &mut Tx<'_>, extents: &[wire::ExtentRef], objects: u32) -> Bytes {
    let content = Bytes::from([tx.version.0.to_be_bytes(), tx.contents.to_be_bytes()].concat());
    tx.contents += 1;
    tx.put(
        t::CONTENTS,
        t::content_key(&content, 0),
        &wire::ContentRow { objects, extents: Vec::new(), payer: tx.payer },
    );
    add_pages(tx, &content, 0, extents);
    content
}

fn add_pages(tx: &mut Tx<'_>, content: &[u8], start: u64, extents: &[wire::ExtentRef]) {
    let mut end = start;
    for page in extents.chunks(PAGE) {
        end = end.saturating_add(bytes_of(page));
        let row = wire::ContentRow { objects: 0, extents: page.to_vec(), payer: tx.payer };
        tx.put(t::CONTENTS, t::content_key(content, end), &row);
    }
}

/// The extents of an object from the one with byte `from` on, and their place in the object. Returns at least `max` extents if
/// there are that many.
pub(crate) fn extents_from(
    kv: &dyn KvRead,
    object: &wire::ObjectRow,
    from: u64,
    max: usize,
) -> Result<(Range<u64>, Vec<wire::ExtentRef>), StorageError> {
    let mut found = Vec::new();
    let mut start = 0_u64;
    if object.content.is_empty() {
        for extent in &object.extents {
            if found.is_empty() && start.saturating_add(extent.length) <= from {
                start = start.saturating_add(extent.length);
            } else if found.len() < max {
                found.push(extent.clone());
            }
        }
    } else {
        let rows =
            t::rows_of_id(&object.content).from(&t::content_key(&object.content, from.saturating_add(1)));
        let pages = max.div_ceil(PAGE).max(1);
        for (key, value) in kv.scan(t::CONTENTS, &rows, Order::Ascending, pages)? {
            let page: wire::ContentRow = decode(t::CONTENTS, value)?;
            if found.is_empty() {
                start = t::content_of(&key)?.1.saturating_sub(bytes_of(&page.extents));
            }
            found.extend(page.extents);
        }
    }
    if found.is_empty() {
        // Nothing lies behind the end of the object.
        start = object.size;
    }
    let end = start.saturating_add(bytes_of(&found));
    Ok((start..end, found))
}

/// Shares the extents of an object with another key. Both rows may change.
pub(crate) fn share(
    tx: &mut Tx<'_>,
    from: &mut wire::ObjectRow,
    to: &mut wire::ObjectRow,
) -> Result<(), StorageError> {
    if from.extents.is_empty() && from.content.is_empty() {
        to.inline = from.inline.clone();
        return Ok(());
    }
    if from.content.is_empty() {
        from.content = add_content(tx, &std::mem::take(&mut from.extents), 2);
    } else {
        let head = head(tx, &from.content)?;
        let objects = head.objects.saturating_add(1);
        tx.put(t::CONTENTS, t::content_key(&from.content, 0), &wire::ContentRow { objects, ..head });
    }
    to.content = from.content.clone();
    Ok(())
}
