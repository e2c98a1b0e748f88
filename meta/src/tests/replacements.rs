//! Tests of the healer's moves from disks that are out.

use super::repair::other_disk;
use super::*;
use crate::leader::healer::Healer;
use crate::leader::round::DiskConditions;

/// Carries out the healer's moves with these disks out, until there are none. Only the given nodes work. Returns the number of
/// moves.
fn replace(cluster: &mut Cluster, out: &[u32], nodes: &[u32]) -> usize {
    let mut healer = Healer::new();
    let mut moves = 0;
    let out =
        DiskConditions { out: out.iter().copied().map(proto::DiskId).collect(), ..DiskConditions::default() };
    loop {
        let now = Timestamp::from_millis(cluster.now_ms);
        let view = cluster.pending.over(&cluster.kv);
        let actions = healer.next(&cluster.state, &view, now, &out).unwrap();
        if actions.is_empty() {
            return moves;
        }
        moves += actions.len();
        assert!(moves < 1000, "moves without an end");
        actions.into_iter().for_each(|action| drop(cluster.done(action)));
        for node in nodes {
            cluster.work(*node);
        }
        cluster.verify();
    }
}

fn groups_on(cluster: &Cluster, disk: u32) -> usize {
    cluster.state.map().groups_on(proto::DiskId(disk)).count()
}

/// A group without extents has nothing to reconstruct. Its slots move however few of its disks are left.
#[test]
fn groups_without_extents_are_not_kept_back() {
    let mut cluster = Cluster::with_racks(5);
    cluster.set_node(4, Health::Down);
    cluster.set_node(5, Health::Down);
    let out = [7, 8, 9, 10];
    let on_both = |group: &placement::Group| group.disks().filter(|disk| out.contains(&disk.0)).count() == 2;
    assert!(cluster.state.map().groups().values().any(on_both), "no group has less than k slots left");
    assert!(replace(&mut cluster, &out, &[1, 2, 3]) > 0);
    assert_eq!(out.map(|disk| groups_on(&cluster, disk)), [0; 4]);
}

/// Slots of disks that stay away are rebuilt on other disks. Dead disks keep their garbage without delaying other work, and drop
/// it if they return.
#[test]
fn disks_that_stay_away_are_replaced() {
    let mut cluster = Cluster::with_racks(5);
    let put = cluster.extents("k", &[100_000]).unwrap();
    cluster.commit(put);
    cluster.set_node(5, Health::Down);
    let slots = groups_on(&cluster, 9) + groups_on(&cluster, 10);
    assert!(slots > 0);
    assert_eq!(replace(&mut cluster, &[], &[1, 2, 3, 4]), 0);
    assert_eq!(replace(&mut cluster, &[9, 10], &[1, 2, 3, 4]), slots);
    assert_eq!((groups_on(&cluster, 9), groups_on(&cluster, 10)), (0, 0));
    assert_eq!(cluster.state.slots_rebuilding(), 0);
    assert_eq!(cluster.state.totals().garbage_extents, slots as u64);
    // The next disk is replaced, too. The garbage on the first one does not prevent that.
    cluster.set_node(4, Health::Down);
    assert!(replace(&mut cluster, &[7, 8, 9, 10], &[1, 2, 3]) > 0);
    assert_eq!((groups_on(&cluster, 7), groups_on(&cluster, 8)), (0, 0));
    for node in [4, 5] {
        cluster.set_node(node, Health::Up);
        cluster.work(node);
    }
    assert_eq!(cluster.state.totals().garbage_extents, 0);
    cluster.verify();
}

/// A slot that is being filled on a disk moves on when that disk goes out, too. It does not move to a disk that still has to drop
/// shards of the slot. It returns to its source if the source is up.
#[test]
fn replacements_are_replaced() {
    let mut cluster = Cluster::with_racks(5);
    cluster.set_node(5, Health::Down);
    // No node works, so all slots stay rebuilding.
    let moved = replace(&mut cluster, &[9, 10], &[]);
    assert_eq!(cluster.state.slots_rebuilding(), moved);
    cluster.set_node(5, Health::Up);
    cluster.set_node(4, Health::Down);
    let stranded = cluster.state.work().rebuilds(proto::DiskId(7)).count();
    assert!(stranded > 0, "the case has no slot to move on");
    replace(&mut cluster, &[7, 8], &[1, 2, 3, 5]);
    assert_eq!((groups_on(&cluster, 7), groups_on(&cluster, 8)), (0, 0));
    for node in [1, 2, 3, 5] {
        cluster.work(node);
    }
    assert_eq!(cluster.state.slots_rebuilding(), 0);
    cluster.verify();

    let group = cluster.state.map().groups().values().next().unwrap().clone();
    let slot = group.slots[0];
    let used: Vec<u32> = group.slots.iter().map(|slot| slot.disk.0.div_ceil(2)).collect();
    let to = [1, 2, 3, 5].into_iter().find(|node| !used.contains(node)).unwrap();
    let epoch = group.epoch.0;
    let to_disk = to * 2;
    let group = group.id.0;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group, slot: 0, epoch, to_disk, task: 0 }));
    cluster.set_node(to, Health::Down);
    replace(&mut cluster, &[to_disk], &[]);
    assert_eq!(cluster.state.map().groups()[&proto::GroupId(group)].slots[0].disk, slot.disk);
    cluster.verify();
}

/// A slot stays in its place while the other slots are too few to reconstruct it, since its disk may have the last shards.
#[test]
fn the_last_shards_are_waited_for() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].clone();
    cluster.commit(put);
    let group = proto::GroupId(extent.group);
    let slots = cluster.state.map().groups()[&group].slots.clone();
    let node = |slot: usize| slots[slot].disk.0.div_ceil(2);
    let lost =
        wire::SlotFilled { group: group.0, extent: extent.id, slot: 1, disk: slots[1].disk.0, epoch: 1 };
    let report = wire::ReportWork { node: node(1), lost: vec![lost], ..Default::default() };
    cluster.done(Action::ReportWork(report));
    cluster.set_node(node(0), Health::Down);
    let out = [slots[0].disk.0];
    replace(&mut cluster, &out, &[]);
    assert_eq!(
        cluster.state.map().groups()[&group].slots[0].disk,
        slots[0].disk,
        "moved off the last shards"
    );
    cluster.set_node(node(0), Health::Up);
    assert!(cluster.work(node(1)) > 0);
    cluster.set_node(node(0), Health::Down);
    replace(&mut cluster, &out, &[]);
    assert_ne!(cluster.state.map().groups()[&group].slots[0].disk, slots[0].disk);
    cluster.verify();
}

/// A slot whose last two disks are lost returns to its first disk, though that disk has not dropped its shards. The disk may drop
/// them as soon as the slot can be reconstructed from the other slots, and not before.
#[test]
fn leftovers_do_not_wait_for_lost_disks() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].id.clone();
    let group = proto::GroupId(put.extents[0].group);
    cluster.commit(put);
    let slots = cluster.state.map().groups()[&group].slots.clone();
    let node = |disk: proto::DiskId| disk.0.div_ceil(2);
    let home = slots[0].disk;
    let away = (1..=4).find(|other| slots.iter().all(|slot| node(slot.disk) != *other)).unwrap();
    let out = [away * 2 - 1, away * 2];
    for (epoch, to_disk) in (1..).zip(out) {
        cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.0, slot: 0, epoch, to_disk, task: 0 }));
        if epoch == 1 {
            assert!(cluster.work(away) > 0);
        }
    }
    cluster.set_node(away, Health::Down);
    let lost = |missing| {
        let slot = 1;
        let disk = slots[1].disk;
        let item = wire::SlotFilled { group: group.0, extent: extent.clone(), slot, disk: disk.0, epoch: 3 };
        let (lost, filled) = if missing { (vec![item], vec![]) } else { (vec![], vec![item]) };
        Action::ReportWork(wire::ReportWork { node: node(disk), lost, filled, ..Default::default() })
    };
    cluster.done(lost(true));
    assert_eq!(cluster.take(node(home), 3).drops, [], "too few others: it may be the last one");
    cluster.done(lost(false));
    let beside = other_disk(home);
    let moves = |cluster: &Cluster| {
        let ids = |disks: &[u32]| disks.iter().copied().map(proto::DiskId).collect();
        let conditions =
            DiskConditions { out: ids(&out), fills: closed(&[beside]), ..DiskConditions::default() };
        let view = cluster.pending.over(&cluster.kv);
        let moves = Healer::new().next(&cluster.state, &view, Timestamp::ZERO, &conditions).unwrap();
        let of_group = |action: &Action| matches!(action, Action::MoveSlot(to) if to.group == group.0);
        moves.into_iter().filter(of_group).collect::<Vec<_>>()
    };
    assert_eq!(moves(&cluster), [], "it has not dropped what it kept");
    assert_eq!(cluster.work(node(home)), 1);
    let to = wire::MoveSlot { group: group.0, slot: 0, epoch: 3, to_disk: home.0, task: 0 };
    assert_eq!(moves(&cluster), [Action::MoveSlot(to)]);
    cluster.done(Action::MoveSlot(to));
    assert!(cluster.work(node(home)) > 0);
    assert_eq!(cluster.state.slots_rebuilding(), 0);
    cluster.verify();
}

/// A replacement waits for its source while the source is down for a moment. It continues without a source that is out.
#[test]
fn sources_are_waited_for() {
    let mut cluster = Cluster::with_racks(5);
    let group = cluster.state.map().groups().values().find(|group| group.slots.len() == 3).unwrap().clone();
    let node = |disk: proto::DiskId| disk.0.div_ceil(2);
    let from = group.slots[0].disk;
    let used: Vec<u32> = group.slots.iter().map(|slot| node(slot.disk)).collect();
    let to = (1..=5).find(|node| !used.contains(node)).unwrap();
    let to_disk = to * 2;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 0, epoch: 1, to_disk, task: 0 }));
    cluster.set_node(to, Health::Down);
    cluster.set_node(node(from), Health::Down);
    replace(&mut cluster, &[to_disk], &[]);
    let disk = |cluster: &Cluster| cluster.state.map().groups()[&group.id].slots[0].disk;
    assert_eq!(disk(&cluster).0, to_disk);
    replace(&mut cluster, &[to_disk, from.0], &[]);
    assert!(![to_disk, from.0].contains(&disk(&cluster).0), "{}", disk(&cluster));
    cluster.verify();
}

/// Slots of groups with the least tolerance come first, and no round makes more moves than its bound.
#[test]
fn the_worst_come_first() {
    let mut cluster = Cluster::with_racks(6);
    let Action::CreateProfile(mut wide) = cluster.profile("rs-2-2") else { unreachable!() };
    (wide.m, wide.min_durable) = (2, 3);
    cluster.done(Action::CreateProfile(wide));
    cluster.set_node(6, Health::Down);
    cluster.set_node(5, Health::Down);
    let out: BTreeSet<proto::DiskId> = [9, 10, 11, 12].map(proto::DiskId).into();
    let view = cluster.pending.over(&cluster.kv);
    let mut healer = Healer::new();
    let actions = healer
        .next(
            &cluster.state,
            &view,
            Timestamp::ZERO,
            &DiskConditions { out: out.clone(), ..DiskConditions::default() },
        )
        .unwrap();
    assert!((1..=16).contains(&actions.len()), "{}", actions.len());
    let map = cluster.state.map();
    let moved: BTreeSet<u32> = actions
        .iter()
        .map(|action| match action {
            Action::MoveSlot(to) => to.group,
            action => panic!("{action:?}"),
        })
        .collect();
    let tolerated = |chosen: bool| {
        let groups = out.iter().flat_map(|disk| map.groups_on(*disk));
        let groups = groups.filter(|group| moved.contains(&group.id.0) == chosen);
        let left =
            groups.map(|group| placement::tolerance(map, &map.profiles()[&group.profile], &group.slots, 0));
        left.filter(|left| left.readable).map(|left| left.disks).collect::<BTreeSet<u32>>()
    };
    let chosen = tolerated(true);
    let others = tolerated(false);
    assert!(chosen.last() <= others.first() && chosen.first() < others.last(), "{chosen:?} {others:?}");
}

/// Lost slots are reconstructed however many other slots are being copied.
#[test]
fn moves_do_not_hold_up_repair() {
    let mut cluster = Cluster::with_racks(6);
    let Action::CreateProfile(mut many) = cluster.profile("many") else { unreachable!() };
    many.slots_per_disk = 200;
    cluster.done(Action::CreateProfile(many));
    let lost = [11, 12].map(proto::DiskId);
    let groups: Vec<_> = cluster.state.map().groups().values().cloned().collect();
    let mut moves = 0;
    for group in groups.iter().filter(|group| !lost.contains(&group.slots[0].disk)) {
        let to = placement::relocate(cluster.state.map(), group, proto::SlotIndex(0)).unwrap();
        if moves < 256 && !lost.contains(&to.to) {
            let epoch = group.epoch.0;
            let to_disk = to.to.0;
            let group = group.id.0;
            cluster.done(Action::MoveSlot(wire::MoveSlot { group, slot: 0, epoch, to_disk, task: 0 }));
            moves += 1;
        }
    }
    assert_eq!((moves, cluster.state.slots_rebuilding()), (256, 256));
    cluster.set_node(6, Health::Down);
    let conditions = DiskConditions { out: lost.into(), ..DiskConditions::default() };
    let view = cluster.pending.over(&cluster.kv);
    let moves = Healer::new().next(&cluster.state, &view, Timestamp::ZERO, &conditions).unwrap();
    assert_eq!(moves.len(), 16);
}

/// Slots of groups with the least tolerance come first however many other slots are lost, and whatever their ids.
#[test]
fn the_worst_of_many_come_first() {
    let mut cluster = Cluster::with_racks(6);
    let wide = |cluster: &mut Cluster, name, slots_per_disk| {
        let Action::CreateProfile(wide) = cluster.profile(name) else { unreachable!() };
        let wide = wire::CreateProfile { m: 2, min_durable: 3, slots_per_disk, ..wide };
        cluster.done(Action::CreateProfile(wide));
    };
    wide(&mut cluster, "many", 600);
    cluster.done(Action::RegisterNode(register(7, 1)));
    wide(&mut cluster, "last", 6);
    cluster.set_node(6, Health::Down);
    cluster.set_node(7, Health::Down);
    let on = |group: &placement::Group, disks: [u32; 2]| group.disks().any(|disk| disks.contains(&disk.0));
    let groups = cluster.state.map().groups().values();
    let worst = groups.filter(|group| on(group, [11, 12]) && on(group, [13, 14]));
    let worst: BTreeSet<u32> = worst.map(|group| group.id.0).collect();
    assert!((1..=16).contains(&worst.len()), "{}", worst.len());
    let conditions = DiskConditions { out: [11, 12].map(proto::DiskId).into(), ..DiskConditions::default() };
    let mut healer = Healer::new();
    let mut moved = BTreeSet::new();
    // Some groups of the first profile tolerate no further loss either.
    for _ in 0..2 {
        let view = cluster.pending.over(&cluster.kv);
        for action in healer.next(&cluster.state, &view, Timestamp::ZERO, &conditions).unwrap() {
            let Action::MoveSlot(to) = &action else { panic!("{action:?}") };
            moved.insert(to.group);
            cluster.done(action);
        }
    }
    assert_eq!(worst.difference(&moved).count(), 0, "{worst:?} {moved:?}");
}

/// A round proposes no more moves than its limit, however many slots are lost.
#[test]
fn a_round_keeps_its_limit() {
    let mut cluster = Cluster::with_racks(4);
    cluster.set_node(1, Health::Down);
    let out = DiskConditions { out: [1, 2].map(proto::DiskId).into(), ..DiskConditions::default() };
    for moves_max in 0..3 {
        let mut healer = Healer::with_limits(crate::options::RoundLimits { moves_max, ..Default::default() });
        let actions = healer.next(&cluster.state, &cluster.pending.over(&cluster.kv), Timestamp::ZERO, &out);
        assert_eq!(actions.unwrap().len(), moves_max);
    }
}
