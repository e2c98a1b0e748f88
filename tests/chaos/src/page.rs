//! The result of a run: a few lines of text, and one HTML page that needs no other file.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use load::Promise;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::journal::{Entries, Health, Sample};

/// The horizontal positions of the start and the end of the run.
const LEFT: f64 = 100.0;
const RIGHT: f64 = 1080.0;
const LANE_HEIGHT: f64 = 15.0;
const CHART_HEIGHT: f64 = 100.0;
/// The most points of a curve.
const POINTS: u64 = 200;

const HEALTH: [(Health, &str, &str); 4] = [
    (Health::Whole, "green", "whole"),
    (Health::Degraded, "amber", "degraded"),
    (Health::Unreadable, "red", "some objects unreadable"),
    (Health::NoLeader, "grey", "no leader answers"),
];

pub(crate) struct Page<'a> {
    pub(crate) seed: u64,
    pub(crate) entries: &'a Entries,
    pub(crate) duration: Duration,
    /// False if the run has ended before all checks were made.
    pub(crate) is_complete: bool,
    pub(crate) has_command: bool,
    /// The command that repeats the schedule.
    pub(crate) repeat: String,
}

/// The colour, the name, and the heights from 0 to 1 of a curve. It has a gap where there is no height.
type Curve = (&'static str, &'static str, Vec<Option<f64>>);

impl Page<'_> {
    pub(crate) fn text(&self) -> String {
        let lines =
            self.promises().map(|promise| format!("  {:18} {}\n", promise.name, self.verdict(promise).1));
        format!(
            "seed {}: {}\n{}  to repeat the schedule: {}\n",
            self.seed,
            self.counts(),
            lines.collect::<String>(),
            self.repeat
        )
    }

    pub(crate) fn html(&self) -> String {
        let (colour, verdict) = match (self.entries.findings.is_empty(), self.is_complete) {
            (true, true) => ("green", "all promises were kept"),
            (true, false) => ("grey", "the test could not go on"),
            (false, _) => ("red", "failed"),
        };
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width";
                    title { "Cadole chaos test, seed " (self.seed) ": " (verdict) }
                    style { (PreEscaped(include_str!("page.css"))) }
                }
                body {
                    h1 { "Chaos test, seed " (self.seed) ": " b class=(colour) { (verdict) } }
                    p { (self.counts()) ". This command repeats the schedule:" }
                    pre { (self.repeat) }
                    table { @for promise in self.promises() { (self.row(promise)) } }
                    (self.faults()) (self.health()) (self.throughput()) (self.latency()) (self.fault_list())
                }
            }
        };
        page.into_string()
    }

    fn promises(&self) -> impl Iterator<Item = Promise> {
        Promise::OF_CLUSTER.into_iter().chain(self.has_command.then_some(Promise::COMMAND))
    }

    /// The colour and the word.
    fn verdict(&self, promise: Promise) -> (&'static str, &'static str) {
        match (self.entries.findings.iter().any(|(_, finding)| finding.promise == promise), self.is_complete)
        {
            (true, _) => ("red", "BROKEN"),
            (false, true) => ("green", "kept"),
            (false, false) => ("grey", "not fully checked"),
        }
    }

    fn counts(&self) -> String {
        let Entries { faults, operations, .. } = self.entries;
        let failed = operations.iter().filter(|sample| !sample.has_succeeded).count();
        let (plural, seconds) = (if faults.len() == 1 { "" } else { "s" }, self.duration.as_secs());
        format!(
            "{} fault{plural} in {seconds} s; {} operations, of which {failed} ended with an error",
            faults.len(),
            operations.len()
        )
    }

    fn row(&self, promise: Promise) -> Markup {
        let (colour, word) = self.verdict(promise);
        let findings = self.entries.findings.iter().filter(|(_, finding)| finding.promise == promise);
        html! { tr {
            th scope="row" { (promise.name) }
            td { b class=(colour) { (word) } }
            td { (promise.text) @for (at, finding) in findings { pre { "at " (at.as_secs()) " s: " (finding) } } }
        } }
    }

    fn x(&self, time: Duration) -> f64 {
        (LEFT + (RIGHT - LEFT) * time.div_duration_f64(self.duration)).round()
    }

    /// A drawing on the common time axis, with a red line at each finding.
    fn drawing(&self, title: &str, legend: &[(&str, &str)], height: f64, content: &Markup) -> Markup {
        let step = [5, 10, 30, 60, 120, 300]
            .into_iter()
            .find(|step| self.duration.as_secs() / step < 14)
            .unwrap_or(600);
        html! {
            h2 { (title) @for (colour, name) in legend { " " span class=(colour) { (name) } } }
            svg viewBox={ "0 -8 1100 " (height + 26.0) } role="img" aria-label=(title) {
                @for second in (0..=self.duration.as_secs() / step).map(|tick| tick * step) {
                    @let x = self.x(Duration::from_secs(second));
                    line x1=(x) x2=(x) y2=(height) {}
                    text x=(x) y=(height + 14.0) text-anchor="middle" { (second) " s" }
                }
                (content)
                @for (at, _) in &self.entries.findings { line.red x1=(self.x(*at)) x2=(self.x(*at)) y2=(height) {} }
            }
        }
    }

    fn bar(&self, time: &Range<Duration>, y: f64, colour: &str, text: &str) -> Markup {
        let (x, end) = (self.x(time.start), self.x(time.end));
        html! { rect class=(colour) x=(x) y=(y) width=((end - x).max(2.0)) height=(LANE_HEIGHT - 3.0) { title { (text) } } }
    }

    fn faults(&self) -> Markup {
        let kinds: BTreeSet<_> = self.entries.faults.iter().map(|span| span.kind).collect();
        let lanes = html! { @for (lane, kind) in kinds.iter().enumerate() {
            @let y = lane as f64 * LANE_HEIGHT;
            text x=(LEFT - 6.0) y=(y + 10.0) text-anchor="end" { (kind) }
            line x1=(LEFT) x2=(RIGHT) y1=(y + 6.0) y2=(y + 6.0) {}
            @for span in self.entries.faults.iter().filter(|span| span.kind == *kind) {
                (self.bar(&span.time, y, if kind.is_procedure() { "blue" } else { "amber" }, &span.text))
            }
        } };
        let legend = [("amber", "failure"), ("blue", "with an operator's procedure")];
        self.drawing("Faults", &legend, kinds.len() as f64 * LANE_HEIGHT, &lanes)
    }

    fn fault_list(&self) -> Markup {
        let mut spans: Vec<_> = self.entries.faults.iter().collect();
        spans.sort_by_key(|span| span.time.start);
        html! { details { summary { "All faults" } table { @for span in spans { tr {
            td { (span.time.start.as_secs()) " to " (span.time.end.as_secs()) " s" } td { (span.kind) } td { (span.text) }
        } } } } }
    }

    fn health(&self) -> Markup {
        let changes = &self.entries.health;
        let ends = changes.iter().skip(1).map(|(at, _)| *at).chain([self.duration]);
        let bars = html! { @for ((start, health), end) in changes.iter().zip(ends) {
            @for (_, colour, name) in HEALTH.iter().filter(|(known, ..)| known == health) { (self.bar(&(*start..end), 0.0, colour, name)) }
        } };
        self.drawing("Health", &HEALTH.map(|(_, colour, name)| (colour, name)), LANE_HEIGHT, &bars)
    }

    /// The time that one point of a curve covers.
    fn interval_s(&self) -> u64 {
        self.duration.as_secs().div_ceil(POINTS).max(1).next_multiple_of(2)
    }

    /// The latencies of the chosen operations in ascending order, for each interval in which operations can end.
    fn latencies(&self, is_chosen: fn(&Sample) -> bool) -> Vec<Vec<Duration>> {
        let index = |time: Duration| usize::try_from(time.as_secs() / self.interval_s()).unwrap_or(0);
        let mut intervals = vec![Vec::new(); index(self.duration) + 1];
        for Sample { time, .. } in self.entries.operations.iter().filter(|sample| is_chosen(sample)) {
            intervals[index(time.end)].push(time.end.saturating_sub(time.start));
        }
        intervals.iter_mut().for_each(|latencies| latencies.sort());
        intervals
    }

    fn throughput(&self) -> Markup {
        let series = [
            ("blue", "library", self.latencies(|sample| sample.has_succeeded && !sample.is_s3)),
            ("violet", "S3", self.latencies(|sample| sample.has_succeeded && sample.is_s3)),
            ("red", "errors", self.latencies(|sample| !sample.has_succeeded)),
        ];
        let rate = |ended: &Vec<Duration>| ended.len() as f64 / self.interval_s() as f64;
        let half =
            (series.iter().flat_map(|(.., intervals)| intervals).map(rate).fold(1.0, f64::max) / 2.0).ceil();
        let curves = series.map(|(colour, name, intervals)| {
            (colour, name, intervals.iter().map(|ended| Some(rate(ended) / half / 2.0)).collect())
        });
        self.chart("Operations per second", &["0", &half.to_string(), &(2.0 * half).to_string()], &curves)
    }

    fn latency(&self) -> Markup {
        let intervals = self.latencies(|sample| sample.has_succeeded);
        let height = |latency: &Duration| ((latency.as_secs_f64().log10() + 3.0) / 5.0).clamp(0.0, 1.0);
        let curves = [
            ("blue", "median", intervals.iter().map(|all| all.get(all.len() / 2).map(height)).collect()),
            ("amber", "slowest", intervals.iter().map(|all| all.last().map(height)).collect()),
        ];
        self.chart("Latency", &["1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s"], &curves)
    }

    /// Draws curves. The labels of the vertical axis are evenly spaced, from the bottom to the top.
    fn chart(&self, title: &str, labels: &[&str], curves: &[Curve]) -> Markup {
        let y = |height: f64| (CHART_HEIGHT * (1.0 - height)).round();
        let path = |heights: &[Option<f64>]| {
            let (mut path, mut pen) = (String::new(), 'M');
            for (index, height) in (0..).zip(heights) {
                let x = self.x(Duration::from_secs(index * self.interval_s()));
                path.extend(height.map(|height| format!("{pen}{x} {}h0", y(height))));
                pen = if height.is_some() { 'L' } else { 'M' };
            }
            path
        };
        let content = html! {
            @for (index, label) in labels.iter().enumerate() {
                @let y = y(index as f64 / (labels.len() - 1) as f64);
                line x1=(LEFT) x2=(RIGHT) y1=(y) y2=(y) {}
                text x=(LEFT - 6.0) y=(y + 4.0) text-anchor="end" { (label) }
            }
            @for (colour, _, heights) in curves { path class=(colour) d=(path(heights)) {} }
        };
        let legend: Vec<_> = curves.iter().map(|(colour, name, _)| (*colour, *name)).collect();
        self.drawing(title, &legend, CHART_HEIGHT, &content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run that has ended early calls no promise kept, and the user's command and the findings stay text.
    #[test]
    fn a_failed_run_claims_nothing() {
        let entries = Entries {
            findings: vec![(Duration::ZERO, Promise::HEALS.broken("<script>"))],
            ..Entries::default()
        };
        let (duration, repeat) = (Duration::from_secs(9), "<script>".to_owned());
        let page =
            Page { seed: 1, entries: &entries, duration, is_complete: false, has_command: true, repeat };
        assert!(
            [page.text(), page.html()].iter().all(|text| text.contains("BROKEN") && !text.contains("kept"))
        );
        assert_eq!(page.html().matches("&lt;script&gt;").count(), 2);
    }
}
