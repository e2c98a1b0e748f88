//! Planted bugs in a vault and its source. [`ALL`](super::ALL) describes each.

use std::sync::{Arc, Mutex};

use env::kv::Change;
use meta::state::db::tables;
use proto::wire;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;

use super::BugState;
use super::attack::store_wrongly;
use super::hardware::rewrite;
use crate::world::cluster::Cluster;
use crate::world::process::lock;

pub(super) fn salts_not_copied(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::COPIES, |row: &mut wire::ObjectRow| {
        row.s3.iter_mut().flat_map(|facts| &mut facts.encryption).for_each(|it| it.salts.clear());
    });
}

pub(super) fn rows_leave_early(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::COPIES, |row: &mut wire::ObjectRow| {
        row.stay.iter_mut().for_each(|stay| stay.left = stay.left.saturating_sub(1));
    });
}

pub(super) fn lag_unreported(_: &mut BugState, call: &mut Call) -> bool {
    let Call::NoteVault(wire::NoteVault { report: Some(report), .. }) = call else { return false };
    !std::mem::take(&mut report.behind).is_empty()
}

pub(super) fn removals_not_copied(_: &mut BugState, call: &mut Call) -> bool {
    let Call::CopyRows(copy) = call else { return false };
    !std::mem::take(&mut copy.removed).is_empty()
}

pub(super) fn report_hits_object(cluster: &Arc<Cluster>) {
    let last = Mutex::new(None);
    rewrite(cluster, move |_, change| {
        let mut last = lock(&last);
        match (&change, last.clone()) {
            (Change::Put(tables::OBJECTS, key, _), _) => *last = Some(key.clone()),
            (Change::Put(tables::SITES, ..), Some(key)) => {
                return vec![change, Change::Delete(tables::OBJECTS, key)];
            }
            _ => {}
        }
        vec![change]
    });
}

pub(super) fn version_base_forgotten(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::TOTALS, |totals: &mut wire::Totals| totals.version_base = 0);
}

pub(super) fn older_versions_unchecked(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListVersions(page) = reply else { return false };
    let count = page.versions.len();
    page.versions.retain(|version| version.is_latest);
    page.versions.len() < count
}

pub(super) fn salvage_ignores_decisions(_: &mut BugState, call: &Call, reply: &mut Reply) -> bool {
    match (call, reply) {
        (Call::GetDecision(get), Reply::GetDecision(decision)) if !get.key.is_empty() => {
            std::mem::take(decision) != wire::GetDecisionReply::default()
        }
        _ => false,
    }
}
