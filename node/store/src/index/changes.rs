//! Changes of the index that are applied at once.

use std::collections::BTreeMap;

use proto::ShardName;

use super::rows::{Location, Position, SegmentState};
use crate::record::SegmentId;

/// Changes that take effect together. Of several changes of one shard or segment, the last one counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    pub(super) shards: BTreeMap<ShardName, Option<Location>>,
    pub(super) segments: BTreeMap<SegmentId, Option<(u64, SegmentState)>>,
    pub(super) position: Option<Position>,
}

impl Changes {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Sets the location of a shard.
    pub(crate) fn put(&mut self, name: ShardName, location: Location) {
        self.shards.insert(name, Some(location));
    }

    /// Removes a shard, if it exists.
    pub(crate) fn remove(&mut self, name: ShardName) {
        self.shards.insert(name, None);
    }

    /// Sets the incarnation and the state of a segment. Its live bytes and shards follow from the changes of shards.
    pub(crate) fn set_segment(&mut self, segment: SegmentId, incarnation: u64, state: SegmentState) {
        self.segments.insert(segment, Some((incarnation, state)));
    }

    /// Removes a segment, in which no shard may live.
    pub(crate) fn remove_segment(&mut self, segment: SegmentId) {
        self.segments.insert(segment, None);
    }

    /// Sets the position up to which the index has everything with these changes.
    pub(crate) fn set_position(&mut self, position: Position) {
        self.position = Some(position);
    }

    /// The new location of a shard; none when the changes do not mention the shard, or remove it.
    pub(crate) fn location(&self, name: &ShardName) -> Option<&Location> {
        self.shards.get(name).and_then(Option::as_ref)
    }

    /// The new incarnation of a segment; none when the changes do not mention the segment, or remove it.
    pub(crate) fn incarnation(&self, segment: SegmentId) -> Option<u64> {
        self.segments.get(&segment).copied().flatten().map(|(incarnation, _)| incarnation)
    }

    /// Number of shards that change.
    pub(crate) fn len(&self) -> usize {
        self.shards.len()
    }
}
