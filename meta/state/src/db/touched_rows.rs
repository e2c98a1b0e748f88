//! Rows that a command has read or changed, with their values before the command. The [`invariants`](crate::checks) need
//! these values, and no row is read from the store twice.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use env::{KvRead, StorageError, Table};

use crate::db::tables as t;

/// Tables that the invariants are about, and that tenants change.
pub(crate) const TABLES: [Table; 13] = [
    t::BUCKETS,
    t::BUCKET_SETTINGS,
    t::OBJECTS,
    t::VERSIONS,
    t::DELETED,
    t::COPIES,
    t::ARRIVALS,
    t::UPLOADS,
    t::PARTS,
    t::CONTENTS,
    t::EXTENTS,
    t::GARBAGE,
    t::RECODED,
];

/// Further tables that are tracked, because their rows are [charged](crate::tenants::charges) to tenants.
const ONLY_CHARGED: [Table; 4] = [t::COMMANDS, t::AUDIT, t::FEED, t::PORTAL];

fn is_tracked(table: Table) -> bool {
    TABLES.contains(&table) || ONLY_CHARGED.contains(&table)
}

/// The rows that a command has touched in the tracked tables.
#[derive(Debug, Default)]
pub(crate) struct TouchedRows(RefCell<BTreeMap<(Table, Bytes), Row>>);

#[derive(Debug)]
struct Row {
    before: Before,
    /// The latest change by the command, in which `None` is a removal.
    change: Option<Option<Bytes>>,
}

/// The value of a row before the command.
#[derive(Debug)]
enum Before {
    /// The value is known; `None` when there was no row.
    Known(Option<Bytes>),
    /// The command changed the row without reading it, and no earlier command has a pending change of it. So the store still has
    /// the value.
    Stored,
}

impl Before {
    /// The invariants, the charges and the cost all ask for the value, so it is kept once it has been read.
    fn value(&mut self, store: &dyn KvRead, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let value = match self {
            Self::Known(value) => return Ok(value.clone()),
            Self::Stored => store.get(table, key)?,
        };
        *self = Self::Known(value.clone());
        Ok(value)
    }
}

impl TouchedRows {
    /// The value of a row: the recorded value when the command has not changed the row, else the result of `read`.
    pub(crate) fn get(
        &self,
        table: Table,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, StorageError>,
    ) -> Result<Option<Bytes>, StorageError> {
        if !is_tracked(table) {
            return read();
        }
        match self.0.borrow_mut().entry((table, Bytes::copy_from_slice(key))) {
            Entry::Occupied(row) => match row.get() {
                Row { before: Before::Known(value), change: None } => Ok(value.clone()),
                _ => read(),
            },
            Entry::Vacant(row) => {
                let value = read()?;
                row.insert(Row { before: Before::Known(value.clone()), change: None });
                Ok(value)
            }
        }
    }

    /// Notes a row that the command has read.
    pub(crate) fn record_read(&self, table: Table, key: &Bytes, value: &Bytes) {
        if is_tracked(table) {
            let row = || Row { before: Before::Known(Some(value.clone())), change: None };
            self.0.borrow_mut().entry((table, key.clone())).or_insert_with(row);
        }
    }

    /// Notes a row that the command changes. `pending` is the change by earlier commands that is not written yet.
    pub(crate) fn record_change(
        &mut self,
        table: Table,
        key: Bytes,
        pending: Option<Option<Bytes>>,
        value: Option<Bytes>,
    ) {
        if is_tracked(table) {
            let before = pending.map_or(Before::Stored, Before::Known);
            let row = Row { before, change: None };
            self.0.get_mut().entry((table, key)).or_insert(row).change = Some(value);
        }
    }

    /// Whether the command has changed any row of the [`TABLES`].
    pub(crate) fn has_changes(&self) -> bool {
        self.0.borrow().iter().any(|((table, _), row)| row.change.is_some() && TABLES.contains(table))
    }

    /// Calls `visit` with each changed row: its table, its key, its value before the command, and its value now.
    pub(crate) fn for_each_change(
        &self,
        store: &dyn KvRead,
        mut visit: impl FnMut(Table, &Bytes, Option<&Bytes>, Option<&Bytes>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        for ((table, key), row) in self.0.borrow_mut().iter_mut() {
            if let Some(after) = &row.change {
                let before = row.before.value(store, table, key)?;
                visit(table, key, before.as_ref(), after.as_ref())?;
            }
        }
        Ok(())
    }

    /// The rows of a table that the command has changed, each with its value before the command.
    pub(crate) fn changes(
        &self,
        store: &dyn KvRead,
        table: Table,
    ) -> Result<Vec<(Bytes, Option<Bytes>)>, StorageError> {
        let mut changes = Vec::new();
        for ((other, key), row) in self.0.borrow_mut().range_mut((table, Bytes::new())..) {
            if *other != table {
                break;
            }
            if row.change.is_some() {
                changes.push((key.clone(), row.before.value(store, table, key)?));
            }
        }
        Ok(changes)
    }
}
