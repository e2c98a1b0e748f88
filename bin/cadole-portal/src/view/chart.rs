//! The charts of a tenant's usage, of its losses and of its traffic.

use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use proto::traffic::AUTHOR_DAYS;
use proto::wire::{PortalTrail, PortalUsageDay, TrafficPeriod};

use crate::language::{DAY_MS, Language, tr, zoned};

const HEIGHT: u64 = 1000;

/// One bar for each of the `days`, at the end of a period of `period_days`. The labels are HTML, so they keep their size.
pub(crate) fn usage(l: Language, days: &[PortalUsageDay], period_days: u64) -> Markup {
    let (Some(first), Some(last)) = (days.first(), days.last()) else { return html! {} };
    let start = last.day.saturating_sub(period_days - 1);
    let top = round_up(days.iter().map(total_bytes).max().unwrap_or_default());
    let (from, to) = (l.bytes(total_bytes(first)), l.bytes(total_bytes(last)));
    let summary =
        tr!(l, "The usage went from {from} to {to}.", "L’espace utilisé est passé de {from} à {to}.");
    html! {
        div.chart role="img" aria-label=(summary) {
            div.sizes { span { (l.bytes(top)) } span { (l.bytes(top / 2)) } span { "0" } }
            svg viewBox={ "0 0 " (period_days * 10) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                @for y in [0, HEIGHT / 2, HEIGHT] { line x1="0" x2="100%" y1=(y) y2=(y) {} }
                @for day in days {
                    @for (class, bytes) in [("older", total_bytes(day)), ("current", day.bytes)] {
                        @let height = bytes.div_ceil(top / HEIGHT).min(HEIGHT);
                        rect.(class) x=(day.day.saturating_sub(start) * 10 + 1) y=(HEIGHT - height) width="8" height=(height) {}
                    }
                }
            }
            div.dates { span { (l.date(&midnight(start))) } span { (l.date(&midnight(last.day))) } }
        }
        p.legend {
            span.current { (l.pick("Current files", "Fichiers actuels")) }
            span.older { (l.pick("Older versions and unfinished uploads", "Anciennes versions et envois inachevés")) }
            @if first.day > start { small { (l.pick("Recorded since ", "Mesuré depuis le ")) (l.date(&midnight(first.day))) } }
        }
    }
}

/// One bar for each column of the trail, and a line at the losses of a usual day. `ends` are the labels of the time axis.
pub(crate) fn losses(l: Language, trail: &PortalTrail, ends: [String; 2], summary: &str) -> Markup {
    let highest = trail.series.iter().copied().max().unwrap_or_default().max(trail.usual_per_day);
    // The middle of the axis has to be a whole number, too.
    let top = round_up_from(highest, 10);
    // Any loss has a bar, however small it is beside the highest.
    let height = |lost: u64| match lost {
        0 => 0,
        _ => lost.saturating_mul(HEIGHT).div_ceil(top).clamp(HEIGHT / 50, HEIGHT),
    };
    let class = if trail.is_suspect { "suspect" } else { "current" };
    html! {
        div.chart.low role="img" aria-label=(summary) {
            div.sizes { span { (l.number(top)) } span { (l.number(top / 2)) } span { "0" } }
            svg viewBox={ "0 0 " (trail.series.len() * 10) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                @for y in [0, HEIGHT / 2, HEIGHT] { line x1="0" x2="100%" y1=(y) y2=(y) {} }
                @for (column, lost) in trail.series.iter().enumerate().filter(|(_, lost)| **lost > 0) {
                    rect.(class) x=(column * 10 + 1) y=(HEIGHT - height(*lost)) width="8" height=(height(*lost)) {}
                }
                @let usual_y = HEIGHT - height(trail.usual_per_day);
                line.usual x1="0" x2="100%" y1=(usual_y) y2=(usual_y) {}
            }
            div.dates { @for end in ends { span { (end) } } }
        }
        p.legend {
            span.(class) { (l.pick("Deleted or replaced files", "Fichiers supprimés ou remplacés")) }
            span.usual { (l.pick("Usual level for a whole day: ", "Niveau habituel pour une journée entière : ")) (l.number(trail.usual_per_day)) }
        }
    }
}

/// Two bars for each of the last 35 days: the bytes that were read, and those that were written.
pub(crate) fn traffic(l: Language, days: &[TrafficPeriod], today: u64, summary: &str) -> Markup {
    let start = today.saturating_sub(AUTHOR_DAYS - 1);
    let shown = days.iter().filter(|day| (start..=today).contains(&day.number));
    let shown = Vec::from_iter(shown.map(|day| (day.number - start, day.traffic.unwrap_or_default())));
    let top =
        round_up(shown.iter().map(|(_, it)| it.read_bytes.max(it.written_bytes)).max().unwrap_or_default());
    html! {
        div.chart.low role="img" aria-label=(summary) {
            div.sizes { span { (l.bytes(top)) } span { (l.bytes(top / 2)) } span { "0" } }
            svg viewBox={ "0 0 " (AUTHOR_DAYS * 10) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                @for y in [0, HEIGHT / 2, HEIGHT] { line x1="0" x2="100%" y1=(y) y2=(y) {} }
                @for (column, traffic) in shown {
                    @for (class, offset, bytes) in [("current", 1, traffic.read_bytes), ("older", 5, traffic.written_bytes)] {
                        @let height = bytes.div_ceil(top / HEIGHT).min(HEIGHT);
                        rect.(class) x=(column * 10 + offset) y=(HEIGHT - height) width="4" height=(height) {}
                    }
                }
            }
            div.dates { span { (l.date(&midnight(start))) } span { (l.date(&midnight(today))) } }
        }
        p.legend {
            span.current { (l.pick("Downloaded", "Téléchargé")) }
            span.older { (l.pick("Uploaded", "Envoyé")) }
        }
    }
}

/// The bytes that count for the quota.
pub(crate) fn total_bytes(day: &PortalUsageDay) -> u64 {
    day.bytes.saturating_add(day.older_bytes).saturating_add(day.upload_bytes)
}

/// The beginning of a day since 1970.
pub(crate) fn midnight(day: u64) -> ZonedDateTime {
    zoned(day.saturating_mul(DAY_MS), &TimeZone::UTC)
}

fn round_up(bytes: u64) -> u64 {
    round_up_from(bytes, HEIGHT)
}

/// The next number with one significant digit, and at least `least`.
fn round_up_from(number: u64, least: u64) -> u64 {
    let number = number.max(least);
    number.checked_next_multiple_of(10_u64.pow(number.ilog10())).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last day is at the right edge, and heights are shares of the axis.
    #[test]
    fn bars_have_their_day_and_their_size() {
        let day = |day, bytes, older_bytes| PortalUsageDay { day, bytes, older_bytes, ..Default::default() };
        let chart = usage(Language::English, &[day(99, 1000, 0), day(100, 2000, 1600)], 30).into_string();
        for bar in
            [r#""current" x="281" y="750""#, r#""current" x="291" y="500""#, r#""older" x="291" y="100""#]
        {
            assert!(chart.contains(bar), "{bar} in {chart}");
        }
        assert_eq!([0, 3600, u64::MAX].map(round_up), [1000, 4000, u64::MAX]);
    }

    /// The small beginning of an attack can be seen beside its peak, and the usual level has the same scale.
    #[test]
    fn losses_stand_beside_their_usual_level() {
        let trail = PortalTrail {
            series: vec![1, 0, 950],
            usual_per_day: 250,
            is_suspect: true,
            ..Default::default()
        };
        let chart = losses(Language::English, &trail, Default::default(), "").into_string();
        for part in [
            r#""suspect" x="1" y="980""#,
            r#""suspect" x="21" y="50""#,
            r#""usual" x1="0" x2="100%" y1="750""#,
        ] {
            assert!(chart.contains(part), "{part} in {chart}");
        }
        assert_eq!(chart.matches("<rect").count(), 2);
    }
}
