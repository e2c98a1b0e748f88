//! `clusterctl import s3`: copies a bucket from any S3 store. `docs/operators/set-up/import.md` is the manual.
//!
//! The crate `import` has the rules. This module has the command line, the files, the S3 client for the source, and the output.

mod cache;
mod config;
mod pages;
mod remote;
mod report;
mod source;
mod trust;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use import::{Counts, Depth, Options, Outcome, Pass, Passes, Resources, Target};
use proto::{BucketName, ProfileName, wire};
use serde::Serialize;

use self::cache::Cache;
use self::remote::Remote;
use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, duration, note, size};
use crate::shared::progress;
use crate::shared::question::ask;
use crate::shared::recipient::Recipient;
use crate::shared::session::Session;
use crate::vault::Bandwidth;

type Import = import::Import<os::Host, Remote>;

const WATCH: Duration = Duration::from_millis(250);
/// Without a terminal, the progress is printed at this interval.
const LOG_EVERY: Duration = Duration::from_secs(60);
const FILE_EXAMPLE: &str =
    "The file:\n  endpoint = \"https://minio.example:9000\"\n  access_key = \"...\"\n  secret_key = \"...\"";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Copy a bucket from an S3 store until nothing changes, and compare both sides. Shows the plan, and asks.
    #[command(after_help = FILE_EXAMPLE)]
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
    let is_dry = arguments.dry_run;
    let depth = Depth::last(arguments.compare_bytes);
    let mut import = Arc::new(open(session, &arguments).await?);
    let plan = watch(&import, "planning", Pass::PLAN, None).await?;
    let outcome = if is_dry {
        Outcome::of_comparison(watch(&import, "comparing", Pass { depth, is_dry }, Some(&plan)).await?)
    } else {
        report::heading(&import, arguments.versions)
            .lines()
            .chain(report::counts(&plan, true).lines())
            .for_each(note);
        ask(session, arguments.yes, "import?", "add --yes")?;
        Arc::get_mut(&mut import).context("the plan is still being made")?.prepare().await?;
        let passes = Passes::new(plan, arguments.compare_bytes, arguments.passes);
        repeat(&import, passes).await.context("the import has stopped; the same command continues it")?
    };
    let is_complete = outcome.is_complete();
    if is_complete {
        let wire::Collection { tenant, bucket } = import.to().clone();
        let asked = wire::Restore { bucket, prefix: arguments.prefix.clone().into(), ..Default::default() };
        let recipient = Recipient::new(session, &tenant.parse()?).await?;
        recipient.check(&asked, arguments.versions).await.context("the copy is not complete")?;
    }
    let Outcome { counts, is_settled } = outcome;
    let value =
        ImportJson { counts: &counts, complete: is_complete, dry_run: is_dry, compared: depth.name() };
    let verdict = match (is_complete, is_dry, is_settled) {
        (true, ..) => format!("the copy is complete, by a comparison of the {}", depth.name()),
        (_, true, _) => "nothing was changed".to_owned(),
        (.., true) => "the copy is not complete: solve the problems, and repeat the command".to_owned(),
        _ => "the copy is not complete, since the source still changes: stop its writers, and repeat the command".to_owned(),
    };
    session.format.print(&value, || {
        format!(
            "{}\n{}\n{verdict}",
            report::heading(&import, arguments.versions),
            report::counts(&counts, is_dry)
        )
    });
    Ok(if counts.failed == 0 && (is_settled || is_dry) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The reply of `import s3`.
#[derive(Serialize)]
struct ImportJson<'a> {
    #[serde(flatten)]
    counts: &'a Counts,
    complete: bool,
    dry_run: bool,
    /// The depth of the last comparison.
    compared: &'static str,
}

/// Checks both sides, and changes nothing.
async fn open(session: &Session, arguments: &Arguments) -> anyhow::Result<Import> {
    let remote = Remote::open(&arguments.file, &arguments.bucket, session.timeout)
        .with_context(|| arguments.file.display().to_string())?;
    // These first requests do not wait for a source that is down.
    let probe = async {
        remote.page(&arguments.prefix, arguments.versions, "1", &Vec::new()).await?;
        remote.has_lock().await
    };
    let source_has_lock = probe
        .await
        .with_context(|| format!("nothing was changed, since {} cannot be read", remote.address))?;
    let name = arguments.into.clone().map_or_else(|| arguments.bucket.parse::<BucketName>(), Ok);
    let name = name.context("the bucket needs another name in this cluster: add --into NAME")?;
    let tenant = session.tenant().await?;
    let cluster = session.connect().await?;
    ensure!(session.is_operator(), "an import needs the certificate of an operator");
    let target = Target::open(&cluster, tenant.name(), name).await?;
    let profile = match &arguments.profile {
        Some(profile) => Some(profile.to_string()),
        None if target.exists() => None,
        None => Some(crate::vault::only_profile(&cluster).await?),
    };
    let options = Options {
        bucket: arguments.bucket.clone(),
        prefix: arguments.prefix.clone(),
        versions: arguments.versions,
        delete: arguments.delete,
        overwrite: arguments.overwrite,
        profile,
        source_has_lock,
        has_opaque_etags: remote.has_opaque_etags,
    };
    let resources = Resources {
        link: arguments.bandwidth.link(),
        ring: KeyFile::configured(session).map(|file| file.ring).map_err(|error| format!("{error:#}")),
        checkpoints: Arc::new(Cache),
        note,
    };
    Ok(Import::open(remote, target, options, resources).await?)
}

/// Makes the passes, and prints a line for each.
async fn repeat(import: &Arc<Import>, mut passes: Passes) -> anyhow::Result<Outcome> {
    let mut number = 0_u64;
    loop {
        number += 1;
        let pass = passes.pass();
        let name = format!("pass {number} ({})", pass.depth.name());
        let found = watch(import, &name, pass, Some(passes.expected())).await?;
        note(&format!("{name}: {}, {}", count(found.changes(), "change"), size(found.copied_bytes)));
        if let Some(outcome) = passes.record(found) {
            return Ok(outcome);
        }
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
    let counts = env::Lock::new(Counts::default());
    let bytes_before = import.read_bytes();
    let mut logged = Instant::now();
    let mut work = Box::pin(pass.run(import, &counts));
    loop {
        if let Ok(done) = tokio::time::timeout(WATCH, &mut work).await {
            done?;
            break;
        }
        let versions = counts.lock().source_versions;
        let read_bytes = import.read_bytes() - bytes_before;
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
    }
    bar.finish_and_clear();
    Ok(std::mem::take(&mut *counts.lock()))
}
