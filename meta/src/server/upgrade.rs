//! Requests about versions: which software runs where, and the level that the cluster has reached.

use std::sync::Arc;
use std::time::Duration;

use env::rpc::{CallError, Software, Target};
use env::{Clock, DaemonEnv, Expect};
use futures_util::future::join_all;
use placement::AdminState;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{ErrorCode, Failure, Identity, Level, MetaId, NodeId, wire};
use tracing::info;

use super::changes::Sender;
use super::service::ServerState;

/// Time for a metadata server to say which software it runs.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn get_upgrade(&self) -> Result<wire::GetUpgradeReply, Failure> {
        self.raft.linearize().await?;
        let asked = self.ask_members().await.into_iter();
        let mut daemons: Vec<_> = asked.map(|(id, answer)| self.describe_member(id, answer)).collect();
        daemons.extend(self.describe_nodes());
        let level = self.read_local(|state| state.level());
        let newest_level = self.local.knows().number();
        Ok(wire::GetUpgradeReply { level: level.number(), newest_level, daemons })
    }

    /// Raises the level that the cluster has reached, once every daemon is ready. When this server proposes the level,
    /// its log refuses all older software before any other server hears of the level: see `RaftStore::write_at`.
    pub(super) async fn finalize_upgrade(
        &self,
        sender: &Sender,
    ) -> Result<wire::FinalizeUpgradeReply, Failure> {
        let status = self.get_upgrade().await?;
        let (reached, newest) = (Level::from_wire(status.level), self.local.knows());
        if reached >= newest {
            return Ok(wire::FinalizeUpgradeReply { level: reached.number() });
        }
        let waits = status.daemons.iter().filter(|daemon| !daemon.problem.is_empty());
        let waits: Vec<String> =
            waits.map(|daemon| format!("{} {}", daemon.daemon, daemon.problem)).collect();
        if !waits.is_empty() {
            let sentence = format!("the cluster cannot go to level {newest} yet: {}", waits.join("; "));
            return Err(Failure::new(ErrorCode::UpgradeNeeded, sentence));
        }
        self.propose_asked(Action::RaiseLevel(wire::RaiseLevel { level: newest.number() }), sender).await?;
        info!(level = %newest, "the upgrade is finalized: older software is refused from now on");
        Ok(wire::FinalizeUpgradeReply { level: newest.number() })
    }

    /// The newest level that all members know, for the bootstrap of a cluster. The first level if a member does not answer.
    pub(super) async fn common_level(&self) -> Level {
        let asked = self.ask_members().await.into_iter();
        let levels = asked.map(|(_, answer)| answer.map_or(Level::FIRST, |software| software.level));
        levels.min().unwrap_or(Level::FIRST).min(self.local.knows())
    }

    fn describe_member(&self, id: MetaId, answer: Result<Arc<Software>, CallError>) -> wire::DaemonVersion {
        let daemon = Identity::Meta(id).to_string();
        match answer {
            Ok(software) => self.describe(daemon, &software),
            Err(error) => wire::DaemonVersion {
                daemon,
                problem: format!(
                    "does not answer: start it, or remove it with `clusterctl meta rm` ({error})"
                ),
                ..Default::default()
            },
        }
    }

    /// Asks all metadata servers at once which software they run.
    async fn ask_members(&self) -> Vec<(MetaId, Result<Arc<Software>, CallError>)> {
        join_all(self.raft.members().into_iter().map(async |member| {
            let id = MetaId(member.id);
            if id == self.options.id {
                return (id, Ok(Arc::new(self.local.software())));
            }
            let target = Target { address: member.address, expect: Expect::Exactly(Identity::Meta(id)) };
            let call = Call::ClusterInfo(wire::ClusterInfo {});
            let reply = self.caller.call(&target, call, Vec::new(), ANSWER_TIMEOUT).await;
            (id, reply.map(|reply| reply.software))
        }))
        .await
    }

    /// The nodes that send heartbeats, and the unresponsive nodes that still have disks in the cluster.
    fn describe_nodes(&self) -> Vec<wire::DaemonVersion> {
        let (now, term) = (self.env.clock().now(), self.raft.leadership().term);
        self.read_local(|state| {
            let (map, leader_state) = (state.map(), self.leader_state(term));
            let describe = |node: &NodeId| {
                let daemon = Identity::Node(*node).to_string();
                let heard = leader_state.liveness.heard_ago(*node, now);
                let is_heard = heard.is_some_and(|ago| ago < self.options.detection.down_after);
                match leader_state.software.get(node).filter(|_| is_heard) {
                    Some(software) => Some(self.describe(daemon, software)),
                    None if map.disks_of(*node).all(|disk| disk.duty == AdminState::Retired) => None,
                    None => Some(wire::DaemonVersion {
                        daemon,
                        problem:
                            "has sent no heartbeat recently: start it, or remove it with `clusterctl node rm`"
                                .to_owned(),
                        ..Default::default()
                    }),
                }
            };
            map.nodes().keys().filter_map(describe).collect()
        })
    }

    fn describe(&self, daemon: String, software: &Software) -> wire::DaemonVersion {
        let newest = self.local.knows();
        let problem = if software.level >= newest {
            String::new()
        } else {
            let release = newest.release().unwrap_or("a newer version");
            format!("runs {}: upgrade it to {release}", software.name)
        };
        wire::DaemonVersion {
            daemon,
            software: software.name.clone(),
            level: software.level.number(),
            problem,
        }
    }
}
