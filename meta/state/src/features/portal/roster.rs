//! The roster of a tenant: one row with its members, its invitations, and the origins of its access keys.

use env::{KvRead, StorageError};
use proto::limits::DAY_MS;
use proto::portal::{CLOCK_LEAD_MS_MAX, FIELD_BYTES_MAX, INVITATION_MS, check_new_name, check_person};
use proto::wire::{PortalInvitation, PortalProblem, PortalRefusal, PortalRole, PortalRoster};
use proto::{Level, Timestamp};

use super::rows;
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::sites::SiteLayer;

/// Members and open invitations of one tenant.
const PEOPLE_MAX: usize = 100;

/// The roster of a tenant that uses the portal.
pub(super) fn read(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &str,
    now: Timestamp,
) -> Result<Option<PortalRoster>, StorageError> {
    Ok(row(kv, t::PORTAL, &rows::roster(tenant))?.map(|roster| up_to_date(state, roster, now)))
}

/// Leaves out expired invitations, removed access keys, and the counts of an earlier day.
pub(super) fn up_to_date(state: &SiteLayer, mut roster: PortalRoster, now: Timestamp) -> PortalRoster {
    roster.invitations.retain(|invitation| now.as_millis() < invitation.expires_ms);
    roster.keys.retain(|origin| {
        let key = state.access_key_rows().get(&origin.id);
        key.is_some_and(|key| key.tenant == roster.tenant && key.created_ms == origin.created_ms)
    });
    let day = now.as_millis() / DAY_MS;
    if roster.day != day {
        (roster.day, roster.invited, roster.outside_events) = (day, 0, 0);
        roster.members.iter_mut().for_each(|member| (member.sign_ins, member.acts) = (0, 0));
    }
    roster
}

/// Removes the people, the history and the usage of a tenant, so that a later tenant of this name inherits nothing.
pub(super) fn forget_roster(state: &SiteLayer, tx: &mut Tx<'_>, tenant: &str) -> Result<(), StorageError> {
    if state.level() < Level::PORTAL || tx.get(t::PORTAL, &rows::roster(tenant))?.is_none() {
        return Ok(());
    }
    tx.delete(t::PORTAL, rows::roster(tenant));
    for range in [rows::events(tenant), rows::samples(tenant)] {
        for (key, _) in tx.scan(t::PORTAL, &range, usize::MAX)? {
            tx.delete(t::PORTAL, key);
        }
    }
    Ok(())
}

pub(super) fn put(tx: &mut Tx<'_>, roster: &PortalRoster) {
    tx.put(t::PORTAL, rows::roster(&roster.tenant), roster);
}

/// The name of a member, or of an invited person.
pub(super) fn name_of<'a>(roster: &'a PortalRoster, id: &str) -> Option<&'a str> {
    let members = roster.members.iter().map(|it| (&it.id, it.name.as_str()));
    let mut all = members.chain(roster.invitations.iter().map(|it| (&it.id, it.name.as_str())));
    all.find_map(|(own, name)| (own == id).then_some(name))
}

/// A leader of an earlier release proposes a role that it does not know, and refuses it as missing. All servers must write the same
/// record of that refusal. So an invitation does not raise the level of its command, which would be refused with another code.
pub(super) fn drop_later_role(role: &mut i32, level: Level) {
    if *role == i32::from(PortalRole::Restorer) && level < PortalRole::Restorer.level() {
        *role = PortalRole::Unspecified.into();
    }
}

/// Checks that the roster can take another person.
pub(super) fn check_new(
    roster: &PortalRoster,
    id: &str,
    name: &str,
    role: PortalRole,
    proof: &[u8],
) -> Result<(), PortalRefusal> {
    check_person(name, role)?;
    if id.is_empty() || id.len().max(proof.len()) > FIELD_BYTES_MAX || name_of(roster, id).is_some() {
        return Err(PortalProblem::Invalid.because("the person's id or proof is not valid"));
    }
    if roster.members.len() + roster.invitations.len() >= PEOPLE_MAX {
        return Err(PortalProblem::LimitReached
            .because(format!("the tenant has {PEOPLE_MAX} members and invitations: remove one first")));
    }
    Ok(())
}

pub(super) fn invite(
    roster: &mut PortalRoster,
    invitation: PortalInvitation,
    invited_by: &str,
    now: Timestamp,
    level: Level,
) -> Result<(), PortalRefusal> {
    // `invited_by` holds the name of a member or that of an operator, so the two must not look alike.
    if level >= Level::RULES_FOR_ALL {
        check_new_name(&invitation.name)
            .map_err(|error| PortalProblem::Invalid.because(error.to_string()))?;
    }
    check_new(roster, &invitation.id, &invitation.name, invitation.role(), &invitation.proof)?;
    let life_ms = invitation.expires_ms.saturating_sub(now.as_millis());
    if invitation.tenant != roster.tenant || !(1..=INVITATION_MS + CLOCK_LEAD_MS_MAX).contains(&life_ms) {
        return Err(PortalProblem::Invalid
            .because("the invitation is for another tenant, or does not end within a week"));
    }
    let (invited_by, created_ms) = (invited_by.to_owned(), now.as_millis());
    roster.invitations.push(PortalInvitation { invited_by, created_ms, ..invitation });
    Ok(())
}

/// Removes an invitation, or a member. The member's open invitations go, too, since the member knows their codes.
pub(super) fn remove(roster: &mut PortalRoster, id: &str) -> Result<(), PortalRefusal> {
    if name_of(roster, id).is_none() {
        return Err(PortalProblem::NotFound.because("the tenant has no member or invitation with this id"));
    }
    let member = roster.members.iter().find(|member| member.id == id);
    roster.invitations.retain(|it| it.id != id && member.is_none_or(|member| member.name != it.invited_by));
    roster.members.retain(|member| member.id != id);
    Ok(())
}
