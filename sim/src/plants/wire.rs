//! Planted bugs that change messages on the network.

use bytes::Bytes;
use proto::limits::BLOCK_BYTES;
use proto::wire as messages;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;

use super::BugState;

/// Added to the cluster time that nodes receive, in milliseconds, so that all grants seem to have expired.
const LATER_MS: u64 = 3 * proto::limits::GRANT_MS;
/// Number of extents that a rebuild sees.
const SEEN: usize = 1;

/// Writers always use the newest epoch of any participant, not the epoch that they know.
pub(super) fn stale_epoch_accepted(memory: &mut BugState, call: &mut Call) -> bool {
    match call {
        Call::CommitObject(commit) => {
            commit.extents.iter_mut().for_each(|extent| extent.epoch = extent.epoch.saturating_add(1_000));
            !commit.extents.is_empty()
        }
        Call::WriteShard(write) => {
            let Some(shard) = &write.shard else { return false };
            let newest = memory.epochs.entry(shard.group).or_insert(write.epoch);
            *newest = write.epoch.max(*newest);
            let stale = write.epoch < *newest;
            write.epoch = *newest;
            stale
        }
        _ => false,
    }
}

/// Commits hide missing shards from the metadata service.
pub(super) fn missing_hidden(_: &mut BugState, call: &mut Call) -> bool {
    let Call::CommitObject(commit) = call else { return false };
    let hidden = commit.extents.iter().any(|extent| extent.missing != 0);
    commit.extents.iter_mut().for_each(|extent| extent.missing = 0);
    hidden
}

/// A refused write becomes an acknowledged one.
pub(super) fn failed_write_acknowledged(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let refused = matches!((asked, &*reply), (Call::WriteShard(_), Reply::Failure(_)));
    if refused {
        *reply = Reply::WriteShard(messages::WriteShardReply {});
    }
    refused
}

/// Every daemon is allowed to stop.
pub(super) fn may_always_stop(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::CanStop(answer) = reply else { return false };
    !std::mem::replace(&mut answer.yes, true)
}

/// One write in four goes to a disk that the node does not have.
pub(super) fn drop_writes(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::WriteShard(write) = call else { return false };
    let dropped = memory.stream.chance(250_000);
    if dropped {
        write.disk = u32::MAX;
    }
    dropped
}

/// … and is acknowledged nevertheless.
pub(super) fn pretend_written(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let dropped = matches!(asked, Call::WriteShard(write) if write.disk == u32::MAX);
    if dropped {
        *reply = Reply::WriteShard(messages::WriteShardReply {});
    }
    dropped
}

/// Lost and damaged shards are left out of reports.
pub(super) fn damage_unreported(_: &mut BugState, call: &mut Call) -> bool {
    let Call::ReportWork(report) = call else { return false };
    let any = !report.lost.is_empty() || !report.damaged.is_empty();
    report.lost.clear();
    report.damaged.clear();
    any
}

/// A node sees only the first extents of a group.
pub(super) fn rebuild_skips(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListGroupExtents(page) = reply else { return false };
    let short = page.extents.len() > SEEN || page.more;
    page.extents.truncate(SEEN);
    page.more = false;
    short
}

/// The change of a block's checksum when its first bit flips. CRC-32C is linear, so the change is the same for any
/// content.
fn flipped(bytes: usize) -> u32 {
    let mut block = vec![0; bytes];
    let checksum = |block: &[u8]| codec::block_checksums(block).first().copied().unwrap_or(0);
    let zeros = checksum(&block);
    if let Some(first) = block.first_mut() {
        *first = 1;
    }
    zeros ^ checksum(&block)
}

fn patch_first_checksum(read: &messages::ReadShard, reply: &mut Reply) -> bool {
    let Reply::ReadShard(shard) = reply else { return false };
    if read.first_block != 0 {
        return false;
    }
    let bytes = usize::try_from(shard.shard_bytes).unwrap_or(0).min(BLOCK_BYTES);
    let Some(first) = shard.block_crc32c.first_mut() else { return false };
    *first ^= flipped(bytes);
    true
}

/// Replies with whole shards, which only nodes request, have one flipped bit and a matching checksum, and reconstructed shards are
/// not compared with their expected digests …
pub(super) fn repair_header(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let is_whole =
        matches!(asked, Call::ReadShard(read) if read.blocks == 0 && patch_first_checksum(read, reply));
    if is_whole {
        repair_unchecked(memory, asked, reply);
    }
    is_whole
}

/// Nodes that reconstruct shards do not receive the digests of the writer.
pub(super) fn repair_unchecked(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ReadShard(shard) = reply else { return false };
    let was_said = !shard.hint.is_empty();
    shard.hint = Bytes::new();
    was_said
}

/// Shards that are read from their beginning have one flipped bit, and a matching checksum …
pub(super) fn read_header(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    matches!(asked, Call::ReadShard(read) if patch_first_checksum(read, reply))
}

/// … and this flips the bit.
pub(super) fn flip_first(asked: &Call, index: u64, bytes: &Bytes) -> Option<Bytes> {
    let Call::ReadShard(read) = asked else { return None };
    if read.first_block != 0 || index != 1 {
        return None;
    }
    let mut flipped = bytes.to_vec();
    *flipped.first_mut()? ^= 1;
    Some(flipped.into())
}

/// Scrubs of disks are reported as complete at once.
pub(super) fn scrub_skips(_: &mut BugState, call: &mut Call) -> bool {
    let Call::Heartbeat(beat) = call else { return false };
    let scrubs = beat.disks.iter_mut().filter_map(|disk| disk.scrub.as_mut());
    let mut skipped = false;
    for scrub in scrubs.filter(|scrub| scrub.task != 0 && scrub.groups_done < scrub.groups_total) {
        scrub.groups_done = scrub.groups_total;
        skipped = true;
    }
    skipped
}

/// Nodes are asked to verify a shard on a disk that they do not have …
pub(super) fn doubt_nothing(_: &mut BugState, call: &mut Call) -> bool {
    let Call::DoubtShard(doubt) = call else { return false };
    doubt.disk = u32::MAX;
    true
}

/// … and seem to have verified it.
pub(super) fn misfit_kept(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let doubted = matches!(asked, Call::DoubtShard(_));
    if doubted {
        *reply = Reply::DoubtShard(messages::DoubtShardReply { given_up: true });
    }
    doubted
}

/// Every second node reports a separate rack.
pub(super) fn two_in_one_rack(_: &mut BugState, call: &mut Call) -> bool {
    let Call::RegisterNode(node) = call else { return false };
    let wrong = node.node.is_multiple_of(2);
    if wrong {
        node.rack = format!("own-{}", node.node);
    }
    wrong
}

/// Every third delete is sent with a key that does not exist …
pub(super) fn delete_elsewhere(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::DeleteObject(delete) = call else { return false };
    let wrong = delete.precondition.is_none() && memory.stream.chance(330_000);
    if wrong {
        delete.key = Bytes::from_static(b"no such key");
        memory.deletes.insert(delete.command_id.clone());
    }
    wrong
}

/// … and seems to have deleted an object.
pub(super) fn delete_pretended(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let (Call::DeleteObject(delete), Reply::DeleteObject(done)) = (asked, reply) else { return false };
    let wrong = memory.deletes.contains(&delete.command_id);
    done.existed |= wrong;
    wrong
}

/// A gateway lists the parts of an upload in order to complete it …
pub(super) fn salts_listed(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    if let (Call::ListParts(list), Reply::ListParts(page)) = (asked, reply) {
        for part in &page.parts {
            let encryption = part.s3.as_ref().and_then(|facts| facts.encryption.clone());
            memory.listed.insert((list.upload.clone(), part.number), encryption);
        }
    }
    false
}

/// … and the object gets the listed salt, although the part is committed again meanwhile.
pub(super) fn salt_kept(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::CommitObject(messages::CommitObject { part: Some(part), s3: Some(facts), .. }) = call else {
        return false;
    };
    let Some(listed) = memory.listed.get(&(part.upload.clone(), part.number)) else { return false };
    std::mem::replace(&mut facts.encryption, listed.clone()) != *listed
}

/// The prefix of expiry rules is lost.
pub(super) fn expiry_everywhere(_: &mut BugState, call: &mut Call) -> bool {
    let Call::SetBucket(messages::SetBucket { expiry: Some(expiry), .. }) = call else { return false };
    expiry.rules.iter_mut().for_each(|rule| rule.prefix = Bytes::new());
    true
}

/// Deletes of a version lose the version, and so delete the latest one.
pub(super) fn latest_deleted(_: &mut BugState, call: &mut Call) -> bool {
    let Call::DeleteObject(delete) = call else { return false };
    std::mem::take(&mut delete.version) != 0
}

/// One commit in ten carries the command id of an earlier one.
pub(super) fn command_id_reused(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::CommitObject(commit) = call else { return false };
    match &memory.command_id {
        Some(earlier) if memory.stream.chance(100_000) => {
            commit.command_id = earlier.clone();
            true
        }
        _ => {
            memory.command_id = Some(commit.command_id.clone());
            false
        }
    }
}

/// One get in ten returns an earlier result for the key.
pub(super) fn stale_read(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let (Call::GetObject(get), Reply::GetObject(found)) = (asked, reply) else { return false };
    if get.head {
        return false;
    }
    match memory.objects.get(&get.key) {
        Some(earlier) if memory.stream.chance(100_000) && *earlier != *found => {
            *found = earlier.clone();
            true
        }
        _ => {
            memory.objects.insert(get.key.clone(), found.clone());
            false
        }
    }
}

/// Pages of listings lose their last object.
pub(super) fn listing_page_lost(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListObjects(page) = reply else { return false };
    page.objects.len() > 1 && page.objects.pop().is_some()
}

/// One reply in twenty asks the node to drop a shard that was written recently.
pub(super) fn live_extent_dropped(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    match (asked, reply) {
        (Call::WriteShard(write), Reply::WriteShard(_)) => {
            let Some(shard) = &write.shard else { return false };
            let drop = messages::DropExtent {
                group: shard.group,
                extent: shard.extent.clone(),
                slot: shard.slot,
                disk: write.disk,
                epoch: 0,
            };
            memory.written.push(drop);
            false
        }
        (Call::TakeWork(_), Reply::TakeWork(work)) if memory.stream.chance(50_000) => {
            // The shard may belong to another node. Then the request has no effect.
            let some = memory.stream.pick(&memory.written).cloned();
            let any = some.is_some();
            work.drops.extend(some);
            any
        }
        (Call::Heartbeat(_), Reply::Heartbeat(beat)) => {
            beat.work = true;
            true
        }
        _ => false,
    }
}

/// Nodes receive a cluster time at which all grants have expired.
pub(super) fn orphans_too_early(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListGroupExtents(page) = reply else { return false };
    page.cluster_time_ms = page.cluster_time_ms.saturating_add(LATER_MS);
    true
}

/// Receipts promise to tolerate the loss of one disk more.
pub(super) fn receipt_too_good(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::CommitObject(done) = reply else { return false };
    let Some(tolerance) = done.tolerance.as_mut() else { return false };
    tolerance.disks = tolerance.disks.saturating_add(1);
    true
}

/// Receipts promise to tolerate as many sites as racks.
pub(super) fn receipt_counts_racks(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::CommitObject(done) = reply else { return false };
    let Some(tolerance) = done.tolerance else { return false };
    done.site_tolerance.get_or_insert_default().sites_of_shards = tolerance.racks;
    true
}

/// Nodes are asked to drop a wrong slot, of which they have no shards …
pub(super) fn drop_another(memory: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::TakeWork(work) = reply else { return false };
    let mut any = false;
    for drop in work.drops.iter_mut().filter(|drop| drop.extent.is_empty()) {
        memory.whole_slots.insert((drop.group, drop.disk), drop.slot);
        drop.slot = another(drop.slot);
        any = true;
    }
    any
}

/// … and their reports seem to be about the right slot.
pub(super) fn drop_nothing(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::ReportWork(report) = call else { return false };
    let mut any = false;
    for drop in report.dropped.iter_mut().filter(|drop| drop.extent.is_empty()) {
        let asked = memory.whole_slots.get(&(drop.group, drop.disk)).copied();
        if let Some(slot) = asked.filter(|slot| another(*slot) == drop.slot) {
            drop.slot = slot;
            any = true;
        }
    }
    any
}

fn another(slot: u32) -> u32 {
    if slot == 0 { 1 } else { slot - 1 }
}

/// Each attempt uses a new id, as if the first one had been forgotten.
pub(super) fn task_begun_twice(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::BeginTask(begin) = call else { return false };
    let mut id = begin.command_id.to_vec();
    let Some(last) = id.last_mut() else { return false };
    *last = u8::try_from(memory.stream.below(256)).unwrap_or(0);
    begin.command_id = id.into();
    true
}
