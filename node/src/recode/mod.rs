//! A node's part in a recoding: it writes new extents, or compares those that another node has written, and signs the result.
//!
//! Both nodes derive the new shards in the same way, from all shards of the old extent. So neither of them, and no node that keeps
//! a shard, can change a byte unnoticed. The leader names the groups and may lie, so the statement repeats their codes and disks. The
//! writer chooses the new ids, so the leader cannot have bytes written under the name of another extent.

mod extent;
mod source;

use bytes::Bytes;
use env::{AlignedBuf, DaemonEnv, Net, Rng};
use proto::limits::SWAPS_MAX;
use proto::prost::Message;
use proto::{DiskId, ExtentId, Failure, InvalidInput, ObjectHint, Statement, Timestamp, wire};

use crate::node::Node;
use crate::run::runs;
use extent::RemoteExtent;
use source::Source;

/// Recodings take their turns at the memory of repairs like one more disk. No disk has this id.
const MEMORY_TURN: DiskId = DiskId(0);

/// Does the swaps up to the first one that fails. Cancelling it leaves orphaned shards.
pub(crate) async fn answer<E: DaemonEnv>(
    node: &Node<E>,
    call: wire::RecodeExtents,
) -> Result<wire::RecodeExtentsReply, Failure> {
    let cluster =
        node.membership.local.cluster().ok_or_else(|| InvalidInput::new("this node has no cluster yet"))?;
    if call.swaps.len() > SWAPS_MAX || !call.swaps.iter().all(wire::Swap::adds_up) {
        return Err(
            InvalidInput::new(format!("expected at most {SWAPS_MAX} swaps whose lengths add up")).into()
        );
    }
    let groups = call.placements.iter().map(Into::into).collect();
    let mut done = wire::Swaps { task: call.task, groups, swaps: Vec::new() };
    let mut problem = String::new();
    let writes = call.granted_ms > 0;
    for mut swap in call.swaps {
        for new in swap.new.iter_mut().filter(|_| writes) {
            new.id = ExtentId::of_recoding(Timestamp::from_millis(call.granted_ms), node.env.rng().u128())
                .to_wire();
        }
        if let Err(failure) = recode(node, &call.placements, &swap, writes).await {
            problem = failure.to_string();
            break;
        }
        done.swaps.push(swap);
    }
    let swaps = Bytes::from(done.encode_to_vec());
    let signature = node.env.net().sign(&Statement::Swaps(&swaps).encode(&cluster.to_wire()))?;
    Ok(wire::RecodeExtentsReply { swaps, signature: Some(signature), problem })
}

/// Writes or compares the successors of one extent.
async fn recode<E: DaemonEnv>(
    node: &Node<E>,
    placements: &[wire::Placement],
    swap: &wire::Swap,
    writes: bool,
) -> Result<(), Failure> {
    let name = swap.old.clone().unwrap_or_default();
    let old = RemoteExtent::new(node, placements, &name)?;
    let successors =
        swap.new.iter().map(|new| RemoteExtent::new(node, placements, new)).collect::<Result<Vec<_>, _>>()?;
    // A comparison holds each new run twice.
    let new_bytes =
        successors.iter().map(RemoteExtent::run_memory).max().unwrap_or(0) * (2 - usize::from(writes));
    let _memory = node.repair.memory.spend(MEMORY_TURN, old.run_memory() + new_bytes).await?;
    let mut source = Source::open(&old).await?;
    let mut hint = source.hint.take().map(|hint| ObjectHint { origin: Some(hint.origin_of(&name)), ..hint });
    for new in &successors {
        for run in Vec::from_iter(runs(&new.shards, node.options.run_bytes)) {
            let mut stripes = Vec::with_capacity(run.len());
            for shard in run {
                let bytes = source.take(new.layout.stripe_bytes(shard.name.stripe).unwrap_or(0)).await?;
                let stripe = new.codec.recode(bytes, hint.as_ref(), AlignedBuf::uncleared);
                stripes.push(stripe.map_err(|error| InvalidInput::new(error.to_string()))?);
            }
            if writes {
                new.write(run, &stripes, source.tenant_tag).await?;
            } else {
                new.compare(run, &stripes, source.tenant_tag).await?;
            }
        }
        hint.iter_mut().for_each(|hint| hint.extent_offset += new.layout.extent_bytes());
    }
    Ok(())
}
