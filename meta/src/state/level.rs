//! The feature level that the cluster has reached, and the level that each action needs: see [`proto::level`].
//!
//! A server that does not know an action stops. So an action may enter the log only when every server knows it: the leader calls
//! [`MetaState::allows`] first.

use proto::{ErrorCode, Failure, Level, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::state::MetaState;
use crate::state::objects::rechecks;
use crate::state::tasks::is_deletion;

/// The level that a server must know to carry out an action.
pub fn needed(action: &Action) -> Level {
    match action {
        _ if rechecks::has_assumptions(action) => Level::RECHECKS,
        Action::SetTenant(wire::SetTenant { rate_limit: Some(_), .. })
        | Action::AddAccessKey(wire::AddAccessKey {
            key: Some(wire::AccessKey { rate_limit: Some(_), .. }),
            ..
        }) => Level::TENANT_LIMITS,
        Action::FoundCluster(found) => Level::from_wire(found.level),
        Action::RaiseLevel(raise) => Level::from_wire(raise.level).max(Level::REMOVAL),
        Action::DeleteBucket(_) | Action::DeleteTenant(_) => Level::REMOVAL,
        Action::DeleteObjects(_)
        | Action::AddAccessKey(_)
        | Action::DeleteAccessKey(_)
        | Action::CreateUpload(_)
        | Action::CompleteUpload(_)
        | Action::AbortUpload(_)
        | Action::CopyObject(_)
        | Action::SetBucket(_)
        | Action::SetObjectTags(_)
        | Action::SetTenant(_)
        | Action::Expire(_)
        | Action::Clear(_) => Level::S3,
        Action::BeginProtection(_)
        | Action::WitnessTime(_)
        | Action::SetLock(_)
        | Action::SetBucketLock(_)
        | Action::Undelete(_)
        | Action::Purge(_)
        | Action::SignChange(_)
        | Action::RejectChange(_)
        | Action::AddMember(_)
        | Action::RemoveMember(_)
        | Action::NoteCalls(_)
        | Action::NoteBackup(_)
        | Action::DeleteObject(wire::DeleteObject { bypass: true, .. })
        | Action::CreateBucket(wire::CreateBucket { with_lock: true, .. }) => Level::PROTECTION,
        Action::GrowProfile(_) => Level::GROWTH,
        Action::BeginTask(begin) if is_deletion(begin.kind()) => Level::S3,
        Action::DeleteObject(delete) if delete.version != 0 => Level::S3,
        // Fields that were added after the action itself.
        Action::CommitObject(commit) if commit.s3.is_some() || commit.part.is_some() => Level::S3,
        Action::CreateBucket(create) if create.must_be_new => Level::S3,
        _ => Level::FIRST,
    }
}

impl MetaState {
    /// The level that the cluster has reached.
    pub fn level(&self) -> Level {
        Level::from_wire(self.totals.level)
    }

    /// Checks that the cluster has reached the level that an action needs.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded`, with the next step.
    pub fn allows(&self, action: &Action) -> Result<(), Failure> {
        let raises = matches!(action, Action::FoundCluster(_) | Action::RaiseLevel(_));
        if raises || needed(action) <= self.level() {
            return Ok(());
        }
        let sentence = format!(
            "this needs level {}, the cluster has reached level {}: upgrade every daemon, then type `clusterctl upgrade \
             finalize`",
            needed(action),
            self.level()
        );
        Err(Failure::new(ErrorCode::UpgradeNeeded, sentence))
    }

    pub(super) fn raise_level(&mut self, raise: &wire::RaiseLevel) -> Outcome {
        let level = Level::from_wire(raise.level).max(self.level());
        // The first level is stored as 0, since a state from before levels has no such field.
        self.totals.level = if level == Level::FIRST { 0 } else { level.number() };
        Outcome::Done(true)
    }
}
