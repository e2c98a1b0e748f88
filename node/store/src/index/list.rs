//! Listings of shards. A listing reads pages of bounded length, one after another, and each page shows the index at a
//! different moment.
//!
//! A shard that exists from the beginning to the end of a listing is in the listing, even if compaction moves the
//! shard meanwhile. A shard that is written or deleted meanwhile may be in it or not. A row that no writer writes
//! ends the listing.

use std::collections::BTreeMap;

use env::kv::successor_of_prefix;
use env::{KeyRange, Kv, KvRead, Order, Row, StorageError, Table};
use proto::{ExtentId, GroupId, ShardName, SlotIndex, StripeIndex};

use super::Index;
use super::problem::IndexProblem;
use super::rows::{self, LOG, Location, POSITION_KEY, Position, SEGMENTS, SHARDS, SegmentRow};
use crate::Held;
use crate::record::SegmentId;

/// Rows that are read at once.
pub(super) const PAGE_ROWS: usize = 1024;

/// The shards of an extent and their locations, according to a key-value store that another process may have open.
///
/// # Errors
///
/// When the store cannot be read, or a row has a value that no writer writes.
pub(crate) fn peek_extent<K: KvRead>(
    kv: &K,
    group: GroupId,
    extent: ExtentId,
) -> Result<Vec<(ShardName, Location)>, IndexProblem> {
    let range = KeyRange::prefix(&rows::extent_key(group, extent));
    let rows = Pages::new(kv, SHARDS, range).map(|row| {
        let (key, value) = row?;
        Ok((rows::parse_shard_key(&key)?, Location::decode(&value, u64::MAX)?))
    });
    rows.collect()
}

/// The row of a segment, according to such a store.
///
/// # Errors
///
/// As [`peek_extent`].
pub(crate) fn peek_segment<K: KvRead>(
    kv: &K,
    segment: SegmentId,
) -> Result<Option<SegmentRow>, IndexProblem> {
    let row = kv.get(SEGMENTS, &rows::segment_key(segment))?;
    row.map(|row| SegmentRow::decode(&row, u64::MAX)).transpose()
}

/// The position of the index in such a store.
///
/// # Errors
///
/// As [`peek_extent`].
pub(crate) fn peek_position<K: KvRead>(kv: &K) -> Result<Option<Position>, IndexProblem> {
    kv.get(LOG, POSITION_KEY)?.map(|row| Position::decode(&row)).transpose()
}

impl<K: Kv> Index<K> {
    /// At most `limit` shards of `group` after `after`, in order, for which `wanted` returns true.
    pub(crate) fn of_group(
        &self,
        group: GroupId,
        after: Option<ShardName>,
        limit: usize,
        wanted: impl Fn(&ShardName) -> bool,
    ) -> Result<Vec<ShardName>, IndexProblem> {
        let range = KeyRange::prefix(&rows::group_key(group));
        // A cursor outside the group never widens the range.
        let range = match after {
            Some(after) => range.after(&rows::shard_key(&after)),
            None => range,
        };
        self.in_range(range, limit, wanted)
    }

    /// At most `limit` shards of an extent for which `wanted` returns true.
    pub(crate) fn of_extent(
        &self,
        group: GroupId,
        extent: ExtentId,
        limit: usize,
        wanted: impl Fn(&ShardName) -> bool,
    ) -> Result<Vec<ShardName>, IndexProblem> {
        self.in_range(KeyRange::prefix(&rows::extent_key(group, extent)), limit, wanted)
    }

    /// The groups that have shards, in order. Reads one row of each group.
    pub(crate) fn groups(&self) -> Result<Vec<GroupId>, IndexProblem> {
        let mut groups = Vec::new();
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let range = KeyRange { start, end: None };
            let Some((key, _)) = self.kv.scan(SHARDS, &range, Order::Ascending, 1)?.pop() else { break };
            let group = rows::parse_shard_key(&key)?.group;
            groups.push(group);
            next = successor_of_prefix(&rows::group_key(group));
        }
        Ok(groups)
    }

    /// Lists the shards of the group's extents after `after` and up to `through`, by extent and slot. The list ends
    /// with the extent that brings it to `shards_max` shards. The second part of the result is true when there are
    /// more.
    pub(crate) fn held(
        &self,
        group: GroupId,
        after: Option<ExtentId>,
        through: ExtentId,
        shards_max: usize,
    ) -> Result<(Vec<Held>, bool), IndexProblem> {
        if after.is_some_and(|after| after >= through) {
            return Ok((Vec::new(), false));
        }
        // The first extent after `after`. It exists, since `through` is beyond `after`.
        let first = after.map_or(0, |after| after.0.saturating_add(1));
        let range = KeyRange {
            start: rows::extent_key(group, ExtentId(first)),
            end: successor_of_prefix(&rows::extent_key(group, through)),
        };
        let mut held: BTreeMap<(ExtentId, SlotIndex), Vec<StripeIndex>> = BTreeMap::new();
        let (mut shards, mut current, mut more) = (0, None, false);
        for name in self.names(range, shards_max.saturating_add(1)) {
            let name = name?;
            if shards >= shards_max && current != Some(name.extent) {
                more = true;
                break;
            }
            held.entry((name.extent, name.slot)).or_default().push(name.stripe);
            (shards, current) = (shards + 1, Some(name.extent));
        }
        let held = held.into_iter().map(|((extent, slot), stripes)| Held { extent, slot, stripes });
        Ok((held.collect(), more))
    }

    /// Any shards that lie in a segment, at most `limit`. If the segment has live shards, this may read the whole
    /// table, page by page.
    pub(crate) fn shards_in(&self, segment: SegmentId, limit: usize) -> Result<Vec<ShardName>, IndexProblem> {
        let live = self.segment(segment).map_or(0, |row| row.live_shards);
        let limit = limit.min(usize::try_from(live).unwrap_or(usize::MAX));
        if limit == 0 {
            return Ok(Vec::new());
        }
        let lies_there = |row: Result<Row, StorageError>| {
            let (key, value) = row?;
            let location = Location::decode(&value, self.segment_bytes)?;
            let name = rows::parse_shard_key(&key)?;
            Ok((location.segment == segment).then_some(name))
        };
        let names = Pages::new(&self.kv, SHARDS, KeyRange::all()).map(lies_there);
        names.filter_map(Result::transpose).take(limit).collect()
    }

    fn in_range(
        &self,
        range: KeyRange,
        limit: usize,
        wanted: impl Fn(&ShardName) -> bool,
    ) -> Result<Vec<ShardName>, IndexProblem> {
        if limit == 0 {
            return Ok(Vec::new());
        }
        // A damaged row is reported, whether or not its shard is wanted.
        let names = self.names(range, limit);
        names.filter(|name| name.as_ref().map_or(true, &wanted)).take(limit).collect()
    }

    fn names(
        &self,
        range: KeyRange,
        expected: usize,
    ) -> impl Iterator<Item = Result<ShardName, IndexProblem>> {
        Pages { page: expected.clamp(1, PAGE_ROWS), ..Pages::new(&self.kv, SHARDS, range) }
            .map(|row| rows::parse_shard_key(&row?.0))
    }
}

/// The rows of a range, in order, read page by page. Ends after an error.
pub(super) struct Pages<'a, K> {
    kv: &'a K,
    table: Table,
    /// The range that is still to be read; none at the end.
    range: Option<KeyRange>,
    /// Rows of the next page. The first page may be shorter, for callers that want few rows.
    page: usize,
    rows: std::vec::IntoIter<Row>,
}

impl<'a, K: KvRead> Pages<'a, K> {
    pub(super) fn new(kv: &'a K, table: Table, range: KeyRange) -> Self {
        Self { kv, table, range: Some(range), page: PAGE_ROWS, rows: Vec::new().into_iter() }
    }

    fn read(&mut self) -> Result<(), StorageError> {
        let Some(range) = self.range.take() else { return Ok(()) };
        // A cursor may lie beyond the range. Then there is nothing to read.
        if range.end.as_ref().is_some_and(|end| range.start >= *end) {
            return Ok(());
        }
        let rows = self.kv.scan(self.table, &range, Order::Ascending, self.page)?;
        if rows.len() >= self.page {
            self.range = rows.last().map(|(key, _)| range.after(key));
        }
        self.page = PAGE_ROWS;
        self.rows = rows.into_iter();
        Ok(())
    }
}

impl<K: KvRead> Iterator for Pages<'_, K> {
    type Item = Result<Row, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(row) = self.rows.next() {
            return Some(Ok(row));
        }
        if let Err(error) = self.read() {
            return Some(Err(error));
        }
        self.rows.next().map(Ok)
    }
}
