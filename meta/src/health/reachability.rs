//! Whether nodes answer at their addresses. A heartbeat proves only that a node can call the leader, while clients have to call
//! the node: a firewall or a stale `advertise` may prevent that.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use placement::Node;
use proto::{Incarnation, NodeId};

/// The results of the leader's calls to the registered run of each node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reachability(BTreeMap<NodeId, Calls>);

#[derive(Clone, Copy, Debug)]
struct Calls {
    incarnation: Incarnation,
    answered_at: Option<Monotonic>,
    /// The end of the first call that has failed since then.
    failing_since: Option<Monotonic>,
}

/// The part of the nodes that answers the leader. If that is small, the fault may be in the leader's own firewall or routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// At least half of the nodes answer, so the calls decide the health of the others.
    Wide,
    /// Fewer nodes answer. The calls make no node's health worse.
    Narrow,
    /// All calls fail, so they say nothing about the nodes.
    Nothing,
}

impl Reachability {
    /// The leader's reach among these nodes.
    pub(super) fn of_leader<'a>(&self, nodes: impl Iterator<Item = &'a Node> + Clone) -> Reach {
        if nodes.clone().all(|node| self.of(node).is_some_and(|calls| calls.failing_since.is_some())) {
            Reach::Nothing
        } else if 2 * nodes.clone().filter_map(|node| self.answered_at(node)).count() < nodes.count() {
            Reach::Narrow
        } else {
            Reach::Wide
        }
    }

    /// Notes that the node is about to be called.
    pub(crate) fn expect(&mut self, node: &Node) {
        if self.0.get(&node.id).is_none_or(|calls| calls.incarnation < node.incarnation) {
            self.0.insert(
                node.id,
                Calls { incarnation: node.incarnation, answered_at: None, failing_since: None },
            );
        }
    }

    /// Notes the end of a call.
    pub(crate) fn called(&mut self, node: &Node, has_answered: bool, now: Monotonic) {
        let Some(calls) = self.0.get_mut(&node.id).filter(|calls| calls.incarnation == node.incarnation)
        else {
            return;
        };
        if has_answered {
            calls.answered_at = Some(now);
            calls.failing_since = None;
        } else {
            calls.failing_since.get_or_insert(now);
        }
    }

    /// Forgets the failed calls to a node whose heartbeats have stopped, too. Its silence then decides its health.
    pub(super) fn forget_failures(&mut self, node: NodeId) {
        self.0.entry(node).and_modify(|calls| calls.failing_since = None);
    }

    /// The time of the last call, if the node has answered it.
    pub(crate) fn answered_at(&self, node: &Node) -> Option<Monotonic> {
        self.of(node).filter(|calls| calls.failing_since.is_none())?.answered_at
    }

    /// Whether the node is being called, and has never answered.
    pub(crate) fn is_unconfirmed(&self, node: &Node) -> bool {
        self.of(node).is_some_and(|calls| calls.answered_at.is_none())
    }

    /// The time for which all calls have failed.
    pub(crate) fn failing_for(&self, node: &Node, now: Monotonic) -> Option<Duration> {
        Some(now.since(self.of(node)?.failing_since?))
    }

    fn of(&self, node: &Node) -> Option<&Calls> {
        self.0.get(&node.id).filter(|calls| calls.incarnation == node.incarnation)
    }
}
