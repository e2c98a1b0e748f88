//! Founds the cluster, and raises its level. A new level may have to correct rows of any layer.

use proto::{ClusterId, ErrorCode, Level, wire};
use wire::outcome::Outcome;

use crate::apply::MetaState;
use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;

impl MetaState {
    pub(crate) fn raise_level(&mut self, tx: &mut Tx<'_>, raise: wire::RaiseLevel) -> Result<Outcome> {
        let level = Level::from_wire(raise.level).max(self.level());
        if level >= Level::SOUND_RESTORES {
            self.repair_buckets(tx)?;
        }
        // The first level is stored as 0, since a state from before levels has no such field.
        self.totals.level = if level == Level::FIRST { 0 } else { level.number() };
        Ok(Outcome::Done(true))
    }

    pub(crate) fn bootstrap(&mut self, tx: &mut Tx<'_>, found: wire::FoundCluster) -> Result<Outcome> {
        let id = ClusterId::from_wire(&found.cluster_id)?;
        if id == ClusterId(0) {
            return Err(invalid("the cluster id is 0; make one of random bits"));
        }
        if self.totals.cluster_id.is_empty() {
            self.totals.cluster_id = found.cluster_id;
            self.totals.group_bytes_kept = true;
            self.raise_level(tx, wire::RaiseLevel { level: found.level })?;
        } else if self.totals.cluster_id != found.cluster_id {
            let sentence = "the cluster is founded already: to add this server, use `clusterctl meta add`";
            return Err(refuse(ErrorCode::AlreadyBootstrapped, sentence));
        }
        Ok(Outcome::Done(true))
    }
}
