//! Records the acts of the portal in the audit log, and keeps the history that a tenant's members see.
//!
//! The audit log has the records of all tenants in one chain, so each tenant that uses the portal has a short copy of its own.

use env::{KeyRange, KvRead, Order, StorageError};
use proto::Level;
use proto::limits::DAY_MS;
use proto::text::quoted;
use proto::wire::{self, PortalEvent, PortalMember, PortalProblem, PortalRoster};

use super::{roster, rows};
use crate::db::parse::shortened;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row};
use crate::guards::audit::Act;
use crate::sites::SiteLayer;

const KEPT_MS: u64 = 400 * DAY_MS;
const EVENTS_MAX: u64 = 10_000;
/// Further changes by a tenant's programs are left out, so that a stolen access key cannot flush the history.
const OUTSIDE_EVENTS_PER_DAY: u32 = 200;
/// The longest target and detail of an event.
const TEXT_BYTES_MAX: usize = 512;
const EVENTS_PAGE: usize = 100;
const REMOVALS_MAX: usize = 200;
const ACTIVITY_ROWS: usize = 200;

/// An act that is to be recorded.
pub(super) struct Entry {
    pub(super) act: &'static str,
    pub(super) target: String,
    pub(super) detail: String,
    pub(super) problem: Option<PortalProblem>,
}

impl Entry {
    pub(super) fn new(act: &'static str, target: &str, detail: impl Into<String>) -> Self {
        Self { act, target: shortened(target, TEXT_BYTES_MAX), detail: detail.into(), problem: None }
    }

    pub(super) fn of_invitation(invitation: &wire::PortalInvitation) -> Self {
        let detail = format!("as {}, id {}", invitation.role().name(), quoted(&invitation.id));
        Self::new("invite", &invitation.name, detail)
    }

    pub(super) fn of_removal(roster: &PortalRoster, id: &str) -> Self {
        Self::new(
            "remove-person",
            roster::name_of(roster, id).unwrap_or_default(),
            format!("id {}", quoted(id)),
        )
    }
}

/// Records the act of a member, or else of the command's sender, and stores the roster.
pub(super) fn record_in_portal(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    roster: &mut PortalRoster,
    member: Option<&PortalMember>,
    Entry { act, target, detail, problem }: Entry,
) -> Result<(), StorageError> {
    // The person stands first, because the end of a long refusal is cut.
    let person = member.map(|member| format!("{member} in ")).unwrap_or_default();
    let mut text = format!("{person}{}: {act}", quoted(&roster.tenant));
    if !target.is_empty() {
        text = format!("{text} {}", quoted(&target));
    }
    if !detail.is_empty() {
        text = format!("{text}, {detail}");
    }
    let record = match problem {
        Some(problem) => Act::new("portal", text).refused(problem.code()),
        None => Act::new("portal", text),
    };
    // A sign-in and a sign-out name no tenant, and have a record for each tenant of the person.
    tx.payer = state.payer_named(&roster.tenant);
    state.record(tx, tx.caller.clone(), record)?;
    let sender = tx.caller.clone().filter(|_| member.is_none());
    let event = PortalEvent {
        person: member.map(|member| member.name.clone()).unwrap_or_default(),
        actor: sender.map(|it| wire::Actor { identity: it.identity, ..Default::default() }),
        act: act.to_owned(),
        target,
        detail: shortened(&detail, TEXT_BYTES_MAX),
        problem: problem.map(Into::into),
        ..Default::default()
    };
    append(tx, roster, event)
}

/// Adds a change that was made outside the portal to the history of its tenant.
pub(super) fn show_in_portal(
    state: &SiteLayer,
    tx: &mut Tx<'_>,
    tenant: &str,
    event: &wire::Event,
) -> Result<(), StorageError> {
    if state.level() < Level::PORTAL {
        return Ok(());
    }
    let Some(mut roster) = roster::read(state, &tx.view(), tenant, tx.now)? else { return Ok(()) };
    let wire::Event { actor, mut act, mut detail, .. } = event.clone();
    if act != "freeze" && !tx.caller.as_ref().is_some_and(wire::Holder::is_operator) {
        if roster.outside_events > OUTSIDE_EVENTS_PER_DAY {
            return Ok(());
        }
        if roster.outside_events == OUTSIDE_EVENTS_PER_DAY {
            (act, detail) =
                ("omit-events".into(), "only the audit log has today's further changes by programs".into());
        }
        roster.outside_events += 1;
    }
    append(tx, &mut roster, PortalEvent { actor, act, detail, ..Default::default() })
}

fn append(tx: &mut Tx<'_>, roster: &mut PortalRoster, event: PortalEvent) -> Result<(), StorageError> {
    roster.newest_event += 1;
    let (number, time_ms) = (roster.newest_event, tx.now.as_millis());
    rows::drop_old(tx, &rows::events(&roster.tenant), Order::Descending, |old: PortalEvent| {
        old.number + EVENTS_MAX <= number || old.time_ms.saturating_add(KEPT_MS) < time_ms
    })?;
    tx.put(t::PORTAL, rows::event(&roster.tenant, number), &PortalEvent { number, time_ms, ..event });
    roster::put(tx, roster);
    Ok(())
}

/// The latest removals of people by the tenant's administrators, the newest first.
pub(super) fn removals(kv: &dyn KvRead, tenant: &str) -> Result<Vec<PortalEvent>, StorageError> {
    let mut removals = Vec::new();
    for_each_row(kv, t::PORTAL, rows::events(tenant), |_, value| {
        let event: PortalEvent = decode(t::PORTAL, value)?;
        let is_removal = event.act == "remove-person" && event.problem.is_none() && !event.person.is_empty();
        removals.extend((is_removal && removals.len() < REMOVALS_MAX).then_some(event));
        Ok(())
    })?;
    Ok(removals)
}

/// A page of a tenant's history.
pub(super) fn history(
    kv: &dyn KvRead,
    wire::TenantRow { name: tenant, created_ms, .. }: &wire::TenantRow,
    before: u64,
) -> Result<wire::PortalHistory, StorageError> {
    let (mut page, mut range) = (wire::PortalHistory::default(), rows::events(tenant));
    if before == 0 {
        let own = KeyRange::prefix(&t::tenant_key(tenant, &[]));
        for (_, value) in kv.scan(t::ACTIVITY, &own, Order::Descending, ACTIVITY_ROWS)? {
            page.activity.push(decode(t::ACTIVITY, value)?);
        }
        // Earlier rows belong to a removed tenant of this name.
        page.activity.retain(|row| row.first_ms >= *created_ms);
    } else {
        range = range.after(&rows::event(tenant, before));
    }
    page.events = rows::first(kv, &range, EVENTS_PAGE + 1)?;
    if page.events.len() > EVENTS_PAGE {
        page.events.pop();
        page.next = page.events.last().map_or(0, |event| event.number);
    }
    Ok(page)
}
