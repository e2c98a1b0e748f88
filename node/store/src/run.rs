//! Reads several shards at once. Records that follow each other in the log share one transfer.

use std::ops::Range;

use bytes::Bytes;
use codec::verify_blocks;
use env::{AlignedBuf, Disk, DiskFile, Kv, Priority, Read};
use futures_util::future::join_all;
use proto::ShardName;

use crate::StoreError;
use crate::index::Location;
use crate::inner::Inner;
use crate::record::{PAGE_BYTES, PageAddress, ShardMeta};
use crate::scan::pages_of;

type Verified = (ShardMeta, Bytes);

/// A shard of the run.
struct Wanted {
    /// Its position in the run.
    position: usize,
    name: ShardName,
    /// `None` if the index does not have the shard, or cannot be read.
    at: Option<Location>,
}

/// The part of its segment from the beginning of a shard's record to the end of the shard.
fn span(at: &Location) -> Range<u64> {
    at.offset..at.offset + pages_of(&at.shard()).end as u64
}

fn are_adjacent(first: &Wanted, second: &Wanted) -> bool {
    let both = first.at.as_ref().zip(second.at.as_ref());
    both.is_some_and(|(first, second)| first.segment == second.segment && span(first).end == second.offset)
}

impl<D: Disk, K: Kv> Inner<D, K> {
    /// Reads and verifies whole shards. The results have the order of the names.
    pub(super) async fn read_run(
        &self,
        names: &[ShardName],
        priority: Priority,
    ) -> Vec<Result<Verified, StoreError>> {
        let wanted = |(position, name)| Wanted { position, name, at: self.locate(name).ok().flatten() };
        let mut wanted = Vec::from_iter(names.iter().copied().enumerate().map(wanted));
        wanted.sort_by_key(|shard| shard.at.as_ref().map(|at| (at.segment, at.offset)));
        let parts =
            Vec::from_iter(wanted.chunk_by(are_adjacent).map(|part| self.read_adjacent(part, priority)));
        let mut read = Vec::from_iter(wanted.iter().zip(join_all(parts).await.into_iter().flatten()));
        read.sort_by_key(|(shard, _)| shard.position);
        read.into_iter().map(|(_, result)| result).collect()
    }

    /// A shard that the joint transfer does not give is read alone. That read finds the cause, and spares the neighbours.
    async fn read_adjacent(
        &self,
        shards: &[Wanted],
        priority: Priority,
    ) -> Vec<Result<Verified, StoreError>> {
        let mut joined = self.read_joined(shards, priority).await.unwrap_or_default().into_iter();
        let mut results = Vec::with_capacity(shards.len());
        for shard in shards {
            results.push(match joined.next().flatten() {
                Some(verified) => Ok(verified),
                None => self
                    .read_verified(shard.name, (0, 0), priority)
                    .await
                    .map(|(meta, bytes, _)| (meta, bytes)),
            });
        }
        results
    }

    async fn read_joined(&self, shards: &[Wanted], priority: Priority) -> Option<Vec<Option<Verified>>> {
        let [Wanted { at: Some(first), .. }, .., Wanted { at: Some(last), .. }] = shards else { return None };
        let incarnation = self.index.segment(first.segment)?.incarnation;
        let buf = AlignedBuf::uncleared(usize::try_from(span(last).end - first.offset).ok()?);
        let file = self.file(first.segment).await.ok()?;
        let all = file.read(vec![Read { offset: first.offset, buf }], priority).await.pop()?.ok()?.freeze();
        let verify = |shard: &Wanted| {
            let at = shard.at.as_ref()?;
            let record = all.get(usize::try_from(at.offset - first.offset).ok()?..)?;
            let place = PageAddress { segment: at.segment, incarnation, offset: at.offset };
            let meta = self.check_record(shard.name, at, &place, record.get(..PAGE_BYTES)?).ok()?;
            let bytes = record.get(at.shard())?;
            verify_blocks(bytes, 0, &meta.block_crcs).ok()?;
            Some((meta, all.slice_ref(bytes)))
        };
        Some(shards.iter().map(verify).collect())
    }
}
