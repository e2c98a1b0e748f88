//! Lists the shards that the metadata lacks, with their hints, for a salvage after a restore of the metadata.

use std::collections::BTreeSet;

use env::{DaemonEnv, Priority};
use futures_util::future::try_join_all;
use proto::{ErrorCode, ExtentId, Failure, ShardName, SlotIndex, StripeIndex, Timestamp, wire};
use store::ShardHeader;

use crate::disks::StoreOf;
use crate::node::Node;

/// Records that are read at the same time.
const READS_AT_ONCE: usize = 16;

/// One page. Only the records of the listed shards are read; the rest comes from the index.
pub(super) async fn list<E: DaemonEnv>(
    node: &Node<E>,
    store: &StoreOf<E>,
    call: wire::ListOrphans,
) -> Result<wire::ListOrphansReply, Failure> {
    let mut names = next_names(node, store, &call).await?;
    let Some(first) = names.first().copied() else { return Ok(wire::ListOrphansReply::default()) };
    let before = first.extent.0.checked_sub(1).map(ExtentId);
    let limit = node.options.limits.pages.salvaged_shards;
    let page = match node.group_extents(first.group, before, limit, Timestamp::ZERO).await {
        // The group was formed after the backup.
        Err(failure) if failure.code == ErrorCode::InvalidRequest => wire::ListGroupExtentsReply::default(),
        page => page?,
    };
    let known = page.extents.iter().map(|extent| ExtentId::from_wire(&extent.id));
    let known = known.collect::<Result<BTreeSet<_>, _>>()?;
    if let Some(last) = known.last().filter(|_| page.more) {
        names.retain(|name| name.extent <= *last);
    }
    let next = Some((*names.last().unwrap_or(&first)).into());
    let mut reply = wire::ListOrphansReply { next, ..Default::default() };
    // An older `clusterctl` asks for no recoded extents. It would take a part of an object for a new version.
    let until_ms = |id: ExtentId| if id.is_of_recoding() { call.recoded_until_ms } else { call.until_ms };
    names.retain(|name| {
        !known.contains(&name.extent) && name.extent.granted().as_millis() <= until_ms(name.extent)
    });
    for some in names.chunks(READS_AT_ONCE) {
        let reads: Vec<_> = some.iter().map(|name| store.header(*name, Priority::Repair)).collect();
        for header in try_join_all(reads).await? {
            match header {
                Some(ShardHeader { stat, tenant_tag, hint, .. }) => reply.shards.push(wire::Orphan {
                    shard: Some(stat.name.into()),
                    shard_bytes: stat.shard_bytes,
                    tenant_tag: tenant_tag.0,
                    hint,
                }),
                None => reply.unreadable += 1,
            }
        }
    }
    Ok(reply)
}

/// The next shards of the period, all of one group. Empty at the end of the disk.
async fn next_names<E: DaemonEnv>(
    node: &Node<E>,
    store: &StoreOf<E>,
    call: &wire::ListOrphans,
) -> Result<Vec<ShardName>, Failure> {
    let after = call.after.clone().map(ShardName::try_from).transpose()?;
    let extent = ExtentId::new(Timestamp::from_millis(call.since_ms), 0);
    let limit = node.options.limits.pages.salvaged_shards;
    let until_ms = call.until_ms.max(call.recoded_until_ms);
    for group in store.groups()? {
        if after.is_some_and(|after| group < after.group) {
            continue;
        }
        let start = ShardName { group, extent, stripe: StripeIndex(0), slot: SlotIndex(0) };
        let page = store.list(group, after.max(Some(start)), limit).await?;
        let names = page.shards.into_iter().map(|stat| stat.name);
        let names: Vec<_> = names.filter(|name| name.extent.granted().as_millis() <= until_ms).collect();
        if !names.is_empty() {
            return Ok(names);
        }
    }
    Ok(Vec::new())
}
