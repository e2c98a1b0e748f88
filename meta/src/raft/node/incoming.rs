//! The answers to the Raft calls of other servers: votes, entries, snapshots and the transfer of leadership.

use std::time::Duration;

use env::rpc::{Payload, RecvOf};
use env::{Clock, DaemonEnv, Elapsed};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::TransferLeaderRequest;
use openraft::storage::Snapshot;
use proto::{ErrorCode, Failure, InvalidInput, wire};

use super::{RaftNode, stopped};
use crate::raft::encoding;
use crate::raft::peers::reports::Report;
use crate::raft::progress::{STALL_AFTER, Store};
use crate::raft::snapshot::{SnapshotData, Source};
use crate::raft::types::TypeConfig;

/// How long a received snapshot waits for the log's flushes before it is refused.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// openraft learns of a flush in a task of its own. That task has run after this time.
const FLUSH_KNOWN: Duration = Duration::from_millis(50);

impl<E: DaemonEnv> RaftNode<E> {
    /// Answers a candidate's request for a vote.
    ///
    /// # Errors
    ///
    /// `InvalidRequest`; `Unavailable` when this server is stopping.
    pub async fn on_vote(&self, request: wire::RaftVote) -> Result<wire::RaftVoteReply, Failure> {
        self.check_target(request.target)?;
        let pre_vote = request.pre_vote;
        let own = self.core.metrics().borrow_watched().vote;
        let request = encoding::parse_vote_request(request, own)?;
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
        *self.heard_at.lock() = Some(self.env.clock().now());
        // openraft may wait for the log, too, and the leader would not learn why this server does not answer.
        if self.progress.running_for(Store::Log) >= STALL_AFTER {
            return Ok(self.with_report(wire::RaftAppendReply::default()));
        }
        let end = encoding::end_of(&request);
        if admitted > 0 {
            self.check_backlog()?;
        }
        request.entries.truncate(admitted);
        let reply = self.core.ask(|raft| raft.append_entries(request)).await;
        if admitted == 0 && matches!(reply, Ok(Ok(matching)) if matching != end) {
            return Err(Failure::new(
                ErrorCode::Unavailable,
                "a change of voters waits for the entries before it",
            ));
        }
        // openraft answers a heartbeat without waiting for the disk. But a leader counts on each server that answers.
        if admitted == 0
            && matches!(reply, Ok(Ok(_)))
            && self.progress.running_for(Store::Log) > self.silence_max
        {
            return Err(flush_hangs());
        }
        let reply = reply.map_err(|error| raft_stopped(&error))?;
        Ok(self.with_report(encoding::append_reply(&reply, end)))
    }

    fn with_report(&self, reply: wire::RaftAppendReply) -> wire::RaftAppendReply {
        let wall_ms = self.own_wall().as_millis();
        let Report { certificate_end_ms, flush_ms, unapplied_entries, stalled_ms, rack, reached, unreached } =
            self.report();
        wire::RaftAppendReply {
            wall_ms,
            certificate_end_ms,
            flush_ms,
            unapplied_entries,
            stalled_ms,
            rack,
            reached,
            unreached,
            volumes: self.peers.volumes.of(self.id.0),
            ..reply
        }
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
        let stopping = |error| {
            Failure::new(ErrorCode::Unavailable, format!("this metadata server is stopping: {error}"))
        };
        flushed.map_err(|Elapsed| flush_hangs())?.map_err(stopping)?;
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
        if request.to == self.id.0 {
            self.check_progress()?;
        }
        let from = encoding::require_vote(request.from_leader)?;
        let last = request.last_log_id.as_ref().map(encoding::parse_log_id);
        let request = TransferLeaderRequest::new(from, request.to, last);
        match self.core.ask(|raft| raft.handle_transfer_leader(request)).await {
            Ok(Ok(())) => Ok(wire::RaftHandOverReply {}),
            Ok(Err(refused)) => Err(Failure::new(ErrorCode::Unavailable, refused.to_string())),
            Err(fatal) => Err(stopped(&fatal)),
        }
    }

    fn check_target(&self, target: u64) -> Result<(), Failure> {
        if target == self.id.0 {
            return Ok(());
        }
        let sentence =
            format!("this is meta-{}, the request is for meta-{target}: check the addresses", self.id);
        Err(InvalidInput::new(sentence).into())
    }
}

fn raft_stopped(error: &RaftError<TypeConfig>) -> Failure {
    Failure::new(ErrorCode::Unavailable, format!("this metadata server is stopping: {error}"))
}

fn flush_hangs() -> Failure {
    Failure::new(ErrorCode::Unavailable, "this metadata server takes too long to flush its log")
}
