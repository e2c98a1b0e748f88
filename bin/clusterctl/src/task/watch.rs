//! Watches a task until it ends.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use anyhow::bail;
use client::Admin;
use indicatif::{ProgressBar, ProgressStyle};
use os::Host;
use proto::{printable, wire};
use wire::TaskState;

use super::progress::progress;
use super::{Job, line, pace};
use crate::shared::output::{Format, note};
use crate::shared::session::Session;

/// The interval between two checks.
const POLL: Duration = Duration::from_secs(1);
/// The interval between two lines of progress if there is no terminal.
const LINE_PAUSE: Duration = Duration::from_secs(10);
/// The number of checks in a row that may fail. An election ends sooner.
const FAILURES_MAX: u32 = 5;

/// Waits until the task has ended, and returns its last state.
///
/// # Errors
///
/// When the task was cancelled, has failed, or is no longer listed, or no metadata server answers. In the last case the task
/// continues.
pub(crate) async fn watch(session: &Session, admin: &Admin<Host>, id: u32) -> anyhow::Result<wire::Task> {
    let mut shown = Line::new(session);
    let mut failures = 0;
    loop {
        let tasks = match admin.tasks().await {
            Ok(tasks) => tasks,
            Err(_) if failures < FAILURES_MAX => {
                failures += 1;
                shown.say("no metadata server answers now; the task continues".to_owned());
                tokio::time::sleep(POLL).await;
                continue;
            }
            Err(error) => {
                return Err(anyhow::Error::new(error)
                    .context(format!("task {id} continues; run the same command again to watch it")));
            }
        };
        failures = 0;
        let Some(task) = tasks.tasks.iter().find(|task| task.id == id) else {
            bail!("task {id} ended long ago and is no longer listed: see `clusterctl task ls`");
        };
        shown.show(task, pace(&tasks, id));
        match task.state() {
            TaskState::Running | TaskState::Paused | TaskState::Unspecified => {
                tokio::time::sleep(POLL).await;
            }
            TaskState::Done => {
                shown.end();
                return Ok(task.clone());
            }
            TaskState::Cancelled => {
                bail!("task {id} ({}) was cancelled: {}", Job::of(task), progress(task, None))
            }
            TaskState::Failed => bail!("task {id} ({}) has failed: {}", Job::of(task), task.reason),
        }
    }
}

/// Shows the progress on standard error: a bar on a terminal, otherwise a line from time to time.
struct Line {
    bar: Option<ProgressBar>,
    quiet: bool,
    said: Option<(Instant, String)>,
}

impl Line {
    fn new(session: &Session) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(0);
            if let Ok(style) = ProgressStyle::with_template("{bar:24} {wide_msg}") {
                bar.set_style(style);
            }
            bar
        });
        Self { bar, quiet: session.format == Format::Json, said: None }
    }

    fn show(&mut self, task: &wire::Task, pace: Option<&wire::TaskPace>) {
        let text = format!("task {}", line(task, pace));
        if let Some(bar) = &self.bar {
            // Progress counts slots, since slots may be empty.
            bar.set_length(task.bytes_total.saturating_add(task.slots_total));
            bar.set_position(task.bytes_done.saturating_add(task.slots_done));
        }
        self.say(text);
    }

    fn say(&mut self, text: String) {
        if let Some(bar) = &self.bar {
            bar.set_message(printable(&text).into_owned());
            return;
        }
        let due = self.said.as_ref().is_none_or(|(at, said)| at.elapsed() >= LINE_PAUSE && *said != text);
        if due && !self.quiet {
            note(&text);
            self.said = Some((Instant::now(), text));
        }
    }

    fn end(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
