//! The request for a write lease.
//!
//! A lease offers the groups to which a put may write, and dates the ids of its extents. The request changes no metadata, so a put
//! may ask as often as it needs, and never returns a lease. Decision 1 has the reasons.

use bytes::Bytes;
use env::{Clock, Env};
use proto::{ErrorCode, Failure, GroupId, InvalidInput, Timestamp, wire};

use super::Put;
use crate::copying::Purpose;
use crate::error::{Error, PutError};
use crate::group::Group;
use crate::leases::WriteLease;

/// The size of an object, as far as it is known when a lease is requested.
#[derive(Clone, Copy)]
pub(super) enum Size {
    /// The object is expected to have this size.
    Known(u64),
    /// The source has given this many bytes so far.
    AtLeast(u64),
    /// This size only selects the kind of group for a further extent. It says nothing about quotas.
    OfKind(u64),
}

impl<E: Env> Put<'_, E> {
    /// Requests a lease for an object. Groups and disks that failed are avoided, unless no group would be left.
    pub(super) async fn open(&self, size: Size, avoid: &[GroupId]) -> Result<WriteLease, PutError> {
        self.open_despite(size, avoid, Vec::new()).await
    }

    /// Requests a lease as [`open`](Self::open) does. If any disks are late, the session learns which nodes are unresponsive.
    pub(super) async fn open_despite(
        &self,
        size: Size,
        avoid: &[GroupId],
        late_disks: Vec<u32>,
    ) -> Result<WriteLease, PutError> {
        let has_late_disks = !late_disks.is_empty();
        let call = self.open_call(size, avoid, late_disks);
        let avoids_places = !call.avoid_groups.is_empty() || !call.avoid_disks.is_empty();
        let reply = match self.session.ask_within(call.clone(), self.idle.limit).await {
            // The places that failed may work again, so trying them is better than failing the put.
            Err(error) if avoids_places && error.code() == Some(ErrorCode::NoLegalPlace) => {
                let call = wire::OpenPut { avoid_groups: Vec::new(), avoid_disks: Vec::new(), ..call };
                self.session.ask_within(call, self.idle.limit).await?
            }
            other => other?,
        };
        // Other replies name no nodes, and would erase the list that the session has.
        if has_late_disks {
            let now = self.session.env.clock().now();
            self.session.suspects().set_unresponsive(&reply.unresponsive_nodes, now);
        }
        Ok(WriteLease {
            granted: Timestamp::from_millis(reply.granted_ms),
            tenant_created_ms: reply.tenant_created_ms,
            token: reply.grant,
            level: reply.level,
            small_bytes_max: reply.small_bytes_max as usize,
            small_groups: parse_groups(reply.small_groups)?,
            groups: parse_groups(reply.groups)?,
        })
    }

    fn open_call(&self, size: Size, avoid: &[GroupId], late_disks: Vec<u32>) -> wire::OpenPut {
        let (Size::Known(bytes_hint) | Size::AtLeast(bytes_hint) | Size::OfKind(bytes_hint)) = size;
        // The key lets the service check the quotas early, which makes sense only with the size of the object.
        let key = match size {
            Size::Known(_) | Size::AtLeast(_) => self.key.as_bytes().clone(),
            Size::OfKind(_) => Bytes::new(),
        };
        wire::OpenPut {
            tenant: self.tenant.to_string(),
            bucket: self.bucket.to_string(),
            bytes_hint,
            size_unknown: matches!(size, Size::AtLeast(_)),
            avoid_groups: avoid.iter().map(|group| group.0).collect(),
            avoid_disks: self.session.failed_disks(),
            key,
            part: self.part_of(),
            for_vault: self.purpose == Purpose::Vault,
            is_restore: self.purpose == Purpose::Restore,
            late_disks,
        }
    }
}

fn parse_groups(placements: Vec<wire::Placement>) -> Result<Vec<Group>, InvalidInput> {
    placements.into_iter().map(Group::parse).collect()
}

pub(super) fn no_group() -> PutError {
    let text = "the metadata service offered no group to write to";
    Error::Refused(Failure::new(ErrorCode::NoLegalPlace, text)).into()
}
