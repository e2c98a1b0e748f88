//! The part of a metadata server in a cluster at several sites.
//!
//! The state knows whether an object's shards survive a site. Only the leader knows whether the voters do, so it adds that to
//! receipts and plans. It also ends a [cut between two sites](crate::health::site_cut), which the followers find by calling each
//! other.

use std::time::Duration;

use env::rpc::{CallError, Target};
use env::{Clock, DaemonEnv, Expect};
use futures_util::future::join_all;
use proto::wire::response::Result as Reply;
use proto::{Identity, MetaId, wire};
use tracing::warn;

use super::HAND_OVER_TIMEOUT;
use super::service::{ServerState, Service};
use crate::health::site_cut;

const PAUSE: Duration = Duration::from_millis(500);
/// The pause in a cluster at one site, where there is nothing to do.
const PAUSE_AT_ONE_SITE: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of sites whose loss the voters survive, as the leader of a term has found it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SitesOfVoters {
    term: u64,
    sites: u32,
}

/// Runs until the service stops.
pub(super) async fn watch<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        let clock = shared.env.clock().clone();
        let mut pause = PAUSE;
        if !shared.read_local(|state| state.map().has_several_sites()) {
            shared.note_sites_of_voters(0);
            shared.raft.links().note_round([]);
            pause = PAUSE_AT_ONE_SITE;
        } else if shared.raft.leadership().leads {
            shared.raft.links().note_round([]);
            shared.judge_sites().await;
        } else {
            shared.call_other_followers().await;
        }
        drop(shared);
        clock.sleep(pause).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// The sites whose loss the voters survive. A new leader promises none until it has looked, since it may owe its election to
    /// the loss of a site.
    pub(super) fn sites_of_voters(&self) -> u32 {
        let SitesOfVoters { term, sites } = *self.sites_of_voters.lock();
        if sites > 0 && term == self.raft.leadership().term { sites } else { 0 }
    }

    pub(super) fn note_sites_of_voters(&self, sites: u32) {
        let term = self.raft.leadership().term;
        *self.sites_of_voters.lock() = SitesOfVoters { term, sites };
    }

    /// Completes the tolerances that the state has given to an object. It gives none to an object in the metadata record, which
    /// survives whatever the voters survive.
    pub(super) fn add_voters(
        &self,
        tolerance: &mut Option<wire::Tolerance>,
        site_tolerance: &mut Option<wire::SiteTolerance>,
    ) {
        if tolerance.is_none() {
            *tolerance = Some(self.raft.tolerance());
            let sites = self.sites_of_voters();
            if sites > 0 {
                *site_tolerance = Some(wire::SiteTolerance {
                    sites_of_shards: sites,
                    further_disks: 0,
                    sites_of_voters: sites,
                });
            }
        } else if let Some(of_shards) = site_tolerance {
            of_shards.sites_of_voters = self.sites_of_voters();
        }
    }

    /// Adds the voters to the effects of a plan, if the reply has any.
    pub(super) fn add_voters_to_plan(&self, reply: &mut Reply) {
        let effects = match reply {
            Reply::BeginTask(wire::BeginTaskReply { plan: Some(plan), .. })
            | Reply::PlanProfile(wire::PlanProfileReply { plan: Some(plan) }) => &mut plan.effects,
            Reply::WhatIf(answer) => &mut answer.effects,
            _ => return,
        };
        for profile in effects.iter_mut().flat_map(|effects| &mut effects.profiles) {
            let standings = profile.before.iter_mut().chain(&mut profile.after);
            for tolerance in standings.flat_map(|standing| &mut standing.site_tolerance) {
                tolerance.sites_of_voters = self.sites_of_voters();
            }
        }
    }

    async fn judge_sites(&self) {
        let (sites, successor) = self.read_local(|state| {
            let voters = self.voters(state);
            (voters.sites_tolerated(&[]), site_cut::successor(state.map(), &voters))
        });
        let Some(successor) = successor else {
            self.note_sites_of_voters(sites);
            return;
        };
        // Without the leader's site, the two others could not agree on anything.
        self.note_sites_of_voters(0);
        warn!(%successor, "two sites have lost each other: one of them takes the lead, and goes on without the other");
        if let Err(error) = self.raft.transfer_leader(successor, HAND_OVER_TIMEOUT).await {
            warn!(%error, "leadership could not be handed over");
        }
    }

    async fn call_other_followers(&self) {
        let leader = self.raft.leadership().leader;
        let mut others = self.raft.members();
        others.retain(|member| {
            member.voter && ![leader, Some(self.options.id)].contains(&Some(MetaId(member.id)))
        });
        let calls = others.into_iter().map(|wire::Member { id, address, .. }| async move {
            let target = Target { address, expect: Expect::Exactly(Identity::Meta(MetaId(id))) };
            let answer = self.caller.ask(&target, wire::ClusterInfo {}, CALL_TIMEOUT).await;
            // A refusal has crossed the link, too.
            (id, matches!(answer, Ok(_) | Err(CallError::Failed(_))))
        });
        let round = join_all(calls).await;
        self.raft.links().note_round(round);
    }
}
