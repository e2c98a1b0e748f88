//! The answers of voters, and the votes that each node has been sent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use guards::{Answer, Refusal, Rule, Verdict, Votes};
use proto::{Level, ShardName, wire};
use simhost::HostId;
use simhost::net::Sent;

use super::extents::{ExtentKey, present_answer};
use super::history::Step;
use super::{Breach, Judge, meta_at};
use crate::model::Checked;
use crate::world::cluster::Cluster;

/// A vote for the drop of an extent's stripes, from this one on.
#[derive(Clone, PartialEq, Eq)]
struct Vote {
    voter: u64,
    answer: Answer<Bytes>,
    first_stripe: u32,
}

/// The votes of a run. As in the model, a vote never lapses.
pub(super) struct Ballots {
    /// False in a run that begins at level 1. Its nodes obey the leader until they hear of the upgrade, which nothing shows.
    pub(super) are_needed: bool,
    sent: BTreeMap<(HostId, ExtentKey), Vec<Vote>>,
    /// The sets of voters that servers have named. A node may still know any of them.
    electorates: BTreeSet<Vec<u64>>,
}

impl Ballots {
    pub(super) fn new(first_level: Level) -> Self {
        Self {
            are_needed: first_level >= Level::PROTECTION,
            sent: BTreeMap::new(),
            electorates: BTreeSet::new(),
        }
    }
}

impl Judge {
    pub(super) fn judge_answers(
        &mut self,
        cluster: &Cluster,
        sent: Sent<'_>,
        question: &wire::ConfirmDrops,
        reply: &wire::ConfirmDropsReply,
    ) -> Checked {
        let Some(meta) = meta_at(cluster, sent.from) else { return Ok(()) };
        let voter = meta.id.0;
        if !reply.voters.is_empty() {
            self.ballots.electorates.insert(reply.voters.clone());
        }
        for ((place, name), needed) in (0..).zip(&question.extents).zip(&reply.stripes_needed) {
            let key = ExtentKey::of_wire(name.group, &name.extent)?;
            let (answer, first_stripe) = match reply.successors.get(&place) {
                // A node tells the new extent of a recoding by its id, and waits for all voters whatever their reply.
                _ if *needed < u32::MAX && key.id.is_of_recoding() => (Answer::NoSwap, *needed),
                _ if *needed < u32::MAX => (Answer::Unneeded, *needed),
                Some(row) if row.is_empty() => (Answer::NoSwap, 0),
                Some(row) => (Answer::Released(row.clone()), 0),
                None => continue,
            };
            let vote = Vote { voter, answer, first_stripe };
            if self.ballots.sent.get(&(sent.to, key)).is_some_and(|votes| votes.contains(&vote)) {
                continue;
            }
            if self.extents.is_followed(key) && !self.is_behind_end(key, first_stripe) {
                let judged = self.may_answer(key, &vote.answer)?.map_err(Breach::from);
                self.history.record(
                    cluster,
                    key,
                    Step::Answer { voter, answer: kind_of(&vote.answer) },
                    judged,
                );
            }
            self.ballots.sent.entry((sent.to, key)).or_default().push(vote);
        }
        Ok(())
    }

    /// Whether a stripe lies behind the end of a committed extent, where no version needs it.
    fn is_behind_end(&self, key: ExtentKey, stripe: u32) -> bool {
        self.extents.stripes(key).is_some_and(|stripes| stripe >= stripes)
    }

    /// Whether any state of the log gives this answer. A voter may ask for all voters where a majority would be enough.
    fn may_answer(&self, key: ExtentKey, given: &Answer<Bytes>) -> Checked<Verdict> {
        let covers = |allowed: &Answer<Bytes>| allowed == given || *allowed == Answer::Unneeded;
        Ok(match present_answer(self.rules, &self.log, key)? {
            Ok(allowed) if covers(&allowed) => Ok(()),
            _ if self.extents.past_answers(self.rules, &self.log, key).iter().any(covers) => Ok(()),
            Ok(allowed) => Err(Refusal::Rule(allowed.quorum_rule())),
            Err(refusal) => Err(refusal),
        })
    }

    /// Whether the node on this machine has been sent enough votes for the drop of a shard.
    pub(super) fn confirmation(&self, node: HostId, shard: ShardName) -> Checked<Verdict> {
        let key = ExtentKey::of(shard);
        let mut verdict = Err(Refusal::Rule(Rule::DropNeedsMajority));
        if !self.ballots.are_needed {
            // The leader's word may be enough, but it has to be true.
            let was_free = !self.extents.past_answers(self.rules, &self.log, key).is_empty();
            if was_free || self.is_behind_end(key, shard.stripe.0) {
                return Ok(Ok(()));
            }
            return Ok(present_answer(self.rules, &self.log, key)?.map(drop));
        }
        let all = self.ballots.sent.get(&(node, key)).into_iter().flatten();
        let votes = Vec::from_iter(all.filter(|vote| vote.first_stripe <= shard.stripe.0));
        for Vote { answer, .. } in &votes {
            for voters in &self.ballots.electorates {
                let has_voted =
                    |id: &&u64| votes.iter().any(|vote| vote.voter == **id && vote.answer == *answer);
                let given = voters.iter().filter(has_voted).count();
                verdict = verdict.or(self.rules.confirm(answer, Votes { given, voters: voters.len() }));
            }
        }
        Ok(verdict)
    }
}

fn kind_of(answer: &Answer<Bytes>) -> Answer<()> {
    match answer {
        Answer::Unneeded => Answer::Unneeded,
        Answer::NoSwap => Answer::NoSwap,
        Answer::Released(_) => Answer::Released(()),
    }
}
