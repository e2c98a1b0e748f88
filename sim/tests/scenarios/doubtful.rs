//! Moves and repairs of shards that their writer has described wrongly, or that a disk changes at once. The code is 2 + 1.

use std::sync::Arc;

use bytes::Bytes;
use codec::{Codec, Geometry, StripeDigests};
use placement::SlotState;
use proto::wire::request::Call;
use proto::{Level, ShardName, SlotIndex, StripeIndex, frame, hint, wire};
use sim::world::cluster::Cluster;
use simhost::Death;
use simhost::disk::DiskFaults;
use simhost::net::{Sent, Tap, Verdict};

use crate::calls::{Calls, request_of};
use crate::small::*;
use crate::{scenario, scenario_at};

/// Changes the header of each shard that is written.
struct Rewriter(fn(&mut wire::WriteShard));

impl Tap for Rewriter {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(mut request) = request_of(sent) else { return Verdict::Pass };
        let Some(Call::WriteShard(write)) = &mut request.call else { return Verdict::Pass };
        self.0(write);
        Verdict::Replace(frame::encode(&request).unwrap())
    }
}

async fn put_changed(cluster: &Cluster, stripes: usize, change: fn(&mut wire::WriteShard)) {
    cluster.world.network().set_tap(Some(Arc::new(Rewriter(change))));
    put(cluster, "a", stripes).await;
    cluster.world.network().set_tap(None);
}

/// Gives a shard the digests of a stripe whose first shard has other bytes.
fn with_wrong_digests(write: &mut wire::WriteShard) {
    let codec = Codec::new(Geometry::new(2, 1, SHARD_BYTES.try_into().unwrap()).unwrap());
    let other = Bytes::from([[8; SHARD_BYTES], [7; SHARD_BYTES]].concat());
    let digests = StripeDigests::of(&codec, &other).unwrap();
    write.hint = hint::with_digests(&hint::without_digests(&write.hint), digests.as_slice());
}

/// The digests themselves may be wrong. So a move keeps a shard that contradicts them, if no better one can be reconstructed. A
/// second attempt at the move keeps the copies of the first one.
#[test]
fn a_doubtful_shard_is_better_than_none() {
    let mut plan = plan(4);
    plan.tunables.run_shards = 4;
    scenario(plan, async |cluster, world| {
        put_changed(cluster, 2, with_wrong_digests).await;
        let (first, _) = first_shard(&extent(cluster));
        let to = spare_disk(cluster);
        let has_copies =
            || (0..2).all(|it| has(cluster, (ShardName { stripe: StripeIndex(it), ..first }, to)));
        let (calls, node) = (Calls::watch(world), node_of(cluster, to));
        calls.break_only(Some(("report-work", node.process.host().id())));
        move_slot(cluster, to).await;
        until(cluster, has_copies).await;
        world.sleep(SECOND).await;
        node.process.kill(Death::Process, SECOND / 10);
        calls.break_only(None);
        until(cluster, || extent(cluster).group.slots[0].state == SlotState::Whole).await;
        assert!(has_copies());
        assert_eq!(extent(cluster).missing, 0);
        assert!(is_readable(cluster, "a", 2).await);
    });
}

/// A shard that was reconstructed from the shards of two tenants would be readable for one of them.
#[test]
fn no_shard_is_made_from_two_tenants() {
    scenario(plan(4), async |cluster, world| {
        let foreign_parity = |write: &mut wire::WriteShard| {
            if write.shard.as_ref().is_some_and(|shard| shard.slot == 2) {
                write.tenant_tag ^= 1;
            }
        };
        put_changed(cluster, 1, foreign_parity).await;
        assert_eq!(extent(cluster).missing, 0);
        let (shard, disk) = first_shard(&extent(cluster));
        damage(cluster, (shard, disk));
        let to = spare_disk(cluster);
        move_slot(cluster, to).await;
        world.sleep(60 * SECOND).await;
        assert!(!has(cluster, (shard, to)));
        assert_eq!(extent(cluster).missing, 1);
    });
}

/// Without digests, the voters have to confirm the code. Servers of the first level cannot, so there the leader's word is enough.
#[test]
fn a_shard_without_digests_is_reconstructed_at_each_level() {
    for level in [Level::FIRST, Level::NEWEST] {
        scenario_at(level, 900 * SECOND, plan(4), async |cluster, _| {
            put_changed(cluster, 1, |write| write.hint.clear()).await;
            let (shard, disk) = first_shard(&extent(cluster));
            damage(cluster, (shard, disk));
            let to = spare_disk(cluster);
            move_slot(cluster, to).await;
            until(cluster, || extent(cluster).group.slots[0].state == SlotState::Whole).await;
            damage(cluster, (ShardName { slot: SlotIndex(1), ..shard }, extent(cluster).group.slots[1].disk));
            assert!(has(cluster, (shard, to)) && is_readable(cluster, "a", 1).await, "level {level}");
        });
    }
}

/// The new disk of a slot damages a shard before the node has read it back. The move ends only with a whole copy.
#[test]
fn a_copy_is_read_back() {
    scenario(plan(4), async |cluster, _| {
        put(cluster, "a", 1).await;
        let copy = (first_shard(&extent(cluster)).0, spare_disk(cluster));
        let slow =
            DiskFaults { latency_us: (100_000, 100_000), flush_us: (200_000, 200_000), ..Default::default() };
        device(cluster, copy.1).configure(slow);
        move_slot(cluster, copy.1).await;
        until(cluster, || has(cluster, copy)).await;
        damage(cluster, copy);
        until(cluster, || extent(cluster).group.slots[0].state == SlotState::Whole).await;
        assert!(has(cluster, copy));
    });
}
