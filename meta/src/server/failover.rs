//! A leader that fails together with its rack.
//!
//! Puts then need an election and a [probe](super::probes) of the nodes. One after the other, they would take more than a second.
//! So a voter that misses its leader probes the nodes at once, and uses the result if it is elected. An unresponsive rack also
//! shows that the leader is not merely slow. The voters then stand for election as soon as the leader's lease has ended, in the
//! order of their ids instead of at random times.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{Clock, DaemonEnv, Monotonic};
use futures_util::future::join;
use placement::{Health, Node};
use tracing::{debug, info};

use super::probes::STEP;
use super::service::{ServerState, Service};

/// The pause after a probe, so that a slow leader causes few of them.
const REST: Duration = Duration::from_secs(2);
/// The time between the candidacies of two voters, in which the first can win.
const TURN: Duration = Duration::from_millis(75);
/// The result of a probe waits this many steps for the end of the election.
const ELECTION_STEPS: u32 = 20;

/// Runs until the service stops.
pub(super) async fn watch_leader<E: DaemonEnv>(service: Service<E>) {
    let mut handled = None;
    while let Some(shared) = service.shared() {
        let (clock, silence_max) = (shared.env.clock().clone(), shared.options.raft.election_min);
        let mut pause = silence_max;
        if let Some(heard_at) = shared.raft.leader_heard_at().filter(|at| handled != Some(*at)) {
            pause = silence_max.saturating_sub(clock.now().since(heard_at));
            if pause.is_zero() {
                shared.prepare_to_lead(heard_at).await;
                (handled, pause) = (Some(heard_at), REST);
            }
        }
        drop(shared);
        clock.sleep(pause).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// The leader has been unresponsive since `heard_at`.
    async fn prepare_to_lead(&self, heard_at: Monotonic) {
        let Some(rank) = self.rank_as_successor() else { return };
        // After the election, the requests of waiting puts share the result.
        let mut ended_at = self.probing.lock().await;
        let (clock, began) = (self.env.clock(), self.env.clock().now());
        let nodes = self.nodes_where(|node| node.health == Health::Up);
        let misses_leader = || self.raft.leader_heard_at() == Some(heard_at);
        let stand = async {
            // The lease may end a little later on the other voters.
            let wait = self.options.raft.election_max + TURN / 3 + TURN * rank;
            clock.sleep_until(heard_at.after(wait)).await;
            // A server that has voted meanwhile knows no leader, and must not compete with its candidate.
            let is_undecided = self.raft.leadership().leader.is_some_and(|leader| leader != self.options.id);
            if misses_leader() && is_undecided && self.misses_a_rack(&nodes, began) {
                info!("the leader and a rack are unresponsive: this server stands for election");
                self.raft.stand_for_election().await;
            }
        };
        let (found, ()) = join(self.find_unresponsive(&nodes), stand).await;
        for _ in (0..ELECTION_STEPS).take_while(|_| !found.is_empty() && misses_leader()) {
            let leadership = self.raft.leadership();
            if leadership.leads {
                match self.suspect(leadership.term, &found, began).await {
                    Ok(()) => *ended_at = clock.now(),
                    Err(failure) => debug!(%failure, "unresponsive nodes were not marked"),
                }
                return;
            }
            clock.sleep(STEP).await;
        }
    }

    /// The number of voters that stand for election before this server. `None` for the leader and for a learner.
    fn rank_as_successor(&self) -> Option<u32> {
        let leader = self.raft.leadership().leader.map(|leader| leader.0);
        let voters =
            self.raft.members().into_iter().filter(|member| member.voter && Some(member.id) != leader);
        (0..).zip(voters).find_map(|(rank, voter)| (voter.id == self.options.id.0).then_some(rank))
    }

    /// Whether half of the nodes have answered a probe since `began`, but no node of some rack.
    fn misses_a_rack(&self, nodes: &[Node], began: Monotonic) -> bool {
        let answers = self.answered_probes.lock();
        let answered = nodes.iter().filter(|node| answers.get(&node.id).is_some_and(|at| *at >= began));
        let racks: BTreeSet<_> = answered.clone().map(|node| (&node.site, &node.rack)).collect();
        2 * answered.count() >= nodes.len()
            && nodes.iter().any(|node| !racks.contains(&(&node.site, &node.rack)))
    }
}
