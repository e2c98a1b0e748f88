//! The limits on the data that a tenant or an access key may delete, the threshold of the alarm, and the suspension of keys.

use anyhow::ensure;
use client::Admin;
use os::Host;
use proto::limits::{ALARM_BYTES_MIN, ALARM_PERCENT, ALARM_VERSIONS_MIN};
use proto::units::Count;
use proto::{ErrorCode, Failure, TenantName, TypedSize, wire};
use serde_json::{Value, json};

use super::arguments::Limit;
use super::output::{count, quantity_json, quantity_text, size};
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

/// Parses `25`, `25%` or `off`, which is 0.
pub(crate) fn parse_percent(text: &str) -> Result<u32, &'static str> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    let percent = text.trim_end_matches('%').trim().parse().ok();
    percent.filter(|percent| *percent > 0).ok_or("write a whole percentage above 0, such as 25, or off")
}

/// Shows or sets the threshold of a tenant's alarm.
pub(crate) async fn alarm(session: &Session, name: &TenantName, percent: Option<u32>) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    if percent.is_some() {
        let set =
            wire::SetLossRules { tenant: name.to_string(), alarm_percent: percent, ..Default::default() };
        admin.set_loss_rules(set).await?;
    }
    let status = admin.ledger(name).await?;
    let (ledger, lost) = (status.ledger.unwrap_or_default(), status.lost.unwrap_or_default());
    let percent = Some(ledger.alarm_percent.unwrap_or(ALARM_PERCENT)).filter(|percent| *percent > 0);
    let value = json!({
        "tenant": name.as_str(), "alarm_percent": percent, "raised": ledger.alarm.is_some(), "lost": quantity_json(lost),
    });
    session.format.print(&value, || {
        let rule = percent.map_or_else(
            || format!("only a limit raises the alarm of tenant {name}"),
            |percent| {
                format!(
                    "the alarm is raised when tenant {name} loses {percent} % of its versions (at least {ALARM_VERSIONS_MIN}) \
                     or of its bytes (at least {}) in 24 hours",
                    size(ALARM_BYTES_MIN)
                )
            },
        );
        let raised = ledger.alarm.map(|_| format!("\nthe alarm is raised now: clusterctl tenant incident {name}"));
        format!("{rule}\nin the last 24 hours, it lost {}{}", quantity_text(lost), raised.unwrap_or_default())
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

    /// 0 could mean "always" as well as "never", so it is refused.
    #[test]
    fn percentages() {
        assert_eq!(["25", "250 %", "OFF"].map(parse_percent), [Ok(25), Ok(250), Ok(0)]);
        assert!(["0", "-1", "2.5", "", "%"].iter().all(|text| parse_percent(text).is_err()));
    }
}
