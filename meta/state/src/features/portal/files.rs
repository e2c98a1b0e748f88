//! Members find deleted and replaced files by name, and undelete them without a freeze.

use env::{KvRead, StorageError};
use icu_normalizer::DecomposingNormalizerBorrowed;
use proto::limits::KEY_BYTES_MAX;
use proto::wire::{self, ObjectRow, PortalFile, PortalProblem, TenantRow};
use proto::{BucketId, Level, ObjectKey, TenantId};

use super::PortalResult;
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::features::later_settings;
use crate::features::portal::acts::check_no_restore;
use crate::features::undelete::{self, History, find_deleted_since};
use crate::sites::SiteLayer;
use crate::tenants::quota::Usage;
use crate::versions::ObjectEntry;
use crate::versions::past::departure_ms;

/// The keys that one page of a search reads, and those that it returns.
const KEYS_READ: usize = 2_048;
const FILES_PAGE: usize = 100;
const VERSIONS_PAGE: usize = 100;

/// The text without letter case and accents. Macs store an accent as a character of its own.
fn folded(text: &str) -> String {
    let is_accent = |character: &char| ('\u{300}'..='\u{36f}').contains(character);
    let plain =
        DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars()).filter(|it| !is_accent(it));
    let plain: String = plain.flat_map(char::to_lowercase).collect();
    plain.replace('’', "'").replace('\\', "/").replace('œ', "oe").replace('æ', "ae")
}

pub(super) fn find_files(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &TenantRow,
    find: &wire::PortalFindFiles,
) -> PortalResult<wire::PortalFiles> {
    let mut position = find.after.clone().unwrap_or_default();
    if find.words.len().max(position.key.len()) > KEY_BYTES_MAX {
        return Err(PortalProblem::Invalid.because("the name is longer than any file's").into());
    }
    let words = folded(&find.words);
    let first = position.bucket.clone();
    let mut page = wire::PortalFiles::default();
    let mut read = 0;
    for bucket in state.buckets_of(TenantId(tenant.id)).filter(|bucket| bucket.name >= first) {
        if bucket.name != position.bucket {
            position = PortalFile { bucket: bucket.name.clone(), ..Default::default() };
        }
        let histories = History::of(state, &tenant.name, &bucket.name, tenant.created_ms);
        loop {
            read += 1;
            if read > KEYS_READ || page.files.len() >= FILES_PAGE {
                return Ok(wire::PortalFiles { next: Some(position), ..page });
            }
            let next = histories.iter().map(|history| history.next_key(kv, b"", &position.key));
            let Some(key) = next.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().min() else {
                break;
            };
            position.key = key;
            let path = folded(&format!("{}/{}", bucket.name, String::from_utf8_lossy(&position.key)));
            if words.split_whitespace().all(|word| path.contains(word)) {
                page.files.extend(describe(kv, &histories, BucketId(bucket.id), &position)?);
            }
        }
    }
    Ok(page)
}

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
    let versions =
        rows.iter().take(VERSIONS_PAGE).filter(|row| !row.is_marker).map(|row| wire::PortalVersion {
            version: row.version,
            size: proto::keys::plain_size(row.size, row.s3.as_ref()),
            modified_ms: row.modified_ms,
            is_current: Some(row.version) == current_version,
            deleted_ms: row.deleted_ms,
        });
    Ok(wire::PortalVersions { versions: versions.collect(), next })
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

/// Unlike an operator's undelete, this one stops at a freeze and at a quota, and its losses count.
pub(super) fn undelete_for_member(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    asked: &wire::PortalUndelete,
    versions: &[wire::Restorable],
) -> PortalResult<()> {
    let bucket = asked.bucket.as_str();
    state.check_writable(tenant, false)?;
    check_no_restore(state, tenant)?;
    let id = BucketId(state.bucket(tenant, bucket)?.id);
    check_no_later_settings(state, tx, tenant, asked)?;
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

fn current(kv: &dyn KvRead, bucket: BucketId, key: &[u8]) -> Result<Option<ObjectRow>, StorageError> {
    row(kv, t::OBJECTS, &t::object_key(bucket, key))
}

/// The newest older versions, and the newest deleted ones.
fn earlier(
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

/// `None` for a key that has nothing to restore.
fn describe(
    kv: &dyn KvRead,
    histories: &[History],
    bucket: BucketId,
    file: &PortalFile,
) -> Result<Option<PortalFile>, StorageError> {
    let rows = earlier(kv, histories, &file.key, u64::MAX, VERSIONS_PAGE)?;
    let lost_ms = |row: &ObjectRow| if row.replaced_ms == 0 { departure_ms(row) } else { row.replaced_ms };
    let Some(changed_ms) = rows.iter().filter(|row| !row.is_marker).map(lost_ms).max() else {
        return Ok(None);
    };
    Ok(Some(PortalFile { exists: current(kv, bucket, &file.key)?.is_some(), changed_ms, ..file.clone() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name is found however it is typed.
    #[test]
    fn names_are_folded() {
        for typed in
            ["Délibération d’Œuvre", "DELIBERATION D'OEUVRE", "De\u{301}libe\u{301}ration\u{a0}d'œuvre"]
        {
            assert_eq!(folded(typed), "deliberation d'oeuvre");
        }
    }
}
