//! Raft's messages to the other servers, sent as ordinary calls.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::rpc::{CallError, Caller, Target};
use env::{Clock, DaemonEnv, Expect};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use proto::{Identity, InvalidInput, MetaId, Request, Timestamp, wire};

use super::encoding;
use super::peers::Peers;
use super::progress::Progress;
use super::snapshot::SnapshotData;
use super::types::{RaftPeer, Snapshot, TypeConfig, Vote};
use crate::raft::snapshot::send::Outbox;

/// How long the news of a commit waits for entries with which it can travel.
const COMMIT_NEWS_WAIT: Duration = Duration::from_millis(2);

/// Makes a client for each member.
#[derive(Clone)]
pub struct Network<E: DaemonEnv> {
    id: MetaId,
    env: E,
    caller: Caller<E>,
    peers: Peers,
    progress: Progress,
    /// Timeout of appends with entries, which wait for the peer's disk.
    append_timeout: Duration,
}

/// Sends calls to one member. A call never waits for another one, since a connection has many streams.
pub struct Peer<E: DaemonEnv> {
    network: Network<E>,
    id: u64,
    /// The member's address in the membership.
    listed: String,
}

impl<E: DaemonEnv> Network<E> {
    /// The network of the server `id`. `peers` learn from the answers of other members. An append with entries may take
    /// `append_timeout`, and other calls as long as openraft says.
    pub(crate) fn new(
        id: MetaId,
        env: E,
        caller: Caller<E>,
        peers: Peers,
        progress: Progress,
        append_timeout: Duration,
    ) -> Self {
        Self { id, env, caller, peers, progress, append_timeout }
    }
}

impl<E: DaemonEnv> RaftNetworkFactory<TypeConfig> for Network<E> {
    type Network = Peer<E>;

    async fn new_client(&mut self, target: u64, node: &RaftPeer) -> Peer<E> {
        Peer { network: self.clone(), id: target, listed: node.address.clone() }
    }
}

impl<E: DaemonEnv> Peer<E> {
    async fn ask<R: Request>(
        &self,
        action: RPCTypes,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, RPCError<TypeConfig>> {
        // Without its heartbeats a stalled leader is replaced, and without its requests for votes it is not elected again.
        if let Some(stall) = self.network.progress.stall() {
            return Err(Unreachable::new(&stall).into());
        }
        let target = self.target();
        let reply = self.network.caller.ask(&target, request, timeout).await;
        self.note(&target, reply.as_ref().err());
        reply.map_err(|error| self.failed(action, error))
    }

    /// The address that is tried now. Only this member can answer there, since its certificate is checked.
    fn target(&self) -> Target {
        let expect = Expect::Exactly(Identity::Meta(MetaId(self.id)));
        Target { address: self.network.peers.addresses.choose(self.id, &self.listed), expect }
    }

    /// Learns from the result of a call whether the member is at this address. `error` is `None` when the call succeeded.
    fn note(&self, target: &Target, error: Option<&CallError>) {
        let (addresses, now) = (&self.network.peers.addresses, self.network.env.clock().now());
        match error {
            None | Some(CallError::Failed(_)) => addresses.answered(self.id, &target.address, now),
            Some(_) => {
                addresses.silent(self.id, &self.listed, &target.address, now);
                self.network.peers.reports.unanswered(self.id);
            }
        }
    }

    fn failed(&self, action: RPCTypes, error: CallError) -> RPCError<TypeConfig> {
        match error {
            CallError::TimedOut { after, .. } => {
                Timeout { action, id: self.network.id.0, target: self.id, timeout: after }.into()
            }
            // The peer cannot be reached, or answers that it is unavailable. openraft then pauses.
            error => Unreachable::new(&error).into(),
        }
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let address = self.network.peers.addresses.own().to_owned();
        let request = wire::RaftVote { address, ..encoding::vote_request(self.id, &request, pre_vote) };
        let reply = self.ask(RPCTypes::Vote, request, option.soft_ttl()).await?;
        encoding::parse_vote_reply(reply).map_err(broken)
    }
}

/// openraft announces each commit in an append without entries. Under load that would be every second message, and the next
/// entries would wait for its answer. Such an append is left out if another one follows at once, which says all that it says.
/// A heartbeat is the only append of its stream, and so never waits.
fn without_commit_news(
    clock: impl Clock,
    appends: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
) -> BoxStream<'static, AppendEntriesRequest<TypeConfig>> {
    stream::unfold((clock, Box::pin(appends.peekable())), |(clock, mut appends)| async move {
        let mut append = appends.next().await?;
        if append.entries.is_empty() {
            let next = appends.as_mut().next_if(|next| next.prev_log_id == append.prev_log_id);
            append = clock.timeout(COMMIT_NEWS_WAIT, next).await.ok().flatten().unwrap_or(append);
        }
        Some((append, (clock, appends)))
    })
    .boxed()
}

fn broken(error: InvalidInput) -> RPCError<TypeConfig> {
    Unreachable::new(&error).into()
}

impl<E: DaemonEnv> RaftNetworkV2<TypeConfig> for Peer<E> {
    type SnapshotData = SnapshotData<E::Kvs>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let timeout =
            if request.entries.is_empty() { option.soft_ttl() } else { self.network.append_timeout };
        let withheld = 1..=self.network.peers.withheld_to.load(Ordering::Relaxed);
        if request.entries.first().is_some_and(|first| withheld.contains(&first.log_id.index)) {
            return Err(broken(InvalidInput::new("the follower is too far behind, and needs a snapshot")));
        }
        let last = request.entries.last().map(|entry| entry.log_id.index);
        let append = encoding::append_request(self.id, &request);
        let mut reply = self.ask(RPCTypes::AppendEntries, append, timeout).await?;
        let Peers { clocks, reports, volumes, catch_ups, .. } = &self.network.peers;
        if let Some(last) = last.filter(|_| reply.outcome() == wire::raft_append_reply::Outcome::Success) {
            catch_ups.matched(self.id, last);
        }
        if !reply.volumes.is_empty() {
            volumes.set(self.id, std::mem::take(&mut reply.volumes));
        }
        if reply.wall_ms > 0 {
            let wall = Timestamp::from_millis(reply.wall_ms);
            clocks.heard(self.id, wall, self.network.env.clock().now());
        }
        reports.heard(self.id, &reply);
        encoding::parse_append_reply(&reply, &request).map_err(broken)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let appends = without_commit_news(self.network.env.clock().clone(), appends);
        stream_append_sequential(self, appends, option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(request, false, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_vote(request, true, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<SnapshotData<E::Kvs>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let request = wire::RaftSnapshot {
            target: self.id,
            vote: Some(encoding::vote(&vote)),
            last_log_id: snapshot.meta.last_log_id.as_ref().map(encoding::log_id),
            membership: Some(encoding::stored_membership(&snapshot.meta.last_membership)),
            snapshot_id: format!("{:?}", snapshot.snapshot),
            ..Default::default()
        };
        let Network { caller, peers, .. } = &self.network;
        let outbox = Outbox {
            caller,
            target: self.target(),
            snapshot: snapshot.snapshot,
            request,
            chunk_bytes_max: peers.chunk_bytes_max.unwrap_or(usize::MAX),
            timeout: option.soft_ttl(),
        };
        let reply = tokio::select! {
            biased;
            closed = pin!(cancel) => return Err(closed.into()),
            reply = outbox.send(&peers.catch_ups) => reply,
        };
        let reply = reply.map_err(|error| self.failed(RPCTypes::InstallSnapshot, error))?;
        Ok(SnapshotResponse::new(encoding::require_vote(reply.vote).map_err(broken)?))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = wire::RaftHandOver {
            target: self.id,
            from_leader: Some(encoding::vote(request.from_leader())),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(encoding::log_id),
        };
        self.ask(RPCTypes::TransferLeader, request, option.soft_ttl()).await?;
        Ok(Ok(()))
    }
}
