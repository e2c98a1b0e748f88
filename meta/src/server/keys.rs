//! The calls about keys that need the reports of gateways.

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
        if let Identity::Gateway(name) = sender {
            self.leader_state(self.raft.leadership().term).key_reports.record(
                name.to_string(),
                report,
                self.env.clock().now(),
            );
        }
        Ok(reply)
    }

    pub(super) async fn list_tenant_keys(&self, after: &str) -> Result<wire::ListTenantKeysReply, Failure> {
        let page = self.read_linearized(|state| queries::list(state, after, self.options.page_bytes)).await?;
        let (mut leader_state, now) =
            (self.leader_state(self.raft.leadership().term), self.env.clock().now());
        Ok(wire::ListTenantKeysReply {
            gateways: leader_state.key_reports.list(&gateways(&leader_state, now), now),
            listened_ms: leader_state.key_reports.listened_ms(now),
            ..page
        })
    }
}
