//! Sums the reports of all daemons, to tell operators which tenants keep the cluster busy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use env::Monotonic;
use env::fair::{LoadMeter, Party, busiest};
use proto::limits::REPORTED_PARTIES_MAX;
use proto::{Identity, TenantTag, wire};

/// The load is summed over this time.
const PERIOD: Duration = Duration::from_mins(1);
/// The status has this many tenants for each measure and each kind of daemon.
const SHOWN: usize = 10;
/// Further parties in one slice of the period are not counted.
const PARTIES_MAX: usize = 4096;
/// The name under which the readers of public buckets are shown. No tenant can have it.
const ANONYMOUS: &str = "(anonymous)";

/// The load of each party at gateways, at nodes and at metadata servers.
type Loads = [BTreeMap<Party, wire::Load>; 3];

/// The reports of the last minute.
#[derive(Debug)]
pub(crate) struct RecentLoad {
    since: Monotonic,
    /// The sums of a few seconds each, with the time of their first report. The oldest comes first.
    slices: VecDeque<(Monotonic, Loads)>,
}

impl RecentLoad {
    /// A leader has listened from `since` on.
    pub(crate) fn new(since: Monotonic) -> Self {
        Self { since, slices: VecDeque::new() }
    }

    pub(crate) fn note(&mut self, daemon: &Identity, report: wire::ReportLoad, now: Monotonic) {
        self.forget_old(now);
        if self.slices.back().is_none_or(|(began, _)| now.since(*began) >= LoadMeter::REPORT_EVERY / 5) {
            self.slices.push_back((now, Loads::default()));
        }
        let Some((_, [gateways, nodes, metadata])) = self.slices.back_mut() else { return };
        let loads = match daemon {
            Identity::Gateway(_) => gateways,
            Identity::Node(_) => nodes,
            _ => metadata,
        };
        for wire::PartyLoad { tenant_tag, holder, load } in
            report.parties.into_iter().take(REPORTED_PARTIES_MAX)
        {
            let party = match holder.parse() {
                _ if tenant_tag != 0 => Party::Tenant(TenantTag(tenant_tag)),
                _ if holder.is_empty() => Party::Anonymous,
                // The daemons' own work is no tenant's load.
                Ok(Identity::Node(_) | Identity::Meta(_)) | Err(_) => continue,
                Ok(holder) => Party::Holder(holder),
            };
            if loads.len() < PARTIES_MAX || loads.contains_key(&party) {
                loads.entry(party).or_default().add(load.unwrap_or_default());
            }
        }
    }

    /// The busiest parties, those with the most requests first. A tag that none of the `tenants` has is left out.
    pub(crate) fn busiest<'a>(
        &mut self,
        tenants: impl Iterator<Item = &'a str>,
        now: Monotonic,
    ) -> wire::BusiestTenants {
        self.forget_old(now);
        let names: BTreeMap<TenantTag, &str> = tenants.map(|name| (TenantTag::of_text(name), name)).collect();
        let name_of = |party: &Party| match party {
            Party::Tenant(tag) => names.get(tag).map(|name| (*name).to_owned()),
            Party::Anonymous => Some(ANONYMOUS.to_owned()),
            Party::Holder(holder) => Some(holder.to_string()),
        };
        let mut sums = Loads::default();
        for (_, slice) in &self.slices {
            for (sum, loads) in sums.iter_mut().zip(slice) {
                loads.iter().for_each(|(party, load)| sum.entry(party.clone()).or_default().add(*load));
            }
        }
        let shown: BTreeSet<&Party> = sums.iter().flat_map(|loads| busiest(loads, SHOWN)).collect();
        let mut tenants = Vec::new();
        for party in shown {
            let [gateways, nodes, metadata] = sums.each_ref().map(|loads| loads.get(party).copied());
            tenants.extend(name_of(party).map(|name| wire::BusyTenant { name, gateways, nodes, metadata }));
        }
        // A gateway writes a few rows of its own, which are no requests.
        tenants.retain(|tenant| tenant.places().iter().any(|(_, load)| load.requests > 0));
        tenants.sort_by_key(|tenant| {
            Reverse(tenant.places().map(|(_, load)| u128::from(load.requests)).iter().sum::<u128>())
        });
        // A report covers the seconds before it, also those before this leader's term.
        let period = now.since(self.since).clamp(LoadMeter::REPORT_EVERY, PERIOD);
        wire::BusiestTenants { period_ms: u64::try_from(period.as_millis()).unwrap_or(u64::MAX), tenants }
    }

    fn forget_old(&mut self, now: Monotonic) {
        while self.slices.front().is_some_and(|(began, _)| now.since(*began) >= PERIOD) {
            self.slices.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(second))
    }

    fn report(tenant: &str, requests: u64) -> wire::ReportLoad {
        let (tenant_tag, load) =
            (TenantTag::of_text(tenant).0, wire::Load { requests, ..Default::default() });
        wire::ReportLoad {
            parties: vec![wire::PartyLoad { tenant_tag, holder: String::new(), load: Some(load) }],
        }
    }

    /// The reports of all daemons of a kind add up under the tenant's name, and are forgotten after a minute.
    #[test]
    fn the_last_minute_counts() {
        let mut recent = RecentLoad::new(at(0));
        for (daemon, tenant, requests, second) in [
            ("node/1", "dijon", 5, 1),
            ("node/2", "dijon", 7, 30),
            ("gateway/s3-1", "beaune", 9, 30),
            ("meta/1", "gone", 99, 30),
        ] {
            recent.note(&daemon.parse().unwrap(), report(tenant, requests), at(second));
        }
        let mut shown = |second| {
            let busiest = recent.busiest(["beaune", "dijon"].into_iter(), at(second));
            let line = |it: &wire::BusyTenant| {
                format!("{} {:?}", it.name, it.places().map(|(_, load)| load.requests))
            };
            (busiest.period_ms, busiest.tenants.iter().map(line).collect::<Vec<_>>().join(", "))
        };
        assert_eq!(shown(40), (40_000, "dijon [0, 12, 0], beaune [9, 0, 0]".to_owned()));
        assert_eq!(shown(70), (60_000, "beaune [9, 0, 0], dijon [0, 7, 0]".to_owned()));
        assert_eq!(shown(90), (60_000, String::new()));
    }
}
