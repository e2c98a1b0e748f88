//! The commit, which makes the written bytes visible.

use std::collections::btree_map::{BTreeMap, Entry};

use codec::SlotMask;
use env::Env;
use env::rpc::CallError;
use proto::limits::SLOTS_MAX;
use proto::{Epoch, ErrorCode, Failure, GroupId, Timestamp, Version, wire};

use super::extent::slots_missing;
use super::{Body, Put};
use crate::error::{Error, PutError};
use crate::group::Group;
use crate::object::Receipt;

/// Number of commits that are refused because groups changed, before the put fails.
const STALE_COMMITS_MAX: u32 = 4;

impl<E: Env> Put<'_, E> {
    /// Makes the object visible. A short object is written again if too many of its slots have moved.
    pub(super) async fn commit(&self, mut body: Body) -> Result<(Receipt, wire::Versioning), PutError> {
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
            let facts = body.again.as_ref().and_then(|_| call.s3.clone());
            let error = match self.send(call, &mut body.extents).await {
                Ok(reply) => return Ok((receipt(&reply, &body), reply.versioning())),
                Err(error) => error,
            };
            // The bucket may have been created anew, with another profile, since its lease was kept.
            let may_repeat =
                matches!(error, PutError::PlacementChanged(_)) || body.is_lease_kept && is_invalid(&error);
            self.session.leases().forget(self.tenant, self.bucket);
            let Some(source) = body.again.take().filter(|_| may_repeat) else { return Err(error) };
            body = Body { facts, ..self.store(source, false, None).await? };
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
    /// missing, as long as enough slots remain.
    pub(super) async fn send(
        &self,
        call: wire::CommitObject,
        extents: &mut [wire::Extent],
    ) -> Result<wire::CommitObjectReply, PutError> {
        // No slot can move under a commit without extents, so it needs no copy.
        if extents.is_empty() {
            return self.session.ask_within(call, self.idle.limit).await.map_err(commit_error);
        }
        for _ in 0..STALE_COMMITS_MAX {
            let call = wire::CommitObject { extents: extents.to_vec(), ..call.clone() };
            match self.session.ask_within(call, self.idle.limit).await {
                Err(Error::Refused(failure)) if failure.code == ErrorCode::StaleEpoch => {
                    self.mark_moved(extents, &failure).await?;
                }
                other => return other.map_err(commit_error),
            }
        }
        Err(PutError::PlacementChanged(Failure::new(ErrorCode::StaleEpoch, "groups kept changing")))
    }

    /// Adds the slots that moved since their extent was written to the missing slots of the extent.
    async fn mark_moved(&self, extents: &mut [wire::Extent], failure: &Failure) -> Result<(), PutError> {
        let changed = || PutError::PlacementChanged(failure.clone());
        let mut fresh: BTreeMap<u32, Group> = BTreeMap::new();
        for extent in extents.iter() {
            if let Entry::Vacant(entry) = fresh.entry(extent.group) {
                let group = self.session.placement(GroupId(extent.group), self.idle.limit).await;
                entry.insert(group.map_err(|error| match error {
                    Error::Unavailable(_) => PutError::Service(error),
                    _ => changed(),
                })?);
            }
        }
        let mut is_news = false;
        for extent in extents {
            let Some(group) = fresh.get(&extent.group) else { continue };
            let missing = with_moved(extent, group).ok_or_else(changed)?;
            is_news |= missing != extent.missing;
            extent.missing = missing;
        }
        // An unchanged commit would be refused again.
        if is_news { Ok(()) } else { Err(changed()) }
    }
}

/// Returns the slots that the extent misses in the current group, or `None` when too few slots are left for a
/// commit.
fn with_moved(extent: &wire::Extent, group: &Group) -> Option<u32> {
    let missing = SlotMask::from_wire(extent.missing, group.slots().min(SLOTS_MAX)).ok()?;
    let missing = missing.union(group.changed_since(Epoch(extent.epoch)));
    if group.can_commit_without(missing) { Some(missing.to_wire()) } else { None }
}

/// Returns true if the metadata service refuses the commit as it is.
fn is_invalid(error: &PutError) -> bool {
    matches!(error, PutError::Service(Error::Refused(failure)) if failure.code == ErrorCode::InvalidRequest)
}

pub(crate) fn commit_error(error: Error) -> PutError {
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

fn receipt(reply: &wire::CommitObjectReply, body: &Body) -> Receipt {
    Receipt {
        version: Version(reply.version),
        size: body.size,
        crc32c: body.crc32c,
        modified: Timestamp::from_millis(reply.modified_ms),
        tolerates: reply.tolerance.unwrap_or_default().into(),
        below_policy: body.below_policy,
        slots_missing: slots_missing(&body.extents),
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
