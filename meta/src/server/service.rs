//! Answers requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use env::rpc::{Answer, CallError, Caller, Handler, Incoming, Local, Payload, RecvOf, Software, Target};
use env::{DaemonEnv, Expect, Kvs, Lock, Rng, Snapshots, Spawn};
use proto::calls::{Service as ServiceKind, forbid_overwrite};
use proto::limits::UNWITNESSED_MS_MAX;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ClusterId, ErrorCode, Failure, Identity, MetaId, NodeId, Timestamp, wire};
use tokio::sync::{Notify, Semaphore};
use tracing::{info, warn};

use super::changes::Sender;
use super::completions::Gates;
use crate::health::duplicate_nodes::DuplicateNodes;
use crate::health::liveness::Liveness;
use crate::options::Options;
use crate::planning::pace::Pace;
use crate::raft::RaftNode;
use crate::raft::root::RaftStore;
use crate::raft::rounds::Rounds;
use crate::server::attestations::Timekeeping;
use crate::state::MetaState;
use crate::state::work::assign::Cursors;

/// Time for a server to answer an invitation.
const INVITATION_TIMEOUT: Duration = Duration::from_secs(3);

/// The service, which can be stopped while connections still hold it. Clones are the same service.
pub(super) struct Service<E: DaemonEnv> {
    shared: Arc<Lock<Option<Arc<ServerState<E>>>>>,
    stopping: Arc<AtomicBool>,
}

impl<E: DaemonEnv> Clone for Service<E> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), stopping: self.stopping.clone() }
    }
}

/// The state that all requests share.
pub(super) struct ServerState<E: DaemonEnv> {
    pub(super) env: E,
    pub(super) options: Options,
    pub(super) local: Local,
    pub(super) root: RaftStore<<E::Kvs as Kvs>::Kv>,
    pub(super) raft: RaftNode<E>,
    pub(super) caller: Caller<E>,
    pub(super) proposals: Semaphore,
    /// Held while this server founds or joins a cluster.
    pub(super) joining: tokio::sync::Mutex<()>,
    /// Held while a forecast is computed, so that viewers can take no more than one processor.
    pub(super) forecasting: tokio::sync::Mutex<()>,
    /// Held while changes of health are proposed, so that each is proposed once.
    pub(super) updating_health: tokio::sync::Mutex<()>,
    /// Held for reading by each change of membership.
    pub(super) changing_members: Arc<tokio::sync::RwLock<()>>,
    pub(super) gates: Gates,
    pub(super) timekeeping: Timekeeping,
    /// Notified when nodes report finished work.
    pub(super) work_done: Arc<Notify>,
    /// The rounds in which this server, as a follower, asks its leader for the read index.
    pub(super) read_indexes: Rounds<Option<wire::RaftReadIndexReply>>,
    /// Tells the node maps of this process from those of others.
    pub(super) map_source: u64,
    leader_state: Lock<LeaderState>,
    /// Whether it was logged that this server has lost its data.
    warned_of_lost_data: AtomicBool,
}

/// The information that a leader has received in its term.
pub(super) struct LeaderState {
    term: u64,
    pub(super) liveness: Liveness,
    pub(super) duplicates: DuplicateNodes,
    pub(super) pace: Pace,
    /// The software of the nodes that have sent heartbeats.
    pub(super) software: BTreeMap<NodeId, Arc<Software>>,
    /// Where the search for the work of each node continues.
    pub(super) searches: BTreeMap<NodeId, Cursors>,
    /// Whether a bulk deletion is under way, so that drops are offered in batches.
    pub(super) batches_drops: bool,
    /// Until when the certificates of nodes are valid, in milliseconds since 1970.
    pub(super) certificate_ends: BTreeMap<NodeId, u64>,
    /// The power that the machines of nodes draw.
    pub(super) power: BTreeMap<NodeId, Option<wire::Power>>,
}

impl<E: DaemonEnv> Service<E> {
    pub(super) fn new(shared: Arc<ServerState<E>>) -> Self {
        Self { shared: Arc::new(Lock::new(Some(shared))), stopping: Arc::default() }
    }

    pub(super) fn shared(&self) -> Option<Arc<ServerState<E>>> {
        self.shared.lock().clone()
    }

    /// Refuses all requests from now on.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        self.shared.lock().take();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }
}

impl<E: DaemonEnv> Handler<E> for Service<E> {
    fn service(&self) -> ServiceKind {
        ServiceKind::Meta
    }

    async fn handle(&self, mut incoming: Incoming<E>) -> Result<Answer, Failure> {
        let stopping = || Failure::new(ErrorCode::Unavailable, "this metadata server is stopping");
        let shared = self.shared().ok_or_else(stopping)?;
        let sender = Sender { identity: incoming.peer.clone(), serial: incoming.peer_serial.clone() };
        if shared.reads_as_follower(&incoming.call) {
            let (result, cluster_time_ms) = shared.read_as_follower(&incoming.call).await?;
            return Ok(shared.complete(result, &sender, cluster_time_ms));
        }
        let must_be_new = forbid_overwrite(&sender.identity, &mut incoming.call);
        let result = match shared.answer(incoming, &sender).await {
            Err(failure) if must_be_new && failure.code == ErrorCode::PreconditionFailed => {
                let text = format!(
                    "the key has an object, and {} may replace none: take another key",
                    sender.identity
                );
                return Err(Failure::new(ErrorCode::Forbidden, text));
            }
            result => result?,
        };
        Ok(shared.complete(result, &sender, shared.cluster_time_ms()))
    }

    fn disconnected(&self, peer: &Identity) {
        if let (Identity::Node(node), Some(shared)) = (peer, self.shared()) {
            shared.leader_state.lock().liveness.disconnected(*node);
        }
    }
}

impl<E: DaemonEnv> ServerState<E> {
    pub(super) fn new(
        env: E,
        options: Options,
        local: Local,
        root: RaftStore<<E::Kvs as Kvs>::Kv>,
        raft: RaftNode<E>,
        caller: Caller<E>,
    ) -> Self {
        let leader_state = Lock::new(LeaderState::new(0, &options));
        Self {
            proposals: Semaphore::new(options.proposals_in_flight_max),
            joining: tokio::sync::Mutex::default(),
            forecasting: tokio::sync::Mutex::default(),
            updating_health: tokio::sync::Mutex::default(),
            warned_of_lost_data: AtomicBool::new(false),
            work_done: Arc::default(),
            changing_members: Arc::default(),
            gates: Gates::new(),
            timekeeping: Timekeeping::default(),
            read_indexes: Rounds::new(),
            map_source: env.rng().u64(),
            leader_state,
            env,
            options,
            local,
            root,
            raft,
            caller,
        }
    }

    /// Adds the grants and the fields that every answer has.
    fn complete(&self, mut result: Reply, sender: &Sender, cluster_time_ms: u64) -> Answer {
        self.add_grants(&sender.identity, &mut result, Timestamp::from_millis(cluster_time_ms));
        Answer { cluster_time_ms, members_version: self.info_version(), ..Answer::new(result) }
    }

    /// Reads the state for work that may take long. The work gets a thread of its own, so that no other task waits for it.
    pub(super) fn read_long<T>(
        &self,
        query: impl FnOnce(&MetaState, &<<E::Kvs as Kvs>::Kv as Snapshots>::Snapshot<'_>) -> T,
    ) -> T {
        self.env.spawn().compute(|| self.raft.replica().read(query))
    }

    /// Like [`read_long`](Self::read_long), for a question that may be asked again and again. When the processors are
    /// busy, `apply`, lookups and repairs run first.
    pub(super) fn read_at_low_priority<T: Send>(
        &self,
        query: impl FnOnce(&MetaState, &<<E::Kvs as Kvs>::Kv as Snapshots>::Snapshot<'_>) -> T + Send,
    ) -> T {
        self.env.spawn().compute_at_low_priority(|| self.raft.replica().read(query))
    }

    /// Cluster time now. It never falls on one server, and is never behind the entries that the server has applied.
    pub(super) fn cluster_time_ms(&self) -> u64 {
        let applied = self.raft.replica().read_memory(|state| state.cluster_time());
        self.raft.wall().max(applied).as_millis()
    }

    /// The information that was received in this term, which begins empty. The information of an earlier term is dropped.
    ///
    /// A caller that also needs the state must begin to read the state first. Waiting for the state with this lock held
    /// can deadlock: other callers hold the state and wait for this lock, and a task that waits to apply entries lets
    /// no new reader in.
    pub(super) fn leader_state(&self, term: u64) -> MutexGuard<'_, LeaderState> {
        let mut leader_state = self.leader_state.lock();
        if leader_state.term < term {
            *leader_state = LeaderState::new(term, &self.options);
        }
        leader_state
    }

    /// Drops the information that was received in this term. A leader without a live majority refuses heartbeats, so missing
    /// heartbeats prove nothing. Once it has a majority again, it begins to listen as a new leader does.
    pub(super) fn forget_heartbeats(&self, term: u64) {
        *self.leader_state(term) = LeaderState::new(term, &self.options);
    }

    async fn answer(self: &Arc<Self>, incoming: Incoming<E>, sender: &Sender) -> Result<Reply, Failure> {
        let Incoming { peer, peer_cluster, peer_software, call, mut payload, timeout, .. } = incoming;
        if let Some(vote) = vote_of(&call) {
            self.invited()?;
            self.raft.guard().check_sender(&peer, vote)?;
            return self.answer_member(call, &peer, &mut payload).await;
        }
        match call {
            Call::Bootstrap(_) | Call::ClusterInfo(_) | Call::RaftJoin(_) => {}
            Call::Witness(_) | Call::ConfirmDrops(_) | Call::Heartbeat(_) => self.bootstrapped()?,
            _ => {
                self.bootstrapped()?;
                self.keep_time(UNWITNESSED_MS_MAX).await?;
            }
        }
        match call {
            Call::RaftReadIndex(_) => self.read_index().await.map(Reply::RaftReadIndex),
            Call::RaftJoin(_) => self.join(peer_cluster).await.map(Reply::RaftJoin),

            Call::Bootstrap(request) => self.bootstrap(request).await.map(Reply::Bootstrap),
            Call::ClusterInfo(_) => Ok(Reply::ClusterInfo(self.cluster_info())),
            Call::GetStatus(request) => self.status(request).await.map(Reply::GetStatus),
            Call::CanStop(request) => self.can_stop(request).await.map(Reply::CanStop),
            Call::WhatIf(request) => self.what_if(&request).await.map(Reply::WhatIf),
            Call::BeginBackup(request) => self.begin_backup(request).await.map(Reply::BeginBackup),
            Call::ReadBackup(request) => self.read_backup(&request).await.map(Reply::ReadBackup),
            Call::AddMember(request) => self.add_member(request, sender).await.map(Reply::AddMember),
            Call::RemoveMember(request) => self.remove_member(request, sender).await.map(Reply::RemoveMember),
            Call::TransferLeader(request) => {
                self.transfer_leader(request, timeout).await.map(Reply::TransferLeader)
            }

            Call::GetUpgrade(_) => self.get_upgrade().await.map(Reply::GetUpgrade),
            Call::FinalizeUpgrade(_) => self.finalize_upgrade(sender).await.map(Reply::FinalizeUpgrade),

            Call::CommitObject(request) => self.change(Action::CommitObject(request), sender).await,
            Call::DeleteObject(request) => self.change(Action::DeleteObject(request), sender).await,
            Call::CreateBucket(request) => self.change(Action::CreateBucket(request), sender).await,
            Call::CreateTenant(request) => self.change(Action::CreateTenant(request), sender).await,
            Call::CreateProfile(request) => self.change(Action::CreateProfile(request), sender).await,
            Call::RegisterNode(request) => self.register(request, sender).await,
            Call::DeleteBucket(_)
            | Call::DeleteTenant(_)
            | Call::SetBucket(_)
            | Call::SetObjectTags(_)
            | Call::CreateUpload(_)
            | Call::AbortUpload(_)
            | Call::AddAccessKey(_)
            | Call::SetTenant(_)
            | Call::SetLock(_)
            | Call::SetBucketLock(_)
            | Call::RejectChange(_)
            | Call::NoteCalls(_)
            | Call::NoteBackup(_)
            | Call::DeleteAccessKey(_) => self.change_without_result(call, sender).await,
            Call::Undelete(request) => self.change(Action::Undelete(request), sender).await,
            Call::SignChange(request) => self.sign_change(request, sender).await,
            Call::Witness(_) => self.witness().map(Reply::Witness),
            Call::DeleteObjects(request) => self.change(Action::DeleteObjects(request), sender).await,
            Call::CompleteUpload(request) => self.change(Action::CompleteUpload(request), sender).await,
            Call::CopyObject(request) => self.change(Action::CopyObject(request), sender).await,
            // Heartbeats do not go through Raft, since they do not change the state.
            Call::Heartbeat(request) => self.heartbeat(request, peer_software).map(Reply::Heartbeat),
            Call::ReportWork(request) => {
                let reply = self.change(Action::ReportWork(request), sender).await?;
                self.work_done.notify_one();
                Ok(reply)
            }

            Call::BeginTask(request) => self.begin_task(request, sender).await.map(Reply::BeginTask),
            Call::ListTasks(_) => self.list_tasks().await.map(Reply::ListTasks),
            Call::SetTask(request) => self.set_task(request, sender).await.map(Reply::SetTask),
            Call::Undrain(request) => self.undrain(request, sender).await.map(Reply::Undrain),
            Call::ForgetNode(request) => self.forget_node(request, sender).await.map(Reply::ForgetNode),

            query => self.ask(query).await,
        }
    }

    /// Answers another member of the Raft group.
    async fn answer_member(
        &self,
        call: Call,
        peer: &Identity,
        payload: &mut Payload<RecvOf<E>>,
    ) -> Result<Reply, Failure> {
        match call {
            Call::RaftVote(request) => {
                self.raft.heard_address(peer, &request.address);
                self.raft.on_vote(request).await.map(Reply::RaftVote)
            }
            Call::RaftAppend(request) => self.raft.on_append(request).await.map(Reply::RaftAppend),
            Call::RaftOffer(request) => self.raft.on_offer(&request).await.map(Reply::RaftOffer),
            Call::RaftFile(request) => self.raft.on_file(request).await.map(Reply::RaftFile),
            Call::RaftSnapshot(request) => {
                self.raft.on_snapshot(request, payload).await.map(Reply::RaftSnapshot)
            }
            Call::RaftHandOver(request) => self.raft.on_hand_over(request).await.map(Reply::RaftHandOver),
            _ => Err(Failure::new(ErrorCode::InvalidRequest, "not a call among metadata servers")),
        }
    }

    /// Carries out a change whose reply holds no result.
    async fn change_without_result(&self, call: Call, sender: &Sender) -> Result<Reply, Failure> {
        let (action, reply) = match call {
            Call::DeleteBucket(request) => {
                (Action::DeleteBucket(request), Reply::DeleteBucket(wire::DeleteBucketReply {}))
            }
            Call::DeleteTenant(request) => {
                (Action::DeleteTenant(request), Reply::DeleteTenant(wire::DeleteTenantReply {}))
            }
            Call::SetBucket(request) => {
                (Action::SetBucket(request), Reply::SetBucket(wire::SetBucketReply {}))
            }
            Call::SetObjectTags(request) => {
                (Action::SetObjectTags(request), Reply::SetObjectTags(wire::SetObjectTagsReply {}))
            }
            Call::CreateUpload(request) => {
                (Action::CreateUpload(request), Reply::CreateUpload(wire::CreateUploadReply {}))
            }
            Call::AbortUpload(request) => {
                (Action::AbortUpload(request), Reply::AbortUpload(wire::AbortUploadReply {}))
            }
            Call::AddAccessKey(request) => {
                (Action::AddAccessKey(request), Reply::AddAccessKey(wire::AddAccessKeyReply {}))
            }
            Call::SetTenant(request) => {
                (Action::SetTenant(request), Reply::SetTenant(wire::SetTenantReply {}))
            }
            Call::DeleteAccessKey(request) => {
                (Action::DeleteAccessKey(request), Reply::DeleteAccessKey(wire::DeleteAccessKeyReply {}))
            }
            Call::SetLock(request) => (Action::SetLock(request), Reply::SetLock(wire::SetLockReply {})),
            Call::SetBucketLock(request) => {
                (Action::SetBucketLock(request), Reply::SetBucketLock(wire::SetBucketLockReply {}))
            }
            Call::RejectChange(request) => {
                (Action::RejectChange(request), Reply::RejectChange(wire::RejectChangeReply {}))
            }
            Call::NoteCalls(request) => {
                (Action::NoteCalls(request), Reply::NoteCalls(wire::NoteCallsReply {}))
            }
            Call::NoteBackup(request) => {
                (Action::NoteBackup(request), Reply::NoteBackup(wire::NoteBackupReply {}))
            }
            _ => return Err(Failure::new(ErrorCode::InvalidRequest, "not a change without a result")),
        };
        self.do_asked(action, sender).await.map(|_| reply)
    }

    pub(super) fn bootstrapped(&self) -> Result<(), Failure> {
        if self.local.cluster().is_some() {
            return Ok(());
        }
        let sentence = "this metadata server belongs to no cluster yet: found one with \
                        `clusterctl meta bootstrap`, or have it added to one with `clusterctl meta add`, \
                        under an id that was never used: one that lost its data cannot have its old id back. \
                        If most servers have lost their data, use `clusterctl meta recover` or `clusterctl meta restore`";
        Err(Failure::new(ErrorCode::NotBootstrapped, sentence))
    }

    fn invited(&self) -> Result<(), Failure> {
        let known = self.bootstrapped();
        if known.is_err() && !self.warned_of_lost_data.swap(true, Ordering::Relaxed) {
            warn!(
                "a cluster takes this server for a member, but its data directory is new: it has lost its data, \
                 takes no part, and must be replaced under an id that was never used (`clusterctl meta rm`, \
                 `clusterctl meta add`)"
            );
        }
        known
    }

    /// A server without a cluster joins the cluster of the metadata server that invites it. A server with a cluster has
    /// already refused servers of other clusters at the greeting.
    async fn join(&self, peer_cluster: Option<ClusterId>) -> Result<wire::RaftJoinReply, Failure> {
        let wrong = |text: &str| Failure::new(ErrorCode::WrongCluster, text);
        let peer = peer_cluster.ok_or_else(|| wrong("the peer does not say which cluster it belongs to"))?;
        let _joining = self.joining.lock().await;
        if self.local.cluster().is_none() {
            let kept = self.root.set_cluster(peer).await;
            kept.map_err(|error| Failure::new(ErrorCode::Internal, format!("the store \"raft\": {error}")))?;
            info!(cluster = %peer, "this metadata server belongs to a cluster from now on");
        }
        self.local.join(peer)?;
        Ok(wire::RaftJoinReply {})
    }

    /// Invites a server with an empty data directory to this cluster. A server that belongs to this cluster already accepts.
    ///
    /// # Errors
    ///
    /// `Unavailable` with the reason when the server does not answer; the server's own failure when it belongs to
    /// another cluster.
    pub(super) async fn invite(&self, id: MetaId, address: &str) -> Result<(), Failure> {
        let target = Target { address: address.to_owned(), expect: Expect::Exactly(Identity::Meta(id)) };
        match self.caller.ask(&target, wire::RaftJoin {}, INVITATION_TIMEOUT).await {
            Ok(_) => Ok(()),
            Err(CallError::Failed(failure)) => Err(failure),
            Err(error) => {
                let sentence = format!("meta-{id} cannot be invited, start it and try again: {error}");
                Err(Failure::new(ErrorCode::Unavailable, sentence))
            }
        }
    }
}

impl LeaderState {
    fn new(term: u64, options: &Options) -> Self {
        let liveness = Liveness::new(&options.detection);
        Self {
            term,
            liveness,
            duplicates: DuplicateNodes::default(),
            pace: Pace::default(),
            software: BTreeMap::new(),
            searches: BTreeMap::new(),
            batches_drops: false,
            certificate_ends: BTreeMap::new(),
            power: BTreeMap::new(),
        }
    }
}

/// The vote in whose name a member of the Raft group calls; `None` for other calls.
fn vote_of(call: &Call) -> Option<Option<wire::Vote>> {
    match call {
        Call::RaftVote(wire::RaftVote { vote, .. })
        | Call::RaftAppend(wire::RaftAppend { vote, .. })
        | Call::RaftOffer(wire::RaftOffer { vote, .. })
        | Call::RaftFile(wire::RaftFile { vote, .. })
        | Call::RaftSnapshot(wire::RaftSnapshot { vote, .. })
        | Call::RaftHandOver(wire::RaftHandOver { from_leader: vote, .. }) => Some(*vote),
        _ => None,
    }
}

/// Turns an error of the state into a failure: the request was refused, or the state cannot be read.
pub(super) fn failed(error: crate::state::Error) -> Failure {
    match error {
        crate::state::Error::Refused(failure) => failure,
        crate::state::Error::Storage(error) => {
            tracing::error!(%error, "the state cannot be read: replace the disk of this metadata server");
            Failure::new(ErrorCode::Internal, format!("the state cannot be read: {error}"))
        }
    }
}
