//! The machines that have been steadily in reach, by the faults and the state of the machines. No server is asked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use simhost::{Host, HostId};

use crate::world::active_fault::{ActiveFault, FaultRates};
use crate::world::cluster::Cluster;
use crate::world::process::lock;

/// The longest interval between two looks. No fault with a duration is shorter.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// The time in which a daemon that has returned reconnects and catches up.
pub(crate) const RETURN: Duration = Duration::from_secs(3);

/// The last disturbances.
#[derive(Default)]
pub(crate) struct Reach {
    of_all: Duration,
    of_host: BTreeMap<HostId, Duration>,
    /// The number of each machine's start at the last look.
    lives: BTreeMap<HostId, u64>,
    /// The starts of nodes that have met errors of a disk or an index. Such a disk may stay out of service until the next start.
    failed: BTreeSet<(HostId, u64)>,
    /// The times until which single calls have disturbed machines. They may be in the future.
    struck_until: BTreeMap<HostId, Duration>,
}

impl Reach {
    /// Notes the present disturbances.
    pub(crate) fn look(&mut self, cluster: &Cluster) {
        let now = cluster.world.now();
        let has_odd_answers = |traffic: &crate::world::traffic::Traffic| {
            lock(&traffic.state).odd_answers.as_ref().is_some_and(|odd| now <= odd.until + LOOK)
        };
        if lock(&cluster.faults.membership).busy || cluster.traffic().is_some_and(|it| has_odd_answers(&it)) {
            self.of_all = now;
        }
        for effects in lock(&cluster.faults.active).0.values() {
            self.note_fault(effects, now);
        }
        let nodes = cluster.nodes().into_iter().map(|node| node.process.clone());
        let metas = cluster.metas().into_iter().map(|meta| meta.process.clone());
        for process in nodes.chain(metas).chain(cluster.clients()) {
            let host = process.host();
            let has_restarted = self.lives.insert(host.id(), host.lives()) != Some(host.lives());
            let has_failed = self.failed.contains(&(host.id(), host.lives())) && !host.disks().is_empty();
            if has_restarted || has_failed || !host.is_alive() || host.is_paused() {
                self.of_host.insert(host.id(), now);
            }
        }
    }

    fn note_fault(&mut self, effects: &[ActiveFault], now: Duration) {
        let mut links = Vec::new();
        for effect in effects {
            let only_slows = |rates: &FaultRates| {
                rates.read_error_ppm + rates.write_error_ppm + rates.flush_error_ppm == 0
            };
            let (host, may_fail) = match effect {
                ActiveFault::Link { from, to, .. } => {
                    links.push([*from, *to]);
                    continue;
                }
                ActiveFault::Spikes { .. } => {
                    self.of_all = now;
                    continue;
                }
                // A trap reports its own disturbance when it strikes.
                ActiveFault::Drift { .. } | ActiveFault::Trap(_) => continue,
                ActiveFault::Disk { disk, rates } => (&disk.host, !only_slows(rates)),
                ActiveFault::Kv { host, rates } => (host, !only_slows(rates)),
                ActiveFault::Pause(host) | ActiveFault::Firewall(host) | ActiveFault::VolumeFull(host) => {
                    (host, false)
                }
                ActiveFault::KvStuck(host) | ActiveFault::KvReadsStuck(host) | ActiveFault::KvFull(host) => {
                    (host, true)
                }
                ActiveFault::DiskStuck(disk)
                | ActiveFault::DiskAway(disk)
                | ActiveFault::DiskReadOnly(disk)
                | ActiveFault::DiskLimited(disk)
                | ActiveFault::DiskFull { disk, .. } => (&disk.host, true),
            };
            self.of_host.insert(host.id(), now);
            self.failed.extend(may_fail.then(|| (host.id(), host.lives())));
        }
        // If all links belong to one machine, the others still reach each other.
        let centre =
            links.first().into_iter().flatten().find(|host| links.iter().all(|link| link.contains(host)));
        let hosts = links.iter().flatten().filter(|host| centre.is_none_or(|centre| centre == *host));
        self.of_host.extend(hosts.map(|host| (*host, now)));
    }

    /// Notes that a single call disturbs the machine until this time.
    pub(crate) fn note_strike(&mut self, host: &Host, until: Duration) {
        let known = self.struck_until.entry(host.id()).or_default();
        *known = until.max(*known);
    }

    /// Notes that a disk of the machine has failed a write, and may stay out of service until the next start.
    pub(crate) fn note_failed_disk(&mut self, host: &Host) {
        self.failed.insert((host.id(), host.lives()));
    }

    /// Whether nothing has disturbed the machine since this time.
    pub(crate) fn is_steady(&self, host: &Host, since: Duration) -> bool {
        self.of_all < since
            && self.of_host.get(&host.id()).is_some_and(|last| *last < since)
            && self.struck_until.get(&host.id()).is_none_or(|until| *until < since)
    }
}
