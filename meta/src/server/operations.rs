//! Requests about the servers themselves: bootstrapping a cluster, its members, and whether daemons can stop.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, DaemonEnv, Rng, Spawn};
use proto::limits::TIMEOUT_MS_MAX;
use proto::wire::can_stop::Daemons;
use proto::wire::command::Action;
use proto::{ClusterId, DiskId, ErrorCode, Failure, InvalidInput, Level, MetaId, NodeId, Serial, wire};
use state::MetaState;
use state::features::can_stop;
use state::map::maintenance;
use tokio::sync::{OwnedRwLockReadGuard, oneshot};
use tracing::info;

use super::changes::Sender;
use super::service::{ServerState, failed};
use crate::planning::voters::{Voters, with_racks};
use crate::raft::types::RaftPeer;

/// Time between two checks whether the bootstrap is done.
const FOUNDING_PAUSE: Duration = Duration::from_millis(50);
/// How long a bootstrap waits for members that do not answer yet.
const INVITATIONS_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a change of membership, which continues when its caller is gone.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS_MAX);
/// Longest wait for a new leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest number of members with which a cluster may be bootstrapped.
const MEMBERS_MAX: usize = 9;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) fn cluster_info(&self) -> wire::ClusterInfoReply {
        let (revoked, former_members) = self.read_local(|state| {
            (state.revoked().iter().map(Serial::to_wire).collect(), state.protection().former_members.clone())
        });
        wire::ClusterInfoReply {
            revoked,
            revoked_holders: self.read_local(|state| state.protection().revoked_holders.clone()),
            former_members,
            cluster_id: self.local.cluster().map(ClusterId::to_wire).unwrap_or_default(),
            // A stalled server may not have heard of an election, and would call clients back from the new leader.
            leader_id: self
                .raft
                .leadership()
                .leader
                .filter(|_| !self.raft.gives_way())
                .map_or(0, |leader| leader.0),
            members: self.raft.members(),
            follower_reads: self.options.follower_reads,
        }
    }

    /// Bootstraps a cluster. Nothing else creates a cluster id. An interrupted bootstrap is completed when it
    /// is requested again with the same members.
    pub(super) async fn bootstrap(&self, request: wire::Bootstrap) -> Result<wire::BootstrapReply, Failure> {
        let members = parse_members(self.options.id, &request)?;
        let cluster = {
            let _joining = self.joining.lock().await;
            let cluster = self.begin_bootstrap(&request).await?;
            self.local.join(cluster)?;
            cluster
        };
        if !self.raft.is_initialized().await? {
            self.invite_all(&members).await?;
            self.raft.initialize(members).await?;
        }
        while !self.is_bootstrapped() {
            if self.raft.leadership().leads {
                self.found(cluster).await?;
            } else {
                // Fails when this server is stopping.
                self.raft.is_initialized().await?;
                self.env.clock().sleep(FOUNDING_PAUSE).await;
            }
        }
        info!(%cluster, "cluster founded");
        Ok(wire::BootstrapReply { cluster_id: cluster.to_wire() })
    }

    /// Invites the other members before there is anything to agree on. From then on each member knows that it takes
    /// part, and a member that later does not know its cluster has lost its data.
    async fn invite_all(&self, members: &BTreeMap<u64, RaftPeer>) -> Result<(), Failure> {
        let clock = self.env.clock();
        let deadline = clock.now().after(INVITATIONS_TIMEOUT);
        for (id, peer) in members.iter().filter(|(id, _)| **id != self.options.id.0) {
            while let Err(failure) = self.invite(MetaId(*id), &peer.address).await {
                // The member may still be starting.
                if failure.code != ErrorCode::Unavailable || clock.now() >= deadline {
                    return Err(failure);
                }
                clock.sleep(FOUNDING_PAUSE).await;
            }
        }
        Ok(())
    }

    /// The id of the cluster that this server bootstraps. The id is durable before any other server learns it.
    async fn begin_bootstrap(&self, request: &wire::Bootstrap) -> Result<ClusterId, Failure> {
        let store = |error: &dyn std::fmt::Display| {
            Failure::new(ErrorCode::Internal, format!("the store \"raft\": {error}"))
        };
        let require_bootstrapped = |sentence: String| Failure::new(ErrorCode::AlreadyBootstrapped, sentence);
        let Some(cluster) = self.root.cluster().map_err(|error| store(&error))? else {
            if self.raft.is_initialized().await? {
                let sentence = "this metadata server has a log but no cluster: its data is damaged";
                return Err(Failure::new(ErrorCode::Internal, sentence));
            }
            let cluster = ClusterId(self.env.rng().u128());
            self.root.found(cluster, request).await.map_err(|error| store(&error))?;
            return Ok(cluster);
        };
        match self.root.founding().map_err(|error| store(&error))? {
            None => Err(require_bootstrapped(format!(
                "this metadata server already belongs to cluster {cluster}"
            ))),
            Some(_) if self.is_bootstrapped() => {
                Err(require_bootstrapped(format!("cluster {cluster} is already bootstrapped")))
            }
            Some(begun) if begun == *request => Ok(cluster),
            Some(begun) => Err(require_bootstrapped(format!(
                "the bootstrap of cluster {cluster} was begun with other members: {}; repeat it with these",
                begun.members.iter().map(|m| format!("{}={}", m.id, m.address)).collect::<Vec<_>>().join(" ")
            ))),
        }
    }

    pub(super) fn is_bootstrapped(&self) -> bool {
        self.read_local(|state| !state.cluster_id().is_empty())
    }

    /// Puts the cluster's id into the state. Nothing happens when the id is there already.
    pub(super) async fn found(&self, cluster: ClusterId) -> Result<(), Failure> {
        let level = self.common_level().await;
        let level = if level == Level::FIRST { 0 } else { level.number() };
        let found = Action::FoundCluster(wire::FoundCluster { cluster_id: cluster.to_wire(), level });
        match self.propose(found).await {
            // Leadership has changed, so the new leader bootstraps the cluster.
            Err(failure) if failure.code == ErrorCode::NotLeader => Ok(()),
            result => result.map(drop),
        }
    }

    /// Answers whether daemons can be stopped. A yes relies only on what this leader has heard itself in its term.
    pub(super) async fn can_stop(&self, request: wire::CanStop) -> Result<wire::CanStopReply, Failure> {
        let daemons = request.daemons.ok_or_else(|| InvalidInput::new("the request names no daemon"))?;
        self.raft.linearize().await?;
        let (term, now) = (self.raft.leadership().term, self.env.clock().now());
        self.call_nodes(term, |_, node| node.health == placement::Health::Up).await;
        let answered = self.read_at_low_priority(|state, kv| {
            let map = state.map();
            let nodes = maintenance::nodes_meant(state, &daemons)?;
            let mut reply =
                wire::CanStopReply { nodes: nodes.iter().map(|node| node.0).collect(), ..Default::default() };
            let voters = self.voters(state);
            match daemons {
                Daemons::Meta(id) => reply.members.push(id),
                Daemons::Rack(_) => {
                    reply.members = voters.in_racks_of(map, &nodes).collect();
                    reply.members_without_rack = voters.without_rack();
                }
                Daemons::Site(ref site) => {
                    reply.members = voters.ids(|member| member.site() == Some(site)).collect();
                    reply.members_without_rack = voters.ids(|member| member.site().is_none()).collect();
                }
                Daemons::Node(_) => {}
            }
            if !reply.members.is_empty() {
                let in_racks = state.upkeep().maintenance.iter().filter(|row| row.with_rack);
                let in_racks = in_racks.map(|row| NodeId(row.node)).collect();
                let announced =
                    voters.beside(map, &in_racks).into_iter().filter(|id| !reply.members.contains(id));
                let stopped = Vec::from_iter(reply.members.iter().copied().chain(announced));
                reply.obstacles.extend(voters.obstacle_to_stop(&stopped)?);
                if self.raft.is_membership_changing() {
                    reply
                        .obstacles
                        .push("the membership is being changed: wait until that is done".to_owned());
                }
            }
            let heard = {
                let liveness = &self.leader_state(term).liveness;
                let full = liveness.full_disks(self.options.fullness.full_percent).collect();
                let is_reached = |disk: &DiskId| {
                    liveness.reachability.answered_at(&map.nodes()[&map.disks()[disk].node]) >= Some(now)
                };
                can_stop::ReportedDisks {
                    serving: liveness.serving(map, self.env.clock().now()).filter(is_reached).collect(),
                    full,
                }
            };
            reply.obstacles.extend(can_stop::obstacles(state, kv, &nodes, &heard)?);
            Ok(wire::CanStopReply { yes: reply.obstacles.is_empty(), ..reply })
        });
        answered.map_err(failed)
    }

    /// Refuses a maintenance of daemons that cannot stop, unless it is forced.
    pub(super) async fn check_maintenance(&self, start: &wire::StartMaintenance) -> Result<(), Failure> {
        let Some(question) = start.of.clone().filter(|_| !start.force) else { return Ok(()) };
        let answer = self.can_stop(question).await?;
        let is_carried_out =
            || self.raft.replica().read(|state, kv| state.is_carried_out(kv, &start.command_id));
        if answer.yes || is_carried_out().map_err(failed)? {
            return Ok(());
        }
        let sentence = format!("these daemons cannot stop now: {}", answer.obstacles.join("; "));
        Err(Failure::new(ErrorCode::PreconditionFailed, sentence))
    }

    /// The metadata servers, as this leader sees them.
    pub(super) fn voters(&self, state: &MetaState) -> Voters {
        let voters = self.voters_without_racks();
        Voters { members: with_racks(state.map(), voters.members), ..voters }
    }

    /// The same without the search for the racks, whose time grows with the number of nodes.
    pub(super) fn voters_without_racks(&self) -> Voters {
        Voters {
            members: self.raft.member_status(),
            last_index: self.raft.applied_index(),
            silence_max_ms: u64::try_from(self.options.detection.suspect_after.as_millis())
                .unwrap_or(u64::MAX),
        }
    }

    pub(super) async fn add_member(
        self: &Arc<Self>,
        request: wire::AddMember,
        sender: &Sender,
    ) -> Result<wire::AddMemberReply, Failure> {
        check_new_member(&request)?;
        if !self.raft.leadership().leads {
            return Err(self.raft.not_leader_now());
        }
        let changing = self.announce(Action::AddMember(request.clone()), sender).await?;
        // Only a server that is not a member yet is invited. A member that does not know its cluster has lost its data.
        if !self.raft.members().iter().any(|member| member.id == request.id) {
            self.invite(MetaId(request.id), &request.address).await?;
        }
        let node = self.raft.clone();
        let work = async move { node.add_member(MetaId(request.id), request.address).await };
        self.unbroken(changing, work).await.map(|()| wire::AddMemberReply {})
    }

    pub(super) async fn remove_member(
        self: &Arc<Self>,
        request: wire::RemoveMember,
        sender: &Sender,
    ) -> Result<wire::RemoveMemberReply, Failure> {
        let changing = self.announce(Action::RemoveMember(request), sender).await?;
        let node = self.raft.clone();
        let work = async move { node.remove_member(MetaId(request.id)).await };
        self.unbroken(changing, work).await.map(|()| wire::RemoveMemberReply {})
    }

    pub(super) async fn transfer_leader(
        &self,
        request: wire::TransferLeader,
        timeout: Duration,
    ) -> Result<wire::TransferLeaderReply, Failure> {
        self.raft.transfer_leader(MetaId(request.to), timeout.min(TRANSFER_TIMEOUT)).await?;
        Ok(wire::TransferLeaderReply {})
    }

    /// Has the state check and record a change of membership. The rule of two persons cannot begin while the result is held.
    async fn announce(&self, action: Action, sender: &Sender) -> Result<OwnedRwLockReadGuard<()>, Failure> {
        let changing = self.changing_members.clone().read_owned().await;
        if self.read_local(|state| state.is_protected()) {
            self.propose_asked(action, sender).await?;
        }
        Ok(changing)
    }

    /// Runs `work` in a task of its own, so that it continues when the caller is gone.
    async fn unbroken<F>(&self, changing: OwnedRwLockReadGuard<()>, work: F) -> Result<(), Failure>
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        let clock = self.env.clock().clone();
        self.env.spawn().spawn("membership", async move {
            let _changing = changing;
            if let Ok(result) = clock.timeout(MEMBERSHIP_TIMEOUT, work).await {
                // The caller may be gone.
                drop(sender.send(result));
            }
        });
        let given_up = |_| Failure::new(ErrorCode::Unavailable, "the change took too long and was abandoned");
        result.await.map_err(given_up)?
    }
}

fn parse_members(own: MetaId, request: &wire::Bootstrap) -> Result<BTreeMap<u64, RaftPeer>, InvalidInput> {
    if request.members.len() > MEMBERS_MAX {
        return Err(InvalidInput::new(format!("a new cluster may have at most {MEMBERS_MAX} servers")));
    }
    let mut members = BTreeMap::new();
    for member in &request.members {
        check_address(&member.address)?;
        if member.id == 0 || !member.voter {
            return Err(InvalidInput::new(format!(
                "member {} must be a voter with an id above 0",
                member.id
            )));
        }
        if members.insert(member.id, RaftPeer { address: member.address.clone() }).is_some() {
            return Err(InvalidInput::new(format!("member {} is listed twice", member.id)));
        }
    }
    if !members.contains_key(&own.0) {
        return Err(InvalidInput::new(format!(
            "this server, meta-{own}, is not among the members: add it to the list"
        )));
    }
    Ok(members)
}

fn check_address(address: &str) -> Result<(), InvalidInput> {
    let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port);
    if address.len() <= 255 && port.and_then(|port| port.parse::<u16>().ok()).is_some_and(|port| port != 0) {
        return Ok(());
    }
    Err(InvalidInput::new(format!("{address:?} is not a valid address: expected host:port")))
}

pub(super) fn check_new_member(add: &wire::AddMember) -> Result<(), Failure> {
    check_address(&add.address)?;
    if add.id == 0 {
        return Err(InvalidInput::new("a metadata server's id cannot be 0").into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A bootstrap request must name this server, and each member once, with an address that others can reach.
    #[test]
    fn members_are_checked() {
        let member = |id, address: &str, voter| wire::Member { id, address: address.into(), voter };
        let parse = |members| parse_members(MetaId(1), &wire::Bootstrap { members });
        assert_eq!(parse(vec![member(1, "a:1", true), member(2, "[::1]:2", true)]).map(|m| m.len()), Ok(2));
        for (why, members) in [
            ("empty", vec![]),
            ("without this server", vec![member(2, "a:1", true)]),
            ("twice", vec![member(1, "a:1", true), member(1, "b:1", true)]),
            ("id 0", vec![member(1, "a:1", true), member(0, "b:1", true)]),
            ("learner", vec![member(1, "a:1", false)]),
            ("no port", vec![member(1, "a", true)]),
            ("port 0", vec![member(1, "a:0", true)]),
            ("no host", vec![member(1, ":1", true)]),
        ] {
            assert!(parse(members).is_err(), "{why}");
        }
    }
}
