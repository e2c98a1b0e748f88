//! Reads and writes runs of an extent in all slots of its group.

use std::time::Duration;

use bytes::Bytes;
use codec::{Codec, ExtentLayout, RecodedStripe};
use env::rpc::{Reply, Target};
use env::{DaemonEnv, Expect, Priority};
use futures_util::future::try_join_all;
use proto::{
    ErrorCode, ExtentId, Failure, Identity, InvalidInput, Request, ShardName, SlotIndex, TenantTag, wire,
};

use crate::failure::to_failure;
use crate::membership::map::{DiskAt, Placement};
use crate::node::Node;
use crate::repair::fetch::{Fetched, fetch};
use crate::run::{ExpectedShard, bytes_of, runs, shards_of};

/// How long a disk may take for a shard, which waits behind clients and repairs.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// An extent on the disks that the leader has named. No other disk is asked, since the statement is about these.
pub(super) struct RemoteExtent<'a, E: DaemonEnv> {
    pub(super) node: &'a Node<E>,
    placement: Placement,
    pub(super) codec: Codec,
    pub(super) layout: ExtentLayout,
    /// The shards of the first slot.
    pub(super) shards: Vec<ExpectedShard>,
}

impl<'a, E: DaemonEnv> RemoteExtent<'a, E> {
    pub(super) fn new(
        node: &'a Node<E>,
        placements: &[wire::Placement],
        extent: &wire::ExtentRef,
    ) -> Result<Self, InvalidInput> {
        let placement = placements.iter().find(|placement| placement.group == extent.group);
        let placement =
            placement.ok_or_else(|| InvalidInput::new(format!("group {} is not given", extent.group)))?;
        let placement = Placement::parse(placement.clone())?;
        let layout = placement.geometry.extent(extent.length)?;
        let shards = shards_of(placement.group, ExtentId::from_wire(&extent.id)?, SlotIndex(0), layout);
        Ok(Self { node, codec: Codec::new(placement.geometry), placement, layout, shards })
    }

    /// The bytes of the longest run in all slots.
    pub(super) fn run_memory(&self) -> usize {
        runs(&self.shards, self.node.options.run_bytes).next().map_or(0, bytes_of)
            * self.placement.places.len()
    }

    fn disks(&self) -> impl Iterator<Item = (SlotIndex, &DiskAt)> {
        (0..).map(SlotIndex).zip(&self.placement.places).map(|(slot, place)| (slot, &place.at))
    }

    /// The stripes of a run, each with all its shards.
    pub(super) async fn read(&self, run: &[ExpectedShard]) -> Result<Vec<Vec<Fetched>>, Failure> {
        let reads = Vec::from_iter(self.disks().map(|(slot, disk)| async move {
            fetch(self.node, (disk, slot), run, Priority::Move).await.map_err(|failure| on(disk, &failure))
        }));
        let mut slots = Vec::from_iter(try_join_all(reads).await?.into_iter().map(Vec::into_iter));
        Ok(run.iter().map(|_| slots.iter_mut().filter_map(Iterator::next).collect()).collect())
    }

    /// Returns when all shards are durable.
    pub(super) async fn write(
        &self,
        run: &[ExpectedShard],
        stripes: &[RecodedStripe],
        tag: TenantTag,
    ) -> Result<(), Failure> {
        let mut writes = Vec::new();
        for (first, stripe) in run.iter().zip(stripes) {
            for (((slot, disk), bytes), checksums) in self.disks().zip(&stripe.shards).zip(&stripe.checksums)
            {
                let write = wire::WriteShard {
                    shard: Some(ShardName { slot, ..first.name }.into()),
                    disk: disk.disk.0,
                    epoch: self.placement.epoch.0,
                    tenant_tag: tag.0,
                    block_crc32c: checksums.clone(),
                    hint: stripe.hint.clone(),
                    ..Default::default()
                };
                writes.push(self.write_shard(disk, write, bytes.clone()));
            }
        }
        try_join_all(writes).await.map(drop)
    }

    async fn write_shard(&self, disk: &DiskAt, write: wire::WriteShard, bytes: Bytes) -> Result<(), Failure> {
        let target =
            Target { address: disk.address.clone(), expect: Expect::Exactly(Identity::Node(disk.node)) };
        let reply = self
            .node
            .membership
            .leader
            .caller()
            .call(&target, write.into_call(), vec![bytes], WRITE_TIMEOUT)
            .await;
        reply.and_then(Reply::of::<wire::WriteShard>).map(drop).map_err(|error| on(disk, &to_failure(error)))
    }

    /// Checks that the disks have exactly these shards, with their hints and their owner.
    pub(super) async fn compare(
        &self,
        run: &[ExpectedShard],
        stripes: &[RecodedStripe],
        tag: TenantTag,
    ) -> Result<(), Failure> {
        for ((first, stripe), found) in run.iter().zip(stripes).zip(self.read(run).await?) {
            let found = found.iter().map(|shard| (&shard.bytes, &shard.hint, shard.tenant_tag));
            if !found.eq(stripe.shards.iter().map(|bytes| (bytes, &stripe.hint, tag))) {
                let text =
                    format!("the stripe of shard {} does not have the content of the old extent", first.name);
                return Err(Failure::new(ErrorCode::DamagedShard, text));
            }
        }
        Ok(())
    }
}

fn on(disk: &DiskAt, failure: &Failure) -> Failure {
    Failure::new(failure.code, format!("disk {}: {}", disk.disk, failure.message))
}
