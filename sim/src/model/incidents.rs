//! The freeze, suspended keys and the limits on losses.

use std::collections::BTreeSet;

use proto::ErrorCode::*;
use proto::wire::change_request::Change;
use proto::wire::{self, LossHour, LossLimit, Quantity};

use super::approvals::change_of;
use super::state::Watch;
use super::step::{Ruled, Step};
use super::{HOUR_MS, State};

impl State {
    pub(crate) fn is_frozen(&self, tenant: &str) -> bool {
        self.watches.get(tenant).is_some_and(|watch| watch.frozen_ms.is_some())
    }

    pub(super) fn watch(&mut self, tenant: &str) -> &mut Watch {
        self.watches.entry(tenant.to_owned()).or_default()
    }

    /// A freeze also ends a purge that operators have ordered.
    fn freeze(&mut self, tenant: &str) {
        let (now_ms, watch) = (self.now_ms, self.watch(tenant));
        (watch.frozen_ms, watch.purge_until_ms) = (watch.frozen_ms.or(Some(now_ms)), 0);
    }
}

impl Step<'_> {
    /// The command is made in the name of a tenant. A suspended key can change nothing.
    pub(super) fn concerns(&mut self, tenant: &str) {
        self.refuse_if(tenant.is_empty(), InvalidRequest, "the tenant has no name");
        tenant.clone_into(&mut self.notes.tenant);
        self.notes.actor = self.actor_in(tenant);
        self.notes.author = self.state.id_of(&self.notes.actor);
        let key = self.state.keys.get(&self.command.access_key).filter(|key| key.tenant == tenant);
        self.refuse_if(key.is_some_and(|key| key.suspended_ms > 0), Locked, "the access key is suspended");
    }

    /// A freeze refuses the command, also for operators.
    pub(super) fn changes(&mut self, tenant: &str) {
        self.concerns(tenant);
        self.refuse_if(self.state.is_frozen(tenant), Locked, "the tenant is frozen");
    }

    /// The command also needs space.
    pub(super) fn writes(&mut self, tenant: &str) {
        self.changes(tenant);
        let lacks_room = self.command.lacks_room && self.before.ledger(tenant).is_some();
        self.refuse_if(lacks_room, QuotaExceeded, "the tenant has too many deleted versions");
    }

    /// Operators may change the buckets of a frozen tenant.
    pub(super) fn configures(&mut self, tenant: &str) {
        if self.by_operator() { self.concerns(tenant) } else { self.writes(tenant) }
    }

    /// The tenant with this name, or all tenants for the empty name. Deleted tenants count during their grace period.
    pub(super) fn known_tenants(&mut self, name: &str) -> BTreeSet<String> {
        let all = self.state.tenants.keys().chain(self.before.ledgers().map(|ledger| &ledger.tenant));
        let named = BTreeSet::from_iter(all.filter(|other| name.is_empty() || *other == name).cloned());
        self.refuse_if(named.is_empty() && !name.is_empty(), NoSuchTenant, "the tenant is unknown");
        named
    }

    pub(super) fn freeze(&mut self, name: &str) -> Ruled {
        let tenants = self.known_tenants(name);
        self.decide()?;
        tenants.iter().for_each(|tenant| self.state.freeze(tenant));
        Ok(())
    }

    /// The grace period begins anew, losses count from zero, and a restore that waits for its approval is rejected.
    pub(super) fn thaw(&mut self, name: &str) -> Ruled {
        let mut tenants = self.known_tenants(name);
        tenants.retain(|tenant| self.state.is_frozen(tenant));
        let is_restoring = tenants.iter().any(|tenant| self.state.restore_of(tenant).is_some());
        self.refuse_if(is_restoring && self.state.level >= 4, Locked, "a restore is running");
        self.decide()?;
        for tenant in tenants {
            self.state.close_alarms(&tenant);
            let (thawed_ms, watch) = (self.state.now_ms, self.state.watch(&tenant));
            *watch = Watch {
                thawed_ms,
                limit: watch.limit,
                alarm_percent: watch.alarm_percent,
                ..Watch::default()
            };
            self.state
                .keys
                .values_mut()
                .filter(|key| key.tenant == tenant)
                .for_each(|key| key.losses.clear());
            for request in self.state.requests.values_mut().filter(|request| request.done_index == 0) {
                request.is_rejected |=
                    matches!(change_of(request), Some(Change::Restore(it)) if it.tenant == tenant);
            }
        }
        Ok(())
    }

    pub(super) fn set_loss_rules(&mut self, change: &wire::SetLossRules) -> Ruled {
        self.known_tenants(&change.tenant);
        self.refuse_if(
            change.limit.is_some_and(|limit| limit.suspends),
            InvalidRequest,
            "only keys are suspended",
        );
        self.refuse_if(change.clears.len() > 64, InvalidRequest, "it names too many authors");
        self.decide()?;
        let watch = self.state.watch(&change.tenant);
        watch.limit = change.limit.or(watch.limit).filter(has_values);
        watch.alarm_percent = change.alarm_percent.or(watch.alarm_percent);
        if change.closes_alarm {
            self.state.close_alarms(&change.tenant);
        } else if !change.clears.is_empty() {
            let ids = Vec::from_iter(change.clears.iter().map(wire::Actor::author_id));
            self.state.clear_suspects(&change.tenant, |author| ids.contains(&author));
        }
        Ok(())
    }

    pub(super) fn set_key(&mut self, change: &wire::SetAccessKey) -> Ruled {
        let mut key = self.need(self.state.keys.get(&change.id).cloned(), NoSuchAccessKey)?;
        self.decide()?;
        key.limit = change.limit.or(key.limit).filter(has_values);
        match change.is_suspended {
            Some(true) if key.suspended_ms == 0 => key.suspended_ms = self.state.now_ms,
            Some(false) if key.suspended_ms > 0 => {
                (key.suspended_ms, key.losses, key.reads) = Default::default()
            }
            _ => {}
        }
        key.read_bytes_max = change.read_bytes_max.unwrap_or(key.read_bytes_max);
        if key.read_bytes_max == 0 {
            key.reads.clear();
        }
        self.state.keys.insert(change.id.clone(), key);
        Ok(())
    }

    /// Returns whether the losses exceed a limit. The request that does so is carried out, and is the last one.
    pub(super) fn count_for_limits(&mut self, lost: Quantity, access_key: &str) -> bool {
        let (tenant, now_ms) = (&self.notes.tenant, self.state.now_ms);
        let key = self.state.keys.get_mut(access_key);
        let (mut suspends, mut freezes) = (false, false);
        if let Some(key) = key.filter(|key| key.tenant == *tenant && key.limit.is_some())
            && is_exceeded(key.limit, add_losses(&mut key.losses, now_ms, lost, Quantity::default()))
        {
            suspends = key.limit.is_some_and(|limit| limit.suspends);
            freezes = !suspends;
            key.suspended_ms = if suspends { now_ms } else { 0 };
        }
        let mut stored = self.state.usage_of(tenant);
        stored.add(lost);
        let watch = self.state.watch(tenant);
        let day = add_losses(&mut watch.losses, now_ms, lost, stored);
        freezes |= is_exceeded(watch.limit, day);
        self.notes.acts.extend(suspends.then_some("suspend-access-key"));
        if freezes && watch.frozen_ms.is_none() {
            self.state.freeze(tenant);
            self.notes.acts.push("freeze");
        }
        freezes || suspends
    }
}

fn has_values(limit: &LossLimit) -> bool {
    limit.versions.is_some() || limit.bytes.is_some()
}

fn is_exceeded(limit: Option<LossLimit>, day: LossHour) -> bool {
    limit.is_some_and(|it| {
        day.versions > it.versions.unwrap_or(u64::MAX) || day.bytes > it.bytes.unwrap_or(u64::MAX)
    })
}

/// Counts losses by the hour, and returns the sum of 24 hours with the largest usage.
pub(super) fn add_losses(
    hours: &mut Vec<LossHour>,
    now_ms: u64,
    lost: Quantity,
    stored: Quantity,
) -> LossHour {
    let (hour, Quantity { versions, bytes }) = (now_ms / HOUR_MS, lost);
    let merge = |a: LossHour, b: LossHour| LossHour {
        hour,
        versions: a.versions + b.versions,
        bytes: a.bytes + b.bytes,
        stored_versions: a.stored_versions.max(b.stored_versions),
        stored_bytes: a.stored_bytes.max(b.stored_bytes),
    };
    hours.retain(|old| (old.hour..old.hour + 24).contains(&hour));
    let present = hours.pop_if(|last| last.hour == hour).unwrap_or_default();
    hours.push(merge(
        present,
        LossHour { hour, versions, bytes, stored_versions: stored.versions, stored_bytes: stored.bytes },
    ));
    hours.iter().copied().fold(LossHour::default(), merge)
}
