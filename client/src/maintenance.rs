//! The calls for planned work on storage nodes.

use std::time::Duration;

use env::Env;
use proto::wire;
use proto::wire::can_stop::Daemons;

use crate::admin::Admin;
use crate::error::Error;

impl<E: Env> Admin<E> {
    /// Announces that a storage node or a rack may be away for `duration` from now on. Its slots are not rebuilt on other disks
    /// meanwhile, unless a further failure endangers their groups. A running maintenance gets this new end.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; without `force`, `PreconditionFailed` when [`can_stop`](Self::can_stop) says no.
    pub async fn start_maintenance(
        &self,
        daemons: Daemons,
        duration: Duration,
        reason: &str,
        force: bool,
    ) -> Result<(), Error> {
        let start = wire::StartMaintenance {
            of: Some(wire::CanStop { daemons: Some(daemons) }),
            duration_ms: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
            reason: reason.to_owned(),
            force,
            command_id: self.session.command_id().to_wire(),
        };
        self.session.ask(start).await.map(drop)
    }

    /// Clears the warnings in the history of a disk. A warning that its device still reports comes back.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` below level 5.
    pub async fn clear_disk(&self, disk: proto::DiskId) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::ClearDisk { disk: disk.0, command_id }).await.map(drop)
    }

    /// Sets the rates that `changes` has for the repairs and the moves of each node. With `None`, the configuration of the
    /// metadata servers holds again.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn set_node_limits(&self, changes: Option<wire::NodeLimits>) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::SetNodeLimits { changes, command_id }).await.map(drop)
    }

    /// Ends the maintenance of a storage node or a rack, if it has one.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn end_maintenance(&self, daemons: Daemons) -> Result<(), Error> {
        let of = Some(wire::CanStop { daemons: Some(daemons) });
        self.session
            .ask(wire::EndMaintenance { of, command_id: self.session.command_id().to_wire() })
            .await
            .map(drop)
    }
}
