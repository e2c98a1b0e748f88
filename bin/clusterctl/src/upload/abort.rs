//! `clusterctl upload abort`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use client::Bucket;
use os::Host;
use proto::{CommandId, ErrorCode, Failure, ObjectKey, Timestamp, printable};
use serde::Serialize;

use super::open::{OpenUpload, Total, UploadJson};
use super::search::{Filter, Search};
use crate::shared::exit::code_of;
use crate::shared::many::{Outcome, Tally};
use crate::shared::object_path::Path;
use crate::shared::output::count;
use crate::shared::progress::{counter, spinner};
use crate::shared::question::confirm_plan;
use crate::shared::session::Session;

/// Number of aborts at the same time. They share the flushes of the metadata servers.
const JOBS: u32 = 8;
/// The plan above a question lists at most this many uploads.
const PLAN_ROWS_MAX: usize = 20;

/// The arguments of `upload abort`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true).args(["id", "idle", "all"]))]
#[command(override_usage = "clusterctl upload abort <BUCKET[/KEY]> <ID>\n       \
                            clusterctl upload abort <--idle <PERIOD>|--all> [OPTIONS] [BUCKET[/PREFIX]]")]
pub(crate) struct Arguments {
    /// With an id: BUCKET/KEY, or only BUCKET. With --idle or --all: BUCKET or BUCKET/PREFIX. Default: all buckets of the tenant.
    path: Option<Path>,
    /// The id of the upload, as `upload ls` shows it.
    #[arg(value_parser = parse_id, conflicts_with_all = ["kind", "dry_run"])]
    id: Option<CommandId>,
    #[command(flatten)]
    filter: Filter,
    /// Also the uploads that clients are sending now.
    #[arg(long)]
    all: bool,
    /// Only show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

fn parse_id(text: &str) -> Result<CommandId, &'static str> {
    text.parse().map_err(|_| "the id of an upload has 32 hexadecimal digits: see `clusterctl upload ls`")
}

/// Aborts one upload, or those that the flags select.
///
/// # Errors
///
/// When a single upload cannot be aborted. For many uploads, only errors that concern all of them, or when the operator does not
/// confirm.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    match arguments.path.as_ref().zip(arguments.id) {
        Some((path, id)) => abort_one(session, path, id).await.map(|()| ExitCode::SUCCESS),
        None => abort_many(session, arguments).await,
    }
}

async fn abort_one(session: &Session, path: &Path, id: CommandId) -> anyhow::Result<()> {
    let (bucket, key) =
        if path.key.is_empty() { find(session, path, id).await? } else { path.object(session).await? };
    let name = format!("{}/{key}", bucket.name());
    match bucket.abort_upload(&key, id).await {
        Ok(()) => {}
        Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => {
            let list = format!("clusterctl upload ls {}", bucket.name()) + &session.flags();
            return Err(anyhow::Error::new(error).context(format!("nothing is aborted; see `{list}`")));
        }
        Err(error) => return Err(error.into()),
    }
    let value = AbortedOneJson {
        bucket: bucket.name().as_str().to_owned(),
        key: key.as_str().to_owned(),
        id: id.to_string(),
        aborted: 1,
    };
    session.format.print(&value, || format!("aborted upload {id} of {}", printable(&name)));
    Ok(())
}

/// The reply for one upload.
#[derive(Serialize)]
struct AbortedOneJson {
    bucket: String,
    key: String,
    id: String,
    aborted: u64,
}

/// Looks for the key of an upload in a bucket. A key with control characters cannot be copied from a terminal.
async fn find(session: &Session, path: &Path, id: CommandId) -> anyhow::Result<(Bucket<Host>, ObjectKey)> {
    let mut search = Search::begin(session, Some(path), Filter::default()).await?;
    while let Some(page) = search.next_page().await? {
        if let Some(upload) = page.into_iter().find(|upload| upload.id == id) {
            return Ok((search.tenant.bucket(upload.bucket), upload.key));
        }
    }
    let text = format!("bucket {} has no upload {id}; see `clusterctl upload ls`", path.bucket);
    Err(Failure::new(ErrorCode::NoSuchUpload, text).into())
}

async fn abort_many(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let search = Search::begin(session, arguments.path.as_ref(), arguments.filter).await?;
    let listing = spinner("listing");
    let mut planned = search.clone().all().await?;
    listing.finish_and_clear();
    let total = Total::of(&planned);
    let mut value = AbortedManyJson {
        uploads: planned.iter().map(OpenUpload::reply).collect(),
        total_uploads: total.uploads,
        total_bytes: total.bytes(),
        aborted: 0,
        aborted_bytes: Some(0),
        changed: 0,
    };
    if planned.is_empty() {
        session.format.print(&value, || search.found_nothing());
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.dry_run {
        session.format.print(&value, || plan_text(&planned, usize::MAX, search.now()));
        return Ok(ExitCode::SUCCESS);
    }
    confirm_plan(session, arguments.yes, &plan_text(&planned, PLAN_ROWS_MAX, search.now()), "abort them?")?;
    if !arguments.yes {
        // An upload may have got a part while the question was open. One that has begun meanwhile is not in the plan.
        let confirmed = BTreeSet::from_iter(planned.iter().map(|upload| upload.id));
        planned = search.clone().all().await?;
        planned.retain(|upload| confirmed.contains(&upload.id));
    }

    let bar = counter("aborting", planned.len() as u64);
    let mut tally = Tally::new(bar.clone());
    let mut aborted = Total::default();
    let mut changed = total.uploads - planned.len() as u64;
    let work =
        |upload: OpenUpload| (upload.path(), abort(search.tenant.bucket(upload.bucket.clone()), upload));
    let mut done = |upload: Option<OpenUpload>| {
        bar.inc(1);
        match upload {
            Some(upload) => aborted.add(&upload),
            None => changed += 1,
        }
    };
    // A frozen tenant would get the same refusal for each upload, so the first one is aborted alone.
    let mut rest = planned.into_iter();
    if let Some((name, first)) = rest.next().map(&work) {
        match first.await {
            Ok(upload) => done(upload),
            Err(error) if code_of(&error) == Some(ErrorCode::Locked) => return Err(error),
            Err(error) => tally.fail(name, &error),
        }
    }
    tally.run(JOBS, rest, work, done).await?;
    bar.finish_and_clear();

    let mut text = format!("aborted {}", aborted.to_text());
    if changed > 0 {
        text += &format!("; {} ended or went on meanwhile", count(changed, "upload"));
    }
    value.aborted = aborted.uploads;
    value.aborted_bytes = aborted.bytes();
    value.changed = changed;
    let outcome =
        Outcome { value, text, done: aborted.uploads, noun: "upload", verb: "aborted", problem: None };
    Ok(tally.report(session.format, outcome))
}

/// The reply for many uploads: the plan, and the result.
#[derive(Serialize)]
struct AbortedManyJson {
    uploads: Vec<UploadJson>,
    total_uploads: u64,
    total_bytes: Option<u64>,
    aborted: u64,
    aborted_bytes: Option<u64>,
    /// The uploads that ended or went on meanwhile.
    changed: u64,
}

/// Returns the upload if this call has aborted it, and `None` if it had ended before.
async fn abort(bucket: Bucket<Host>, upload: OpenUpload) -> anyhow::Result<Option<OpenUpload>> {
    match bucket.abort_upload(&upload.key, upload.id).await {
        Ok(()) => Ok(Some(upload)),
        Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn plan_text(uploads: &[OpenUpload], rows_max: usize, now: Timestamp) -> String {
    let rows = Vec::from_iter(uploads.iter().take(rows_max).map(|upload| upload.row(now)));
    let mut lines = vec![OpenUpload::table().page(&rows)];
    if uploads.len() > rows.len() {
        lines.push(format!(" and {} more, which --dry-run lists", uploads.len() - rows.len()));
    }
    lines.push(format!(
        "this aborts {}: the parts cannot be restored, and a client that still sends one fails",
        Total::of(uploads).to_text()
    ));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use proto::wire::UploadKind::Multipart;

    use super::*;
    use crate::upload::open::tests::{NOW, upload};

    /// A long plan is cut, but its sum is that of all uploads.
    #[test]
    fn a_plan_counts_all_uploads() {
        let uploads = ["a", "b", "c"].map(|key| upload(key, Multipart, 1, 60));
        let text = plan_text(&uploads, 1, NOW);
        assert!(
            text.contains("share/a\n and 2 more") && text.contains("aborts 3 uploads with 12 MiB"),
            "{text}"
        );
        assert!(plan_text(&uploads, 3, NOW).contains("share/c\nthis aborts"));
    }
}
