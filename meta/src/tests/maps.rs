//! Tests of the map's pages and differences.

use std::collections::BTreeMap;

use placement::Health;
use proto::wire;

use super::Cluster;
use state::MetaState;
use state::map::maps::{get_map, get_node_map};

const SOURCE: u64 = 7;

/// The maps of nodes that fetch only differences.
#[derive(Default)]
pub(super) struct NodeMaps(BTreeMap<u32, (u64, BTreeMap<u32, wire::Placement>)>);

impl NodeMaps {
    /// Some nodes fetch a difference, and must then have their whole map. The others skip this version.
    pub(super) fn follow(&mut self, state: &MetaState) {
        let nodes = state.map().nodes().keys().map(|node| node.0);
        for node in nodes.filter(|node| state.map().version().is_multiple_of(u64::from(node % 3 + 1))) {
            let (version, groups) = self.0.entry(node).or_default();
            let reply = fetch(state, node, *version, SOURCE);
            groups.retain(|group, _| reply.is_difference && !reply.gone.contains(group));
            groups.extend(reply.placements.into_iter().map(|placement| (placement.group, placement)));
            *version = reply.map_version;
            assert_eq!(
                Vec::from_iter(groups.values().cloned()),
                fetch(state, node, 0, 0).placements,
                "node {node}"
            );
        }
    }
}

fn fetch(state: &MetaState, node: u32, known_version: u64, known_source: u64) -> wire::GetNodeMapReply {
    get_node_map(state, &wire::GetNodeMap { node, after: 0, known_version, known_source }, SOURCE, usize::MAX)
        .unwrap()
}

/// A difference has only the changed groups. A map from another process, or from before a start, is replaced as a whole.
#[test]
fn differences_are_small() {
    let mut cluster = Cluster::with_racks(9);
    let before = cluster.state.map().version();
    assert_eq!(fetch(&cluster.state, 1, before, SOURCE).placements, []);
    cluster.set_node(2, Health::Suspect);
    let whole = fetch(&cluster.state, 1, 0, 0).placements;
    let shared = whole.iter().filter(|group| group.places.iter().any(|place| place.node == 2));
    let difference = fetch(&cluster.state, 1, before, SOURCE);
    assert!(difference.is_difference && difference.placements.len() < whole.len());
    assert!(difference.placements.iter().eq(shared));

    cluster.flush();
    let restarted = MetaState::load(&cluster.kv).unwrap();
    for (state, version, source) in
        [(&cluster.state, before, 8), (&cluster.state, before + 9, SOURCE), (&restarted, before, SOURCE)]
    {
        let reply = fetch(state, 1, version, source);
        assert_eq!((reply.is_difference, &reply.placements), (false, &whole));
    }
}

/// The pages of the map add up to the whole map, whatever their size.
#[test]
fn pages_add_up() {
    let state = Cluster::with_racks(5).state;
    let whole = get_map(&state, &wire::GetMap::default(), 1).map.unwrap();
    for (page_bytes, pages) in [(1, whole.groups.len() + whole.disks.len()), (usize::MAX, 1)] {
        let (mut map, mut page) =
            (wire::Map { version: whole.version, ..Default::default() }, wire::GetMap::first_page().page);
        for _ in 0..pages {
            assert!(page.is_some());
            let reply = get_map(&state, &wire::GetMap { page }, page_bytes);
            map.add_page(reply.map.unwrap());
            page = reply.next;
        }
        assert_eq!((page, &map), (None, &whole));
    }
}
