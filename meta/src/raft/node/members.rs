//! The members of the Raft group: their status, changes of the membership, and the transfer of leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::{Clock, DaemonEnv, Elapsed};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::{ChangeMembers, Instant, RaftMetrics};
use proto::{ErrorCode, Failure, Identity, InvalidInput, MetaId, wire};

use super::{RaftNode, stopped};
use crate::raft::peers::links::Links;
use crate::raft::types::{RaftPeer, TypeConfig};

/// Longest address of a member that is kept.
const ADDRESS_BYTES_MAX: usize = 255;
/// The time between two looks at the entries that a new member has to apply.
const LOOK_AT_LAG: Duration = Duration::from_millis(250);

impl<E: DaemonEnv> RaftNode<E> {
    /// Founds a cluster with these members, which must include this server. Has no effect if the cluster exists already.
    ///
    /// # Errors
    ///
    /// `InvalidRequest` when this server is not a member.
    pub async fn initialize(&self, members: BTreeMap<u64, RaftPeer>) -> Result<(), Failure> {
        match self.core.ask(|raft| raft.initialize(members)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(
                error @ (InitializeError::NotInMembers(_) | InitializeError::InvalidMembership(_)),
            )) => Err(InvalidInput::new(error.to_string()).into()),
            Err(RaftError::Fatal(fatal)) => Err(stopped(&fatal)),
        }
    }

    /// The members in the newest configuration that this server has.
    pub fn members(&self) -> Vec<wire::Member> {
        members_of(&self.core.metrics().borrow_watched())
    }

    /// A number that changes with each configuration.
    pub fn members_version(&self) -> u64 {
        let metrics = self.core.metrics();
        metrics.borrow_watched().membership_config.log_id().map_or(0, |entry| entry.index)
    }

    /// The failures that an object in the metadata record tolerates: a minority of the voters may lose their disks. The racks of
    /// metadata servers are not known here, so no rack is promised.
    pub fn tolerance(&self) -> wire::Tolerance {
        let voters = self.members().iter().filter(|member| member.voter).count();
        let minority = u32::try_from(voters.saturating_sub(1) / 2).unwrap_or(u32::MAX);
        wire::Tolerance { disks: minority, nodes: minority, racks: 0 }
    }

    /// The members. On the leader, the answer includes the progress and the reports of each member.
    pub fn member_status(&self) -> Vec<wire::MemberStatus> {
        let now = self.core.now();
        let own_report = self.report();
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        let matched = |id: u64| {
            let known = metrics.replication.as_ref().and_then(|known| *known.get(&id)?);
            let own = (id == self.id.0).then_some(metrics.last_log_index).flatten();
            own.or_else(|| known.map(|matched| matched.index)).unwrap_or(0)
        };
        let answered = |id: u64| {
            let heard = metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?;
            let ago = now.saturating_duration_since(**heard);
            Some(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX))
        };
        let status = |member: wire::Member| {
            let own = member.id == self.id.0;
            let report = if own { own_report.clone() } else { self.peers.reports.of(member.id) };
            wire::MemberStatus {
                matched_index: matched(member.id),
                is_leader: metrics.current_leader == Some(member.id),
                answered_ms_ago: if own { Some(0) } else { answered(member.id) },
                certificate_end_ms: report.certificate_end_ms,
                flush_ms: report.flush_ms,
                stalled_ms: report.stalled_ms,
                rack: report.rack,
                reached: report.reached,
                unreached: report.unreached,
                unapplied_entries: report.unapplied_entries,
                volumes: self.peers.volumes.of(member.id),
                snapshot: self.peers.catch_ups.progress(member.id),
                member: Some(member),
            }
        };
        members_of(&metrics).into_iter().map(status).collect()
    }

    /// Makes a server a voter. The server first receives and applies the log as a learner. Repeating the call finishes a change
    /// that was begun. The future must not be dropped halfway: run it in a task of its own.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `MembershipRefused` when another change is under way or the id has another
    /// address.
    pub async fn add_member(&self, id: MetaId, address: String) -> Result<(), Failure> {
        let known = self.members().into_iter().find(|member| member.id == id.0);
        if let Some(other) = known.as_ref().filter(|member| member.address != address) {
            let sentence = format!(
                "meta-{id} is a member, at {}: if it has moved, start it at its new address, and it is found there; if it \
                 has lost its data, remove it, and give the new one a new id",
                other.address
            );
            return Err(Failure::new(ErrorCode::MembershipRefused, sentence));
        }
        if known.is_none_or(|member| !member.voter) {
            let turn = self.turn().await;
            let added = self.core.ask(|raft| raft.add_learner(id.0, RaftPeer { address }, false)).await;
            let index = added.map_err(|error| self.write_failed(error))?.log_id.index;
            drop(turn);
            // The metrics may not show the new member yet.
            while self.leadership().leads
                && (self.members_version() < index || self.lag_of(id) > self.lag_max)
            {
                self.env.clock().sleep(LOOK_AT_LAG).await;
            }
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id.0]))).await
    }

    /// The entries that this leader has applied, and the member has not; 0 when it is no member.
    fn lag_of(&self, id: MetaId) -> u64 {
        let is_its =
            |status: &wire::MemberStatus| status.member.as_ref().is_some_and(|member| member.id == id.0);
        self.member_status().into_iter().find(is_its).map_or(0, |status| {
            self.applied_index().saturating_sub(status.matched_index.saturating_sub(status.unapplied_entries))
        })
    }

    /// Removes a member. Its id is never used again. The future must not be dropped halfway: run it in a task of its own.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `MembershipRefused` when the member is the last voter, when too few of the remaining voters answer to commit
    /// a change, or when another change is under way.
    pub async fn remove_member(&self, id: MetaId) -> Result<(), Failure> {
        let members = self.members();
        let Some(member) = members.iter().find(|member| member.id == id.0) else {
            // The member is removed already. This finishes a change that was begun.
            return self.change(ChangeMembers::RemoveVoters(BTreeSet::from([id.0]))).await;
        };
        if member.voter && members.iter().filter(|member| member.voter).count() == 1 {
            let sentence = format!("meta-{id} is the last voter: add another server first");
            return Err(Failure::new(ErrorCode::MembershipRefused, sentence));
        }
        if member.voter && self.leadership().leads {
            self.check_left(id)?;
        }
        let ids = BTreeSet::from([id.0]);
        self.change(if member.voter {
            ChangeMembers::RemoveVoters(ids)
        } else {
            ChangeMembers::RemoveNodes(ids)
        })
        .await
    }

    /// Whether the member has answered this leader lately, and is not stalled.
    fn answers(&self, status: &wire::MemberStatus) -> bool {
        let silence_max = u64::try_from(self.silence_max.as_millis()).unwrap_or(u64::MAX);
        status.stalled_ms == 0 && status.answered_ms_ago.is_some_and(|ago| ago <= silence_max)
    }

    /// Checks that a majority of the remaining voters answers. A change of membership that cannot be committed would block all
    /// later ones.
    fn check_left(&self, id: MetaId) -> Result<(), Failure> {
        let is_left = |status: &wire::MemberStatus| {
            status.member.as_ref().is_some_and(|member| member.voter && member.id != id.0)
        };
        let left: Vec<_> = self.member_status().into_iter().filter(is_left).collect();
        let silent: Vec<_> = left.iter().filter(|status| !self.answers(status)).collect();
        if is_minority(silent.len(), left.len()) {
            return Ok(());
        }
        let silent = silent.iter().filter_map(|status| status.member.as_ref());
        let silent = silent.map(|member| format!("meta-{}", member.id)).collect::<Vec<_>>().join(", ");
        let sentence = format!(
            "without meta-{id} no majority would be left, since {silent} does not answer: start it again, or remove it first"
        );
        Err(Failure::new(ErrorCode::MembershipRefused, sentence))
    }

    /// Whether a change of membership is under way, so that the old and the new voters may both be needed.
    pub(crate) fn is_membership_changing(&self) -> bool {
        let committed = *self.core.metrics().borrow_watched().committed_membership_config.log_id();
        self.is_membership_joint() || committed.map_or(0, |entry| entry.index) != self.members_version()
    }

    /// Leaders before 0.4.0 add or remove a voter in two steps, with a joint membership between them.
    fn is_membership_joint(&self) -> bool {
        self.core.metrics().borrow_watched().membership_config.get_joint_config().len() > 1
    }

    /// Finishes a change of membership whose leader failed halfway.
    pub(crate) async fn settle_membership(&self) -> Result<(), Failure> {
        if !self.is_membership_joint() || self.changing.try_lock().is_err() {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Waits for the change of membership that is under way, which may be an earlier attempt of the same call. If that change does
    /// not end, there is no turn, and openraft refuses the next one.
    async fn turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.env.clock().timeout(self.silence_max, self.changing.lock()).await.ok()
    }

    async fn change(&self, change: ChangeMembers<u64, RaftPeer>) -> Result<(), Failure> {
        let _turn = self.turn().await;
        let changed = self.core.ask(|raft| raft.change_membership(change, false)).await;
        changed.map(|_| ()).map_err(|error| self.write_failed(error))
    }

    /// Hands leadership to `to`, and waits at most `timeout` until `to` leads.
    ///
    /// As soon as `to` has the request, this server accepts no changes and sends no heartbeats. If `to` does not take
    /// over, there is an election, which this server may win again.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `InvalidRequest` when `to` is not a voter; `MembershipRefused` when it does not answer; `Unavailable` when it
    /// has not taken over: then some server leads or will be elected.
    pub async fn transfer_leader(&self, to: MetaId, timeout: Duration) -> Result<(), Failure> {
        if !self.leadership().leads {
            return Err(self.not_leader_now());
        }
        let members = self.member_status();
        let is_target = |status: &&wire::MemberStatus| {
            status.member.as_ref().is_some_and(|member| member.voter && member.id == to.0)
        };
        let Some(target) = members.iter().find(is_target) else {
            return Err(InvalidInput::new(format!("meta-{to} is not a voter of this cluster")).into());
        };
        if to == self.id {
            return Ok(());
        }
        if target.stalled_ms > 0 {
            let sentence = format!("meta-{to} is stalled, and cannot lead: look at its disk");
            return Err(Failure::new(ErrorCode::MembershipRefused, sentence));
        }
        if !self.answers(target) {
            let sentence = format!("meta-{to} does not answer, and cannot lead: start it first");
            return Err(Failure::new(ErrorCode::MembershipRefused, sentence));
        }
        let term = self.leadership().term;
        let transferred = self.core.ask(|raft| async { raft.trigger().transfer_leader(to.0).await });
        transferred.await.map_err(|fatal| stopped(&fatal))?;
        let failed = |then: &str| {
            Failure::new(
                ErrorCode::Unavailable,
                format!("meta-{to} has not taken over, {then}; look at its log"),
            )
        };
        match self.env.clock().timeout(timeout, self.successor(term)).await {
            Ok(Some(leader)) if leader == to => Ok(()),
            Ok(Some(leader)) => Err(failed(&format!("meta-{leader} leads now"))),
            Ok(None) => Err(failed("and this server is stopping")),
            Err(Elapsed) => Err(failed("and the other voters are yet to elect a leader")),
        }
    }

    /// Waits for the leader of a later term. `None` when this server stops before that.
    async fn successor(&self, term: u64) -> Option<MetaId> {
        let mut metrics = self.core.metrics();
        loop {
            let vote = metrics.borrow_and_update().vote;
            if vote.committed && vote.leader_id.term > term {
                return Some(MetaId(vote.leader_id.voted_for));
            }
            metrics.changed().await.ok()?;
        }
    }

    /// The voter with most of the log, among those that answer this leader.
    pub fn best_successor(&self) -> Option<MetaId> {
        let status = self.member_status();
        let others = status.into_iter().filter(|status| self.answers(status)).filter_map(|status| {
            let member = status.member.filter(|member| member.voter && member.id != self.id.0)?;
            Some((status.matched_index, member.id))
        });
        others.max().map(|(_, id)| MetaId(id))
    }

    /// The results of this server's calls to the other followers.
    pub(crate) fn links(&self) -> &Links {
        &self.peers.links
    }

    /// Notes the address that a member has sent in a request. An empty address is ignored.
    pub(crate) fn heard_address(&self, peer: &Identity, address: &str) {
        if let Identity::Meta(id) = peer
            && !address.is_empty()
            && address.len() <= ADDRESS_BYTES_MAX
        {
            self.peers.addresses.heard(id.0, address);
        }
    }

    /// Members that may have moved: their ids, their addresses in the membership, and their present addresses.
    pub(crate) fn moved(&self) -> Vec<(MetaId, String, String)> {
        let addresses = &self.peers.addresses;
        let moved = self.members().into_iter().filter_map(|member| {
            let now = if member.id == self.id.0 {
                addresses.own_moved(member.id, &member.address)
            } else {
                addresses.moved(member.id, &member.address)
            };
            Some((MetaId(member.id), member.address, now?))
        });
        moved.collect()
    }

    /// Notes that a member is at its address in the membership after all.
    pub(crate) fn is_at_home(&self, id: MetaId) {
        self.peers.addresses.is_at_home(id.0);
    }

    /// Corrects the address of a member in the membership, from which members and clients read it. Dropping this future leaves
    /// open whether the change will be made.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `MembershipRefused` when another change is under way.
    pub(crate) async fn set_address(&self, id: MetaId, address: String) -> Result<(), Failure> {
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(id.0, RaftPeer { address })]))).await
    }
}

fn members_of(metrics: &RaftMetrics<TypeConfig>) -> Vec<wire::Member> {
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let member = |(id, peer): (&u64, &RaftPeer)| wire::Member {
        id: *id,
        address: peer.address.clone(),
        voter: voters.contains(id),
    };
    metrics.membership_config.nodes().map(member).collect()
}

/// Whether the unresponsive members are so few that the other members can commit a change.
fn is_minority(silent: usize, all: usize) -> bool {
    silent * 2 < all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Half of the members cannot commit a change.
    #[test]
    fn half_is_no_majority() {
        let may_be_silent = |all| (0..=all).take_while(|silent| is_minority(*silent, all)).count();
        assert_eq!([1, 2, 3, 4, 5].map(may_be_silent), [1, 1, 2, 2, 3]);
    }
}
