//! The changes that members make. Each becomes a fixed command for the member's own tenant, so no request can name another
//! tenant, a quota, a limit or a lock.

use proto::TenantId;
use proto::portal::check_key;
use proto::text::quoted;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::wire::portal_request::Call;
use proto::wire::{
    self, PortalAct, PortalMember, PortalProblem, PortalRefusal, PortalRole, PortalRoster, PortalSession,
    Right,
};

use super::events::Entry;
use super::sessions::Visit;
use super::{PortalResult, authors, buckets, copies, roster, rows, settled};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::features::portal::buckets::{check_bucket_count, create_own_bucket, set_own_bucket};
use crate::features::portal::events::record_in_portal;
use crate::features::portal::files::undelete_for_member;
use crate::features::portal::sessions::{sign_in, sign_out, visit};
use crate::features::restore;
use crate::sites::SiteLayer;
use crate::tenants::quota::Usage;

/// The acts of one member, refused ones included. This bounds the member's records in the audit log.
const ACTS_PER_DAY: u32 = 500;
/// The invitations of one tenant. Each new member has new counts, so this bounds the tenant's records.
const INVITATIONS_PER_DAY: u32 = 200;
/// The portal adds no access key to a tenant that has this many.
const KEYS_MAX: usize = 200;

pub(crate) fn portal_act(state: &mut SiteLayer, tx: &mut Tx<'_>, mut act: PortalAct) -> Result<Outcome> {
    if let Some(invitation) = &mut act.invitation {
        roster::drop_later_role(&mut invitation.role, state.level());
    }
    if let Some(wire::PortalRequest { call: Some(Call::Invite(invite)), .. }) = &mut act.request {
        roster::drop_later_role(&mut invite.role, state.level());
    }
    let (Some(session), Some(request)) = (&act.session, &act.request) else {
        return Err(invalid("the command has no session, or no request"));
    };
    let rows_before = tx.rows_written;
    let done = match &request.call {
        Some(Call::SignIn(_)) => sign_in(state, tx, session, &act),
        Some(Call::SignOut(_)) => sign_out(state, tx, session),
        Some(call) => act_of_member(state, tx, session, request, call, &act),
        None => return Err(invalid("the request has no call")),
    };
    let refusal = settled(done)?.err();
    // No tenant could pay for the stored refusal of a person who is no member. Like other refusals, it has changed nothing.
    tx.needs_no_stored_reply = refusal.is_some() && tx.rows_written == rows_before;
    Ok(Outcome::PortalAct(wire::PortalActReply { refusal }))
}

/// Admits the act, carries it out, and records it or its refusal.
fn act_of_member(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    session: &PortalSession,
    request: &wire::PortalRequest,
    call: &Call,
    act: &PortalAct,
) -> PortalResult<()> {
    let Visit { mut row, mut roster, member } = visit(state, &tx.view(), session, &request.tenant, tx.now)?;
    // Nothing stands in the way of a freeze. It can happen only once for each thaw.
    if !matches!(call, Call::Freeze(_)) || state.is_frozen(&roster.tenant) {
        if row.form_ids.contains(&request.form_id) {
            return Err(PortalProblem::Repeated
                .because("this form was sent already, and its change was made")
                .into());
        }
        if member.acts >= ACTS_PER_DAY {
            let sentence =
                format!("this account has asked for {ACTS_PER_DAY} changes today: wait until midnight UTC");
            return Err(PortalProblem::RateLimited.because(sentence).into());
        }
    }
    roster.members.iter_mut().filter(|it| it.id == member.id).for_each(|it| it.acts += 1);
    let entry = match call {
        Call::StartUndo(undo) => Entry::new(
            call.name(),
            &undo.bucket,
            authors::describe_undo(state, &tx.view(), &roster.tenant, undo)?,
        ),
        _ => describe(&roster, call, act),
    };

    tx.person = format!("{} in the portal", quoted(&member.name));
    let done = match member.may(call, session) {
        Ok(()) => settled(carry_out_act(state, tx, &mut roster, &member, call, act))?,
        refused => refused,
    };
    tx.person.clear();

    let problem = done.as_ref().err().map(PortalRefusal::problem);
    record_in_portal(state, tx, &mut roster, Some(&member), Entry { problem, ..entry })?;
    if done.is_ok() && request.form_id != 0 {
        row.form_ids.push(request.form_id);
        tx.put(t::PORTAL, rows::session(session), &row);
    }
    Ok(done?)
}

fn carry_out_act(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    roster: &mut PortalRoster,
    member: &PortalMember,
    call: &Call,
    act: &PortalAct,
) -> PortalResult<()> {
    let tenant = roster.tenant.clone();
    let person = member.name.as_str();
    let action = match call {
        Call::Freeze(_) => Action::Freeze(wire::Freeze { tenant, ..Default::default() }),
        Call::CreateBucket(create) => return create_own_bucket(state, tx, &tenant, create, &act.profile),
        Call::EnableVersioning(bucket) => buckets::versioning(&tenant, bucket),
        Call::SetBucket(set) => return set_own_bucket(state, tx, &tenant, set, act),
        Call::DeleteBucket(bucket) => {
            check_no_restore(state, &tenant)?;
            check_needs_no_approval(state, &tenant, bucket)?;
            Action::DeleteBucket(wire::DeleteBucket { tenant, bucket: bucket.clone(), ..Default::default() })
        }
        Call::Undelete(asked) => {
            return undelete_for_member(state, tx, &tenant, member.role(), asked, &act.versions);
        }
        Call::CopyVersion(asked) => {
            return copies::copy_version(state, tx, &tenant, member.role(), asked, &act.versions);
        }
        Call::SetRoutine(set) => Action::SetBucket(wire::SetBucket {
            tenant,
            bucket: set.bucket.clone(),
            routine: Some(set.routine.unwrap_or_default()),
            ..Default::default()
        }),
        Call::StartUndo(undo) => {
            let own = authors::restore_for(state, &tx.view(), &tenant, undo)?;
            check_own_restore(state, &tenant, &own, undo.bytes_total)?;
            Action::BeginRestore(wire::BeginRestore {
                restore: Some(own),
                versions_total: undo.versions_total,
                bytes_total: undo.bytes_total,
                ..Default::default()
            })
        }
        Call::CreateKey(_) => return add_own_key(state, tx, roster, person, act, None),
        Call::ReplaceKey(wire::PortalReplaceKey { id, .. })
        | Call::BindKey(wire::PortalBindKey { id, .. }) => {
            return add_own_key(state, tx, roster, person, act, Some(id));
        }
        Call::RemoveKey(id) => {
            own_key(state, &tenant, id)?;
            Action::DeleteAccessKey(wire::DeleteAccessKey { id: id.clone(), ..Default::default() })
        }
        Call::Invite(_) => return Ok(invite(state, tx, roster, person, act)?),
        Call::RemovePerson(id) => return Ok(remove_person(roster, id)?),
        Call::StartRestore(restore) => {
            if state.level() >= proto::Level::HISTORIES {
                check_own_past(state, &tenant, restore.as_of_ms)?;
            }
            let own = restore.of(&tenant, state.level());
            check_own_restore(state, &tenant, &own, restore.bytes_total)?;
            Action::BeginRestore(wire::BeginRestore {
                restore: Some(own),
                versions_total: restore.versions_total,
                bytes_total: restore.bytes_total,
                ..Default::default()
            })
        }
        Call::ExportUsage(_) => return Ok(()),
        _ => return Err(PortalProblem::Invalid.because("the call is not a change").into()),
    };
    Ok(run_command(state, tx, action)?)
}

/// A bucket that is made again has lost its default retention. So under the two-person rule, no single person deletes a bucket
/// with object lock, not even an empty one.
fn check_needs_no_approval(state: &SiteLayer, tenant: &str, bucket: &str) -> Result<(), PortalRefusal> {
    let needs_two_persons =
        state.level() >= proto::Level::RULES_FOR_ALL && state.safeguards().needs_two_persons;
    if needs_two_persons && state.has_object_lock(tenant, bucket) {
        return Err(
            PortalProblem::Forbidden.because("deleting a bucket with object lock takes two operators")
        );
    }
    Ok(())
}

/// Carries out one of the few commands that the portal may cause. It passes the same guards as a client's command.
pub(super) fn run_command(state: &mut SiteLayer, tx: &mut Tx<'_>, action: Action) -> Result<()> {
    state.check_phase(&action)?;
    let watch = state.begin_watch(tx, &action)?;
    match action {
        Action::Freeze(freeze) => state.freeze(tx, freeze)?,
        Action::CreateBucket(create) => state.create_bucket(tx, create)?,
        Action::SetBucket(set) => state.set_bucket(tx, set)?,
        Action::SetBucketLock(set) => state.set_bucket_lock(tx, set)?,
        Action::DeleteBucket(delete) => state.delete_bucket(tx, delete)?,
        Action::AddAccessKey(add) => state.add_access_key(tx, add)?,
        Action::DeleteAccessKey(delete) => state.delete_access_key(tx, delete)?,
        Action::BeginRestore(begin) => restore::begin_restore(state, tx, begin)?,
        other => return Err(invalid(format!("the portal cannot send the command {}", other.name()))),
    };
    state.end_watch(tx, watch)
}

pub(super) fn own_key<'a>(
    state: &'a SiteLayer,
    tenant: &str,
    id: &str,
) -> Result<&'a wire::AccessKey, PortalRefusal> {
    state.access_key_rows().get(id).filter(|key| key.tenant == tenant).ok_or_else(PortalRefusal::no_such_key)
}

/// Only the replacement of an operator's valid key may configure buckets. A replacement keeps the limits and their counts, and
/// is bound to networks if the old key is.
fn add_own_key(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    roster: &mut PortalRoster,
    person: &str,
    act: &PortalAct,
    replaces: Option<&str>,
) -> PortalResult<()> {
    let (key, tenant) = (act.key.clone().unwrap_or_default(), &roster.tenant);
    let old = replaces.map(|id| own_key(state, tenant, id).cloned()).transpose()?;
    check_key(&key, tx.now.as_millis())?;
    let configures =
        key.grants.iter().any(|it| it.prefix.is_empty() && it.rights.contains(&Right::Configure.into()));
    let is_allowed = old.as_ref().map_or(!configures, |old| {
        let has_ended = (1..=tx.now.as_millis()).contains(&old.expires_ms);
        // Members cannot make a key that configures buckets, so they cannot move one to other networks either.
        let keeps_binding = old.networks.is_empty()
            || old.networks == key.networks
            || (!configures && !key.networks.is_empty());
        old.grants == key.grants && keeps_binding && old.suspended_ms == 0 && !(configures && has_ended)
    });
    if !is_allowed || key.tenant != *tenant {
        return Err(PortalProblem::Forbidden.because("only operators make such an access key").into());
    }
    for grant in key.grants.iter().filter(|grant| old.is_none() && !grant.bucket.is_empty()) {
        state.bucket(tenant, &grant.bucket)?;
    }
    if state.access_key_rows().values().filter(|key| key.tenant == *tenant).count() >= KEYS_MAX {
        let sentence = format!("the tenant has {KEYS_MAX} access keys: remove one first");
        return Err(PortalProblem::LimitReached.because(sentence).into());
    }
    let id = key.id.clone();
    run_command(
        state,
        tx,
        Action::AddAccessKey(wire::AddAccessKey { key: Some(key), ..Default::default() }),
    )?;
    let old = old.unwrap_or_default();
    state.change_access_key(tx, &id, |key| {
        (key.limit, key.losses) = (old.limit, old.losses);
        (key.read_bytes_max, key.reads) = (old.read_bytes_max, old.reads);
    });
    let (created_by, created_ms) = (person.to_owned(), tx.now.as_millis());
    roster.keys.push(wire::PortalKeyOrigin { id, created_by, created_ms, replaces: old.id });
    Ok(())
}

/// The deleted versions of a removed tenant lie under its name. Only an operator may give them to a later tenant.
pub(super) fn check_own_past(state: &SiteLayer, tenant: &str, as_of_ms: u64) -> Result<(), PortalRefusal> {
    if as_of_ms < own_past_ms(state, tenant)? {
        return Err(PortalProblem::Forbidden
            .because("the tenant did not exist at that time: choose a later time, or ask an operator"));
    }
    Ok(())
}

/// The time until which the rows under the tenant's name may be those of a removed tenant; 0 if there are no such rows.
pub(super) fn own_past_ms(state: &SiteLayer, tenant: &str) -> Result<u64, PortalRefusal> {
    let created_ms = state.tenant(tenant)?.created_ms;
    let has_predecessor =
        state.ledger(tenant).is_some_and(|ledger| ledger.row_bytes > 0 && ledger.oldest_ms <= created_ms);
    Ok(if has_predecessor { created_ms } else { 0 })
}

pub(super) fn check_no_restore(state: &SiteLayer, tenant: &str) -> Result<(), PortalRefusal> {
    if state.restore_of(tenant).is_some() {
        return Err(PortalProblem::RestoreRunning.because("a restore is under way: wait until it has ended"));
    }
    Ok(())
}

/// No limit stops a restore. So a restore in place needs a freeze, which keeps all replaced versions until an operator has
/// looked. A copy needs room for the bytes of its preview, and fails at the quota. Below level 4, no quota stops it, so it
/// needs room for the present objects of its bucket.
fn check_own_restore(
    state: &SiteLayer,
    tenant: &str,
    restore: &wire::Restore,
    planned_bytes: u64,
) -> Result<(), PortalRefusal> {
    check_no_restore(state, tenant)?;
    if restore.into.is_empty() {
        let sentence =
            "a restore in place needs a frozen tenant: freeze it first, or restore into a new bucket";
        return if state.is_frozen(tenant) {
            Ok(())
        } else {
            Err(PortalProblem::NotFrozen.because(sentence))
        };
    }
    check_bucket_count(state, tenant)?;
    let (row, source) = (state.tenant(tenant)?, state.bucket(tenant, &restore.bucket));
    let present =
        source.map_or(Usage::default(), |it| Usage { objects: it.objects, ..Usage::part(it.bytes) });
    let copy =
        if state.level() >= proto::Level::SELF_SERVICE { Usage::object(planned_bytes) } else { present };
    let after = state.usage_by_tenant().get(&TenantId(row.id)).copied().unwrap_or_default().plus(copy);
    let wire::Quota { bytes, objects } = row.quota.unwrap_or_default();
    if bytes.is_some_and(|most| after.bytes > most) || objects.is_some_and(|most| after.objects > most) {
        return Err(PortalProblem::LimitReached.because(
            "the quota has no room for a copy of the bucket: restore in place, or ask an operator",
        ));
    }
    Ok(())
}

fn invite(
    state: &SiteLayer,
    tx: &Tx<'_>,
    roster: &mut PortalRoster,
    person: &str,
    act: &PortalAct,
) -> Result<(), PortalRefusal> {
    if roster.invited >= INVITATIONS_PER_DAY {
        return Err(PortalProblem::RateLimited.because(format!(
            "the tenant has invited {INVITATIONS_PER_DAY} people today: wait until midnight UTC"
        )));
    }
    roster::invite(roster, act.invitation.clone().unwrap_or_default(), person, tx.now, state.level())?;
    roster.invited += 1;
    Ok(())
}

fn remove_person(roster: &mut PortalRoster, id: &str) -> Result<(), PortalRefusal> {
    if !roster.members.iter().any(|member| member.id != id && member.role() == PortalRole::Administrator) {
        return Err(PortalProblem::LastAdministrator
            .because("the tenant needs an administrator: invite another one first"));
    }
    roster::remove(roster, id)
}

/// The entry names the values that are stored, even if the request has other ones.
fn describe(roster: &PortalRoster, call: &Call, act: &PortalAct) -> Entry {
    let key = act.key.as_ref().map(ToString::to_string).unwrap_or_default();
    let (target, detail) = match call {
        Call::CreateBucket(create) if create.with_lock => {
            (create.name.as_str(), "with object lock".to_owned())
        }
        Call::CreateBucket(create) if create.is_versioned => {
            (create.name.as_str(), "with versioning".to_owned())
        }
        Call::CreateBucket(wire::PortalCreateBucket { name, .. })
        | Call::EnableVersioning(name)
        | Call::DeleteBucket(name)
        | Call::RemoveKey(name) => (name.as_str(), String::new()),
        Call::SetBucket(set) => (set.name.as_str(), buckets::describe(set, act)),
        Call::Undelete(undelete) => {
            let path = format!("{}/{}", undelete.bucket, String::from_utf8_lossy(&undelete.path));
            let [first, last] = [act.versions.first(), act.versions.last()]
                .map(|it| quoted(it.map_or(&[][..], |it| &it.key)));
            return Entry::new(
                call.name(),
                &path,
                format!("keys {}, first {first}, last {last}", act.versions.len()),
            );
        }
        Call::CopyVersion(copy) => {
            let path = format!("{}/{}", copy.bucket, String::from_utf8_lossy(&copy.key));
            let name = quoted(act.versions.first().map_or(&[][..], |it| &it.key));
            return Entry::new(call.name(), &path, format!("version {}, as {name}", copy.version));
        }
        Call::SetRoutine(set) => (set.bucket.as_str(), set.routine.unwrap_or_default().to_string()),
        Call::CreateKey(_) => (act.key.as_ref().map_or("", |key| &key.id), key),
        Call::ReplaceKey(wire::PortalReplaceKey { id, .. })
        | Call::BindKey(wire::PortalBindKey { id, .. }) => (id.as_str(), key),
        Call::Invite(asked) => match &act.invitation {
            Some(invitation) => return Entry::of_invitation(invitation),
            None => (asked.name.as_str(), format!("as {}", asked.role().name())),
        },
        Call::RemovePerson(id) => return Entry::of_removal(roster, id),
        Call::StartRestore(restore) => {
            (restore.bucket.as_str(), restore.of(&roster.tenant, proto::Level::PORTAL).to_string())
        }
        _ => ("", String::new()),
    };
    Entry::new(call.name(), target, detail)
}
