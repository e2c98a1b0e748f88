//! The record of all operations of all clients, with their results.
//!
//! A plain struct, which its owner protects with a lock. The order of the calls is the order of time: a client that ends an
//! operation before it begins another must call in this order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::content::ValueId;
use super::operation::{Key, Op, OpIndex, Operation, Outcome};
use super::page::{Page, PageFault, PageIndex, PageRead, PageRequest};

/// Every operation of every client.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    operations: Vec<Operation>,
    pages: Vec<PageRead>,
    puts: BTreeMap<ValueId, OpIndex>,
    values: u64,
    events: u64,
}

impl Ledger {
    /// Creates an empty ledger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a new value. Each value is returned once.
    pub fn new_value(&mut self) -> ValueId {
        self.values += 1;
        ValueId(self.values)
    }

    /// Records that `client` begins an operation, at the time `now`.
    ///
    /// # Panics
    ///
    /// When a value is put a second time, or `op` is [`Op::List`]. Both are bugs in the workload.
    pub fn begin(&mut self, client: u32, key: Key, op: Op, now: Duration) -> OpIndex {
        assert!(op != Op::List, "{key}: pages begin with `begin_page`");
        let index = OpIndex(self.operations.len());
        if let Op::Put { value, .. } = op {
            let earlier = self.puts.insert(value, index);
            assert!(earlier.is_none(), "{key}: {value} is put a second time, first by {earlier:?}");
        }
        let call = self.event();
        let outcome = Outcome::Unknown;
        let operation =
            Operation { index, client, key, op, outcome, call, ret: None, began: now, ended: None };
        self.operations.push(operation);
        index
    }

    /// Records the end of an operation, at the time `now`. An operation that never ends stays [`Outcome::Unknown`].
    ///
    /// # Panics
    ///
    /// When the operation does not exist, has already ended, or cannot have this outcome.
    pub fn end(&mut self, index: OpIndex, outcome: Outcome, now: Duration) {
        let event = self.event();
        let operations = self.operations.len();
        let operation = self.operations.get_mut(index.0);
        assert!(operation.is_some(), "{index:?} ends, of {operations} operations");
        let Some(operation) = operation else { return };
        assert!(operation.ret.is_none(), "{operation} ends a second time, as {outcome}");
        assert!(operation.op.may_end_as(&outcome), "{operation} cannot end as {outcome}");
        operation.outcome = outcome;
        operation.ret = Some(event);
        operation.ended = Some(now);
    }

    /// Records that `client` requests a page of a listing, at the time `now`.
    pub fn begin_page(&mut self, client: u32, request: PageRequest, now: Duration) -> PageIndex {
        let index = PageIndex(self.pages.len());
        let call = self.event();
        self.pages.push(PageRead {
            index,
            op: OpIndex(index.0),
            client,
            request,
            page: None,
            call,
            ret: None,
            began: now,
            ended: None,
        });
        index
    }

    /// Records the answer to a page request, at the time `now`. `None` if the request failed.
    ///
    /// # Panics
    ///
    /// When the page does not exist, or was already answered.
    pub fn end_page(&mut self, index: PageIndex, page: Option<Page>, now: Duration) {
        let event = self.event();
        let pages = self.pages.len();
        let read = self.pages.get_mut(index.0);
        assert!(read.is_some(), "{index:?} ends, of {pages} pages");
        let Some(read) = read else { return };
        assert!(read.ret.is_none(), "{index:?} ends a second time");
        read.page = page;
        read.ret = Some(event);
        read.ended = Some(now);
    }

    /// All operations in the order of their begins, without pages.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The put of a value, with any outcome.
    pub fn put_of(&self, value: ValueId) -> Option<&Operation> {
        self.puts.get(&value).and_then(|index| self.operations.get(index.0))
    }

    /// All keys that were used in operations or listed in pages.
    pub fn keys(&self) -> BTreeSet<Key> {
        let asked = self.operations.iter().map(|operation| operation.key.clone());
        asked.chain(self.pages.iter().flat_map(PageRead::keys)).collect()
    }

    /// The operations on each key in the order of their begins, including the results of pages.
    pub fn histories(&self) -> BTreeMap<Key, Vec<Operation>> {
        let mut histories: BTreeMap<Key, Vec<Operation>> =
            self.keys().into_iter().map(|key| (key, Vec::new())).collect();
        for operation in &self.operations {
            if let Some(history) = histories.get_mut(&operation.key) {
                history.push(operation.clone());
            }
        }
        for (key, history) in &mut histories {
            history.extend(self.pages.iter().filter_map(|page| page.says_of(key)));
            history.sort_by_key(|operation| operation.call);
        }
        histories
    }

    /// Pages that are wrong for any set of objects.
    pub fn page_faults(&self) -> Vec<PageFault> {
        let mut put: BTreeMap<u32, BTreeSet<&[u8]>> = BTreeMap::new();
        for operation in &self.operations {
            if matches!(operation.op, Op::Put { .. }) {
                put.entry(operation.key.bucket).or_default().insert(operation.key.name.as_bytes());
            }
        }
        let fault = |page: &PageRead| {
            page.fault(|prefix| {
                let keys = put.get(&page.request.bucket);
                let first = keys.and_then(|keys| keys.range(&prefix[..]..).next());
                first.is_some_and(|key| key.starts_with(prefix))
            })
        };
        self.pages.iter().filter_map(fault).collect()
    }

    fn event(&mut self) -> u64 {
        self.events += 1;
        self.events
    }
}
