//! Cluster time falls only to a time that a majority has signed, and is never ahead of all metadata servers except one. So a single
//! wrong clock cannot expire the grants of clients.

use std::collections::BTreeMap;

use meta::state::Invariant;
use proto::{Level, MetaId, Timestamp};

use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::Metadata;
use crate::world::verdict::{Kind, millis};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "clocks";

/// With fewer metadata servers, one clock decides.
const SERVERS_MIN: u32 = 3;
/// The most that clocks gain between two samples, and during a message between servers.
const SLACK_MS: u64 = 10_000;
/// Faults after which the leader may know fewer clocks, because other servers take part, or servers that do not report their time.
const OTHERS: [FaultClass; 3] = [FaultClass::SwapMeta, FaultClass::MetaLost, FaultClass::Upgrade];

/// The clocks that were observed.
#[derive(Default)]
pub(super) struct Clocks {
    /// For each metadata server, the most that its clock has ever been ahead of virtual time.
    ahead: BTreeMap<MetaId, u64>,
    /// The last entry of the log that was applied, cluster time after it, and the time to which the clocks had last returned.
    latest: (u64, Timestamp, Option<u64>),
}

impl Clocks {
    pub(super) fn check(&mut self, cluster: &Cluster, latest: &Metadata) {
        self.check_order(cluster, latest);
        let now_ms = millis(cluster.world.now());
        for meta in cluster.metas() {
            let ahead = self.ahead.entry(meta.id).or_default();
            *ahead = (*ahead).max(meta.process.host().wall_ms().saturating_sub(now_ms));
        }
        let decides_alone = cluster.plan.metas < SERVERS_MIN
            || latest.machine.level() < Level::PROTECTION
            || OTHERS.iter().any(|class| cluster.plan.faults.contains_key(class));
        let mut all: Vec<u64> = self.ahead.values().copied().collect();
        all.sort_unstable_by_key(|ahead| std::cmp::Reverse(*ahead));
        let (Some(second), false) = (all.get(1), decides_alone) else { return };
        let time = latest.machine.cluster_time().as_millis().saturating_sub(now_ms);
        if time > second + SLACK_MS {
            let text = format!("cluster time is {} ms ahead of all metadata servers but one", time - second);
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }

    /// Cluster time decreases along the log only when it returns with the clocks.
    fn check_order(&mut self, cluster: &Cluster, latest: &Metadata) {
        let (applied, time) = (latest.rows.applied, latest.machine.cluster_time());
        let returned_ms = latest.machine.protection().returned.as_ref().map(|returned| returned.time_ms);
        let (applied_before, time_before, returned_before_ms) = self.latest;
        if applied < applied_before {
            // The server with the latest entry has lost entries that it had not flushed.
            return;
        }
        if time < time_before && returned_ms == returned_before_ms {
            let text = format!(
                "{}: cluster time was {time_before} at entry {applied_before}, and is {time} at entry {applied}",
                Invariant::ClusterTime
            );
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
        self.latest = (applied, time, returned_ms);
    }
}
