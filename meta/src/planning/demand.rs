//! The space that a command needs on the volumes of the metadata servers.

use proto::limits::{DELETE_KEYS_MAX, INLINE_BYTES_MAX};
use proto::wire;
use proto::wire::command::Action;
use proto::wire::portal_request::Call;

use crate::state::{MetaState, incident};

/// The space for the counters and the outcome that each command writes.
const COMMAND_BYTES: usize = 256;

/// The space that a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand<'a> {
    /// Empty for the work of the cluster or of a vault.
    pub tenant: &'a str,
    /// The command leaves more rows than it finds. Other commands need their space only until the next compaction.
    pub adds_rows: bool,
    /// An estimate of the bytes that the command writes.
    pub bytes: u64,
}

impl<'a> Demand<'a> {
    /// A step in which the leader deletes or restores many versions. It moves their rows to another table.
    pub const BULK_STEP: Self =
        Self { tenant: "", adds_rows: false, bytes: (DELETE_KEYS_MAX * INLINE_BYTES_MAX) as u64 };

    /// `None` for the commands that run, protect and repair the cluster. They may use up the reserve.
    pub fn of(state: &MetaState, action: &'a Action, by_operator: bool) -> Option<Self> {
        let has_markers = |tenant: &str, bucket: &str| {
            state.bucket(tenant, bucket).is_ok_and(|bucket| bucket.versioning() != wire::Versioning::Never)
        };
        let (tenant, adds_rows, rows_moved): (&str, _, _) = match action {
            Action::DeleteObject(delete) => {
                (&delete.tenant, delete.version == 0 && has_markers(&delete.tenant, &delete.bucket), 1)
            }
            Action::DeleteObjects(delete) => {
                let hides = delete.versions.is_empty() || delete.versions.contains(&0);
                (&delete.tenant, hides && has_markers(&delete.tenant, &delete.bucket), delete.keys.len())
            }
            Action::Undelete(undelete) => (&undelete.tenant, false, undelete.versions.len()),
            Action::CompleteUpload(wire::CompleteUpload { tenant, .. })
            | Action::AbortUpload(wire::AbortUpload { tenant, .. })
            | Action::DeleteBucket(wire::DeleteBucket { tenant, .. }) => (tenant, false, 0),
            Action::SetBucket(_) | Action::SetBucketLock(_) | Action::SetLock(_) if by_operator => {
                return None;
            }
            Action::SetLock(set) => (&set.tenant, true, 1),
            Action::ImportVersions(import) => (&import.tenant, true, 0),
            Action::CopyRows(_) | Action::StagePiece(_) => ("", true, 0),
            Action::PortalAct(wire::PortalAct { request: Some(request), .. }) => match request.call {
                Some(Call::CreateBucket(_) | Call::EnableVersioning(_) | Call::Undelete(_)) => {
                    (&request.tenant, true, 0)
                }
                Some(Call::SetBucket(wire::PortalSetBucket { new: Some(_), .. })) => {
                    (&request.tenant, true, 0)
                }
                // Members need keys and sessions to delete objects, and the number of their acts is limited.
                _ => return None,
            },
            Action::CommitObject(commit) => (&commit.tenant, true, 0),
            _ => (incident::writing_tenant(action)?, true, 1),
        };
        // A deleted key is also in two new rows, and in three tombstones once it is purged.
        let copies = if matches!(action, Action::DeleteObjects(_)) { 6 } else { 1 };
        let bytes = COMMAND_BYTES + copies * action.encoded_len() + rows_moved * INLINE_BYTES_MAX;
        Some(Self { tenant, adds_rows, bytes: bytes as u64 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    macro_rules! actions {
        ($($name:ident),*) => { vec![$(Action::$name(Default::default())),*] };
    }

    /// Whether a command adds rows if a tenant sends it, and if an operator does.
    #[test]
    fn the_ways_out_add_no_rows() {
        for (actions, expected) in [
            (
                actions!(
                    CommitObject,
                    CopyObject,
                    CreateUpload,
                    SetObjectTags,
                    SetObjectAccess,
                    CreateBucket,
                    ImportVersions,
                    CopyRows
                ),
                [Some(true); 2],
            ),
            (actions!(SetBucket, SetBucketLock, SetLock), [Some(true), None]),
            (
                actions!(DeleteObject, DeleteObjects, AbortUpload, CompleteUpload, DeleteBucket),
                [Some(false); 2],
            ),
            (
                actions!(SignChange, BeginTask, Freeze, SetTenant, RegisterNode, ReportWork, AddMember),
                [None; 2],
            ),
        ] {
            for action in actions {
                let adds = |by_operator| {
                    Demand::of(&MetaState::default(), &action, by_operator).map(|it| it.adds_rows)
                };
                assert_eq!([false, true].map(adds), expected, "{action:?}");
            }
        }
    }
}
