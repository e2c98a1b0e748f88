//! `clusterctl tenant alarm`: the share of its data that a tenant may lose before the alarm is raised.

use proto::limits::{ALARM_BYTES_MIN, ALARM_PERCENT, ALARM_VERSIONS_MIN};
use proto::{TenantName, wire};
use serde::Serialize;

use crate::shared::json::{QuantityJson, quantity_json};
use crate::shared::output::{quantity_text, size};
use crate::shared::session::Session;

/// Shows or sets the threshold of a tenant's alarm.
pub(crate) async fn run(session: &Session, name: &TenantName, percent: Option<u32>) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    if percent.is_some() {
        let set =
            wire::SetLossRules { tenant: name.to_string(), alarm_percent: percent, ..Default::default() };
        admin.set_loss_rules(set).await?;
    }
    let status = admin.ledger(name).await?;
    let (ledger, lost) = (status.ledger.unwrap_or_default(), status.lost.unwrap_or_default());
    let percent = Some(ledger.alarm_percent.unwrap_or(ALARM_PERCENT)).filter(|percent| *percent > 0);
    let value = AlarmJson {
        tenant: name.as_str().to_owned(),
        alarm_percent: percent,
        raised: ledger.alarm.is_some(),
        lost: quantity_json(lost),
    };
    session.format.print(&value, || {
        let rule = percent.map_or_else(
            || format!("only a limit raises the alarm of tenant {name}"),
            |percent| {
                format!(
                    "the alarm is raised when tenant {name} loses {percent} % of its versions (at least {ALARM_VERSIONS_MIN}) \
                     or of its bytes (at least {}) in 24 hours\n\
                     from level 5 on, the same holds for each bucket; for one that a program prunes: \
                     clusterctl --tenant {name} bucket routine BUCKET\n\
                     the same share of its bytes holds for the reads of each access key and certificate",
                    size(ALARM_BYTES_MIN)
                )
            },
        );
        let raised = ledger.alarm.map(|_| format!("\nthe alarm is raised now: clusterctl tenant incident {name}"));
        format!("{rule}\nin the last 24 hours, it lost {}{}", quantity_text(lost), raised.unwrap_or_default())
    });
    Ok(())
}

/// The reply of `tenant alarm`.
#[derive(Serialize)]
struct AlarmJson {
    tenant: String,
    alarm_percent: Option<u32>,
    raised: bool,
    lost: QuantityJson,
}
