//! The leader calls each node that sends heartbeats, to find those that [cannot be reached](crate::health::reachability).

use std::time::Duration;

use env::rpc::CallError;
use env::{Clock, DaemonEnv, Monotonic};
use futures_util::future::join_all;
use placement::Node;
use tracing::warn;

use super::service::{ServerState, Service};
use crate::health::reachability::Reachability;
use crate::server::jobs::rounds::round_pause;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the service stops.
pub(super) async fn watch<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        let clock = shared.env.clock().clone();
        let leadership = shared.raft.leadership();
        if leadership.leads && shared.raft.is_followed() {
            shared.note_listening(leadership.term);
            let is_old = |at| clock.now().since(at) >= shared.options.detection.suspect_after;
            shared
                .call_nodes(leadership.term, |known, node| known.answered_at(node).is_none_or(is_old))
                .await;
        }
        let pause = round_pause(&shared.options);
        drop(shared);
        clock.sleep(pause).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// Notes that this leader takes heartbeats, and returns the time. [`watch`] calls this in each turn, and never waits for Raft.
    /// So a gap beyond a call's timeout plus `suspect_after` means that the leader stood still or had no majority. The silence of
    /// nodes then proves nothing.
    pub(super) fn note_listening(&self, term: u64) -> Monotonic {
        let now = self.env.clock().now();
        let gap = now.since(std::mem::replace(&mut self.leader_state(term).listened_at, now));
        if gap > CALL_TIMEOUT.saturating_add(self.options.detection.suspect_after) {
            warn!(seconds = gap.as_secs(), "this leader could not hear nodes: their silence counts from now");
            self.forget_heartbeats(term);
        }
        now
    }

    /// Calls those of the nodes that are due and not silent, and notes whether they answer.
    pub(super) async fn call_nodes(&self, term: u64, is_due: impl Fn(&Reachability, &Node) -> bool) {
        let clock = self.env.clock();
        let nodes = self.nodes_where(|node| {
            let liveness = &mut self.leader_state(term).liveness;
            liveness.reachability.expect(node);
            !liveness.is_silent(node, clock.now()) && is_due(&liveness.reachability, node)
        });
        join_all(nodes.iter().map(|node| async move {
            // Another daemon at the node's address fails with its certificate.
            let has_answered =
                matches!(self.call_node(node, CALL_TIMEOUT).await, Ok(()) | Err(CallError::Failed(_)));
            if self.raft.leadership().term == term {
                self.leader_state(term).liveness.reachability.called(node, has_answered, clock.now());
            }
        }))
        .await;
    }
}
