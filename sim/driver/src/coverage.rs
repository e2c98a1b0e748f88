//! Whether the seeds of several campaigns have exercised each promise.
//!
//! A checker that never gets its situation passes for ever. So each rare situation has to occur, and each feature has to work in
//! nine of ten seeds. One nightly job is too short to show that. Each job therefore saves its counts, and another one adds them up.
//!
//! The jobs may have run on different commits. So each situation is judged only by the seeds whose simulator has expected it, and
//! only once there are enough of them.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use comfy_table::{Table, presets};
use serde::{Deserialize, Serialize};
use simreport::Report;
use support::table;

use super::program::Program;

/// A situation is judged once this many seeds could have reached it.
const PROBE_SEEDS_MIN: u64 = 1_000;
/// A feature is judged once this many seeds have drawn it. With fewer, chance would decide the verdict.
const FEATURE_SEEDS_MIN: u64 = 100;
/// The largest share of its seeds in which a feature may be idle.
const IDLE_PERCENT_MAX: u64 = 10;

/// A number of seeds, and those among them in which something has happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    seeds: u64,
    of: u64,
}

impl Share {
    fn add(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.of += other.of;
    }
}

/// The counts of one or more campaigns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coverage {
    /// For each feature, the seeds in which it was idle, of those that have drawn it.
    idle: BTreeMap<String, Share>,
    /// For each rare situation, the seeds that have reached it, of those that have reached or expected it.
    reached: BTreeMap<String, Share>,
}

/// The result of a judgement. Each entry is a line for the developer.
#[derive(Debug, Default, PartialEq, Eq)]
struct Verdict {
    gaps: Vec<String>,
    /// The situations and features that have too few seeds.
    unjudged: Vec<String>,
}

impl Coverage {
    /// Counts a run. One with a finding may have stopped before its features could work, so it does not count.
    pub(crate) fn add(&mut self, report: &Report) {
        if !report.findings.is_empty() {
            return;
        }
        for feature in &report.features {
            let seeds = u64::from(report.idle.contains(feature));
            self.idle.entry(feature.clone()).or_default().add(Share { seeds, of: 1 });
        }
        for (probe, count) in &report.probes {
            self.reached.entry(probe.clone()).or_default().add(Share { seeds: u64::from(*count > 0), of: 1 });
        }
    }

    fn merge(&mut self, other: Self) {
        for (feature, share) in other.idle {
            self.idle.entry(feature).or_default().add(share);
        }
        for (probe, share) in other.reached {
            self.reached.entry(probe).or_default().add(share);
        }
    }

    /// The idle share of each feature. `None` if no seed had a feature.
    pub(crate) fn idle_table(&self) -> Option<Table> {
        if self.idle.is_empty() {
            return None;
        }
        let mut table = table::new(presets::UTF8_BORDERS_ONLY, &["feature", "seeds", "idle", "share"], 1..4);
        for (feature, idle) in &self.idle {
            let share = format!("{} %", (100 * idle.seeds).div_ceil(idle.of.max(1)));
            table.add_row([feature.clone(), idle.of.to_string(), idle.seeds.to_string(), share]);
        }
        Some(table)
    }

    /// Writes the counts to a file.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn save(&self, file: &Path) -> anyhow::Result<()> {
        fs::write(file, serde_json::to_vec(self)?).with_context(|| format!("cannot write {}", file.display()))
    }

    /// `listed` has a line for each situation of the present simulator. Others have been renamed or removed.
    fn judge(&self, listed: &[String]) -> Verdict {
        let mut verdict = Verdict::default();
        for (feature, idle) in &self.idle {
            if idle.of < FEATURE_SEEDS_MIN {
                verdict.unjudged.push(format!("feature {feature}: {} of {FEATURE_SEEDS_MIN} seeds", idle.of));
            } else if 100 * idle.seeds > IDLE_PERCENT_MAX * idle.of {
                verdict
                    .gaps
                    .push(format!("feature {feature} was idle in {} of {} seeds", idle.seeds, idle.of));
            }
        }
        for (probe, reached) in &self.reached {
            if reached.seeds > 0 || !listed.iter().any(|line| line.starts_with(&format!("{probe}: "))) {
                continue;
            }
            if reached.of < PROBE_SEEDS_MIN {
                verdict.unjudged.push(format!("{probe:?}: {} of {PROBE_SEEDS_MIN} seeds", reached.of));
            } else {
                verdict.gaps.push(format!("none of {} seeds reached {probe:?}", reached.of));
            }
        }
        verdict
    }
}

/// Judges the counts in these files together. A campaign that has not run yet has no file.
///
/// # Errors
///
/// When a file cannot be read, or the simulator cannot be started.
pub(crate) fn run(program: &Program, files: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let mut all = Coverage::default();
    for file in files {
        let context = || format!("cannot read {}", file.display());
        match fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                println!("no counts yet in {}", file.display())
            }
            read => all.merge(serde_json::from_slice(&read.with_context(context)?).with_context(context)?),
        }
    }
    if let Some(table) = all.idle_table() {
        println!("{table}");
    }
    let verdict = all.judge(&program.list("probes")?);
    for line in &verdict.unjudged {
        println!("too few seeds to judge {line}");
    }
    if verdict.gaps.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("{}", verdict.gaps.join("\n"));
    println!(
        "Let the seeds build these situations: see sim/src/run/needs.rs. If only a test can reach one, name that test in \
         sim/src/world/probes.rs."
    );
    Ok(ExitCode::FAILURE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A campaign in which `recode` is idle in the first `idle` seeds, and each seed has these counts of situations.
    fn campaign(seeds: u64, idle: u64, probes: &[(&str, u64)]) -> Coverage {
        let mut coverage = Coverage::default();
        for seed in 0..seeds {
            let features = vec!["recode".to_owned()];
            coverage.add(&Report {
                idle: if seed < idle { features.clone() } else { Vec::new() },
                features,
                probes: probes.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(),
                ..Report::default()
            });
        }
        coverage
    }

    /// One campaign is enough to reach a situation. A new one waits for its seeds, and a removed one is ignored.
    #[test]
    fn situations_are_judged_over_all_campaigns() {
        let mut all = campaign(600, 0, &[("rare", 0), ("never", 0), ("removed", 0)]);
        all.merge(campaign(600, 0, &[("rare", 2), ("never", 0), ("removed", 0), ("new", 0)]));
        let verdict = all.judge(&["rare: a", "never: b", "new: c"].map(String::from));
        assert_eq!(verdict.gaps, ["none of 1200 seeds reached \"never\""]);
        assert_eq!(verdict.unjudged, ["\"new\": 600 of 1000 seeds"]);
    }

    /// A feature may be idle in a tenth of its seeds, and in no more.
    #[test]
    fn idle_features_are_gaps() {
        assert_eq!(campaign(200, 20, &[]).judge(&[]), Verdict::default());
        assert_eq!(campaign(200, 21, &[]).judge(&[]).gaps, ["feature recode was idle in 21 of 200 seeds"]);
        let few = campaign(20, 20, &[]).judge(&[]);
        assert_eq!((few.gaps.len(), few.unjudged.len()), (0, 1));
    }
}
