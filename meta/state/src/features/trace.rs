//! Lists versions with the changes that were made to them: the history of one file, or all that some authors have changed.
//!
//! No index leads from an author to its changes, since each put would have to pay for it. So a page reads the same versions as a step
//! of a restore, and may find nothing in them.

use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use proto::limits::{KEY_BYTES_MAX, SUSPECTS_MAX};
use proto::prost::Message;
use proto::wire::{self, TracePosition, VersionAct, VersionChange};
use proto::{BucketName, ErrorCode};

use crate::db::error::{Result, invalid, refuse};
use crate::db::pages::PAGE_BYTES;
use crate::db::tables as t;
use crate::tenants::authors;
use crate::versions::VersionLayer;
use crate::versions::history::alterations;
use crate::versions::past::{arrival_ms, departure_ms};
use crate::versions::walk::{Found, Walk, bucket_behind};

/// The versions that one page reads.
const VERSIONS_READ: usize = 1_024;
/// The changes of tags, ACLs and locks that are listed for one version.
const ALTERATIONS_MAX: usize = 64;

/// A page of versions with their changes.
///
/// # Errors
///
/// `NoSuchTenant`, `InvalidRequest`, `UpgradeNeeded`; those of the store.
pub fn trace_versions(
    state: &VersionLayer,
    kv: &dyn KvRead,
    trace: &wire::TraceVersions,
) -> Result<wire::TraceVersionsReply> {
    check(state, trace)?;
    let mut reply = wire::TraceVersionsReply::default();
    let position = match &trace.after {
        Some(after) => Some(after.clone()),
        None if trace.bucket.is_empty() => bucket_behind(state, kv, &trace.tenant, "")?.map(beginning_of),
        None => Some(beginning_of(trace.bucket.clone())),
    };
    let Some(position) = position else { return Ok(reply) };
    let walk =
        Walk { tenant: &trace.tenant, bucket: &position.bucket, prefix: &trace.prefix, is_key: trace.is_key };
    let (found, mut has_more) = walk.read(state, kv, (&position.key, position.version), VERSIONS_READ)?;
    let has_history = walk.has_history(kv, &found)?;
    let mut bytes = 0;
    for version in &found {
        if bytes >= PAGE_BYTES / 2 {
            has_more = true;
            break;
        }
        let traced = traced(kv, walk, trace, version, has_history)?;
        if !traced.changes.is_empty() {
            bytes += traced.encoded_len();
            reply.versions.push(traced);
        }
        let (key, version) = (version.key.clone(), version.row.version);
        reply.next = Some(TracePosition { bucket: position.bucket.clone(), key, version });
    }
    if !has_more {
        reply.next = None;
        if trace.bucket.is_empty() {
            reply.next = bucket_behind(state, kv, &trace.tenant, &position.bucket)?.map(beginning_of);
        }
    }
    let changes = reply.versions.iter().flat_map(|version| &version.changes);
    for id in BTreeSet::from_iter(changes.map(|change| change.author)).into_iter().take(VERSIONS_READ / 4) {
        reply.authors.extend(authors::find(kv, &trace.tenant, id)?);
    }
    Ok(reply)
}

fn check(state: &VersionLayer, trace: &wire::TraceVersions) -> Result<()> {
    state.check_known(&trace.tenant)?;
    if !state.has_authors() {
        let sentence = "changes have authors from level 5 on: upgrade every daemon, then type `clusterctl upgrade finalize`";
        return Err(refuse(ErrorCode::UpgradeNeeded, sentence));
    }
    if !trace.bucket.is_empty() {
        trace.bucket.parse::<BucketName>()?;
    }
    if let Some(after) = &trace.after {
        after.bucket.parse::<BucketName>()?;
        if after.key.len() > KEY_BYTES_MAX || !trace.bucket.is_empty() && after.bucket != trace.bucket {
            return Err(invalid("the position is not that of an earlier page: begin again"));
        }
    }
    if trace.prefix.len() > KEY_BYTES_MAX || trace.authors.len() > SUSPECTS_MAX {
        return Err(invalid(format!(
            "name at most {SUSPECTS_MAX} authors, and a prefix of at most {KEY_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn beginning_of(bucket: String) -> TracePosition {
    TracePosition { bucket, ..Default::default() }
}

/// A version with those of its changes that the request asks for.
fn traced(
    kv: &dyn KvRead,
    walk: Walk<'_>,
    trace: &wire::TraceVersions,
    found: &Found,
    has_history: bool,
) -> Result<wire::TracedVersion, StorageError> {
    let row = &found.row;
    let mut changes = Vec::new();
    let mut add =
        |act: VersionAct, time_ms, author| changes.push(VersionChange { act: act.into(), time_ms, author });
    if found.is_deleted() {
        add(VersionAct::Removed, departure_ms(row), row.deleted_by);
    }
    let mut altered = Vec::new();
    if has_history {
        altered = alterations(kv, &walk.subject(found), row, trace.since_ms, ALTERATIONS_MAX + 1)?;
    }
    for change in altered.iter().take(ALTERATIONS_MAX) {
        let acts = [
            (VersionAct::Tags, change.before.tags != change.after.tags),
            (
                VersionAct::Lock,
                change.before.lock.unwrap_or_default() != change.after.lock.unwrap_or_default(),
            ),
            (VersionAct::Acl, change.before.is_public != change.after.is_public),
            (VersionAct::Returned, change.deletion.is_some()),
        ];
        for (act, _) in acts.into_iter().filter(|(_, applies)| *applies) {
            add(act, change.time_ms, change.author);
        }
        if let Some((deleted_ms, deleted_by)) = change.deletion {
            add(VersionAct::Removed, deleted_ms, deleted_by);
        }
    }
    add(VersionAct::Added, arrival_ms(row), row.author);
    changes.retain(|change| {
        change.time_ms > trace.since_ms
            && (trace.authors.is_empty() || trace.authors.contains(&change.author))
    });
    Ok(wire::TracedVersion {
        bucket: walk.bucket.to_owned(),
        key: found.key.clone(),
        version: row.version,
        size: proto::keys::plain_size(row.size, row.s3.as_ref()),
        is_marker: row.is_marker,
        is_current: found.table == t::OBJECTS,
        is_deleted: found.is_deleted(),
        changes,
        has_more: altered.len() > ALTERATIONS_MAX,
    })
}
