//! The table of all calls: the reply, the service that answers, and the roles that may send the call.
//!
//! The rights of all calls stand in one table, so that they can be reviewed together, and so that no call can be added without
//! them. [`authorize`] checks a call against its row. The rows of the commands, which change the metadata, are in
//! `commands/table.rs`.

use crate::commands::table::with_commands;
use crate::error::{ErrorCode, Failure};
use crate::identity::Identity;
use crate::limits::{SNAPSHOT_TIMEOUT_MS_MAX, TIMEOUT_MS_MAX};
use crate::wire::request::Call;
use crate::wire::{self, response};

/// A request, bound to the type of its reply.
pub trait Request: Clone + Send + Sync {
    /// The reply to the request.
    type Reply: Send;
    /// The name of the call in logs and messages.
    const NAME: &'static str;

    /// Wraps the request for sending.
    fn into_call(self) -> Call;

    /// Extracts the reply from an answer. `None` if the answer belongs to another request.
    fn reply(answer: response::Result) -> Option<Self::Reply>;
}

/// The name of a call, the roles that may send it, and the service that answers it.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// The name of the call in logs and messages.
    pub name: &'static str,
    /// Roles that may send the call.
    pub roles: &'static [Access],
    /// The service that answers the call.
    pub service: Service,
}

/// The roles in the table of rights: one for each kind of [`Identity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Access {
    Viewer,
    Writer,
    Tenant,
    Gateway,
    Operator,
    Node,
    Meta,
    Reader,
    Importer,
}

impl Access {
    /// The role of a certificate's holder.
    pub fn of(holder: &Identity) -> Self {
        match holder {
            Identity::Viewer(_) => Self::Viewer,
            Identity::Writer(_) => Self::Writer,
            Identity::Tenant(_) => Self::Tenant,
            Identity::Gateway(_) => Self::Gateway,
            Identity::Operator(_) => Self::Operator,
            Identity::Node(_) => Self::Node,
            Identity::Meta(_) => Self::Meta,
            Identity::Reader(_) => Self::Reader,
            Identity::Importer(_) => Self::Importer,
        }
    }
}

/// The service that answers a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// A storage node.
    Shard,
    /// A metadata server.
    Meta,
}

/// The tenant or node in whose name a call is made.
enum Speaker<'a> {
    Tenant(&'a str),
    Node(u32),
    Nobody,
}

/// Reads the field with the tenant or node in whose name a call is made.
macro_rules! speaker {
    (tenant, $call:ident) => {
        Speaker::Tenant(&$call.tenant)
    };
    (node, $call:ident) => {
        Speaker::Node($call.node)
    };
    (nobody, $call:ident) => {{
        let _ = $call;
        Speaker::Nobody
    }};
}

/// Makes a call that is empty but for the tenant or node in whose name it is made.
macro_rules! blank {
    (tenant, $call:ident, $tenant:ident, $node:ident) => {
        wire::$call { tenant: $tenant.to_owned(), ..Default::default() }
    };
    (node, $call:ident, $tenant:ident, $node:ident) => {
        wire::$call { node: $node, ..Default::default() }
    };
    (nobody, $call:ident, $tenant:ident, $node:ident) => {
        wire::$call::default()
    };
}

/// Turns the rows of the table into [`rule`], [`all`], `speaker` and an implementation of [`Request`] for each call.
macro_rules! calls {
    // `with_commands` passes the rows below in braces, followed by the rows of the commands. This arm joins them.
    ({ $($others:tt)* } $($commands:tt)*) => { calls! { $($others)* $($commands)* } };
    ($($call:ident -> $reply:ident, $name:literal, $service:ident, $speaker:ident, [$($role:ident),*];)*) => {
        /// The rule of a call.
        pub fn rule(call: &Call) -> Rule {
            match call {
                $(Call::$call(_) => {
                    Rule { name: $name, roles: &[$(Access::$role),*], service: Service::$service }
                })*
            }
        }

        /// Every call, empty but for the tenant or node in whose name it is made.
        pub fn all(tenant: &str, node: u32) -> Vec<Call> {
            vec![$(Call::$call(blank!($speaker, $call, tenant, node)),)*]
        }

        fn speaker(call: &Call) -> Speaker<'_> {
            match call {
                $(Call::$call(call) => speaker!($speaker, call),)*
            }
        }

        $(impl Request for wire::$call {
            type Reply = wire::$reply;
            const NAME: &'static str = $name;

            fn into_call(self) -> Call {
                Call::$call(self)
            }

            fn reply(answer: response::Result) -> Option<wire::$reply> {
                match answer {
                    response::Result::$call(reply) => Some(reply),
                    _ => None,
                }
            }
        })*
    };
}

// The calls that are not commands. A call that is neither here nor in `commands/table.rs` does not compile.
// The columns are: request, reply, name, the service that answers, the field with the tenant or node in whose name the call is
// made, and the roles that may send the call.
with_commands!({
    WriteShard -> WriteShardReply, "write-shard", Shard, nobody, [Writer, Tenant, Gateway, Operator, Importer, Node];
    // The timer of drills reads objects with the certificate of a metadata server.
    ReadShard -> ReadShardReply, "read-shard", Shard, nobody, [Writer, Tenant, Gateway, Operator, Node, Meta, Reader];
    ListOrphans -> ListOrphansReply, "list-orphans", Shard, nobody, [Operator];
    ListShards -> ListShardsReply, "list-shards", Shard, nobody, [Meta, Node, Operator];
    NodeInfo -> NodeInfoReply, "node-info", Shard, nobody, [Viewer, Meta, Node, Operator];
    LocateBay -> LocateBayReply, "locate-bay", Shard, nobody, [Operator];
    DoubtShard -> DoubtShardReply, "doubt-shard", Shard, nobody, [Node];

    ClusterInfo -> ClusterInfoReply, "cluster-info", Meta, nobody, [Viewer, Writer, Tenant, Gateway, Operator, Node, Meta, Reader, Importer];
    OpenPut -> OpenPutReply, "open-put", Meta, tenant, [Writer, Tenant, Gateway, Operator, Importer];
    GetObject -> GetObjectReply, "get-object", Meta, tenant, [Writer, Tenant, Gateway, Operator, Meta, Reader];
    GetObjects -> GetObjectsReply, "get-objects", Meta, nobody, [Gateway];
    ListObjects -> ListObjectsReply, "list-objects", Meta, tenant, [Writer, Tenant, Gateway, Operator];
    ListBuckets -> ListBucketsReply, "list-buckets", Meta, tenant, [Writer, Tenant, Gateway, Operator];
    GetPlacement -> GetPlacementReply, "get-placement", Meta, nobody, [Writer, Tenant, Gateway, Operator, Node, Importer];
    GetAccessKey -> GetAccessKeyReply, "get-access-key", Meta, nobody, [Gateway];
    GetCorsRules -> GetCorsRulesReply, "get-cors-rules", Meta, nobody, [Gateway];
    GetPublicBucket -> GetPublicBucketReply, "get-public-bucket", Meta, nobody, [Gateway];
    ListUploads -> ListUploadsReply, "list-uploads", Meta, tenant, [Tenant, Gateway, Operator];
    ListParts -> ListPartsReply, "list-parts", Meta, tenant, [Writer, Tenant, Gateway, Operator];
    ListVersions -> ListVersionsReply, "list-versions", Meta, tenant, [Writer, Tenant, Gateway, Operator];

    ReportLoad -> ReportLoadReply, "report-load", Meta, nobody, [Gateway, Node, Meta];
    Heartbeat -> HeartbeatReply, "heartbeat", Meta, node, [Node];
    GetNodeMap -> GetNodeMapReply, "get-node-map", Meta, node, [Node];
    TakeWork -> TakeWorkReply, "take-work", Meta, node, [Node];
    ListGroupExtents -> ListGroupExtentsReply, "list-group-extents", Meta, nobody, [Node, Operator];

    Bootstrap -> BootstrapReply, "bootstrap", Meta, nobody, [Operator];
    ListTenants -> ListTenantsReply, "list-tenants", Meta, nobody, [Viewer, Operator, Meta];
    GetMap -> GetMapReply, "get-map", Meta, nobody, [Viewer, Operator];
    GetStatus -> GetStatusReply, "get-status", Meta, nobody, [Viewer, Operator, Meta];
    TransferLeader -> TransferLeaderReply, "transfer-leader", Meta, nobody, [Operator];
    ListTasks -> ListTasksReply, "list-tasks", Meta, nobody, [Viewer, Operator];
    CanStop -> CanStopReply, "can-stop", Meta, nobody, [Viewer, Operator];
    GetUpgrade -> GetUpgradeReply, "get-upgrade", Meta, nobody, [Viewer, Operator];
    FinalizeUpgrade -> FinalizeUpgradeReply, "finalize-upgrade", Meta, nobody, [Operator];
    ListAccessKeys -> ListAccessKeysReply, "list-access-keys", Meta, nobody, [Operator];

    GetTenantKeys -> GetTenantKeysReply, "get-tenant-keys", Meta, nobody, [Gateway, Operator];
    ReportSealingKeys -> ReportSealingKeysReply, "report-sealing-keys", Meta, nobody, [Gateway];
    FetchKeys -> FetchKeysReply, "fetch-keys", Meta, tenant, [Writer, Tenant];
    RelayKeys -> RelayKeysReply, "relay-keys", Meta, nobody, [Gateway];
    ListTenantKeys -> ListTenantKeysReply, "list-tenant-keys", Meta, nobody, [Operator];
    ListSecrets -> ListSecretsReply, "list-secrets", Meta, nobody, [Operator];
    CountEncrypted -> CountEncryptedReply, "count-encrypted", Meta, nobody, [Operator];

    ReadPortal -> ReadPortalReply, "read-portal", Meta, nobody, [Gateway];
    ListRosters -> ListRostersReply, "list-rosters", Meta, nobody, [Operator];

    FindDeleted -> FindDeletedReply, "find-deleted", Meta, tenant, [Operator];
    ListHistory -> ListHistoryReply, "list-history", Meta, tenant, [Operator];
    GetTraffic -> GetTrafficReply, "get-traffic", Meta, tenant, [Operator];
    PlanPurge -> PlanPurgeReply, "plan-purge", Meta, tenant, [Operator];
    PlanRestore -> PlanRestoreReply, "plan-restore", Meta, nobody, [Operator];
    TraceVersions -> TraceVersionsReply, "trace-versions", Meta, tenant, [Operator];
    ListChanges -> ListChangesReply, "list-changes", Meta, nobody, [Operator];
    CheckChange -> CheckChangeReply, "check-change", Meta, nobody, [Operator];
    ListAudit -> ListAuditReply, "list-audit", Meta, nobody, [Operator];
    ConfirmDrops -> ConfirmDropsReply, "confirm-drops", Meta, nobody, [Node];
    Witness -> WitnessReply, "witness", Meta, nobody, [Meta];
    WitnessDisks -> WitnessDisksReply, "witness-disks", Shard, nobody, [Meta];
    PlanRecode -> PlanRecodeReply, "plan-recode", Meta, nobody, [Operator];
    PlanProfile -> PlanProfileReply, "plan-profile", Meta, nobody, [Operator];
    TraceExtent -> TraceExtentReply, "trace-extent", Meta, nobody, [Node, Operator];
    RecodeExtents -> RecodeExtentsReply, "recode-extents", Shard, nobody, [Meta];

    // A metadata server has all these data itself, so the timer of backups needs no operator's certificate.
    BeginBackup -> BeginBackupReply, "begin-backup", Meta, nobody, [Operator, Meta];
    ReadBackup -> ReadBackupReply, "read-backup", Meta, nobody, [Operator, Meta];
    WhatIf -> WhatIfReply, "what-if", Meta, nobody, [Viewer, Operator];

    ListCollections -> ListCollectionsReply, "list-collections", Meta, nobody, [Reader, Operator];
    ListRows -> ListRowsReply, "list-rows", Meta, nobody, [Reader, Importer, Operator];
    ReadChanges -> ReadChangesReply, "read-changes", Meta, nobody, [Reader];
    LocateRows -> LocateRowsReply, "locate-rows", Meta, nobody, [Reader, Operator];
    GetVault -> GetVaultReply, "get-vault", Meta, nobody, [Viewer, Reader, Importer, Operator];
    ListPoints -> ListPointsReply, "list-points", Meta, nobody, [Viewer, Reader, Operator];
    FindMissing -> FindMissingReply, "find-missing", Meta, nobody, [Importer];
    GetStaged -> GetStagedReply, "get-staged", Meta, nobody, [Importer, Operator];
    PlanReturn -> PlanReturnReply, "plan-return", Meta, nobody, [Operator];
    GetDecision -> GetDecisionReply, "get-decision", Meta, nobody, [Operator];

    RaftVote -> RaftVoteReply, "raft-vote", Meta, nobody, [Meta];
    RaftAppend -> RaftAppendReply, "raft-append", Meta, nobody, [Meta];
    RaftSnapshot -> RaftSnapshotReply, "raft-snapshot", Meta, nobody, [Meta];
    RaftHandOver -> RaftHandOverReply, "raft-hand-over", Meta, nobody, [Meta];
    RaftJoin -> RaftJoinReply, "raft-join", Meta, nobody, [Meta];
    RaftOffer -> RaftOfferReply, "raft-offer", Meta, nobody, [Meta];
    RaftFile -> RaftFileReply, "raft-file", Meta, nobody, [Meta];
    RaftReadIndex -> RaftReadIndexReply, "raft-read-index", Meta, nobody, [Meta];
    RaftTry -> RaftTryReply, "raft-try", Meta, nobody, [Meta];
});

/// Whether the entry could suspend an access key, or raise its alarm.
fn counts_for_a_key(entry: &wire::TrafficEntry) -> bool {
    let counts = wire::Traffic { is_unrecorded: false, ..entry.traffic.unwrap_or_default() };
    entry.actor.iter().any(|actor| !actor.access_key.is_empty()) && counts != wire::Traffic::default()
}

/// The options of calls that fewer roles may use than the call itself, with these roles.
fn restriction(call: &Call) -> Option<(&'static str, &'static [Access])> {
    use Access::{Gateway, Importer, Operator, Reader, Tenant, Writer};
    use wire::precondition::Condition::IfVersion;
    match call {
        Call::DeleteObject(wire::DeleteObject { bypass: true, .. })
        | Call::DeleteObjects(wire::DeleteObjects { bypass: true, .. })
        | Call::SetLock(wire::SetLock { bypass: true, .. }) => {
            Some(("bypassing a lock", &[Gateway, Operator]))
        }
        Call::SetBucketLock(set) if set.longest_retention_ms.is_some() => {
            Some(("setting the longest retention", &[Operator]))
        }
        Call::SetBucket(set) if set.allows_public.is_some() => Some(("allowing public access", &[Operator])),
        Call::SetBucket(set) if set.routine.is_some() => Some(("declaring a routine", &[Operator])),
        Call::GetObject(get) if get.row.is_some() => {
            Some(("reading deleted versions and copies", &[Reader, Operator]))
        }
        Call::GetObjects(all) if all.gets.iter().any(|get| get.row.is_some()) => {
            Some(("reading deleted versions and copies", &[]))
        }
        Call::OpenPut(open) if open.is_restore && !open.for_vault => {
            Some(("restoring from a vault", &[Operator]))
        }
        Call::ListRows(list) if list.point == 0 => {
            Some(("listing the cluster's own rows", &[Reader, Operator]))
        }
        Call::OpenPut(wire::OpenPut { for_vault, .. })
        | Call::StagePiece(wire::StagePiece { for_vault, .. }) => Some(if *for_vault {
            ("writing a copy", &[Importer])
        } else {
            ("writing to a bucket", &[Writer, Tenant, Gateway, Operator])
        }),
        Call::AddTenantKey(add) if add.origin() != wire::KeyOrigin::FirstUse => {
            Some(("adding a further key to a tenant", &[Operator]))
        }
        Call::NoteTraffic(note) if note.entries.iter().any(counts_for_a_key) => {
            Some(("counting the traffic of access keys", &[Gateway]))
        }
        Call::NoteCalls(note) if !note.alarm.is_empty() => Some(("raising an alarm", &[Access::Meta])),
        Call::CommitObject(wire::CommitObject { precondition: Some(asked), .. })
        | Call::CompleteUpload(wire::CompleteUpload { precondition: Some(asked), .. })
        | Call::CopyObject(wire::CopyObject { precondition: Some(asked), .. })
            if matches!(asked.condition, Some(IfVersion(_))) =>
        {
            Some(("replacing an object", &[Tenant, Gateway, Operator]))
        }
        _ => None,
    }
}

/// A writer may add objects, but not replace them. So this adds to a writer's put the condition that its key has no object.
/// Returns whether the call was changed.
pub fn forbid_overwrite(holder: &Identity, call: &mut Call) -> bool {
    let precondition = match call {
        Call::CommitObject(wire::CommitObject { precondition, part: None, .. })
        | Call::CompleteUpload(wire::CompleteUpload { precondition, .. })
        | Call::CopyObject(wire::CopyObject { precondition, .. }) => precondition,
        _ => return false,
    };
    let is_added = Access::of(holder) == Access::Writer && precondition.is_none();
    if is_added {
        *precondition =
            Some(wire::Precondition { condition: Some(wire::precondition::Condition::IfAbsent(true)) });
    }
    is_added
}

/// The tenant in whose name the call is made, if it names one.
pub fn tenant_of(call: &Call) -> Option<&str> {
    match speaker(call) {
        Speaker::Tenant(tenant) => Some(tenant),
        Speaker::Node(_) | Speaker::Nobody => None,
    }
}

/// Whether a follower may answer the call, in a cluster that allows reads from followers.
pub fn is_follower_read(call: &Call) -> bool {
    matches!(call, Call::GetObject(_) | Call::GetObjects(_) | Call::ListObjects(_) | Call::ListVersions(_))
}

/// The longest time that a caller may wait for the answer, in milliseconds.
pub fn timeout_ms_max(call: &Call) -> u64 {
    match call {
        Call::RaftSnapshot(_) => SNAPSHOT_TIMEOUT_MS_MAX,
        _ => TIMEOUT_MS_MAX,
    }
}

/// Checks that the holder of this certificate may send the call.
///
/// # Errors
///
/// [`ErrorCode::Forbidden`], with the holder and the call.
pub fn authorize(holder: &Identity, call: &Call) -> Result<(), Failure> {
    let rule = rule(call);
    let role = Access::of(holder);
    if !rule.roles.contains(&role) || !may_speak_for(holder, speaker(call)) {
        return Err(forbidden(holder, &format!("this {}", rule.name)));
    }
    if let Some((option, roles)) = restriction(call)
        && !roles.contains(&role)
    {
        return Err(forbidden(holder, option));
    }
    Ok(())
}

/// Tenants and nodes may make calls only in their own name. For other holders, the roles of the call alone decide.
fn may_speak_for(holder: &Identity, speaker: Speaker<'_>) -> bool {
    match (holder, speaker) {
        (Identity::Tenant(own) | Identity::Writer(own), Speaker::Tenant(asked)) => asked == own.as_str(),
        (Identity::Node(own), Speaker::Node(asked)) => asked == own.0,
        _ => true,
    }
}

fn forbidden(holder: &Identity, action: &str) -> Failure {
    Failure::new(ErrorCode::Forbidden, format!("the certificate of {holder} does not allow {action}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster's security depends on these refusals.
    #[test]
    fn roles_are_kept_apart() {
        let raft = Call::RaftAppend(wire::RaftAppend::default());
        let beat = Call::Heartbeat(wire::Heartbeat { node: 3, ..Default::default() });
        let admin = Call::CreateTenant(wire::CreateTenant::default());
        let key = Call::GetAccessKey(wire::GetAccessKey::default());
        let list = |tenant: &str| {
            Call::ListObjects(wire::ListObjects { tenant: tenant.into(), ..Default::default() })
        };
        let delete = |bypass| {
            Call::DeleteObject(wire::DeleteObject { tenant: "dijon".into(), bypass, ..Default::default() })
        };
        for (who, call, allowed) in [
            ("writer/dijon", &list("dijon"), true),
            ("writer/dijon", &list("beaune"), false),
            ("writer/dijon", &delete(false), false),
            ("tenant/dijon", &delete(false), true),
            ("tenant/dijon", &delete(true), false),
            ("gateway/s3-1", &delete(true), true),
            ("viewer/pager", &list("dijon"), false),
            ("viewer/pager", &admin, false),
            ("tenant/dijon", &raft, false),
            ("tenant/dijon", &beat, false),
            ("tenant/dijon", &admin, false),
            ("tenant/dijon", &list("dijon"), true),
            ("tenant/dijon", &list("beaune"), false),
            ("operator/alice", &list("beaune"), true),
            ("gateway/s3-1", &list("beaune"), true),
            ("gateway/s3-1", &admin, false),
            ("gateway/s3-1", &beat, false),
            ("gateway/s3-1", &key, true),
            ("tenant/dijon", &key, false),
            ("operator/alice", &key, false),
            ("operator/alice", &raft, false),
            ("node/3", &beat, true),
            ("node/4", &beat, false),
            ("node/3", &list("dijon"), false),
            ("node/3", &raft, false),
            ("meta/1", &raft, true),
            ("meta/1", &list("dijon"), false),
        ] {
            assert_eq!(
                authorize(&who.parse().expect(who), call).is_ok(),
                allowed,
                "{who} {}",
                rule(call).name
            );
        }
    }
}
