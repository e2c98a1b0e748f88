//! Names a command for operators, who have to know whom to freeze, or whose change is lost.

use std::fmt;

use bytes::Bytes;
use proto::limits::KEY_BYTES_MAX;
use proto::text::quoted;
use proto::{BucketId, TaskId, wire};
use wire::command::Action;

use crate::apply::MetaState;
use crate::db::parse::shortened;

/// A command and the data that it concerns. Names that the command does not have are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The name of the command in the schema.
    pub command: String,
    /// The tenant.
    pub tenant: String,
    /// The bucket.
    pub bucket: String,
    /// The first key.
    pub key: String,
    /// The number of further keys.
    pub more_keys: usize,
}

impl Subject {
    /// Describes an action that is applied to `state`.
    pub fn of(state: &MetaState, action: &Action) -> Self {
        let (tenant, bucket) = place(state, action).unwrap_or_default();
        let keys = keys(action);
        let short = |name: &str| shortened(name, KEY_BYTES_MAX);
        Self {
            command: action.name().to_owned(),
            tenant: short(tenant),
            bucket: short(bucket),
            key: keys.first().map(|key| short(&String::from_utf8_lossy(key))).unwrap_or_default(),
            more_keys: keys.len().saturating_sub(1),
        }
    }
}

/// The tenant that an action is about.
pub(super) fn tenant<'a>(state: &'a MetaState, action: &'a Action) -> Option<&'a str> {
    place(state, action).map(|(tenant, _)| tenant)
}

/// The tenant and the bucket of an action.
fn place<'a>(state: &'a MetaState, action: &'a Action) -> Option<(&'a str, &'a str)> {
    match action {
        Action::CommitObject(wire::CommitObject { tenant, bucket, .. })
        | Action::CopyObject(wire::CopyObject { tenant, bucket, .. })
        | Action::DeleteObject(wire::DeleteObject { tenant, bucket, .. })
        | Action::DeleteObjects(wire::DeleteObjects { tenant, bucket, .. })
        | Action::SetObjectTags(wire::SetObjectTags { tenant, bucket, .. })
        | Action::SetObjectAccess(wire::SetObjectAccess { tenant, bucket, .. })
        | Action::SetLock(wire::SetLock { tenant, bucket, .. })
        | Action::CreateUpload(wire::CreateUpload { tenant, bucket, .. })
        | Action::CompleteUpload(wire::CompleteUpload { tenant, bucket, .. })
        | Action::AbortUpload(wire::AbortUpload { tenant, bucket, .. })
        | Action::CreateBucket(wire::CreateBucket { tenant, bucket, .. })
        | Action::SetBucket(wire::SetBucket { tenant, bucket, .. })
        | Action::SetBucketLock(wire::SetBucketLock { tenant, bucket, .. })
        | Action::DeleteBucket(wire::DeleteBucket { tenant, bucket, .. })
        | Action::Undelete(wire::Undelete { tenant, bucket, .. })
        | Action::ImportVersions(wire::ImportVersions { tenant, bucket, .. })
        | Action::BeginTask(wire::BeginTask { tenant, bucket, .. })
        | Action::BeginRestore(wire::BeginRestore {
            restore: Some(wire::Restore { tenant, bucket, .. }),
            ..
        }) => Some((tenant, bucket)),
        Action::CopyRows(wire::CopyRows { collection, .. })
        | Action::ReturnVersions(wire::ReturnVersions { collection, .. })
        | Action::StagePiece(wire::StagePiece { collection, .. })
        | Action::MarkCopy(wire::MarkCopy { collection, .. }) => {
            collection.as_ref().map(|of| (of.tenant.as_str(), of.bucket.as_str()))
        }
        Action::Clear(wire::Clear { task, .. })
        | Action::ContinueRestore(wire::ContinueRestore { task, .. }) => {
            state.tasks().get(TaskId(*task))?.place()
        }
        Action::Purge(wire::Purge { tenants, .. }) if tenants.len() == 1 => Some((&tenants[0], "")),
        Action::Expire(expire) => state.names_of(BucketId(expire.bucket)),
        Action::CreateTenant(wire::CreateTenant { tenant, .. })
        | Action::Withdraw(wire::Withdraw { tenant, .. })
        | Action::Freeze(wire::Freeze { tenant, .. })
        | Action::Thaw(wire::Thaw { tenant, .. })
        | Action::AddTenantKey(wire::AddTenantKey { tenant, .. })
        | Action::RequireEncryption(wire::RequireEncryption { tenant, .. })
        | Action::ManagePortal(wire::ManagePortal { tenant, .. })
        | Action::PortalAct(wire::PortalAct { request: Some(wire::PortalRequest { tenant, .. }), .. }) => {
            Some((tenant, ""))
        }
        _ => state.changed_tenant(action).map(|tenant| (tenant, "")),
    }
}

fn keys(action: &Action) -> Vec<Bytes> {
    match action {
        Action::CommitObject(wire::CommitObject { key, .. })
        | Action::CopyObject(wire::CopyObject { key, .. })
        | Action::DeleteObject(wire::DeleteObject { key, .. })
        | Action::SetObjectTags(wire::SetObjectTags { key, .. })
        | Action::SetObjectAccess(wire::SetObjectAccess { key, .. })
        | Action::SetLock(wire::SetLock { key, .. })
        | Action::CreateUpload(wire::CreateUpload { key, .. })
        | Action::CompleteUpload(wire::CompleteUpload { key, .. })
        | Action::AbortUpload(wire::AbortUpload { key, .. }) => vec![key.clone()],
        Action::DeleteObjects(delete) => delete.keys.clone(),
        Action::Undelete(undelete) => undelete.versions.iter().map(|version| version.key.clone()).collect(),
        Action::Expire(expire) => expire.versions.iter().map(|version| version.key.clone()).collect(),
        Action::ImportVersions(wire::ImportVersions { added, .. })
        | Action::ReturnVersions(wire::ReturnVersions { added, .. })
        | Action::CopyRows(wire::CopyRows { added, .. }) => {
            added.iter().flat_map(|arrival| &arrival.row).map(|row| row.name().key).collect()
        }
        _ => Vec::new(),
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.command)?;
        for (kind, name) in [("tenant", &self.tenant), ("bucket", &self.bucket), ("key", &self.key)] {
            if !name.is_empty() {
                write!(f, ", {kind} {}", quoted(name))?;
            }
        }
        if self.more_keys > 0 {
            write!(f, " and {} more", self.more_keys)?;
        }
        Ok(())
    }
}
