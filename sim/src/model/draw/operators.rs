//! The commands that only operators may send.

use bytes::Bytes;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::request::Call;
use proto::wire::{self, OnFullDisks, Right, TaskKind, TaskState};

use super::{Draw, Target, intruders, tenants};
use crate::model::approvals::issued_ms;
use crate::model::time::LEAD_MS_MAX;
use crate::model::{DAY_MS, HOUR_MS};

pub(super) fn set_tenant(draw: &Draw<'_>, Target { tenant, command_id, .. }: Target) -> Call {
    let quota = draw.maybe(85, || tenants::quota(draw, draw.state.usage_of(&tenant)));
    let rate = || draw.maybe(60, || draw.one_of(&[0, 1, 500, u64::MAX]));
    let rate_limit = draw.maybe(20, || wire::RateLimit { requests_per_s: rate(), bytes_per_s: rate() });
    call!(SetTenant { tenant, command_id, quota, rate_limit })
}

pub(super) fn delete_all(draw: &Draw<'_>, Target { tenant, bucket, command_id, .. }: Target) -> Call {
    match draw.draws.below(6) {
        0 => call!(DeleteTenant { tenant, command_id }),
        1..3 => call!(BeginTask { kind: TaskKind::DeleteTenant, tenant, command_id }),
        _ => call!(BeginTask { kind: TaskKind::DeleteBucket, tenant, bucket, command_id }),
    }
}

pub(super) fn access_key(draw: &Draw<'_>, Target { tenant, command_id, .. }: Target) -> Call {
    let id = draw.key_id();
    let known = draw.state.keys.get(id);
    if draw.chance(if known.is_some() { 10 } else { 85 }) {
        return call!(AddAccessKey { key: new_key(draw, id, tenant), command_id });
    }
    if draw.chance(12) {
        return call!(DeleteAccessKey { id, command_id });
    }
    let limit = draw.maybe(50, || limit(draw, known.map_or(&[], |key| &key.losses), 60));
    let read_bytes_max = draw.maybe(30, || draw.one_of(&[0_u64, 1_000])).filter(|_| draw.state.level >= 5);
    call!(SetAccessKey {
        id,
        command_id,
        limit,
        read_bytes_max,
        is_suspended: draw.maybe(70, || draw.chance(20))
    })
}

pub(super) fn new_key(draw: &Draw<'_>, id: &str, tenant: String) -> wire::AccessKey {
    let grant = |right: Right| message!(Grant { rights: vec![i32::from(Right::Read), right.into()] });
    let grants = Vec::from_iter(
        (0..2).map(|_| grant(draw.one_of(&[Right::Write, Right::Lock, Right::Delete, Right::Bypass]))),
    );
    message!(AccessKey {
        id,
        tenant,
        grants,
        sealed_secret: super::keys::sealed(draw),
        expires_ms: draw.now_ms + 365 * DAY_MS
    })
}

pub(super) fn freeze_or_thaw(draw: &Draw<'_>, Target { tenant, command_id, .. }: Target) -> Call {
    let tenant = if !draw.is_live() && draw.chance(15) { String::new() } else { tenant };
    if draw.chance(30) { call!(Freeze { tenant, command_id }) } else { call!(Thaw { tenant, command_id }) }
}

pub(super) fn set_loss_rules(draw: &Draw<'_>, Target { tenant, command_id, .. }: Target) -> Call {
    let limit =
        draw.maybe(60, || limit(draw, draw.state.watches.get(&tenant).map_or(&[], |it| &it.losses), 5));
    let alarm_percent = draw.maybe(25, || draw.one_of(&[0_u32, 10, 50, 100, 200]));
    let clears = draw.maybe(40, || intruders::some_authors(draw, &tenant)).unwrap_or_default();
    call!(SetLossRules { tenant, command_id, limit, alarm_percent, clears, closes_alarm: draw.chance(25) })
}

/// A limit that the next few losses reach, or its removal.
fn limit(draw: &Draw<'_>, losses: &[wire::LossHour], suspends_percent: u32) -> wire::LossLimit {
    wire::LossLimit {
        versions: draw
            .maybe(40, || losses.iter().map(|hour| hour.versions).sum::<u64>() + draw.draws.below(5)),
        bytes: draw.maybe(30, || losses.iter().map(|hour| hour.bytes).sum::<u64>() + draw.draws.below(16)),
        suspends: draw.chance(suspends_percent),
    }
}

pub(super) fn undelete(draw: &Draw<'_>, target: Target) -> Call {
    let (id, Target { tenant, bucket, key, version, command_id, .. }) = (draw.row(&target).id, target);
    let deleted =
        draw.state.deleted.keys().filter(|path| path.2 == key && (path.1 == bucket || draw.chance(10)));
    let version = draw.any(deleted).filter(|_| draw.chance(75)).map_or(version, |path| path.3);
    let current = draw.state.find(id, &key, 0).map_or(0, |(name, _)| name.2);
    let replaces = if draw.chance(80) { current } else { draw.one_of(&[0, version]) };
    call!(Undelete {
        tenant,
        bucket,
        command_id,
        versions: vec![message!(Restorable { key, version, replaces })]
    })
}

/// Begins a restore, or pauses, resumes or cancels a task of the tenant.
pub(super) fn restore(draw: &Draw<'_>, Target { tenant, bucket, command_id, .. }: Target) -> Call {
    if let Some(task) =
        draw.any(draw.state.tasks.values().filter(|task| task.tenant == tenant && draw.chance(70)))
    {
        let state =
            draw.one_of(&[TaskState::Running, TaskState::Running, TaskState::Paused, TaskState::Cancelled]);
        return call!(SetTask { id: task.id, state, command_id });
    }
    let into = draw.maybe(15, || draw.one_of(&["copy-1", "copy-2", draw.one_of(draw.focus.buckets)]));
    let mut restore = message!(Restore {
        tenant,
        bucket: draw.maybe(if into.is_some() { 90 } else { 30 }, || bucket).unwrap_or_default(),
        as_of_ms: draw.past_ms(),
        removes_newer: draw.chance(if into.is_some() { 10 } else { 50 }),
        into: into.unwrap_or_default(),
        unlocks: draw.chance(50),
    });
    if draw.state.level >= 4 && !restore.bucket.is_empty() && draw.chance(30) {
        let key = draw.target().key;
        restore.is_key = draw.chance(50);
        restore.prefix = if restore.is_key { key } else { key.slice(..1) };
    }
    if draw.state.level >= 5 && draw.chance(if restore.into.is_empty() { 45 } else { 5 }) {
        restore.authors = intruders::some_authors(draw, &restore.tenant);
        restore.prepared_ms =
            draw.maybe(25, || draw.past_ms().min(draw.near(restore.as_of_ms))).unwrap_or_default();
        restore.undoes_edits = draw.chance(30);
    }
    call!(BeginRestore { restore, command_id })
}

/// Signs a new request. A few have the id of another request.
pub(super) fn request(draw: &Draw<'_>, target: Target) -> Call {
    let taken = draw.maybe(3, || draw.any(draw.state.requests.keys()).cloned()).flatten();
    let id = taken.unwrap_or_else(|| draw.id());
    let target = Target { command_id: Bytes::new(), ..target };
    let change = match draw.draws.below(if draw.is_live() { 10 } else { 17 }) {
        0..2 => Change::NeedsTwoPersons(draw.chance(55)),
        2 => Change::PurgeDeleted(wire::PurgeDeleted { tenant: target.tenant, until_ms: draw.past_ms() }),
        3..5 => revocation(draw),
        5..10 => signed_command(draw, target),
        _ => setting(draw),
    };
    call!(SignChange { request: wire::ChangeRequest { id, change: Some(change) }.encode_to_vec() })
}

fn signed_command(draw: &Draw<'_>, target: Target) -> Change {
    let kinds: [fn(&Draw<'_>, Target) -> Call; 5] =
        [tenants::set_lock, tenants::set_bucket_lock, access_key, restore, delete_all];
    match draw.one_of(&kinds)(draw, target.clone()) {
        Call::SetLock(set) => Change::SetLock(wire::SetLock { bypass: true, ..set }),
        Call::SetBucketLock(set) => Change::SetBucketLock(set),
        Call::AddAccessKey(add) => Change::AddAccessKey(add.key.unwrap_or_default()),
        Call::BeginRestore(begin) => Change::Restore(begin.restore.unwrap_or_default()),
        Call::DeleteTenant(delete) => Change::DeleteTenant(delete),
        Call::BeginTask(begin) if begin.kind() == wire::TaskKind::DeleteTenant => {
            Change::DeleteTenant(message!(DeleteTenant { tenant: target.tenant }))
        }
        Call::BeginTask(_) if draw.chance(50) => {
            Change::DeleteBucket(message!(DeleteBucket { tenant: target.tenant, bucket: target.bucket }))
        }
        _ => signed_command(draw, target),
    }
}

/// On the running cluster, two operators and the gateway keep their certificates.
fn revocation(draw: &Draw<'_>) -> Change {
    let place =
        if draw.is_live() { draw.one_of(&[3, 6, 8, 9]) } else { draw.draws.index(draw.certificates.len()) };
    let wire::Holder { identity, serial } = draw.certificates[place].clone();
    let until_ms = draw.near(draw.one_of(&[
        issued_ms(&serial),
        issued_ms(&serial),
        draw.now_ms,
        draw.now_ms + LEAD_MS_MAX,
    ]));
    if draw.chance(50) {
        Change::Revoke(serial)
    } else {
        Change::RevokeHolder(wire::RevokeHolder { identity, until_ms })
    }
}

/// A change that affects all tenants.
fn setting(draw: &Draw<'_>) -> Change {
    let (safeguards, held_ms) = (draw.state.safeguards(), draw.state.protection.held_back_ms);
    match draw.draws.below(14) {
        0..4 => Change::GraceMs(draw.one_of(&[
            0,
            draw.near(safeguards.grace_ms),
            draw.period_ms(),
            DAY_MS,
            7 * DAY_MS,
        ])),
        4 => Change::LongestRetentionMs(draw.one_of(&[draw.period_ms(), 400 * DAY_MS, 500 * DAY_MS])),
        5..7 => {
            Change::OnFullDisks(draw.one_of(&[OnFullDisks::RefuseWrites, OnFullDisks::PurgeEarly]).into())
        }
        7 => Change::NeedsGrants(draw.chance(50)),
        8..11 => Change::ReleaseTimeMs(draw.one_of(&[held_ms, held_ms, held_ms / 2, held_ms + 1])),
        11 => Change::SetTimeBackMs(draw.near(draw.now_ms - draw.one_of(&[2 * HOUR_MS, DAY_MS]))),
        12 => Change::AddMember(message!(AddMember { id: member(draw) })),
        _ => Change::RemoveMember(wire::RemoveMember { id: member(draw) }),
    }
}

fn member(draw: &Draw<'_>) -> u64 {
    draw.draws.between(90, 92)
}

/// Approves or rejects a request, which may have ended, or makes the change of the metadata servers that needs one.
pub(super) fn approve(draw: &Draw<'_>, target: Target) -> Call {
    let waiting = draw.any(draw.state.waiting()).filter(|_| draw.chance(75));
    let known = waiting.or_else(|| draw.any(draw.state.requests.values().rev().take(6)));
    match (draw.draws.below(20), known) {
        (0, _) if !draw.is_live() => call!(AddMember { id: member(draw) }),
        (1, _) if !draw.is_live() => call!(RemoveMember { id: member(draw) }),
        (2..6, Some(known)) => call!(RejectChange { number: known.number }),
        (_, Some(known)) => call!(SignChange { request: known.request.clone() }),
        (_, None) => request(draw, target),
    }
}
