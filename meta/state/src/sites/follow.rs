//! A cluster becomes a vault. Its own tenants and buckets turn into recovery points, and no byte moves.
//!
//! So a failback copies only the differences, and the puts that the other site never received stay in the history.

use proto::wire::{self, Collection, CopyHead, SitePhase};
use proto::{BucketId, ClusterId, ErrorCode, TenantId};

use super::open_point::{compliance_ms, enter};
use super::points::complete;
use super::rows::{from_copy, own_versions};
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::sites::SiteLayer;
use crate::versions::ObjectEntry;

impl SiteLayer {
    pub(crate) fn follow(&mut self, tx: &mut Tx<'_>, follow: &wire::Follow) -> Result<()> {
        self.check_follow(follow)?;
        if self.phase() == SitePhase::Serving {
            self.stop_feed(tx)?;
            for copy in self.sites.tenants.clone().values().filter(|copy| copy.drops_history) {
                self.change_tenant_copy(tx, &copy.tenant, |copy| copy.drops_history = false);
            }
            let versions_total = self.usage_by_tenant().values().map(|usage| usage.objects).sum();
            self.begin_phase(
                tx,
                if self.tenant_rows().is_empty() { SitePhase::Following } else { SitePhase::Converting },
            );
            self.change_vault(tx, |vault| {
                vault.walk = Some(wire::Walk { versions_total, ..Default::default() });
                // The cluster may have rotated its key while it served.
                vault.drilled_keys.clear();
            });
        }
        if self.vault().follow.as_ref().is_some_and(|before| before.source != follow.source) {
            for head in self.sites.heads.clone().values() {
                self.put_head(tx, CopyHead { bookmark: None, ..head.clone() });
            }
        }
        self.change_vault(tx, |vault| (vault.follow, vault.pull) = (Some(follow.clone()), None));
        Ok(())
    }

    fn check_follow(&self, follow: &wire::Follow) -> Result<()> {
        let source = follow.source.clone().unwrap_or_default().cluster_id;
        ClusterId::from_wire(&source)?;
        self.profile_for_bucket(&follow.profile)?;
        self.check_ledgers_complete()?;
        if source == self.cluster_id() {
            return Err(invalid(
                "the source is this cluster itself: give the configuration of the other site",
            ));
        }
        if follow.keep_ms == 0 {
            return Err(invalid(
                "a vault that keeps no older points protects against nothing: give it a retention",
            ));
        }
        if follow.if_empty && (!self.tenant_rows().is_empty() || self.sites.heads.len() > 0) {
            return Err(refuse(ErrorCode::NotEmpty, "the cluster is not empty any more: repeat the command"));
        }
        if let Some(task) = self.tasks().active().find(|task| task.tenant().is_some()) {
            return Err(refuse(
                ErrorCode::Locked,
                format!("task {} is deleting or restoring buckets: wait for its end", task.id),
            ));
        }
        if self.phase() == SitePhase::TakingOver { Ok(self.check_serving()?) } else { Ok(()) }
    }

    pub(super) fn begin_phase(&mut self, tx: &mut Tx<'_>, phase: SitePhase) {
        let now_ms = tx.now.as_millis();
        self.change_vault(tx, |vault| (vault.phase, vault.since_ms) = (phase.into(), now_ms));
    }

    pub(super) fn continue_conversion(&mut self, tx: &mut Tx<'_>, rows_max: usize) -> Result<()> {
        let Some(tenant) = self.tenant_rows().values().next().cloned() else {
            self.begin_phase(tx, SitePhase::Following);
            return Ok(());
        };
        let bucket = self.buckets_of(TenantId(tenant.id)).next();
        let of = Collection::new(&tenant.name, bucket.map_or("", |bucket| &bucket.name));
        let (bucket, mut head) = (bucket.map(|bucket| BucketId(bucket.id)), self.head_or_new(&of));
        if let Some(bucket) = bucket
            && (self.clear_uploads(tx, bucket)? > 0
                || self.convert_versions(tx, &mut head, bucket, rows_max)?)
        {
            self.put_head(tx, head);
            return Ok(());
        }
        for record in self.records(&tx.view(), &of)? {
            enter(tx, &mut head, &record.object().key, 0, from_copy(&record));
        }
        // The point is a true state of this cluster, but says nothing about the source, so it has no time.
        complete(tx, &mut head, Some(0));
        self.put_head(tx, head);
        if of.is_bucket() {
            let Collection { tenant, bucket } = of;
            return self
                .delete_bucket(tx, wire::DeleteBucket { tenant, bucket, ..Default::default() })
                .map(drop);
        }
        // The tenant's certificates and members stay, for a take-over of the same tenant.
        if self.has_vault_guards() {
            self.change_tenant_copy(tx, &of.tenant, |copy| copy.served_created_ms = tenant.created_ms);
        }
        self.forget_access_keys(tx, &of.tenant);
        self.forget_traffic(tx, &of.tenant)?;
        self.remove_tenant_row(tx, &of.tenant);
        self.change_ledger(tx, &of.tenant, |ledger| {
            ledger.frozen = None;
            ledger.alarm = None;
            ledger.suspects.clear();
        });
        self.forget_deleted_tenant(tx, &of.tenant)
    }

    /// Ends the tenant that this cluster served before it followed, unless that very tenant is back. The time of its creation tells
    /// it from a later tenant of its name.
    pub(super) fn end_served_tenant(&mut self, tx: &mut Tx<'_>, name: &str) -> Result<()> {
        let served_ms = self.sites.tenants.get(name).map_or(0, |copy| copy.served_created_ms);
        if served_ms == 0 {
            return Ok(());
        }
        self.change_tenant_copy(tx, name, |copy| copy.served_created_ms = 0);
        if self.tenant_rows().get(name).is_none_or(|tenant| tenant.created_ms != served_ms) {
            self.end_credentials(tx, name, tx.now);
        }
        Ok(())
    }

    /// Moves some versions into the open point, where their retentions in COMPLIANCE mode go on. Returns whether more follow.
    fn convert_versions(
        &mut self,
        tx: &mut Tx<'_>,
        head: &mut CopyHead,
        bucket: BucketId,
        rows_max: usize,
    ) -> Result<bool> {
        let walk = self.vault().walk.clone().unwrap_or_default();
        let (rows, after) = own_versions(&tx.view(), bucket, walk.after.as_ref(), rows_max)?;
        let (has_more, versions_done) = (after.is_some(), walk.versions_done + rows.len() as u64);
        for (key, row) in rows {
            let latest = ObjectEntry::read(tx, bucket, &key)?;
            if latest.version() == Some(row.version) {
                tx.delete(t::OBJECTS, latest.table_key);
                self.count_object(tx, bucket, Some(row.size), None)?;
            } else {
                self.forget_older(tx, bucket, &key, &row)?;
            }
            enter(tx, head, &key, compliance_ms(&row), row);
        }
        self.change_vault(tx, |vault| vault.walk = Some(wire::Walk { after, versions_done, ..walk }));
        Ok(has_more)
    }
}
