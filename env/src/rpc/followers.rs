//! Whose turn it is to answer a read, in a cluster that allows reads from followers.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::wire;

use crate::Monotonic;

/// How long a follower gets no reads after it has failed to answer one.
const AVOIDED_FOR: Duration = Duration::from_secs(30);
/// Most voters that are taken from a list.
const VOTERS_MAX: usize = 16;

/// The voters that answer reads.
#[derive(Debug, Default)]
pub(super) struct Followers {
    /// Their addresses, each with the time before which it is not asked.
    voters: BTreeMap<String, Monotonic>,
    turn: usize,
}

impl Followers {
    /// Takes over a list of servers.
    pub(super) fn learn(&mut self, info: &wire::ClusterInfoReply) {
        let voters =
            info.members.iter().filter(|member| info.follower_reads && member.voter).take(VOTERS_MAX);
        let avoided_until = |address| self.voters.get(address).copied().unwrap_or_default();
        self.voters = voters.map(|voter| (voter.address.clone(), avoided_until(&voter.address))).collect();
    }

    /// The follower to ask; `None` when it is the leader's turn, or the turn of a follower that is avoided.
    pub(super) fn next(&mut self, leader: &str, now: Monotonic) -> Option<String> {
        self.turn = (self.turn + 1).checked_rem(self.voters.len())?;
        let (address, avoided_until) = self.voters.iter().nth(self.turn)?;
        (address != leader && *avoided_until <= now).then(|| address.clone())
    }

    /// Leaves a follower out for a while.
    pub(super) fn avoid(&mut self, address: &str, now: Monotonic) {
        if let Some(until) = self.voters.get_mut(address) {
            *until = now.after(AVOIDED_FOR);
        }
    }
}
