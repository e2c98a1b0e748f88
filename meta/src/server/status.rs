//! The status of the cluster: the state, and the reports that the leader has received.
//!
//! Heartbeats and puts need the reports, too. So their lock is held for one node or disk at a time, and never while the store is
//! read.

use std::time::Duration;

use env::{Clock, DaemonEnv, KvRead, Monotonic};
use placement::{ClusterMap, Node};
use proto::limits::DAY_MS;
use proto::{DiskId, Failure, Identity, NodeId, wire};
use state::db::pages::fill_page;
use state::features::open_put::unwritable_profiles;
use state::features::status;
use state::{Error, MetaState};

use super::service::{LeaderState, ServerState, failed};
use crate::planning::{capacity, voters};

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn status(&self, get: wire::GetStatus) -> Result<wire::GetStatusReply, Failure> {
        self.raft.linearize().await?;
        let (term, after) = (self.raft.leadership().term, get.after_disk.unwrap_or(0));
        if after == 0 {
            let now = self.env.clock().now();
            self.call_nodes(term, |known, node| {
                known.is_unconfirmed(node) && known.failing_for(node, now).is_none()
            })
            .await;
        }
        let reply = self.read_at_low_priority(|state, kv| {
            let mut reply =
                if after == 0 { self.summary(state, kv, term)? } else { wire::GetStatusReply::default() };
            let mut unreadable = Ok(());
            let disks = status::disks(state, after).map_while(|mut disk| {
                add_report(&self.leader_state(term), state.map(), self.env.clock().now(), &mut disk);
                let named =
                    status::name_objects(state, kv, &mut disk.report.get_or_insert_default().set_aside);
                named.map_err(|error| unreadable = Err(error)).ok().map(|()| disk)
            });
            let mut room = get.after_disk.map_or(usize::MAX, |_| self.options.page_bytes);
            (reply.disks, reply.more_disks) = fill_page(disks, &mut room);
            unreadable.map(|()| reply)
        });
        reply.map_err(failed)
    }

    /// The status without the disks.
    fn summary(&self, state: &MetaState, kv: &impl KvRead, term: u64) -> Result<wire::GetStatusReply, Error> {
        let mut reply = wire::GetStatusReply {
            protection: state.protection_status().map(|status| wire::ProtectionStatus {
                ledgers: self.notable_ledgers(state),
                ..self.add_observations(status)
            }),
            cluster_time_ms: self.cluster_time_ms(),
            fullness: Some(self.options.fullness.into()),
            throttle: Some(self.options.throttle.in_force(state.upkeep()).into()),
            out_share_max_percent: self.options.detection.out_share_max_percent.into(),
            leader_id: self.raft.leadership().leader.map_or(0, |leader| leader.0),
            term,
            applied_index: self.raft.applied_index(),
            members: voters::with_racks(state.map(), self.raft.member_status()),
            breaches: self.raft.breaches(),
            busiest: Some(self.busiest_tenants(state)),
            keys: state::features::keys::queries::status(state),
            unwritable_profiles: unwritable_profiles(state),
            ..status::get_status(state, kv)?
        };
        if state.map().has_several_sites() {
            let sites_of_voters = self.voters(state).sites_tolerated(&[]);
            reply.site_tolerance =
                status::least_tolerance(state, kv)?.map(|least| least.of_sites(sites_of_voters));
        }
        reply.metadata_shortage = self.space.room.lock().shortage();
        let fills = self.fills(state);
        let out = self.leader_state(term).liveness.last_out_disks().disks.clone();
        let mut layout = capacity::layout(state, &fills);
        layout.drain(&(&capacity::leaving_disks(state) | &out));
        let shortages = capacity::legalize(state, &mut layout);
        reply.profiles = capacity::of_profiles(state, state.map(), &layout);
        for profile in reply.profiles.iter_mut().filter(|profile| profile.shortage.is_empty()) {
            profile.shortage = shortages.get(&profile.name).map(ToString::to_string).unwrap_or_default();
        }
        reply.groups_crowded = layout.spread().crowded;
        for (node, status) in state.map().nodes().values().zip(&mut reply.nodes) {
            add_heartbeat(&self.leader_state(term), self.env.clock().now(), node, status);
        }
        let leader_state = self.leader_state(term);
        reply.gateways = gateways(&leader_state, state.level(), self.env.clock().now());
        if let Some(keys) = &mut reply.keys {
            keys.gateways_behind =
                leader_state.key_reports.lacking(state.sealing().current, self.env.clock().now());
        }
        reply.made_bytes_per_s_max = leader_state.pace.made_bytes_per_s_max();
        reply.blocked_tasks = leader_state.pace.blocked(state);
        let out_disks = leader_state.liveness.last_out_disks();
        reply.disks_held_back = out_disks.held_back.iter().map(|disk| disk.0).collect();
        reply.disks_out = out_disks.disks.iter().map(|disk| disk.0).collect();
        reply.disks_expected = out_disks.expected.iter().map(|disk| disk.0).collect();
        Ok(reply)
    }
}

/// Gateways call every few seconds, so an old process that has been silent for this long was upgraded or stopped.
const OLD_GATEWAY_KEPT_FOR: Duration = Duration::from_secs(20);

/// A gateway that has been silent for a day was probably removed.
pub(super) fn gateways(
    leader_state: &LeaderState,
    level: proto::Level,
    now: Monotonic,
) -> Vec<wire::GatewayStatus> {
    let status = |(gateway, heard): (&Identity, &Monotonic)| {
        let heard_ms_ago = u64::try_from(now.since(*heard).as_millis()).ok().filter(|ms| *ms < DAY_MS)?;
        let Identity::Gateway(name) = gateway else { return None };
        let old_call = leader_state.old_gateways.get(gateway);
        let is_old = old_call.is_some_and(|at| now.since(*at) < OLD_GATEWAY_KEPT_FOR);
        // Below this level, no gateway counts.
        let is_too_old = is_old && level >= proto::Level::TRAFFIC;
        Some(wire::GatewayStatus { name: name.to_string(), heard_ms_ago, is_too_old })
    };
    leader_state.gateways.iter().filter_map(status).collect()
}

fn add_heartbeat(leader_state: &LeaderState, now: Monotonic, node: &Node, status: &mut wire::NodeStatus) {
    let id = node.id;
    status.is_unreachable = leader_state.liveness.is_unreachable(node, now);
    let heard = leader_state.liveness.heard_ago(id, now);
    status.heard_ms_ago = heard.map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
    status.volumes = leader_state.liveness.volumes(id).to_vec();
    status.refused_disks = leader_state.liveness.refused_disks(id).to_vec();
    status.rival = leader_state.duplicates.of(id, &leader_state.liveness, now);
    status.certificate_end_ms = leader_state.certificate_ends.get(&id).copied().unwrap_or_default();
    status.power = leader_state.power.get(&id).copied().flatten();
}

fn add_report(leader_state: &LeaderState, map: &ClusterMap, now: Monotonic, status: &mut wire::DiskStatus) {
    let Some(disk) = &mut status.disk else { return };
    let id = DiskId(disk.id);
    let mut report =
        leader_state.liveness.report(map, id).cloned().or(status.report.take()).unwrap_or_default();
    // The map has the reason from the time when the disk went down. Its node may know more by now.
    if let Some(failure) =
        leader_state.liveness.failure(map, id).filter(|_| disk.duty() != wire::Duty::Retired)
    {
        disk.reason.clone_from(&failure.reason);
        report.failure = failure.reason;
        report.set_trouble(failure.trouble);
    } else if !disk.reason.is_empty() && leader_state.liveness.has_just_started(map, NodeId(disk.node), now) {
        report.set_trouble(wire::DiskTrouble::Opening);
    }
    status.report = Some(report);
}
