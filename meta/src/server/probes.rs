//! The leader probes nodes for which a put waits, so that the put need not wait for missed heartbeats.
//!
//! The word of a client changes no health. A node becomes suspect only if it ignores the leader's probe while at least half of
//! all nodes answer theirs. The leader probes all nodes together, so it finds a whole rack in one step.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use env::rpc::{CallError, Target};
use env::{Clock, DaemonEnv, Expect, Monotonic, NetError};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use placement::{Health, Node};
use proto::limits::SLOTS_MAX;
use proto::{DiskId, Failure, Identity, NodeId, wire};

use super::service::ServerState;
use crate::server::jobs::rounds::update_health;

/// Time for the late nodes to answer, before all nodes are probed.
const FIRST_PROBE: Duration = Duration::from_millis(100);
/// After its answer, a node is not probed again for this time, however many clients report it as late.
const ANSWER_VALID: Duration = Duration::from_millis(100);
/// The wait for all nodes is counted in steps of this length, so that a pause of the leader counts as one step.
pub(super) const STEP: Duration = Duration::from_millis(50);
/// Number of steps that the other nodes have at least, once half of all nodes have answered.
const STEPS: u32 = 8;
/// They also have this many times as long as that half took.
const TIMES_USUAL: u32 = 2;
/// Time limit of the probe of all nodes. Beyond this time, heartbeats decide.
const PROBE_MAX: Duration = Duration::from_secs(2);

impl<E: DaemonEnv> ServerState<E> {
    /// Probes the nodes of the disks, and marks the unresponsive nodes of their racks as suspect. Returns all nodes that are not up.
    pub(super) async fn probe_late(&self, term: u64, disks: &[u32]) -> Result<Vec<u32>, Failure> {
        let (clock, asked_at) = (self.env.clock(), self.env.clock().now());
        let named: BTreeSet<NodeId> = self.read_local(|state| {
            disks
                .iter()
                .take(SLOTS_MAX)
                .filter_map(|disk| Some(state.map().disks().get(&DiskId(*disk))?.node))
                .collect()
        });
        let mut late = self.nodes_where(|node| node.health == Health::Up && named.contains(&node.id));
        late.retain(|node| {
            self.answered_probes.lock().get(&node.id).is_none_or(|at| asked_at.since(*at) >= ANSWER_VALID)
        });
        if join_all(late.iter().map(|node| self.probe(node, FIRST_PROBE))).await.contains(&None) {
            // Requests that wait during a probe share its result.
            let mut ended_at = self.probing.lock().await;
            if *ended_at <= asked_at {
                let found = self.find_unresponsive(&late).await;
                self.suspect(term, &found, asked_at).await?;
                *ended_at = clock.now();
            }
        }
        Ok(self.nodes_where(|node| node.health != Health::Up).iter().map(|node| node.id.0).collect())
    }

    /// Marks nodes as suspect that have ignored a probe, unless their heartbeat has arrived after `since`.
    pub(super) async fn suspect(&self, term: u64, nodes: &[Node], since: Monotonic) -> Result<(), Failure> {
        for node in nodes {
            self.leader_state(term).liveness.ignored_probe(node, since);
        }
        update_health(self, term).await
    }

    /// Probes all nodes that are up. Returns the unresponsive ones in each rack in which one of `late` is unresponsive.
    pub(super) async fn find_unresponsive(&self, late: &[Node]) -> Vec<Node> {
        self.env.clock().timeout(PROBE_MAX, self.probe_all(late)).await.unwrap_or_default()
    }

    async fn probe_all(&self, late: &[Node]) -> Vec<Node> {
        let nodes = self.nodes_where(|node| node.health == Health::Up);
        let mut probes: FuturesUnordered<_> =
            nodes.iter().map(|node| self.probe(node, PROBE_MAX * 2)).collect();
        let mut awaited: BTreeSet<NodeId> = nodes.iter().map(|node| node.id).collect();
        let (mut usual, mut waited) = (0, 0);
        while waited < STEPS.max(usual * TIMES_USUAL) && late.iter().any(|node| awaited.contains(&node.id)) {
            let mut step = pin!(self.env.clock().sleep(STEP));
            loop {
                tokio::select! {
                    biased;
                    Some(answered) = probes.next() => answered.map(|node| awaited.remove(&node)),
                    () = &mut step => break,
                };
            }
            if 2 * awaited.len() > nodes.len() {
                usual += 1;
            } else {
                waited += 1;
            }
        }
        let is_awaited = |node: &&Node| awaited.contains(&node.id);
        let racks: BTreeSet<_> =
            late.iter().filter(is_awaited).map(|node| (&node.site, &node.rack)).collect();
        nodes
            .iter()
            .filter(is_awaited)
            .filter(|node| racks.contains(&(&node.site, &node.rack)))
            .cloned()
            .collect()
    }

    /// Asks for the listing of disk 0, which nodes of all versions answer without waiting for any disk.
    pub(super) async fn call_node(&self, node: &Node, timeout: Duration) -> Result<(), CallError> {
        let target =
            Target { address: node.address.clone(), expect: Expect::Exactly(Identity::Node(node.id)) };
        self.caller.ask(&target, wire::ListShards::default(), timeout).await.map(drop)
    }

    /// Returns the id of the node if it answers.
    async fn probe(&self, node: &Node, timeout: Duration) -> Option<NodeId> {
        match self.call_node(node, timeout).await {
            Err(CallError::TimedOut { .. } | CallError::Net { error: NetError::Unreachable { .. }, .. }) => {
                None
            }
            _ => {
                self.answered_probes.lock().insert(node.id, self.env.clock().now());
                Some(node.id)
            }
        }
    }

    pub(super) fn nodes_where(&self, holds: impl Fn(&Node) -> bool) -> Vec<Node> {
        self.read_local(|state| state.map().nodes().values().filter(|node| holds(node)).cloned().collect())
    }
}
