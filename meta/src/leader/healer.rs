//! The repairs and moves that need a decision.
//!
//! Extents to fill, slots to rebuild and shards to drop need no decision: nodes read them from the tables
//! ([`assign_work`](state::map::work::assign::assign_work)). The healer decides about moves:
//!
//! - Slots on disks that stay away move to other disks ([`replace`]).
//! - Slots leave drained and failed disks ([`drain`]).
//! - Slots that miss shards for which their disk has no room leave the disk ([`relieve`]).
//! - Groups that were formed below their policy return to legal places, one slot at a time, once there are such places.
//! - Slots move until groups are well spread and disks equally full ([`rebalance`]).
//!
//! It also finds tasks that are finished and disks that are unreliable ([`judge`]), ends [`maintenance`], and
//! adds groups as the cluster grows ([`grow`]). Each round is bounded. It uses the state and
//! the leader's knowledge of disks ([`DiskConditions`]), and continues where the previous round ended. A leader that has lost this
//! position begins again, without harm.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use env::{KvRead, Monotonic, StorageError};
use placement::{Cause, Fills, Group, Health, Layout, Legalize, Move, Slot, SlotState, legalize};
use proto::{DiskId, GroupId, SlotIndex, Timestamp, wire};
use state::map::work::assign::can_be_made;
use state::{MetaState, leftover_disks};
use wire::command::Action;

use crate::leader::drain::step::Drainer;
use crate::leader::growth::Grower;
use crate::leader::maintenance::Deadlines;
use crate::leader::rebalance::step::Rebalancer;
use crate::leader::repair::failing;
use crate::leader::repair::relieve::Reliever;
use crate::leader::repair::step::Replacer;
use crate::planning::capacity::layout;

/// Most moves of one round.
const MOVES_MAX: usize = 16;
/// Most groups that one round checks.
const GROUPS_MAX: usize = 256;
/// Most slots that are reconstructed at a time in the whole cluster, and most slots that are copied at a time off disks that
/// still have them. Copies take long, so lost slots do not wait for them.
const UNDER_WAY_MAX: usize = 256;

/// The healer of a leader. It remembers where the last round ended.
#[derive(Clone, Debug, Default)]
pub struct Healer {
    after: Option<GroupId>,
    replacer: Replacer,
    drainer: Drainer,
    grower: Grower,
    deadlines: Deadlines,
    reliever: Reliever,
    rebalancer: Rebalancer,
}

/// The leader's knowledge of disks that is not in the state. It comes from reports and from the leader's own clock.
#[derive(Clone, Debug, Default)]
pub struct DiskConditions {
    /// The time of this knowledge.
    pub at: Monotonic,
    /// Disks that have been down for long. Their slots move to other disks.
    pub out: BTreeSet<DiskId>,
    /// Disks that have been down for long, and are expected back. Their slots move only if a further failure endangers the group.
    pub expected: BTreeSet<DiskId>,
    /// The space of the disks.
    pub fills: Fills,
    /// Disks that have not reported to this leader yet. They may be full, so they get no slots.
    pub unheard: BTreeSet<DiskId>,
    /// Disks without room for shards that they should reconstruct, with the groups of these shards.
    pub without_room: BTreeSet<(DiskId, GroupId)>,
    /// The cluster does not mark a disk as failed by itself while more than this percentage of the disks is down or failed.
    pub share_max_percent: u8,
    /// Profiles grow when the number of usable disks has not changed for this long; `None` for never.
    pub settled_after: Option<Duration>,
}

impl Healer {
    /// A healer that begins with the first group.
    pub fn new() -> Self {
        Self::default()
    }

    /// The next commands to propose. The caller should ask again once they are applied. `now` is the leader's clock. A command
    /// may be refused when it is applied, since the state may have changed meanwhile. That is no error.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn next(
        &mut self,
        state: &MetaState,
        kv: &dyn KvRead,
        now: Timestamp,
        conditions: &DiskConditions,
    ) -> Result<Vec<Action>, StorageError> {
        let mut actions = Vec::new();
        if state.has_expired_commands(now)
            || state.has_expired_uploads(now)
            || state.has_extensions_to_record(now)
        {
            actions.push(Action::Tick(wire::Tick {}));
        }
        actions.extend(failing::verdicts(state, now, conditions));
        actions.extend(
            self.deadlines.passed(state, now, conditions.at).into_iter().map(Action::ExpireMaintenance),
        );
        let growth = self.grower.next(state, conditions.at, conditions.settled_after);
        let mut conditions = failing::with_given_up(state, conditions);
        conditions.fills.closed.extend(&conditions.unheard);
        let conditions = &conditions;
        let budget = MoveBudget::of(state, &(&conditions.out | &conditions.expected));
        let mut round =
            Round { state, kv, conditions, layout: None, moves: Vec::new(), limit: budget.repairs };
        self.replacer.next(&mut round)?;
        round.limit = MOVES_MAX.min(round.moves.len().saturating_add(budget.copies));
        if round.left() > 0 {
            self.copies(&mut round)?;
        }
        let end = if growth.is_empty() { self.rebalancer.next(&mut round)? } else { None };
        actions.extend(growth.into_iter().map(Action::GrowProfile));
        actions.extend(round.moves.into_iter().map(Action::MoveSlot));
        actions.extend(end.map(Action::EndTask));
        Ok(actions)
    }

    /// Adds moves of slots that are not lost.
    fn copies(&mut self, round: &mut Round<'_>) -> Result<(), StorageError> {
        self.drainer.next(round)?;
        self.reliever.next(round)?;
        for group in self.to_check(round.state) {
            if round.left() == 0 {
                break;
            }
            self.after = Some(group.id);
            if !round.has_move(group.id) {
                round.legalize(group)?;
            }
        }
        Ok(())
    }

    /// Groups below policy: those behind the last checked one, then those before it.
    fn to_check<'a>(&self, state: &'a MetaState) -> Vec<&'a Group> {
        let below = state.groups_below_policy();
        let behind = self.after.map_or(Bound::Unbounded, Bound::Excluded);
        let before = self.after.map_or(Bound::Excluded(GroupId(0)), Bound::Included);
        let ids = below.range((behind, Bound::Unbounded)).chain(below.range((Bound::Unbounded, before)));
        ids.take(GROUPS_MAX).filter_map(|id| state.map().groups().get(id)).collect()
    }
}

/// The number of moves that this round may propose.
struct MoveBudget {
    /// Moves of lost slots.
    repairs: usize,
    /// Moves of slots that their disk still has.
    copies: usize,
}

impl MoveBudget {
    /// Counts the slots that are rebuilding. Slots on disks that are `away` and slots of paused tasks make no progress, so they do
    /// not count. Otherwise they would keep other slots, and themselves, from moving.
    fn of(state: &MetaState, away: &BTreeSet<DiskId>) -> Self {
        let map = state.map();
        let (mut repairs, mut copies) = (0usize, 0usize);
        for (disk, group) in state.work().all_rebuilds().filter(|(disk, _)| !away.contains(disk)) {
            let slots = map.groups().get(&group).map_or(&[][..], |group| &group.slots);
            let slot = slots.iter().find(|slot| slot.disk == disk);
            if slot.is_some_and(|slot| state.is_paused(slot)) {
                continue;
            }
            let kind = match slot.and_then(Slot::source) {
                Some(source) if map.disk_health(source) != Health::Down => &mut copies,
                _ => &mut repairs,
            };
            *kind = kind.saturating_add(1);
        }
        let left = |under_way: usize| UNDER_WAY_MAX.saturating_sub(under_way).min(MOVES_MAX);
        Self { repairs: left(repairs), copies: left(copies) }
    }
}

/// The inputs of one round of planning, and the moves that it has planned so far: at most one for each group.
pub(super) struct Round<'a> {
    pub(super) state: &'a MetaState,
    pub(super) kv: &'a dyn KvRead,
    pub(super) conditions: &'a DiskConditions,
    layout: Option<Layout<'a>>,
    pub(super) moves: Vec<wire::MoveSlot>,
    /// The largest number of moves.
    limit: usize,
}

impl<'a> Round<'a> {
    pub(super) fn left(&self) -> usize {
        self.limit.saturating_sub(self.moves.len())
    }

    pub(super) fn has_move(&self, group: GroupId) -> bool {
        self.moves.iter().any(|to| to.group == group.0)
    }

    /// The layout with the moves of this round. Most rounds have nothing to move, and need none.
    pub(super) fn layout(&mut self) -> &mut Layout<'a> {
        self.layout.get_or_insert_with(|| layout(self.state, &self.conditions.fills))
    }

    /// Plans the move of a slot to another disk, if a legal one has room. Returns that disk.
    pub(super) fn relocate(
        &mut self,
        group: &Group,
        slot: SlotIndex,
        cause: Cause,
    ) -> Result<Option<DiskId>, StorageError> {
        // These disks drop their shards of the group only once the slot is whole, and the slot would wait for that.
        let barred = Vec::from_iter(leftover_disks(self.kv, group.id)?);
        let found = self.layout().relocate(group.id, slot, &barred, cause);
        self.moves.extend(found.map(|to| move_slot(group, to)));
        Ok(found.map(|to| to.to))
    }

    /// Plans the move that brings a group closer to its policy, if one can be made now.
    fn legalize(&mut self, group: &Group) -> Result<(), StorageError> {
        let map = self.state.map();
        if group.slots.iter().all(|slot| slot.state == SlotState::Whole)
            && let Legalize::Move(Move { slot, from, .. }) = legalize(map, group)
            // Nothing can be copied from a disk that is down.
            && (map.disk_health(from) != Health::Down || can_be_made(self.state, self.kv, group)?)
        {
            self.relocate(group, slot, Cause::Policy)?;
        }
        Ok(())
    }
}

pub(crate) fn move_slot(group: &Group, to: Move) -> wire::MoveSlot {
    wire::MoveSlot {
        group: group.id.0,
        slot: u32::from(to.slot.0),
        epoch: group.epoch.0,
        to_disk: to.to.0,
        task: 0,
    }
}
