//! After a cluster has reached a level, software that does not know this level refuses to open the disks, since it would not
//! understand their formats.

use placement::{AdminState, Health};
use store::superblock::is_raised;

use crate::world::cluster::Cluster;
use crate::world::logs::quietly;
use crate::world::oracle::Metadata;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "levels";

/// Checks all serving disks after the repairs.
pub(super) fn check(cluster: &Cluster, latest: &Metadata) {
    let (map, level) = (latest.machine.map(), latest.machine.level());
    let nodes = cluster.nodes();
    let serving = map.disks().values().filter(|disk| {
        disk.duty != AdminState::Retired
            && map.disk_health(disk.id) == Health::Up
            && map.slots_on(disk.id) > 0
    });
    for disk in serving {
        let node = nodes.iter().find(|node| node.id == disk.node);
        let device = node.and_then(|node| node.process.host().disk(&format!("/{}", disk.name)));
        let Some(device) = device else { continue };
        if quietly(is_raised(&device.forensic(), level)) == Some(false) {
            let text =
                format!("software from before {level} would open disk {} of node {}", disk.id, disk.node);
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
}
