//! Questions about single things: objects, names, groups.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use placement::{Group, Tolerance, to_placement, tolerance};
use proto::limits::WORK_PAGE_MAX;
use proto::{BucketId, ErrorCode, ExtentId, GroupId, NodeId, ObjectKey, TenantId, wire};

use crate::state::contents::extents_from;
use crate::state::error::{Error, corrupt, invalid, refuse};
use crate::state::tx::{decode, row};
use crate::state::versions::{find_version, newest_older};
use crate::state::{Machine, tables as t, to_placement_with_kept};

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
pub fn get_object(
    machine: &Machine,
    kv: &impl KvRead,
    get: &wire::GetObject,
) -> Result<wire::GetObjectReply, Error> {
    let bucket = BucketId(machine.bucket(&get.tenant, &get.bucket)?.id);
    let key = ObjectKey::parse(get.key.clone())?;
    let versioning = machine.versioning(bucket);
    let mut found = find_version(kv, bucket, key.as_bytes(), get.version)?;
    if found.is_none() && get.version == 0 && get.markers && versioning != wire::Versioning::Never {
        found = newest_older(kv, bucket, key.as_bytes())?;
    }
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
    reply.extents_from = place.start;
    let mut tolerates = Tolerance::UNLIMITED;
    let mut groups = BTreeSet::new();
    for extent in &extents {
        let (extent, of_extent) = locate(machine, kv, extent)?;
        tolerates = tolerates.min_of(of_extent);
        if groups.insert(extent.group) {
            let group = group_of(machine, GroupId(extent.group))?;
            reply.placements.push(to_placement_with_kept(machine, kv, group)?);
        }
        reply.extents.push(extent);
    }
    reply.tolerance = (!extents.is_empty()).then(|| tolerates.into());
    reply.inline = found.inline;
    Ok(reply)
}

fn locate(
    machine: &Machine,
    kv: &impl KvRead,
    extent: &wire::ExtentRef,
) -> Result<(wire::Extent, Tolerance), StorageError> {
    let id = ExtentId::from_wire(&extent.id).map_err(|e| corrupt("an object's extent").because(e))?;
    let group = group_of(machine, GroupId(extent.group))?;
    // This table is small and in the cache. The extent's own row has the same mask, and would double the reads of the disk.
    let missing =
        kv.get(t::INCOMPLETE, &t::extent_key(group.id, id))?.map_or(Ok(0), |mask| t::mask_of(&mask))?;
    let profile = machine.map().profiles().get(&group.profile);
    let profile = profile.ok_or_else(|| corrupt(format!("profile {} is unknown", group.profile)))?;
    let tolerates = tolerance(machine.map(), profile, &group.slots, missing);
    Ok((to_extent(id, group, extent.length, missing), tolerates))
}

fn to_extent(id: ExtentId, group: &Group, length: u64, missing: u32) -> wire::Extent {
    wire::Extent { id: id.to_wire(), group: group.id.0, epoch: group.epoch.0, length, missing }
}

/// An object as clients see it.
pub(super) fn describe(key: &Bytes, row: &wire::ObjectRow) -> wire::Object {
    wire::Object {
        key: key.clone(),
        version: row.version,
        size: row.size,
        crc32c: row.crc32c,
        modified_ms: row.modified_ms,
        content_type: row.content_type.clone(),
        user_metadata: row.user_metadata.clone(),
        s3: row.s3.clone(),
        named: row.named,
        is_marker: row.is_marker,
        is_latest: false,
    }
}

fn group_of(machine: &Machine, group: GroupId) -> Result<&Group, StorageError> {
    machine.map().groups().get(&group).ok_or_else(|| corrupt(format!("group {group} is unknown")))
}

pub(super) fn wrong_map(error: proto::InvalidInput) -> StorageError {
    corrupt("the map contradicts itself").because(error)
}

/// A group with all data that a writer needs to reach its slots.
///
/// # Errors
///
/// `NotMine` when there is no such group.
pub fn get_placement(machine: &Machine, get: &wire::GetPlacement) -> Result<wire::GetPlacementReply, Error> {
    let group = machine.map().groups().get(&GroupId(get.group));
    let group =
        group.ok_or_else(|| refuse(ErrorCode::NotMine, format!("there is no group {}", get.group)))?;
    let placement = to_placement(machine.map(), group).map_err(wrong_map)?;
    Ok(wire::GetPlacementReply { placement: Some(placement) })
}

/// The buckets of a tenant, by name, or one bucket with all of its settings.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_buckets(
    machine: &Machine,
    kv: &impl KvRead,
    list: &wire::ListBuckets,
) -> Result<wire::ListBucketsReply, Error> {
    let tenant = machine.tenant(&list.tenant)?;
    let (tenant, rate_limit) = (TenantId(tenant.id), tenant.rate_limit);
    if !list.bucket.is_empty() {
        let bucket = machine.describe_bucket(machine.bucket(&list.tenant, &list.bucket)?);
        let settings = row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.id))?;
        let wire::BucketSettings { tags, expiry, cors, encrypts, public_access, is_owner_enforced } =
            settings.unwrap_or_default();
        let bucket = wire::Bucket {
            tags,
            expiry,
            cors,
            encrypts,
            public_access,
            is_owner_enforced,
            rate_limit,
            ..bucket
        };
        return Ok(wire::ListBucketsReply { buckets: vec![bucket] });
    }
    let buckets = machine.buckets_of(tenant).map(|row| machine.describe_bucket(row)).collect();
    Ok(wire::ListBucketsReply { buckets })
}

/// The CORS rules of all buckets of this name, for every tenant.
///
/// # Errors
///
/// Those of the store.
pub fn get_cors_rules(
    machine: &Machine,
    kv: &impl KvRead,
    get: &wire::GetCorsRules,
) -> Result<wire::GetCorsRulesReply, Error> {
    let mut reply = wire::GetCorsRulesReply::default();
    for tenant in machine.tenants.values() {
        if let Some(bucket) = machine.bucket_ids.get(&(TenantId(tenant.id), get.bucket.clone())) {
            let settings = row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.0))?;
            reply
                .rules
                .extend(settings.map_or_else(Vec::new, |settings: wire::BucketSettings| settings.cors));
        }
    }
    Ok(reply)
}

/// All tenants, by name.
///
/// # Errors
///
/// `NotBootstrapped`.
pub fn list_tenants(machine: &Machine) -> Result<wire::ListTenantsReply, Error> {
    machine.founded()?;
    let tenants = machine.tenants.values().map(|row| machine.describe_tenant(row)).collect();
    Ok(wire::ListTenantsReply { tenants })
}

pub(super) fn known_node(machine: &Machine, node: NodeId) -> Result<(), Error> {
    machine.founded()?;
    if machine.map().nodes().contains_key(&node) {
        return Ok(());
    }
    Err(refuse(ErrorCode::StaleNode, format!("node {node} is not registered: register it first")))
}

/// A page of a group's committed extents, sorted by id, and the cluster time of the state.
///
/// Together they are a proof. Take an extent id in the page's range that is not in the page, and whose grant was over at that
/// time. It is not committed and never will be, since cluster time never falls.
///
/// # Errors
///
/// `InvalidRequest` for an unknown group; those of the store.
pub fn list_group_extents(
    machine: &Machine,
    kv: &impl KvRead,
    list: &wire::ListGroupExtents,
) -> Result<wire::ListGroupExtentsReply, Error> {
    machine.founded()?;
    let group = machine.map().groups().get(&GroupId(list.group));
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
    let cluster_time_ms = machine.orphan_time().as_millis();
    Ok(wire::ListGroupExtentsReply { extents: extents?, more, cluster_time_ms })
}

/// The limit that the caller asks for. 0 stands for the largest allowed limit.
pub(super) fn page_limit(asked: u32, at_most: usize) -> usize {
    match usize::try_from(asked) {
        Ok(0) | Err(_) => at_most,
        Ok(asked) => asked.min(at_most),
    }
}

/// The error for a key without an object, or without the requested version.
pub(super) fn no_such_object(bucket: &str, key: &ObjectKey) -> Error {
    refuse(ErrorCode::NoSuchObject, format!("bucket {bucket} has no object under {key:?}"))
}
