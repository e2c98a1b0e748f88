//! The version of the map in which each group has last changed, so that a node can fetch a difference.

use std::collections::BTreeMap;

use proto::{GroupId, NodeId};

use crate::group::Group;
use crate::map::ClusterMap;

/// The changes of a map. The memory grows with the groups and their moves, not with the versions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revisions {
    /// Changes up to this version are not known.
    pub(crate) known_after: u64,
    /// A group also changes with its disks and their nodes.
    pub(crate) changed: BTreeMap<GroupId, u64>,
    /// Groups that have left a disk of the node.
    pub(crate) left: BTreeMap<(NodeId, GroupId), u64>,
}

/// The changes of a node's groups after a version.
#[derive(Clone, Copy, Debug)]
pub struct Difference<'a> {
    map: &'a ClusterMap,
    node: NodeId,
    after: u64,
}

impl ClusterMap {
    /// The changes of the node's groups after `version`; `None` when they are not known.
    pub fn difference(&self, node: NodeId, version: u64) -> Option<Difference<'_>> {
        let is_known = (self.revisions().known_after..=self.version()).contains(&version);
        is_known.then_some(Difference { map: self, node, after: version })
    }
}

impl Difference<'_> {
    /// Whether the [placement](crate::to_placement) of the group may have changed.
    pub fn has_changed(&self, group: GroupId) -> bool {
        self.map.revisions().changed.get(&group).is_some_and(|version| *version > self.after)
    }

    /// The groups that have neither a slot nor the source of a move on the node any more.
    pub fn gone(&self) -> impl Iterator<Item = GroupId> {
        let Self { map, node, after } = *self;
        let is_here = move |group: &Group| group.disks().any(|disk| map.node_of(disk) == Some(node));
        let left = map.revisions().left.range((node, GroupId(0))..=(node, GroupId(u32::MAX)));
        let left = left.filter(move |(_, version)| **version > after).map(|((_, group), _)| *group);
        left.filter(move |group| !map.groups().get(group).is_some_and(is_here))
    }
}
