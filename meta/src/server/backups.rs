//! Requests for backups, and the first steps of a server after a restore.

use std::time::Duration;

use env::{Clock, DaemonEnv};
use proto::{Failure, MetaId, wire};
use tracing::{info, warn};

use super::service::{ServerState, Service};

/// Time between two invitations of a member that does not answer.
const INVITE_EVERY: Duration = Duration::from_secs(1);

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn begin_backup(
        &self,
        begin: wire::BeginBackup,
    ) -> Result<wire::BeginBackupReply, Failure> {
        self.raft.linearize().await?;
        let head =
            self.raft.backups().begin(begin.after_index, self.raft.wall(), self.env.clock().now()).await?;
        Ok(wire::BeginBackupReply { head: Some(head) })
    }

    pub(super) async fn read_backup(
        &self,
        read: &wire::ReadBackup,
    ) -> Result<wire::ReadBackupReply, Failure> {
        let page = self.raft.backups().read(read, self.env.clock().now()).await?;
        Ok(wire::ReadBackupReply { page: Some(page) })
    }
}

/// Invites the other members of a restored cluster. A member that has accepted is not invited again: if it no longer knows its
/// cluster later, it has lost its votes.
pub(super) async fn invite_members<E: DaemonEnv>(service: Service<E>, mut waiting: Vec<wire::Member>) {
    let mut was_logged = false;
    while let Some(shared) = service.shared().filter(|_| !waiting.is_empty()) {
        for wire::Member { id, address, .. } in waiting.clone() {
            match shared.invite(MetaId(id), &address).await {
                Ok(()) => {
                    waiting.retain(|member| member.id != id);
                    info!(id, "a metadata server has joined the restored cluster");
                    if let Err(error) = shared.root.set_invited(&waiting).await {
                        warn!(%error, id, "this server will invite the member again after a restart");
                    }
                }
                Err(error) if !was_logged => warn!(%error, "the restored cluster is waiting for a member"),
                Err(_) => {}
            }
        }
        was_logged = true;
        let clock = shared.env.clock().clone();
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep(INVITE_EVERY).await;
    }
}
