//! One server's part in Raft, in the terms of this crate.
//!
//! This module confirms reads. [`members`] changes the membership and the leader, and [`incoming`] answers the
//! other servers. [`sequencer`] proposes commands, [`shared`] puts them into entries, and [`breaches`] refuses those that fail.
//! [`retention`] bounds the log.

pub(super) mod breaches;
mod incoming;
mod members;
pub(crate) mod retention;
pub(crate) mod sequencer;
mod shared;
mod stalls;
mod turns;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use env::rpc::Caller;
use env::{Clock, DaemonEnv, Lock, Monotonic, Net, Rounds, Spawn};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::raft::VoteProgress;
use openraft::raft::linearizable_read::Linearizer;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Config, Instant, RaftMetrics, ReadPolicy, SnapshotPolicy};
use proto::prost::Message;
use proto::{Detail, ErrorCode, Failure, MetaId, Timestamp, wire};

use super::backup::Backups;
use super::core::Core;
use super::guard::Guard;
use super::handle::User;
use super::log::LogStore;
use super::machine::StateMachine;
use super::network::Network;
use super::peers::Peers;
use super::progress::Progress;
use super::replica::Replica;
use super::root::RaftStore;
use super::types::TypeConfig;
use crate::options::RaftTimings;
use crate::raft::peers::clocks::SteadyClock;
use crate::raft::peers::flush_times::FlushTimes;
use crate::raft::peers::reports::Report;
use crate::raft::snapshot::receive::Inbox;

/// Most entries of one append. The log's reader also limits their bytes.
const PAYLOAD_ENTRIES_MAX: u64 = 512;
/// Requests that may wait in openraft's queue. Further requests wait before they enter it.
const CORE_QUEUE: u64 = 4096;
/// A new member becomes a voter when it has at most this many entries left to apply. From then on, commits may have to wait for
/// the member, and it may be elected.
const LAG_ENTRIES_MAX: u64 = 2_000;

/// A majority's confirmation that this server leads.
type Confirmed = Result<Linearizer<TypeConfig>, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>>;

/// One server's part in Raft. Clones share one node.
pub struct RaftNode<E: DaemonEnv> {
    env: E,
    id: MetaId,
    core: Core<E>,
    log: LogStore<<E::Kvs as env::Kvs>::Kv>,
    machine: StateMachine<E::Kvs>,
    peers: Peers,
    flush_times: FlushTimes,
    progress: Progress,
    /// How long a leader considers itself the leader without answers from a majority.
    silence_max: Duration,
    /// [`LAG_ENTRIES_MAX`], or less where snapshots are frequent.
    lag_max: u64,
    /// The leader asks all followers for each confirmation, so concurrent reads share one.
    confirmations: Rounds<(), Confirmed>,
    requests: tokio::sync::mpsc::Sender<sequencer::Request>,
    breaches: Arc<Lock<breaches::Breaches>>,
    /// Why this server has stopped openraft, if it has found itself damaged.
    damage: Arc<Lock<Option<String>>>,
    /// When the last append of a leader arrived.
    heard_at: Arc<Lock<Option<Monotonic>>>,
    /// Held during both steps of a change of membership.
    changing: Arc<tokio::sync::Mutex<()>>,
    inbox: Arc<Inbox<E>>,
    guard: Arc<Guard<E>>,
    backups: Arc<Backups<E::Kvs>>,
    steady: SteadyClock,
}

impl<E: DaemonEnv> Clone for RaftNode<E> {
    fn clone(&self) -> Self {
        Self {
            env: self.env.clone(),
            id: self.id,
            core: self.core.clone(),
            log: self.log.clone(),
            machine: self.machine.clone(),
            peers: self.peers.clone(),
            flush_times: self.flush_times.clone(),
            progress: self.progress.clone(),
            silence_max: self.silence_max,
            lag_max: self.lag_max,
            confirmations: self.confirmations.clone(),
            requests: self.requests.clone(),
            breaches: self.breaches.clone(),
            damage: self.damage.clone(),
            heard_at: self.heard_at.clone(),
            changing: self.changing.clone(),
            inbox: self.inbox.clone(),
            guard: self.guard.clone(),
            backups: self.backups.clone(),
            steady: self.steady,
        }
    }
}

/// The leader, as far as this server knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The term. Each term has at most one leader.
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<MetaId>,
    /// Whether this server leads.
    pub leads: bool,
}

/// Waits for the end of openraft.
pub(crate) struct Ending {
    metrics: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    /// Closed when openraft ends. The metrics themselves would wake a waiting task at each entry of the log.
    open: VoteProgress<TypeConfig>,
    damage: Arc<Lock<Option<String>>>,
}

impl Ending {
    /// Returns when openraft has ended, with the reason.
    pub(crate) async fn reason(&self) -> String {
        let mut open = self.open.clone();
        while open.changed().await.is_ok() {}
        if let Some(damage) = self.damage.lock().clone() {
            return damage;
        }
        match &self.metrics.borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "its task is gone".to_owned(),
        }
    }
}

impl<E: DaemonEnv> RaftNode<E> {
    /// Opens the stores, and takes part in Raft from now on.
    pub(crate) async fn start(
        env: E,
        id: MetaId,
        peers: Peers,
        timings: &RaftTimings,
        root: RaftStore<<E::Kvs as env::Kvs>::Kv>,
        user: &User,
        caller: Caller<E>,
    ) -> io::Result<Self> {
        let config = config(timings).validate().map_err(io::Error::other)?;
        let clock = env.clock().clone();
        let flush_times = FlushTimes::new(move || clock.now());
        let progress = flush_times.progress().clone();
        let log = LogStore::open(env.spawn(), &root, flush_times.clone())?;
        let machine =
            StateMachine::open(env.kvs().clone(), root.clone(), user).await?.reporting_to(progress.clone());
        let inbox = Arc::new(Inbox::new(env.kvs().clone(), machine.spares().clone()));
        let backups =
            Arc::new(Backups::new(env.kvs().clone(), user.clone(), root.clone(), machine.replica().clone()));
        let guard = Arc::new(Guard::new(env.clone(), id, root, machine.replica().clone()));
        let steady = SteadyClock::start(env.clock(), machine.replica().live().state().cluster_time());
        let append_timeout = timings.election_min.max(Duration::from_secs(1));
        let network =
            Network::new(id, env.clone(), caller.clone(), peers.clone(), progress.clone(), append_timeout);
        let core = Core::start(env.clone(), id.0, config, network, log.clone(), machine.clone()).await?;
        // Followers elect another leader after a shorter time than this.
        let silence_max = timings.election_max.saturating_mul(2);
        let (requests, queue) = tokio::sync::mpsc::channel(sequencer::QUEUE_MAX);
        let node = Self {
            env,
            id,
            core,
            log,
            machine,
            peers,
            flush_times,
            progress,
            silence_max,
            lag_max: timings.snapshot_every_entries.saturating_mul(2).min(LAG_ENTRIES_MAX),
            confirmations: Rounds::new("confirm", usize::MAX),
            requests,
            breaches: Arc::default(),
            damage: Arc::default(),
            heard_at: Arc::default(),
            changing: Arc::default(),
            inbox,
            guard,
            backups,
            steady,
        };
        node.env.spawn().spawn("meta-sequence", node.clone().sequence(queue, caller));
        Ok(node)
    }

    /// The state, for questions.
    pub fn replica(&self) -> &Replica<<E::Kvs as env::Kvs>::Kv> {
        self.machine.replica()
    }

    /// The present leader.
    pub fn leadership(&self) -> Leadership {
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader.map(MetaId);
        let leads = leader == Some(self.id) && metrics.state.is_leader();
        Leadership { term: metrics.current_term, leader, leads }
    }

    /// When the last append of a leader arrived, with or without entries.
    pub(crate) fn leader_heard_at(&self) -> Option<Monotonic> {
        *self.heard_at.lock()
    }

    /// Begins an election, if a majority says beforehand that the lease of its leader has ended.
    pub(crate) async fn stand_for_election(&self) {
        // An error says that this server is stopping.
        drop(self.core.ask(|raft| async move { raft.trigger().elect(true).await }).await);
    }

    pub(crate) fn guard(&self) -> &Guard<E> {
        &self.guard
    }

    pub(crate) fn backups(&self) -> &Backups<E::Kvs> {
        &self.backups
    }

    /// The wall clock. On the leader this is the median clock, as far as cluster time may follow it now.
    pub fn wall(&self) -> Timestamp {
        if !self.leadership().leads {
            return self.own_wall();
        }
        let median = self.median_wall();
        self.replica().live().state().limit_time(median)
    }

    /// This server's own wall clock.
    pub(crate) fn own_wall(&self) -> Timestamp {
        self.steady.wall(self.env.clock())
    }

    /// The median clock of the voters, as the leader knows it.
    pub(crate) fn median_wall(&self) -> Timestamp {
        let (clock, own) = (self.env.clock(), self.own_wall());
        let metrics = self.core.metrics();
        let members = metrics.borrow_watched().membership_config.clone();
        self.peers.clocks.median(own, clock.now(), members.voter_ids().filter(|id| *id != self.id.0))
    }

    /// Whether this server leads other voters, and none of them has sent its clock yet.
    pub(crate) fn leads_by_its_own_clock(&self) -> bool {
        let members = self.core.metrics().borrow_watched().membership_config.clone();
        let mut others = members.voter_ids().filter(|id| *id != self.id.0).peekable();
        others.peek().is_some() && !others.any(|id| self.peers.clocks.knows(id)) && self.leadership().leads
    }

    /// Sets how full the file systems are that this server needs. The leader receives this with each append.
    pub(crate) fn set_volumes(&self, volumes: Vec<wire::Volume>) {
        self.peers.volumes.set(self.id.0, volumes);
    }

    /// Whether a majority has answered this server as its leader lately. If not, the other servers may have elected another
    /// leader without this server's knowledge.
    pub fn is_followed(&self) -> bool {
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        let own = |id| id == self.id.0;
        if metrics.membership_config.voter_ids().all(own) {
            return true;
        }
        let silence = |acked| self.core.now().saturating_duration_since(acked);
        metrics.last_quorum_acked.is_some_and(|acked| silence(*acked) < self.silence_max)
    }

    /// Whether this server has a log, or a place in a cluster.
    ///
    /// # Errors
    ///
    /// `Unavailable` when this server is stopping.
    pub async fn is_initialized(&self) -> Result<bool, Failure> {
        self.core.ask(|raft| raft.is_initialized()).await.map_err(|fatal| stopped(&fatal))
    }

    /// Returns when the state here has all entries that were committed before the call. A majority has to confirm this.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `Unavailable` when no majority answers.
    pub async fn linearize(&self) -> Result<(), Failure> {
        self.reach(self.confirm().await?).await
    }

    /// Returns when the state here has all entries whose outcome anybody may know, provided that only leaders answer reads.
    ///
    /// A leader tells outcomes only after it has applied their entries. So once it has applied an entry of its own term, and with
    /// it those of its predecessors, a read need not wait for entries that are merely committed.
    pub(crate) async fn linearize_alone(&self) -> Result<(), Failure> {
        let confirmed = self.confirm().await?;
        let applied = self.replica().live().meta().last_log_id;
        if applied.is_some_and(|applied| applied.leader_id >= *confirmed.read_log_id().committed_leader_id())
        {
            return Ok(());
        }
        self.reach(confirmed).await
    }

    async fn reach(&self, confirmed: Linearizer<TypeConfig>) -> Result<(), Failure> {
        self.core.ask(|raft| confirmed.await_ready(raft)).await.map(drop).map_err(|fatal| stopped(&fatal))
    }

    /// The entry that a follower must have applied to see all entries that were committed before the call.
    pub(crate) async fn read_index(&self) -> Result<u64, Failure> {
        Ok(self.confirm().await?.read_log_id().index())
    }

    /// Returns when the state here has the entry.
    pub(crate) async fn applied(&self, index: u64) -> Result<(), Failure> {
        let applied = self
            .core
            .ask(|raft| async move { raft.wait(None).applied_index_at_least(Some(index), "a read").await });
        applied.await.map(drop).map_err(|_| stopped(&Fatal::Stopped))
    }

    async fn confirm(&self) -> Result<Linearizer<TypeConfig>, Failure> {
        let round = |core: Core<E>, reads: Vec<()>| async move {
            vec![core.ask(|raft| raft.get_read_linearizer(ReadPolicy::ReadIndex)).await; reads.len()]
        };
        let confirmed = self.confirmations.join(&self.env, (), &self.core, round).await;
        match confirmed.unwrap_or(Err(RaftError::Fatal(Fatal::Stopped))) {
            Ok(confirmed) => Ok(confirmed),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(self.not_leader(&to)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Failure::new(
                ErrorCode::Unavailable,
                "the leader reaches no majority of metadata servers",
            )),
            Err(RaftError::Fatal(fatal)) => Err(stopped(&fatal)),
        }
    }

    /// The report of this server, for its leader.
    fn report(&self) -> Report {
        let certificate_end = self.env.net().certificate_end();
        let last = self.core.metrics().borrow_watched().last_log_index;
        Report {
            certificate_end_ms: certificate_end.map_or(0, Timestamp::as_millis),
            flush_ms: self.flush_times.mean_ms(),
            rack: self.peers.rack.clone(),
            reached: self.peers.links.reached(),
            unreached: self.peers.links.unreached(),
            stalled_ms: self
                .progress
                .stall()
                .map_or(0, |stall| u64::try_from(stall.lasted.as_millis()).unwrap_or(u64::MAX)),
            unapplied_entries: last.unwrap_or(0).saturating_sub(self.applied_index()),
        }
    }

    /// Index of the last entry applied here; 0 before the first.
    pub fn applied_index(&self) -> u64 {
        self.replica().live().applied_index()
    }

    /// Ends this server's part; returns when openraft has ended.
    pub(crate) async fn shutdown(&self) {
        drop(self.core.ask(|raft| raft.shutdown()).await);
    }

    /// Waits for the end of openraft without holding a store open.
    pub(crate) fn ending(&self) -> Ending {
        Ending { metrics: self.core.metrics(), open: self.core.votes(), damage: self.damage.clone() }
    }

    fn write_failed(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Failure {
        match error {
            RaftError::APIError(
                ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
            ) => self.not_leader(&to),
            RaftError::APIError(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::UncommittedLeaderLog(_),
            )) => Failure::new(
                ErrorCode::Unavailable,
                "the leader has just been elected, and cannot change the members yet",
            ),
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
                Failure::new(ErrorCode::MembershipRefused, error.to_string())
            }
            RaftError::APIError(ClientWriteError::PreconditionFailed(error)) => {
                Failure::new(ErrorCode::MembershipRefused, error.to_string())
            }
            RaftError::Fatal(fatal) => stopped(&fatal),
        }
    }

    /// The error for a request that only the leader can answer.
    pub(crate) fn not_leader_now(&self) -> Failure {
        let leader = self.leadership().leader.filter(|leader| *leader != self.id);
        self.redirect(leader, None)
    }

    fn not_leader(&self, to: &ForwardToLeader<TypeConfig>) -> Failure {
        let address = to.leader_node.as_ref().map(|peer| peer.address.clone());
        self.redirect(to.leader_id.map(MetaId), address)
    }

    fn redirect(&self, leader: Option<MetaId>, address: Option<String>) -> Failure {
        let failure = |text: String| Failure::new(ErrorCode::NotLeader, text);
        let Some(leader) = leader else {
            return failure(format!("meta-{} is not the leader, and knows of none just now", self.id));
        };
        let known = || self.members().into_iter().find(|member| member.id == leader.0);
        let address = address.or_else(|| known().map(|member| member.address)).unwrap_or_default();
        failure(format!("meta-{} is not the leader; meta-{leader} is, at {address}", self.id))
            .with(Detail::Leader { id: leader, address })
    }
}

fn checked_size(command: &wire::Command) -> Result<usize, Failure> {
    let bytes = command.encoded_len();
    let bytes_max = state::command_bytes_max(command);
    if bytes > bytes_max {
        let text = format!("a change of {bytes} bytes: at most {bytes_max} are taken");
        return Err(Failure::new(ErrorCode::TooLarge, text));
    }
    Ok(bytes)
}

fn stopped(fatal: &Fatal<TypeConfig>) -> Failure {
    Failure::new(ErrorCode::Unavailable, format!("this metadata server is stopping: {fatal}"))
}

fn config(timings: &RaftTimings) -> Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: "cadole".to_owned(),
        heartbeat_interval: millis(timings.heartbeat),
        // A follower that has just answered an append needs no heartbeat. Even so, it hears from the leader within two intervals,
        // and no election begins earlier.
        heartbeat_min_interval: Some(millis(timings.heartbeat) / 2),
        election_timeout_min: millis(timings.election_min),
        election_timeout_max: millis(timings.election_max),
        install_snapshot_timeout: proto::limits::SNAPSHOT_TIMEOUT_MS_MAX,
        max_payload_entries: PAYLOAD_ENTRIES_MAX,
        // `retention` decides on snapshots and purges.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        api_channel_size: Some(CORE_QUEUE),
        notification_channel_size: Some(CORE_QUEUE),
        enable_pre_vote: Some(true),
        // A leader that restarts waits like any follower, instead of beginning an election at once.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}
