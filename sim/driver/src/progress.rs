//! The progress bar of a campaign.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::summary::{Summary, ratio};

/// A bar that shows the number of seeds or, if that is unlimited, the time.
pub struct Progress {
    bar: ProgressBar,
    began: Instant,
    /// True if the bar shows time.
    timed: bool,
}

impl Progress {
    /// Creates a bar for `seeds`, or for `time` if their number is unlimited.
    ///
    /// # Errors
    ///
    /// When a template of the bar is invalid.
    pub fn new(name: &str, seeds: Option<u64>, time: Option<Duration>) -> anyhow::Result<Self> {
        let length = seeds.or(time.map(|time| time.as_secs()));
        let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
        let template = if length.is_some() {
            "{prefix} {wide_bar} {elapsed} {msg}"
        } else {
            "{spinner} {prefix} {elapsed} {msg}"
        };
        bar.set_style(ProgressStyle::with_template(template)?);
        bar.set_prefix(name.to_owned());
        bar.enable_steady_tick(Duration::from_millis(500));
        Ok(Self { bar, began: Instant::now(), timed: seeds.is_none() && time.is_some() })
    }

    /// Updates the bar.
    pub(crate) fn show(&self, summary: &Summary) {
        let elapsed = self.began.elapsed();
        self.bar.set_position(if self.timed { elapsed.as_secs() } else { summary.seeds });
        let seconds = elapsed.as_secs_f64();
        let seeds = f64::from(u32::try_from(summary.seeds).unwrap_or(u32::MAX));
        self.bar.set_message(format!(
            "{} seeds, {:.1}/s, {:.0} s simulated per s, {} failed",
            summary.seeds,
            ratio(seeds, seconds),
            ratio(summary.simulated_s, seconds),
            summary.failed
        ));
    }

    /// Sets the position and the message of the bar.
    pub fn note(&self, position: usize, message: String) {
        self.bar.set_position(u64::try_from(position).unwrap_or(u64::MAX));
        self.bar.set_message(message);
    }

    /// Prints a line above the bar, or without a bar if there is no terminal.
    pub fn say(&self, line: &str) {
        self.bar.suspend(|| eprintln!("{line}"));
    }

    /// Real time since the begin.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
