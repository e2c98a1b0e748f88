//! The alarms for unusual reads, as `tenant incident` shows and closes them.

use client::Admin;
use os::Host;
use proto::{TenantName, wire};
use serde::Serialize;

use crate::shared::authors::{ActorJson, Authors};

/// The alarm of one access key or certificate.
#[derive(Serialize)]
pub(super) struct TheftJson {
    actor: ActorJson,
    began_ms: u64,
    reads: u64,
    read_bytes: u64,
    buckets: Vec<String>,
    addresses: Vec<String>,
    /// The requests from outside the key's networks.
    refusals: u64,
    /// The command that lists the objects which were read.
    taken: Option<String>,
}

pub(super) fn to_json(tenant: &str, theft: &wire::Theft) -> TheftJson {
    let read = theft.read.unwrap_or_default();
    TheftJson {
        actor: Authors::from(vec![theft.author()]).json_of(theft.actor.as_ref()),
        began_ms: theft.began_ms,
        reads: read.versions,
        read_bytes: read.bytes,
        buckets: theft.buckets.clone(),
        addresses: theft.addresses.clone(),
        refusals: theft.refusals,
        taken: theft.list_command(tenant),
    }
}

/// The commands to type, in their order.
pub(super) fn advice(ledger: &wire::Ledger) -> Vec<String> {
    let mut lines = Vec::new();
    for theft in &ledger.thefts {
        let stop = theft.actor.as_ref().and_then(wire::Actor::stop_command);
        lines.extend(stop.map(|command| format!("to stop a theft, which a freeze does not: {command}")));
        let list = theft.list_command(&ledger.tenant);
        lines.extend(list.map(|command| format!("to list the objects that were read: {command}")));
        lines.push(format!(
            "afterwards, or if the reads were honest: {}",
            theft.close_command(&ledger.tenant)
        ));
    }
    lines
}

/// Says what the closing of these alarms has allowed.
pub(super) async fn closed_lines(
    admin: &Admin<Host>,
    tenant: &TenantName,
    closed: &[&wire::Theft],
) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    if closed.is_empty() {
        return Ok(lines);
    }
    let keys = admin.access_keys(Some(tenant)).await?;
    for theft in closed.iter().filter(|theft| theft.has_reads()) {
        let author = theft.author();
        let actor = theft.author().actor();
        let Some(stop) = actor.stop_command() else { continue };
        if actor.access_key.is_empty() {
            lines.push(format!(
                "unless it is revoked, {author} may now read twice as much from the same addresses"
            ));
        } else if keys.iter().any(|key| key.id == actor.access_key && key.suspended_ms == 0) {
            lines.push(format!(
                "{author} still works, and may now read twice as much from the same addresses"
            ));
            lines.push(format!("if it is stolen after all: {stop}"));
        }
    }
    Ok(lines)
}
