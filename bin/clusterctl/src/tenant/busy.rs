//! `clusterctl tenant busy`: the tenants with the most requests, bytes or waiting time in the last minute.

use std::collections::BTreeMap;

use monitor::load::Rates;
use proto::wire;
use serde::Serialize;

use crate::shared::output::{duration, size, table, view};
use crate::shared::session::Session;
use crate::shared::tenants::selected_tenants;

/// The first column of each place has the name of the place above its title.
const HEADER: [&str; 10] = [
    "\ntenant",
    "gateways\nreq/s",
    "\nbytes/s",
    "\nwait",
    "nodes\nreq/s",
    "\nbytes/s",
    "\nwait",
    "metadata\nreq/s",
    "\nbytes/s",
    "\nwait",
];

const ADVICE: &str = "\
to slow a tenant down at the gateways: clusterctl tenant limit TENANT --requests COUNT --bytes-per-second SIZE
to stop its writes and deletes everywhere: clusterctl tenant freeze TENANT";

/// The arguments of `tenant busy`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The figure by which the tenants are sorted, the largest first.
    #[arg(long, value_name = "FIGURE", value_enum, default_value_t = Figure::Requests)]
    sort: Figure,
    /// Sort by the figure at this place. Default: by the largest of the three.
    #[arg(long, value_name = "PLACE", value_parser = ["gateways", "nodes", "metadata"])]
    place: Option<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Figure {
    Requests,
    Bytes,
    Wait,
}

/// One row of the table.
struct Busy {
    name: String,
    places: [Rates; 3],
}

/// Prints the load of the busiest tenants.
///
/// # Errors
///
/// When no metadata server answers, the leader has an older version, or the tenant of `--tenant` does not exist.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let mut all = ranked(&status, arguments)?;
    let mut idle = "no tenant has sent a request".to_owned();
    if let Some(only) = &session.tenant {
        // A mistyped name must not look like an idle tenant.
        selected_tenants(session, &admin).await?;
        all.retain(|busy| busy.name == only.as_str());
        idle = format!("tenant {only} was not among the busiest");
    }
    let period_ms = status.busiest.as_ref().map_or(0, |busiest| busiest.period_ms);
    let value = BusiestJson {
        view_of: status.leader_id,
        term: status.term,
        period_ms,
        tenants: all.iter().map(Busy::reply).collect(),
    };
    session.format.print(&value, || view(&status, &to_text(&all, period_ms, &idle)));
    if !all.is_empty() {
        session.say(ADVICE);
    }
    Ok(())
}

/// The reply of `tenant busy`.
#[derive(Serialize)]
struct BusiestJson {
    view_of: u64,
    term: u64,
    period_ms: u64,
    tenants: Vec<BusyJson>,
}

/// The tenants of the status in the order that the operator has asked for.
fn ranked(status: &wire::GetStatusReply, arguments: &Arguments) -> anyhow::Result<Vec<Busy>> {
    let Some(busiest) = &status.busiest else {
        anyhow::bail!(
            "the leader, metadata server {}, has a version before 0.5.0, which does not count the load of tenants: see \
             `clusterctl upgrade status`",
            status.leader_id
        );
    };
    let mut all = Vec::new();
    for tenant in &busiest.tenants {
        all.push(Busy { name: tenant.name.clone(), places: Rates::of(tenant, busiest.period_ms) });
    }
    all.sort_by(|a, b| b.figure(arguments).total_cmp(&a.figure(arguments)).then(a.name.cmp(&b.name)));
    Ok(all)
}

fn to_text(all: &[Busy], period_ms: u64, idle: &str) -> String {
    let period = duration(period_ms / 1000);
    if all.is_empty() {
        return format!("{idle} in the last {period}");
    }
    let numbers = Vec::from_iter(1..HEADER.len());
    let table = table(&HEADER, &numbers, all.iter().map(Busy::row).collect());
    format!(
        "means of the last {period}; \"wait\" is the time for which a request has waited for its turn\n{table}"
    )
}

impl Busy {
    fn figure(&self, arguments: &Arguments) -> f64 {
        let mut largest = 0.0_f64;
        for rates in self.places {
            if arguments.place.as_ref().is_none_or(|place| place == rates.place) {
                largest = largest.max(match arguments.sort {
                    Figure::Requests => rates.requests_per_s,
                    Figure::Bytes => rates.bytes_per_s,
                    Figure::Wait => rates.wait_seconds.unwrap_or(0.0),
                });
            }
        }
        largest
    }

    fn row(&self) -> Vec<String> {
        let mut row = vec![self.name.clone()];
        for rates in self.places {
            row.extend([requests(rates.requests_per_s), bytes(rates.bytes_per_s), wait(rates.wait_seconds)]);
        }
        row
    }

    fn reply(&self) -> BusyJson {
        let mut places = BTreeMap::new();
        for Rates { place, requests_per_s, bytes_per_s, wait_seconds } in self.places {
            places.insert(place, RatesJson { requests_per_s, bytes_per_s, wait_seconds });
        }
        BusyJson { name: self.name.clone(), places }
    }
}

/// The load of one tenant.
#[derive(Serialize)]
struct BusyJson {
    name: String,
    /// Each place is a field of its own.
    #[serde(flatten)]
    places: BTreeMap<&'static str, RatesJson>,
}

/// The load of a tenant at one place.
#[derive(Serialize)]
struct RatesJson {
    requests_per_s: f64,
    bytes_per_s: f64,
    wait_seconds: Option<f64>,
}

/// A single request in the period does not look like none.
fn requests(per_s: f64) -> String {
    match per_s {
        0.0 => "-".to_owned(),
        ..0.1 => "<0.1".to_owned(),
        ..10.0 => format!("{per_s:.1}"),
        _ => format!("{per_s:.0}"),
    }
}

// A rate is never negative, and it is rounded to whole bytes.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn bytes(per_s: f64) -> String {
    if per_s > 0.0 { size(per_s.ceil() as u64) } else { "-".to_owned() }
}

fn wait(seconds: Option<f64>) -> String {
    match seconds {
        None => "-".to_owned(),
        Some(seconds @ ..1.0) => format!("{:.0} ms", seconds * 1000.0),
        Some(seconds) => format!("{seconds:.1} s"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    impl Busy {
        fn to_json(&self) -> Value {
            json!(self.reply())
        }
    }

    fn load(requests: u64, bytes: u64, waited_us: u64) -> Option<wire::Load> {
        Some(wire::Load { requests, bytes, waited_us })
    }

    /// The first tenant has the most requests, the second the most bytes, and the third the longest wait.
    fn status() -> wire::GetStatusReply {
        let tenant = |name: &str, gateways, nodes, metadata| wire::BusyTenant {
            name: name.into(),
            gateways,
            nodes,
            metadata,
        };
        let tenants = vec![
            tenant("beaune", None, None, load(1, 100, 2_500_000)),
            tenant("dijon", load(100, 50 << 30, 0), load(9000, 75 << 30, 9_000_000), load(100, 0, 0)),
            tenant(
                "chevigny-saint-sauveur",
                load(600_000, 25_555 << 20, 72_000_000_000),
                load(600_000, 45_555 << 20, 72_000_000_000),
                load(600_000, 25_555 << 10, 72_000_000_000),
            ),
        ];
        wire::GetStatusReply {
            busiest: Some(wire::BusiestTenants { period_ms: 50_000, tenants }),
            ..Default::default()
        }
    }

    fn sorted(sort: Figure, place: Option<&str>) -> Vec<Busy> {
        ranked(&status(), &Arguments { sort, place: place.map(String::from) }).expect("a new leader")
    }

    /// The sums become rates and means, and the table fits a terminal.
    #[test]
    fn busy_tenants_have_rates() {
        let all = sorted(Figure::Requests, None);
        assert_eq!(
            all[1].row(),
            ["dijon", "2.0", "1 GiB", "0 ms", "180", "1.5 GiB", "1 ms", "2.0", "-", "0 ms"]
        );
        assert_eq!(all[2].row(), ["beaune", "-", "-", "-", "-", "-", "-", "<0.1", "2 B", "2.5 s"]);
        assert_eq!(
            all[2].to_json()["nodes"],
            json!({ "requests_per_s": 0.0, "bytes_per_s": 0.0, "wait_seconds": null })
        );
        let text = to_text(&all, 50_000, "");
        assert!(text.contains("last 50 s") && text.lines().all(|line| line.len() <= 110), "{text}");
    }

    #[test]
    fn busy_tenants_are_sorted_by_each_figure() {
        for (sort, place, first) in [
            (Figure::Requests, None, "chevigny-saint-sauveur"),
            (Figure::Bytes, None, "dijon"),
            (Figure::Wait, None, "beaune"),
            (Figure::Bytes, Some("metadata"), "chevigny-saint-sauveur"),
        ] {
            assert_eq!(sorted(sort, place)[0].name, first, "{sort:?} {place:?}");
        }
    }

    /// A leader that does not count is not taken for an idle cluster.
    #[test]
    fn nobody_is_busy_only_if_the_leader_counts() {
        let old = ranked(&wire::GetStatusReply::default(), &Arguments { sort: Figure::Bytes, place: None });
        assert!(old.is_err_and(|error| error.to_string().contains("before 0.5.0")));
        assert_eq!(to_text(&[], 5000, "nobody was busy"), "nobody was busy in the last 5 s");
    }
}
