//! The cases in which a checker does not judge, or the cluster gets help. Each run counts them, and the manual gives their reasons.

macro_rules! excuses {
    ($($(#[$doc:meta])+ $excuse:ident = $name:literal,)+) => {
        /// A gap in the checks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Excuse {
            $($(#[$doc])+ $excuse,)+
        }

        /// The names of all excuses, in the order of [`Excuse`].
        pub(crate) const NAMES: &[&str] = &[$($name),+];
    };
}

excuses! {
    /// An operation failed while too few servers or shards were steadily in reach.
    OutOfReach = "out-of-reach",
    /// A put failed while disks may have been full, or no legal place may have been left.
    NoRoom = "no-room",
    /// A resumable put was refused, because the cluster began at level 1 or the upload has ended.
    NoUpload = "no-upload",
    /// An import is incomplete while cluster time is behind the newest version of the source.
    SourceAhead = "source-ahead",
    /// Beyond the promises, an object has too few shards. It cannot be read or repaired.
    TooFewShards = "too-few-shards",
    /// After a power loss, the logs have entries that no server has applied again, so the true state is not known.
    LogsAhead = "logs-ahead",
    /// The store itself tells which further shards a damage may cost after the loss of the index.
    EndangeredShards = "endangered-shards",
    /// Damage at the unconfirmed end of a log has cost the later records.
    TornEnd = "torn-end",
    /// A copy of a disk does not open without its superblocks.
    NoSuperblock = "no-superblock",
    /// A copy of a disk has forged rows in its index.
    ForgedIndex = "forged-index",
    /// A report promises more shards than there are, and only damage that no daemon has noticed yet makes it wrong.
    UnreadDamage = "unread-damage",
    /// After a restore of the metadata, too many slots of an object are not where the restored map has them.
    MovedSlots = "moved-slots",
    /// A salvage has taken back a put that had failed.
    FailedPutSalvaged = "failed-put-salvaged",
    /// Operators have removed other files from the disks.
    RoomMade = "room-made",
    /// Operators have replaced or added a disk or a node.
    HardwareAdded = "hardware-added",
    /// Operators have restarted a node whose disk refuses writes.
    NodeRestarted = "node-restarted",
    /// The model has no rule on whether a command is accepted.
    NoRule = "no-rule",
    /// A sender of malformed commands was refused, for a reason that the model does not check.
    MalformedCommand = "malformed-command",
    /// The model has skipped a part of the log.
    SkippedLog = "skipped-log",
    /// A grace period has ended early in a cluster that purges when its disks are full.
    PurgedEarly = "purged-early",
    /// No restore goes back to a time at which a task of level 3 was emptying a deleted bucket.
    UndatedDeletion = "undated-deletion",
    /// An intruder has destroyed a file in a way that passes for a scratch object or for the routine, and no command has named it.
    DisguisedLoss = "disguised-loss",
    /// A lying server has removed the other voters, and operators do not recover the cluster.
    VotersRemoved = "voters-removed",
    /// A lying server has left the honest ones with different states, and operators have gone on from one of them.
    HonestServersDiffer = "honest-servers-differ",
    /// The main site is below the newest level, so it cannot follow the site that has taken over.
    NoFailback = "no-failback",
    /// An attack, a vault or a lying server has run alone, with only its own checkers.
    RanAlone = "ran-alone",
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_each_excuse() {
        let manual = include_str!("../../../docs/internals/simulator.md");
        for name in super::NAMES {
            assert!(manual.contains(&format!("\n| `{name}` | ")), "{name}");
        }
    }
}
