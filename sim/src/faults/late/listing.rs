//! Asks a node for the shards of a group, as a client of the wire protocol may.

use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, ShardName, wire};

use crate::faults::late::zombie::Zombie;
use crate::world::cluster::Cluster;
use crate::world::oracle;

/// Lists the group of a shard that is on the disk, with and without a limit. Both listings must be in order, and have the
/// shard.
pub(crate) async fn is_listed(cluster: &Cluster, disk: DiskId, shard: ShardName) -> Result<(), String> {
    let node = oracle::latest(cluster).and_then(|latest| Some(latest.machine.map().disks().get(&disk)?.node));
    let Some(node) = node else { return Ok(()) };
    let zombie = Zombie::of_node(cluster, node);
    for limit in [0, 2] {
        let (mut names, mut more) = (Vec::<ShardName>::new(), true);
        while more {
            let after = names.last().copied().map(Into::into);
            let call =
                Call::ListShards(wire::ListShards { disk: disk.0, group: shard.group.0, after, limit });
            let Some(Ok(reply)) = zombie.ask_node(cluster, node, call, Vec::new()).await else {
                return Ok(());
            };
            let Reply::ListShards(page) = reply.result else { return Ok(()) };
            names.extend(page.shards.iter().filter_map(|stat| ShardName::try_from(stat.shard.clone()?).ok()));
            more = page.more;
            let is_complete = if more { page.shards.len() == 2 } else { names.contains(&shard) };
            if !is_complete || !names.is_sorted_by(|one, next| one < next) {
                return Err(format!("disk {disk} has {shard}, and lists {names:?} with a limit of {limit}"));
            }
        }
    }
    Ok(())
}
