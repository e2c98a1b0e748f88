//! The usage of each tenant that uses the portal, at the end of each day.
//!
//! Usage changes only with commands. So the first command of a day samples the day of the command before it, and a day without
//! any command has the usage of the day before.

use env::{KvRead, Order, StorageError};
use proto::limits::DAY_MS;
use proto::wire::{self, PortalUsageDay};
use proto::{Level, Timestamp};

use super::rows;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::sites::SiteLayer;

const DAYS_MAX: u64 = 400;

/// `before_ms` is the cluster time before the command.
pub(crate) fn sample_tenants(state: &SiteLayer, tx: &mut Tx<'_>, before_ms: u64) -> Result<(), StorageError> {
    let day = before_ms / DAY_MS;
    if day == tx.now.as_millis() / DAY_MS || state.level() < Level::PORTAL {
        return Ok(());
    }
    for tenant in state.tenant_rows().values() {
        if tx.get(t::PORTAL, &rows::roster(&tenant.name))?.is_some() {
            let is_old = |old: PortalUsageDay| old.day + DAYS_MAX < day;
            rows::drop_old(tx, &rows::samples(&tenant.name), Order::Ascending, is_old)?;
            tx.put(t::PORTAL, rows::sample(&tenant.name, day), &present_usage(state, tenant, day));
        }
    }
    Ok(())
}

pub(super) fn usage_by_day(
    state: &SiteLayer,
    kv: &dyn KvRead,
    tenant: &wire::TenantRow,
    now: Timestamp,
) -> Result<wire::PortalUsage, StorageError> {
    let (open_day, today) = (state.totals.cluster_time_ms / DAY_MS, now.as_millis() / DAY_MS);
    let mut samples: Vec<PortalUsageDay> = rows::first(kv, &rows::samples(&tenant.name), usize::MAX)?;
    // Cluster time may have been set back.
    samples.retain(|sample| sample.day < open_day);
    samples.push(present_usage(state, tenant, open_day));
    let at = |day| {
        samples.iter().rfind(|sample| sample.day <= day).map(|sample| PortalUsageDay { day, ..*sample })
    };
    Ok(wire::PortalUsage { days: (today.saturating_sub(DAYS_MAX - 1)..=today).filter_map(at).collect() })
}

fn present_usage(state: &SiteLayer, tenant: &wire::TenantRow, day: u64) -> PortalUsageDay {
    let wire::Tenant { objects, bytes, older_versions, older_bytes, upload_bytes, quota, .. } =
        state.describe_tenant(tenant);
    PortalUsageDay { day, objects, bytes, older_versions, older_bytes, upload_bytes, quota }
}
