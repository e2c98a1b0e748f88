//! The histograms and the arithmetic that all figures of a run share.

use hdrhistogram::{Counter, Histogram};

/// Maximum latency that is recorded: one hour. Longer latencies count as one hour.
const LATENCY_US_MAX: u64 = 3_600_000_000;

pub(super) fn histogram<T: Counter>(digits: u8) -> anyhow::Result<Histogram<T>> {
    Ok(Histogram::new_with_bounds(1, LATENCY_US_MAX, digits)?)
}

/// Creates an empty histogram for one span of the timeline. Because there are many spans, it has only two significant digits.
///
/// # Errors
///
/// Never: the bounds are constant.
pub(super) fn span_histogram() -> anyhow::Result<Histogram<u32>> {
    histogram(2)
}

/// Divides `part` by `whole`; 0 when `whole` is 0. The result is precise enough for a report.
#[allow(clippy::cast_precision_loss)]
pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// Rounds a number to three decimals for JSON.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}
