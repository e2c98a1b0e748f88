//! Reads a backup from the cluster.

use std::collections::VecDeque;

use bytes::Bytes;
use client::{Admin, Source, SourceError};
use env::{Env, Rng};
use proto::limits::INLINE_BYTES_MAX;
use proto::wire::backup_frame::Content;
use proto::{ErrorCode, wire};

use crate::format::{Frames, SALT_BYTES, preamble};
use crate::{BackupKey, Error};

/// The bytes of a new backup's file. One page is in memory at a time.
pub struct Writer<E: Env> {
    admin: Admin<E>,
    head: wire::BackupHead,
    frames: Frames,
    ready: VecDeque<Bytes>,
    /// The question for the next page; `None` behind the last one.
    next: Option<wire::ReadBackup>,
    loss: Option<client::Error>,
}

impl<E: Env> Writer<E> {
    /// Begins a backup. With the index of the previous backup it is incremental, if the cluster can still serve that.
    ///
    /// # Errors
    ///
    /// When the cluster refuses, or does not answer.
    pub async fn begin(
        admin: Admin<E>,
        rng: &impl Rng,
        key: &BackupKey,
        previous: Option<u64>,
    ) -> Result<Self, Error> {
        let head = admin.begin_backup(previous.unwrap_or(0)).await?;
        let mut salt = [0; SALT_BYTES];
        rng.fill(&mut salt);
        let preamble = preamble(salt);
        let mut frames = Frames::new(key, &preamble)?;
        let ready = [preamble, frames.seal(Content::Head(head.clone()))?].into();
        let next =
            Some(wire::ReadBackup { index: head.index, after_index: head.after_index, ..Default::default() });
        Ok(Self { admin, head, frames, ready, next, loss: None })
    }

    /// The state that the backup has.
    pub fn head(&self) -> &wire::BackupHead {
        &self.head
    }

    /// The error of a read that has failed because the server has died, or no longer has the state of this backup. No other server has
    /// that state, but a new backup can succeed.
    pub fn loss(&self) -> Option<&client::Error> {
        self.loss.as_ref()
    }

    async fn fetch(&mut self, read: wire::ReadBackup) -> Result<Bytes, Error> {
        let page = self.admin.read_backup(read.clone()).await;
        let is_loss = |error: &&client::Error| {
            !matches!(error.code(), Some(ErrorCode::Internal | ErrorCode::Forbidden))
        };
        self.loss = page.as_ref().err().filter(is_loss).cloned();
        let page = page?;
        let behind_row = |row: &wire::SnapshotRow| wire::ReadBackup {
            after_table: row.table.clone(),
            after_key: row.key.clone(),
            ..read.clone()
        };
        let last_entry = page.entries.last().and_then(|entry| entry.log_id);
        let behind_entry =
            last_entry.map(|last| wire::ReadBackup { after_index: last.index, ..read.clone() });
        self.next = page.rows.last().map(behind_row).or(behind_entry);
        self.frames.seal(match self.next {
            Some(_) => Content::Page(page),
            // A shorter file in a bucket would lie in the metadata, and be lost with them.
            None => Content::End(vec![0; INLINE_BYTES_MAX].into()),
        })
    }
}

impl<E: Env> Source for &mut Writer<E> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if let Some(read) = self.next.clone().filter(|_| self.ready.is_empty()) {
            let frame = self.fetch(read).await.map_err(SourceError::new)?;
            self.ready.push_back(frame);
        }
        self.ready.read(max).await
    }
}
