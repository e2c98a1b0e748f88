//! A corrupting client. One shard of its object has wrong content with valid checksums, as when memory is corrupted before
//! the checksums are computed.

use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, GroupId, ShardName, SlotIndex, StripeIndex, wire};
use simhost::Stream;

use crate::faults::late::misbehaving_client::open;
use crate::faults::late::zombie::Zombie;
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, shard_name};
use crate::world::process::lock;

/// A stripe with a shard that has wrong content and valid checksums.
pub(crate) struct WrongShard {
    /// The name of the wrong shard.
    pub(crate) shard: ShardName,
    /// The expected digest of each shard of the stripe, by slot.
    right: Vec<u64>,
    /// True if the client stored the expected digests. Then nodes can detect that this shard is the wrong one.
    pub(crate) is_told: bool,
    /// Number of parity shards of the stripe.
    pub(crate) m: u32,
}

impl WrongShard {
    /// The expected digest of the wrong shard.
    pub(crate) fn right(&self) -> u64 {
        self.right.get(usize::from(self.shard.slot.0)).copied().unwrap_or_default()
    }

    /// All shards of the stripe, with their expected digests.
    pub(crate) fn stripe(&self) -> impl Iterator<Item = (ShardName, u64)> {
        let slots = (0_u8..).map(SlotIndex).zip(&self.right);
        slots.map(|(slot, right)| (ShardName { slot, ..self.shard }, *right))
    }
}

/// Puts an object with such a shard in its last stripe, behind this many `full_stripes`. `None` if the put failed.
pub(crate) async fn put_wrong_shard(
    cluster: &Cluster,
    draws: &Stream,
    full_stripes: usize,
) -> Option<WrongShard> {
    let mut put = open(cluster, draws, full_stripes).await?;
    let slot = draws.index(put.shards.len());
    let (group, extent) = (GroupId(put.placement.group), put.extent);
    let shard = shard_name(group, extent, put.stripe, SlotIndex(u8::try_from(slot).ok()?));
    let mut bytes = put.shards.get(slot)?.to_vec();
    let at = draws.index(bytes.len());
    *bytes.get_mut(at)? ^= 1 << draws.below(8);
    *put.shards.get_mut(slot)? = bytes.into();
    let disk = DiskId(put.placement.places.get(slot)?.disk);
    let uuid = oracle::latest(cluster)?.disk_uuid(disk)?;
    // This must be recorded before the write, because the node may verify the shard at any time.
    lock(&cluster.damage).wrong_shards.insert((uuid, shard));
    if put.write(None).await != 0 {
        return None;
    }
    put.commit(0).await?;
    cluster.world.tell(None, || format!("shard {shard} on disk {disk} only looks right"));
    let (right, is_told) = (put.digests.as_slice().to_vec(), put.is_told);
    Some(WrongShard { shard, right, is_told, m: put.placement.m })
}

/// The digest of a shard as its node reads it. `None` if the shard is damaged or missing.
pub(crate) async fn digest_of(cluster: &Cluster, disk: DiskId, shard: &ShardName) -> Option<u64> {
    let node = oracle::latest(cluster)?.machine.map().disks().get(&disk)?.node;
    let call =
        wire::ReadShard { shard: Some((*shard).into()), disk: disk.0, digest: true, ..Default::default() };
    let zombie = Zombie::of_tenant(cluster);
    match zombie.ask_node(cluster, node, Call::ReadShard(call), Vec::new()).await?.ok()?.result {
        Reply::ReadShard(reply) => reply.digest,
        _ => None,
    }
}

/// A node claims that a correct shard is wrong. The shard's node has to check the claim and keep the shard. It refuses a claim about
/// a foreign disk, and agrees that an absent shard is gone.
pub(crate) async fn doubt_wrongly(cluster: &Cluster, disk: DiskId, shard: ShardName) -> Result<(), String> {
    let node = oracle::latest(cluster).and_then(|latest| Some(latest.machine.map().disks().get(&disk)?.node));
    let Some(node) = node else { return Ok(()) };
    let (zombie, absent) = (Zombie::of_node(cluster, node), ShardName { stripe: StripeIndex(999), ..shard });
    for (shard, disk, expected) in
        [(shard, disk.0, Some(false)), (absent, disk.0, Some(true)), (shard, u32::MAX, None)]
    {
        let doubt = Call::DoubtShard(wire::DoubtShard { shard: Some(shard.into()), disk });
        if let Some(Ok(reply)) = zombie.ask_node(cluster, node, doubt, Vec::new()).await
            && Some(&reply.result)
                != expected.map(|given_up| Reply::DoubtShard(wire::DoubtShardReply { given_up })).as_ref()
        {
            return Err(format!(
                "a wrong doubt of shard {shard} on disk {disk} was answered with {:?}",
                reply.result
            ));
        }
    }
    Ok(())
}
