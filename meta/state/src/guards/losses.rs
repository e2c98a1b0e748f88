//! The versions that a tenant or an access key has lost in the present hour and the 23 before, and the limits on them.
//!
//! A version is lost when it is deleted, and when a newer version or a marker takes its place. A vault counts the same events. The
//! recoveries of operators lose nothing, and neither does an import that replaces the versions of an import. From level 5 on,
//! [scratch objects](super::scratch) do not count. A bucket's routine does, since a member of the portal can declare it.

use proto::limits::SUSPECTS_MAX;
use proto::text::quoted;
use proto::{TenantId, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::audit::Act;
use crate::tenants::ledger::{add, sum};

/// The limits that a command has exceeded.
#[derive(Clone, Copy)]
pub(super) struct Exceeded {
    of_tenant: Option<wire::LossLimit>,
    of_key: Option<wire::LossLimit>,
}

impl Exceeded {
    pub(super) fn is_any(self) -> bool {
        self.of_tenant.or(self.of_key).is_some()
    }
}

/// A limit without values is no limit.
fn limit_of(limit: wire::LossLimit) -> Option<wire::LossLimit> {
    limit.versions.or(limit.bytes).map(|_| limit)
}

impl GuardLayer {
    /// The usage that a tenant had before it lost these versions.
    pub(super) fn stored_before(&self, tenant: &str, lost: wire::Quantity) -> wire::Quantity {
        let mut stored = lost;
        let row = self.tenant_rows().get(tenant);
        if let Some(usage) = row.and_then(|row| self.usage_by_tenant().get(&TenantId(row.id))) {
            stored.add(wire::Quantity { versions: usage.objects, bytes: usage.bytes });
        }
        stored
    }

    /// Adds losses to those of the tenant, and of the access key if it has a limit.
    pub(super) fn count_for_limits(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        access_key: &str,
        lost: wire::Quantity,
    ) -> Exceeded {
        let (now, stored) = (tx.now, self.stored_before(tenant, lost));
        let mut of_tenant = None;
        self.change_ledger(tx, tenant, |ledger| {
            add(&mut ledger.losses, now, lost, stored);
            of_tenant = ledger.limit.filter(|limit| limit.is_exceeded_by(sum(&ledger.losses, now)));
        });
        Exceeded { of_tenant, of_key: self.count_losses_of_key(tx, access_key, lost) }
    }

    /// Suspends the actor's access key, or freezes the tenant, as the exceeded limits demand.
    pub(super) fn enforce_limits(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
        exceeded: Exceeded,
    ) -> Result<()> {
        let mut reason_to_freeze = None;
        match exceeded.of_key {
            Some(limit) if limit.suspends => {
                let now_ms = tx.now.as_millis();
                self.change_access_key(tx, &actor.access_key, |key| key.suspended_ms = now_ms);
                let detail = format!("{}, at its limit of {limit}", quoted(&actor.access_key));
                self.record(tx, None, Act::new("suspend-access-key", detail))?;
            }
            Some(_) => reason_to_freeze = Some(format!("the limit on the deletions of {actor}")),
            None => {}
        }
        if exceeded.of_tenant.is_some() {
            reason_to_freeze = Some("its limit on deletions".to_owned());
        }
        if let Some(reason) = reason_to_freeze
            && !self.is_frozen(tenant)
        {
            self.record(tx, None, Act::new("freeze", format!("{}, by {reason}", quoted(tenant))))?;
            self.freeze_tenant(tx, tenant, actor.clone(), reason)?;
        }
        Ok(())
    }

    /// Returns the key's limit if the losses exceed it.
    fn count_losses_of_key(
        &mut self,
        tx: &mut Tx<'_>,
        id: &str,
        lost: wire::Quantity,
    ) -> Option<wire::LossLimit> {
        let (limit, now) = (self.access_key_rows().get(id)?.limit?, tx.now);
        self.change_access_key(tx, id, |key| add(&mut key.losses, now, lost, wire::Quantity::default()));
        limit.is_exceeded_by(sum(&self.access_key_rows().get(id)?.losses, now)).then_some(limit)
    }

    pub(crate) fn set_loss_rules(&mut self, tx: &mut Tx<'_>, set: wire::SetLossRules) -> Result<Outcome> {
        self.check_known(&set.tenant)?;
        if set.limit.is_some_and(|limit| limit.suspends) {
            return Err(invalid(
                "the limit of a tenant freezes it; only the limit of an access key can suspend",
            ));
        }
        if set.clears.len().max(set.clears_thefts.len()) > SUSPECTS_MAX {
            return Err(invalid(format!("a tenant has at most {SUSPECTS_MAX} suspects")));
        }
        self.change_ledger(tx, &set.tenant, |ledger| {
            ledger.limit = set.limit.map_or(ledger.limit, limit_of);
            ledger.alarm_percent = set.alarm_percent.or(ledger.alarm_percent);
        });
        if set.closes_alarm {
            self.close_alarm(tx, &set.tenant)?;
        } else if !set.clears.is_empty() {
            self.clear_suspects(tx, &set.tenant, &set.clears)?;
        }
        self.clear_thefts(tx, &set.tenant, &set.clears_thefts)?;
        Ok(Outcome::Done(true))
    }

    pub(crate) fn set_access_key(&mut self, tx: &mut Tx<'_>, set: wire::SetAccessKey) -> Result<Outcome> {
        self.access_key(&set.id)?;
        let now_ms = tx.now.as_millis();
        self.change_access_key(tx, &set.id, |key| {
            key.limit = set.limit.map_or(key.limit, limit_of);
            key.read_bytes_max = set.read_bytes_max.unwrap_or(key.read_bytes_max);
            if key.read_bytes_max == 0 {
                key.reads.clear();
            }
            match (set.is_suspended, key.suspended_ms) {
                (Some(true), 0) => key.suspended_ms = now_ms,
                (Some(false), 1..) => {
                    key.suspended_ms = 0;
                    key.losses.clear();
                    key.reads.clear();
                }
                _ => {}
            }
        });
        Ok(Outcome::Done(true))
    }

    /// Without this, a key whose limit has frozen the tenant would freeze it again with its next deletion.
    pub(super) fn forget_losses_of_keys(&mut self, tx: &mut Tx<'_>, tenant: &str) {
        let keys =
            self.access_key_rows().values().filter(|key| key.tenant == tenant && !key.losses.is_empty());
        for id in keys.map(|key| key.id.clone()).collect::<Vec<_>>() {
            self.change_access_key(tx, &id, |key| key.losses.clear());
        }
    }
}
