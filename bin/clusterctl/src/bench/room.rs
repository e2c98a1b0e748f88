//! Checks that the cluster has enough space for a measurement, and that the client's memory stays below a limit.

use anyhow::bail;
use monitor::space::Space;
use proto::limits::{INLINE_BYTES_MAX, SHARD_BYTES_DEFAULT};
use proto::wire;

use super::arguments::Plan;
use crate::shared::output::{count, size};

/// Maximum memory for all operations in flight together. The client holds at most [`STRIPES`] stripes of each.
const MEMORY_BYTES_MAX: u64 = 4 << 30;
const STRIPES: u64 = 3;
/// Maximum space that a shard takes on a disk in addition to its data: its header, and the unused rest of its last page.
const SHARD_OVERHEAD_BYTES: u64 = 8192;
/// Space that the record of an object takes on a metadata server, in the log and in the state, until both are compacted.
const RECORD_BYTES: u64 = 4096;

/// How objects of one size are divided into shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Coding {
    /// Data shards per stripe.
    data: u64,
    /// Data and parity shards per stripe.
    slots: u64,
    shard_bytes: u64,
}

impl Coding {
    /// Looks up the profile by its name, or for a small object its companion profile. None if there is no such profile.
    fn of(map: &wire::Map, profile: &str, object_bytes: u64) -> Option<Self> {
        let mut found = map.profiles.iter().find(|known| known.name == profile)?;
        if object_bytes <= found.small_bytes_max.into() {
            found = map.profiles.iter().find(|known| known.id == found.small_profile).unwrap_or(found);
        }
        let (data, slots) = (u64::from(found.k).max(1), u64::from(found.k + found.m));
        Some(Self { data, slots, shard_bytes: u64::from(found.shard_bytes).max(1) })
    }

    /// The coding of `rs-4-2`, for use when the profile is not known.
    fn usual() -> Self {
        Self { data: 4, slots: 6, shard_bytes: SHARD_BYTES_DEFAULT as u64 }
    }

    /// Space that an object takes on all disks together.
    fn stored_bytes(self, object_bytes: u64) -> u64 {
        let stripes = object_bytes.div_ceil(self.data * self.shard_bytes);
        object_bytes.div_ceil(self.data) * self.slots + stripes * self.slots * SHARD_OVERHEAD_BYTES
    }

    /// Maximum memory for a put or get of an object.
    fn memory_bytes(self, object_bytes: u64) -> u64 {
        let held = object_bytes.min(STRIPES * self.data * self.shard_bytes);
        held.div_ceil(self.data) * self.slots
    }
}

/// How many objects of `object_bytes` bytes can be put before the disks are nearly full, or a metadata server has used half of
/// its available space.
fn objects_max(status: &wire::GetStatusReply, coding: Coding, object_bytes: u64) -> u64 {
    let volumes = status.members.iter().flat_map(|member| &member.volumes);
    let metadata = volumes.map(|volume| volume.available_bytes / 2).min().unwrap_or(u64::MAX);
    let is_inline = object_bytes <= INLINE_BYTES_MAX as u64;
    let records = metadata / (RECORD_BYTES + if is_inline { 2 * object_bytes } else { 0 });
    if is_inline {
        return records;
    }
    let wire::Fullness { near_full_percent, full_percent, .. } = status.fullness.unwrap_or_default();
    let space = Space::of(status);
    let near_full = space.usable_bytes() / u64::from(full_percent.max(1)) * u64::from(near_full_percent);
    let free = near_full.saturating_sub(space.used_bytes);
    records.min(free / coding.stored_bytes(object_bytes).max(1))
}

/// Refuses a plan that needs too much memory or space. If a plan does not limit the number of puts, limits it to what the free
/// space allows, and returns true.
///
/// # Errors
///
/// When memory or space is insufficient. The message says what the operator can do.
pub(super) fn fit(
    plan: &mut Plan,
    known: Option<&(wire::GetStatusReply, wire::Map)>,
    profile: &str,
) -> anyhow::Result<bool> {
    let coding = known.and_then(|(_, map)| Coding::of(map, profile, plan.size)).unwrap_or(Coding::usual());
    let memory = coding.memory_bytes(plan.size).saturating_mul(plan.concurrency.into());
    if memory > MEMORY_BYTES_MAX {
        bail!(
            "{} operations in flight on objects of {} need up to {} of memory, and the limit is {}: lower --concurrency",
            plan.concurrency,
            size(plan.size),
            size(memory),
            size(MEMORY_BYTES_MAX)
        );
    }
    let Some((status, _)) = known else { return Ok(false) };
    let most = objects_max(status, coding, plan.size);
    let operations = plan.schedule.operations.filter(|_| plan.puts());
    let least = operations.unwrap_or(if plan.puts() { plan.concurrency.into() } else { 0 });
    if plan.prepared.saturating_add(least) > most {
        bail!(
            "not enough space for {} of {}: only {most} fit before disks are nearly full; see clusterctl status",
            count(plan.prepared.saturating_add(least), "object"),
            size(plan.size)
        );
    }
    let is_limited = plan.puts() && operations.is_none();
    if is_limited {
        plan.schedule.operations = Some(most - plan.prepared);
    }
    Ok(is_limited)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::arguments::Workload;
    use super::super::schedule::Schedule;
    use super::*;

    fn plan(workload: Workload, size: u64, concurrency: u32, operations: Option<u64>) -> Plan {
        let schedule = Schedule { rate: None, duration: Some(Duration::from_secs(10)), operations };
        Plan { workload, size, concurrency, prepared: 0, gets_percent: 0, verifies: false, schedule }
    }

    /// A disk of 1 GiB that is nearly full at 85 %, and the profile `rs-4-2` with a companion profile for small objects.
    fn known() -> (wire::GetStatusReply, wire::Map) {
        let disk = wire::Disk { capacity_bytes: 1 << 30, ..Default::default() };
        let status = wire::GetStatusReply {
            disks: vec![wire::DiskStatus { disk: Some(disk), ..Default::default() }],
            fullness: Some(wire::Fullness { near_full_percent: 85, full_percent: 95, ..Default::default() }),
            ..Default::default()
        };
        let profile = |id, name: &str, k, small: u32| wire::Profile {
            id,
            name: name.to_owned(),
            k,
            m: 2,
            shard_bytes: 1 << 20,
            small_profile: small,
            small_bytes_max: small * 32_768,
            ..Default::default()
        };
        let profiles = vec![profile(1, "rs-4-2", 4, 2), profile(2, "rs-4-2.small", 1, 0)];
        (status, wire::Map { profiles, ..Default::default() })
    }

    /// The space of an object depends on its profile, and that of a small object on the companion profile.
    #[test]
    fn objects_take_space() {
        let (_, map) = known();
        let stored = |bytes| Coding::of(&map, "rs-4-2", bytes).map(|coding| coding.stored_bytes(bytes));
        assert_eq!(stored(4 << 20), Some((6 << 20) + 6 * 8192));
        assert_eq!(stored(65_536), Some(3 * (65_536 + 8192)));
        assert_eq!(stored(0), Some(0));
        assert_eq!(Coding::of(&map, "other", 1), None);
    }

    /// A plan that needs too much space is refused. The free space limits the number of puts if the plan does not.
    #[test]
    fn space_is_kept() {
        let known = known();
        let fits = |plan: &mut Plan| fit(plan, Some(&known), "rs-4-2").map_err(|error| error.to_string());
        let mut timed = plan(Workload::Put, 4 << 20, 16, None);
        assert_eq!(fits(&mut timed), Ok(true));
        assert_eq!(timed.schedule.operations, Some(143));
        assert_eq!(fits(&mut plan(Workload::Put, 4 << 20, 16, Some(143))), Ok(false));
        let refused = fits(&mut plan(Workload::Put, 4 << 20, 16, Some(144))).expect_err("too many");
        assert!(refused.starts_with("not enough space for 144 objects of 4 MiB"), "{refused}");
        assert!(fits(&mut plan(Workload::Mixed, 100 << 20, 16, None)).is_err());
        assert_eq!(fits(&mut plan(Workload::Get, 4 << 20, 16, None)), Ok(false));
        assert_eq!(fits(&mut plan(Workload::Put, 0, 16, None)), Ok(true));
    }

    /// A plan is refused if its operations in flight need too much memory.
    #[test]
    fn memory_is_bounded() {
        assert!(fit(&mut plan(Workload::Get, 1 << 40, 200, None), None, "").is_ok());
        let refused = fit(&mut plan(Workload::Get, 1 << 40, 4096, None), None, "").expect_err("too much");
        assert!(refused.to_string().contains("72 GiB of memory"), "{refused}");
        assert!(fit(&mut plan(Workload::Get, 4096, 4096, None), None, "").is_ok());
    }
}
