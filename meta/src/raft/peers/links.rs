//! The results of this follower's calls to the other followers.
//!
//! Raft only uses the links to the leader. So two sites can lose each other without a sign in the log, if the leader stands at a
//! third one. The followers therefore call each other, and report the results to the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Lock;

/// A member counts as reached after this many answers in a row. The leader may miss a server that has just started, too.
const ANSWERS_MIN: u32 = 4;
/// A member counts as unreached after this many failed calls in a row.
const FAILURES_MIN: u32 = 2;

/// The number of the last calls to one member that had the same result.
#[derive(Clone, Copy, Debug)]
enum Streak {
    Answers(u32),
    Failures(u32),
}

/// The state of the link to each other follower. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Links(Arc<Lock<BTreeMap<u64, Streak>>>);

impl Links {
    /// Notes for each member of one round of calls whether it has answered. All other members are forgotten.
    pub(crate) fn note_round(&self, round: impl IntoIterator<Item = (u64, bool)>) {
        let mut streaks = self.0.lock();
        let before = std::mem::take(&mut *streaks);
        for (member, has_answered) in round {
            let streak = match (before.get(&member), has_answered) {
                (Some(Streak::Answers(count)), true) => Streak::Answers(count.saturating_add(1)),
                (Some(Streak::Failures(count)), false) => Streak::Failures(count.saturating_add(1)),
                (_, true) => Streak::Answers(1),
                (_, false) => Streak::Failures(1),
            };
            streaks.insert(member, streak);
        }
    }

    /// The members that keep answering.
    pub(crate) fn reached(&self) -> Vec<u64> {
        self.members_with(|streak| matches!(streak, Streak::Answers(ANSWERS_MIN..)))
    }

    /// The members that keep failing to answer.
    pub(crate) fn unreached(&self) -> Vec<u64> {
        self.members_with(|streak| matches!(streak, Streak::Failures(FAILURES_MIN..)))
    }

    fn members_with(&self, holds: impl Fn(Streak) -> bool) -> Vec<u64> {
        self.0.lock().iter().filter(|(_, streak)| holds(**streak)).map(|(member, _)| *member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_result_says_nothing() {
        let links = Links::default();
        for round in 0..ANSWERS_MIN {
            assert!(links.reached().is_empty());
            links.note_round([(1, true), (2, false), (3, round % 2 == 0)]);
        }
        assert_eq!((links.reached(), links.unreached()), (vec![1], vec![2]));
        links.note_round([(1, false)]);
        assert_eq!((links.reached(), links.unreached()), (vec![], vec![]));
    }
}
