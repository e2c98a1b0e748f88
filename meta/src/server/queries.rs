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
use super::service::{LeaderState, ServerState, failed};
use crate::planning::pace::move_limit;
use crate::planning::scrub;
use crate::state::cluster::maps;
use crate::state::objects::open_put::{OpenOptions, Opened, open_put};
use crate::state::objects::{get, list, uploads, versions};
use crate::state::protect::{audit, drops, undelete};
use crate::state::tenants::{self, access_keys, quota};
use crate::state::work::assign;
use crate::state::work::batching::Batching;
use crate::state::{Error, MetaState};

/// Number of substitute groups that are formed at a time, so that writers spread.
const SUBSTITUTES: u32 = 8;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn ask(&self, query: Call) -> Result<Reply, Failure> {
        match query {
            Call::OpenPut(request) => self.open_put(&request).await.map(Reply::OpenPut),
            Call::TakeWork(request) => self.assign_work(&request).await.map(Reply::TakeWork),
            Call::GetMap(get) => {
                self.raft.linearize().await?;
                Ok(Reply::GetMap(
                    self.read_long(|state, _| maps::get_map(state, &get, self.options.page_bytes)),
                ))
            }
            Call::GetNodeMap(get) => {
                self.raft.linearize().await?;
                let page = self.read_long(|state, _| {
                    maps::get_node_map(state, &get, self.map_source, self.options.page_bytes)
                });
                page.map(Reply::GetNodeMap).map_err(failed)
            }
            Call::GetPlacement(get) => {
                self.read_memory(|state| get::get_placement(state, &get)).await.map(Reply::GetPlacement)
            }
            Call::ListChanges(_) => {
                let mut changes: Vec<_> =
                    self.read_memory(|state| Ok(state.waiting_changes().cloned().collect())).await?;
                changes.sort_by_key(|change| change.number);
                Ok(Reply::ListChanges(wire::ListChangesReply { changes }))
            }
            // Each server answers this question by itself.
            Call::ConfirmDrops(confirm) => self
                .raft
                .replica()
                .read(|state, kv| drops::confirm_drops(state, kv, &confirm))
                .map(Reply::ConfirmDrops)
                .map_err(failed),
            Call::ListTenants(_) => self.read_memory(tenants::list_tenants).await.map(Reply::ListTenants),
            Call::GetAccessKey(get) => {
                self.read_memory(|state| access_keys::get(state, &get)).await.map(Reply::GetAccessKey)
            }
            Call::ListAccessKeys(list) => {
                self.read_memory(|state| access_keys::list(state, &list)).await.map(Reply::ListAccessKeys)
            }
            query => {
                if let Call::ListGroupExtents(list) = &query {
                    self.reach(list.not_before_ms).await?;
                }
                // A follower may have shown entries that this server has not applied yet.
                if calls::is_follower_read(&query) && !self.options.follower_reads {
                    self.raft.linearize_alone().await?;
                } else {
                    self.raft.linearize().await?;
                }
                self.read_rows(&query)
            }
        }
    }

    /// Answers from the rows as they are now. All questions but a lookup read a range, in which any number of rows may be deleted.
    pub(super) fn read_rows(&self, query: &Call) -> Result<Reply, Failure> {
        let answered = match query {
            Call::GetObject(get) => return self.look_up(get),
            // A client may list a whole bucket page after page, across all its deleted keys. Other scans keep the usual priority,
            // because they are short or a repair waits for them.
            Call::ListObjects(_) | Call::ListVersions(_) | Call::FindDeleted(_) => {
                self.read_at_low_priority(|state, kv| answer(state, kv, query))
            }
            _ => self.read_long(|state, kv| answer(state, kv, query)),
        };
        answered.map_err(failed)
    }

    fn look_up(&self, get: &wire::GetObject) -> Result<Reply, Failure> {
        let mut reply =
            self.raft.replica().read(|state, kv| get::get_object(state, kv, get)).map_err(failed)?;
        if !get.head {
            reply.tolerance.get_or_insert_with(|| self.raft.tolerance());
        }
        Ok(Reply::GetObject(reply))
    }

    /// Answers from the memory of the state, after all changes that were committed before. No snapshot of the store is taken.
    async fn read_memory<T>(&self, query: impl FnOnce(&MetaState) -> Result<T, Error>) -> Result<T, Failure> {
        self.raft.linearize().await?;
        self.raft.replica().read_memory(query).map_err(failed)
    }

    /// Moves cluster time on to the leader's clock, if that reaches `wanted_ms`. Cluster time stands still while
    /// nothing else is committed.
    async fn reach(&self, wanted_ms: u64) -> Result<(), Failure> {
        let reached_ms = self.raft.replica().read_memory(|state| state.cluster_time()).as_millis();
        if reached_ms < wanted_ms && wanted_ms <= self.raft.wall().as_millis() {
            self.propose(Action::Tick(wire::Tick {})).await?;
        }
        Ok(())
    }

    pub(super) fn heartbeat(
        &self,
        beat: wire::Heartbeat,
        software: Arc<Software>,
    ) -> Result<wire::HeartbeatReply, Failure> {
        let leadership = self.raft.leadership();
        // If nodes kept sending heartbeats to a deposed leader, the next leader would take them for failed.
        if !leadership.leads || !self.raft.is_followed() {
            return Err(self.raft.not_leader_now());
        }
        let (node, incarnation) = (NodeId(beat.node), Incarnation(beat.incarnation));
        let now = self.env.clock().now();
        self.raft.replica().read_memory(|state| {
            let LeaderState { liveness, duplicates, software: known, certificate_ends, power, .. } =
                &mut *self.leader_state(leadership.term);
            if beat.waits_for_disks {
                let may_register = duplicates.may_register(state.map(), liveness, &beat, now);
                return Ok(wire::HeartbeatReply { may_register, ..Default::default() });
            }
            liveness.heard(state.map(), node, incarnation, now, beat.disks)?;
            liveness.set_volumes(node, beat.volumes);
            known.insert(node, software);
            certificate_ends.insert(node, beat.certificate_end_ms);
            power.insert(node, beat.power);
            Ok(wire::HeartbeatReply {
                map_version: state.map().version(),
                work: assign::has_work(state, node),
                repair_bytes_per_s: self.options.throttle.repair_bytes_per_s,
                move_bytes_per_s: move_limit(state, node, &self.options.throttle),
                scrubs: scrub::orders(state, node),
                level: state.level().number(),
                may_register: false,
                grants: state.grant_rules(),
            })
        })
    }

    async fn assign_work(&self, request: &wire::TakeWork) -> Result<wire::TakeWorkReply, Failure> {
        self.raft.linearize().await?;
        let (node, term) = (NodeId(request.node), self.raft.leadership().term);
        // The cursors are taken out, so that heartbeats do not wait for the tables.
        let mut cursors = self.leader_state(term).searches.remove(&node).unwrap_or_default();
        let now = self.env.clock().now().since_start();
        let batching = if self.leader_state(term).batches_drops { Batching::At(now) } else { Batching::Off };
        let taken =
            self.read_long(|state, kv| assign::assign_work(state, kv, request, &mut cursors, batching));
        let reply = taken.map_err(failed)?;
        if !cursors.is_empty() {
            self.leader_state(term).searches.insert(node, cursors);
        }
        Ok(reply)
    }

    async fn open_put(&self, request: &wire::OpenPut) -> Result<wire::OpenPutReply, Failure> {
        self.raft.linearize().await?;
        if self.raft.replica().read_memory(|state| state.is_limited(request)) {
            let checked = self.raft.replica().read(|state, kv| quota::check_open(state, kv, request));
            checked.map_err(failed)?;
        }
        let term = self.raft.leadership().term;
        let failed_disks = &request.avoid_disks;
        if self
            .raft
            .replica()
            .read_memory(|state| self.leader_state(term).liveness.client_failed(state.map(), failed_disks))
        {
            update_health(self, term).await?;
        }
        let full_percent = self.options.fullness.full_percent;
        let full_disks: BTreeSet<DiskId> =
            self.leader_state(term).liveness.full_disks(full_percent).collect();
        let mut tried = BTreeSet::new();
        // Each turn except the last tries one more profile, and an object has at most two.
        loop {
            let (spread, now) = (self.env.rng().u64(), self.raft.wall());
            let options = OpenOptions { spread, now, tried: &tried, full_disks: &full_disks };
            let opened = self.raft.replica().read_memory(|state| open_put(state, request, options));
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

fn answer(state: &MetaState, kv: &impl KvRead, query: &Call) -> Result<Reply, Error> {
    match query {
        Call::ListObjects(list) => list::list_objects(state, kv, list).map(Reply::ListObjects),
        Call::ListBuckets(list) => tenants::list_buckets(state, kv, list).map(Reply::ListBuckets),
        Call::ListVersions(list) => versions::list_versions(state, kv, list).map(Reply::ListVersions),
        Call::ListUploads(list) => uploads::list_uploads(state, kv, list).map(Reply::ListUploads),
        Call::ListParts(list) => uploads::list_parts(state, kv, list).map(Reply::ListParts),
        Call::FindDeleted(find) => undelete::find_deleted(state, kv, find).map(Reply::FindDeleted),
        Call::ListAudit(list) => audit::list_audit(state, kv, list).map(Reply::ListAudit),
        Call::GetCorsRules(get) => tenants::get_cors_rules(state, kv, get).map(Reply::GetCorsRules),
        Call::ListGroupExtents(list) => get::list_group_extents(state, kv, list).map(Reply::ListGroupExtents),
        _ => Err(Failure::new(ErrorCode::InvalidRequest, "a metadata server does not answer this").into()),
    }
}
