//! The limits on the data that a tenant or an access key may delete, the threshold of the alarm, and the suspension of keys.

use anyhow::ensure;
use client::Admin;
use os::Host;
use proto::units::Count;
use proto::{ErrorCode, Failure, TenantName, TypedSize, wire};
use serde_json::{Value, json};

use super::arguments::Limit;
use super::output::{count, quantity_text};
use super::session::Session;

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

/// The effect of an access key's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Consequence {
    /// Refuse all requests of the key. This is the default.
    Suspend,
    /// Freeze the key's tenant.
    Freeze,
}

impl LossLimits {
    fn is_given(self) -> bool {
        self.deleted_bytes.is_some() || self.deleted_versions.is_some()
    }

    /// The limit with the values that are given.
    fn applied_to(self, limit: wire::LossLimit) -> wire::LossLimit {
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

pub(crate) fn to_json(limit: wire::LossLimit) -> Value {
    json!({ "bytes": limit.bytes, "versions": limit.versions, "then": consequence(limit) })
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

/// Changes the given limits of an access key, and prints its limit.
pub(crate) async fn limit_key(
    session: &Session,
    id: &str,
    limits: LossLimits,
    then: Option<Consequence>,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let key = admin.access_keys(None).await?.into_iter().find(|key| key.id == id);
    let missing = format!("there is no access key {id}: see `clusterctl s3 key ls`");
    let present = key.ok_or_else(|| Failure::new(ErrorCode::NoSuchAccessKey, missing))?.limit;
    let suspends =
        then.map_or(present.is_none_or(|limit| limit.suspends), |then| then == Consequence::Suspend);
    let wanted = wire::LossLimit { suspends, ..limits.applied_to(present.unwrap_or_default()) };
    let limit = wanted.bytes.or(wanted.versions).map(|_| wanted);
    ensure!(
        then.is_none() || limit.is_some(),
        "--then needs a limit: add --deleted-bytes or --deleted-versions"
    );
    if limits.is_given() || then.is_some() {
        let limit = Some(limit.unwrap_or_default());
        admin.set_access_key(wire::SetAccessKey { id: id.to_owned(), limit, ..Default::default() }).await?;
    }
    session.format.print(&json!({ "id": id, "deleted_limit": limit.map(to_json) }), || match limit {
        Some(limit) => format!("access key {id} may delete {}", text(limit)),
        None => format!("access key {id} has no limit on deleted data"),
    });
    Ok(())
}

/// Suspends or resumes an access key.
pub(crate) async fn suspend_key(session: &Session, id: &str, is_suspended: bool) -> anyhow::Result<()> {
    let set =
        wire::SetAccessKey { id: id.to_owned(), is_suspended: Some(is_suspended), ..Default::default() };
    session.admin().await?.set_access_key(set).await?;
    session.format.print(&json!({ "id": id, "suspended": is_suspended }), || {
        if is_suspended {
            format!(
                "access key {id} is suspended: it can change nothing, and its reads end within ten seconds\n\
                 to undo this: clusterctl s3 key resume {id}"
            )
        } else {
            format!("access key {id} is not suspended any more; gateways accept it within ten seconds")
        }
    });
    Ok(())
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
