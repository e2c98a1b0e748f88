//! Limits the bytes that a tenant adds to the audit on one day, from level 3 on.
//!
//! A tenant has three allowances, so that a flood of one kind takes no room from the others. A change that does not fit is
//! refused, so nothing is carried out without a trace. A refusal that does not fit is not recorded, and the audit says so once.

use env::StorageError;
use proto::commands::Allowance;
use proto::limits::DAY_MS;
use proto::text::quoted;
use proto::{ByteSize, ErrorCode, Level, TenantId, wire};
use wire::command::Action;

use super::audit::Act;
use crate::db::error::{Result, refuse};
use crate::db::tx::Tx;
use crate::guards::GuardLayer;

/// For buckets and their settings: some 40 000 ordinary changes, or the largest set of expiry rules.
pub(crate) const SETTINGS_BYTES_PER_DAY: u64 = 8 << 20;
/// For locks of objects, and deletions that bypass locks.
const LOCK_BYTES_PER_DAY: u64 = 64 << 20;
/// Added for each version that the tenant stores, so that a backup program can extend all its locks on each day.
const LOCK_BYTES_PER_VERSION: u64 = 1 << 10;
/// For refused changes and forbidden calls.
pub(crate) const REFUSAL_BYTES_PER_DAY: u64 = 256 << 10;

/// The allowance that pays for the record of a change.
#[derive(Debug)]
pub(crate) struct Charge {
    pub(crate) tenant: String,
    kind: Allowance,
    /// The change creates a bucket that exists. Programs do so at each start, and it never leaves a record unless it is refused.
    is_free: bool,
}

impl GuardLayer {
    /// The allowance of a change that a tenant has asked for, itself or through a gateway. Operators have no limit.
    pub(crate) fn allowance(
        &self,
        action: &Action,
        (tenant, kind): (String, Allowance),
        caller: Option<&wire::Holder>,
    ) -> Option<Charge> {
        if self.level() < Level::TENANT_LIMITS || caller.is_none_or(wire::Holder::is_operator) {
            return None;
        }
        let is_free =
            matches!(action, Action::CreateBucket(create) if self.bucket(&tenant, &create.bucket).is_ok());
        Some(Charge { tenant, kind, is_free })
    }

    /// The usage of the tenant after the act is recorded. Refuses an act that does not fit.
    pub(crate) fn usage_after(&self, allowance: &Charge, act: &Act) -> Result<wire::AuditUsage> {
        let mut usage = self.audit_usage(self.tenant(&allowance.tenant)?);
        let (used, limit, changes) = match allowance.kind {
            Allowance::Settings => {
                (&mut usage.settings_bytes, SETTINGS_BYTES_PER_DAY, "buckets and their settings")
            }
            Allowance::Locks => {
                let for_versions = usage.versions_max.saturating_mul(LOCK_BYTES_PER_VERSION);
                (&mut usage.lock_bytes, LOCK_BYTES_PER_DAY.saturating_add(for_versions), "locks")
            }
        };
        *used = used.saturating_add(act.stored_bytes());
        if *used > limit && !allowance.is_free {
            let sentence = format!(
                "tenant {} has used up the {} that its changes of {changes} may add to the audit log on one day: try again \
                 after midnight UTC, or ask an operator to make the change",
                allowance.tenant,
                ByteSize(limit)
            );
            return Err(refuse(ErrorCode::QuotaExceeded, sentence));
        }
        Ok(usage)
    }

    /// Records a change that was carried out, unless it has changed nothing. `usage` comes from [`Self::usage_after`].
    pub(crate) fn record_change(
        &mut self,
        tx: &mut Tx<'_>,
        allowance: &Charge,
        usage: wire::AuditUsage,
        act: Act,
    ) -> Result<(), StorageError> {
        if !tx.has_effect()? {
            return Ok(());
        }
        self.put_audit_usage(tx, &allowance.tenant, usage);
        // A counted extension uses the allowance, too, since it leaves a row in the history for the grace period.
        if self.count_extension(tx, &allowance.tenant)? {
            return Ok(());
        }
        self.record(tx, tx.caller.clone(), act)
    }

    /// Records a refusal while the tenant's allowance lasts. A tenant that does not exist has none.
    pub(crate) fn record_refusal(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: Option<wire::Holder>,
        act: Act,
    ) -> Result<(), StorageError> {
        let usage = self.tenant_rows().get(tenant).map(|row| self.audit_usage(row));
        let Some(mut usage) = usage.filter(|usage| usage.refusal_bytes < REFUSAL_BYTES_PER_DAY) else {
            return Ok(());
        };
        usage.refusal_bytes += act.stored_bytes();
        self.put_audit_usage(tx, tenant, usage);
        // A daemon reports the forbidden calls of several tenants in one command.
        let payer_of_command = std::mem::replace(&mut tx.payer, self.payer_named(tenant));
        self.record(tx, actor, act)?;
        if usage.refusal_bytes >= REFUSAL_BYTES_PER_DAY {
            let detail = format!("further refusals of tenant {} are not recorded today", quoted(tenant));
            self.record(tx, None, Act::new("omit-refusals", detail))?;
        }
        tx.payer = payer_of_command;
        Ok(())
    }

    /// The usage of the present day.
    fn audit_usage(&self, tenant: &wire::TenantRow) -> wire::AuditUsage {
        let day = self.totals.cluster_time_ms / DAY_MS;
        let usage = tenant.audit_usage.filter(|usage| usage.day == day).unwrap_or_default();
        let versions = self.usage_by_tenant().get(&TenantId(tenant.id)).map_or(0, |usage| usage.objects);
        wire::AuditUsage { day, versions_max: usage.versions_max.max(versions), ..usage }
    }
}
