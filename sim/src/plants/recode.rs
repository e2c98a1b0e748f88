//! Planted bugs in recodings. [`ALL`](super::ALL) describes each.

use std::sync::Arc;

use env::kv::Change;
use meta::state::db::tables;
use proto::ExtentId;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;

use super::BugState;
use super::hardware::rewrite;
use crate::world::cluster::Cluster;

pub(super) fn forwarding_outlives_purge(cluster: &Arc<Cluster>) {
    rewrite(cluster, |_, change| {
        if matches!(change, Change::Delete(tables::RECODED, _)) { Vec::new() } else { vec![change] }
    });
}

pub(super) fn kept_backups_ignored(_: &mut BugState, call: &mut Call) -> bool {
    let Call::NoteKeptBackups(note) = call else { return false };
    note.oldest_index = u64::MAX;
    true
}

/// The node that takes over a slot does not learn of new extents, as if they were swapped in after it has listed the group.
pub(super) fn swap_misses_move(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListGroupExtents(page) = reply else { return false };
    let is_new = |extent: &mut proto::wire::Extent| {
        ExtentId::from_wire(&extent.id).is_ok_and(ExtentId::is_of_recoding)
    };
    !page.more && page.extents.pop_if(is_new).is_some()
}

/// A client gets the extents that it was first told for a version.
pub(super) fn get_keeps_old_extents(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let (Call::GetObject(get), Reply::GetObject(found)) = (asked, reply) else { return false };
    if get.head || get.from > 0 {
        return false;
    }
    let first = memory.objects.entry(get.key.clone()).or_default();
    if first.object != found.object {
        *first = found.clone();
    }
    std::mem::replace(found, first.clone()) != *first
}

/// The leader takes each disk for at most a quarter full.
pub(super) fn recoding_ignores_room(_: &mut BugState, call: &mut Call) -> bool {
    let Call::Heartbeat(beat) = call else { return false };
    for disk in &mut beat.disks {
        disk.used_bytes = disk.used_bytes.min(disk.capacity_bytes / 4);
        disk.full = false;
    }
    true
}
