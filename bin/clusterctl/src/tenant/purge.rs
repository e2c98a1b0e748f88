//! `clusterctl tenant purge`: ends the grace period of one tenant's deleted versions.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use proto::wire::change_request::Change;
use proto::{ErrorCode, Failure, TenantName, Timestamp, wire};
use serde::Serialize;

use crate::shared::approval::{Request, RequestJson};
use crate::shared::arguments::parse_time;
use crate::shared::json::{QuantityJson, quantity_json};
use crate::shared::output::{exact_time, labelled, quantity_text, size, table, time};
use crate::shared::progress::spinner;
use crate::shared::question::confirm_plan;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// Only the versions that were deleted or replaced until this time. Default: now.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<Timestamp>,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

/// Shows the plan, asks, and signs the purge.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let (admin, name) = (session.admin().await?, &arguments.name);
    let ledger = admin.ledger(name).await?.ledger.unwrap_or_default();
    let now_ms = admin.status().await?.cluster_time_ms;
    // The time is fixed before the plan is made, so the purge destroys nothing that the plan has not counted.
    let until_ms = arguments.until.map_or(now_ms.saturating_sub(1), Timestamp::as_millis);
    ensure!(until_ms < now_ms, "--until is not in the past: cluster time is {}", time(now_ms));
    let counting = spinner("counting");
    let plan = admin.plan_purge(name, until_ms).await?;
    counting.finish_and_clear();
    let (mut value, text) = (plan_json(name, until_ms, &plan), plan_text(&ledger, until_ms, &plan));
    // The history of settings takes space, too, even without a deleted version.
    if arguments.dry_run || ledger.row_bytes == 0 || ledger.oldest_ms > until_ms {
        session.format.print(&value, || text);
        return Ok(());
    }
    if ledger.frozen.is_some() {
        let text =
            format!("tenant {name} is frozen, so nothing is purged before `clusterctl tenant thaw {name}`");
        bail!(Failure::new(ErrorCode::Locked, text));
    }
    confirm_plan(session, arguments.yes, &text, "destroy them for good?")?;
    let change = Change::PurgeDeleted(wire::PurgeDeleted { tenant: name.to_string(), until_ms });
    let request = Request::sign(session, &admin, change, true).await?;
    value.request = Some(request.to_json());
    session.format.print(&value, || request.to_text());
    request.outcome()
}

fn total(plan: &wire::PlanPurgeReply) -> wire::Quantity {
    let mut total = wire::Quantity::default();
    plan.buckets.values().for_each(|quantity| total.add(*quantity));
    total
}

fn plan_json(name: &TenantName, until_ms: u64, plan: &wire::PlanPurgeReply) -> PurgeJson {
    let buckets = plan.buckets.iter().map(|(name, it)| (name.clone(), quantity_json(*it))).collect();
    let wire::Quantity { versions, bytes } = total(plan);
    PurgeJson {
        tenant: name.as_str().to_owned(),
        until_ms,
        versions,
        bytes,
        buckets,
        first_ms: (versions > 0).then_some(plan.first_ms),
        last_ms: (versions > 0).then_some(plan.last_ms),
        request: None,
    }
}

/// The reply of `tenant purge`: the plan, and the request if it is signed.
#[derive(Serialize)]
struct PurgeJson {
    tenant: String,
    until_ms: u64,
    versions: u64,
    bytes: u64,
    buckets: BTreeMap<String, QuantityJson>,
    first_ms: Option<u64>,
    last_ms: Option<u64>,
    request: Option<RequestJson>,
}

fn plan_text(ledger: &wire::Ledger, until_ms: u64, plan: &wire::PlanPurgeReply) -> String {
    let (tenant, until) = (&ledger.tenant, exact_time(until_ms));
    let mut lines = Vec::new();
    if plan.buckets.is_empty() {
        lines.push(format!("tenant {tenant} has no versions that were deleted until {until}"));
    } else {
        let row = |(name, it): (&String, &wire::Quantity)| {
            vec![name.clone(), it.versions.to_string(), size(it.bytes)]
        };
        lines.push(table(&["bucket", "versions", "bytes"], &[1, 2], plan.buckets.iter().map(row).collect()));
        let (first, last) = (time(plan.first_ms), time(plan.last_ms));
        lines.push(labelled(
            "destroys",
            &format!("{}, deleted from {first} to {last}", quantity_text(total(plan))),
        ));
    }
    if ledger.row_bytes > 0 && ledger.oldest_ms <= until_ms {
        lines.push(labelled(
            "ends",
            &format!("the restore of tenant {tenant} and its settings to any time before {until}"),
        ));
    }
    if ledger.alarm.as_ref().is_some_and(|alarm| alarm.began_ms <= until_ms) {
        let text = format!(
            "the alarm is raised, and these may be the only good copies; first: clusterctl tenant incident {tenant}"
        );
        lines.push(labelled("warning", &text));
    }
    if ledger.frozen.is_some() {
        lines.push(labelled("warning", "the tenant is frozen, so the purge would be refused"));
    }
    lines.join("\n")
}
