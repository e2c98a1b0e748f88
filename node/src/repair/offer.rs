//! Takes a shard that an operator offers from a vault, for a stripe that the cluster has lost.
//!
//! The version keeps its row and its lock, so wrong bytes would take the place of locked data. Therefore the node trusts an offer
//! only as the last source. It first looks at its own disk, and then tries its ordinary repair. If either yields the shard, the offer
//! is only compared with it. So no offer changes a stripe that can be read.
//!
//! `docs/internals/decisions/0045-lost-shards-return-from-the-vault.md` has the whole argument.

use codec::{Codec, SlotMask};
use env::{DaemonEnv, Priority};
use proto::limits::DAY_MS;
use proto::{DiskId, ErrorCode, Failure, Identity, Role, ShardName, Timestamp, wire};
use store::{NewShard, Presence};
use tracing::info;

use super::fetch::{Fetched, fetch};
use super::obtain::{Search, is_as_written};
use crate::disks::StoreOf;
use crate::membership::map::Placement;
use crate::node::Node;
use crate::run::{ExpectedShard, shards_of};

/// The time for which a new certificate may offer shards.
const FRESH_MS: u64 = 7 * DAY_MS;

/// Checks the sender of an offer, and returns the length of the extent.
///
/// An outage of many disks looks like their loss, and then no node can check the bytes. So the keeper of the CA key has to agree, by
/// issuing a certificate. A renewal does not count.
pub(crate) async fn admit<E: DaemonEnv>(
    node: &Node<E>,
    peer: &Identity,
    issued: Timestamp,
    name: &ShardName,
) -> Result<u64, Failure> {
    let refuse = |text| Err(Failure::new(ErrorCode::Forbidden, text));
    if peer.role() != Role::Operator {
        return refuse("only an operator repairs a version from a vault");
    }
    if issued.as_millis().saturating_add(FRESH_MS) < node.membership.leader.cluster_now().as_millis() {
        return refuse(
            "a repair needs an operator's certificate of the last 7 days: get one with `cadoled ca issue --role operator`, and repeat the command",
        );
    }
    let extent = name.extent.to_wire();
    let found =
        node.membership.ask(wire::TraceExtent { group: name.group.0, extent: extent.clone() }).await?;
    match found.current.iter().find(|current| current.id == extent) {
        Some(current) => Ok(current.length),
        None => refuse("no version has this extent now: repeat the command"),
    }
}

/// An offer for one shard on one of this node's disks.
pub(crate) struct Offer<'a, E: DaemonEnv> {
    pub(crate) node: &'a Node<E>,
    pub(crate) store: &'a StoreOf<E>,
    pub(crate) disk: DiskId,
    pub(crate) name: ShardName,
    pub(crate) extent_length: u64,
    pub(crate) shard: Fetched,
}

impl<E: DaemonEnv> Offer<'_, E> {
    /// Returns when the disk has the shard with the offered bytes.
    pub(crate) async fn take(self) -> Result<(), Failure> {
        let Self { node, store, disk, name, .. } = self;
        let placement = node.membership.placement(name.group);
        let placement =
            placement.ok_or_else(|| Failure::new(ErrorCode::NotMine, "the group has moved away"))?;
        let expected = self.expected(&placement)?;
        let presence = store.check_run(&[name], Priority::Repair).await.pop().transpose()?;
        if matches!(presence, Some(Presence::Whole(_))) {
            return self.compare(&store.read(name, 0, 0, Priority::Repair).await?.bytes);
        }

        let codec = Codec::new(placement.geometry);
        let search = Search {
            node,
            placement: &placement,
            codec: &codec,
            slot: name.slot,
            disk,
            run: &[expected],
            missing: SlotMask::EMPTY,
            priority: Priority::Repair,
        };
        let mut obtained = search.obtain().await;
        let mut offered = None;
        if obtained.is_err() {
            offered = self.as_last_source(&placement, &codec, expected).await?;
            if offered.is_none() {
                // Enough shards have arrived since the search, by the offers to other slots.
                obtained = search.obtain().await;
            }
        }
        let right = match offered {
            Some(shard) => shard,
            None => obtained?.shards.swap_remove(0),
        };
        self.compare(&right.bytes)?;

        if matches!(presence, Some(Presence::Damaged)) {
            store.delete(name).await?;
        }
        let mut shard = NewShard::new(name, placement.epoch, right.tenant_tag, right.bytes.len())?;
        shard = shard.with_code(placement.code()).with_hint(right.hint)?;
        shard.push(&right.bytes)?;
        store.put(shard.seal()?, Priority::Repair).await?;
        node.repair.quarantine.made(disk, &name);
        Ok(())
    }

    fn expected(&self, placement: &Placement) -> Result<ExpectedShard, Failure> {
        let ShardName { group, extent, slot, stripe } = self.name;
        let all = shards_of(group, extent, slot, placement.geometry.extent(self.extent_length)?);
        match all.into_iter().nth(stripe.0 as usize) {
            Some(expected) if expected.bytes == self.shard.bytes.len() => Ok(expected),
            _ => Err(Failure::new(ErrorCode::InvalidRequest, "the extent has no shard of this length there")),
        }
    }

    /// The offered shard, if the stripe is proven to be lost, and the offer fits all that is left of it. `None` if it is not lost.
    async fn as_last_source(
        &self,
        placement: &Placement,
        codec: &Codec,
        expected: ExpectedShard,
    ) -> Result<Option<Fetched>, Failure> {
        let Fetched { bytes, tenant_tag, hint } = &self.shard;
        let mut shard = Fetched { bytes: bytes.clone(), tenant_tag: *tenant_tag, hint: hint.clone() };
        let mut left = SlotMask::EMPTY;
        for (slot, disks) in placement.donors(self.name.slot, SlotMask::EMPTY, |_| Default::default()) {
            // The first disk has the slot now. A former one that is down was given up.
            for (_, at) in disks.into_iter().enumerate().filter(|(index, at)| *index == 0 || at.may_answer())
            {
                match fetch(self.node, (at, slot), &[expected], Priority::Repair)
                    .await
                    .map(|mut run| run.pop())
                {
                    Ok(Some(survivor)) => {
                        // The survivor has the digests that the writer made of all shards, and the true name of the object.
                        shard = Fetched { bytes: bytes.clone(), ..survivor };
                        if !is_as_written(codec, self.name.slot, &shard) {
                            return Err(self.conflict());
                        }
                        left.insert(slot);
                    }
                    Ok(None) => {}
                    Err(failure)
                        if matches!(failure.code, ErrorCode::NoSuchShard | ErrorCode::DamagedShard) => {}
                    Err(failure) => {
                        let text = format!(
                            "disk {} may still have a shard, and does not answer: start it, or replace it ({failure})",
                            at.disk
                        );
                        return Err(Failure::new(ErrorCode::Unavailable, text));
                    }
                }
            }
        }
        if codec.choose(left.iter(), SlotMask::from_iter([self.name.slot])).is_some() {
            return Ok(None);
        }
        info!(shard = %self.name, disk = %self.disk, "a lost shard returns from a vault");
        Ok(Some(shard))
    }

    fn compare(&self, right: &[u8]) -> Result<(), Failure> {
        if self.shard.bytes == right { Ok(()) } else { Err(self.conflict()) }
    }

    fn conflict(&self) -> Failure {
        let text = format!("the offered bytes of shard {} are not those that were stored", self.name);
        Failure::new(ErrorCode::ShardConflict, text)
    }
}
