//! The status as JSON.

use monitor::health::{Problem, not_known};
use monitor::space::{Space, growth_bytes_per_day};
use monitor::summary::{disks_up, made_bytes_per_s, nodes_up};
use proto::text::hex;
use proto::wire;
use serde::Serialize;
use serde_json::Value;

use super::{Findings, is_whole};
use crate::health::{VaultJson, vaults_json};
use crate::shared::json::{VolumeJson, volumes};
use crate::task::{self, TaskJson};

pub(super) fn to_json(Findings { status, tasks, problems, notices }: &Findings) -> StatusJson {
    let member = |m: &wire::MemberStatus| {
        let member = m.member.clone().unwrap_or_default();
        MemberJson {
            id: member.id,
            address: member.address,
            voter: member.voter,
            leader: m.is_leader,
            matched_index: m.matched_index,
            answered_ms_ago: m.answered_ms_ago,
            volumes: volumes(&m.volumes),
        }
    };
    let (nodes_up, nodes) = nodes_up(status);
    let (disks_up, disks) = disks_up(status);
    let not_known = not_known(status);
    StatusJson {
        cluster_id: hex(&status.cluster_id),
        view_of: status.leader_id,
        term: status.term,
        applied_index: status.applied_index,
        whole: is_whole(problems),
        healthy: problems.is_empty() && not_known.is_empty(),
        problems: problems.iter().map(Problem::to_json).collect(),
        not_known,
        members: status.members.iter().map(member).collect(),
        gateways: status
            .gateways
            .iter()
            .map(|g| GatewayJson { name: g.name.clone(), heard_ms_ago: g.heard_ms_ago })
            .collect(),
        nodes_up,
        nodes,
        disks_up,
        disks,
        disks_held_back: status.disks_held_back.clone(),
        disks_out: status.disks_out.clone(),
        disks_expected: status.disks_expected.clone(),
        space: Space::of(status).to_json(),
        tenants: status.tenants,
        buckets: status.buckets,
        objects: status.objects,
        object_bytes: status.object_bytes,
        redundancy: redundancy_json(status),
        growth_bytes_per_day: growth_bytes_per_day(status),
        backup_ms: status.upkeep.as_ref().map(|row| row.backup_ms).filter(|ms| *ms > 0),
        drill_ms: status.upkeep.as_ref().map(|row| row.drill_ms).filter(|ms| *ms > 0),
        vaults: vaults_json(status),
        tasks: tasks
            .tasks
            .iter()
            .filter(|task| task.is_active())
            .map(|task| task::listed_json(tasks, task))
            .collect(),
        kept_old_bytes: status.kept_old_bytes,
        kept_old_stored_bytes: status.kept_old_stored_bytes,
        notices: notices.iter().map(Problem::to_json).collect(),
    }
}

/// The reply of `status`.
#[derive(Serialize)]
pub(super) struct StatusJson {
    cluster_id: String,
    view_of: u64,
    term: u64,
    applied_index: u64,
    /// The storage has no problem. A tenant may have one.
    pub(super) whole: bool,
    healthy: bool,
    pub(super) problems: Vec<Value>,
    not_known: Vec<String>,
    members: Vec<MemberJson>,
    gateways: Vec<GatewayJson>,
    nodes_up: usize,
    nodes: usize,
    disks_up: usize,
    disks: usize,
    disks_held_back: Vec<u32>,
    disks_out: Vec<u32>,
    disks_expected: Vec<u32>,
    space: Value,
    tenants: u64,
    buckets: u64,
    objects: u64,
    object_bytes: u64,
    redundancy: RedundancyJson,
    growth_bytes_per_day: Option<u64>,
    backup_ms: Option<u64>,
    drill_ms: Option<u64>,
    vaults: Vec<VaultJson>,
    tasks: Vec<TaskJson>,
    /// The objects whose old shards recodings still keep, and the space of these shards.
    kept_old_bytes: u64,
    kept_old_stored_bytes: u64,
    notices: Vec<Value>,
}

/// An S3 gateway.
#[derive(Serialize)]
struct GatewayJson {
    name: String,
    heard_ms_ago: u64,
}

/// A metadata server.
#[derive(Serialize)]
struct MemberJson {
    id: u64,
    address: String,
    voter: bool,
    leader: bool,
    matched_index: u64,
    answered_ms_ago: Option<u64>,
    volumes: Vec<VolumeJson>,
}

fn redundancy_json(status: &wire::GetStatusReply) -> RedundancyJson {
    RedundancyJson {
        groups: status.groups,
        groups_by_disks_tolerated: status.groups_by_disks_tolerated.clone(),
        groups_unreadable: status.groups_unreadable,
        bytes_by_disks_tolerated: status.bytes_by_disks_tolerated.clone(),
        bytes_unreadable: status.bytes_unreadable,
        site_tolerance: status.site_tolerance.map(Into::into),
        groups_below_policy: status.groups_below_policy,
        groups_crowded: status.groups_crowded,
        slots_rebuilding: status.slots_rebuilding,
        bytes_rebuilding: status.bytes_rebuilding,
        made_bytes_per_s: made_bytes_per_s(status),
        extents: status.extents,
        extents_incomplete: status.extents_incomplete,
        slots_missing: status.slots_missing,
        garbage_extents: status.garbage_extents,
    }
}

/// The failures that the groups tolerate, and the repairs that are left.
#[derive(Serialize)]
struct RedundancyJson {
    groups: u64,
    groups_by_disks_tolerated: Vec<u64>,
    groups_unreadable: u64,
    bytes_by_disks_tolerated: Vec<u64>,
    bytes_unreadable: u64,
    site_tolerance: Option<crate::shared::json::SiteToleranceJson>,
    groups_below_policy: u64,
    groups_crowded: u64,
    slots_rebuilding: u64,
    bytes_rebuilding: u64,
    made_bytes_per_s: u64,
    extents: u64,
    extents_incomplete: u64,
    slots_missing: u64,
    garbage_extents: u64,
}
