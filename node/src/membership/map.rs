//! The groups of the node, and the decisions that follow from them: which writes to accept, and which disks to ask for shards.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::time::Duration;

use codec::{Geometry, SlotMask};
use proto::hint::matrix;
use proto::{
    Detail, DiskId, Epoch, ErrorCode, Failure, GroupId, InvalidInput, NodeId, ProfileId, ShardName,
    SlotIndex, wire,
};

use store::Code;

/// A disk that takes this long to answer is asked only if no other one can help.
pub(crate) const DYING_LATENCY: Duration = Duration::from_secs(1);

/// A disk, its node, and the address of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiskAt {
    pub(crate) disk: DiskId,
    pub(crate) node: NodeId,
    pub(crate) address: String,
    /// Empty if an older leader has not named it.
    pub(crate) site: String,
    /// 0 is best; see [`health_rank`].
    health: u8,
}

impl DiskAt {
    /// Is the disk worth a request? The answer may be wrong, since the metadata service may be behind.
    pub(crate) fn may_answer(&self) -> bool {
        self.health < DOWN
    }

    /// Does the leader find the disk slow, or has it lost contact lately?
    pub(crate) fn is_suspect(&self) -> bool {
        self.health == health_rank(wire::Health::Suspect)
    }
}

/// One slot of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlotPlace {
    pub(crate) at: DiskAt,
    pub(crate) rebuilding: bool,
    /// While the slot is rebuilding because of a move: the disk that still holds the older shards.
    pub(crate) source: Option<DiskAt>,
    /// While the slot is rebuilding, or while an extent misses the slot: disks that had the slot before and may still
    /// keep shards of it.
    pub(crate) kept: Vec<DiskAt>,
    /// The epoch since which the slot is on its disk.
    pub(crate) since: Epoch,
    /// The move is paused: nothing more is copied for now.
    pub(crate) is_paused: bool,
    /// The task that moves the slot; 0 for none.
    pub(crate) task: u32,
}

impl SlotPlace {
    /// Is the slot whole, on a disk that is worth a request? The disk `asking` always is, even if the map calls it
    /// down.
    pub(crate) fn may_have_all(&self, asking: Option<DiskId>) -> bool {
        !self.rebuilding && (self.at.may_answer() || asking == Some(self.at.disk))
    }
}

/// The places of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) group: GroupId,
    pub(crate) profile: ProfileId,
    pub(crate) epoch: Epoch,
    pub(crate) geometry: Geometry,
    pub(crate) places: Vec<SlotPlace>,
}

impl Placement {
    pub(crate) fn parse(wire: wire::Placement) -> Result<Self, InvalidInput> {
        let geometry = Geometry::of_placement(&wire)?;
        if wire.places.len() != geometry.slots() {
            return Err(InvalidInput::new(format!(
                "group {} has {} places, expected {}",
                wire.group,
                wire.places.len(),
                geometry.slots()
            )));
        }
        let places = wire.places.into_iter().map(parse_place).collect();
        let (group, profile) = (GroupId(wire.group), ProfileId(wire.profile));
        Ok(Self { group, profile, epoch: Epoch(wire.epoch), geometry, places })
    }

    /// Returns `newer` with the former disks that this placement knows, since the node map does not contain them. If the node map
    /// is behind this placement, returns this placement.
    ///
    /// The code of a group never changes, so one of two different codes is a lie. The work keeps the code with which it has begun.
    /// Otherwise the voters could confirm one code while the node decodes with the other.
    pub(crate) fn renewed(mut self, mut newer: Self) -> Self {
        if newer.epoch < self.epoch || (newer.profile, newer.geometry) != (self.profile, self.geometry) {
            return self;
        }
        for (new, old) in newer.places.iter_mut().zip(&mut self.places) {
            if new.kept.is_empty() && (new.at.disk, new.since) == (old.at.disk, old.since) {
                new.kept = std::mem::take(&mut old.kept);
            }
        }
        newer
    }

    /// The code that encodes the group's shards.
    pub(crate) fn code(&self) -> Code {
        Code { profile: self.profile, matrix: matrix(self.geometry.local_groups()) }
    }

    /// The place of `slot`, if the group has it.
    pub(crate) fn place(&self, slot: SlotIndex) -> Option<&SlotPlace> {
        self.places.get(usize::from(slot.0))
    }

    /// Whether `slot` lies on `disk`.
    pub(crate) fn has(&self, slot: SlotIndex, disk: DiskId) -> bool {
        self.place(slot).is_some_and(|place| place.at.disk == disk)
    }

    /// Does this disk compare the shards of the group's stripes? One disk does: the disk of the lowest slot that is
    /// whole and not down.
    pub(crate) fn compares(&self, disk: DiskId) -> bool {
        let able = self.places.iter().find(|place| place.may_have_all(Some(disk)));
        able.is_some_and(|place| place.at.disk == disk)
    }

    /// Is every slot whole, on a disk that answers?
    pub(crate) fn is_all_there(&self) -> bool {
        self.places.iter().all(|place| place.may_have_all(None))
    }

    /// The number of further disk failures that an extent tolerates when it misses the slots `missing`.
    pub(crate) fn spare(&self, missing: SlotMask) -> usize {
        let is_there = |(slot, place): &(SlotIndex, &SlotPlace)| {
            let holder = if place.rebuilding { place.source.as_ref() } else { Some(&place.at) };
            !missing.contains(*slot) && holder.is_some_and(|disk| disk.health < DOWN)
        };
        let there = (0_u8..).map(SlotIndex).zip(&self.places).filter(is_there).count();
        there.saturating_sub(self.geometry.shards_needed())
    }

    /// The disk from which the slot moves away, unless that disk is down.
    pub(crate) fn source(&self, slot: SlotIndex) -> Option<&DiskAt> {
        let source = self.place(slot).and_then(|place| place.source.as_ref());
        source.filter(|source| source.health < DOWN)
    }

    /// The disks from which the shard of `slot` may be copied unchanged, the most promising first.
    pub(crate) fn copy_sources(&self, slot: SlotIndex) -> impl Iterator<Item = &DiskAt> {
        let place = self.place(slot);
        self.source(slot).into_iter().chain(place.into_iter().flat_map(|place| &place.kept))
    }

    /// The other slots that may have their shards, the best first, each with the disks to ask in turn. Slots in
    /// `missing` come last, since it is not recorded in which stripes they miss shards. Among equally healthy slots, those at the
    /// site of `slot` come first.
    pub(crate) fn donors(
        &self,
        slot: SlotIndex,
        missing: SlotMask,
        latency: impl Fn(DiskId) -> Duration,
    ) -> Vec<(SlotIndex, Vec<&DiskAt>)> {
        let own_site = self.place(slot).map(|place| &place.at.site);
        let mut donors: Vec<_> = (0_u8..)
            .map(SlotIndex)
            .zip(&self.places)
            .filter(|(other, _)| *other != slot)
            .map(|(other, place)| {
                let latency = latency(place.at.disk);
                let health =
                    (missing.contains(other), place.at.health, place.rebuilding, latency >= DYING_LATENCY);
                let rank = (health, Some(&place.at.site) != own_site, latency);
                let disks: Vec<_> =
                    std::iter::once(&place.at).chain(&place.source).chain(&place.kept).collect();
                (rank, other, disks)
            })
            .collect();
        donors.sort_by_key(|(rank, slot, _)| (*rank, *slot));
        donors.into_iter().map(|(_, slot, disks)| (slot, disks)).collect()
    }
}

fn parse_place(wire: wire::Place) -> SlotPlace {
    let rebuilding = wire.state() == wire::SlotState::Rebuilding;
    let (health, source_health) = (health_rank(wire.health()), health_rank(wire.source_health()));
    let site = wire.site().to_owned();
    let source = (rebuilding && wire.source_disk != 0).then_some(DiskAt {
        disk: DiskId(wire.source_disk),
        node: NodeId(wire.source_node),
        address: wire.source_address.clone(),
        site: wire.source_site.clone(),
        health: source_health,
    });
    let kept = wire.kept.into_iter().map(|kept| DiskAt {
        disk: DiskId(kept.disk),
        node: NodeId(kept.node),
        address: kept.address,
        site: kept.site,
        health: 0,
    });
    let kept = kept.collect();
    let at = DiskAt { disk: DiskId(wire.disk), node: NodeId(wire.node), address: wire.address, site, health };
    SlotPlace {
        at,
        rebuilding,
        source,
        kept,
        since: Epoch(wire.since_epoch),
        is_paused: wire.is_paused,
        task: wire.task,
    }
}

const DOWN: u8 = 2;

/// Disks that are down are asked last, but they are asked, since the metadata service may be behind.
fn health_rank(health: wire::Health) -> u8 {
    match health {
        wire::Health::Up => 0,
        wire::Health::Suspect => 1,
        wire::Health::Down | wire::Health::Unspecified => DOWN,
    }
}

/// The groups of a node, as of one version of the cluster map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeMap {
    pub(crate) version: u64,
    /// The process of the metadata server that has sent the map.
    pub(crate) source: u64,
    pub(crate) groups: BTreeMap<GroupId, Arc<Placement>>,
    /// The groups with a slot on each disk of the node, in order.
    by_disk: BTreeMap<DiskId, Vec<GroupId>>,
    /// The groups that each disk of the node [compares](Placement::compares), in order.
    compared: BTreeMap<DiskId, Vec<GroupId>>,
}

impl NodeMap {
    /// Takes over the page behind the group `after`. Returns the last group of the page, unless the page is the last one.
    pub(crate) fn add_page(
        &mut self,
        after: GroupId,
        page: wire::GetNodeMapReply,
    ) -> Result<Option<GroupId>, InvalidInput> {
        let placements: Vec<Placement> =
            page.placements.into_iter().map(Placement::parse).collect::<Result<_, _>>()?;
        let last =
            placements.last().map(|placement| placement.group).filter(|last| page.more && *last > after);
        if after == GroupId(0) {
            // Newer groups on later pages are fetched again with the next version.
            (self.version, self.source) = (page.map_version, page.source);
        }
        let gone: Vec<GroupId> = if page.is_difference {
            page.gone.into_iter().map(GroupId).collect()
        } else {
            let covered = (Excluded(after), Included(last.unwrap_or(GroupId(u32::MAX))));
            self.groups.range(covered).map(|(group, _)| *group).collect()
        };
        gone.iter().for_each(|group| drop(self.groups.remove(group)));
        self.groups.extend(placements.into_iter().map(|placement| (placement.group, Arc::new(placement))));
        Ok(last)
    }

    /// Sorts the groups by the disks of `node`, after the last page.
    pub(crate) fn index(&mut self, node: NodeId) {
        self.by_disk.clear();
        self.compared.clear();
        for placement in self.groups.values() {
            for place in placement.places.iter().filter(|place| place.at.node == node) {
                self.by_disk.entry(place.at.disk).or_default().push(placement.group);
                if placement.compares(place.at.disk) {
                    self.compared.entry(place.at.disk).or_default().push(placement.group);
                }
            }
        }
    }

    /// Groups with a slot on the disk, in order.
    pub(crate) fn groups_on(&self, disk: DiskId) -> Vec<GroupId> {
        self.by_disk.get(&disk).cloned().unwrap_or_default()
    }

    /// Groups whose stripes the disk compares, in order.
    pub(crate) fn compared_by(&self, disk: DiskId) -> Vec<GroupId> {
        self.compared.get(&disk).cloned().unwrap_or_default()
    }

    /// May a shard be written to `disk` under `epoch`?
    pub(crate) fn judge_write(&self, shard: &ShardName, disk: DiskId, epoch: Epoch) -> WriteVerdict {
        let not_mine = || {
            let text = format!("slot {} of group {} is not on disk {disk}", shard.slot, shard.group);
            Failure::new(ErrorCode::NotMine, text)
        };
        let Some(known) = self.groups.get(&shard.group) else {
            return WriteVerdict::AskFirst(not_mine());
        };
        if epoch != known.epoch {
            let text = format!("group {} is in epoch {}, not {epoch}", shard.group, known.epoch);
            let stale = Failure::new(ErrorCode::StaleEpoch, text).with(Detail::Epoch(known.epoch));
            return if epoch > known.epoch {
                WriteVerdict::AskFirst(stale)
            } else {
                WriteVerdict::Refuse(stale)
            };
        }
        if !known.has(shard.slot, disk) {
            return WriteVerdict::Refuse(not_mine());
        }
        WriteVerdict::Accept { shard_bytes_max: known.geometry.shard_bytes(), code: known.code() }
    }
}

/// The decision on a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteVerdict {
    /// The write may go on, with a shard of at most `shard_bytes_max` bytes that is encoded by `code`.
    Accept { shard_bytes_max: usize, code: Code },
    /// The writer may have a newer map than this node. The node fetches the newest map, and refuses only if that does not help.
    AskFirst(Failure),
    /// The writer has an old map.
    Refuse(Failure),
}

#[cfg(test)]
pub(crate) mod tests {
    use proto::hint::{LOCAL_MATRIX, MATRIX};
    use proto::{ExtentId, StripeIndex};

    use super::*;

    /// A group of 2 + 1 slots on disks 11, 12 and 13 of nodes 1, 2 and 3.
    pub(crate) fn placement(epoch: u64) -> wire::Placement {
        let place = |i: u32| wire::Place {
            disk: 10 + i,
            node: i,
            address: format!("n{i}:1"),
            health: wire::Health::Up.into(),
            state: wire::SlotState::Whole.into(),
            since_epoch: 1,
            ..Default::default()
        };
        wire::Placement {
            group: 7,
            epoch,
            k: 2,
            m: 1,
            shard_bytes: 65_536,
            places: (1..=3).map(place).collect(),
            ..Default::default()
        }
    }

    fn map(epoch: u64) -> NodeMap {
        let mut map = NodeMap::default();
        map.add_page(GroupId(0), page(&[7], epoch)).unwrap();
        map
    }

    fn page(groups: &[u32], epoch: u64) -> wire::GetNodeMapReply {
        let placements =
            groups.iter().map(|group| wire::Placement { group: *group, ..placement(epoch) }).collect();
        wire::GetNodeMapReply { map_version: epoch, placements, ..Default::default() }
    }

    /// Work may arrive before the map in which its slot has moved.
    #[test]
    fn an_older_map_renews_nothing() {
        let at = |epoch| Placement::parse(placement(epoch)).unwrap();
        assert_eq!([4, 5, 6].map(|epoch| at(5).renewed(at(epoch)).epoch.0), [5, 5, 6]);
        let with_another_code = Placement { geometry: Geometry::new(1, 2, 65_536).unwrap(), ..at(6) };
        assert_eq!(at(5).renewed(with_another_code), at(5));
    }

    /// A difference changes only the groups that it names. A whole page replaces all groups of its range.
    #[test]
    fn pages_and_differences() {
        let epochs =
            |map: &NodeMap| Vec::from_iter(map.groups.values().map(|known| (known.group.0, known.epoch.0)));
        let mut map = NodeMap::default();
        assert_eq!(map.add_page(GroupId(0), page(&[1, 2, 3, 4, 5], 1)).unwrap(), None);
        let difference = wire::GetNodeMapReply { is_difference: true, gone: vec![2], ..page(&[3, 6], 2) };
        map.add_page(GroupId(0), difference).unwrap();
        assert_eq!(epochs(&map), [(1, 1), (3, 2), (4, 1), (5, 1), (6, 2)]);
        let first = wire::GetNodeMapReply { more: true, ..page(&[4], 3) };
        assert_eq!(map.add_page(GroupId(0), first).unwrap(), Some(GroupId(4)));
        map.add_page(GroupId(4), page(&[5], 4)).unwrap();
        map.index(NodeId(2));
        assert_eq!((map.version, epochs(&map)), (3, vec![(4, 3), (5, 4)]));
        assert_eq!([11, 12].map(|disk| map.groups_on(DiskId(disk)).len()), [0, 2]);
    }

    /// The fence accepts equal epochs and refuses older ones. For newer epochs and unknown groups, the node asks the
    /// metadata service first. The right epoch on the wrong disk is refused.
    #[test]
    fn fences() {
        let shard = |group, slot| ShardName {
            group: GroupId(group),
            extent: ExtentId(1),
            stripe: StripeIndex(0),
            slot: SlotIndex(slot),
        };
        let code = |verdict| match verdict {
            WriteVerdict::Accept { .. } => ("accept", None),
            WriteVerdict::AskFirst(failure) => ("ask", Some((failure.code, failure.detail))),
            WriteVerdict::Refuse(failure) => ("refuse", Some((failure.code, failure.detail))),
        };
        let judge = |group, slot, disk, epoch| {
            code(map(5).judge_write(&shard(group, slot), DiskId(disk), Epoch(epoch)))
        };
        let stale = Some((ErrorCode::StaleEpoch, Detail::Epoch(Epoch(5))));
        let not_mine = Some((ErrorCode::NotMine, Detail::None));
        assert_eq!(judge(7, 0, 11, 5), ("accept", None));
        assert_eq!(judge(7, 0, 11, 4), ("refuse", stale.clone()));
        assert_eq!(judge(7, 0, 11, 6), ("ask", stale));
        assert_eq!(judge(7, 0, 12, 5), ("refuse", not_mine.clone()));
        assert_eq!(judge(7, 23, 11, 5), ("refuse", not_mine.clone()));
        assert_eq!(judge(8, 0, 11, 5), ("ask", not_mine));
    }

    /// Shards are written with the group's profile and the matrix of its code.
    #[test]
    fn writes_are_told_their_code() {
        for (local_groups, matrix) in [(0, MATRIX), (2, LOCAL_MATRIX)] {
            let places = (0..16).map(|_| wire::Place { disk: 11, ..Default::default() }).collect();
            let (k, m) = (12, 4);
            let wire = wire::Placement { profile: 3, k, m, local_groups, places, ..placement(5) };
            let code = Code { profile: ProfileId(3), matrix };
            assert_eq!(Placement::parse(wire).unwrap().code(), code);
        }
    }

    /// A slot is never its own donor. Healthy and whole slots come first, and slots that miss shards of the extent come
    /// last. A rebuilding slot is asked at its new disk, then at its source.
    #[test]
    fn donors_are_ordered() {
        let mut wire = placement(5);
        wire.places[0].health = wire::Health::Down.into();
        wire.places[1].state = wire::SlotState::Rebuilding.into();
        wire.places[1].source_disk = 99;
        let placement = Placement::parse(wire.clone()).unwrap();
        let donors = |placement: &Placement, slot, missing| {
            let donors = placement
                .donors(SlotIndex(slot), SlotMask::from_wire(missing, 3).unwrap(), |_| Duration::ZERO);
            let numbers = |disks: Vec<&DiskAt>| disks.iter().map(|at| at.disk.0).collect::<Vec<_>>();
            donors.into_iter().map(|(slot, disks)| (slot.0, numbers(disks))).collect::<Vec<_>>()
        };
        assert_eq!(donors(&placement, 2, 0), [(1, vec![12, 99]), (0, vec![11])]);
        let mut at_sites = wire.clone();
        for (place, rack) in at_sites.places.iter_mut().zip(["a/r1", "b/r1", "b/r2"]) {
            *place = wire::Place { disk: place.disk, rack: rack.into(), ..wire.places[2].clone() };
        }
        assert_eq!(donors(&Placement::parse(at_sites).unwrap(), 2, 0), [(1, vec![12]), (0, vec![11])]);
        assert_eq!(donors(&placement, 0, 0b100), [(1, vec![12, 99]), (2, vec![13])]);
        assert_eq!(donors(&placement, 2, 0b010), [(0, vec![11]), (1, vec![12, 99])]);
        // A source of unknown health is not used for copies. A former disk that kept shards is.
        let sources = |placement: &Placement, slot| {
            placement.copy_sources(SlotIndex(slot)).map(|at| at.disk.0).collect::<Vec<_>>()
        };
        assert!(sources(&placement, 1).is_empty());
        for place in [0, 1] {
            wire.places[place].kept =
                vec![wire::KeptAt { disk: 98, node: 9, address: "n9:1".into(), site: String::new() }];
        }
        let placement = Placement::parse(wire).unwrap();
        assert_eq!(donors(&placement, 2, 0), [(1, vec![12, 99, 98]), (0, vec![11, 98])]);
        assert_eq!((sources(&placement, 0), sources(&placement, 1)), (vec![98], vec![98]));
    }

    /// Slots that are missing, down, or rebuilding without a source add nothing to the tolerance. A slot that moves
    /// counts at its source.
    #[test]
    fn spare_disks() {
        let spare = |missing, change: &dyn Fn(&mut wire::Placement)| {
            let mut wire = placement(5);
            change(&mut wire);
            Placement::parse(wire).unwrap().spare(SlotMask::from_wire(missing, 3).unwrap())
        };
        let rebuilding = wire::SlotState::Rebuilding.into();
        assert_eq!(spare(0, &|_| {}), 1);
        assert_eq!(spare(0b010, &|_| {}), 0);
        assert_eq!(spare(0, &|p| p.places[0].health = wire::Health::Down.into()), 0);
        assert_eq!(spare(0, &|p| p.places[0].health = wire::Health::Suspect.into()), 1);
        assert_eq!(spare(0, &|p| p.places[0].state = rebuilding), 0);
        let moving = |source_health: wire::Health| {
            move |p: &mut wire::Placement| {
                p.places[0].state = rebuilding;
                (p.places[0].source_disk, p.places[0].source_health) = (99, source_health.into());
            }
        };
        assert_eq!(spare(0, &moving(wire::Health::Up)), 1);
        assert_eq!(spare(0, &moving(wire::Health::Down)), 0);
        assert_eq!(spare(0b111, &|_| {}), 0);
    }

    /// One disk compares a group. Another disk does when that one is down or its slot is rebuilding.
    #[test]
    fn one_disk_compares() {
        let comparing = |change: &dyn Fn(&mut wire::Placement)| {
            let mut wire = placement(5);
            change(&mut wire);
            let placement = Placement::parse(wire).unwrap();
            (11..=13).filter(|disk| placement.compares(DiskId(*disk))).collect::<Vec<_>>()
        };
        assert_eq!(comparing(&|_| {}), [11]);
        assert_eq!(comparing(&|p| p.places[0].state = wire::SlotState::Rebuilding.into()), [12]);
        // The first disk knows better than the map whether it is up.
        assert_eq!(comparing(&|p| p.places[0].health = wire::Health::Down.into()), [11, 12]);
    }

    /// A message that contradicts itself is refused.
    #[test]
    fn parsing_refuses() {
        for break_it in [
            |p: &mut wire::Placement| p.k = 0,
            |p: &mut wire::Placement| p.shard_bytes = 1,
            |p: &mut wire::Placement| drop(p.places.pop()),
        ] {
            let mut wire = placement(1);
            break_it(&mut wire);
            assert!(Placement::parse(wire).is_err());
        }
    }
}
