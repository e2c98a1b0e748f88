//! `clusterctl usage --traffic`: the bytes that tenants read and write.

use std::cmp::Reverse;

use proto::limits::DAY_MS;
use proto::wire::{self, Traffic};
use serde::Serialize;

use super::{Arguments, text};
use crate::shared::level;
use crate::shared::output::{line, size, table, time};
use crate::shared::progress::counter;
use crate::shared::session::Session;
use crate::shared::tenants::selected_tenants;
use crate::shared::traffic::{self, AuthorTrafficJson, PeriodJson, authors_json, authors_text, periods_json};

/// The days of one tenant in the text. CSV and JSON have all.
const DAYS_SHOWN: usize = 31;

/// The traffic of one tenant. `authors` is empty unless the command names the tenant.
#[derive(Serialize)]
struct TrafficJson {
    tenant: String,
    days: Vec<PeriodJson>,
    authors: Vec<AuthorTrafficJson>,
}

pub(super) async fn show(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    level::require(&cluster, "--traffic").await?;
    let names = match &arguments.name {
        Some(name) => vec![name.to_string()],
        None => {
            selected_tenants(session, &cluster.admin()).await?.into_iter().map(|tenant| tenant.name).collect()
        }
    };
    let progress = counter("reading the traffic", names.len() as u64);
    let mut all = Vec::new();
    for name in names {
        let reply = match &arguments.name {
            Some(tenant) => cluster.admin().traffic(tenant).await?,
            None => traffic::days(&cluster, &name).await?,
        };
        all.push((name, reply));
        progress.inc(1);
    }
    progress.finish_and_clear();

    if arguments.csv {
        line("tenant,day,reads,read_bytes,writes,written_bytes");
        all.iter()
            .flat_map(|(name, reply)| reply.days.iter().map(move |day| csv(name, day)))
            .all(|row| line(&row));
        return Ok(());
    }
    let json = |(name, reply): &(String, wire::GetTrafficReply)| TrafficJson {
        tenant: name.clone(),
        days: periods_json(&reply.days, DAY_MS),
        authors: authors_json(reply),
    };
    session.format.print(&Vec::from_iter(all.iter().map(json)), || match (&arguments.name, &all[..]) {
        (Some(_), [(name, reply)]) => tenant_text(name, reply),
        _ => overview(&all),
    });
    Ok(())
}

/// `2027-01-09`.
fn date(day: u64) -> String {
    time(day * DAY_MS).split('T').next().unwrap_or_default().to_owned()
}

fn csv(tenant: &str, day: &wire::TrafficPeriod) -> String {
    let Traffic { reads, read_bytes, writes, written_bytes, .. } = day.traffic.unwrap_or_default();
    format!("{},{},{reads},{read_bytes},{writes},{written_bytes}", text(tenant), date(day.number))
}

/// All tenants, the one with the most reads first.
fn overview(all: &[(String, wire::GetTrafficReply)]) -> String {
    let sums = |reply: &wire::GetTrafficReply| {
        [1, 7, 30].map(|days| Traffic::of_last_days(&reply.days, days, reply.now_ms))
    };
    let mut tenants = Vec::from_iter(all.iter().map(|(name, reply)| (name, sums(reply))));
    tenants.sort_by_key(|(_, [.., month])| Reverse(month.read_bytes));
    let mut rows = Vec::new();
    for (name, sums) in tenants {
        let mut row = vec![name.clone()];
        row.extend(sums.map(|sum| size(sum.read_bytes)));
        row.extend(sums.map(|sum| size(sum.written_bytes)));
        rows.push(row);
    }
    let header =
        ["tenant", "read today", "in 7 days", "in 30 days", "written today", "in 7 days", "in 30 days"];
    table(&header, &[1, 2, 3, 4, 5, 6], rows)
}

fn tenant_text(name: &str, reply: &wire::GetTrafficReply) -> String {
    if reply.days.is_empty() {
        return format!("no traffic of tenant {name} is counted yet; small transfers appear after a minute");
    }
    let row = |day: &wire::TrafficPeriod| {
        let traffic = day.traffic.unwrap_or_default();
        let reads = traffic.reads.to_string();
        let writes = traffic.writes.to_string();
        vec![date(day.number), reads, size(traffic.read_bytes), writes, size(traffic.written_bytes)]
    };
    let earlier = reply.days.len().saturating_sub(DAYS_SHOWN);
    let rows = reply.days[earlier..].iter().map(row).collect();
    let mut parts = vec![table(&["day (UTC)", "gets", "read", "puts", "written"], &[1, 2, 3, 4], rows)];
    if earlier > 0 {
        parts[0] += "\n--csv has the earlier days, too";
    }
    parts.extend(authors_text(reply));
    parts.join("\n\n")
}
