//! The losses of each author in each bucket over time, beside its usual level. From these, an operator can tell whether the
//! alarm has the right authors and the right time.

use proto::incident::{Chart, Trail};
use proto::limits::DAY_MS;
use proto::time::Period;
use proto::wire::{self, Quantity};
use serde::Serialize;

use crate::shared::authors::{ActorJson, Authors};
use crate::shared::output::{bars, count, exact_time, table, time};

/// Lines of the text. JSON has all.
const LINES_MAX: usize = 20;

/// The lines of the chart, the one with the most losses first.
pub(super) struct Evidence {
    chart: Chart,
    lines: Vec<Line>,
}

/// The lost versions of one author in one bucket, during the time of the chart.
struct Line {
    trail: Trail,
    counted: u64,
    routine: u64,
    /// Scratch objects, and versions that a recovery has replaced.
    other: u64,
    first_ms: Option<u64>,
    usual_per_day: u64,
}

/// One line of the chart.
#[derive(Serialize)]
pub(super) struct LineJson {
    actor: ActorJson,
    bucket: String,
    counted: u64,
    routine: u64,
    other: u64,
    first_ms: Option<u64>,
    usual_per_day: u64,
    from_ms: u64,
    column_ms: u64,
    series: Vec<u64>,
}

impl Evidence {
    pub(super) fn new(activity: &[wire::Activity], since_ms: u64, now_ms: u64) -> Self {
        let chart = Chart::around(since_ms, now_ms);
        let mut lines = Vec::new();
        for trail in Trail::all(activity.iter().cloned()) {
            let sum = |part: fn(&wire::Activity) -> Option<Quantity>| -> u64 {
                trail.hours_from(chart.begin_ms()).filter_map(part).map(|lost| lost.versions).sum()
            };
            let (lost, counted, routine) = (sum(|it| it.lost), sum(|it| it.counted), sum(|it| it.routine));
            let first_ms =
                trail.hours_from(chart.begin_ms()).map(|hour| hour.first_loss_ms).find(|ms| *ms != 0);
            let usual_per_day = trail.usual_per_day(since_ms.saturating_sub(DAY_MS));
            if lost > 0 {
                let other = lost.saturating_sub(counted + routine);
                lines.push(Line { trail, counted, routine, other, first_ms, usual_per_day });
            }
        }
        lines.sort_by_key(|line| std::cmp::Reverse(line.counted));
        Self { chart, lines }
    }

    pub(super) fn to_json(&self, authors: &Authors) -> Vec<LineJson> {
        let json = |line: &Line| LineJson {
            actor: authors.json_of(Some(line.trail.actor())),
            bucket: line.trail.bucket().to_owned(),
            counted: line.counted,
            routine: line.routine,
            other: line.other,
            first_ms: line.first_ms,
            usual_per_day: line.usual_per_day,
            from_ms: self.chart.begin_ms(),
            column_ms: self.chart.column_ms(),
            series: line.trail.series(self.chart),
        };
        self.lines.iter().map(json).collect()
    }

    /// `None` if nothing is lost.
    pub(super) fn to_text(&self) -> Option<String> {
        if self.lines.is_empty() {
            return None;
        }
        let row = |line: &Line| {
            vec![
                line.trail.actor().word(),
                line.trail.bucket().to_owned(),
                bars(&line.trail.series(self.chart)),
                line.counted.to_string(),
                line.usual_per_day.to_string(),
                line.routine.to_string(),
                line.other.to_string(),
                line.first_ms.map(exact_time).unwrap_or_default(),
            ]
        };
        let header =
            ["author", "bucket", "over time", "lost", "usual a day", "routine", "scratch", "first loss"];
        let mut text = format!(
            "lost versions since {}; one column is {}, and routine and scratch are left out of it:\n{}",
            time(self.chart.begin_ms()),
            Period(self.chart.column_ms()).in_words(),
            table(&header, &[3, 4, 5, 6], self.lines.iter().take(LINES_MAX).map(row).collect())
        );
        if let Some(more @ 1..) = self.lines.len().checked_sub(LINES_MAX) {
            text += &format!("\n and {}; --json lists all", count(more as u64, "smaller line"));
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The small beginning of an attack can be seen beside its peak.
    #[test]
    fn small_losses_have_a_bar() {
        assert_eq!(bars(&[0, 1, 0, 500, 1000]), "·▁·▄█");
        assert_eq!(bars(&[0, 0]), "··");
    }
}
