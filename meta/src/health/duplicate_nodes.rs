//! Two daemons with one node id. This module decides which of them is the node.
//!
//! A later start does not prove that the earlier daemon has ended: an operator may have started a second one by hand, or a copy
//! of the machine. So a daemon replaces the registered one only if
//!
//! - the registered daemon is unresponsive, or
//! - it has disks open and the registered one has none, since the daemon with the disks is the node, or
//! - it started later, and has disks open at the same address, which two daemons of one machine cannot have.
//!
//! A refused daemon is remembered for a while with its address, so that operators learn of it.
//!
//! The leader decides this from its own memory before it proposes a registration. The effect of a registration on the replicated
//! state is the same on all servers.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use placement::ClusterMap;
use proto::{Detail, Epoch, ErrorCode, Failure, Incarnation, NodeId, wire};
use state::shortened;

use crate::health::liveness::Liveness;

/// A daemon that has sent nothing for this long is gone. Daemons send a message every 5 s at least.
const GONE_AFTER: Duration = Duration::from_secs(15);
/// Messages over a longer time than this cannot all be late ones of a daemon that has ended.
const SPOKE_FOR: Duration = Duration::from_millis(500);
/// Most bytes of an address that are kept.
const ADDRESS_BYTES_MAX: usize = 256;

/// Refused daemons that send messages for a node: the last one of each node.
#[derive(Clone, Debug, Default)]
pub struct DuplicateNodes(BTreeMap<NodeId, Duplicate>);

#[derive(Clone, Debug)]
struct Duplicate {
    address: String,
    first: Monotonic,
    last: Monotonic,
}

impl DuplicateNodes {
    /// Whether this registration may be proposed.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` while another daemon is the node. `StaleNode` when this daemon may be the node, but the registered
    /// incarnation is later. The failure has that incarnation, and the daemon must register again with a later one.
    pub fn admit(
        &mut self,
        map: &ClusterMap,
        liveness: &Liveness,
        register: &wire::RegisterNode,
        now: Monotonic,
    ) -> Result<(), Failure> {
        let (node, incarnation) = (NodeId(register.node), Incarnation(register.incarnation));
        let Some(known) = map.nodes().get(&node).filter(|known| known.incarnation != incarnation) else {
            return Ok(());
        };
        let is_later = incarnation > known.incarnation;
        let succeeds = is_later && known.address == register.address;
        let holds_disks = !register.disks.is_empty() && (succeeds || liveness.serves_nothing(known));
        if !holds_disks && !liveness.is_silent(known, now) {
            self.note(map, node, &register.address, now);
            let sentence = format!(
                "node {node} is the daemon at {}, which was heard a moment ago: stop one of the two, or give this one \
                 an id of its own",
                known.address
            );
            return Err(Failure::new(ErrorCode::AlreadyExists, sentence));
        }
        if is_later {
            self.0.retain(|id, duplicate| *id != node || duplicate.address != register.address);
            return Ok(());
        }
        let sentence = format!(
            "node {node} is known with the later incarnation {}: register with one beyond it",
            known.incarnation
        );
        let registered = Detail::Epoch(Epoch(known.incarnation.0));
        Err(Failure::new(ErrorCode::StaleNode, sentence).with(registered))
    }

    /// Whether a daemon may register although another daemon has its disks open.
    pub fn may_register(
        &mut self,
        map: &ClusterMap,
        liveness: &Liveness,
        beat: &wire::Heartbeat,
        now: Monotonic,
    ) -> bool {
        let node = NodeId(beat.node);
        self.note(map, node, &beat.address, now);
        map.nodes().get(&node).is_none_or(|known| liveness.is_silent(known, now))
    }

    /// Notes a daemon that sends messages for a node and is not the registered one.
    fn note(&mut self, map: &ClusterMap, node: NodeId, address: &str, now: Monotonic) {
        if !map.nodes().contains_key(&node) {
            return;
        }
        let address = shortened(address, ADDRESS_BYTES_MAX);
        let known = self.0.get(&node).filter(|known| known.address == address && !known.is_gone(now));
        let first = known.map_or(now, |known| known.first);
        self.0.insert(node, Duplicate { address, first, last: now });
    }

    /// The other daemon of a node, for operators. `None` when there is no other one, or it may have ended.
    pub fn of(&self, node: NodeId, liveness: &Liveness, now: Monotonic) -> Option<wire::Rival> {
        let duplicate = self.0.get(&node).filter(|duplicate| !duplicate.is_gone(now))?;
        let heard_ago = liveness.heard_ago(node, now);
        let is_beside = heard_ago.is_some_and(|ago| ago < now.since(duplicate.first) && ago < GONE_AFTER);
        (duplicate.last.since(duplicate.first) >= SPOKE_FOR).then(|| wire::Rival {
            address: duplicate.address.clone(),
            heard_ms_ago: u64::try_from(now.since(duplicate.last).as_millis()).unwrap_or(u64::MAX),
            is_beside,
        })
    }
}

impl Duplicate {
    fn is_gone(&self, now: Monotonic) -> bool {
        now.since(self.last) >= GONE_AFTER
    }
}

#[cfg(test)]
mod tests {
    use placement::{Health, Node};
    use proto::Label;

    use super::*;
    use crate::options::Options;

    const NODE: NodeId = NodeId(4);

    fn at(seconds: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(seconds))
    }

    /// The leader, and the node as it is registered.
    struct Leader {
        map: ClusterMap,
        liveness: Liveness,
        duplicates: DuplicateNodes,
    }

    impl Leader {
        fn new(incarnation: u64, address: &str) -> Self {
            let options = Options::new(proto::MetaId(1), "a:1");
            let (liveness, duplicates) = (Liveness::new(&options.detection), DuplicateNodes::default());
            let mut leader = Self { map: ClusterMap::new(), liveness, duplicates };
            leader.take(incarnation, address);
            let disk = wire::Disk {
                id: 1,
                uuid: vec![1; 16].into(),
                node: NODE.0,
                name: "x".into(),
                health: Health::Up.to_wire(),
                ..Default::default()
            };
            leader.map.put_disk(disk.try_into().unwrap()).unwrap();
            leader
        }

        /// Applies the registration.
        fn take(&mut self, incarnation: u64, address: &str) {
            let label: Label = "x".parse().unwrap();
            let incarnation = Incarnation(incarnation);
            let (site, rack) = (label.clone(), label);
            let (health, address) = (Health::Up, address.to_owned());
            self.map.put_node(Node { id: NODE, site, rack, address, health, incarnation });
        }

        /// Takes a heartbeat of the registered daemon, with or without the node's disk.
        fn beat(&mut self, has_disk: bool, seconds: u64) {
            let incarnation = self.map.nodes()[&NODE].incarnation;
            let reports = vec![wire::DiskReport { disk: 1, ..Default::default() }; usize::from(has_disk)];
            self.liveness.heard(&self.map, NODE, incarnation, at(seconds), reports).unwrap();
        }

        fn admit(&mut self, incarnation: u64, address: &str, disks: usize, seconds: u64) -> Admission {
            let disks = vec![wire::DiskReport::default(); disks];
            let address = address.to_owned();
            let register =
                wire::RegisterNode { node: NODE.0, incarnation, address, disks, ..Default::default() };
            match self.duplicates.admit(&self.map, &self.liveness, &register, at(seconds)) {
                Ok(()) => Admission::Yes,
                Err(failure) if failure.code == ErrorCode::AlreadyExists => Admission::No,
                Err(failure) => {
                    assert_eq!(failure.code, ErrorCode::StaleNode);
                    let known = self.map.nodes()[&NODE].incarnation;
                    assert_eq!(failure.detail, Detail::Epoch(Epoch(known.0)));
                    Admission::Beyond
                }
            }
        }
    }

    #[derive(Debug, PartialEq, Eq)]
    enum Admission {
        Yes,
        No,
        /// The daemon may register with a later incarnation.
        Beyond,
    }

    /// A second daemon without disks cannot replace the first one while the first one sends heartbeats. If it did replace the
    /// first one, it loses the place at once to the daemon with the disks.
    #[test]
    fn whoever_has_the_disks_is_the_node() {
        let mut leader = Leader::new(10, "a:1");
        leader.beat(true, 100);
        assert_eq!(leader.admit(20, "a:2", 0, 101), Admission::No);
        // The first daemon was unresponsive for a while.
        assert_eq!(leader.admit(20, "a:2", 0, 103), Admission::Yes);
        leader.take(20, "a:2");
        leader.beat(false, 104);
        assert_eq!(leader.admit(10, "a:1", 2, 104), Admission::Beyond);
        assert_eq!(leader.admit(21, "a:1", 2, 104), Admission::Yes);
        leader.take(21, "a:1");
        leader.beat(true, 105);
        assert_eq!(leader.admit(20, "a:2", 0, 106), Admission::No);
    }

    /// A copy of a machine has disks, too, so it waits until the first daemon is unresponsive. A daemon that was restarted at the
    /// same address does not wait.
    #[test]
    fn copies_wait_and_restarts_do_not() {
        let mut leader = Leader::new(10, "a:1");
        // A new leader has received no heartbeat yet.
        assert_eq!(leader.admit(20, "b:1", 2, 100), Admission::No);
        leader.liveness.changes(at(100), &leader.map);
        assert_eq!(leader.admit(20, "b:1", 2, 102), Admission::No);
        assert_eq!(leader.admit(20, "b:1", 2, 103), Admission::Yes);
        leader.beat(true, 104);
        assert_eq!(leader.admit(10, "a:1", 2, 104), Admission::Yes, "it is registered already");
        assert_eq!(leader.admit(11, "a:1", 0, 104), Admission::No, "no disk is open yet");
        assert_eq!(leader.admit(11, "a:1", 1, 104), Admission::Yes);
        assert_eq!(leader.admit(9, "a:1", 1, 104), Admission::No, "it may be an earlier process");
        assert_eq!(leader.admit(9, "a:1", 1, 107), Admission::Beyond);
    }

    /// A second daemon is reported once both have sent messages for a while. A restart is not reported.
    #[test]
    fn both_have_to_speak() {
        let mut leader = Leader::new(10, "a:1");
        let reported = |leader: &Leader, seconds| {
            let duplicate = leader.duplicates.of(NODE, &leader.liveness, at(seconds));
            duplicate.map(|duplicate| (duplicate.address, duplicate.is_beside))
        };
        leader.beat(true, 100);
        leader.admit(20, "a:2", 0, 100);
        assert_eq!(reported(&leader, 100), None);
        leader.admit(20, "a:2", 0, 102);
        assert_eq!(reported(&leader, 102), Some(("a:2".to_owned(), false)));
        leader.beat(true, 102);
        assert_eq!(reported(&leader, 103), Some(("a:2".to_owned(), true)));
        assert_eq!(reported(&leader, 117), None, "it has ended");
    }
}
