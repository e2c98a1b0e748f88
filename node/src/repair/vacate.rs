//! Drops the shards of a slot that has moved away.
//!
//! The metadata is no proof that the new disk has the shards, since a leader can invent the report of a rebuild. So the node asks
//! that disk. A shard that the new disk lacks stays, unless a majority of the metadata servers says that no object needs it.
//!
//! A disk that vacates a group lists no shards of it for other nodes. So two disks never rely on each other. The disk also refuses
//! new shards of the slot: a drop may be offered twice, and the slot may return to the disk during the second one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::rpc::Target;
use env::{DaemonEnv, Expect, Lock};
use futures_util::future::try_join_all;
use proto::{
    DiskId, DiskUuid, ErrorCode, ExtentId, Failure, GroupId, Identity, ShardName, SlotIndex, StripeIndex,
    wire,
};
use store::Held;
use tracing::debug;

use crate::disks::StoreOf;
use crate::failure::to_failure;
use crate::limits;
use crate::membership::map::{DiskAt, Placement};
use crate::node::Node;
use crate::repair::work::needs;

/// How long the new disk may take for a page.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The slots that the disks of a node are leaving.
#[derive(Default)]
pub(crate) struct Vacating {
    under_way: Lock<BTreeMap<(DiskUuid, GroupId), SlotIndex>>,
    /// Groups of which shards had to stay. The next search for orphans reports them again.
    pub(crate) unfinished: Lock<BTreeSet<(DiskId, GroupId)>>,
}

impl Vacating {
    /// The slot of the group whose shards the disk is dropping.
    pub(crate) fn slot(&self, disk: DiskUuid, group: GroupId) -> Option<SlotIndex> {
        self.under_way.lock().get(&(disk, group)).copied()
    }
}

struct UnderWay<'a>(&'a Vacating, (DiskUuid, GroupId));

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.under_way.lock().remove(&self.1);
    }
}

/// A slot that has left a disk. Its user holds the lock of the group.
pub(super) struct LeftSlot<'a, E: DaemonEnv> {
    pub(super) node: &'a Node<E>,
    pub(super) store: StoreOf<E>,
    pub(super) disk: DiskId,
    pub(super) group: GroupId,
    pub(super) slot: SlotIndex,
}

impl<E: DaemonEnv> LeftSlot<'_, E> {
    /// Drops the shards that are not needed here any more, durably.
    pub(super) async fn vacate(&self) -> Result<(), Failure> {
        let Self { node, ref store, disk, group, slot } = *self;
        let under_way = UnderWay(&node.repair.vacating, (store.superblock().uuid, group));
        under_way.0.under_way.lock().insert(under_way.1, slot);
        // A write checks the map first and this mark second, so one of the two sees the other.
        if node.membership.placement(group).is_some_and(|placement| needs(&placement, slot, disk)) {
            let text = format!("slot {slot} of group {group} is still needed on disk {disk}");
            return Err(Failure::new(ErrorCode::StaleEpoch, text));
        }
        let staying =
            if node.membership.needs_quorum().await { self.unreplaced().await? } else { BTreeSet::new() };
        if staying.is_empty() {
            return Ok(store.delete_slot(group, slot).await.map(drop)?);
        }
        debug!(%disk, %group, %slot, extents = staying.len(), "shards stay, since the slot's new disk lacks them");
        node.repair.vacating.unfinished.lock().insert((disk, group));
        // A restart must not keep the search from these shards either.
        node.scrub.memory.set_searched(store.superblock().uuid, group, proto::Timestamp::ZERO);
        let mut after = None;
        while let Some(mut page) = self.next_page(&mut after)? {
            page.retain(|held| !staying.contains(&held.extent));
            for some in page.chunks(node.options.limits.drops_at_once) {
                try_join_all(some.iter().map(|held| store.delete_extent(group, held.extent, slot))).await?;
            }
        }
        Ok(())
    }

    /// The extents of which this disk has a needed shard that the slot's new disk lacks.
    async fn unreplaced(&self) -> Result<BTreeSet<ExtentId>, Failure> {
        let (membership, group) = (&self.node.membership, self.group);
        let placement = membership.ask(wire::GetPlacement { group: group.0 }).await?.placement;
        let placement = Placement::parse(placement.unwrap_or_default())?;
        let new_disk = placement.place(self.slot).map(|place| &place.at).filter(|at| at.may_answer());
        let (mut after, mut staying) = (None, BTreeSet::new());
        while let Some(page) = self.next_page(&mut after)? {
            let mut lacking = BTreeSet::new();
            for held in page {
                lacking.extend(held.stripes.iter().map(|stripe| (held.extent, *stripe)));
            }
            if let Some(new_disk) = new_disk {
                self.strike_present(new_disk, &mut lacking).await?;
            }
            let mut lacking = Vec::from_iter(lacking);
            lacking.dedup_by_key(|(extent, _)| *extent);
            let confirmed =
                membership.confirm(lacking.iter().map(|(extent, _)| (group, *extent)).collect()).await;
            lacking.retain(|(extent, stripe)| !confirmed.frees_stripe(group, *extent, *stripe));
            staying.extend(lacking.into_iter().map(|(extent, _)| extent));
        }
        Ok(staying)
    }

    /// Removes from `shards` those that the other disk has in this slot.
    async fn strike_present(
        &self,
        other: &DiskAt,
        shards: &mut BTreeSet<(ExtentId, StripeIndex)>,
    ) -> Result<(), Failure> {
        let (Some(&(first, _)), Some(&last)) = (shards.first(), shards.last()) else { return Ok(()) };
        let target =
            Target { address: other.address.clone(), expect: Expect::Exactly(Identity::Node(other.node)) };
        let (group, slot) = (self.group, self.slot);
        let mut after =
            ShardName { group, extent: ExtentId(first.0.saturating_sub(1)), stripe: StripeIndex(0), slot };
        while (after.extent, after.stripe) <= last {
            let list = wire::ListShards {
                disk: other.disk.0,
                group: group.0,
                after: Some(after.into()),
                limit: limits::to_wire(self.node.options.limits.pages.listed_shards),
            };
            let page = self
                .node
                .membership
                .leader
                .caller()
                .ask(&target, list, LIST_TIMEOUT)
                .await
                .map_err(to_failure)?;
            let before = after;
            for name in page.shards.into_iter().filter_map(|stat| stat.shard) {
                after = name.try_into()?;
                if after.slot == slot {
                    shards.remove(&(after.extent, after.stripe));
                }
            }
            if !page.more || after <= before {
                break;
            }
        }
        Ok(())
    }

    fn next_page(&self, after: &mut Option<ExtentId>) -> Result<Option<Vec<Held>>, Failure> {
        let limit = self.node.options.limits.pages.vacated_shards;
        let (mut page, _) = self.store.held(self.group, *after, ExtentId(u128::MAX), limit)?;
        *after = page.last().map(|held| held.extent);
        page.retain(|held| held.slot == self.slot);
        Ok(after.map(|_| page))
    }
}
