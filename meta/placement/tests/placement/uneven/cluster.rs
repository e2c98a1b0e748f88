//! Drawn clusters, and a judge of the planners that shares no code with them: it writes until the disks are full, carries out moves
//! through the gate, and computes the best fullness with floats.

use std::collections::{BTreeMap, BTreeSet};

use placement::{
    AdminState, ClusterMap, Disk, DiskSpace, Domain, FailureDomain, Fills, Health, Layout, MoveLimits, Node,
    PerDisk, PlannedMove, Profile, Schedule, apply_move, create_groups, create_spread_groups, groups_wanted,
};
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use proto::{DiskId, DiskUuid, GroupId, NodeId, wire};

use crate::common::*;

pub type Bytes = BTreeMap<DiskId, u64>;

pub struct Draws(TestRng);

impl Draws {
    pub fn new(seed: u8) -> Self {
        Self(TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]))
    }

    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.0.next_u64() % (high - low + 1)
    }

    pub fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> T {
        let mut items = Vec::from_iter(items);
        items.swap_remove(usize::try_from(self.between(1, items.len() as u64)).unwrap() - 1)
    }

    /// The disks of a node. Most of them have one size.
    fn node(&mut self) -> Vec<DiskPlan> {
        let usual = self.pick([4, 8, 12, 16, 20]);
        (0..self.between(2, 6)).map(|_| (self.pick([usual, usual, usual, 4, 20]) * TB, Health::Up)).collect()
    }
}

#[derive(Clone)]
pub struct Cluster {
    pub map: ClusterMap,
    pub profile: Profile,
    /// The bytes of one slot of each group.
    pub slot_bytes: BTreeMap<GroupId, u64>,
    /// The percentage of its capacity at which a disk refuses writes, if that is not 93.
    usable_percent: Bytes,
}

impl Cluster {
    /// A cluster whose groups were formed before or after level 4, which may have grown since, and may have a failed part.
    pub fn draw(draws: &mut Draws) -> Self {
        use FailureDomain::{Disk, Node, Rack};
        let (k, m) = draws.pick([(2, 1), (4, 2), (4, 2), (6, 3), (8, 3), (8, 4), (14, 4), (20, 4)]);
        let profile = profile(1, k, m, draws.pick([Rack, Rack, Rack, Node, Disk]));
        let (mut map, groups) = loop {
            let racks = u64::from((k + m).div_ceil(m)) + draws.between(0, 3);
            let map = map(
                &(0..racks).map(|_| (0..draws.between(1, 4)).map(|_| draws.node()).collect()).collect(),
                1,
            );
            let create = draws.pick([create_groups, create_spread_groups]);
            if let Ok(groups) = create(&map, &profile, groups_wanted(&map, &profile, 100), GroupId(1)) {
                break (map, groups);
            }
        };
        map.put_profile(profile.clone()).unwrap();
        put_all(&mut map, &groups);
        let usable_percent =
            map.disks().keys().map(|disk| (*disk, draws.pick([93, 93, 93, 93, 89, 62]))).collect();
        let slot_bytes = groups.iter().map(|group| (group.id, draws.between(700, 1300) << 20)).collect();
        let mut cluster = Self { map, profile, slot_bytes, usable_percent };
        let factor = draws.between(10, 90) as f64 / 100.0 / cluster.fullest();
        cluster.slot_bytes.values_mut().for_each(|bytes| *bytes = (*bytes as f64 * factor) as u64);
        (0..draws.pick([0, 0, 1, 3])).for_each(|_| cluster.add_node(draws));
        if draws.between(0, 2) == 0 {
            let part = cluster.part(draws);
            let mut repaired = cluster.clone();
            if repaired.drain(&part, Health::Down).is_some() {
                return repaired;
            }
        }
        cluster
    }

    /// The disks of a drawn rack or node, or one disk.
    pub fn part(&self, draws: &mut Draws) -> BTreeSet<DiskId> {
        let kind = draws.pick([FailureDomain::Disk, FailureDomain::Node, FailureDomain::Rack]);
        draws.pick(self.domains(kind).into_values()).into_iter().collect()
    }

    /// The usable disks of each domain.
    pub fn domains(&self, kind: FailureDomain) -> BTreeMap<Domain, Vec<DiskId>> {
        let mut domains = BTreeMap::<_, Vec<_>>::new();
        for disk in self.map.disks().values().filter(|disk| self.map.is_usable(disk)) {
            domains.entry(domain_of(&self.map, kind, disk.id)).or_default().push(disk.id);
        }
        domains
    }

    pub fn add_node(&mut self, draws: &mut Draws) {
        let (nodes, disks) = rows(&vec![vec![draws.node()]], 1);
        let node = NodeId(u32::try_from(self.map.nodes().len()).unwrap() + 1);
        let rack =
            format!("r{}", draws.between(0, self.domains(FailureDomain::Rack).len() as u64)).parse().unwrap();
        self.map.put_node(Node { id: node, rack, ..nodes[0].clone() });
        for disk in disks {
            let id = u32::try_from(self.map.disks().len()).unwrap() + 1;
            self.map.put_disk(Disk { id: DiskId(id), uuid: DiskUuid(id.into()), node, ..disk }).unwrap();
        }
    }

    fn usable_bytes(&self, disk: DiskId) -> u64 {
        self.map.disks()[&disk].capacity_bytes / 100 * self.usable_percent.get(&disk).unwrap_or(&93)
    }

    /// A disk that refuses writes is 95 % full.
    pub fn size(&self, disk: DiskId) -> f64 {
        self.usable_bytes(disk) as f64 / 0.95
    }

    /// A slot that is moving takes space on both of its disks.
    pub fn used(&self) -> Bytes {
        let mut used = vec![0; self.map.disks().len()];
        for (group, bytes) in self.map.groups().values().zip(self.slot_bytes.values()) {
            group.disks().for_each(|disk| used[disk.0 as usize - 1] += bytes);
        }
        self.map.disks().keys().copied().zip(used).collect()
    }

    pub fn fullest(&self) -> f64 {
        self.used().iter().map(|(disk, used)| *used as f64 / self.size(*disk)).fold(0.0, f64::max)
    }

    pub fn ask<T>(&self, question: impl FnOnce(&mut Layout<'_>) -> T) -> T {
        self.ask_on(&self.map, &self.fills(), question)
    }

    pub fn ask_on<T>(
        &self,
        map: &ClusterMap,
        fills: &Fills,
        question: impl FnOnce(&mut Layout<'_>) -> T,
    ) -> T {
        question(&mut Layout::new(map, fills, |group| self.slot_bytes[&group.id]))
    }

    /// The space as the nodes would report it.
    pub fn fills(&self) -> Fills {
        let space = |(disk, used_bytes)| {
            let capacity_bytes = self.map.disks()[&disk].capacity_bytes;
            let report = wire::DiskReport {
                used_bytes,
                capacity_bytes,
                usable_bytes: Some(self.usable_bytes(disk)),
                ..Default::default()
            };
            (disk, DiskSpace::of(&report, 95))
        };
        Fills { disks: self.used().into_iter().map(space).collect(), full_percent: 95, ..up_to(90) }
    }

    /// Writes extents to the groups in turn until the cluster refuses. Returns the bytes that got all their shards, and all bytes.
    pub fn fill_up(&self) -> [f64; 2] {
        const SHARDS: i64 = 32 << 20;
        let mut room = Vec::from_iter(
            self.used().iter().map(|(disk, used)| self.usable_bytes(*disk) as i64 - *used as i64),
        );
        let mut extents = 0_u64;
        [0, self.profile.slots() - self.profile.min_durable()].map(|missing_max| {
            let mut open = Vec::from_iter(self.map.groups().values().map(disks_of));
            while !open.is_empty() {
                // Rounds in which no disk can fill up are made at once.
                let least =
                    open.iter().flatten().map(|disk| room[*disk as usize - 1]).filter(|room| *room > 0).min();
                let rounds = (least.unwrap_or(0) / SHARDS / open.len() as i64).max(1);
                open.retain(|disks| {
                    let is_open =
                        disks.iter().filter(|disk| room[**disk as usize - 1] <= 0).count() <= missing_max;
                    if is_open {
                        disks.iter().for_each(|disk| room[*disk as usize - 1] -= rounds * SHARDS);
                        extents += rounds as u64;
                    }
                    is_open
                });
            }
            extents as f64 * SHARDS as f64 * self.profile.k() as f64
        })
    }

    /// Begins these moves, and completes them. Returns the bytes on the disks in between.
    pub fn carry_out(&mut self, moves: &[PlannedMove]) -> Bytes {
        for PlannedMove { group, step, .. } in moves {
            let after = apply_move(&self.map, &self.map.groups()[group], step.slot, step.to).unwrap();
            assert!(!after.below_policy);
            self.map.put_group(after).unwrap();
        }
        let used = self.used();
        for PlannedMove { group, step, .. } in moves {
            self.map
                .put_group(placement::slot_rebuilt(&self.map.groups()[group], step.slot).unwrap())
                .unwrap();
        }
        used
    }

    /// Empties disks by a plan, if there is one. Returns the permille that the plan has promised for the fullest disk.
    pub fn drain(&mut self, disks: &BTreeSet<DiskId>, health: Health) -> Option<u32> {
        let (plan, fullest) = self.ask(|layout| (layout.drain(disks), layout.fullest()));
        if plan.obstacle.is_some() {
            return None;
        }
        for disk in disks {
            self.map
                .put_disk(Disk { duty: AdminState::Draining, health, ..self.map.disks()[disk].clone() })
                .unwrap();
        }
        self.carry_out(&plan.moves);
        Some(fullest?.permille)
    }

    /// Rebalances in rounds, as the healer does. Returns the moved bytes, and the most bytes that each disk has had.
    pub fn rebalance(&mut self) -> (u64, Bytes) {
        let plan = self.ask(|layout| layout.rebalance());
        let mut schedule = Schedule(plan.moves);
        let mut peaks = self.used();
        let per_disk = PerDisk { slots: 16, small_slots: 0, small_bytes: 0 };
        while !schedule.0.is_empty() {
            let moves = self.ask(|layout| {
                schedule.next(layout, MoveLimits { moves: usize::MAX, per_disk, is_free: &|_| true })
            });
            assert!(!moves.is_empty(), "{} moves wait for each other", schedule.0.len());
            peaks
                .values_mut()
                .zip(self.carry_out(&moves).values())
                .for_each(|(peak, used)| *peak = *used.max(peak));
        }
        (plan.bytes, peaks)
    }

    /// The bytes of each disk in the most even distribution that the policy allows. They are poured in, a drop at a time.
    pub fn best(&self) -> BTreeMap<DiskId, f64> {
        const DROPS: usize = 2000;
        let drop_bytes = self.slot_bytes.values().sum::<u64>() as f64 / DROPS as f64;
        let domains = Vec::from_iter(self.domains(self.profile.failure_domain()).into_values());
        let mut room = vec![DROPS * self.profile.m(); domains.len()];
        let mut queue = BTreeSet::from_iter(
            domains
                .iter()
                .enumerate()
                .flat_map(|(at, disks)| disks.iter().map(move |disk| (0, 0, at, *disk))),
        );
        let mut best = BTreeMap::new();
        let mut left = DROPS * self.profile.slots();
        while left > 0 {
            let (_, drops, domain, disk) = queue.pop_first().unwrap();
            if drops < DROPS && room[domain] > 0 {
                let bytes = (drops + 1) as f64 * drop_bytes;
                best.insert(disk, bytes);
                queue.insert(((bytes / self.size(disk)).to_bits(), drops + 1, domain, disk));
                room[domain] -= 1;
                left -= 1;
            }
        }
        best
    }
}
