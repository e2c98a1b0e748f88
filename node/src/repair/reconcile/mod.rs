//! Reconciliation compares the shards on each disk with the extents that the metadata service has committed.
//!
//! A group is compared page by page, in the order of extents, which is the order of their age. Two tasks do this:
//!
//! - The *search for orphans* runs each [`orphan_period`](crate::Options::orphan_period). It compares the index in
//!   memory with the committed extents, and drops orphaned shards. In each group it begins with the
//!   extents whose write leases had not expired the last time, also after a restart. Only the first search after a start asks
//!   about groups without shards of that age. So the cost depends on the shards written since, and an idle disk costs
//!   nothing. A disk whose index was rebuilt, or whose log is damaged, is searched from the beginning.
//! - The [`scrub`](crate::scrub) compares all extents, which also finds absent shards, and reads the shards that are there.
//!
//! Lost shards are reported with the next heartbeat, and the metadata service has them repaired. Shards whose slot is
//! on another disk are reported, too. The metadata service has them dropped, like the shards that a move leaves behind.
//!
//! A page is compared under the lock of its group, like drops and repairs, so no shard is repaired or dropped between the steps.
//! A node compares one page at a time, whatever the number of its disks, so that the metadata service is not flooded when many
//! nodes start. A group that cannot be compared is left out until the next time, and nothing is concluded about it.
//!
//! Dropping the future of a search leaves open which orphans of its last page are gone. The next search finds the others.

mod compare;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, DaemonEnv, Elapsed, Rng};
use futures_util::FutureExt;
use futures_util::future::{FusedFuture, join, join_all};
use proto::limits::GRANT_MS;
use proto::{
    DiskId, ErrorCode, ExtentId, Failure, GroupId, ShardName, SlotIndex, StripeIndex, Timestamp, wire,
};
use tokio::sync::Mutex;
use tracing::{debug, info, warn};

use crate::disks::StoreOf;
use crate::membership::quorum::unconfirmed;
use crate::node::Node;
use crate::repair::damage::Loss;
use crate::repair::report::record_lost;
use crate::repair::work::needs;
use crate::run::ExpectedShard;
use crate::scrub;
use compare::{Answer, Duty, LAST};
use store::{Held, Removed, StoreError};

/// Least time between two pages of a node.
const PAGE_PAUSE: Duration = Duration::from_millis(50);
/// How long a page waits for the lock of its group. A repair may hold the lock for long at a low rate, so other groups
/// are compared meanwhile.
const GROUP_WITHIN: Duration = Duration::from_secs(2);
/// How long the first searches wait for the store with their positions.
const POSITIONS_WITHIN: Duration = Duration::from_secs(10);
/// Attempts at a page before its group is left out.
const ATTEMPTS_MAX: u32 = 6;

/// Reconciles all disks until dropped.
pub(crate) async fn run<E: DaemonEnv>(node: Arc<Node<E>>) {
    let turn = Mutex::new(());
    let (known, turn) = (&*node, &turn);
    let searches = (0..known.options.disks.len())
        .map(|place| known.disks.hold(place, move || search_for_orphans(known, turn, place)));
    let mut remembering = pin!(scrub::run::remember(known).fuse());
    // Without their positions the searches only take longer.
    let _ = known.env.clock().timeout(POSITIONS_WITHIN, &mut remembering).await;
    let scrub = async {
        if !remembering.is_terminated() {
            remembering.await;
        }
        scrub::run::run(&node, turn).await;
    };
    join(join_all(searches), scrub).await;
}

async fn search_for_orphans<E: DaemonEnv>(node: &Node<E>, turn: &Mutex<()>, place: usize) {
    let clock = node.env.clock();
    let mut is_first = true;
    loop {
        let next = clock.now().after(node.options.orphan_period);
        let Some((disk, store)) = serving(node, place) else {
            clock.sleep(node.options.disk_retry.min(node.options.orphan_period)).await;
            continue;
        };
        let mut pass = Pass { node, turn, disk, store, reads: false, removed: Removed::default() };
        is_first &= !pass.run(is_first).await;
        clock.sleep_until(next.max(clock.now().after(PAGE_PAUSE))).await;
    }
}

/// The disk, if it serves and the node knows its groups.
fn serving<E: DaemonEnv>(node: &Node<E>, place: usize) -> Option<(DiskId, StoreOf<E>)> {
    node.disks.serving(place).filter(|_| node.membership.map().version > 0)
}

/// One pass over one disk.
pub(crate) struct Pass<'a, E: DaemonEnv> {
    node: &'a Node<E>,
    /// Held while a page is compared, and during the pause after it.
    turn: &'a Mutex<()>,
    disk: DiskId,
    store: StoreOf<E>,
    /// Whether the pass also reads shards, and does not only search for orphans.
    reads: bool,
    removed: Removed,
}

/// The result of comparing one page.
pub(crate) struct Page {
    /// The time of the answer, or the start of the lease of the oldest unneeded extent that had to stay.
    as_of: Timestamp,
    /// The next page begins behind this extent; `None` after the last page.
    pub(crate) next_after: Option<ExtentId>,
    /// The committed shards on the disk, with the length that each should have. Empty unless the pass reads shards.
    pub(crate) to_verify: Vec<ExpectedShard>,
}

impl<'a, E: DaemonEnv> Pass<'a, E> {
    /// A pass that reads groups of a disk.
    pub(crate) fn reading(node: &'a Node<E>, turn: &'a Mutex<()>, disk: DiskId, store: StoreOf<E>) -> Self {
        Self { node, turn, disk, store, reads: true, removed: Removed::default() }
    }

    /// Searches all groups. Returns false when a group has to be searched again.
    async fn run(&mut self, is_first: bool) -> bool {
        let (mut left_out, mut complete) = (0_u64, true);
        let groups = match self.groups() {
            Ok(groups) => groups,
            Err(error) => {
                warn!(disk = %self.disk, %error, "disk cannot be reconciled");
                return false;
            }
        };
        let (memory, uuid) = (&self.node.scrub.memory, self.store.superblock().uuid);
        if self.store.take_may_have_changed() {
            groups.iter().for_each(|group| memory.set_searched(uuid, *group, Timestamp::ZERO));
        }
        for group in groups {
            // A leader may have swallowed the report of shards that have outlived their slot, and they may be the last ones.
            if self.node.repair.vacating.unfinished.lock().remove(&(self.disk, group)) || self.has_left(group)
            {
                memory.set_searched(uuid, group, Timestamp::ZERO);
            }
            // A position in the future is from before operators set cluster time back.
            let floor = Some(memory.searched(uuid, group))
                .filter(|floor| *floor <= self.node.membership.leader.cluster_now());
            match self.group(group, floor.unwrap_or(Timestamp::ZERO), is_first).await {
                Ok(None) => {}
                Ok(Some(as_of)) => {
                    memory.set_searched(
                        uuid,
                        group,
                        Timestamp::from_millis(as_of.as_millis().saturating_sub(GRANT_MS)),
                    );
                }
                Err(error) => {
                    debug!(disk = %self.disk, %group, %error, "group not reconciled");
                    left_out += 1;
                    // A group that the metadata service does not know can never be judged, and must not hold up the others.
                    complete &= error.code == ErrorCode::InvalidRequest;
                }
            }
        }
        self.tell_removed();
        if left_out > 0 {
            warn!(disk = %self.disk, groups = left_out, "groups could not be reconciled, they come with the next pass");
        }
        complete
    }

    /// Whether the disk has no slot of the group, and is the source of no move in it.
    fn has_left(&self, group: GroupId) -> bool {
        self.node.membership.placement(group).is_none_or(|placement| {
            let mut disks =
                placement.places.iter().flat_map(|place| [Some(&place.at), place.source.as_ref()]).flatten();
            disks.all(|at| at.disk != self.disk)
        })
    }

    /// Logs how many shards were dropped.
    pub(crate) fn tell_removed(&self) {
        let Removed { shards, bytes } = self.removed;
        if shards > 0 {
            info!(disk = %self.disk, shards, bytes, "orphaned shards are dropped");
        }
    }

    /// The groups with shards on the disk, beginning with a random one.
    fn groups(&self) -> Result<Vec<GroupId>, StoreError> {
        let mut groups = self.store.groups()?;
        let first = self.node.env.rng().below(groups.len() as u64);
        groups.rotate_left(usize::try_from(first).unwrap_or_default());
        Ok(groups)
    }

    /// Compares one group, page by page. Returns the earliest time of a page, or `None` when no answer was needed.
    /// With `asks`, the group is compared even if the disk has no shard from `floor` on, since a crash may have taken them.
    async fn group(
        &mut self,
        group: GroupId,
        floor: Timestamp,
        asks: bool,
    ) -> Result<Option<Timestamp>, Failure> {
        let mut after = ExtentId::new(floor, 0).0.checked_sub(1).map(ExtentId);
        let mut as_of = None::<Timestamp>;
        while asks && as_of.is_none() || !self.store.held(group, after, LAST, 1)?.0.is_empty() {
            let page = self.page(group, after).await?;
            as_of = Some(as_of.map_or(page.as_of, |earlier| earlier.min(page.as_of)));
            if page.next_after.is_none() {
                break;
            }
            after = page.next_after;
        }
        Ok(as_of)
    }

    /// Compares the page behind `after`, in several attempts if necessary.
    ///
    /// # Errors
    ///
    /// The failure of the last attempt.
    pub(crate) async fn page(&mut self, group: GroupId, after: Option<ExtentId>) -> Result<Page, Failure> {
        let mut failures = 0;
        loop {
            let turn = self.turn.lock().await;
            let page = self.compare(group, after).await;
            self.node.env.clock().sleep(PAGE_PAUSE).await;
            drop(turn);
            match page {
                Ok(page) => return Ok(page),
                Err(error) => {
                    failures += 1;
                    if failures >= ATTEMPTS_MAX || error.code == ErrorCode::InvalidRequest {
                        return Err(error);
                    }
                    self.node.back_off(failures).await;
                }
            }
        }
    }

    /// Compares the extents behind `after`. Drops the shards that do not belong there, and records the lost ones.
    async fn compare(&mut self, group: GroupId, after: Option<ExtentId>) -> Result<Page, Failure> {
        let node = self.node;
        let locks = async { (node.scrubbed_groups.lock(group).await, node.groups.lock(group).await) };
        let alone = node.env.clock().timeout(GROUP_WITHIN, locks).await;
        let _alone = alone.map_err(|Elapsed| {
            Failure::new(ErrorCode::Unavailable, format!("group {group} is being repaired"))
        })?;
        let pages = &node.options.limits.pages;
        // The disk is read before the question, since a shard that is written later may be committed after the answer.
        let (before, more) = self.store.held(group, after, LAST, pages.reconciled_shards)?;
        let not_before = compare::worth_asking_at(&before, node.membership.leader.cluster_now());
        let page = node.group_extents(group, after, pages.reconciled_extents, not_before).await?;
        let endless = || Failure::new(ErrorCode::Internal, "a page of no extents that is not the last");
        let mut answer = Answer::parse(&page)?.ok_or_else(endless)?;
        if let Some(last) = before.last().filter(|_| more) {
            answer.through = answer.through.min(last.extent);
            let through = answer.through;
            answer.extents.retain(|extent, _| *extent <= through);
        }
        let postponed = self.drop_unneeded(group, &before, &answer).await?;
        self.report_strays(group, &before, &answer).await?;
        if self.reads {
            self.check_epoch(group, &answer)?;
        }
        let to_verify = self.settle(group, after, &answer).await?;
        let next_after = Some(answer.through).filter(|through| *through < LAST);
        // The next search has to meet the postponed extents again.
        let as_of = postponed.iter().map(|extent| extent.granted()).fold(answer.as_of, Timestamp::min);
        Ok(Page { as_of, next_after, to_verify })
    }

    /// Drops orphaned shards and those behind the end of their extent, if the voters confirm the leader's answer.
    ///
    /// Returns the extents of recodings that stay until an absent voter answers. They are no reason to give up the page: lost shards
    /// have to be found in that time, too.
    async fn drop_unneeded(
        &mut self,
        group: GroupId,
        before: &[Held],
        answer: &Answer,
    ) -> Result<BTreeSet<ExtentId>, Failure> {
        let membership = &self.node.membership;
        let mut orphans = compare::orphans(before, answer);
        let mut superfluous = membership
            .placement(group)
            .map(|placement| compare::superfluous(group, before, answer, placement.geometry))
            .unwrap_or_default();
        let orphaned = orphans.iter().map(|(extent, _)| (*extent, StripeIndex(0)));
        let stripes: Vec<_> =
            orphaned.chain(superfluous.iter().map(|name| (name.extent, name.stripe))).collect();
        let confirmed =
            membership.confirm(stripes.iter().map(|(extent, _)| (group, *extent)).collect()).await;
        let mut postponed = BTreeSet::new();
        for (extent, stripe) in stripes {
            if confirmed.awaits_voter(group, extent, stripe) {
                postponed.insert(extent);
            } else if !confirmed.frees_stripe(group, extent, stripe) {
                return Err(unconfirmed());
            }
        }
        orphans.retain(|(extent, _)| !postponed.contains(extent));
        superfluous.retain(|name| !postponed.contains(&name.extent));
        for (extent, slot) in orphans {
            let Removed { shards, bytes } = *self.store.delete_extent(group, extent, slot).await?.get();
            debug!(disk = %self.disk, %group, %extent, %slot, shards, "orphaned extent dropped");
            self.removed.shards += shards;
            self.removed.bytes += bytes;
        }
        for name in superfluous {
            let Removed { shards, bytes } = *self.store.delete(name).await?.get();
            debug!(disk = %self.disk, shard = %name, "behind the end of its extent, dropped");
            self.removed.shards += shards;
            self.removed.bytes += bytes;
        }
        Ok(postponed)
    }

    /// An extent that is committed in another epoch than the node knows cannot be judged, and must not count as read.
    fn check_epoch(&self, group: GroupId, answer: &Answer) -> Result<(), Failure> {
        let Some(known) = self.node.membership.placement(group).map(|placement| placement.epoch) else {
            return Ok(());
        };
        match answer.extents.values().find(|committed| committed.epoch != known) {
            Some(committed) => {
                let text = format!("group {group} is in epoch {}, this node knows {known}", committed.epoch);
                Err(Failure::new(ErrorCode::StaleEpoch, text))
            }
            None => Ok(()),
        }
    }

    /// Records lost shards. Returns the shards that are to be verified.
    async fn settle(
        &self,
        group: GroupId,
        after: Option<ExtentId>,
        answer: &Answer,
    ) -> Result<Vec<ExpectedShard>, Failure> {
        let duty =
            self.node.membership.placement(group).and_then(|placement| Duty::of(&placement, self.disk));
        let Some(duty) = duty else { return Ok(Vec::new()) };
        // The disk is read after the answer, since shards are written before their extent is committed.
        let (here, _) = self.store.held(group, after, answer.through, usize::MAX)?;
        let lost = compare::lost(&here, answer, &duty);
        if let Some(first) = lost.first() {
            warn!(disk = %self.disk, %group, slot = %duty.slot, extents = lost.len(), %first, "shards are absent");
        }
        let to_verify = if self.reads { compare::to_verify(group, &here, answer, &duty) } else { Vec::new() };
        for extent in lost {
            let name = ShardName { group, extent, stripe: StripeIndex(0), slot: duty.slot };
            record_lost(self.node, self.disk, &name, Loss::Absent).await?;
        }
        Ok(to_verify)
    }

    /// Reports committed shards in slots that are not on this disk. The metadata service checks the report, keeps the
    /// slot from moving here meanwhile, and has the shards dropped.
    async fn report_strays(&self, group: GroupId, before: &[Held], answer: &Answer) -> Result<(), Failure> {
        let placement = self.node.membership.placement(group);
        let is_stray =
            |slot: SlotIndex| placement.as_ref().is_none_or(|placement| !needs(placement, slot, self.disk));
        let committed = before.iter().filter(|held| answer.extents.contains_key(&held.extent));
        let mut slots: Vec<SlotIndex> =
            committed.map(|held| held.slot).filter(|slot| is_stray(*slot)).collect();
        slots.sort_unstable();
        slots.dedup();
        if slots.is_empty() {
            return Ok(());
        }
        let stray = |slot: SlotIndex| wire::DropExtent {
            group: group.0,
            slot: u32::from(slot.0),
            disk: self.disk.0,
            ..Default::default()
        };
        let strays = slots.into_iter().map(stray).collect();
        let report = wire::ReportWork { node: self.node.options.id.0, strays, ..Default::default() };
        self.node.membership.ask(report).await.map(drop)
    }
}
