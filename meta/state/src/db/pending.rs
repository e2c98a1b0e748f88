//! Changes that are decided but not yet written, and reads that see them.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use env::{Batch, KeyRange, KvRead, Order, Row, StorageError, Table};

/// Rows that commands have changed and the store does not have yet; `None` is a removal.
///
/// Several commands may share one `Pending`, in the order of the log. [`Pending::into_batch`] then makes one write of all
/// changes.
#[derive(Clone, Debug, Default)]
pub struct Pending {
    tables: BTreeMap<Table, BTreeMap<Bytes, Option<Bytes>>>,
}

impl Pending {
    /// No changes.
    pub fn new() -> Self {
        Self::default()
    }

    /// True when no row is changed.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// The number of changed rows.
    pub fn len(&self) -> usize {
        self.tables.values().map(BTreeMap::len).sum()
    }

    /// All changes, each row once, in the order of tables and keys.
    pub fn into_batch(self) -> Batch {
        let mut batch = Batch::new();
        for (table, rows) in self.tables {
            for (key, value) in rows {
                match value {
                    Some(value) => batch.put(table, key, value),
                    None => batch.delete(table, key),
                }
            }
        }
        batch
    }

    /// Changes a row; returns the change that it replaces, if there is one.
    pub(crate) fn set(
        &mut self,
        table: Table,
        key: impl Into<Bytes>,
        value: Option<Bytes>,
    ) -> Option<Option<Bytes>> {
        self.tables.entry(table).or_default().insert(key.into(), value)
    }

    /// A view of `kv` that includes these changes.
    pub fn over<'a>(&'a self, kv: &'a dyn KvRead) -> Overlay<'a> {
        Overlay { pending: self, kv }
    }
}

/// A store as it will be once the pending changes are written.
#[derive(Clone, Copy)]
pub struct Overlay<'a> {
    pending: &'a Pending,
    kv: &'a dyn KvRead,
}

impl KvRead for Overlay<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self.pending.tables.get(table).and_then(|rows| rows.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.kv.get(table, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let mut rows = Vec::new();
        let mut rest = range.clone();
        // Each round reads no more changes and no more stored rows than are still wanted.
        while rows.len() < limit {
            let wanted = limit - rows.len();
            let changed = self.changed(table, &rest, order, wanted);
            if changed.is_empty() {
                rows.extend(self.kv.scan(table, &rest, order, wanted)?);
                break;
            }
            let last = changed.get(wanted - 1).map(|(key, _)| *key);
            let stored = self.kv.scan(table, &split(&rest, last, order).0, order, wanted)?;
            let (known, behind) = split(&rest, stored.get(wanted - 1).map(|(key, _)| key).or(last), order);
            let mut merged = BTreeMap::from_iter(stored);
            for (key, value) in changed.into_iter().filter(|(key, _)| known.contains(key)) {
                match value {
                    Some(value) => merged.insert(key.clone(), value.clone()),
                    None => merged.remove(key),
                };
            }
            rows.extend(first(merged.into_iter(), order, wanted));
            let Some(behind) = behind else { break };
            rest = behind;
        }
        Ok(rows)
    }
}

impl Overlay<'_> {
    /// The first changes in a range.
    fn changed(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Vec<(&Bytes, &Option<Bytes>)> {
        let Some(rows) = self.pending.tables.get(table) else { return Vec::new() };
        let end = match range.end.as_deref() {
            Some(end) if end <= range.start.as_slice() => return Vec::new(),
            Some(end) => Bound::Excluded(end),
            None => Bound::Unbounded,
        };
        first(rows.range::<[u8], _>((Bound::Included(range.start.as_slice()), end)), order, limit)
    }
}

fn first<T>(items: impl DoubleEndedIterator<Item = T>, order: Order, limit: usize) -> Vec<T> {
    match order {
        Order::Ascending => items.take(limit).collect(),
        Order::Descending => items.rev().take(limit).collect(),
    }
}

/// The part of a range that a scan has read when it has reached the key `last`, and the rest. Without a key, it has read all.
fn split(range: &KeyRange, last: Option<&Bytes>, order: Order) -> (KeyRange, Option<KeyRange>) {
    let Some(last) = last else { return (range.clone(), None) };
    let before = |end| KeyRange { start: range.start.clone(), end: Some(end) };
    match order {
        Order::Ascending => (before([last, &[0][..]].concat()), Some(range.clone().after(last))),
        Order::Descending => (range.clone().from(last), Some(before(last.to_vec()))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tests::cluster::kv::TestKv;

    proptest! {
        /// Reads through the overlay give the same rows as reads after the write of the batch.
        #[test]
        fn like_the_store_after_the_write(
            base in prop::collection::btree_map(0..40u8, any::<u8>(), 0..30),
            changes in prop::collection::vec((0..40u8, any::<Option<u8>>()), 0..30),
            start in 0..40u8, end in prop::option::of(0..40u8), limit in 0..12usize, ascending: bool,
        ) {
            let bytes = |byte: u8| Bytes::copy_from_slice(&[byte]);
            let mut kv = TestKv::default();
            let mut batch = Batch::new();
            base.iter().for_each(|(key, value)| batch.put("t", bytes(*key), bytes(*value)));
            kv.write(batch);
            let mut pending = Pending::new();
            changes.iter().for_each(|(key, value)| drop(pending.set("t", bytes(*key), value.map(bytes))));
            let range = KeyRange { start: vec![start], end: end.map(|end| vec![end]) };
            let order = if ascending { Order::Ascending } else { Order::Descending };
            let before = pending.over(&kv).scan("t", &range, order, limit).unwrap();
            let gets: Vec<_> = (0..40u8).map(|key| pending.over(&kv).get("t", &[key]).unwrap()).collect();
            kv.write(pending.into_batch());
            prop_assert_eq!(before, kv.scan("t", &range, order, limit).unwrap());
            let after: Vec<_> = (0..40u8).map(|key| kv.get("t", &[key]).unwrap()).collect();
            prop_assert_eq!(gets, after);
        }
    }
}
