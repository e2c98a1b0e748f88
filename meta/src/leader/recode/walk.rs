//! Visits the extents of a profile or of a bucket, a few at a time.

use std::collections::BTreeSet;

use env::{KeyRange, KvRead, Order, StorageError, Table};
use proto::{ExtentId, GroupId, wire};
use state::MetaState;
use state::db::tables as t;
use state::db::tx::decode;
use state::features::recode::{self, Source};

/// The position of one pass.
pub(super) enum Walk {
    /// The last visited extent of each group. The oldest extents come first, so that the segments of the disks empty as a whole.
    Groups(BTreeSet<(ExtentId, GroupId)>),
    /// The rows that are left, the next ones last. Rows move from uploads to objects, older versions and deleted versions, and the
    /// walk follows them in this order.
    Rows(Vec<(Table, KeyRange)>),
}

impl Walk {
    pub(super) fn new(state: &MetaState, source: Source) -> Self {
        match source {
            Source::Profile(id) => {
                let groups = recode::groups_of(state, id).filter(|group| state.current_bytes(group.id) > 0);
                Self::Groups(groups.map(|group| (ExtentId(0), group.id)).collect())
            }
            Source::Bucket(id) => {
                let deleted = state
                    .names_of(id)
                    .map(|(tenant, name)| (t::DELETED, KeyRange::prefix(&t::deleted_of(tenant, name))));
                let others =
                    [t::VERSIONS, t::OBJECTS, t::OPEN_UPLOADS].map(|table| (table, t::rows_of(id.0)));
                Self::Rows(deleted.into_iter().chain(others).collect())
            }
        }
    }

    pub(super) fn is_done(&self) -> bool {
        match self {
            Self::Groups(groups) => groups.is_empty(),
            Self::Rows(ranges) => ranges.is_empty(),
        }
    }

    /// The extents of at most `rows_max` further rows. Some may be recoded already.
    pub(super) fn step(
        &mut self,
        state: &MetaState,
        kv: &dyn KvRead,
        rows_max: usize,
    ) -> Result<Vec<wire::ExtentRef>, StorageError> {
        let mut found = Vec::new();
        match self {
            Self::Groups(groups) => {
                let Some((mut last, group)) = groups.pop_first() else { return Ok(found) };
                let range = t::rows_of(group.0).after(&t::extent_key(group, last));
                for (key, value) in kv.scan(t::EXTENTS, &range, Order::Ascending, rows_max)? {
                    last = t::extent_of(&key)?.1;
                    let length = decode::<wire::ExtentRow>(t::EXTENTS, value)?.length;
                    found.push(wire::ExtentRef { id: last.to_wire(), group: group.0, length });
                }
                if found.len() == rows_max {
                    groups.insert((last, group));
                }
                Ok(found)
            }
            Self::Rows(ranges) => {
                let Some((table, range)) = ranges.pop() else { return Ok(found) };
                let rows = kv.scan(table, &range, Order::Ascending, rows_max)?;
                // The rest of this range comes after the rows that these rows lead to.
                if let Some((last, _)) = rows.last()
                    && rows.len() == rows_max
                {
                    ranges.push((table, range.after(last)));
                }
                for (key, value) in rows {
                    match table {
                        t::OPEN_UPLOADS => {
                            ranges.push((t::PARTS, t::rows_of_id(&t::open_upload_of(&key)?.1.to_bytes())))
                        }
                        t::PARTS => found.extend(decode::<wire::PartRow>(table, value)?.extents),
                        t::CONTENTS => found.extend(decode::<wire::ContentRow>(table, value)?.extents),
                        _ => {
                            let row: wire::ObjectRow = decode(table, value)?;
                            if !row.content.is_empty() {
                                ranges.push((t::CONTENTS, t::rows_of_id(&row.content)));
                            }
                            found.extend(row.extents);
                        }
                    }
                }
                state.current_extents(kv, found)
            }
        }
    }
}
