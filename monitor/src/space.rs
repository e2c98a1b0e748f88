//! Used and free space, exact to the byte, and its growth.

use std::collections::BTreeMap;

use proto::limits::DAY_MS;
use proto::wire;
use serde_json::{Value, json};

use crate::summary::served_disks;
use crate::text::size;

/// The space of all disks except retired and failed disks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Bytes on the disks, parity included.
    pub used_bytes: u64,
    /// The size of the disks.
    pub capacity_bytes: u64,
    /// The name of the rack with the most capacity.
    pub largest: String,
    /// The capacity of that rack.
    pub largest_bytes: u64,
}

impl Space {
    /// Computes the space from the reports of the disks.
    pub fn of(status: &wire::GetStatusReply) -> Self {
        Self::then(status, &wire::WhatIfReply::default())
    }

    /// The space without the failed disks of an answer, and with its new nodes.
    pub fn then(status: &wire::GetStatusReply, changed: &wire::WhatIfReply) -> Self {
        let rack_of = |node: u32| {
            let nodes = status.nodes.iter().filter_map(|status| status.node.as_ref());
            let mut found = nodes.filter(|known| known.id == node);
            found.next().map(|node| (node.site.clone(), node.rack.clone())).unwrap_or_default()
        };
        let mut space = Self::default();
        let mut racks: BTreeMap<(String, String), u64> = BTreeMap::new();
        for (disk, status) in served_disks(status) {
            let used = status.report.as_ref().map_or(0, |report| report.used_bytes);
            space.used_bytes = space.used_bytes.saturating_add(used);
            if disk.duty() == wire::Duty::Failed || changed.failed_disks.contains(&disk.id) {
                continue;
            }
            space.capacity_bytes = space.capacity_bytes.saturating_add(disk.capacity_bytes);
            let rack = racks.entry(rack_of(disk.node)).or_default();
            *rack = rack.saturating_add(disk.capacity_bytes);
        }
        for node in &changed.new_nodes {
            let (site, rack) = node.rack.split_once('/').unwrap_or_default();
            let bytes = node.disk_bytes.saturating_mul(node.disks.into());
            space.capacity_bytes = space.capacity_bytes.saturating_add(bytes);
            let rack = racks.entry((site.to_owned(), rack.to_owned())).or_default();
            *rack = rack.saturating_add(bytes);
        }
        if racks.len() > 1
            && let Some(((_, rack), bytes)) = racks.into_iter().max_by_key(|(_, bytes)| *bytes)
        {
            (space.largest, space.largest_bytes) = (format!("rack {rack}"), bytes);
        }
        space
    }

    /// The bytes that the disks may store up to this percentage after the loss of the largest rack.
    pub fn without_largest(&self, percent: u32) -> u64 {
        let left = u128::from(self.capacity_bytes.saturating_sub(self.largest_bytes));
        u64::try_from(left * u128::from(percent) / 100).unwrap_or(u64::MAX)
    }

    /// The bytes, including parity, that can still be written so that all data fits below `percent` without the largest rack.
    pub fn free_bytes(&self, percent: u32) -> u64 {
        self.without_largest(percent).saturating_sub(self.used_bytes)
    }

    /// `1.2 GiB used of 40 GiB; 20 GiB can still be written, parity included, with room to rebuild rack r2`.
    pub fn text(&self, full_percent: u32) -> String {
        let after = match self.largest.as_str() {
            "" => String::new(),
            largest => format!(", with room to rebuild {largest}"),
        };
        format!(
            "{} used of {}; {} can still be written, parity included{after}",
            size(self.used_bytes),
            size(self.capacity_bytes),
            size(self.free_bytes(full_percent))
        )
    }

    /// The space as JSON.
    pub fn to_json(&self, fullness: wire::Fullness) -> Value {
        json!({
            "used_bytes": self.used_bytes, "capacity_bytes": self.capacity_bytes,
            "largest_domain": self.largest, "largest_domain_bytes": self.largest_bytes,
            "usable_bytes": self.without_largest(fullness.full_percent),
            "free_bytes": self.free_bytes(fullness.full_percent),
            "near_full_percent": fullness.near_full_percent,
            "backfill_full_percent": fullness.backfill_full_percent,
            "full_percent": fullness.full_percent,
        })
    }
}

/// The mean growth of the used space between the first and the last daily sample; 0 if it shrinks. `None` without two samples.
pub fn growth_bytes_per_day(status: &wire::GetStatusReply) -> Option<u64> {
    let samples = &status.upkeep.as_ref()?.usage;
    let (first, last) = (samples.first()?, samples.last()?);
    let growth = u128::from(last.bytes.saturating_sub(first.bytes)) * u128::from(DAY_MS);
    growth.checked_div(last.time_ms.saturating_sub(first.time_ms).into())?.try_into().ok()
}

/// The days until `free_bytes` are used at this growth. `None` if that is never or not known.
pub fn days_until_full(free_bytes: u64, growth_bytes_per_day: Option<u64>) -> Option<u64> {
    if free_bytes == 0 { Some(0) } else { free_bytes.checked_div(growth_bytes_per_day?) }
}

/// The bytes that count for a tenant's quota.
pub fn tenant_bytes(tenant: &wire::Tenant) -> u64 {
    tenant.bytes.saturating_add(tenant.older_bytes).saturating_add(tenant.upload_bytes)
}

/// The used share of a tenant's quota on bytes or on objects, whichever is larger. `None` without a quota.
pub fn quota_percent(tenant: &wire::Tenant) -> Option<u64> {
    let quota = tenant.quota?;
    let versions = tenant.objects.saturating_add(tenant.older_versions);
    let of_bytes = quota.bytes.map(|max| percent(tenant_bytes(tenant), max));
    of_bytes.max(quota.objects.map(|max| percent(versions, max)))
}

/// The share of `part` in `whole`, rounded down. It is 100 if `whole` is 0, because nothing more fits.
pub fn percent(part: u64, whole: u64) -> u64 {
    let percent = (u128::from(part) * 100).checked_div(whole.into()).unwrap_or(100);
    percent.try_into().unwrap_or(u64::MAX)
}

/// The bytes of a tenant's deleted versions. `None` before level 3.
pub fn deleted_bytes(tenant: &wire::Tenant) -> Option<u64> {
    Some(tenant.ledger.as_ref()?.ledger.as_ref().map_or(0, |ledger| ledger.deleted_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(disks: &[(u32, wire::Duty)]) -> wire::GetStatusReply {
        let node = |id: u32| wire::Node { id, rack: format!("r{id}"), ..Default::default() };
        let disk = |(node, duty): &(u32, wire::Duty)| {
            let disk =
                wire::Disk { node: *node, capacity_bytes: 1000, duty: (*duty).into(), ..Default::default() };
            let report = wire::DiskReport { used_bytes: 101, ..Default::default() };
            wire::DiskStatus { disk: Some(disk), report: Some(report), slots: 0 }
        };
        wire::GetStatusReply {
            nodes: [1, 2, 3]
                .map(|id| wire::NodeStatus { node: Some(node(id)), ..Default::default() })
                .to_vec(),
            disks: disks.iter().map(disk).collect(),
            ..Default::default()
        }
    }

    /// The free space is computed without the largest rack. Retired and failed disks add no capacity, and the data on a failed
    /// disk needs space on other disks.
    #[test]
    fn without_the_largest_rack() {
        use wire::Duty::{Draining, Failed, Retired, Unspecified};
        let space = Space::of(&status(&[
            (1, Unspecified),
            (2, Unspecified),
            (2, Draining),
            (3, Failed),
            (3, Retired),
        ]));
        assert_eq!((space.used_bytes, space.capacity_bytes), (404, 3000));
        assert_eq!((space.largest.as_str(), space.largest_bytes), ("rack r2", 2000));
        assert_eq!((space.without_largest(95), space.free_bytes(95)), (950, 546));
        let one = Space::of(&status(&[(1, Unspecified)]));
        assert_eq!((one.largest.as_str(), one.free_bytes(95)), ("", 849));
    }
}
