//! The leader's view of the room for each tenant's deleted versions. It follows from reports, so it is no part of the state.

use env::DaemonEnv;
use proto::{Failure, wire};

use super::service::ServerState;
use crate::planning::room::{Reports, Room};
use crate::state::incident::{history, restore};
use crate::state::{MetaState, tenants};

impl<E: DaemonEnv> ServerState<E> {
    /// Looks at the free space again, if anything has changed. This visits all slots.
    pub(super) fn measure_room(&self, term: u64) {
        let volumes =
            self.raft.member_status().into_iter().filter_map(|it| it.volumes.into_iter().next()).collect();
        let used = self.leader_state(term).liveness.used_bytes().collect();
        let usable = self.leader_state(term).liveness.usable_bytes().collect();
        let basis = (self.raft.applied_index(), Reports { used, usable, volumes });
        if self.leader_state(term).room_basis == basis {
            return;
        }
        let room = self.read_local(|state| Room::new(state, &basis.1, self.options.fullness.full_percent));
        let mut leader_state = self.leader_state(term);
        (leader_state.room, leader_state.room_basis) = (room, basis);
    }

    /// Whether the tenant has so many deleted versions that its writes are refused.
    pub(super) fn lacks_room(&self, state: &MetaState, tenant: &str) -> bool {
        let ledger = state.ledger(tenant).filter(|ledger| ledger.row_bytes > 0);
        ledger.is_some_and(|ledger| self.leader_state(self.raft.leadership().term).room.is_exceeded(ledger))
    }

    /// Adds the limits that follow from the free space.
    pub(super) fn add_room(&self, status: &mut wire::LedgerStatus) {
        self.leader_state(self.raft.leadership().term).room.limit(status);
    }

    /// The ledgers that operators should look at.
    pub(super) fn notable_ledgers(&self, state: &MetaState) -> Vec<wire::LedgerStatus> {
        let mut all: Vec<_> =
            state.ledgers().filter_map(|ledger| state.ledger_status(&ledger.tenant)).collect();
        all.retain_mut(|status| {
            self.add_room(status);
            status.is_half_used()
                || status.ledger.iter().any(|ledger| ledger.frozen.is_some() || ledger.alarm.is_some())
        });
        all
    }

    pub(super) async fn list_tenants(&self) -> Result<wire::ListTenantsReply, Failure> {
        let mut reply = self.read_linearized(tenants::list_tenants).await?;
        reply
            .tenants
            .iter_mut()
            .flat_map(|tenant| &mut tenant.ledger)
            .for_each(|status| self.add_room(status));
        Ok(reply)
    }

    pub(super) async fn list_history(
        &self,
        list: &wire::ListHistory,
    ) -> Result<wire::ListHistoryReply, Failure> {
        let mut reply = self.search(|state, kv| history::list_history(state, kv, list)).await?;
        reply.status.iter_mut().for_each(|status| self.add_room(status));
        Ok(reply)
    }

    pub(super) async fn plan_restore(
        &self,
        plan: wire::PlanRestore,
    ) -> Result<wire::PlanRestoreReply, Failure> {
        let wall = self.raft.wall();
        self.search(|state, kv| restore::plan_restore(state, kv, plan, wall)).await
    }
}
