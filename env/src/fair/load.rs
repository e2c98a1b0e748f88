//! The load of each party at one daemon, until the daemon reports it to the leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::limits::REPORTED_PARTIES_MAX;
use proto::wire;
use tracing::debug;

use super::Party;
use crate::Lock;

/// Further parties are not counted until the next report.
const PARTIES_MAX: usize = 8192;

/// The measures by which a party can be among the busiest.
const MEASURES: [fn(&wire::Load) -> u64; 3] =
    [|load| load.requests, |load| load.bytes, |load| load.waited_us];

/// The load that a daemon has not reported yet.
#[derive(Debug, Default)]
pub struct LoadMeter(Lock<BTreeMap<Party, wire::Load>>);

impl LoadMeter {
    /// Time between two reports.
    pub const REPORT_EVERY: Duration = Duration::from_secs(5);

    /// Counts requests of a party, bytes that they have moved, and time that they have waited for their turn.
    pub fn add(&self, party: &Party, requests: u64, bytes: u64, waited: Duration) {
        let waited_us = u64::try_from(waited.as_micros()).unwrap_or(u64::MAX);
        let load = wire::Load { requests, bytes, waited_us };
        let mut loads = self.0.lock();
        if let Some(sum) = loads.get_mut(party) {
            sum.add(load);
        } else if loads.len() < PARTIES_MAX {
            loads.insert(party.clone(), load);
        }
    }

    /// Reports the busiest parties, if there was any load. A report that fails is dropped: a later one would misdate its load.
    pub async fn report<T, E: std::fmt::Display, F: Future<Output = Result<T, E>>>(
        &self,
        send: impl FnOnce(wire::ReportLoad) -> F,
    ) {
        let loads = std::mem::take(&mut *self.0.lock());
        let mut parties = Vec::new();
        for party in busiest(&loads, REPORTED_PARTIES_MAX / MEASURES.len()) {
            let mut reported = wire::PartyLoad { load: loads.get(party).copied(), ..Default::default() };
            match party {
                Party::Tenant(tag) => reported.tenant_tag = tag.0,
                Party::Holder(holder) => reported.holder = holder.to_string(),
                Party::Anonymous => {}
            }
            parties.push(reported);
        }
        if !parties.is_empty()
            && let Err(error) = send(wire::ReportLoad { parties }).await
        {
            debug!(%error, "the load of the tenants was not reported");
        }
    }
}

/// The keys that are among the first `count` by their requests, by their bytes, or by their waiting time.
pub fn busiest<K: Ord>(loads: &BTreeMap<K, wire::Load>, count: usize) -> BTreeSet<&K> {
    let mut busiest = BTreeSet::new();
    for measure in MEASURES {
        let mut ranked: Vec<_> = loads.iter().filter(|(_, load)| measure(load) > 0).collect();
        ranked.sort_by_key(|(_, load)| Reverse(measure(load)));
        busiest.extend(ranked.into_iter().take(count).map(|(key, _)| key));
    }
    busiest
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proto::TenantTag;

    use super::*;

    fn report(meter: &LoadMeter) -> Option<wire::ReportLoad> {
        let mut sent = None;
        let send = |report| {
            sent = Some(report);
            std::future::ready(Ok::<_, String>(()))
        };
        meter.report(send).now_or_never().unwrap();
        sent
    }

    /// A report stays within its limit, and still has a party with few requests and many bytes. An idle daemon sends none.
    #[test]
    fn a_report_has_the_busiest_by_each_measure() {
        let meter = LoadMeter::default();
        for tag in 1..=1000 {
            meter.add(&Party::Tenant(TenantTag(tag)), tag, 1, Duration::ZERO);
        }
        meter.add(&Party::Tenant(TenantTag(500)), 0, 1 << 30, Duration::ZERO);
        let parties = report(&meter).unwrap().parties;
        assert!(parties.len() <= REPORTED_PARTIES_MAX);
        let load_of = |tag| parties.iter().find(|party| party.tenant_tag == tag).and_then(|party| party.load);
        assert_eq!(load_of(500), Some(wire::Load { requests: 500, bytes: (1 << 30) + 1, waited_us: 0 }));
        assert!(load_of(1000).is_some() && load_of(600).is_none());
        assert_eq!(report(&meter), None);
    }
}
