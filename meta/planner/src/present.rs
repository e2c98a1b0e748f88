//! An existing cluster as the starting point of a plan.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use monitor::space::{Space, tenant_bytes};
use placement::{AdminState, ClusterMap, Disk, FailureDomain, Health, Node, Profile};
use proto::limits::DAY_MS;
use proto::{InvalidInput, wire};
use serde::Serialize;

use crate::shape::Shape;
use crate::{Site, Wish};

/// The data and the hardware of a cluster, as its leader sees them.
#[derive(Debug, Serialize)]
pub struct Present {
    pub(crate) leader: u64,
    pub(crate) disks: u64,
    pub(crate) used_bytes: u64,
    /// The cluster's own figures.
    #[serde(skip)]
    pub wish: Wish,
    /// The profiles that buckets use.
    #[serde(skip)]
    pub profiles: Vec<Profile>,
    /// The disks in service and their nodes, as if all were up.
    #[serde(skip)]
    hardware: ClusterMap,
}

/// The effect of a profile on the present disks, if it stored all data.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Gain {
    /// The bytes of the tenants that these disks would hold.
    pub room_bytes: u64,
    /// The space that today's data would no longer take. It is negative if the data would take more.
    pub freed_bytes: i64,
}

impl Present {
    /// Reads the answers of the leader.
    ///
    /// # Errors
    ///
    /// When the cluster has no disk in service.
    pub fn new(
        status: &wire::GetStatusReply,
        map: &ClusterMap,
        tenants: &[wire::Tenant],
    ) -> Result<Self, InvalidInput> {
        let mut hardware = ClusterMap::new();
        let mut sizes: BTreeMap<u64, u32> = BTreeMap::new();
        for disk in
            map.disks().values().filter(|disk| disk.duty == AdminState::InService && disk.capacity_bytes > 0)
        {
            hardware.put_node(Node { health: Health::Up, ..map.nodes()[&disk.node].clone() });
            hardware.put_disk(Disk { health: Health::Up, ..disk.clone() })?;
            *sizes.entry(disk.capacity_bytes).or_default() += 1;
        }
        let Some((disk_bytes, _)) = sizes.into_iter().max_by_key(|(_, disks)| *disks) else {
            return Err(InvalidInput::new("the cluster has no disk in service"));
        };
        // Leaders before 0.4.0 do not say which profiles are in use.
        let is_unused = |profile: &Profile| {
            status.profiles.iter().any(|told| told.name == profile.name().as_str() && !told.is_used)
        };
        let mut profiles = Vec::from_iter(
            map.profiles()
                .values()
                .filter(|profile| profile.small().is_some() && !is_unused(profile))
                .cloned(),
        );
        profiles.sort_by_key(|profile| Reverse(profile.failure_domain()));
        let domain = profiles.first().map_or(FailureDomain::Rack, Profile::failure_domain);
        let nodes = hardware.nodes().values();
        let racks = BTreeSet::from_iter(
            nodes.map(|node| (&node.site, (domain != FailureDomain::Site).then_some(&node.rack))),
        );

        let bytes = tenants.iter().map(tenant_bytes).sum();
        let objects = tenants.iter().map(|tenant| tenant.objects + tenant.older_versions).sum();
        let mut wish = Wish::new(bytes, objects, racks.len() as u32, disk_bytes);
        wish.hardware.failure_domain = domain;
        wish.hardware.further_disks = profiles.iter().map(Profile::further_disks).max().unwrap_or(0);
        wish.hardware.bays =
            hardware.nodes().keys().map(|node| hardware.disks_of(*node).count() as u32).fold(1, u32::max);
        adopt_settings(&mut wish, status);
        Ok(Self {
            leader: status.leader_id,
            disks: hardware.disks().len() as u64,
            used_bytes: Space::of(status).used_bytes,
            wish,
            profiles,
            hardware,
        })
    }

    /// `None` if the present disks cannot keep the policy of the profile.
    pub(crate) fn gain(&self, wish: &Wish, profile: &Profile) -> Option<Gain> {
        let today = &self.wish.demand;
        let site = Site::on(wish, profile, self.hardware.clone()).ok()?;
        let expansion =
            |profile| Some(Shape::new(profile, (today.bytes / today.objects.max(1)) as f64).ok()?.expansion);
        let used_bytes = self.used_bytes as f64;
        // A ratio to the one present profile cancels most of the error of a mean size.
        let freed_bytes = match &self.profiles[..] {
            [only] => used_bytes * (1.0 - expansion(profile)? / expansion(only)?),
            _ => used_bytes - today.stored_bytes() * expansion(profile)?,
        };
        Some(Gain { room_bytes: site.room().bytes, freed_bytes: freed_bytes as i64 })
    }
}

/// Takes the levels of fullness, the grace period, and the rate of deletions that explains the present deleted data.
fn adopt_settings(wish: &mut Wish, status: &wire::GetStatusReply) {
    if let Some(levels) = status.fullness {
        wish.fullness = meta::Fullness {
            near_full_percent: levels.near_full_percent as u8,
            backfill_full_percent: levels.backfill_full_percent as u8,
            full_percent: levels.full_percent as u8,
        };
    }
    if let Some(protection) = &status.protection {
        let demand = &mut wish.demand;
        demand.grace_days = protection.safeguards.unwrap_or_default().grace_ms as f64 / DAY_MS as f64;
        if demand.bytes > 0 && demand.grace_days > 0.0 {
            demand.deleted_percent =
                100.0 * protection.deleted_bytes as f64 / demand.bytes as f64 / demand.grace_days;
        }
    }
}
