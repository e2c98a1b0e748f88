//! A slot that may move, and the choice of the disk that takes it.

use proto::SlotIndex;

use crate::domain::FailureDomain;
use crate::group::{Group, slot_indices};
use crate::profile::Profile;

use super::disks::{DiskTable, PlanDisk};
use super::rule::{Rule, Spread};
use super::targets::Targets;

/// Most nodes that are checked for one slot.
const NODES_MAX: usize = 128;
/// Of these, most nodes that may take the slot. The node with the fewest slots of the group takes it.
const FITTING_MAX: usize = 8;

/// Why slots stayed on disks above the mean.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unmoved {
    /// Slots whose group may have no slot on any disk that takes slots.
    pub(super) by_policy: usize,
    /// Slots that would bring too many bytes.
    pub(super) by_size: usize,
}

/// One pass over the disks that give slots.
pub(super) struct Sweep {
    pub(super) rule: Rule,
    pub(super) spread: Spread,
    pub(super) targets: Targets,
}

/// A slot that may move; see the module.
pub(super) struct Offer<'a> {
    pub(super) group: &'a Group,
    pub(super) profile: &'a Profile,
    /// The numbers of the disks of the group's slots.
    pub(super) slot_disks: Vec<usize>,
    pub(super) slot: SlotIndex,
    pub(super) from: usize,
    pub(super) load: u64,
}

impl Offer<'_> {
    /// Finds the disk that takes the slot.
    pub(super) fn target(&self, disks: &DiskTable, sweep: &Sweep) -> Result<usize, Unmoved> {
        let by_policy = Unmoved { by_policy: 1, by_size: 0 };
        let kind = self.profile.failure_domain();
        if !sweep.targets.any_in(kind, |domain| self.is_legal(disks, kind, domain)) {
            return Err(by_policy);
        }
        let from = disks.get(self.from).ok_or(by_policy)?;
        let left = self.others(disks, |other| other.node == from.node);
        let mut best: Option<((usize, usize), usize)> = None;
        let mut legal = 0;
        for node in sweep.targets.nodes().take(NODES_MAX) {
            let first = sweep.targets.disks_of(node).next().and_then(|at| disks.get(at));
            let Some(disk) = first else { continue };
            let on_node = self.others(disks, |other| other.node == node);
            let is_legal = disk.domain(kind).is_none_or(|domain| self.is_legal(disks, kind, domain));
            if !is_legal || !sweep.spread.allows(left, on_node) {
                continue;
            }
            legal += 1;
            let crowd = (on_node, self.others(disks, |other| other.rack == disk.rack));
            if best.is_none_or(|(fewest, _)| crowd < fewest) {
                let to = sweep.targets.disks_of(node).find(|to| self.can_go_to(disks, sweep, *to));
                best = to.map(|to| (crowd, to)).or(best);
            }
            if legal >= FITTING_MAX || best.is_some_and(|(fewest, _)| fewest == (0, 0)) {
                break;
            }
        }
        best.map(|(_, to)| to).ok_or(if legal == 0 {
            by_policy
        } else {
            Unmoved { by_policy: 0, by_size: 1 }
        })
    }

    fn can_go_to(&self, disks: &DiskTable, sweep: &Sweep, to: usize) -> bool {
        let (Some(from), Some(loaded)) = (disks.load_of(self.from), disks.load_of(to)) else { return false };
        let is_used = self.slot_disks.contains(&to)
            || self.group.slots.iter().any(|slot| slot.source() == Some(loaded.disk.id));
        !is_used && sweep.rule.fits(from, loaded, self.load)
    }

    /// The policy of [`apply_move`](crate::apply_move): the number of slots above the limits must not rise.
    fn is_legal(&self, disks: &DiskTable, kind: FailureDomain, domain: usize) -> bool {
        let at_most = self.profile.losses_max();
        let left = disks.get(self.from).and_then(|disk| disk.domain(kind));
        let others = |domain: Option<usize>| self.others(disks, |other| other.domain(kind) == domain);
        left == Some(domain) || others(Some(domain)) < at_most || others(left) >= at_most
    }

    /// Number of other slots of the group on disks for which `holds` is true.
    fn others(&self, disks: &DiskTable, holds: impl Fn(&PlanDisk) -> bool) -> usize {
        let others = slot_indices().zip(&self.slot_disks).filter(|(index, _)| *index != self.slot);
        others.filter_map(|(_, at)| disks.get(*at)).filter(|other| holds(other)).count()
    }
}
