//! Tests of disks that are given up while another task runs or is paused.

use super::*;
use crate::leader::tasks::plan::plan;

/// Node 5 starts without its second disk.
fn without_disk_10(cluster: &mut Cluster) {
    let mut without = register(5, 2);
    without.disks.truncate(1);
    cluster.done(Action::RegisterNode(without));
}

/// A disk of a node that is being drained dies, and is given up. Its slots are reconstructed on other disks at once, and the
/// drain ends although the disk still has its shards.
#[test]
fn a_disk_of_a_drained_node_fails() {
    let mut cluster = Cluster::with_racks(5);
    puts(&mut cluster, 12);
    let drain = begun(&mut cluster, TaskKind::DrainNode, 5, 0);
    without_disk_10(&mut cluster);
    for _ in 0..2 {
        let failed = begun(&mut cluster, TaskKind::FailDisk, 0, 10);
        assert_eq!((failed.id, failed.kind()), (drain.id, TaskKind::DrainNode));
        assert_eq!(
            (duty(&cluster, 9), duty(&cluster, 10)),
            (placement::AdminState::Draining, placement::AdminState::Failed)
        );
    }
    let replace = begin(&mut cluster, TaskKind::ReplaceDisk, 0, 10);
    cluster.refused(replace, ErrorCode::InvalidRequest, "in the way");
    heal(&mut cluster, &conditions(), &ALL);
    let done = task(&cluster, drain.id);
    assert_eq!((done.state(), done.slots_done), (TaskState::Done, drain.slots_total));
    assert_eq!((groups_on(&cluster, 9), groups_on(&cluster, 10)), (0, 0));
}

/// Cancelling the drain of a node does not bring back a disk that was given up meanwhile. A task of its own empties the disk,
/// with the same reason and the same count as before. Only a command that names the disk brings it back.
#[test]
fn a_failed_disk_outlives_the_drain() {
    let reason = "it makes noise".to_owned();
    for cancels in [true, false] {
        let mut cluster = Cluster::with_racks(5);
        puts(&mut cluster, 12);
        begun(&mut cluster, TaskKind::DrainNode, 5, 0);
        cluster.done(Action::FailDisk(wire::FailDisk { disk: 10, reason: reason.clone() }));
        let before = cluster.state.map().disks()[&DiskId(10)].clone();
        assert!(before.duty_reason.contains(&reason), "{before:?}");
        let off =
            if cancels { set(&mut cluster, 1, TaskState::Cancelled) } else { undrain(&mut cluster, 5, 0) };
        for _ in 0..2 {
            cluster.done(off.clone());
        }
        assert_eq!(task(&cluster, 1).state(), TaskState::Cancelled);
        assert_eq!(duty(&cluster, 9), placement::AdminState::InService);
        assert_eq!(cluster.state.map().disks()[&DiskId(10)], before);
        let own = task(&cluster, 2);
        assert_eq!(
            (own.kind(), own.disks.as_slice(), own.state()),
            (TaskKind::FailDisk, &[10][..], TaskState::Running)
        );
        assert!(own.reason.contains(&reason), "{own:?}");
        assert_eq!(cluster.state.task_rows().all().count(), 2);
        cluster.verify();
        heal(&mut cluster, &conditions(), &ALL);
        assert_eq!((groups_on(&cluster, 10), task(&cluster, 2).state()), (0, TaskState::Done));
        let node = undrain(&mut cluster, 5, 0);
        cluster.done(node);
        assert_eq!(duty(&cluster, 10), placement::AdminState::Failed);
        let named = undrain(&mut cluster, 0, 10);
        cluster.done(named);
        assert_eq!(duty(&cluster, 10), placement::AdminState::InService);
    }
}

/// Pausing a task only affects disks that work. Lost slots of a dead disk are reconstructed nevertheless.
#[test]
fn a_pause_stops_no_repair() {
    let mut cluster = Cluster::with_racks(5);
    puts(&mut cluster, 12);
    let slots = groups_on(&cluster, 10);
    begun(&mut cluster, TaskKind::FailDisk, 0, 10);
    let paused = set(&mut cluster, 1, TaskState::Paused);
    cluster.done(paused);
    assert_eq!(heal(&mut cluster, &conditions(), &ALL), 0);
    without_disk_10(&mut cluster);
    assert_eq!(heal(&mut cluster, &conditions(), &ALL), slots);
    assert_eq!(groups_on(&cluster, 10), 0);
    cluster.verify();
}

/// Garbage on dead disks does not prevent a rebalance. When the rebalance is done, there is nothing left to plan.
#[test]
fn dead_disks_hinder_no_rebalance() {
    let mut cluster = Cluster::with_racks(4);
    puts(&mut cluster, 40);
    cluster.set_node(4, Health::Down);
    let out = DiskConditions { out: [7, 8].map(DiskId).into(), ..conditions() };
    assert!(heal(&mut cluster, &out, &[1, 2, 3]) > 0);
    assert!(cluster.state.totals().garbage_extents > 0, "nothing is kept anywhere");
    cluster.done(Action::RegisterNode(register(5, 1)));
    begun(&mut cluster, TaskKind::Rebalance, 0, 0);
    assert!(heal(&mut cluster, &out, &[1, 2, 3, 5]) > 0);
    assert_eq!(task(&cluster, 1).state(), TaskState::Done);
    let Action::BeginTask(again) = begin(&mut cluster, TaskKind::Rebalance, 0, 0) else { unreachable!() };
    let left = plan(&cluster.state, &again, &Fills::default()).unwrap().plan.unwrap();
    assert_eq!((left.slots, left.bytes), (0, 0), "{left:?}");
}

/// The beginning of a task that was carried out has its old answer, even if it would be refused now.
#[test]
fn what_was_begun_is_remembered() {
    let mut cluster = Cluster::with_racks(5);
    let replace = begin(&mut cluster, TaskKind::ReplaceDisk, 0, 10);
    let Action::BeginTask(asked) = replace.clone() else { unreachable!() };
    let is_known = |cluster: &Cluster| {
        let view = cluster.pending.over(&cluster.kv);
        cluster.state.is_carried_out(&view, &asked.command_id).unwrap()
    };
    assert!(!is_known(&cluster));
    let begun = answered(&mut cluster, replace.clone());
    heal(&mut cluster, &conditions(), &ALL);
    assert_eq!(duty(&cluster, 10), placement::AdminState::Retired);
    assert!(plan(&cluster.state, &asked, &Fills::default()).is_err(), "nobody would begin it now");
    assert!(is_known(&cluster));
    assert_eq!(answered(&mut cluster, replace), begun);
}
