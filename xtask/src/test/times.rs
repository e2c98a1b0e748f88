//! Measures the duration of each step.

use std::fmt;
use std::time::{Duration, Instant};

use comfy_table::presets;
use support::{procfs, table};

/// The steps so far, in order.
#[derive(Default)]
pub(super) struct Times {
    steps: Vec<(&'static str, Duration, f64)>,
}

impl Times {
    /// Runs a step, and records its duration.
    ///
    /// # Errors
    ///
    /// The error of the step.
    pub(super) fn step<T>(
        &mut self,
        name: &'static str,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        let cpu_before = procfs::cpu_seconds_of_children();
        let done = work();
        self.steps.push((name, began.elapsed(), procfs::cpu_seconds_of_children() - cpu_before));
        done
    }
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table =
            table::new(presets::UTF8_BORDERS_ONLY, &["step", "seconds", "of processor time"], 1..3);
        let all =
            ("all", self.steps.iter().map(|step| step.1).sum(), self.steps.iter().map(|step| step.2).sum());
        for (name, took, cpu) in self.steps.iter().chain([&all]) {
            table.add_row([(*name).to_owned(), took.as_secs().to_string(), format!("{cpu:.0}")]);
        }
        table.fmt(f)
    }
}
