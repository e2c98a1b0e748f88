//! The table of the metadata commands. A command changes the metadata through the Raft log.
//!
//! Each command needs the same decisions, such as who may send it and whether it is audited. One row has them all, so that none can
//! be forgotten. A command of the schema without a row here does not compile, and neither does a row without its handler.
//!
//! | column | meaning |
//! | --- | --- |
//! | `call` | the name and reply of the call; the field with the tenant or node for which it is made; the roles that may send it |
//! | `handler` | the layer or feature of the crate `state`, its function that applies the command, and its outcome; with `Failure`, a failed precondition is kept for repeats, too |
//! | `id` | the id by which a repeat is recognised; without an id, the handler itself must be idempotent |
//! | `level` | the level that the cluster must have reached; a field that was added later needs the later level |
//! | `audit` | the audit record, and the tenant's allowance that it counts against; this text changes only with a new level |
//! | `approval` | the consent that the command needs besides the sender's role |

use super::Allowance::{Locks, Settings};
use super::texts::{
    bypass, daemons, further_disks, key_change, loss_rules, maintenance, node_limits, one_or_all, quota,
    rate_limit, settings, signed_change, span, task, task_change,
};
use super::{Approval, AuditContext, AuditText, ToReply, attested, record, s3_level};
use crate::change::path;
use crate::sites::{level_of_rows, vault_level};
use crate::text::quoted;
use crate::time::Period;
use crate::wire::change_request::Change;
use crate::wire::command::Action;
use crate::wire::outcome::Outcome;
use crate::wire::request::Call;
use crate::wire::response::Result as Reply;
use crate::{Level, Statement, wire};

commands! {
    context: context;

    // Clients, operators and daemons ask for these commands.
    requested {
        CommitObject(commit) {
            call: "commit-object" -> CommitObjectReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: VersionLayer::commit_object -> CommitObject | Failure, id: Some(&commit.command_id),
            level: if commit.s3.is_some() || commit.part.is_some() { s3_level(&commit.s3) } else { Level::FIRST },
            audit: None, approval: Approval::None,
        }
        CopyObject(copy) {
            call: "copy-object" -> CopyObjectReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: VersionLayer::copy_object -> CopyObject | Failure, id: Some(&copy.command_id),
            level: s3_level(&copy.s3).max(if copy.expected.is_some() { Level::RECHECKS } else { Level::S3 }),
            audit: None, approval: Approval::None,
        }
        DeleteObject(delete) {
            call: "delete-object" -> DeleteObjectReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::delete_object -> DeleteObject | Failure, id: Some(&delete.command_id),
            level: if delete.bypass { Level::PROTECTION } else if delete.version != 0 { Level::S3 } else { Level::FIRST },
            audit: (context.by_operator || delete.bypass).then(|| {
                let (key, bucket) = (quoted(&delete.key), path(&delete.tenant, &delete.bucket));
                record("delete-object", format!("{key} in {bucket}, version {}{}", delete.version, bypass(delete.bypass)))
                    .charged_to(&delete.tenant, Locks)
            }),
            approval: if delete.bypass { Approval::UnlockFirst } else { Approval::None },
        }
        DeleteObjects(delete) {
            call: "delete-objects" -> DeleteObjectsReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::delete_objects -> DeleteObjects, id: Some(&delete.command_id), level: Level::S3,
            audit: (context.by_operator || delete.bypass).then(|| {
                let detail = path(&delete.tenant, &delete.bucket) + &span(delete.keys.iter()) + bypass(delete.bypass);
                record("delete-objects", detail).charged_to(&delete.tenant, Locks)
            }),
            approval: if delete.bypass { Approval::UnlockFirst } else { Approval::None },
        }
        SetObjectTags(set) {
            call: "set-object-tags" -> SetObjectTagsReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::set_object_tags -> Done, id: Some(&set.command_id), level: Level::S3,
            audit: None, approval: Approval::None,
        }
        SetObjectAccess(set) {
            call: "set-object-access" -> SetObjectAccessReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::set_object_access -> Done, id: Some(&set.command_id), level: Level::PUBLISHING,
            audit: None, approval: Approval::None,
        }
        CreateUpload(create) {
            call: "create-upload" -> CreateUploadReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: VersionLayer::create_upload -> Done, id: Some(&create.command_id), level: s3_level(&create.s3),
            audit: None, approval: Approval::None,
        }
        CompleteUpload(complete) {
            call: "complete-upload" -> CompleteUploadReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: VersionLayer::complete_upload -> CompleteUpload | Failure, id: Some(&complete.command_id), level: s3_level(&complete.s3),
            audit: None, approval: Approval::None,
        }
        AbortUpload(abort) {
            call: "abort-upload" -> AbortUploadReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: VersionLayer::abort_upload -> Done, id: Some(&abort.command_id), level: Level::S3,
            audit: None, approval: Approval::None,
        }
        Withdraw(_) {
            call: "withdraw" -> WithdrawReply, tenant, [Writer, Tenant, Gateway, Operator],
            handler: MetaState::withdraw -> Withdraw, id: None, level: Level::SERVICES,
            audit: None, approval: Approval::None,
        }

        CreateTenant(create) {
            call: "create-tenant" -> CreateTenantReply, nobody, [Operator],
            handler: GuardLayer::create_tenant -> CreateTenant, id: Some(&create.command_id), level: Level::FIRST,
            audit: Some(record("create-tenant", quoted(&create.tenant))), approval: Approval::None,
        }
        SetTenant(set) {
            call: "set-tenant" -> SetTenantReply, nobody, [Operator],
            handler: TenantLayer::set_tenant -> Done, id: Some(&set.command_id),
            level: if set.rate_limit.is_some() { Level::TENANT_LIMITS } else { Level::S3 },
            audit: Some(record("set-tenant", quoted(&set.tenant) + &quota(set.quota) + &rate_limit(set.rate_limit))),
            approval: Approval::None,
        }
        DeleteTenant(delete) {
            call: "delete-tenant" -> DeleteTenantReply, nobody, [Operator],
            handler: GuardLayer::delete_tenant -> Done, id: Some(&delete.command_id), level: Level::REMOVAL,
            audit: Some(record("delete-tenant", quoted(&delete.tenant))),
            approval: Approval::TwoOperators(Change::DeleteTenant(delete.clone())),
        }
        CreateBucket(create) {
            call: "create-bucket" -> CreateBucketReply, tenant, [Tenant, Gateway, Operator],
            handler: TenantLayer::create_bucket -> CreateBucket, id: Some(&create.command_id),
            level: if create.with_lock { Level::PROTECTION } else if create.must_be_new { Level::S3 } else { Level::FIRST },
            audit: {
                let detail = path(&create.tenant, &create.bucket) + if create.with_lock { ", with object lock" } else { "" };
                Some(record("create-bucket", detail).charged_to(&create.tenant, Settings))
            },
            approval: Approval::None,
        }
        SetBucket(set) {
            call: "set-bucket" -> SetBucketReply, tenant, [Tenant, Gateway, Operator],
            handler: TenantLayer::set_bucket -> Done, id: Some(&set.command_id),
            level: set.level(),
            audit: Some(record("set-bucket", settings(set, context.level)).charged_to(&set.tenant, Settings)),
            approval: Approval::None,
        }
        DeleteBucket(delete) {
            call: "delete-bucket" -> DeleteBucketReply, tenant, [Tenant, Gateway, Operator],
            handler: TenantLayer::delete_bucket -> Done, id: Some(&delete.command_id), level: Level::REMOVAL,
            audit: Some(record("delete-bucket", path(&delete.tenant, &delete.bucket)).charged_to(&delete.tenant, Settings)),
            approval: Approval::TwoOperators(Change::DeleteBucket(delete.clone())),
        }
        AddAccessKey(add) {
            call: "add-access-key" -> AddAccessKeyReply, nobody, [Operator],
            handler: TenantLayer::add_access_key -> Done, id: Some(&add.command_id),
            level: add.key.as_ref().map_or(Level::S3, wire::AccessKey::level),
            audit: Some(record("add-access-key", add.key.clone().unwrap_or_default())),
            approval: Approval::TwoOperators(Change::AddAccessKey(add.key.clone().unwrap_or_default())),
        }
        DeleteAccessKey(delete) {
            call: "delete-access-key" -> DeleteAccessKeyReply, nobody, [Operator],
            handler: TenantLayer::delete_access_key -> Done, id: Some(&delete.command_id), level: Level::S3,
            audit: Some(record("delete-access-key", quoted(&delete.id))), approval: Approval::None,
        }

        AddTenantKey(add) {
            call: "add-tenant-key" -> AddTenantKeyReply, nobody, [Gateway, Operator],
            handler: keys::add_tenant_key -> Done, id: None, level: Level::TENANT_KEYS,
            audit: Some(record("add-tenant-key", add).charged_to(&add.tenant, Settings).only_if_refused()),
            approval: Approval::None,
        }
        SetSealingKey(set) {
            call: "set-sealing-key" -> SetSealingKeyReply, nobody, [Operator],
            handler: keys::set_sealing_key -> Done | Failure, id: Some(&set.command_id), level: Level::TENANT_KEYS,
            audit: Some(record("set-sealing-key", format!("{:016x}", set.id))), approval: Approval::None,
        }
        Rewrap(rewrap) {
            call: "rewrap" -> RewrapReply, nobody, [Operator],
            handler: keys::rewrap -> Done, id: Some(&rewrap.command_id), level: Level::TENANT_KEYS,
            audit: Some(record("rewrap", format!("tenant keys {}, secrets {}", rewrap.tenant_keys.len(), rewrap.secrets.len()))),
            approval: Approval::None,
        }
        RequireEncryption(require) {
            call: "require-encryption" -> RequireEncryptionReply, nobody, [Operator],
            handler: TenantLayer::require_encryption -> Done, id: Some(&require.command_id), level: Level::TENANT_KEYS,
            audit: Some(record("require-encryption", one_or_all(&require.tenant) + if require.is_required { ", on" } else { ", off" })),
            approval: Approval::None,
        }

        SetLock(set) {
            call: "set-lock" -> SetLockReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::set_lock -> Done, id: Some(&set.command_id), level: Level::PROTECTION,
            audit: Some(record("set-lock", set).charged_to(&set.tenant, Locks)),
            approval: Approval::TwoOperators(Change::SetLock(set.clone())),
        }
        SetBucketLock(set) {
            call: "set-bucket-lock" -> SetBucketLockReply, tenant, [Tenant, Gateway, Operator],
            handler: VersionLayer::set_bucket_lock -> Done, id: Some(&set.command_id), level: Level::PROTECTION,
            audit: Some(record("set-bucket-lock", set).charged_to(&set.tenant, Settings)),
            approval: Approval::TwoOperators(Change::SetBucketLock(set.clone())),
        }
        Undelete(undelete) {
            call: "undelete" -> UndeleteReply, tenant, [Operator],
            handler: undelete::undelete -> Undelete, id: Some(&undelete.command_id), level: Level::PROTECTION,
            audit: {
                let keys = span(undelete.versions.iter().map(|version| &version.key));
                Some(record("undelete", path(&undelete.tenant, &undelete.bucket) + &keys))
            },
            approval: Approval::None,
        }
        SignChange(sign) {
            call: "sign-change" -> SignChangeReply, nobody, [Operator],
            handler: MetaState::sign_change -> SignChange, id: None, level: Level::PROTECTION,
            audit: Some(record("sign-change", signed_change(sign)).only_if_refused()),
            approval: Approval::Signatures(sign.signature.iter().map(|by| (Statement::Change(&sign.request), by)).collect()),
        }
        RejectChange(reject) {
            call: "reject-change" -> RejectChangeReply, nobody, [Operator],
            handler: GuardLayer::reject_change -> Done, id: None, level: Level::PROTECTION,
            audit: Some(record("reject-change", format!("request {}", reject.number))), approval: Approval::None,
        }
        Freeze(freeze) {
            call: "freeze" -> FreezeReply, nobody, [Operator],
            handler: GuardLayer::freeze -> Done, id: Some(&freeze.command_id), level: Level::RECOVERY,
            audit: Some(record("freeze", one_or_all(&freeze.tenant))), approval: Approval::None,
        }
        Thaw(thaw) {
            call: "thaw" -> ThawReply, nobody, [Operator],
            handler: GuardLayer::thaw -> Done, id: Some(&thaw.command_id), level: Level::RECOVERY,
            audit: Some(record("thaw", one_or_all(&thaw.tenant))), approval: Approval::None,
        }
        SetLossRules(set) {
            call: "set-loss-rules" -> SetLossRulesReply, nobody, [Operator],
            handler: GuardLayer::set_loss_rules -> Done, id: Some(&set.command_id),
            level: if set.clears.is_empty() && set.clears_thefts.is_empty() { Level::RECOVERY } else { Level::AUTHORS },
            audit: Some(record("set-loss-rules", loss_rules(set))), approval: Approval::None,
        }
        SetAccessKey(set) {
            call: "set-access-key" -> SetAccessKeyReply, nobody, [Operator],
            handler: GuardLayer::set_access_key -> Done, id: Some(&set.command_id),
            level: if set.read_bytes_max.is_some() { Level::TRAFFIC } else { Level::RECOVERY },
            audit: Some(record("set-access-key", key_change(set))), approval: Approval::None,
        }
        NoteKeyUse(_) {
            call: "note-key-use" -> NoteKeyUseReply, nobody, [Gateway],
            handler: TenantLayer::record_key_uses -> Done, id: None, level: Level::RECOVERY, audit: None, approval: Approval::None,
        }
        NoteTraffic(_) {
            call: "note-traffic" -> NoteTrafficReply, nobody, [Gateway, Node, Meta],
            handler: GuardLayer::record_traffic -> NoteTraffic, id: None, level: Level::TRAFFIC, audit: None, approval: Approval::None,
        }
        BeginRestore(begin) {
            call: "begin-restore" -> BeginRestoreReply, nobody, [Operator],
            handler: restore::begin_restore -> Task, id: Some(&begin.command_id),
            level: begin.restore.as_ref().map_or(Level::RECOVERY, wire::Restore::level),
            audit: Some(record("restore", begin.restore.clone().unwrap_or_default())),
            approval: Approval::TwoOperators(Change::Restore(begin.restore.clone().unwrap_or_default())),
        }
        NoteCalls(_) {
            call: "note-calls" -> NoteCallsReply, nobody, [Node, Meta],
            handler: GuardLayer::record_calls -> Done, id: None, level: Level::PROTECTION,
            audit: Some(record("note-calls", "").only_if_refused()), approval: Approval::None,
        }
        NoteKeptBackups(_) {
            call: "note-kept-backups" -> NoteKeptBackupsReply, nobody, [Operator, Meta],
            handler: recode::record_kept_backups -> Done, id: None, level: Level::RECODING, audit: None, approval: Approval::None,
        }
        NoteBackup(note) {
            call: "note-backup" -> NoteBackupReply, nobody, [Operator, Meta],
            handler: GlobalLayer::record_backup -> Done, id: None, level: Level::PROTECTION,
            audit: note.is_drill.then(|| record("pass-drill", "")), approval: Approval::None,
        }

        // The handlers of the portal write their own audit records, since only the state has the person's name.
        PortalAct(act) {
            call: "portal-act" -> PortalActReply, nobody, [Gateway],
            handler: portal::portal_act -> PortalAct, id: Some(&act.command_id), level: act.level(), audit: None, approval: Approval::None,
        }
        ManagePortal(manage) {
            call: "manage-portal" -> ManagePortalReply, nobody, [Operator],
            handler: portal::manage_portal -> ManagePortal, id: Some(&manage.command_id), level: Level::PORTAL,
            audit: Some(record("manage-portal", one_or_all(&manage.tenant)).only_if_refused()), approval: Approval::None,
        }

        CopyRows(copy) {
            call: "copy-rows" -> CopyRowsReply, nobody, [Importer],
            handler: SiteLayer::copy_rows -> Done | Failure, id: Some(&copy.command_id), level: copy.level(),
            audit: None, approval: Approval::None,
        }
        StagePiece(stage) {
            call: "stage-piece" -> StagePieceReply, nobody, [Importer, Operator],
            handler: SiteLayer::stage_piece -> Done | Failure, id: Some(&stage.command_id), level: Level::VAULT,
            audit: None, approval: Approval::None,
        }
        MarkCopy(mark) {
            call: "mark-copy" -> MarkCopyReply, nobody, [Importer],
            handler: SiteLayer::mark_copy -> Done | Failure, id: Some(&mark.command_id), level: mark.level(),
            audit: None, approval: Approval::None,
        }
        NotePull(note) {
            call: "note-pull" -> NotePullReply, nobody, [Importer],
            handler: SiteLayer::record_pull -> Done, id: Some(&note.command_id),
            level: note.level(),
            audit: None, approval: Approval::None,
        }
        NoteVault(_) {
            call: "note-vault" -> NoteVaultReply, nobody, [Reader],
            handler: SiteLayer::record_vault -> Done, id: None, level: Level::VAULT,
            audit: None, approval: Approval::None,
        }
        NoteVaultDrill(drill) {
            call: "note-vault-drill" -> NoteVaultDrillReply, nobody, [Operator],
            handler: SiteLayer::record_vault_drill -> Done, id: None, level: vault_level(*drill != Default::default()),
            audit: Some(record("pass-vault-drill", "")), approval: Approval::None,
        }
        ImportVersions(import) {
            call: "import-versions" -> ImportVersionsReply, tenant, [Operator],
            handler: SiteLayer::import_versions -> Done | Failure, id: Some(&import.command_id), level: level_of_rows(&import.added),
            audit: None, approval: Approval::None,
        }
        ReturnVersions(order) {
            call: "return-versions" -> ReturnVersionsReply, nobody, [Operator],
            handler: SiteLayer::return_versions -> Done | Failure, id: Some(&order.command_id), level: Level::EXACT_RECOVERIES,
            audit: order.is_complete.then(|| record("return-versions", order.to_string())), approval: Approval::None,
        }

        RegisterNode(_) {
            call: "register-node" -> RegisterNodeReply, node, [Node],
            handler: MapLayer::register_node -> RegisterNode, id: None, level: Level::FIRST, audit: None, approval: Approval::None,
        }
        ReportWork(_) {
            call: "report-work" -> ReportWorkReply, node, [Node],
            handler: MapLayer::report_work -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None,
        }
        CreateProfile(create) {
            call: "create-profile" -> CreateProfileReply, nobody, [Operator],
            handler: MapLayer::create_profile -> CreateProfile, id: Some(&create.command_id),
            level: if create.further_disks > 0 { Level::SITES } else { Level::FIRST },
            audit: Some(record("create-profile", format!("{}, k {}, m {}{}", quoted(&create.name), create.k, create.m, further_disks(create.further_disks)))),
            approval: Approval::None,
        }
        SetProfile(set) {
            call: "set-profile" -> SetProfileReply, nobody, [Operator],
            handler: profile_changes::set_profile -> Done, id: Some(&set.command_id),
            level: if set.further_disks > 0 { Level::SITES } else { Level::TOPOLOGY },
            audit: Some(record("set-profile", format!("{}, {}{}", quoted(&set.name), set.failure_domain().as_str_name(), further_disks(set.further_disks)))),
            approval: Approval::None,
        }
        DeleteProfile(delete) {
            call: "delete-profile" -> DeleteProfileReply, nobody, [Operator],
            handler: profile_changes::delete_profile -> Done, id: Some(&delete.command_id), level: Level::TOPOLOGY,
            audit: Some(record("delete-profile", quoted(&delete.name))), approval: Approval::None,
        }
        SetBucketProfile(set) {
            call: "set-bucket-profile" -> SetBucketProfileReply, tenant, [Operator],
            handler: profile_changes::set_bucket_profile -> Done, id: Some(&set.command_id), level: Level::TOPOLOGY,
            audit: Some(record("set-bucket-profile", format!("{}, {}", path(&set.tenant, &set.bucket), quoted(&set.profile)))),
            approval: Approval::None,
        }
        BeginTask(begin) {
            call: "begin-task" -> BeginTaskReply, nobody, [Operator],
            handler: MetaState::begin_task -> Task, id: Some(&begin.command_id),
            level: if begin.kind().is_deletion() { Level::S3 } else { Level::FIRST },
            audit: Some(record("begin-task", task(begin))),
            approval: begin.deletion().map_or(Approval::None, Approval::TwoOperators),
        }
        SetTask(set) {
            call: "set-task" -> SetTaskReply, nobody, [Operator],
            handler: MapLayer::set_task -> Task, id: Some(&set.command_id), level: Level::FIRST,
            audit: Some(record("set-task", task_change(set))), approval: Approval::None,
        }
        StartMaintenance(start) {
            call: "start-maintenance" -> StartMaintenanceReply, nobody, [Operator],
            handler: MapLayer::start_maintenance -> Done, id: Some(&start.command_id), level: level_of_maintenance(start.of.as_ref()),
            audit: Some(record("start-maintenance", maintenance(start))), approval: Approval::None,
        }
        EndMaintenance(end) {
            call: "end-maintenance" -> EndMaintenanceReply, nobody, [Operator],
            handler: MapLayer::end_maintenance -> Done, id: Some(&end.command_id), level: level_of_maintenance(end.of.as_ref()),
            audit: Some(record("end-maintenance", daemons(end.of.as_ref()))), approval: Approval::None,
        }
        SetNodeLimits(set) {
            call: "set-node-limits" -> SetNodeLimitsReply, nobody, [Operator],
            handler: GlobalLayer::set_node_limits -> Done, id: Some(&set.command_id),
            level: if set.changes.is_some_and(|changes| changes.link_bytes_per_s.is_some()) { Level::SITES } else { Level::NODE_LIMITS },
            audit: Some(record("set-node-limits", node_limits(set))), approval: Approval::None,
        }
        ClearDisk(clear) {
            call: "clear-disk" -> ClearDiskReply, nobody, [Operator],
            handler: MapLayer::clear_disk -> Done, id: Some(&clear.command_id), level: Level::CORRECTIONS,
            audit: Some(record("clear-disk", format!("disk {}", clear.disk))), approval: Approval::None,
        }
        Undrain(undrain) {
            call: "undrain" -> UndrainReply, nobody, [Operator],
            handler: MapLayer::undrain -> Done, id: Some(&undrain.command_id), level: Level::FIRST,
            audit: Some(record("undrain", format!("node {}, disk {}", undrain.node, undrain.disk))), approval: Approval::None,
        }
        ForgetNode(forget) {
            call: "forget-node" -> ForgetNodeReply, nobody, [Operator],
            handler: MapLayer::forget_node -> Done, id: Some(&forget.command_id), level: Level::FIRST,
            audit: Some(record("forget-node", format!("node {}", forget.node))), approval: Approval::None,
        }
        AddMember(add) {
            call: "add-member" -> AddMemberReply, nobody, [Operator],
            handler: MetaState::permit_membership_change -> Done, id: None, level: Level::PROTECTION,
            audit: Some(record("add-member", format!("server {} at {}", add.id, quoted(&add.address)))),
            approval: Approval::TwoOperators(Change::AddMember(add.clone())),
        }
        RemoveMember(remove) {
            call: "remove-member" -> RemoveMemberReply, nobody, [Operator],
            handler: MetaState::permit_membership_change -> Done, id: None, level: Level::PROTECTION,
            audit: Some(record("remove-member", format!("server {}", remove.id))),
            approval: Approval::TwoOperators(Change::RemoveMember(*remove)),
        }
    }

    // Only the leader proposes these commands.
    internal {
        FoundCluster(found) {
            handler: MetaState::bootstrap -> Done, id: None, level: Level::from_wire(found.level), audit: None, approval: Approval::None,
        }
        RaiseLevel(raise) {
            handler: MetaState::raise_level -> Done, id: None, level: Level::from_wire(raise.level).max(Level::REMOVAL),
            audit: Some(record("finalize-upgrade", format!("level {}", raise.level))), approval: Approval::None,
        }
        BeginProtection(begin) {
            handler: GuardLayer::begin_protection -> Done, id: None,
            level: if begin.on_full_disks == 0 { Level::PROTECTION } else { Level::RECOVERY },
            audit: Some(record("begin-protection", format!("grace {}", Period(begin.grace_ms)))), approval: Approval::None,
        }
        WitnessTime(time) {
            handler: GuardLayer::attest_time -> Done, id: None, level: Level::PROTECTION,
            audit: None, approval: Approval::Signatures(attested(&time.clocks, Statement::Clock)),
        }
        Purge(purge) {
            handler: GuardLayer::purge -> Done, id: None,
            level: if purge.tenants.is_empty() { Level::PROTECTION } else { Level::PURGE_TURNS },
            audit: None, approval: Approval::Signatures(attested(&purge.full, Statement::Full)),
        }
        SwapExtents(swap) {
            handler: recode::swap_extents -> Done, id: None, level: Level::RECODING,
            audit: None, approval: Approval::Signatures(swap.signed()),
        }
        ReleaseExtents(_) { handler: recode::release_extents -> Done, id: None, level: Level::RECODING, audit: None, approval: Approval::None, }
        FailDisk(fail) {
            handler: MapLayer::fail_disk -> Task, id: None, level: Level::FIRST,
            audit: Some(record("fail-disk", format!("disk {}, {}", fail.disk, quoted(&fail.reason)))), approval: Approval::None,
        }
        ExpireMaintenance(_) { handler: MapLayer::expire_maintenance -> Done, id: None, level: Level::MAINTENANCE, audit: None, approval: Approval::None, }
        NoteDisk(_) { handler: MapLayer::note_disk -> Done, id: None, level: Level::DISK_HISTORY, audit: None, approval: Approval::None, }
        Tick(_) { handler: MetaState::tick -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        SetHealth(_) { handler: MapLayer::set_health -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        FormSubstitutes(_) { handler: MapLayer::form_substitutes -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        GrowProfile(_) { handler: MapLayer::grow_profile -> Done, id: None, level: Level::GROWTH, audit: None, approval: Approval::None, }
        MoveSlot(_) { handler: MapLayer::move_slot -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        ForgetLeftovers(_) { handler: MapLayer::forget_leftovers -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        NoteScrub(_) { handler: MapLayer::record_scrub -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        EndTask(_) { handler: MetaState::end_task -> Done, id: None, level: Level::FIRST, audit: None, approval: Approval::None, }
        Expire(_) { handler: expiry::expire -> Done, id: None, level: Level::S3, audit: None, approval: Approval::None, }
        Clear(_) { handler: deletion::continue_deletion -> Done, id: None, level: Level::S3, audit: None, approval: Approval::None, }
        TendSites(_) { handler: SiteLayer::tend_sites -> Done, id: None, level: Level::VAULT, audit: None, approval: Approval::None, }
        ContinueRestore(_) { handler: restore::continue_restore -> Done, id: None, level: Level::RECOVERY, audit: None, approval: Approval::None, }
    }
}

fn level_of_maintenance(of: Option<&wire::CanStop>) -> Level {
    match of.and_then(|of| of.daemons.as_ref()) {
        Some(wire::can_stop::Daemons::Site(_)) => Level::SITES,
        _ => Level::MAINTENANCE,
    }
}
