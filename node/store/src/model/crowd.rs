//! A crowd: small shards that the reference does not know. They fill the disk completely, and are deleted one by one.
//!
//! The few names of the [`universe`](super::universe) cannot show how much of a disk can be used, because their
//! shards are so large that hardly any other shard fits beside them. For a crowd, the test knows how many bytes must
//! fit, whatever died in between.

use env::Priority;
use proto::{Epoch, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, TenantTag};

use super::super::record::PAGE_BYTES;
use super::acts::Store;
use super::universe::{SEGMENT_BYTES, SEGMENTS};
use crate::{CheckedShard, NewShard, StoreError};

const GROUP: GroupId = GroupId(9);
const BYTES: usize = 20_032;
const RECORD_BYTES: u64 = (PAGE_BYTES + BYTES.next_multiple_of(PAGE_BYTES)) as u64;
/// A disk that is not full accepts a shard before it has refused this many.
const REFUSALS_MAX: u32 = 100;
/// Shards on a page of a listing.
const PAGE: usize = 100;

/// This many bytes of a crowd fit on an empty disk. The rest are the spare segments, the space that compaction leaves
/// dead, and the ends of segments that are too short for another shard.
pub(super) const ROOM_BYTES: u64 = (SEGMENTS - 4) * (SEGMENT_BYTES - 2 * PAGE_BYTES as u64 - RECORD_BYTES);

fn shard(number: u32) -> CheckedShard {
    let (extent, stripe) = (ExtentId(u128::from(number)), StripeIndex(0));
    let name = ShardName { group: GROUP, extent, stripe, slot: SlotIndex(0) };
    let mut shard = NewShard::new(name, Epoch(1), TenantTag(1), BYTES).unwrap();
    shard.push(&[number.to_le_bytes()[0]; BYTES]).unwrap();
    shard.seal().unwrap()
}

/// Puts shards until the disk is full, and deletes one in `passing` at once. Returns the bytes of the shards that
/// stay.
pub(super) async fn gather(store: Store, passing: u32) -> Result<u64, String> {
    let (mut there, mut refusals) = (0, 0);
    for number in 1.. {
        let shard = shard(number);
        let name = shard.name();
        match store.put(shard, Priority::Client).await {
            Ok(_) if number % passing == 0 => {
                store.delete(name).await.map_err(|error| format!("{name} is not deleted: {error}"))?;
            }
            Ok(_) => there += RECORD_BYTES,
            Err(StoreError::Full { .. }) => {
                if store.report().await.full {
                    break;
                }
                // Compaction has made room meanwhile.
                refusals += 1;
                if refusals > REFUSALS_MAX {
                    return Err("a disk refuses writes and is not full".to_owned());
                }
            }
            Err(error) => return Err(format!("{name} is refused: {error}")),
        }
    }
    Ok(there)
}

/// Deletes all shards of the crowd, one at a time.
pub(super) async fn disperse(store: Store) -> Result<(), String> {
    loop {
        let page = store.list(GROUP, None, PAGE).await.map_err(|error| error.to_string())?;
        for stat in &page.shards {
            store
                .delete(stat.name)
                .await
                .map_err(|error| format!("{} is not deleted: {error}", stat.name))?;
        }
        if !page.more {
            return Ok(());
        }
    }
}
