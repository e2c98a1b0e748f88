//! The end of each command that brings data back: it reads its selection, and the result sets the exit status.

use std::process::ExitCode;

use client::Cluster;
use client::read_back::{Depth, Findings, Outcome, ReadBack, Selection, Verdict};
use os::Host;
use proto::printable;
use serde::Serialize;

use super::exit::{EXIT_IN_DOUBT, EXIT_NOT_FOUND, EXIT_UNREADABLE};
use super::output::{SEE_RECOVERY, count, note};
use super::progress::spinner;

/// The unreadable versions that the text names.
const NAMED_MAX: usize = 10;

/// The result of the check that ends a recovery.
#[derive(Serialize)]
pub(crate) struct CheckJson {
    verdict: &'static str,
    versions: u64,
    bytes: u64,
    missing: u64,
    unreadable: u64,
    purged: Option<u64>,
    unreadable_versions: Vec<String>,
}

/// Checks that the selected versions can be read.
pub(crate) async fn read_back(cluster: &Cluster<Host>, selection: Selection) -> anyhow::Result<Findings> {
    let checking = spinner("checking");
    let check = ReadBack::new(cluster, selection, Depth::Ends).await?;
    let read = check
        .run(|read| checking.set_message(format!("checking: {}", count(read.versions.versions, "version"))))
        .await;
    checking.finish_and_clear();
    Ok(read?)
}

pub(crate) fn name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Back => "back",
        Verdict::InDoubt => "in-doubt",
        Verdict::NothingFound => "nothing-found",
        Verdict::Incomplete => "incomplete",
    }
}

pub(crate) fn status(verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Back => ExitCode::SUCCESS,
        Verdict::InDoubt => EXIT_IN_DOUBT.into(),
        Verdict::NothingFound => EXIT_NOT_FOUND.into(),
        Verdict::Incomplete => EXIT_UNREADABLE.into(),
    }
}

pub(crate) fn to_json(outcome: &Outcome) -> CheckJson {
    CheckJson {
        verdict: name(outcome.verdict()),
        versions: outcome.read.versions.versions,
        bytes: outcome.read.versions.bytes,
        missing: outcome.missing,
        unreadable: outcome.read.unreadable,
        purged: outcome.purged,
        unreadable_versions: outcome.read.examples.iter().map(ToString::to_string).collect(),
    }
}

/// The lines that name the first unreadable versions.
pub(crate) fn unreadable_lines(read: &Findings) -> Vec<String> {
    let mut lines = Vec::from_iter(
        read.examples.iter().take(NAMED_MAX).map(|it| printable(&it.to_string()).into_owned()),
    );
    if read.unreadable > lines.len() as u64 {
        lines
            .push(format!("and {} more; `clusterctl prove` names all", read.unreadable - lines.len() as u64));
    }
    lines
}

/// Says how the recovery falls short, and returns its status. The command has named its own doubts already.
pub(crate) fn end(outcome: &Outcome) -> ExitCode {
    if outcome.is_empty {
        note(
            "clusterctl: the selection matches 0 versions of that time: check the names, or choose another time",
        );
    }
    match outcome.purged {
        Some(0) => note(&format!(
            "clusterctl: versions of that time are purged, and their number is unknown; {SEE_RECOVERY}"
        )),
        Some(purged) => note(&format!(
            "clusterctl: up to {} of that time are purged; {SEE_RECOVERY}",
            count(purged, "version")
        )),
        None => {}
    }
    if outcome.missing > 0 {
        note(&format!("clusterctl: {} did not come back as asked", count(outcome.missing, "version")));
    }
    if outcome.read.unreadable > 0 {
        unreadable_lines(&outcome.read).iter().for_each(|line| note(line));
        note(&format!(
            "clusterctl: {} of {} cannot be read; `clusterctl recover` names the next step",
            outcome.read.unreadable,
            count(outcome.read.versions.versions, "version")
        ));
    }
    status(outcome.verdict())
}
