//! Tests of rebalances while some disks are not up, or have not reported to the leader yet.

use std::time::Duration;

use env::Monotonic;
use proto::{Incarnation, MetaId};
use state::features::status;

use super::*;
use crate::health::liveness::Liveness;
use crate::options::Options;
use crate::planning::capacity::layout;

const NODES: [u32; 4] = [1, 2, 3, 4];

/// Three racks with a slot of each coded group, an empty node that was added later, and a rebalance.
fn uneven() -> Cluster {
    let mut cluster = Cluster::with_racks(3);
    puts(&mut cluster, 12);
    cluster.done(Action::RegisterNode(wire::RegisterNode { rack: "r1".into(), ..register(4, 1) }));
    begun(&mut cluster, TaskKind::Rebalance, 0, 0);
    cluster
}

/// A rebalance is not done just because a disk is away and nothing can move. When it has waited for long, it ends and names the
/// disk.
#[test]
fn disks_that_are_away_are_waited_for() {
    let mut cluster = uneven();
    cluster.set_node(2, Health::Suspect);
    heal(&mut cluster, &conditions(), &NODES);
    assert_eq!(task(&cluster, 1).state(), TaskState::Running);
    let mut healer = Healer::new();
    let mut next = |seconds| {
        let conditions = DiskConditions { at: Monotonic::new(Duration::from_secs(seconds)), ..conditions() };
        let now = Timestamp::from_millis(cluster.now_ms);
        healer.next(&cluster.state, &cluster.pending.over(&cluster.kv), now, &conditions).unwrap()
    };
    assert_eq!((next(0), next(599)), (vec![], vec![]));
    let end = next(600);
    let [Action::EndTask(end)] = &end[..] else { panic!("{end:?}") };
    assert!(end.reason.contains("is suspect, and groups with a slot on such a disk do not move"), "{end:?}");
    cluster.set_node(2, Health::Up);
    assert!(heal(&mut cluster, &conditions(), &NODES) > 0);
    assert_eq!((task(&cluster, 1).state(), &task(&cluster, 1).reason[..]), (TaskState::Done, ""));
}

/// While some moves of each plan cannot begin, the other moves may undo those of the plan before. The task ends all the same.
#[test]
fn plans_without_progress_end() {
    let mut cluster = Cluster::with_racks(6);
    puts(&mut cluster, 60);
    cluster.done(Action::RegisterNode(wire::RegisterNode { rack: "r1".into(), ..register(7, 1) }));
    begun(&mut cluster, TaskKind::Rebalance, 0, 0);
    cluster.set_node(2, Health::Suspect);
    let (mut healer, mut moves) = (Healer::new(), 0);
    for seconds in (0..900).step_by(5) {
        // The two disks of each node take turns as the smaller one, so each plan has new moves.
        let space = |disk| {
            let is_small = (u64::from(disk) + seconds / 15) % 2 == 0;
            placement::DiskSpace::new(1 << 20, if is_small { 8 << 20 } else { 32 << 20 })
        };
        let fills =
            Fills { disks: (1..=14).map(|disk| (DiskId(disk), space(disk))).collect(), ..Fills::default() };
        let conditions =
            DiskConditions { at: Monotonic::new(Duration::from_secs(seconds)), fills, ..conditions() };
        let now = Timestamp::from_millis(cluster.now_ms);
        let actions =
            healer.next(&cluster.state, &cluster.pending.over(&cluster.kv), now, &conditions).unwrap();
        moves += actions.iter().filter(|action| matches!(action, Action::MoveSlot(_))).count();
        actions.into_iter().for_each(|action| drop(cluster.done(action)));
        while (1..=7).map(|node| cluster.work(node)).sum::<usize>() > 0 {}
    }
    let task = task(&cluster, 1);
    assert!(moves > 0 && task.state() == TaskState::Done, "{moves} moves, {task:?}");
    assert!(task.reason.contains("is suspect"), "{task:?}");
}

/// A new leader does not know how full disks are. Until they have reported, no slot moves to them, and no rebalance ends.
#[test]
fn unheard_disks_take_nothing() {
    let mut cluster = uneven();
    let unheard = cluster.state.map().disks().keys().copied().collect();
    assert_eq!(heal(&mut cluster, &DiskConditions { unheard, ..conditions() }, &NODES), 0);
    assert_eq!(task(&cluster, 1).state(), TaskState::Running);
    assert!(heal(&mut cluster, &conditions(), &NODES) > 0);
}

/// Until a disk reports to a leader, plans and the status count the bytes of its slots.
#[test]
fn unheard_disks_are_not_empty() {
    let cluster = uneven();
    let of_slots = |disk| cluster.state.slots_and_bytes(&[DiskId(disk)]).1;
    let disk = (1..=6).find(|disk| of_slots(*disk) > 0).unwrap();
    let mut liveness = Liveness::new(&Options::new(MetaId(1), "").detection);
    let map = cluster.state.map();
    let used = |liveness: &Liveness| {
        layout(&cluster.state, &liveness.fills(map, Default::default())).space(DiskId(disk)).used_bytes
    };
    assert_eq!((used(&liveness), liveness.unheard_disks(map).count()), (of_slots(disk), 8));
    let reports = status::disks(&cluster.state, 0).filter_map(|disk| disk.report);
    assert_eq!(
        reports.map(|report| report.used_bytes).collect::<Vec<_>>(),
        [1, 2, 3, 4, 5, 6, 7, 8].map(of_slots)
    );
    let report = wire::DiskReport { disk, used_bytes: 5 << 30, ..Default::default() };
    let node = map.disks()[&DiskId(disk)].node;
    liveness.heard(map, node, Incarnation(1), Monotonic::default(), vec![report]).unwrap();
    assert_eq!((used(&liveness), liveness.unheard_disks(map).count()), (5 << 30, 7));
}

/// A garbage row that cannot be read may name the target of a move. So the round fails, and moves nothing.
#[test]
fn a_damaged_row_stops_the_moves() {
    let mut cluster = uneven();
    cluster.flush();
    for group in cluster.state.map().groups().keys() {
        let key = tables::extent_key(*group, proto::ExtentId(0));
        cluster.kv.tables.entry(tables::GARBAGE).or_default().insert(key, Bytes::from_static(&[0xff]));
    }
    assert!(Healer::new().next(&cluster.state, &cluster.kv, Timestamp::ZERO, &conditions()).is_err());
}
