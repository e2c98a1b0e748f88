//! Tells nodes which disks to read. The orders ride on the replies to their heartbeats, so a new leader has nothing to recover.

use proto::{NodeId, wire};
use state::MetaState;
use state::map::tasks::{Job, Scrub, Task};

/// The disks of a node that running scrubs read now. Each disk has the same part of a limit, whether other disks still read or
/// not. So a heartbeat only needs the node's own disks.
pub fn orders(state: &MetaState, node: NodeId) -> Vec<wire::ScrubOrder> {
    let mut orders = Vec::new();
    for (task, Scrub { scope, .. }) in running(state) {
        let map = state.map();
        let disks: Vec<&placement::Disk> =
            map.disks_of(node).filter(|disk| scope.covers(disk) && map.slots_on(disk.id) > 0).collect();
        let alone = scope.node.is_some() || scope.disk.is_some();
        let together = if alone { disks.len() } else { map.disks().len() };
        let together = u64::try_from(together).unwrap_or(u64::MAX).max(1);
        let order = |disk: &placement::Disk| wire::ScrubOrder {
            disk: disk.id.0,
            task: task.id.0,
            since_ms: task.created_ms,
            deep: scope.deep,
            alone,
            bytes_per_s: task.limit_bytes_per_s.div_ceil(together),
        };
        orders.extend(disks.into_iter().map(order));
    }
    orders
}

/// The scrubs that run.
pub(super) fn running(state: &MetaState) -> impl Iterator<Item = (&Task, Scrub)> {
    state.tasks().running().filter_map(|task| match task.job {
        Job::Scrub(scrub) => Some((task, scrub)),
        _ => None,
    })
}
