//! Tests of the check whether daemons may stop. A yes stays right while they are stopped, and a healthy cluster gets a yes.

use std::collections::BTreeMap;

use placement::{Slot, SlotState};
use proptest::prelude::*;
use proto::{DiskId, Epoch, GroupId};
use state::map::maintenance::nodes_meant;
use wire::can_stop::Daemons;

use super::model::{RACKS, Run, steps};
use super::*;

/// The nodes that have the slots of a group.
fn nodes_of(cluster: &Cluster, group: u32) -> Vec<u32> {
    let map = cluster.state.map();
    map.groups()[&GroupId(group)].slots.iter().map(|slot| map.disks()[&slot.disk].node.0).collect()
}

impl Run {
    /// The epoch in which each extent was written.
    fn written(&self) -> BTreeMap<Bytes, Epoch> {
        let commits = self.sent.iter().filter_map(|(action, _)| match action {
            Action::CommitObject(commit) => Some(commit),
            _ => None,
        });
        commits
            .flat_map(|commit| &commit.extents)
            .map(|extent| (extent.id.clone(), Epoch(extent.epoch)))
            .collect()
    }

    /// Objects with a stripe that has too few shards on disks that are up, without those of the node. This searches each shard.
    fn lost_without(&self, node: u32) -> Vec<u8> {
        let (map, written) = (self.cluster.state.map(), self.written());
        let serves = |disk: DiskId| map.disk_health(disk) == Health::Up && map.disks()[&disk].node.0 != node;
        let is_lost = |extent: &wire::Extent| {
            let group = &map.groups()[&GroupId(extent.group)];
            let holder = |slot: &Slot| match slot.state {
                SlotState::Rebuilding { source } if slot.since_epoch > written[&extent.id] => source,
                _ => Some(slot.disk),
            };
            let slots = group.slots.iter().enumerate();
            let there = slots
                .filter(|(place, slot)| extent.missing >> place & 1 == 0 && holder(slot).is_some_and(serves));
            there.count() < map.profiles()[&group.profile].k()
        };
        let keys = (0..5).filter_map(|key| Some((key, self.get(key)?)));
        keys.filter(|(_, object)| object.extents.iter().any(is_lost)).map(|(key, _)| key).collect()
    }

    /// Whether objects of each kind can be written once all servers know that the node is down.
    fn takes_objects_without(&mut self, node: u32) -> bool {
        let cluster = &mut self.cluster;
        cluster.flush();
        let mut then = Cluster::empty();
        (then.state, then.kv, then.index) = (cluster.state.clone(), cluster.kv.clone(), cluster.index);
        then.now_ms = cluster.now_ms;
        then.set_node(node, Health::Down);
        then.open(60_000).is_some() && then.open(1 << 20).is_some()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever has happened before, no object becomes unreadable when a node stops that may stop. Once everything is repaired,
    /// each node may stop, but no two nodes with slots of one group.
    #[test]
    fn a_yes_holds(steps in steps()) {
        let mut run = Run::new();
        for (number, step) in (0u32..).zip(steps) {
            run.step(step);
            let node = number % RACKS + 1;
            if ask(&run.cluster, &[node]).is_empty() {
                prop_assert_eq!(run.lost_without(node), Vec::<u8>::new(), "without node {}", node);
                prop_assert!(run.takes_objects_without(node), "without node {}", node);
            }
        }
        run.settle();
        for node in 1..=RACKS {
            prop_assert_eq!(ask(&run.cluster, &[node]), Vec::<String>::new(), "node {}", node);
        }
        let put = run.cluster.extents("last", &[1 << 20]).unwrap();
        let nodes = nodes_of(&run.cluster, put.extents[0].group);
        run.cluster.commit(put);
        prop_assert!(!ask(&run.cluster, &nodes[..2]).is_empty());
    }
}

/// Each obstacle has a message that says what to do.
#[test]
fn obstacles_are_named() {
    let mut cluster = Cluster::with_racks(4);
    let put = cluster.extents("k", &[1 << 20]).unwrap();
    let group = put.extents[0].group;
    cluster.commit(put);
    let nodes = nodes_of(&cluster, group);
    assert_eq!(ask(&cluster, &nodes[..1]), Vec::<String>::new());

    cluster.set_node(nodes[1], Health::Suspect);
    let reasons = ask(&cluster, &nodes[..1]);
    assert!(
        reasons[0].contains("could not be read") && reasons[0].contains(&format!("group {group}")),
        "{reasons:?}"
    );
    assert!(reasons.last().unwrap().contains(&format!("of node {}", nodes[1])), "{reasons:?}");
    assert_eq!(ask(&cluster, &nodes[1..2]), Vec::<String>::new(), "nobody counts on it");
    cluster.set_node(nodes[1], Health::Up);

    let command_id = cluster.command_id();
    let kind = wire::TaskKind::DrainNode.into();
    cluster.done(Action::BeginTask(wire::BeginTask {
        kind,
        node: nodes[2],
        command_id,
        ..Default::default()
    }));
    let reasons = ask(&cluster, &nodes[..1]);
    assert!(
        reasons[0].contains("task 1 (drain of node") && reasons[0].contains("clusterctl task pause 1"),
        "{reasons:?}"
    );
}

/// Nodes are found by id, by rack, and by site and rack. An unknown name is refused.
#[test]
fn names_are_found() {
    let cluster = Cluster::with_racks(3);
    let meant = |daemons| {
        nodes_meant(&cluster.state, &daemons).map(|nodes| nodes.into_iter().map(|node| node.0).collect())
    };
    let rack = |name: &str| Daemons::Rack(name.to_owned());
    for (daemons, expected) in [
        (Daemons::Node(2), vec![2]),
        (rack("r3"), vec![3]),
        (rack("s/r3"), vec![3]),
        (Daemons::Meta(9), vec![]),
    ] {
        assert_eq!(meant(daemons).map_err(|error| error.to_string()), Ok(expected));
    }
    for daemons in [Daemons::Node(9), rack("r9"), rack("x/r3"), rack("")] {
        assert!(meant(daemons.clone()).is_err(), "{daemons:?}");
    }
}

/// A metadata server may stop when the remaining servers are a majority that answers and keeps up.
#[test]
fn a_majority_goes_on() {
    // For each member: whether it is a voter, milliseconds since its last answer, and its last entry.
    let without = |id: u64, members: &[(bool, Option<u64>, u64)]| {
        let status = |(id, (voter, answered_ms_ago, matched_index)): (u64, &(bool, Option<u64>, u64))| {
            let member = Some(wire::Member { id, voter: *voter, address: String::new() });
            wire::MemberStatus {
                member,
                answered_ms_ago: *answered_ms_ago,
                matched_index: *matched_index,
                is_leader: id == 1,
                ..Default::default()
            }
        };
        let members: Vec<_> = (1..).zip(members).map(status).collect();
        crate::planning::voters::Voters { members, last_index: 5_000, silence_max_ms: 3_000 }
            .obstacle_to_stop(&[id])
    };
    let (well, silent, behind) =
        ((true, Some(20), 4_990), (true, Some(3_001), 5_000), (true, Some(20), 3_000));
    let never = (true, None, 5_000);
    for (id, members, may) in [
        (1, vec![well, well, well], true),
        (2, vec![well, well, well], true),
        (2, vec![well, well, silent], false),
        (3, vec![well, well, silent], true),
        (1, vec![well, well, behind], false),
        (1, vec![well, well, never], false),
        (1, vec![well], false),
        (1, vec![well, well], false),
        (4, vec![well, well, well, well, silent], true),
        (4, vec![well, well, silent, well, silent], false),
        (1, vec![well, well, well, (false, Some(20), 10)], false),
    ] {
        let obstacle = without(id, &members).unwrap();
        assert_eq!(obstacle.is_none(), may, "{id} of {members:?}: {obstacle:?}");
    }
    assert!(without(4, &[well, well, well]).is_err());
}
