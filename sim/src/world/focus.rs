//! Choices that a run usually draws as it goes, and that a [recipe](super::recipe) can make for it.

use std::ops::Range;
use std::time::Duration;

use clap::ValueEnum;
use proto::Level;

/// The default leaves every choice to the seed.
#[derive(Clone, Debug, Default)]
pub struct Focus {
    /// The level at which the cluster begins.
    pub(crate) first_level: Option<Level>,
    /// An attack or a vault runs alone on a small cluster, with only its own checkers.
    pub(crate) is_alone: bool,
    /// The run spends its time on moves, repairs, recodings and drops.
    pub(crate) is_about_shards: bool,
    /// The run has episodes in place of a storm.
    pub(crate) has_episodes: bool,
    /// The part of the storm in which no fault strikes, counted from its beginning.
    pub(crate) lull: Option<Range<Duration>>,
    /// The storm pauses before its last third, while a feature has not got any work done.
    pub(crate) awaits_features: bool,
    /// An intruder copies objects through a gateway.
    pub(crate) has_thief: bool,
    /// The run ends with its storm.
    pub(crate) ends_with_storm: bool,
    /// A shorter time limit for healing.
    pub(crate) healing_limit: Option<Duration>,
    /// Operators ask which daemons can stop.
    pub(crate) stops_daemons: bool,
    /// The last scrub is slow, and shards are reconstructed beside wrong ones before it.
    pub(crate) has_hard_scrub: bool,
    /// Each ambush kills the process of a node when it has created a segment.
    pub(crate) ambushes_new_segments: bool,
    /// The greedy tenant only reads over its slow link while a modest one is timed.
    pub(crate) has_slow_readers: bool,
    /// The lies of a Byzantine server, in their order.
    pub(crate) lies: Vec<Lie>,
    /// The orders among which operators choose during an attack.
    pub(crate) orders: Vec<Order>,
    /// How full the disks are before an attack.
    pub(crate) full_percent: Option<u64>,
    /// The longest pause of an intruder.
    pub(crate) intruder_pause_ms_max: Option<u64>,
    /// The number of versions to which operators limit losses during an attack.
    pub(crate) loss_limit: Option<u64>,
    /// The intruder of a drill has several keys, and the clerk edits on top of his changes.
    pub(crate) is_tangled: bool,
    /// The drill has several disasters, and its operator knows only `clusterctl recover`.
    pub(crate) has_disasters: bool,
}

/// A lie of a compromised metadata server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Lie {
    FalseDrops,
    EmptyPages,
    FalseRebuilds,
    FalseCodes,
    FutureTimes,
    Deletions,
    TimeSource,
    ForgedClocks,
    ForgedApprovals,
    ForgedFullness,
    ForgedSwaps,
    ForgedForwarding,
    ForkedLogs,
    RemovedMembers,
    Snapshot,
}

/// An order of operators during an attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    Freeze,
    Thaw,
    LimitTenant,
    LimitKey,
    Purge,
    DeleteBucket,
    Restore,
}
