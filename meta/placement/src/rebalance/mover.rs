//! Simulates moves, each as if the earlier ones were done.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::{DiskId, GroupId, ProfileId};

use crate::fill::{Fill, Imbalance, imbalance};
use crate::group::{Group, Slot, SlotState, slot_bit, slot_indices};
use crate::hash::{Purpose, hash, rank};
use crate::moves::Move;
use crate::topology::Health;

use super::disks::{DiskLoad, DiskTable};
use super::levels::Levels;
use super::offer::{Offer, Sweep, Unmoved};
use super::rule::{Rule, Spread};
use super::targets::Targets;
use super::{MoveLimits, PlannedMove, Rebalance};

/// Most passes over all disks. A further pass is made only while slots move.
const ROUNDS_MAX: usize = 16;
/// A slot is not worth a move if it has less than this part of the average slot on its disk.
const GRAIN: u64 = 16;
/// In clusters of at most this many nodes, groups have several slots on one node. These slots move first.
const FEW_NODES: usize = 4 * proto::limits::SLOTS_MAX;

/// The unit in which loads are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Bytes,
    /// Slots of a profile, each with this weight. Only slots without data move.
    Slots(ProfileId, u64),
}

/// A group that moved: the numbers of the disks of its slots, and the slots that moved.
#[derive(Clone, Debug)]
struct Moved {
    slot_disks: Vec<usize>,
    slots: u32,
}

/// A number of slots, and their bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Load {
    slots: usize,
    bytes: u64,
}

impl Load {
    fn add(&mut self, bytes: u64) {
        self.slots += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

/// Plans the moves; see the module.
pub(super) struct Mover<'a> {
    ask: &'a Rebalance<'a>,
    room: Option<MoveLimits<'a>>,
    disks: DiskTable,
    measure: Measure,
    /// For each disk, the slots that are leaving it and the slots that are arriving.
    under_way: Vec<(Load, Load)>,
    /// Slots that were under way at the start.
    pub(super) moving: usize,
    /// For each profile, the number of groups without data.
    empty: BTreeMap<ProfileId, usize>,
    moved: BTreeMap<GroupId, Moved>,
    pub(super) moves: Vec<PlannedMove>,
    pub(super) unmoved: Unmoved,
}

impl<'a> Mover<'a> {
    /// Reads each slot of the map once.
    pub(super) fn new(ask: &'a Rebalance<'a>, room: Option<MoveLimits<'a>>) -> Self {
        let disks = DiskTable::new(ask.map, ask.barred);
        let mut mover = Self {
            ask,
            room,
            measure: Measure::Bytes,
            under_way: vec![(Load::default(), Load::default()); disks.len()],
            disks,
            moving: 0,
            empty: BTreeMap::new(),
            moved: BTreeMap::new(),
            moves: Vec::new(),
            unmoved: Unmoved::default(),
        };
        for group in ask.map.groups().values() {
            mover.count(group);
        }
        mover
    }

    fn count(&mut self, group: &Group) {
        let bytes = (self.ask.bytes)(group.id);
        if bytes == 0 {
            *self.empty.entry(group.profile).or_default() += 1;
        }
        for slot in &group.slots {
            let Some(at) = self.disks.find(slot.disk) else { continue };
            self.disks.add(at, bytes);
            if let Some(from) = slot.source() {
                let from = self.disks.find(from);
                self.moving += 1;
                self.note_under_way(from, at, bytes);
            }
        }
    }

    fn note_under_way(&mut self, from: Option<usize>, to: usize, bytes: u64) {
        if let Some((leaving, _)) = from.and_then(|from| self.under_way.get_mut(from)) {
            leaving.add(bytes);
        }
        if let Some((_, coming)) = self.under_way.get_mut(to) {
            coming.add(bytes);
        }
    }

    /// The present distribution of the bytes. Valid only while bytes are the measure.
    pub(super) fn imbalance(&self) -> Imbalance {
        let fills = self.disks.usable().map(|(_, loaded)| (loaded.disk.id, loaded.fill()));
        imbalance(fills, self.disks.mean(), self.ask.goal.fill())
    }

    /// The disk farthest beyond the goal.
    pub(super) fn worst(&self) -> Option<DiskId> {
        let (mean, points) = (self.disks.mean(), self.ask.goal.fill());
        let fills = self.disks.usable().map(|(_, loaded)| (loaded.fill(), loaded.disk.id));
        let beyond = fills.filter(|(fill, _)| fill.is_beyond(mean, points));
        let distance = |fill: Fill| fill.minus(mean).max(mean.minus(fill));
        beyond.max_by_key(|(fill, disk)| (distance(*fill), Reverse(*disk))).map(|(_, disk)| disk)
    }

    /// Whether the disk is usable, but barred from taking slots.
    pub(super) fn is_barred(&self, disk: DiskId) -> bool {
        let disk = self.disks.find(disk).and_then(|at| self.disks.get(at));
        disk.is_some_and(|disk| disk.usable && !disk.takes)
    }

    /// Rebalances the bytes.
    pub(super) fn balance_bytes(&mut self) {
        for _ in 0..ROUNDS_MAX {
            if self.gentle(self.ask.goal.slack(self.disks.mean())) > 0 {
                continue;
            }
            // Copies that are under way may make the firm rule unnecessary.
            let waits = self.room.is_some() && self.moving + self.moves.len() > 0;
            if waits || self.firm() == 0 {
                return;
            }
        }
    }

    /// Rebalances the number of slots of each profile, by moving slots without data. This must be called last, since bytes are no
    /// longer the measure.
    pub(super) fn balance_slots(&mut self) {
        let profiles: Vec<ProfileId> = self.empty.keys().copied().collect();
        for profile in profiles {
            self.measure_slots(profile);
            for _ in 0..ROUNDS_MAX {
                if self.gentle(self.disks.mean().divided(GRAIN)) == 0 {
                    break;
                }
            }
        }
    }

    /// Changes the measure to slots of the profile. Their weight is chosen so that the mean fill is one half.
    fn measure_slots(&mut self, profile: ProfileId) {
        let map = self.ask.map;
        self.disks.set_loads(|disk| map.profile_slots_on(profile, disk.id));
        for PlannedMove { group, step, .. } in &self.moves {
            if map.groups().get(group).is_some_and(|group| group.profile == profile) {
                self.disks.find(step.from).into_iter().for_each(|at| self.disks.take(at, 1));
                self.disks.find(step.to).into_iter().for_each(|at| self.disks.add(at, 1));
            }
        }
        let (mut slots, mut capacity) = (0u128, 0u128);
        for (_, loaded) in self.disks.usable() {
            slots += u128::from(loaded.load);
            capacity += u128::from(loaded.disk.capacity);
        }
        let weight = u64::try_from(capacity / 2 / slots.max(1)).unwrap_or(u64::MAX).max(1);
        self.disks.scale_loads(weight);
        self.measure = Measure::Slots(profile, weight);
    }

    /// Makes as few moves as possible to bring all disks within `slack`. Returns the number of moves.
    fn gentle(&mut self, slack: Fill) -> usize {
        let before = self.moves.len();
        let few = self.disks.nodes() <= FEW_NODES;
        for spread in [Some(Spread::Better).filter(|_| few), Some(Spread::NoWorse)].into_iter().flatten() {
            let Some(levels) = Levels::find(&self.disks, slack) else { break };
            self.sweep(Rule::Gentle(levels), spread);
        }
        self.moves.len() - before
    }

    /// Makes any move that helps disks beyond the goal. Returns the number of moves.
    fn firm(&mut self) -> usize {
        let (before, mean, points) = (self.moves.len(), self.disks.mean(), self.ask.goal.fill());
        let fills = || self.disks.usable().map(|(_, loaded)| (loaded.disk.takes, loaded.fill()));
        let lowest = fills().filter(|(takes, _)| *takes).map(|(_, fill)| fill).min().unwrap_or(Fill::MAX);
        if fills().any(|(takes, fill)| fill > mean.plus(points) || (takes && fill.plus(points) < mean)) {
            self.unmoved = Unmoved::default();
            self.sweep(Rule::Firm { mean, points, lowest }, Spread::Any);
        }
        self.moves.len() - before
    }

    fn sweep(&mut self, rule: Rule, spread: Spread) {
        let mut sweep = Sweep { rule, spread, targets: Targets::new(&self.disks) };
        let all = 0..self.disks.len();
        all.for_each(|at| self.file(&mut sweep, at));
        let giving = self.disks.usable().filter(|(_, loaded)| rule.gives(loaded.fill()));
        let lot = |disk: DiskId| hash(Purpose::Rebalance, u64::from(disk.0), 0);
        let mut giving: Vec<_> =
            giving.map(|(at, loaded)| (Reverse(loaded.fill()), lot(loaded.disk.id), at)).collect();
        giving.sort_unstable();
        for (_, _, from) in giving {
            if sweep.targets.lowest().is_none() || self.is_used_up() {
                return;
            }
            self.relieve(&mut sweep, from);
        }
    }

    /// Moves slots off one disk. The slots are chosen by hash, so that together they have an average number of bytes. Then the
    /// number of slots becomes even with the bytes.
    fn relieve(&mut self, sweep: &mut Sweep, from: usize) {
        let Some(DiskLoad { disk: source, load }) = self.disks.load_of(from) else { return };
        let disk = source.id;
        let mut groups: Vec<&Group> = self.ask.map.groups_on(disk).collect();
        groups.sort_by_cached_key(|group| (rank(Purpose::Rebalance, group.id, disk.0), group.id));
        let slots = u64::try_from(groups.len()).unwrap_or(u64::MAX);
        let least = (load / slots.saturating_mul(GRAIN).max(1)).max(1);
        for group in groups {
            let fill = self.disks.load_of(from).map(|loaded| loaded.fill());
            if !fill.is_some_and(|fill| sweep.rule.gives(fill)) || self.is_full_up(from) {
                return;
            }
            let Some(offer) = self.offer(sweep, group, from, least) else { continue };
            match offer.target(&self.disks, sweep) {
                Ok(to) => self.make(sweep, offer, to),
                Err(unmoved) if fill > Some(sweep.rule.mean()) => {
                    self.unmoved.by_policy += unmoved.by_policy;
                    self.unmoved.by_size += unmoved.by_size;
                }
                Err(_) => {}
            }
        }
    }

    /// The slot of the group on the disk, if the slot may move.
    fn offer(&self, sweep: &Sweep, group: &'a Group, from: usize, least: u64) -> Option<Offer<'a>> {
        let bytes = (self.ask.bytes)(group.id);
        let load = match self.measure {
            Measure::Bytes => bytes,
            Measure::Slots(profile, weight) if group.profile == profile && bytes == 0 => weight,
            Measure::Slots(..) => return None,
        };
        if load < least || !sweep.rule.lets_go(self.disks.load_of(from)?, load) {
            return None;
        }
        let profile = self.ask.map.profiles().get(&group.profile)?;
        let moved = self.moved.get(&group.id);
        let slot_disks: Option<Vec<usize>> = match moved {
            Some(moved) => Some(moved.slot_disks.clone()),
            None => group.slots.iter().map(|slot| self.disks.find(slot.disk)).collect(),
        };
        let slot_disks = slot_disks?;
        let (slot, _) = slot_indices().zip(&slot_disks).find(|(_, at)| **at == from)?;
        let stays = moved.is_some_and(|moved| moved.slots & slot_bit(slot) != 0)
            || !group.slot(slot).is_ok_and(|slot| slot.state == SlotState::Whole);
        if stays || !self.may_begin(group) {
            return None;
        }
        Some(Offer { group, profile, slot_disks, slot, from, load })
    }

    /// Whether a move of the group may begin. In a plan, it always may. Otherwise the group must have no slot that is under way
    /// or on a disk that is not up.
    fn may_begin(&self, group: &Group) -> bool {
        let Some(room) = self.room else { return true };
        let is_well =
            |slot: &Slot| slot.state == SlotState::Whole && self.ask.map.disk_health(slot.disk) == Health::Up;
        !self.moved.contains_key(&group.id) && (room.is_free)(group) && group.slots.iter().all(is_well)
    }

    fn make(&mut self, sweep: &mut Sweep, offer: Offer<'_>, to: usize) {
        let Offer { group, mut slot_disks, slot, from, load, .. } = offer;
        let ids = |at: usize| self.disks.get(at).map(|disk| disk.id);
        let (Some(from_id), Some(to_id)) = (ids(from), ids(to)) else { return };
        let step = Move { slot, from: from_id, to: to_id };
        let bytes = (self.ask.bytes)(group.id);
        self.moves.push(PlannedMove { group: group.id, step, bytes });
        if let Some(disk) = slot_disks.get_mut(usize::from(slot.0)) {
            *disk = to;
        }
        let slots = self.moved.get(&group.id).map_or(0, |moved| moved.slots) | slot_bit(slot);
        self.moved.insert(group.id, Moved { slot_disks, slots });
        self.disks.take(from, load);
        self.disks.add(to, load);
        self.note_under_way(Some(from), to, bytes);
        self.file(sweep, from);
        self.file(sweep, to);
    }

    /// Updates whether a disk still takes slots.
    fn file(&self, sweep: &mut Sweep, at: usize) {
        let Some(loaded) = self.disks.load_of(at) else { return };
        let fill = loaded.fill();
        let takes = loaded.disk.takes && sweep.rule.takes(fill) && !self.is_full_up(at);
        sweep.targets.set(&self.disks, at, takes.then_some(fill));
    }

    /// Whether no further slot may leave the disk or arrive at it now.
    fn is_full_up(&self, at: usize) -> bool {
        let (leaving, coming) = self.under_way.get(at).copied().unwrap_or_default();
        let has_room = |room: MoveLimits<'_>| {
            [leaving, coming].iter().all(|load| room.per_disk.has_room(load.slots, load.bytes))
        };
        self.room.is_some_and(|room| !has_room(room)) || self.is_used_up()
    }

    fn is_used_up(&self) -> bool {
        self.room.is_some_and(|room| self.moves.len() >= room.moves)
    }
}
