//! Planted bugs in the protection of tenants. [`ALL`](super::ALL) describes each.

use std::sync::Arc;

use env::Table;
use env::kv::Change;
use meta::state::db::tables;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::entry::Payload;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, wire};

use super::BugState;
use super::hardware::rewrite;
use crate::world::cluster::Cluster;
use crate::world::oracle::is_account;

/// Changes the rows that metadata servers store in a table. A server that restarts goes on from the changed rows.
pub(super) fn store_wrongly<M: Message + Default + 'static>(
    cluster: &Arc<Cluster>,
    of: Table,
    spoil: fn(&mut M),
) {
    rewrite(cluster, move |store, change| match change {
        Change::Put(table, key, value)
            if table == of && store.starts_with("state-") && !is_account(table, &key) =>
        {
            let mut row = M::decode(value).unwrap_or_default();
            spoil(&mut row);
            vec![Change::Put(table, key, row.encode_to_vec().into())]
        }
        change => vec![change],
    });
}

pub(super) fn freeze_forgotten(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::LEDGERS, |ledger: &mut wire::Ledger| ledger.frozen = None);
}

pub(super) fn refusal_forgotten(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::PROTECTION, |row: &mut wire::ProtectionRow| {
        row.safeguards.iter_mut().for_each(|it| it.set_on_full_disks(wire::OnFullDisks::Undecided));
    });
}

pub(super) fn quota_forgotten(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::TENANTS, |row: &mut wire::TenantRow| row.quota = None);
}

pub(super) fn refusals_recorded_as_done(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::AUDIT, |record: &mut wire::AuditRecord| record.refusal.clear());
}

pub(super) fn tenants_may_bypass(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let is_forbidden =
        matches!(reply, Reply::Failure(failure) if failure.code == ErrorCode::Forbidden.number());
    let is_meant = is_forbidden && matches!(asked, Call::SetLock(set) if set.bypass);
    if is_meant {
        *reply = Reply::SetLock(wire::SetLockReply {});
    }
    is_meant
}

pub(super) fn tags_not_remembered(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::HISTORY, |row: &mut wire::HistoryRow| {
        row.tags.values_mut().for_each(|value| *value = "?".repeat(value.len()));
    });
}

pub(super) fn salvage_unprotected(cluster: &Arc<Cluster>) {
    store_wrongly(cluster, tables::UPKEEP, |row: &mut wire::Upkeep| row.restoration = None);
}

pub(super) fn tenant_limit_late(_: &mut BugState, call: &mut Call) -> bool {
    let Call::SetLossRules(wire::SetLossRules { limit: Some(limit), .. }) = call else { return false };
    raise(limit);
    true
}

pub(super) fn key_limit_late(_: &mut BugState, call: &mut Call) -> bool {
    let Call::SetAccessKey(wire::SetAccessKey { limit: Some(limit), .. }) = call else { return false };
    raise(limit);
    true
}

fn raise(limit: &mut wire::LossLimit) {
    limit.versions = limit.versions.map(|versions| versions * 2 + 2);
}

pub(super) fn all_tenants_refused(memory: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    match reply {
        Reply::Failure(failure) if failure.code == ErrorCode::QuotaExceeded.number() => {
            memory.refusal = Some(failure.clone());
            false
        }
        Reply::CommitObject(_) if matches!(asked, Call::CommitObject(_)) => {
            memory.refusal.clone().map(|failure| *reply = Reply::Failure(failure)).is_some()
        }
        _ => false,
    }
}

pub(super) fn newer_versions_stay(_: &mut BugState, call: &mut Call) -> bool {
    let Call::BeginRestore(wire::BeginRestore { restore: Some(restore), .. }) = call else { return false };
    std::mem::take(&mut restore.removes_newer)
}

pub(super) fn second_suspect_spared(_: &mut BugState, call: &mut Call) -> bool {
    let Call::BeginRestore(wire::BeginRestore { restore: Some(restore), .. }) = call else { return false };
    restore.authors.len() > 1 && restore.authors.pop().is_some()
}

pub(super) fn edited_files_unnamed(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::PlanRestore(plan) = reply else { return false };
    let count = plan.files.len();
    plan.files.retain(|file| file.doubt() != wire::Doubt::Edited);
    plan.files.len() < count
}

pub(super) fn jumps_end_protection(_: &mut BugState, call: &mut Call) -> bool {
    let Call::RaftAppend(append) = call else { return false };
    for entry in &mut append.entries {
        if let Some(Payload::Command(bytes)) = &mut entry.payload
            && let Ok(mut command) = wire::Command::decode(bytes.clone())
            && let Some(Action::WitnessTime(witness)) = &mut command.action
        {
            witness.elapsed_ms = u64::MAX;
            *bytes = command.encode_to_vec().into();
        }
    }
    true
}

pub(super) fn time_stays_ahead(memory: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::Witness(witness) = reply else { return false };
    memory.signed_ms = memory.signed_ms.max(witness.clock.as_ref().map_or(0, |clock| clock.time_ms));
    witness.clock.take_if(|clock| clock.time_ms + proto::limits::HOUR_MS < memory.signed_ms).is_some()
}
