//! The calls for backups of the metadata, and questions about failures and recodings that have not happened.

use env::Env;
use proto::wire;

use crate::admin::Admin;
use crate::error::{Error, GetError};
use crate::get::ObjectStream;
use crate::options::GetOptions;

impl<E: Env> Admin<E> {
    /// Begins a backup of the metadata. It is incremental if `after_index` is the index of an earlier backup, and the log still
    /// has all later entries.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn begin_backup(&self, after_index: u64) -> Result<wire::BackupHead, Error> {
        let reply = self.session.ask(wire::BeginBackup { after_index }).await?;
        reply.head.ok_or_else(|| Error::odd_reply("begin-backup"))
    }

    /// Returns a page of a backup. The page behind the last one is empty.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `PreconditionFailed` when the server no longer has the backup.
    pub async fn read_backup(&self, read: wire::ReadBackup) -> Result<wire::BackupPage, Error> {
        self.session.ask(read).await?.page.ok_or_else(|| Error::odd_reply("read-backup"))
    }

    /// Records that a backup is stored, or that a drill has passed, for the health and the metrics.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` at the first level.
    pub async fn note_backup(&self, note: wire::NoteBackup) -> Result<(), Error> {
        self.session.ask(note).await.map(drop)
    }

    /// Records how far the backups in one place reach back.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` below level 4.
    pub async fn note_kept_backups(&self, note: wire::NoteKeptBackups) -> Result<(), Error> {
        self.session.ask(note).await.map(drop)
    }

    /// Returns the effects of a recoding. [`request_change`](Self::request_change) begins it.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` below level 4.
    pub async fn plan_recode(&self, order: wire::Recode) -> Result<wire::PlanRecodeReply, Error> {
        self.session.ask(wire::PlanRecode { order: Some(order) }).await
    }

    /// Returns the effects of a larger failure domain for a profile, or of another profile for a bucket.
    ///
    /// # Errors
    ///
    /// See [`Admin`]. Leaders before 0.5.0 refuse the call.
    pub async fn plan_profile(&self, change: wire::PlanProfile) -> Result<wire::TaskPlan, Error> {
        Ok(self.session.ask(change).await?.plan.unwrap_or_default())
    }

    /// Opens an object by the answer that a copy of the metadata gives to `call`. The metadata service is asked only when the
    /// places in the answer fail.
    ///
    /// # Errors
    ///
    /// When the answer is not valid.
    pub fn open_described(
        &self,
        call: wire::GetObject,
        answer: wire::GetObjectReply,
        options: GetOptions,
    ) -> Result<ObjectStream<E>, GetError> {
        let extents_max = call.extents_max;
        ObjectStream::described(self.session.clone(), call, answer, extents_max, options)
    }

    /// Returns the effects that failures or new nodes would have.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn what_if(&self, question: wire::WhatIf) -> Result<wire::WhatIfReply, Error> {
        self.session.ask(question).await
    }
}
