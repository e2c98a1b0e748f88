//! `clusterctl bench` measures latency and throughput of a cluster for its operator.
//!
//! The command puts objects under a prefix of its own, repeats one kind of operation with the client library that services use,
//! and deletes the objects, even after an error or a signal. The measurement itself costs an operation hardly any time: all
//! objects share one buffer of random bytes ([`content`]), and latencies are recorded in histograms ([`measured`]).
//! [`schedule`] decides when operations begin.
//!
//! The command's memory is bounded. It consists of the buffer, histograms of a fixed size, and the memory that the client
//! library needs for each operation in flight. [`room`] limits the latter before any object is put.

mod arguments;
mod content;
mod interrupt;
mod load;
mod measured;
mod numbers;
mod plot;
mod report;
mod room;
mod schedule;
mod target;
mod timeline;
mod usage;

use std::process::ExitCode;
use std::sync::Arc;

pub(crate) use arguments::Arguments;
use arguments::Plan;
use content::Content;
use interrupt::Interrupt;
use load::{Objects, Outcome};
use report::Report;
use target::Target;
use usage::Usage;

use crate::shared::new_file;
use crate::shared::output::{Format, complain, note};
use crate::shared::progress::{counter, spinner};
use crate::shared::session::Session;

/// Measures, deletes the objects, and prints the result. The exit status is 1 when operations failed, when a signal interrupted
/// the measurement, or when objects could not be deleted.
///
/// # Errors
///
/// When the arguments are invalid, space or memory is insufficient, or the measurement could not run.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut plan = arguments.plan()?;
    let target = Target::open(session, arguments).await?;
    let last_words = format!("clusterctl: objects may remain; to delete them: {}", target.remedy());
    let mut interrupt = Interrupt::listen(last_words.clone())?;
    let measured = measure(session, arguments, &mut plan, &target, &mut interrupt).await;
    let is_kept = arguments.keep && measured.is_ok();
    let is_settled =
        measured.as_ref().is_ok_and(|found| !found.is_interrupted && found.outcome.measured.failures() == 0);
    let bar = spinner("deleting the objects");
    let cleaned = if is_kept { Ok(()) } else { target.clean(is_settled).await };
    bar.finish_and_clear();
    if let Err(error) = &cleaned {
        complain(error);
        note(&last_words);
    }
    let Measurement { profile, outcome, usage, is_limited_by_space, is_interrupted } = measured?;
    let report = Report {
        plan: &plan,
        bucket: target.bucket.name().as_str(),
        profile: &profile,
        left: (is_kept || cleaned.is_err()).then(|| target.remedy()),
        outcome: &outcome,
        usage,
        is_limited_by_space,
        is_interrupted,
    };
    let status = tell(session, arguments, &report)?;
    Ok(if cleaned.is_ok() { status } else { ExitCode::FAILURE })
}

/// The result of a measurement.
struct Measurement {
    profile: String,
    outcome: Outcome,
    usage: Usage,
    /// The free space of the cluster sets the limit on the number of puts.
    is_limited_by_space: bool,
    is_interrupted: bool,
}

async fn measure(
    session: &Session,
    arguments: &Arguments,
    plan: &mut Plan,
    target: &Target,
    interrupt: &mut Interrupt,
) -> anyhow::Result<Measurement> {
    let profile = target.bucket.settings().await?.profile;
    let known = target::ask_status(session).await?;
    let is_limited_by_space = room::fit(plan, known.as_ref(), &profile)?;
    let objects = Objects {
        bucket: target.bucket.clone(),
        prefix: target.prefix.clone(),
        content: Arc::new(Content::random(plan.size)),
        size: plan.size,
    };
    if plan.prepared > 0 {
        let bar = counter("putting objects before the measurement", plan.prepared);
        load::prepare(&objects, plan, interrupt, &bar).await?;
        bar.finish_and_clear();
    }
    let before = Usage::until_now(&arguments.server_pid)?;
    let bar = counter(&format!("measuring {}", plan.workload), 0);
    let outcome = load::measure(&objects, plan, interrupt, &bar).await?;
    bar.finish_and_clear();
    // If a daemon has ended meanwhile, the result lacks only the figures of the servers.
    let after = Usage::until_now(&arguments.server_pid).or_else(|_| Usage::until_now(&[]))?;
    let (usage, is_interrupted) = (after.since(before), interrupt.has_come());
    Ok(Measurement { profile, outcome, usage, is_limited_by_space, is_interrupted })
}

fn tell(session: &Session, arguments: &Arguments, report: &Report<'_>) -> anyhow::Result<ExitCode> {
    session.format.print(&report.to_json(), || report.to_text());
    if let Some(path) = &arguments.plot {
        new_file::replace(path, plot::draw(&report.title(), &report.points()).as_bytes(), 0o666)?;
    }
    let Some(error) = report.error() else { return Ok(ExitCode::SUCCESS) };
    if session.format == Format::Text {
        note(&format!("clusterctl: {error}"));
    }
    Ok(ExitCode::FAILURE)
}
