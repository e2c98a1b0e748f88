//! Nodes, disks, profiles and placement groups: the commands that change the cluster map, and the queries about it.

pub(crate) mod admin_state;
pub(crate) mod disk_history;
pub mod forwarding;
pub(crate) mod group_bytes;
pub(crate) mod maintenance;
pub mod maps;
pub(crate) mod moves;
pub(crate) mod profiles;
pub(crate) mod register;
pub mod swaps;
pub mod tasks;
pub(crate) mod topology;
pub mod work;

use env::StorageError;
use proto::{ErrorCode, NodeId};

use crate::MetaState;
use crate::db::error::{Result, corrupt, refuse};

pub(crate) fn known_node(state: &MetaState, node: NodeId) -> Result<()> {
    state.require_bootstrapped()?;
    if state.map().nodes().contains_key(&node) {
        return Ok(());
    }
    Err(refuse(ErrorCode::StaleNode, format!("node {node} is not registered: register it first")))
}

pub(crate) fn wrong_map(error: proto::InvalidInput) -> StorageError {
    corrupt("the map contradicts itself").because(error)
}
