//! The report of a measurement, as text and as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use proto::printable;
use serde::Serialize;

use super::arguments::Plan;
use super::load::Outcome;
use super::measured::{Failed, Kind, Succeeded};
use super::numbers::{ratio, rounded};
use super::timeline::{Point, PointJson};
use super::usage::Usage;
use crate::shared::json::ErrorJson;
use crate::shared::output::{count, size, table};

/// Reported quantiles, with their names in JSON.
const QUANTILES: [(f64, &str); 5] =
    [(0.5, "median"), (0.9, "p90"), (0.99, "p99"), (0.999, "p99_9"), (1.0, "max")];

/// The result of a measurement, and the settings that it depends on.
pub(super) struct Report<'a> {
    pub(super) plan: &'a Plan,
    pub(super) bucket: &'a str,
    pub(super) profile: &'a str,
    /// The command that deletes the objects, if they still exist.
    pub(super) left: Option<String>,
    pub(super) outcome: &'a Outcome,
    pub(super) usage: Usage,
    /// The free space of the cluster sets the limit on the number of puts.
    pub(super) is_limited_by_space: bool,
    pub(super) is_interrupted: bool,
}

impl Report<'_> {
    /// Describes the load: `put, objects of 4 MiB, 16 in flight, bucket clusterctl-bench (rs-4-2)`.
    pub(super) fn title(&self) -> String {
        let Plan { workload, concurrency, schedule, .. } = self.plan;
        let load = match schedule.rate {
            Some(rate) => format!("{rate} operations/s, at most {concurrency} in flight"),
            None => format!("{concurrency} in flight"),
        };
        let bytes = size(self.plan.size);
        format!("{workload}, objects of {bytes}, {load}, bucket {} ({})", self.bucket, self.profile)
    }

    /// Latency and throughput over time.
    pub(super) fn points(&self) -> Vec<Point> {
        self.outcome.measured.timeline.points(self.outcome.measured.end)
    }

    /// Seconds from the start until the last operation ended.
    fn seconds(&self) -> f64 {
        self.outcome.measured.end.max(Duration::from_millis(1)).as_secs_f64()
    }

    /// Number of operations that were due but never began.
    fn not_begun(&self) -> u64 {
        let due = self.plan.schedule.due_within(self.outcome.took);
        due.unwrap_or(0).saturating_sub(self.outcome.turns.begun)
    }

    fn is_rate_followed(&self) -> bool {
        let turns = self.outcome.turns;
        self.plan.schedule.is_followed(turns.begun, turns.last_began, self.outcome.took)
    }

    /// Why the measurement failed or is incomplete; none if it succeeded.
    pub(super) fn error(&self) -> Option<String> {
        let measured = &self.outcome.measured;
        let failures = measured.failures();
        if failures > 0 {
            let all = count(failures + measured.operations(), "operation");
            let ended = if self.outcome.turns.is_stopped && !self.is_interrupted {
                "; the measurement stopped early after too many consecutive failures"
            } else {
                ""
            };
            return Some(format!("{failures} of {all} failed{ended}"));
        }
        self.is_interrupted.then(|| "the measurement was interrupted".to_owned())
    }

    pub(super) fn to_text(&self) -> String {
        let seconds = self.seconds();
        let row = |(kind, succeeded): (&Kind, &Succeeded)| {
            let operations = succeeded.latency_us.len();
            let mut row = vec![
                kind.name().to_owned(),
                operations.to_string(),
                format!("{:.1}", ratio(operations, 1) / seconds),
                format!("{:.1}", ratio(succeeded.bytes, 1_000_000) / seconds),
            ];
            row.extend(QUANTILES.map(|(quantile, _)| millis(&succeeded.latency_us, quantile)));
            row
        };
        let measured = &self.outcome.measured;
        let header = ["", "operations", "operations/s", "MB/s", "median ms", "p90", "p99", "p99.9", "max"];
        let rows = measured.succeeded.iter().map(row).collect();
        let mut lines = vec![
            format!("{}, {seconds:.1} s", self.title()),
            table(&header, &[1, 2, 3, 4, 5, 6, 7, 8], rows),
            self.cpu_text(),
            self.memory_text(),
        ];
        let per_byte: Vec<_> = self.per_byte().map(|(_, text, bytes)| format!("{bytes:.2} {text}")).collect();
        lines.extend(
            (!per_byte.is_empty()).then(|| format!("for each byte of objects: {}", per_byte.join(", "))),
        );
        // The message of a failure already ends with its code.
        let failure = |((kind, _), failed): (&(Kind, Option<&str>), &Failed)| {
            format!(
                "{} of {}; the first error: {}",
                count(failed.count, "failure"),
                kind.name(),
                printable(&failed.first)
            )
        };
        lines.extend(measured.failed.iter().map(failure));
        lines.extend(self.remarks());
        lines.join("\n")
    }

    fn memory_text(&self) -> String {
        let servers = self.usage.servers.map(|servers| format!("; servers {}", size(servers.memory_bytes)));
        format!(
            "memory at the end: client {}{}",
            size(self.usage.client.memory_bytes),
            servers.unwrap_or_default()
        )
    }

    /// The bytes on the network and on disks for each byte of objects, each with its name in JSON and in text.
    fn per_byte(&self) -> impl Iterator<Item = (&'static str, &'static str, f64)> {
        let (network, disks) = (self.usage.network, self.usage.servers.and_then(|servers| servers.disks));
        let all = [
            ("sent", "sent", network.map(|network| network.bytes_out)),
            ("received", "received by this machine", network.map(|network| network.bytes_in)),
            ("written", "written", disks.map(|disks| disks.bytes_out)),
            ("read", "read by the servers", disks.map(|disks| disks.bytes_in)),
        ];
        let of_objects = Some(self.outcome.measured.bytes()).filter(|bytes| *bytes > 0);
        all.into_iter().filter_map(move |(name, text, bytes)| Some((name, text, ratio(bytes?, of_objects?))))
    }

    /// The CPU time of the client and of the servers.
    fn cpu_seconds(&self) -> (f64, Option<f64>) {
        (self.usage.client.cpu_seconds, self.usage.servers.map(|servers| servers.cpu_seconds))
    }

    fn cpu_text(&self) -> String {
        let (client, servers) = self.cpu_seconds();
        let all = [("client", Some(client)), ("servers", servers)];
        let one = |(name, seconds): (&str, Option<f64>)| {
            let seconds = seconds?;
            let per_gb = self.per_gb(seconds).map(|per_gb| format!("{per_gb:.2} CPU-s/GB, "));
            let each_ms = seconds * 1000.0 / ratio(self.outcome.measured.operations().max(1), 1);
            Some(format!("{name} {}{each_ms:.2} ms per operation", per_gb.unwrap_or_default()))
        };
        format!("CPU time: {}", all.into_iter().filter_map(one).collect::<Vec<_>>().join("; "))
    }

    fn per_gb(&self, seconds: f64) -> Option<f64> {
        let gb = ratio(self.outcome.measured.bytes(), 1_000_000_000);
        (gb > 0.0).then(|| seconds / gb)
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        let begun = self.outcome.turns.begun;
        if !self.is_rate_followed() {
            let not_begun = match self.not_begun() {
                0 => String::new(),
                some => format!(", and {some} never began"),
            };
            remarks.push(format!(
                "the cluster did not keep up with the rate: operations began late{not_begun}. Latencies count from the time at \
                 which an operation was due, so they mainly show how long the measurement ran. Lower --per-second, or raise \
                 --concurrency"
            ));
        }
        if self.is_limited_by_space && self.plan.schedule.operations == Some(begun) {
            remarks.push("the measurement ended early, before disks became nearly full".to_owned());
        }
        remarks.extend(
            self.left.as_ref().map(|remedy| format!("the objects still exist; to delete them: {remedy}")),
        );
        remarks
    }

    pub(super) fn to_json(&self) -> ReportJson {
        let (plan, measured, seconds) = (self.plan, &self.outcome.measured, self.seconds());
        let kind = |(kind, succeeded): (&Kind, &Succeeded)| {
            let operations = succeeded.latency_us.len();
            let latency = |(quantile, name): (f64, &str)| {
                (name.to_owned(), succeeded.latency_us.value_at_quantile(quantile))
            };
            let value = ResultJson {
                operations,
                bytes: succeeded.bytes,
                operations_per_s: rounded(ratio(operations, 1) / seconds),
                mb_per_s: rounded(ratio(succeeded.bytes, 1_000_000) / seconds),
                latency_us: QUANTILES.into_iter().map(latency).collect(),
            };
            (kind.name().to_owned(), value)
        };
        let failure = |((kind, code), failed): (&(Kind, Option<&str>), &Failed)| FailureJson {
            operation: kind.name(),
            code: code.map(str::to_owned),
            count: failed.count,
            first: failed.first.clone(),
        };
        let (client, servers) = self.cpu_seconds();
        ReportJson {
            workload: plan.workload.to_string(),
            object_bytes: plan.size,
            concurrency: plan.concurrency,
            rate: plan.schedule.rate,
            bucket: self.bucket.to_owned(),
            profile: self.profile.to_owned(),
            seconds: rounded(seconds),
            results: measured.succeeded.iter().map(kind).collect(),
            failed: measured.failures(),
            failures: measured.failed.iter().map(failure).collect(),
            rate_followed: plan.schedule.rate.map(|_| self.is_rate_followed()),
            not_begun: self.not_begun(),
            client_cpu_s: rounded(client),
            client_cpu_s_per_gb: self.per_gb(client).map(rounded),
            server_cpu_s: servers.map(rounded),
            server_cpu_s_per_gb: servers.and_then(|seconds| self.per_gb(seconds)).map(rounded),
            client_memory_bytes: self.usage.client.memory_bytes,
            server_memory_bytes: self.usage.servers.map(|servers| servers.memory_bytes),
            per_byte: self.per_byte().map(|(name, _, bytes)| (name, rounded(bytes))).collect(),
            interrupted: self.is_interrupted,
            objects_left: self.left.is_some(),
            timeline: self.points().into_iter().map(Point::to_json).collect(),
            error: self.error().map(|error| ErrorJson { error, code: None }),
        }
    }
}

/// The reply of `bench`.
#[derive(Serialize)]
pub(super) struct ReportJson {
    workload: String,
    object_bytes: u64,
    concurrency: u32,
    rate: Option<u32>,
    bucket: String,
    profile: String,
    seconds: f64,
    results: BTreeMap<String, ResultJson>,
    failed: u64,
    failures: Vec<FailureJson>,
    rate_followed: Option<bool>,
    not_begun: u64,
    client_cpu_s: f64,
    client_cpu_s_per_gb: Option<f64>,
    server_cpu_s: Option<f64>,
    server_cpu_s_per_gb: Option<f64>,
    client_memory_bytes: u64,
    server_memory_bytes: Option<u64>,
    per_byte: BTreeMap<&'static str, f64>,
    interrupted: bool,
    objects_left: bool,
    timeline: Vec<PointJson>,
    #[serde(flatten)]
    error: Option<ErrorJson>,
}

/// The failures of one kind of operation with one error code.
#[derive(Serialize)]
struct FailureJson {
    operation: &'static str,
    code: Option<String>,
    count: u64,
    first: String,
}

/// The successful operations of one kind.
#[derive(Serialize)]
struct ResultJson {
    operations: u64,
    bytes: u64,
    operations_per_s: f64,
    mb_per_s: f64,
    /// By the names in [`QUANTILES`].
    latency_us: BTreeMap<String, u64>,
}

fn millis(latency_us: &Histogram<u64>, quantile: f64) -> String {
    format!("{:.2}", ratio(latency_us.value_at_quantile(quantile), 1000))
}
