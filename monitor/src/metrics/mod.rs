//! Metrics in the OpenMetrics format. docs/reference/metrics.md lists them.
//!
//! Each scrape makes a new [`Metrics`] from the present state, so a disk that is gone leaves no series behind. Labels name
//! daemons, disks, tenants, calls and codes, and never objects. Only recovery points name buckets, and the status limits
//! their number.

mod cluster;
mod daemon;

use std::fmt;

use env::Histogram;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// The media type of [`Metrics::encode`].
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type Labels = Vec<(&'static str, String)>;

/// The metrics of one scrape.
#[derive(Debug, Default)]
pub struct Metrics(Vec<Family>);

#[derive(Debug)]
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    samples: Vec<(Labels, Sample)>,
}

#[derive(Debug)]
enum Sample {
    Gauge(f64),
    Counter(u64),
    Histogram(Histogram),
}

impl Metrics {
    /// The text for Prometheus.
    ///
    /// # Errors
    ///
    /// When the library cannot encode a value.
    pub fn encode(self) -> Result<String, fmt::Error> {
        let mut registry = Registry::with_prefix("cadole");
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        text::encode(&mut text, &registry).map(|()| text)
    }

    /// Adds a gauge without labels. An unknown value has no sample.
    fn gauge(&mut self, name: &'static str, help: &'static str, value: Option<f64>) {
        self.gauges(name, help, value.map(|value| (Vec::new(), value)));
    }

    fn gauges(
        &mut self,
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        let samples = values.into_iter().map(|(labels, value)| (labels, Sample::Gauge(value))).collect();
        self.0.push(Family { name, help, kind: MetricType::Gauge, samples });
    }

    fn counters(
        &mut self,
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, u64)>,
    ) {
        let samples = values.into_iter().map(|(labels, value)| (labels, Sample::Counter(value))).collect();
        self.0.push(Family { name, help, kind: MetricType::Counter, samples });
    }

    fn histograms(
        &mut self,
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, Histogram)>,
    ) {
        let samples = values.into_iter().map(|(labels, value)| (labels, Sample::Histogram(value))).collect();
        self.0.push(Family { name, help, kind: MetricType::Histogram, samples });
    }
}

fn label(name: &'static str, value: impl ToString) -> (&'static str, String) {
    (name, value.to_string())
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { name, help, kind, samples } in &self.0 {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, sample) in samples {
                let mut metric = family.encode_family(labels)?;
                match sample {
                    Sample::Gauge(value) => metric.encode_gauge(value)?,
                    Sample::Counter(value) => metric.encode_counter::<NoLabelSet, _, u64>(value, None)?,
                    Sample::Histogram(histogram) => {
                        let buckets = histogram.buckets();
                        let buckets: Vec<_> = buckets
                            .map(|(bound, count)| {
                                (bound.map_or(f64::INFINITY, |bound| bound.as_secs_f64()), count)
                            })
                            .collect();
                        metric.encode_histogram::<NoLabelSet>(
                            histogram.sum().as_secs_f64(),
                            histogram.count(),
                            &buckets,
                            None,
                        )?;
                    }
                }
            }
        }
        Ok(())
    }
}
