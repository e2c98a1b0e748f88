//! The commit, which makes the written bytes visible.
//!
//! A slot may move to another disk between the write of a shard and the commit. The cluster does not know of the shard yet, so the
//! shard stays behind. The metadata service therefore refuses a commit that counts such a slot as written. The client then names
//! the slot as missing, and the cluster repairs it after the commit. If too few slots remain, the put fails, unless its object is
//! short enough to be still in memory.

use std::collections::btree_map::{BTreeMap, Entry};

use codec::SlotMask;
use env::Env;
use env::rpc::CallError;
use proto::limits::SLOTS_MAX;
use proto::{Epoch, ErrorCode, Failure, GroupId, Timestamp, Version, wire};

use super::extent::slots_missing;
use super::{Attempt, Body, LeaseOrigin, Put};
use crate::doubts::Intent;
use crate::error::{Error, PutError};
use crate::group::Group;
use crate::object::{FullReceipt, Receipt, SiteTolerance};

/// Number of commits that are refused because groups changed, before the put fails.
const STALE_COMMITS_MAX: u32 = 4;

impl<E: Env> Put<'_, E> {
    /// Makes the object visible. A short object is written again if too many of its slots have moved.
    pub(super) async fn commit(&self, intent: Intent, mut body: Body) -> Result<FullReceipt, PutError> {
        loop {
            let call = wire::CommitObject {
                precondition: self.options.precondition.to_wire(),
                size: body.size,
                crc32c: body.crc32c,
                content_type: self.options.content_type.clone(),
                user_metadata: self.options.user_metadata.clone(),
                inline: body.inline.clone(),
                s3: body.facts.take(),
                part: self.part_of(),
                ..self.new_commit()
            };
            // The S3 metadata is copied only if a second attempt may need it.
            let facts = if body.retained.is_some() { call.s3.clone() } else { None };
            let error = match self.send(Some(&intent), call, &mut body.extents).await {
                Ok(reply) => return Ok(receipt(&reply, &body)),
                Err(error) => error,
            };

            // The lease may be the cause, so later puts ask for a new one.
            self.session.leases().forget(self.tenant, self.bucket);
            let Some(retained) = body.retained.take() else { return Err(error) };
            if !new_lease_may_help(&error, retained.lease_origin) {
                return Err(error);
            }
            // The second attempt retains no bytes, so there is no third one.
            let written_again = self.store(retained.bytes, Attempt::Second, None).await?;
            body = Body { facts, ..written_again };
        }
    }

    /// A commit with a new id, and without content.
    pub(super) fn new_commit(&self) -> wire::CommitObject {
        wire::CommitObject {
            tenant: self.tenant.to_string(),
            bucket: self.bucket.to_string(),
            key: self.key.as_bytes().clone(),
            command_id: self.session.command_id().to_wire(),
            ..Default::default()
        }
    }

    /// Commits the extents. When that is refused because slots of a group moved, the client commits again and names these slots as
    /// missing, as long as enough slots remain. The parts of a slow put have no intent, since they change nothing visible.
    pub(super) async fn send(
        &self,
        intent: Option<&Intent>,
        call: wire::CommitObject,
        extents: &mut [wire::Extent],
    ) -> Result<wire::CommitObjectReply, PutError> {
        // No slot can move under a commit without extents, so it needs no copy.
        if extents.is_empty() {
            return self.send_once(intent, call).await.map_err(commit_error);
        }
        for _ in 0..STALE_COMMITS_MAX {
            let call = wire::CommitObject { extents: extents.to_vec(), ..call.clone() };
            match self.send_once(intent, call).await {
                Err(Error::Refused(failure)) if failure.code == ErrorCode::StaleEpoch => {
                    self.mark_moved(extents, &failure).await?;
                }
                other => return other.map_err(commit_error),
            }
        }
        Err(PutError::PlacementChanged(Failure::new(ErrorCode::StaleEpoch, "groups kept changing")))
    }

    async fn send_once(
        &self,
        intent: Option<&Intent>,
        call: wire::CommitObject,
    ) -> Result<wire::CommitObjectReply, Error> {
        let Some(intent) = intent else { return self.session.ask_within(call, self.idle.limit).await };
        self.session.send_change(intent.clone(), call, &mut Vec::new(), self.idle.limit).await
    }

    /// Adds the slots that moved since their extent was written to the missing slots of the extent.
    async fn mark_moved(&self, extents: &mut [wire::Extent], refusal: &Failure) -> Result<(), PutError> {
        // Several extents may be in one group, which is asked for only once.
        let mut current: BTreeMap<u32, Group> = BTreeMap::new();
        for extent in extents.iter() {
            let Entry::Vacant(entry) = current.entry(extent.group) else { continue };
            match self.session.placement(GroupId(extent.group), self.idle.limit).await {
                Ok(group) => entry.insert(group),
                Err(error @ Error::Unavailable(_)) => return Err(PutError::Service(error)),
                Err(_) => return Err(PutError::PlacementChanged(refusal.clone())),
            };
        }

        let mut has_changed = false;
        for extent in extents {
            let Some(group) = current.get(&extent.group) else { continue };
            let Some(missing) = with_moved(extent, group) else {
                return Err(PutError::PlacementChanged(refusal.clone()));
            };
            has_changed |= missing != extent.missing;
            extent.missing = missing;
        }
        if !has_changed {
            // An unchanged commit would be refused again.
            return Err(PutError::PlacementChanged(refusal.clone()));
        }
        Ok(())
    }
}

/// Returns the slots that the extent misses in the current group, or `None` when too few slots are left for a
/// commit.
fn with_moved(extent: &wire::Extent, group: &Group) -> Option<u32> {
    let missing = SlotMask::from_wire(extent.missing, group.slots().min(SLOTS_MAX)).ok()?;
    let missing = missing.union(group.changed_since(Epoch(extent.epoch)));
    if group.can_commit_without(missing) { Some(missing.to_wire()) } else { None }
}

/// Returns true if a commit that has failed with `error` may succeed after the object is written under a new lease.
fn new_lease_may_help(error: &PutError, lease_origin: LeaseOrigin) -> bool {
    match error {
        PutError::PlacementChanged(_) => true,
        // The bucket may have been created anew, with another profile, since its lease was kept.
        PutError::Service(Error::Refused(failure)) => {
            failure.code == ErrorCode::InvalidRequest && lease_origin == LeaseOrigin::Kept
        }
        _ => false,
    }
}

/// Converts the error of a commit. Callers must be able to tell a refusal from an unknown outcome.
pub fn commit_error(error: Error) -> PutError {
    match error {
        Error::Refused(failure) if failure.code == ErrorCode::PreconditionFailed => {
            PutError::PreconditionFailed(failure)
        }
        // An earlier attempt may have been carried out, and the cluster may have forgotten its outcome since.
        Error::Refused(failure) if failure.code == ErrorCode::CommandExpired => {
            PutError::Unknown(CallError::Failed(failure))
        }
        // An earlier attempt may have been carried out, whatever the last attempt reports.
        Error::Unavailable(error) => PutError::Unknown(error),
        other => PutError::Service(other),
    }
}

/// The receipt for `body`, whose commit has had this reply.
pub(super) fn receipt(reply: &wire::CommitObjectReply, body: &Body) -> FullReceipt {
    let receipt = Receipt {
        version: Version(reply.version),
        size: body.size,
        crc32c: body.crc32c,
        modified: Timestamp::from_millis(reply.modified_ms),
        tolerates: reply.tolerance.unwrap_or_default().into(),
        below_policy: body.below_policy,
        slots_missing: slots_missing(&body.extents),
    };
    FullReceipt {
        receipt,
        sites: SiteTolerance::from_wire(reply.site_tolerance),
        versioning: reply.versioning(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::group::tests::placement;

    /// Moved slots are added to what an extent misses, once, and only while enough remain.
    #[test]
    fn moved_slots_are_named() {
        let mut wire = placement(4, 2);
        wire.epoch = 9;
        wire.places[3].since_epoch = 8;
        let extent = wire::Extent { epoch: 7, missing: 0, ..Default::default() };
        let group = Group::parse(wire.clone()).unwrap();
        assert_eq!(with_moved(&extent, &group), Some(0b1000));
        assert_eq!(with_moved(&wire::Extent { epoch: 8, ..extent.clone() }, &group), Some(0));
        assert_eq!(with_moved(&wire::Extent { missing: 0b1000, ..extent.clone() }, &group), Some(0b1000));
        assert_eq!(with_moved(&wire::Extent { missing: 0b1, ..extent.clone() }, &group), None);
        assert_eq!(with_moved(&wire::Extent { missing: 0b100_0000, ..extent }, &group), None);
    }

    /// A refused precondition is distinguished from a commit whose outcome is unknown.
    #[test]
    fn commit_errors_are_told_apart() {
        let refused = |code| commit_error(CallError::from(Failure::new(code, "x")).into());
        assert!(matches!(refused(ErrorCode::PreconditionFailed), PutError::PreconditionFailed(_)));
        for code in [ErrorCode::Unavailable, ErrorCode::NotLeader, ErrorCode::CommandExpired] {
            assert!(matches!(refused(code), PutError::Unknown(_)), "{}", code.name());
        }
        assert!(matches!(refused(ErrorCode::NoSuchBucket), PutError::Service(Error::Refused(_))));
        let silent = CallError::TimedOut { address: "a".into(), call: "x", after: Duration::ZERO };
        assert!(matches!(commit_error(silent.into()), PutError::Unknown(_)));
    }
}
