//! The state of the faults in a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::rpc::Caller;
use proto::{ExtentId, GroupId, MetaId, NodeId};
use simhost::SimEnv;

use crate::world::active_fault::ActiveFaults;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::reach::Reach;

/// The state of the faults in a run, as a part of the cluster.
#[derive(Default)]
pub struct FaultState {
    /// The current faults with a duration.
    pub(crate) active: Mutex<ActiveFaults>,
    /// All slots in which faults have destroyed shards, as a bit mask for each extent.
    pub(crate) past: Mutex<BTreeMap<(GroupId, ExtentId), u32>>,
    /// The permanently lost disks and machines.
    pub(crate) lost: Mutex<Lost>,
    /// The voters among the metadata servers.
    pub(crate) membership: Mutex<Membership>,
    /// Number of operators with an incomplete operation.
    pub(crate) operators: AtomicU64,
    /// Operators have begun a backup that they keep for the rest of the run.
    pub(crate) keeps_backup: AtomicBool,
    /// No backup that operators keep is from before this entry of the log.
    pub(crate) oldest_backup: AtomicU64,
    /// Unanswered commands of operators.
    pub(crate) orders: AtomicU64,
    /// The connection of the operators.
    pub(crate) admin: Mutex<Option<Caller<SimEnv>>>,
    /// The jumps of all clocks.
    pub(crate) clocks: Mutex<ClockJumps>,
    /// The restores of the metadata.
    pub(crate) restores: Mutex<Restores>,
    /// The machines that faults have disturbed.
    pub(crate) reach: Mutex<Reach>,
    /// The moves that the simulator has proposed in the leader's name, by their group, their slot and their epoch.
    pub(crate) injected_moves: Mutex<BTreeSet<(u32, u32, u64)>>,
    /// The shards that were on their disks when an episode ended their leases.
    pub(crate) written_in_time: Mutex<BTreeSet<(proto::DiskUuid, proto::ShardName)>>,
    /// Wakes its waiters when the transfer of a snapshot breaks.
    pub(crate) snapshot_has_broken: tokio::sync::Notify,
    /// The features that have completed some work, each with whether it did so during the faults.
    worked: Mutex<BTreeMap<FaultClass, bool>>,
    calm: AtomicBool,
    counts: Mutex<BTreeMap<String, u64>>,
}

/// The permanently lost disks and machines.
#[derive(Default)]
pub(crate) struct Lost {
    /// Lost disks of existing machines, with their capacities in bytes.
    pub(crate) disks: BTreeMap<(NodeId, String), u64>,
    /// Lost machines that have not been replaced: the rack, and the capacities of the disks.
    pub(crate) nodes: BTreeMap<NodeId, (u32, Vec<u64>)>,
}

/// The voters among the metadata servers. There is one change at a time, so the voters are always known.
#[derive(Default)]
pub(crate) struct Membership {
    /// A change of the membership is in progress.
    pub(crate) busy: bool,
    /// Voters, after the first query.
    pub(crate) voters: BTreeSet<MetaId>,
    /// The initial voters, which the configuration of nodes and clients names.
    pub(crate) founders: BTreeSet<MetaId>,
}

/// The jumps of all clocks together.
#[derive(Default)]
pub(crate) struct ClockJumps {
    /// The present error of all clocks.
    pub(crate) error_ms: i64,
    /// Whether a jump has gone back.
    pub(crate) were_behind: bool,
    /// Number of jumps so far.
    pub(crate) count: u64,
}

/// The restores of the metadata. There is one at a time.
#[derive(Clone, Copy, Default)]
pub(crate) struct Restores {
    /// An operator has begun a backup that will be restored.
    pub(crate) busy: bool,
    /// The servers have lost their disks, and the restore is not complete.
    pub(crate) is_down: bool,
    /// Number of times that the servers have lost their disks.
    pub(crate) count: u64,
}

impl FaultState {
    /// Returns true if the last fault has ended.
    pub(crate) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    /// Records that the last fault has ended.
    pub(crate) fn set_calm(&self) {
        self.calm.store(true, Ordering::Relaxed);
    }

    /// Counts a fault of a class.
    pub(crate) fn count(&self, class: FaultClass) {
        *lock(&self.counts).entry(class.name().to_owned()).or_insert(0) += 1;
    }

    /// Records that a feature has completed some work.
    pub(crate) fn note_work(&self, feature: FaultClass) {
        *lock(&self.worked).entry(feature).or_default() |= !self.is_calm();
    }

    /// Whether a feature has completed some work before the last fault has ended.
    pub(crate) fn has_worked_during_faults(&self, feature: FaultClass) -> bool {
        lock(&self.worked).get(&feature) == Some(&true)
    }

    /// The pairs of features that have worked on the same data, and of a feature and a fault that struck while it worked.
    pub(crate) fn crossed(&self) -> Vec<[&'static str; 2]> {
        let worked = lock(&self.worked);
        let counts = lock(&self.counts);
        let has_worked = |feature| worked.contains_key(&feature);
        let have_met = |[feature, other]: &[FaultClass; 2]| match worked.get(feature) {
            Some(_) if other.is_feature() => has_worked(*other) && feature.shares_data(*other, has_worked),
            during_faults => during_faults == Some(&true) && counts.contains_key(other.name()),
        };
        FaultClass::pairs().filter(have_met).map(|pair| pair.map(FaultClass::name)).collect()
    }

    /// Counts a refusal by the fault budget.
    pub(crate) fn count_refusal(&self, class: FaultClass) {
        *lock(&self.counts).entry(simreport::refusals_of(class)).or_insert(0) += 1;
    }

    /// The number of faults of each class, and of refusals by the fault budget, by name.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.counts).clone()
    }

    /// Permanently lost disks that have not been replaced, by node and path.
    pub fn lost_disks(&self) -> BTreeSet<(NodeId, String)> {
        lock(&self.lost).disks.keys().cloned().collect()
    }
}
