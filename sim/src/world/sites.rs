//! A cluster over two or three sites, each with its racks, and with slow links between them.

use std::time::Duration;

use proto::{Label, MetaId};
use serde::Serialize;
use simhost::{Host, HostId, Stream, World};

use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::plan::{NodePlan, Plan, ProfilePlan};
use crate::world::process::Process;

/// The metadata servers stand at this many sites, also if fewer have storage nodes.
const META_SITES: u32 = 3;
const RACKS_PER_SITE: usize = 2;
const NODES_PER_RACK: usize = 2;
const DISKS_PER_NODE: usize = 2;
/// The disks of all sites together in a thin plan.
const THIN_DISKS: usize = 12;
/// How often a seed has the larger hardware, which takes several times as long to simulate, in a million.
const LARGE_PPM: u32 = 100_000;
/// The default of production servers. With a shorter interval, the delay of the links alone would cause elections.
const RAFT_HEARTBEAT_MIN: Duration = Duration::from_millis(150);

/// The sites of a plan.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct SitesPlan {
    /// The number of sites with storage nodes. The racks belong to them in turn.
    pub count: u32,
    /// The disks that the profile promises in addition to a site.
    pub further_disks: u32,
    /// The delay of each link in one direction.
    pub delay_us: u64,
    /// The rate of each link in each direction.
    pub bytes_per_s: u64,
}

impl SitesPlan {
    pub(crate) fn of_rack(self, rack: u32) -> u32 {
        rack.saturating_sub(1) % self.count + 1
    }

    /// The site of a metadata server.
    pub fn of_meta(id: MetaId) -> u32 {
        u32::try_from(id.0.saturating_sub(1) % u64::from(META_SITES) + 1).unwrap_or(1)
    }

    /// Puts a machine behind the links of a site.
    pub fn place(self, world: &World, host: &Host, site: u32) {
        world.network().set_site(host.id(), site, self.delay_us, self.bytes_per_s);
    }
}

/// The name of a site in the configuration of daemons and clients.
pub fn label(site: u32) -> Label {
    format!("s{site}").parse().unwrap_or_else(|error| unreachable!("site {site}: {error}"))
}

impl Plan {
    /// Replaces the hardware by two or three equal sites, and the code by one that promises a site and a further disk.
    pub fn spread_over_sites(&mut self, count: u32) {
        let node = NodePlan { disks: vec![self.disk_bytes_min; DISKS_PER_NODE] };
        self.racks = vec![vec![node; NODES_PER_RACK]; RACKS_PER_SITE * count as usize];
        self.metas = 3;
        let (k, m) = if count == 2 { (2, 4) } else { (5, 4) };
        self.profile =
            ProfilePlan { k, m, local_groups: 0, min_durable: 0, domain: "site", ..self.profile.clone() };
        let delay_us = 1_000 + self.seed % 20 * 1_000;
        self.sites = Some(SitesPlan { count, further_disks: 1, delay_us, bytes_per_s: 125_000_000 });
        self.faults.remove(&FaultClass::Upgrade);
        let tunables = &mut self.tunables;
        if tunables.raft_heartbeat < RAFT_HEARTBEAT_MIN {
            tunables.raft_heartbeat = RAFT_HEARTBEAT_MIN;
            tunables.election_min = RAFT_HEARTBEAT_MIN * 2;
            tunables.election_max = RAFT_HEARTBEAT_MIN * 3;
        }
    }

    /// Gives the plan of a seed two or three sites. Mostly each rack has one node, and the code has six slots.
    pub(crate) fn draw_sites(&mut self, draws: &Stream) {
        let count = if draws.chance(500_000) { 2 } else { 3 };
        self.spread_over_sites(count);
        if draws.chance(LARGE_PPM) {
            return;
        }
        let racks = self.racks.len();
        self.racks.fill(vec![NodePlan { disks: vec![self.disk_bytes_min; THIN_DISKS / racks] }]);
        if count == 3 {
            self.profile.k = 3;
            self.profile.m = 3;
        }
    }
}

impl Cluster {
    /// The site of a machine. The machines of operators and auditors have none: they are close to all sites.
    pub(crate) fn site_of_host(&self, host: HostId) -> Option<u32> {
        self.plan.sites?;
        (1..=META_SITES).find(|site| self.world.network().hosts_at(*site).contains(&host))
    }

    /// The storage nodes and the metadata servers at a site that should run. A plan without sites gives its servers none.
    pub fn daemons_at(&self, site: u32) -> Vec<Process> {
        let mut daemons = Vec::new();
        for node in self.nodes().iter().filter(|node| self.plan.site_of(node.rack) == site) {
            daemons.push(node.process.clone());
        }
        for meta in self
            .metas()
            .iter()
            .filter(|meta| self.plan.sites.is_some() && SitesPlan::of_meta(meta.id) == site)
        {
            daemons.push(meta.process.clone());
        }
        daemons.retain(Process::is_wanted);
        daemons
    }
}
