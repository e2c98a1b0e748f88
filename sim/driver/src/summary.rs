//! The totals of a campaign.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use comfy_table::{Table, presets};
use serde::Serialize;
use simreport::{Kind, refused};
use support::table;

use super::coverage::Coverage;
use super::program::Run;

/// The totals of all runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Summary {
    /// Number of completed seeds.
    pub(crate) seeds: u64,
    /// Number of completed seeds with more faults than the promises cover.
    pub(crate) beyond: u64,
    /// Number of completed seeds with a broken promise.
    pub(crate) failed: u64,
    /// The worst severity of all findings.
    pub(crate) worst: Option<Kind>,
    /// Real time of all processes together, in seconds.
    pub(crate) busy_s: f64,
    /// Virtual time in seconds.
    pub(crate) simulated_s: f64,
    /// Number of client operations.
    pub(crate) operations: u64,
    /// Number of acknowledged client operations.
    pub(crate) acknowledged: u64,
    /// Number of messages.
    pub(crate) messages: u64,
    /// Number of events.
    pub(crate) events: u64,
    /// Number of faults by class. Refused faults are counted separately, under the class and "refused".
    pub(crate) faults: BTreeMap<String, u64>,
    /// For each feature, the number of seeds in which it has met each later feature and each class of faults.
    pub(crate) crossed: BTreeMap<String, BTreeMap<String, u64>>,
    /// For each excuse, the number of seeds that used it, and the number of its uses.
    pub(crate) excuses: BTreeMap<String, [u64; 2]>,
    /// For each rare situation, the number of seeds that reached it.
    pub(crate) probes: BTreeMap<String, u64>,
    /// The idle features and the rare situations of the seeds that have kept every promise.
    pub(crate) coverage: Coverage,
}

impl Summary {
    /// Adds a run.
    pub(crate) fn add(&mut self, run: &Run) {
        let report = &run.report;
        self.seeds += 1;
        self.beyond += u64::from(run.case.beyond);
        self.failed += u64::from(!report.findings.is_empty());
        self.worst = self.worst.into_iter().chain(report.worst().map(|finding| finding.kind)).min();
        self.busy_s += run.took.as_secs_f64();
        self.simulated_s += Duration::from_millis(report.simulated_ms).as_secs_f64();
        self.operations += report.operations;
        self.acknowledged += report.acknowledged;
        self.messages += report.messages;
        self.events += report.events;
        self.coverage.add(report);
        for (class, count) in &report.faults {
            *self.faults.entry(class.clone()).or_default() += count;
        }
        for [feature, other] in &report.crossed {
            *self.crossed.entry(feature.clone()).or_default().entry(other.clone()).or_default() += 1;
        }
        for (excuse, count) in &report.excuses {
            let [seeds, uses] = self.excuses.entry(excuse.clone()).or_default();
            (*seeds, *uses) = (*seeds + 1, *uses + count);
        }
        for (probe, count) in &report.probes {
            *self.probes.entry(probe.clone()).or_default() += u64::from(*count > 0);
        }
    }

    /// Number of faults that took effect.
    pub(crate) fn faults_struck(&self) -> u64 {
        self.faults.iter().filter(|(class, _)| refused(class).is_none()).map(|(_, count)| count).sum()
    }

    /// The items of the simulator's list `listed` that no seed reached.
    pub(crate) fn unreached<'a>(&self, listed: &'a [String]) -> Vec<&'a str> {
        let reached = |line: &str| {
            let names = self.probes.iter().filter(|(_, seeds)| **seeds > 0).map(|(name, _)| name);
            // Names may contain colons.
            names.into_iter().any(|name| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(": ")))
        };
        listed.iter().map(String::as_str).filter(|line| !reached(line)).collect()
    }

    /// The `classes` without any fault that took effect.
    pub(crate) fn never_struck<'a>(&self, classes: &'a [String]) -> Vec<&'a str> {
        classes.iter().map(String::as_str).filter(|class| !self.faults.contains_key(*class)).collect()
    }

    /// The `pairs` that no seed has crossed. Each is a feature, a space, and another feature or a class of faults.
    pub(crate) fn never_crossed<'a>(&self, pairs: &'a [String]) -> Vec<&'a str> {
        let seeds = |pair: &str| {
            pair.split_once(' ').and_then(|(feature, other)| self.crossed.get(feature)?.get(other))
        };
        pairs.iter().map(String::as_str).filter(|pair| seeds(pair).is_none()).collect()
    }

    fn excuse_table(&self) -> Table {
        let mut table = table::new(presets::UTF8_BORDERS_ONLY, &["excuse", "seeds", "uses"], 1..3);
        for (excuse, [seeds, uses]) in &self.excuses {
            table.add_row([excuse.clone(), seeds.to_string(), uses.to_string()]);
        }
        table
    }

    /// The faults, and below each feature the number of seeds in which it has met them, or the feature of the row.
    fn fault_table(&self) -> Table {
        let mut header = vec!["fault or feature", "struck", "refused"];
        header.extend(self.crossed.keys().map(String::as_str));
        let mut table = table::new(presets::UTF8_BORDERS_ONLY, &header, 1..header.len());
        let met = self.crossed.values().flat_map(BTreeMap::keys);
        let mut rows: BTreeMap<&str, (u64, u64)> = met.map(|name| (name.as_str(), (0, 0))).collect();
        for (name, count) in &self.faults {
            match refused(name) {
                Some(class) => rows.entry(class).or_default().1 += count,
                None => rows.entry(name).or_default().0 += count,
            }
        }
        for (class, (struck, refused)) in rows {
            let seeds = self.crossed.values().map(|met| met.get(class).copied().unwrap_or(0));
            let cells = [struck, refused]
                .into_iter()
                .chain(seeds)
                .map(|count| if count == 0 { String::new() } else { count.to_string() });
            table.add_row([class.to_owned()].into_iter().chain(cells));
        }
        table
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.faults.is_empty() {
            writeln!(f, "{}", self.fault_table())?;
        }
        if let Some(table) = self.coverage.idle_table() {
            writeln!(f, "{table}")?;
        }
        if !self.excuses.is_empty() {
            writeln!(f, "{}", self.excuse_table())?;
        }
        writeln!(
            f,
            "{} operations, {} of them acknowledged; {} messages, {} events, {} faults",
            self.operations,
            self.acknowledged,
            self.messages,
            self.events,
            self.faults_struck()
        )?;
        write!(
            f,
            "{} seeds, {} of them beyond what the promises cover; {:.0} s of virtual time, {:.0} for each second of a core",
            self.seeds,
            self.beyond,
            self.simulated_s,
            ratio(self.simulated_s, self.busy_s)
        )
    }
}

/// Divides `whole` by `part`. Returns 0 if `part` is 0.
pub(crate) fn ratio(whole: f64, part: f64) -> f64 {
    if part > 0.0 { whole / part } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Case;
    use simreport::{Finding, Report};

    fn run(seed: u64, kind: Option<Kind>) -> Run {
        let finding = |kind| Finding { kind, checker: "c".into(), text: String::new(), at_ms: 0 };
        let counts =
            |pairs: &[(&str, u64)]| pairs.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
        let report = Report {
            seed,
            findings: kind.map(finding).into_iter().collect(),
            simulated_ms: 1_500,
            operations: 10,
            acknowledged: 8,
            faults: counts(&[("pause", 2), ("doom refused", 1)]),
            crossed: vec![["vault".to_owned(), "pause".to_owned()]],
            excuses: counts(&[("torn-end", 3)]),
            probes: counts(&[("a put failed: its source did", seed), ("never", 0)]),
            ..Report::default()
        };
        Run {
            case: Case::of_campaign(seed),
            report,
            printed: String::new(),
            story: Vec::new(),
            faults: BTreeMap::new(),
            took: Duration::from_millis(100),
        }
    }

    /// The totals of several runs are correct, and the worst finding counts for the campaign.
    #[test]
    fn runs_add_up() {
        let mut summary = Summary::default();
        for (seed, kind) in
            [(0, None), (9, Some(Kind::Crash)), (2, Some(Kind::Correctness)), (3, Some(Kind::Liveness))]
        {
            summary.add(&run(seed, kind));
        }
        assert_eq!((summary.seeds, summary.beyond, summary.failed), (4, 1, 3));
        assert_eq!(summary.worst, Some(Kind::Correctness));
        assert_eq!((summary.operations, summary.acknowledged, summary.faults_struck()), (40, 32, 8));
        assert!((summary.simulated_s - 6.0).abs() < 1e-9, "{}", summary.simulated_s);
        assert_eq!((summary.crossed["vault"]["pause"], summary.excuses["torn-end"]), (4, [4, 12]));
        let text = summary.to_string();
        assert!(text.contains("doom") && text.contains("4 seeds, 1 of them beyond"), "{text}");
    }

    /// A situation counts as reached only by its complete name, which may contain a colon. Refused faults do not count
    /// as faults that took effect.
    #[test]
    fn what_was_not_reached_is_listed() {
        let mut summary = Summary::default();
        summary.add(&run(1, None));
        let listed: Vec<String> =
            ["a put failed: its source did: on purpose", "a put failed: other: x", "never: y", "unknown: z"]
                .map(String::from)
                .into();
        assert_eq!(summary.unreached(&listed), ["a put failed: other: x", "never: y", "unknown: z"]);
        let classes: Vec<String> = ["pause", "doom"].map(String::from).into();
        assert_eq!(summary.never_struck(&classes), ["doom"]);
        let pairs = ["vault pause", "vault doom", "prove pause"].map(String::from);
        assert_eq!(summary.never_crossed(&pairs), ["vault doom", "prove pause"]);
    }
}
