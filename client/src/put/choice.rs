//! The choice of the group that takes the next extent.
//!
//! A lease offers several groups, in the order that the metadata service prefers. The client may know of failures that the service
//! has not noticed yet, so it makes the last choice itself.

use codec::SlotMask;
use proto::GroupId;
use proto::wire::Health;

use crate::group::{Group, SlotPlace};

/// The chosen group, and the slots that receive no shards.
#[derive(Debug)]
pub(super) struct Choice {
    pub(super) group: Group,
    pub(super) missing: SlotMask,
}

/// How an extent treats the bad places of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BadPlaces {
    /// They receive no shards, if enough other places remain. Otherwise all places are tried, because a suspicion may be wrong.
    LeaveOut,
    /// They are tried, because they may have returned while other places refuse.
    Try,
}

/// Chooses the first group without a bad place, or else the group with the fewest bad places.
///
/// A place is bad when `has_failed` says that it failed this client a moment ago, or when the cluster has
/// marked it as down. Groups in `avoid` come after other groups that are as good.
pub(super) fn choose(
    groups: Vec<Group>,
    avoid: &[GroupId],
    bad_places: BadPlaces,
    has_failed: impl Fn(&SlotPlace) -> bool,
) -> Option<Choice> {
    // Of equal groups, `min_by_key` returns the first, which is the one that the service prefers.
    let group = groups.into_iter().min_by_key(|group| {
        let bad = bad_slots(group, &has_failed);
        (bad.len(), avoid.contains(&group.id))
    })?;
    let bad = bad_slots(&group, &has_failed);
    let missing = match bad_places {
        BadPlaces::LeaveOut if group.can_commit_without(bad) => bad,
        BadPlaces::LeaveOut | BadPlaces::Try => SlotMask::EMPTY,
    };
    Some(Choice { group, missing })
}

/// The slots whose places are bad; see [`choose`].
pub(super) fn bad_slots(group: &Group, has_failed: impl Fn(&SlotPlace) -> bool) -> SlotMask {
    let mut bad = SlotMask::EMPTY;
    for place in &group.places {
        if place.health == Health::Down || has_failed(place) {
            bad.insert(place.slot);
        }
    }
    bad
}

#[cfg(test)]
mod tests {
    use proto::{DiskId, SlotIndex};

    use super::BadPlaces::{LeaveOut, Try};
    use super::*;
    use crate::group::tests::group;

    fn groups() -> Vec<Group> {
        let numbered = |id| Group { id: GroupId(id), ..group(4, 2) };
        let mut groups = vec![numbered(1), numbered(2), numbered(3)];
        for (group, base) in groups.iter_mut().zip([10, 20, 20]) {
            for place in &mut group.places {
                place.disk = DiskId(base + u32::from(place.slot.0));
            }
        }
        groups
    }

    /// The order of preference decides while nothing has failed. After a failure, a clean group is chosen
    /// although it comes later.
    #[test]
    fn clean_groups_come_first() {
        let first = choose(groups(), &[], LeaveOut, |_| false).unwrap();
        assert_eq!((first.group.id, first.missing), (GroupId(1), SlotMask::EMPTY));
        let other = choose(groups(), &[], LeaveOut, |place| place.disk == DiskId(13)).unwrap();
        assert_eq!((other.group.id, other.missing), (GroupId(2), SlotMask::EMPTY));
        let third = choose(groups(), &[GroupId(1), GroupId(2)], LeaveOut, |_| false).unwrap();
        assert_eq!(third.group.id, GroupId(3));
    }

    /// Without a clean group, bad slots are left out as long as enough remain.
    #[test]
    fn bad_slots_are_left_out_if_enough_remain() {
        let one_bad = choose(groups(), &[], LeaveOut, |place| place.slot == SlotIndex(5)).unwrap();
        assert_eq!(one_bad.missing.iter().collect::<Vec<_>>(), [SlotIndex(5)]);
        let two_bad = choose(groups(), &[], LeaveOut, |place| place.slot.0 >= 4).unwrap();
        assert_eq!(two_bad.missing, SlotMask::EMPTY, "4 of 6 are fewer than min_durable");
        assert!(choose(Vec::new(), &[], LeaveOut, |_| false).is_none());
    }

    /// A put that keeps failing still prefers the best group, and tries all of its places.
    #[test]
    fn bad_slots_can_be_tried() {
        let has_failed = |place: &SlotPlace| place.slot == SlotIndex(5) || place.disk == DiskId(10);
        let choice = choose(groups(), &[], Try, has_failed).unwrap();
        assert_eq!((choice.group.id, choice.missing), (GroupId(2), SlotMask::EMPTY));
    }

    /// A place that the cluster has marked as down is as bad as a place that failed this client.
    #[test]
    fn places_that_are_down_are_bad() {
        let mut all = groups();
        all[0].places[0].health = Health::Down;
        assert_eq!(choose(all, &[], LeaveOut, |_| false).unwrap().group.id, GroupId(2));
    }
}
