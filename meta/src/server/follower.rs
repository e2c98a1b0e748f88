//! Reads on followers. A follower asks its leader how far the log is committed, waits until it has applied these entries, and
//! answers from its own state. So the answer is as new as the leader's would be.

use std::time::Duration;

use env::rpc::{Caller, Target};
use env::{Clock, DaemonEnv, Expect};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, Identity, MetaId, calls, wire};

use super::changes::Sender;
use super::service::ServerState;

/// A follower that is not up to date within this time sends the caller to the leader.
const TIMEOUT: Duration = Duration::from_millis(750);

impl<E: DaemonEnv> ServerState<E> {
    /// The leader, as far as this server knows.
    pub(super) fn leader(&self) -> Option<Target> {
        let leader = self.raft.leadership().leader?;
        let member = self.raft.members().into_iter().find(|member| MetaId(member.id) == leader)?;
        Some(Target { address: member.address, expect: Expect::Exactly(Identity::Meta(leader)) })
    }

    /// Whether this server is a follower that answers the call itself.
    pub(super) fn reads_as_follower(&self, call: &Call) -> bool {
        self.options.follower_reads && calls::is_follower_read(call) && !self.raft.leadership().leads
    }

    /// Answers a read. Returns the leader's cluster time, too, since the clock of a follower may be wrong.
    pub(super) async fn read_as_follower(
        &self,
        query: &Call,
        sender: &Sender,
    ) -> Result<(Reply, u64), Failure> {
        self.bootstrapped()?;
        let cluster_time_ms = self.env.clock().timeout(TIMEOUT, self.reach_leader()).await.ok().flatten();
        let cluster_time_ms = cluster_time_ms.ok_or_else(|| self.raft.not_leader_now())?;
        Ok((self.read_objects(query, sender).await?, cluster_time_ms))
    }

    /// Waits for the entries that were committed before the call, and returns the cluster time.
    async fn reach_leader(&self) -> Option<u64> {
        let round = |(caller, leader): (Caller<E>, Target), reads: Vec<()>| async move {
            vec![caller.ask(&leader, wire::RaftReadIndex {}, TIMEOUT).await.ok(); reads.len()]
        };
        let committed =
            self.read_indexes.join(&self.env, (), &(self.caller.clone(), self.leader()?), round).await??;
        self.note_sites_of_voters(committed.sites_of_voters);
        self.raft.applied(committed.index).await.ok().map(|()| committed.cluster_time_ms)
    }

    /// The leader's answer to a follower.
    pub(super) async fn read_index(&self) -> Result<wire::RaftReadIndexReply, Failure> {
        if !self.options.follower_reads {
            return Err(Failure::new(ErrorCode::Unavailable, "meta.follower_reads is off on the leader"));
        }
        let index = self.raft.read_index().await?;
        Ok(wire::RaftReadIndexReply {
            index,
            cluster_time_ms: self.cluster_time_ms(),
            sites_of_voters: self.sites_of_voters(),
        })
    }
}
