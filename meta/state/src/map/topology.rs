//! The health of nodes and disks.

use std::collections::BTreeMap;

use placement::{AdminState, Disk, Health, Node, REASON_BYTES_MAX};
use proto::{DiskId, Incarnation, InvalidInput, NodeId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, broken, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;

impl MapLayer {
    /// Sets the health of nodes and disks. Items about an unknown one, or about an earlier run of a node, are ignored: the leader
    /// decided on an older state.
    pub(crate) fn set_health(&mut self, tx: &mut Tx<'_>, set: wire::SetHealth) -> Result<Outcome> {
        let mut nodes = BTreeMap::new();
        for item in &set.nodes {
            let health = Health::from_wire(item.health)?;
            let node = self.map.nodes().get(&NodeId(item.node));
            if let Some(node) = node.filter(|node| node.incarnation == Incarnation(item.incarnation)) {
                nodes.insert(node.id, Node { health, ..node.clone() });
            }
        }
        let mut disks = BTreeMap::new();
        for item in &set.disks {
            let health = Health::from_wire(item.health)?;
            if item.reason.len() > REASON_BYTES_MAX {
                return Err(invalid(format!(
                    "the reason of disk {} has over {REASON_BYTES_MAX} bytes",
                    item.disk
                )));
            }
            let disk = self.map.disks().get(&DiskId(item.disk));
            // Retirement is final: no daemon serves a retired disk.
            if let Some(disk) = disk.filter(|disk| disk.duty != AdminState::Retired) {
                let reason = if health == Health::Up { String::new() } else { item.reason.clone() };
                disks.insert(disk.id, Disk { health, reason, ..disk.clone() });
            }
        }
        let mut changed = false;
        for node in nodes.into_values() {
            let id = node.id;
            changed |= self.put_node(tx, node);
            let with_node: Vec<Disk> = self.map.disks_of(id).cloned().collect();
            for disk in with_node {
                changed |= self.put_disk(tx, disk).map_err(broken)?;
            }
        }
        for disk in disks.into_values() {
            changed |= self.put_disk(tx, disk).map_err(broken)?;
        }
        if changed {
            self.map_changed();
        }
        Ok(Outcome::Done(true))
    }

    /// Puts a node into memory and its table. Returns false when the same row is there already.
    pub(crate) fn put_node(&mut self, tx: &mut Tx<'_>, node: Node) -> bool {
        if self.map.nodes().get(&node.id) == Some(&node) {
            return false;
        }
        tx.put(t::NODES, t::number_key(node.id.0), &wire::Node::from(&node));
        self.map.put_node(node);
        true
    }

    /// Puts a disk into memory and its table. Returns false when the same row is there already.
    pub(crate) fn put_disk(&mut self, tx: &mut Tx<'_>, mut disk: Disk) -> Result<bool, InvalidInput> {
        let with_node = self.map.nodes().get(&disk.node).is_some_and(|node| node.health == Health::Down);
        disk.down_since = match with_node || disk.health == Health::Down {
            true if disk.down_since == Timestamp::ZERO => tx.now,
            true => disk.down_since,
            false => Timestamp::ZERO,
        };
        if self.map.disks().get(&disk.id) == Some(&disk) {
            return Ok(false);
        }
        let (id, row) = (disk.id, wire::Disk::from(&disk));
        self.map.put_disk(disk)?;
        tx.put(t::DISKS, t::number_key(id.0), &row);
        Ok(true)
    }
}
