//! Answers about a tenant that need the leader's knowledge of gateways and of the free space.

use env::{Clock, DaemonEnv};
use proto::wire::portal_reply::Answer;
use proto::{Failure, wire};
use state::features::portal;
use state::tenants;

use super::changes::Sender;
use super::service::ServerState;

/// The size of the put that stands for all puts of a profile.
const PROBE_BYTES: u64 = 16 << 20;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn list_buckets(
        &self,
        list: &wire::ListBuckets,
        sender: &Sender,
    ) -> Result<wire::ListBucketsReply, Failure> {
        let mut reply =
            self.scan_in_turn(sender, |state, kv| tenants::list::list_buckets(state, kv, list)).await?;
        self.mark_open(&list.tenant, &mut reply.buckets);
        Ok(reply)
    }

    pub(super) async fn read_portal(
        &self,
        read: &wire::ReadPortal,
    ) -> Result<wire::ReadPortalReply, Failure> {
        let wall = self.raft.wall();
        let mut found = self.search(|state, kv| portal::read_portal(state, kv, read, wall)).await?;
        let tenant = read.request.as_ref().map_or("", |request| &request.tenant);
        match found.reply.as_mut().and_then(|reply| reply.answer.as_mut()) {
            Some(Answer::Overview(overview)) => {
                let ledgers = overview.tenant.iter_mut().flat_map(|tenant| &mut tenant.ledger);
                ledgers.for_each(|status| self.add_room(status));
                overview.refuses_puts = self.refuses_puts(tenant).await;
            }
            Some(Answer::Bucket(bucket)) => self.mark_open(tenant, [bucket]),
            Some(Answer::Buckets(page)) => {
                self.mark_open(tenant, page.buckets.iter_mut().flat_map(|listed| &mut listed.bucket));
            }
            _ => {}
        }
        Ok(found)
    }

    /// Asks as a client would, so that no cause of a refusal is missed. Without a key, no quota is checked.
    async fn refuses_puts(&self, tenant: &str) -> bool {
        for bucket in self.read_local(|state| portal::bucket_of_each_profile(state, tenant)) {
            let open = wire::OpenPut {
                tenant: tenant.to_owned(),
                bucket,
                bytes_hint: PROBE_BYTES,
                ..Default::default()
            };
            if self.open_put(&open).await.is_err() {
                return true;
            }
        }
        false
    }

    /// Marks the buckets that the setting `public` of a gateway names.
    fn mark_open<'a>(&self, tenant: &str, buckets: impl IntoIterator<Item = &'a mut wire::Bucket>) {
        let now = self.env.clock().now();
        let open = self.leader_state(self.raft.leadership().term).key_reports.public_buckets(tenant, now);
        for bucket in buckets {
            bucket.is_open_at_gateway = open.contains(&bucket.name);
        }
    }
}
