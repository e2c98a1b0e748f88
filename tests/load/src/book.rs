//! The knowledge that all clients share: the ledger, and the versions that have to exist.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::ObjectInfo;
use history::verify::{Reading, check_info, range_of};
use history::{Condition, Key, Ledger, Limits, ObjectRead, Op, OpIndex, Outcome, Report, ValueId};
use proto::Version;
use simhost::Stream;

use crate::{Finding, Promise, lock};

/// The number of the bucket without versions.
pub const PLAIN: u32 = 0;
/// The number of the versioned bucket.
pub const VERSIONED: u32 = 1;
/// The number of keys of a bucket that are in use at a time.
const WINDOW: usize = 3;
/// The window moves on by one key after this many operations.
const OPERATIONS_PER_KEY: usize = 30;
const STRIPE_BYTES: u64 = 4 * 65_536;

/// An acknowledged version in the versioned bucket.
#[derive(Clone, Debug)]
pub struct Kept {
    /// The key of the object.
    pub key: Key,
    /// The version of its receipt.
    pub version: Version,
    /// The value of its put.
    pub value: ValueId,
    /// Its size in bytes.
    pub size: u64,
    /// Whether an object lock protects the version.
    pub is_locked: bool,
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, version {} ({})", self.key, self.version, self.value)
    }
}

/// The record of all clients of a load.
pub struct Book {
    start: Instant,
    /// All operations, with their results.
    pub ledger: Mutex<Ledger>,
    /// The versions that have to exist. A client takes a version out while it uses it, so that no other client deletes it.
    pub versions: Mutex<Vec<Kept>>,
    /// The newest acknowledged version of each key, with its ETag if no other version of the key can have the same one.
    newest: Mutex<BTreeMap<Key, (Version, Option<String>)>>,
    /// For each copy, the value whose bytes it has.
    originals: Mutex<BTreeMap<ValueId, ValueId>>,
}

impl Book {
    /// An empty book, whose times count from `start`.
    pub fn new(start: Instant) -> Self {
        Self {
            start,
            ledger: Mutex::default(),
            versions: Mutex::default(),
            newest: Mutex::default(),
            originals: Mutex::default(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// One of the keys that are in use, or rarely an earlier one. Later keys sort after earlier ones.
    pub fn current_key(&self, bucket: u32, draws: &Stream) -> anyhow::Result<Key> {
        let first = lock(&self.ledger).operations().len() / OPERATIONS_PER_KEY;
        let number = if draws.chance(100_000) { draws.index(first) } else { first + draws.index(WINDOW) };
        Ok(Key { bucket, name: format!("{:05}/{}", number / 10, number % 10).parse()? })
    }

    /// Records the start of an operation.
    pub fn begin(&self, client: u32, key: &Key, op: Op) -> OpIndex {
        lock(&self.ledger).begin(client, key.clone(), op, self.now())
    }

    /// Records the start of a put of a new value.
    pub fn begin_put(&self, client: u32, key: &Key, size: u64, condition: Condition) -> (OpIndex, ValueId) {
        let value = lock(&self.ledger).new_value();
        (self.begin(client, key, Op::Put { value, size, condition }), value)
    }

    /// Records the end of an operation.
    pub fn end(&self, index: OpIndex, outcome: Outcome) {
        lock(&self.ledger).end(index, outcome, self.now());
    }

    /// Records an acknowledged version.
    pub fn keep(&self, kept: Kept, etag: Option<String>) {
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

    /// The newest acknowledged version of a key, and its ETag if that is unique.
    pub fn newest(&self, key: &Key) -> Option<(Version, Option<String>)> {
        lock(&self.newest).get(key).cloned()
    }

    /// Takes a random version that fits out of the list.
    pub fn take(&self, draws: &Stream, fits: impl Fn(&Kept) -> bool) -> Option<Kept> {
        let mut versions = lock(&self.versions);
        let start = draws.index(versions.len());
        let index = (start..versions.len()).chain(0..start).find(|index| fits(&versions[*index]))?;
        Some(versions.swap_remove(index))
    }

    /// Records that a value has the bytes of another one.
    pub fn note_copy(&self, copy: ValueId, source: ValueId) {
        let original = self.original(source);
        lock(&self.originals).insert(copy, original);
    }

    fn original(&self, value: ValueId) -> ValueId {
        lock(&self.originals).get(&value).copied().unwrap_or(value)
    }

    /// Compares the metadata of an object with its put.
    pub(crate) fn check_info(&self, key: &Key, info: &ObjectInfo) -> Result<ObjectRead, Finding> {
        let value = check_info(&lock(&self.ledger), key, info).map_err(|text| Promise::BYTES.broken(text))?;
        Ok(ObjectRead { value: Some(value), version: info.version, size: info.size })
    }

    /// Compares a read with its put. A read that has ended with an error may lack its last bytes.
    pub fn check_read(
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

    /// The findings of the checker of linearizability. Fails if the checker cannot decide.
    pub fn check_history(&self) -> anyhow::Result<Vec<Finding>> {
        let report = Report::of(&lock(&self.ledger), Limits::default());
        let of_keys = report.faults.iter().map(ToString::to_string);
        let texts = of_keys.chain(report.page_faults.iter().map(ToString::to_string));
        let findings = Vec::from_iter(texts.map(|text| Promise::ORDER.broken(text)));
        let is_decided = report.too_hard.is_empty() || !findings.is_empty();
        anyhow::ensure!(is_decided, "the checker cannot decide these keys: {:?}", report.too_hard);
        Ok(findings)
    }
}

/// The size of an object: often at a limit between two ways to store it, and mostly small.
pub fn draw_size(draws: &Stream) -> u64 {
    match draws.pick(&[1, 4_096, 65_536, STRIPE_BYTES]) {
        Some(limit) if draws.chance(250_000) => limit + draws.below(3) - 1,
        _ => draws.skewed(1_000, 3 * STRIPE_BYTES),
    }
}

/// The range of a get, which may lie beyond the end of the object. `None` for the whole object.
pub fn draw_range(draws: &Stream) -> Option<Range<u64>> {
    let start = draws.skewed(0, 2 * STRIPE_BYTES);
    draws.chance(400_000).then(|| start..start + draws.skewed(1, 2 * STRIPE_BYTES))
}
