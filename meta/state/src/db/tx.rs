//! Typed rows over a store and its pending changes.

use std::cell::RefCell;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};
use proto::prost::Message;
use proto::{CommandId, InvalidInput, Timestamp, Version, wire};

use crate::db::error::{Result, corrupt};
use crate::db::gaps::{Gaps, SkippingView};
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tally::Tally;
use crate::db::touched_rows::{self, TouchedRows};

/// Rows that one scan reads where a whole range is walked.
pub(crate) const CHUNK: usize = 1024;

/// One command's view of the state: reads see the store and all pending changes, and writes are added to the pending changes.
pub(crate) struct Tx<'a> {
    kv: &'a dyn KvRead,
    pending: &'a mut Pending,
    touched: TouchedRows,
    /// `apply` lends the gaps of the state to its transaction.
    pub(crate) gaps: RefCell<Gaps>,
    /// The version that the command creates, which is its place in the log plus `Totals::version_base`.
    pub(crate) version: Version,
    /// Cluster time.
    pub(crate) now: Timestamp,
    /// The sender of the request, if the action is recorded in the audit log or changes a tenant.
    pub(crate) caller: Option<wire::Holder>,
    /// The access key for which a gateway has sent the request, or nothing.
    pub(crate) access_key: String,
    /// The member for whom the portal acts, or nothing.
    pub(crate) person: String,
    /// The id of the [author](crate::tenants::authors) of the command's changes. It is 0 below level 5.
    pub(crate) author: u64,
    /// The time of the decision that the command repeats for a recovery. It is 0 for a decision of its own, and below level 5.
    pub(crate) decision_ms: u64,
    /// The leader has found that the command's tenant has too many deleted bytes.
    pub(crate) lacks_room: bool,
    pub(crate) tally: Tally,
    /// The notices that the command has left so far, in their order.
    pub(crate) notices: Vec<Notice>,
    /// The number of contents that the command has made.
    pub(crate) contents: u64,
    /// The work of the command so far, in extents. It decides where a batch ends, so it may change only with a new level.
    pub(crate) work: usize,
    /// The bucket and the new end of a retention, if the command has only made it longer.
    pub(crate) extension: Option<(String, u64)>,
    /// The id of the tenant that is [charged](crate::tenants::charges) for new rows, or 0.
    pub(crate) payer: u32,
    /// The handler has answered from the rows of earlier commands, and changed nothing. A repeat gets the same answer from them.
    pub(crate) needs_no_stored_reply: bool,
    /// The number of rows that the command has written or removed, in any table.
    pub(crate) rows_written: u64,
    /// The bytes of their keys and values.
    pub(crate) bytes_written: u64,
}

/// A row that a command has made, changed or removed.
pub(crate) struct Change<'a> {
    pub(crate) table: Table,
    pub(crate) key: &'a Bytes,
    pub(crate) before: Option<&'a Bytes>,
    pub(crate) after: Option<&'a Bytes>,
}

/// A fact that matters to a layer above the one that has caused it. A layer cannot call upwards, so it leaves a notice in the
/// transaction, and a later step of [`apply`](crate::apply) delivers it.
pub(crate) enum Notice {
    /// A program or an operator has changed a tenant. Its members see that in the portal.
    Changed { tenant: String, event: wire::Event },
    /// A tenant is removed or erased. Nobody may enter the portal with its memberships any more.
    MembersEnd { tenant: String },
}

impl<'a> Tx<'a> {
    /// Only the state machine makes transactions, so no other code can call a handler.
    pub(crate) fn new(kv: &'a dyn KvRead, pending: &'a mut Pending, index: u64, now: Timestamp) -> Self {
        Self {
            kv,
            pending,
            touched: TouchedRows::default(),
            gaps: RefCell::default(),
            version: Version(index),
            now,
            caller: None,
            access_key: String::new(),
            person: String::new(),
            author: 0,
            decision_ms: 0,
            lacks_room: false,
            tally: Tally::default(),
            notices: Vec::new(),
            contents: 0,
            work: 0,
            extension: None,
            payer: 0,
            needs_no_stored_reply: false,
            rows_written: 0,
            bytes_written: 0,
        }
    }

    /// The store with all pending changes.
    pub(crate) fn view(&self) -> SkippingView<'_> {
        SkippingView { rows: self.pending.over(self.kv), gaps: &self.gaps }
    }

    pub(crate) fn row<M: Message + Default>(
        &self,
        table: Table,
        key: &[u8],
    ) -> Result<Option<M>, StorageError> {
        self.get(table, key)?.map(|value| decode(table, value)).transpose()
    }

    /// The value of a row.
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.touched.get(table, key, || self.view().get(table, key))
    }

    pub(crate) fn put(&mut self, table: Table, key: Bytes, row: &impl Message) {
        self.put_bytes(table, key, row.encode_to_vec().into());
    }

    pub(crate) fn put_bytes(&mut self, table: Table, key: Bytes, value: Bytes) {
        self.gaps.get_mut().split(table, &key);
        self.set(table, key, Some(value));
    }

    pub(crate) fn delete(&mut self, table: Table, key: Bytes) {
        self.set(table, key, None);
    }

    /// Notes the gap at the beginning of a range, where a row was just deleted. Neighbouring gaps join, so that no later scan meets
    /// a long run of tombstones, whatever the order of the deletions.
    pub(crate) fn note_gap(&self, table: Table, range: &KeyRange) -> Result<(), StorageError> {
        self.view().scan(table, range, Order::Ascending, 1).map(drop)
    }

    fn set(&mut self, table: Table, key: Bytes, value: Option<Bytes>) {
        self.rows_written += 1;
        self.bytes_written += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64;
        let pending = self.pending.set(table, key.clone(), value.clone());
        self.touched.record_change(table, key, pending, value);
    }

    /// Calls `visit` with each tracked row that differs from what it was before the command.
    pub(crate) fn for_each_changed_row(
        &self,
        mut visit: impl FnMut(Change<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.touched.for_each_change(self.kv, |table, key, before, after| {
            if before == after {
                return Ok(());
            }
            visit(Change { table, key, before, after })
        })
    }

    /// Whether the command has changed rows that the invariants are about.
    pub(crate) fn has_changes(&self) -> bool {
        self.touched.has_changes()
    }

    /// Calls `visit` with each row that the command has changed in a table that the invariants are about: its key, the row as it
    /// was before the command, and the row as it is now.
    pub(crate) fn for_each_change<M: Message + Default>(
        &self,
        table: Table,
        mut visit: impl FnMut(&Bytes, Option<M>, Option<M>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        for (key, before) in self.touched.changes(self.kv, table)? {
            let after = self.view().get(table, &key)?;
            if before != after {
                let parse = |row: Option<Bytes>| row.map(|row| decode(table, row)).transpose();
                visit(&key, parse(before)?, parse(after)?)?;
            }
        }
        Ok(())
    }

    /// Whether a bucket, its settings, an object or an upload is different from what it was before the command.
    pub(crate) fn has_effect(&self) -> Result<bool, StorageError> {
        for table in touched_rows::TABLES {
            for (key, before) in self.touched.changes(self.kv, table)? {
                if before != self.view().get(table, &key)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    pub(crate) fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.view().scan(table, range, Order::Ascending, limit)?;
        rows.iter().for_each(|(key, value)| self.touched.record_read(table, key, value));
        Ok(rows)
    }
}

/// A row, if there is one.
///
/// # Errors
///
/// Those of the store, and of [`decode`].
pub fn row<M: Message + Default>(
    kv: &dyn KvRead,
    table: Table,
    key: &[u8],
) -> Result<Option<M>, StorageError> {
    kv.get(table, key)?.map(|value| decode(table, value)).transpose()
}

/// The message in a row's value.
///
/// # Errors
///
/// `Corrupt` when the row does not parse, or has fields of a later version.
pub fn decode<M: Message + Default>(table: Table, value: Bytes) -> Result<M, StorageError> {
    let length = value.len();
    let row = M::decode(value)
        .map_err(|error| corrupt(format!("a row of {table} does not parse")).because(error))?;
    // Fields that this version does not know would be lost when the row is written again.
    if row.encoded_len() == length {
        return Ok(row);
    }
    Err(corrupt(format!("a row of {table} has fields that this version does not know: upgrade this server")))
}

/// Calls `visit` with each row of `range`, in order, a chunk at a time.
pub(crate) fn for_each_row(
    kv: &dyn KvRead,
    table: Table,
    mut range: KeyRange,
    mut visit: impl FnMut(Bytes, Bytes) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    loop {
        let rows = kv.scan(table, &range, Order::Ascending, CHUNK)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        range = range.after(last);
        let full = rows.len() >= CHUNK;
        for (key, value) in rows {
            visit(key, value)?;
        }
        if !full {
            return Ok(());
        }
    }
}

pub(crate) fn load_rows<M, F>(kv: &dyn KvRead, table: Table, mut put: F) -> Result<(), StorageError>
where
    M: Message + Default,
    F: FnMut(M) -> Result<(), InvalidInput>,
{
    for_each_row(kv, table, t::whole_table(), |_, value| {
        put(decode(table, value)?)
            .map_err(|error| corrupt(format!("a row of {table} is wrong")).because(error))
    })
}

/// The first id in a table whose keys are the ids of commands. These ids begin with their time.
pub(crate) fn oldest_id(kv: &dyn KvRead, table: Table) -> Result<Option<CommandId>, StorageError> {
    let first = kv.scan(table, &t::whole_table(), Order::Ascending, 1)?;
    first.first().map(|(key, _)| t::command_of(key)).transpose()
}
