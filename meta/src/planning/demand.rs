//! The space that a command needs on the volumes of the metadata servers, and the tenant whose ration it uses.

use proto::limits::{DELETE_KEYS_MAX, INLINE_BYTES_MAX};
use proto::wire;
use proto::wire::command::Action;
use proto::wire::portal_request::Call;
use state::guards::watch;
use state::{Cost, Growth};

/// The space that a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand<'a> {
    /// Empty for the work of the cluster or of a vault.
    pub tenant: &'a str,
    /// The command needs its space for good. Other commands need theirs only until the next purge or compaction.
    pub adds_rows: bool,
    /// The bytes that the command writes.
    pub bytes: u64,
}

impl Demand<'_> {
    /// A step in which the leader deletes or restores many versions. It moves their rows to another table.
    pub const BULK_STEP: Self =
        Self { tenant: "", adds_rows: false, bytes: (DELETE_KEYS_MAX * INLINE_BYTES_MAX) as u64 };
}

/// The ration that a requested command uses. Its trial says how much of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ration {
    /// Empty for the work of a vault.
    tenant: String,
    /// An operator brings deleted versions back, whose rows only move between two tables.
    is_undelete: bool,
}

impl Ration {
    /// `None` for the commands that run, protect and repair the cluster. They may use up the reserve.
    pub fn of(action: &Action, by_operator: bool) -> Option<Self> {
        let tenant = match action {
            Action::SetBucket(_) | Action::SetBucketLock(_) | Action::SetLock(_) if by_operator => {
                return None;
            }
            Action::DeleteObject(wire::DeleteObject { tenant, .. })
            | Action::DeleteObjects(wire::DeleteObjects { tenant, .. })
            | Action::Undelete(wire::Undelete { tenant, .. })
            | Action::CompleteUpload(wire::CompleteUpload { tenant, .. })
            | Action::AbortUpload(wire::AbortUpload { tenant, .. })
            | Action::Withdraw(wire::Withdraw { tenant, .. })
            | Action::DeleteBucket(wire::DeleteBucket { tenant, .. })
            | Action::SetLock(wire::SetLock { tenant, .. })
            | Action::ImportVersions(wire::ImportVersions { tenant, .. }) => tenant,
            Action::ReturnVersions(order) => &order.collection.as_ref()?.tenant,
            Action::CopyRows(_) | Action::StagePiece(_) => "",
            Action::PortalAct(wire::PortalAct { request: Some(request), .. }) => {
                if request.call.as_ref().is_none_or(is_way_out) {
                    return None;
                }
                &request.tenant
            }
            _ => watch::writing_tenant(action)?,
        };
        Some(Self { tenant: tenant.to_owned(), is_undelete: matches!(action, Action::Undelete(_)) })
    }

    /// The demand of a command with this cost.
    pub fn demand(&self, cost: Cost) -> Demand<'_> {
        Demand {
            tenant: &self.tenant,
            adds_rows: cost.growth == Growth::Adds && !self.is_undelete,
            bytes: cost.bytes,
        }
    }
}

/// Whether members need this act of the portal to delete objects, or to shut out an intruder who has filled their share. The number
/// of their acts is limited.
fn is_way_out(call: &Call) -> bool {
    match call {
        Call::CreateBucket(_) | Call::EnableVersioning(_) | Call::Undelete(_) => false,
        Call::Invite(_) | Call::ExportUsage(_) | Call::CopyVersion(_) => false,
        Call::SetBucket(set) => set.new.is_none(),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    macro_rules! actions {
        ($($name:ident),*) => { vec![$(Action::$name(Default::default())),*] };
    }

    /// Whether a command is rationed if a tenant sends it, and if an operator does.
    #[test]
    fn operators_can_always_protect_the_cluster() {
        for (actions, expected) in [
            (actions!(CommitObject, CopyObject, CreateUpload, CompleteUpload, AbortUpload), [true; 2]),
            (actions!(SetObjectTags, SetObjectAccess, CreateBucket, ImportVersions, CopyRows), [true; 2]),
            (actions!(DeleteObject, DeleteObjects, DeleteBucket, Undelete, Withdraw), [true; 2]),
            (actions!(SetBucket, SetBucketLock, SetLock), [true, false]),
            (
                actions!(SignChange, BeginTask, Freeze, SetTenant, RegisterNode, ReportWork, AddMember),
                [false; 2],
            ),
        ] {
            for action in actions {
                let is_rationed = |by_operator| Ration::of(&action, by_operator).is_some();
                assert_eq!([false, true].map(is_rationed), expected, "{action:?}");
            }
        }
    }
}
