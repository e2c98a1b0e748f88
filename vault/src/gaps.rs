//! Decides when a point may lack the bytes of an unreadable version, and when the puller asks for them again.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{BackOff, Monotonic};
use proto::wire::{Bookmark, Collection};

use crate::VaultState;
use crate::compare::before;

/// Each new attempt compares all rows of a bucket.
const RETRY: BackOff = BackOff::new(Duration::from_mins(5), Duration::from_hours(24));

#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// The number of jobs that must have failed at unreadable versions.
    failures_min: u32,
    is_level_reached: bool,
    last_retry: Option<Monotonic>,
    /// The attempts since the number of missing versions last changed.
    retries: u32,
    missing: u64,
    /// The collections whose next job tries to fill their gaps.
    pub(crate) due: BTreeSet<Collection>,
}

impl Gaps {
    pub(crate) fn after_failures(failures_min: u32) -> Self {
        Self { failures_min, ..Self::default() }
    }

    pub(crate) fn look(&mut self, vault: &VaultState, now: Monotonic) {
        self.is_level_reached = vault.has_guards();
        let missing = vault.heads.values().map(|head| head.missing).sum();
        if std::mem::replace(&mut self.missing, missing) != missing {
            self.retries = 0;
            self.last_retry = self.last_retry.and(Some(now));
        }
        if self.last_retry.is_none_or(|last| now.since(last) >= RETRY.pause(self.retries)) {
            self.last_retry = Some(now);
            self.retries = self.retries.saturating_add(1);
            self.due = vault
                .heads
                .values()
                .filter(|head| head.missing > 0)
                .map(|head| head.collection().clone())
                .collect();
        }
    }

    pub(crate) fn are_allowed(&self, failures: u32) -> bool {
        self.is_level_reached && failures >= self.failures_min
    }

    /// The place at which the next job of a collection begins.
    pub(crate) fn start(&mut self, name: &Collection, mut bookmark: Option<Bookmark>) -> Option<Bookmark> {
        if self.due.remove(name)
            && let Some(bookmark) = &mut bookmark
        {
            bookmark.compared_to.get_or_insert_with(|| before(""));
        }
        bookmark
    }
}
