//! Reads the bytes of one stripe from any `k` readable shards.

use bytes::Bytes;
use codec::{Codec, Geometry, SlotMask};
use env::Lock;
use futures_util::future::join_all;
use proto::{ShardName, SlotIndex};

use super::plan::{Copy, Part};

/// The disks on which shards were found.
pub trait Disks: Sync {
    /// Reads and verifies a whole shard of the disk with this index. The error names the disk.
    fn read(&self, disk: usize, shard: ShardName) -> impl Future<Output = Result<Bytes, String>> + Send;
}

/// The codecs of the stripes so far.
#[derive(Default)]
pub struct Codecs(Lock<Vec<Codec>>);

impl Codecs {
    fn of(&self, geometry: Geometry) -> Codec {
        let mut known = self.0.lock();
        known.iter().find(|codec| codec.geometry() == geometry).cloned().unwrap_or_else(|| {
            let codec = Codec::new(geometry);
            known.push(codec.clone());
            codec
        })
    }
}

/// Reads a part of an object. Unreadable data shards are reconstructed. The pieces are in order.
///
/// # Errors
///
/// The errors of the shards, if too few of them can be read.
pub async fn part(disks: &impl Disks, codecs: &Codecs, part: &Part) -> Result<Vec<Bytes>, String> {
    let mut problem = "no shard was found".to_owned();
    for copy in &part.copies {
        let skipped = usize::try_from(part.in_put - copy.offset).unwrap_or(usize::MAX);
        match stripe(disks, &codecs.of(copy.geometry), copy).await {
            Ok(shards) => return Ok(cut(shards, skipped, part.bytes as usize)),
            Err(error) => problem = error,
        }
    }
    Err(format!("from byte {} on: {problem}", part.offset))
}

/// The data shards of a stripe.
async fn stripe(disks: &impl Disks, codec: &Codec, copy: &Copy) -> Result<Vec<Bytes>, String> {
    let k = codec.geometry().k();
    let wanted = SlotMask::first(k);
    let mut shards: Vec<Option<Bytes>> = vec![None; codec.geometry().slots()];
    let mut problems = Vec::new();
    // Shards are read in the order of slots, so data shards come first. Each round reads as many as are still missing.
    let mut waiting = copy.shards.clone();
    loop {
        let here: SlotMask = (0..)
            .map(SlotIndex)
            .zip(&shards)
            .filter(|(_, shard)| shard.is_some())
            .map(|(slot, _)| slot)
            .collect();
        let Some(sources) = codec.choose(here.iter().chain(waiting.iter().map(|(slot, _)| *slot)), wanted)
        else {
            let stripe = copy.stripe;
            return Err(format!(
                "stripe {}/{}/{} has {} shards that can be read, too few of {k} + {}; {}",
                stripe.group,
                stripe.extent,
                stripe.stripe,
                here.len(),
                codec.geometry().m(),
                problems.join("; ")
            ));
        };
        let mut next = sources.difference(here);
        if next.is_empty() {
            break;
        }
        let round = waiting.extract_if(.., |(slot, _)| next.remove(*slot));
        let round: Vec<_> = round.map(|(slot, disk)| read(disks, copy, slot, disk)).collect();
        for (slot, read) in join_all(round).await {
            match (read, shards.get_mut(usize::from(slot.0))) {
                (Ok(bytes), Some(place)) => *place = Some(bytes),
                (Ok(_), None) => {}
                (Err(problem), _) => problems.push(problem),
            }
        }
    }
    codec.reconstruct(&mut shards, wanted).map_err(|error| error.to_string())?;
    Ok(shards.into_iter().take(k).flatten().collect())
}

async fn read(
    disks: &impl Disks,
    copy: &Copy,
    slot: SlotIndex,
    disk: usize,
) -> (SlotIndex, Result<Bytes, String>) {
    let stripe = copy.stripe;
    let name = ShardName { group: stripe.group, extent: stripe.extent, stripe: stripe.stripe, slot };
    (slot, disks.read(disk, name).await)
}

/// The `bytes` bytes of the data shards that follow the `skipped` ones.
fn cut(shards: Vec<Bytes>, mut skipped: usize, bytes: usize) -> Vec<Bytes> {
    let mut left = bytes;
    let take = |mut shard: Bytes| {
        skipped -= shard.split_to(skipped.min(shard.len())).len();
        shard.truncate(left);
        left -= shard.len();
        shard
    };
    shards.into_iter().map(take).filter(|shard| !shard.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The padding after the end of a short stripe is removed, in whichever shard the stripe ends.
    #[test]
    fn stripes_are_cut_at_their_end() {
        let shards = || vec![Bytes::from("abc"), Bytes::from("def"), Bytes::from("ghi")];
        for (bytes, expected) in [(9, "abcdefghi"), (7, "abcdefg"), (6, "abcdef"), (1, "a")] {
            assert_eq!(cut(shards(), 0, bytes).concat(), expected.as_bytes());
        }
        assert_eq!(cut(shards(), 4, 3).concat(), b"efg");
    }
}
