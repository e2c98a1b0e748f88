//! The calls of operators.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use env::rpc::Target;
use env::{Env, Expect};
use proto::{
    ClusterId, DiskId, ErrorCode, ExtentId, Failure, GroupId, Identity, InvalidInput, Level, MetaId, NodeId,
    Request, Role, ShardName, TenantName, wire,
};

use crate::error::Error;
use crate::session::Session;

/// The calls of operators. Each method returns the reply of the cluster. The client's certificate must be an
/// operator's.
///
/// Every call fails with [`Error`] when the cluster refuses the request, which has a reason, or when no server
/// answers within `Options::timeout`. If the future of a call that changes something is dropped, the change may
/// or may not have happened. All calls may be repeated.
#[derive(Clone)]
pub struct Admin<E: Env> {
    pub(crate) session: Arc<Session<E>>,
}

impl<E: Env> fmt::Debug for Admin<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

impl<E: Env> Admin<E> {
    pub(crate) fn new(session: Arc<Session<E>>) -> Self {
        Self { session }
    }

    /// Founds the cluster on the servers `members`. The request is sent once, to the first member.
    ///
    /// # Errors
    ///
    /// When a server already belongs to a cluster, or the first member does not answer.
    pub async fn bootstrap(&self, members: Vec<wire::Member>) -> Result<ClusterId, Error> {
        let first = members.first().ok_or_else(|| InvalidInput::new("no member is given"))?;
        let target = Target {
            address: first.address.clone(),
            expect: Expect::Exactly(Identity::Meta(MetaId(first.id))),
        };
        let reply = self.ask_at(target, wire::Bootstrap { members }).await?;
        let cluster = ClusterId::from_wire(&reply.cluster_id)?;
        self.session.local.join(cluster).map_err(Error::Refused)?;
        Ok(cluster)
    }

    /// Returns the id of the cluster, its leader and its metadata servers.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn cluster_info(&self) -> Result<wire::ClusterInfoReply, Error> {
        self.session.cluster_info().await
    }

    /// Returns the cluster information as the server at `address` sees it.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn cluster_info_of(&self, address: &str) -> Result<wire::ClusterInfoReply, Error> {
        let target = Target { address: address.to_owned(), expect: Expect::Role(Role::Meta) };
        self.ask_at(target, wire::ClusterInfo {}).await
    }

    /// Creates a tenant. The call succeeds if the tenant exists already.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn create_tenant(&self, name: &TenantName) -> Result<wire::Tenant, Error> {
        let command_id = self.session.command_id().to_wire();
        let call = wire::CreateTenant { tenant: name.to_string(), command_id };
        self.session.ask(call).await?.tenant.ok_or_else(|| Error::odd_reply("create-tenant"))
    }

    /// Changes the quota of a tenant. An absent limit stays as it is, and [`NO_QUOTA`](proto::limits::NO_QUOTA)
    /// removes a limit.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`.
    pub async fn set_tenant_quota(&self, name: &TenantName, quota: wire::Quota) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        let set =
            wire::SetTenant { tenant: name.to_string(), command_id, quota: Some(quota), rate_limit: None };
        self.session.ask(set).await.map(drop)
    }

    /// Changes the most that each S3 gateway serves for a tenant in one second. An absent limit stays as it is, and
    /// [`NO_QUOTA`](proto::limits::NO_QUOTA) removes a limit.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`, `InvalidRequest` for a limit of 0, and `UpgradeNeeded` below level 3.
    pub async fn set_tenant_rate_limit(
        &self,
        name: &TenantName,
        limit: wire::RateLimit,
    ) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        let set =
            wire::SetTenant { tenant: name.to_string(), command_id, quota: None, rate_limit: Some(limit) };
        self.session.ask(set).await.map(drop)
    }

    /// Removes a tenant without buckets.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NotEmpty`, and `UpgradeNeeded` when not every daemon of the cluster runs a version that can do this.
    pub async fn delete_tenant(&self, name: &TenantName) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::DeleteTenant { tenant: name.to_string(), command_id }).await.map(drop)
    }

    /// Adds an access key for S3 clients.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `AlreadyExists`.
    pub async fn add_access_key(&self, key: wire::AccessKey) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::AddAccessKey { key: Some(key), command_id }).await.map(drop)
    }

    /// Removes an access key. Gateways may accept the key for some more seconds.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchAccessKey`.
    pub async fn delete_access_key(&self, id: &str) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::DeleteAccessKey { id: id.to_owned(), command_id }).await.map(drop)
    }

    /// Returns the access keys of a tenant, or of all tenants, without their secrets.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn access_keys(&self, tenant: Option<&TenantName>) -> Result<Vec<wire::AccessKey>, Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        Ok(self.session.ask(wire::ListAccessKeys { tenant }).await?.keys)
    }

    /// Returns the software versions of the daemons, and the level that the cluster has reached.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn upgrade(&self) -> Result<wire::GetUpgradeReply, Error> {
        self.session.ask(wire::GetUpgrade {}).await
    }

    /// Raises the cluster to the newest level that the leader knows; returns the level reached.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` while some daemons are not ready. The error names these daemons.
    pub async fn finalize_upgrade(&self) -> Result<Level, Error> {
        let reply = self.session.ask(wire::FinalizeUpgrade {}).await?;
        Ok(Level::from_wire(reply.level))
    }

    /// All tenants.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn tenants(&self) -> Result<Vec<wire::Tenant>, Error> {
        Ok(self.session.ask(wire::ListTenants {}).await?.tenants)
    }

    /// Creates a profile and its groups. This method sets `profile.command_id`.
    ///
    /// # Errors
    ///
    /// See [`Admin`]. When the topology cannot keep the profile's promise, the reason says what the topology
    /// lacks.
    pub async fn create_profile(
        &self,
        profile: wire::CreateProfile,
    ) -> Result<wire::CreateProfileReply, Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::CreateProfile { command_id, ..profile }).await
    }

    /// The cluster map. A large map is read in pages, so some rows may be newer than its version.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn map(&self) -> Result<wire::Map, Error> {
        let odd = || Error::odd_reply("get-map");
        let first = self.session.ask(wire::GetMap::first_page()).await?;
        let (mut map, mut page) = (first.map.ok_or_else(odd)?, first.next);
        while page.is_some() {
            let reply = self.session.ask(wire::GetMap { page }).await?;
            map.add_page(reply.map.filter(|_| reply.next != page).ok_or_else(odd)?);
            page = reply.next;
        }
        Ok(map)
    }

    /// Returns the status of the cluster as the leader sees it.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn status(&self) -> Result<wire::GetStatusReply, Error> {
        let mut status = self.session.ask(wire::GetStatus::first_page()).await?;
        while let Some(next) = status.next_page() {
            status.add_page(self.session.ask(next).await?);
        }
        Ok(status)
    }

    /// Returns the current places of a group's slots.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn placement(&self, group: GroupId) -> Result<wire::Placement, Error> {
        let reply = self.session.ask(wire::GetPlacement { group: group.0 }).await?;
        reply.placement.ok_or_else(|| Error::odd_reply("get-placement"))
    }

    /// Returns at most `limit` committed extents of a group, in order, from the first extent after `after`.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn group_extents(
        &self,
        group: GroupId,
        after: Option<ExtentId>,
        limit: u32,
    ) -> Result<wire::ListGroupExtentsReply, Error> {
        let after = after.map_or_else(Bytes::new, ExtentId::to_wire);
        let list = wire::ListGroupExtents { group: group.0, after, limit, not_before_ms: 0 };
        self.session.ask(list).await?.checked().map_err(|_| Error::odd_reply("list-group-extents"))
    }

    /// Returns the extents that have the bytes of an extent now: the extent itself, its successors after a recoding, or none.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn trace_extent(
        &self,
        group: GroupId,
        extent: ExtentId,
    ) -> Result<Vec<wire::ExtentRef>, Error> {
        Ok(self.session.ask(wire::TraceExtent { group: group.0, extent: extent.to_wire() }).await?.current)
    }

    /// Adds a metadata server that waits to join.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn add_member(&self, id: MetaId, address: String) -> Result<(), Error> {
        self.session.ask(wire::AddMember { id: id.0, address }).await.map(drop)
    }

    /// Removes a metadata server permanently. Its id is never used again.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn remove_member(&self, id: MetaId) -> Result<(), Error> {
        self.session.ask(wire::RemoveMember { id: id.0 }).await.map(drop)
    }

    /// Asks the leader to transfer its role to the server `to`.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn transfer_leader(&self, to: MetaId) -> Result<(), Error> {
        self.session.ask(wire::TransferLeader { to: to.0 }).await.map(drop)
    }

    /// Begins a task, or finds the existing task that does the same work. This method sets `begin.command_id`.
    ///
    /// # Errors
    ///
    /// See [`Admin`]. When the cluster cannot carry out the task, the reason names the obstacle.
    pub async fn begin_task(&self, begin: wire::BeginTask) -> Result<wire::BeginTaskReply, Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::BeginTask { command_id, ..begin }).await
    }

    /// Returns the tasks that have not ended, and the latest tasks that have ended.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn tasks(&self) -> Result<wire::ListTasksReply, Error> {
        self.session.ask(wire::ListTasks {}).await
    }

    /// Pauses, resumes or cancels a task, or sets its limit. This method sets `set.command_id`.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn set_task(&self, set: wire::SetTask) -> Result<wire::Task, Error> {
        let command_id = self.session.command_id().to_wire();
        let reply = self.session.ask(wire::SetTask { command_id, ..set }).await?;
        reply.task.ok_or_else(|| Error::odd_reply("set-task"))
    }

    /// Puts the drained and the draining disks of a node back into service.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn undrain_node(&self, node: NodeId) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::Undrain { node: node.0, disk: 0, command_id }).await.map(drop)
    }

    /// Puts a drained, draining or failed disk back into service.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn undrain_disk(&self, disk: DiskId) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::Undrain { node: 0, disk: disk.0, command_id }).await.map(drop)
    }

    /// Retires the disks of a node that is gone and has no slot any more.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn forget_node(&self, node: NodeId) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::ForgetNode { node: node.0, command_id }).await.map(drop)
    }

    /// Gives a profile a larger failure domain. The cluster then moves the slots that break the new policy.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoLegalPlace` when the hardware does not allow this domain.
    pub async fn set_failure_domain(
        &self,
        profile: &proto::ProfileName,
        domain: wire::Domain,
    ) -> Result<(), Error> {
        let name = profile.to_string();
        self.set_profile(wire::SetProfile { name, failure_domain: domain.into(), ..Default::default() }).await
    }

    /// Like [`set_failure_domain`](Self::set_failure_domain), and can also promise more further disks. A leader before 0.5.0 ignores
    /// these.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoLegalPlace` when the hardware does not allow this policy.
    pub async fn set_profile(&self, set: wire::SetProfile) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::SetProfile { command_id, ..set }).await.map(drop)
    }

    /// Removes a profile with its groups.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NotEmpty` while a bucket or any data has this profile.
    pub async fn delete_profile(&self, profile: &proto::ProfileName) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::DeleteProfile { name: profile.to_string(), command_id }).await.map(drop)
    }

    /// Sets the profile of the objects that are put into a bucket from now on.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn set_bucket_profile(
        &self,
        tenant: &TenantName,
        bucket: &proto::BucketName,
        profile: &proto::ProfileName,
    ) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        let set = wire::SetBucketProfile {
            tenant: tenant.to_string(),
            bucket: bucket.to_string(),
            profile: profile.to_string(),
            command_id,
        };
        self.session.ask(set).await.map(drop)
    }

    /// Checks whether every object could still be read, and new objects written, while `daemons` are stopped.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `UpgradeNeeded` when the leader runs a version without this check.
    pub async fn can_stop(&self, daemons: wire::can_stop::Daemons) -> Result<wire::CanStopReply, Error> {
        self.session.ask(wire::CanStop { daemons: Some(daemons) }).await
    }

    /// Returns the report of a storage node about itself and its disks.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn node_info(&self, address: &str, id: NodeId) -> Result<wire::NodeInfoReply, Error> {
        self.ask_at(node(address, id), wire::NodeInfo {}).await
    }

    /// Switches the locator light of a bay of a storage node.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `PreconditionFailed` when the node cannot switch the light.
    pub async fn locate_bay(
        &self,
        address: &str,
        id: NodeId,
        bay: wire::Bay,
        is_on: bool,
    ) -> Result<(), Error> {
        self.ask_at(node(address, id), wire::LocateBay { bay: Some(bay), is_on }).await.map(drop)
    }

    /// Returns the shards of one group on a disk, in order, from the first shard after `after`. The reply has
    /// at most `limit` shards. If `limit` is 0, the reply has as many shards as fit.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn list_shards(
        &self,
        address: &str,
        id: NodeId,
        disk: DiskId,
        group: GroupId,
        after: Option<ShardName>,
        limit: u32,
    ) -> Result<wire::ListShardsReply, Error> {
        let after = after.map(wire::ShardName::from);
        let list = wire::ListShards { disk: disk.0, group: group.0, after, limit };
        self.ask_at(node(address, id), list).await
    }

    /// Returns a page of the shards on a disk that the metadata lacks, with their hints.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn list_orphans(
        &self,
        address: &str,
        id: NodeId,
        list: wire::ListOrphans,
    ) -> Result<wire::ListOrphansReply, Error> {
        self.ask_at(node(address, id), list).await
    }

    /// Reads a whole shard from a disk, and verifies its checksums.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn read_shard(
        &self,
        address: &str,
        id: NodeId,
        disk: DiskId,
        shard: ShardName,
    ) -> Result<Bytes, Error> {
        let read = wire::ReadShard { shard: Some(shard.into()), disk: disk.0, ..Default::default() };
        let (caller, target) = (self.session.leader.caller(), node(address, id));
        let reply = caller.call(&target, read.into_call(), Vec::new(), self.session.limit(None)).await?;
        let (head, bytes) = reply.of::<wire::ReadShard>()?;
        if bytes.len() != head.shard_bytes as usize || codec::block_checksums(&bytes) != head.block_crc32c {
            let text = format!("shard {shard} does not match its checksums");
            return Err(Error::Refused(Failure::new(ErrorCode::ChecksumMismatch, text)));
        }
        Ok(bytes)
    }

    /// Writes a shard to a storage node, and returns when it is durable.
    ///
    /// # Errors
    ///
    /// See [`Admin`].
    pub async fn write_shard(
        &self,
        address: &str,
        id: NodeId,
        write: wire::WriteShard,
        bytes: Bytes,
    ) -> Result<(), Error> {
        let caller = self.session.leader.caller();
        let reply =
            caller.call(&node(address, id), write.into_call(), vec![bytes], self.session.limit(None)).await?;
        Ok(reply.of::<wire::WriteShard>().map(drop)?)
    }

    /// Sends a request to one server, whether it is the leader or not.
    async fn ask_at<R: Request>(&self, target: Target, request: R) -> Result<R::Reply, Error> {
        let caller = self.session.leader.caller();
        Ok(caller.ask(&target, request, self.session.limit(None)).await?)
    }
}

fn node(address: &str, id: NodeId) -> Target {
    Target { address: address.to_owned(), expect: Expect::Exactly(Identity::Node(id)) }
}
