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

use env::{KvRead, StorageError};
use placement::{Group, Health, Slot};
use proto::{DiskId, GroupId, Timestamp, wire};
use state::MetaState;
use wire::command::Action;

use crate::leader::drain::step::Drainer;
use crate::leader::growth::Grower;
use crate::leader::maintenance::Deadlines;
use crate::leader::rebalance::step::Rebalancer;
use crate::leader::repair::failing;
use crate::leader::repair::relieve::Reliever;
use crate::leader::repair::step::Replacer;
use crate::leader::round::{DiskConditions, Round};
use crate::leader::tasks::end;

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
        actions.extend(end::verdicts(state, now, conditions));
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
