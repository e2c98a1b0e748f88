//! Commands whose trial has failed. Either the software has a bug, or this server's copy of the state is damaged.
//!
//! The followers tell the two apart: they try the same command on the same state. A leader that alone fails stops, and its
//! successor accepts the command. Otherwise the command is refused, and each server that has met the breach remembers it for the
//! status. That memory is not replicated, since it has to work when no command does.

use std::collections::VecDeque;
use std::time::Duration;

use env::rpc::{Caller, Target};
use env::{Clock, DaemonEnv, Expect, Monotonic, Spawn};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use proto::level::SOFTWARE;
use proto::{ErrorCode, Failure, Identity, InvalidInput, MetaId, wire};
use state::{Subject, shortened};

use super::RaftNode;
use super::sequencer::entry_after;
use crate::raft::encoding;
use crate::raft::trial::TrialError;
use crate::raft::types::{LogId, Proposal};

/// The log message of a breach. Tests fail if they find it.
pub const BREACH_LOGGED: &str = "a command is refused because of a bug: follow docs/reference/invariants.md";

/// The number of breaches that the status has.
const KEPT_MAX: usize = 16;
/// The time for which the status has a breach.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
const TEXT_BYTES_MAX: usize = 8 << 10;
/// All other commands wait while the followers are asked, at most this long.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(800);
/// The followers are asked at most this often, so that a tenant cannot hold up the others by repeating a command.
const ASK_EVERY: Duration = Duration::from_secs(5);

/// The breaches that this server has met.
#[derive(Default)]
pub(super) struct Breaches {
    /// The oldest comes first.
    kept: VecDeque<Breach>,
    next_asking: Monotonic,
}

struct Breach {
    subject: Subject,
    text: String,
    met_at: Monotonic,
}

impl Breaches {
    /// Replaces an earlier breach of the same command in the same bucket. Only the first one is logged.
    fn note(&mut self, failed: TrialError, now: Monotonic) {
        let text = shortened(&format!("{}: {}", failed.subject, failed.error), TEXT_BYTES_MAX);
        let subject = Subject { key: String::new(), more_keys: 0, ..*failed.subject };
        match self.kept.iter().position(|breach| breach.subject == subject) {
            Some(place) => drop(self.kept.remove(place)),
            None => tracing::error!(breach = text, "{BREACH_LOGGED}"),
        }
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(Breach { subject, text, met_at: now });
    }

    fn may_ask(&mut self, now: Monotonic) -> bool {
        let is_due = now >= self.next_asking;
        if is_due {
            self.next_asking = now.after(ASK_EVERY);
        }
        is_due
    }
}

impl<E: DaemonEnv> RaftNode<E> {
    /// The breaches of the last day.
    pub(crate) fn breaches(&self) -> Vec<wire::Breach> {
        let now = self.env.clock().now();
        let kept = &mut self.breaches.lock().kept;
        kept.retain(|breach| now.since(breach.met_at) < KEPT_FOR);
        let describe = |breach: &Breach| wire::Breach {
            tenant: breach.subject.tenant.clone(),
            text: breach.text.clone(),
            last_ms_ago: u64::try_from(now.since(breach.met_at).as_millis()).unwrap_or(u64::MAX),
        };
        kept.iter().map(describe).collect()
    }

    /// Returns the error for a command that has failed on the state after `last`. Stops this server if it is damaged.
    pub(super) async fn refuse(
        &self,
        caller: &Caller<E>,
        last: LogId,
        command: &wire::Command,
        failed: TrialError,
    ) -> Failure {
        let may_ask = self.breaches.lock().may_ask(self.env.clock().now());
        let reason = if failed.is_of_store {
            format!("the state cannot be read: {}", failed.error)
        } else if may_ask && self.fails_alone(caller, last, command).await {
            format!(
                "the state of this server is damaged, since the other servers can apply a command that fails here ({}: {}): \
                 replace this server, as docs/reference/invariants.md describes",
                failed.subject, failed.error
            )
        } else {
            // The values of an invariant may belong to another tenant.
            let sentence = format!(
                "the change ({}) has met a bug in the metadata service, and has changed nothing: tell the operators, who find \
                 the details with `clusterctl health`",
                failed.subject
            );
            self.breaches.lock().note(failed, self.env.clock().now());
            return Failure::new(ErrorCode::Internal, sentence);
        };
        *self.damage.lock() = Some(reason);
        self.shutdown().await;
        Failure::new(ErrorCode::Unavailable, "this metadata server is damaged, and stops")
    }

    /// Whether a majority of the voters can apply the command with the same software. Another version may just lack the bug.
    async fn fails_alone(&self, caller: &Caller<E>, last: LogId, command: &wire::Command) -> bool {
        let vote = self.core.metrics().borrow_watched().vote;
        let request = wire::RaftTry {
            vote: Some(encoding::vote(&vote)),
            after: Some(encoding::log_id(&last)),
            command: Proposal::new(command).0,
        };
        let voters: Vec<_> = self.members().into_iter().filter(|member| member.voter).collect();
        let majority = voters.len() / 2 + 1;
        let asking = FuturesUnordered::new();
        for wire::Member { id, address, .. } in voters.into_iter().filter(|member| member.id != self.id.0) {
            let target = Target { address, expect: Expect::Exactly(Identity::Meta(MetaId(id))) };
            let request = request.clone();
            asking.push(async move { caller.ask(&target, request, ANSWER_TIMEOUT).await.ok() });
        }
        let replies: Vec<_> = asking.collect().await;
        replies.iter().flatten().filter(|reply| !reply.has_failed && reply.software == SOFTWARE).count()
            >= majority
    }

    /// Tries a command for the leader, and changes nothing.
    pub(crate) async fn on_try(&self, request: wire::RaftTry) -> Result<wire::RaftTryReply, Failure> {
        let last = request.after.as_ref().map(encoding::parse_log_id);
        let last = last.ok_or_else(|| InvalidInput::new("the request names no entry"))?;
        let cannot = || Failure::new(ErrorCode::Unavailable, "this metadata server cannot read that state");
        self.env.clock().timeout(ANSWER_TIMEOUT, self.applied(last.index)).await.map_err(|_| cannot())??;
        let live = self.replica().live().clone();
        if live.meta().last_log_id != Some(last) {
            return Err(cannot());
        }
        let entries = [entry_after(last, 1, Proposal(request.command))];
        let result =
            self.env.spawn().compute(|| self.try_entries(&live, &entries, u64::MAX)).ok_or_else(cannot)?;
        let has_failed = result.is_err();
        match result {
            Err(failed) if failed.is_of_store => return Err(cannot()),
            Err(failed) => self.breaches.lock().note(failed, self.env.clock().now()),
            Ok(_) => {}
        }
        Ok(wire::RaftTryReply { has_failed, software: SOFTWARE.to_owned() })
    }
}
