//! The time of a repair. The slowest of three resources sets its rate.
//!
//! The constants for disks follow the simulator's rehearsal. The share of the network is an assumption.

use placement::FailureDomain;
use proto::{DiskId, NodeId};
use serde::Serialize;

use crate::Site;

/// The share of the disks' time that a repair gets. Clients take some, and donors are never evenly busy.
const DISK_SHARE: f64 = 0.45;
/// The share of the network that a repair or a restore gets.
pub(crate) const NETWORK_SHARE: f64 = 0.8;
/// The share of a run's further shards that do not follow the previous one on their donor.
const APART_SHARE: f64 = 0.5;
/// The write, the flush and the read-back of a run.
const TARGET_SEEKS: f64 = 3.0;

/// The repair of a dead disk or node.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Repair {
    /// The time from the failure until the data is whole, with the wait until the disks are out.
    pub seconds: u64,
    /// The steady rate.
    pub bytes_per_s: u64,
    /// The resource that sets the rate.
    pub bottleneck: Bottleneck,
}

/// The resources that a repair or a restore uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bottleneck {
    /// The seeks and transfers of the disks.
    Disks,
    /// The ports of the nodes.
    Ports,
    /// The uplinks of their racks.
    Uplinks,
}

impl Bottleneck {
    /// The lowest of the rates that the three resources allow.
    pub(crate) fn of(of_disks: f64, of_ports: f64, of_uplinks: f64) -> (f64, Self) {
        if of_disks <= of_ports.min(of_uplinks) {
            (of_disks, Self::Disks)
        } else if of_ports <= of_uplinks {
            (of_ports, Self::Ports)
        } else {
            (of_uplinks, Self::Uplinks)
        }
    }
}

impl Site<'_> {
    /// `None` if the other disks have no legal room for the data of a dead one.
    pub fn disk_repair(&self) -> Option<Repair> {
        self.can_repair(&[DiskId(1)].into()).then(|| self.repair(1.0, 0.0))
    }

    /// `None` if the repair has to wait for a new node.
    pub fn node_repair(&self) -> Option<Repair> {
        let lost = self.map.disks_of(NodeId(1)).map(|disk| disk.id).collect();
        self.can_repair(&lost).then(|| self.repair(self.disks.div_ceil(self.nodes).into(), 1.0))
    }

    fn repair(&self, lost_disks: f64, lost_nodes: f64) -> Repair {
        let hardware = &self.wish.hardware;
        let profile = &self.shape.profile;
        let disks = f64::from(self.disks);
        let racks = f64::from(hardware.racks);
        // If each rack has as many slots of a group as the policy allows, a slot has to stay in its rack.
        let stays = profile.failure_domain() >= FailureDomain::Rack
            && hardware.racks as usize * profile.domain_slots_max() == profile.slots();
        let target_share = if stays { 1.0 / racks } else { 1.0 };
        let targets = (disks * target_share - lost_disks).min(self.slots() * lost_disks / disks);
        let of_links =
            |links: f64, gbit_per_s: f64| NETWORK_SHARE * links * gbit_per_s * 1e9 / 8.0 / profile.k() as f64;
        let of_ports = of_links(f64::from(self.nodes) * target_share - lost_nodes, hardware.port_gbit_per_s);
        let of_uplinks = of_links(racks * target_share, hardware.uplink_gbit_per_s) / (1.0 - 1.0 / racks);
        let of_disks = self.rate_of_disks(disks - lost_disks, targets);
        let (rate, bottleneck) = Bottleneck::of(of_disks, of_ports, of_uplinks);
        let meta::Detection { down_after, out_after, .. } = meta::Detection::default();
        let seconds =
            (down_after + out_after).as_secs_f64() + self.used_bytes() as f64 * lost_disks / disks / rate;
        Repair { seconds: seconds as u64, bytes_per_s: rate as u64, bottleneck }
    }

    /// Each run is read from `k` of the `disks`, and is written to one of the `targets` among them.
    fn rate_of_disks(&self, disks: f64, targets: f64) -> f64 {
        let hardware = &self.wish.hardware;
        let run_bytes = self.shape.run_shards * self.shape.record_bytes;
        let seek_s = hardware.seek_ms / 1e3;
        let transfer_s = run_bytes / hardware.disk_bytes_per_s as f64;
        let read_s = (1.0 + APART_SHARE * (self.shape.run_shards - 1.0)) * seek_s + transfer_s;
        let write_s = TARGET_SEEKS * seek_s + 2.0 * transfer_s;
        let runs_per_s = (disks / (self.shape.profile.k() as f64 * read_s + write_s)).min(targets / write_s);
        DISK_SHARE * runs_per_s * run_bytes
    }
}
