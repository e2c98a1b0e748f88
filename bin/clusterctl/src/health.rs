//! `clusterctl health`: each problem with a stable code, and with the whole advice. docs/health.md explains each code.
//!
//! The command prints *healthy* only if every group was verified within the scrub interval. Otherwise it prints what is
//! not known.

use std::process::ExitCode;

use monitor::health::{Entry, Problem, Subject, digest, not_known, notices, verdict};
use monitor::sites::{common_point_ms, copies, is_behind, vault_name};
use proto::{Timestamp, printable, wire};
use serde::Serialize;
use serde_json::Value;

use crate::shared::exit::EXIT_NOT_WHOLE;
use crate::shared::output::{count, duration};
use crate::shared::screen;
use crate::shared::session::Session;

/// Prints the problems, the notices, and what is not known.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session, lists_all: bool) -> anyhow::Result<ExitCode> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let notices = notices(&status, &admin.tenants().await?);
    let (problems, not_known) = (problems(session, &status)?, not_known(&status));
    let json = HealthJson {
        view_of: status.leader_id,
        term: status.term,
        healthy: problems.is_empty() && not_known.is_empty(),
        problems: problems.iter().map(Problem::to_json).collect(),
        not_known: not_known.clone(),
        notices: notices.iter().map(Problem::to_json).collect(),
        vaults: vaults_json(&status),
    };
    session.format.print(&json, || {
        let listing = Listing { status: &status, width: screen::width(), lists_all };
        listing.text(&problems, &notices, &not_known)
    });
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { EXIT_NOT_WHOLE.into() })
}

/// The reply of `health`.
#[derive(Serialize)]
struct HealthJson {
    view_of: u64,
    term: u64,
    healthy: bool,
    problems: Vec<Value>,
    not_known: Vec<String>,
    notices: Vec<Value>,
    vaults: Vec<VaultJson>,
}

/// The problems of the cluster and of the caller's certificate, which is named only once.
///
/// # Errors
///
/// When the configuration or certificates cannot be used.
pub(crate) fn problems(session: &Session, status: &wire::GetStatusReply) -> anyhow::Result<Vec<Problem>> {
    let (mut problems, own) = (session.problems(status)?, Subject::Client(session.identity()?.to_string()));
    problems.retain(|problem| problem.subject != own);
    Ok(problems)
}

/// The way in which problems are printed.
pub(crate) struct Listing<'a> {
    pub(crate) status: &'a wire::GetStatusReply,
    /// The columns of the terminal; `None` for a pipe.
    pub(crate) width: Option<usize>,
    /// Equal problems are not grouped.
    pub(crate) lists_all: bool,
}

impl Listing<'_> {
    fn text(&self, problems: &[Problem], notices: &[Problem], not_known: &[String]) -> String {
        let mut lines = vec![verdict(self.status, problems, not_known)];
        lines.extend(self.lines("", problems, |entry| entry.problem.next.clone()));
        lines.extend(self.lines("notice ", notices, |entry| entry.problem.next.clone()));
        lines.extend(not_known.iter().map(|what| format!("not known: {what}")));
        lines.extend(recovery_points(self.status));
        lines.push(format!(
            "as metadata server {} sees it, the leader of term {}",
            self.status.leader_id, self.status.term
        ));
        screen::fit_into(&lines.join("\n"), self.width)
    }

    /// The code, the description and the `next` step of each problem. In a pipe, they share one line.
    pub(crate) fn lines(
        &self,
        prefix: &str,
        problems: &[Problem],
        next: impl Fn(&Entry<'_>) -> String,
    ) -> Vec<String> {
        let entries = if self.lists_all {
            problems.iter().map(Entry::from).collect()
        } else {
            digest(self.status, problems)
        };
        let gap = if self.width.is_some() { "\n    " } else { "  " };
        let line = |entry: &Entry<'_>| {
            format!(
                "{prefix}{}  {}{gap}next: {}",
                entry.problem.code,
                printable(&entry.text()),
                printable(&next(entry))
            )
        };
        entries.iter().map(line).collect()
    }
}

/// One line for each vault, with its oldest recovery point.
pub(crate) fn recovery_points(status: &wire::GetStatusReply) -> impl Iterator<Item = String> {
    copies(status).map(|copy| {
        let state =
            match (common_point_ms(status, copy), copy.points.iter().find(|point| point.point_ms == 0)) {
                (Some(point_ms), _) => format!(
                    "all changes of {} before {}, {} ago",
                    count(copy.buckets, "bucket"),
                    Timestamp::from_millis(point_ms),
                    duration(status.cluster_time_ms.saturating_sub(point_ms) / 1000)
                ),
                (None, Some(first)) => format!(
                    "no complete copy: it lacks a recovery point of {}",
                    wire::Collection::new(&first.tenant, &first.bucket)
                ),
                (None, None) => "no complete copy".to_owned(),
            };
        let verb = if copy.vault.is_empty() { "has" } else { "reports that it has" };
        printable(&format!("{} {verb} {state}", vault_name(&copy.vault))).into_owned()
    })
}

/// The recovery point of each bucket in each vault. A missing value is `null`.
pub(crate) fn vaults_json(status: &wire::GetStatusReply) -> Vec<VaultJson> {
    let time = |time_ms: u64| Some(time_ms).filter(|time_ms| *time_ms > 0);
    let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let point = |point: &wire::BucketPoint| PointJson {
        tenant: point.tenant.clone(),
        bucket: text(&point.bucket),
        point_ms: time(point.point_ms),
        behind: is_behind(point, status.cluster_time_ms),
        trouble: text(&point.trouble),
    };
    let copy = |copy: &wire::CopyStatus| VaultJson {
        vault: text(&copy.vault),
        reported_ms: time(copy.reported_ms),
        point_ms: common_point_ms(status, copy),
        buckets: copy.buckets,
        points: copy.points.iter().map(point).collect(),
    };
    copies(status).map(copy).collect()
}

/// The copy in one vault.
#[derive(Serialize)]
pub(crate) struct VaultJson {
    vault: Option<String>,
    reported_ms: Option<u64>,
    point_ms: Option<u64>,
    buckets: u64,
    points: Vec<PointJson>,
}

/// The recovery point of a bucket in a vault.
#[derive(Serialize)]
struct PointJson {
    tenant: String,
    bucket: Option<String>,
    point_ms: Option<u64>,
    behind: bool,
    trouble: Option<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn vaults_json(status: &wire::GetStatusReply) -> Value {
        json!(super::vaults_json(status))
    }

    /// The copy has a time only if its buckets have points.
    #[test]
    fn a_missing_point_is_named() {
        for (point_ms, end, time) in [
            (0, "lacks a recovery point of dijon/share", Value::Null),
            (1000, "1970-01-01T00:00:01Z, 8 s ago", json!(1000)),
        ] {
            let point = wire::BucketPoint {
                tenant: "dijon".into(),
                bucket: "share".into(),
                point_ms,
                ..Default::default()
            };
            let mut status = wire::GetStatusReply { cluster_time_ms: 9000, ..Default::default() };
            status.sites.get_or_insert_default().copies =
                vec![wire::CopyStatus { points: vec![point], ..Default::default() }];
            let (said, vault) = (String::from_iter(recovery_points(&status)), &vaults_json(&status)[0]);
            assert!(said.ends_with(end), "{said}");
            assert_eq!([&vault["point_ms"], &vault["points"][0]["point_ms"]], [&time; 2]);
        }
    }
}
