//! The disks of the map, numbered one after another, with their loads and the data that the planner needs often.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskId, Label};

use crate::domain::FailureDomain;
use crate::fill::Fill;
use crate::map::ClusterMap;

/// One disk.
#[derive(Clone, Debug)]
pub(super) struct PlanDisk {
    pub(super) id: DiskId,
    /// Numbers of the node, the rack and the site. They are not ids.
    pub(super) node: usize,
    pub(super) rack: usize,
    pub(super) site: usize,
    pub(super) capacity: u64,
    /// Whether the disk counts for the mean, and may give slots.
    pub(super) usable: bool,
    /// Whether the disk may take slots, too.
    pub(super) takes: bool,
}

/// All disks, sorted by id.
#[derive(Debug)]
pub(super) struct DiskTable {
    disks: Vec<PlanDisk>,
    nodes: usize,
    loads: Vec<u64>,
}

/// A disk with its present load.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskLoad<'a> {
    pub(super) disk: &'a PlanDisk,
    pub(super) load: u64,
}

fn numbered<K: Ord>(seen: &mut BTreeMap<K, usize>, key: K) -> usize {
    let next = seen.len();
    *seen.entry(key).or_insert(next)
}

impl DiskTable {
    /// All disks of the map, with loads of 0.
    pub(super) fn new(map: &ClusterMap, barred: &BTreeSet<DiskId>) -> Self {
        let (mut racks, mut sites) = (BTreeMap::<(&Label, &Label), usize>::new(), BTreeMap::new());
        let places = map.nodes().values().enumerate().map(|(at, node)| {
            let rack = numbered(&mut racks, (&node.site, &node.rack));
            (node.id, (at, rack, numbered(&mut sites, &node.site)))
        });
        let places: BTreeMap<_, _> = places.collect();
        let disks = map.disks().values().filter_map(|disk| {
            let (node, rack, site) = *places.get(&disk.node)?;
            let usable = map.is_usable(disk);
            let takes = usable && !barred.contains(&disk.id);
            Some(PlanDisk { id: disk.id, node, rack, site, capacity: disk.capacity_bytes, usable, takes })
        });
        let disks: Vec<PlanDisk> = disks.collect();
        Self { loads: vec![0; disks.len()], disks, nodes: places.len() }
    }

    /// Replaces the load of each disk.
    pub(super) fn set_loads(&mut self, of: impl Fn(&PlanDisk) -> u64) {
        self.loads = self.disks.iter().map(of).collect();
    }

    /// Multiplies the load of each disk by `by`.
    pub(super) fn scale_loads(&mut self, by: u64) {
        self.loads.iter_mut().for_each(|load| *load = load.saturating_mul(by));
    }

    pub(super) fn add(&mut self, at: usize, load: u64) {
        if let Some(before) = self.loads.get_mut(at) {
            *before = before.saturating_add(load);
        }
    }

    pub(super) fn take(&mut self, at: usize, load: u64) {
        if let Some(before) = self.loads.get_mut(at) {
            *before = before.saturating_sub(load);
        }
    }

    pub(super) fn nodes(&self) -> usize {
        self.nodes
    }

    pub(super) fn len(&self) -> usize {
        self.disks.len()
    }

    pub(super) fn get(&self, at: usize) -> Option<&PlanDisk> {
        self.disks.get(at)
    }

    /// The number of a disk. Ids are given out one after another, so the first guess is mostly right.
    pub(super) fn find(&self, id: DiskId) -> Option<usize> {
        let first = self.disks.first()?.id.0;
        let guess = usize::try_from(id.0.checked_sub(first)?).ok()?;
        if self.disks.get(guess).is_some_and(|disk| disk.id == id) {
            return Some(guess);
        }
        self.disks.binary_search_by_key(&id, |disk| disk.id).ok()
    }

    pub(super) fn load_of(&self, at: usize) -> Option<DiskLoad<'_>> {
        self.disks.get(at).zip(self.loads.get(at)).map(|(disk, load)| DiskLoad { disk, load: *load })
    }

    /// The usable disks, with their numbers.
    pub(super) fn usable(&self) -> impl Iterator<Item = (usize, DiskLoad<'_>)> {
        let loads = self.disks.iter().zip(&self.loads).map(|(disk, load)| DiskLoad { disk, load: *load });
        loads.enumerate().filter(|(_, loaded)| loaded.disk.usable)
    }

    /// The load of all usable disks, divided by their capacity.
    pub(super) fn mean(&self) -> Fill {
        let sum = |of: fn(DiskLoad<'_>) -> u64| self.usable().map(|(_, loaded)| u128::from(of(loaded))).sum();
        Fill::of(sum(|loaded| loaded.load), sum(|loaded| loaded.disk.capacity))
    }
}

impl DiskLoad<'_> {
    pub(super) fn fill(&self) -> Fill {
        self.disk.fill(self.load)
    }

    /// The part of the load above the level.
    pub(super) fn above(&self, level: Fill) -> u64 {
        self.load.saturating_sub(level.load(self.disk.capacity))
    }

    /// The load that is missing up to the level.
    pub(super) fn below(&self, level: Fill) -> u64 {
        level.load(self.disk.capacity).saturating_sub(self.load)
    }
}

impl PlanDisk {
    pub(super) fn fill(&self, load: u64) -> Fill {
        Fill::of(load.into(), self.capacity.into())
    }

    /// The number of the disk's domain of `kind`. `None` for the kind disk, since a group never has two slots on one disk.
    pub(super) fn domain(&self, kind: FailureDomain) -> Option<usize> {
        match kind {
            FailureDomain::Disk => None,
            FailureDomain::Node => Some(self.node),
            FailureDomain::Rack => Some(self.rack),
            FailureDomain::Site => Some(self.site),
        }
    }
}
