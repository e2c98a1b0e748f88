//! The metrics that each daemon has of itself.

use env::Histogram;
use env::rpc::Requests;
use env::site::SiteMeter;
use proto::level::SOFTWARE;
use proto::{Identity, Timestamp};

use super::{Metrics, label, seconds};

impl Metrics {
    /// The metrics that every daemon has.
    pub fn of_daemon(daemon: &Identity, certificate_end: Timestamp, requests: &Requests) -> Self {
        let (mut metrics, answered) = (Self::default(), requests.answered());
        metrics.gauges(
            "daemon",
            "The daemon and its software.",
            [(vec![label("daemon", daemon), label("software", SOFTWARE)], 1.0)],
        );
        metrics.gauge(
            "certificate_end_timestamp_seconds",
            "The expiry time of the daemon's certificate.",
            Some(seconds(certificate_end.as_millis())),
        );
        metrics.histograms(
            "request_duration_seconds",
            "The time from a request to its answer.",
            answered.iter().map(|(call, answered)| (vec![label("call", call)], answered.durations.clone())),
        );
        let failures = answered.iter().flat_map(|(call, answered)| {
            answered
                .failures
                .iter()
                .map(move |(code, count)| (vec![label("call", call), label("code", code)], *count))
        });
        metrics.counters("request_failures", "Requests that were answered with an error.", failures);
        metrics.counters(
            "limit_refusals",
            "Requests and connections that a gateway refused or ended because of a limit.",
            requests.limited().into_iter().map(|(limit, count)| (vec![label("limit", limit)], count)),
        );
        metrics
    }

    /// Adds the shards that a daemon has fetched from other sites, or has written there.
    pub fn add_site_traffic(&mut self, meter: &SiteMeter) {
        let mut samples = Vec::new();
        for (site, traffic) in meter.traffic() {
            for (direction, bytes) in [("read", traffic.read_bytes), ("written", traffic.written_bytes)] {
                samples.push((vec![label("site", &site), label("direction", direction)], bytes));
            }
        }
        self.counters(
            "remote_shard_bytes",
            "Bytes of shards that the daemon has read or written at another site.",
            samples,
        );
    }

    /// Adds the flushes of a daemon that stores data.
    pub fn add_flushes(&mut self, disks: Histogram, stores: Histogram) {
        let targets = [(vec![label("target", "disk")], disks), (vec![label("target", "store")], stores)];
        self.histograms("flush_duration_seconds", "The time that a writer has waited for a flush.", targets);
    }

    /// Adds the work of a vault's puller.
    pub fn add_puller(&mut self, copied_bytes: u64) {
        self.counters(
            "puller_copied_bytes",
            "Bytes that the puller has copied.",
            [(Vec::new(), copied_bytes)],
        );
    }

    /// Adds the part of a metadata server in Raft.
    pub fn add_raft(&mut self, leads: bool, term: u64, applied_index: u64) {
        self.gauge("meta_leader", "1 if this metadata server leads.", Some(f64::from(leads)));
        self.gauge("meta_term", "The term of this metadata server.", Some(term as f64));
        self.gauge(
            "meta_applied_index",
            "The last entry that this metadata server has applied.",
            Some(applied_index as f64),
        );
    }
}
