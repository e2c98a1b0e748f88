//! The service of a metadata server, and the state that its requests share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::fair::FairSemaphore;
use env::rpc::{Answer, CallError, Caller, Handler, Incoming, Local, Software, Target};
use env::{
    Clock, DaemonEnv, Expect, Kvs, Lock, LockGuard, Monotonic, Rng, Rounds, SharedLock, Snapshots, Spawn,
};
use proto::calls::{Service as ServiceKind, forbid_overwrite};
use proto::wire::response::Result as Reply;
use proto::{ClusterId, Confinement, ErrorCode, Failure, Identity, MetaId, NodeId, Timestamp, wire};
use state::MetaState;
use state::map::work::assign::Cursors;
use tokio::sync::Notify;
use tracing::{info, warn};

use super::changes::Sender;
use super::completions::Gates;
use super::fairness::Fairness;
use super::silent_puts::SignsOfLife;
use super::site_loss::SitesOfVoters;
use super::space::SpaceWatch;
use crate::health::duplicate_nodes::DuplicateNodes;
use crate::health::key_reports::KeyReports;
use crate::health::key_requests::KeyRequests;
use crate::health::liveness::Liveness;
use crate::leader::tasks::pace::Pace;
use crate::options::Options;
use crate::planning::room::Room;
use crate::raft::node::RaftNode;
use crate::raft::root::RaftStore;
use crate::server::attestations::Timekeeping;

/// Time for a server to answer an invitation.
const INVITATION_TIMEOUT: Duration = Duration::from_secs(3);

/// The rows of the state at one moment.
pub(super) type Rows<'a, E> = <<<E as DaemonEnv>::Kvs as Kvs>::Kv as Snapshots>::Snapshot<'a>;

/// The service, which can be stopped while connections still hold it. Clones are the same service.
pub(super) struct Service<E: DaemonEnv> {
    shared: Arc<SharedLock<Option<Arc<ServerState<E>>>>>,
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
    pub(super) proposals: FairSemaphore,
    pub(super) fairness: Fairness<E::Clock>,
    pub(super) signs_of_life: SignsOfLife,
    /// Held while this server founds or joins a cluster.
    pub(super) joining: tokio::sync::Mutex<()>,
    /// Held while a forecast is computed, so that viewers can take no more than one processor.
    pub(super) forecasting: tokio::sync::Mutex<()>,
    /// Held while changes of health are proposed, so that each is proposed once.
    pub(super) updating_health: tokio::sync::Mutex<()>,
    /// Held from the check of a maintenance until it is recorded, so that the next check knows of it.
    pub(super) starting_maintenance: tokio::sync::Mutex<()>,
    /// Held while all nodes are probed. The value is the end of the last such probe.
    pub(super) probing: tokio::sync::Mutex<Monotonic>,
    /// The time at which each node last answered a probe.
    pub(super) answered_probes: Lock<BTreeMap<NodeId, Monotonic>>,
    /// Held for reading by each change of membership.
    pub(super) changing_members: Arc<tokio::sync::RwLock<()>>,
    pub(super) gates: Gates,
    pub(super) timekeeping: Timekeeping,
    pub(super) space: SpaceWatch,
    pub(super) sites_of_voters: Lock<SitesOfVoters>,
    /// Notified when nodes report finished work.
    pub(super) work_done: Arc<Notify>,
    /// The rounds in which this server, as a follower, asks its leader for the read index.
    pub(super) read_indexes: Rounds<(), Option<wire::RaftReadIndexReply>>,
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
    /// The last time at which this leader was known to take heartbeats.
    pub(super) listened_at: Monotonic,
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
    /// The time of the last call of each gateway.
    pub(super) gateways: BTreeMap<Identity, Monotonic>,
    /// The time of each gateway's last call from a process that is too old to count traffic. Several processes may have one certificate.
    pub(super) old_gateways: BTreeMap<Identity, Monotonic>,
    pub(super) key_reports: KeyReports,
    pub(super) key_requests: KeyRequests,
    pub(super) room: Room,
    /// The applied index and the reports from which `room` follows.
    pub(super) room_basis: (u64, placement::Fills),
    pub(super) room_due: Monotonic,
}

impl<E: DaemonEnv> Service<E> {
    pub(super) fn new(shared: Arc<ServerState<E>>) -> Self {
        Self { shared: Arc::new(SharedLock::new(Some(shared))), stopping: Arc::default() }
    }

    pub(super) fn shared(&self) -> Option<Arc<ServerState<E>>> {
        self.shared.read().clone()
    }

    /// Refuses all requests from now on.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        self.shared.write().take();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    async fn serve(
        &self,
        mut incoming: Incoming<E>,
        confinement: Option<Confinement>,
    ) -> Result<Answer, Failure> {
        let stopping = || Failure::new(ErrorCode::Unavailable, "this metadata server is stopping");
        let shared = self.shared().ok_or_else(stopping)?;
        let access_key = std::mem::take(&mut incoming.access_key);
        let (party, has_company) = shared.note_request(&incoming.peer, &incoming.call);
        let (identity, serial) = (incoming.peer.clone(), incoming.peer_serial.clone());
        let sender = Sender { identity, serial, confinement, access_key, party, has_company };
        // Planners may hold this lock for long, and the gateway's next call is as good a sign of life.
        if matches!(sender.identity, Identity::Gateway(_))
            && let Some(mut leader_state) = shared.leader_state.try_lock()
        {
            let now = shared.env.clock().now();
            leader_state.gateways.insert(sender.identity.clone(), now);
            if incoming.peer_software.level < proto::Level::TRAFFIC {
                leader_state.old_gateways.insert(sender.identity.clone(), now);
            }
        }
        let counted = super::traffic::Counted::of(&incoming.call, &sender, incoming.payload.origin().address);
        if shared.reads_as_follower(&incoming.call) {
            let (result, cluster_time_ms) = shared.read_as_follower(&incoming.call, &sender).await?;
            shared.count_traffic(counted, &result);
            return Ok(shared.complete(result, &sender, cluster_time_ms));
        }
        let must_be_new = forbid_overwrite(&sender.identity, &mut incoming.call);
        let result = match shared.answer(incoming, &sender).await {
            Err(failure) if must_be_new && failure.code == ErrorCode::PreconditionFailed => {
                let text = format!(
                    "an object with this key exists, and {} may not overwrite objects; use a different key",
                    sender.identity
                );
                return Err(Failure::new(ErrorCode::Forbidden, text));
            }
            result => result?,
        };
        shared.count_traffic(counted, &result);
        Ok(shared.complete(result, &sender, shared.cluster_time_ms()))
    }
}

impl<E: DaemonEnv> Handler<E> for Service<E> {
    fn service(&self) -> ServiceKind {
        ServiceKind::Meta
    }

    fn handle(&self, incoming: Incoming<E>) -> impl Future<Output = Result<Answer, Failure>> + Send {
        self.serve(incoming, None)
    }

    fn handle_confined(
        &self,
        incoming: Incoming<E>,
        confinement: Confinement,
    ) -> impl Future<Output = Result<Answer, Failure>> + Send {
        self.serve(incoming, Some(confinement))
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
        let leader_state = Lock::new(LeaderState::new(0, &options, Monotonic::default()));
        Self {
            proposals: FairSemaphore::new(options.proposals_in_flight_max as u64),
            fairness: Fairness::new(env.clock().clone()),
            signs_of_life: SignsOfLife::default(),
            joining: tokio::sync::Mutex::default(),
            forecasting: tokio::sync::Mutex::default(),
            updating_health: tokio::sync::Mutex::default(),
            starting_maintenance: tokio::sync::Mutex::default(),
            probing: tokio::sync::Mutex::default(),
            answered_probes: Lock::default(),
            warned_of_lost_data: AtomicBool::new(false),
            work_done: Arc::default(),
            changing_members: Arc::default(),
            gates: Gates::new(),
            timekeeping: Timekeeping::default(),
            space: SpaceWatch::default(),
            sites_of_voters: Lock::default(),
            read_indexes: Rounds::new("read-index", usize::MAX),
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
        self.add_grants(sender, &mut result, Timestamp::from_millis(cluster_time_ms));
        self.add_voters_to_plan(&mut result);
        super::sites::hide_keys(&sender.identity, &mut result);
        Answer { cluster_time_ms, members_version: self.info_version(), ..Answer::new(result) }
    }

    /// Reads the memory of this server's state, which may be behind the leader's.
    pub(super) fn read_local<T>(&self, query: impl FnOnce(&MetaState) -> T) -> T {
        self.raft.replica().read_memory(query)
    }

    /// Reads the state for work that may take long. The work gets a thread of its own, so that no other task waits for it.
    pub(super) fn read_long<T>(&self, query: impl FnOnce(&MetaState, &Rows<'_, E>) -> T) -> T {
        self.env.spawn().compute(|| self.raft.replica().read(query))
    }

    /// Like [`read_long`](Self::read_long), for a question that may be asked again and again. When the processors are
    /// busy, `apply`, lookups and repairs run first.
    pub(super) fn read_at_low_priority<T: Send>(
        &self,
        query: impl FnOnce(&MetaState, &Rows<'_, E>) -> T + Send,
    ) -> T {
        self.env.spawn().compute_at_low_priority(|| self.raft.replica().read(query))
    }

    /// Cluster time now. It never falls on one server, and is never behind the entries that the server has applied.
    pub(super) fn cluster_time_ms(&self) -> u64 {
        let applied = self.raft.replica().live().state().cluster_time();
        self.raft.wall().max(applied).as_millis()
    }

    /// The information that was received in this term, which begins empty. The information of an earlier term is dropped.
    ///
    /// A caller that also needs the state must begin to read the state first. Waiting for the state with this lock held
    /// can deadlock: other callers hold the state and wait for this lock, and a task that waits to apply entries lets
    /// no new reader in.
    pub(super) fn leader_state(&self, term: u64) -> LockGuard<'_, LeaderState> {
        let mut leader_state = self.leader_state.lock();
        if leader_state.term < term {
            *leader_state = LeaderState::new(term, &self.options, self.env.clock().now());
        }
        leader_state
    }

    /// Drops the information that was received in this term. A leader without a live majority refuses heartbeats, so missing
    /// heartbeats prove nothing. Once it has a majority again, it begins to listen as a new leader does.
    pub(super) fn forget_heartbeats(&self, term: u64) {
        let mut leader_state = self.leader_state(term);
        *leader_state = LeaderState::new(leader_state.term, &self.options, self.env.clock().now());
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

    pub(super) fn invited(&self) -> Result<(), Failure> {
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
    pub(super) async fn join(&self, peer_cluster: Option<ClusterId>) -> Result<wire::RaftJoinReply, Failure> {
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
    fn new(term: u64, options: &Options, now: Monotonic) -> Self {
        let liveness = Liveness::new(&options.detection);
        Self {
            term,
            liveness,
            listened_at: now,
            duplicates: DuplicateNodes::default(),
            pace: Pace::default(),
            software: BTreeMap::new(),
            searches: BTreeMap::new(),
            batches_drops: false,
            certificate_ends: BTreeMap::new(),
            power: BTreeMap::new(),
            gateways: BTreeMap::new(),
            old_gateways: BTreeMap::new(),
            key_reports: KeyReports::default(),
            key_requests: KeyRequests::default(),
            room: Room::default(),
            room_basis: Default::default(),
            room_due: Monotonic::default(),
        }
    }
}

/// Turns an error of the state into a failure: the request was refused, or the state cannot be read.
pub(super) fn failed(error: state::Error) -> Failure {
    match error {
        state::Error::Refused(failure) => failure,
        state::Error::Storage(error) => {
            tracing::error!(%error, "the state cannot be read: replace the disk of this metadata server");
            Failure::new(ErrorCode::Internal, format!("the state cannot be read: {error}"))
        }
    }
}
