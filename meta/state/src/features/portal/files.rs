//! Members list the versions of a file, and undelete files without a freeze.

use env::{KvRead, StorageError};
use proto::public::Exposure;
use proto::wire::{self, ObjectRow, PortalProblem, PortalRefusal, PortalRole, TenantRow};
use proto::{BucketId, Level, ObjectKey};

use super::PortalResult;
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::features::later_settings;
use crate::features::portal::acts::check_no_restore;
use crate::features::undelete::{self, History, find_deleted_since};
use crate::guards::activity;
use crate::sites::SiteLayer;
use crate::tenants::quota::Usage;
use crate::versions::ObjectEntry;
use crate::versions::past::{arrival_ms, departure_ms};

pub(super) const VERSIONS_PAGE: usize = 100;

pub(super) fn file_versions(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &TenantRow,
    list: &wire::PortalListVersions,
) -> PortalResult<wire::PortalVersions> {
    let key = ObjectKey::parse(list.key.clone())?;
    let bucket = BucketId(state.bucket(&tenant.name, &list.bucket)?.id);
    let before = if list.before == 0 { u64::MAX } else { list.before };
    let current = current(kv, bucket, key.as_bytes())?.filter(|row| row.version < before);
    let current_version = current.as_ref().map(|row| row.version);
    let histories = History::of(state, &tenant.name, &list.bucket, tenant.created_ms);
    let mut rows = earlier(kv, &histories, key.as_bytes(), before, VERSIONS_PAGE + 1)?;
    rows.extend(current);
    rows.sort_by_key(|row| std::cmp::Reverse(row.version));
    let next = rows.get(VERSIONS_PAGE).map_or(0, |first_of_next| first_of_next.version + 1);
    let mut page = wire::PortalVersions { next, ..Default::default() };
    for row in rows.iter().take(VERSIONS_PAGE) {
        let list = if row.is_marker { &mut page.markers } else { &mut page.versions };
        list.push(wire::PortalVersion {
            version: row.version,
            size: proto::keys::plain_size(row.size, row.s3.as_ref()),
            modified_ms: row.modified_ms,
            is_current: Some(row.version) == current_version,
            deleted_ms: row.deleted_ms,
            author: row.author,
            deleted_by: row.deleted_by,
            arrived_ms: arrival_ms(row),
            left_ms: departure_ms(row),
            is_public: has_public_acl(row),
        });
    }
    Ok(page)
}

/// The versions that the undelete would restore now.
pub(super) fn plan_undelete(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &TenantRow,
    undelete: &wire::PortalUndelete,
) -> PortalResult<wire::FindDeletedReply> {
    let wire::PortalUndelete { bucket, path, version, as_of_ms, after_key } = undelete.clone();
    let id = BucketId(state.bucket(&tenant.name, &bucket)?.id);
    if version == 0 {
        let name = tenant.name.clone();
        let find =
            wire::FindDeleted { tenant: name, bucket, prefix: path, is_key: false, as_of_ms, after_key };
        return Ok(find_deleted_since(state, kv, &find, tenant.created_ms)?);
    }
    ObjectKey::parse(path.clone())?;
    let histories = History::of(state, &tenant.name, &bucket, tenant.created_ms);
    let rows = earlier(kv, &histories, &path, version.saturating_add(1), 1)?;
    let found = rows.into_iter().find(|row| row.version == version && !row.is_marker);
    let ObjectRow { size, modified_ms, .. } =
        found.ok_or_else(|| PortalProblem::NotFound.because("the file has no such earlier version"))?;
    let replaces = current(kv, id, &path)?.map_or(0, |row| row.version);
    let versions = vec![wire::Restorable { key: path, version, size, modified_ms, replaces }];
    Ok(wire::FindDeletedReply { versions, ..Default::default() })
}

/// The part of a check that the metadata knows. The gateway reads the versions.
pub(super) fn begin_check(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &TenantRow,
    check: &wire::PortalCheck,
) -> PortalResult<wire::PortalChecked> {
    if !check.bucket.is_empty() {
        state.bucket(&tenant.name, &check.bucket)?;
    }
    let complete_from_ms = state.complete_from_ms(&tenant.name);
    if !(1..complete_from_ms).contains(&check.as_of_ms) {
        return Ok(wire::PortalChecked::default());
    }
    // Earlier rows belong to a removed tenant of this name.
    let activity = activity::evidence(kv, &tenant.name, check.as_of_ms.max(tenant.created_ms))?;
    let asked =
        wire::Restore { bucket: check.bucket.clone(), as_of_ms: check.as_of_ms, ..Default::default() };
    Ok(wire::PortalChecked {
        purged: asked.purged_versions(complete_from_ms, &activity),
        ..Default::default()
    })
}

/// Unlike an operator's undelete, this one stops at a freeze and at a quota, and its losses count.
pub(super) fn undelete_for_member(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    role: PortalRole,
    asked: &wire::PortalUndelete,
    versions: &[wire::Restorable],
) -> PortalResult<()> {
    let bucket = asked.bucket.as_str();
    state.check_writable(tenant, false)?;
    check_no_restore(state, tenant)?;
    let id = BucketId(state.bucket(tenant, bucket)?.id);
    check_no_later_settings(state, tx, tenant, asked)?;
    if role != PortalRole::Administrator {
        check_stay_private(state, tx, tenant, bucket, versions)?;
    }
    let comes = versions.iter().fold(Usage::default(), |sum, version| sum.plus(Usage::object(version.size)));
    state.check_quota(id, comes, || {
        versions.iter().try_fold(Usage::default(), |sum, version| {
            let latest = ObjectEntry::read(tx, id, &version.key)?.row;
            Ok(sum.plus(state.replaced(&tx.view(), id, &version.key, latest.as_ref())?))
        })
    })?;
    let undelete = wire::Undelete {
        tenant: tenant.to_owned(),
        bucket: bucket.to_owned(),
        versions: versions.to_vec(),
        ..Default::default()
    };
    let created_ms = state.tenant(tenant)?.created_ms;
    if undelete::undelete_since(state, tx, &undelete, created_ms)? == 0 {
        return Err(PortalProblem::NotFound.because("the files have changed meanwhile: look again").into());
    }
    Ok(state.count_own_undelete(tx, tenant)?)
}

/// An operator may accept later settings. Members may not, and restore into a new bucket instead.
fn check_no_later_settings(
    state: &SiteLayer,
    tx: &Tx<'_>,
    tenant: &str,
    asked: &wire::PortalUndelete,
) -> PortalResult<()> {
    let names_a_time = asked.version == 0 && asked.as_of_ms != 0;
    if !names_a_time || state.level() < Level::RULES_FOR_ALL {
        return Ok(());
    }
    if later_settings::since(state, tx, tenant, &asked.bucket, asked.as_of_ms)?.is_empty() {
        return Ok(());
    }
    let sentence = "after that time, the bucket got a setting that would delete, lock or publish the restored files: \
        restore into a new bucket";
    Err(PortalProblem::LaterSettings.because(sentence).into())
}

/// A file may have been deleted to withdraw it from the public. Only administrators publish, so only they may bring it back.
fn check_stay_private(
    state: &SiteLayer,
    tx: &Tx<'_>,
    tenant: &str,
    bucket: &str,
    versions: &[wire::Restorable],
) -> PortalResult<()> {
    let exposure = exposure_of(state, tx, tenant, bucket)?;
    let histories = History::of(state, tenant, bucket, 0);
    for wire::Restorable { key, version, .. } in versions {
        let rows = earlier(&tx.view(), &histories, key, version.saturating_add(1), 1)?;
        let has_acl = rows.iter().any(|row| row.version == *version && has_public_acl(row));
        if exposure.covers(key) || (exposure.by_acl && has_acl) {
            return Err(would_publish().into());
        }
    }
    Ok(())
}

/// The public part of a bucket, with all single objects of its policy.
pub(super) fn exposure_of(
    state: &SiteLayer,
    tx: &Tx<'_>,
    tenant: &str,
    bucket: &str,
) -> PortalResult<Exposure> {
    let present = state.bucket_state(tx, tenant, bucket)?.describe(state);
    Ok(present.map(|bucket| bucket.exposure()).unwrap_or_default())
}

pub(super) fn would_publish() -> PortalRefusal {
    PortalProblem::WouldPublish.because("everyone could read the restored file: ask an administrator")
}

fn has_public_acl(row: &ObjectRow) -> bool {
    row.s3.as_ref().is_some_and(|facts| facts.is_public)
}

pub(super) fn current(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &[u8],
) -> Result<Option<ObjectRow>, StorageError> {
    row(kv, t::OBJECTS, &t::object_key(bucket, key))
}

/// The newest older versions, and the newest deleted ones.
pub(super) fn earlier(
    kv: &dyn KvRead,
    histories: &[History],
    key: &[u8],
    before: u64,
    limit: usize,
) -> Result<Vec<ObjectRow>, StorageError> {
    let mut rows = Vec::new();
    for history in histories {
        rows.extend(history.rows(kv, key, before, limit)?);
    }
    Ok(rows)
}
