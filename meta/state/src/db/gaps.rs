//! Ranges of keys that are known to have no rows, so that the scans of commands skip the tombstones in them.
//!
//! A store keeps a tombstone for each deleted row until it compacts its files, and a scan steps over each tombstone. So even the
//! search for one row would take time that grows with the history. Each scan notes the empty range before its first row and behind
//! its last one, and each new row splits the gap that it falls into.
//!
//! Gaps change no result. They are only in memory, and servers may know different ones. A forgotten gap costs one further scan.

use std::cell::RefCell;
use std::fmt;
use std::ops::Bound;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};

use crate::db::cow::SharedMap;
use crate::db::pending::Overlay;
use crate::db::tables as t;

/// Tables with gaps that get rows anywhere. Only `apply` may add rows to a table with gaps.
const INDEXES: [Table; 6] = [t::OBJECTS, t::VERSIONS, t::OPEN_UPLOADS, t::DELETED, t::HISTORY, t::ARRIVALS];
/// Tables with gaps that get rows at the ends of their ranges. No tombstones lie behind a new row.
const QUEUES: [Table; 5] = [t::PURGES, t::DEPARTURES, t::ACTIVITY, t::GARBAGE, t::PORTAL];
/// With more gaps, the half that scans have not seen for the longest time is forgotten.
const GAPS_MAX: usize = 8_192;

/// The known gaps, which do not overlap. A clone costs next to nothing.
#[derive(Clone, Default)]
pub(crate) struct Gaps {
    by_end: SharedMap<(Table, Bytes), Gap>,
    scans: u64,
}

/// No row has a key from `start` up to, but not including, `end`.
#[derive(Clone)]
struct Gap {
    start: Bytes,
    end: Bytes,
    /// The number of the scan that has last noted the gap.
    seen: u64,
}

/// A store with its pending changes, whose ascending scans use and note gaps.
pub(crate) struct SkippingView<'a> {
    pub(super) rows: Overlay<'a>,
    pub(super) gaps: &'a RefCell<Gaps>,
}

impl KvRead for SkippingView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let uses_gaps = order == Order::Ascending && limit > 0 && has_gaps(table);
        let Some(end) = range.end.as_deref().filter(|_| uses_gaps).map(Bytes::copy_from_slice) else {
            return self.rows.scan(table, range, order, limit);
        };
        let mut gaps = self.gaps.borrow_mut();
        let start = Bytes::copy_from_slice(&range.start);
        let mut rows = Vec::new();
        let mut at = start.clone();
        while rows.len() < limit && at < end {
            let gap = gaps.first(table, Bound::Excluded(&at)).filter(|gap| gap.start < end);
            let stop = gap.as_ref().map_or(&end, |gap| &gap.start);
            if at < *stop {
                rows.extend(self.rows.scan(table, &between(&at, stop), order, limit - rows.len())?);
            }
            at = gap.map_or_else(|| end.clone(), |gap| gap.end);
        }
        gaps.scans += 1;
        gaps.add(table, start, rows.first().map_or(&end, |(key, _)| key).clone());
        if let Some((last, _)) = rows.last().filter(|_| rows.len() < limit) {
            gaps.add(table, behind(last), end);
        }
        Ok(rows)
    }
}

impl Gaps {
    /// Takes the key of a new row out of its gap.
    pub(super) fn split(&mut self, table: Table, key: &Bytes) {
        if !has_gaps(table) {
            return;
        }
        let Some(gap) = self.first(table, Bound::Excluded(key)).filter(|gap| gap.start <= *key) else {
            return;
        };
        self.by_end.remove(&(table, gap.end.clone()));
        self.insert(table, Gap { end: Bytes::copy_from_slice(key), ..gap.clone() });
        if INDEXES.contains(&table) {
            self.insert(table, Gap { start: behind(key), ..gap });
        }
    }

    /// The gaps that are kept after a command.
    pub(crate) fn trimmed(mut self) -> Self {
        if self.by_end.len() > GAPS_MAX {
            let mut seen: Vec<u64> = self.by_end.values().map(|gap| gap.seen).collect();
            let (_, too_old, _) = seen.select_nth_unstable(self.by_end.len() - GAPS_MAX / 2);
            let kept = self.by_end.iter().filter(|(_, gap)| gap.seen > *too_old);
            self.by_end = kept.map(|(end, gap)| (end.clone(), gap.clone())).collect();
        }
        self
    }

    /// All gaps, with their tables.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (Table, KeyRange)> {
        self.by_end.iter().map(|((table, _), gap)| (*table, between(&gap.start, &gap.end)))
    }

    /// Adds a gap, and joins it with those that it touches.
    fn add(&mut self, table: Table, mut start: Bytes, mut end: Bytes) {
        if start >= end {
            return;
        }
        while let Some(other) = self.first(table, Bound::Included(&start)).filter(|other| other.start <= end)
        {
            self.by_end.remove(&(table, other.end.clone()));
            start = start.min(other.start);
            end = end.max(other.end);
        }
        self.insert(table, Gap { start, end, seen: self.scans });
    }

    fn insert(&mut self, table: Table, gap: Gap) {
        if gap.start < gap.end {
            self.by_end.insert((table, gap.end.clone()), gap);
        }
    }

    /// The first gap whose end is not below a bound.
    fn first(&self, table: Table, end: Bound<&Bytes>) -> Option<Gap> {
        let ((found, _), gap) =
            self.by_end.range((end.map(|end| (table, end.clone())), Bound::Unbounded)).next()?;
        (*found == table).then(|| gap.clone())
    }
}

/// Equal states may know different gaps, so none is shown.
impl fmt::Debug for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gaps").finish_non_exhaustive()
    }
}

fn has_gaps(table: Table) -> bool {
    INDEXES.contains(&table) || QUEUES.contains(&table)
}

fn between(start: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { start: start.to_vec(), end: Some(end.to_vec()) }
}

/// The smallest key that is greater than `key`.
fn behind(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use proto::Timestamp;

    use super::*;
    use crate::db::pending::Pending;
    use crate::db::tx::Tx;
    use crate::tests::cluster::kv::TestKv;

    /// After any puts, deletes and scans, a scan gives the same rows as one without gaps.
    #[test]
    fn gaps_change_no_result() {
        for (seed, keys) in [4, 16, 64, 1_000].into_iter().enumerate() {
            let draws = simhost::Stream::new(seed as u64);
            let key =
                |number: u64| t::key(&[&(number / 2).to_be_bytes(), &[0][..usize::from(number % 2 == 1)]]);
            let kv = TestKv::default();
            let mut pending = Pending::new();
            let mut tx = Tx::new(&kv, &mut pending, 1, Timestamp::ZERO);
            for step in 0..20_000 {
                let table = *draws.pick(&[t::OBJECTS, t::VERSIONS, t::PURGES]).unwrap();
                let number = draws.below(keys);
                match draws.below(5) {
                    0 => tx.put_bytes(table, key(number), Bytes::new()),
                    1 | 2 => tx.delete(table, key(number)),
                    _ => {
                        let range = between(&key(number + 1), &key(number + draws.below(20)));
                        let limit = *draws.pick(&[0, 1, 1, 3, usize::MAX]).unwrap();
                        let expected = tx.view().rows.scan(table, &range, Order::Ascending, limit).unwrap();
                        assert_eq!(
                            tx.scan(table, &range, limit).unwrap(),
                            expected,
                            "seed {seed}, step {step}"
                        );
                    }
                }
            }
        }
    }

    /// The memory is bounded, and a gap that scans still meet is kept.
    #[test]
    fn old_gaps_are_forgotten() {
        let mut gaps = Gaps::default();
        for number in (0..20_000).map(|number| if number % 1_000 == 0 { 0 } else { number }) {
            gaps.scans += 1;
            gaps.add(t::VERSIONS, t::number_key(2 * number), t::number_key(2 * number + 1));
            gaps = gaps.trimmed();
            assert!(gaps.by_end.len() <= GAPS_MAX);
            assert_eq!(gaps.ranges().next().unwrap().1.start, t::number_key(0));
        }
    }
}
