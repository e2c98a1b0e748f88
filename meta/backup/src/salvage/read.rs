//! Reads the bytes of one stripe from any `k` readable shards.

use bytes::Bytes;
use codec::{Codec, Geometry, SlotMask, digest};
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

/// Reads a part from all shards of its best stripe, whose parity has to fit. One wrong shard is left out if the others reveal it.
pub(super) async fn verified(disks: &impl Disks, codecs: &Codecs, part: &Part) -> Result<Vec<Bytes>, String> {
    let copy = part.copies.first().ok_or("too few shards were found")?;
    let codec = codecs.of(copy.geometry);
    let mut found = vec![None; copy.geometry.slots()];
    let mut problem = format!("the shards of extent {} contradict each other", copy.stripe.extent);
    let reads = Vec::from_iter(copy.shards.iter().map(|(slot, disk)| read(disks, copy, *slot, *disk)));
    for (slot, read) in join_all(reads).await {
        match read {
            Ok(bytes) => found[usize::from(slot.0)] = Some(bytes),
            Err(error) => problem = error,
        }
    }
    let skipped = usize::try_from(part.in_put - copy.offset).unwrap_or(usize::MAX);
    Ok(cut(agreed_data(&codec, &found).ok_or(problem)?, skipped, part.bytes as usize))
}

/// The data shards that fit all these shards, or else the only ones that fit all but one.
fn agreed_data(codec: &Codec, found: &[Option<Bytes>]) -> Option<Vec<Bytes>> {
    let without = |left_out: Option<usize>| {
        let mut shards = found.to_vec();
        left_out.into_iter().for_each(|slot| shards[slot] = None);
        codec.reconstruct(&mut shards, SlotMask::first(found.len())).ok()?;
        let shards = Vec::from_iter(shards.into_iter().flatten());
        codec.verify(&shards).ok()?.then(|| shards[..codec.geometry().k()].to_vec())
    };
    without(None).or_else(|| {
        let mut candidates = (0..found.len()).map(Some).filter_map(without);
        candidates.next().filter(|_| candidates.next().is_none())
    })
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
    let read = match (disks.read(disk, name).await, copy.digests.get(&(slot, disk))) {
        // The disks may have an attempt of a recoding that its second node has rejected, with valid checksums.
        (Ok(bytes), Some(expected)) if digest(&bytes) != *expected => {
            Err(format!("shard {name} does not match its digest"))
        }
        (read, _) => read,
    };
    (slot, read)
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

    /// Two spare shards correct a wrong one, and one spare shard only reveals it.
    #[test]
    fn a_wrong_shard_is_never_taken() {
        let codec = Codec::new(Geometry::new(3, 2, 65_536).unwrap());
        let right = codec.encode((0..192).collect()).unwrap().into_shards();
        for wrong in 0..5 {
            let mut found = Vec::from_iter(right.iter().cloned().map(Some));
            found[wrong] = Some(right[wrong].iter().map(|byte| byte ^ 1).collect());
            assert_eq!(agreed_data(&codec, &found).as_deref(), Some(&right[..3]));
            found[(wrong + 1) % 5] = None;
            assert_eq!(agreed_data(&codec, &found), None);
        }
    }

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
