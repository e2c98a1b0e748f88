//! The feature level that the cluster has reached: see [`proto::level`].
//!
//! A server that does not know an action stops. So an action may enter the log only when every server knows it: the leader calls
//! [`MetaState::allows`] first.

use proto::{ErrorCode, Failure, Level, wire};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::MetaState;
use crate::db::error::Result;
use crate::db::tx::Tx;

impl MetaState {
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

    pub(crate) fn raise_level(&mut self, tx: &mut Tx<'_>, raise: wire::RaiseLevel) -> Result<Outcome> {
        let level = Level::from_wire(raise.level).max(self.level());
        if level >= Level::SOUND_RESTORES {
            self.repair_buckets(tx)?;
        }
        // The first level is stored as 0, since a state from before levels has no such field.
        self.totals.level = if level == Level::FIRST { 0 } else { level.number() };
        Ok(Outcome::Done(true))
    }
}
