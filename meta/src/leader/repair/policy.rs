//! Groups that were formed below their policy return to legal places, one slot at a time, once there are such places.

use std::ops::Bound;

use env::StorageError;
use placement::{Cause, Group, Health, Legalize, Move, SlotState, legalize};
use proto::GroupId;
use state::MetaState;
use state::map::work::assign::can_be_made;

use crate::leader::round::Round;

/// Moves slots of such groups. It remembers where the last search ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Legalizer {
    after: Option<GroupId>,
}

impl Legalizer {
    /// Plans one move for each group that can make one now.
    pub(crate) fn next(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        for group in self.to_check(round.state, round.limits.illegal_groups_max) {
            if round.left() == 0 {
                break;
            }
            self.after = Some(group.id);
            if !round.has_move(group.id) {
                move_one_slot(round, group)?;
            }
        }
        Ok(())
    }

    /// Groups below policy: those behind the last checked one, then those before it.
    fn to_check<'a>(&self, state: &'a MetaState, groups_max: usize) -> Vec<&'a Group> {
        let below = state.groups_below_policy();
        let behind = self.after.map_or(Bound::Unbounded, Bound::Excluded);
        let before = self.after.map_or(Bound::Excluded(GroupId(0)), Bound::Included);
        let ids = below.range((behind, Bound::Unbounded)).chain(below.range((Bound::Unbounded, before)));
        ids.take(groups_max).filter_map(|id| state.map().groups().get(id)).collect()
    }
}

/// Plans the move that brings a group closer to its policy, if one can be made now.
fn move_one_slot(round: &mut Round<'_>, group: &Group) -> Result<(), StorageError> {
    let map = round.state.map();
    if group.slots.iter().any(|slot| slot.state != SlotState::Whole) {
        return Ok(());
    }
    let Legalize::Move(Move { slot, from, .. }) = legalize(map, group) else { return Ok(()) };
    // Nothing can be copied from a disk that is down. The other slots then have to be enough to reconstruct the slot.
    if map.disk_health(from) != Health::Down || can_be_made(round.state, round.kv, group)? {
        round.relocate(group, slot, Cause::Policy)?;
    }
    Ok(())
}
