//! Metadata servers that have moved to other addresses.
//!
//! The membership has the address of each server, and clients get the list of servers from it. A member that has moved is found
//! by the address that it reports itself ([`addresses`](crate::raft::peers::addresses)). The leader then corrects the membership.

use std::net::SocketAddr;
use std::time::Duration;

use env::{Clock, DaemonEnv};
use proto::{ErrorCode, Failure};
use tracing::{debug, info, warn};

use super::service::{ServerState, Service};

/// Time between two checks.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Runs until the service stops.
pub(super) async fn follow_members<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        if shared.raft.leadership().leads && shared.is_bootstrapped() {
            match shared.put_addresses_right().await {
                Ok(()) => {}
                Err(error) if error.code == ErrorCode::NotLeader => debug!(%error, "leadership lost"),
                Err(error) => {
                    warn!(%error, "the new address of a metadata server is not in the membership yet")
                }
            }
        }
        let clock = shared.env.clock().clone();
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep(LOOK_EVERY).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    async fn put_addresses_right(&self) -> Result<(), Failure> {
        for (id, before, now) in self.raft.moved() {
            // A member, this server included, may be reachable at both addresses. The address in the membership may be
            // the one that clients reach.
            let is_there = match self.invite(id, &before).await {
                Ok(()) => true,
                Err(error) => error.code != ErrorCode::Unavailable,
            };
            if is_there {
                self.raft.is_at_home(id);
                continue;
            }
            self.raft.set_address(id, now.clone()).await?;
            info!(%id, before, now, "a metadata server has moved");
        }
        Ok(())
    }
}

/// The address at which others may look for this server. `None` for an address that stands for all interfaces.
pub(super) fn reachable(advertised: &str) -> Option<&str> {
    let is_any = advertised.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    (!is_any).then_some(advertised)
}
