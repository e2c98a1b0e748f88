//! The rules that keep needed shards. Each can be left out, which shows what it prevents.

use clap::ValueEnum;

/// A rule. Its name on the command line is that of its variant, such as `commit-names-missing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Rule {
    /// Decision 1: a commit is refused after the end of its lease.
    CommitNeedsLease,
    /// Decision 1: an extent without a row is an orphan only after the end of its lease.
    OrphanWaitsForLease,

    /// Decision 4: a commit names the slots that the put could not write.
    CommitNamesMissing,
    /// Decision 4: a commit needs `min_durable` complete slots.
    CommitNeedsMinDurable,
    /// Decision 4: a commit with an old epoch names each slot that has moved since.
    CommitChecksEpoch,
    /// Decision 4: the mask also records the damage that a node finds later.
    MaskRecordsDamage,
    /// Decision 4: a repair counts only if its slot has not moved since the repair began.
    ReportChecksEpoch,

    /// Decision 16: a node drops an extent only if a majority of the voters confirms it.
    DropNeedsMajority,
    /// Decision 16: a node drops a slot that has moved only as far as the new disk lists the shards.
    VacateNeedsListing,
    /// Decision 16: a disk that vacates a group lists none of its shards.
    VacatingListsNothing,
    /// Decision 16: a disk that vacates a slot refuses new shards of it.
    VacatingRefusesWrites,
    /// Decision 16: a leader cannot advance cluster time beyond the time that a majority has signed.
    TimeNeedsSignatures,
    /// Decision 16: a leader cannot end a grace period by itself.
    PurgeNeedsEvidence,
    /// Decision 16: a server refuses a snapshot that lacks one of its versions.
    SnapshotKeepsVersions,

    /// Decision 17: a restore raises all epochs above the lost ones.
    RestoreRaisesEpochs,
    /// Decision 17: shards that the restored state does not know stay for 7 days.
    RestoreSparesOrphans,

    /// Decision 41: a swap needs the signatures of two nodes.
    SwapNeedsTwoNodes,
    /// Decision 41: a swap is skipped if a purge or another swap came first.
    SwapNeedsOldExtent,
    /// Decision 41: a swap is refused if a slot of the new group has moved.
    SwapChecksNewEpoch,
    /// Decision 41: a swap is refused if a slot of the old group has moved.
    SwapChecksOldEpoch,
    /// Decision 41: a swap is refused after the end of the new extent's lease.
    SwapNeedsLease,
    /// Decision 41: a new extent is not dropped within its lease, whatever its rows say.
    SuccessorStaysInLease,
    /// Decision 41: a node drops a released extent only if all voters name the same successor.
    ReleasedNeedsAllVoters,
    /// Decision 41: a node drops an orphaned new extent only if no voter has it.
    OrphanedSuccessorNeedsAllVoters,
    /// Decision 41: a new extent in the garbage needs all voters, too.
    GarbageSuccessorNeedsAllVoters,
    /// Decision 41: a new forwarding row in a snapshot needs its signed statement.
    SnapshotNeedsStatement,
    /// Decision 41: a snapshot does not change a released forwarding row.
    SnapshotKeepsRelease,
    /// Decision 41: a snapshot does not undo a swap before its release either.
    SnapshotKeepsSwap,
    /// Decision 41: the old extent stays until the oldest kept backup has the swap.
    ReleaseWaitsForBackup,
    /// Decision 41: the old extent stays until its successor is whole.
    ReleaseWaitsForRepair,
    /// Decision 41: after the restore of an older copy of a backup, a salvage writes the old extent again.
    SalvageRewritesOld,
    /// Decision 41: a get that spans the release plans again.
    GetPlansAgain,

    /// Assumed: operators restart the nodes between a restore and its salvage, as the runbook says.
    NodesRestartAfterRestore,
    /// Assumed: each follower has received a commit before the leader is compromised.
    FollowersAreCurrent,
    /// Assumed: operators restore no backup that was made under a compromised leader.
    BackupIsHonest,
}

impl Rule {
    /// All rules.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    /// The name on the command line and in the manual.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}
