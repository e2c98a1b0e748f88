//! `clusterctl prove`: checks that all data is readable, and signs the result.

pub(crate) mod text;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use os::file::directory_of;
use os::{Host, HostOptions};
use proof::{Checkpoint, Options, Progress, Prover, SignedReport, Verdict};
use proto::{Identity, Timestamp};
use serde::{Deserialize, Serialize};

use crate::shared::arguments::Rate;
use crate::shared::exit::{EXIT_NOT_WHOLE, EXIT_UNREADABLE};
use crate::shared::new_file::{self, Finished};
use crate::shared::resume::ProgressFile;
use crate::shared::session::Session;
use crate::shared::{output, progress};

/// The stripes that a proof usually reads.
const SAMPLE: u64 = 5000;
/// The interval between two lines of progress if there is no terminal.
const LINE_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Exit status: 0 passed; 4 degraded; 7 unreadable; 1 no result, or the report is not genuine"
)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Read every byte of every shard, instead of a sample.
    #[arg(long, conflicts_with = "sample")]
    all: bool,
    /// Read about this many stripes, chosen at random.
    #[arg(long, value_name = "COUNT", default_value_t = SAMPLE)]
    sample: u64,
    /// The rate at which all disks together may read, for example 200MB/s. Default: no limit.
    #[arg(long, value_name = "RATE")]
    limit: Option<Rate>,
    /// Write the signed report to this new file.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Keep the progress in this file, and continue from it if it exists. It is removed at the end.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// Also record in the report that this task of `clusterctl recode` is done.
    #[arg(long, value_name = "TASK")]
    recoding: Option<u32>,
    /// Name the objects of at most this many extents, the unreadable ones first. Further extents are counted.
    #[arg(long, value_name = "COUNT", default_value_t = Options::default().findings_max)]
    max_findings: usize,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Check the signature of a report, and show the report. This needs no cluster.
    Verify {
        /// The report.
        file: PathBuf,
        /// The certificate of the cluster's authority. Default: tls.ca of the configuration.
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
    },
}

/// The progress in the file of `--resume`.
#[derive(Deserialize, Serialize)]
struct Saved {
    passed: Option<Checkpoint>,
}

/// Makes or verifies a report, and returns the exit status of its verdict.
///
/// # Errors
///
/// When there is no result, or the report is not genuine.
pub(crate) async fn run(session: &Session, arguments: Arguments) -> anyhow::Result<ExitCode> {
    let Arguments { command, all, sample, limit, report, resume, recoding, max_findings } = arguments;
    if let Some(Command::Verify { file, ca }) = command {
        return verify(session, &file, ca).with_context(|| format!("cannot verify {}", file.display()));
    }
    let identity = session.identity()?;
    ensure!(
        session.is_operator(),
        "a proof needs the certificate of an operator, and this one is of {identity}"
    );
    ensure!(report.is_none() || report != resume, "give --report and --resume two different files");
    report.as_deref().map(check_new).transpose()?;
    let cluster = session.connect().await?.id().map(|id| id.to_string());
    let sample = (!all).then_some(sample);
    let file = ProgressFile::new(resume.as_deref(), &("prove", cluster, sample, recoding));
    let checkpoint = file.load_or(Saved { passed: None })?.passed;
    if let Some(passed) = &checkpoint {
        let began = Timestamp::from_millis(passed.began_ms);
        session.say(&format!(
            "continuing the proof of {began}, after {}",
            output::count(passed.counts.extents, "extent")
        ));
    }
    let bytes_per_s = limit.map_or(0, |limit| limit.0);
    let options = Options {
        sample,
        bytes_per_s,
        recoding,
        findings_max: max_findings,
        checkpoint,
        ..Options::default()
    };
    let signed = make(session, options, Some(&file)).await?;
    let status = conclude(session, &signed, report.as_deref(), &signed);
    file.remove().unwrap_or_else(|error| output::complain(&error));
    Ok(status)
}

/// Makes the proof at the end of a recoding.
pub(crate) async fn after_recoding(session: &Session, task: u32) -> anyhow::Result<SignedReport> {
    let signed =
        make(session, Options { sample: Some(SAMPLE), recoding: Some(task), ..Options::default() }, None)
            .await;
    signed.with_context(|| format!("task {task} is done; for its proof: clusterctl prove --recoding {task}"))
}

/// Saves and prints a new report.
pub(crate) fn conclude(
    session: &Session,
    signed: &SignedReport,
    path: Option<&Path>,
    reply: &impl Serialize,
) -> ExitCode {
    let is_saved = save(signed, path);
    session.format.print(reply, || text::of(&signed.report));
    match signed.report.verdict {
        Verdict::Passed if !is_saved => ExitCode::FAILURE,
        verdict => exit_status(verdict),
    }
}

fn exit_status(verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Passed => ExitCode::SUCCESS,
        Verdict::Degraded => EXIT_NOT_WHOLE.into(),
        Verdict::Unreadable => EXIT_UNREADABLE.into(),
    }
}

pub(crate) async fn make(
    session: &Session,
    options: Options,
    file: Option<&ProgressFile<'_>>,
) -> anyhow::Result<SignedReport> {
    let config = session.configuration()?;
    let host = Host::start(HostOptions::new(config.tls.credentials()?))?;
    let (bar, last_line) = (progress::counter("checking extents", 0), Cell::new(Instant::now()));
    let show = |progress: Progress<'_>| {
        let line = match progress {
            Progress::Checking(done, total) => {
                bar.set_length(total);
                bar.set_position(done);
                format!("checked {done} of about {total} extents")
            }
            Progress::Passed(passed) => {
                file.inspect(|file| file.save(|| Saved { passed: Some(passed.clone()) }));
                return;
            }
            Progress::Naming(rows) => {
                bar.set_message(format!("searched {rows} rows for the names of objects"));
                bar.message()
            }
        };
        if bar.is_hidden() && last_line.get().elapsed() >= LINE_PAUSE {
            session.say(&line);
            last_line.set(Instant::now());
        }
    };
    let prover = Prover::new(host, config.metas, Options { timeout: session.timeout, ..options });
    let made = Box::pin(prover.run(&show)).await;
    bar.finish_and_clear();
    made.context("the proof has no result")
}

/// Refuses an unusable path before hours of work.
pub(crate) fn check_new(path: &Path) -> anyhow::Result<()> {
    ensure!(
        path.symlink_metadata().is_err(),
        "{} exists: give --report the name of a new file",
        path.display()
    );
    ensure!(
        !path.to_string_lossy().ends_with('/'),
        "give --report the name of a file, and not of a directory"
    );
    new_file::create(directory_of(path), 0o666).map(drop)
}

/// Writes the report, if a file is wanted. A failure is printed and returns false, so that the result is still shown.
pub(crate) fn save(signed: &SignedReport, path: Option<&Path>) -> bool {
    let write = |path: &Path| {
        let text = serde_json::to_string_pretty(signed)? + "\n";
        ensure!(new_file::write(path, text.as_bytes())? == Finished::Done, "{} exists", path.display());
        Ok(())
    };
    path.is_none_or(|path| {
        write(path).context("the report is not saved").inspect_err(output::complain).is_ok()
    })
}

fn verify(session: &Session, file: &Path, ca: Option<PathBuf>) -> anyhow::Result<ExitCode> {
    let signed = SignedReport::parse(&os::text::read(file)?)?;
    let ca = match ca {
        Some(ca) => ca,
        None => session.configuration().context("name the authority's certificate with --ca FILE")?.tls.ca,
    };
    os::text::read_pem(&ca).with_context(|| format!("cannot read {}", ca.display()))?;
    let os::Certificate { identity, serial, .. } =
        os::verify_signature(&ca, &signed.report.signed_bytes(), &signed.signature()?).with_context(
            || format!("it was changed, or {} is not the authority of its cluster", ca.display()),
        )?;
    ensure!(matches!(identity, Identity::Operator(_)), "it is signed by {identity}, and not by an operator");
    session.format.print(&signed, || {
        let report = text::of(&signed.report);
        format!("signature   genuine, by {identity} with certificate {serial}; revocations are not checked\n{report}")
    });
    Ok(exit_status(signed.report.verdict))
}
