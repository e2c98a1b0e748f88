//! `clusterctl health`: one line for each problem, with a stable code. docs/health.md explains each code.
//!
//! The command prints *healthy* only if every group was verified within the scrub interval. Otherwise it prints what is
//! not known.

use monitor::health::{Problem, Subject, not_known, notices};
use proto::{printable, wire};
use serde_json::{Value, json};

use crate::Session;
use crate::output::table;

/// The result of the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// There is no known problem.
    Good,
    /// There are problems.
    Problems,
}

/// Prints the problems, the notices, and what is not known.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session) -> anyhow::Result<Verdict> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let notices = notices(&status, &admin.tenants().await?);
    let (problems, not_known) = (problems(session, &status)?, not_known(&status));
    let json = json!({
        "view_of": status.leader_id, "term": status.term,
        "healthy": problems.is_empty() && not_known.is_empty(),
        "problems": problems.iter().map(Problem::to_json).collect::<Value>(), "not_known": not_known,
        "notices": notices.iter().map(Problem::to_json).collect::<Value>(),
    });
    session.format.print(&json, || text(&status, &problems, &not_known) + &advice(&notices));
    Ok(if problems.is_empty() { Verdict::Good } else { Verdict::Problems })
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

fn text(status: &wire::GetStatusReply, problems: &[Problem], not_known: &[String]) -> String {
    let mut lines =
        vec![format!("as metadata server {} sees it, the leader of term {}", status.leader_id, status.term)];
    lines.push(verdict(problems, not_known));
    lines.join("\n")
}

/// Describes the problems, or says that there is none, and lists what is not known.
pub(crate) fn verdict(problems: &[Problem], not_known: &[String]) -> String {
    let mut lines = Vec::new();
    if !problems.is_empty() {
        let row = |p: &Problem| vec![p.code.to_owned(), p.text.clone(), p.next.clone()];
        lines.push(table(&["problem", "what", "next"], &[], problems.iter().map(row).collect()));
    } else if not_known.is_empty() {
        lines.push(
            "healthy: no shard is missing, every node and disk answers, and every group was verified within the \
             scrub interval"
                .to_owned(),
        );
    } else {
        lines.push(
            "no known problem: no shard is missing according to the metadata, and every node and disk answers"
                .to_owned(),
        );
    }
    lines.extend(not_known.iter().map(|what| format!("not known: {what}")));
    lines.join("\n")
}

/// The lines of the notices, each after a line break.
pub(crate) fn advice(notices: &[Problem]) -> String {
    let line = |notice: &Problem| {
        format!("\nnotice {}: {}; next: {}", notice.code, printable(&notice.text), printable(&notice.next))
    };
    notices.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command prints "healthy" only if there is no problem and everything is known.
    #[test]
    fn healthy_is_a_large_word() {
        let problem =
            Problem { code: "X", subject: Subject::Cluster, text: "it is".into(), next: "mend it".into() };
        let unknown = ["whether disk 1 is whole".to_owned()];
        assert!(verdict(&[], &[]).starts_with("healthy"));
        for (problems, not_known) in [(vec![problem], &[][..]), (vec![], &unknown)] {
            let said = verdict(&problems, not_known);
            assert!(!said.contains("healthy"), "{said}");
            assert!(not_known.iter().all(|what| said.contains(what)), "{said}");
        }
    }
}
