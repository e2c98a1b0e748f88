//! The smallest cluster for one profile, with its figures.

use placement::Profile;
use serde::Serialize;

use crate::{Obstacle, Repair, Restore, Risk, Room, Site, Wish, YEAR_HOURS};

/// The index of a node takes this many bytes for each shard.
const INDEX_BYTES: f64 = 150.0;

/// The hardware that a profile needs. Energy, prices and emissions include the vault.
#[derive(Clone, Debug, Serialize)]
pub struct Proposal {
    /// The disks of the main site.
    pub disks: u64,
    /// Its storage nodes.
    pub nodes: u64,
    /// The disks of the vault.
    pub vault_disks: Option<u64>,
    /// The storage nodes of the vault.
    pub vault_nodes: Option<u64>,
    /// The space that the data takes on the disks after the growth.
    pub used_bytes: u64,
    /// The data that these disks hold.
    pub room: Room,
    /// The size of the indexes on the SSD of a node.
    pub index_bytes: u64,
    /// The number of disks that may fail at once.
    pub disks_tolerated: u64,
    /// The repair of a dead disk.
    pub disk_repair: Repair,
    /// The repair of a dead node. `None` if it has to wait for a new node.
    pub node_repair: Option<Repair>,
    /// The restore of all data by its clients.
    pub restore: Restore,
    /// The risks of the main site.
    pub risk: Risk,
    /// The energy of the storage nodes.
    pub kwh_per_year: f64,
    /// The price of the disks and the nodes.
    pub purchase_price: Option<f64>,
    /// The price of the energy.
    pub energy_price_per_year: Option<f64>,
    /// The emissions of manufacturing the disks.
    pub disks_carbon_kg: Option<f64>,
    /// The emissions of the energy.
    pub energy_carbon_kg_per_year: Option<f64>,
}

impl Proposal {
    pub(crate) fn new(wish: &Wish, profile: &Profile) -> Result<Self, Obstacle> {
        let Wish { hardware, costs, .. } = wish;
        let main = Site::smallest(wish, profile);
        let vault_wish = wish.of_vault();
        let vault =
            vault_wish.as_ref().map(|wish| Site::smallest(wish, profile).map(|(site, _)| site)).transpose();
        let ((site, disk_repair), vault) = match (main, vault) {
            (Err(one), Err(other)) => return Err(one.max(other)),
            (main, vault) => (main?, vault?),
        };
        let disks = u64::from(site.disks);
        let nodes = u64::from(site.nodes);
        let vault_disks = vault.as_ref().map(|vault| u64::from(vault.disks));
        let vault_nodes = vault.as_ref().map(|vault| u64::from(vault.nodes));
        let all_disks = (disks + vault_disks.unwrap_or(0)) as f64;
        let all_nodes = (nodes + vault_nodes.unwrap_or(0)) as f64;
        let kwh_per_year =
            (all_disks * hardware.disk_watts + all_nodes * hardware.node_watts) * YEAR_HOURS / 1e3;
        Ok(Self {
            disks,
            nodes,
            vault_disks,
            vault_nodes,
            used_bytes: site.used_bytes(),
            room: site.room(),
            index_bytes: (site.used_bytes() as f64 / site.shape.record_bytes * INDEX_BYTES) as u64 / nodes,
            disks_tolerated: profile.losses_max() as u64,
            disk_repair,
            node_repair: site.node_repair(),
            restore: site.restore(),
            risk: site.risk(disk_repair.seconds),
            kwh_per_year,
            purchase_price: costs
                .disk_price
                .zip(costs.node_price)
                .map(|(disk, node)| all_disks * disk + all_nodes * node),
            energy_price_per_year: costs.kwh_price.map(|price| kwh_per_year * price),
            disks_carbon_kg: costs
                .carbon_kg_per_tb
                .map(|kg| all_disks * hardware.disk_bytes as f64 / 1e12 * kg),
            energy_carbon_kg_per_year: costs.carbon_kg_per_kwh.map(|kg| kwh_per_year * kg),
        })
    }
}
