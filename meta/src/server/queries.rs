//! Requests that are answered from the state. The leader answers them, with all changes that were committed before.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::rpc::Software;
use env::{Clock, DaemonEnv, Rng};
use proto::limits::LOOKUPS_MAX;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, ErrorCode, Failure, Incarnation, NodeId, wire};
use state::features::open_put::{OpenOptions, Opened, open_put};
use state::features::{get, list};
use state::map::maps;
use state::map::work::assign::{self, Attendance};
use state::map::work::batching::Batching;
use state::{Error, MetaState};

use super::changes::Sender;
use super::service::{LeaderState, Rows, ServerState, failed};
use crate::leader::scrub::step;
use crate::leader::tasks::pace::{link_limit, move_limit, move_limits};
use crate::server::jobs::rounds::update_health;

/// Number of substitute groups that are formed at a time, so that writers spread.
const SUBSTITUTES: u32 = 8;

impl<E: DaemonEnv> ServerState<E> {
    /// Answers a query that reads a range of rows, after all changes that were committed before.
    pub(super) async fn scan<T>(
        &self,
        query: impl FnOnce(&MetaState, &Rows<'_, E>) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        self.raft.linearize().await?;
        self.read_long(query).map_err(failed)
    }

    /// Like [`scan`](Self::scan), at a low priority, for a query whose caller goes through many pages.
    pub(super) async fn search<T: Send>(
        &self,
        query: impl FnOnce(&MetaState, &Rows<'_, E>) -> Result<T, Error> + Send,
    ) -> Result<T, Failure> {
        self.raft.linearize().await?;
        self.read_at_low_priority(query).map_err(failed)
    }

    /// Answers a read that followers may answer, too.
    pub(super) async fn read_as_leader(&self, query: &Call, sender: &Sender) -> Result<Reply, Failure> {
        // A follower may have shown entries that this server has not applied yet.
        if self.options.follower_reads {
            self.raft.linearize().await?;
        } else {
            self.raft.linearize_alone().await?;
        }
        self.read_objects(query, sender).await
    }

    /// Answers from the rows as they are now. A client may list a whole bucket page after page, across all its deleted keys, so
    /// listings have a low priority.
    pub(super) async fn read_objects(&self, query: &Call, sender: &Sender) -> Result<Reply, Failure> {
        let is_lookup = matches!(query, Call::GetObject(_) | Call::GetObjects(_));
        let _turn = if is_lookup { None } else { self.turn_to_list(sender).await };
        // A hung disk is noticed also while nothing is written. Listings do not count, since they may wait long for a processor.
        let _busy = is_lookup.then(|| self.raft.progress().begin());
        let read = match query {
            Call::GetObject(get) => {
                self.raft.replica().read(|state, kv| self.look_up(state, kv, get)).map(Reply::GetObject)
            }
            Call::GetObjects(all) => Ok(Reply::GetObjects(self.look_up_all(&all.gets))),
            Call::ListObjects(list) => self
                .read_at_low_priority(|state, kv| list::list_objects(state, kv, list))
                .map(Reply::ListObjects),
            Call::ListVersions(list) => self
                .read_at_low_priority(|state, kv| list::list_versions(state, kv, list))
                .map(Reply::ListVersions),
            _ => return Err(Failure::new(ErrorCode::InvalidRequest, "this call does not read objects")),
        };
        read.map_err(failed)
    }

    pub(super) async fn get_map(&self, get: &wire::GetMap) -> Result<wire::GetMapReply, Failure> {
        self.scan(|state, _| Ok(maps::get_map(state, get, self.options.page_bytes))).await
    }

    pub(super) async fn get_node_map(
        &self,
        get: &wire::GetNodeMap,
    ) -> Result<wire::GetNodeMapReply, Failure> {
        self.scan(|state, _| maps::get_node_map(state, get, self.map_source, self.options.page_bytes)).await
    }

    fn look_up(
        &self,
        state: &MetaState,
        kv: &Rows<'_, E>,
        get: &wire::GetObject,
    ) -> Result<wire::GetObjectReply, Error> {
        let mut reply = get::get_object(state, kv, get)?;
        if !get.head {
            self.add_voters(&mut reply.tolerance, &mut reply.site_tolerance);
        }
        Ok(reply)
    }

    /// Answers as many lookups as fit a reply, from one snapshot.
    fn look_up_all(&self, gets: &[wire::GetObject]) -> wire::GetObjectsReply {
        self.raft.replica().read(|state, kv| {
            let lookups = gets.iter().take(LOOKUPS_MAX).map(|get| match self.look_up(state, kv, get) {
                Ok(found) => wire::Lookup { found: Some(found), missing: None },
                Err(Error::Refused(Failure { code: ErrorCode::NoSuchObject, message, .. })) => {
                    wire::Lookup { found: None, missing: Some(message) }
                }
                Err(_) => wire::Lookup::default(),
            });
            let mut bytes = 0;
            let fits = |lookup: &wire::Lookup| {
                bytes += lookup.encoded_len();
                bytes <= self.options.page_bytes
            };
            wire::GetObjectsReply { lookups: lookups.take_while(fits).collect() }
        })
    }

    /// Answers from the memory of the state, after all changes that were committed before. No snapshot of the store is taken.
    pub(super) async fn read_linearized<T>(
        &self,
        query: impl FnOnce(&MetaState) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        self.raft.linearize().await?;
        self.read_local(query).map_err(failed)
    }

    /// Moves cluster time on to the leader's clock, if that reaches `wanted_ms`. Cluster time stands still while
    /// nothing else is committed.
    pub(super) async fn reach(&self, wanted_ms: u64) -> Result<(), Failure> {
        let reached_ms = self.read_local(|state| state.cluster_time()).as_millis();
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
        self.read_local(|state| {
            let LeaderState { liveness, duplicates, software: known, certificate_ends, power, .. } =
                &mut *self.leader_state(leadership.term);
            if beat.waits_for_disks {
                let may_register = duplicates.may_register(state.map(), liveness, &beat, now);
                return Ok(wire::HeartbeatReply { may_register, ..Default::default() });
            }
            let is_elsewhere = |report: &wire::DiskReport| {
                state.map().disks().get(&proto::DiskId(report.disk)).is_some_and(|disk| disk.node != node)
            };
            let must_register = beat.disks.iter().any(is_elsewhere);
            liveness.heard(state.map(), node, incarnation, now, beat.disks)?;
            liveness.set_volumes(node, beat.volumes);
            known.insert(node, software);
            certificate_ends.insert(node, beat.certificate_end_ms);
            power.insert(node, beat.power);
            let retired =
                state.map().disks_of(node).filter(|disk| disk.duty == placement::AdminState::Retired);
            let throttle = self.options.throttle.in_force(state.upkeep());
            Ok(wire::HeartbeatReply {
                retired_disks: retired.map(|disk| disk.id.0).collect(),
                map_version: state.map().version(),
                work: assign::has_work(state, node),
                repair_bytes_per_s: throttle.repair_bytes_per_s,
                move_bytes_per_s: move_limit(state, node, &throttle),
                move_limits: move_limits(state, node, &throttle),
                link_bytes_per_s: link_limit(state, node),
                must_register,
                scrubs: step::orders(state, node),
                level: state.level().number(),
                may_register: false,
                grants: state.grant_rules(),
            })
        })
    }

    pub(super) async fn assign_work(&self, request: &wire::TakeWork) -> Result<wire::TakeWorkReply, Failure> {
        self.raft.linearize().await?;
        let (node, term) = (NodeId(request.node), self.raft.leadership().term);
        // The cursors are taken out, so that heartbeats do not wait for the tables.
        let cursors = self.leader_state(term).searches.remove(&node);
        let mut cursors = cursors.unwrap_or_else(|| assign::Cursors::new(self.options.work_search));
        let now = self.env.clock().now().since_start();
        let batching = if self.leader_state(term).batches_drops { Batching::At(now) } else { Batching::Off };
        let attendance = match self.voters_without_racks().absent() {
            Some(_) => Attendance::VoterAbsent,
            None => Attendance::AllVoters,
        };
        let taken = self.read_long(|state, kv| {
            assign::assign_work(state, kv, request, &mut cursors, batching, attendance)
        });
        let reply = taken.map_err(failed)?;
        if !cursors.is_empty() {
            self.leader_state(term).searches.insert(node, cursors);
        }
        Ok(reply)
    }

    pub(super) async fn open_put(&self, request: &wire::OpenPut) -> Result<wire::OpenPutReply, Failure> {
        self.raft.linearize().await?;
        // An operator may restore the objects of a frozen tenant from a vault. The commit decides.
        if !request.for_vault && !request.is_restore {
            self.read_local(|state| {
                state.check_writable(&request.tenant, self.lacks_room(state, &request.tenant))
            })?;
            self.space.room.lock().check_rows(&request.tenant)?;
        }
        if self.read_local(|state| state.is_limited(request)) {
            let checked = self
                .raft
                .replica()
                .read(|state, kv| state::features::open_put::check_open(state, kv, request));
            checked.map_err(failed)?;
        }
        let term = self.raft.leadership().term;
        let failed_disks = &request.avoid_disks;
        if self.read_local(|state| self.leader_state(term).liveness.client_failed(state.map(), failed_disks))
        {
            update_health(self, term).await?;
        }
        let unresponsive_nodes = match request.late_disks.as_slice() {
            [] => Vec::new(),
            late => Box::pin(self.probe_late(term, late)).await?,
        };
        let full_percent = self.options.fullness.full_percent;
        let full_disks: BTreeSet<DiskId> =
            self.leader_state(term).liveness.full_disks(full_percent).collect();
        let mut tried = BTreeSet::new();
        // Each turn except the last tries one more profile, and an object has at most two.
        loop {
            let (spread, now) = (self.env.rng().u64(), self.raft.wall());
            let options = OpenOptions { spread, now, tried: &tried, full_disks: &full_disks };
            let opened = self.read_local(|state| open_put(state, request, options));
            let profile = match opened.map_err(failed)? {
                Opened::Granted(reply) => return Ok(wire::OpenPutReply { unresponsive_nodes, ..*reply }),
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
