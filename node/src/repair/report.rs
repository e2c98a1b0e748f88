//! Reports of shards that were found lost.

use env::DaemonEnv;
use proto::{DiskId, Failure, ShardName, wire};
use tracing::info;

use super::damage::{Loss, Lost};
use crate::node::Node;

/// Records a lost shard that must not be left out. While the queue is full, reports make room for the shard.
///
/// # Errors
///
/// When the queue is full, and the metadata service does not answer.
pub(crate) async fn record_lost<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    shard: &ShardName,
    loss: Loss,
) -> Result<(), Failure> {
    while !node.repair.lost.push(disk, shard, loss) {
        report_lost(node).await?;
    }
    Ok(())
}

/// Reports all shards that were found lost until now to the metadata service.
///
/// # Errors
///
/// When the metadata service does not answer. The next report repeats these shards.
pub(crate) async fn report_lost<E: DaemonEnv>(node: &Node<E>) -> Result<(), Failure> {
    node.repair.reports.run(|| report_some(node)).await
}

async fn report_some<E: DaemonEnv>(node: &Node<E>) -> Result<(), Failure> {
    let found = node.repair.lost.report(node.options.limits.pages.lost_shards);
    let map = node.membership.map();
    let mut report = wire::ReportWork { node: node.options.id.0, ..Default::default() };
    for (Lost { disk, group, extent, slot }, loss) in &found {
        // A slot that has moved away meanwhile misses nothing on this disk.
        let placement = map.groups.get(group).filter(|placement| placement.has(*slot, *disk));
        let Some(placement) = placement else { continue };
        let item = wire::SlotFilled {
            group: group.0,
            extent: extent.to_wire(),
            slot: u32::from(slot.0),
            disk: disk.0,
            epoch: placement.epoch.0,
        };
        match loss {
            Loss::Absent => report.lost.push(item),
            Loss::Misfit => report.misfits.push(item),
            Loss::Damaged => report.damaged.push(item),
        }
    }
    let (absent, misfits, damaged) = (report.lost.len(), report.misfits.len(), report.damaged.len());
    if absent + misfits + damaged > 0 {
        node.membership.ask(report).await?;
        info!(absent, misfits, damaged, "lost shards reported");
    }
    node.repair.lost.confirm();
    Ok(())
}
