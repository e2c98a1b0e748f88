//! Locks, undelete, signed changes and the audit.

use bytes::Bytes;
use env::{Env, Net};
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::response::Result as Reply;
use proto::{ClusterId, ErrorCode, Failure, ObjectKey, Statement, calls, wire};

use crate::doubts::Effect;
use crate::{Admin, Bucket, Error};

impl<E: Env> Bucket<E> {
    /// Sets whether deletes and changes of locks override retentions in GOVERNANCE mode, and may lift legal holds. Only
    /// operators and gateways may do that.
    #[must_use]
    pub fn bypassing_governance(mut self, bypass: bool) -> Self {
        self.bypass = bypass;
        self
    }

    /// Changes the retention or the legal hold of a version as in [`get_version`](Self::get_version). `None` changes nothing,
    /// and the default retention removes the retention.
    ///
    /// # Errors
    ///
    /// `Locked` when the change would weaken the lock; `WrongBucketState` without object lock; when no server answers.
    pub async fn set_lock(
        &self,
        key: &ObjectKey,
        version: u64,
        retention: Option<wire::Retention>,
        hold: Option<bool>,
    ) -> Result<(), Error> {
        let intent = self.intent(Some(key), Effect::Setting, ("set-lock", version, retention, hold));
        let ((tenant, bucket, command_id), key) = (self.command(), key.as_bytes().clone());
        let set =
            wire::SetLock { tenant, bucket, key, version, command_id, retention, hold, bypass: self.bypass };
        self.change(intent, set).await.map(drop)
    }

    /// Enables object lock for good, and changes the settings that are given.
    ///
    /// # Errors
    ///
    /// `WrongBucketState` without versioning; `ApprovalNeeded`; when no server answers.
    pub async fn set_object_lock(
        &self,
        default_retention: Option<wire::DefaultRetention>,
        longest_retention_ms: Option<u64>,
    ) -> Result<(), Error> {
        let (tenant, bucket, command_id) = self.command();
        let intent =
            self.intent(None, Effect::Setting, ("set-object-lock", default_retention, longest_retention_ms));
        let set = wire::SetBucketLock { tenant, bucket, command_id, default_retention, longest_retention_ms };
        self.change(intent, set).await.map(drop)
    }

    /// Returns a page of the versions that can be restored, for operators. This method sets the tenant and the bucket in `find`.
    ///
    /// # Errors
    ///
    /// When no server answers.
    pub async fn find_deleted(&self, find: wire::FindDeleted) -> Result<wire::FindDeletedReply, Error> {
        let (tenant, bucket) = (self.tenant().to_string(), self.name().to_string());
        self.session().ask(wire::FindDeleted { tenant, bucket, ..find }).await
    }

    /// Restores one page of [`find_deleted`](Self::find_deleted). Returns the number of restored versions. The others were purged
    /// meanwhile, or their keys have changed.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn undelete(&self, versions: Vec<wire::Restorable>) -> Result<u32, Error> {
        let (tenant, bucket, command_id) = self.command();
        Ok(self.session().ask(wire::Undelete { tenant, bucket, command_id, versions }).await?.restored)
    }

    fn command(&self) -> (String, String, Bytes) {
        (self.tenant().to_string(), self.name().to_string(), self.session().command_id().to_wire())
    }
}

impl<E: Env> Admin<E> {
    /// Checks that one operator may make the change with a plain command. Unlike a refused command, the check leaves no refusal
    /// in the audit log. Servers before 0.3.0 cannot check, and let every change pass.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `ApprovalNeeded` when two operators have to sign the change.
    pub async fn check_change(&self, change: Change) -> Result<(), Error> {
        let request = Some(wire::ChangeRequest { id: Bytes::new(), change: Some(change) });
        match self.session.ask(wire::CheckChange { request }).await {
            Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => Ok(()),
            checked => checked.map(drop),
        }
    }

    /// Makes the change with a plain command, without a signature. Returns the task of a deletion or a restore.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `ApprovalNeeded` when the change has to be signed: see [`request_change`](Self::request_change).
    pub async fn make_change(&self, change: &Change) -> Result<Option<wire::Task>, Error> {
        let call = change.command(self.session.command_id().to_wire()).and_then(Action::into_call);
        let unsigned = || Failure::new(ErrorCode::ApprovalNeeded, "a setting of protection has to be signed");
        let call = call.ok_or_else(|| Error::Refused(unsigned()))?;
        let name = calls::rule(&call).name;
        let reply = self.session.leader.call(call, self.session.limit(None)).await;
        match reply.map_err(|error| Error::of_call(name, error))?.result {
            Reply::BeginTask(wire::BeginTaskReply { task: task @ Some(_), .. }) => Ok(task),
            Reply::BeginRestore(wire::BeginRestoreReply { task: task @ Some(_) }) => Ok(task),
            Reply::AddMember(_)
            | Reply::RemoveMember(_)
            | Reply::SetBucketLock(_)
            | Reply::SetLock(_)
            | Reply::AddAccessKey(_) => Ok(None),
            _ => Err(Error::odd_reply(name)),
        }
    }

    /// Signs a new change. The cluster carries it out at once, unless it needs a second person.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn request_change(&self, change: Change) -> Result<wire::SignedChange, Error> {
        // The id says when the request lapses, so it needs the leader's time.
        self.session.ask(wire::ListChanges {}).await?;
        let request = wire::ChangeRequest { id: self.session.command_id().to_wire(), change: Some(change) };
        self.sign_change(request.encode_to_vec().into()).await
    }

    /// Signs the `request` of a change that waits. The caller must have shown it to the operator:
    /// see [`ChangeRequest::parse`](wire::ChangeRequest::parse). An approved change of membership still has to be made.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn sign_change(&self, request: Bytes) -> Result<wire::SignedChange, Error> {
        let signature = Some(self.session.env.net().sign(&self.statement(&request))?);
        self.session
            .ask(wire::SignChange { request, signature })
            .await?
            .change
            .ok_or_else(|| Error::odd_reply("sign-change"))
    }

    /// The changes that wait for a second person. Their signatures are verified here, so no server can invent a request.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `Invalid` when a signature is not genuine.
    pub async fn waiting_changes(&self) -> Result<Vec<wire::SignedChange>, Error> {
        let mut changes = self.session.ask(wire::ListChanges {}).await?.changes;
        changes.retain(|change| !change.signatures.is_empty());
        for change in &changes {
            let statement = self.statement(&change.request);
            change
                .signatures
                .iter()
                .try_for_each(|signature| self.session.env.net().verify(&statement, signature))?;
        }
        Ok(changes)
    }

    /// Rejects a change that waits.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn reject_change(&self, number: u32) -> Result<(), Error> {
        self.session.ask(wire::RejectChange { number }).await.map(drop)
    }

    /// Returns a page of the audit's records behind the number `after`.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn audit(&self, after: u64) -> Result<wire::ListAuditReply, Error> {
        self.session.ask(wire::ListAudit { after }).await
    }

    fn statement(&self, request: &[u8]) -> Vec<u8> {
        Statement::Change(request)
            .encode(&self.session.local.cluster().map(ClusterId::to_wire).unwrap_or_default())
    }
}
