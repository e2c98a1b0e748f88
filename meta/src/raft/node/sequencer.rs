//! The one way into the log. The leader appends a command only after its [trial](crate::raft::trial) has succeeded.
//!
//! Commands that arrive during a round share the next one, and with it one flush and one message to each follower. A round is
//! tried on the state after the last entry of the log, and openraft appends it only if that entry is still the last one. So the
//! trial has exactly the result that each healthy server will have, and the leader computes it only once.

use std::collections::VecDeque;
use std::time::Duration;

use env::rpc::Caller;
use env::{Clock, DaemonEnv, Kvs, Spawn};
use futures_util::StreamExt;
use openraft::EntryPayload;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::WriteOption;
use proto::{Failure, wire};
use tokio::sync::{mpsc, oneshot};

use super::{RaftNode, checked_size, shared, stopped};
use crate::raft::machine::{APPLY_BYTES_MAX, APPLY_ENTRIES_MAX, QUICK_COMMANDS_MAX};
use crate::raft::replica::Live;
use crate::raft::trial::{Trial, TrialError};
use crate::raft::types::{Entry, LogId, Proposal, TypeConfig};

/// The commands that wait for their round. Further commands wait in front of the queue.
pub(super) const QUEUE_MAX: usize = 1024;
/// A round that waits checks this often whether the server still leads.
const LEADERSHIP_EVERY: Duration = Duration::from_millis(100);

type KvOf<E> = <<E as DaemonEnv>::Kvs as Kvs>::Kv;

/// A command that waits for its round.
pub(super) struct Request {
    command: wire::Command,
    bytes: usize,
    /// The only term in which the command may be appended.
    term: Option<u64>,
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
    /// happen. Commands enter the log in the order of these calls. With a `term`, the command enters it only in that term.
    ///
    /// # Errors
    ///
    /// `NotLeader` with the leader, if known. The command may have been committed nevertheless, if leadership was lost meanwhile.
    /// `Internal` when its trial has failed; `TooLarge`; `Unavailable` when this server is stopping.
    pub async fn propose(&self, command: wire::Command, term: Option<u64>) -> Result<wire::Outcome, Failure> {
        let bytes = checked_size(&command)?;
        // The sequencer of a deposed leader may hang on its disk.
        if !self.leadership().leads {
            return Err(self.not_leader_now());
        }
        let (reply, result) = oneshot::channel();
        // A request that cannot be sent is dropped, and has no result.
        drop(self.requests.send(Request { command, bytes, term, reply }).await);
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
        let mut sequencer = Sequencer { node: self, caller, queue, waiting: VecDeque::new() };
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
    ) -> Option<Result<Trial<KvOf<E>>, TrialError>> {
        let _busy = self.progress.begin();
        let result = Trial::of_proposed(live, entries);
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

struct Sequencer<E: DaemonEnv> {
    node: RaftNode<E>,
    caller: Caller<E>,
    queue: mpsc::Receiver<Request>,
    waiting: VecDeque<Request>,
}

impl<E: DaemonEnv> Sequencer<E> {
    async fn run(&mut self) {
        let mut commands_max = QUEUE_MAX;
        loop {
            if self.waiting.is_empty() {
                self.waiting.extend(self.queue.recv().await);
            }
            // Requests that have arrived already join the round.
            self.node.env.clock().sleep(Duration::ZERO).await;
            let room = QUEUE_MAX.saturating_sub(self.waiting.len());
            self.waiting.extend(std::iter::from_fn(|| self.queue.try_recv().ok()).take(room));
            commands_max = self.round(commands_max).await.unwrap_or(QUEUE_MAX);
        }
    }

    /// Tries and appends the first commands. If one of them fails behind others, returns the number of those others. They get
    /// a round of their own, so that the followers have the state on which the command fails.
    async fn round(&mut self, commands_max: usize) -> Option<usize> {
        let leadership = self.node.leadership();
        self.turn_away(|request| {
            !leadership.leads
                || request.reply.is_closed()
                || request.term.is_some_and(|term| term != leadership.term)
        });
        self.waiting.front()?;
        let live = self.node.replica().live().clone();
        let Some(last) = live.meta().last_log_id.filter(|last| last.leader_id.term == leadership.term) else {
            drop(live);
            self.catch_up(leadership.term).await;
            return None;
        };
        let proposals = self.next_proposals(commands_max);
        let count = proposals.iter().map(|(_, count)| count).sum();
        let entries: Vec<Entry> = (1..)
            .zip(&proposals)
            .map(|(distance, (proposal, _))| entry_after(last, distance, proposal.clone()))
            .collect();
        let is_quick = count <= QUICK_COMMANDS_MAX
            && self.waiting.iter().take(count).all(|request| request.command.is_of_one_object());
        let trying = || self.node.try_entries(&live, &entries);
        let result = if is_quick { trying() } else { self.node.env.spawn().compute(trying) };
        drop(live);
        match result? {
            Ok(trial) => {
                self.node.replica().keep_trial(Some((entries, trial)));
                self.append(last, proposals, count).await;
            }
            Err(failed) if failed.place > 0 && count > 1 => return Some(failed.place.min(count - 1)),
            Err(failed) => {
                let request = self.waiting.pop_front()?;
                let failure = self.node.refuse(&self.caller, last, &request.command, failed).await;
                request.answer(Err(failure));
            }
        }
        None
    }

    /// The entries of the next round, each with the number of its commands. They are applied as one batch.
    fn next_proposals(&self, commands_max: usize) -> Vec<(Proposal, usize)> {
        let mut bytes = 0;
        let fits = |request: &&Request| {
            bytes += request.bytes;
            bytes == request.bytes || bytes <= APPLY_BYTES_MAX / 2
        };
        let requests = self.waiting.iter().take(commands_max).take_while(fits);
        let commands = requests.map(|request| (request.command.clone(), request.bytes));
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
        if self.waiting.iter().any(&is_meant) {
            let (meant, others): (VecDeque<_>, _) = self.waiting.drain(..).partition(is_meant);
            self.waiting = others;
            meant.into_iter().for_each(|request| request.answer(Err(self.node.not_leader_now())));
        }
    }
}
