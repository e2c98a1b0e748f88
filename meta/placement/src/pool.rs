//! The rule that chooses one disk. `docs/internals/placement.md` specifies it bit by bit. A change of this rule is a change of that page,
//! of its vectors, and of the choice on which servers of different versions must agree.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use proto::{DiskId, GroupId, Label, NodeId, ProfileId};

use crate::domain::FailureDomain;
use crate::hash::{Purpose, rank};
use crate::map::ClusterMap;
use crate::profile::Profile;
use crate::shares::{Bounds, Shares};
use crate::tree::Tree;

/// Slots per byte of capacity, as a fraction that is never divided. So there are no floats, and nothing is rounded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) slots: u64,
    pub(crate) capacity: u128,
}

impl Load {
    /// Compares both loads after one more slot on each. Returns true when this load is then the lower one.
    fn takes_before(self, other: Self) -> bool {
        self.next().saturating_mul(other.capacity) < other.next().saturating_mul(self.capacity)
    }

    /// Whether this load, as it is, is at most the load of `lowest` after one more slot.
    fn is_near(self, lowest: Self) -> bool {
        u128::from(self.slots).saturating_mul(lowest.capacity) <= lowest.next().saturating_mul(self.capacity)
    }

    fn next(self) -> u128 {
        u128::from(self.slots) + 1
    }

    /// Compares the present loads, the emptier first.
    pub(crate) fn compare(self, other: Self) -> Ordering {
        let left = u128::from(self.slots).saturating_mul(other.capacity);
        left.cmp(&u128::from(other.slots).saturating_mul(self.capacity))
    }
}

/// The load that is lowest after one more slot.
fn lowest(loads: impl Iterator<Item = Load>) -> Option<Load> {
    loads.reduce(|best, load| if load.takes_before(best) { load } else { best })
}

/// The rule that a choice must keep.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    /// At most `at_most` slots of the group may be in one domain of this kind. A disk never takes two slots.
    pub(crate) domain: FailureDomain,
    /// See `domain`.
    pub(crate) at_most: usize,
    /// Among equal nodes, prefer those in racks with the fewest slots of the group.
    pub(crate) even_racks: bool,
    /// Allow only the domain of this disk, whatever `at_most` says.
    pub(crate) beside: Option<DiskId>,
}

struct PoolDisk {
    id: DiskId,
    load: Load,
}

struct PoolNode {
    id: NodeId,
    rack: usize,
    site: usize,
    usable: usize,
    load: Load,
    /// The usable disks, listed when they are first needed.
    disks: Option<Vec<PoolDisk>>,
    /// The bounds of its site, its rack and itself, in a pool with shares.
    bounds: Option<[Bounds; 3]>,
}

/// The loads of one profile on all nodes. They are kept up to date while slots are assigned.
pub(crate) struct Pool<'a> {
    pub(crate) map: &'a ClusterMap,
    profile: ProfileId,
    nodes: Vec<PoolNode>,
    racks: usize,
    sites: usize,
}

/// A group that is being formed, with the number of its slots in each domain.
pub(crate) struct Draft {
    group: GroupId,
    taken: Vec<DiskId>,
    on_node: Vec<usize>,
    in_rack: Vec<usize>,
    in_site: Vec<usize>,
    usable_taken: Vec<usize>,
}

/// The number of `key`. Keys are numbered in the order of their first appearance.
fn numbered<K: Ord>(seen: &mut BTreeMap<K, usize>, key: K) -> usize {
    let next = seen.len();
    *seen.entry(key).or_insert(next)
}

impl<'a> Pool<'a> {
    /// The pool for the present map. This visits each node, but not each disk.
    pub(crate) fn new(map: &'a ClusterMap, profile: ProfileId) -> Self {
        let (mut racks, mut sites) = (BTreeMap::<(&Label, &Label), usize>::new(), BTreeMap::new());
        let nodes = map.nodes().values().map(|node| {
            let totals = map.node_use(node.id);
            let slots = totals.and_then(|totals| totals.slots.get(&profile)).copied().unwrap_or_default();
            PoolNode {
                id: node.id,
                rack: numbered(&mut racks, (&node.site, &node.rack)),
                site: numbered(&mut sites, &node.site),
                usable: totals.map_or(0, |totals| totals.usable),
                load: Load { slots, capacity: totals.map_or(0, |totals| totals.capacity) },
                disks: None,
                bounds: None,
            }
        });
        let nodes = nodes.collect();
        Self { map, profile, nodes, racks: racks.len(), sites: sites.len() }
    }

    /// Like [`new`](Self::new), for groups that keep the [shares](crate::shares) of their profile. The share of each disk then stands
    /// for its capacity. This visits each disk.
    pub(crate) fn with_shares(map: &'a ClusterMap, profile: &Profile) -> Self {
        let mut pool = Self::new(map, profile.id());
        let tree = Tree::new(map);
        let sizes = Vec::from_iter(
            map.disks().values().map(|disk| if map.is_usable(disk) { disk.capacity_bytes } else { 0 }),
        );
        let Some(shares) = Shares::new(&tree, &sizes, profile, profile.failure_domain()) else { return pool };
        pool.nodes.iter_mut().for_each(|node| node.load.capacity = 0);
        for (at, id) in tree.ids.iter().copied().enumerate().filter(|(at, _)| sizes[*at] > 0) {
            let Some(node) = pool.node_of(id).and_then(|node| pool.nodes.get_mut(node)) else { continue };
            let load = Load { capacity: shares.disks[at].max(1).into(), ..disk_load(map, profile.id(), id) };
            node.load.capacity += load.capacity;
            node.bounds = Some(tree.paths[at].map(|domain| shares.bounds[domain]));
            node.disks.get_or_insert_default().push(PoolDisk { id, load });
        }
        pool
    }

    /// A draft of `group` that has slots on `kept`, and may not use the disks `barred`.
    pub(crate) fn draft(&self, group: GroupId, kept: &[DiskId], barred: &[DiskId]) -> Draft {
        let mut draft = Draft {
            group,
            taken: Vec::new(),
            on_node: vec![0; self.nodes.len()],
            in_rack: vec![0; self.racks],
            in_site: vec![0; self.sites],
            usable_taken: vec![0; self.nodes.len()],
        };
        kept.iter().for_each(|disk| self.add(&mut draft, *disk, true));
        barred.iter().for_each(|disk| self.add(&mut draft, *disk, false));
        draft
    }

    /// Chooses one more disk for the draft; `None` when no disk may take a slot.
    pub(crate) fn pick(&mut self, draft: &mut Draft, rule: Rule) -> Option<DiskId> {
        let node = self.pick_node(draft, rule)?;
        let disk = self.pick_disk(draft, node)?;
        let picked = self.nodes.get_mut(node)?;
        picked.load.slots += 1;
        if let Some(disk) = picked.disks.iter_mut().flatten().find(|candidate| candidate.id == disk) {
            disk.load.slots += 1;
        }
        self.add(draft, disk, true);
        Some(disk)
    }

    fn pick_node(&self, draft: &Draft, rule: Rule) -> Option<usize> {
        let beside = rule.beside.and_then(|disk| self.node_of(disk));
        let crowding = |at: usize, node: &PoolNode| {
            if let Some(bounds) = node.bounds {
                return urgency(
                    bounds,
                    [get(&draft.in_site, node.site), get(&draft.in_rack, node.rack), get(&draft.on_node, at)],
                );
            }
            let in_rack = if rule.even_racks { get(&draft.in_rack, node.rack) } else { 0 };
            (get(&draft.on_node, at), in_rack)
        };
        // The slots of the group near the best node so far, and that node's load. There is only one pass, since this runs over
        // all nodes for every slot.
        let mut best: Option<((usize, usize), Load)> = None;
        for (at, node) in self.nodes.iter().enumerate() {
            if self.may_take(draft, rule, beside, at, node) {
                let own = crowding(at, node);
                match best {
                    Some((fewest, _)) if own > fewest => {}
                    Some((fewest, lowest)) if own == fewest && !node.load.takes_before(lowest) => {}
                    _ => best = Some((own, node.load)),
                }
            }
        }
        let (fewest, lowest) = best?;
        let nodes = self.nodes.iter().enumerate();
        nodes
            .filter(|(at, node)| node.load.is_near(lowest) && crowding(*at, node) == fewest)
            .filter(|(at, node)| self.may_take(draft, rule, beside, *at, node))
            .min_by_key(|(_, node)| (rank(Purpose::Node, draft.group, node.id.0), node.id))
            .map(|(at, _)| at)
    }

    fn may_take(&self, draft: &Draft, rule: Rule, beside: Option<usize>, at: usize, node: &PoolNode) -> bool {
        if node.usable <= get(&draft.usable_taken, at) {
            return false;
        }
        if rule.beside.is_some() {
            return beside.is_some_and(|beside| self.same_domain(rule.domain, beside, at));
        }
        let slots = match rule.domain {
            // `pick_disk` ensures that a disk takes only one slot.
            FailureDomain::Disk => return true,
            FailureDomain::Node => get(&draft.on_node, at),
            FailureDomain::Rack => get(&draft.in_rack, node.rack),
            FailureDomain::Site => get(&draft.in_site, node.site),
        };
        slots < rule.at_most
    }

    fn same_domain(&self, kind: FailureDomain, a: usize, b: usize) -> bool {
        let (Some(left), Some(right)) = (self.nodes.get(a), self.nodes.get(b)) else { return false };
        match kind {
            FailureDomain::Disk => true,
            FailureDomain::Node => a == b,
            FailureDomain::Rack => left.rack == right.rack,
            FailureDomain::Site => left.site == right.site,
        }
    }

    fn pick_disk(&mut self, draft: &Draft, node: usize) -> Option<DiskId> {
        let (map, profile) = (self.map, self.profile);
        let node = self.nodes.get_mut(node)?;
        let disks = node.disks.get_or_insert_with(|| {
            let usable = map.disks_of(node.id).filter(|disk| map.is_usable(disk));
            usable.map(|disk| PoolDisk { id: disk.id, load: disk_load(map, profile, disk.id) }).collect()
        });
        let free = || disks.iter().filter(|disk| !draft.taken.contains(&disk.id));
        let lowest = lowest(free().map(|disk| disk.load))?;
        free()
            .filter(|disk| disk.load.is_near(lowest))
            .min_by_key(|disk| (rank(Purpose::Disk, draft.group, disk.id.0), disk.id))
            .map(|disk| disk.id)
    }

    fn node_of(&self, disk: DiskId) -> Option<usize> {
        let node = self.map.disks().get(&disk)?.node;
        self.nodes.binary_search_by_key(&node, |node| node.id).ok()
    }

    fn add(&self, draft: &mut Draft, disk: DiskId, slot: bool) {
        if draft.taken.contains(&disk) && !slot {
            return;
        }
        let known = draft.taken.contains(&disk);
        draft.taken.push(disk);
        let Some(at) = self.node_of(disk) else { return };
        let Some(node) = self.nodes.get(at) else { return };
        if !known && self.map.disks().get(&disk).is_some_and(|disk| self.map.is_usable(disk)) {
            bump(&mut draft.usable_taken, at);
        }
        if slot {
            bump(&mut draft.on_node, at);
            bump(&mut draft.in_rack, node.rack);
            bump(&mut draft.in_site, node.site);
        }
    }
}

impl Draft {
    /// Slots of the group on the node of `disk`.
    pub(crate) fn slots_beside(&self, pool: &Pool<'_>, disk: DiskId) -> usize {
        pool.node_of(disk).map_or(0, |at| get(&self.on_node, at))
    }
}

/// The order of nodes whose site, rack and own disks have these slots: first those with the fewest domains that have enough slots,
/// then those with the innermost domain that lacks slots.
fn urgency(bounds: [Bounds; 3], slots: [usize; 3]) -> (usize, usize) {
    let crowding = bounds
        .iter()
        .zip(slots)
        .map(|(bounds, slots)| bounds.crowding(i8::try_from(slots).unwrap_or_default()));
    (crowding.clone().filter(|harm| *harm > 0).count(), crowding.rev().take_while(|harm| *harm >= 0).count())
}

/// The load of one disk. An unknown disk or one without capacity counts as one byte, so that loads always have a total order.
pub(crate) fn disk_load(map: &ClusterMap, profile: ProfileId, disk: DiskId) -> Load {
    let capacity = map.disks().get(&disk).map_or(0, |disk| disk.capacity_bytes);
    Load { slots: map.profile_slots_on(profile, disk), capacity: u128::from(capacity.max(1)) }
}

fn get(counts: &[usize], at: usize) -> usize {
    counts.get(at).copied().unwrap_or_default()
}

fn bump(counts: &mut [usize], at: usize) {
    if let Some(count) = counts.get_mut(at) {
        *count += 1;
    }
}
