//! Collects the hints of all shards of all disks.

use backup::salvage::inventory::{FoundShard, Inventory};
use futures_util::{StreamExt, stream};
use store::{ShardHeader, ShardStat};

use crate::offline::PRIORITY;
use crate::offline::disks::{OfflineDisk, Unusable};
use crate::shared::progress::counter;

/// Records that are read at the same time.
const IN_FLIGHT: usize = 16;

/// Lists the shards of all disks with their hints. If a disk fails meanwhile, the shards that were read before are used, the
/// others count as unreadable, and the disk is returned with its error.
pub(super) async fn collect(disks: &[OfflineDisk]) -> (Inventory, Vec<Unusable>) {
    let (mut found, mut failed) = (Inventory::default(), Vec::new());
    for (number, disk) in disks.iter().enumerate() {
        let shards = disk.store.report().await.shards;
        let bar = counter(&format!("shards of {}", disk.path.display()), shards);
        let done = disk
            .for_each_page(None, async |page: Vec<ShardStat>| {
                let mut reads = stream::iter(page)
                    .map(async |stat| disk.store.header(stat.name, PRIORITY).await)
                    .buffered(IN_FLIGHT);
                while let Some(header) = reads.next().await {
                    match header? {
                        Some(ShardHeader {
                            stat: ShardStat { name, shard_bytes, .. },
                            tenant_tag,
                            hint,
                            ..
                        }) => {
                            found.add(number, &FoundShard { name, shard_bytes, tenant_tag, hint });
                        }
                        None => found.unreadable += 1,
                    }
                    bar.inc(1);
                }
                Ok(())
            })
            .await;
        bar.finish_and_clear();
        if let Err(error) = done {
            let rest = shards.saturating_sub(bar.position());
            found.unreadable += rest;
            let problem = format!("it failed, and {rest} of its {shards} shards were not read: {error:#}");
            failed.push(Unusable { path: disk.path.clone(), problem });
        }
    }
    (found, failed)
}
