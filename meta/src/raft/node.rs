//! One server's part in Raft, in the terms of this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use env::rpc::{Caller, Payload, RecvOf};
use env::{Clock, DaemonEnv, Elapsed, Net};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ClientWriteError, Fatal, ForwardToLeader, InitializeError, LinearizableReadError, RaftError,
};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::linearizable_read::Linearizer;
use openraft::raft::{AppendEntriesResponse, TransferLeaderRequest};
use openraft::storage::Snapshot;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{ChangeMembers, Config, Instant, RaftMetrics, ReadPolicy, SnapshotPolicy};
use proto::{Detail, ErrorCode, Failure, Identity, InvalidInput, MetaId, Timestamp, wire};

use super::backup::Backups;
use super::clocks::SteadyClock;
use super::core::Core;
use super::encoding;
use super::flush_times::FlushTimes;
use super::guard::Guard;
use super::handle::User;
use super::inbox::Inbox;
use super::log::LogStore;
use super::machine::StateMachine;
use super::network::Network;
use super::peers::Peers;
use super::replica::Replica;
use super::reports::Report;
use super::root::Root;
use super::rounds::Rounds;
use super::snapshot::{SnapshotData, Source};
use super::types::{Proposal, RaftPeer, TypeConfig};
use crate::options::RaftTimings;

/// Most entries of one append. The log's reader also limits their bytes.
const PAYLOAD_ENTRIES_MAX: u64 = 512;
/// Largest command that is proposed. The command of the largest object has a quarter of this size. An entry that is too large for
/// a message to the other servers would be sent to them for ever, and block all later entries.
const COMMAND_BYTES_MAX: usize = 1024 * 1024;
const _: () = assert!(COMMAND_BYTES_MAX * 2 <= proto::limits::HEADER_BYTES_MAX);
/// Requests that may wait in openraft's queue. Further requests wait before they enter it.
const CORE_QUEUE: u64 = 4096;
/// Longest address of a member that is kept.
const ADDRESS_BYTES_MAX: usize = 255;
/// How long a received snapshot waits for the log's flushes before it is refused.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// openraft learns of a flush in a task of its own. That task has run after this time.
const FLUSH_KNOWN: Duration = Duration::from_millis(50);

/// A new member becomes a voter when it has at most this many entries left to apply. From then on, commits may have to wait for
/// the member, and it may be elected.
const LAG_ENTRIES_MAX: u64 = 2_000;
/// The time between two looks at the entries that a new member has to apply.
const LOOK_AT_LAG: Duration = Duration::from_millis(250);

/// A majority's confirmation that this server leads.
type Confirmed = Result<Linearizer<TypeConfig>, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>>;

/// One server's part in Raft. Clones share one node.
pub struct Node<E: DaemonEnv> {
    env: E,
    id: MetaId,
    core: Core<E>,
    log: LogStore<<E::Kvs as env::Kvs>::Kv>,
    machine: StateMachine<E::Kvs>,
    peers: Peers,
    flush_times: FlushTimes,
    /// How long a leader considers itself the leader without answers from a majority.
    silence_max: Duration,
    /// [`LAG_ENTRIES_MAX`], or less where snapshots are frequent.
    lag_max: u64,
    confirmations: Rounds<Confirmed>,
    /// Held during both steps of a change of membership.
    changing: Arc<tokio::sync::Mutex<()>>,
    inbox: Arc<Inbox<E>>,
    guard: Arc<Guard<E>>,
    backups: Arc<Backups<E::Kvs>>,
    steady: SteadyClock,
}

impl<E: DaemonEnv> Clone for Node<E> {
    fn clone(&self) -> Self {
        Self {
            env: self.env.clone(),
            id: self.id,
            core: self.core.clone(),
            log: self.log.clone(),
            machine: self.machine.clone(),
            peers: self.peers.clone(),
            flush_times: self.flush_times.clone(),
            silence_max: self.silence_max,
            lag_max: self.lag_max,
            confirmations: self.confirmations.clone(),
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
pub struct Standing {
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
    open: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
}

impl Ending {
    /// Returns when openraft has ended, with the reason.
    pub(crate) async fn reason(&self) -> String {
        let mut open = self.open.clone();
        while open.changed().await.is_ok() {}
        match &self.metrics.borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "its task is gone".to_owned(),
        }
    }
}

impl<E: DaemonEnv> Node<E> {
    /// Opens the stores, and takes part in Raft from now on.
    pub(crate) async fn start(
        env: E,
        id: MetaId,
        peers: Peers,
        timings: &RaftTimings,
        root: Root<<E::Kvs as env::Kvs>::Kv>,
        user: &User,
        caller: Caller<E>,
    ) -> io::Result<Self> {
        let config = config(timings).validate().map_err(io::Error::other)?;
        let clock = env.clock().clone();
        let flush_times = FlushTimes::new(move || clock.now());
        let log = LogStore::open(env.spawn(), &root, flush_times.clone())?;
        let machine = StateMachine::open(env.kvs().clone(), root.clone(), user).await?;
        let (clock, known, kept) = (env.clock().clone(), peers.clone(), timings.entries_kept);
        let machine = machine.putting_off(move |index| {
            known.catch_ups.need_log(index.saturating_sub(kept), clock.now()) && !known.volumes.is_short(id.0)
        });
        let inbox = Arc::new(Inbox::new(env.kvs().clone(), machine.spares().clone()));
        let backups =
            Arc::new(Backups::new(env.kvs().clone(), user.clone(), root.clone(), machine.replica().clone()));
        let guard = Arc::new(Guard::new(env.clone(), id, root, machine.replica().clone()));
        let steady = SteadyClock::start(env.clock());
        let append_timeout = timings.election_min.max(Duration::from_secs(1));
        let network = Network::new(id, env.clone(), caller, peers.clone(), append_timeout);
        let core = Core::start(env.clone(), id.0, config, network, log.clone(), machine.clone()).await?;
        // Followers elect another leader after a shorter time than this.
        let silence_max = timings.election_max.saturating_mul(2);
        Ok(Self {
            env,
            id,
            core,
            log,
            machine,
            peers,
            flush_times,
            silence_max,
            lag_max: timings.snapshot_every_entries.saturating_mul(2).min(LAG_ENTRIES_MAX),
            confirmations: Rounds::new(),
            changing: Arc::default(),
            inbox,
            guard,
            backups,
            steady,
        })
    }

    /// The state, for questions.
    pub fn replica(&self) -> &Replica<<E::Kvs as env::Kvs>::Kv> {
        self.machine.replica()
    }

    /// The present leader.
    pub fn standing(&self) -> Standing {
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader.map(MetaId);
        let leads = leader == Some(self.id) && metrics.state.is_leader();
        Standing { term: metrics.current_term, leader, leads }
    }

    pub(crate) fn guard(&self) -> &Guard<E> {
        &self.guard
    }

    pub(crate) fn backups(&self) -> &Backups<E::Kvs> {
        &self.backups
    }

    /// The wall clock. On the leader this is the median clock, as far as cluster time may follow it now.
    pub fn wall(&self) -> Timestamp {
        if !self.standing().leads {
            return self.own_wall();
        }
        let median = self.median_wall();
        self.replica().live().machine().limit_time(median)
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

    /// Proposes a command, and waits until it is committed and applied here. Dropping this future leaves open whether that will
    /// happen.
    ///
    /// # Errors
    ///
    /// `NotLeader` with the leader, if known. The command may have been committed nevertheless, if leadership was lost meanwhile.
    /// `TooLarge`; `Unavailable` when this server is stopping.
    pub async fn propose(&self, command: &wire::Command) -> Result<wire::Outcome, Failure> {
        let proposal = Proposal::new(command);
        if proposal.0.len() > COMMAND_BYTES_MAX {
            let text =
                format!("a change of {} bytes: at most {COMMAND_BYTES_MAX} are taken", proposal.0.len());
            return Err(Failure::new(ErrorCode::TooLarge, text));
        }
        match self.core.ask(|raft| raft.client_write(proposal)).await {
            Ok(written) => Ok(written.data.0),
            Err(error) => Err(self.write_failed(error)),
        }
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
        let round = || {
            let core = self.core.clone();
            async move { core.ask(|raft| raft.get_read_linearizer(ReadPolicy::ReadIndex)).await }
        };
        match self.confirmations.join(round).await {
            Ok(confirmed) => Ok(confirmed),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(self.not_leader(&to)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Failure::new(
                ErrorCode::Unavailable,
                "the leader reaches no majority of metadata servers",
            )),
            Err(RaftError::Fatal(fatal)) => Err(stopped(&fatal)),
        }
    }

    /// Founds a cluster with these members, which must include this server. Has no effect if the cluster exists already.
    ///
    /// # Errors
    ///
    /// `InvalidRequest` when this server is not a member.
    pub async fn initialize(&self, members: BTreeMap<u64, RaftPeer>) -> Result<(), Failure> {
        match self.core.ask(|raft| raft.initialize(members)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotInMembers(error))) => {
                Err(InvalidInput::new(error.to_string()).into())
            }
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
            let report = if own { own_report } else { self.peers.reports.of(member.id) };
            wire::MemberStatus {
                matched_index: matched(member.id),
                is_leader: metrics.current_leader == Some(member.id),
                answered_ms_ago: if own { Some(0) } else { answered(member.id) },
                certificate_end_ms: report.certificate_end_ms,
                flush_ms: report.flush_ms,
                unapplied_entries: report.unapplied_entries,
                volumes: self.peers.volumes.of(member.id),
                snapshot: self.peers.catch_ups.progress(member.id),
                member: Some(member),
            }
        };
        members_of(&metrics).into_iter().map(status).collect()
    }

    /// The report of this server, for its leader.
    fn report(&self) -> Report {
        let certificate_end = self.env.net().certificate_end();
        let last = self.core.metrics().borrow_watched().last_log_index;
        Report {
            certificate_end_ms: certificate_end.map_or(0, Timestamp::as_millis),
            flush_ms: self.flush_times.mean_ms(),
            unapplied_entries: last.unwrap_or(0).saturating_sub(self.applied_index()),
        }
    }

    /// Index of the last entry applied here; 0 before the first.
    pub fn applied_index(&self) -> u64 {
        self.replica().live().applied_index()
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
            while self.standing().leads && (self.members_version() < index || self.lag_of(id) > self.lag_max)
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
        if member.voter && self.standing().leads {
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

    /// Whether the member has answered this leader lately.
    fn answers(&self, status: &wire::MemberStatus) -> bool {
        let silence_max = u64::try_from(self.silence_max.as_millis()).unwrap_or(u64::MAX);
        status.answered_ms_ago.is_some_and(|ago| ago <= silence_max)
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

    /// Whether a change of membership is under way, so that the old and the new membership both count.
    pub(crate) fn is_membership_joint(&self) -> bool {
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
    /// As soon as `to` has the request, this server accepts no changes and sends no heartbeats. This holds even if `to` does not
    /// take over, since openraft cannot undo the transfer. In that case the other servers elect a leader.
    ///
    /// # Errors
    ///
    /// `NotLeader`; `InvalidRequest` when `to` is not a voter; `MembershipRefused` when it does not answer; `Unavailable` when it
    /// has not taken over: then another server leads or will be elected.
    pub async fn transfer_leader(&self, to: MetaId, timeout: Duration) -> Result<(), Failure> {
        if !self.standing().leads {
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
        if !self.answers(target) {
            let sentence = format!("meta-{to} does not answer, and cannot lead: start it first");
            return Err(Failure::new(ErrorCode::MembershipRefused, sentence));
        }
        let transferred = self.core.ask(|raft| async { raft.trigger().transfer_leader(to.0).await });
        transferred.await.map_err(|fatal| stopped(&fatal))?;
        let failed = |then: &str| {
            Failure::new(
                ErrorCode::Unavailable,
                format!("meta-{to} has not taken over, {then}; look at its log"),
            )
        };
        match self.env.clock().timeout(timeout, self.successor()).await {
            Ok(Some(leader)) if leader == to => Ok(()),
            Ok(Some(leader)) => Err(failed(&format!("meta-{leader} leads now"))),
            Ok(None) => Err(failed("and this server is stopping")),
            Err(Elapsed) => Err(failed("and the other voters are yet to elect a leader")),
        }
    }

    /// Waits until another server leads. `None` when this server stops before that.
    async fn successor(&self) -> Option<MetaId> {
        let mut metrics = self.core.metrics();
        loop {
            let leader = metrics.borrow_watched().current_leader.map(MetaId);
            if let Some(leader) = leader.filter(|leader| *leader != self.id) {
                return Some(leader);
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

    /// Answers a candidate's request for a vote.
    ///
    /// # Errors
    ///
    /// `InvalidRequest`; `Unavailable` when this server is stopping.
    pub async fn on_vote(&self, request: wire::RaftVote) -> Result<wire::RaftVoteReply, Failure> {
        self.check_target(request.target)?;
        let pre_vote = request.pre_vote;
        let request = encoding::parse_vote_request(request)?;
        let reply = self.core.ask(|raft| async {
            if pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await }
        });
        reply.await.map(|reply| encoding::vote_reply(&reply)).map_err(|error| raft_stopped(&error))
    }

    /// Accepts entries from the leader.
    ///
    /// # Errors
    ///
    /// As [`on_vote`](Self::on_vote).
    pub async fn on_append(&self, request: wire::RaftAppend) -> Result<wire::RaftAppendReply, Failure> {
        self.check_target(request.target)?;
        let mut request = encoding::parse_append_request(request)?;
        let admitted = self.guard.admit(request.vote.leader_id.voted_for, &request.entries)?;
        let is_cut = admitted < request.entries.len();
        request.entries.truncate(admitted);
        let last = request.entries.last().map(|entry| entry.log_id);
        let reply = match self.core.ask(|raft| raft.append_entries(request)).await {
            Ok(AppendEntriesResponse::Success) if is_cut => {
                let waits = || {
                    Failure::new(ErrorCode::Unavailable, "a change of voters waits for the entries before it")
                };
                Ok(AppendEntriesResponse::PartialSuccess(Some(last.ok_or_else(waits)?)))
            }
            reply => reply,
        };
        let wall_ms = self.own_wall().as_millis();
        let Report { certificate_end_ms, flush_ms, unapplied_entries } = self.report();
        let reply = reply.map(|reply| wire::RaftAppendReply {
            wall_ms,
            certificate_end_ms,
            flush_ms,
            unapplied_entries,
            volumes: self.peers.volumes.of(self.id.0),
            ..encoding::append_reply(&reply)
        });
        reply.map_err(|error| raft_stopped(&error))
    }

    /// Says how this server takes a snapshot, and how much of it has arrived.
    pub(crate) async fn on_offer(&self, offer: &wire::RaftOffer) -> Result<wire::RaftOfferReply, Failure> {
        self.check_target(offer.target)?;
        if self.core.metrics().borrow_watched().vote > encoding::require_vote(offer.vote)? {
            // A deposed leader must not disturb the transfer of its successor. Its next call tells it the vote.
            return Ok(wire::RaftOfferReply::default());
        }
        self.inbox.offer(offer, !self.guard.defends()?).await
    }

    /// Accepts a piece of a snapshot's file.
    pub(crate) async fn on_file(&self, piece: wire::RaftFile) -> Result<wire::RaftFileReply, Failure> {
        self.check_target(piece.target)?;
        self.check_takes_files()?;
        self.inbox.write(piece).await.map(|()| wire::RaftFileReply {})
    }

    fn check_takes_files(&self) -> Result<(), Failure> {
        if self.guard.defends()? {
            return Err(Failure::new(
                ErrorCode::Forbidden,
                "a server that has been a voter takes snapshots only as rows",
            ));
        }
        Ok(())
    }

    /// Accepts a snapshot from the leader. Dropping this future does no harm.
    ///
    /// # Errors
    ///
    /// As [`on_vote`](Self::on_vote); `ChecksumMismatch` when the snapshot arrived damaged.
    pub async fn on_snapshot(
        &self,
        request: wire::RaftSnapshot,
        payload: &mut Payload<RecvOf<E>>,
    ) -> Result<wire::RaftSnapshotReply, Failure> {
        self.check_target(request.target)?;
        let vote = encoding::require_vote(request.vote)?;
        let own = self.core.metrics().borrow_watched().vote;
        if own > vote {
            // The request is from a deposed leader, so the rows of its snapshot are not needed.
            return Ok(wire::RaftSnapshotReply { vote: Some(encoding::vote(&own)) });
        }
        let meta = encoding::parse_snapshot_meta(request.last_log_id.as_ref(), request.membership.clone())?;
        tracing::info!(snapshot = request.snapshot_id, %meta, "receiving a snapshot");
        let spare = if request.files.is_empty() {
            self.inbox.receive(&request, payload).await?
        } else {
            self.check_takes_files()?;
            self.inbox.import(&request).await?
        };
        self.guard.admit_snapshot(vote.leader_id.voted_for, &meta, &spare).await?;
        self.log_flushed().await?;
        let snapshot = Snapshot { meta, snapshot: SnapshotData { source: Source::Received(spare) } };
        let reply = self.core.ask(|raft| raft.install_full_snapshot(vote, snapshot)).await;
        let reply = reply.map_err(|fatal| stopped(&fatal))?;
        tracing::info!(snapshot = request.snapshot_id, "snapshot installed");
        Ok(wire::RaftSnapshotReply { vote: Some(encoding::vote(&reply.vote)) })
    }

    /// Waits until all writes of the log are durable and openraft knows this.
    ///
    /// openraft removes the entries that a snapshot covers as soon as it receives the snapshot. If a write of the log still
    /// waited for its flush, openraft would next look for the first entry to apply, find none, and panic.
    async fn log_flushed(&self) -> Result<(), Failure> {
        let flushed = self.env.clock().timeout(FLUSH_TIMEOUT, self.log.flushed()).await;
        let unavailable = |reason: String| Failure::new(ErrorCode::Unavailable, reason);
        flushed
            .map_err(|Elapsed| {
                unavailable("this metadata server takes too long to flush its log".to_owned())
            })?
            .map_err(|error| unavailable(format!("this metadata server is stopping: {error}")))?;
        self.env.clock().sleep(FLUSH_KNOWN).await;
        Ok(())
    }

    /// Accepts the leader's request to take over leadership.
    ///
    /// # Errors
    ///
    /// As [`on_vote`](Self::on_vote); `Unavailable` when this server cannot take over now.
    pub async fn on_hand_over(
        &self,
        request: wire::RaftHandOver,
    ) -> Result<wire::RaftHandOverReply, Failure> {
        self.check_target(request.target)?;
        let from = encoding::require_vote(request.from_leader)?;
        let last = request.last_log_id.as_ref().map(encoding::parse_log_id);
        let request = TransferLeaderRequest::new(from, request.to, last);
        match self.core.ask(|raft| raft.handle_transfer_leader(request)).await {
            Ok(Ok(())) => Ok(wire::RaftHandOverReply {}),
            Ok(Err(refused)) => Err(Failure::new(ErrorCode::Unavailable, refused.to_string())),
            Err(fatal) => Err(stopped(&fatal)),
        }
    }

    /// Ends this server's part; returns when openraft has ended.
    pub(crate) async fn shutdown(&self) {
        // An error says that openraft's task was cancelled. The task has ended in that case, too.
        drop(self.core.ask(|raft| raft.shutdown()).await);
    }

    /// Waits for the end of openraft without holding a store open.
    pub(crate) fn ending(&self) -> Ending {
        Ending { metrics: self.core.metrics(), open: self.core.server_metrics() }
    }

    fn check_target(&self, target: u64) -> Result<(), Failure> {
        if target == self.id.0 {
            return Ok(());
        }
        let sentence =
            format!("this is meta-{}, the request is for meta-{target}: check the addresses", self.id);
        Err(InvalidInput::new(sentence).into())
    }

    fn write_failed(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Failure {
        match error {
            RaftError::APIError(
                ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
            ) => self.not_leader(&to),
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
        let leader = self.standing().leader.filter(|leader| *leader != self.id);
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

fn members_of(metrics: &RaftMetrics<TypeConfig>) -> Vec<wire::Member> {
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let member = |(id, peer): (&u64, &RaftPeer)| wire::Member {
        id: *id,
        address: peer.address.clone(),
        voter: voters.contains(id),
    };
    metrics.membership_config.nodes().map(member).collect()
}

fn stopped(fatal: &Fatal<TypeConfig>) -> Failure {
    Failure::new(ErrorCode::Unavailable, format!("this metadata server is stopping: {fatal}"))
}

fn raft_stopped(error: &RaftError<TypeConfig>) -> Failure {
    Failure::new(ErrorCode::Unavailable, format!("this metadata server is stopping: {error}"))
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
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timings.snapshot_every_entries),
        max_in_snapshot_log_to_keep: timings.entries_kept,
        purge_batch_size: 256,
        api_channel_size: Some(CORE_QUEUE),
        notification_channel_size: Some(CORE_QUEUE),
        enable_pre_vote: Some(true),
        // The commit mark is not flushed. So a leader that restarts must be elected again, and commit an entry of its own, before
        // it answers a read.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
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
