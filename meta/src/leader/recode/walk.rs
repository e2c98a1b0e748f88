//! Visits the extents of a profile or of a bucket, a few at a time.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, StorageError, Table};
use proto::{ExtentId, GroupId, wire};
use state::MetaState;
use state::db::tables as t;
use state::db::tx::{decode, row};
use state::features::recode::{self, Source};

/// The position of one pass.
pub(super) enum Walk {
    /// The last visited extent of each group. The oldest extents come first, so that the segments of the disks empty as a whole.
    Groups(BTreeSet<(ExtentId, GroupId)>),
    /// The rows that are left, the next ones last. Rows move from uploads to objects, older versions and deleted versions, and the
    /// walk follows them in this order.
    Rows(Vec<Rows>),
}

/// The extents that one step has passed.
#[derive(Default)]
pub(super) struct Passed {
    /// Some may be recoded already.
    pub(super) extents: Vec<wire::ExtentRef>,
    /// The id of their content, if several versions share it. Only the walk of a bucket knows that.
    pub(super) shared_content: Option<Bytes>,
    /// The rows that the step has read, and the bytes of the versions and parts among them.
    pub(super) rows: usize,
    pub(super) object_bytes: u64,
}

/// Rows that a walk still has to read.
pub(super) struct Rows {
    table: Table,
    range: KeyRange,
    shared_content: Option<Bytes>,
}

impl Rows {
    fn new(table: Table, range: KeyRange) -> Self {
        Self { table, range, shared_content: None }
    }

    fn of_content(kv: &dyn KvRead, content: Bytes) -> Result<Self, StorageError> {
        let head: Option<wire::ContentRow> = row(kv, t::CONTENTS, &t::content_key(&content, 0))?;
        let is_shared = head.is_some_and(|head| head.objects > 1);
        Ok(Self {
            table: t::CONTENTS,
            range: t::rows_of_id(&content),
            shared_content: is_shared.then_some(content),
        })
    }
}

impl Walk {
    pub(super) fn new(state: &MetaState, source: Source) -> Self {
        match source {
            Source::Profile(id) => {
                let groups = recode::groups_of(state, id).filter(|group| state.current_bytes(group.id) > 0);
                Self::Groups(groups.map(|group| (ExtentId(0), group.id)).collect())
            }
            Source::Bucket(id) => {
                let deleted = state.names_of(id).map(|(tenant, name)| {
                    Rows::new(t::DELETED, KeyRange::prefix(&t::deleted_of(tenant, name)))
                });
                let others = [t::VERSIONS, t::OBJECTS, t::OPEN_UPLOADS]
                    .map(|table| Rows::new(table, t::rows_of(id.0)));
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

    /// Reads at most `rows_max` further rows.
    pub(super) fn step(
        &mut self,
        state: &MetaState,
        kv: &dyn KvRead,
        rows_max: usize,
    ) -> Result<Passed, StorageError> {
        let mut found = Vec::new();
        match self {
            Self::Groups(groups) => {
                let Some((mut last, group)) = groups.pop_first() else { return Ok(Passed::default()) };
                let range = t::rows_of(group.0).after(&t::extent_key(group, last));
                for (key, value) in kv.scan(t::EXTENTS, &range, Order::Ascending, rows_max)? {
                    last = t::extent_of(&key)?.1;
                    let length = decode::<wire::ExtentRow>(t::EXTENTS, value)?.length;
                    found.push(wire::ExtentRef { id: last.to_wire(), group: group.0, length });
                }
                if found.len() == rows_max {
                    groups.insert((last, group));
                }
                Ok(Passed { rows: found.len(), extents: found, ..Passed::default() })
            }
            Self::Rows(ranges) => {
                let Some(Rows { table, range, shared_content }) = ranges.pop() else {
                    return Ok(Passed::default());
                };
                let rows = kv.scan(table, &range, Order::Ascending, rows_max)?;
                // The rest of this range comes after the rows that these rows lead to.
                if let Some((last, _)) = rows.last()
                    && rows.len() == rows_max
                {
                    ranges.push(Rows {
                        table,
                        range: range.after(last),
                        shared_content: shared_content.clone(),
                    });
                }
                let mut passed = Passed { rows: rows.len(), shared_content, ..Passed::default() };
                for (key, value) in rows {
                    match table {
                        t::OPEN_UPLOADS => ranges
                            .push(Rows::new(t::PARTS, t::rows_of_id(&t::open_upload_of(&key)?.1.to_bytes()))),
                        t::PARTS => {
                            let part: wire::PartRow = decode(table, value)?;
                            passed.object_bytes = passed.object_bytes.saturating_add(part.size);
                            found.extend(part.extents);
                        }
                        t::CONTENTS => found.extend(decode::<wire::ContentRow>(table, value)?.extents),
                        _ => {
                            let row: wire::ObjectRow = decode(table, value)?;
                            passed.object_bytes = passed.object_bytes.saturating_add(row.size);
                            if !row.content.is_empty() {
                                ranges.push(Rows::of_content(kv, row.content)?);
                            }
                            found.extend(row.extents);
                        }
                    }
                }
                passed.extents = state.current_extents(kv, found)?;
                Ok(passed)
            }
        }
    }
}
