//! Lookups of objects, and of the groups that hold their extents.

use std::collections::BTreeSet;

use env::{KvRead, Order, StorageError};
use placement::{Group, Tolerance, to_placement, tolerance};
use proto::limits::{COPY_ROWS_MAX, LOCATED_EXTENTS_MAX, WORK_PAGE_MAX};
use proto::wire::{self, Collection};
use proto::{BucketId, ErrorCode, ExtentId, GroupId, ObjectKey};

use crate::db::error::{Error, Result, corrupt, invalid, refuse};
use crate::db::pages::page_limit;
use crate::db::tables as t;
use crate::db::tx::decode;
use crate::map::moves::to_placement_with_kept;
use crate::map::wrong_map;
use crate::sites::SiteLayer;
use crate::sites::rows::find_row;
use crate::versions::contents::extents_from;
use crate::versions::older::{find_version, newest_older};
use crate::versions::{describe, no_such_object};

/// Extents of one page: 48 bytes each.
const EXTENTS_PAGE_MAX: usize = 16 * WORK_PAGE_MAX;

/// The object under a key, and the places of its extents.
///
/// `tolerance` is absent for an object without extents. Such an object is as safe as the metadata service, which the caller knows
/// better.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `NoSuchObject`, `InvalidRequest`; those of the store.
pub fn get_object(state: &SiteLayer, kv: &dyn KvRead, get: &wire::GetObject) -> Result<wire::GetObjectReply> {
    let (found, versioning) = match &get.row {
        Some(name) => (
            find_row(state, kv, &wire::Collection::new(&get.tenant, &get.bucket), name)?,
            wire::Versioning::Never,
        ),
        None => find(state, kv, get)?,
    };
    let key = ObjectKey::parse(get.key.clone())?;
    let found = found.filter(|row| get.markers || !row.is_marker);
    let found = found.ok_or_else(|| no_such_object(&get.bucket, &key))?;
    let mut reply = wire::GetObjectReply {
        object: Some(describe(&get.key, &found)),
        versioning: versioning.into(),
        ..Default::default()
    };
    if get.head {
        return Ok(reply);
    }
    let is_encrypted = found.s3.as_ref().is_some_and(|facts| facts.encryption.is_some());
    if is_encrypted && !get.markers {
        return Err(invalid(format!("object {key:?} was encrypted by an S3 gateway: read it through one")));
    }
    let extents_max = if get.extents_max == 0 { usize::MAX } else { get.extents_max as usize };
    let (place, extents) = extents_from(kv, &found, get.from, extents_max)?;
    let extents = state.current_extents(kv, extents)?;
    reply.extents_from = place.start;
    let mut tolerates = Tolerance::UNLIMITED;
    let mut groups = BTreeSet::new();
    for extent in &extents {
        let (extent, of_extent) = locate(state, kv, extent)?;
        tolerates = tolerates.min_of(of_extent);
        if groups.insert(extent.group) {
            let group = group_of(state, GroupId(extent.group))?;
            reply.placements.push(to_placement_with_kept(state, kv, group)?);
        }
        reply.extents.push(extent);
    }
    if !extents.is_empty() {
        reply.tolerance = Some(tolerates.into());
        reply.site_tolerance = tolerates.site_promise();
    }
    reply.inline = found.inline;
    Ok(reply)
}

fn find(
    state: &SiteLayer,
    kv: &dyn KvRead,
    get: &wire::GetObject,
) -> Result<(Option<wire::ObjectRow>, wire::Versioning)> {
    state.check_serving()?;
    let bucket = BucketId(state.bucket(&get.tenant, &get.bucket)?.id);
    let versioning = state.versioning(bucket);
    let mut found = find_version(kv, bucket, &get.key, get.version)?;
    if found.is_none() && get.version == 0 && get.markers && versioning != wire::Versioning::Never {
        found = newest_older(kv, bucket, &get.key)?;
    }
    Ok((found, versioning))
}

fn locate(
    state: &SiteLayer,
    kv: &dyn KvRead,
    extent: &wire::ExtentRef,
) -> Result<(wire::Extent, Tolerance), StorageError> {
    let id = ExtentId::from_wire(&extent.id).map_err(|e| corrupt("an object's extent").because(e))?;
    let group = group_of(state, GroupId(extent.group))?;
    // This table is small and in the cache. The extent's own row has the same mask, and would double the reads of the disk.
    let missing =
        kv.get(t::INCOMPLETE, &t::extent_key(group.id, id))?.map_or(Ok(0), |mask| t::mask_of(&mask))?;
    let profile = state.map().profiles().get(&group.profile);
    let profile = profile.ok_or_else(|| corrupt(format!("profile {} is unknown", group.profile)))?;
    let tolerates = tolerance(state.map(), profile, &group.slots, missing);
    Ok((to_extent(id, group, extent.length, missing), tolerates))
}

fn to_extent(id: ExtentId, group: &Group, length: u64, missing: u32) -> wire::Extent {
    wire::Extent { id: id.to_wire(), group: group.id.0, epoch: group.epoch.0, length, missing }
}

fn group_of(state: &SiteLayer, group: GroupId) -> Result<&Group, StorageError> {
    state.map().groups().get(&group).ok_or_else(|| corrupt(format!("group {group} is unknown")))
}

/// A group with all data that a writer needs to reach its slots.
///
/// # Errors
///
/// `NotMine` when there is no such group.
pub fn get_placement(state: &SiteLayer, get: &wire::GetPlacement) -> Result<wire::GetPlacementReply> {
    let group = state.map().groups().get(&GroupId(get.group));
    let group =
        group.ok_or_else(|| refuse(ErrorCode::NotMine, format!("there is no group {}", get.group)))?;
    let placement = to_placement(state.map(), group).map_err(wrong_map)?;
    Ok(wire::GetPlacementReply { placement: Some(placement) })
}

/// A page of a group's committed extents, sorted by id, and the cluster time of the state.
///
/// Together they are a proof. Take an extent id in the page's range that is not in the page, and whose grant was over at that
/// time. It is not committed and never will be, since no grant becomes valid again.
///
/// # Errors
///
/// `InvalidRequest` for an unknown group; those of the store.
pub fn list_group_extents(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListGroupExtents,
) -> Result<wire::ListGroupExtentsReply> {
    state.require_bootstrapped()?;
    let cluster_time_ms = state.orphan_time().as_millis();
    let group = state.map().groups().get(&GroupId(list.group));
    if group.is_none() && (1..state.totals().next_group).contains(&list.group) {
        // The group has gone with its profile, and nodes may still have orphaned shards of it.
        return Ok(wire::ListGroupExtentsReply { cluster_time_ms, ..Default::default() });
    }
    let group = group
        .ok_or_else(|| refuse(ErrorCode::InvalidRequest, format!("there is no group {}", list.group)))?;
    let mut range = t::rows_of(list.group);
    if !list.after.is_empty() {
        range = range.after(&t::extent_key(group.id, ExtentId::from_wire(&list.after)?));
    }
    let limit = page_limit(list.limit, EXTENTS_PAGE_MAX);
    let mut rows = kv.scan(t::EXTENTS, &range, Order::Ascending, limit.saturating_add(1))?;
    let more = rows.len() > limit;
    rows.truncate(limit);
    let extents: Result<Vec<_>, StorageError> = rows
        .into_iter()
        .map(|(key, value)| {
            let row: wire::ExtentRow = decode(t::EXTENTS, value)?;
            Ok(to_extent(t::extent_of(&key)?.1, group, row.length, row.missing))
        })
        .collect();
    Ok(wire::ListGroupExtentsReply { extents: extents?, more, cluster_time_ms })
}

/// The bytes or the places of some versions.
///
/// # Errors
///
/// `InvalidRequest`; those of the store.
pub fn locate_rows(
    state: &SiteLayer,
    kv: &dyn KvRead,
    locate: &wire::LocateRows,
) -> Result<wire::LocateRowsReply> {
    let of = Collection::parse(&locate.collection)?;
    if locate.rows.len() > COPY_ROWS_MAX {
        return Err(invalid(format!("at most {COPY_ROWS_MAX} rows are located at once")));
    }
    let objects = locate.rows.iter().map(|name| {
        match get_object(state, kv, &wire::GetObject { extents_max: LOCATED_EXTENTS_MAX, ..name.to_get(of) })
        {
            Err(Error::Refused(failure)) if failure.code == ErrorCode::NoSuchObject => Ok(Default::default()),
            found => found,
        }
    });
    Ok(wire::LocateRowsReply { objects: objects.collect::<Result<_>>()? })
}
