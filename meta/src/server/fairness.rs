//! Tenants beside each other at a metadata server: who is active, whose listing runs next, and who is the busiest.
//!
//! Their commands take turns in the [sequencer](crate::raft::node).

use std::time::Duration;

use env::fair::{Company, Gates, LoadMeter, Party, Pass};
use env::{Clock, DaemonEnv, Lock};
use proto::calls::tenant_of;
use proto::wire::request::Call;
use proto::{Failure, Identity, TenantTag, wire};
use state::{Error, MetaState};

use super::changes::Sender;
use super::service::{Rows, ServerState, Service, failed};
use crate::health::busiest::RecentLoad;

/// Beside other tenants, one tenant has at most this many pages of listings read at the same time. Each takes a thread.
const LISTINGS_MAX: u64 = 2;
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// A server's knowledge of the tenants' requests.
pub(super) struct Fairness<C: Clock> {
    company: Lock<Company>,
    listings: Gates<Party, u64, C>,
    /// The reports that this server has received as the leader, with their term.
    recent: Lock<Option<(u64, RecentLoad)>>,
}

impl<C: Clock> Fairness<C> {
    pub(super) fn new(clock: C) -> Self {
        Self { company: Lock::default(), listings: Gates::new(clock, LISTINGS_MAX), recent: Lock::default() }
    }
}

/// Reports the load of this server to the leader, until the service stops.
pub(super) async fn report_load<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        let (leader, caller) = (shared.leader(), shared.caller.clone());
        let leadership = shared.raft.leadership();
        if leadership.leads {
            // The period of the reports begins with the term, also if the cluster is idle then.
            shared.with_recent_load(|_| ());
        }
        drop(shared);
        if let Some(target) = leader {
            caller.local().load().report(|report| caller.ask(&target, report, REPORT_TIMEOUT)).await;
        }
        caller.env().clock().sleep(LoadMeter::REPORT_EVERY).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// Counts a request. Returns its party, and whether the request is about a tenant's data while other parties are active.
    pub(super) fn note_request(&self, peer: &Identity, call: &Call) -> (Party, bool) {
        let party_for = |tenant: &str| Party::of(peer, Some(TenantTag::of_text(tenant)));
        let note = |party: &Party| {
            self.local.load().add(party, 1, 0, Duration::ZERO);
            self.fairness.company.lock().visit(party, self.env.clock().now())
        };
        if let Call::GetObjects(all) = call {
            for get in &all.gets {
                note(&party_for(&get.tenant));
            }
        }
        match tenant_of(call).map(party_for) {
            Some(party) => {
                let has_company = note(&party);
                (party, has_company)
            }
            None => (Party::of(peer, None), false),
        }
    }

    /// Like [`scan`](Self::scan), for a listing of a tenant.
    pub(super) async fn scan_in_turn<T>(
        &self,
        sender: &Sender,
        query: impl FnOnce(&MetaState, &Rows<'_, E>) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        self.raft.linearize().await?;
        let _turn = self.turn_to_list(sender).await;
        self.read_long(query).map_err(failed)
    }

    /// Waits until the sender's listing may be read. A tenant that is alone needs no turn. The caller has confirmed its leadership
    /// before, so that the waiting listings share that round trip.
    pub(super) async fn turn_to_list(&self, sender: &Sender) -> Option<Pass<Party, u64, E::Clock>> {
        if !sender.has_company {
            return None;
        }
        let began = self.env.clock().now();
        let turn = self.fairness.listings.enter(sender.party.clone(), 1).await;
        self.local.load().add(&sender.party, 0, 0, self.env.clock().now().since(began));
        Some(turn)
    }

    /// Takes a daemon's report of its load.
    pub(super) fn note_load(
        &self,
        peer: &Identity,
        report: wire::ReportLoad,
    ) -> Result<wire::ReportLoadReply, Failure> {
        if !self.raft.leadership().leads {
            return Err(self.raft.not_leader_now());
        }
        let now = self.env.clock().now();
        self.with_recent_load(|recent| recent.note(peer, report, now));
        Ok(wire::ReportLoadReply {})
    }

    /// The busiest tenants of the last minute.
    pub(super) fn busiest_tenants(&self, state: &MetaState) -> wire::BusiestTenants {
        let now = self.env.clock().now();
        self.with_recent_load(|recent| recent.busiest(state.tenant_names(), now))
    }

    fn with_recent_load<T>(&self, work: impl FnOnce(&mut RecentLoad) -> T) -> T {
        let (term, mut recent) = (self.raft.leadership().term, self.fairness.recent.lock());
        recent.take_if(|(known, _)| *known != term);
        work(&mut recent.get_or_insert_with(|| (term, RecentLoad::new(self.env.clock().now()))).1)
    }
}
