//! Where the bytes are: nodes, disks, placement groups and extents, and the work that keeps them whole.
//!
//! This layer knows no tenant and no object. So a repair or a move cannot depend on them, and cannot change them.
//!
//! | module | subject |
//! | --- | --- |
//! | [`register`], [`topology`], [`admin_state`] | nodes and disks, their health, and whether they are in service |
//! | [`maintenance`], [`disk_history`] | announced absences, and signs of wear |
//! | [`profiles`], [`groups`], [`moves`] | erasure codes, their groups, and the moves of slots |
//! | [`extents`], [`group_bytes`] | the extents in each group, and their way to the garbage |
//! | [`forwarding`], [`swaps`] | the new extents that a recoding has put in the place of old ones |
//! | [`work`] | the repairs, moves and drops that nodes take, and their reports |
//! | [`tasks`] | long-running work with its progress |
//! | [`maps`] | the pages of the map for operators and nodes |

pub(crate) mod admin_state;
pub(crate) mod disk_history;
pub(crate) mod extents;
pub mod forwarding;
pub(crate) mod group_bytes;
pub(crate) mod groups;
pub mod maintenance;
pub mod maps;
pub(crate) mod moves;
pub(crate) mod profiles;
pub(crate) mod register;
pub mod swaps;
pub mod tasks;
pub(crate) mod topology;
pub mod work;

use std::collections::{BTreeMap, BTreeSet};

use env::{KvRead, StorageError};
use placement::{ClusterMap, Group};
use proto::{DiskId, ErrorCode, GroupId, NodeId, wire};

use crate::db::cow::CopyOnWrite;
use crate::db::error::{Result, corrupt, refuse};
use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row, load_rows};
use crate::globals::GlobalLayer;
use crate::map::group_bytes::GroupBytes;
use crate::map::tasks::Tasks;
use crate::map::work::index::WorkIndex;

/// The cluster map with the work on it, and the layer below.
#[derive(Clone, Debug, Default)]
pub struct MapLayer {
    below: GlobalLayer,
    map: CopyOnWrite<ClusterMap>,
    work: WorkIndex,
    tasks: CopyOnWrite<Tasks>,
    group_bytes: GroupBytes,
    /// The part of `group_bytes` that a recoding has replaced and not released yet.
    replaced_bytes: GroupBytes,
    disk_histories: CopyOnWrite<BTreeMap<DiskId, wire::DiskHistory>>,
}

stands_on!(MapLayer, GlobalLayer);

pub(crate) fn known_node(state: &MapLayer, node: NodeId) -> Result<()> {
    state.require_bootstrapped()?;
    if state.map().nodes().contains_key(&node) {
        return Ok(());
    }
    Err(refuse(ErrorCode::StaleNode, format!("node {node} is not registered: register it first")))
}

pub(crate) fn wrong_map(error: proto::InvalidInput) -> StorageError {
    corrupt("the map contradicts itself").because(error)
}

impl MapLayer {
    /// Reads the memory of this layer, and of those below it.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut layer = Self { below: GlobalLayer::load(kv)?, ..Self::default() };
        layer.load_map(kv)?;
        layer.load_work(kv)?;
        *layer.disk_histories = disk_history::load(kv)?;
        *layer.tasks = Tasks::load(kv)?;
        layer.group_bytes = group_bytes::load(kv, layer.totals.group_bytes_kept)?;
        layer.replaced_bytes = swaps::load_replaced_bytes(kv)?;
        Ok(layer)
    }

    pub(crate) fn load_map(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        let map = &mut self.map;
        load_rows::<wire::Node, _>(kv, t::NODES, |node| {
            map.put_node(node.try_into()?);
            Ok(())
        })?;
        load_rows::<wire::Disk, _>(kv, t::DISKS, |disk| map.put_disk(disk.try_into()?))?;
        load_rows::<wire::Profile, _>(kv, t::PROFILES, |profile| map.put_profile(profile.try_into()?))?;
        let work = &mut self.work;
        load_rows::<wire::Group, _>(kv, t::GROUPS, |group| {
            let group = Group::try_from(group)?;
            work.put_group(None, &group);
            map.put_group(group)
        })?;
        self.map.set_version(self.below.totals.map_version);
        self.map.forget_changes();
        Ok(())
    }

    pub(crate) fn load_work(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        for_each_row(kv, t::INCOMPLETE, t::whole_table(), |key, value| {
            let (group, extent) = t::extent_of(&key)?;
            let known = self.map.groups().get(&group);
            let known =
                known.ok_or_else(|| corrupt(format!("extent {extent} is in unknown group {group}")))?;
            self.work.missing(known, 0, t::mask_of(&value)?);
            Ok(())
        })?;
        for_each_row(kv, t::GARBAGE, t::whole_table(), |key, value| {
            let (group, _) = t::extent_of(&key)?;
            self.work.garbage(&key, group, &[], &decode::<wire::GarbageRow>(t::GARBAGE, value)?.slots);
            Ok(())
        })
    }

    /// The cluster map.
    pub fn map(&self) -> &ClusterMap {
        &self.map
    }

    /// The number of slots that are being rebuilt.
    pub fn slots_rebuilding(&self) -> usize {
        self.work.rebuilding()
    }

    /// The groups that are below their policy.
    pub fn groups_below_policy(&self) -> &BTreeSet<GroupId> {
        self.work.below_policy()
    }

    /// The work of each disk.
    pub fn work(&self) -> &WorkIndex {
        &self.work
    }

    /// Raises the map's version, once for a command that changed the map.
    pub(crate) fn map_changed(&mut self) {
        self.totals.map_version = self.totals.map_version.saturating_add(1);
        self.map.set_version(self.below.totals.map_version);
    }
}
