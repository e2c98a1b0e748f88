//! Used and free space, and its growth. The leader computes the room of each profile with [`placement::Layout`].

use placement::DiskSpace;
use proto::limits::DAY_MS;
use proto::wire;
use serde_json::{Value, json};

use crate::summary::{racks, served_disks};
use crate::text::size;

/// Racks of the same hardware report slightly different sizes. A reserve counts as kept from this share of its size on.
const EQUAL_RACKS_PERCENT: u64 = 98;

/// The space of all disks except retired and failed disks.
#[derive(Clone, Debug)]
pub struct Space<'a> {
    /// Bytes on the disks, parity included.
    pub used_bytes: u64,
    /// The capacity of the disks.
    pub capacity_bytes: u64,
    status: &'a wire::GetStatusReply,
    profiles: &'a [wire::ProfileSpace],
}

impl<'a> Space<'a> {
    /// The present space.
    pub fn of(status: &'a wire::GetStatusReply) -> Self {
        Self::with(status, &status.profiles)
    }

    /// The space if the profiles had this room.
    pub fn with(status: &'a wire::GetStatusReply, profiles: &'a [wire::ProfileSpace]) -> Self {
        let used =
            served_disks(status).filter_map(|(_, of)| of.report.as_ref()).map(|report| report.used_bytes);
        Self {
            used_bytes: used.fold(0, u64::saturating_add),
            capacity_bytes: capacity_where(status, |_| true),
            status,
            profiles,
        }
    }

    /// The profiles in use, or all profiles before the first bucket.
    pub fn counted(&self) -> impl Iterator<Item = &'a wire::ProfileSpace> {
        let is_any_used = self.profiles.iter().any(|profile| profile.is_used);
        self.profiles.iter().filter(move |profile| profile.is_used || !is_any_used)
    }

    /// The largest rack, and the bytes that the disks may store up to this level, with room to rebuild that rack as far as the
    /// hardware can give it; see [`placement::Reserve::counted_bytes`]. `None` if no profile could be rebuilt on the other racks.
    pub fn without_largest_rack(&self, percent: u32) -> Option<(&'a str, u64)> {
        let least = self.with_reserve().min_by_key(|profile| counted_bytes(profile))?;
        Some((&least.reserve_rack, DiskSpace::new(0, counted_bytes(least)).room_bytes(percent)))
    }

    /// The largest rack, and the bytes that would not fit on the other disks below this level if it were lost.
    pub fn shortage_without_largest_rack(&self, percent: u32) -> Option<(&'a str, u64)> {
        let least = self.with_reserve().min_by_key(|profile| profile.size_without_rack_bytes)?;
        let room = DiskSpace::new(0, least.size_without_rack_bytes).room_bytes(percent);
        (room < self.used_bytes).then(|| (least.reserve_rack.as_str(), self.used_bytes - room))
    }

    /// The rack for whose repair the free bytes leave room.
    pub fn reserved_rack(&self) -> Option<&'a str> {
        let is_kept = |profile: &wire::ProfileSpace| {
            percent(profile.size_without_rack_bytes, counted_bytes(profile)) >= EQUAL_RACKS_PERCENT
        };
        let (rack, _) = self.without_largest_rack(100)?;
        self.with_reserve().all(is_kept).then_some(rack)
    }

    fn with_reserve(&self) -> impl Iterator<Item = &'a wire::ProfileSpace> {
        self.counted().filter(|profile| !profile.reserve_rack.is_empty())
    }

    /// The bytes, parity included, that each profile in use can still write, with room left to rebuild the largest rack where the
    /// policy allows that. Without the figures of profiles, this is the room on all disks, which is only an upper bound.
    pub fn free_bytes(&self) -> u64 {
        let full_percent = self.status.fullness.unwrap_or_default().full_percent;
        let reserved =
            self.without_largest_rack(full_percent).map(|(_, bytes)| bytes.saturating_sub(self.used_bytes));
        self.counted().map(|profile| profile.raw_bytes).chain(reserved).min().unwrap_or_else(|| {
            let serving =
                served_disks(self.status).filter(|(disk, _)| disk.duty() == wire::Duty::Unspecified);
            serving
                .map(|(_, of)| disk_space(self.status, of).room_bytes(full_percent))
                .fold(0, u64::saturating_add)
        })
    }

    /// The used bytes at which no free bytes are left.
    pub fn usable_bytes(&self) -> u64 {
        let reserved = self.without_largest_rack(self.status.fullness.unwrap_or_default().full_percent);
        self.used_bytes.saturating_add(self.free_bytes()).min(reserved.map_or(u64::MAX, |(_, bytes)| bytes))
    }

    /// `1.2 GiB used of 40 GiB; 20 GiB can still be written, parity included, with room to rebuild rack dijon/r2`.
    pub fn text(&self) -> String {
        format!(
            "{} used of {}; {}{} can still be written, parity included{}",
            size(self.used_bytes),
            size(self.capacity_bytes),
            if self.profiles.is_empty() { "at most " } else { "" },
            size(self.free_bytes()),
            self.reserved_rack().map(|rack| format!(", with room to rebuild {rack}")).unwrap_or_default()
        )
    }

    /// The space as JSON.
    pub fn to_json(&self) -> Value {
        let fullness = self.status.fullness.unwrap_or_default();
        let racks = racks(self.status);
        let sizes = racks.iter().map(|((_, rack), nodes)| {
            (
                capacity_where(self.status, |disk| nodes.iter().any(|node| node.id == disk.node)),
                format!("rack {rack}"),
            )
        });
        let (largest_bytes, largest) = sizes.max().filter(|_| racks.len() > 1).unwrap_or_default();
        json!({
            "used_bytes": self.used_bytes, "capacity_bytes": self.capacity_bytes,
            "largest_domain": largest, "largest_domain_bytes": largest_bytes,
            "usable_bytes": self.usable_bytes(), "free_bytes": self.free_bytes(),
            "near_full_percent": fullness.near_full_percent,
            "backfill_full_percent": fullness.backfill_full_percent,
            "full_percent": fullness.full_percent,
            "profiles": profiles_json(self.profiles),
        })
    }
}

fn counted_bytes(profile: &wire::ProfileSpace) -> u64 {
    profile.size_without_rack_bytes.max(profile.size_without_reserve_bytes)
}

fn capacity_where(status: &wire::GetStatusReply, holds: impl Fn(&wire::Disk) -> bool) -> u64 {
    let disks = served_disks(status).filter(|(disk, _)| disk.duty() != wire::Duty::Failed && holds(disk));
    disks.map(|(disk, _)| disk.capacity_bytes).fold(0, u64::saturating_add)
}

/// The space of one disk. Until its node reports, its size is its capacity.
pub fn disk_space(status: &wire::GetStatusReply, of: &wire::DiskStatus) -> DiskSpace {
    match &of.report {
        Some(report) if report.capacity_bytes > 0 => {
            DiskSpace::of(report, status.fullness.unwrap_or_default().full_percent)
        }
        report => DiskSpace::new(
            report.as_ref().map_or(0, |report| report.used_bytes),
            of.disk.as_ref().map_or(0, |disk| disk.capacity_bytes),
        ),
    }
}

/// `rs-4-2: 12 GiB of objects until rack dijon/r3 is full`.
pub fn profile_text(profile: &wire::ProfileSpace) -> String {
    let wire::ProfileSpace { name, writable_bytes, degraded_bytes, limit, .. } = profile;
    if *writable_bytes == 0 && !profile.shortage.is_empty() {
        return format!("{name}: no room within its policy");
    }
    let full = if limit.is_empty() { "the disks are".to_owned() } else { format!("{limit} is") };
    let mut text = format!("{name}: {} of objects until {full} full", size(*writable_bytes));
    if *degraded_bytes > writable_bytes / 20 {
        text += &format!(", then {} with missing shards", size(*degraded_bytes));
    }
    text
}

/// The room of profiles as JSON.
pub fn profiles_json(profiles: &[wire::ProfileSpace]) -> Value {
    let one = |profile: &wire::ProfileSpace| {
        json!({
            "name": profile.name, "writable_bytes": profile.writable_bytes, "degraded_bytes": profile.degraded_bytes,
            "limit": Some(&profile.limit).filter(|limit| !limit.is_empty()),
        })
    };
    profiles.iter().map(one).collect()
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
            wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots: 0 }
        };
        wire::GetStatusReply {
            nodes: [1, 2, 3]
                .map(|id| wire::NodeStatus { node: Some(node(id)), ..Default::default() })
                .to_vec(),
            disks: disks.iter().map(disk).collect(),
            ..Default::default()
        }
    }

    /// The profile in use with the least room counts, and so does its reserve. Retired and failed disks add no capacity.
    #[test]
    fn the_least_room_is_free() {
        use wire::Duty::{Draining, Failed, Retired, Unspecified};
        let mut status =
            status(&[(1, Unspecified), (2, Unspecified), (2, Draining), (3, Failed), (3, Retired)]);
        status.fullness = Some(wire::Fullness { full_percent: 95, ..Default::default() });
        let space = Space::of(&status);
        assert_eq!((space.used_bytes, space.capacity_bytes, space.free_bytes()), (404, 3000, 2 * 849));
        assert_eq!(space.to_json()["largest_domain"], "rack r2");
        let profile = |(is_used, raw_bytes)| wire::ProfileSpace { is_used, raw_bytes, ..Default::default() };
        status.profiles = [(true, 900), (true, 800), (false, 1)].map(profile).to_vec();
        assert_eq!(Space::of(&status).free_bytes(), 800);
        status.profiles[0].reserve_rack = "rack r2".into();
        status.profiles[0].size_without_rack_bytes = 1000;
        assert_eq!((Space::of(&status).usable_bytes(), Space::of(&status).free_bytes()), (950, 546));
    }
}
