//! Restores an earlier version under a new name, so that a person can look at it without replacing the file.
//!
//! The name is made from that of the file, so a copy stays in its folder: nobody can move a file to a prefix that other access keys
//! may read. A copy shares the bytes and the encryption of its version. It has no public ACL, and no lock, since a locked copy would
//! fill the quota until its lock ends.

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::wire::{self, ObjectRow, PortalCopyVersion, PortalProblem, PortalRefusal, PortalRole};
use proto::{BucketId, ObjectKey};

use super::PortalResult;
use super::acts::check_no_restore;
use super::files::{current, exposure_of, would_publish};
use crate::db::tx::Tx;
use crate::features::undelete::{History, Placed};
use crate::guards::watch::caller;
use crate::sites::SiteLayer;
use crate::tenants::bounds::Sharing;
use crate::tenants::quota::Usage;
use crate::versions::ObjectEntry;
use crate::versions::contents::share;
use crate::versions::older::{newest_older, with_access};
use crate::versions::past::copy_of;

/// The copies of one file that can have the same label.
const COPIES_MAX: u32 = 20;
const LABEL_CHARS_MAX: usize = 100;
/// A longer text after the last dot is a part of the name.
const EXTENSION_BYTES_MAX: usize = 8;

/// The copy that would be made now.
pub(super) fn plan_copy(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    asked: &PortalCopyVersion,
) -> PortalResult<wire::FindDeletedReply> {
    let bucket = BucketId(state.bucket(tenant, &asked.bucket)?.id);
    let ObjectRow { version, size, modified_ms, .. } = source(state, kv, tenant, asked)?.row;
    for key in names(asked)? {
        if is_free(kv, bucket, &key)? {
            let versions = vec![wire::Restorable { key, version, size, modified_ms, replaces: 0 }];
            return Ok(wire::FindDeletedReply { versions, ..Default::default() });
        }
    }
    Err(PortalProblem::LimitReached.because(format!("the version has {COPIES_MAX} copies already")).into())
}

/// Makes the copy under the name that its plan has found. Like a put, it stops at a freeze and at a quota.
pub(super) fn copy_version(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    role: PortalRole,
    asked: &PortalCopyVersion,
    planned: &[wire::Restorable],
) -> PortalResult<()> {
    state.check_writable(tenant, tx.lacks_room)?;
    check_no_restore(state, tenant)?;
    let bucket = BucketId(state.bucket(tenant, &asked.bucket)?.id);
    let Placed { table, place, row: mut old } = source(state, &tx.view(), tenant, asked)?;
    let Some(key) = names(asked)?.into_iter().find(|name| planned.first().is_some_and(|it| it.key == name))
    else {
        return Err(PortalProblem::Invalid
            .because("the name of the copy is not made from that of the file")
            .into());
    };
    if !is_free(&tx.view(), bucket, &key)? {
        return Err(PortalProblem::AlreadyExists
            .because("a file has taken the name of the copy: try again")
            .into());
    }
    if role != PortalRole::Administrator && exposure_of(state, tx, tenant, &asked.bucket)?.covers(&key) {
        return Err(would_publish().into());
    }
    if state.requires_encryption(tenant) && old.s3.as_ref().is_none_or(|facts| facts.encryption.is_none()) {
        let sentence =
            "the operators require encryption for new files, and this version has none: restore it in place";
        return Err(PortalProblem::NotEncrypted.because(sentence).into());
    }
    state.check_tenant_key(tenant, old.s3.as_ref())?;
    state.check_counted_bytes(tenant, Sharing::Copy)?;
    state.check_quota(bucket, Usage::object(old.size), || Ok(Usage::default()))?;

    state.act_as(tx, &caller(tx));
    let private = copy_of(&with_access(&old, false));
    let mut copy =
        ObjectRow { version: tx.version.0, modified_ms: tx.now.as_millis(), extents: Vec::new(), ..private };
    share(tx, &mut old, &mut copy)?;
    tx.put(table, place, &old);
    let entry = ObjectEntry::read(tx, bucket, &key)?;
    state.place_as_it_is(tx, bucket, &key, entry, copy)?;
    Ok(state.count_own_undelete(tx, tenant)?)
}

fn source(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    asked: &PortalCopyVersion,
) -> PortalResult<Placed> {
    ObjectKey::parse(asked.key.clone())?;
    for history in History::of(state, tenant, &asked.bucket, state.tenant(tenant)?.created_ms) {
        if let Some(found) = history.find(kv, &asked.key, asked.version)? {
            return Ok(found);
        }
    }
    Err(PortalProblem::NotFound.because("the file has no such earlier version").into())
}

/// A key with only older versions is not free: while versioning is suspended, a new version would replace one of them.
fn is_free(kv: &dyn KvRead, bucket: BucketId, key: &[u8]) -> Result<bool, StorageError> {
    Ok(current(kv, bucket, key)?.is_none() && newest_older(kv, bucket, key)?.is_none())
}

/// The names that a copy can have, the preferred one first. They keep the extension, by which programs open a file.
fn names(asked: &PortalCopyVersion) -> Result<Vec<Bytes>, PortalRefusal> {
    let PortalCopyVersion { key, label, .. } = asked;
    let is_plain = label.chars().all(|it| it.is_alphanumeric() || matches!(it, ' ' | '-'));
    if !is_plain || !(1..=LABEL_CHARS_MAX).contains(&label.chars().count()) {
        let sentence =
            format!("the label of a copy has 1 to {LABEL_CHARS_MAX} letters, digits, spaces and hyphens");
        return Err(PortalProblem::Invalid.because(sentence));
    }
    let (stem, extension) = key.split_at(extension_at(key));
    let mut names = Vec::new();
    for number in 1..=COPIES_MAX {
        let mark = if number == 1 { format!(" ({label})") } else { format!(" ({label} {number})") };
        let name = Bytes::from([stem, mark.as_bytes(), extension].concat());
        if ObjectKey::parse(name.clone()).is_err() {
            return Err(
                PortalProblem::Invalid.because("the file's name is too long for a copy: restore it in place")
            );
        }
        names.push(name);
    }
    Ok(names)
}

/// The place of the dot before the extension, or the end of a key without one.
fn extension_at(key: &[u8]) -> usize {
    let name_at = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    let Some(dot) = key.iter().rposition(|byte| *byte == b'.') else { return key.len() };
    let extension = &key[dot + 1..];
    let is_extension =
        extension.len() <= EXTENSION_BYTES_MAX && extension.iter().all(u8::is_ascii_alphanumeric);
    if dot > name_at && is_extension { dot } else { key.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_name(key: &str, label: &str) -> Result<Bytes, PortalProblem> {
        let asked =
            PortalCopyVersion { key: key.to_owned().into(), label: label.into(), ..Default::default() };
        names(&asked).map(|mut names| names.remove(0)).map_err(|refusal| refusal.problem())
    }

    /// A copy keeps its folder and its extension, whatever its label is.
    #[test]
    fn a_copy_stays_beside_its_file() {
        for (key, name) in [
            ("a/b.odt", "a/b (é 1).odt"),
            ("v1.2/notes", "v1.2/notes (é 1)"),
            ("a/.profile", "a/.profile (é 1)"),
            ("M. Petit", "M. Petit (é 1)"),
        ] {
            assert_eq!(first_name(key, "é 1"), Ok(name.into()));
        }
        for label in ["", "../public/x", "a.html", "a\n", &"a".repeat(101)] {
            assert_eq!(first_name("a", label), Err(PortalProblem::Invalid), "{label}");
        }
        assert_eq!(first_name(&"a".repeat(proto::limits::KEY_BYTES_MAX), "a"), Err(PortalProblem::Invalid));
    }
}
