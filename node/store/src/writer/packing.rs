//! Combines the small shards of a batch into packs.

use std::collections::VecDeque;

use env::{AlignedBuf, Priority};

use super::{Append, RecordBody, Reply};
use crate::record::pack::{PackSize, SHARD_BYTES_MAX};
use crate::record::{PAGE_BYTES, ShardMeta};

/// The longest pack. Its padding is at most 3 % of it.
const PACK_BYTES_MAX: u64 = 128 << 10;
/// At least this many packs fit a segment, so that little of its end stays unused.
const PACKS_PER_SEGMENT_MIN: u64 = 4;

struct Small {
    meta: ShardMeta,
    /// A page, and then the shard.
    buf: AlignedBuf,
    priority: Priority,
    replies: Vec<Reply>,
}

/// Replaces the small shards by packs, which come first. The order is free, because a batch changes each name once.
pub(super) fn pack(appends: VecDeque<Append>, segment_bytes: u64) -> VecDeque<Append> {
    let (mut small, mut others) = (Vec::new(), Vec::new());
    for append in appends {
        match append {
            Append { what: RecordBody::Shard(meta, buf), priority, replies }
                if meta.shard_bytes as usize <= SHARD_BYTES_MAX =>
            {
                small.push(Small { meta: *meta, buf, priority, replies });
            }
            other => others.push(other),
        }
    }
    let bytes_max = PACK_BYTES_MAX.min(segment_bytes / PACKS_PER_SEGMENT_MIN);
    let mut all = VecDeque::new();
    while !small.is_empty() {
        let count = next_count(&small, bytes_max);
        all.push_back(join(small.drain(..count).collect()));
    }
    all.extend(others);
    all
}

/// The number of shards in the next pack: all if they fit, otherwise the number with the smallest share of padding.
fn next_count(small: &[Small], bytes_max: u64) -> usize {
    let sizes = small.iter().scan(PackSize::default(), |size, shard| {
        *size = size.with(&shard.meta);
        (size.shards_at() <= PAGE_BYTES && size.record_bytes() as u64 <= bytes_max).then_some(*size)
    });
    let merit = |(count, size): &(usize, PackSize)| {
        (*count == small.len(), 100 * size.net_bytes() / size.record_bytes())
    };
    (1..).zip(sizes).max_by_key(merit).map_or(1, |(count, _)| count)
}

fn join(small: Vec<Small>) -> Append {
    let size = small.iter().fold(PackSize::default(), |size, shard| size.with(&shard.meta));
    let priority = small.iter().map(|shard| shard.priority).min().unwrap_or(Priority::Client);
    let mut buf = AlignedBuf::zeroed(size.record_bytes());
    let (mut at, mut shards, mut replies) = (size.shards_at(), Vec::new(), Vec::new());
    for shard in small {
        let bytes = shard.meta.shard_bytes as usize;
        buf.as_mut_slice()[at..][..bytes].copy_from_slice(&shard.buf.as_slice()[PAGE_BYTES..][..bytes]);
        at += bytes;
        shards.push(shard.meta);
        replies.extend(shard.replies);
    }
    Append { what: RecordBody::Pack(shards, buf), priority, replies }
}
