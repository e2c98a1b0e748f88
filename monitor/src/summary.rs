//! Counts of nodes and disks, and the progress of repairs.

use proto::wire;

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

/// The number of nodes that are up, and of all nodes that count.
pub fn nodes_up(status: &wire::GetStatusReply) -> (usize, usize) {
    let up = counted_nodes(status).filter(|(node, _)| node.health() == wire::Health::Up);
    (up.count(), counted_nodes(status).count())
}

/// Whether the disk and its node are up.
pub fn is_up(status: &wire::GetStatusReply, disk: &wire::Disk) -> bool {
    let mut nodes = status.nodes.iter().filter_map(|status| status.node.as_ref());
    disk.health() == wire::Health::Up
        && nodes.any(|node| node.id == disk.node && node.health() == wire::Health::Up)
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
