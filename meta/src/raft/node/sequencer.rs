//! The one way into the log. The leader appends a command only after its [trial](crate::raft::trial) has succeeded.
//!
//! Commands that arrive during a round share the next one, and with it one flush and one message to each follower. A round is
//! tried on the state after the last entry of the log, and openraft appends it only if that entry is still the last one. So the
//! trial has exactly the result that each healthy server will have, and the leader computes it only once.
//!
//! The trial also shows what each command really costs. So a round ends when its work is spent, the senders [take turns](super::turns)
//! by their work, and a command for whose rows there is no room stays out of the log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use env::fair::Party;
use env::rpc::Caller;
use env::{Clock, DaemonEnv, Kvs, Monotonic, Spawn};
use futures_util::StreamExt;
use openraft::EntryPayload;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::WriteOption;
use proto::{Failure, wire};
use state::Cost;
use tokio::sync::{mpsc, oneshot};

use super::turns::Turns;
use super::{RaftNode, checked_size, shared, stopped};
use crate::raft::machine::{APPLY_BYTES_MAX, APPLY_ENTRIES_MAX, QUICK_COMMANDS_MAX};
use crate::raft::replica::Live;
use crate::raft::trial::{Effort, Trial, TrialError};
use crate::raft::types::{Entry, LogId, Proposal, TypeConfig};

/// The commands that arrive during one round. Further commands wait in front of the queue.
pub(super) const QUEUE_MAX: usize = 2048;
/// The [work](Effort::work) after which a round ends. That is about 400 puts.
const ROUND_WORK: u64 = 8192;
/// The same while several tenants are active, each of which may have to wait for the round of another.
const SHARED_ROUND_WORK: u64 = 2048;
/// Hardly any command is less work than this, so a round needs no more candidates than follow from it.
const COMMAND_WORK_MIN: u64 = 12;
/// A round that waits checks this often whether the server still leads.
const LEADERSHIP_EVERY: Duration = Duration::from_millis(100);

type KvOf<E> = <<E as DaemonEnv>::Kvs as Kvs>::Kv;

/// Decides after its trial whether a command may enter the log.
pub(crate) type CostCheck = Arc<dyn Fn(Cost) -> Result<(), Failure> + Send + Sync>;

/// The sender of a command. Each has its own turns.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Proposer {
    /// The leader, with a command that keeps the cluster running.
    #[default]
    Leader,
    /// The leader, with a step of a long task. Its other commands must not wait for the debts of these.
    Tasks,
    Peer(Party),
}

/// The terms on which a command enters the log.
#[derive(Clone, Default)]
pub(crate) struct Ticket {
    pub(crate) proposer: Proposer,
    /// Whether other tenants are active, too.
    pub(crate) has_company: bool,
    pub(crate) check: Option<CostCheck>,
    /// The only term in which the command may be appended.
    pub(crate) term: Option<u64>,
}

/// A command that waits for its round.
pub(super) struct Request {
    command: Box<wire::Command>,
    bytes: usize,
    ticket: Ticket,
    arrived: Monotonic,
    reply: oneshot::Sender<Result<wire::Outcome, Failure>>,
}

impl Request {
    fn answer(self, result: Result<wire::Outcome, Failure>) {
        // The caller may be gone.
        drop(self.reply.send(result));
    }
}

impl<E: DaemonEnv> RaftNode<E> {
    /// Proposes a command, and waits until it is committed and applied here. Dropping this future leaves open whether that will
    /// happen. The commands of one proposer enter the log in the order of these calls. A command whose caller has gone is either
    /// in the present round, or is dropped.
    ///
    /// # Errors
    ///
    /// `NotLeader` with the leader, if known. The command may have been committed nevertheless, if leadership was lost meanwhile.
    /// `Internal` when its trial has failed; the refusal of the ticket's check; `TooLarge`; `Unavailable` when this server is stopping.
    pub(crate) async fn propose(
        &self,
        command: wire::Command,
        ticket: Ticket,
    ) -> Result<wire::Outcome, Failure> {
        let bytes = checked_size(&command)?;
        // The sequencer of a deposed leader may hang on its disk.
        if !self.leadership().leads {
            return Err(self.not_leader_now());
        }
        let (reply, result) = oneshot::channel();
        // A request that cannot be sent is dropped, and has no result.
        let (command, arrived) = (Box::new(command), self.env.clock().now());
        drop(self.requests.send(Request { command, bytes, ticket, arrived, reply }).await);
        result.await.unwrap_or_else(|_| Err(stopped(&Fatal::Stopped)))
    }

    /// Whether this server has applied an entry of the present term, and with it the entries of all earlier leaders.
    pub(crate) fn has_applied_its_term(&self) -> bool {
        let applied = self.replica().live().meta().last_log_id;
        applied.is_some_and(|applied| applied.leader_id.term >= self.leadership().term)
    }

    /// Runs the rounds until openraft ends.
    pub(super) async fn sequence(self, queue: mpsc::Receiver<Request>, caller: Caller<E>) {
        let ending = self.ending();
        let mut sequencer =
            Sequencer { node: self, caller, queue, turns: Turns::new(), waiting: VecDeque::new() };
        tokio::select! {
            biased;
            () = sequencer.run() => {}
            _ = ending.reason() => {}
        }
    }

    /// Tries entries on the state of `live`. `None` if other entries were applied meanwhile, so that a failure means nothing.
    pub(super) fn try_entries(
        &self,
        live: &Live<KvOf<E>>,
        entries: &[Entry],
        work_max: u64,
    ) -> Option<Result<Trial<KvOf<E>>, TrialError>> {
        let _busy = self.progress.begin();
        let result = Trial::of_proposed(live, entries, work_max);
        let _settled = result.is_err().then(|| self.replica().settle());
        (self.replica().live().meta().last_log_id == live.meta().last_log_id).then_some(result)
    }

    /// Appends the entries of a round behind `last`, and answers its requests. Returns them if the log has another end.
    async fn append(
        self,
        last: LogId,
        entries: Vec<(Proposal, usize)>,
        requests: Vec<Request>,
    ) -> Vec<Request> {
        let (proposals, counts): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let condition = WriteOption::expect_leader(last.leader_id).with_last_log_id(last);
        // The stream of results needs the host's clock, too, when openraft stops.
        let writing = self.core.ask(|raft| async move {
            match raft.client_write_many(proposals, condition).await {
                Ok(results) => results.collect().await,
                Err(fatal) => vec![Err(fatal)],
            }
        });
        let mut requests = requests.into_iter();
        for (result, count) in writing.await.into_iter().zip(counts) {
            let results = match result {
                Ok(Ok(written)) => written.response.0.into_iter().map(Ok).collect(),
                Ok(Err(ClientWriteError::PreconditionFailed(_))) => return requests.collect(),
                Ok(Err(error)) => vec![Err(self.write_failed(RaftError::APIError(error))); count],
                Err(fatal) => vec![Err(stopped(&fatal)); count],
            };
            results.into_iter().zip(&mut requests).for_each(|(result, request)| request.answer(result));
        }
        Vec::new()
    }
}

/// The entry that a proposal becomes at this distance behind `last`.
pub(super) fn entry_after(last: LogId, distance: u64, proposal: Proposal) -> Entry {
    Entry { log_id: LogId { index: last.index + distance, ..last }, payload: EntryPayload::Normal(proposal) }
}

fn entries_after(last: LogId, proposals: &[(Proposal, usize)]) -> Vec<Entry> {
    (1..)
        .zip(proposals)
        .map(|(distance, (proposal, _))| entry_after(last, distance, proposal.clone()))
        .collect()
}

struct Sequencer<E: DaemonEnv> {
    node: RaftNode<E>,
    caller: Caller<E>,
    queue: mpsc::Receiver<Request>,
    turns: Turns<Proposer, Request>,
    /// The candidates for the present round, in their order.
    waiting: VecDeque<Request>,
}

/// The end of an attempt at a round.
enum Attempt {
    Over,
    /// The round has to be tried again, with at most this many of its candidates.
    Again(usize),
}

impl<E: DaemonEnv> Sequencer<E> {
    async fn run(&mut self) {
        let mut has_company = false;
        loop {
            let mut arrivals = Vec::new();
            if self.turns.is_empty() {
                arrivals.extend(self.queue.recv().await);
            }
            // Requests that have arrived already join the round.
            self.node.env.clock().sleep(Duration::ZERO).await;
            arrivals.extend(std::iter::from_fn(|| self.queue.try_recv().ok()).take(QUEUE_MAX));
            for request in arrivals {
                // Only a rationed command knows of tenants.
                if request.ticket.check.is_some() {
                    has_company = request.ticket.has_company;
                }
                self.turns.push(&request.ticket.proposer.clone(), request);
            }
            self.round(if has_company { SHARED_ROUND_WORK } else { ROUND_WORK }).await;
        }
    }

    /// Appends the next commands. The candidates that the round has no room for get their places back.
    async fn round(&mut self, work_max: u64) {
        let leadership = self.node.leadership();
        self.turn_away(|request| {
            !leadership.leads
                || request.reply.is_closed()
                || request.ticket.term.is_some_and(|term| term != leadership.term)
        });
        let mut commands_max = usize::try_from(work_max / COMMAND_WORK_MIN).unwrap_or(usize::MAX);
        self.waiting = self.turns.next_round(commands_max);
        while commands_max > 0
            && !self.waiting.is_empty()
            && let Attempt::Again(fewer) = self.attempt(leadership.term, commands_max, work_max).await
        {
            commands_max = fewer;
        }
        while let Some(request) = self.waiting.pop_back() {
            self.turns.put_back(&request.ticket.proposer.clone(), request);
        }
    }

    /// Tries the first candidates, and appends those whose work fits. If one of them fails behind others, these others get a round
    /// of their own, so that the followers have the state on which the command fails.
    async fn attempt(&mut self, term: u64, commands_max: usize, work_max: u64) -> Attempt {
        let live = self.node.replica().live().clone();
        let Some(last) = live.meta().last_log_id.filter(|last| last.leader_id.term == term) else {
            drop(live);
            self.catch_up(term).await;
            return Attempt::Over;
        };
        let mut proposals = self.next_proposals(commands_max);
        let count = proposals.iter().map(|(_, count)| count).sum();
        let mut entries = entries_after(last, &proposals);
        let is_quick = count <= QUICK_COMMANDS_MAX
            && self.waiting.iter().take(count).all(|request| request.command.is_of_one_object());
        let trying = || self.node.try_entries(&live, &entries, work_max);
        let result = if is_quick { trying() } else { self.node.env.spawn().compute(trying) };
        drop(live);
        match result {
            None => {}
            Some(Ok(trial)) => {
                let (tried, admitted) = (trial.efforts.len(), self.admit(&trial.efforts));
                if admitted < tried {
                    return Attempt::Again(admitted);
                }
                self.count(&trial.efforts);
                if tried < count {
                    proposals = self.next_proposals(tried);
                    entries = entries_after(last, &proposals);
                }
                self.node.replica().keep_trial(Some((entries, trial)));
                self.append(last, proposals, tried).await;
            }
            Some(Err(failed)) if failed.place > 0 && count > 1 => {
                return Attempt::Again(failed.place.min(count - 1));
            }
            Some(Err(failed)) => {
                if let Some(request) = self.waiting.pop_front() {
                    self.turns.charge(&request.ticket.proposer, work_max);
                    let failure = self.node.refuse(&self.caller, last, &request.command, failed).await;
                    request.answer(Err(failure));
                }
            }
        }
        Attempt::Over
    }

    /// Refuses the tried candidates whose checks fail. Returns the number of the others, which are not checked again.
    fn admit(&mut self, efforts: &[Effort]) -> usize {
        let mut admitted = 0;
        for effort in efforts {
            let request = &mut self.waiting[admitted];
            // The entry of the log takes space, too.
            let cost = Cost { bytes: effort.cost.bytes + request.bytes as u64, ..effort.cost };
            match request.ticket.check.take().map_or(Ok(()), |check| check(cost)) {
                Ok(()) => admitted += 1,
                Err(refusal) => {
                    // The others wait for this trial, and for the one that has to follow it.
                    self.turns.charge(&request.ticket.proposer, 2 * effort.work);
                    self.waiting
                        .remove(admitted)
                        .into_iter()
                        .for_each(|request| request.answer(Err(refusal.clone())));
                }
            }
        }
        admitted
    }

    /// Counts the commands that enter the log, for the turns and for operators.
    fn count(&mut self, efforts: &[Effort]) {
        let now = self.node.env.clock().now();
        for (request, effort) in self.waiting.iter().zip(efforts) {
            self.turns.charge(&request.ticket.proposer, effort.work);
            if let Proposer::Peer(party) = &request.ticket.proposer {
                self.caller.local().load().add(party, 0, effort.cost.bytes, now.since(request.arrived));
            }
        }
    }

    /// The entries of the next round, each with the number of its commands. They are applied as one batch.
    fn next_proposals(&self, commands_max: usize) -> Vec<(Proposal, usize)> {
        let mut bytes = 0;
        let fits = |request: &&Request| {
            bytes += request.bytes;
            bytes == request.bytes || bytes <= APPLY_BYTES_MAX / 2
        };
        let requests = self.waiting.iter().take(commands_max).take_while(fits);
        let commands = requests.map(|request| ((*request.command).clone(), request.bytes));
        let entries = shared::entries(commands, APPLY_ENTRIES_MAX);
        entries.iter().map(|first| (Proposal::new(first), 1 + first.following.len())).collect()
    }

    async fn append(&mut self, last: LogId, proposals: Vec<(Proposal, usize)>, count: usize) {
        let requests = self.waiting.drain(..count).collect();
        let mut appending = Box::pin(self.node.clone().append(last, proposals, requests));
        let returned = self.while_leading(last.leader_id.term, &mut appending).await;
        self.node.replica().keep_trial(None);
        match returned {
            // The entries may still be committed, so their callers go on waiting.
            None => drop(self.node.env.spawn().spawn("meta-append", async move { drop(appending.await) })),
            Some(returned) if returned.is_empty() => {}
            Some(returned) => {
                returned.into_iter().rev().for_each(|request| self.waiting.push_front(request));
                self.catch_up(last.leader_id.term).await;
            }
        }
    }

    /// Waits until the whole log is applied. openraft appends entries of its own after an election, and for new members.
    async fn catch_up(&mut self, term: u64) {
        let core = self.node.core.clone();
        let applied = core.ask(|raft| async move {
            let is_applied = |metrics: &openraft::RaftMetrics<TypeConfig>| {
                metrics.last_applied.is_some_and(|last| {
                    last.leader_id.term >= term && Some(last.index) >= metrics.last_log_index
                })
            };
            raft.wait(None).metrics(is_applied, "the next round").await.is_ok()
        });
        if self.while_leading(term, std::pin::pin!(applied)).await != Some(true) {
            self.turn_away(|_| true);
        }
    }

    /// Waits for `work` as long as this server leads in the term, and a majority follows it.
    async fn while_leading<F: Future<Output: Send> + Send + Unpin>(
        &self,
        term: u64,
        mut work: F,
    ) -> Option<F::Output> {
        loop {
            if let Ok(output) = self.node.env.clock().timeout(LEADERSHIP_EVERY, &mut work).await {
                return Some(output);
            }
            let leadership = self.node.leadership();
            if !leadership.leads || leadership.term != term || !self.node.is_followed() {
                return None;
            }
        }
    }

    /// Sends some of the waiting requests to another leader.
    fn turn_away(&mut self, is_meant: impl Fn(&Request) -> bool) {
        let (mut meant, others): (VecDeque<_>, _) = self.waiting.drain(..).partition(&is_meant);
        self.waiting = others;
        meant.extend(self.turns.remove(&is_meant));
        meant.into_iter().for_each(|request| request.answer(Err(self.node.not_leader_now())));
    }
}
