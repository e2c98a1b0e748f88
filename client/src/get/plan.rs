//! The reply of the metadata service about an object, parsed, and the choice of the next part to fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use codec::{ExtentLayout, SlotMask, StripePart};
use proto::limits::EXTENTS_MAX;
use proto::{Epoch, ExtentId, GroupId, InvalidInput, wire};

use crate::error::GetError;
use crate::group::Group;
use crate::object::{S3Object, Tolerance};

/// Maximum number of extents in one reply: a terabyte of an object that was not put in parts.
pub(super) const EXTENTS_ASKED: u32 = 1_024;

/// An object and the places of its bytes.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) object: S3Object,
    pub(crate) versioning: wire::Versioning,
    pub(crate) tolerates: Tolerance,
    /// The bytes of the object whose places this plan knows: all bytes, unless the object has many extents.
    pub(crate) located: Range<u64>,
    inline: Bytes,
    extents: Vec<Arc<PlannedExtent>>,
}

/// An extent and its places.
#[derive(Debug)]
pub(crate) struct PlannedExtent {
    pub(crate) id: ExtentId,
    pub(crate) token: Bytes,
    pub(crate) group: Arc<Group>,
    pub(crate) missing: SlotMask,
    /// Offset of the extent in the object.
    pub(crate) start: u64,
    layout: ExtentLayout,
}

/// The next part to fetch.
#[derive(Debug)]
pub(crate) enum Piece {
    /// Bytes that came with the metadata.
    Inline(Bytes),
    /// A part of one stripe.
    Stripe(Arc<PlannedExtent>, StripePart),
}

/// The most memory that a piece takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// While it is fetched. If a shard is slow or lost, the same blocks are read from up to all other shards.
    pub(crate) fetched_bytes: u64,
    /// Once it has arrived.
    pub(crate) arrived_bytes: u64,
}

impl Piece {
    pub(crate) fn footprint(&self) -> Footprint {
        let (extent, part) = match self {
            Self::Inline(bytes) => {
                return Footprint { fetched_bytes: bytes.len() as u64, arrived_bytes: bytes.len() as u64 };
            }
            Self::Stripe(extent, part) => (extent, part),
        };
        let shards = part.shard_parts().count();
        // A piece within one shard needs only its own blocks. A wider piece may need whole shards.
        let bytes_per_shard = match part.shard_parts().next() {
            Some(only) if shards == 1 => only.fetched.len(),
            _ => part.shard_bytes,
        };
        Footprint {
            fetched_bytes: (extent.group.slots() * bytes_per_shard) as u64,
            arrived_bytes: (shards * bytes_per_shard) as u64,
        }
    }
}

impl Plan {
    /// Parses the reply of the metadata service to a request for at most `extents_max` extents, or for all with 0.
    ///
    /// # Errors
    ///
    /// When the reply contradicts itself.
    pub(crate) fn parse(mut reply: wire::GetObjectReply, extents_max: u32) -> Result<Self, InvalidInput> {
        let object = reply.object.take().ok_or_else(|| InvalidInput::new("an object without description"))?;
        let versioning = reply.versioning();
        let object = S3Object::parse(object)?;
        if reply.extents.len() > EXTENTS_MAX {
            return Err(InvalidInput::new(format!("an object of {} extents", reply.extents.len())));
        }
        let mut groups = BTreeMap::new();
        for placement in reply.placements {
            let group = Group::parse(placement)?;
            groups.insert(group.id, Arc::new(group));
        }

        let mut start = reply.extents_from;
        let mut extents = Vec::with_capacity(reply.extents.len());
        // The reply has one token for each extent, or no tokens at all.
        let mut tokens = reply.grants.into_iter();
        for extent in reply.extents {
            let token = tokens.next().unwrap_or_default();
            let extent = PlannedExtent::parse(extent, token, &groups, start)?;
            start = start.saturating_add(extent.layout.extent_bytes());
            extents.push(Arc::new(extent));
        }

        // The located bytes must end with the object, unless the limit of the request has cut the list of extents.
        let is_inline = !reply.inline.is_empty();
        let located = if is_inline { 0..reply.inline.len() as u64 } else { reply.extents_from..start };
        let is_full_page = extents_max > 0 && extents.len() >= extents_max as usize;
        let has_further_page = is_full_page && located.end < object.info.size;
        if located.end != object.info.size && !has_further_page {
            return Err(InvalidInput::new(format!(
                "{} bytes for an object of {}",
                located.end, object.info.size
            )));
        }
        let tolerates = reply.tolerance.unwrap_or_default().into();
        Ok(Self { object, versioning, tolerates, located, inline: reply.inline, extents })
    }

    /// Returns the first part to fetch for the bytes `range` of the object, and the length of the part, which
    /// is at least one byte. Returns `None` for an empty range, and when the plan does not know the place of
    /// the first byte.
    pub(crate) fn next(&self, range: Range<u64>) -> Option<(Piece, u64)> {
        if range.is_empty() || !self.located.contains(&range.start) {
            return None;
        }
        if self.extents.is_empty() {
            return self.inline_piece(range);
        }
        // The first byte lies in the last extent that does not begin behind it.
        let begun = self.extents.partition_point(|extent| extent.start <= range.start);
        let extent = self.extents[..begun].last()?;
        let end = range.end.min(extent.start + extent.layout.extent_bytes());
        let in_extent = range.start - extent.start..end - extent.start;
        let mut parts = extent.layout.locate(in_extent).ok()?;
        let part = parts.next()?;
        let length = part.range.len() as u64;
        Some((Piece::Stripe(extent.clone(), part), length))
    }

    /// The bytes `range` of an object that came with its metadata, and their length.
    fn inline_piece(&self, range: Range<u64>) -> Option<(Piece, u64)> {
        let start = usize::try_from(range.start).unwrap_or(usize::MAX);
        let end = usize::try_from(range.end).unwrap_or(usize::MAX).min(self.inline.len());
        if start >= end {
            return None;
        }
        Some((Piece::Inline(self.inline.slice(start..end)), (end - start) as u64))
    }

    /// Whether this plan names each extent of the other one.
    pub(super) fn has_extents_of(&self, other: &Self) -> bool {
        let known: BTreeSet<ExtentId> = self.extents.iter().map(|extent| extent.id).collect();
        other.extents.iter().all(|extent| known.contains(&extent.id))
    }

    /// Returns true if the places of the bytes differ from those in `other`.
    pub(crate) fn differs(&self, other: &Self) -> bool {
        !self.places().eq(other.places())
    }

    /// The values of each extent that change when its shards move or are repaired.
    fn places(&self) -> impl Iterator<Item = (ExtentId, Epoch, SlotMask)> {
        self.extents.iter().map(|extent| (extent.id, extent.group.epoch, extent.missing))
    }

    /// Returns the range `asked`, cut at the end of the object. Without `asked`, the range is the whole object.
    pub(crate) fn range(&self, asked: Option<&Range<u64>>) -> Result<Range<u64>, GetError> {
        let size = self.object.info.size;
        let Some(&Range { start, end }) = asked else { return Ok(0..size) };
        // An empty range asks for no byte, so it is allowed anywhere.
        let begins_behind_object = start >= size && start != end;
        if start > end || begins_behind_object {
            return Err(GetError::BadRange { start, end, size });
        }
        Ok(start.min(size)..end.min(size))
    }
}

impl PlannedExtent {
    fn parse(
        wire: wire::Extent,
        token: Bytes,
        groups: &BTreeMap<GroupId, Arc<Group>>,
        start: u64,
    ) -> Result<Self, InvalidInput> {
        let id = GroupId(wire.group);
        let group = groups
            .get(&id)
            .ok_or_else(|| InvalidInput::new(format!("group {id} of an extent is not given")))?;
        Ok(Self {
            token,
            id: ExtentId::from_wire(&wire.id)?,
            missing: SlotMask::from_wire(wire.missing, group.slots())?,
            layout: group.geometry().extent(wire.length)?,
            group: group.clone(),
            start,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::group::tests::placement;

    const STRIPE: u64 = 4 * 65_536;

    fn parse(reply: wire::GetObjectReply) -> Result<Plan, InvalidInput> {
        Plan::parse(reply, 0)
    }

    fn reply(lengths: &[u64], inline: &'static [u8]) -> wire::GetObjectReply {
        let extent = |(at, length): (usize, &u64)| wire::Extent {
            id: ExtentId(at as u128 + 1).to_wire(),
            group: 5,
            epoch: 1,
            length: *length,
            missing: 0,
        };
        let size = if lengths.is_empty() { inline.len() as u64 } else { lengths.iter().sum() };
        wire::GetObjectReply {
            extents_from: 0,
            object: Some(wire::Object { key: "k".into(), size, ..Default::default() }),
            inline: Bytes::from_static(inline),
            extents: lengths.iter().enumerate().map(extent).collect(),
            placements: vec![placement(4, 2)],
            ..Default::default()
        }
    }

    proptest! {
        /// The pieces cover the range in order, without gaps or overlaps, across extents of any lengths.
        #[test]
        fn pieces_cover_the_range(
            lengths in prop::collection::vec(1..3 * STRIPE, 1..5), a in any::<prop::sample::Index>(), b in any::<prop::sample::Index>(),
        ) {
            let plan = parse(reply(&lengths, b"")).unwrap();
            let size = usize::try_from(plan.object.info.size).unwrap();
            let (a, b) = (a.index(size + 1) as u64, b.index(size + 1) as u64);
            let (mut at, end) = (a.min(b), a.max(b));
            while let Some((piece, length)) = plan.next(at..end) {
                let Piece::Stripe(extent, part) = piece else { panic!("not inline") };
                let start = extent.start + u64::from(part.stripe.0) * STRIPE + part.range.start as u64;
                prop_assert_eq!(start, at);
                prop_assert_eq!(part.range.len() as u64, length);
                at += length;
            }
            prop_assert_eq!(at, end);
        }
    }

    /// A reply may end before its object does, but only with as many extents as were asked for.
    #[test]
    fn pages_have_the_asked_length() {
        let mut page = reply(&[7; 6], b"");
        page.extents.truncate(4);
        assert_eq!(Plan::parse(page.clone(), 4).unwrap().located, 0..28);
        assert!(Plan::parse(page.clone(), 5).is_err() && parse(page).is_err());
    }

    /// The reply contains the bytes of small objects.
    #[test]
    fn inline_objects_are_sliced() {
        let plan = parse(reply(&[], b"hello")).unwrap();
        match plan.next(1..4) {
            Some((Piece::Inline(bytes), 3)) => assert_eq!(bytes, "ell"),
            other => panic!("{other:?}"),
        }
        assert!(parse(reply(&[], b"")).unwrap().next(0..0).is_none());
    }

    /// Ranges are cut at the object's end, and refused when they begin after it.
    #[test]
    fn ranges_are_checked() {
        let plan = parse(reply(&[], b"hello")).unwrap();
        assert_eq!(plan.range(None), Ok(0..5));
        assert_eq!(plan.range(Some(&(2..99))), Ok(2..5));
        assert_eq!(plan.range(Some(&(2..2))), Ok(2..2));
        assert!(plan.range(Some(&(5..6))).is_err());
        #[allow(clippy::reversed_empty_ranges)]
        let reversed = 3..2;
        assert!(plan.range(Some(&reversed)).is_err());
    }

    /// A reply that contradicts itself is refused.
    #[test]
    fn odd_answers_are_refused() {
        let good = reply(&[STRIPE, 5], b"");
        assert!(parse(good.clone()).is_ok());
        assert!(parse(wire::GetObjectReply { object: None, ..good.clone() }).is_err());
        assert!(parse(wire::GetObjectReply { placements: Vec::new(), ..good.clone() }).is_err());
        assert!(parse(wire::GetObjectReply { extents: good.extents[1..].to_vec(), ..good.clone() }).is_err());
        let mut empty = good.clone();
        empty.extents[0].length = 0;
        assert!(parse(empty).is_err());
        let mut foreign = good;
        foreign.extents[0].missing = 1 << 6;
        assert!(parse(foreign).is_err());
    }
}
