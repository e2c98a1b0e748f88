//! The disks and failure domains of a map, numbered without gaps, so that planners can use them as indices.

use std::collections::BTreeMap;

use proto::DiskId;

use crate::domain::{DomainRef, FailureDomain};
use crate::map::ClusterMap;

/// The kinds of domains that contain disks, outermost first.
pub(crate) const TIERS: [FailureDomain; 3] = [FailureDomain::Site, FailureDomain::Rack, FailureDomain::Node];
/// Places in [`TIERS`].
pub(crate) const RACK: usize = 1;
pub(crate) const NODE: usize = 2;

/// The place of a kind in [`TIERS`]; `None` for disks.
pub(crate) fn tier(kind: FailureDomain) -> Option<usize> {
    TIERS.iter().position(|tier| *tier == kind)
}

/// A site, a rack or a node.
#[derive(Clone, Debug)]
pub(crate) struct Branch<'a> {
    pub(crate) name: DomainRef<'a>,
    pub(crate) tier: usize,
    /// The numbers of its disks.
    pub(crate) disks: Vec<usize>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Tree<'a> {
    /// The ids of all disks, in ascending order.
    pub(crate) ids: Vec<DiskId>,
    /// For each disk, the numbers of its site, its rack and its node.
    pub(crate) paths: Vec<[usize; 3]>,
    pub(crate) domains: Vec<Branch<'a>>,
}

impl<'a> Tree<'a> {
    pub(crate) fn new(map: &'a ClusterMap) -> Self {
        let mut tree = Self::default();
        let mut numbers = BTreeMap::new();
        for (disk, node) in map.disks().keys().filter_map(|id| map.disk_and_node(*id)) {
            tree.paths.push(std::array::from_fn(|tier| {
                let name = DomainRef::of(TIERS[tier], disk, node);
                let number = *numbers.entry(name).or_insert_with(|| {
                    tree.domains.push(Branch { name, tier, disks: Vec::new() });
                    tree.domains.len() - 1
                });
                tree.domains[number].disks.push(tree.ids.len());
                number
            }));
            tree.ids.push(disk.id);
        }
        tree
    }

    /// The number of a disk. Ids are given out one after another, so the first guess is mostly right.
    pub(crate) fn find(&self, id: DiskId) -> Option<usize> {
        let guess = (id.0 as usize).wrapping_sub(1);
        if self.ids.get(guess) == Some(&id) { Some(guess) } else { self.ids.binary_search(&id).ok() }
    }

    /// The domains of one tier, with their numbers.
    pub(crate) fn of_tier(&self, tier: usize) -> impl Iterator<Item = (usize, &Branch<'a>)> {
        self.domains.iter().enumerate().filter(move |(_, domain)| domain.tier == tier)
    }
}
