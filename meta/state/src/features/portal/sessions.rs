//! Sign-in and sign-out. The row of a session is keyed by its ID token, so a token works once on all gateways together.

use env::{KvRead, Order};
use proto::Timestamp;
use proto::portal::{CLOCK_LEAD_MS_MAX, FIELD_BYTES_MAX, TICKET_MS, token_age_ms_max};
use proto::wire::{
    PortalAct, PortalMember, PortalProblem, PortalRefusal, PortalRoster, PortalSession, PortalSessionRow,
};

use super::events::Entry;
use super::{PortalResult, roster, rows};
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::features::portal::events::record_in_portal;
use crate::sites::SiteLayer;

/// Each member has a count of their own, so a stolen account cannot lock the others out.
const SIGN_INS_PER_DAY: u32 = 200;

/// A member in a valid session.
pub(super) struct Visit {
    pub(super) row: PortalSessionRow,
    pub(super) roster: PortalRoster,
    pub(super) member: PortalMember,
}

pub(super) fn visit(
    state: &SiteLayer,
    kv: &dyn KvRead,
    session: &PortalSession,
    tenant: &str,
    now: Timestamp,
) -> PortalResult<Visit> {
    let row = open_session(kv, session, now)?;
    let roster = roster::read(state, kv, tenant, now)?.filter(|roster| row.tenants.contains(&roster.tenant));
    let roster = roster.ok_or_else(PortalRefusal::not_a_member)?;
    if row.began_ms <= roster.revoked_ms {
        return Err(PortalRefusal::ticket_ended().into());
    }
    let member = member_of(&roster, session).ok_or_else(PortalRefusal::not_a_member)?;
    // A new invitation does not revive or promote an older ticket.
    if row.began_ms < member.joined_ms && member.joined_ms <= now.as_millis() {
        return Err(PortalRefusal::ticket_ended().into());
    }
    Ok(Visit { row, roster, member })
}

/// Changes nothing unless the whole sign-in succeeds.
pub(super) fn sign_in(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    session: &PortalSession,
    act: &PortalAct,
) -> PortalResult<()> {
    let now_ms = tx.now.as_millis();
    session.check_new(now_ms, state.level())?;
    if tx.get(t::PORTAL, &rows::session(session))?.is_some() {
        return Err(PortalProblem::BadToken.because("the ID token was used already: sign in again").into());
    }
    if act.tenants.is_empty() || !act.tenants.is_sorted_by(|one, next| one < next) {
        return Err(PortalRefusal::not_a_member().into());
    }
    let mut entered = Vec::new();
    for tenant in &act.tenants {
        let mut roster =
            roster::read(state, &tx.view(), tenant, tx.now)?.ok_or_else(PortalRefusal::not_a_member)?;
        let joins = act.joins.as_ref().filter(|member| member.tenant == *tenant);
        joins.map_or(Ok(()), |member| join(&mut roster, session, member, now_ms))?;
        entered.push((enter(&mut roster, session, now_ms)?, roster, joins.is_some()));
    }
    for (member, mut roster, has_joined) in entered {
        if has_joined {
            let entry = Entry::new("join", &member.name, format!("as {}", member.role().name()));
            record_in_portal(state, tx, &mut roster, Some(&member), entry)?;
        }
        let detail = if session.has_second_factor { "with a second factor" } else { "" };
        record_in_portal(state, tx, &mut roster, Some(&member), Entry::new("sign-in", "", detail))?;
    }
    // This long after the issue of an ID token, the token and its ticket have both ended.
    let kept_ms = token_age_ms_max(state.level()) + CLOCK_LEAD_MS_MAX + TICKET_MS;
    rows::drop_old(tx, &rows::sessions(), Order::Ascending, |row: PortalSessionRow| {
        row.session.unwrap_or_default().issued_ms.saturating_add(kept_ms) < now_ms
    })?;
    // A sign-in names no tenant. The first one of which the person is a member pays for the session and for the reply.
    tx.payer = act.tenants.first().map_or(0, |tenant| state.payer_named(tenant));
    let row = PortalSessionRow {
        session: Some(session.clone()),
        tenants: act.tenants.clone(),
        began_ms: now_ms,
        payer: tx.payer,
        ..Default::default()
    };
    tx.put(t::PORTAL, rows::session(session), &row);
    Ok(())
}

pub(super) fn sign_out(state: &mut SiteLayer, tx: &mut Tx<'_>, session: &PortalSession) -> PortalResult<()> {
    let row = open_session(&tx.view(), session, tx.now)?;
    for tenant in &row.tenants {
        if let Some(mut roster) = roster::read(state, &tx.view(), tenant, tx.now)?
            && let Some(member) = member_of(&roster, session)
        {
            record_in_portal(state, tx, &mut roster, Some(&member), Entry::new("sign-out", "", ""))?;
        }
    }
    // The payer of the session also pays for the reply.
    tx.payer = row.payer;
    tx.put(t::PORTAL, rows::session(session), &PortalSessionRow { has_ended: true, ..row });
    Ok(())
}

pub(super) fn member_of(roster: &PortalRoster, session: &PortalSession) -> Option<PortalMember> {
    roster.members.iter().find(|member| member.account == session.account).cloned()
}

fn open_session(kv: &dyn KvRead, session: &PortalSession, now: Timestamp) -> PortalResult<PortalSessionRow> {
    let found: Option<PortalSessionRow> = row(kv, t::PORTAL, &rows::session(session))?;
    let is_open = |row: &PortalSessionRow| {
        !row.has_ended && row.session.as_ref() == Some(session) && now.as_millis() < session.expires_ms
    };
    Ok(found.filter(is_open).ok_or_else(PortalRefusal::ticket_ended)?)
}

/// Turns an invitation into a membership. A member can accept only an invitation to a higher role.
fn join(
    roster: &mut PortalRoster,
    session: &PortalSession,
    asked: &PortalMember,
    now_ms: u64,
) -> Result<(), PortalRefusal> {
    let invitation = roster
        .invitations
        .iter()
        .find(|it| it.id == asked.id && asked.proof.len().max(asked.email.len()) <= FIELD_BYTES_MAX);
    let member = invitation.ok_or_else(PortalRefusal::bad_invitation)?.accepted_by(session.account.clone());
    if let Some(earlier) = member_of(roster, session) {
        if earlier.role().includes(member.role()) {
            return Err(PortalProblem::AlreadyExists
                .because("this account is a member already: sign in without the invitation"));
        }
        roster.members.retain(|it| it.id != earlier.id);
    }
    roster::remove(roster, &member.id)?;
    roster.members.push(PortalMember {
        joined_ms: now_ms,
        proof: asked.proof.clone(),
        email: asked.email.clone(),
        ..member
    });
    Ok(())
}

/// Counts the sign-in of a member.
fn enter(
    roster: &mut PortalRoster,
    session: &PortalSession,
    now_ms: u64,
) -> Result<PortalMember, PortalRefusal> {
    let member = roster.members.iter_mut().find(|member| member.account == session.account);
    let member = member.ok_or_else(PortalRefusal::not_a_member)?;
    if session.issued_ms <= roster.revoked_ms {
        return Err(PortalProblem::BadToken.because("the ID token is older than a revocation: sign in again"));
    }
    if member.sign_ins >= SIGN_INS_PER_DAY {
        return Err(PortalProblem::RateLimited.because(format!(
            "this account has signed in {SIGN_INS_PER_DAY} times today: wait until midnight UTC"
        )));
    }
    (member.sign_ins, member.signed_in_ms) = (member.sign_ins + 1, now_ms);
    Ok(member.clone())
}
