//! Chooses the tenants of the leader's next purge.
//!
//! A purge is one command, so a single bad row fails all of it. If the same tenants came first each time, no tenant's deleted data
//! would ever be freed again. So a purge that has failed is repeated for each of its tenants alone, and a tenant whose own purge
//! fails is left out for a while.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use env::Monotonic;
use proto::Timestamp;
use state::MetaState;
use state::guards::purge::{NextPurge, TENANTS_PER_PURGE};

/// A tenant whose purge has failed is tried again after this time, which keeps the breach in the status.
const RETRY_AFTER: Duration = Duration::from_mins(10);

/// The leader's memory of its purges.
#[derive(Debug, Default)]
pub struct PurgeTurns {
    /// The tenant that came first in the last purge.
    last_first: String,
    /// The tenants of a purge that has failed, until each was tried alone.
    suspects: VecDeque<String>,
    left_out_until: BTreeMap<String, Monotonic>,
}

impl PurgeTurns {
    /// The kind of the next purge, and its tenants in their order.
    pub fn next(&mut self, state: &MetaState, wall: Timestamp, now: Monotonic) -> (NextPurge, Vec<String>) {
        self.left_out_until.retain(|_, until| now < *until);
        let due: Vec<&str> = state.tenants_due(wall).collect();
        let mut early: Vec<(u64, &str)> =
            state.ledgers_to_purge_early().map(|ledger| (ledger.oldest_ms, &*ledger.tenant)).collect();
        early.sort_unstable();
        self.choose(due, early)
    }

    /// `due` is in the order of names, and `early` in that of the oldest rows.
    fn choose(&mut self, mut due: Vec<&str>, mut early: Vec<(u64, &str)>) -> (NextPurge, Vec<String>) {
        let suspect = self.suspects.pop_front();
        let is_open = |tenant: &str| match &suspect {
            Some(suspect) => tenant == suspect,
            None => !self.left_out_until.contains_key(tenant),
        };
        due.retain(|tenant| is_open(tenant));
        early.retain(|(_, tenant)| is_open(tenant));
        if !due.is_empty() {
            // One tenant may spend the whole budget of a command, so each comes first in its turn.
            let served = due.partition_point(|tenant| *tenant <= self.last_first.as_str());
            due.rotate_left(served);
            due[0].clone_into(&mut self.last_first);
            return (NextPurge::Due, due.into_iter().take(TENANTS_PER_PURGE).map(str::to_owned).collect());
        }
        let next = early.first().map_or(NextPurge::None, |(oldest_ms, _)| NextPurge::IfFull(*oldest_ms));
        (next, early.into_iter().take(TENANTS_PER_PURGE).map(|(_, tenant)| tenant.to_owned()).collect())
    }

    /// Notes that the purge of these tenants has met a bug or a bad row.
    pub fn note_failure(&mut self, tenants: Vec<String>, now: Monotonic) {
        match <[String; 1]>::try_from(tenants) {
            Ok([tenant]) => drop(self.left_out_until.insert(tenant, now.after(RETRY_AFTER))),
            Err(tenants) => self.suspects = tenants.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each tenant comes first in its turn, however long the backlogs of the others are.
    #[test]
    fn tenants_take_turns() {
        let mut turns = PurgeTurns::default();
        let orders = [(); 4].map(|()| turns.choose(vec!["a", "b", "c"], Vec::new()).1.concat());
        assert_eq!(orders, ["abc", "bca", "cab", "abc"]);
    }

    /// After a failure, the leader finds the tenant with the bad row, and goes on without it. That holds for early purges, too.
    #[test]
    fn a_bad_row_stops_only_its_tenant() {
        for is_due in [true, false] {
            let mut turns = PurgeTurns::default();
            let mut purges = Vec::new();
            for _ in 0..5 {
                let due = if is_due { vec!["a", "bad", "c"] } else { Vec::new() };
                let (_, mut tenants) = turns.choose(due, vec![(1, "a"), (2, "bad"), (3, "c")]);
                if tenants.iter().any(|tenant| tenant == "bad") {
                    turns.note_failure(tenants.clone(), Monotonic::default());
                }
                tenants.sort();
                purges.push(tenants.join(" "));
            }
            assert_eq!(purges, ["a bad c", "a", "bad", "c", "a c"]);
        }
    }
}
