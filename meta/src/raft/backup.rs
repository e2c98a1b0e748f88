//! The server's side of a backup.
//!
//! A full backup reads a checkpoint `backup-<n>` of the state store, page by page. The server keeps it until no
//! page was read for a while, or too many later backups are being read. An incremental backup reads committed entries of the log.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use env::{Kv, KvRead, Kvs, Monotonic, Purpose};
use proto::prost::Message;
use proto::{ErrorCode, Failure, Timestamp, wire};
use state::db::tables as t;
use tokio::sync::Mutex;

use super::handle::{Handle, User, io_error, remove_unused};
use super::replica::{Replica, TABLES, read_meta};
use super::root::RaftStore;
use super::snapshot::{BACKUP, Rows};
use super::{encoding, inspect};
use crate::raft::snapshot::transfer::known_table;

/// A page ends once it has this many bytes.
const PAGE_BYTES: usize = 1024 * 1024;
const _: () = assert!(PAGE_BYTES * 3 <= proto::limits::HEADER_BYTES_MAX);
/// Entries that one read takes from the log.
const READ_ENTRIES: usize = 64;
/// A checkpoint is removed when no page was read for this long.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// Full backups that can be read at once. The timer of each metadata server may make one.
const CHECKPOINTS_MAX: usize = 8;

/// Serves backups.
pub(crate) struct Backups<S: Kvs> {
    stores: S,
    user: User,
    root: RaftStore<S::Kv>,
    replica: Replica<S::Kv>,
    /// The number of the last checkpoint, and the checkpoints that are still there.
    current: Mutex<(u64, Checkpoints<S::Kv>)>,
}

type Checkpoints<K> = Vec<Checkpoint<K>>;

struct Checkpoint<K> {
    kv: Handle<K>,
    index: u64,
    last_read: Monotonic,
}

impl<S: Kvs> Backups<S> {
    pub(crate) fn new(stores: S, user: User, root: RaftStore<S::Kv>, replica: Replica<S::Kv>) -> Self {
        Self { stores, user, root, replica, current: Mutex::default() }
    }

    /// Begins a backup of the present state.
    pub(crate) async fn begin(
        &self,
        after_index: u64,
        time: Timestamp,
        now: Monotonic,
    ) -> Result<wire::BackupHead, Failure> {
        let (kv, index, totals) = {
            let live = self.replica.live();
            (live.kv.clone(), live.applied_index(), live.state().totals().clone())
        };
        let head = |after_index, index, totals| wire::BackupHead {
            after_index,
            index,
            time_ms: time.as_millis(),
            totals,
        };
        let purged = inspect::purged(&**self.root.kv()).map_err(unreadable)?;
        if (purged.map_or(1, |purged| purged.index)..=index).contains(&after_index) {
            return Ok(head(after_index, index, Some(totals)));
        }
        let (number, checkpoints) = &mut *self.current.lock().await;
        *number += 1;
        checkpoints.sort_by_key(|checkpoint| now.since(checkpoint.last_read));
        checkpoints.truncate(CHECKPOINTS_MAX - 1);
        let name = format!("{BACKUP}{number}");
        let made = async {
            self.sweep().await?;
            kv.checkpoint(&name).await.map_err(io_error)?;
            let kv = self
                .user
                .holding(self.stores.open_for(Purpose::Copy, &name, &TABLES).await.map_err(io_error)?);
            // Entries were applied meanwhile, so only the checkpoint knows its state.
            let index = read_meta(&*kv)?.last_log_id.map_or(0, |applied| applied.index);
            let totals = kv
                .get(t::TOTALS, &t::totals_key())
                .map_err(io_error)?
                .map(wire::Totals::decode)
                .transpose()?;
            checkpoints.push(Checkpoint { kv, index, last_read: now });
            Ok(head(0, index, totals))
        };
        made.await.map_err(unreadable::<io::Error>)
    }

    /// The next page of a backup.
    pub(crate) async fn read(
        &self,
        read: &wire::ReadBackup,
        now: Monotonic,
    ) -> Result<wire::BackupPage, Failure> {
        if read.after_index > 0 {
            return Ok(wire::BackupPage { entries: self.entries(read)?, rows: Vec::new() });
        }
        let (_, checkpoints) = &mut *self.current.lock().await;
        let checkpoint = checkpoints.iter_mut().find(|checkpoint| checkpoint.index == read.index);
        let checkpoint =
            checkpoint.ok_or_else(|| gone("the metadata server does not have its checkpoint"))?;
        checkpoint.last_read = now;
        Ok(wire::BackupPage { rows: rows(checkpoint.kv.clone(), read)?, entries: Vec::new() })
    }

    /// Removes checkpoints that are no longer read, since they keep the replaced files of the state on the disk.
    pub(crate) async fn remove_idle(&self, now: Monotonic) {
        let Ok(mut current) = self.current.try_lock() else { return };
        if current.1.extract_if(.., |checkpoint| now.since(checkpoint.last_read) > IDLE_MAX).count() > 0
            && let Err(error) = self.sweep().await
        {
            tracing::warn!(%error, "the checkpoint of a backup stays until the next backup or start");
        }
    }

    async fn sweep(&self) -> io::Result<()> {
        for name in self.stores.list().await.map_err(io_error)? {
            if name.starts_with(BACKUP) {
                remove_unused(&self.stores, &name).await?;
            }
        }
        Ok(())
    }

    fn entries(&self, read: &wire::ReadBackup) -> Result<Vec<wire::Entry>, Failure> {
        // Later entries of this server's log may not be committed.
        if self.replica.live().meta().last_log_id.is_none_or(|applied| applied.index < read.index) {
            return Err(gone("the leader has changed"));
        }
        let (mut page, mut bytes, mut last) = (Vec::new(), 0, read.after_index);
        while last < read.index && bytes < PAGE_BYTES {
            let entries = inspect::entries(&**self.root.kv(), last + 1, READ_ENTRIES).map_err(unreadable)?;
            if entries.first().is_none_or(|first| first.log_id.index != last + 1) {
                return Err(gone("the log was cut"));
            }
            for entry in &entries {
                if last < read.index && bytes < PAGE_BYTES {
                    let encoded = encoding::entry(entry);
                    (last, bytes) = (entry.log_id.index, bytes + encoded.encoded_len());
                    page.push(encoded);
                }
            }
        }
        Ok(page)
    }
}

fn rows<K: Kv>(kv: Handle<K>, read: &wire::ReadBackup) -> Result<Vec<wire::SnapshotRow>, Failure> {
    let mut rows = Rows::new(Arc::new(kv));
    if !read.after_table.is_empty() {
        rows = rows.behind(known_table(&read.after_table)?, &read.after_key);
    }
    let (mut page, mut bytes) = (Vec::new(), 0);
    while let Some((table, some)) = rows.next().map_err(unreadable)? {
        for (key, value) in some {
            let row = wire::SnapshotRow { table: table.to_owned(), key, value };
            bytes += row.encoded_len();
            page.push(row);
            if bytes >= PAGE_BYTES {
                return Ok(page);
            }
        }
    }
    Ok(page)
}

fn gone(reason: &str) -> Failure {
    Failure::new(
        ErrorCode::PreconditionFailed,
        format!("the backup cannot go on, since {reason}: begin it again"),
    )
}

fn unreadable<E: std::fmt::Display>(error: E) -> Failure {
    Failure::new(ErrorCode::Internal, format!("the stores cannot be read for a backup: {error}"))
}
