//! Planted bugs in recodings. [`ALL`](super::ALL) describes each.

use std::sync::Arc;

use env::kv::Change;
use meta::state::db::tables;
use proto::wire::request::Call;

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
