//! Reads runs from other disks, and remembers how long each disk took.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use codec::verify_blocks;
use env::rpc::{Reply, Target};
use env::{Clock, DaemonEnv, Expect, Lock, Monotonic, Priority};
use proto::limits::HINT_BYTES_MAX;
use proto::{DiskId, ErrorCode, Failure, Identity, Request, ShardName, SlotIndex, TenantTag, wire};

use crate::failure::to_failure;
use crate::membership::map::DiskAt;
use crate::node::Node;
use crate::run::ExpectedShard;

/// How long a peer may take for one request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A latency is remembered for this multiple of itself, and at least for `REMEMBERED_MIN`. Then an avoided disk is tried again.
const REMEMBERED_TIMES: u32 = 20;
const REMEMBERED_MIN: Duration = Duration::from_secs(2);

/// A shard with valid checksums.
pub(crate) struct Fetched {
    pub(crate) bytes: Bytes,
    pub(crate) tenant_tag: TenantTag,
    /// The hint about the object and the stripe. Empty for shards written before hints existed.
    pub(crate) hint: Bytes,
}

/// The recent latency of each disk that this node has read from, with the time of its last answer.
#[derive(Default)]
pub(crate) struct Latencies(Lock<BTreeMap<DiskId, (Duration, Monotonic)>>);

impl Latencies {
    /// Zero for a disk that was not asked recently.
    pub(super) fn of(&self, disk: DiskId, now: Monotonic) -> Duration {
        match self.0.lock().get(&disk) {
            Some(&(latency, at)) if now.since(at) < REMEMBERED_MIN.max(latency * REMEMBERED_TIMES) => latency,
            _ => Duration::ZERO,
        }
    }

    fn note(&self, disk: DiskId, took: Duration, now: Monotonic) {
        let before = self.of(disk, now);
        let latency = if before.is_zero() { took } else { (before + took) / 2 };
        self.0.lock().insert(disk, (latency, now));
    }
}

/// Reads the shards that `slot` has of the stripes of a run. A peer may answer with the first shards only, as older nodes always
/// do. It is then asked for the rest.
pub(crate) async fn fetch<E: DaemonEnv>(
    node: &Node<E>,
    (from, slot): (&DiskAt, SlotIndex),
    run: &[ExpectedShard],
    priority: Priority,
) -> Result<Vec<Fetched>, Failure> {
    let target = Target { address: from.address.clone(), expect: Expect::Exactly(Identity::Node(from.node)) };
    let caller = node.membership.leader.caller();
    let clock = node.env.clock();
    let mut fetched = Vec::with_capacity(run.len());
    while let rest @ [first, following @ ..] = &run[fetched.len()..] {
        let request = wire::ReadShard {
            shard: Some(ShardName { slot, ..first.name }.into()),
            disk: from.disk.0,
            following: u32::try_from(following.len()).unwrap_or(0),
            is_move: priority == Priority::Move,
            ..Default::default()
        };
        let asked_at = clock.now();
        let reply = caller.call(&target, request.into_call(), Vec::new(), READ_TIMEOUT).await;
        node.repair.latencies.note(from.disk, clock.now().since(asked_at), clock.now());
        let (head, payload) = reply.and_then(Reply::of::<wire::ReadShard>).map_err(to_failure)?;
        caller.local().site().note_read(&from.site, payload.len());
        fetched.extend(parse(head, payload, rest)?);
    }
    Ok(fetched)
}

/// The shards of a reply: at least one, and no more than were asked for.
fn parse(
    mut head: wire::ReadShardReply,
    mut payload: Bytes,
    run: &[ExpectedShard],
) -> Result<Vec<Fetched>, Failure> {
    let damaged = |text: String| Failure::new(ErrorCode::DamagedShard, text);
    let following = std::mem::take(&mut head.following);
    let mut shards = Vec::new();
    for (head, expected) in std::iter::once(head).chain(following).zip(run) {
        let stripe = expected.name.stripe;
        let lengths = (head.shard_bytes as usize, payload.len());
        if lengths.0 != expected.bytes || lengths.1 < expected.bytes {
            return Err(damaged(format!(
                "its shard of stripe {stripe} has {lengths:?} bytes, expected {}",
                expected.bytes
            )));
        }
        let bytes = payload.split_to(expected.bytes);
        verify_blocks(&bytes, 0, &head.block_crc32c)
            .map_err(|error| Failure::new(ErrorCode::ChecksumMismatch, error.to_string()))?;
        if head.hint.len() > HINT_BYTES_MAX {
            return Err(damaged(format!(
                "its shard of stripe {stripe} has a hint of {} bytes",
                head.hint.len()
            )));
        }
        shards.push(Fetched { bytes, tenant_tag: TenantTag(head.tenant_tag), hint: head.hint });
    }
    if payload.is_empty() {
        Ok(shards)
    } else {
        Err(damaged(format!("it sent {} bytes too many", payload.len())))
    }
}

#[cfg(test)]
mod tests {
    use proto::{ExtentId, GroupId, StripeIndex};

    use super::*;

    /// A reply may have the first shards of a run, but no other bytes.
    #[test]
    fn replies_are_checked() {
        let name =
            ShardName { group: GroupId(1), extent: ExtentId(1), stripe: StripeIndex(0), slot: SlotIndex(0) };
        let run = [ExpectedShard { name, bytes: 2 }; 2];
        let head = |shard: &[u8]| wire::ReadShardReply {
            shard_bytes: shard.len().try_into().unwrap(),
            block_crc32c: codec::block_checksums(shard),
            ..Default::default()
        };
        let shards = |described: &[&str], payload: &'static str| {
            let following = described[1..].iter().map(|shard| head(shard.as_bytes())).collect();
            let reply = wire::ReadShardReply { following, ..head(described[0].as_bytes()) };
            parse(reply, payload.into(), &run)
                .ok()
                .map(|shards| Vec::from_iter(shards.into_iter().map(|shard| shard.bytes)))
        };
        assert_eq!(shards(&["ab", "cd"], "abcd").unwrap(), ["ab", "cd"]);
        assert_eq!(shards(&["ab"], "ab").unwrap(), ["ab"]);
        for (described, payload) in [
            (&["ab", "cd"][..], "abc"),
            (&["ab", "cd"], "abcx"),
            (&["ab"], "abcd"),
            (&["abc"], "abc"),
            (&["ab", "cd", "ef"], "abcdef"),
        ] {
            assert_eq!(shards(described, payload), None, "{described:?} in {payload}");
        }
    }

    /// A slow answer is remembered for longer than a fast one.
    #[test]
    fn latencies_are_forgotten() {
        let latencies = Latencies::default();
        let at = |seconds| Monotonic::new(Duration::from_secs(seconds));
        latencies.note(DiskId(1), Duration::from_millis(10), at(0));
        latencies.note(DiskId(1), Duration::from_millis(30), at(0));
        latencies.note(DiskId(2), Duration::from_secs(3), at(0));
        let millis = |now| [1, 2].map(|disk| latencies.of(DiskId(disk), at(now)).as_millis());
        assert_eq!([1, 59, 60].map(millis), [[20, 3000], [0, 3000], [0, 0]]);
    }
}
