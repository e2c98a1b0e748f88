//! The limits on the data that a tenant or an access key may delete.

use client::Admin;
use os::Host;
use proto::units::Count;
use proto::{TenantName, TypedSize, wire};
use serde::Serialize;

use super::arguments::Limit;
use super::output::{count, quantity_text};

/// Limits on deleted data on the command line.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct LossLimits {
    /// The most bytes that may be deleted, replaced or expired in 24 hours: 500GB, or none.
    #[arg(long, value_name = "SIZE")]
    deleted_bytes: Option<Limit<TypedSize>>,
    /// The most versions that may be deleted, replaced or expired in 24 hours: 100000, or none.
    #[arg(long, value_name = "COUNT")]
    deleted_versions: Option<Limit<Count>>,
}

impl LossLimits {
    pub(crate) fn is_given(self) -> bool {
        self.deleted_bytes.is_some() || self.deleted_versions.is_some()
    }

    /// The limit with the values that are given.
    pub(crate) fn applied_to(self, limit: wire::LossLimit) -> wire::LossLimit {
        wire::LossLimit {
            bytes: self.deleted_bytes.map_or(limit.bytes, |Limit(typed)| typed.map(|typed| typed.size().0)),
            versions: self.deleted_versions.map_or(limit.versions, |Limit(count)| count.map(|count| count.0)),
            ..limit
        }
    }

    /// Changes the given limits of a tenant.
    pub(crate) async fn set(self, admin: &Admin<Host>, name: &TenantName) -> anyhow::Result<()> {
        if self.is_given() {
            let present = admin.ledger(name).await?.ledger.and_then(|ledger| ledger.limit);
            let limit = Some(self.applied_to(present.unwrap_or_default()));
            admin
                .set_loss_rules(wire::SetLossRules { tenant: name.to_string(), limit, ..Default::default() })
                .await?;
        }
        Ok(())
    }
}

/// `500 GB (465.7 GiB) or 1000 versions in 24 hours, then freeze`.
pub(crate) fn text(limit: wire::LossLimit) -> String {
    let bytes = limit.bytes.map(|bytes| TypedSize::of_limit(bytes).to_string());
    let parts: Vec<String> = bytes.into_iter().chain(limit.versions.map(|it| count(it, "version"))).collect();
    format!("{} in 24 hours, then {}", parts.join(" or "), consequence(limit))
}

pub(crate) fn to_json(limit: wire::LossLimit) -> LossLimitJson {
    LossLimitJson { bytes: limit.bytes, versions: limit.versions, then: consequence(limit) }
}

/// A limit on the data that is deleted in 24 hours.
#[derive(Serialize)]
pub(crate) struct LossLimitJson {
    bytes: Option<u64>,
    versions: Option<u64>,
    /// The effect of the limit: `suspend` or `freeze`.
    then: &'static str,
}

fn consequence(limit: wire::LossLimit) -> &'static str {
    if limit.suspends { "suspend" } else { "freeze" }
}

/// The limit of a tenant, with its losses so far.
pub(crate) fn tenant_text(name: &TenantName, limit: Option<wire::LossLimit>, lost: wire::Quantity) -> String {
    let so_far = format!("in the last 24 hours: {}", quantity_text(lost));
    match limit {
        Some(limit) if limit.is_exceeded_by(lost) => {
            format!("tenant {name} may delete {}; {so_far}, so its next deletion freezes it", text(limit))
        }
        Some(limit) => format!("tenant {name} may delete {}; {so_far}", text(limit)),
        None => format!("tenant {name} has no limit on deleted data; {so_far}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An option changes only its own part of a limit, and `none` removes that part.
    #[test]
    fn options_change_their_part() {
        let present = wire::LossLimit { versions: Some(7), bytes: Some(1), suspends: true };
        let bytes = |text: &str| LossLimits { deleted_bytes: text.parse().ok(), deleted_versions: None };
        assert_eq!(
            text(bytes("2To").applied_to(present)),
            "2 TB (1.8 TiB) or 7 versions in 24 hours, then suspend"
        );
        assert_eq!(bytes("none").applied_to(present), wire::LossLimit { bytes: None, ..present });
    }
}
