//! The rate at which clients read their objects back, as in a restore of all backups.

use serde::Serialize;

use crate::repair::NETWORK_SHARE;
use crate::{Bottleneck, Site};

/// The restore of all data by many clients at once, while the cluster does nothing else.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Restore {
    /// The time for the data after its growth.
    pub seconds: u64,
    /// The rate of all clients together.
    pub bytes_per_s: u64,
    /// The resource that sets the rate.
    pub bottleneck: Bottleneck,
}

impl Site<'_> {
    /// The restore of objects of the mean size.
    pub fn restore(&self) -> Restore {
        let hardware = &self.wish.hardware;
        let profile = &self.shape.profile;
        let object_bytes = self.wish.demand.object_bytes();
        // Even a short stripe is cut into `k` shards, and each takes a seek.
        let seeks = (object_bytes / profile.stripe_bytes() as f64).ceil() * profile.k() as f64;
        let disk_s = seeks * hardware.seek_ms / 1e3 + object_bytes / hardware.disk_bytes_per_s as f64;
        let of_disks = f64::from(self.disks) * object_bytes / disk_s;
        let of_links =
            |links: u32, gbit_per_s: f64| NETWORK_SHARE * f64::from(links) * gbit_per_s * 1e9 / 8.0;
        let of_ports = of_links(self.nodes, hardware.port_gbit_per_s);
        let of_uplinks = of_links(hardware.racks, hardware.uplink_gbit_per_s);
        let (rate, bottleneck) = Bottleneck::of(of_disks, of_ports, of_uplinks);
        Restore {
            seconds: (self.wish.demand.grown_bytes() / rate) as u64,
            bytes_per_s: rate as u64,
            bottleneck,
        }
    }
}
