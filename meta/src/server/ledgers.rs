//! The leader's view of the room for each tenant's deleted versions. It follows from reports, so it is no part of the state.

use std::time::Duration;

use env::{Clock, DaemonEnv};
use proto::{Failure, wire};
use state::features::restore;
use state::guards::activity;
use state::{MetaState, tenants};

use super::service::ServerState;
use crate::planning::room::Room;

/// The next look at the free space waits this many times as long as the last one took, up to a limit.
const REST: u32 = 20;
const REST_MAX: Duration = Duration::from_secs(5);

impl<E: DaemonEnv> ServerState<E> {
    /// Looks at the free space again, if anything has changed. This visits all slots, so a large cluster does it less often.
    pub(super) fn measure_room(&self, term: u64) {
        let began = self.env.clock().now();
        if began < self.leader_state(term).room_due {
            return;
        }
        let basis = (self.raft.applied_index(), self.read_local(|state| self.fills(state)));
        if self.leader_state(term).room_basis == basis {
            return;
        }
        let room = self.read_long(|state, _| Room::new(state, &basis.1));
        let mut leader_state = self.leader_state(term);
        leader_state.room = room;
        leader_state.room_basis = basis;
        leader_state.room_due =
            began.after(self.env.clock().now().since(began).saturating_mul(REST).min(REST_MAX));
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
                || status.ledger.iter().any(|ledger| {
                    ledger.frozen.is_some() || ledger.alarm.is_some() || !ledger.thefts.is_empty()
                })
        });
        all
    }

    pub(super) async fn list_tenants(&self) -> Result<wire::ListTenantsReply, Failure> {
        let mut reply = self.read_linearized(|state| tenants::list::list_tenants(state)).await?;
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
        let mut reply = self.search(|state, kv| activity::list_history(state, kv, list)).await?;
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
