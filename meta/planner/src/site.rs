//! A cluster that exists only as a map, with the groups of one profile.

use std::collections::BTreeSet;

use placement::{
    AdminState, ClusterMap, Disk, DiskSpace, FailureDomain, Fills, Health, Layout, Node, Profile,
    SLOTS_PER_DISK, check_hardware, create_spread_groups, groups_wanted,
};
use proto::{DiskId, DiskUuid, GroupId, Incarnation, InvalidInput, NodeId, Timestamp, wire};
use serde::Serialize;

use crate::shape::Shape;
use crate::{Hardware, Obstacle, Repair, Wish};

/// The most disks of a cluster; see `docs/operators/set-up/sizing.md`.
pub(crate) const DISKS_MAX: u32 = 2_000;
/// Forming groups takes a time in proportion to slots times nodes. So the map of a larger site is a scale model, with all racks,
/// and about this many nodes and disks.
const MODEL_NODES: u32 = 36;
const MODEL_DISKS: u32 = 180;
/// The map of an existing cluster has all its disks, and at most about this many slots.
const SAMPLE_SLOTS: u32 = 40_000;
/// From this number of disks on, the room of a site grows in proportion to its disks.
const TYPICAL_DISKS: u32 = 48;

/// The nodes, the disks and the groups of a cluster.
#[derive(Clone, Debug)]
pub struct Site<'a> {
    pub(crate) wish: &'a Wish,
    pub(crate) shape: Shape,
    pub(crate) map: ClusterMap,
    /// The numbers of the real site, which may be larger than its map.
    pub(crate) disks: u32,
    pub(crate) nodes: u32,
    fills: Fills,
}

/// The data that a site holds without a warning and without refusing a tenant.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Room {
    /// The bytes of the tenants. Their deleted data has room, too.
    pub bytes: u64,
    /// The rule that more data would break.
    pub limit: Limit,
    /// Whether the other racks can take the data of a lost one.
    pub rebuilds_rack: bool,
    /// The bytes of the tenants that would fit if no room were kept for that.
    pub bytes_without_reserve: u64,
}

/// The rules that limit the fullness of disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Limit {
    /// Above [`proto::limits::PURGE_PERCENT`], tenants with deleted data are refused.
    Fullness,
    /// The other racks must have room for the data of the largest one.
    RackReserve,
}

impl<'a> Site<'a> {
    /// A site with this many disks in each rack.
    ///
    /// # Errors
    ///
    /// When these disks cannot keep the policy of the profile.
    pub fn with_disks(wish: &'a Wish, profile: &Profile, rack_disks: u32) -> Result<Self, InvalidInput> {
        let Hardware { racks, bays, .. } = wish.hardware;
        let nodes_min =
            if profile.failure_domain() == FailureDomain::Node { domains_needed(profile) } else { 1 };
        let rack_nodes = rack_disks.div_ceil(bays).max(nodes_min.div_ceil(racks));
        let model_nodes = rack_nodes.min(MODEL_NODES.div_ceil(racks));
        let model_disks = rack_disks.min(MODEL_DISKS.div_ceil(racks).next_multiple_of(model_nodes));
        let model = equal_racks(&wish.hardware, profile.failure_domain(), model_nodes, model_disks)?;
        Ok(Self { disks: racks * rack_disks, nodes: racks * rack_nodes, ..Self::on(wish, profile, model)? })
    }

    /// Forms the groups on a map that has only nodes and disks.
    pub(crate) fn on(wish: &'a Wish, chosen: &Profile, mut map: ClusterMap) -> Result<Self, InvalidInput> {
        let refused = |error: placement::NoLegalPlace| InvalidInput::new(error.to_string());
        check_hardware(&map, chosen).map_err(refused)?;
        let shape = Shape::new(chosen, wish.demand.object_bytes())?;
        let profile = &shape.profile;
        map.put_profile(profile.clone())?;
        let disks = map.disks().len() as u32;
        let sample = groups_wanted(&map, profile, slots_per_disk(profile).min(SAMPLE_SLOTS.div_ceil(disks)));
        for group in create_spread_groups(&map, profile, sample, GroupId(1)).map_err(refused)? {
            map.put_group(group)?;
        }
        let fills = Fills {
            disks: map
                .disks()
                .values()
                .map(|disk| (disk.id, space_of(wish, &shape, disk.capacity_bytes)))
                .collect(),
            backfill_full_percent: wish.fullness.backfill_full_percent.into(),
            full_percent: wish.fill_percent_max().into(),
            ..Fills::default()
        };
        Ok(Self { wish, shape, disks, nodes: map.nodes().len() as u32, map, fills })
    }

    /// The number of real disks for each disk of the map.
    pub(crate) fn scale(&self) -> f64 {
        f64::from(self.disks) / self.map.disks().len() as f64
    }

    /// The number of slots of the real site.
    pub(crate) fn slots(&self) -> f64 {
        f64::from(self.disks) * f64::from(slots_per_disk(&self.shape.profile))
    }

    /// The site with the fewest disks that has room for the demand, and repairs a dead disk by itself. Returns that repair, too.
    pub(crate) fn smallest(wish: &'a Wish, profile: &Profile) -> Result<(Self, Repair), Obstacle> {
        let racks = wish.hardware.racks;
        if profile.failure_domain() >= FailureDomain::Rack && racks < domains_needed(profile) {
            return Err(Obstacle::Racks { needed: domains_needed(profile) });
        }
        let rack_disks_max = DISKS_MAX / racks;
        let mut rack_disks = (profile.slots() as u32).div_ceil(racks);
        loop {
            let site = Self::with_disks(wish, profile, rack_disks).ok();
            let shortage =
                site.as_ref().map_or(1.0, |site| wish.demand.grown_bytes() / site.room().bytes.max(1) as f64);
            if shortage <= 1.0
                && let Some(site) = site
                && let Some(repair) = site.disk_repair()
            {
                return Ok((site, repair));
            }
            if rack_disks >= rack_disks_max {
                return Err(Obstacle::small_disks(wish.hardware.disk_bytes as f64 * shortage.max(1.001)));
            }
            let estimate = (f64::from(rack_disks) * shortage).ceil() as u32;
            let step_max = if rack_disks * racks < TYPICAL_DISKS { 2 * rack_disks } else { u32::MAX };
            rack_disks = estimate.min(step_max).clamp(rack_disks + 1, rack_disks_max);
        }
    }

    /// The room for data.
    pub fn room(&self) -> Room {
        let layout = Layout::new(&self.map, &self.fills, |_| 0);
        let until_full = layout.capacity(&self.shape.profile).raw_bytes;
        let reserve = layout.reserve(&self.shape.profile);
        let reserved = reserve.as_ref().map(|reserve| {
            DiskSpace::new(0, reserve.counted_bytes()).room_bytes(self.wish.fullness.near_full_percent.into())
        });
        let (raw_bytes, limit) = match reserved {
            Some(reserved) if reserved < until_full => (reserved, Limit::RackReserve),
            _ => (until_full, Limit::Fullness),
        };
        let of_tenants = |raw_bytes: u64| {
            (raw_bytes as f64 * self.scale() / self.shape.expansion / self.wish.demand.deletion_factor())
                as u64
        };
        Room {
            bytes: of_tenants(raw_bytes),
            limit,
            rebuilds_rack: reserve.is_some(),
            bytes_without_reserve: of_tenants(until_full),
        }
    }

    /// The space that the demand takes on the disks.
    pub fn used_bytes(&self) -> u64 {
        (self.wish.demand.stored_bytes() * self.shape.expansion) as u64
    }

    /// Whether each slot of these disks of the map finds a legal place with room.
    pub(crate) fn can_repair(&self, lost: &BTreeSet<DiskId>) -> bool {
        let slots = self.map.groups().len() * self.shape.profile.slots();
        let slot_bytes = (self.used_bytes() as f64 / self.scale()) as u64 / slots as u64;
        Layout::new(&self.map, &self.fills, |_| slot_bytes).drain(lost).obstacle.is_none()
    }
}

fn slots_per_disk(profile: &Profile) -> u32 {
    profile.slots_per_disk().unwrap_or(SLOTS_PER_DISK)
}

pub(crate) fn domains_needed(profile: &Profile) -> u32 {
    profile.slots().div_ceil(profile.domain_slots_max()) as u32
}

/// The space that the node of an empty disk would report.
fn space_of(wish: &Wish, shape: &Shape, capacity_bytes: u64) -> DiskSpace {
    let usable_bytes = Some(store::usable_bytes(capacity_bytes, shape.record_bytes as u64));
    DiskSpace::of(
        &wire::DiskReport { capacity_bytes, usable_bytes, ..Default::default() },
        wish.fullness.full_percent.into(),
    )
}

/// Deals the disks of each rack to its nodes. Node 1 is among the largest.
pub(crate) fn equal_racks(
    hardware: &Hardware,
    domain: FailureDomain,
    rack_nodes: u32,
    rack_disks: u32,
) -> Result<ClusterMap, InvalidInput> {
    let mut map = ClusterMap::new();
    for rack in 0..hardware.racks {
        for number in 0..rack_disks {
            let node = NodeId(1 + rack * rack_nodes + number % rack_nodes);
            let id = DiskId(1 + rack * rack_disks + number);
            if number < rack_nodes {
                map.put_node(Node {
                    id: node,
                    site: format!("s{}", if domain == FailureDomain::Site { rack } else { 0 }).parse()?,
                    rack: format!("r{rack}").parse()?,
                    address: String::new(),
                    health: Health::Up,
                    incarnation: Incarnation(0),
                });
            }
            map.put_disk(Disk {
                id,
                uuid: DiskUuid(id.0.into()),
                node,
                name: format!("d{id}").parse()?,
                capacity_bytes: hardware.disk_bytes,
                health: Health::Up,
                reason: String::new(),
                duty: AdminState::InService,
                duty_reason: String::new(),
                damaged_shards: 0,
                damaged_since: Timestamp::from_millis(0),
                down_since: Timestamp::from_millis(0),
            })?;
        }
    }
    Ok(map)
}
