//! Gives the jobs that move slots their turns.
//!
//! Disks and links can carry only so many moves, and a lost slot matters more than a full disk. So the jobs take the moves of a
//! round in the order of their urgency: repair, drain, and rebalance last. Each round is bounded, and continues where the previous
//! one ended. A leader that has lost this position begins again, without harm.

use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use placement::{Health, Slot};
use proto::{DiskId, Timestamp, wire};
use state::MetaState;
use wire::command::Action;

use crate::leader::drain::step::Drainer;
use crate::leader::growth::Grower;
use crate::leader::maintenance::Deadlines;
use crate::leader::rebalance::step::Rebalancer;
use crate::leader::repair::failing;
use crate::leader::repair::policy::Legalizer;
use crate::leader::repair::relieve::Reliever;
use crate::leader::repair::step::Replacer;
use crate::leader::round::{DiskConditions, Round};
use crate::leader::tasks::end;
use crate::options::RoundLimits;

/// Most slots that are reconstructed at a time in the whole cluster, and most slots that are copied at a time off disks that
/// still have them. Copies take long, so lost slots do not wait for them.
const UNDER_WAY_MAX: usize = 256;

/// The healer of a leader. It remembers where the last round ended.
#[derive(Clone, Debug, Default)]
pub struct Healer {
    limits: RoundLimits,
    replacer: Replacer,
    drainer: Drainer,
    grower: Grower,
    deadlines: Deadlines,
    reliever: Reliever,
    legalizer: Legalizer,
    rebalancer: Rebalancer,
}

impl Healer {
    /// A healer that begins with the first group.
    pub fn new() -> Self {
        Self::default()
    }

    /// Like [`new`](Self::new), with rounds of another size.
    pub fn with_limits(limits: RoundLimits) -> Self {
        Self { limits, ..Self::default() }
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
        // Rows expire only in commands, so an idle cluster needs one for that.
        if state.has_expired_commands(now)
            || state.has_expired_uploads(now)
            || state.has_extensions_to_record(now)
        {
            actions.push(Action::Tick(wire::Tick {}));
        }
        actions.extend(end::of_finished_tasks(state));
        actions.extend(failing::leftovers_of_retired_disks(state));
        actions.extend(failing::failing(state, now, conditions).map(Action::FailDisk));
        let passed = self.deadlines.passed(state, now, conditions.at);
        actions.extend(passed.into_iter().map(Action::ExpireMaintenance));
        let growth = self.grower.next(state, conditions.at, conditions.settled_after);

        let mut conditions = failing::with_given_up(state, conditions);
        conditions.fills.closed.extend(&conditions.unheard);
        let conditions = &conditions;
        let limits = self.limits;
        let budget = MoveBudget::of(state, &(&conditions.out | &conditions.expected), limits.moves_max);
        let mut round =
            Round { state, kv, conditions, limits, layout: None, moves: Vec::new(), limit: budget.repairs };
        self.replacer.next(&mut round)?;

        // The other jobs copy slots that are not lost. They share what the repairs have left.
        round.limit = limits.moves_max.min(round.moves.len().saturating_add(budget.copies));
        if round.left() > 0 {
            self.drainer.next(&mut round)?;
            self.reliever.next(&mut round)?;
            self.legalizer.next(&mut round)?;
        }
        // New groups change the balance, so a rebalance waits until the profiles have grown.
        let end = if growth.is_empty() { self.rebalancer.next(&mut round)? } else { None };

        actions.extend(growth.into_iter().map(Action::GrowProfile));
        actions.extend(round.moves.into_iter().map(Action::MoveSlot));
        actions.extend(end.map(Action::EndTask));
        Ok(actions)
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
    fn of(state: &MetaState, away: &BTreeSet<DiskId>, moves_max: usize) -> Self {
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
        let left = |under_way: usize| UNDER_WAY_MAX.saturating_sub(under_way).min(moves_max);
        Self { repairs: left(repairs), copies: left(copies) }
    }
}
