//! The feature level that the cluster has reached: see [`proto::level`].
//!
//! A server that does not know an action stops. So an action may enter the log only when every server knows it: the leader calls
//! [`GlobalLayer::allows`] first.

use proto::{ErrorCode, Failure, Level, wire};
use wire::change_request::Change;
use wire::command::Action;

use crate::db::error::Result;
use crate::globals::GlobalLayer;

impl GlobalLayer {
    /// The level that the cluster has reached.
    pub fn level(&self) -> Level {
        Level::from_wire(self.totals.level)
    }

    /// Checks that the cluster has reached the level that an action needs.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded`, with the next step.
    pub fn allows(&self, action: &Action) -> Result<(), Failure> {
        let raises = matches!(action, Action::FoundCluster(_) | Action::RaiseLevel(_));
        if raises || action.level() <= self.level() {
            return Ok(());
        }
        let sentence = format!(
            "this needs level {}, the cluster has reached level {}: upgrade every daemon, then type `clusterctl upgrade \
             finalize`",
            action.level(),
            self.level()
        );
        Err(Failure::new(ErrorCode::UpgradeNeeded, sentence))
    }

    /// Whether the cluster keeps ledgers.
    pub fn has_ledgers(&self) -> bool {
        self.level() >= Level::RECOVERY
    }

    /// Whether changes have authors.
    pub fn has_authors(&self) -> bool {
        self.level() >= Level::AUTHORS
    }

    /// Refuses a change that some servers may not know yet.
    ///
    /// # Errors
    ///
    /// `UpgradeNeeded`.
    pub fn check_level_of(&self, change: &Change) -> Result<(), Failure> {
        if self.level() >= change.level() {
            return Ok(());
        }
        let sentence = format!(
            "this change needs level {}: upgrade all daemons, then run `clusterctl upgrade finalize`",
            change.level()
        );
        Err(Failure::new(ErrorCode::UpgradeNeeded, sentence))
    }
}
