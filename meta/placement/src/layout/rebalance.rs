//! The plan of a rebalance.
//!
//! First, slots move until each group is [well spread](crate::shares). Then the fullest disk gives a slot to the emptiest disk that
//! can take one without harm to that spread, again and again. This needs no common goal, so it also evens out the disks of a rack
//! that has to stay fuller than the others. Light slots follow in the same way, by their number.
//!
//! The planner may move a slot several times. The plan has only the difference between the first places and the last ones.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::ops::RangeInclusive;

use proto::DiskId;
use serde::Serialize;

use crate::fill::{Fill, Imbalance, imbalance};
use crate::group::SlotState;
use crate::hash::{Purpose, rank};
use crate::tree::{NODE, RACK, TIERS};

use super::place::Seeker;
use super::{BYTES, Cause, GroupState, Layout, PlannedMove};

/// Slots begin to move when two disks differ by more than this. They go on to half of it, so that the next run has nothing to do.
const GOAL_PERMILLE: u32 = 30;
/// In a cluster with little data, the goal is this part of the mean, so that later writes spread, too.
const GOAL_OF_MEAN: u64 = 8;
/// Most passes through all steps. A further pass is made only if slots have moved.
const PASSES_MAX: usize = 32;

/// All moves that are needed from the present map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The moves. No slot moves twice, and each move keeps the policy in any order.
    pub moves: Vec<PlannedMove>,
    /// Bytes that are copied in all.
    pub bytes: u64,
    /// The imbalance before the moves.
    pub before: Imbalance,
    /// The imbalance after the moves.
    pub after: Imbalance,
    /// Set when disks stay outside the goal.
    pub stuck: Option<Stuck>,
}

/// How widely the groups are spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spread {
    /// Groups that could be spread more widely without any loss of capacity.
    pub crowded: u64,
    /// Groups that do not tolerate the failure of each rack together with any further disk.
    pub without_spare: u64,
}

/// Why a plan ends outside its goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Stuck {
    /// The disk that is then farthest from the mean.
    pub disk: DiskId,
    /// The reason why the disk stays there.
    pub why: StuckBy,
}

/// The reasons why a disk stays away from the mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StuckBy {
    /// The failure domains with space already have enough slots of most groups.
    FailureDomains,
    /// Most slots are so large that moving one would not help.
    SlotSize,
    /// The disk is barred from taking slots.
    Barred,
    /// The slots that could move are being rebuilt, or are moving already.
    Busy,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk {} stays outside the goal: ", self.disk)?;
        f.write_str(match self.why {
            StuckBy::FailureDomains => {
                "groups may not have more slots in the failure domains that have space; add disks to the others"
            }
            StuckBy::SlotSize => "its slots are too large for the difference that is left; more groups would help",
            StuckBy::Barred => "it takes no slots now",
            StuckBy::Busy => "slots are being rebuilt or moved; plan again when they are whole",
        })
    }
}

impl Layout<'_> {
    /// Plans a rebalance, and leaves the layout as the plan does. Disks that are not usable neither give nor take slots.
    pub fn rebalance(&mut self) -> Plan {
        let before = self.imbalance();
        let mut planner = Planner::new(self);
        for _ in 0..PASSES_MAX {
            if !planner.pass() {
                break;
            }
        }
        let stuck = planner.stuck();
        let first_places = planner.first_places;
        let moves = Vec::from_iter(
            first_places.iter().enumerate().flat_map(|(group, first)| self.moves_since(group, first)),
        );
        let bytes = moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add);
        Plan { moves, bytes, before, after: self.imbalance(), stuck }
    }

    /// The differences between the disks, by the bytes of their slots.
    pub fn imbalance(&self) -> Imbalance {
        let fills = self.usable().map(|disk| (self.tree.ids[disk], self.scales[BYTES].fills[disk]));
        imbalance(fills, self.mean(BYTES), Fill::from_permille(GOAL_PERMILLE))
    }

    /// The spread of all groups.
    pub fn spread(&self) -> Spread {
        let mut spread = Spread::default();
        for (at, group) in self.groups.iter().enumerate() {
            let counts = self.counts(at);
            let in_rack =
                group.disks.iter().map(|disk| counts[self.tree.paths[*disk][RACK]].unsigned_abs()).max();
            spread.crowded += u64::from(self.is_crowded(at, &counts));
            spread.without_spare +=
                u64::from(in_rack.map(usize::from) >= Some(self.profiles[group.profile].row.losses_max()));
        }
        spread
    }

    fn is_crowded(&self, group: usize, counts: &[i8]) -> bool {
        self.shares(self.groups[group].profile).is_some_and(|shares| {
            let mut used = self.groups[group].disks.iter().flat_map(|disk| self.tree.paths[*disk]);
            used.any(|domain| counts[domain] > shares.bounds[domain].max)
                || shares.required.iter().any(|domain| counts[*domain] < shares.bounds[*domain].min)
        })
    }

    fn mean(&self, scale: usize) -> Fill {
        Fill::of(
            self.usable().map(|disk| self.scales[scale].loads[disk]).sum(),
            self.weight_of(self.usable()),
        )
    }

    /// The fewest moves that take a group from these disks to its present ones. A slot stays in its node, rack or site if it can.
    /// So no domain has more slots on the way than at the start or at the end.
    fn moves_since(&self, group: usize, first: &[usize]) -> Vec<PlannedMove> {
        let last = &self.groups[group].disks;
        let mut leaving = Vec::from_iter((0..first.len()).filter(|slot| !last.contains(&first[*slot])));
        let mut targets = Vec::from_iter(last.iter().copied().filter(|disk| !first.contains(disk)));
        let mut moves = Vec::new();
        for depth in (0..=TIERS.len()).rev() {
            let path = |disk: usize| &self.tree.paths[disk][..depth];
            leaving.retain(|slot| {
                let near = targets.iter().position(|to| path(*to) == path(first[*slot]));
                moves.extend(
                    near.map(|near| self.describe(group, *slot, [first[*slot], targets.remove(near)])),
                );
                near.is_none()
            });
        }
        moves
    }
}

/// A group, and the index of one of its slots.
type SlotOf = (usize, usize);

struct Planner<'p, 'a> {
    layout: &'p mut Layout<'a>,
    /// The slots that may leave each disk. They are tried from the end, where those are that have moved already.
    movable: Vec<Vec<SlotOf>>,
    /// The disks of each group before the plan.
    first_places: Vec<Vec<usize>>,
    /// The fills of the emptiest and the fullest disk so far. Light slots take no disk beyond them.
    extremes: RangeInclusive<Fill>,
    moves: usize,
}

impl<'p, 'a> Planner<'p, 'a> {
    fn new(layout: &'p mut Layout<'a>) -> Self {
        let mut movable = vec![Vec::new(); layout.disks.len()];
        for (at, group) in layout.groups.iter().enumerate() {
            for (slot, disk) in group.disks.iter().enumerate() {
                if layout.disks[*disk].is_usable && group.row.slots[slot].state == SlotState::Whole {
                    movable[*disk].push((at, slot));
                }
            }
        }
        // In a random order, the slots that leave have an average size. Then the number of slots becomes even with the bytes.
        for (slots, id) in movable.iter_mut().zip(&layout.tree.ids) {
            slots.sort_by_cached_key(|(group, _)| {
                rank(Purpose::Rebalance, layout.groups[*group].row.id, id.0)
            });
        }
        let first_places = layout.groups.iter().map(|group| group.disks.clone()).collect();
        Self { layout, movable, first_places, extremes: Fill::MAX..=Fill::default(), moves: 0 }
    }

    /// Returns whether a slot has moved.
    fn pass(&mut self) -> bool {
        let before = self.moves;
        for fill in self.layout.usable().map(|disk| self.layout.scales[BYTES].fills[disk]) {
            self.extremes = fill.min(*self.extremes.start())..=fill.max(*self.extremes.end());
        }
        (0..self.layout.groups.len()).for_each(|group| self.widen(group));
        if before == 0 {
            (0..self.layout.groups.len()).for_each(|group| self.widen_again(group));
        }
        for scale in 0..self.layout.scales.len() {
            let goal = Fill::from_permille(GOAL_PERMILLE).min(self.layout.mean(scale).divided(GOAL_OF_MEAN));
            if self.even_out(scale, goal) {
                self.even_out(scale, goal.divided(2));
            }
        }
        self.moves > before
    }

    fn widen(&mut self, group: usize) {
        while let Some((slot, to)) = self.wider_place(group) {
            self.shift((group, slot), to);
        }
    }

    /// Chooses the moves of a group once more, now that the fills show the moves that the other groups need.
    fn widen_again(&mut self, group: usize) {
        let GroupState { disks, bytes, .. } = &self.layout.groups[group];
        let first = self.first_places[group].iter().copied().enumerate();
        let moved = Vec::from_iter(first.filter(|(slot, disk)| disks[*slot] != *disk));
        if !moved.is_empty() && moved.iter().all(|(_, disk)| self.layout.has_room(*disk, *bytes)) {
            moved.into_iter().for_each(|(slot, disk)| self.shift((group, slot), disk));
            self.widen(group);
        }
    }

    /// A move that spreads the group more widely: from its most crowded domain, and there from the fullest disk.
    fn wider_place(&self, group: usize) -> Option<(usize, usize)> {
        let layout = &*self.layout;
        if !layout.is_crowded(group, &layout.counts(group)) {
            return None;
        }
        let fills = &layout.scales[layout.scale_of(group).0].fills;
        let mut seekers = Vec::from_iter(
            (0..layout.groups[group].disks.len()).map(|slot| (slot, layout.seeker(group, slot))),
        );
        seekers.sort_by_cached_key(|(_, seeker)| Reverse((seeker.crowding(seeker.from), fills[seeker.from])));
        seekers.iter().filter(|(slot, seeker)| self.movable[seeker.from].contains(&(group, *slot))).find_map(
            |(slot, seeker)| {
                let to = seeker.choose(&[], Cause::Drain(None))?;
                (seeker.crowding(to) < seeker.crowding(seeker.from)).then_some((*slot, to))
            },
        )
    }

    /// Moves slots between disks that differ by more than `gap`, from the fullest disk first. Returns whether a slot has moved.
    fn even_out(&mut self, scale: usize, gap: Fill) -> bool {
        let before = self.moves;
        let entry = |layout: &Layout<'_>, disk: usize| (layout.scales[scale].fills[disk], disk);
        let mut givers = BinaryHeap::from_iter(self.layout.usable().map(|disk| entry(self.layout, disk)));
        while let Some(giver @ (fill, from)) = givers.pop() {
            if giver == entry(self.layout, from)
                && let Some((slot, to)) = self.emptiest_taker(scale, from, fill.minus(gap))
            {
                self.shift(slot, to);
                givers.extend([from, to].map(|disk| entry(self.layout, disk)));
            }
        }
        self.moves > before
    }

    /// The emptiest disk below a fill to which a slot of `from` should move, and that slot.
    fn emptiest_taker(&self, scale: usize, from: usize, below: Fill) -> Option<(SlotOf, usize)> {
        let Layout { tree, scales, .. } = &*self.layout;
        let fills = &scales[scale].fills;
        // The other disks of a node are queued only when its emptiest one has failed.
        let entry = |disk: usize, is_first: bool| {
            (fills[disk] < below).then_some((Reverse(fills[disk]), disk, is_first))
        };
        let mut takers = BinaryHeap::from_iter(scales[scale].emptiest().filter_map(|disk| entry(disk, true)));
        let mut closed_racks = Vec::new();
        while let Some((_, to, is_first)) = takers.pop() {
            let path = tree.paths[to];
            if closed_racks.contains(&path[RACK]) {
                continue;
            }
            let mut is_rack_open = false;
            let mut is_node_open = false;
            for (slot, seeker) in self.offers(scale, from) {
                is_rack_open |= seeker.crowding(to)[..NODE] <= seeker.crowding(from)[..NODE];
                if keeps_spread(&seeker, to) {
                    is_node_open = true;
                    if seeker.fits(to) && self.is_worthwhile(slot.0, from, to) {
                        return Some((slot, to));
                    }
                }
            }
            if !is_rack_open {
                closed_racks.push(path[RACK]);
            } else if is_node_open && is_first {
                takers.extend(
                    tree.domains[path[NODE]]
                        .disks
                        .iter()
                        .filter(|disk| **disk != to)
                        .filter_map(|disk| entry(*disk, false)),
                );
            }
        }
        None
    }

    /// The slots of a disk that are placed by this scale.
    fn offers(&self, scale: usize, from: usize) -> impl Iterator<Item = (SlotOf, Seeker<'_>)> {
        let slots =
            self.movable[from].iter().rev().filter(move |(group, _)| self.layout.scale_of(*group).0 == scale);
        slots.map(|&(group, slot)| ((group, slot), self.layout.seeker(group, slot)))
    }

    /// Whether both disks end between their present fills, and their difference is at least halved if they change places.
    fn is_worthwhile(&self, group: usize, from: usize, to: usize) -> bool {
        let Layout { disks, scales, groups, .. } = &*self.layout;
        let after = |scale: usize, load: u128| {
            [
                disks[from].fill(scales[scale].loads[from] - load),
                disks[to].fill(scales[scale].loads[to] + load),
            ]
        };
        let (scale, load) = self.layout.scale_of(group);
        let [high, low] = [from, to].map(|disk| scales[scale].fills[disk]);
        let [giver, taker] = after(scale, load);
        taker < high
            && giver >= low
            && taker.minus(giver) <= high.minus(low).divided(2)
            && (scale == BYTES
                || after(BYTES, groups[group].bytes.into()).iter().all(|fill| self.extremes.contains(fill)))
    }

    fn shift(&mut self, moved @ (group, slot): SlotOf, to: usize) {
        self.movable[self.layout.groups[group].disks[slot]].retain(|other| *other != moved);
        self.movable[to].push(moved);
        self.layout.shift(group, slot, to);
        self.moves += 1;
    }

    /// The disk that is farthest beyond the goal, and why the fullest disk gives nothing to the emptiest one.
    fn stuck(&self) -> Option<Stuck> {
        let layout = &*self.layout;
        let fill = |disk: &usize| layout.scales[BYTES].fills[*disk];
        let mean = layout.mean(BYTES);
        let from = layout.usable().min_by_key(|disk| Reverse(fill(disk)))?;
        let to = layout.usable().min_by_key(fill)?;
        let worst = if fill(&from).minus(mean) >= mean.minus(fill(&to)) { from } else { to };
        let why = if !layout.disks[to].is_open {
            StuckBy::Barred
        } else if self
            .offers(BYTES, from)
            .any(|(_, seeker)| keeps_spread(&seeker, to) && seeker.is_vacant(to))
        {
            StuckBy::SlotSize
        } else if layout.disks[from].arriving.slots > 0 {
            StuckBy::Busy
        } else {
            StuckBy::FailureDomains
        };
        let disk = layout.tree.ids[if why == StuckBy::Barred { to } else { worst }];
        fill(&worst).is_beyond(mean, Fill::from_permille(GOAL_PERMILLE)).then_some(Stuck { disk, why })
    }
}

fn keeps_spread(seeker: &Seeker<'_>, to: usize) -> bool {
    seeker.is_excess(to).is_some() && seeker.crowding(to) <= seeker.crowding(seeker.from)
}
