//! Refuses the changes of a tenant that is frozen or lacks room, and of an access key that is suspended.

use proto::{Failure, wire};
use wire::change_request::Change;
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::watch::{Effect, caller};
use crate::tenants::access_keys::check_not_suspended;
use crate::versions::history;

impl GuardLayer {
    pub(super) fn admit(
        &self,
        tx: &Tx<'_>,
        tenant: &str,
        effect: Effect<'_>,
        actor: &wire::Actor,
    ) -> Result<(), Failure> {
        self.access_key_rows().get(&actor.access_key).map_or(Ok(()), check_not_suspended)?;
        let by_operator = tx.caller.as_ref().is_some_and(wire::Holder::is_operator);
        match effect {
            // The restore of a frozen tenant may switch object lock off, if it has found no lock.
            Effect::Locks | Effect::Restores if self.restore_of(tenant).is_some() => {
                self.check_writable(tenant, false)
            }
            Effect::Locks | Effect::Restores | Effect::Administers | Effect::Continues => Ok(()),
            Effect::Withdraws(_) => Ok(()),
            // A setting deletes nothing while the tenant is frozen, and operators have to correct the settings of an intruder.
            Effect::Configures(_) if by_operator => Ok(()),
            Effect::Writes | Effect::Configures(_) => self.check_writable(tenant, tx.lacks_room),
            Effect::Removes | Effect::DeletesBuckets(_) | Effect::AddsKey => {
                self.check_writable(tenant, false)
            }
        }
    }

    pub(crate) fn freeze(&mut self, tx: &mut Tx<'_>, freeze: wire::Freeze) -> Result<Outcome> {
        let is_for_all = freeze.tenant.is_empty();
        let mut tenants = self.named_or_all(freeze.tenant)?;
        // A freeze lets an intruder read, so gateways have to go on recording that.
        if is_for_all && self.level() >= proto::Level::TRAFFIC {
            tenants.retain(|tenant| tenant != proto::traffic::RECORDS_TENANT);
        }
        for tenant in tenants {
            let reason = caller(tx).identity;
            self.freeze_tenant(tx, &tenant, caller(tx), reason)?;
        }
        Ok(Outcome::Done(true))
    }

    pub(crate) fn freeze_tenant(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: wire::Actor,
        reason: String,
    ) -> Result<()> {
        if self.is_frozen(tenant) {
            return Ok(());
        }
        let event = history::event(tx, actor, "freeze", &format!("by {reason}"));
        let frozen = wire::Frozen { since_ms: tx.now.as_millis(), reason };
        // A purge that operators have ordered before would go on at the thaw.
        self.change_ledger(tx, tenant, |ledger| (ledger.frozen, ledger.purge_until_ms) = (Some(frozen), 0));
        self.remember_event(tx, tenant, event)
    }

    pub(crate) fn thaw(&mut self, tx: &mut Tx<'_>, thaw: wire::Thaw) -> Result<Outcome> {
        let mut tenants = self.named_or_all(thaw.tenant)?;
        tenants.retain(|tenant| self.is_frozen(tenant));
        if self.level() >= proto::Level::HISTORIES
            && let Some(task) = tenants.iter().find_map(|tenant| self.restore_of(tenant))
        {
            return Err(task.to_row().refusal_of_thaw().into());
        }
        let now_ms = tx.now.as_millis();
        for tenant in tenants {
            self.change_ledger(tx, &tenant, |ledger| (ledger.frozen, ledger.thawed_ms) = (None, now_ms));
            self.close_alarm(tx, &tenant)?;
            // A restore that is approved later would undo the work since the thaw.
            self.reject_requests(
                tx,
                |_, change| matches!(change, Change::Restore(it) if it.tenant == tenant),
            );
            self.forget_losses_of_keys(tx, &tenant);
            let event = history::event(tx, caller(tx), "thaw", "");
            self.remember_event(tx, &tenant, event)?;
        }
        Ok(Outcome::Done(true))
    }

    /// All tenants include those that are deleted, and have left deleted versions.
    fn named_or_all(&self, tenant: String) -> Result<Vec<String>> {
        if !tenant.is_empty() {
            self.check_known(&tenant)?;
            return Ok(vec![tenant]);
        }
        let deleted = self.ledger_rows().keys().filter(|name| !self.tenant_rows().contains_key(*name));
        Ok(self.tenant_rows().keys().chain(deleted).cloned().collect())
    }
}
