//! The parts of a plan that a recipe can set.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::Level;

use crate::world::fault_class::FaultClass;
use crate::world::plan::{Plan, RoomPlan};

/// A word of recipes.
#[derive(Debug)]
pub struct Setting {
    /// The name in a recipe.
    pub name: &'static str,
    /// The meaning of its value.
    pub meaning: &'static str,
    /// `None` for a switch, which takes no value.
    values: Option<RangeInclusive<u32>>,
    pub(super) apply: fn(&mut Plan, u32),
}

/// All settings.
pub const SETTINGS: &[Setting] = &[
    number("metas", "the number of metadata servers", 1..=5, |plan, count| plan.metas = count),
    number("racks", "the number of racks", 2..=12, |plan, count| {
        plan.racks = plan.racks.iter().cycle().take(count as usize).cloned().collect();
    }),
    number("nodes", "the number of nodes in each rack", 1..=4, |plan, count| {
        for rack in &mut plan.racks {
            *rack = rack.iter().cycle().take(count as usize).cloned().collect();
        }
    }),
    number(
        "sites",
        "the number of sites, which sets the hardware and the code",
        2..=3,
        Plan::spread_over_sites,
    ),
    number("parity", "the number of parity shards", 1..=4, |plan, count| plan.profile.m = count),
    number("slots", "the number of slots for each disk", 1..=20, |plan, count| {
        plan.profile.slots_per_disk = count
    }),
    number("segments", "the free segments of each disk during the storm", 5..=100, |plan, count| {
        plan.room = Some(RoomPlan { segments: count.into(), bytes: 0 });
    }),
    number(
        "level",
        "the level at which the cluster begins",
        1..=Level::NEWEST.number() - 1,
        |plan, level| {
            plan.focus.first_level = Some(Level::from_wire(level));
        },
    ),
    number("snapshot-every", "the log entries between two snapshots", 20..=20_000, |plan, count| {
        plan.tunables.snapshot_every = count.into();
    }),
    number("grace-s", "the grace period of deleted versions", 0..=604_800, |plan, seconds| {
        plan.tunables.grace = Duration::from_secs(seconds.into());
    }),
    number("audit-s", "the time in which a disk verifies all its shards", 5..=600, |plan, seconds| {
        plan.tunables.audit_period = Duration::from_secs(seconds.into());
    }),
    number("orphans-ms", "the interval between searches for orphaned shards", 100..=60_000, |plan, ms| {
        plan.tunables.orphan_period = Duration::from_millis(ms.into());
    }),
    number("storm-s", "the duration of the load and the faults", 1..=600, |plan, seconds| {
        plan.storm = Duration::from_secs(seconds.into());
    }),
    number("keys", "the number of keys that clients use", 2..=1_000, |plan, count| {
        plan.load.keys = count.into()
    }),
    number("size-kb", "the size of the largest objects", 3..=2_000, |plan, size| {
        plan.load.size_max = u64::from(size) * 1_000;
    }),
    number("pause-ms", "the longest pause of a client", 10..=10_000, |plan, ms| {
        plan.load.pause_max = Duration::from_millis(ms.into());
    }),
    number(
        "gateway-ms",
        "the longest pause of an S3 gateway, which this setting adds",
        10..=10_000,
        |plan, ms| {
            plan.gateway_pause_ms_max = ms.into();
            plan.faults.insert(FaultClass::Gateway, super::PACE);
        },
    ),
    number("loss-limit", "the versions that operators allow an attack to lose", 1..=100, |plan, count| {
        plan.focus.loss_limit = Some(count.into());
    }),
    number("full-percent", "how full the disks are before an attack", 0..=68, |plan, percent| {
        plan.focus.full_percent = Some(percent.into());
    }),
    number("intruder-ms", "the longest pause of an intruder", 10..=10_000, |plan, ms| {
        plan.focus.intruder_pause_ms_max = Some(ms.into());
    }),
    number("healing-s", "the time limit for healing", 10..=600, |plan, seconds| {
        plan.focus.healing_limit = Some(Duration::from_secs(seconds.into()));
    }),
    switch("storm-only", "the run ends with its storm", |plan, _| {
        plan.focus.ends_with_storm = true;
    }),
    switch("stops", "operators ask which daemons can stop, and stop them", |plan, _| {
        plan.focus.stops_daemons = true
    }),
    switch("hard-scrub", "the last scrub is slow, and follows repairs beside wrong shards", |plan, _| {
        plan.focus.has_hard_scrub = true;
    }),
    switch("slow-readers", "the modest tenant is timed beside reads over a slow link", |plan, _| {
        plan.focus.has_slow_readers = true;
    }),
    switch("thief", "an intruder copies objects through a gateway", |plan, _| plan.focus.has_thief = true),
    switch("tangled", "the intruder of a drill has several keys, and others edit on top", |plan, _| {
        plan.focus.is_tangled = true;
    }),
    switch(
        "disasters",
        "the drill has two or three disasters, and its operator follows the guide",
        |plan, _| {
            plan.focus.has_disasters = true;
        },
    ),
    switch(
        "episodes",
        "the run has episodes in place of a storm, with their own cluster and faults",
        |plan, _| {
            plan.focus.has_episodes = true;
        },
    ),
    switch("at-new-segments", "each ambush kills a node that has just created a segment", |plan, _| {
        plan.focus.ambushes_new_segments = true;
    }),
];

impl Setting {
    /// Parses a value. The error says what was expected.
    pub(super) fn parse(&self, text: &str) -> Result<u32, String> {
        let Some(values) = &self.values else {
            return if text.is_empty() { Ok(0) } else { Err("no value".to_owned()) };
        };
        let value = text.parse().ok().filter(|value| values.contains(value));
        value.ok_or_else(|| format!("a number from {} to {}", values.start(), values.end()))
    }
}

const fn number(
    name: &'static str,
    meaning: &'static str,
    values: RangeInclusive<u32>,
    apply: fn(&mut Plan, u32),
) -> Setting {
    Setting { name, meaning, values: Some(values), apply }
}

const fn switch(name: &'static str, meaning: &'static str, apply: fn(&mut Plan, u32)) -> Setting {
    Setting { name, meaning, values: None, apply }
}
