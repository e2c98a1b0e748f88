//! `clusterctl tenant limit`: the requests and bytes per second that each S3 gateway serves for a tenant, and its limit on
//! deleted data.

use std::num::NonZeroU64;

use proto::limits::NO_QUOTA;
use proto::{ErrorCode, Failure, TenantName, TypedSize, wire};
use serde::Serialize;

use crate::shared::arguments::{Limit, Rate};
use crate::shared::loss_limits::{self, LossLimitJson, LossLimits};
use crate::shared::session::Session;

/// Rate limits on the command line.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct RateLimits {
    /// The maximum number of requests per second: 500, or none.
    #[arg(long, value_name = "COUNT")]
    requests: Option<Limit<NonZeroU64>>,
    /// The maximum number of bytes per second, uploads and downloads together: 50MB, or none.
    #[arg(long = "bytes-per-second", alias = "bytes", value_name = "SIZE")]
    bytes: Option<Limit<Rate>>,
}

/// Changes the limits that are given, and prints the limits of the tenant.
///
/// # Errors
///
/// When the tenant does not exist, a limit is 0, or the cluster is below level 3.
pub(crate) async fn run(
    session: &Session,
    name: &TenantName,
    limits: RateLimits,
    losses: LossLimits,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let changes = wire::RateLimit {
        requests_per_s: limits.requests.map(|Limit(count)| count.map_or(NO_QUOTA, NonZeroU64::get)),
        bytes_per_s: limits.bytes.map(|Limit(rate)| rate.map_or(NO_QUOTA, |Rate(bytes)| bytes)),
    };
    if changes != wire::RateLimit::default() {
        admin.set_tenant_rate_limit(name, changes).await?;
    }
    losses.set(&admin, name).await?;
    let tenant = admin.tenants().await?.into_iter().find(|tenant| tenant.name == name.as_str());
    let missing = || {
        Failure::new(
            ErrorCode::NoSuchTenant,
            format!("there is no tenant {name}: see `clusterctl tenant ls`"),
        )
    };
    let wire::Tenant { rate_limit: limit, ledger: status, .. } = tenant.ok_or_else(missing)?;
    let wire::RateLimit { requests_per_s, bytes_per_s } = limit.unwrap_or_default();
    let mut value =
        LimitsJson { tenant: name.as_str().to_owned(), requests_per_s, bytes_per_s, deleted_limit: None };
    let mut lines = vec![match limit {
        Some(limit) => format!("tenant {name}: at most {} at each gateway", text(limit)),
        None => format!("tenant {name} has no rate limit"),
    }];
    if let Some(wire::LedgerStatus { ledger, lost, .. }) = status {
        let limit = ledger.and_then(|ledger| ledger.limit);
        value.deleted_limit = limit.map(loss_limits::to_json);
        lines.push(loss_limits::tenant_text(name, limit, lost.unwrap_or_default()));
    }
    session.format.print(&value, || lines.join("\n"));
    Ok(())
}

/// The reply of `tenant limit`.
#[derive(Serialize)]
struct LimitsJson {
    tenant: String,
    requests_per_s: Option<u64>,
    bytes_per_s: Option<u64>,
    /// Absent without a limit on deleted data.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_limit: Option<LossLimitJson>,
}

/// For example `500 requests/s, 50 MB/s (47.7 MiB/s)`.
pub(crate) fn text(limit: wire::RateLimit) -> String {
    let requests = limit.requests_per_s.map(|count| format!("{count} requests/s"));
    let bytes = limit.bytes_per_s.map(|bytes| TypedSize::of_limit(bytes).per_second());
    requests.into_iter().chain(bytes).collect::<Vec<_>>().join(", ")
}
