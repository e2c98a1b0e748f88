//! The disks that take slots, the emptiest first. They are grouped by node, since a group may have too many slots on one node.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::FailureDomain;
use crate::fill::Fill;
use crate::hash::{Purpose, hash};
use crate::usage::count;

use super::disks::DiskTable;

/// Fill, hash and number: the order in which disks are tried. Nodes are ordered by their emptiest disk.
type Turn = (Fill, u64, usize);

/// The disks that take slots; see the module.
#[derive(Debug)]
pub(super) struct Targets {
    nodes: BTreeSet<Turn>,
    disks: Vec<BTreeSet<Turn>>,
    /// For each disk in the set, its place in the order.
    turns: Vec<Option<Turn>>,
    /// Number of disks in the set for each rack and each site that has some.
    racks: BTreeMap<usize, u32>,
    sites: BTreeMap<usize, u32>,
}

impl Targets {
    /// The empty set.
    pub(super) fn new(disks: &DiskTable) -> Self {
        Self {
            nodes: BTreeSet::new(),
            disks: vec![BTreeSet::new(); disks.nodes()],
            turns: vec![None; disks.len()],
            racks: BTreeMap::new(),
            sites: BTreeMap::new(),
        }
    }

    /// Moves a disk to its place for this fill. `None` removes it from the set.
    pub(super) fn set(&mut self, disks: &DiskTable, at: usize, fill: Option<Fill>) {
        let Some(disk) = disks.get(at) else { return };
        let after = fill.map(|fill| (fill, hash(Purpose::Rebalance, u64::from(disk.id.0), 0), at));
        let Some(before) = self.turns.get_mut(at).map(|turn| std::mem::replace(turn, after)) else { return };
        self.set_turn(disk.node, before, after);
        if before.is_some() != after.is_some() {
            count(&mut self.racks, disk.rack, after.is_some());
            count(&mut self.sites, disk.site, after.is_some());
        }
    }

    fn set_turn(&mut self, node: usize, before: Option<Turn>, after: Option<Turn>) {
        let Some(disks) = self.disks.get_mut(node) else { return };
        let first = |disks: &BTreeSet<Turn>| disks.first().map(|(fill, lot, _)| (*fill, *lot, node));
        let first_before = first(disks);
        before.map(|turn| disks.remove(&turn));
        disks.extend(after);
        let first_after = first(disks);
        if first_before != first_after {
            first_before.map(|turn| self.nodes.remove(&turn));
            self.nodes.extend(first_after);
        }
    }

    /// Whether a disk is in a domain for which `has_room` is true. Domains within racks are not checked.
    pub(super) fn any_in(&self, kind: FailureDomain, has_room: impl Fn(usize) -> bool) -> bool {
        match kind {
            FailureDomain::Disk | FailureDomain::Node => true,
            FailureDomain::Rack => self.racks.keys().any(|rack| has_room(*rack)),
            FailureDomain::Site => self.sites.keys().any(|site| has_room(*site)),
        }
    }

    /// The fill of the emptiest disk.
    pub(super) fn lowest(&self) -> Option<Fill> {
        self.nodes.first().map(|(fill, _, _)| *fill)
    }

    /// The nodes with disks in the set.
    pub(super) fn nodes(&self) -> impl Iterator<Item = usize> {
        self.nodes.iter().map(|(_, _, node)| *node)
    }

    /// The disks of a node in the set.
    pub(super) fn disks_of(&self, node: usize) -> impl Iterator<Item = usize> {
        self.disks.get(node).into_iter().flatten().map(|(_, _, at)| *at)
    }
}
