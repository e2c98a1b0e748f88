//! Tests of the work for nodes, their reports, moves and substitutes.

use proto::limits::WORK_PAGE_MAX;
use state::features::status::left_of;
use state::map::work::assign::{Attendance, Cursors};
use state::map::work::batching::Batching;

use super::*;
use crate::leader::healer::Healer;
use crate::leader::round::DiskConditions;

/// A node fills the missing slot of a commit. Only a report that fits the state counts.
#[test]
fn fills() {
    let mut cluster = Cluster::with_racks(3);
    let mut put = cluster.extents("k", &[100_000]).unwrap();
    put.extents[0].missing = 2;
    let reply = cluster.commit(put);
    assert_eq!(reply.tolerance.unwrap().disks, 0);
    cluster.verify();
    let node = (1..=3).find(|node| assign::has_work(&cluster.state, NodeId(*node))).unwrap();
    let work = cluster.take(node, 0);
    assert_eq!((work.fills.len(), work.fills[0].slot, work.fills[0].missing), (1, 1, 2));
    let good = report(node, work);
    let spoiled: [fn(&mut wire::ReportWork); 5] = [
        |r| r.node = r.node % 3 + 1,
        |r| r.filled[0].epoch = 2,
        |r| r.filled[0].epoch = 0,
        |r| r.filled[0].slot = 2,
        |r| r.filled[0].group += 1,
    ];
    for spoil in spoiled {
        let mut bad = good.clone();
        spoil(&mut bad);
        cluster.done(Action::ReportWork(bad));
        assert_eq!(cluster.state.totals().slots_missing, 1);
    }
    for _ in 0..2 {
        cluster.done(Action::ReportWork(good.clone()));
        assert_eq!(cluster.state.totals().slots_missing, 0);
        assert!(!assign::has_work(&cluster.state, NodeId(node)));
        cluster.verify();
    }
}

/// A lost shard is missing until it is filled. Nodes get the fills even if too few slots are left: a shard that was taken for
/// lost may be whole, and only its own node can find out.
#[test]
fn losses() {
    let mut cluster = Cluster::with_racks(3);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].clone();
    cluster.commit(put);
    let slots = cluster.state.map().groups()[&proto::GroupId(extent.group)].slots.clone();
    let lose = |cluster: &mut Cluster, slot: usize| {
        let disk = slots[slot].disk;
        let node = cluster.state.map().disks()[&disk].node.0;
        let lost = wire::SlotFilled {
            group: extent.group,
            extent: extent.id.clone(),
            slot: u32::try_from(slot).unwrap(),
            disk: disk.0,
            epoch: 1,
        };
        cluster.done(Action::ReportWork(wire::ReportWork { node, lost: vec![lost], ..Default::default() }));
        cluster.verify();
        node
    };
    let node = lose(&mut cluster, 0);
    assert_eq!(cluster.take(node, 0).fills.len(), 1);
    let second = lose(&mut cluster, 1);
    assert_eq!(cluster.state.totals().slots_missing, 2);
    assert_eq!((cluster.take(node, 0).fills.len(), cluster.take(second, 0).fills.len()), (1, 1));
}

/// Garbage stays until every slot has dropped it, even when a disk is away for long.
#[test]
fn drops() {
    let mut cluster = Cluster::with_racks(3);
    let put = cluster.extents("k", &[100_000, 5_000_000]).unwrap();
    cluster.commit(put);
    cluster.set_node(2, Health::Down);
    let over = cluster.inline("k", b"abc");
    cluster.commit(over);
    assert_eq!(cluster.state.totals().garbage_extents, 2);
    cluster.verify();
    assert_eq!((cluster.work(1), cluster.work(3)), (2, 2));
    assert_eq!(cluster.state.totals().garbage_extents, 2);
    cluster.verify();
    assert_eq!(cluster.work(2), 2);
    assert_eq!(cluster.state.totals().garbage_extents, 0);
    cluster.verify();
}

/// The store has lost a garbage row that memory still counts. The search ends with the rows of its group, and offers the other drop.
#[test]
fn a_lost_garbage_row_stops_no_search() {
    let mut cluster = Cluster::with_racks(3);
    let put = cluster.extents("k", &[100_000, 5_000_000]).unwrap();
    cluster.commit(put);
    let over = cluster.inline("k", b"abc");
    cluster.commit(over);
    cluster.flush();
    cluster.kv.tables.get_mut(tables::GARBAGE).unwrap().pop_first().unwrap();
    assert_eq!(cluster.take(1, 0).drops.len(), 1);
}

/// Reports with invalid items, or with too many items, are refused as a whole.
#[test]
fn wrong_reports() {
    let mut cluster = Cluster::with_racks(3);
    let filled = |extent: Bytes, slot| wire::SlotFilled { group: 1, extent, slot, disk: 1, epoch: 1 };
    let good = Bytes::from_static(&[1; 16]);
    for (filled, part) in [
        (vec![filled(Bytes::from_static(b"x"), 0)], "expected 16"),
        (vec![filled(vec![0; 16].into(), 0)], "extent 0"),
        (vec![filled(good.clone(), 24)], "out of range"),
        (vec![filled(good, 0); 4 * WORK_PAGE_MAX + 1], "send several"),
    ] {
        let report = wire::ReportWork { node: 1, filled, ..Default::default() };
        cluster.refused(Action::ReportWork(report), ErrorCode::InvalidRequest, part);
    }
}

/// A move refuses writers with the old epoch and rebuilds the slot. Only then is the source dropped. The group cannot return to a
/// disk that still has to drop its shards.
#[test]
fn moves() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let group = proto::GroupId(put.extents[0].group);
    cluster.commit(put.clone());
    let before = cluster.state.map().groups()[&group].clone();
    let to = cluster.state.map().disks().keys().copied().find(|disk| {
        let node = |disk: proto::DiskId| cluster.state.map().disks()[&disk].node;
        before.slots.iter().all(|slot| node(slot.disk) != node(*disk))
    });
    let (from, to) = (before.slots[0].disk, to.unwrap());
    let move_to = |epoch, disk: proto::DiskId, slot| {
        Action::MoveSlot(wire::MoveSlot { group: group.0, slot, epoch, to_disk: disk.0, task: 0 })
    };
    cluster.refused(move_to(2, to, 0), ErrorCode::StaleEpoch, "epoch 1");
    cluster.refused(move_to(1, before.slots[1].disk, 0), ErrorCode::InvalidRequest, "uses disk");
    cluster.refused(move_to(1, to, 3), ErrorCode::InvalidRequest, "no slot 3");
    cluster.refused(move_to(1, to, 99), ErrorCode::InvalidRequest, "out of range");
    cluster.done(move_to(1, to, 0));
    cluster.verify();

    let mut late = cluster.extents("j", &[100_000]).unwrap();
    (late.extents[0].group, late.extents[0].epoch) = (group.0, 1);
    cluster.refused(Action::CommitObject(late.clone()), ErrorCode::StaleEpoch, "name the slot as missing");
    late.extents[0].missing = 1;
    cluster.commit(late);
    cluster.refused(move_to(2, from, 0), ErrorCode::InvalidRequest, "still being filled");

    let node = |disk: proto::DiskId| disk.0.div_ceil(2);
    let work = cluster.take(node(to), 0);
    assert_eq!((work.fills.len(), work.rebuilds.len()), (1, 1));
    let done = report(node(to), work);
    cluster.done(Action::ReportWork(done.clone()));
    cluster.done(Action::ReportWork(done));
    assert_eq!(cluster.state.slots_rebuilding(), 0);
    assert_eq!(cluster.state.totals().garbage_extents, 1);
    cluster.verify();
    cluster.refused(move_to(2, from, 0), ErrorCode::InvalidRequest, "still has to drop");
    let work = cluster.take(node(from), 0);
    assert_eq!(
        work.drops,
        [wire::DropExtent { group: group.0, extent: Bytes::new(), slot: 0, disk: from.0, epoch: 2 }]
    );
    let old = wire::DropExtent { epoch: 1, ..work.drops[0].clone() };
    let old = wire::ReportWork { node: node(from), dropped: vec![old], ..Default::default() };
    cluster.done(Action::ReportWork(old));
    assert_eq!(cluster.state.totals().garbage_extents, 1, "of before the move");
    assert_eq!(cluster.work(node(from)), 1);
    cluster.done(move_to(2, from, 0));
    cluster.verify();
}

/// Extents from before a move need its source, and later ones its new disk. So the status counts the slot only with both.
#[test]
fn a_moving_slot_needs_both_disks() {
    let mut cluster = Cluster::with_racks(4);
    let group = cluster.state.map().groups().values().next().unwrap().clone();
    let used: Vec<u32> = group.slots.iter().map(|slot| slot.disk.0.div_ceil(2)).collect();
    let to_disk = (1..=4).find(|node| !used.contains(node)).unwrap() * 2;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 0, epoch: 1, to_disk, task: 0 }));
    let tolerated = |down: Option<proto::DiskId>| {
        let mut map = cluster.state.map().clone();
        if let Some(disk) = down.map(|disk| map.disks()[&disk].clone()) {
            map.put_disk(placement::Disk { health: placement::Health::Down, ..disk }).unwrap();
        }
        let profile = &map.profiles()[&group.profile];
        left_of(&cluster.state, &cluster.kv, &map, profile, &map.groups()[&group.id]).unwrap().disks
    };
    assert_eq!([None, Some(group.slots[0].disk), Some(proto::DiskId(to_disk))].map(tolerated), [1, 0, 0]);
}

/// An extent that is deleted during a move is dropped from both disks of the slot.
#[test]
fn deletes_reach_the_source_of_a_move() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].clone();
    cluster.commit(put);
    let group = cluster.state.map().groups()[&proto::GroupId(extent.group)].clone();
    let from = group.slots[0].disk.0;
    let used: Vec<u32> = group.slots.iter().map(|slot| slot.disk.0.div_ceil(2)).collect();
    let to_disk = (1..=4).find(|node| !used.contains(node)).unwrap() * 2;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 0, epoch: 1, to_disk, task: 0 }));
    let over = cluster.inline("k", b"abc");
    cluster.commit(over);
    for disk in [from, to_disk] {
        let drop = wire::DropExtent { group: group.id.0, extent: extent.id.clone(), slot: 0, disk, epoch: 0 };
        assert_eq!(cluster.take(disk.div_ceil(2), 0).drops, [drop]);
    }
    cluster.verify();
}

/// A disk was down when its slot moved away. It keeps its shards until the new disk is whole, and readers may ask it for them
/// meanwhile.
#[test]
fn an_abandoned_disk_drops_last() {
    let mut cluster = Cluster::with_racks(4);
    let group = cluster.state.map().groups().values().next().unwrap().clone();
    let node = |cluster: &Cluster, disk| cluster.state.map().disks()[&disk].node.0;
    let from = group.slots[0].disk;
    let used: Vec<u32> = group.slots.iter().map(|slot| node(&cluster, slot.disk)).collect();
    let to = (1..=4).find(|node| !used.contains(node)).unwrap();
    let old = node(&cluster, from);
    cluster.set_node(old, Health::Down);
    let to_disk = to * 2;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 0, epoch: 1, to_disk, task: 0 }));
    cluster.verify();
    let kept = |cluster: &Cluster| {
        let rebuild = cluster.take(to, 0).rebuilds.remove(0);
        rebuild.placement.unwrap().places[0].kept.iter().map(|kept| kept.disk).collect::<Vec<_>>()
    };
    assert_eq!(kept(&cluster), [], "it is down");
    cluster.set_node(old, Health::Up);
    assert_eq!(kept(&cluster), [from.0], "it may have the last shards");
    assert_eq!(cluster.take(old, 0).drops, []);
    let all = wire::DropExtent { group: group.id.0, extent: Bytes::new(), slot: 0, disk: from.0, epoch: 2 };
    let early = wire::ReportWork { node: old, dropped: vec![all.clone()], ..Default::default() };
    cluster.done(Action::ReportWork(early));
    assert_eq!(cluster.state.totals().garbage_extents, 1);
    assert_eq!(cluster.work(to), 1);
    assert_eq!(cluster.take(old, 0).drops, [all]);
    assert_eq!(cluster.work(old), 1);
    cluster.verify();
}

/// A slot may miss an extent that cannot be reconstructed from the other slots. Then its former disk may have the last copy. That
/// disk drops nothing, and is asked for the shard, until the shard is reconstructed or the other disks are back.
#[test]
fn the_only_copy_is_kept() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].clone();
    cluster.commit(put);
    let group = cluster.state.map().groups()[&proto::GroupId(extent.group)].clone();
    let node = |disk: proto::DiskId| disk.0.div_ceil(2);
    let from = group.slots[0].disk;
    let used: Vec<u32> = group.slots.iter().map(|slot| node(slot.disk)).collect();
    let to = (1..=4).find(|node| !used.contains(node)).unwrap();
    let to_disk = to * 2;
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 0, epoch: 1, to_disk, task: 0 }));
    let slot_of = |slot: u32, disk| wire::SlotFilled {
        group: group.id.0,
        extent: extent.id.clone(),
        slot,
        disk,
        epoch: 2,
    };
    let other = group.slots[1].disk;
    let lost =
        |slot: wire::SlotFilled, node| wire::ReportWork { node, lost: vec![slot], ..Default::default() };
    cluster.done(Action::ReportWork(lost(slot_of(1, other.0), node(other))));
    // The slot's new disk has given up on the extent, and has all other ones.
    let mut done = report(to, cluster.take(to, 0));
    done.lost = vec![slot_of(0, to_disk)];
    cluster.done(Action::ReportWork(done));
    cluster.verify();
    assert_eq!(cluster.state.slots_rebuilding(), 0);
    assert_eq!(cluster.take(node(from), 0).drops, []);
    let fill = cluster.take(to, 0).fills.remove(0);
    let kept = fill.placement.unwrap().places[0].kept.iter().map(|kept| kept.disk).collect::<Vec<_>>();
    assert_eq!(kept, [from.0]);
    let filled =
        wire::ReportWork { node: node(other), filled: vec![slot_of(1, other.0)], ..Default::default() };
    cluster.done(Action::ReportWork(filled));
    assert_eq!(cluster.take(node(from), 0).drops.len(), 1, "it can be made from the others");
    // Another slot moves, and only its new disk has the shards that were written since.
    let to_disk = if from.0.is_multiple_of(2) { from.0 - 1 } else { from.0 + 1 };
    cluster.done(Action::MoveSlot(wire::MoveSlot { group: group.id.0, slot: 2, epoch: 2, to_disk, task: 0 }));
    cluster.set_node(node(from), Health::Down);
    assert_eq!(cluster.take(node(from), 0).drops, [], "one of the others may have no source");
    cluster.set_node(node(from), Health::Up);
    assert_eq!(cluster.take(node(from), 0).drops.len(), 1);
    cluster.verify();
}

/// Work that a node postpones is not handed out again, and does not hide later work.
#[test]
fn what_waits_hides_nothing() {
    let mut cluster = Cluster::with_racks(3);
    let disk = cluster.open(100_000).unwrap().places[0].disk;
    put_without(&mut cluster, "k", 3, disk);
    let node = disk.div_ceil(2);
    let take = |waiting: Vec<wire::WaitingWork>| {
        let take = wire::TakeWork { node, limit: 2, waiting };
        let rows = cluster.pending.over(&cluster.kv);
        assign::assign_work(
            &cluster.state,
            &rows,
            &take,
            &mut Cursors::default(),
            Batching::Off,
            Attendance::AllVoters,
        )
        .unwrap()
        .fills
    };
    let first = take(Vec::new()).remove(0);
    let group = first.placement.unwrap().group;
    let next = take(vec![wire::WaitingWork { disk, group, extent: first.extent.clone() }]).remove(0);
    assert_ne!(next.extent, first.extent);
    let both = [first.extent, next.extent].map(|extent| wire::WaitingWork { disk, group, extent });
    assert_eq!(take(both.to_vec()).len(), 1);
}

/// A rack is gone. Substitutes are formed once for all writers, and move to legal places when the rack is back.
#[test]
fn substitutes_come_and_go() {
    let mut cluster = Cluster::with_racks(3);
    cluster.set_node(3, Health::Down);
    let groups = cluster.state.map().groups().len();
    for key in ["a", "b", "c"] {
        let put = cluster.extents(key, &[100_000]).unwrap();
        assert_eq!(put.extents[0].missing, 0);
        assert_eq!(cluster.commit(put).tolerance.unwrap(), wire::Tolerance { disks: 1, nodes: 0, racks: 0 });
    }
    assert_eq!(cluster.state.map().groups().len(), groups + 4);
    assert_eq!(cluster.state.groups_below_policy().len(), 4);
    cluster.verify();
    let mut healer = Healer::new();
    let now = Timestamp::from_millis(cluster.now_ms);
    assert_eq!(
        healer
            .next(&cluster.state, &cluster.pending.over(&cluster.kv), now, &DiskConditions::default())
            .unwrap(),
        []
    );
    cluster.set_node(3, Health::Up);
    let moves = healer
        .next(&cluster.state, &cluster.pending.over(&cluster.kv), now, &DiskConditions::default())
        .unwrap();
    assert_eq!(moves.len(), 4);
    moves.into_iter().for_each(|action| drop(cluster.done(action)));
    assert_eq!(
        healer
            .next(&cluster.state, &cluster.pending.over(&cluster.kv), now, &DiskConditions::default())
            .unwrap(),
        []
    );
    // The nodes work twice, since a slot that is rebuilt on one node becomes garbage on another one.
    for node in [1, 2, 3, 1, 2, 3] {
        cluster.work(node);
    }
    assert_eq!(cluster.state.groups_below_policy().len(), 0);
    assert_eq!(cluster.state.totals().garbage_extents, 0);
    cluster.verify();
}

/// The absent disks of a substitute group have the only shards, so none of its slots moves to the rack that is back.
#[test]
fn an_unreadable_substitute_stays() {
    let mut cluster = Cluster::with_racks(3);
    cluster.set_node(3, Health::Down);
    let put = cluster.extents("a", &[100_000]).unwrap();
    let group = put.extents[0].group;
    cluster.commit(put);
    cluster.set_node(3, Health::Up);
    for (health, moves) in [(Health::Down, false), (Health::Up, true)] {
        cluster.set_node(1, health);
        cluster.set_node(2, health);
        let view = cluster.pending.over(&cluster.kv);
        let actions = Healer::new().next(&cluster.state, &view, Timestamp::ZERO, &DiskConditions::default());
        let is_of_group = |action: &Action| matches!(action, Action::MoveSlot(to) if to.group == group);
        assert_eq!(actions.unwrap().iter().any(is_of_group), moves, "{health}");
    }
}

/// An object of unknown size may need substitutes of both kinds. They are requested one after another.
#[test]
fn both_kinds_of_substitutes() {
    let mut cluster = Cluster::with_racks(3);
    let Action::CreateProfile(mut wide) = cluster.profile("rs-2-2") else { unreachable!() };
    (wide.m, wide.min_durable) = (2, 3);
    cluster.done(Action::CreateProfile(wide));
    let bucket = cluster.bucket("wide", "rs-2-2");
    cluster.done(bucket);
    cluster.set_node(3, Health::Down);
    let open =
        wire::OpenPut { tenant: "t".into(), bucket: "wide".into(), size_unknown: true, ..Default::default() };
    let (mut tried, full_disks, now) = (BTreeSet::new(), BTreeSet::new(), Timestamp::ZERO);
    let reply = loop {
        let options = OpenOptions { spread: 1, now, tried: &tried, full_disks: &full_disks };
        match open_put(&cluster.state, &open, options).unwrap() {
            Opened::Granted(reply) => break reply,
            Opened::NeedSubstitutes { profile } => {
                assert!(tried.insert(profile), "profile {profile} was asked for twice");
                let form = wire::FormSubstitutes { profile: profile.0, groups: 1 };
                cluster.done(Action::FormSubstitutes(form));
            }
        }
    };
    assert_eq!((tried.len(), reply.small_groups.len(), reply.groups.len()), (2, 1, 1));
    let offered = reply.groups.iter().chain(&reply.small_groups);
    assert!(offered.flat_map(|group| &group.places).all(|place| place.health == Health::Up.to_wire()));
}

/// A profile that refuses groups below its policy gets new groups as long as these are legal.
#[test]
fn legal_groups_are_formed_for_all() {
    let mut cluster = Cluster::with_racks(3);
    let Action::CreateProfile(mut strict) = cluster.profile("strict") else { unreachable!() };
    (strict.refuse_below_policy, strict.min_durable) = (true, 3);
    cluster.done(Action::CreateProfile(strict));
    let bucket = cluster.bucket("strict", "strict");
    cluster.done(bucket);
    cluster.set_node(1, Health::Down);
    let open = |cluster: &mut Cluster| {
        let open = wire::OpenPut {
            tenant: "t".into(),
            bucket: "strict".into(),
            bytes_hint: 1 << 20,
            ..Default::default()
        };
        cluster.open_as(&open)
    };
    assert!(open(&mut cluster).is_none(), "two racks are too few");
    cluster.done(Action::RegisterNode(register(4, 1)));
    let groups = cluster.state.map().groups().len();
    let placement = open(&mut cluster).unwrap();
    assert!(!placement.below_policy && cluster.state.map().groups().len() > groups);
    assert!(placement.places.iter().all(|place| place.node != 1));
    cluster.verify();
}

/// A slow disk is avoided as long as there are others, and used when too few others are left.
#[test]
fn slow_disks_are_better_than_none() {
    let mut cluster = Cluster::with_racks(3);
    let open =
        wire::OpenPut { tenant: "t".into(), bucket: "b".into(), bytes_hint: 1 << 20, ..Default::default() };
    cluster.set_node(1, Health::Down);
    cluster.set_node(2, Health::Suspect);
    assert!(cluster.open_as(&open).is_some());
    cluster.set_node(2, Health::Down);
    assert!(cluster.open_as(&open).is_none());
}

/// Substitutes are refused for a profile that does not allow them, for an unknown profile, and when there are too many.
#[test]
fn wrong_substitutes() {
    let mut cluster = Cluster::with_racks(3);
    let form = |profile, groups| Action::FormSubstitutes(wire::FormSubstitutes { profile, groups });
    cluster.refused(form(99, 1), ErrorCode::NoSuchProfile, "99");
    cluster.refused(form(2, 0), ErrorCode::InvalidRequest, "1 to 64");
    cluster.refused(form(2, 65), ErrorCode::InvalidRequest, "1 to 64");
    let Action::CreateProfile(mut strict) = cluster.profile("strict") else { unreachable!() };
    strict.refuse_below_policy = true;
    cluster.done(Action::CreateProfile(strict));
    cluster.set_node(1, Health::Down);
    cluster.refused(form(4, 1), ErrorCode::NoLegalPlace, "at most 1 in one rack");
    cluster.set_node(2, Health::Down);
    cluster.refused(form(2, 1), ErrorCode::NoLegalPlace, "disk");
}

/// The other disk of the same node.
pub(super) fn other_disk(disk: proto::DiskId) -> u32 {
    ((disk.0 - 1) ^ 1) + 1
}

/// Puts an object with this many extents, all in one group. They miss the group's slot on the disk.
fn put_without(cluster: &mut Cluster, key: &str, extents: u64, disk: u32) {
    let mut put = cluster.extents(key, &[100_000]).unwrap();
    let groups = cluster.state.map().groups_on(proto::DiskId(disk));
    let group = groups.filter(|group| group.slots.len() == 3).last().unwrap().clone();
    let slot = group.disks().position(|other| other.0 == disk).unwrap();
    let (group, epoch) = (group.id.0, group.epoch.0);
    let extent = wire::Extent { group, epoch, missing: 1 << slot, ..put.extents.remove(0) };
    put.size = extents * extent.length;
    put.extents = (0..extents).map(|_| wire::Extent { id: cluster.extent_id(), ..extent.clone() }).collect();
    cluster.commit(put);
}

/// However much work one disk of a node has, another disk gets its share.
#[test]
fn disks_share_a_page() {
    let mut cluster = Cluster::with_racks(3);
    put_without(&mut cluster, "a", 300, 1);
    put_without(&mut cluster, "b", 300, 2);
    put_without(&mut cluster, "c", 10, 3);
    put_without(&mut cluster, "d", 300, 4);
    let fills = |node| {
        let mut disks = std::collections::BTreeMap::<u32, usize>::new();
        for fill in cluster.take(node, 0).fills {
            *disks.entry(fill.placement.unwrap().places[fill.slot as usize].disk).or_default() += 1;
        }
        disks.into_iter().collect::<Vec<_>>()
    };
    let half = WORK_PAGE_MAX / 4;
    assert_eq!(fills(1), [(1, half), (2, half)]);
    assert_eq!(fills(2), [(3, 10), (4, 2 * half - 10)]);
}

/// Takes a source away from a fill of disk 1.
fn lose_next_slot(cluster: &mut Cluster, fill: wire::FillExtent) {
    let placement = fill.placement.unwrap();
    assert_eq!(placement.places[fill.slot as usize].disk, 1);
    let slot = (fill.slot + 1) % 3;
    let disk = placement.places[slot as usize].disk;
    let lost =
        wire::SlotFilled { group: placement.group, extent: fill.extent, slot, disk, epoch: placement.epoch };
    let node = cluster.state.map().disks()[&proto::DiskId(disk)].node.0;
    cluster.done(Action::ReportWork(wire::ReportWork { node, lost: vec![lost], ..Default::default() }));
}

/// Fills that lack sources keep failing. They do not take the place of another disk's fills that can succeed.
#[test]
fn hopeless_fills_come_behind_those_of_other_disks() {
    let mut cluster = Cluster::with_racks(3);
    put_without(&mut cluster, "a", 1, 1);
    put_without(&mut cluster, "b", 5, 2);
    let first = |cluster: &Cluster| cluster.take(1, 2).fills.remove(0);
    let fill = first(&cluster);
    lose_next_slot(&mut cluster, fill);
    let fill = first(&cluster);
    assert_eq!(fill.placement.unwrap().places[fill.slot as usize].disk, 2);
}

#[test]
fn hopeless_fills_come_behind_rebuilds() {
    let mut cluster = Cluster::with_racks(3);
    put_without(&mut cluster, "a", 1, 1);
    let fill = cluster.take(1, 1).fills.remove(0);
    lose_next_slot(&mut cluster, fill);
    assert_eq!(cluster.take(1, 1).fills.len(), 1);
    let group = cluster.state.map().groups_on(proto::DiskId(2)).next().unwrap();
    let slot = group.slot_on(proto::DiskId(2)).unwrap().0.0.into();
    let step = wire::MoveSlot { group: group.id.0, slot, epoch: group.epoch.0, to_disk: 1, task: 0 };
    cluster.done(Action::MoveSlot(step));
    assert_eq!(cluster.take(1, 1).rebuilds.len(), 1);
    assert_eq!(cluster.take(1, 2).fills.len(), 1);
}

/// Deletions that wait for an absent disk do not hide later deletions from other disks.
#[test]
fn what_is_left_undone_hides_nothing() {
    let mut cluster = Cluster::with_racks(3);
    let put = |cluster: &mut Cluster, key, extents| {
        put_without(cluster, key, extents, 1);
        let over = cluster.inline(key, b"abc");
        cluster.commit(over);
    };
    cluster.set_node(1, Health::Down);
    put(&mut cluster, "old", 4500);
    let mut cursors = Cursors::default();
    for node in [2, 3].repeat(50) {
        let work = cluster.take_behind(node, 0, &mut cursors);
        cluster.done(Action::ReportWork(report(node, work)));
    }
    let has_work = |node| assign::has_work(&cluster.state, NodeId(node));
    assert_eq!([has_work(2), has_work(3)], [false; 2]);
    assert_eq!(cluster.state.totals().garbage_extents, 4500, "they wait for the first node");
    put(&mut cluster, "new", 1);
    let mut cursors = Cursors::default();
    let mut drops = |node| cluster.take_behind(node, 0, &mut cursors).drops.len();
    for node in [2, 3] {
        // The work is offered until it is done.
        assert_eq!([drops(node), drops(node), drops(node)], [0, 1, 1], "node {node}");
    }
}

/// A slot that misses shards for which its disk has no room moves to a disk with room, and becomes whole there. No slot moves to
/// a full disk. If there is no other disk, the slot stays.
#[test]
fn slots_leave_full_disks() {
    let mut cluster = Cluster::with_racks(4);
    let mut put = cluster.extents("k", &[100_000]).unwrap();
    put.extents[0].missing = 1;
    let group = proto::GroupId(put.extents[0].group);
    cluster.commit(put);
    let slots = cluster.state.map().groups()[&group].slots.clone();
    let node = |disk: proto::DiskId| disk.0.div_ceil(2);
    let (from, used) = (slots[0].disk, [node(slots[0].disk), node(slots[1].disk), node(slots[2].disk)]);
    let free = (1..=4).find(|node| !used.contains(node)).unwrap();
    let next = |cluster: &Cluster, full: &[u32]| {
        let conditions = DiskConditions {
            fills: closed(&[full, &[from.0]].concat()),
            // A report may also name a group that the map no longer has.
            without_room: slots
                .iter()
                .flat_map(|it| [(it.disk, group), (it.disk, proto::GroupId(999))])
                .collect(),
            ..DiskConditions::default()
        };
        let view = cluster.pending.over(&cluster.kv);
        Healer::new().next(&cluster.state, &view, Timestamp::ZERO, &conditions).unwrap()
    };
    let beside = other_disk(from);
    assert_eq!(next(&cluster, &[free * 2 - 1, free * 2, beside]), []);
    let moves = next(&cluster, &[free * 2, beside]);
    let to = wire::MoveSlot { group: group.0, slot: 0, epoch: 1, to_disk: free * 2 - 1, task: 0 };
    assert_eq!(moves, [Action::MoveSlot(to)]);
    moves.into_iter().for_each(|action| drop(cluster.done(action)));
    assert_eq!(next(&cluster, &[]), [], "it is on its way");
    assert!(cluster.work(free) > 0);
    assert_eq!((cluster.state.slots_rebuilding(), cluster.state.totals().slots_missing), (0, 0));
    assert_eq!(cluster.work(node(from)), 1, "the full disk drops what it had");
    cluster.verify();
}

/// Shards of a slot that is on another disk become garbage, even if the disk has another slot of the group. Reports by other
/// nodes are ignored.
#[test]
fn strays_become_garbage() {
    let mut cluster = Cluster::with_racks(4);
    let group = cluster.state.map().groups().values().next().unwrap().clone();
    let used: Vec<u32> = group.slots.iter().map(|slot| slot.disk.0).collect();
    let apart = (1..=8).find(|disk| !used.contains(disk)).unwrap();
    let stray = |disk: u32, slot| wire::DropExtent { group: group.id.0, disk, slot, ..Default::default() };
    let node = apart.div_ceil(2);
    let report = |node, strays| Action::ReportWork(wire::ReportWork { node, strays, ..Default::default() });
    cluster.done(report(node % 4 + 1, vec![stray(apart, 0)]));
    cluster.done(report(used[0].div_ceil(2), vec![stray(used[0], 0)]));
    cluster.done(report(node, vec![stray(apart, 20), wire::DropExtent { group: 9999, ..stray(apart, 0) }]));
    assert_eq!(cluster.state.totals().garbage_extents, 0);
    for _ in 0..2 {
        cluster.done(report(node, vec![stray(apart, 0)]));
        assert_eq!(cluster.state.totals().garbage_extents, 1);
        cluster.verify();
    }
    let drops = |cluster: &mut Cluster, node, disk, slot| {
        assert_eq!(cluster.take(node, 0).drops, [wire::DropExtent { epoch: 1, ..stray(disk, slot) }]);
        assert_eq!(cluster.work(node), 1);
        cluster.verify();
    };
    drops(&mut cluster, node, apart, 0);
    cluster.done(report(used[0].div_ceil(2), vec![stray(used[0], 1)]));
    drops(&mut cluster, used[0].div_ceil(2), used[0], 1);
}
