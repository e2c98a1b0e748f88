//! The calls about keys that need the reports of gateways, or pass messages between gateways and services.

use env::{Clock, DaemonEnv};
use proto::limits::REPORTED_KEYS_MAX;
use proto::{Failure, Identity, InvalidInput, wire};
use state::features::keys::queries;

use super::service::ServerState;
use super::status::gateways;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn report_sealing_keys(
        &self,
        report: wire::ReportSealingKeys,
        sender: &Identity,
    ) -> Result<wire::ReportSealingKeysReply, Failure> {
        if report.keys.len().max(report.retired_legacy_keys.len()) > REPORTED_KEYS_MAX {
            let sentence = format!(
                "the gateway has more than {REPORTED_KEYS_MAX} sealing keys: remove the retired ones"
            );
            return Err(InvalidInput::new(sentence).into());
        }
        let reply = self.read_linearized(|state| queries::news(state)).await?;
        let mut leader_state = self.leader_state(self.raft.leadership().term);
        let now = self.env.clock().now();
        if let Identity::Gateway(name) = sender {
            leader_state.key_reports.record(name.to_string(), report, now);
        }
        let has_requests = !leader_state.key_requests.waiting(now).is_empty();
        Ok(wire::ReportSealingKeysReply { has_requests, ..reply })
    }

    pub(super) async fn fetch_keys(&self, fetch: wire::FetchKeys) -> Result<wire::FetchKeysReply, Failure> {
        let mut reply = self.read_linearized(|state| queries::ids_for_services(state, &fetch.tenant)).await?;
        let mut leader_state = self.leader_state(self.raft.leadership().term);
        let now = self.env.clock().now();
        reply.has_gateway = leader_state.key_reports.has_deliverer(now);
        if let Some(request) = fetch.request {
            // The gateway checks the signature. This check only keeps a tenant out of the room of others.
            if request.tenant != fetch.tenant {
                return Err(InvalidInput::new("the request for keys names another tenant").into());
            }
            reply.answer = leader_state.key_requests.ask(request, now)?;
        }
        Ok(reply)
    }

    pub(super) async fn relay_keys(&self, relay: wire::RelayKeys) -> Result<wire::RelayKeysReply, Failure> {
        self.raft.linearize().await?;
        let mut leader_state = self.leader_state(self.raft.leadership().term);
        let now = self.env.clock().now();
        if let Some(answer) = relay.answer {
            leader_state.key_requests.answer(answer, now);
            return Ok(wire::RelayKeysReply::default());
        }
        Ok(wire::RelayKeysReply { requests: leader_state.key_requests.waiting(now) })
    }

    pub(super) async fn list_tenant_keys(&self, after: &str) -> Result<wire::ListTenantKeysReply, Failure> {
        let page = self.read_linearized(|state| queries::list(state, after, self.options.page_bytes)).await?;
        let level = self.read_local(|state| state.level());
        let mut leader_state = self.leader_state(self.raft.leadership().term);
        let now = self.env.clock().now();
        Ok(wire::ListTenantKeysReply {
            gateways: leader_state.key_reports.list(&gateways(&leader_state, level, now), now),
            listened_ms: leader_state.key_reports.listened_ms(now),
            ..page
        })
    }
}
