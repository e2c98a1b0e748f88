//! Tests of the leader's reports about running tasks.

use std::time::Duration;

use env::Monotonic;

use super::*;
use crate::health::liveness::Liveness;
use crate::leader::tasks::obstacle::why_stuck;
use crate::leader::tasks::pace::Pace;
use crate::leader::tasks::plan::plan;
use crate::options::Detection;

/// Reports in which each disk has made this many bytes in each second of the last minute.
fn reports(cluster: &Cluster, made_bytes_per_s: u64) -> Liveness {
    let second = Duration::from_secs(1);
    let mut liveness = Liveness::new(&Detection {
        suspect_after: 3 * second,
        down_after: 15 * second,
        out_after: 60 * second,
        out_share_max_percent: 50,
    });
    let map = cluster.state.map();
    for node in map.nodes().values() {
        let report = |disk: &placement::Disk| wire::DiskReport {
            disk: disk.id.0,
            made_bytes_per_s,
            ..Default::default()
        };
        let reports = map.disks_of(node.id).map(report).collect();
        liveness.heard(map, node.id, node.incarnation, Monotonic::default(), reports).unwrap();
    }
    liveness
}

/// Slots begin to move, and no node has copied any of them yet.
fn one_round(cluster: &mut Cluster) {
    let now = Timestamp::from_millis(cluster.now_ms);
    let view = cluster.pending.over(&cluster.kv);
    let moves = Healer::new().next(&cluster.state, &view, now, &conditions()).unwrap();
    moves.into_iter().for_each(|action| drop(cluster.done(action)));
}

/// While no slot is whole, the pace of a task comes from the reports of the disks that work for it. A disk that works for several
/// tasks counts for each of them in part.
#[test]
fn disks_tell_the_pace() {
    let mut cluster = Cluster::with_racks(5);
    let paces = |cluster: &Cluster| {
        let mut pace = Pace::default();
        pace.note(Monotonic::default(), &cluster.state, &reports(cluster, 6000), &conditions());
        pace.all().into_iter().map(|pace| pace.bytes_per_s).collect::<Vec<_>>()
    };
    begun(&mut cluster, TaskKind::DrainDisk, 0, 1);
    assert_eq!(paces(&cluster), [], "nothing is known yet");
    begun(&mut cluster, TaskKind::FailDisk, 0, 9);
    one_round(&mut cluster);
    let making =
        cluster.state.map().disks().keys().filter(|disk| cluster.state.work().rebuilds(**disk).count() > 0);
    let making = u64::try_from(making.count()).unwrap();
    let paces = paces(&cluster);
    assert!(paces.len() == 2 && paces.iter().all(|rate| *rate > 0), "{paces:?}");
    assert_eq!(paces.iter().sum::<u64>(), making * 6000);
}

/// A task whose slots find no place reports the reason, until there is a place.
#[test]
fn who_stands_still_says_why() {
    let mut cluster = Cluster::with_racks(3);
    begun(&mut cluster, TaskKind::DrainNode, 3, 0);
    // Small objects have two slots, which find places in the other racks.
    assert!(heal(&mut cluster, &conditions(), &ALL[..3]) > 0);
    let (mut pace, mut second) = (Pace::default(), 0);
    let mut stuck = |cluster: &Cluster, full: &[u32]| {
        let full = DiskConditions { fills: closed(full), ..conditions() };
        for _ in 0..2 {
            second += 10;
            pace.note(
                Monotonic::new(Duration::from_secs(second)),
                &cluster.state,
                &reports(cluster, 0),
                &full,
            );
        }
        pace.all().into_iter().map(|pace| pace.stuck).collect::<String>()
    };
    let reason = stuck(&cluster, &[]);
    assert!(reason.contains("slots of disk 5 find no place: profile rs-2-1 wants"), "{reason}");
    cluster.done(Action::RegisterNode(register(4, 1)));
    let reason = stuck(&cluster, &[7, 8]);
    assert!(reason.contains("finds no space"), "{reason}");
    assert_eq!(stuck(&cluster, &[7]), "");
    one_round(&mut cluster);
    assert_eq!(stuck(&cluster, &[7, 8]), "", "some are under way");
}

/// A drain waits for a disk that is down. The slots of a failed one are rebuilt at once, so its task never stands still.
#[test]
fn only_a_drain_waits_for_a_dead_disk() {
    for kind in [TaskKind::DrainDisk, TaskKind::FailDisk] {
        let mut cluster = Cluster::with_racks(6);
        begun(&mut cluster, kind, 0, 9);
        cluster.set_node(5, Health::Down);
        let mut pace = Pace::default();
        let is_stuck = [0, 10].map(|second| {
            let now = Monotonic::new(Duration::from_secs(second));
            pace.note(now, &cluster.state, &reports(&cluster, 0), &conditions());
            one_round(&mut cluster);
            pace.all().iter().any(|pace| !pace.stuck.is_empty())
        });
        assert_eq!(is_stuck, [false, kind == TaskKind::DrainDisk], "{kind:?}");
    }
}

/// The drained disk has no slot left, but keeps shards while their slot moves on.
#[test]
fn a_drain_names_the_move_that_it_waits_for() {
    let mut cluster = Cluster::with_racks(6);
    puts(&mut cluster, 100);
    let drain = begun(&mut cluster, TaskKind::DrainDisk, 0, 9);
    while groups_on(&cluster, 9) > 0 {
        one_round(&mut cluster);
        [1, 2, 3, 4, 6].into_iter().for_each(|node| _ = cluster.work(node));
    }
    let as_begun = cluster.state.tasks().get(TaskId(drain.id)).unwrap().clone();
    let stuck = |cluster: &Cluster, conditions| why_stuck(&cluster.state, &as_begun, conditions);
    let normal = conditions();
    let kept = cluster.state.work().drops(DiskId(9)).next().unwrap().0;
    let group = &cluster.state.map().groups()[&kept];
    let to = placement::relocate(cluster.state.map(), group, proto::SlotIndex(0)).unwrap().to;
    let step = wire::MoveSlot { group: kept.0, epoch: group.epoch.0, to_disk: to.0, ..Default::default() };
    cluster.done(Action::MoveSlot(step));
    assert_eq!(stuck(&cluster, &normal), None);
    let full = DiskConditions { without_room: [(to, kept)].into(), ..conditions() };
    let reason = stuck(&cluster, &full).unwrap();
    assert!(reason.contains(&format!("until another move ends: disk {to} has filled up")), "{reason}");
}

/// A slot has begun to leave the disk before the drain, so its move belongs to no task.
#[test]
fn a_drain_names_an_earlier_move_from_its_disk() {
    let mut cluster = Cluster::with_racks(6);
    let group = cluster.state.map().groups_on(DiskId(9)).next().unwrap().clone();
    let slot = group.slot_on(DiskId(9)).unwrap().0;
    let step = placement::relocate(cluster.state.map(), &group, slot).unwrap();
    cluster.done(Action::MoveSlot(crate::leader::round::move_slot(&group, step)));
    let drain = begun(&mut cluster, TaskKind::DrainDisk, 0, 9);
    let full = DiskConditions { without_room: [(step.to, group.id)].into(), ..conditions() };
    let as_begun = cluster.state.tasks().get(TaskId(drain.id)).unwrap().clone();
    let reason = why_stuck(&cluster.state, &as_begun, &full).unwrap();
    assert!(reason.contains(&format!("disk {} has filled up", step.to)), "{reason}");
}

/// There is room for either of two drains, but not for both, so only the first one begins.
#[test]
fn drains_take_room_from_one_another() {
    let mut cluster = Cluster::with_racks(6);
    puts(&mut cluster, 600);
    let refused = |cluster: &mut Cluster, node, free: u64| {
        let Action::BeginTask(asked) = begin(cluster, TaskKind::DrainNode, node, 0) else { unreachable!() };
        plan(&cluster.state, &asked, &with_room(free)).unwrap().refused
    };
    let least_room = |cluster: &mut Cluster| {
        (0..).step_by(50_000).find(|free| refused(cluster, 6, *free).is_none()).unwrap()
    };
    let alone = least_room(&mut cluster);
    begun(&mut cluster, TaskKind::DrainNode, 5, 0);
    let both = least_room(&mut cluster);
    assert!(alone < both && both <= 3 * alone, "{alone} and {both} bytes");
    let second = refused(&mut cluster, 6, both - 50_000).unwrap();
    assert!(second.message.contains("enough without task 1 (drain of node 5)"), "{second}");
}

/// The only node of a rack has more slots without a place than one round tries. The drain of another disk ends all the same.
#[test]
fn a_blocked_drain_stops_no_other() {
    let mut cluster = Cluster::with_racks(3);
    for number in 0..13 {
        let profile = cluster.profile(&format!("more-{number}"));
        cluster.done(profile);
    }
    begun(&mut cluster, TaskKind::DrainNode, 1, 0);
    begun(&mut cluster, TaskKind::DrainDisk, 0, 3);
    heal(&mut cluster, &conditions(), &[1, 2, 3]);
    assert!(groups_on(&cluster, 1) + groups_on(&cluster, 2) > 64);
    assert_eq!(groups_on(&cluster, 3), 0);
}

/// Only a few slots leave a disk at a time, including those that began to leave in earlier rounds.
#[test]
fn few_slots_leave_at_once() {
    let mut cluster = Cluster::with_racks(5);
    for name in ["more", "still-more", "most"] {
        let profile = cluster.profile(name);
        cluster.done(profile);
    }
    let leaving = |cluster: &Cluster| {
        let slots = cluster.state.map().groups().values().flat_map(|group| &group.slots);
        slots.filter(|slot| slot.source() == Some(DiskId(9))).count()
    };
    assert!(groups_on(&cluster, 9) > 9, "{} slots", groups_on(&cluster, 9));
    begun(&mut cluster, TaskKind::DrainDisk, 0, 9);
    for _ in 0..3 {
        one_round(&mut cluster);
        assert_eq!(leaving(&cluster), 8);
    }
}
