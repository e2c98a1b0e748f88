//! Counts of daemons and disks, and the progress of repairs.

use std::collections::{BTreeMap, BTreeSet};

use proto::wire;

/// A metadata server that has not answered for this many milliseconds is unresponsive.
const ANSWER_MS_MAX: u64 = 5_000;
/// A gateway that has not called the leader for this many milliseconds is unresponsive.
const GATEWAY_SILENCE_MS_MAX: u64 = 60_000;

/// Whether a metadata server leads, or answers the leader and is not stalled.
pub fn is_member_up(member: &wire::MemberStatus) -> bool {
    member.is_leader
        || (member.stalled_ms == 0 && member.answered_ms_ago.is_some_and(|ms| ms <= ANSWER_MS_MAX))
}

/// The number of metadata servers that are up, and of all metadata servers.
pub fn members_up(status: &wire::GetStatusReply) -> (usize, usize) {
    (status.members.iter().filter(|member| is_member_up(member)).count(), status.members.len())
}

/// Whether a gateway has called the leader lately.
pub fn is_gateway_up(gateway: &wire::GatewayStatus) -> bool {
    gateway.heard_ms_ago <= GATEWAY_SILENCE_MS_MAX
}

/// The number of gateways that are up, and of all gateways that the leader knows.
pub fn gateways_up(status: &wire::GetStatusReply) -> (usize, usize) {
    (status.gateways.iter().filter(|gateway| is_gateway_up(gateway)).count(), status.gateways.len())
}

/// Disks that are not retired, with their status.
pub fn served_disks(status: &wire::GetStatusReply) -> impl Iterator<Item = (&wire::Disk, &wire::DiskStatus)> {
    let disks = status.disks.iter().filter_map(|status| Some((status.disk.as_ref()?, status)));
    disks.filter(|(disk, _)| disk.duty() != wire::Duty::Retired)
}

/// The nodes that count, with their status. A node that is down counts only if it has disks.
pub fn counted_nodes(
    status: &wire::GetStatusReply,
) -> impl Iterator<Item = (&wire::Node, &wire::NodeStatus)> {
    let keeps = |id: u32| served_disks(status).any(|(disk, _)| disk.node == id);
    let nodes = status.nodes.iter().filter_map(|status| Some((status.node.as_ref()?, status)));
    nodes.filter(move |(node, _)| node.health() == wire::Health::Up || keeps(node.id))
}

/// The nodes that count, by site and rack.
pub fn racks(status: &wire::GetStatusReply) -> BTreeMap<(&str, &str), Vec<&wire::Node>> {
    let mut racks: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (node, _) in counted_nodes(status) {
        racks.entry((node.site.as_str(), node.rack.as_str())).or_default().push(node);
    }
    racks
}

/// Whether all nodes of a rack or a site are down.
pub fn are_all_down(nodes: &[&wire::Node]) -> bool {
    nodes.iter().all(|node| node.health() == wire::Health::Down)
}

/// The disks that are down, and whose slots the cluster will not rebuild elsewhere because it assumes an outage.
///
/// The leader names them only after `out_after_ms`. This function applies the leader's rule at once, so that no repair is
/// promised in the meantime.
pub fn awaited_disks(status: &wire::GetStatusReply) -> Vec<&wire::Disk> {
    let is_down = |disk: &wire::Disk| is_down(status, disk);
    let missed: Vec<&wire::Disk> = served_disks(status)
        .filter(|(disk, of)| is_down(disk) && disk.duty() == wire::Duty::Unspecified && of.slots > 0)
        .filter(|(disk, _)| status.maintenance_of(disk.node).is_none())
        .map(|(disk, _)| disk)
        .collect();
    let answering = Vec::from_iter(served_disks(status).map(|(disk, _)| disk).filter(|disk| !is_down(disk)));
    let share_max_percent = u64::from(status.out_share_max_percent);
    if missed.len() as u64 * 100 > (missed.len() + answering.len()) as u64 * share_max_percent {
        return missed;
    }
    let mut dark = BTreeSet::new();
    for nodes in racks(status).values().filter(|_| share_max_percent < 100) {
        let having = |disks: &[&wire::Disk]| {
            nodes.iter().filter(|node| disks.iter().any(|disk| disk.node == node.id)).count()
        };
        if having(&answering) == 0 && having(&missed) > 1 {
            dark.extend(nodes.iter().map(|node| node.id));
        }
    }
    let is_awaited = |disk: &&wire::Disk| {
        status.disks_held_back.contains(&disk.id)
            || (dark.contains(&disk.node) && missed.iter().any(|other| other.id == disk.id))
    };
    served_disks(status).map(|(disk, _)| disk).filter(is_awaited).collect()
}

/// The number of nodes that are up, and of all nodes that count.
pub fn nodes_up(status: &wire::GetStatusReply) -> (usize, usize) {
    let up =
        counted_nodes(status).filter(|(node, of)| node.health() == wire::Health::Up && !of.is_unreachable);
    (up.count(), counted_nodes(status).count())
}

/// Whether the disk and its node are up.
pub fn is_up(status: &wire::GetStatusReply, disk: &wire::Disk) -> bool {
    let mut nodes = status.nodes.iter().filter_map(|status| status.node.as_ref());
    disk.health() == wire::Health::Up
        && nodes.any(|node| node.id == disk.node && node.health() == wire::Health::Up)
}

/// Whether the disk or its node is down. The health of a disk in the status does not follow that of its node.
pub fn is_down(status: &wire::GetStatusReply, disk: &wire::Disk) -> bool {
    let mut nodes = status.nodes.iter().filter_map(|status| status.node.as_ref());
    disk.health() == wire::Health::Down
        || nodes.any(|node| node.id == disk.node && node.health() == wire::Health::Down)
}

/// The worse of the health of a disk and that of its node.
pub fn disk_health(status: &wire::GetStatusReply, disk: &wire::Disk) -> wire::Health {
    if is_up(status, disk) {
        wire::Health::Up
    } else if is_down(status, disk) {
        wire::Health::Down
    } else {
        wire::Health::Suspect
    }
}

/// The number of disks that are up, and of all disks that are not retired.
pub fn disks_up(status: &wire::GetStatusReply) -> (usize, usize) {
    (served_disks(status).filter(|(disk, _)| is_up(status, disk)).count(), served_disks(status).count())
}

/// The rate at which all disks reconstruct or copy shards.
pub fn made_bytes_per_s(status: &wire::GetStatusReply) -> u64 {
    let reports = served_disks(status).filter_map(|(_, status)| status.report.as_ref());
    reports.map(|report| report.made_bytes_per_s).fold(0, u64::saturating_add)
}

/// The bytes of the slots that are being rebuilt, and of those on disks that are down.
pub fn repair_bytes(status: &wire::GetStatusReply) -> u64 {
    status.bytes_rebuilding.saturating_add(status.bytes_away)
}

/// The time that these bytes need at the present rate. `None` while the repair makes no progress.
pub fn repair_seconds(status: &wire::GetStatusReply) -> Option<u64> {
    match (repair_bytes(status), made_bytes_per_s(status)) {
        (0, _) => Some(0),
        (_, rate) if rate == 0 || status.slots_rebuilding == 0 => None,
        (bytes, rate) => Some(bytes.div_ceil(rate)),
    }
}

/// The number of further disks that may fail, whichever they are, without a readable object becoming unreadable. `None` when no
/// disk has objects.
pub fn disks_tolerated(status: &wire::GetStatusReply) -> Option<usize> {
    status.bytes_by_disks_tolerated.iter().position(|bytes| *bytes > 0)
}
