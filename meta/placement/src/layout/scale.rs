//! A load for each disk, and the emptiest disk of each node.

use crate::fill::Fill;
use crate::tree::{NODE, Tree};

use super::DiskState;

/// The loads of all disks in one unit: bytes, or slots of one profile.
#[derive(Clone, Debug)]
pub(super) struct Scale {
    pub(super) loads: Vec<u128>,
    pub(super) fills: Vec<Fill>,
    /// For each node that has open disks, the emptiest of them. The index is the number of the domain.
    emptiest: Vec<Option<usize>>,
}

impl Scale {
    pub(super) fn new(tree: &Tree<'_>, disks: &[DiskState], loads: Vec<u128>) -> Self {
        let fills = disks.iter().zip(&loads).map(|(disk, load)| disk.fill(*load)).collect();
        let mut scale = Self { loads, fills, emptiest: vec![None; tree.domains.len()] };
        tree.of_tier(NODE).for_each(|(node, _)| scale.sort_node(tree, disks, node));
        scale
    }

    /// Moves a load from one disk to another.
    pub(super) fn shift(&mut self, tree: &Tree<'_>, disks: &[DiskState], [from, to]: [usize; 2], load: u128) {
        self.loads[from] -= load;
        self.loads[to] += load;
        for disk in [from, to] {
            self.fills[disk] = disks[disk].fill(self.loads[disk]);
            self.sort_node(tree, disks, tree.paths[disk][NODE]);
        }
    }

    pub(super) fn sort_node(&mut self, tree: &Tree<'_>, disks: &[DiskState], node: usize) {
        let open = tree.domains[node].disks.iter().copied().filter(|disk| disks[*disk].is_open);
        self.emptiest[node] = open.min_by_key(|disk| self.fills[*disk]);
    }

    /// The emptiest open disk of each node.
    pub(super) fn emptiest(&self) -> impl Iterator<Item = usize> {
        self.emptiest.iter().flatten().copied()
    }
}
