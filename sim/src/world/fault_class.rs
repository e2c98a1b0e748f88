//! The features of a run, and the classes of faults. To add a class, add a line here, a function in the file of its topic in `faults`, and an arm in
//! `faults/dispatch.rs`.

use std::fmt;
use std::str::FromStr;

use serde::{Serialize, Serializer};

macro_rules! classes {
    ($($(#[$doc:meta])+ $class:ident = $name:literal,)+) => {
        /// A class of faults or a feature, which a seed may switch on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultClass {
            $($(#[$doc])+ $class,)+
        }

        impl FaultClass {
            /// All classes.
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$class),+];

            /// The name on the command line.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$class => $name,)+
                }
            }
        }
    };
}

classes! {
    /// The process of a server is killed, and started again.
    KillProcess = "kill-process",
    /// A server loses power for a moment.
    PowerMachine = "power-machine",
    /// All of a rack loses power for a moment.
    PowerRack = "power-rack",
    /// Everything loses power at once.
    PowerAll = "power-all",
    /// A rack is without power for a while.
    RackOutage = "rack-outage",
    /// A server dies just before or after one of its next operations on disks, stores or the network.
    Doom = "doom",
    /// A process is paused for a while.
    Pause = "pause",
    /// An operator restarts a server.
    CleanRestart = "clean-restart",
    /// A client's process is killed during its operations.
    ClientVanishes = "client-vanishes",
    /// The network falls into two halves.
    Partition = "partition",
    /// One part of the network receives nothing from the other part.
    PartitionOneWay = "partition-one-way",
    /// The leader of the metadata servers is cut off.
    IsolateLeader = "isolate-leader",
    /// A server is cut off from some other servers, or a client from all nodes.
    IsolateSome = "isolate-some",
    /// All messages to and from a host take longer.
    SlowLinks = "slow-links",
    /// Connections break.
    BreakConnections = "break-connections",
    /// Many messages everywhere take longer.
    LatencySpikes = "latency-spikes",
    /// A disk is slow.
    DiskSlow = "disk-slow",
    /// A disk does not answer for a while.
    DiskStuck = "disk-stuck",
    /// Reads, writes and flushes of a disk fail now and then.
    DiskErrors = "disk-errors",
    /// A disk is full for a while.
    DiskFull = "disk-full",
    /// A disk disappears, and returns with all flushed data.
    DiskAway = "disk-away",
    /// Shards at rest are damaged: rotten, lost, unreadable, overwritten, or stale for one read.
    Damage = "damage",
    /// A disk is lost permanently. An operator may put a new one in its place.
    DiskLost = "disk-lost",
    /// A node is lost permanently, with all its disks. An operator may put a new one in its rack.
    NodeLost = "node-lost",
    /// A store of a server flushes slowly.
    KvSlow = "kv-slow",
    /// A store of a server does not flush for a while, or the disk of a metadata server hangs.
    KvStuck = "kv-stuck",
    /// A store of a server is full for a while.
    KvFull = "kv-full",
    /// Writes and flushes of a store of a server fail now and then.
    KvErrors = "kv-errors",
    /// A metadata server loses its disk permanently. An operator replaces the server by one with a new id.
    MetaLost = "meta-lost",
    /// Clocks run too fast or too slow for a while.
    ClockDrift = "clock-drift",
    /// Wall clocks jump by up to hours.
    ClockJump = "clock-jump",
    /// An operator adds a node, in a rack that exists or in a new one.
    AddNode = "add-node",
    /// An operator replaces a working metadata server.
    SwapMeta = "swap-meta",
    /// An operator makes another metadata server lead.
    TransferLeader = "transfer-leader",
    /// Slots move off working disks, as in a drain.
    MoveSlots = "move-slots",
    /// A zombie process repeats earlier requests, and reports work under old epochs.
    LateRequests = "late-requests",
    /// A client stalls before it commits, commits with too few slots, and writes to foreign disks.
    RudeClient = "rude-client",
    /// Nodes are asked to drop shards that they need, as by outdated work.
    OldWork = "old-work",
    /// A server loses power just after an operation that makes something durable, or is about to.
    Ambush = "ambush",
    /// The log of a disk is damaged elsewhere than in shards: headers of segments, deletions, seals, superblocks.
    LogDamage = "log-damage",
    /// A node restarts without the indexes of its disks.
    IndexLost = "index-lost",
    /// An operator drains a node or a disk.
    Drain = "drain",
    /// An operator returns disks to service.
    Undrain = "undrain",
    /// An operator marks a disk as failed.
    FailDisk = "fail-disk",
    /// An operator replaces a lost or a working disk.
    ReplaceDisk = "replace-disk",
    /// An operator drains a node, stops it, and removes it.
    RetireNode = "retire-node",
    /// An operator rebalances the disks.
    Rebalance = "rebalance",
    /// An operator pauses, resumes and cancels tasks, and sets their limits.
    SetTask = "set-task",
    /// An operator scrubs disks. After the storm, a checker tests whether scrubs find shards with wrong content.
    Scrub = "scrub",
    /// An operator upgrades daemons, returns to the previous version, and finalizes the upgrade.
    Upgrade = "upgrade",
    /// An operator announces work on a node or a rack, and switches it off for a while.
    Maintenance = "maintenance",
    /// An operator starts a second daemon of a node, which finds the disks in use.
    SecondDaemon = "second-daemon",
    /// The file system of a disk is read-only for a while.
    DiskReadOnly = "disk-read-only",
    /// Some replies have the wrong type, as from a daemon with a bug.
    OddAnswers = "odd-answers",
    /// A node takes no connections, and still sends its heartbeats.
    Firewall = "firewall",
    /// Other files fill the volumes of metadata servers into their reserve.
    VolumesFull = "volumes-full",
    /// Two sites lose each other, while both reach the third one. The run then has a cluster at several sites.
    CutSites = "cut-sites",
    /// A follower falls behind, and transfers of snapshots break.
    BreakSnapshots = "break-snapshots",
    /// A command panics on all metadata servers.
    Poison = "poison",
    /// Disks of a group fail just when one of its slots begins to move.
    StrikeMove = "strike-move",
    /// One request or answer of a repair, a move, a recoding, a drop or a scrub is lost, or the answer is a failure.
    CallFails = "call-fails",
    /// One such request or answer is held up, often until a slot of its group has moved or another server leads.
    CallDelayed = "call-delayed",
    /// One read, write or flush of a disk fails, is refused or is delayed, in the middle of such work.
    DiskCall = "disk-call",
    /// A server dies just before or after one such call.
    DeathAtCall = "death-at-call",
    /// One metadata server lies. The run then has the phases of `run/byzantine`.
    LyingMeta = "lying-meta",
    /// An intruder attacks a tenant, and operators stop and undo the attack.
    Ransomware = "ransomware",
    /// The clocks of all machines jump by days or years, and return. Only in runs with `ransomware`.
    AllClocksJump = "all-clocks-jump",
    /// The metadata servers lose their disks, and an operator restores an earlier state. Only in runs with `ransomware`.
    MetaRestore = "meta-restore",
    /// A second cluster is the vault of the first. It takes over at the end of the run, and fails back.
    Vault = "vault",
    /// Clients put, read, list and delete objects, and the ledger records their operations.
    Clients = "clients",
    /// Two tenants and their operators send random commands.
    Guests = "guests",
    /// An S3 gateway serves versioned and encrypted objects.
    Gateway = "gateway",
    /// An operator rotates the sealing key. Only in runs with `gateway`.
    Rotation = "rotation",
    /// An operator makes a backup. At the end of the run, it is restored, and the later objects are salvaged.
    Salvage = "salvage",
    /// An operator imports a bucket from a store that changes and fails.
    Import = "import",
    /// Members of the portal join, sign in, create access keys, and are removed.
    Portal = "portal",
    /// An operator runs proofs.
    Prove = "prove",
    /// An operator asks for the status, the health, and the effects of further failures.
    Reports = "reports",
    /// An operator gives a bucket or a whole profile another erasure code.
    Recode = "recode",
    /// A tenant keeps many requests in flight, some of them over a slow link.
    Greedy = "greedy",
    /// An operator undoes an attack by the product's advice alone. The run then has the phases of `run/undo`.
    UndoDrill = "undo-drill",
}

impl FaultClass {
    /// Returns true if the class neither destroys nor stops anything. Most runs have such classes.
    pub(crate) fn is_mild(self) -> bool {
        matches!(self, Self::MoveSlots | Self::LateRequests | Self::RudeClient | Self::OldWork)
    }

    /// Returns true if a fault of the class waits for a single call, and strikes only that.
    pub(crate) fn is_aimed(self) -> bool {
        matches!(self, Self::CallFails | Self::CallDelayed | Self::DiskCall | Self::DeathAtCall)
    }

    /// Returns true if the metadata or its time go back after such a fault. Only the checkers of an attack can follow that.
    pub(crate) fn rewinds(self) -> bool {
        matches!(self, Self::AllClocksJump | Self::MetaRestore)
    }

    /// The feature without which a run cannot have this class.
    pub(crate) fn needs(self) -> Option<Self> {
        if self.rewinds() {
            Some(Self::Ransomware)
        } else {
            (self == Self::Rotation).then_some(Self::Gateway)
        }
    }

    /// Returns true for a feature. It works throughout the storm, and has no numbered faults.
    pub fn is_feature(self) -> bool {
        self >= Self::LyingMeta && !self.rewinds()
    }

    /// Returns true if the class only interrupts or delays servers and messages.
    pub(crate) fn only_interrupts(self) -> bool {
        let others = [Self::DiskSlow, Self::KvSlow, Self::TransferLeader];
        let exceptions = [Self::RackOutage, Self::Doom, Self::ClientVanishes];
        self <= Self::LatencySpikes && !exceptions.contains(&self) || others.contains(&self)
    }

    /// Returns true if one run can have both.
    pub fn can_meet(self, other: Self) -> bool {
        self.admits(other) && other.admits(self)
    }

    fn admits(self, other: Self) -> bool {
        use FaultClass::*;
        match self {
            LyingMeta => matches!(
                other,
                KillProcess
                    | PowerMachine
                    | CleanRestart
                    | Pause
                    | Partition
                    | IsolateSome
                    | BreakConnections
                    | ClockJump
                    | ClockDrift
                    | KvSlow
                    | Recode
            ),
            AllClocksJump | MetaRestore => other.only_interrupts() || other.rewinds() || other == Ransomware,
            UndoDrill => other.only_interrupts() || other == UndoDrill,
            // The model of a vault compares the times in its reports with the clocks of the servers.
            Vault => !matches!(other, ClockJump | ClockDrift),
            // No sealing key opens the invented keys of the guests, so a rotation would refuse to retire a key.
            Rotation => other != Guests,
            // A profile for sites needs the newest level from the beginning.
            CutSites => other != Upgrade,
            _ => true,
        }
    }

    /// Returns true if both features work on some of the same objects or keys, in a run with the features for which `has` is true.
    pub(crate) fn shares_data(self, other: Self, has: impl Fn(Self) -> bool) -> bool {
        use FaultClass::*;
        let covers = |one, other| match one {
            Vault | Reports => true,
            Prove | Salvage | Recode => !matches!(other, Guests | Portal),
            Ransomware => matches!(other, Clients | Gateway | Import),
            // Its members restore the tenant after an attack.
            Portal => has(Ransomware) && matches!(other, Ransomware | Clients | Gateway | Import),
            Rotation => matches!(other, Gateway | Ransomware | Import | Portal),
            Gateway => matches!(other, Clients | Import),
            _ => false,
        };
        covers(self, other) || covers(other, self)
    }

    /// Each pair that can meet: a feature with a class of faults, or with a later feature that shares data with it.
    pub fn pairs() -> impl Iterator<Item = [Self; 2]> {
        let features = Self::ALL.into_iter().filter(|class| class.is_feature());
        let all = features.flat_map(|feature| Self::ALL.map(|other| [feature, other]));
        all.filter(|[feature, other]| {
            feature.can_meet(*other)
                && (!other.is_feature() || feature < other && feature.shares_data(*other, |_| true))
        })
    }

    /// Returns true if operators do this to the disks of a cluster that may be healthy.
    pub(crate) fn is_by_operator(self) -> bool {
        matches!(
            self,
            Self::Drain
                | Self::Undrain
                | Self::FailDisk
                | Self::ReplaceDisk
                | Self::RetireNode
                | Self::Rebalance
                | Self::SetTask
                | Self::Scrub
                | Self::Upgrade
                | Self::Maintenance
        )
    }

    /// The number of the class in the trace.
    pub(crate) fn number(self) -> u64 {
        Self::ALL.iter().position(|class| *class == self).map_or(0, |at| at as u64)
    }
}

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Serialize for FaultClass {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// The error for an unknown name of a class.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no feature or class of faults is named {name:?}; there are {}", FaultClass::ALL.map(FaultClass::name).join(", "))]
pub struct UnknownClass {
    name: String,
}

impl FromStr for FaultClass {
    type Err = UnknownClass;

    fn from_str(name: &str) -> Result<Self, UnknownClass> {
        let class = Self::ALL.into_iter().find(|class| class.name() == name);
        class.ok_or_else(|| UnknownClass { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every class is found by its name, and no other name is accepted.
    #[test]
    fn names_round_trip() {
        for class in FaultClass::ALL {
            assert_eq!(class.name().parse(), Ok(class), "{class}");
        }
        let error = "kill".parse::<FaultClass>().unwrap_err().to_string();
        assert!(error.contains("\"kill\"") && error.contains("kill-process, "), "{error}");
    }
}
