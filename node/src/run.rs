//! Runs: the shards that one slot has of consecutive stripes of an extent.
//!
//! A run usually lies in one piece on its disk. So repairs, moves and the scrub transfer whole runs, for one seek each.

use codec::ExtentLayout;
use proto::limits::RUN_SHARDS_MAX;
use proto::{ExtentId, GroupId, ShardName, SlotIndex, StripeIndex};

/// A shard, and the length that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpectedShard {
    pub(crate) name: ShardName,
    pub(crate) bytes: usize,
}

/// All shards that a slot has of an extent.
pub(crate) fn shards_of(
    group: GroupId,
    extent: ExtentId,
    slot: SlotIndex,
    layout: ExtentLayout,
) -> Vec<ExpectedShard> {
    let shard = |stripe| {
        Some(ExpectedShard {
            name: ShardName { group, extent, stripe, slot },
            bytes: layout.shard_bytes(stripe)?,
        })
    };
    (0..layout.stripes()).map(StripeIndex).filter_map(shard).collect()
}

/// The shard of the same slot in the next stripe.
pub(crate) fn successor(name: &ShardName) -> Option<ShardName> {
    Some(ShardName { stripe: StripeIndex(name.stripe.0.checked_add(1)?), ..*name })
}

/// The length of all shards together.
pub(crate) fn bytes_of(run: &[ExpectedShard]) -> usize {
    run.iter().map(|shard| shard.bytes).sum()
}

/// The names of the shards.
pub(crate) fn names_of(run: &[ExpectedShard]) -> Vec<ShardName> {
    run.iter().map(|shard| shard.name).collect()
}

/// Cuts shards into runs of at most `bytes_max` bytes. A longer shard is a run of its own.
pub(crate) fn runs(mut shards: &[ExpectedShard], bytes_max: usize) -> impl Iterator<Item = &[ExpectedShard]> {
    std::iter::from_fn(move || {
        let mut bytes = shards.first()?.bytes;
        let following = shards.windows(2).take(RUN_SHARDS_MAX - 1).take_while(|pair| {
            bytes = bytes.saturating_add(pair[1].bytes);
            bytes <= bytes_max && successor(&pair[0].name) == Some(pair[1].name)
        });
        let length = 1 + following.count();
        shards.split_off(..length)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run ends at its limits, at a missing stripe, and with its extent.
    #[test]
    fn runs_are_consecutive_and_bounded() {
        let lengths = |shards: &[(u128, u32, usize)]| {
            let shard = |&(extent, stripe, bytes): &(u128, u32, usize)| {
                let extent = ExtentId(extent);
                let stripe = StripeIndex(stripe);
                ExpectedShard {
                    name: ShardName { group: GroupId(1), extent, stripe, slot: SlotIndex(0) },
                    bytes,
                }
            };
            Vec::from_iter(runs(&Vec::from_iter(shards.iter().map(shard)), 100).map(<[_]>::len))
        };
        assert_eq!(lengths(&[]), [0; 0]);
        assert_eq!(lengths(&[(1, 0, 40), (1, 1, 40), (1, 2, 40), (1, 3, 40), (1, 4, 20)]), [2, 3]);
        assert_eq!(lengths(&[(1, 0, 500), (1, 1, 1), (1, 3, 1), (2, 4, 1)]), [1, 1, 1, 1]);
        assert_eq!(lengths(&Vec::from_iter((0..20).map(|stripe| (1, stripe, 1)))), [RUN_SHARDS_MAX, 4]);
    }
}
