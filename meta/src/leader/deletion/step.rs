//! The pace of deletions and purges.
//!
//! The leader works in *turns*: one command for each deletion, and one purge. After a turn it pauses, for as long as these versions
//! may take at the configured rate. Without a reason to hurry, it pauses for a whole round.

use std::time::Duration;

use proto::wire;

/// A turn that removes this many versions is part of a bulk deletion.
const BULK_VERSIONS: u64 = 1_000;

/// The result of one turn.
pub(crate) struct Turn {
    /// From [`has_backlog`].
    pub(crate) has_backlog: bool,
    /// About how many versions the turn has removed. `None` if it had no command, or all were refused.
    pub(crate) removed: Option<u64>,
    /// The metadata volumes have more space than their reserve.
    pub(crate) has_metadata_room: bool,
}

/// Whether these commands have work that should go on at once.
pub(crate) fn has_backlog(deletions: &[wire::Clear], purge: Option<&wire::Purge>) -> bool {
    match purge {
        // An early purge waits, since disks need time to report the space that it frees. It might destroy too much otherwise.
        Some(purge) => purge.full.is_empty(),
        None => !deletions.is_empty(),
    }
}

impl Turn {
    /// A refused command is not repeated in a hurry. And tombstones take space, too, so compactions need time while only the
    /// reserve is left.
    fn is_in_a_hurry(&self) -> bool {
        self.has_backlog && self.removed.is_some() && self.has_metadata_room
    }

    /// Whether so many shards become garbage that nodes should drop them in batches.
    pub(crate) fn is_bulk(&self) -> bool {
        self.is_in_a_hurry() && self.removed >= Some(BULK_VERSIONS)
    }

    /// The time from the beginning of this turn to the next one. Restores share the loop, and a turn without any deletion must not
    /// delay them.
    pub(crate) fn length(&self, versions_per_s: u64, round: Duration, is_restoring: bool) -> Duration {
        let removed = self.removed.unwrap_or(0);
        let at_rate = Duration::from_millis((removed * 1000).checked_div(versions_per_s).unwrap_or(0));
        let only_restores = is_restoring && removed == 0;
        if self.is_in_a_hurry() || only_restores { at_rate } else { at_rate.max(round) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_secs(1);

    /// A backlog goes on at its rate. After a refusal, or without room, the next turn waits for a round.
    #[test]
    fn only_a_backlog_that_moves_is_in_a_hurry() {
        let turn = Turn { has_backlog: true, removed: Some(1_000), has_metadata_room: true };
        assert_eq!(turn.length(10_000, ROUND, false), Duration::from_millis(100));
        assert!(turn.is_bulk());
        for slow in [
            Turn { has_backlog: false, ..turn },
            Turn { removed: None, ..turn },
            Turn { has_metadata_room: false, ..turn },
        ] {
            assert_eq!(slow.length(10_000, ROUND, false), ROUND);
            assert!(!slow.is_bulk());
        }
        assert_eq!(Turn { removed: None, ..turn }.length(10_000, ROUND, true), Duration::ZERO);
    }
}
