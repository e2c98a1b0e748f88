//! The states of nodes and disks that follow from heartbeats and from silence.

use placement::Group;
use proto::{DiskUuid, Epoch, GroupId, Label, ProfileId};

use super::*;

/// No node is in maintenance.
const NONE: BTreeSet<NodeId> = BTreeSet::new();

fn liveness() -> Liveness {
    Liveness::new(&Detection {
        suspect_after: Duration::from_secs(3),
        down_after: Duration::from_secs(15),
        out_after: Duration::from_mins(1),
        out_share_max_percent: 50,
    })
}

fn at(seconds: u64) -> Monotonic {
    Monotonic::new(Duration::from_secs(seconds))
}

/// Two nodes. The first has disks 1 and 2, the second has disk 3.
fn map(health: Health) -> ClusterMap {
    let label: Label = "x".parse().unwrap();
    let mut map = ClusterMap::new();
    for node in [1, 2] {
        map.put_node(Node {
            id: NodeId(node),
            site: label.clone(),
            rack: label.clone(),
            address: "h:1".into(),
            health,
            incarnation: Incarnation(1),
        });
    }
    for (disk, node) in [(1, 1), (2, 1), (3, 2)] {
        map.put_disk(Disk {
            id: DiskId(disk),
            uuid: DiskUuid(disk.into()),
            node: NodeId(node),
            name: label.clone(),
            capacity_bytes: 1,
            health: Health::Up,
            reason: String::new(),
            duty: placement::AdminState::InService,
            duty_reason: String::new(),
            damaged_shards: 0,
            damaged_since: proto::Timestamp::ZERO,
            down_since: proto::Timestamp::ZERO,
        })
        .unwrap();
    }
    map
}

fn reports(disks: &[u32]) -> Vec<wire::DiskReport> {
    disks.iter().map(|disk| wire::DiskReport { disk: *disk, ..Default::default() }).collect()
}

fn beat(liveness: &mut Liveness, map: &ClusterMap, node: u32, seconds: u64) {
    let disks = reports(&[1, 2, 3]);
    liveness.heard(map, NodeId(node), Incarnation(1), at(seconds), disks).unwrap();
}

fn nodes(set: Option<wire::SetHealth>) -> Vec<(u32, i32)> {
    set.into_iter().flat_map(|set| set.nodes).map(|node| (node.node, node.health)).collect()
}

/// An unresponsive node becomes suspect, then down. A heartbeat makes it up at once.
#[test]
fn silence_and_return() {
    let (mut liveness, up) = (liveness(), map(Health::Up));
    assert_eq!(liveness.changes(at(0), &up), None);
    beat(&mut liveness, &up, 1, 10);
    beat(&mut liveness, &up, 2, 12);
    assert_eq!(liveness.changes(at(12), &up), None);
    assert_eq!(nodes(liveness.changes(at(13), &up)), [(1, 2)]);
    assert_eq!(nodes(liveness.changes(at(25), &up)), [(1, 3), (2, 2)]);
    beat(&mut liveness, &up, 1, 26);
    assert_eq!(nodes(liveness.changes(at(26), &map(Health::Down))), [(1, 1), (2, 2)]);
    assert_eq!(liveness.heard_ago(NodeId(1), at(28)), Some(Duration::from_secs(2)));
}

/// Neither a client's word nor a lost connection makes a node suspect. Both together do, until its next heartbeat.
#[test]
fn two_signs_replace_the_silence() {
    let (mut liveness, up) = (liveness(), map(Health::Up));
    beat(&mut liveness, &up, 1, 0);
    beat(&mut liveness, &up, 2, 0);
    assert!(!liveness.client_failed(&up, &[1, 2, 3, 99]));
    liveness.disconnected(NodeId(1));
    assert!(!liveness.client_failed(&up, &[3]));
    assert_eq!(liveness.changes(at(0), &up), None);
    assert!(liveness.client_failed(&up, &[2, 3]));
    assert_eq!(nodes(liveness.changes(at(0), &up)), [(1, 2)]);
    assert!(!liveness.client_failed(&map(Health::Suspect), &[2]));
    beat(&mut liveness, &up, 1, 1);
    assert_eq!(liveness.changes(at(1), &up), None);
}

/// A flapping node is suspect for longer after each return. It is not suspect when the cluster needs it.
#[test]
fn flapping_nodes_wait() {
    for (share_max, waits) in [(50, [0, 6, 12, 24]), (49, [0; 4])] {
        let detection = Detection { out_share_max_percent: share_max, ..liveness().detection };
        let (mut liveness, mut map) = (Liveness::new(&detection), map(Health::Up));
        let mut second = 0;
        for wait in waits {
            // Node 1 sends no heartbeats for a while, and then returns.
            let (silent_from, back_at) = (second, second + 5);
            let up_at = loop {
                second += 1;
                beat(&mut liveness, &map, 2, second);
                if !(silent_from..back_at).contains(&second) {
                    beat(&mut liveness, &map, 1, second);
                }
                for (node, health) in nodes(liveness.changes(at(second), &map)) {
                    let node = map.nodes()[&NodeId(node)].clone();
                    let health = wire::Health::try_from(health).unwrap();
                    let health = if health == wire::Health::Up { Health::Up } else { Health::Suspect };
                    map.put_node(Node { health, ..node });
                }
                if second >= back_at && map.nodes()[&NodeId(1)].health == Health::Up {
                    break second;
                }
            };
            assert_eq!(up_at - back_at, wait, "share {share_max}");
        }
    }
}

/// A disk that is far slower than its peers is suspect, and has a reason.
#[test]
fn slow_disks_are_suspect() {
    let (mut liveness, map) = (liveness(), map(Health::Up));
    let report = |disk, wait_us| wire::DiskReport { disk, wait_us, operations: 100, ..Default::default() };
    let mut map = map;
    for disk in [4, 5] {
        map.put_disk(Disk {
            id: DiskId(disk),
            uuid: DiskUuid(disk.into()),
            ..map.disks()[&DiskId(3)].clone()
        })
        .unwrap();
    }
    let mut found = Vec::new();
    for second in 0..=30 {
        let one = vec![report(1, 5_000_000), report(2, 900)];
        liveness.heard(&map, NodeId(1), Incarnation(1), at(second), one).unwrap();
        let other = vec![report(3, 800), report(4, 700), report(5, 900)];
        liveness.heard(&map, NodeId(2), Incarnation(1), at(second), other).unwrap();
        found.extend(liveness.changes(at(second), &map).map(|set| (second, set.disks)));
    }
    let (second, disks) = &found[0];
    assert_eq!((*second, disks[0].disk, disks[0].health), (20, 1, Health::Suspect.to_wire()));
    assert!(disks[0].reason.contains("5000 ms"), "{disks:?}");
}

/// A new leader rates no node better than the map does, and none worse before the time of silence is over.
#[test]
fn a_new_leader_waits() {
    let mut liveness = liveness();
    assert_eq!(liveness.changes(at(100), &map(Health::Up)), None);
    assert_eq!(liveness.changes(at(102), &map(Health::Down)), None);
    assert_eq!(nodes(liveness.changes(at(103), &map(Health::Up))), [(1, 2), (2, 2)]);
    assert_eq!(liveness.heard_ago(NodeId(1), at(103)), None);
}

fn disk_down(map: &mut ClusterMap, disk: u32, health: Health) {
    let disk = Disk { health, ..map.disks()[&DiskId(disk)].clone() };
    map.put_disk(disk).unwrap();
}

/// The map with one group on disks 1, 2 and 3.
fn map_with_group() -> ClusterMap {
    use placement::{Profile, Slot, SlotState};
    let mut map = map(Health::Up);
    let profile = wire::Profile {
        id: 1,
        name: "p".into(),
        k: 2,
        m: 1,
        shard_bytes: 1 << 16,
        failure_domain: wire::Domain::Disk.into(),
        min_durable: 2,
        ..Default::default()
    };
    map.put_profile(Profile::try_from(profile).unwrap()).unwrap();
    let slot = |disk| Slot { disk: DiskId(disk), state: SlotState::Whole, since_epoch: Epoch(1), task: None };
    let slots = vec![slot(1), slot(2), slot(3)];
    let (id, profile) = (GroupId(1), ProfileId(1));
    map.put_group(Group { id, profile, epoch: Epoch(1), slots, below_policy: false }).unwrap();
    map
}

/// A disk is out when it was down at each check for long enough. After a return, the time starts over. A disk without slots
/// is never out.
#[test]
fn disks_go_out() {
    let (mut liveness, mut map) = (liveness(), map_with_group());
    let mut out = |map: &ClusterMap, seconds| {
        let out_disks = liveness.out_disks(at(seconds), map, Timestamp::ZERO, &NONE);
        assert_eq!(out_disks.held_back, BTreeSet::new(), "at {seconds} s");
        out_disks.disks.into_iter().map(|disk| disk.0).collect::<Vec<_>>()
    };
    disk_down(&mut map, 1, Health::Down);
    assert_eq!(out(&map, 100), []);
    assert_eq!(out(&map, 159), []);
    assert_eq!(out(&map, 160), [1]);
    disk_down(&mut map, 1, Health::Up);
    assert_eq!(out(&map, 161), []);
    disk_down(&mut map, 1, Health::Down);
    assert_eq!(out(&map, 162), []);
    assert_eq!(out(&map, 221), []);
    assert_eq!(out(&map, 222), [1]);
    let mut unused = self::map(Health::Up);
    disk_down(&mut unused, 1, Health::Down);
    assert_eq!(out(&unused, 300), []);
}

/// A disk that was down under earlier leaders does not wait for the whole time again under a new leader, only for the time to
/// return.
#[test]
fn leaders_may_change() {
    let mut map = map_with_group();
    let since = Timestamp::from_millis(5_000);
    let disk = Disk { health: Health::Down, down_since: since, ..map.disks()[&DiskId(1)].clone() };
    map.put_disk(disk).unwrap();
    let after = |seconds: u64| Timestamp::from_millis(5_000 + seconds * 1_000);
    let mut liveness = liveness();
    assert_eq!(liveness.out_disks(at(0), &map, after(59), &NONE), out_disks(&[], &[]));
    assert_eq!(liveness.out_disks(at(14), &map, after(73), &NONE), out_disks(&[], &[]));
    assert_eq!(liveness.out_disks(at(15), &map, after(59), &NONE), out_disks(&[], &[]));
    assert_eq!(liveness.out_disks(at(15), &map, after(60), &NONE), out_disks(&[1], &[]));
}

/// The disks of a node in maintenance wait, and do not make another failure look like an outage. A broken one does not wait.
#[test]
fn maintenance_holds_disks() {
    let (mut liveness, mut map) = (liveness(), map_with_group());
    let announced = BTreeSet::from([NodeId(1)]);
    [1, 3].into_iter().for_each(|disk| disk_down(&mut map, disk, Health::Down));
    liveness.out_disks(at(0), &map, Timestamp::ZERO, &announced);
    let held = OutDisks { expected: [DiskId(1)].into(), ..out_disks(&[3], &[]) };
    assert_eq!(liveness.out_disks(at(60), &map, Timestamp::ZERO, &announced), held);
    let trouble = DiskTrouble::Broken.into();
    let broken = wire::DiskReport { disk: 1, failure: "I/O error".into(), trouble, ..Default::default() };
    liveness.heard(&map, NodeId(1), Incarnation(1), at(61), vec![broken]).unwrap();
    assert_eq!(liveness.out_disks(at(61), &map, Timestamp::ZERO, &announced), out_disks(&[1, 3], &[]));
}

/// A disk that is being opened waits while its node reads more segments than before.
#[test]
fn progress_holds_a_disk() {
    let (mut liveness, mut map) = (liveness(), map_with_group());
    map.put_disk(Disk {
        name: "bay".parse().unwrap(),
        health: Health::Down,
        ..map.disks()[&DiskId(1)].clone()
    })
    .unwrap();
    let mut is_out = |seconds, segments_read| {
        let report = wire::DiskReport {
            name: "bay".into(),
            failure: "opening".into(),
            segments_read,
            ..Default::default()
        };
        liveness.heard(&map, NodeId(1), Incarnation(1), at(seconds), vec![report]).unwrap();
        !liveness.out_disks(at(seconds), &map, Timestamp::ZERO, &NONE).disks.is_empty()
    };
    for (seconds, segments_read) in [(0, 0), (50, 10), (100, 20), (3_000, 900), (3_030, 5), (3_059, 900)] {
        assert!(!is_out(seconds, segments_read), "at {seconds} s");
    }
    assert!(is_out(3_060, 900));
}

fn out_disks(disks: &[u32], held_back: &[u32]) -> OutDisks {
    let ids = |disks: &[u32]| disks.iter().copied().map(DiskId).collect();
    OutDisks { disks: ids(disks), held_back: ids(held_back), expected: BTreeSet::new() }
}

/// While too many disks are down at once, none is out. As soon as enough of them are back, the others are out.
#[test]
fn an_outage_is_no_loss() {
    let (mut liveness, mut map) = (liveness(), map_with_group());
    disk_down(&mut map, 1, Health::Down);
    disk_down(&mut map, 3, Health::Down);
    assert_eq!(liveness.out_disks(at(0), &map, Timestamp::ZERO, &NONE), OutDisks::default());
    assert_eq!(liveness.out_disks(at(60), &map, Timestamp::ZERO, &NONE), out_disks(&[], &[1, 3]));
    assert_eq!(liveness.last_out_disks(), &out_disks(&[], &[1, 3]));
    disk_down(&mut map, 3, Health::Up);
    assert_eq!(liveness.out_disks(at(61), &map, Timestamp::ZERO, &NONE), out_disks(&[1], &[]));
    assert_eq!(liveness.last_out_disks(), &out_disks(&[1], &[]));
}

/// A rack that is down as a whole is an outage, however small its part of the cluster, unless there is no bound.
#[test]
fn a_dark_rack_is_no_loss() {
    let mut map = map_with_group();
    let other: Label = "y".parse().unwrap();
    for (disk, node) in [(4, 3), (5, 3), (6, 3), (7, 3)] {
        map.put_node(Node { id: NodeId(node), rack: other.clone(), ..map.nodes()[&NodeId(1)].clone() });
        map.put_disk(Disk {
            id: DiskId(disk),
            uuid: DiskUuid(disk.into()),
            node: NodeId(node),
            ..map.disks()[&DiskId(1)].clone()
        })
        .unwrap();
    }
    for disk in [1, 2, 3] {
        disk_down(&mut map, disk, Health::Down);
    }
    let looks = |detection: &Detection, map: &ClusterMap| {
        let mut liveness = Liveness::new(detection);
        liveness.out_disks(at(0), map, Timestamp::ZERO, &NONE);
        liveness.out_disks(at(60), map, Timestamp::ZERO, &NONE)
    };
    let mut detection = liveness().detection;
    assert_eq!(looks(&detection, &map), out_disks(&[], &[1, 2, 3]));
    let mut drained = map.clone();
    drained.put_disk(Disk { duty: AdminState::Draining, ..map.disks()[&DiskId(3)].clone() }).unwrap();
    assert_eq!(looks(&detection, &drained), out_disks(&[1, 2, 3], &[]), "its other node is to be left");
    detection.out_share_max_percent = 100;
    assert_eq!(looks(&detection, &map), out_disks(&[1, 2, 3], &[]));
    detection.out_share_max_percent = 50;
    disk_down(&mut map, 3, Health::Up);
    assert_eq!(looks(&detection, &map), out_disks(&[1, 2], &[]), "one node has died");
}

/// Disks that are drained or given up are not part of an outage, and retired disks keep their state.
#[test]
fn given_up_disks_are_no_outage() {
    let (mut liveness, mut map) = (liveness(), map_with_group());
    let set = |map: &mut ClusterMap, disk, duty| {
        let disk = Disk { duty, health: Health::Down, ..map.disks()[&DiskId(disk)].clone() };
        map.put_disk(disk).unwrap();
    };
    set(&mut map, 1, AdminState::InService);
    set(&mut map, 3, AdminState::InService);
    liveness.out_disks(at(0), &map, Timestamp::ZERO, &NONE);
    assert_eq!(liveness.out_disks(at(60), &map, Timestamp::ZERO, &NONE), out_disks(&[], &[1, 3]));
    set(&mut map, 3, AdminState::Draining);
    assert_eq!(liveness.out_disks(at(61), &map, Timestamp::ZERO, &NONE), out_disks(&[1, 3], &[]));
    set(&mut map, 3, AdminState::Failed);
    assert_eq!(liveness.out_disks(at(61), &map, Timestamp::ZERO, &NONE), out_disks(&[1, 3], &[]));
    beat(&mut liveness, &map, 1, 62);
    beat(&mut liveness, &map, 2, 62);
    let up = |set: Option<wire::SetHealth>| {
        set.into_iter().flat_map(|set| set.disks).map(|disk| disk.disk).collect::<Vec<_>>()
    };
    assert_eq!(up(liveness.changes(at(62), &map)), [1, 3]);
    set(&mut map, 3, AdminState::Retired);
    assert_eq!(up(liveness.changes(at(62), &map)), [1]);
}

/// The reason why a node cannot open a disk is assigned by the disk's name, and is gone when the node can open the disk. If
/// two disks have the same name, the reason is about the newer one. The reason is not a report of the disk's content.
#[test]
fn closed_disks_have_their_reason() {
    let (mut liveness, mut map) = (liveness(), map(Health::Up));
    let closed = |name: &str| {
        let trouble = DiskTrouble::InUse.into();
        wire::DiskReport { name: name.into(), failure: "in use".into(), trouble, ..Default::default() }
    };
    let beat = |liveness: &mut Liveness, map: &ClusterMap, reports| {
        liveness.heard(map, NodeId(1), Incarnation(1), at(0), reports).unwrap();
    };
    beat(&mut liveness, &map, vec![closed("x"), closed("other")]);
    let failure = DiskFailure { reason: "in use".into(), trouble: DiskTrouble::InUse };
    assert_eq!(liveness.failure(&map, DiskId(2)), Some(failure));
    assert_eq!((liveness.failure(&map, DiskId(1)), liveness.report(&map, DiskId(2))), (None, None));
    let set = liveness.changes(at(0), &map).unwrap();
    let reasons: Vec<_> = set.disks.iter().map(|disk| (disk.disk, disk.reason.as_str())).collect();
    assert_eq!(reasons, [(1, UNREPORTED), (2, "in use")]);
    map.put_disk(Disk { duty: AdminState::Retired, ..map.disks()[&DiskId(2)].clone() }).unwrap();
    beat(&mut liveness, &map, vec![closed("x")]);
    assert!(liveness.failure(&map, DiskId(1)).is_some());
    beat(&mut liveness, &map, reports(&[1, 2]));
    assert_eq!(liveness.failure(&map, DiskId(1)), None);
}

/// After a restart, a node's silence counts from its registration. Heartbeats of its earlier run are refused.
#[test]
fn restarts() {
    let (mut liveness, mut map) = (liveness(), map(Health::Up));
    beat(&mut liveness, &map, 1, 0);
    beat(&mut liveness, &map, 2, 20);
    let restarted = Node { incarnation: Incarnation(2), ..map.nodes()[&NodeId(1)].clone() };
    assert!(!liveness.has_just_started(&map, NodeId(1), at(20)));
    map.put_node(restarted);
    assert!(liveness.has_just_started(&map, NodeId(1), at(20)));
    assert_eq!(liveness.changes(at(20), &map), None);
    assert!(liveness.has_just_started(&map, NodeId(1), at(20)));
    let mut heard = |node, incarnation| {
        let heard = liveness.heard(&map, NodeId(node), Incarnation(incarnation), at(20), vec![]);
        heard.map_err(|failure| failure.code)
    };
    assert_eq!(heard(1, 1), Err(ErrorCode::StaleNode));
    assert_eq!(heard(1, 3), Err(ErrorCode::Unavailable));
    assert_eq!(heard(9, 1), Err(ErrorCode::StaleNode));
    assert_eq!(heard(1, 2), Ok(()));
    assert!(!liveness.has_just_started(&map, NodeId(1), at(20)));
}

/// A leader that reaches less than half of the nodes marks none of them as down.
#[test]
fn failed_calls_count_if_most_nodes_answer() {
    let mut map = map(Health::Up);
    map.put_node(Node { id: NodeId(3), ..map.nodes()[&NodeId(1)].clone() });
    for (answering, down) in [(0, 0), (1, 0), (2, 1), (3, 0)] {
        let mut liveness = liveness();
        for node in map.nodes().values() {
            liveness.reachability.expect(node);
            liveness.reachability.called(node, node.id.0 <= answering, at(0));
            liveness.heard(&map, node.id, node.incarnation, at(100_000), Vec::new()).unwrap();
        }
        assert_eq!(liveness.changes(at(100_000), &map).unwrap_or_default().nodes.len(), down, "{answering}");
    }
}

/// A disk is full when it reports so, and when it is filled to the allowed percentage, to the byte.
#[test]
fn disks_are_full_from_a_percentage_on() {
    let (mut liveness, map) = (liveness(), map(Health::Up));
    let report =
        |disk, used_bytes| wire::DiskReport { disk, used_bytes, capacity_bytes: 1000, ..Default::default() };
    liveness.heard(&map, NodeId(1), Incarnation(1), at(0), vec![report(1, 899), report(2, 900)]).unwrap();
    let empty = wire::DiskReport { disk: 3, ..Default::default() };
    liveness.heard(&map, NodeId(2), Incarnation(1), at(0), vec![empty]).unwrap();
    assert_eq!(liveness.full_disks(90).collect::<Vec<_>>(), [DiskId(2)]);
    assert_eq!(liveness.full_disks(91).count(), 0);
}

/// Disks fail and return by the reports of their own node. An unreported disk is down. Long texts and disks of other nodes
/// take no memory.
#[test]
fn disks() {
    let (mut liveness, map) = (liveness(), map(Health::Up));
    let mut disks = reports(&[1, 3, 99]);
    disks[0].failure = "é".repeat(1000);
    disks[0].full = true;
    disks[0].groups_without_room = (0..1000).collect();
    disks[0].set_aside = vec![wire::SetAside { reason: "x".repeat(5000), ..Default::default() }; 100];
    liveness.heard(&map, NodeId(1), Incarnation(1), at(0), disks).unwrap();
    let aside = &liveness.report(&map, DiskId(1)).unwrap().set_aside;
    assert_eq!((aside.len(), aside[0].reason.len()), (16, 1024));
    let set = liveness.changes(at(0), &map).unwrap();
    let down: Vec<_> = set.disks.iter().map(|disk| (disk.disk, disk.health, disk.reason.len())).collect();
    assert_eq!(down, [(1, 3, 1024), (2, 3, UNREPORTED.len())]);
    assert_eq!(liveness.full_disks(100).collect::<Vec<_>>(), [DiskId(1)]);
    let without_room: Vec<_> = liveness.without_room().collect();
    assert_eq!((without_room.len(), without_room[1]), (64, (DiskId(1), GroupId(1))));
    assert!(liveness.report(&map, DiskId(3)).is_none());
    beat(&mut liveness, &map, 1, 1);
    assert_eq!(liveness.changes(at(1), &map), None);
}
