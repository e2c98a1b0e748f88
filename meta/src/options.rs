//! The settings of a metadata server, with their defaults and ranges.

use std::time::Duration;

use proto::{InvalidInput, Level, MetaId, wire};
use state::map::work::assign::SearchLimits;

/// The settings of a metadata server.
///
/// An operator sets them in a configuration file, except the times of Raft, `first_grace`, `restore_step_versions`, `page_bytes`,
/// `recoding`, `rounds`, `work_search`, `proposals_in_flight_max` and `knows`.
/// `docs/reference/configuration.md` lists the keys of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The server's id, as in its certificate. No two servers ever have the same id, even after one is gone.
    pub id: MetaId,
    /// `host:port` on which the server listens. The system chooses the port if it is 0.
    pub listen: String,
    /// `host:port` at which others reach this server; `None` for the address on which it listens.
    pub advertise: Option<String>,
    /// The addresses of all metadata servers, this one included. Needed only after all of them have moved at once.
    pub members: Vec<(MetaId, String)>,
    /// Times and bounds of Raft.
    pub raft: RaftTimings,
    /// When an unresponsive node is suspect, down and out.
    pub detection: Detection,
    /// How fast a node may repair and move shards, unless a task has a limit of its own.
    pub throttle: Throttle,
    /// At which level a disk counts as full.
    pub fullness: Fullness,
    /// Time between two searches for expired objects.
    pub expiry_every: Duration,
    /// How long deleted objects can be restored, until operators sign another time.
    pub first_grace: Duration,
    /// Makes the steps of a restore shorter than usual, unless it is 0. Faults can then fall between the steps of a small restore.
    pub restore_step_versions: u32,
    /// The size and the time of the jobs of a recoding.
    pub recoding: JobLimits,
    /// The size of a round in which the leader plans moves.
    pub rounds: RoundLimits,
    /// The rows that the leader reads when a node asks for work. Simulations set small numbers.
    pub work_search: SearchLimits,
    /// Versions that the leader removes in a second from deleted buckets, and as many after their grace; 0 for no limit.
    pub delete_objects_per_s: u64,
    /// Whether followers answer lookups and listings, and clients are told to ask them.
    pub follower_reads: bool,
    /// The site of the server's rack. It is needed only if several sites have a rack of that name.
    pub site: Option<proto::Label>,
    /// The rack of the server. Without it, the server is in the rack of the storage nodes on its host, if there are any.
    pub rack: Option<proto::Label>,
    /// The bytes of a page of the map or of the status, and at most of a chunk of a snapshot. Simulations set a small number, since
    /// their clusters would otherwise have a single page.
    pub page_bytes: usize,
    /// Number of proposals that may wait for their commit. The server refuses more of them as `Overloaded`.
    pub proposals_in_flight_max: usize,
    /// The newest level that this server knows. Only simulations of older software set an older one.
    pub knows: Level,
}

/// The limits of one job of a recoding, and of the rounds that begin jobs and release their old extents. Simulations set small ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobLimits {
    /// The time from the beginning of a job until its new extents are orphans, unless they are committed. Each node gets a third.
    pub lease: Duration,
    /// The most old extents of a job.
    pub extents_max: usize,
    /// A job takes no further extent when it has this many bytes.
    pub bytes_max: u64,
    /// An extent that would have more stripes is split in two, as is one that would be too long for its code.
    pub stripes_max: u64,
    /// The steps of a walk that the search for the extents of one job takes in a round.
    pub steps_max: usize,
    /// The buckets that get their new profile in one round.
    pub switches_max: usize,
    /// The batches of old extents that one round looks at.
    pub releases_max: usize,
    /// The batches among which one round searches those with a shortened time.
    pub searched_releases_max: usize,
}

impl Default for JobLimits {
    fn default() -> Self {
        Self {
            lease: Duration::from_mins(30),
            extents_max: proto::limits::SWAPS_MAX,
            bytes_max: 1 << 30,
            stripes_max: u64::MAX,
            steps_max: 256,
            switches_max: 16,
            releases_max: 16,
            searched_releases_max: 1024,
        }
    }
}

/// The limits of one round in which the leader plans moves. The next round continues behind them. Simulations set small ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundLimits {
    /// The moves that a round proposes.
    pub moves_max: usize,
    /// The lost slots that it checks. Half of them are the most urgent ones, and half are the other slots in turn.
    pub lost_slots_max: usize,
    /// The slots that it checks on each drained disk.
    pub drained_slots_max: usize,
    /// The slots of drained disks for which it searches a place.
    pub drain_tries_max: usize,
    /// The slots that it checks among those whose repair does not fit on their disk.
    pub crowded_slots_max: usize,
    /// The groups below policy that it checks.
    pub illegal_groups_max: usize,
    /// After this time without any move to begin, a rebalance ends in any case.
    pub rebalance_idle_max: Duration,
}

impl Default for RoundLimits {
    fn default() -> Self {
        Self {
            moves_max: 16,
            lost_slots_max: 1024,
            drained_slots_max: 64,
            drain_tries_max: 64,
            crowded_slots_max: 64,
            illegal_groups_max: 256,
            rebalance_idle_max: Duration::from_mins(10),
        }
    }
}

/// Times and bounds of Raft. All servers of a cluster should have the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftTimings {
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// A follower that has heard nothing for `election_max` waits for another random time, at least this long, and then
    /// stands for election.
    pub election_min: Duration,
    /// The longest such random time. A leader that no majority has answered for this long accepts no changes.
    pub election_max: Duration,
    /// Number of log entries between two snapshots.
    pub snapshot_every_entries: u64,
    /// Number of log entries kept behind a snapshot, if they fit. A server that lags further behind receives the whole state, and
    /// later entries are kept until it has them.
    pub entries_kept: u64,
}

impl Default for RaftTimings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(450),
            snapshot_every_entries: 100_000,
            entries_kept: 500_000,
        }
    }
}

/// How fast one node may work for the cluster. By default, only the queues of the disks set the pace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttle {
    /// Bytes of lost shards that a node reconstructs; 0 for no limit.
    pub repair_bytes_per_s: u64,
    /// Bytes of moving slots that a node copies; 0 for no limit.
    pub move_bytes_per_s: u64,
    /// A node may copy this much for each of its disks that receives slots, if that is more.
    pub move_bytes_per_s_per_disk: u64,
}

impl Throttle {
    /// The limits that hold: those that operators have set, or else these configured ones.
    pub fn in_force(self, upkeep: &proto::wire::Upkeep) -> Self {
        let set = upkeep.node_limits.unwrap_or_default();
        Self {
            repair_bytes_per_s: set.repair_bytes_per_s.unwrap_or(self.repair_bytes_per_s),
            move_bytes_per_s: set.move_bytes_per_s.unwrap_or(self.move_bytes_per_s),
            move_bytes_per_s_per_disk: set.move_bytes_per_s.map_or(self.move_bytes_per_s_per_disk, |_| 0),
        }
    }

    /// The limit of a node whose slots move to this many of its disks; 0 for no limit.
    pub fn moves_to(&self, disks: usize) -> u64 {
        match self.move_bytes_per_s {
            0 => 0,
            of_node => of_node.max(self.move_bytes_per_s_per_disk.saturating_mul(disks as u64)),
        }
    }
}

impl From<Throttle> for proto::wire::Throttle {
    fn from(Throttle { repair_bytes_per_s, move_bytes_per_s, move_bytes_per_s_per_disk }: Throttle) -> Self {
        Self { repair_bytes_per_s, move_bytes_per_s, move_bytes_per_s_per_disk }
    }
}

/// At which level a disk counts as full, in percent of its capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fullness {
    /// The cluster reports the disk to its operators.
    pub near_full_percent: u8,
    /// The disk receives no more slots.
    pub backfill_full_percent: u8,
    /// The disk receives no more new objects. A disk without room reports itself full at a lower level.
    pub full_percent: u8,
}

impl Default for Fullness {
    fn default() -> Self {
        Self { near_full_percent: 85, backfill_full_percent: 90, full_percent: 95 }
    }
}

/// When an unresponsive node is suspect, down and out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detection {
    /// Silence after which clients avoid a node.
    pub suspect_after: Duration,
    /// Silence after which the disks of a node are down: clients neither read nor write there.
    pub down_after: Duration,
    /// Time that a disk must be down without a break, under one leader, until it is out: its slots move to other disks.
    pub out_after: Duration,
    /// No disk becomes out while more than this percentage of all disks is down, since operators end an outage sooner than
    /// the cluster copies that much. No disk of a rack that is down as a whole becomes out either, unless this is 100.
    pub out_share_max_percent: u8,
}

impl Default for Detection {
    fn default() -> Self {
        Self {
            suspect_after: Duration::from_secs(3),
            down_after: Duration::from_secs(15),
            out_after: Duration::from_mins(10),
            out_share_max_percent: 25,
        }
    }
}

impl Options {
    /// The defaults for a server with this id and address.
    pub fn new(id: MetaId, listen: impl Into<String>) -> Self {
        Self {
            id,
            listen: listen.into(),
            advertise: None,
            members: Vec::new(),
            raft: RaftTimings::default(),
            detection: Detection::default(),
            throttle: Throttle::default(),
            fullness: Fullness::default(),
            expiry_every: Duration::from_hours(1),
            restore_step_versions: 0,
            recoding: JobLimits::default(),
            rounds: RoundLimits::default(),
            work_search: SearchLimits::default(),
            first_grace: Duration::from_hours(7 * 24),
            delete_objects_per_s: 5_000,
            follower_reads: false,
            site: None,
            rack: None,
            page_bytes: state::map::maps::PAGE_BYTES,
            proposals_in_flight_max: 1536,
            knows: Level::NEWEST,
        }
    }

    /// Checks each setting, and that the settings fit together.
    ///
    /// # Errors
    ///
    /// Names the first wrong setting, by its key in the configuration file if it has one, and the values that are accepted.
    pub fn check(&self) -> Result<(), InvalidInput> {
        let RaftTimings { heartbeat, election_min, election_max, snapshot_every_entries, .. } = self.raft;
        let Detection { suspect_after, down_after, out_after, out_share_max_percent: share } = self.detection;
        let [suspect, down, out] = [suspect_after, down_after, out_after].map(|time| time.as_millis());
        let Fullness { near_full_percent: near, backfill_full_percent: backfill, full_percent: full } =
            self.fullness;
        let rules: [(bool, &str); 13] = [
            (self.site.is_none() || self.rack.is_some(), "meta.site is set without meta.rack: add the rack"),
            (self.id.0 > 0, "meta.id is 0: expected a number from 1 on"),
            (heartbeat >= Duration::from_millis(5), "raft.heartbeat is below 5 ms"),
            (election_min >= heartbeat * 2, "raft.election_min must be at least twice raft.heartbeat"),
            (
                election_max >= election_min + heartbeat,
                "raft.election_max must exceed raft.election_min by a heartbeat or more",
            ),
            (
                snapshot_every_entries > 0,
                "meta.snapshot_every_entries is 0: the log would never become shorter",
            ),
            (
                suspect >= 500,
                &format!(
                    "meta.suspect_after_ms is {suspect}, below 500: one late heartbeat would make a disk suspect"
                ),
            ),
            (
                down > suspect,
                &format!("meta.down_after_ms ({down}) must be more than meta.suspect_after_ms ({suspect})"),
            ),
            (out > down, &format!("meta.out_after_ms ({out}) must be more than meta.down_after_ms ({down})")),
            (
                (1..=100).contains(&share),
                &format!("meta.out_share_max_percent is {share}: expected 1 to 100; 100 sets no bound"),
            ),
            (
                0 < near && near <= backfill && backfill <= full && full <= 100,
                &format!(
                    "meta.near_full_percent, backfill_full_percent and full_percent are {near}, {backfill} and {full}: \
                     expected numbers from 1 to 100 that do not fall, for example 85, 90 and 95"
                ),
            ),
            (self.proposals_in_flight_max > 0, "proposals_in_flight_max cannot be 0"),
            (!self.counts().contains(&0), "no limit of recoding, rounds or work_search can be 0"),
        ];
        let broken = rules.into_iter().find(|(holds, _)| !holds);
        broken.map_or(Ok(()), |(_, sentence)| Err(InvalidInput::new(sentence)))
    }

    /// The limits with which the leader's work would stand still if they were 0.
    fn counts(&self) -> [usize; 13] {
        let Self { recoding, rounds, work_search, .. } = self;
        [
            recoding.extents_max,
            recoding.steps_max,
            recoding.switches_max,
            recoding.releases_max,
            recoding.searched_releases_max,
            rounds.moves_max,
            rounds.lost_slots_max,
            rounds.drained_slots_max,
            rounds.drain_tries_max,
            rounds.crowded_slots_max,
            rounds.illegal_groups_max,
            work_search.rows_per_group,
            work_search.rows_per_scan,
        ]
    }
}

impl From<Fullness> for wire::Fullness {
    fn from(fullness: Fullness) -> Self {
        Self {
            near_full_percent: fullness.near_full_percent.into(),
            backfill_full_percent: fullness.backfill_full_percent.into(),
            full_percent: fullness.full_percent.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The defaults fit together. Each rule refuses settings that break it.
    #[test]
    fn settings_are_checked() {
        let good = Options::new(MetaId(1), "127.0.0.1:0");
        assert_eq!(good.check(), Ok(()));
        let broken: [fn(&mut Options); 14] = [
            |o| o.rounds.moves_max = 0,
            |o| o.id = MetaId(0),
            |o| o.raft.heartbeat = Duration::ZERO,
            |o| o.raft.election_min = o.raft.heartbeat,
            |o| o.raft.election_max = o.raft.election_min,
            |o| o.raft.snapshot_every_entries = 0,
            |o| o.detection.suspect_after = Duration::from_millis(499),
            |o| o.detection.suspect_after = o.detection.down_after,
            |o| o.detection.out_after = o.detection.down_after,
            |o| o.detection.out_share_max_percent = 0,
            |o| o.detection.out_share_max_percent = 101,
            |o| o.fullness.near_full_percent = 0,
            |o| o.fullness.near_full_percent = 91,
            |o| o.fullness.full_percent = 101,
        ];
        for (index, breaks) in broken.iter().enumerate() {
            let mut options = good.clone();
            breaks(&mut options);
            assert!(options.check().is_err(), "rule {index} took {options:?}");
        }
    }
}
