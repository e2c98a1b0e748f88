//! The rules that keep needed shards. The model can leave each one out, which shows what it prevents.

macro_rules! rules {
    ($(#[doc = $statement:literal] $rule:ident = $name:literal,)+) => {
        /// A rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule {
            $(#[doc = $statement] $rule,)+
        }

        impl Rule {
            /// All rules.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$rule),+].into_iter()
            }

            /// The name on the command line and in the manual.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$rule => $name,)+
                }
            }

            /// The rule in one sentence.
            pub fn statement(self) -> &'static str {
                match self {
                    $(Self::$rule => $statement.trim_start(),)+
                }
            }
        }
    };
}

rules! {
    /// Decision 1: a commit is refused after the end of its lease.
    CommitNeedsLease = "commit-needs-lease",
    /// Decision 1: an extent without a row is an orphan only after the end of its lease.
    OrphanWaitsForLease = "orphan-waits-for-lease",

    /// Decision 4: a commit names the slots that the put could not write.
    CommitNamesMissing = "commit-names-missing",
    /// Decision 4: a commit needs `min_durable` complete slots.
    CommitNeedsMinDurable = "commit-needs-min-durable",
    /// Decision 4: a commit with an old epoch names each slot that has moved since.
    CommitChecksEpoch = "commit-checks-epoch",
    /// Decision 4: the mask also records the damage that a node finds later.
    MaskRecordsDamage = "mask-records-damage",
    /// Decision 4: a repair counts only if its slot has not moved since the repair began.
    ReportChecksEpoch = "report-checks-epoch",

    /// Decision 16: a node drops an extent only if a majority of the voters confirms it.
    DropNeedsMajority = "drop-needs-majority",
    /// Decision 16: a node drops a slot that has moved only as far as the new disk lists the shards.
    VacateNeedsListing = "vacate-needs-listing",
    /// Decision 16: a disk that vacates a group lists none of its shards.
    VacatingListsNothing = "vacating-lists-nothing",
    /// Decision 16: a disk that vacates a slot refuses new shards of it.
    VacatingRefusesWrites = "vacating-refuses-writes",
    /// Decision 16: a leader cannot advance cluster time beyond the time that a majority has signed.
    TimeNeedsSignatures = "time-needs-signatures",
    /// Decision 16: a leader cannot end a grace period by itself.
    PurgeNeedsEvidence = "purge-needs-evidence",
    /// Decision 16: a server refuses a snapshot that lacks one of its versions.
    SnapshotKeepsVersions = "snapshot-keeps-versions",

    /// Decision 17: a restore raises all epochs above the lost ones.
    RestoreRaisesEpochs = "restore-raises-epochs",
    /// Decision 17: shards that the restored state does not know stay for 7 days.
    RestoreSparesOrphans = "restore-spares-orphans",

    /// Decision 41: a swap needs the signatures of two nodes.
    SwapNeedsTwoNodes = "swap-needs-two-nodes",
    /// Decision 41: a swap is skipped if a purge or another swap came first.
    SwapNeedsOldExtent = "swap-needs-old-extent",
    /// Decision 41: a swap is refused if a slot of the new group has moved.
    SwapChecksNewEpoch = "swap-checks-new-epoch",
    /// Decision 41: a swap is refused if a slot of the old group has moved.
    SwapChecksOldEpoch = "swap-checks-old-epoch",
    /// Decision 41: a swap is refused after the end of the new extent's lease.
    SwapNeedsLease = "swap-needs-lease",
    /// Decision 41: a new extent is not dropped within its lease, whatever its rows say.
    SuccessorStaysInLease = "successor-stays-in-lease",
    /// Decision 41: a node drops a released extent only if all voters name the same successor.
    ReleasedNeedsAllVoters = "released-needs-all-voters",
    /// Decision 41: a node drops an orphaned new extent only if no voter has it.
    OrphanedSuccessorNeedsAllVoters = "orphaned-successor-needs-all-voters",
    /// Decision 41: a new extent in the garbage needs all voters, too.
    GarbageSuccessorNeedsAllVoters = "garbage-successor-needs-all-voters",
    /// Decision 41: a new forwarding row in a snapshot needs its signed statement.
    SnapshotNeedsStatement = "snapshot-needs-statement",
    /// Decision 41: a snapshot does not change a released forwarding row.
    SnapshotKeepsRelease = "snapshot-keeps-release",
    /// Decision 41: a snapshot does not undo a swap before its release either.
    SnapshotKeepsSwap = "snapshot-keeps-swap",
    /// Decision 41: the old extent stays until the oldest kept backup has the swap.
    ReleaseWaitsForBackup = "release-waits-for-backup",
    /// Decision 41: the old extent stays until its successor is whole.
    ReleaseWaitsForRepair = "release-waits-for-repair",
    /// Decision 41: after the restore of an older copy of a backup, a salvage writes the old extent again.
    SalvageRewritesOld = "salvage-rewrites-old",
    /// Decision 41: a get that spans the release plans again.
    GetPlansAgain = "get-plans-again",

    /// Assumed: operators restart the nodes between a restore and its salvage, as the runbook says.
    NodesRestartAfterRestore = "nodes-restart-after-restore",
    /// Assumed: each follower has received a commit before the leader is compromised.
    FollowersAreCurrent = "followers-are-current",
    /// Assumed: operators restore no backup that was made under a compromised leader.
    BackupIsHonest = "backup-is-honest",
}
