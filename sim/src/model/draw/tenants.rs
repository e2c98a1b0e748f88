//! The commands that tenants may send.

use bytes::Bytes;
use proto::wire::precondition::Condition;
use proto::wire::request::Call;
use proto::wire::{self, Hold, LockMode};
use proto::{ExtentId, Timestamp};

use super::{BUCKETS, Draw, Target};
use crate::model::GUESTS;
use crate::world::cluster::PROFILE;

pub(super) fn put(draw: &Draw<'_>, target: Target) -> Call {
    let (precondition, s3) = (condition(draw, &target), facts(draw, &target));
    Call::CommitObject(wire::CommitObject { precondition, s3, ..commit(draw, draw.size(&target), target) })
}

fn commit(
    draw: &Draw<'_>,
    size: u64,
    Target { tenant, bucket, key, command_id, .. }: Target,
) -> wire::CommitObject {
    let mut commit =
        message!(CommitObject { tenant, bucket, key, command_id, size, content_type: label(draw) });
    if let Some((group, epoch)) = draw.group.filter(|_| size > 0) {
        let id = ExtentId::new(Timestamp::from_millis(draw.now_ms), draw.draws.u128()).to_wire();
        commit.extents.push(message!(Extent { id, group, epoch, length: size }));
    } else {
        commit.inline = (0..size).map(|_| b'x').collect();
        commit.crc32c = codec::block_checksums(&commit.inline).first().copied().unwrap_or_default();
    }
    commit
}

pub(super) fn copy(draw: &Draw<'_>, target: Target) -> Call {
    let (precondition, s3, from) = (condition(draw, &target), facts(draw, &target), draw.target());
    let from_version =
        draw.state.find(draw.row(&from).id, &from.key, from.version).map_or(from.version, |(name, _)| name.2);
    let expected = draw.maybe(30, || wire::SourceExpectation {
        is_latest: draw.chance(50),
        tags: draw.maybe(50, || tags(draw)),
    });
    let Target { tenant, bucket, key, command_id, .. } = target;
    let (from_bucket, from_key, content_type) = (from.bucket, from.key, label(draw));
    call!(CopyObject {
        tenant,
        bucket,
        key,
        command_id,
        precondition,
        s3,
        from_bucket,
        from_key,
        from_version,
        expected,
        content_type
    })
}

pub(super) fn delete(draw: &Draw<'_>, target: Target) -> Call {
    let precondition = condition(draw, &target);
    let Target { tenant, bucket, key, version, command_id, .. } = target;
    call!(DeleteObject { tenant, bucket, key, version, command_id, precondition, bypass: draw.chance(30) })
}

pub(super) fn delete_many(draw: &Draw<'_>, target: Target) -> Call {
    let share = draw.one_of(&[0, 20, 100]);
    let some = draw.state.versions_in(draw.row(&target).id).filter(|_| draw.chance(share));
    let named = some.map(|(name, version)| (name.1.clone(), version.id(name.2)));
    let Target { tenant, bucket, key, version, command_id, .. } = target;
    let (keys, versions): (Vec<_>, Vec<_>) =
        named.chain([(key, version)]).chain(draw.maybe(40, || (draw.key(), 0))).unzip();
    call!(DeleteObjects { tenant, bucket, keys, versions, command_id, bypass: draw.chance(30) })
}

/// The id of an upload is that of a command that was carried out.
pub(super) fn withdraw(draw: &Draw<'_>, Target { tenant, upload, command_id, .. }: Target) -> Call {
    call!(Withdraw { tenant, command: if draw.chance(50) { upload } else { command_id } })
}

pub(super) fn set_tags(
    draw: &Draw<'_>,
    Target { tenant, bucket, key, version, command_id, .. }: Target,
) -> Call {
    call!(SetObjectTags { tenant, bucket, key, version, command_id, tags: tags(draw) })
}

/// Changes the permission to publish, a policy, a block or an ACL.
pub(super) fn publish(draw: &Draw<'_>, target: Target) -> Call {
    let is_allowed = draw.row(&target).allows_public;
    let Target { tenant, bucket, key, version, command_id, .. } = target;
    if is_allowed && draw.chance(50) || draw.chance(10) {
        return call!(SetObjectAccess {
            tenant,
            bucket,
            key,
            version,
            command_id,
            is_public: draw.chance(60)
        });
    }
    let prefixes = || Vec::from_iter(draw.maybe(70, || Bytes::from(draw.one_of(&["", "a/"]))));
    let keys =
        || if draw.state.level >= 5 && draw.chance(20) { vec![Bytes::from("a/1")] } else { Vec::new() };
    call!(SetBucket {
        tenant,
        bucket,
        command_id,
        allows_public: draw.maybe(if is_allowed { 20 } else { 80 }, || draw.chance(75)),
        policy: draw.maybe(50, || message!(BucketPolicy {
            read_prefixes: prefixes(),
            list_prefixes: prefixes(),
            read_keys: keys(),
        })),
        website: draw.maybe(15, || message!(Website { index: draw.one_of(&["", "index.html"]) })),
        public_access: draw.maybe(20, || message!(PublicAccess {
            blocks_lists: draw.chance(30),
            blocks_policies: draw.chance(30)
        })),
        echoes: std::collections::BTreeMap::from_iter(
            draw.maybe(15, || ("region".to_owned(), draw.one_of(&["", "GRA"]).to_owned()))
        ),
    })
}

pub(super) fn set_lock(draw: &Draw<'_>, target: Target) -> Call {
    let retention =
        draw.maybe(65, || if draw.chance(15) { Default::default() } else { retention(draw, &target) });
    let hold = draw.maybe(if retention.is_some() { 10 } else { 100 }, || draw.chance(40));
    let Target { tenant, bucket, key, version, command_id, .. } = target;
    call!(SetLock { tenant, bucket, key, version, command_id, retention, hold, bypass: draw.chance(35) })
}

/// Begins an upload, or continues one. Its id is sometimes used with another tenant, bucket or key.
pub(super) fn upload(draw: &Draw<'_>, mut target: Target) -> Call {
    let own = draw.state.uploads.iter().filter(|(_, it)| GUESTS.contains(&draw.state.names(it.bucket).0));
    let chosen = draw.any(own.filter(|(_, upload)| upload.completed_ms.is_none() || draw.chance(5)));
    let Some((id, upload)) = chosen.filter(|_| draw.chance(85)) else {
        let (s3, Target { tenant, bucket, key, command_id, .. }) = (facts(draw, &target), target);
        return call!(CreateUpload {
            tenant,
            bucket,
            key,
            command_id,
            s3,
            content_type: label(draw),
            is_hidden: draw.chance(30)
        });
    };
    let right = Target { upload: id.clone(), ..draw.target_at(&(upload.bucket, upload.key.clone(), 0)) };
    target = match draw.draws.below(12) {
        0 => Target { tenant: GUESTS[usize::from(right.tenant == GUESTS[0])].to_owned(), ..right },
        1 => Target { bucket: target.bucket, ..right },
        2 => Target { key: target.key, ..right },
        3 => target,
        _ => right,
    };
    match draw.draws.below(10) {
        0 => call!(AbortUpload {
            tenant: target.tenant,
            bucket: target.bucket,
            key: target.key,
            upload: target.upload,
            command_id: target.command_id
        }),
        1..4 => complete(draw, target),
        _ => {
            let number = draw.one_of(&[1, 1, 1, 1, 2, 2, 2, 3, 10_000, 10_001, 0]);
            let (part, s3) = (
                Some(wire::PartOf { upload: target.upload.clone(), number }),
                Some(message!(S3Facts { md5: md5(draw) })),
            );
            let size = if draw.is_live() { 0 } else { draw.size(&target) };
            Call::CommitObject(wire::CommitObject { part, s3, ..commit(draw, size, target) })
        }
    }
}

fn complete(draw: &Draw<'_>, target: Target) -> Call {
    let sent = draw.state.parts_of(&target.upload).filter(|_| draw.chance(85));
    let mut parts = Vec::from_iter(sent.map(|(number, _, md5)| wire::NamedPart { number, md5: md5.clone() }));
    match draw.draws.below(16) {
        0 => parts.reverse(),
        1 => parts.extend(parts.last().cloned()),
        2 => parts.iter_mut().take(1).for_each(|part| part.md5 = md5(draw)),
        3 => parts.push(wire::NamedPart { number: 4, md5: md5(draw) }),
        _ => {}
    }
    let s3 = draw.maybe(10, || message!(S3Facts { parts: draw.one_of(&[1_u32, 2]) }));
    let (precondition, Target { tenant, bucket, key, upload, command_id, .. }) =
        (condition(draw, &target), target);
    call!(CompleteUpload { tenant, bucket, key, upload, command_id, parts, precondition, s3 })
}

pub(super) fn create_bucket(draw: &Draw<'_>, Target { tenant, bucket, command_id, .. }: Target) -> Call {
    let with_lock = draw.chance(if bucket == BUCKETS[0] { draw.focus.locked_percent } else { 5 });
    call!(CreateBucket {
        tenant,
        bucket,
        command_id,
        with_lock,
        profile: PROFILE,
        must_be_new: draw.chance(20)
    })
}

pub(super) fn create_or_delete_bucket(draw: &Draw<'_>, target: Target) -> Call {
    if draw.chance(30) {
        return create_bucket(draw, target);
    }
    call!(DeleteBucket { tenant: target.tenant, bucket: target.bucket, command_id: target.command_id })
}

pub(super) fn set_bucket(draw: &Draw<'_>, target: Target) -> Call {
    let (id, Target { tenant, bucket, command_id, .. }) = (draw.row(&target).id, target);
    let rules = || (0..draw.draws.below(3)).map(|number| rule(draw, number)).collect();
    call!(SetBucket {
        tenant,
        bucket,
        command_id,
        versioning: draw.maybe(25, || draw.one_of(&[0_i32, 1, 1, 2, 2])),
        quota: draw.maybe(30, || quota(draw, draw.state.usage(|row| row.id == id))),
        expiry: draw.maybe(40, || wire::ExpiryRules { rules: rules() }),
        tags: draw.maybe(10, || tags(draw)),
        encrypts: draw.maybe(15, || draw.chance(50)),
        public_access: draw.maybe(5, || message!(PublicAccess { is_restricted: draw.chance(50) })),
        is_owner_enforced: draw.maybe(5, || draw.chance(50)),
    })
}

pub(super) fn set_bucket_lock(draw: &Draw<'_>, target: Target) -> Call {
    let lock = draw.row(&target).lock;
    let default_retention = draw.maybe(80, || {
        let period_ms = match draw.draws.below(8) {
            0..2 => return wire::DefaultRetention::default(),
            2 => draw.near(draw.state.longest_retention_ms(lock)),
            3..5 => draw.near(lock.and_then(|lock| lock.default_retention).unwrap_or_default().period_ms),
            _ => draw.period_ms(),
        };
        message!(DefaultRetention { mode: mode(draw), period_ms })
    });
    let longest_retention_ms = draw.maybe(25, || draw.one_of(&[0, draw.period_ms()]));
    let Target { tenant, bucket, command_id, .. } = target;
    call!(SetBucketLock { tenant, bucket, command_id, default_retention, longest_retention_ms })
}

/// A quota a little above or below the usage, or its removal.
pub(super) fn quota(draw: &Draw<'_>, used: wire::Quantity) -> wire::Quota {
    let limit =
        |used: u64, room| if draw.chance(60) { u64::MAX } else { draw.near(used + draw.draws.below(room)) };
    wire::Quota {
        bytes: draw.maybe(80, || limit(used.bytes, 20)),
        objects: draw.maybe(80, || limit(used.versions, 4)),
    }
}

pub(super) fn rule(draw: &Draw<'_>, number: u64) -> wire::ExpiryRule {
    let period = |percent| draw.maybe(percent, || draw.period_ms()).unwrap_or_default();
    let (after_ms, older_after_ms, uploads_after_ms) = (period(40), period(60), period(30));
    message!(ExpiryRule {
        id: format!("rule-{number}"),
        is_off: draw.chance(15),
        prefix: draw.one_of(&["", "", "a/", "b"]),
        tags: draw.maybe(30, || tags(draw).tags).unwrap_or_default(),
        larger_than: draw.maybe(15, || draw.draws.below(5)),
        smaller_than: draw.maybe(15, || draw.draws.between(3, 7)),
        from_ms: draw.maybe(10, || draw.now_ms + draw.period_ms()).unwrap_or_default(),
        markers: after_ms + older_after_ms + uploads_after_ms == 0 || draw.chance(30),
        older_kept: draw.one_of(&[0_u32, 0, 1, 2]),
        after_ms,
        older_after_ms,
        uploads_after_ms,
    })
}

pub(super) fn facts(draw: &Draw<'_>, target: &Target) -> Option<wire::S3Facts> {
    let lock = draw.maybe(if draw.row(target).lock.is_some() { 50 } else { 4 }, || lock(draw, target));
    draw.maybe(80, || {
        let encryption = super::keys::encryption(draw, &target.tenant);
        let is_public = draw.chance(if draw.row(target).allows_public { 40 } else { 1 });
        message!(S3Facts {
            lock,
            encryption,
            is_public,
            tags: tags(draw).tags,
            assumes_plain_bucket: draw.chance(15)
        })
    })
}

pub(super) fn lock(draw: &Draw<'_>, target: &Target) -> wire::Lock {
    wire::Lock {
        retention: draw.maybe(80, || retention(draw, target)),
        hold: draw
            .maybe(20, || draw.one_of(&[Hold::Set, Hold::Set, Hold::SetByOperator]))
            .unwrap_or_default()
            .into(),
    }
}

fn retention(draw: &Draw<'_>, target: &Target) -> wire::Retention {
    let row = draw.row(target);
    let old =
        draw.state.find(row.id, &target.key, target.version).and_then(|(_, version)| version.lock.retention);
    let until_ms = match (draw.draws.below(12), old) {
        (0, _) => draw.near(draw.now_ms.saturating_add(draw.state.longest_retention_ms(row.lock))),
        (1..6, Some(old)) => draw.near(old.until_ms),
        _ => draw.now_ms + draw.period_ms(),
    };
    message!(Retention { mode: mode(draw), until_ms })
}

pub(super) fn mode(draw: &Draw<'_>) -> LockMode {
    if draw.chance(2) { LockMode::None } else { draw.one_of(&[LockMode::Governance, LockMode::Compliance]) }
}

fn condition(draw: &Draw<'_>, target: &Target) -> Option<wire::Precondition> {
    draw.maybe(12, || {
        let recent = draw.any(draw.state.versions_of(draw.row(target).id, &target.key).take(2));
        let version = Condition::IfVersion(recent.map_or(1, |(name, _)| name.2));
        wire::Precondition { condition: Some(draw.one_of(&[Condition::IfAbsent(true), version])) }
    })
}

fn tags(draw: &Draw<'_>) -> wire::Tags {
    let tag =
        |name: &str| draw.maybe(35, || (name.to_owned(), draw.one_of(&["yes", "yes", "no"]).to_owned()));
    wire::Tags { tags: ["old", "paid"].into_iter().filter_map(tag).collect() }
}

fn label(draw: &Draw<'_>) -> String {
    format!("x/{:x}", draw.draws.below(1 << 32))
}

fn md5(draw: &Draw<'_>) -> Bytes {
    draw.draws.u128().to_be_bytes().to_vec().into()
}
