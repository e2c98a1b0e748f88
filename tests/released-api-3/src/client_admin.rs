//! The calls of operators in the crate `client`.

use std::fmt::Debug;

use bytes::Bytes;
use client::{Admin, Error, GetError, GetOptions, ObjectStream};
use os::Host;
use proto::{ClusterId, DiskId, ExtentId, GroupId, Level, MetaId, NodeId, ShardName, TenantName, wire};

use crate::signature::{any, is, send};

async fn admin() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Admin<Host>>();
    is::<Result<ClusterId, Error>>(send(any::<&Admin<Host>>().bootstrap(any::<Vec<wire::Member>>())).await);
    is::<Result<wire::ClusterInfoReply, Error>>(send(any::<&Admin<Host>>().cluster_info()).await);
    is::<Result<wire::ClusterInfoReply, Error>>(
        send(any::<&Admin<Host>>().cluster_info_of(any::<&str>())).await,
    );
    is::<Result<wire::Tenant, Error>>(send(any::<&Admin<Host>>().create_tenant(any::<&TenantName>())).await);
    is::<Result<(), Error>>(
        send(any::<&Admin<Host>>().set_tenant_quota(any::<&TenantName>(), any::<wire::Quota>())).await,
    );
    is::<Result<(), Error>>(
        send(any::<&Admin<Host>>().set_tenant_rate_limit(any::<&TenantName>(), any::<wire::RateLimit>()))
            .await,
    );
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().delete_tenant(any::<&TenantName>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().add_access_key(any::<wire::AccessKey>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().delete_access_key(any::<&str>())).await);
    is::<Result<Vec<wire::AccessKey>, Error>>(
        send(any::<&Admin<Host>>().access_keys(any::<Option<&TenantName>>())).await,
    );
    is::<Result<wire::GetUpgradeReply, Error>>(send(any::<&Admin<Host>>().upgrade()).await);
    is::<Result<Level, Error>>(send(any::<&Admin<Host>>().finalize_upgrade()).await);
    is::<Result<Vec<wire::Tenant>, Error>>(send(any::<&Admin<Host>>().tenants()).await);
    is::<Result<wire::CreateProfileReply, Error>>(
        send(any::<&Admin<Host>>().create_profile(any::<wire::CreateProfile>())).await,
    );
    is::<Result<wire::Map, Error>>(send(any::<&Admin<Host>>().map()).await);
    is::<Result<wire::GetStatusReply, Error>>(send(any::<&Admin<Host>>().status()).await);
    is::<Result<wire::Placement, Error>>(send(any::<&Admin<Host>>().placement(any::<GroupId>())).await);
    is::<Result<wire::ListGroupExtentsReply, Error>>(
        send(any::<&Admin<Host>>().group_extents(any::<GroupId>(), any::<Option<ExtentId>>(), any::<u32>()))
            .await,
    );
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().add_member(any::<MetaId>(), any::<String>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().remove_member(any::<MetaId>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().transfer_leader(any::<MetaId>())).await);
    is::<Result<wire::BeginTaskReply, Error>>(
        send(any::<&Admin<Host>>().begin_task(any::<wire::BeginTask>())).await,
    );
    is::<Result<wire::ListTasksReply, Error>>(send(any::<&Admin<Host>>().tasks()).await);
    is::<Result<wire::Task, Error>>(send(any::<&Admin<Host>>().set_task(any::<wire::SetTask>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().undrain_node(any::<NodeId>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().undrain_disk(any::<DiskId>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().forget_node(any::<NodeId>())).await);
    is::<Result<wire::CanStopReply, Error>>(
        send(any::<&Admin<Host>>().can_stop(any::<wire::can_stop::Daemons>())).await,
    );
    is::<Result<wire::NodeInfoReply, Error>>(
        send(any::<&Admin<Host>>().node_info(any::<&str>(), any::<NodeId>())).await,
    );
    is::<Result<wire::ListShardsReply, Error>>(
        send(any::<&Admin<Host>>().list_shards(
            any::<&str>(),
            any::<NodeId>(),
            any::<DiskId>(),
            any::<GroupId>(),
            any::<Option<ShardName>>(),
            any::<u32>(),
        ))
        .await,
    );
    is::<Result<wire::ListOrphansReply, Error>>(
        send(any::<&Admin<Host>>().list_orphans(any::<&str>(), any::<NodeId>(), any::<wire::ListOrphans>()))
            .await,
    );
    is::<Result<Bytes, Error>>(
        send(any::<&Admin<Host>>().read_shard(
            any::<&str>(),
            any::<NodeId>(),
            any::<DiskId>(),
            any::<ShardName>(),
        ))
        .await,
    );
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().freeze(any::<Option<&TenantName>>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().thaw(any::<Option<&TenantName>>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().set_loss_rules(any::<wire::SetLossRules>())).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().set_access_key(any::<wire::SetAccessKey>())).await);
    is::<Result<wire::LedgerStatus, Error>>(send(any::<&Admin<Host>>().ledger(any::<&TenantName>())).await);
    is::<Result<wire::ListHistoryReply, Error>>(
        send(any::<&Admin<Host>>().history(any::<&TenantName>(), any::<u64>())).await,
    );
    is::<Result<wire::PlanPurgeReply, Error>>(
        send(any::<&Admin<Host>>().plan_purge(any::<&TenantName>(), any::<u64>())).await,
    );
    is::<Result<wire::PlanRestoreReply, Error>>(
        send(
            any::<&Admin<Host>>()
                .plan_restore(any::<&wire::Restore>(), any::<Option<wire::RestoreProgress>>()),
        )
        .await,
    );
    is::<Result<wire::Task, Error>>(
        send(any::<&Admin<Host>>().begin_restore(any::<&wire::Restore>(), any::<&wire::RestoreCounts>()))
            .await,
    );
    is::<Result<wire::ListTenantKeysReply, Error>>(send(any::<&Admin<Host>>().list_tenant_keys()).await);
    is::<Result<Vec<wire::AccessKey>, Error>>(send(any::<&Admin<Host>>().sealed_access_keys()).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().set_sealing_key(any::<u64>(), any::<u64>())).await);
    is::<Result<(), Error>>(
        send(any::<&Admin<Host>>().rewrap(any::<Vec<wire::Resealed>>(), any::<Vec<wire::Resealed>>())).await,
    );
    is::<Result<(), Error>>(
        send(any::<&Admin<Host>>().require_encryption(any::<Option<&TenantName>>(), any::<bool>())).await,
    );
    is::<Result<wire::CountEncryptedReply, Error>>(
        send(any::<&Admin<Host>>().count_encrypted(any::<&TenantName>())).await,
    );
    is::<Result<wire::ManagePortalReply, Error>>(
        send(
            any::<&Admin<Host>>()
                .manage_portal(any::<Option<&TenantName>>(), any::<wire::manage_portal::Order>()),
        )
        .await,
    );
    is::<Result<Vec<wire::PortalRoster>, Error>>(
        send(any::<&Admin<Host>>().rosters(any::<Option<&TenantName>>())).await,
    );
    is::<Result<(), Error>>(
        send(any::<&Admin<Host>>().check_change(any::<wire::change_request::Change>())).await,
    );
    is::<Result<Option<wire::Task>, Error>>(
        send(any::<&Admin<Host>>().make_change(any::<&wire::change_request::Change>())).await,
    );
    is::<Result<wire::SignedChange, Error>>(
        send(any::<&Admin<Host>>().request_change(any::<wire::change_request::Change>())).await,
    );
    is::<Result<wire::SignedChange, Error>>(send(any::<&Admin<Host>>().sign_change(any::<Bytes>())).await);
    is::<Result<Vec<wire::SignedChange>, Error>>(send(any::<&Admin<Host>>().waiting_changes()).await);
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().reject_change(any::<u32>())).await);
    is::<Result<wire::ListAuditReply, Error>>(send(any::<&Admin<Host>>().audit(any::<u64>())).await);
    is::<Result<wire::BackupHead, Error>>(send(any::<&Admin<Host>>().begin_backup(any::<u64>())).await);
    is::<Result<wire::BackupPage, Error>>(
        send(any::<&Admin<Host>>().read_backup(any::<wire::ReadBackup>())).await,
    );
    is::<Result<(), Error>>(send(any::<&Admin<Host>>().note_backup(any::<wire::NoteBackup>())).await);
    is::<Result<ObjectStream<Host>, GetError>>(any::<&Admin<Host>>().open_described(
        any::<wire::GetObject>(),
        any::<wire::GetObjectReply>(),
        any::<GetOptions>(),
    ));
    is::<Result<wire::WhatIfReply, Error>>(send(any::<&Admin<Host>>().what_if(any::<wire::WhatIf>())).await);
}
