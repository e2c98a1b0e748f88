//! A misbehaving client. It puts objects into its own bucket with single calls, and breaks the rules for clients on purpose.
//! The [`tap`](crate::checkers::tap) checks that the cluster refuses its invalid requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codec::{Codec, Crc32c, Geometry, StripeDigests, block_checksums};
use futures_util::future::join_all;
use proto::hint::with_digests;
use proto::limits::{BLOCK_BYTES, HINT_BYTES_MAX, INLINE_BYTES_MAX};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{CommandId, ExtentId, GroupId, NodeId, SlotIndex, StripeIndex, TenantTag, Timestamp, wire};
use simhost::Stream;

use super::claims;
use crate::faults::late::zombie::Zombie;
use crate::faults::moves;
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, TENANT};
use crate::world::oracle;
use crate::world::verdict::{Kind, REFUSALS};

/// Pause between two puts, in milliseconds.
const REST_MS: (u64, u64) = (10, 1_000);
/// How often the client waits before a commit, in a million.
const WAITS_PPM: u32 = 600_000;
/// How often it causes a move of a slot while it waits, in a million.
const MOVES_PPM: u32 = 500_000;
/// The longest time to wait for a move, in milliseconds.
const WAIT_MS_MAX: u64 = 8_000;
/// Interval between two checks for the move.
const LOOK: Duration = Duration::from_millis(50);
/// How often it first commits with too few slots, in a million.
const TOO_FEW_PPM: u32 = 400_000;
/// How often it writes a shard to a wrong disk, in a million.
const ASTRAY_PPM: u32 = 400_000;
/// How often it stores the expected digests, in a million.
const TELLS_PPM: u32 = 800_000;
/// How often it omits a slot, in a million.
const SPARES_PPM: u32 = 500_000;

/// Runs the client until this time, or until the last fault has ended.
pub(crate) async fn misbehave(cluster: Arc<Cluster>, draws: Stream, until: Duration) {
    while cluster.world.now() < until && !cluster.faults.is_calm() {
        // Failures are expected. Only accepted requests are checked.
        let _ = put(&cluster, &draws).await;
        cluster.world.sleep(Duration::from_millis(draws.between(REST_MS.0, REST_MS.1))).await;
    }
}

/// Writes the shards of an object, and vanishes. Or it commits them, and leaves one behind their end.
pub(crate) async fn leave_orphan(cluster: &Cluster, draws: &Stream) {
    let Some(put) = open(cluster, draws, 0).await else { return };
    let missing = put.write(None).await;
    if draws.chance(300_000) {
        put.write_behind_end().await;
        put.commit(missing).await;
    }
}

/// Writes the shards of an object before `meanwhile`, and commits them after it, as a slow client does. Returns whether that succeeded.
pub(crate) async fn put_around(
    cluster: &Cluster,
    draws: &Stream,
    meanwhile: impl Future<Output = ()>,
) -> bool {
    let Some(put) = open(cluster, draws, 0).await else {
        meanwhile.await;
        return false;
    };
    let missing = put.write(None).await;
    meanwhile.await;
    put.commit(missing).await.is_some()
}

/// An object that is being put.
pub(super) struct Put<'a> {
    cluster: &'a Cluster,
    draws: &'a Stream,
    zombie: Zombie,
    granted: Timestamp,
    pub(super) placement: wire::Placement,
    pub(super) extent: ExtentId,
    /// The last stripe, and its shards. The earlier stripes are written.
    pub(super) stripe: StripeIndex,
    pub(super) shards: Vec<Bytes>,
    /// The expected digests of the shards.
    pub(super) digests: StripeDigests,
    /// True if the digests are stored with the shards, as present clients do. Older clients did not.
    pub(super) is_told: bool,
    length: u64,
    crc32c: u32,
}

/// Puts an object. `None` if the put failed.
async fn put(cluster: &Cluster, draws: &Stream) -> Option<()> {
    let put = open(cluster, draws, 0).await?;
    let spared = put.spared();
    let missing = put.write(spared).await;
    if draws.chance(ASTRAY_PPM) {
        put.write_astray().await;
        put.write_wrongly().await;
        put.write_twice().await;
        put.write_behind_end().await;
    }
    if draws.chance(TOO_FEW_PPM) {
        let _ = put.commit(put.too_much(missing)?).await;
    }
    if draws.chance(WAITS_PPM) {
        if draws.chance(MOVES_PPM) {
            moves::move_one(cluster, draws, GroupId(put.placement.group)).await;
        }
        put.wait_for_move(missing).await;
    }
    put.commit(missing).await?;
    put.claim(spared?).await;
    Some(())
}

/// Begins a put, and writes this many `full_stripes` before its last one.
pub(super) async fn open<'a>(
    cluster: &'a Cluster,
    draws: &'a Stream,
    full_stripes: usize,
) -> Option<Put<'a>> {
    let zombie = Zombie::of_tenant(cluster);
    let inline = u64::try_from(INLINE_BYTES_MAX).ok()?;
    let length = draws.skewed(inline + 1, u64::try_from(BLOCK_BYTES).ok()?);
    let call = wire::OpenPut {
        tenant: TENANT.to_owned(),
        bucket: MISBEHAVING_BUCKET.to_owned(),
        bytes_hint: length + u64::try_from(full_stripes * BLOCK_BYTES).ok()?,
        ..Default::default()
    };
    let Reply::OpenPut(reply) = zombie.ask_meta(cluster, Call::OpenPut(call)).await.ok()?.result else {
        return None;
    };
    let is_small =
        full_stripes == 0 && length <= u64::from(reply.small_bytes_max) && !reply.small_groups.is_empty();
    let offered = if is_small { reply.small_groups } else { reply.groups };
    let moved: Vec<_> = offered.iter().filter(|placement| has_moved(placement)).cloned().collect();
    let placement = draws.pick(if moved.is_empty() { &offered } else { &moved })?.clone();
    let geometry = Geometry::of_placement(&placement).ok()?;
    let last_bytes = usize::try_from(length).ok()?.min(geometry.stripe_bytes());
    let mut bytes = vec![0; full_stripes * geometry.stripe_bytes() + last_bytes];
    draws.fill(&mut bytes);
    let mut checksum = Crc32c::new();
    checksum.update(&bytes);
    let mut stripes = bytes.chunks(geometry.stripe_bytes());
    let codec = Codec::new(geometry);
    let (shards, digests) = encode(&codec, stripes.next()?)?;
    let granted = Timestamp::from_millis(reply.granted_ms);
    let mut put = Put {
        cluster,
        draws,
        zombie,
        granted,
        placement,
        extent: ExtentId::new(granted, draws.u128()),
        stripe: StripeIndex(0),
        shards,
        digests,
        is_told: draws.chance(TELLS_PPM),
        length: u64::try_from(bytes.len()).ok()?,
        crc32c: checksum.finish(),
    };
    for stripe in stripes {
        if put.write(None).await != 0 {
            return None;
        }
        put.stripe.0 += 1;
        (put.shards, put.digests) = encode(&codec, stripe)?;
    }
    Some(put)
}

fn encode(codec: &Codec, stripe: &[u8]) -> Option<(Vec<Bytes>, StripeDigests)> {
    let stripe = Bytes::copy_from_slice(stripe);
    let digests = StripeDigests::of(codec, &stripe).ok()?;
    Some((codec.encode(stripe).ok()?.into_shards(), digests))
}

fn has_moved(placement: &wire::Placement) -> bool {
    placement.places.iter().any(|place| place.since_epoch > 1)
}

fn bit(slot: usize) -> u32 {
    u32::try_from(slot).ok().and_then(|slot| 1_u32.checked_shl(slot)).unwrap_or(0)
}

impl Put<'_> {
    /// Sometimes selects a slot to omit. The slot must have moved before, and the commit must be possible without it.
    fn spared(&self) -> Option<SlotIndex> {
        let needed = usize::try_from(self.placement.min_durable).ok()?;
        let slots = (0_u8..).map(SlotIndex).zip(&self.placement.places);
        let moved: Vec<SlotIndex> =
            slots.filter(|(_, place)| place.since_epoch > 1).map(|(slot, _)| slot).collect();
        let spares = self.shards.len() > needed && self.draws.chance(SPARES_PPM);
        self.draws.pick(&moved).copied().filter(|_| spares)
    }

    /// Writes all shards except that of the omitted slot. Returns the missing slots as a bit mask.
    pub(super) async fn write(&self, spared: Option<SlotIndex>) -> u32 {
        let slots =
            (0..self.shards.len()).filter(|slot| spared.is_none_or(|spared| usize::from(spared.0) != *slot));
        let written = join_all(slots.map(|slot| self.write_shard(slot, slot))).await;
        let all = bit(self.shards.len()).wrapping_sub(1);
        written.into_iter().flatten().fold(all, |missing, slot| missing & !bit(slot))
    }

    /// Writes the shard of `slot` to the disk of the slot `at`. Returns the slot if the node accepted the shard.
    async fn write_shard(&self, slot: usize, at: usize) -> Option<usize> {
        let (node, call, payload) = self.right_write(slot, at)?;
        let asked = self.zombie.ask_node(self.cluster, node, Call::WriteShard(call), vec![payload]);
        asked.await?.is_ok().then_some(slot)
    }

    fn right_write(&self, slot: usize, at: usize) -> Option<(NodeId, wire::WriteShard, Bytes)> {
        let (place, payload) = (self.placement.places.get(at)?, self.shards.get(slot)?.clone());
        let name = oracle::shard_name(
            GroupId(self.placement.group),
            self.extent,
            self.stripe,
            SlotIndex(u8::try_from(slot).ok()?),
        );
        let call = wire::WriteShard {
            shard: Some(name.into()),
            disk: place.disk,
            epoch: self.placement.epoch,
            tenant_tag: TenantTag::of(&TENANT.parse().ok()?).0,
            block_crc32c: block_checksums(&payload),
            hint: if self.is_told { with_digests(&[], self.digests.as_slice()) } else { Bytes::new() },
            ..Default::default()
        };
        Some((NodeId(place.node), call, payload))
    }

    /// Sends an invalid request to a node, which must refuse it.
    async fn write_wrongly(&self) {
        let Some((node, right, payload)) = self.right_write(0, 0) else { return };
        let with = |change: &dyn Fn(&mut wire::WriteShard)| {
            let mut call = right.clone();
            change(&mut call);
            (Call::WriteShard(call), payload.clone())
        };
        // A shard that is longer than allowed in the group, with matching checksums.
        let long =
            Bytes::from(vec![0; usize::try_from(self.placement.shard_bytes).unwrap_or(0) + BLOCK_BYTES]);
        let beyond = wire::ReadShard {
            shard: right.shard.clone(),
            disk: right.disk,
            first_block: u32::MAX,
            blocks: 1,
            digest: false,
            ..Default::default()
        };
        let wrong = [
            with(&|call| call.shard = None),
            with(&|call| call.tenant_tag ^= 1),
            with(&|call| call.hint = vec![0; HINT_BYTES_MAX + 1].into()),
            with(&|call| call.block_crc32c.push(0)),
            with(&|call| call.block_crc32c.iter_mut().for_each(|crc| *crc ^= 1)),
            (with(&|call| call.block_crc32c = block_checksums(&long)).0, long.clone()),
            (Call::ReadShard(beyond), Bytes::new()),
            (Call::OpenPut(wire::OpenPut::default()), Bytes::new()),
        ];
        let Some((call, payload)) = self.draws.pick(&wrong).cloned() else { return };
        let asked = self.zombie.ask_node(self.cluster, node, call.clone(), vec![payload]);
        if let Some(Ok(_)) = asked.await {
            let text = format!("node {node} did what breaks a rule: {call:.300?}");
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, REFUSALS, text);
        }
    }

    /// Writes a shard that belongs to no object, and then different bytes under the same name. The node must keep the
    /// first shard.
    async fn write_twice(&self) {
        let Some((node, mut call, payload)) = self.right_write(0, 0) else { return };
        let Some(shard) = &mut call.shard else { return };
        shard.extent = ExtentId::new(self.granted, self.draws.u128()).to_wire();
        let write =
            |call, payload| self.zombie.ask_node(self.cluster, node, Call::WriteShard(call), vec![payload]);
        let Some(Ok(_)) = write(call.clone(), payload.clone()).await else { return };
        let other: Bytes = payload.iter().map(|byte| !byte).collect();
        call.block_crc32c = block_checksums(&other);
        if let Some(Ok(_)) = write(call, other).await {
            let text = format!("node {node} replaced a shard by another one of the same name");
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, REFUSALS, text);
        }
    }

    /// Writes a shard of a stripe that the extent will not have. Its node has to drop that one, and keep the others.
    async fn write_behind_end(&self) {
        let Some((node, mut call, payload)) = self.right_write(0, 0) else { return };
        let Some(shard) = &mut call.shard else { return };
        shard.stripe += 1;
        self.zombie.ask_node(self.cluster, node, Call::WriteShard(call), vec![payload]).await;
    }

    /// Writes the shard of one slot to the disk of another.
    async fn write_astray(&self) {
        let slots = self.shards.len();
        let slot = self.draws.index(slots);
        let at = (slot + 1 + self.draws.index(slots.saturating_sub(1).max(1))) % slots;
        if slot != at {
            self.write_shard(slot, at).await;
        }
    }

    /// Marks further slots as missing, until there is one durable slot too few for a commit.
    fn too_much(&self, missing: u32) -> Option<u32> {
        let most = self.shards.len().checked_sub(usize::try_from(self.placement.min_durable).ok()?)?;
        let mut slots: Vec<usize> = (0..self.shards.len()).collect();
        self.draws.shuffle(&mut slots);
        let mut all = missing;
        for slot in slots {
            if usize::try_from(all.count_ones()).ok()? > most {
                break;
            }
            all |= bit(slot);
        }
        Some(all)
    }

    /// Waits until a slot with a written shard has moved, or until a random timeout.
    async fn wait_for_move(&self, missing: u32) {
        let Some(traffic) = self.cluster.traffic() else { return };
        let (group, epoch) = (self.placement.group, self.placement.epoch);
        let wait = Duration::from_millis(self.draws.below(WAIT_MS_MAX + 1));
        let until = self.cluster.world.now() + wait;
        let has_moved = || {
            traffic.places(|places| {
                let slots = places.now(group).iter().enumerate();
                slots.into_iter().any(|(slot, place)| place.since > epoch && missing & bit(slot) == 0)
            })
        };
        while self.cluster.world.now() < until && !self.cluster.faults.is_calm() {
            if has_moved() {
                self.cluster.world.probe("a commit came after a slot had moved");
                return;
            }
            self.cluster.world.sleep(LOOK).await;
        }
    }

    /// `None` if the cluster refused, or no server answers.
    pub(super) async fn commit(&self, missing: u32) -> Option<()> {
        let extent = wire::Extent {
            id: self.extent.to_wire(),
            group: self.placement.group,
            epoch: self.placement.epoch,
            length: self.length,
            missing,
        };
        let call = wire::CommitObject {
            tenant: TENANT.to_owned(),
            bucket: MISBEHAVING_BUCKET.to_owned(),
            key: format!("{}", self.draws.below(20)).into_bytes().into(),
            command_id: CommandId::new(self.granted, self.draws.u128()).to_wire(),
            size: self.length,
            crc32c: self.crc32c,
            extents: vec![extent],
            ..Default::default()
        };
        self.zombie.ask_meta(self.cluster, Call::CommitObject(call)).await.ok().map(drop)
    }

    /// Reports at once that the omitted slot has been filled, like a former owner of the slot.
    async fn claim(&self, slot: SlotIndex) {
        let Some(metadata) = oracle::latest(self.cluster) else { return };
        let group = GroupId(self.placement.group);
        let claim = claims::of_fill(self.cluster, self.draws, &metadata, group, slot, self.extent);
        drop(metadata);
        if let Some(claim) = claim {
            claims::make(self.cluster, claim).await;
        }
    }
}
