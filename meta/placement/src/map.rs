//! The cluster map.

use std::collections::BTreeMap;

use proto::{DiskId, DiskUuid, GroupId, InvalidInput, NodeId, ProfileId, wire};

use crate::domain::{DomainRef, FailureDomain};
use crate::group::Group;
use crate::profile::Profile;
use crate::revisions::Revisions;
use crate::topology::{AdminState, Disk, Health, Node};
use crate::usage::{DiskUse, NodeUse, Writable, count};

/// Nodes, disks, profiles and groups, and the indexes over them.
///
/// Rows are added with the four `put_` methods, which insert or replace. The rows to which a row refers must exist first: a
/// disk's node, and a group's disks and profile. Only profiles are ever removed, with their groups. The answers of the map depend on the rows alone, never
/// on the order in which they were added.
///
/// A change of a group costs time logarithmic in the size of the map. A change of a disk's health or duty also visits each group
/// on the disk.
#[derive(Clone, Debug, Default)]
pub struct ClusterMap {
    version: u64,
    nodes: BTreeMap<NodeId, Node>,
    disks: BTreeMap<DiskId, Disk>,
    profiles: BTreeMap<ProfileId, Profile>,
    groups: BTreeMap<GroupId, Group>,
    by_uuid: BTreeMap<DiskUuid, DiskId>,
    node_use: BTreeMap<NodeId, NodeUse>,
    disk_use: BTreeMap<DiskId, DiskUse>,
    writable: BTreeMap<ProfileId, Writable>,
    revisions: Revisions,
}

impl ClusterMap {
    /// A map without rows, version 0.
    pub fn new() -> Self {
        Self::default()
    }

    /// The version. The owner of the map raises it with every change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Sets the version. The map itself never changes it.
    pub fn set_version(&mut self, version: u64) {
        self.version = version;
    }

    /// Forgets which rows have changed in which version, as is right for a map that was just loaded.
    pub fn forget_changes(&mut self) {
        self.revisions = Revisions { known_after: self.version, ..Revisions::default() };
    }

    /// All nodes by id.
    pub fn nodes(&self) -> &BTreeMap<NodeId, Node> {
        &self.nodes
    }

    /// All disks by id.
    pub fn disks(&self) -> &BTreeMap<DiskId, Disk> {
        &self.disks
    }

    /// All profiles by id.
    pub fn profiles(&self) -> &BTreeMap<ProfileId, Profile> {
        &self.profiles
    }

    /// All groups by id.
    pub fn groups(&self) -> &BTreeMap<GroupId, Group> {
        &self.groups
    }

    /// The disk with this identity in its superblock.
    pub fn disk_by_uuid(&self, uuid: DiskUuid) -> Option<&Disk> {
        self.by_uuid.get(&uuid).and_then(|id| self.disks.get(id))
    }

    /// The disks of a node, by id.
    pub fn disks_of(&self, node: NodeId) -> impl Iterator<Item = &Disk> {
        let ids = self.node_use.get(&node).into_iter().flat_map(|node| &node.disks);
        ids.filter_map(|id| self.disks.get(id))
    }

    /// The groups with a slot, or the source of a move, on a disk, by id.
    pub fn groups_on(&self, disk: DiskId) -> impl Iterator<Item = &Group> {
        let ids = self.disk_use.get(&disk).into_iter().flat_map(|disk| &disk.groups);
        ids.filter_map(|id| self.groups.get(id))
    }

    /// Slots of all profiles on a disk; sources of moves do not count.
    pub fn slots_on(&self, disk: DiskId) -> u64 {
        self.disk_use.get(&disk).map_or(0, |disk| disk.slots.values().copied().map(u64::from).sum())
    }

    /// Slots of one profile on a disk.
    pub fn profile_slots_on(&self, profile: ProfileId, disk: DiskId) -> u64 {
        self.disk_use.get(&disk).and_then(|disk| disk.slots.get(&profile)).copied().map_or(0, u64::from)
    }

    /// The worse of the disk's health and its node's health. A disk that the map does not know is down.
    pub fn disk_health(&self, disk: DiskId) -> Health {
        self.disk_and_node(disk).map_or(Health::Down, |(disk, node)| disk.health.max(node.health))
    }

    /// Inserts or replaces a node.
    pub fn put_node(&mut self, node: Node) {
        let id = node.id;
        let before = self.nodes.insert(id, node);
        if before.as_ref() != self.nodes.get(&id) {
            self.recount(id);
            let disks: Vec<DiskId> = self.disks_of(id).map(|disk| disk.id).collect();
            disks.into_iter().for_each(|disk| self.file_groups_on(disk));
        }
    }

    /// Inserts or replaces a disk.
    ///
    /// # Errors
    ///
    /// When the disk's id is 0, its node is unknown, or another disk has its uuid. Then nothing is changed.
    pub fn put_disk(&mut self, disk: Disk) -> Result<(), InvalidInput> {
        let id = disk.id;
        let bad = |rule: String| Err(InvalidInput::new(format!("disk {id}: {rule}")));
        if id.0 == 0 {
            return bad("0 stands for no disk and cannot be an id".into());
        }
        if !self.nodes.contains_key(&disk.node) {
            return bad(format!("its node {} is unknown; register the node first", disk.node));
        }
        if let Some(other) = self.by_uuid.get(&disk.uuid).filter(|other| **other != id) {
            return bad(format!("disk {other} has the same uuid {}", disk.uuid));
        }
        let (node, uuid) = (disk.node, disk.uuid);
        if let Some(before) = self.disks.insert(id, disk) {
            self.by_uuid.remove(&before.uuid);
            if before.node != node {
                self.node_use.entry(before.node).or_default().disks.remove(&id);
                self.recount(before.node);
                self.revisions.known_after = self.next_version();
            }
        }
        self.by_uuid.insert(uuid, id);
        self.node_use.entry(node).or_default().disks.insert(id);
        self.recount(node);
        self.file_groups_on(id);
        Ok(())
    }

    /// Inserts or replaces a profile.
    ///
    /// # Errors
    ///
    /// When another profile has its name, when it would change the code of an existing profile (whose data could not be read any
    /// more), or when its small objects use a profile that does not replicate. Then nothing is changed.
    pub fn put_profile(&mut self, profile: Profile) -> Result<(), InvalidInput> {
        let bad = |rule: String| Err(InvalidInput::new(format!("profile {}: {rule}", profile.name())));
        if let Some(other) = self.profile_named(profile.name().as_str())
            && other.id() != profile.id()
        {
            return bad(format!("profile {} has the same name", other.id()));
        }
        if self.profiles.get(&profile.id()).is_some_and(|before| !before.same_code(&profile)) {
            return bad("the code and shard_bytes of a profile cannot be changed; make a new one".into());
        }
        let small = profile.small().and_then(|small| self.profiles.get(&small.profile));
        if let Some(small) = small.filter(|small| small.k() != 1) {
            return bad(format!(
                "small objects go to {}, which has k = {}; expected 1",
                small.name(),
                small.k()
            ));
        }
        self.profiles.insert(profile.id(), profile);
        Ok(())
    }

    /// Whether the storage nodes stand at more than one site. A node whose disks are all retired does not count.
    pub fn has_several_sites(&self) -> bool {
        let is_present = |node: &&Node| self.disks_of(node.id).any(|disk| disk.duty != AdminState::Retired);
        let mut sites = self.nodes().values().filter(is_present).map(|node| &node.site);
        sites.next().is_some_and(|first| sites.any(|site| site != first))
    }

    /// Inserts or replaces a group. This does not check the failure-domain policy.
    ///
    /// # Errors
    ///
    /// When its profile or one of its disks is unknown, when it does not have exactly `k + m` slots on different disks, when it
    /// changes the profile, when the epoch falls, or when a slot's disk changes and the epoch does not rise. Then nothing is
    /// changed.
    pub fn put_group(&mut self, group: Group) -> Result<(), InvalidInput> {
        self.check_row(&group).map_err(|rule| InvalidInput::new(format!("group {}: {rule}", group.id)))?;
        let id = group.id;
        if let Some(before) = self.groups.remove(&id) {
            for disk in before.disks() {
                self.disk_use.entry(disk).or_default().groups.remove(&id);
                if let Some(node) = self.node_of(disk).filter(|_| group.disks().all(|stays| stays != disk)) {
                    self.revisions.left.insert((node, id), self.next_version());
                }
            }
            self.count_slots(&before, false);
        }
        group.disks().for_each(|disk| {
            self.disk_use.entry(disk).or_default().groups.insert(id);
        });
        self.count_slots(&group, true);
        self.groups.insert(id, group);
        self.file_group(id);
        Ok(())
    }

    /// Removes a profile and its groups.
    pub fn remove_profile(&mut self, id: ProfileId) {
        let groups = Vec::from_iter(self.groups.values().filter(|group| group.profile == id).cloned());
        for group in groups {
            for disk in group.disks() {
                self.disk_use.entry(disk).or_default().groups.remove(&group.id);
            }
            self.count_slots(&group, false);
            self.groups.remove(&group.id);
        }
        self.profiles.remove(&id);
        self.writable.remove(&id);
        // Each node fetches its whole map again.
        self.revisions = Revisions { known_after: self.next_version(), ..Revisions::default() };
    }

    /// The profile with this name.
    pub fn profile_named(&self, name: &str) -> Option<&Profile> {
        self.profiles.values().find(|profile| profile.name().as_str() == name)
    }

    pub(crate) fn revisions(&self) -> &Revisions {
        &self.revisions
    }

    /// The earliest version that has the change which is being made.
    fn next_version(&self) -> u64 {
        self.version.saturating_add(1)
    }

    pub(crate) fn node_of(&self, disk: DiskId) -> Option<NodeId> {
        self.disks.get(&disk).map(|disk| disk.node)
    }

    pub(crate) fn disk_and_node(&self, disk: DiskId) -> Option<(&Disk, &Node)> {
        let disk = self.disks.get(&disk)?;
        Some((disk, self.nodes.get(&disk.node)?))
    }

    pub(crate) fn domain_ref(&self, kind: FailureDomain, disk: DiskId) -> Option<DomainRef<'_>> {
        self.disk_and_node(disk).map(|(disk, node)| DomainRef::of(kind, disk, node))
    }

    /// The disk's duty. A disk that the map does not know is retired.
    pub fn disk_duty(&self, disk: DiskId) -> AdminState {
        self.disks.get(&disk).map_or(AdminState::Retired, |disk| disk.duty)
    }

    /// Whether the disk may take a slot: it is up, in service and has a capacity.
    pub fn is_usable(&self, disk: &Disk) -> bool {
        disk.capacity_bytes > 0
            && disk.duty == AdminState::InService
            && self.disk_health(disk.id) == Health::Up
    }

    /// Whether the disk is down, failed or retired. A suspect disk may still answer.
    pub fn is_unavailable(&self, disk: DiskId) -> bool {
        self.disk_health(disk) == Health::Down || self.disk_duty(disk).is_given_up()
    }

    /// Whether new data may be written to the disk's slots.
    pub(crate) fn is_writable(&self, disk: DiskId) -> bool {
        self.disk_health(disk) == Health::Up && !self.disk_duty(disk).is_given_up()
    }

    pub(crate) fn node_use(&self, node: NodeId) -> Option<&NodeUse> {
        self.node_use.get(&node)
    }

    pub(crate) fn writable(&self, profile: ProfileId) -> Option<&Writable> {
        self.writable.get(&profile)
    }

    fn check_row(&self, group: &Group) -> Result<(), String> {
        let Some(profile) = self.profiles.get(&group.profile) else {
            return Err(format!("its profile {} is unknown", group.profile));
        };
        if group.slots.len() != profile.slots() {
            let (found, wanted) = (group.slots.len(), profile.slots());
            return Err(format!("has {found} slots; profile {} wants {wanted}", profile.name()));
        }
        if let Some(disk) = group.disks().find(|disk| !self.disks.contains_key(disk)) {
            return Err(format!("its disk {disk} is unknown"));
        }
        let mut disks: Vec<DiskId> = group.slots.iter().map(|slot| slot.disk).collect();
        disks.sort_unstable();
        if let Some(pair) = disks.windows(2).find(|pair| pair.first() == pair.last()) {
            return Err(format!("has two slots on one disk: {pair:?}"));
        }
        self.groups.get(&group.id).map_or(Ok(()), |before| check_succession(before, group))
    }

    fn count_slots(&mut self, group: &Group, up: bool) {
        for slot in &group.slots {
            count(&mut self.disk_use.entry(slot.disk).or_default().slots, group.profile, up);
            let Some(disk) = self.disks.get(&slot.disk) else { continue };
            if self.is_usable(disk) {
                let node = disk.node;
                let slots = self.node_use.entry(node).or_default().slots.entry(group.profile).or_default();
                *slots = if up { slots.saturating_add(1) } else { slots.saturating_sub(1) };
            }
        }
    }

    /// Computes the totals of a node from its disks.
    fn recount(&mut self, node: NodeId) {
        let mut totals = NodeUse::default();
        for disk in self.disks_of(node).filter(|disk| self.is_usable(disk)) {
            totals.usable += 1;
            totals.capacity = totals.capacity.saturating_add(disk.capacity_bytes.into());
            for (profile, slots) in self.disk_use.get(&disk.id).into_iter().flat_map(|disk| &disk.slots) {
                *totals.slots.entry(*profile).or_default() += u64::from(*slots);
            }
        }
        let entry = self.node_use.entry(node).or_default();
        totals.disks = std::mem::take(&mut entry.disks);
        *entry = totals;
    }

    fn file_groups_on(&mut self, disk: DiskId) {
        let groups: Vec<GroupId> = self.groups_on(disk).map(|group| group.id).collect();
        groups.into_iter().for_each(|group| self.file_group(group));
    }

    fn file_group(&mut self, id: GroupId) {
        self.revisions.changed.insert(id, self.next_version());
        let Some(group) = self.groups.get(&id) else { return };
        let writable = group.slots.iter().all(|slot| self.is_writable(slot.disk));
        let leaves = group.slots.iter().any(|slot| self.disk_duty(slot.disk) != AdminState::InService);
        self.writable.entry(group.profile).or_default().file(group, writable, leaves);
    }
}

/// Checks a change of an existing group.
fn check_succession(before: &Group, after: &Group) -> Result<(), String> {
    if before.profile != after.profile {
        return Err(format!("cannot go from profile {} to {}", before.profile, after.profile));
    }
    if after.epoch < before.epoch {
        return Err(format!("the epoch would fall from {} to {}", before.epoch, after.epoch));
    }
    let moved = before.slots.iter().zip(&after.slots).any(|(before, after)| before.disk != after.disk);
    if moved && after.epoch == before.epoch {
        return Err(format!("a slot moved, but the epoch is still {}", after.epoch));
    }
    Ok(())
}

impl TryFrom<wire::Map> for ClusterMap {
    type Error = InvalidInput;

    fn try_from(wire: wire::Map) -> Result<Self, InvalidInput> {
        let mut map = Self { version: wire.version, ..Self::default() };
        for node in wire.nodes {
            map.put_node(node.try_into()?);
        }
        for disk in wire.disks {
            map.put_disk(disk.try_into()?)?;
        }
        for profile in wire.profiles {
            map.put_profile(profile.try_into()?)?;
        }
        for group in wire.groups {
            map.put_group(group.try_into()?)?;
        }
        map.forget_changes();
        Ok(map)
    }
}

impl From<&ClusterMap> for wire::Map {
    fn from(map: &ClusterMap) -> Self {
        Self {
            version: map.version,
            nodes: map.nodes.values().map(Into::into).collect(),
            disks: map.disks.values().map(Into::into).collect(),
            profiles: map.profiles.values().map(Into::into).collect(),
            groups: map.groups.values().map(Into::into).collect(),
        }
    }
}
