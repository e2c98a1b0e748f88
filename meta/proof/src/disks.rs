//! Lists and reads the shards of extents.
//!
//! A node reads a whole shard, verifies its checksums, and returns its digest. The erasure code applies to digests as it does to
//! shards, so wrong content is found although no shard crosses the network.

use std::collections::BTreeMap;
use std::time::Duration;

use env::rpc::{Caller, Target};
use env::{Clock, Env, Expect, Lock, Monotonic};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use placement::{slot_bit, slot_indices};
use proto::{
    ErrorCode, ExtentId, GroupId, Identity, NodeId, Request, ShardName, SlotIndex, StripeIndex, wire,
};

use crate::judge::{Answer, Evidence, Extent, GroupView};
use crate::prover::Options;
use crate::report::Fault;
use crate::sample::Sample;

/// Extents of one group that are read at once.
const EXTENTS_AT_ONCE: usize = 4;
/// Failed calls are repeated for this long, which outlasts the restart of a node.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// After that, the disk is not asked for this long.
const BACK_OFF: Duration = Duration::from_secs(60);

/// The disk of a slot, or the source of its move.
struct Holder {
    disk: u32,
    target: Target,
    is_down: bool,
    is_rebuilding: bool,
    /// For each extent, the number of shards that the disk's index has with the right length. Empty if the listing has failed.
    listed: Vec<u32>,
}

/// The disks of a cluster.
pub(crate) struct Disks<'a, E: Env> {
    caller: &'a Caller<E>,
    options: &'a Options,
    sample: Sample,
    /// The end of the back-off of each unresponsive disk.
    unresponsive: Lock<BTreeMap<u32, Monotonic>>,
    /// The time at which the rate limit has paid for all reads so far.
    paid_until: Lock<Option<Monotonic>>,
}

impl<'a, E: Env> Disks<'a, E> {
    pub(crate) fn new(caller: &'a Caller<E>, options: &'a Options, sample: Sample) -> Self {
        Self { caller, options, sample, unresponsive: Lock::default(), paid_until: Lock::default() }
    }

    /// Collects the evidence about extents of one group, which are sorted by id.
    pub(crate) async fn examine(&self, view: &GroupView, extents: &[Extent]) -> Vec<Evidence> {
        let slots =
            slot_indices().zip(&view.places).map(|(slot, place)| self.holders(view.id, slot, place, extents));
        let slots = join_all(slots).await;
        let examined =
            extents.iter().enumerate().map(|(index, extent)| self.extent(view, &slots, index, *extent));
        stream::iter(examined).buffered(EXTENTS_AT_ONCE).collect().await
    }

    /// The disk of a slot and then its source, with their listings.
    async fn holders(
        &self,
        group: GroupId,
        slot: SlotIndex,
        place: &wire::Place,
        extents: &[Extent],
    ) -> Vec<Holder> {
        let own = (place.disk, place.node, &place.address, place.health());
        let source = (place.source_disk, place.source_node, &place.source_address, place.source_health());
        let mut holders = Vec::new();
        for (disk, node, address, health) in [own, source].into_iter().filter(|(disk, ..)| *disk != 0) {
            let mut holder = Holder {
                disk,
                target: Target {
                    address: address.clone(),
                    expect: Expect::Exactly(Identity::Node(NodeId(node))),
                },
                is_down: health == wire::Health::Down,
                is_rebuilding: place.state() == wire::SlotState::Rebuilding,
                listed: Vec::new(),
            };
            holder.listed = self.list(&holder, group, slot, extents).await.unwrap_or_default();
            holders.push(holder);
        }
        holders
    }

    async fn list(
        &self,
        holder: &Holder,
        group: GroupId,
        slot: SlotIndex,
        extents: &[Extent],
    ) -> Option<Vec<u32>> {
        let (before, last) = (ExtentId(extents.first()?.id.0.saturating_sub(1)), extents.last()?.id);
        let mut after = ShardName { group, extent: before, stripe: StripeIndex(0), slot };
        let mut listed = vec![0; extents.len()];
        loop {
            let list =
                wire::ListShards { disk: holder.disk, group: group.0, after: Some(after.into()), limit: 0 };
            let page = self.ask(holder, list).await.ok()?;
            let has_more = page.more && !page.shards.is_empty();
            for stat in page.shards {
                after = ShardName::try_from(stat.shard?).ok().filter(|name| *name > after)?;
                if let Ok(index) = extents.binary_search_by_key(&after.extent, |extent| extent.id)
                    && after.slot == slot
                    && extents[index].layout.shard_bytes(after.stripe) == Some(stat.shard_bytes as usize)
                {
                    listed[index] += 1;
                }
            }
            if !has_more || after.extent > last {
                return Some(listed);
            }
        }
    }

    async fn extent(
        &self,
        view: &GroupView,
        slots: &[Vec<Holder>],
        index: usize,
        extent: Extent,
    ) -> Evidence {
        let stripes = extent.layout.stripes();
        let complete = |(slot, holders): (SlotIndex, &Vec<Holder>)| {
            let holder = holders.iter().find(|holder| holder.listed.get(index) == Some(&stripes))?;
            (extent.missing & slot_bit(slot) == 0).then_some(Answer { disk: holder.disk, digest: Ok(None) })
        };
        let listed: Vec<_> = slot_indices().zip(slots).map(complete).collect();
        let all_listed: Option<Vec<_>> = listed.iter().copied().collect();
        let mut evidence = Evidence::new(extent);
        if let Some(answers) = &all_listed {
            evidence.add(&view.codec, 0, false, answers);
        }
        for stripe in (0..stripes).map(StripeIndex) {
            let is_sampled = self.sample.has(extent.id, stripe.0);
            if !is_sampled && all_listed.is_some() {
                continue;
            }
            let bytes = extent.layout.shard_bytes(stripe).unwrap_or(0);
            let answers =
                slot_indices().zip(slots).zip(&listed).map(|((slot, holders), listed)| async move {
                    match listed.filter(|_| !is_sampled) {
                        Some(answer) => answer,
                        None => {
                            let name = ShardName { group: view.id, extent: extent.id, stripe, slot };
                            self.find(holders, index, name, bytes).await
                        }
                    }
                });
            evidence.add(&view.codec, stripe.0, is_sampled, &join_all(answers).await);
        }
        evidence
    }

    /// Reads a shard from the first disk that has it. Otherwise the answer has the most serious fault.
    async fn find(&self, holders: &[Holder], index: usize, name: ShardName, bytes: usize) -> Answer {
        let mut worst = (Fault::Lost, holders.first().map_or(0, |holder| holder.disk));
        // The disk of a whole slot is also asked for an unlisted shard, since its node then has the shard repaired.
        for holder in
            holders.iter().filter(|holder| !holder.is_rebuilding || holder.listed.get(index) != Some(&0))
        {
            match self.read(holder, name, bytes).await {
                Ok(digest) => return Answer { disk: holder.disk, digest: Ok(Some(digest)) },
                Err(fault) => worst = worst.max((fault, holder.disk)),
            }
        }
        Answer { disk: worst.1, digest: Err(worst.0) }
    }

    async fn read(&self, holder: &Holder, name: ShardName, bytes: usize) -> Result<u64, Fault> {
        let read = wire::ReadShard {
            shard: Some(name.into()),
            disk: holder.disk,
            digest: true,
            ..Default::default()
        };
        let reply = self.ask(holder, read).await?;
        self.pace(bytes as u64).await;
        if reply.shard_bytes as usize != bytes {
            return Err(Fault::Damaged);
        }
        reply.digest.ok_or(Fault::Unreachable)
    }

    /// Waits until the rate limit has paid for these bytes.
    async fn pace(&self, bytes: u64) {
        let Some(nanos) = (bytes * 1_000_000_000).checked_div(self.options.bytes_per_s) else { return };
        let clock = self.caller.env().clock();
        let due = {
            let (mut paid, now) = (self.paid_until.lock(), clock.now());
            let due = paid.map_or(now, |paid| paid.max(now)).after(Duration::from_nanos(nanos));
            *paid.insert(due)
        };
        clock.sleep_until(due).await;
    }

    async fn ask<R: Request>(&self, holder: &Holder, request: R) -> Result<R::Reply, Fault> {
        let clock = self.caller.env().clock();
        let is_avoided = || self.unresponsive.lock().get(&holder.disk).is_some_and(|end| clock.now() < *end);
        let mut first_failure = None;
        while !holder.is_down && !is_avoided() {
            let answer = self.caller.ask(&holder.target, request.clone(), self.options.timeout).await;
            match answer.map_err(|error| error.code()) {
                Ok(reply) => return Ok(reply),
                Err(Some(ErrorCode::NoSuchShard)) => return Err(Fault::Lost),
                Err(Some(ErrorCode::DamagedShard)) => return Err(Fault::Damaged),
                Err(_) => {}
            }
            let now = clock.now();
            if now.since(*first_failure.get_or_insert(now)) >= RETRY_FOR.min(self.options.timeout) {
                self.unresponsive.lock().insert(holder.disk, now.after(BACK_OFF));
            }
            clock.sleep(RETRY_PAUSE).await;
        }
        Err(Fault::Unreachable)
    }
}
