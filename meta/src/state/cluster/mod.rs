//! Nodes, disks, profiles and placement groups: the commands that change the cluster map, and the queries about it.

pub(super) mod admin_state;
pub mod can_stop;
pub(super) mod disk_history;
pub(super) mod group_bytes;
pub(super) mod maintenance;
pub mod maps;
pub(super) mod moves;
pub(super) mod profile_changes;
pub(super) mod profiles;
pub(super) mod register;
pub mod status;
pub(super) mod topology;
pub(super) mod upkeep;

use env::StorageError;
use proto::{ErrorCode, NodeId};

use crate::state::MetaState;
use crate::state::error::{Result, corrupt, refuse};

pub(super) fn known_node(state: &MetaState, node: NodeId) -> Result<()> {
    state.require_bootstrapped()?;
    if state.map().nodes().contains_key(&node) {
        return Ok(());
    }
    Err(refuse(ErrorCode::StaleNode, format!("node {node} is not registered: register it first")))
}

pub(super) fn wrong_map(error: proto::InvalidInput) -> StorageError {
    corrupt("the map contradicts itself").because(error)
}
