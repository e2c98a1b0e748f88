//! The traffic of a tenant's access keys and certificates, as `usage` and `tenant incident` show it.

use std::cmp::Reverse;

use client::Cluster;
use os::Host;
use proto::limits::{DAY_MS, HOUR_MS};
use proto::traffic::{AUTHOR_DAYS, AUTHOR_HOURS, AddressState};
use proto::wire::{self, AuthorTraffic, Traffic, TrafficPeriod};
use proto::{ErrorCode, TenantName};
use serde::Serialize;

use super::authors::{ActorJson, Authors};
use super::level::is_too_old;
use super::output::{bars, size, table};

/// The addresses of one author in the text. JSON has all.
const ADDRESSES_MAX: usize = 4;

/// The traffic of a tenant by day, without its authors.
pub(crate) async fn days(
    cluster: &Cluster<Host>,
    tenant: &str,
) -> Result<wire::GetTrafficReply, client::Error> {
    cluster.ask(wire::GetTraffic { tenant: tenant.to_owned(), after: 0, only_days: true }).await
}

/// All traffic of a tenant. It is empty below level 5, and for a removed tenant.
pub(crate) async fn if_counted(
    cluster: &Cluster<Host>,
    tenant: &TenantName,
) -> anyhow::Result<wire::GetTrafficReply> {
    match cluster.admin().traffic(tenant).await {
        Err(error) if is_too_old(&error) || error.code() == Some(ErrorCode::NoSuchTenant) => {
            Ok(Default::default())
        }
        reply => Ok(reply?),
    }
}

/// The authors with the most reads of the last 24 hours first.
fn ranked(traffic: &wire::GetTrafficReply) -> Vec<&AuthorTraffic> {
    let mut authors = Vec::from_iter(&traffic.authors);
    let read_bytes = |periods: &[TrafficPeriod]| Traffic::since(periods, 0).read_bytes;
    authors.sort_by_key(|author| Reverse((read_bytes(&author.hours), read_bytes(&author.days))));
    authors
}

/// The bytes that were read in each of the last `count` periods.
fn series(periods: &[TrafficPeriod], present: u64, count: u64) -> Vec<u64> {
    let read_bytes =
        |number| periods.iter().find(|period| period.number == number)?.traffic.map(|it| it.read_bytes);
    ((present + 1).saturating_sub(count)..=present).map(|number| read_bytes(number).unwrap_or(0)).collect()
}

/// A table of the authors with a heading. `None` if there is no author.
pub(crate) fn authors_text(traffic: &wire::GetTrafficReply) -> Option<String> {
    if traffic.authors.is_empty() {
        return None;
    }
    let now_ms = traffic.now_ms;
    let row =
        |author: &AuthorTraffic| {
            let day = Traffic::since(&author.hours, 0);
            let all = Traffic::since(&author.days, 0);
            let actor = author.actor();
            vec![
                if actor.is_credential() { actor.word() } else { actor.to_string() },
                author
                    .author
                    .as_ref()
                    .map(|it| {
                        if actor.serial.is_empty() { it.description.clone() } else { actor.identity.clone() }
                    })
                    .unwrap_or_default(),
                bars(&series(&author.days, now_ms / DAY_MS, AUTHOR_DAYS)),
                size(all.read_bytes),
                bars(&series(&author.hours, now_ms / HOUR_MS, AUTHOR_HOURS)),
                size(day.read_bytes),
                size(day.written_bytes),
                addresses_text(author, now_ms),
            ]
        };
    let header = [
        "author",
        "description",
        "reads of 35 days",
        "read",
        "reads of 24 hours",
        "read",
        "written",
        "addresses",
    ];
    let mut text = format!(
        "traffic by author:\n{}",
        table(&header, &[3, 5, 6], ranked(traffic).into_iter().map(row).collect())
    );
    if traffic.authors.iter().any(|author| Traffic::since(&author.hours, 0).is_unrecorded) {
        text += "\nsome reads of the last 24 hours have no record: see `clusterctl s3 records`";
    }
    Some(text)
}

/// The latest addresses, those that need a look first.
fn addresses_text(author: &AuthorTraffic, now_ms: u64) -> String {
    let mut addresses = Vec::from_iter(author.addresses.iter().rev().filter(|it| !it.address.is_empty()));
    addresses.sort_by_key(|address| address.state(now_ms) == AddressState::Usual);
    let mut words = Vec::new();
    for address in addresses.iter().take(ADDRESSES_MAX) {
        let remark = match address.state(now_ms) {
            AddressState::Refused => " (refused)",
            AddressState::New => " (new)",
            AddressState::Usual => "",
        };
        words.push(format!("{}{remark}", address.address));
    }
    if let Some(more @ 1..) = addresses.len().checked_sub(ADDRESSES_MAX) {
        words.push(format!("{more} more"));
    }
    words.join(", ")
}

/// The traffic of an hour or a day.
#[derive(Serialize)]
pub(crate) struct PeriodJson {
    from_ms: u64,
    reads: u64,
    read_bytes: u64,
    writes: u64,
    written_bytes: u64,
    refusals: u64,
}

pub(crate) fn periods_json(periods: &[TrafficPeriod], length_ms: u64) -> Vec<PeriodJson> {
    let json = |period: &TrafficPeriod| {
        let Traffic { reads, read_bytes, writes, written_bytes, refusals, .. } =
            period.traffic.unwrap_or_default();
        PeriodJson { from_ms: period.number * length_ms, reads, read_bytes, writes, written_bytes, refusals }
    };
    periods.iter().map(json).collect()
}

/// The traffic of an access key, of a certificate, or of the anonymous readers.
#[derive(Serialize)]
pub(crate) struct AuthorTrafficJson {
    actor: ActorJson,
    hours: Vec<PeriodJson>,
    days: Vec<PeriodJson>,
    addresses: Vec<AddressJson>,
}

#[derive(Serialize)]
struct AddressJson {
    address: String,
    first_ms: u64,
    last_ms: u64,
    new: bool,
    refused: bool,
}

pub(crate) fn authors_json(traffic: &wire::GetTrafficReply) -> Vec<AuthorTrafficJson> {
    let names = Authors::from(Vec::from_iter(traffic.authors.iter().filter_map(|it| it.author.clone())));
    let address = |it: &wire::ClientAddress| AddressJson {
        address: it.address.clone(),
        first_ms: it.first_ms,
        last_ms: it.last_ms,
        new: it.is_new(traffic.now_ms),
        refused: it.is_refused,
    };
    let json = |author: &AuthorTraffic| AuthorTrafficJson {
        actor: names.json_of(Some(&author.actor())),
        hours: periods_json(&author.hours, HOUR_MS),
        days: periods_json(&author.days, DAY_MS),
        addresses: author.addresses.iter().filter(|it| !it.address.is_empty()).map(address).collect(),
    };
    ranked(traffic).into_iter().map(json).collect()
}
