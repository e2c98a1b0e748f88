//! Latency and throughput over time. The memory for them is bounded, however long the measurement runs.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::numbers::{ratio, rounded, span_histogram};

/// Maximum number of spans. When more are needed, each two neighbours are merged into a span of twice the length.
const SPANS_MAX: usize = 240;

/// The operations, grouped into equal spans of time by when they ended.
pub(super) struct Timeline {
    span: Duration,
    spans: Vec<Span>,
    empty: Histogram<u32>,
}

struct Span {
    latency_us: Histogram<u32>,
    bytes: u64,
}

/// Throughput and latency in one span of time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    /// Seconds from the start of the measurement to the end of the span.
    pub(super) seconds: f64,
    pub(super) operations_per_s: f64,
    pub(super) mb_per_s: f64,
    /// The latencies are none if no operation ended in the span.
    pub(super) median_us: Option<u64>,
    pub(super) p99_us: Option<u64>,
}

impl Timeline {
    /// Creates a timeline without operations.
    ///
    /// # Errors
    ///
    /// Never: the bounds of the histogram are constant.
    pub(super) fn new() -> anyhow::Result<Self> {
        Ok(Self { span: Duration::from_secs(1), spans: Vec::new(), empty: span_histogram()? })
    }

    /// Records an operation that ended `at` this time after the start.
    pub(super) fn record(&mut self, at: Duration, latency_us: u64, bytes: u64) {
        let index = loop {
            let index = usize::try_from(at.as_millis() / self.span.as_millis()).unwrap_or(usize::MAX);
            if index < SPANS_MAX {
                break index;
            }
            self.halve();
        };
        while self.spans.len() <= index {
            self.spans.push(Span { latency_us: Histogram::new_from(&self.empty), bytes: 0 });
        }
        let span = &mut self.spans[index];
        span.latency_us.saturating_record(latency_us);
        span.bytes += bytes;
    }

    fn halve(&mut self) {
        self.span *= 2;
        let mut spans = std::mem::take(&mut self.spans).into_iter();
        while let Some(mut span) = spans.next() {
            if let Some(next) = spans.next() {
                // All histograms have the same bounds, so this cannot fail.
                let _ = span.latency_us.add(&next.latency_us);
                span.bytes += next.bytes;
            }
            self.spans.push(span);
        }
    }

    /// Returns a point for each span up to `end`, when the last operation ended. The last span is omitted if it lasted less than
    /// half as long as the others, because a rate from few operations is not reliable.
    pub(super) fn points(&self, end: Duration) -> Vec<Point> {
        let span_s = self.span.as_secs_f64();
        let point = |(index, span): (usize, &Span)| {
            let start = ratio(index as u64, 1) * span_s;
            let length = (end.as_secs_f64() - start).clamp(0.001, span_s);
            let quantile = |quantile| {
                let latency_us = &span.latency_us;
                (!latency_us.is_empty()).then(|| latency_us.value_at_quantile(quantile))
            };
            Point {
                seconds: start + length,
                operations_per_s: ratio(span.latency_us.len(), 1) / length,
                mb_per_s: ratio(span.bytes, 1_000_000) / length,
                median_us: quantile(0.5),
                p99_us: quantile(0.99),
            }
        };
        let mut points: Vec<Point> = self.spans.iter().enumerate().map(point).collect();
        let is_short = end.as_secs_f64() % span_s < span_s / 2.0;
        if points.len() > 1 && is_short && ratio(points.len() as u64, 1) * span_s > end.as_secs_f64() {
            points.pop();
        }
        points
    }
}

impl Point {
    pub(super) fn to_json(self) -> PointJson {
        PointJson {
            seconds: rounded(self.seconds),
            operations_per_s: rounded(self.operations_per_s),
            mb_per_s: rounded(self.mb_per_s),
            median_us: self.median_us,
            p99_us: self.p99_us,
        }
    }
}

/// A [`Point`] with rounded figures.
#[derive(Serialize)]
pub(super) struct PointJson {
    seconds: f64,
    operations_per_s: f64,
    mb_per_s: f64,
    median_us: Option<u64>,
    p99_us: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of spans stays bounded over days, and no operation is lost when spans are merged.
    #[test]
    fn long_measurements_fit() {
        let mut timeline = Timeline::new().expect("constant bounds");
        for second in 0..1000 {
            timeline.record(Duration::from_secs(second), 1000, 1_000_000);
        }
        let points = timeline.points(Duration::from_secs(1000));
        assert_eq!((points.len(), timeline.span), (125, Duration::from_secs(8)));
        assert!(points.iter().all(|point| (point.operations_per_s - 1.0).abs() < 1e-9), "{points:?}");
        assert!(
            points.iter().all(|point| (point.mb_per_s - 1.0).abs() < 1e-9 && point.median_us >= Some(1000))
        );
        timeline.record(Duration::from_hours(100), 1, 0);
        assert!(timeline.spans.len() <= SPANS_MAX);
    }

    /// The rate in the last span is computed from its actual length. A span in which no operation ended has no latencies.
    #[test]
    fn rates_are_of_the_time_that_passed() {
        let mut timeline = Timeline::new().expect("constant bounds");
        timeline.record(Duration::from_millis(500), 10, 0);
        timeline.record(Duration::from_millis(2400), 10, 0);
        let points = timeline.points(Duration::from_millis(2500));
        let rates: Vec<f64> = points.iter().map(|point| point.operations_per_s).collect();
        assert_eq!(rates, [1.0, 0.0, 2.0]);
        assert_eq!(points[1].p99_us, None);
        assert_eq!(timeline.points(Duration::from_millis(2400)).len(), 2);
    }
}
