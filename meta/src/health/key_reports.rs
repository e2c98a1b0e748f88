//! The sealing keys that gateways have reported to this leader.

use std::collections::{BTreeMap, BTreeSet};

use env::Monotonic;
use proto::limits::{DAY_MS, KEY_REPORT_LIFE_MS};
use proto::wire;

/// Most processes with one certificate. A further one replaces the one that has been unresponsive for the longest time.
const INSTANCES_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct KeyReports {
    since: Option<Monotonic>,
    /// By the name of the gateway, the oldest first.
    reports: BTreeMap<String, Vec<(Monotonic, wire::ReportSealingKeys)>>,
}

impl KeyReports {
    pub(crate) fn record(&mut self, name: String, report: wire::ReportSealingKeys, now: Monotonic) {
        self.since.get_or_insert(now);
        let reports = self.reports.entry(name).or_default();
        reports.retain(|(at, other)| {
            other.instance != report.instance && age_ms(*at, now) <= KEY_REPORT_LIFE_MS
        });
        reports.push((now, report));
        reports.drain(..reports.len().saturating_sub(INSTANCES_MAX));
    }

    /// The time for which this leader has certainly taken reports.
    pub(crate) fn listened_ms(&mut self, now: Monotonic) -> u64 {
        age_ms(*self.since.get_or_insert(now), now)
    }

    /// The reports of the last day, and those of the `callers` that do not report.
    pub(crate) fn list(&self, callers: &[wire::GatewayStatus], now: Monotonic) -> Vec<wire::GatewayKeys> {
        let reported = self.reports.iter().flat_map(|(name, reports)| {
            reports.iter().map(move |(at, report)| wire::GatewayKeys {
                name: name.clone(),
                keys: report.keys.clone(),
                retired_legacy_keys: report.retired_legacy_keys.clone(),
                heard_ms_ago: age_ms(*at, now),
            })
        });
        let mut all: Vec<_> = reported.filter(|report| report.heard_ms_ago < DAY_MS).collect();
        for wire::GatewayStatus { name, heard_ms_ago, .. } in callers.iter().cloned() {
            if !all.iter().any(|it| it.name == name && it.heard_ms_ago <= heard_ms_ago + KEY_REPORT_LIFE_MS) {
                all.retain(|it| it.name != name);
                all.push(wire::GatewayKeys { name, heard_ms_ago, ..Default::default() });
            }
        }
        all
    }

    /// The buckets of a tenant that the setting `public` of a running gateway names.
    pub(crate) fn public_buckets(&self, tenant: &str, now: Monotonic) -> BTreeSet<String> {
        let running =
            self.reports.values().flatten().filter(|(at, _)| age_ms(*at, now) <= KEY_REPORT_LIFE_MS);
        let paths = running.flat_map(|(_, report)| &report.public_buckets);
        paths.filter_map(|path| Some(path.strip_prefix(tenant)?.strip_prefix('/')?.to_owned())).collect()
    }

    /// Whether a running gateway answers the requests of services for keys.
    pub(crate) fn has_deliverer(&self, now: Monotonic) -> bool {
        let mut reports = self.reports.values().flatten();
        reports.any(|(at, report)| report.delivers_keys && age_ms(*at, now) <= KEY_REPORT_LIFE_MS)
    }

    /// The running gateways that report other keys than this one.
    pub(crate) fn lacking(&self, key: u64, now: Monotonic) -> Vec<String> {
        let lacks = |(at, report): &(_, wire::ReportSealingKeys)| {
            age_ms(*at, now) <= KEY_REPORT_LIFE_MS && !report.keys.contains(&key)
        };
        self.reports
            .iter()
            .filter(|(_, reports)| reports.iter().any(lacks))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

fn age_ms(at: Monotonic, now: Monotonic) -> u64 {
    u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Processes that share a certificate count separately while they run, and a gateway that only calls has no keys.
    #[test]
    fn each_process_counts() {
        let (mut reports, at) = (KeyReports::default(), |s| Monotonic::new(Duration::from_secs(s)));
        let report = |instance, keys: &[u64]| wire::ReportSealingKeys {
            instance,
            keys: keys.to_vec(),
            ..Default::default()
        };
        reports.record("a".into(), report(1, &[7]), at(0));
        reports.record("a".into(), report(2, &[7, 8]), at(1));
        assert_eq!(reports.lacking(8, at(1)), ["a"]);
        reports.record("a".into(), report(2, &[7, 8]), at(10));
        assert!(reports.lacking(8, at(10)).is_empty());
        let callers = ["a", "b"].map(|name| wire::GatewayStatus { name: name.into(), ..Default::default() });
        assert_eq!(
            Vec::from_iter(reports.list(&callers, at(10)).into_iter().map(|it| it.keys)),
            [vec![7, 8], vec![]]
        );
        assert_eq!(reports.listened_ms(at(10)), 10_000);
    }
}
