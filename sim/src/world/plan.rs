//! The plan that follows from a seed: the cluster, its settings, the load, and the faults.
//!
//! This is swarm testing: each seed draws the enabled features, the classes of faults and their frequency, the size of the
//! cluster and its settings. So rare combinations occur, and no class hides the effects of another.

use std::collections::BTreeMap;
use std::time::Duration;

use meta::state::map::maps::PAGE_BYTES;
use proto::limits::SHARD_BYTES_MAX;
use serde::Serialize;
use simhost::{Schedule, Stream};
use store::superblock::segment_bytes;

use crate::world::fault_class::FaultClass;
use crate::world::focus::Focus;
use crate::world::limits::SmallLimits;
use crate::world::sites::SitesPlan;

/// Everything that the seed determines before the run begins.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// True if faults may destroy more than the promises cover.
    pub beyond: bool,
    /// The order in which ready tasks run.
    #[serde(skip)]
    pub schedule: Schedule,
    /// Number of metadata servers at the beginning.
    pub metas: u32,
    /// Nodes of each rack at the beginning.
    pub racks: Vec<Vec<NodePlan>>,
    /// Sites with several racks each, and slow links between them.
    pub sites: Option<SitesPlan>,
    /// The erasure-code profile.
    pub profile: ProfilePlan,
    /// Settings of servers and nodes.
    pub tunables: Tunables,
    /// The load of the clients.
    pub load: Load,
    /// The longest pause between two operations of the S3 gateway, in milliseconds.
    pub gateway_pause_ms_max: u64,
    /// True if operators choose to end grace periods when the disks are full, so that the load goes on.
    pub purges_early: bool,
    /// Duration of the faults and the load.
    pub storm: Duration,
    /// The enabled features, and the enabled classes of faults with the mean interval of their faults.
    pub faults: BTreeMap<FaultClass, Duration>,
    /// The normal latencies and errors of the network.
    pub network: NetworkPlan,
    /// True if connections behave like TCP when a process dies, and false for QUIC.
    pub has_tcp: bool,
    /// The longest normal latency of disks, in microseconds.
    pub disk_us_max: u64,
    /// The capacity of the smallest disks, in bytes.
    pub disk_bytes_min: u64,
    /// The free space of each disk until the faults end. `None` for the whole capacity.
    pub room: Option<RoomPlan>,
    /// The choices of a recipe that the run would otherwise draw as it goes.
    #[serde(skip)]
    pub focus: Focus,
}

/// The free space of a disk. The larger of the two values counts.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RoomPlan {
    /// Free space in segments of the disk's log.
    pub segments: u64,
    /// Free space in bytes.
    pub bytes: u64,
}

impl RoomPlan {
    /// The free space of a disk with this capacity in bytes.
    pub fn of(self, capacity_bytes: u64) -> u64 {
        self.bytes.max(self.segments.saturating_mul(segment_bytes(capacity_bytes))).min(capacity_bytes)
    }
}

/// A storage node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NodePlan {
    /// Capacity of each disk in bytes.
    pub disks: Vec<u64>,
}

/// An erasure-code profile.
#[derive(Clone, Debug, Serialize)]
pub struct ProfilePlan {
    /// Data shards.
    pub k: u32,
    /// Parity shards.
    pub m: u32,
    /// Number of local groups of data shards, each with its own parity shard.
    pub local_groups: u32,
    /// Bytes of a full shard.
    pub shard_bytes: u32,
    /// The failure domain: `disk`, `node`, `rack` or `site`. With `site`, each rack is a site, unless the plan has sites.
    pub domain: &'static str,
    /// Objects up to this size are replicated.
    pub small_bytes_max: u32,
    /// Number of shards of a stripe that must be durable for a commit.
    pub min_durable: u32,
    /// True if writes into groups below policy are refused.
    pub refuse_below_policy: bool,
    /// Slots per disk, which determines the number of groups.
    pub slots_per_disk: u32,
}

/// Settings of servers and nodes.
#[derive(Clone, Debug, Serialize)]
pub struct Tunables {
    /// Interval of Raft's heartbeats.
    pub raft_heartbeat: Duration,
    /// Raft's shortest election timeout.
    pub election_min: Duration,
    /// Raft's longest election timeout.
    pub election_max: Duration,
    /// Number of log entries between two snapshots.
    pub snapshot_every: u64,
    /// Time without heartbeats until a node is suspect.
    pub suspect_after: Duration,
    /// Time without heartbeats until a node is down.
    pub down_after: Duration,
    /// Time until a node that is down counts as out, and its slots move.
    pub out_after: Duration,
    /// Interval of the nodes' heartbeats.
    pub node_heartbeat: Duration,
    /// Pause between two attempts to open a disk.
    pub disk_retry: Duration,
    /// Time in which all shards of a disk are verified.
    pub audit_period: Duration,
    /// Time in which the parity of all stripes is verified.
    pub parity_period: Duration,
    /// Interval between two searches for orphaned shards.
    pub orphan_period: Duration,
    /// The limits of pages, batches and steps that are smaller than their defaults.
    pub limits: SmallLimits,
    /// The most work items, extents or shards on any page of a node, and in a job of a recoding. Only scenarios set it.
    #[serde(skip)]
    pub page_max: usize,
    /// The most lost shards that wait for a report.
    pub queue_max: usize,
    /// True if the hours of scrubs begin only after the storm.
    pub scrubs_late: bool,
    /// The limit for the bytes of shards that are written, read or reconstructed at the same time. It applies to each
    /// of the three.
    pub bytes_in_flight: u64,
    /// The most shards of full length in a run.
    pub run_shards: usize,
    /// The most stripes of an extent that a recoding writes.
    pub recoded_stripes_max: u64,
    /// Timeout of a client's operation.
    pub timeout: Duration,
    /// The longest time that a put waits for its last shards.
    pub shard_timeout: Duration,
    /// The most stripes of an extent.
    pub extent_stripes_max: u64,
    /// The longest time of a part of a put.
    pub part_time: Duration,
    /// How long deleted objects can be restored.
    pub grace: Duration,
    /// The versions that one step of a restore handles; 0 for the default.
    pub restore_step_versions: u32,
    /// True if clients read from followers, too.
    pub follower_reads: bool,
    /// The bytes of a page of the map or of the status.
    pub page_bytes: usize,
    /// The rate at which deleted buckets are emptied and deleted versions are purged.
    pub delete_objects_per_s: u64,
    /// In a model at scale, each byte stands for this many. The default rates and budgets of bytes are divided by it.
    pub scale: Option<u64>,
}

/// The load of the clients.
#[derive(Clone, Debug, Serialize)]
pub struct Load {
    /// Number of client processes.
    pub clients: u32,
    /// Number of concurrent workers of each client.
    pub workers: u32,
    /// Longest pause of a worker between two operations.
    pub pause_max: Duration,
    /// Number of keys in the bucket.
    pub keys: u64,
    /// Largest size of an object, in bytes.
    pub size_max: u64,
    /// The most operations of all clients together.
    pub operations_max: u64,
    /// Weights of the operations, in this order: put, conditional put, get, range get, head, delete, conditional
    /// delete, list, batch.
    pub weights: [u32; 9],
}

/// The normal latencies and errors of the network.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct NetworkPlan {
    /// The shortest and the longest latency of a message.
    pub latency_us: (u64, u64),
    /// How often a message is lost and repeated, in a million.
    pub spike_ppm: u32,
    /// The longest delay of a repeated message.
    pub spike_us_max: u64,
    /// How often a message breaks its connection, in a million.
    pub reset_ppm: u32,
}

fn ms(stream: &Stream, low: u64, high: u64) -> Duration {
    Duration::from_millis(stream.between(low, high))
}

impl Plan {
    /// Derives the plan from the seed. With `beyond`, faults may destroy more than the promises cover.
    pub fn draw(seed: u64, beyond: bool) -> Self {
        let root = Stream::new(seed).fork("plan");
        let mut profile = ProfilePlan::draw(&root.fork("profile"), seed % WIDE_EVERY == WIDE_EVERY - 1);
        let room = root.fork("room");
        let shards = SHARDS_A_DISK_MIN[room.index(SHARDS_A_DISK_MIN.len())];
        let disk_bytes_min = u64::from(profile.shard_bytes) * shards;
        let racks = draw_racks(&root.fork("racks"), &profile, disk_bytes_min);
        let mut load = Load::draw(&root.fork("load"));
        let is_bulky = room.chance(BULKY_PPM);
        if is_bulky {
            load.size_max = load.size_max.max(profile.bulky_bytes());
        }
        let is_crowded = root.fork("crowd").chance(CROWDED_PPM);
        if is_crowded {
            load.keys = load.keys.max(CROWDED_KEYS);
        }
        if is_bulky || is_crowded {
            // In a few groups, each slot has many extents.
            profile.slots_per_disk = profile.slots_per_disk.div_ceil(5);
        }
        let room_plan = draw_room(&room, &racks, &profile, &load);
        let faults = draw_faults(&root.fork("faults"));
        let mut tunables = Tunables::draw(&root.fork("tunables"));
        if faults.contains_key(&FaultClass::BreakSnapshots) {
            tunables.snapshot_every = tunables.snapshot_every.min(SNAPSHOTS_OFTEN);
        }
        let stream = root.fork("rest");
        let schedule = match stream.below(4) {
            0 => Schedule::Fifo,
            1 => Schedule::Starving,
            _ => Schedule::Random,
        };
        Self {
            seed,
            beyond,
            schedule,
            metas: [1, 3, 3, 3, 3, 5][stream.index(6)],
            racks,
            sites: None,
            profile,
            tunables,
            load,
            gateway_pause_ms_max: 600,
            purges_early: true,
            storm: ms(&stream, 10_000, 40_000),
            faults,
            network: NetworkPlan::draw(&root.fork("network")),
            has_tcp: root.fork("transport").chance(500_000),
            disk_us_max: stream.skewed(10, 20_000),
            disk_bytes_min,
            room: room_plan,
            focus: Focus::default(),
        }
    }

    /// The same cluster and load for every seed, without faults, to measure the speed: 3 metadata servers, 9 nodes with
    /// 2 disks each in 3 racks, and 6 clients.
    pub fn bench(seed: u64) -> Self {
        let node = || NodePlan { disks: vec![128 << 20; 2] };
        Self {
            metas: 3,
            racks: (0..3).map(|_| (0..3).map(|_| node()).collect()).collect(),
            sites: None,
            profile: ProfilePlan {
                k: 4,
                m: 2,
                local_groups: 0,
                shard_bytes: 65_536,
                domain: "rack",
                small_bytes_max: 16_384,
                min_durable: 0,
                refuse_below_policy: false,
                slots_per_disk: 8,
            },
            load: Load {
                clients: 6,
                workers: 2,
                pause_max: Duration::from_millis(500),
                keys: 200,
                size_max: 1_000_000,
                operations_max: 1_000_000,
                weights: [30, 5, 40, 10, 5, 5, 2, 2, 1],
            },
            schedule: Schedule::Random,
            storm: Duration::from_secs(60),
            faults: BTreeMap::new(),
            network: NetworkPlan { latency_us: (100, 300), spike_ppm: 0, spike_us_max: 0, reset_ppm: 0 },
            has_tcp: true,
            disk_us_max: 1_000,
            disk_bytes_min: 128 << 20,
            room: None,
            gateway_pause_ms_max: 600,
            purges_early: true,
            focus: Focus::default(),
            tunables: Tunables {
                raft_heartbeat: Duration::from_millis(150),
                election_min: Duration::from_millis(300),
                election_max: Duration::from_millis(450),
                snapshot_every: 20_000,
                suspect_after: Duration::from_secs(3),
                down_after: Duration::from_secs(15),
                out_after: Duration::from_mins(10),
                node_heartbeat: Duration::from_secs(1),
                disk_retry: Duration::from_secs(10),
                audit_period: Duration::from_hours(14 * 24),
                parity_period: PARITY_PERIOD,
                orphan_period: Duration::from_hours(1),
                limits: SmallLimits::default(),
                page_max: usize::MAX,
                queue_max: 4_096,
                scrubs_late: false,
                bytes_in_flight: 64 << 20,
                run_shards: 2,
                recoded_stripes_max: 2,
                timeout: Duration::from_secs(10),
                shard_timeout: Duration::from_secs(4),
                extent_stripes_max: u64::MAX,
                part_time: Duration::from_mins(2),
                grace: Duration::ZERO,
                restore_step_versions: 0,
                follower_reads: false,
                page_bytes: PAGE_BYTES,
                delete_objects_per_s: 5_000,
                scale: None,
            },
            seed,
            beyond: false,
        }
    }

    /// The site at which a rack really stands.
    pub fn site_of(&self, rack: u32) -> u32 {
        match self.sites {
            Some(sites) => sites.of_rack(rack),
            None if self.profile.domain == "site" => rack,
            None => 1,
        }
    }

    /// Whether the run has this feature or class of faults.
    pub fn has(&self, class: FaultClass) -> bool {
        self.faults.contains_key(&class)
    }

    /// Whether the disks have little free space, or a recipe's load is larger than all disks together.
    pub(crate) fn may_fill_disks(&self) -> bool {
        let capacity: u64 = self.racks.iter().flatten().flat_map(|node| &node.disks).sum();
        self.room.is_some() || self.load.live_bytes() > capacity
    }

    /// Leaves out the features and classes that cannot meet a `wanted` or a rarer one.
    pub(crate) fn resolve_conflicts(&mut self, wanted: &[FaultClass]) {
        use FaultClass::{AllClocksJump, LyingMeta, MetaRestore, Rotation, UndoDrill, Vault};
        let mut kept = Vec::from_iter(wanted.iter().copied().filter(|class| self.has(*class)));
        for class in [UndoDrill, LyingMeta, AllClocksJump, MetaRestore, Vault, Rotation]
            .into_iter()
            .chain(FaultClass::ALL)
        {
            if self.has(class)
                && class.needs().is_none_or(|needed| self.has(needed))
                && kept.iter().all(|other| class.can_meet(*other))
            {
                kept.push(class);
            }
        }
        self.faults.retain(|class, _| kept.contains(class));
    }

    /// Number of nodes at the beginning.
    pub fn nodes(&self) -> usize {
        self.racks.iter().map(Vec::len).sum()
    }
}

impl ProfilePlan {
    fn draw(stream: &Stream, is_wide: bool) -> Self {
        let codes: &[_] = if is_wide {
            &[(8, 3), (10, 4), (20, 4)]
        } else {
            &[(2, 1), (2, 2), (4, 2), (1, 2), (3, 2), (4, 2)]
        };
        let (k, m) = codes[stream.index(codes.len())];
        let min_durable = if stream.chance(300_000) { stream.between(k + 1, k + m) } else { 0 };
        let plain = Self {
            k: u32::try_from(k).unwrap_or(2),
            m: u32::try_from(m).unwrap_or(1),
            local_groups: 0,
            shard_bytes: 65_536 * [1, 1, 1, 2][stream.index(4)],
            domain: ["site", "rack", "node", "disk"][stream.index(4)],
            small_bytes_max: [0, 8_192, 16_384][stream.index(3)],
            min_durable: u32::try_from(min_durable).unwrap_or(0),
            refuse_below_policy: stream.chance(150_000),
            slots_per_disk: u32::try_from(stream.between(1, 10)).unwrap_or(4),
        };
        if stream.chance(LOCAL_GROUPS_PPM) {
            return Self { k: 4, m: 4, local_groups: 2, min_durable: 0, ..plain };
        }
        plain
    }

    /// The size that objects need to have several runs, unless the stripes are very wide.
    fn bulky_bytes(&self) -> u64 {
        let stripe_bytes = u64::from(self.k) * u64::from(self.shard_bytes);
        (3 * stripe_bytes).clamp(BULKY_BYTES.0, BULKY_BYTES.1)
    }

    /// The number of arbitrary shards that may be lost.
    fn losses_max(&self) -> u64 {
        u64::from(self.m - self.local_groups.saturating_sub(1))
    }
}

/// With this number of entries between two snapshots, a server that was away for some seconds needs one.
const SNAPSHOTS_OFTEN: u64 = 30;
/// One of this many seeds has a wide profile, which needs a large cluster.
const WIDE_EVERY: u64 = 25;
/// How often the profile has local groups, in a million.
const LOCAL_GROUPS_PPM: u32 = 80_000;
/// How often the load must include objects with whole stripes, so that the segments of logs are reused, in a million.
const BULKY_PPM: u32 = 400_000;
/// The range for the least maximum object size of such a load.
const BULKY_BYTES: (u64, u64) = (500_000, 800_000);
/// How often few groups hold the objects of many keys, so that a slot has several pages and batches, in a million.
const CROWDED_PPM: u32 = 450_000;
/// The least number of keys of such a load.
const CROWDED_KEYS: u64 = 24;
/// The mean size of objects is roughly the largest size divided by this.
const OF_LARGEST: u64 = 10;
/// The most nodes of a rack.
const NODES_MAX: u64 = 4;

/// The most racks of a cluster whose racks are all equal.
const EQUAL_RACKS_MAX: u64 = 6;

/// Racks, nodes and disks that provide legal places for the profile, with a small or large reserve.
fn draw_racks(stream: &Stream, profile: &ProfilePlan, disk_bytes_min: u64) -> Vec<Vec<NodePlan>> {
    let slots = u64::from(profile.k + profile.m);
    let domains = slots.div_ceil(profile.losses_max()).max(2);
    let (racks, nodes_min) = match profile.domain {
        "site" | "rack" => (domains + stream.below(2), slots.div_ceil(domains)),
        "node" => (stream.between(1, 3).max(domains.div_ceil(NODES_MAX)), 0),
        _ => (stream.between(1, 3), 1),
    };
    let node_domains = if profile.domain == "node" { domains.max(slots.min(5)) + stream.below(2) } else { 0 };
    let nodes_min = nodes_min.max(node_domains.div_ceil(racks)).clamp(1, NODES_MAX);
    let rack = |_| {
        let nodes = (nodes_min + stream.below(2)).min(NODES_MAX);
        // Enough disks for all slots, even if all other racks have the minimum number of nodes.
        let disks_min = slots.div_ceil(racks * nodes_min) + u64::from(profile.domain == "disk");
        (0..nodes).map(|_| NodePlan::draw(stream, disks_min, disk_bytes_min)).collect()
    };
    let mut racks: Vec<Vec<NodePlan>> = (0..racks).map(rack).collect();
    // Some clusters have as many equal racks as a group has slots.
    if slots <= EQUAL_RACKS_MAX && stream.chance(300_000) {
        let rack = vec![NodePlan { disks: vec![disk_bytes_min] }; 2];
        return (0..slots).map(|_| rack.clone()).collect();
    }
    // Some clusters have grown by small racks, and have larger disks in one rack.
    if stream.chance(300_000) {
        racks.extend((0..stream.below(3)).map(|_| vec![NodePlan::draw(stream, 1, disk_bytes_min)]));
        let large = stream.index(racks.len());
        racks[large].iter_mut().flat_map(|node| &mut node.disks).for_each(|bytes| *bytes *= 3);
    }
    racks
}

impl NodePlan {
    /// A node with at least `disks_min` disks of different sizes. The disks are small, so that space must be reclaimed.
    pub fn draw(stream: &Stream, disks_min: u64, disk_bytes_min: u64) -> Self {
        let disks = disks_min.max(1) + stream.below(2);
        let size = |_| disk_bytes_min + stream.below(3) * (disk_bytes_min / 2);
        Self { disks: (0..disks).map(size).collect() }
    }
}

/// Number of full shards that fit on the smallest disk. So a segment has space for one or a few shards.
const SHARDS_A_DISK_MIN: [u64; 3] = [128, 128, 256];
/// Range for the number of segments of a disk. Three of them are never used for shards.
const SEGMENTS_MIN: (u64, u64) = (5, 9);

/// Usually a small free space, so that logs are compacted often and disks become full. Sometimes the whole capacity.
fn draw_room(
    stream: &Stream,
    racks: &[Vec<NodePlan>],
    profile: &ProfilePlan,
    load: &Load,
) -> Option<RoomPlan> {
    let disks: usize = racks.iter().flatten().map(|node| node.disks.len()).sum();
    let (slots, k) = (u64::from(profile.k + profile.m), u64::from(profile.k).max(1));
    let live_bytes = load.live_bytes() * slots / k;
    let share = live_bytes / u64::try_from(disks).unwrap_or(1).max(1);
    let times = [None, Some(1), Some(1), Some(2)][stream.index(4)]?;
    let segments = stream.between(SEGMENTS_MIN.0, SEGMENTS_MIN.1);
    Some(RoomPlan { segments, bytes: share * times })
}

/// The default of production nodes.
const PARITY_PERIOD: Duration = Duration::from_hours(56 * 24);

impl Tunables {
    fn draw(stream: &Stream) -> Self {
        let raft_heartbeat = ms(stream, 50, 200);
        let election_min = raft_heartbeat * 2;
        let suspect_after = ms(stream, 1_500, 4_000);
        let down_after = suspect_after + ms(stream, 500, 6_000);
        Self {
            raft_heartbeat,
            election_min,
            election_max: raft_heartbeat * 3,
            snapshot_every: stream.skewed(20, 2_000),
            suspect_after,
            down_after,
            out_after: down_after + ms(stream, 1_000, 20_000),
            node_heartbeat: ms(stream, 200, 1_000),
            disk_retry: ms(stream, 500, 5_000),
            audit_period: ms(stream, 5_000, 30_000),
            orphan_period: ms(stream, 2_000, 20_000),
            bytes_in_flight: [SHARD_BYTES_MAX as u64, 64 << 20][stream.fork("bytes").index(2)],
            // Few extents have more than three stripes. A run of two has a middle, and leaves a next one.
            run_shards: [1, 2, 2, 3, 5][stream.index(5)],
            recoded_stripes_max: [1, 2, 3, u64::MAX][stream.fork("recoded extents").index(4)],
            timeout: ms(stream, 5_000, 20_000),
            shard_timeout: ms(stream, 500, 4_000),
            // With the default period, only scrubs that an operator begins read all shards.
            parity_period: if stream.chance(300_000) {
                ms(stream, 10_000, 60_000)
            } else {
                [PARITY_PERIOD, Duration::MAX][stream.fork("parity").index(2)]
            },
            queue_max: [1, 3, 4_096, 4_096][stream.fork("queues").index(4)],
            scrubs_late: stream.fork("hours").chance(50_000),
            grace: Duration::from_secs([0, 1, 5, 20][stream.fork("grace").index(4)]),
            restore_step_versions: [1, 3, 10, 0][stream.fork("restores").index(4)],
            follower_reads: stream.fork("followers").chance(400_000),
            page_bytes: [1_000, 4_000, PAGE_BYTES][stream.fork("pages").index(3)],
            delete_objects_per_s: [0, 20, 5_000][stream.fork("deletions").index(3)],
            scale: None,
            limits: SmallLimits::draw(&stream.fork("limits")),
            page_max: usize::MAX,
            extent_stripes_max: [1, 2, 3, 5, u64::MAX][stream.fork("extents").index(5)],
            part_time: Duration::from_millis([0, 20, 120_000, 120_000][stream.fork("parts").index(4)]),
        }
    }
}

impl Load {
    /// An estimate of the bytes of all objects. Most objects are much smaller than the largest one.
    fn live_bytes(&self) -> u64 {
        self.keys.saturating_mul(self.size_max) / OF_LARGEST
    }

    fn draw(stream: &Stream) -> Self {
        let mut weights = [30, 10, 30, 10, 5, 8, 4, 6, 1];
        for weight in &mut weights {
            // Swarm testing: some kinds are disabled, and others are more frequent.
            *weight *= [0, 1, 1, 2, 4].map(|factor: u32| factor)[stream.index(5)];
        }
        weights[0] = weights[0].max(10);
        weights[2] = weights[2].max(10);
        Self {
            clients: u32::try_from(stream.between(1, 5)).unwrap_or(1),
            workers: u32::try_from(stream.between(1, 3)).unwrap_or(1),
            pause_max: ms(stream, 50, 2_000),
            keys: stream.skewed(2, 60),
            size_max: stream.skewed(3_000, 2_000_000),
            operations_max: 600,
            weights,
        }
    }
}

impl NetworkPlan {
    fn draw(stream: &Stream) -> Self {
        let quiet = stream.chance(300_000);
        let low = stream.between(20, 500);
        Self {
            latency_us: (low, low + stream.skewed(10, 20_000)),
            spike_ppm: if quiet { 0 } else { u32::try_from(stream.skewed(10, 20_000)).unwrap_or(0) },
            spike_us_max: stream.skewed(1_000, 1_000_000),
            reset_ppm: if quiet { 0 } else { u32::try_from(stream.skewed(1, 2_000)).unwrap_or(0) },
        }
    }
}

/// The smallest share of runs that have each mild class, in a million.
const MILD_SHARE_PPM: u32 = 600_000;

/// The smallest share of runs that have each class of operators' tasks, in a million.
const OPERATOR_SHARE_PPM: u32 = 350_000;

/// The classes that strike single calls, each with its share of the runs in a million, and its shortest mean interval in milliseconds.
/// Such a fault does little harm and often waits in vain, so these classes are more frequent than others.
const AIMED: [(FaultClass, u32, u64); 4] = [
    (FaultClass::CallFails, 750_000, 250),
    (FaultClass::CallDelayed, 700_000, 400),
    (FaultClass::DiskCall, 700_000, 500),
    (FaultClass::DeathAtCall, 550_000, 1_200),
];

/// Enables random features and classes, each with its own interval.
fn draw_faults(stream: &Stream) -> BTreeMap<FaultClass, Duration> {
    let share = [100_000, 300_000, 500_000][stream.index(3)];
    let mut faults = BTreeMap::new();
    // The cut between sites comes with the sites, which are drawn later.
    for class in
        FaultClass::ALL.into_iter().filter(|class| !class.is_aimed() && *class != FaultClass::CutSites)
    {
        let pace = ms(stream, 1_500, 20_000);
        let (share, pace) =
            if class.is_mild() { (share.max(MILD_SHARE_PPM), pace / 2) } else { (share, pace) };
        let share = if class.is_by_operator() { share.max(OPERATOR_SHARE_PPM) } else { share };
        let share = match class {
            FaultClass::UndoDrill => 60_000,
            FaultClass::LyingMeta => 150_000,
            FaultClass::Ransomware | FaultClass::Greedy => 350_000,
            FaultClass::AllClocksJump | FaultClass::MetaRestore => 200_000,
            FaultClass::Vault => 180_000,
            FaultClass::Gateway if faults.contains_key(&FaultClass::Vault) => 800_000,
            FaultClass::Gateway | FaultClass::Prove => 500_000,
            FaultClass::Rotation if faults.contains_key(&FaultClass::Vault) => 700_000,
            FaultClass::Rotation | FaultClass::BreakSnapshots | FaultClass::StrikeMove => 400_000,
            FaultClass::Recode if faults.contains_key(&FaultClass::LyingMeta) => 600_000,
            FaultClass::Salvage | FaultClass::Import | FaultClass::Portal | FaultClass::Recode => 300_000,
            FaultClass::Guests | FaultClass::Reports => 800_000,
            FaultClass::Clients => 1_000_000,
            _ => share,
        };
        if stream.chance(share) {
            faults.insert(class, pace);
        }
    }
    for (class, share, pace_ms_min) in AIMED {
        if stream.chance(share) {
            faults.insert(class, ms(stream, pace_ms_min, 4 * pace_ms_min));
        }
    }
    // Only a new server gets a snapshot as files.
    if faults.contains_key(&FaultClass::BreakSnapshots) && stream.chance(500_000) {
        faults.entry(FaultClass::SwapMeta).or_insert(Duration::from_secs(8));
    }
    faults
}
