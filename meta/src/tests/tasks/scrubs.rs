//! Tests of scrubs: their progress, and their end.

use env::Monotonic;

use super::*;
use crate::health::liveness::Liveness;
use crate::leader::scrub::progress::ScrubRecorder;
use crate::leader::scrub::step::orders;
use crate::options::Detection;

fn scrub(cluster: &mut Cluster, node: u32, disk: u32, deep: bool) -> Action {
    let Action::BeginTask(begin) = begin(cluster, TaskKind::Scrub, node, disk) else { unreachable!() };
    Action::BeginTask(wire::BeginTask { deep, ..begin })
}

fn note(id: u32, slots_total: u64, slots_done: u64) -> Action {
    let (bytes_total, bytes_done) = (slots_total * 10, slots_done * 10);
    Action::NoteScrub(wire::NoteScrub { id, slots_total, slots_done, bytes_total, bytes_done })
}

fn end(id: u32) -> Action {
    Action::EndTask(wire::EndTask { id, state: TaskState::Done.into(), reason: String::new() })
}

/// Progress never falls, and a scrub is done only when everything is read. The disks stay in service.
#[test]
fn progress_is_kept() {
    let mut cluster = Cluster::with_racks(3);
    let begun = scrub(&mut cluster, 0, 0, true);
    assert_eq!(answered(&mut cluster, begun).id, 1);
    cluster.done(note(1, 8, 5));
    cluster.done(note(1, 7, 2));
    assert_eq!((task(&cluster, 1).slots_done, task(&cluster, 1).slots_total), (5, 8));
    cluster.refused(end(1), ErrorCode::InvalidRequest, "is not done");
    cluster.flush();
    cluster.state = MetaState::load(&cluster.kv).unwrap();
    cluster.done(note(1, 8, 8));
    cluster.done(end(1));
    let done = task(&cluster, 1);
    assert_eq!((done.state(), done.bytes_done), (TaskState::Done, 80));
    cluster.refused(note(1, 9, 9), ErrorCode::InvalidRequest, "no scrub");
    assert_eq!(duty(&cluster, 1), placement::AdminState::InService);
    cluster.verify();
}

/// A disk is read for one task at a time. A repeated request returns the same task, and so does one that asks for less.
#[test]
fn one_scrub_a_disk() {
    let mut cluster = Cluster::with_racks(3);
    for (node, disk, deep, id) in [(1, 0, true, 1), (1, 0, true, 1), (1, 0, false, 1), (0, 3, false, 2)] {
        let action = scrub(&mut cluster, node, disk, deep);
        assert_eq!(answered(&mut cluster, action).id, id);
    }
    for (node, disk, deep, part) in [
        (0, 0, false, "task 1 (scrub of node 1) reads some"),
        (0, 3, true, "task 2 (scrub of disk 3) reads some"),
        (1, 1, false, "name one of them"),
        (0, 99, false, "no disk 99"),
    ] {
        let action = scrub(&mut cluster, node, disk, deep);
        cluster.refused(action, ErrorCode::InvalidRequest, part);
    }
    // A scrub does not prevent a task that empties a disk.
    begun(&mut cluster, TaskKind::FailDisk, 0, 1);
}

/// A new disk on a node that is being scrubbed serves like any other, and is not part of the scrub. A scrub does not prevent a
/// drain, which does include new disks.
#[test]
fn new_disks_of_a_node_that_is_read() {
    let mut cluster = Cluster::with_racks(5);
    let action = scrub(&mut cluster, 5, 0, false);
    assert_eq!(answered(&mut cluster, action).id, 1);
    with_another_disk(&mut cluster, 2, 9);
    assert_eq!((duty(&cluster, 11), task(&cluster, 1).disks), (placement::AdminState::InService, vec![]));
    let drain = begun(&mut cluster, TaskKind::DrainNode, 5, 0);
    assert_eq!((drain.id, drain.disks), (2, vec![9, 10, 11]));
    with_another_disk(&mut cluster, 3, 8);
    assert_eq!(
        (duty(&cluster, 12), task(&cluster, 2).disks),
        (placement::AdminState::Draining, vec![9, 10, 11, 12])
    );
    assert_eq!(task(&cluster, 1).disks, []);
    cluster.verify();
}

/// Damage that is reported while a disk is read counts for the scrub, and for the disk. A shard that was already wrong when the
/// disk received it counts only for the scrub.
#[test]
fn damage_is_found() {
    let mut cluster = Cluster::with_racks(3);
    let put = cluster.extents("k", &[100_000]).unwrap();
    let extent = put.extents[0].clone();
    cluster.commit(put);
    let group = cluster.state.map().groups()[&proto::GroupId(extent.group)].clone();
    let disk = group.slots[0].disk;
    let node = cluster.state.map().disks()[&disk].node.0;
    for disk in 1..=6 {
        let action = scrub(&mut cluster, 0, disk, false);
        answered(&mut cluster, action);
    }
    let damaged = vec![wire::SlotFilled {
        group: extent.group,
        extent: extent.id,
        slot: 0,
        disk: disk.0,
        epoch: group.epoch.0,
    }];
    let misfit = damaged[0].clone();
    let report = wire::ReportWork { node, damaged, ..Default::default() };
    cluster.done(Action::ReportWork(report.clone()));
    cluster.done(Action::ReportWork(report));
    let found = |id| task(&cluster, id).scrub.unwrap().damaged;
    let found: Vec<u64> = (1..=6).map(found).collect();
    assert_eq!(found.iter().sum::<u64>(), 1);
    assert_eq!(found[usize::try_from(disk.0).unwrap() - 1], 1);

    let other = group.slots[1].disk;
    let node = cluster.state.map().disks()[&other].node.0;
    let misfit = wire::SlotFilled { slot: 1, disk: other.0, ..misfit };
    let report = wire::ReportWork { node, misfits: vec![misfit], ..Default::default() };
    cluster.done(Action::ReportWork(report.clone()));
    cluster.done(Action::ReportWork(report));
    assert_eq!(task(&cluster, other.0).scrub.unwrap().damaged, 1);
    let counted = [disk, other].map(|disk| cluster.state.map().disks()[&disk].damaged_shards);
    assert_eq!(counted, [1, 0]);
    cluster.verify();
}

/// Nodes get the disks to read, with their share of the limit. The scrub is done when every disk reports so for this task, but
/// not while a disk is unresponsive or the task is paused.
#[test]
fn leaders_follow_reports() {
    let mut cluster = Cluster::with_racks(3);
    let Action::BeginTask(begin) = scrub(&mut cluster, 0, 0, false) else { unreachable!() };
    answered(&mut cluster, Action::BeginTask(wire::BeginTask { limit_bytes_per_s: 600, ..begin }));
    let second = std::time::Duration::from_secs(1);
    let detection = Detection {
        suspect_after: 3 * second,
        down_after: 15 * second,
        out_after: 60 * second,
        out_share_max_percent: 50,
    };
    let mut liveness = Liveness::new(&detection);
    let (mut recorder, mut second) = (ScrubRecorder::default(), 0);
    let bytes_done = std::cell::Cell::new(0);
    let mut hear = |cluster: &Cluster, task: u32, done: &dyn Fn(u32) -> bool| {
        second += 10;
        let at = Monotonic::new(std::time::Duration::from_secs(second));
        let map = cluster.state.map();
        for node in map.nodes().values() {
            let report = |disk: &placement::Disk| {
                let groups_total = u32::try_from(map.slots_on(disk.id)).unwrap();
                let groups_done = if done(disk.id.0) { groups_total } else { 0 };
                let scrub = wire::ScrubReport {
                    task,
                    groups_total,
                    groups_done,
                    bytes_done: bytes_done.get(),
                    bytes_total: 9,
                    ..Default::default()
                };
                wire::DiskReport { disk: disk.id.0, scrub: Some(scrub), ..Default::default() }
            };
            let reports = map.disks_of(node.id).map(report).collect();
            liveness.heard(map, node.id, node.incarnation, at, reports).unwrap();
        }
        let limits = orders(&cluster.state, proto::NodeId(1));
        let limits: Vec<u64> = limits.iter().map(|order| order.bytes_per_s).collect();
        (recorder.next(&cluster.state, &liveness, at), limits)
    };
    assert_eq!(hear(&cluster, 0, &|_| true), (vec![], vec![100, 100]), "of another task");
    let (actions, _) = hear(&cluster, 1, &|disk| disk > 2);
    assert!(matches!(actions[..], [Action::NoteScrub(_)]), "{actions:?}");
    actions.into_iter().for_each(|action| drop(cluster.done(action)));
    assert_eq!(hear(&cluster, 1, &|disk| disk > 2).0, [], "no news");
    bytes_done.set(1);
    assert_eq!(hear(&cluster, 1, &|disk| disk > 2).0.len(), 1, "progress within a slot");
    let pause = set(&mut cluster, 1, TaskState::Paused);
    cluster.done(pause);
    assert_eq!(hear(&cluster, 1, &|_| true), (vec![], vec![]));
    let resume = set(&mut cluster, 1, TaskState::Running);
    cluster.done(resume);
    let (actions, _) = hear(&cluster, 1, &|_| true);
    assert!(matches!(actions[..], [Action::NoteScrub(_), Action::EndTask(_)]), "{actions:?}");
    actions.into_iter().for_each(|action| drop(cluster.done(action)));
    assert_eq!(task(&cluster, 1).state(), TaskState::Done);
}

/// A disk without a slot has nothing to read.
#[test]
fn empty_disks_are_not_read() {
    let mut cluster = Cluster::with_racks(3);
    let mut more = register(3, 2);
    let disk = more.disks.first().cloned().unwrap();
    more.disks.push(wire::DiskReport { uuid: Bytes::from_static(&[9; 16]), name: "d3".into(), ..disk });
    cluster.done(Action::RegisterNode(more));
    let asked = scrub(&mut cluster, 0, 0, false);
    answered(&mut cluster, asked);
    let ordered: Vec<u32> = orders(&cluster.state, proto::NodeId(3)).iter().map(|order| order.disk).collect();
    assert_eq!(ordered, [5, 6]);
}
