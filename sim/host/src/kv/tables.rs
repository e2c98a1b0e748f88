//! The tables of a store. Copies share unchanged tables.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use env::kv::Change;
use env::{KeyRange, Order, Row, StorageError, Table};

use super::names;

type Rows = BTreeMap<Bytes, Bytes>;
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Tables by name, rows by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tables(Arc<BTreeMap<Table, Arc<Rows>>>);

/// The data to undo a change.
#[derive(Debug)]
pub(super) enum Reversal {
    /// The key had this value, or no value.
    Row(Table, Bytes, Option<Bytes>),
    /// The table had these rows.
    Table(Table, Arc<Rows>),
}

impl Tables {
    /// Adds the missing tables, without rows.
    pub(super) fn add(&mut self, tables: &[Table]) {
        for table in tables {
            self.table_mut(table);
        }
    }

    fn table_mut(&mut self, table: Table) -> &mut Arc<Rows> {
        Arc::make_mut(&mut self.0).entry(table).or_default()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (Table, &Rows)> {
        self.0.iter().map(|(table, rows)| (*table, &**rows))
    }

    pub(super) fn rows(&self, table: Table) -> Result<&Rows, StorageError> {
        self.0.get(table).map(Arc::as_ref).ok_or_else(|| names::no_table(table))
    }

    pub(super) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.rows(table)?.get(key).cloned())
    }

    pub(super) fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.rows(table)?;
        let Some(bounds) = bounds(range) else { return Ok(Vec::new()) };
        let inside = rows.range::<[u8], _>(bounds);
        let row = |(key, value): (&Bytes, &Bytes)| (key.clone(), value.clone());
        Ok(match order {
            Order::Ascending => inside.take(limit).map(row).collect(),
            Order::Descending => inside.rev().take(limit).map(row).collect(),
        })
    }

    /// Applies all changes in order. Returns the data to undo them, in the same order.
    ///
    /// # Errors
    ///
    /// `Invalid` if a table does not exist. Then nothing is changed.
    pub(super) fn apply(&mut self, changes: Vec<Change>) -> Result<Vec<Reversal>, StorageError> {
        for change in &changes {
            let (Change::Put(table, ..) | Change::Delete(table, _) | Change::DeleteRange(table, _)) = change;
            self.rows(table)?;
        }
        let mut reversals = Vec::with_capacity(changes.len());
        for change in changes {
            match change {
                Change::Put(table, key, value) => {
                    let before = self.set(table, &key, Some(value));
                    reversals.push(Reversal::Row(table, key, before));
                }
                Change::Delete(table, key) => {
                    if let Some(before) = self.set(table, &key, None) {
                        reversals.push(Reversal::Row(table, key, Some(before)));
                    }
                }
                Change::DeleteRange(table, range) => self.delete_range(table, &range, &mut reversals),
            }
        }
        Ok(reversals)
    }

    /// Undoes the changes of [`apply`](Self::apply). There must have been no later changes.
    pub(super) fn reverse(&mut self, reversals: &[Reversal]) {
        for reversal in reversals.iter().rev() {
            match reversal {
                Reversal::Row(table, key, before) => drop(self.set(table, key, before.clone())),
                Reversal::Table(table, rows) => *self.table_mut(table) = rows.clone(),
            }
        }
    }

    fn set(&mut self, table: Table, key: &Bytes, value: Option<Bytes>) -> Option<Bytes> {
        let rows = Arc::make_mut(self.table_mut(table));
        match value {
            Some(value) => rows.insert(key.clone(), value),
            None => rows.remove(key),
        }
    }

    fn delete_range(&mut self, table: Table, range: &KeyRange, reversals: &mut Vec<Reversal>) {
        let Some(bounds) = bounds(range) else { return };
        let rows = self.table_mut(table);
        if *range == KeyRange::all() {
            reversals.push(Reversal::Table(table, std::mem::take(rows)));
            return;
        }
        let inside: Vec<Row> =
            rows.range::<[u8], _>(bounds).map(|(key, value)| (key.clone(), value.clone())).collect();
        if inside.is_empty() {
            return;
        }
        let rows = Arc::make_mut(rows);
        for (key, value) in inside {
            rows.remove(&key);
            reversals.push(Reversal::Row(table, key, Some(value)));
        }
    }
}

/// Converts a key range for `BTreeMap`. `None` for an empty range, for which `BTreeMap` would panic.
fn bounds(range: &KeyRange) -> Option<Bounds<'_>> {
    let start = range.start.as_slice();
    match range.end.as_deref() {
        Some(end) if end <= start => None,
        Some(end) => Some((Bound::Included(start), Bound::Excluded(end))),
        None => Some((Bound::Included(start), Bound::Unbounded)),
    }
}
