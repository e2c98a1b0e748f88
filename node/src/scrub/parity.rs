//! Compares the shards of a stripe with one another.
//!
//! Each disk returns the digest of its shard ([`codec::digest`]), and the hint that is kept with the shard. The hint
//! has the digests that all shards of the stripe should have, as their writer computed them ([`StripeDigests`]). Shards
//! that do not match are wrong, as long as the others suffice to reconstruct them.
//!
//! The nodes of wrong shards are told. Such a node compares the stripe itself, and only then drops its shard, which is
//! reconstructed. When the right digests are unknown, or too many shards are wrong, nothing is changed, and operators
//! see the contradiction in the log and in reports.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codec::{Agreement, Codec, StripeDigests, agreement, digest, verify_blocks};
use env::rpc::{Reply, Target};
use env::{DaemonEnv, Expect, Priority};
use futures_util::future::join_all;
use proto::{DiskId, ErrorCode, Failure, Identity, Request, ShardName, SlotIndex, hint, wire};
use tracing::{debug, warn};

use crate::failure::to_failure;
use crate::membership::map::{DiskAt, Placement};
use crate::node::Node;
use crate::repair::damage::Loss;
use crate::repair::report::report_lost;
use store::StoreError;

/// How long a peer may take for a digest. The peer's other reads go first.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may take to compare a stripe itself.
const SUSPECT_TIMEOUT: Duration = Duration::from_secs(90);

/// The result for a stripe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StripeVerdict {
    /// The shards match, or those that did not were dropped.
    Settled,
    /// The shards contradict one another, and cannot be corrected.
    Contradiction,
}

/// The result for a stripe, and its cost.
pub(super) struct StripeResult {
    pub(super) verdict: StripeVerdict,
    /// Shards that were read for it.
    pub(super) shards: u64,
}

/// A stripe that was compared.
struct Compared {
    agreement: Agreement,
    /// Shards that were read.
    read: u64,
    /// The digest of the shard on the disk that compares the stripe.
    own: Option<u64>,
}

/// The answer of a disk about its shard.
struct ShardAnswer {
    digest: u64,
    hint: Bytes,
}

/// The digests that the shards of a stripe should have, from the first hint that has them. `None` for stripes that were
/// written without digests.
pub(crate) fn expected_digests<'a>(
    codec: &Codec,
    hints: impl IntoIterator<Item = &'a Bytes>,
) -> Option<StripeDigests> {
    hints.into_iter().find_map(|hint| StripeDigests::parse(codec, &hint::digests(hint)))
}

/// Compares the stripe of a shard on one of this node's disks, and has the wrong shards dropped.
///
/// # Errors
///
/// When too few shards can be read to compare them, or when the node of a wrong shard does not answer.
pub(super) async fn look<E: DaemonEnv>(
    node: &Node<E>,
    placement: &Placement,
    disk: DiskId,
    name: ShardName,
    shard_bytes: usize,
) -> Result<StripeResult, Failure> {
    let Compared { agreement, read: shards, own } = compare(node, placement, disk, name, shard_bytes).await?;
    let wrong = match agreement {
        Agreement::Whole => return Ok(StripeResult { verdict: StripeVerdict::Settled, shards }),
        Agreement::None => return Ok(StripeResult { verdict: StripeVerdict::Contradiction, shards }),
        Agreement::Unknown => {
            let text = format!("stripe of shard {name}: too few shards can be read to compare them");
            return Err(Failure::new(ErrorCode::Unavailable, text));
        }
        Agreement::AllBut(wrong) => wrong,
    };
    let mut verdict = StripeVerdict::Settled;
    for slot in wrong.iter() {
        if slot == name.slot {
            drop_wrong_shard(node, disk, name, own).await?;
        } else if !tell(node, placement, ShardName { slot, ..name }).await? {
            verdict = StripeVerdict::Contradiction;
        }
    }
    Ok(StripeResult { verdict, shards })
}

/// Compares a stripe. When the disk's own shard was dropped meanwhile, there is nothing to compare.
async fn compare<E: DaemonEnv>(
    node: &Node<E>,
    placement: &Placement,
    disk: DiskId,
    name: ShardName,
    shard_bytes: usize,
) -> Result<Compared, Failure> {
    let slots = (0_u8..).map(SlotIndex).zip(&placement.places);
    let asked = slots.map(|(slot, place)| {
        let at = place.may_have_all(Some(disk)).then_some(&place.at);
        fetch(node, at, ShardName { slot, ..name }, shard_bytes)
    });
    let answers = join_all(asked).await;
    let own = answers.get(usize::from(name.slot.0));
    if let Some(Err(failure)) = own
        && failure.code == ErrorCode::NoSuchShard
    {
        return Ok(Compared { agreement: Agreement::Whole, read: 0, own: None });
    }
    let said: Vec<Option<ShardAnswer>> = answers.into_iter().map(|answer| answer.ok().flatten()).collect();
    let read = u64::try_from(said.iter().flatten().count()).unwrap_or(u64::MAX);
    let codec = Codec::new(placement.geometry);
    let expected_digests = expected_digests(&codec, said.iter().flatten().map(|said| &said.hint));
    let digests: Vec<Option<u64>> = said.iter().map(|said| Some(said.as_ref()?.digest)).collect();
    let own = digests.get(usize::from(name.slot.0)).copied().flatten();
    Ok(Compared { agreement: agreement(&codec, expected_digests.as_ref(), &digests), read, own })
}

/// The digest and the hint of a shard, wherever it is. `None` when the slot has no disk that is worth a request, or
/// when the shard has a wrong length, which its own node finds.
async fn fetch<E: DaemonEnv>(
    node: &Node<E>,
    at: Option<&DiskAt>,
    name: ShardName,
    shard_bytes: usize,
) -> Result<Option<ShardAnswer>, Failure> {
    let Some(at) = at else { return Ok(None) };
    if let Some(store) = node.disks.store(at.disk) {
        let _spent = node.traffic.peer_reads.spend(at.disk, shard_bytes).await?;
        let read = store.read(name, 0, 0, Priority::Scrub).await;
        let read = read.inspect_err(|error| node.note_lost(at.disk, &name, error))?;
        let is_whole = read.bytes.len() == shard_bytes;
        return Ok(is_whole.then(|| ShardAnswer { digest: digest(&read.bytes), hint: read.hint }));
    }
    let target = Target { address: at.address.clone(), expect: Expect::Exactly(Identity::Node(at.node)) };
    let request =
        wire::ReadShard { shard: Some(name.into()), disk: at.disk.0, digest: true, ..Default::default() };
    let asked =
        node.membership.leader.caller().call(&target, request.into_call(), Vec::new(), DIGEST_TIMEOUT).await;
    let (head, payload) = asked.and_then(Reply::of::<wire::ReadShard>).map_err(to_failure)?;
    if head.shard_bytes as usize != shard_bytes {
        return Ok(None);
    }
    let digest = match head.digest {
        Some(digest) => Some(digest),
        None => digest_of_payload(&payload, &head, shard_bytes)?,
    };
    Ok(digest.map(|digest| ShardAnswer { digest, hint: head.hint }))
}

/// The digest of a shard from a node that does not know digests, and sends the shard instead.
fn digest_of_payload(
    payload: &Bytes,
    head: &wire::ReadShardReply,
    shard_bytes: usize,
) -> Result<Option<u64>, Failure> {
    verify_blocks(payload, 0, &head.block_crc32c)
        .map_err(|error| Failure::new(ErrorCode::ChecksumMismatch, error.to_string()))?;
    Ok((payload.len() == shard_bytes).then(|| digest(payload)))
}

/// Tells the node of another slot that its shard is wrong. Returns whether that node agrees, and has dropped the shard.
///
/// # Errors
///
/// When the node does not answer, or cannot compare the stripe.
pub(super) async fn tell<E: DaemonEnv>(
    node: &Node<E>,
    placement: &Placement,
    name: ShardName,
) -> Result<bool, Failure> {
    let at = placement.place(name.slot).map(|place| &place.at);
    let at = at.ok_or_else(|| Failure::new(ErrorCode::Internal, "a slot that the group does not have"))?;
    debug!(shard = %name, disk = %at.disk, "is not what it should be");
    let target = Target { address: at.address.clone(), expect: Expect::Exactly(Identity::Node(at.node)) };
    let request = wire::DoubtShard { shard: Some(name.into()), disk: at.disk.0 };
    let reply = node.membership.leader.caller().ask(&target, request, SUSPECT_TIMEOUT).await;
    Ok(reply.map_err(to_failure)?.given_up)
}

/// Handles the claim of a peer that a shard of this node is wrong. Returns whether the claim is true and the shard is
/// gone. Then the metadata service knows of the loss already, so that no scrub ends before its findings are counted.
///
/// # Errors
///
/// When the shard does not belong to this node, when too few others can be read to compare them, or when the metadata
/// service does not answer.
pub(crate) async fn check_suspect<E: DaemonEnv>(
    node: Arc<Node<E>>,
    disk: DiskId,
    name: ShardName,
) -> Result<bool, Failure> {
    let placement = node.membership.placement(name.group).filter(|placement| placement.has(name.slot, disk));
    let store = node.disks.store(disk);
    let (Some(placement), Some(store)) = (placement, store) else {
        return Err(Failure::new(ErrorCode::NotMine, format!("shard {name} has no place on disk {disk}")));
    };
    let Some(header) = store.header(name, Priority::Scrub).await? else { return Ok(true) };
    let compared = compare(&node, &placement, disk, name, header.stat.shard_bytes as usize).await?;
    let is_wrong = matches!(compared.agreement, Agreement::AllBut(wrong) if wrong.contains(name.slot));
    if is_wrong {
        drop_wrong_shard(&node, disk, name, compared.own).await?;
        report_lost(&node).await?;
    }
    Ok(is_wrong)
}

/// Drops a wrong shard with this digest, and has it reconstructed from the others. It may have been reconstructed
/// already, since more than one disk may find it.
async fn drop_wrong_shard<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    name: ShardName,
    wrong: Option<u64>,
) -> Result<(), Failure> {
    let Some(store) = node.disks.store(disk) else { return Ok(()) };
    let _alone = node.groups.lock(name.group).await;
    match store.read(name, 0, 0, Priority::Scrub).await {
        Ok(read) if Some(digest(&read.bytes)) == wrong => {}
        Ok(_) | Err(StoreError::NoSuchShard(_)) => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    warn!(%disk, shard = %name, "shard has valid checksums and wrong content: it is reconstructed");
    store.delete(name).await?;
    node.repair.lost.push(disk, &name, Loss::Misfit);
    Ok(())
}
