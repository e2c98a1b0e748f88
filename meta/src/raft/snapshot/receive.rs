//! The snapshot that is arriving. A transfer that has broken off continues where it was.
//!
//! A server that has never been a voter believes its leader, and takes the files of the snapshot. They collect in the store
//! `incoming-<leader>-<snapshot>`, which outlasts a restart. A server that [defends](crate::raft::guard) its state takes rows: it has
//! to check them, and forged files could show the check other rows than later lookups. Rows are lost with a restart.

use env::rpc::{Payload, RecvOf};
use env::{DaemonEnv, FilePiece, Kvs, Lock};
use proto::{ErrorCode, Failure, wire};

use super::spares::{Spare, Spares};
use super::transfer::{Receiver, local};
use crate::raft::handle::remove_unused;

const INCOMING: &str = "incoming-";

/// Receives snapshots, one at a time.
pub(crate) struct Inbox<E: DaemonEnv> {
    stores: E::Kvs,
    spares: Spares<E::Kvs>,
    arriving: Lock<Arriving<E::Kvs>>,
}

struct Arriving<S: Kvs> {
    /// Identifies the snapshot, and names the store of its files.
    name: String,
    /// Counts the attempts. The stream of an earlier attempt may still be open, and must not add rows.
    attempt: u64,
    rows: Option<Receiver<S>>,
    /// The files of this snapshot were damaged, or could not be opened.
    has_bad_files: bool,
}

impl<E: DaemonEnv> Inbox<E> {
    pub(crate) fn new(stores: E::Kvs, spares: Spares<E::Kvs>) -> Self {
        let arriving = Arriving { name: String::new(), attempt: 0, rows: None, has_bad_files: false };
        Self { stores, spares, arriving: Lock::new(arriving) }
    }

    /// Says what has arrived of the snapshot, and drops what has arrived of other snapshots.
    pub(crate) async fn offer(
        &self,
        offer: &wire::RaftOffer,
        trusts: bool,
    ) -> Result<wire::RaftOfferReply, Failure> {
        let name = name_of(offer.vote, &offer.snapshot_id);
        let (takes_files, rows) = {
            let arriving = &mut *self.arriving.lock();
            arriving.begin(&name);
            (trusts && !arriving.has_bad_files, arriving.rows.as_ref().and_then(Receiver::so_far))
        };
        for other in self.stores.list().await.map_err(local)? {
            if other.starts_with(INCOMING) && (other != name || !takes_files) {
                remove_unused(&self.stores, &other).await.map_err(local)?;
            }
        }
        let files = if takes_files { self.files(&name).await? } else { Vec::new() };
        Ok(wire::RaftOfferReply { takes_files, files, rows })
    }

    /// Writes a piece of a file of the snapshot that was offered last.
    pub(crate) async fn write(&self, piece: wire::RaftFile) -> Result<(), Failure> {
        let name = name_of(piece.vote, &piece.snapshot_id);
        if self.arriving.lock().name != name {
            return Err(superseded());
        }
        if crc32c::crc32c(&piece.content) != piece.crc32c {
            return Err(Failure::new(ErrorCode::ChecksumMismatch, "a piece of a snapshot arrived damaged"));
        }
        let wire::RaftFile { file, offset, content, last, .. } = piece;
        self.stores.write_file(&name, FilePiece { file, offset, content, is_last: last }).await.map_err(local)
    }

    /// Makes a durable store from the files that have arrived.
    pub(crate) async fn import(&self, request: &wire::RaftSnapshot) -> Result<Spare<E::Kvs>, Failure> {
        let name = name_of(request.vote, &request.snapshot_id);
        if self.files(&name).await? != request.files {
            return Err(superseded());
        }
        self.spares.import(&name).await.map_err(|error| {
            let is_damage = error.get_ref().and_then(|error| error.downcast_ref()).is_some_and(is_damage);
            let arriving = &mut *self.arriving.lock();
            if is_damage && arriving.name == name {
                tracing::warn!(%error, "the files of a snapshot cannot be used: its rows are requested instead");
                arriving.has_bad_files = true;
            }
            local(error)
        })
    }

    /// Makes a durable store from the rows that have arrived before, and those in the payload.
    pub(crate) async fn receive(
        &self,
        request: &wire::RaftSnapshot,
        payload: &mut Payload<RecvOf<E>>,
    ) -> Result<Spare<E::Kvs>, Failure> {
        let attempt = self.arriving.lock().begin(&name_of(request.vote, &request.snapshot_id));
        if request.rows_before.is_none() {
            self.with_rows(attempt, Option::take)?;
            let receiver = Receiver::start(&self.spares).await?;
            self.with_rows(attempt, |rows| *rows = Some(receiver))?;
        } else if self.with_rows(attempt, |rows| rows.as_ref().and_then(Receiver::so_far))?
            != request.rows_before
        {
            return Err(superseded());
        }
        while let Some(chunk) = payload.next_message().await? {
            self.with_rows(attempt, |rows| {
                let mut receiver = rows.take().ok_or_else(superseded)?;
                receiver.take(chunk).map(|()| *rows = Some(receiver))
            })??;
        }
        self.with_rows(attempt, Option::take)?.ok_or_else(superseded)?.finish().await
    }

    fn with_rows<T>(
        &self,
        attempt: u64,
        work: impl FnOnce(&mut Option<Receiver<E::Kvs>>) -> T,
    ) -> Result<T, Failure> {
        let arriving = &mut *self.arriving.lock();
        (arriving.attempt == attempt).then(|| work(&mut arriving.rows)).ok_or_else(superseded)
    }

    async fn files(&self, name: &str) -> Result<Vec<String>, Failure> {
        Ok(self.stores.files(name).await.map_err(local)?.into_iter().map(|file| file.name).collect())
    }
}

impl<S: Kvs> Arriving<S> {
    /// Begins an attempt, and returns its number.
    fn begin(&mut self, name: &str) -> u64 {
        if self.name != name {
            (self.name, self.rows, self.has_bad_files) = (name.to_owned(), None, false);
        }
        self.attempt += 1;
        self.attempt
    }
}

fn is_damage(error: &env::StorageError) -> bool {
    matches!(error.kind(), env::StorageErrorKind::Corrupt | env::StorageErrorKind::Invalid)
}

fn name_of(vote: Option<wire::Vote>, snapshot_id: &str) -> String {
    format!("{INCOMING}{}-{snapshot_id}", vote.map_or(0, |vote| vote.leader))
}

fn superseded() -> Failure {
    Failure::new(
        ErrorCode::Unavailable,
        "this transfer of a snapshot is out of date: offer the snapshot again",
    )
}
