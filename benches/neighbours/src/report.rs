//! The tables of a run, in Markdown.

use std::fmt;
use std::time::Duration;

use crate::modest::Operation;
use crate::{Achieved, Case, Samples, SlowJob};

/// The goal: beside a greedy tenant, the p99 of the modest one is at most this many times its p99 alone.
const RATIO_MAX: u32 = 2;

/// The modest tenant alone, and beside each greedy load.
#[derive(Clone, Debug)]
pub struct Report {
    alone: Samples,
    cases: Vec<(Case, Samples, Achieved)>,
}

impl Report {
    /// Begins with the measurement of the modest tenant alone.
    pub fn new(alone: Samples) -> Self {
        Self { alone, cases: Vec::new() }
    }

    /// Adds the results of both tenants in one case.
    pub fn add(&mut self, case: Case, modest: Samples, greedy: Achieved) {
        self.cases.push((case, modest, greedy));
    }

    /// A line for each tenant and case in which operations have failed.
    pub fn failures(&self) -> Vec<String> {
        let mut all = vec![("the modest tenant alone".to_owned(), &self.alone.errors)];
        for (case, modest, greedy) in &self.cases {
            all.push((format!("the modest tenant beside {}", case.title()), &modest.errors));
            all.push((format!("the greedy tenant with {}", case.title()), &greedy.errors));
        }
        let mut lines = Vec::new();
        for (who, errors) in all {
            if let Some(first) = errors.first() {
                lines.push(format!("{who} had {} failures. The first: {first}", errors.len()));
            }
        }
        lines
    }

    fn write_mix(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| the modest tenant | operations | p50, ms | p99, ms | p99 / alone | the greedy tenant |"
        )?;
        writeln!(f, "| --- | ---: | ---: | ---: | ---: | --- |")?;
        let figures = |samples: &Samples| {
            let [median, slow] = [50, 99].map(|percent| millis(samples.percentile(percent, None)));
            format!("{} | {median:.1} | {slow:.1}", samples.times.len())
        };
        writeln!(f, "| alone | {} | | |", figures(&self.alone))?;
        for (case, modest, greedy) in &self.cases {
            let ratio = self.ratio(modest, None);
            let achieved = describe(*case, greedy);
            writeln!(f, "| beside {} | {} | {ratio:.2} | {achieved} |", case.title(), figures(modest))?;
        }
        Ok(())
    }

    /// The slowest kind of operation decides the p99 of the mix, and could hide the delays of the quick kinds.
    fn write_kinds(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| p99, ms (/ alone) | {} |", Operation::ALL.map(Operation::title).join(" | "))?;
        writeln!(f, "| --- |{}", " ---: |".repeat(Operation::ALL.len()))?;
        let slow = |samples: &Samples, kind| format!("{:.1}", millis(samples.percentile(99, Some(kind))));
        writeln!(f, "| alone | {} |", Operation::ALL.map(|kind| slow(&self.alone, kind)).join(" | "))?;
        for (case, modest, _) in &self.cases {
            let cell = |kind| format!("{} ({:.1})", slow(modest, kind), self.ratio(modest, Some(kind)));
            writeln!(f, "| beside {} | {} |", case.title(), Operation::ALL.map(cell).join(" | "))?;
        }
        Ok(())
    }

    fn write_verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut missed = Vec::new();
        for (case, modest, _) in &self.cases {
            if self.ratio(modest, None) > f64::from(RATIO_MAX) {
                missed.push(case.title());
            }
        }
        write!(f, "The goal of at most {RATIO_MAX} times the p99 alone is ")?;
        if missed.is_empty() { write!(f, "met.") } else { write!(f, "missed beside {}.", missed.join(", ")) }
    }

    fn ratio(&self, beside: &Samples, kind: Option<Operation>) -> f64 {
        beside.percentile(99, kind).div_duration_f64(self.alone.percentile(99, kind))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_mix(f)?;
        writeln!(f)?;
        self.write_kinds(f)?;
        writeln!(f)?;
        let failures = self.failures();
        if failures.is_empty() {
            write!(f, "No operation has failed. ")?;
            self.write_verdict(f)
        } else {
            write!(f, "The times prove nothing, because operations have failed:\n{}", failures.join("\n"))
        }
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn describe(case: Case, achieved: &Achieved) -> String {
    let count = achieved.count;
    let per_s = count as f64 / achieved.took.as_secs_f64();
    let megabytes_per_s = per_s * SlowJob::OBJECT_BYTES as f64 / 1e6;
    match case {
        Case::SlowReaders => format!("{count} gets at {megabytes_per_s:.1} MB/s"),
        Case::SlowWriters => format!("{count} puts at {megabytes_per_s:.1} MB/s"),
        Case::Listings | Case::Deletes => format!("{per_s:.0} keys/s"),
        Case::TinyPuts => format!("{per_s:.0} puts/s"),
        Case::Repeats => format!("{per_s:.0} requests/s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hundred gets of 10 ms, of which `slow` take 21 ms instead.
    fn samples(slow: usize) -> Samples {
        let time = |number| Duration::from_millis(if number < slow { 21 } else { 10 });
        Samples { times: (0..100).map(|number| (Operation::Get, time(number))).collect(), errors: Vec::new() }
    }

    /// The verdict follows the p99 and not the longest time, and a failure of the greedy tenant replaces it.
    #[test]
    fn the_verdict_needs_the_p99_and_no_failure() {
        let mut report = Report::new(samples(0));
        report.add(Case::Listings, samples(1), Achieved::default());
        assert!(report.to_string().ends_with("is met."), "{report}");
        report.add(Case::TinyPuts, samples(2), Achieved::default());
        assert!(report.to_string().ends_with("is missed beside tiny puts."), "{report}");
        let failed = Achieved { errors: vec!["too late".to_owned()], ..Achieved::default() };
        report.add(Case::SlowReaders, samples(0), failed);
        assert!(report.to_string().ends_with("slow readers had 1 failures. The first: too late"), "{report}");
    }
}
