//! Sends a snapshot to a member, without the files or rows that have arrived in earlier attempts.

use std::time::Duration;

use env::rpc::{CallError, Caller, Reply, Target, UNKNOWN_CALL};
use env::{DaemonEnv, Kvs, StoreFile};
use proto::{ErrorCode, Failure, Request, wire};

use super::catch_up::{Attempt, CatchUps};
use super::transfer::{Chunks, local};
use crate::raft::snapshot::SnapshotData;

/// The bytes of a file in one call.
const PIECE_BYTES: usize = 2 << 20;
const _: () = assert!(PIECE_BYTES * 2 <= proto::limits::HEADER_BYTES_MAX);
/// Time for an offer or a piece. The last piece of a file waits for its flush.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// One attempt to send a snapshot.
pub(in crate::raft) struct Outbox<'a, E: DaemonEnv> {
    pub(in crate::raft) caller: &'a Caller<E>,
    pub(in crate::raft) target: Target,
    pub(in crate::raft) snapshot: SnapshotData<E::Kvs>,
    /// The call that installs the snapshot.
    pub(in crate::raft) request: wire::RaftSnapshot,
    pub(in crate::raft) chunk_bytes_max: usize,
    /// Time for the call that installs the snapshot, which includes the member's checks.
    pub(in crate::raft) timeout: Duration,
}

impl<E: DaemonEnv> Outbox<'_, E> {
    /// Returns when the member has installed the snapshot. The log is kept from the member's first answer on.
    pub(in crate::raft) async fn send(
        self,
        catch_ups: &CatchUps,
    ) -> Result<wire::RaftSnapshotReply, CallError> {
        let wire::RaftSnapshot { target, vote, last_log_id, .. } = self.request;
        let offer = wire::RaftOffer { target, vote, snapshot_id: self.request.snapshot_id.clone() };
        let had = match self.caller.ask(&self.target, offer, CALL_TIMEOUT).await {
            // Older versions take all rows.
            Err(CallError::Failed(failure)) if failure.message == UNKNOWN_CALL => {
                wire::RaftOfferReply::default()
            }
            answer => answer?,
        };
        let attempt = catch_ups.attempt(target, last_log_id.map_or(0, |last| last.index));
        let sent = if had.takes_files {
            self.send_files(&had.files, &attempt).await
        } else {
            self.send_rows(had.rows, &attempt).await
        };
        match &sent {
            Ok(_) => attempt.installed(),
            Err(CallError::Failed(failure)) if failure.code != ErrorCode::Unavailable => attempt.refused(),
            Err(_) => {}
        }
        sent
    }

    async fn send_files(
        &self,
        had: &[String],
        attempt: &Attempt<'_>,
    ) -> Result<wire::RaftSnapshotReply, CallError> {
        let store = self.snapshot.outgoing().await.map_err(local)?;
        let files = self.caller.env().kvs().files(&store).await.map_err(local)?;
        let (there, missing): (Vec<_>, Vec<_>) =
            files.iter().partition(|file| had.binary_search(&file.name).is_ok());
        attempt.set_progress(wire::SnapshotProgress {
            bytes_sent: there.iter().map(|file| file.bytes).sum(),
            bytes_total: files.iter().map(|file| file.bytes).sum(),
        });
        for file in missing {
            self.send_file(&store, file, attempt).await?;
        }
        let files = files.into_iter().map(|file| file.name).collect();
        self.caller
            .ask(&self.target, wire::RaftSnapshot { files, ..self.request.clone() }, self.timeout)
            .await
    }

    async fn send_file(&self, store: &str, file: &StoreFile, attempt: &Attempt<'_>) -> Result<(), CallError> {
        let (mut offset, mut last) = (0, false);
        while !last {
            let content = self
                .caller
                .env()
                .kvs()
                .read_file(store, &file.name, offset, PIECE_BYTES)
                .await
                .map_err(local)?;
            let bytes = content.len();
            last = bytes < PIECE_BYTES;
            let piece = wire::RaftFile {
                target: self.request.target,
                vote: self.request.vote,
                snapshot_id: self.request.snapshot_id.clone(),
                file: file.name.clone(),
                offset,
                crc32c: crc32c::crc32c(&content),
                content,
                last,
            };
            self.caller.ask(&self.target, piece, CALL_TIMEOUT).await?;
            attempt.sent(bytes);
            offset += bytes as u64;
        }
        Ok(())
    }

    async fn send_rows(
        &self,
        had: Option<wire::RowsSoFar>,
        attempt: &Attempt<'_>,
    ) -> Result<wire::RaftSnapshotReply, CallError> {
        let mut chunks = Chunks::new(self.snapshot.open().await.map_err(local)?);
        match &had {
            Some(had) => chunks = chunks.behind(had).map_err(Failure::from)?,
            None => attempt.set_progress(wire::SnapshotProgress::default()),
        }
        let call = wire::RaftSnapshot { rows_before: had, ..self.request.clone() }.into_call();
        let next = || Ok(chunks.next(self.chunk_bytes_max)?.inspect(|chunk| attempt.sent(chunk.len())));
        let reply = self.caller.call_streaming(&self.target, call, self.timeout, next).await;
        Ok(reply.and_then(Reply::of::<wire::RaftSnapshot>)?.0)
    }
}
