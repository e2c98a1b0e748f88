//! Requests that are answered from the state. The leader answers them, with all changes that were committed before.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::rpc::Software;
use env::{Clock, DaemonEnv, KvRead, Rng};
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, ErrorCode, Failure, Incarnation, NodeId, calls, wire};

use super::leading::update_health;
use super::service::{ServerState, Watch, failed};
use crate::pace::move_limit;
use crate::scrub;
use crate::state::batching::Batching;
use crate::state::open::{OpenOptions, Opened, open_put};
use crate::state::protect::{audit, drops, undelete};
use crate::state::{Error, Machine, access_keys, list, maps, query, quota, take, uploads, versions};

/// Number of substitute groups that are formed at a time, so that writers spread.
const SUBSTITUTES: u32 = 8;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn ask(&self, question: Call) -> Result<Reply, Failure> {
        match question {
            Call::OpenPut(request) => self.open_put(&request).await.map(Reply::OpenPut),
            Call::TakeWork(request) => self.take_work(&request).await.map(Reply::TakeWork),
            Call::GetMap(get) => {
                self.node.linearize().await?;
                Ok(Reply::GetMap(
                    self.read_long(|machine, _| maps::get_map(machine, &get, self.options.page_bytes)),
                ))
            }
            Call::GetNodeMap(get) => {
                self.node.linearize().await?;
                let page = self.read_long(|machine, _| {
                    maps::get_node_map(machine, &get, self.map_source, self.options.page_bytes)
                });
                page.map(Reply::GetNodeMap).map_err(failed)
            }
            Call::GetPlacement(get) => {
                self.look(|machine| query::get_placement(machine, &get)).await.map(Reply::GetPlacement)
            }
            Call::ListChanges(_) => {
                let mut changes: Vec<_> =
                    self.look(|machine| Ok(machine.waiting_changes().cloned().collect())).await?;
                changes.sort_by_key(|change| change.number);
                Ok(Reply::ListChanges(wire::ListChangesReply { changes }))
            }
            // Each server answers this question by itself.
            Call::ConfirmDrops(confirm) => self
                .node
                .replica()
                .read(|machine, kv| drops::confirm_drops(machine, kv, &confirm))
                .map(Reply::ConfirmDrops)
                .map_err(failed),
            Call::ListTenants(_) => self.look(query::list_tenants).await.map(Reply::ListTenants),
            Call::GetAccessKey(get) => {
                self.look(|machine| access_keys::get(machine, &get)).await.map(Reply::GetAccessKey)
            }
            Call::ListAccessKeys(list) => {
                self.look(|machine| access_keys::list(machine, &list)).await.map(Reply::ListAccessKeys)
            }
            question => {
                if let Call::ListGroupExtents(list) = &question {
                    self.reach(list.not_before_ms).await?;
                }
                // A follower may have shown entries that this server has not applied yet.
                if calls::is_follower_read(&question) && !self.options.follower_reads {
                    self.node.linearize_alone().await?;
                } else {
                    self.node.linearize().await?;
                }
                self.read_rows(&question)
            }
        }
    }

    /// Answers from the rows as they are now. All questions but a lookup read a range, in which any number of rows may be deleted.
    pub(super) fn read_rows(&self, question: &Call) -> Result<Reply, Failure> {
        let answered = match question {
            Call::GetObject(get) => return self.look_up(get),
            // A client may list a whole bucket page after page, across all its deleted keys. Other scans keep the usual priority,
            // because they are short or a repair waits for them.
            Call::ListObjects(_) | Call::ListVersions(_) | Call::FindDeleted(_) => {
                self.read_at_low_priority(|machine, kv| answer(machine, kv, question))
            }
            _ => self.read_long(|machine, kv| answer(machine, kv, question)),
        };
        answered.map_err(failed)
    }

    fn look_up(&self, get: &wire::GetObject) -> Result<Reply, Failure> {
        let mut reply =
            self.node.replica().read(|machine, kv| query::get_object(machine, kv, get)).map_err(failed)?;
        if !get.head {
            reply.tolerance.get_or_insert_with(|| self.node.tolerance());
        }
        Ok(Reply::GetObject(reply))
    }

    /// Answers from the memory of the state, after all changes that were committed before. No snapshot of the store is taken.
    async fn look<T>(&self, question: impl FnOnce(&Machine) -> Result<T, Error>) -> Result<T, Failure> {
        self.node.linearize().await?;
        self.node.replica().look(question).map_err(failed)
    }

    /// Moves cluster time on to the leader's clock, if that reaches `wanted_ms`. Cluster time stands still while
    /// nothing else is committed.
    async fn reach(&self, wanted_ms: u64) -> Result<(), Failure> {
        let reached_ms = self.node.replica().look(|machine| machine.cluster_time()).as_millis();
        if reached_ms < wanted_ms && wanted_ms <= self.node.wall().as_millis() {
            self.propose(Action::Tick(wire::Tick {})).await?;
        }
        Ok(())
    }

    pub(super) fn heartbeat(
        &self,
        beat: wire::Heartbeat,
        software: Arc<Software>,
    ) -> Result<wire::HeartbeatReply, Failure> {
        let standing = self.node.standing();
        // If nodes kept sending heartbeats to a deposed leader, the next leader would take them for failed.
        if !standing.leads || !self.node.is_followed() {
            return Err(self.node.not_leader_now());
        }
        let (node, incarnation) = (NodeId(beat.node), Incarnation(beat.incarnation));
        let now = self.env.clock().now();
        self.node.replica().look(|machine| {
            let Watch { liveness, rivals, software: known, certificate_ends, power, .. } =
                &mut *self.watch(standing.term);
            if beat.waits_for_disks {
                let may_register = rivals.may_register(machine.map(), liveness, &beat, now);
                return Ok(wire::HeartbeatReply { may_register, ..Default::default() });
            }
            liveness.heard(machine.map(), node, incarnation, now, beat.disks)?;
            liveness.set_volumes(node, beat.volumes);
            known.insert(node, software);
            certificate_ends.insert(node, beat.certificate_end_ms);
            power.insert(node, beat.power);
            Ok(wire::HeartbeatReply {
                map_version: machine.map().version(),
                work: take::has_work(machine, node),
                repair_bytes_per_s: self.options.throttle.repair_bytes_per_s,
                move_bytes_per_s: move_limit(machine, node, &self.options.throttle),
                scrubs: scrub::orders(machine, node),
                level: machine.level().number(),
                may_register: false,
                grants: machine.grant_rules(),
            })
        })
    }

    async fn take_work(&self, request: &wire::TakeWork) -> Result<wire::TakeWorkReply, Failure> {
        self.node.linearize().await?;
        let (node, term) = (NodeId(request.node), self.node.standing().term);
        // The cursors are taken out, so that heartbeats do not wait for the tables.
        let mut cursors = self.watch(term).searches.remove(&node).unwrap_or_default();
        let now = self.env.clock().now().since_start();
        let batching = if self.watch(term).batches_drops { Batching::At(now) } else { Batching::Off };
        let taken =
            self.read_long(|machine, kv| take::take_work(machine, kv, request, &mut cursors, batching));
        let reply = taken.map_err(failed)?;
        if !cursors.is_empty() {
            self.watch(term).searches.insert(node, cursors);
        }
        Ok(reply)
    }

    async fn open_put(&self, request: &wire::OpenPut) -> Result<wire::OpenPutReply, Failure> {
        self.node.linearize().await?;
        if self.node.replica().look(|machine| machine.is_limited(request)) {
            let checked = self.node.replica().read(|machine, kv| quota::check_open(machine, kv, request));
            checked.map_err(failed)?;
        }
        let term = self.node.standing().term;
        let failed_disks = &request.avoid_disks;
        if self
            .node
            .replica()
            .look(|machine| self.watch(term).liveness.client_failed(machine.map(), failed_disks))
        {
            update_health(self, term).await?;
        }
        let full_percent = self.options.fullness.full_percent;
        let full_disks: BTreeSet<DiskId> = self.watch(term).liveness.full_disks(full_percent).collect();
        let mut tried = BTreeSet::new();
        // Each turn except the last tries one more profile, and an object has at most two.
        loop {
            let (spread, now) = (self.env.rng().u64(), self.node.wall());
            let options = OpenOptions { spread, now, tried: &tried, full_disks: &full_disks };
            let opened = self.node.replica().look(|machine| open_put(machine, request, options));
            let profile = match opened.map_err(failed)? {
                Opened::Granted(reply) => return Ok(*reply),
                Opened::NeedSubstitutes { profile } => profile,
            };
            let form = wire::FormSubstitutes { profile: profile.0, groups: SUBSTITUTES };
            match self.propose(Action::FormSubstitutes(form)).await {
                Ok(_) => {}
                // No substitute group can be formed. The next turn finds what else is possible.
                Err(refused) if refused.code == ErrorCode::NoLegalPlace => {}
                Err(failure) => return Err(failure),
            }
            tried.insert(profile);
        }
    }
}

fn answer(machine: &Machine, kv: &impl KvRead, question: &Call) -> Result<Reply, Error> {
    match question {
        Call::ListObjects(list) => list::list_objects(machine, kv, list).map(Reply::ListObjects),
        Call::ListBuckets(list) => query::list_buckets(machine, kv, list).map(Reply::ListBuckets),
        Call::ListVersions(list) => versions::list_versions(machine, kv, list).map(Reply::ListVersions),
        Call::ListUploads(list) => uploads::list_uploads(machine, kv, list).map(Reply::ListUploads),
        Call::ListParts(list) => uploads::list_parts(machine, kv, list).map(Reply::ListParts),
        Call::FindDeleted(find) => undelete::find_deleted(machine, kv, find).map(Reply::FindDeleted),
        Call::ListAudit(list) => audit::list_audit(machine, kv, list).map(Reply::ListAudit),
        Call::GetCorsRules(get) => query::get_cors_rules(machine, kv, get).map(Reply::GetCorsRules),
        Call::ListGroupExtents(list) => {
            query::list_group_extents(machine, kv, list).map(Reply::ListGroupExtents)
        }
        _ => Err(Failure::new(ErrorCode::InvalidRequest, "a metadata server does not answer this").into()),
    }
}
