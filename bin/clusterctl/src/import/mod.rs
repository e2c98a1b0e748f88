//! `clusterctl import s3`: copies a bucket from any S3 store. `docs/import.md` is the manual.
//!
//! S3 has no snapshot, so [passes](pass) repeat until one finds nothing to change. The bucket in this cluster is the record of
//! the progress: each copy has a [`stamp`], by which a later pass recognizes it. So the command may die at any time.

mod checkpoint;
mod compare;
mod config;
mod copy;
mod counts;
mod download;
mod error;
mod listing;
mod original;
mod pass;
mod remote;
mod sides;
mod stamp;
mod steps;
mod trust;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use proto::{BucketName, ProfileName};
use serde_json::json;

use self::counts::Counts;
use self::pass::{Depth, Pass};
use self::sides::Import;
use crate::output::{count, duration, note, size};
use crate::question::ask;
use crate::vault::Bandwidth;
use crate::{Session, progress};

const WATCH: Duration = Duration::from_millis(250);
/// Without a terminal, the progress is printed at this interval.
const LOG_EVERY: Duration = Duration::from_secs(60);
const EXAMPLES: &str = "The file:\n  endpoint = \"https://minio.example:9000\"\n  access_key = \"...\"\n  secret_key = \"...\"\n\n\
                        Example:\n  clusterctl --tenant dijon import s3 old.toml share --versions";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Copy a bucket from an S3 store until nothing changes, and compare both sides. Shows the plan, and asks.
    #[command(after_help = EXAMPLES)]
    S3(Arguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// A file with the endpoint and the access key of the source.
    file: PathBuf,
    /// The bucket at the source.
    #[arg(value_parser = parse_bucket)]
    bucket: String,
    /// Also copy older versions and delete markers.
    #[arg(long)]
    versions: bool,
    /// Only the keys that begin with this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// The bucket in this cluster. Default: the name at the source.
    #[arg(long, value_name = "BUCKET")]
    into: Option<BucketName>,
    /// The profile of the bucket, if it has to be created. Default: the only one.
    #[arg(long)]
    profile: Option<ProfileName>,
    /// Delete the imported versions that the source no longer has.
    #[arg(long)]
    delete: bool,
    /// Let the source win where a key, its tags or its lock were changed in this cluster.
    #[arg(long)]
    overwrite: bool,
    /// At the end, read all bytes on both sides, and compare them.
    #[arg(long)]
    compare_bytes: bool,
    /// Stop repeating after this many passes with changes.
    #[arg(long, default_value_t = 10, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    passes: u32,
    #[command(flatten)]
    bandwidth: Bandwidth,
    /// Only compare, and show the plan.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

/// Other stores allow more names than this one.
fn parse_bucket(name: &str) -> Result<String, &'static str> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    is_valid.then(|| name.to_owned()).ok_or("give only the name of the bucket; --prefix selects keys")
}

pub(crate) async fn run(session: &Session, Command::S3(arguments): Command) -> anyhow::Result<ExitCode> {
    let (is_dry, depth) =
        (arguments.dry_run, if arguments.compare_bytes { Depth::Bytes } else { Depth::Attributes });
    let mut import = Arc::new(Import::open(session, arguments).await?);
    let plan = watch(&import, "planning", Pass { depth: Depth::Listings, is_dry: true }, None).await?;
    let (counts, is_settled) = if is_dry {
        let found = watch(&import, "comparing", Pass { depth, is_dry }, Some(&plan)).await?;
        let is_settled = found.changes() == 0;
        (found, is_settled)
    } else {
        import.heading().lines().chain(plan.text(true).lines()).for_each(note);
        ask(session, import.arguments.yes, "import?", "add --yes")?;
        Arc::get_mut(&mut import).context("the plan is still being made")?.prepare().await?;
        repeat(&import, plan, depth).await.context("the import has stopped; the same command continues it")?
    };
    let (is_complete, mut value) = (is_settled && counts.failed == 0, json!(counts));
    (value["complete"], value["dry_run"], value["compared"]) =
        (json!(is_complete), json!(is_dry), json!(depth.name()));
    let verdict = match (is_complete, is_dry, is_settled) {
        (true, ..) => format!("the copy is complete, by a comparison of the {}", depth.name()),
        (_, true, _) => "nothing was changed".to_owned(),
        (.., true) => "the copy is not complete: solve the problems, and repeat the command".to_owned(),
        _ => "the copy is not complete, since the source still changes: stop its writers, and repeat the command".to_owned(),
    };
    session.format.print(&value, || format!("{}\n{}\n{verdict}", import.heading(), counts.text(is_dry)));
    Ok(if counts.failed == 0 && (is_settled || is_dry) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the findings of the last pass with the changes of all passes, and whether the last pass has changed nothing.
async fn repeat(
    import: &Arc<Import>,
    mut last: Counts,
    final_depth: Depth,
) -> anyhow::Result<(Counts, bool)> {
    let (mut earlier, mut number, mut busy_passes) = (Counts::default(), 0_u64, 0);
    let mut depth = if last.changes() > 0 { Depth::Listings } else { Depth::Attributes };
    loop {
        number += 1;
        let name = format!("pass {number} ({})", depth.name());
        let mut found = watch(import, &name, Pass { depth, is_dry: false }, Some(&last)).await?;
        note(&format!("{name}: {}, {}", count(found.changes(), "change"), size(found.copied_bytes)));
        let is_settled = found.changes() == 0 && found.raced <= last.raced;
        busy_passes += u32::from(!is_settled);
        if is_settled || busy_passes >= import.arguments.passes || depth == Depth::Bytes {
            if depth == final_depth {
                found.add_changes(&earlier);
                return Ok((found, is_settled));
            }
            depth = if depth == Depth::Listings { Depth::Attributes } else { Depth::Bytes };
        }
        earlier.add_changes(&found);
        last = Counts { copied_bytes: 0, ..found };
    }
}

/// Makes a pass, and shows its progress. The estimate comes from the `expected` counts.
async fn watch(
    import: &Arc<Import>,
    name: &str,
    pass: Pass,
    expected: Option<&Counts>,
) -> anyhow::Result<Counts> {
    let bytes = expected.map_or(0, |it| match pass.depth {
        Depth::Listings => it.copied_bytes,
        Depth::Attributes => 0,
        Depth::Bytes => it.source_bytes.saturating_sub(it.copied_bytes),
    });
    let bar = match expected {
        None => progress::spinner(name),
        Some(_) if bytes > 0 => progress::bar(name, bytes),
        Some(expected) => progress::counter(name, expected.source_versions),
    };
    let (counts, bytes_before, mut logged) =
        (env::Lock::new(Counts::default()), import.link.bytes(), Instant::now());
    let mut work = Box::pin(pass.run(import, &counts));
    let done = loop {
        if let Ok(done) = tokio::time::timeout(WATCH, &mut work).await {
            break done;
        }
        let (versions, read_bytes) = (counts.lock().source_versions, import.link.bytes() - bytes_before);
        bar.set_position(if bytes > 0 { read_bytes } else { versions });
        bar.set_message(format!("{name}: {}", count(versions, "version")));
        if bar.is_hidden() && logged.elapsed() > LOG_EVERY {
            let left = bar.length().map(|all| all.saturating_sub(bar.position()));
            let seconds = left.and_then(|left| {
                (u128::from(left) * u128::from(bar.elapsed().as_secs())).checked_div(bar.position().into())
            });
            let estimate =
                seconds.and_then(|it| u64::try_from(it).ok()).map(|it| format!(", {} left", duration(it)));
            note(&format!("{}, {} read{}", bar.message(), size(read_bytes), estimate.unwrap_or_default()));
            logged = Instant::now();
        }
    };
    bar.finish_and_clear();
    done.map(|()| std::mem::take(&mut *counts.lock()))
}
