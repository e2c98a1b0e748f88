//! Operators invite and remove people, and revoke what an intruder has added.

use env::KvRead;
use proto::Timestamp;
use proto::portal::DEVELOPMENT_ISSUER;
use proto::text::quoted;
use proto::wire::command::Action;
use proto::wire::manage_portal::Order;
use proto::wire::outcome::Outcome;
use proto::wire::{self, ManagePortalReply, PortalMember, PortalRoster};

use super::events::{self, Entry};
use super::{roster, rows};
use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::features::portal::acts::run_command;
use crate::features::portal::events::record_in_portal;
use crate::features::portal::roster::up_to_date;
use crate::sites::SiteLayer;

/// Rosters on one page. A full one has about 300 kB.
const PAGE: usize = 4;

pub(crate) fn manage_portal(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    manage: wire::ManagePortal,
) -> Result<Outcome> {
    let order = manage.order.ok_or_else(|| invalid("the request has no order"))?;
    let is_revocation = matches!(order, Order::RevokeSinceMs(_));
    let tenants = if is_revocation && manage.tenant.is_empty() {
        state.tenant_rows().keys().cloned().collect()
    } else {
        vec![state.tenant(&manage.tenant)?.name.clone()]
    };
    let mut removed = ManagePortalReply::default();
    for tenant in tenants {
        let mut roster = match roster::read(state, &tx.view(), &tenant, tx.now)? {
            Some(roster) => roster,
            None if is_revocation => continue,
            None => PortalRoster { tenant, ..Default::default() },
        };
        let before = roster.clone();
        let entry = change_roster(tx, &mut roster, order.clone(), state.level())?;
        record_in_portal(state, tx, &mut roster, None, entry)?;
        let fewer = |before: usize, after| u32::try_from(before.saturating_sub(after)).unwrap_or_default();
        removed.members += fewer(before.members.len(), roster.members.len());
        removed.invitations += fewer(before.invitations.len(), roster.invitations.len());
        for key in before.keys.into_iter().filter(|key| !roster.keys.contains(key)) {
            run_command(
                state,
                tx,
                Action::DeleteAccessKey(wire::DeleteAccessKey { id: key.id, ..Default::default() }),
            )?;
            removed.keys += 1;
        }
    }
    Ok(Outcome::ManagePortal(removed))
}

fn change_roster(tx: &Tx<'_>, roster: &mut PortalRoster, order: Order, level: proto::Level) -> Result<Entry> {
    let operator = tx.caller.clone().unwrap_or_default().identity;
    match order {
        Order::Invite(mut invitation) => {
            roster::drop_later_role(&mut invitation.role, level);
            let entry = Entry::of_invitation(&invitation);
            roster::invite(roster, invitation, &operator, tx.now, level)?;
            Ok(entry)
        }
        Order::Remove(id) => {
            let entry = Entry::of_removal(roster, &id);
            roster::remove(roster, &id)?;
            Ok(entry)
        }
        Order::RevokeSinceMs(since_ms) => Ok(revoke(roster, since_ms, tx.now)),
        Order::AddDeveloper(mut member) => {
            roster::drop_later_role(&mut member.role, level);
            add_developer(
                roster,
                PortalMember { invited_by: operator, joined_ms: tx.now.as_millis(), ..member },
            )
        }
    }
}

fn revoke(roster: &mut PortalRoster, since_ms: u64, now: Timestamp) -> Entry {
    roster.revoked_ms = now.as_millis();
    let mut parts = vec![format!("since {}", Timestamp::from_millis(since_ms))];
    let members = roster.members.extract_if(.., |it| it.joined_ms >= since_ms);
    parts.extend(members.map(|member| format!("member {member}")));
    let invitations = roster.invitations.extract_if(.., |it| it.created_ms >= since_ms);
    parts.extend(invitations.map(|invitation| format!("invitation of {}", quoted(invitation.name))));
    let keys = roster.keys.extract_if(.., |it| it.created_ms >= since_ms);
    parts.extend(keys.map(|key| format!("access key {}", quoted(key.id))));
    Entry::new("revoke", "", parts.join("; "))
}

/// Replaces an earlier developer of the same name.
fn add_developer(roster: &mut PortalRoster, member: PortalMember) -> Result<Entry> {
    let is_developer = |it: &PortalMember| {
        it.account.iter().any(|account| account.issuer == DEVELOPMENT_ISSUER && account.subject == it.id)
    };
    if !is_developer(&member) || member.tenant != roster.tenant {
        return Err(invalid("a person with an account at a provider needs an invitation"));
    }
    roster.members.retain(|it| !is_developer(it) || it.name != member.name);
    roster::check_new(roster, &member.id, &member.name, member.role(), &member.proof)?;
    let entry = Entry::new("invite", &member.name, format!("as {}, for development", member.role().name()));
    roster.members.push(PortalMember { sign_ins: 0, acts: 0, ..member });
    Ok(entry)
}

/// A page of rosters.
///
/// # Errors
///
/// `NoSuchTenant`; those of the store.
pub fn list_rosters(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListRosters,
) -> Result<wire::ListRostersReply> {
    let now = state.cluster_time();
    let mut rosters = if list.tenant.is_empty() {
        let page = rows::first(kv, &rows::rosters().after(&rows::roster(&list.after)), PAGE)?;
        page.into_iter().map(|roster| up_to_date(state, roster, now)).collect()
    } else {
        state.tenant(&list.tenant)?;
        Vec::from_iter(
            roster::read(state, kv, &list.tenant, now)?.filter(|roster| roster.tenant > list.after),
        )
    };
    for roster in &mut rosters {
        roster.removals = events::removals(kv, &roster.tenant)?;
    }
    Ok(wire::ListRostersReply { rosters })
}
