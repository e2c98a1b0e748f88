//! The view of a metadata server for its metrics and its status page.

use std::time::Duration;

use env::rpc::Local;
use env::{Clock, DaemonEnv, Elapsed};
use proto::{ErrorCode, Failure, wire};
use state::tenants::{self};

use super::service::{ServerState, Service, failed};
use crate::raft::node::Leadership;

/// How long the leader may take for the status.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Observes a metadata server. Clones observe the same server.
#[derive(Clone)]
pub struct Observer<E: DaemonEnv> {
    service: Service<E>,
    local: Local,
}

impl<E: DaemonEnv> Observer<E> {
    pub(super) fn new(service: Service<E>, local: Local) -> Self {
        Self { service, local }
    }

    /// The revocations that the server knows, and the requests that it has answered.
    pub fn local(&self) -> &Local {
        &self.local
    }

    /// The server's part in Raft, and the last entry that it has applied. `None` once the server has stopped.
    pub fn leadership(&self) -> Option<(Leadership, u64)> {
        self.service.shared().map(|shared| (shared.raft.leadership(), shared.raft.applied_index()))
    }

    /// Whether the server is stalled while another one leads. Then a restart may help, and interrupts nothing.
    pub fn is_stalled_alone(&self) -> bool {
        self.service.shared().is_some_and(|shared| shared.raft.is_stalled_alone())
    }

    /// The status of the cluster and its tenants, as the leader sees them.
    ///
    /// # Errors
    ///
    /// When there is no leader with a majority, or the leader does not answer.
    pub async fn overview(&self) -> Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure> {
        let shared = self.service.shared().ok_or_else(|| unavailable("this metadata server is stopping"))?;
        let overview = shared.env.clock().timeout(TIMEOUT, shared.overview()).await;
        overview.map_err(|Elapsed| unavailable("the leader does not answer"))?
    }
}

impl<E: DaemonEnv> ServerState<E> {
    async fn overview(&self) -> Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure> {
        self.bootstrapped()?;
        if self.raft.leadership().leads {
            let status = self.status(wire::GetStatus::default()).await?;
            return Ok((
                status,
                self.read_local(|state| tenants::list::list_tenants(state)).map_err(failed)?.tenants,
            ));
        }
        let leader =
            self.leader().ok_or_else(|| unavailable("no majority of the metadata servers answers"))?;
        let mut status =
            self.caller.ask(&leader, wire::GetStatus::first_page(), TIMEOUT).await.map_err(unavailable)?;
        while let Some(next) = status.next_page() {
            status.add_page(self.caller.ask(&leader, next, TIMEOUT).await.map_err(unavailable)?);
        }
        let tenants = self.caller.ask(&leader, wire::ListTenants {}, TIMEOUT).await.map_err(unavailable)?;
        Ok((status, tenants.tenants))
    }
}

fn unavailable(reason: impl ToString) -> Failure {
    Failure::new(ErrorCode::Unavailable, reason.to_string())
}
