//! Read access to stores for checkers.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};

use super::scratch::ScratchKv;
use super::store::Store;
use super::tables::{Reversal, Tables};

/// The content of a store at one moment, as the host's processes saw it, durable or not. Later changes are not visible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForensicKv(pub(super) Tables);

impl ForensicKv {
    /// Creates a writable store with the same content.
    pub fn scratch(&self) -> ScratchKv {
        ScratchKv::of(self.0.clone())
    }
}

impl KvRead for ForensicKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        self.0.scan(table, range, order, limit)
    }
}

/// The content of a store at one moment that would certainly have survived a power loss: all flushed data.
///
/// The cost of creating this, and of a `get`, depends on the amount of unflushed data. A `scan` may copy the tables.
#[derive(Clone, Debug)]
pub struct DurableKv {
    tables: Tables,
    /// The flushed values of the rows that were changed since the last flush.
    before: BTreeMap<(Table, Bytes), Option<Bytes>>,
}

impl DurableKv {
    pub(super) fn of(store: &Store) -> Self {
        let (mut tables, mut before) = (store.tables().clone(), BTreeMap::new());
        for reversal in store.undurable() {
            match reversal {
                Reversal::Row(table, key, value) => drop(before.insert((*table, key.clone()), value.clone())),
                whole @ Reversal::Table(table, _) => {
                    tables.reverse(std::slice::from_ref(whole));
                    before.retain(|(of, _), _| of != table);
                }
            }
        }
        Self { tables, before }
    }

    /// The whole content as tables.
    fn whole(&self) -> Tables {
        let mut tables = self.tables.clone();
        for ((of, key), value) in &self.before {
            tables.reverse(&[Reversal::Row(of, key.clone(), value.clone())]);
        }
        tables
    }

    /// Creates a writable store with the same content.
    pub fn scratch(&self) -> ScratchKv {
        ScratchKv::of(self.whole())
    }
}

impl KvRead for DurableKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self.before.get(&(table, Bytes::copy_from_slice(key))) {
            Some(value) => Ok(value.clone()),
            None => self.tables.get(table, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let mut tables = self.tables.clone();
        for ((of, key), value) in self.before.iter().filter(|((of, _), _)| *of == table) {
            tables.reverse(&[Reversal::Row(of, key.clone(), value.clone())]);
        }
        tables.scan(table, range, order, limit)
    }
}
