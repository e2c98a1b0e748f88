//! A vault has no sealing key, so only a drill shows that its operators can open the copied keys.
//!
//! When the source changes the wraps of a tenant's keys, the earlier points of that tenant's records stay until the next drill.
//! Restores read the keys of all points, and a take-over adds the drilled wraps.

use proto::limits::REPORTED_KEYS_MAX;
use proto::wire::outcome::Outcome;
use proto::wire::{self, Collection, CopyHead, ObjectRow, SitePhase};

use super::points::point_as_of;
use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::sites::SiteLayer;
use crate::sites::tenant_keys::{has_keys, needs_drill};

impl SiteLayer {
    pub(super) fn watch_keys(
        &mut self,
        tx: &mut Tx<'_>,
        head: &CopyHead,
        old: Option<&ObjectRow>,
        new: &ObjectRow,
    ) {
        self.change_tenant_copy(tx, &head.collection().tenant, |tenant| tenant.has_lost_keys = false);
        if needs_drill(&self.vault().drilled_keys, old, new) {
            self.change_tenant_copy(tx, &head.collection().tenant, |tenant| {
                tenant.undrilled_point = head.open_point()
            });
        }
    }

    /// The source has dropped the record of a tenant. Its keys stay as long as the vault has a bucket of that tenant.
    pub(super) fn watch_lost_record(&mut self, tx: &mut Tx<'_>, tenant: &str, old: &ObjectRow) {
        if self.has_vault_guards() && has_keys(old) {
            self.change_tenant_copy(tx, tenant, |tenant| tenant.has_lost_keys = true);
        }
    }

    pub(crate) fn record_vault_drill(
        &mut self,
        tx: &mut Tx<'_>,
        drill: wire::NoteVaultDrill,
    ) -> Result<Outcome> {
        self.following()?;
        if drill.sealing_keys.len() > REPORTED_KEYS_MAX {
            return Err(invalid(format!(
                "the file has more than {REPORTED_KEYS_MAX} sealing keys: remove the retired ones"
            )));
        }
        for copy in self.sites.tenants.clone().values().filter(|copy| copy.undrilled_point != 0) {
            let head = self.head_or_new(&Collection::new(&copy.tenant, ""));
            if point_as_of(&tx.view(), &head, drill.as_of_ms)?
                .is_some_and(|point| point.number >= copy.undrilled_point)
            {
                self.change_tenant_copy(tx, &copy.tenant, |tenant| tenant.undrilled_point = 0);
            }
        }
        let now_ms = tx.now.as_millis();
        // A drill of older points may have used an older file.
        let records = self.sites.heads.iter().filter(|(name, _)| !name.is_bucket() && !name.is_audit());
        let is_older =
            records.flat_map(|(_, head)| &head.newest).any(|point| point.completed_ms > drill.as_of_ms);
        self.change_vault(tx, |vault| {
            vault.drill_ms = now_ms;
            vault.drilled_keys.retain(|key| is_older && !drill.sealing_keys.contains(key));
            vault.drilled_keys.truncate(REPORTED_KEYS_MAX);
            vault.drilled_keys.extend(drill.sealing_keys);
        });
        Ok(Outcome::Done(true))
    }

    /// Whether the keys of a tenant have changed since a drill.
    fn awaits_drill(&self, tenant: &str) -> bool {
        self.vault().drill_ms != 0
            && self.sites.tenants.get(tenant).is_some_and(|copy| copy.undrilled_point != 0)
    }

    /// Whether a take-over adds a wrap by this sealing key from another point. A drill of 0.3.0 has not named its keys.
    pub(crate) fn needs_drilled_wrap(&self, tenant: &str, sealing_key: u64) -> bool {
        let drilled = &self.vault().drilled_keys;
        self.awaits_drill(tenant) && (drilled.is_empty() || drilled.contains(&sealing_key))
    }

    /// Whether the older points of a tenant's records may have the only usable keys for its buckets.
    pub(super) fn holds_keys(&self, head: &CopyHead) -> bool {
        let of = head.collection();
        let is_outlived = || {
            self.sites.tenants.get(&of.tenant).is_some_and(|copy| copy.has_lost_keys)
                && self.heads_of(&of.tenant).nth(1).is_some()
        };
        self.phase() == SitePhase::Following
            && !of.is_bucket()
            && (self.awaits_drill(&of.tenant) || is_outlived())
    }
}
