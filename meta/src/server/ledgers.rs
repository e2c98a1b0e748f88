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
        let used = self.leader_state(term).liveness.used_bytes().collect();
        let usable = self.leader_state(term).liveness.usable_bytes().collect();
        let basis = (self.raft.applied_index(), Reports { used, usable });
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
        let tenant = status.ledger.as_ref().map_or("", |ledger| &ledger.tenant);
        status.deleted_bytes_max = self.leader_state(self.raft.leadership().term).room.allowance(tenant);
        // The rows of deleted versions are a part of the tenant's metadata, and have no limit of their own.
        status.row_bytes_max = status.deleted_bytes_max.and(self.space.room.lock().share(tenant).bytes_max);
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
        self.measure_shares();
        for tenant in &mut reply.tenants {
            tenant.ledger.iter_mut().for_each(|status| self.add_room(status));
            tenant.metadata = Some(self.space.room.lock().share(&tenant.name));
        }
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
