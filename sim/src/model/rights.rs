//! The roles that may send a call, and the level that a command needs.

use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::precondition::Condition;
use proto::wire::request::Call;
use proto::{calls, wire};

/// A viewer sees status, health, tasks and usage.
const VIEWS: &str =
    "get-status get-map list-tasks list-tenants can-stop what-if get-upgrade node-info get-vault list-points";
/// A writer puts under new keys, aborts uploads, gets and lists.
const ADDS: &str = "open-put write-shard commit-object copy-object create-upload complete-upload abort-upload list-parts \
    get-placement get-object read-shard list-objects list-versions list-buckets withdraw";
/// The services of a tenant ask for its keys.
const ONLY_SERVICES: &str = "fetch-keys";
/// A tenant uses its buckets in all other ways, too.
const USES: &str = "delete-object delete-objects set-object-tags list-uploads create-bucket set-bucket \
    delete-bucket set-lock set-bucket-lock set-object-access";
const ONLY_GATEWAYS: &str = "get-objects get-access-key get-cors-rules get-public-bucket note-key-use report-sealing-keys relay-keys portal-act read-portal";
/// A gateway reads the wrapped keys of tenants, and makes their first ones.
const ENCRYPTS: &str = "get-tenant-keys add-tenant-key";
const ONLY_NODES: &str =
    "register-node heartbeat get-node-map take-work report-work confirm-drops doubt-shard";
const ONLY_SERVERS: &str = "witness witness-disks raft-vote raft-append raft-snapshot raft-hand-over raft-join raft-offer \
    raft-file raft-try raft-read-index recode-extents";
const ONLY_DAEMONS: &str = "note-calls";
/// Gateways report their load and the traffic as the daemons do.
const LOADS: &str = "report-load note-traffic";
const REPAIRS: &str =
    "write-shard read-shard list-shards node-info get-placement list-group-extents trace-extent";
/// Backups, drills and monitoring use the certificate of a metadata server.
const UPKEEP: &str = "begin-backup read-backup note-backup note-kept-backups get-object read-shard list-shards node-info list-tenants get-status";
/// Another site reads all rows and bytes.
const READS: &str = "list-collections list-rows locate-rows get-object read-shard get-vault list-points";
const ONLY_READERS: &str = "read-changes note-vault";
/// A puller writes copies, and reads no bytes of its vault.
const IMPORTS: &str = "open-put write-shard get-placement stage-piece get-staged list-rows get-vault";
const ONLY_IMPORTERS: &str = "find-missing copy-rows mark-copy note-pull";

/// Whether the holder of a valid certificate may send the call. A node is taken to speak in its own name.
pub(crate) fn may_send(identity: &str, call: &Call) -> bool {
    let ((role, own), name) = (identity.split_once('/').unwrap_or_default(), calls::rule(call).name);
    let is_in = |lists: &[&str]| lists.iter().any(|list| list.split(' ').any(|listed| listed == name));
    let action = Action::from_call(call.clone()).map(|(action, _)| action);
    let tenant = match call {
        Call::OpenPut(wire::OpenPut { tenant, .. })
        | Call::GetObject(wire::GetObject { tenant, .. })
        | Call::ListObjects(wire::ListObjects { tenant, .. })
        | Call::ListVersions(wire::ListVersions { tenant, .. })
        | Call::ListBuckets(wire::ListBuckets { tenant, .. })
        | Call::ListUploads(wire::ListUploads { tenant, .. })
        | Call::FetchKeys(wire::FetchKeys { tenant, .. })
        | Call::Withdraw(wire::Withdraw { tenant, .. })
        | Call::ListParts(wire::ListParts { tenant, .. }) => tenant.as_str(),
        _ => action.as_ref().and_then(bucket_of).map_or(own, |(tenant, _)| tenant),
    };
    let bypasses = matches!(
        call,
        Call::DeleteObject(wire::DeleteObject { bypass: true, .. })
            | Call::DeleteObjects(wire::DeleteObjects { bypass: true, .. })
            | Call::SetLock(wire::SetLock { bypass: true, .. })
    );
    let sets_longest = matches!(call, Call::SetBucketLock(set) if set.longest_retention_ms.is_some());
    let replaces = matches!(action.as_ref().and_then(condition_of_put), Some(Some(Condition::IfVersion(_))));
    match role {
        _ if name == "cluster-info" => true,
        _ if !may_use_options(role, call) => false,
        "reader" => is_in(&[READS, ONLY_READERS]),
        "importer" => is_in(&[IMPORTS, ONLY_IMPORTERS]),
        "viewer" => is_in(&[VIEWS]),
        "writer" => is_in(&[ADDS, ONLY_SERVICES]) && tenant == own && !replaces,
        "tenant" => is_in(&[ADDS, USES, ONLY_SERVICES]) && tenant == own && !bypasses && !sets_longest,
        "gateway" => is_in(&[ADDS, USES, ENCRYPTS, ONLY_GATEWAYS, LOADS]) && !sets_longest,
        "node" => is_in(&[ONLY_NODES, ONLY_DAEMONS, LOADS, REPAIRS]),
        "meta" => is_in(&[ONLY_SERVERS, ONLY_DAEMONS, LOADS, UPKEEP]),
        _ => !is_in(&[
            ONLY_GATEWAYS,
            ONLY_SERVICES,
            ONLY_NODES,
            ONLY_SERVERS,
            ONLY_DAEMONS,
            LOADS,
            ONLY_READERS,
            ONLY_IMPORTERS,
        ]),
    }
}

/// Only an importer writes copies, and it has no access to the cluster's own buckets.
fn may_use_options(role: &str, call: &Call) -> bool {
    match call {
        Call::GetObject(get) if get.row.is_some() => ["reader", "operator"].contains(&role),
        Call::SetBucket(set) if set.allows_public.is_some() || set.routine.is_some() => role == "operator",
        Call::NoteTraffic(note) => role == "gateway" || !note.entries.iter().any(super::traffic::is_of_key),
        Call::GetObjects(all) => all.gets.iter().all(|get| get.row.is_none()),
        Call::OpenPut(open) if open.is_restore && !open.for_vault => role == "operator",
        Call::OpenPut(wire::OpenPut { for_vault, .. })
        | Call::StagePiece(wire::StagePiece { for_vault, .. }) => *for_vault == (role == "importer"),
        Call::AddTenantKey(add) => add.origin() == wire::KeyOrigin::FirstUse || role == "operator",
        Call::ListRows(list) => list.point != 0 || role != "importer",
        _ => true,
    }
}

/// The condition of a command that makes an object. `None` for other commands.
pub(super) fn condition_of_put(action: &Action) -> Option<Option<Condition>> {
    match action {
        Action::CommitObject(wire::CommitObject { precondition, part: None, .. })
        | Action::CopyObject(wire::CopyObject { precondition, .. })
        | Action::CompleteUpload(wire::CompleteUpload { precondition, .. }) => {
            Some(precondition.and_then(|it| it.condition))
        }
        _ => None,
    }
}

/// The tenant and the bucket of a command that tenants may send.
pub(crate) fn bucket_of(action: &Action) -> Option<(&str, &str)> {
    match action {
        Action::CommitObject(wire::CommitObject { tenant, bucket, .. })
        | Action::CopyObject(wire::CopyObject { tenant, bucket, .. })
        | Action::DeleteObject(wire::DeleteObject { tenant, bucket, .. })
        | Action::DeleteObjects(wire::DeleteObjects { tenant, bucket, .. })
        | Action::SetObjectTags(wire::SetObjectTags { tenant, bucket, .. })
        | Action::SetObjectAccess(wire::SetObjectAccess { tenant, bucket, .. })
        | Action::SetLock(wire::SetLock { tenant, bucket, .. })
        | Action::CreateUpload(wire::CreateUpload { tenant, bucket, .. })
        | Action::CompleteUpload(wire::CompleteUpload { tenant, bucket, .. })
        | Action::AbortUpload(wire::AbortUpload { tenant, bucket, .. })
        | Action::CreateBucket(wire::CreateBucket { tenant, bucket, .. })
        | Action::SetBucket(wire::SetBucket { tenant, bucket, .. })
        | Action::SetBucketLock(wire::SetBucketLock { tenant, bucket, .. })
        | Action::DeleteBucket(wire::DeleteBucket { tenant, bucket, .. }) => Some((tenant, bucket)),
        _ => None,
    }
}

/// The id that makes the repetition of a command harmless.
pub(crate) fn id_of(action: &Action) -> Option<&bytes::Bytes> {
    macro_rules! of {
        ($($name:ident)*) => {
            match action {
                $(Action::$name(command) => Some(&command.command_id),)*
                _ => None,
            }
        };
    }
    of!(CommitObject CopyObject DeleteObject DeleteObjects SetObjectTags SetLock CreateUpload CompleteUpload AbortUpload
        SetObjectAccess CreateBucket SetBucket SetBucketLock DeleteBucket CreateTenant SetTenant DeleteTenant AddAccessKey SetAccessKey
        DeleteAccessKey Undelete Freeze Thaw SetLossRules BeginRestore CreateProfile BeginTask SetTask Undrain ForgetNode
        SetProfile DeleteProfile SetBucketProfile StartMaintenance EndMaintenance SetNodeLimits ClearDisk
        CopyRows StagePiece MarkCopy NotePull ImportVersions ReturnVersions SetSealingKey Rewrap RequireEncryption PortalAct ManagePortal)
}

/// The level that the cluster must have reached.
pub(crate) fn level_of(action: &Action) -> u32 {
    use Action as A;
    use wire::portal_request::Call as P;
    let deletes_versions = |key: &wire::AccessKey| {
        key.grants.iter().any(|it| it.rights.contains(&wire::Right::DeleteVersions.into()))
    };
    match action {
        A::CommitObject(wire::CommitObject { s3: Some(facts), .. })
        | A::CopyObject(wire::CopyObject { s3: Some(facts), .. })
        | A::CreateUpload(wire::CreateUpload { s3: Some(facts), .. })
        | A::CompleteUpload(wire::CompleteUpload { s3: Some(facts), .. })
            if facts.is_public =>
        {
            4
        }
        A::Purge(purge) if !purge.tenants.is_empty() => 5,
        A::SetBucket(set) if set.routine.is_some() => 5,
        A::SetLossRules(set) if !set.clears.is_empty() || !set.clears_thefts.is_empty() => 5,
        A::SetAccessKey(set) if set.read_bytes_max.is_some() => 5,
        A::NoteTraffic(_) => 5,
        A::ReturnVersions(_) => 5,
        A::CopyRows(copy) if !copy.removals.is_empty() => 5,
        A::MarkCopy(mark) if mark.completion.iter().any(|it| it.source_ms != 0) => 5,
        A::NotePull(note) if note.source_ms != 0 => 5,
        A::CopyRows(wire::CopyRows { added, .. }) | A::ImportVersions(wire::ImportVersions { added, .. })
            if added
                .iter()
                .flat_map(|arrival| &arrival.row)
                .any(|row| row.author != 0 || row.decided_ms != 0) =>
        {
            5
        }
        A::SetBucket(wire::SetBucket { policy: Some(policy), .. })
        | A::PortalAct(wire::PortalAct { policy: Some(policy), .. })
            if !policy.read_keys.is_empty() =>
        {
            5
        }
        A::PortalAct(wire::PortalAct { request: Some(request), .. })
            if matches!(request.call, Some(P::CopyVersion(_) | P::StartUndo(_) | P::SetRoutine(_))) =>
        {
            5
        }
        A::SetObjectAccess(_) => 4,
        A::SetBucket(set) if set.allows_public.is_some() || set.policy.is_some() || set.website.is_some() => {
            4
        }
        A::SetBucket(set) if !set.echoes.is_empty() => 4,
        A::AddAccessKey(wire::AddAccessKey { key: Some(key), .. })
        | A::PortalAct(wire::PortalAct { key: Some(key), .. })
            if deletes_versions(key) =>
        {
            4
        }
        A::PortalAct(wire::PortalAct { request: Some(request), .. })
            if matches!(request.call, Some(P::Undelete(_) | P::SetBucket(_) | P::DeleteBucket(_))) =>
        {
            4
        }
        A::CommitObject(wire::CommitObject { s3: Some(facts), .. })
        | A::CopyObject(wire::CopyObject { s3: Some(facts), .. })
        | A::CreateUpload(wire::CreateUpload { s3: Some(facts), .. })
        | A::CompleteUpload(wire::CompleteUpload { s3: Some(facts), .. })
            if facts.assumes_plain_bucket
                || facts.encryption.iter().any(|it| super::keys::sealer(&it.sealed_key) != 0) =>
        {
            3
        }
        A::CopyObject(copy) if copy.expected.is_some() => 3,
        A::SetTenant(set) if set.rate_limit.is_some() => 3,
        A::BeginProtection(begin) if begin.on_full_disks != 0 => 3,
        A::Freeze(_) | A::Thaw(_) | A::SetLossRules(_) | A::SetAccessKey(_) | A::NoteKeyUse(_) => 3,
        A::BeginRestore(begin) => begin.restore.as_ref().map_or(3, level_of_restore),
        A::ContinueRestore(_) => 3,
        A::CopyRows(_) | A::StagePiece(_) | A::MarkCopy(_) | A::NotePull(_) | A::ImportVersions(_) => 3,
        A::NoteVault(_) | A::NoteVaultDrill(_) | A::TendSites(_) => 3,
        A::AddTenantKey(_) | A::SetSealingKey(_) | A::Rewrap(_) | A::RequireEncryption(_) => 3,
        A::PortalAct(_) | A::ManagePortal(_) => 3,
        A::SetProfile(_) | A::DeleteProfile(_) | A::SetBucketProfile(_) => 4,
        A::StartMaintenance(_) | A::EndMaintenance(_) | A::ExpireMaintenance(_) => 4,
        A::ClearDisk(_) | A::Withdraw(_) => 5,
        A::SetNodeLimits(set) if set.changes.is_some_and(|changes| changes.link_bytes_per_s.is_some()) => 5,
        A::SetNodeLimits(_) | A::NoteDisk(_) => 4,
        A::SwapExtents(_) | A::ReleaseExtents(_) | A::NoteKeptBackups(_) => 4,
        A::CommitObject(put) if put.s3.is_none() && put.part.is_none() => 1,
        A::DeleteObject(delete) if delete.version == 0 && !delete.bypass => 1,
        A::CreateBucket(create) if !create.with_lock && !create.must_be_new => 1,
        A::BeginTask(begin) if !begin.kind().is_deletion() => 1,
        A::FoundCluster(_) | A::RaiseLevel(_) | A::Tick(_) | A::CreateTenant(_) | A::CreateProfile(_) => 1,
        A::RegisterNode(_) | A::ReportWork(_) | A::SetHealth(_) | A::FormSubstitutes(_) | A::MoveSlot(_) => 1,
        A::SetTask(_) | A::EndTask(_) | A::NoteScrub(_) | A::Undrain(_) | A::FailDisk(_) => 1,
        A::ForgetNode(_) | A::ForgetLeftovers(_) => 1,
        _ => 2,
    }
}

fn level_of_restore(restore: &wire::Restore) -> u32 {
    if !restore.authors.is_empty() || restore.prepared_ms != 0 || restore.undoes_edits {
        5
    } else if restore.prefix.is_empty() {
        3
    } else {
        4
    }
}

pub(super) fn level_of_change(change: &Change) -> u32 {
    match change {
        Change::Restore(restore) => level_of_restore(restore),
        Change::AcceptChanges(accept) if !accept.pruned_after_ms.is_empty() => 5,
        Change::TakeOverByTenant(_) | Change::KeepOld(_) => 5,
        Change::OnFullDisks(_) | Change::PurgeDeleted(_) => 3,
        Change::RevokeHolder(_) | Change::SetTimeBackMs(_) => 3,
        Change::Follow(_) | Change::TakeOver(_) | Change::AcceptChanges(_) | Change::ForgetVault(_) => 3,
        Change::RetireSealingKeys(_) | Change::EraseTenant(_) | Change::UndoErasure(_) => 3,
        Change::Recode(_) => 4,
        _ => 2,
    }
}
