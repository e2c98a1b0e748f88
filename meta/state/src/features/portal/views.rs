//! The answers to the queries of members. Each is made from the rows of the member's own tenant.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::limits::DAY_MS;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{self, PortalMember, PortalPeople, PortalRoster, PortalSession};
use proto::{TenantId, Timestamp};

use super::search::Search;
use super::sessions::{Visit, member_of};
use super::{PortalResult, authors, copies, events, rows, settled};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row, row};
use crate::features::portal::acts::{check_own_past, own_key};
use crate::features::portal::files::{begin_check, file_versions, plan_undelete};
use crate::features::portal::sessions::visit;
use crate::features::portal::usage::usage_by_day;
use crate::features::restore::plan_restore;
use crate::sites::SiteLayer;
use crate::tenants::list::list_buckets;
use crate::tenants::quota::Usage;
use crate::tenants::{access_keys, traffic};

const BUCKETS_PAGE: usize = 1_000;
const RESTORES_MAX: usize = 10;
const FULL_BUCKETS_MAX: usize = 10;
/// Members are told this long before and after an access key ends.
const KEY_NOTICE_MS: u64 = 30 * DAY_MS;

/// Answers a member's query at the leader's time `wall`, and adds the membership, so that the gateway can verify it.
///
/// # Errors
///
/// `InvalidRequest`; those of the store. A refusal of the member is in the reply.
pub fn read_portal(
    state: &SiteLayer,
    kv: &dyn KvRead,
    read: &wire::ReadPortal,
    wall: Timestamp,
) -> Result<wire::ReadPortalReply> {
    let (Some(session), Some(wire::PortalRequest { tenant, call: Some(call), .. })) =
        (&read.session, &read.request)
    else {
        return Err(invalid("the query has no session, or no call"));
    };
    let now = state.cluster_time().max(state.limit_time(wall));
    if matches!(call, Call::SignIn(_)) {
        return Ok(wire::ReadPortalReply {
            people: Some(memberships(kv, session, &read.invitation)?),
            reply: None,
        });
    }
    let mut people = PortalPeople::default();
    let answer = visit(state, kv, session, tenant, now).and_then(|visit| {
        people.members.push(visit.member.clone());
        visit.member.may(call, session)?;
        view(state, kv, visit, call, read.progress.clone(), now)
    });
    Ok(wire::ReadPortalReply { people: Some(people), reply: Some(settled(answer)?.into()) })
}

/// The memberships of an account, and the invitation with this id.
fn memberships(
    kv: &dyn KvRead,
    session: &PortalSession,
    invitation: &str,
) -> Result<PortalPeople, StorageError> {
    let mut people = PortalPeople::default();
    for_each_row(kv, t::PORTAL, rows::rosters(), |_, value| {
        let roster: PortalRoster = decode(t::PORTAL, value)?;
        people.members.extend(member_of(&roster, session));
        people.invitations.extend(roster.invitations.into_iter().find(|it| it.id == invitation));
        Ok(())
    })?;
    Ok(people)
}

/// Whether the bucket has used up nine tenths of its own quota.
fn is_nearly_full(bucket: &wire::BucketRow) -> bool {
    let used = Usage::of(bucket);
    let quota = bucket.quota.unwrap_or_default();
    let is_near = |used: u64, limit: Option<u64>| limit.is_some_and(|limit| used >= limit - limit / 10);
    is_near(used.bytes, quota.bytes) || is_near(used.objects, quota.objects)
}

fn view(
    state: &SiteLayer,
    kv: &dyn KvRead,
    Visit { roster, member, .. }: Visit,
    call: &Call,
    progress: Option<wire::RestoreProgress>,
    now: Timestamp,
) -> PortalResult<Answer> {
    let tenant = state.tenant(&roster.tenant)?;
    if call.level() > state.level() {
        return Err(wire::PortalRefusal::needs_level(call.level()).into());
    }
    Ok(match call {
        Call::Bucket(name) => {
            name.parse::<proto::BucketName>()?;
            let list = wire::ListBuckets { tenant: roster.tenant, bucket: name.clone() };
            Answer::Bucket(list_buckets(state, kv, &list)?.buckets.pop().unwrap_or_default())
        }
        Call::FindFiles(find) => Answer::Files(Search::of_words(find)?.run(state, kv, tenant)?),
        Call::SearchFiles(search) => Answer::Files(Search::of_stems(search)?.run(state, kv, tenant)?),
        Call::CopyVersion(copy) => Answer::Restorable(copies::plan_copy(state, kv, &tenant.name, copy)?),
        Call::Check(check) => Answer::Checked(begin_check(state, kv, tenant, check)?),
        Call::Authors(list) => Answer::Authors(authors::list_authors(state, kv, &tenant.name, &list.ids)?),
        Call::Changes(list) => Answer::Changes(authors::list_changes(state, kv, &tenant.name, list)?),
        Call::Losses(_) => Answer::Losses(authors::losses(state, kv, tenant, now)?),
        Call::Traffic(get) => {
            let own = wire::GetTraffic { tenant: tenant.name.clone(), ..get.clone() };
            Answer::Traffic(traffic::get(state, kv, &own, now)?)
        }
        Call::PreviewUndo(undo) => {
            let restore = Some(authors::restore_for(state, kv, &tenant.name, undo)?);
            Answer::Preview(plan_restore(state, kv, wire::PlanRestore { restore, progress }, now)?)
        }
        Call::Versions(list) => Answer::Versions(file_versions(state, kv, tenant, list)?),
        Call::PreviewUndelete(undelete) | Call::Undelete(undelete) => {
            Answer::Restorable(plan_undelete(state, kv, tenant, undelete)?)
        }
        Call::Overview(_) => Answer::Overview(overview(state, tenant, member, now.as_millis())),
        Call::Usage(_) | Call::ExportUsage(_) => Answer::Usage(usage_by_day(state, kv, tenant, now)?),
        Call::Buckets(list) => Answer::Buckets(own_buckets(state, kv, tenant, &list.after)?),
        Call::Keys(_) => {
            let mut keys = access_keys::list(state, &wire::ListAccessKeys { tenant: roster.tenant })?.keys;
            for key in &mut keys {
                key.losses.clear();
                key.reads.clear();
            }
            Answer::Keys(wire::PortalKeys { keys, origins: roster.keys })
        }
        Call::People(_) => {
            let PortalRoster { mut members, mut invitations, .. } = roster;
            members.iter_mut().for_each(|member| member.proof.clear());
            invitations.iter_mut().for_each(|invitation| invitation.proof.clear());
            Answer::People(PortalPeople { members, invitations })
        }
        Call::History(list) => Answer::History(events::history(kv, tenant, list.before)?),
        Call::Restores(_) => Answer::Restores(own_restores(state, tenant)),
        Call::PreviewRestore(restore) => {
            check_own_past(state, &tenant.name, restore.as_of_ms)?;
            let plan = wire::PlanRestore { restore: Some(restore.of(&tenant.name, state.level())), progress };
            Answer::Preview(plan_restore(state, kv, plan, now)?)
        }
        Call::Invite(invite) if invite.role().level() > state.level() => {
            return Err(wire::PortalRefusal::needs_level(invite.role().level()).into());
        }
        Call::ReplaceKey(wire::PortalReplaceKey { id, .. })
        | Call::BindKey(wire::PortalBindKey { id, .. })
            if own_key(state, &tenant.name, id)?.suspended_ms != 0 =>
        {
            return Err(wire::PortalProblem::Forbidden
                .because("the access key is suspended: ask an operator")
                .into());
        }
        _ => Answer::Done(wire::PortalEmpty {}),
    })
}

fn overview(
    state: &SiteLayer,
    tenant: &wire::TenantRow,
    member: PortalMember,
    now_ms: u64,
) -> wire::PortalOverview {
    let keys = state.access_key_rows().values().filter(|key| key.tenant == tenant.name);
    let ends = |key: &wire::AccessKey| key.expires_ms != 0 && key.expires_ms.abs_diff(now_ms) < KEY_NOTICE_MS;
    let notices = keys.filter(|key| key.suspended_ms != 0 || ends(key)).cloned().map(|key| {
        let wire::AccessKey { id, tenant, description, expires_ms, suspended_ms, .. } = key;
        wire::KeyNotice { id, tenant, description, expires_ms, suspended_ms }
    });
    // A bucket that the vault lacks had nothing to copy before it was created.
    let oldest_point = state.vault_points(&tenant.name).map(|points| {
        let point_ms = |(bucket, point_ms): (String, u64)| {
            point_ms.max(state.bucket(&tenant.name, &bucket).map_or(0, |row| row.created_ms))
        };
        points.into_iter().map(point_ms).min().unwrap_or_default()
    });
    let full = state.buckets_of(TenantId(tenant.id)).filter(|bucket| is_nearly_full(bucket));
    wire::PortalOverview {
        tenant: Some(wire::Tenant {
            ledger: state.ledger_status(&tenant.name),
            ..state.describe_tenant(tenant)
        }),
        key_notices: notices.collect(),
        vault_point_ms: oldest_point,
        now_ms,
        grace_ms: state.safeguards().grace_ms,
        member: Some(PortalMember { proof: Bytes::new(), ..member }),
        level: state.level().number(),
        // Only the leader knows the free space.
        refuses_puts: false,
        full_buckets: full.take(FULL_BUCKETS_MAX).map(|bucket| bucket.name.clone()).collect(),
    }
}

/// The name of one bucket for each profile of a tenant.
pub fn bucket_of_each_profile(state: &SiteLayer, tenant: &str) -> Vec<String> {
    let buckets = state.tenant(tenant).into_iter().flat_map(|row| state.buckets_of(TenantId(row.id)));
    let by_profile: BTreeMap<_, _> = buckets.map(|bucket| (bucket.profile, &bucket.name)).collect();
    by_profile.into_values().cloned().collect()
}

fn own_buckets(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &wire::TenantRow,
    after: &str,
) -> Result<wire::PortalBuckets> {
    let (points, must_encrypt) =
        (state.vault_points(&tenant.name), state.describe_tenant(tenant).requires_encryption);
    let mut rest = state.buckets_of(TenantId(tenant.id)).filter(|bucket| bucket.name.as_str() > after);
    let mut page = wire::PortalBuckets::default();
    for bucket in rest.by_ref().take(BUCKETS_PAGE) {
        let wire::BucketSettings { expiry, encrypts, .. } =
            row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.id))?.unwrap_or_default();
        page.buckets.push(wire::PortalBucket {
            bucket: Some(wire::Bucket {
                encrypts: encrypts || must_encrypt,
                ..state.describe_publicity(kv, bucket)?
            }),
            expiry_rules: u32::try_from(expiry.len()).unwrap_or(u32::MAX),
            vault_point_ms: points
                .as_ref()
                .map(|points| points.get(&bucket.name).copied().unwrap_or_default()),
        });
        page.next.clone_from(&bucket.name);
    }
    if rest.next().is_none() {
        page.next.clear();
    }
    Ok(page)
}

fn own_restores(state: &SiteLayer, tenant: &wire::TenantRow) -> wire::PortalRestores {
    let is_own = |task: &&wire::Task| {
        task.kind() == wire::TaskKind::Restore
            && task.tenant == tenant.name
            && task.created_ms >= tenant.created_ms
    };
    let mut tasks: Vec<_> = state.task_rows().all().filter(is_own).cloned().collect();
    tasks.sort_by_key(|task| std::cmp::Reverse(task.id));
    tasks.truncate(RESTORES_MAX);
    wire::PortalRestores { tasks }
}
