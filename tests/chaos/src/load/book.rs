//! The knowledge that all clients share: the ledger, and the versions that have to exist.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use client::ObjectInfo;
use history::verify::{Reading, check_info, range_of};
use history::{Condition, Key, Ledger, ObjectRead, Op, OpIndex, Outcome, ValueId, content};
use proto::Version;
use simhost::Stream;

use crate::journal::{Finding, Journal, Promise};
use crate::system::lock;

/// The numbers of the buckets in the ledger.
pub(super) const PLAIN: u32 = 1;
pub(super) const VERSIONED: u32 = 2;
/// The number of keys of a bucket that are in use at a time.
const WINDOW: usize = 3;
/// The window moves on by one key after this many operations.
const OPERATIONS_PER_KEY: usize = 30;
const STRIPE_BYTES: u64 = 4 * 65_536;

/// An acknowledged version in the versioned bucket.
#[derive(Clone, Debug)]
pub(super) struct Kept {
    pub(super) key: Key,
    pub(super) version: Version,
    pub(super) value: ValueId,
    pub(super) size: u64,
    pub(super) is_locked: bool,
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, version {} ({})", self.key, self.version, self.value)
    }
}

pub(super) struct Book {
    pub(super) journal: Arc<Journal>,
    pub(super) ledger: Mutex<Ledger>,
    /// The versions that have to exist. A client takes a version out while it uses it, so that no other client deletes it.
    pub(super) versions: Mutex<Vec<Kept>>,
    /// The newest acknowledged version of each key, with its ETag if no other version of the key can have the same one.
    newest: Mutex<BTreeMap<Key, (Version, Option<String>)>>,
    /// For each copy, the value whose bytes it has.
    originals: Mutex<BTreeMap<ValueId, ValueId>>,
}

impl Book {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        let (ledger, versions, newest, originals) = Default::default();
        Self { journal, ledger, versions, newest, originals }
    }

    /// One of the keys that are in use, or rarely an earlier one. Later keys sort after earlier ones.
    pub(super) fn current_key(&self, bucket: u32, draws: &Stream) -> anyhow::Result<Key> {
        let first = lock(&self.ledger).operations().len() / OPERATIONS_PER_KEY;
        let number = if draws.chance(100_000) { draws.index(first) } else { first + draws.index(WINDOW) };
        Ok(Key { bucket, name: format!("{:05}/{}", number / 10, number % 10).parse()? })
    }

    pub(super) fn begin(&self, client: u32, key: &Key, op: Op) -> OpIndex {
        lock(&self.ledger).begin(client, key.clone(), op, self.journal.now())
    }

    pub(super) fn begin_put(
        &self,
        client: u32,
        key: &Key,
        size: u64,
        condition: Condition,
    ) -> (OpIndex, ValueId) {
        let value = lock(&self.ledger).new_value();
        (self.begin(client, key, Op::Put { value, size, condition }), value)
    }

    pub(super) fn end(&self, index: OpIndex, outcome: Outcome) {
        lock(&self.ledger).end(index, outcome, self.journal.now());
    }

    /// Records an acknowledged version.
    pub(super) fn keep(&self, kept: Kept, etag: Option<String>) {
        let new = (kept.version, etag);
        let mut newest = lock(&self.newest);
        if newest.get(&kept.key).is_none_or(|known| *known < new) {
            newest.insert(kept.key.clone(), new);
        }
        drop(newest);
        if kept.key.bucket == VERSIONED {
            lock(&self.versions).push(kept);
        }
    }

    pub(super) fn newest(&self, key: &Key) -> Option<(Version, Option<String>)> {
        lock(&self.newest).get(key).cloned()
    }

    /// Takes a random version that fits out of the list.
    pub(super) fn take(&self, draws: &Stream, fits: impl Fn(&Kept) -> bool) -> Option<Kept> {
        let mut versions = lock(&self.versions);
        let start = draws.index(versions.len());
        let index = (start..versions.len()).chain(0..start).find(|index| fits(&versions[*index]))?;
        Some(versions.swap_remove(index))
    }

    pub(super) fn note_copy(&self, copy: ValueId, source: ValueId) {
        let original = self.original(source);
        lock(&self.originals).insert(copy, original);
    }

    fn original(&self, value: ValueId) -> ValueId {
        lock(&self.originals).get(&value).copied().unwrap_or(value)
    }

    /// Compares the metadata of an object with its put.
    pub(super) fn check_info(&self, key: &Key, info: &ObjectInfo) -> Result<ObjectRead, Finding> {
        let value = check_info(&lock(&self.ledger), key, info).map_err(|text| Promise::BYTES.broken(text))?;
        Ok(ObjectRead { value: Some(value), version: info.version, size: info.size })
    }

    /// Compares a read with its put. A read that has ended with an error may lack its last bytes.
    pub(super) fn check_read(
        &self,
        key: &Key,
        info: &ObjectInfo,
        range: Option<&Range<u64>>,
        pieces: &[Bytes],
        is_complete: bool,
    ) -> Result<ObjectRead, Finding> {
        let compare = || {
            let ledger = lock(&self.ledger);
            let original = self.original(check_info(&ledger, key, info)?);
            let mut reading = Reading::new(key, original, info.size, range_of(range, info.size)?);
            pieces.iter().try_for_each(|piece| reading.take(&ledger, piece))?;
            if is_complete { reading.end() } else { Ok(()) }
        };
        compare().map_err(|text| Promise::BYTES.broken(text))?;
        self.check_info(key, info)
    }
}

pub(super) fn bytes_of(value: ValueId, size: u64) -> Bytes {
    content::content(value, size).next_piece(usize::MAX).unwrap_or_default()
}

/// The size of an object: often at a limit between two ways to store it, and mostly small.
pub(super) fn draw_size(draws: &Stream) -> u64 {
    match draws.pick(&[1, 4_096, 65_536, STRIPE_BYTES]) {
        Some(limit) if draws.chance(250_000) => limit + draws.below(3) - 1,
        _ => draws.skewed(1_000, 3 * STRIPE_BYTES),
    }
}

/// The range of a get, which may lie beyond the end of the object. `None` for the whole object.
pub(super) fn draw_range(draws: &Stream) -> Option<Range<u64>> {
    let start = draws.skewed(0, 2 * STRIPE_BYTES);
    draws.chance(400_000).then(|| start..start + draws.skewed(1, 2 * STRIPE_BYTES))
}
