//! The measured latencies, bytes and failures of each kind of operation.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use proto::ErrorCode;
use proto::text::with_causes;

use super::numbers::histogram;
use super::timeline::Timeline;
use crate::shared::exit::code_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Put,
    Get,
    List,
    Delete,
}

impl Kind {
    /// The name in the text and JSON reports.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

/// Operations of one kind that succeeded.
pub(super) struct Succeeded {
    /// With three significant digits.
    pub(super) latency_us: Histogram<u64>,
    pub(super) bytes: u64,
}

/// Operations of one kind that failed with one code.
pub(super) struct Failed {
    pub(super) count: u64,
    /// Message of the first failure.
    pub(super) first: String,
}

/// All operations that have ended.
pub(super) struct Measured {
    pub(super) succeeded: BTreeMap<Kind, Succeeded>,
    /// By kind of operation and error code. Failures that did not come from the cluster have no code.
    pub(super) failed: BTreeMap<(Kind, Option<&'static str>), Failed>,
    pub(super) timeline: Timeline,
    /// Time from the start until the last operation ended.
    pub(super) end: Duration,
    /// Failures since the last success.
    pub(super) failures_in_a_row: u64,
    empty: Histogram<u64>,
}

impl Measured {
    /// Creates a measurement without operations.
    ///
    /// # Errors
    ///
    /// Never: the bounds of the histograms are constant.
    pub(super) fn new() -> anyhow::Result<Self> {
        Ok(Self {
            succeeded: BTreeMap::new(),
            failed: BTreeMap::new(),
            timeline: Timeline::new()?,
            end: Duration::ZERO,
            failures_in_a_row: 0,
            empty: histogram(3)?,
        })
    }

    /// Records an operation that was due at `due` and ended at `end`, both counted from the start. If it succeeded, `outcome` is
    /// the number of object bytes that it put or got.
    pub(super) fn record(&mut self, kind: Kind, due: Duration, end: Duration, outcome: anyhow::Result<u64>) {
        self.end = self.end.max(end);
        let bytes = match outcome {
            Ok(bytes) => bytes,
            Err(error) => return self.fail(kind, &error),
        };
        self.failures_in_a_row = 0;
        let latency_us = u64::try_from(end.saturating_sub(due).as_micros()).unwrap_or(u64::MAX);
        let empty = &self.empty;
        let new = || Succeeded { latency_us: Histogram::new_from(empty), bytes: 0 };
        let succeeded = self.succeeded.entry(kind).or_insert_with(new);
        succeeded.latency_us.saturating_record(latency_us);
        succeeded.bytes += bytes;
        self.timeline.record(end, latency_us, bytes);
    }

    fn fail(&mut self, kind: Kind, error: &anyhow::Error) {
        self.failures_in_a_row += 1;
        let code = code_of(error).map(ErrorCode::name);
        let new = || Failed { count: 0, first: with_causes(error.as_ref()) };
        self.failed.entry((kind, code)).or_insert_with(new).count += 1;
    }

    /// Number of operations that succeeded.
    pub(super) fn operations(&self) -> u64 {
        self.succeeded.values().map(|succeeded| succeeded.latency_us.len()).sum()
    }

    /// Number of operations that failed.
    pub(super) fn failures(&self) -> u64 {
        self.failed.values().map(|failed| failed.count).sum()
    }

    /// Number of object bytes that were put or got.
    pub(super) fn bytes(&self) -> u64 {
        self.succeeded.values().map(|succeeded| succeeded.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use proto::Failure;

    use super::*;

    /// Latencies count from the time at which an operation was due. Failures are counted by code, without their latencies.
    #[test]
    fn failures_and_latencies_are_apart() {
        let ms = Duration::from_millis;
        let mut measured = Measured::new().expect("constant bounds");
        measured.record(Kind::Put, ms(0), ms(5), Ok(100));
        measured.record(Kind::Put, ms(10), ms(2010), Ok(100));
        for text in ["one", "two"] {
            let failure = Failure::new(ErrorCode::ClusterFull, text);
            measured.record(Kind::Put, ms(20), ms(9000), Err(failure.into()));
        }
        measured.record(Kind::Get, ms(20), ms(30), Err(anyhow::anyhow!("odd")));
        assert_eq!((measured.operations(), measured.failures(), measured.bytes()), (2, 3, 200));
        assert_eq!((measured.failures_in_a_row, measured.end), (3, ms(9000)));
        let latency = &measured.succeeded[&Kind::Put].latency_us;
        assert!(latency.equivalent(latency.max(), 2_000_000), "{}", latency.max());
        let full = &measured.failed[&(Kind::Put, Some("cluster-full"))];
        assert!(full.count == 2 && full.first.contains("one"), "{}", full.first);
        assert_eq!(measured.failed[&(Kind::Get, None)].count, 1);
    }
}
