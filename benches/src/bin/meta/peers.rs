//! The callers of the server: an operator, a gateway, and nodes that have no disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use env::rpc::{CallError, Caller, Leader, Local, Target};
use env::{Env, Expect, Net};
use os::ca::Authority;
use os::{CredentialPaths, Credentials, Host, HostOptions};
use proto::limits::TIMEOUT_MS_MAX;
use proto::prost::Message;
use proto::{Request, Role, Statement, wire};

use crate::model::{DISK_BYTES, NODES};
use crate::server::address;

const HEARTBEAT: Duration = Duration::from_secs(1);

/// Issues certificates.
pub(crate) struct Certificates {
    authority: Authority,
    dir: PathBuf,
    has_followers: bool,
}

impl Certificates {
    pub(crate) fn new(dir: &Path, has_followers: bool) -> anyhow::Result<Self> {
        Ok(Self {
            authority: Authority::init(&dir.join("ca"))?,
            dir: dir.join("certificates"),
            has_followers,
        })
    }

    pub(crate) fn issue(&self, identity: &str) -> anyhow::Result<CredentialPaths> {
        Ok(self.authority.issue(&identity.parse()?, Duration::from_hours(365 * 24), &[])?.write(&self.dir)?)
    }

    pub(crate) fn peer(&self, identity: &str) -> anyhow::Result<Peer> {
        let host = Host::start(HostOptions::new(Credentials::load(&self.issue(identity)?)?))?;
        Ok(Peer::new(host, self.has_followers))
    }
}

/// A caller with its own connections.
#[derive(Clone)]
pub(crate) struct Peer {
    leader: Leader<Host>,
    /// Without followers, no call is repeated, so that each failure is counted.
    has_followers: bool,
}

impl Peer {
    fn new(host: Host, has_followers: bool) -> Self {
        let leader = Leader::new(Caller::new(host, Local::new()), (1..=3).map(address).collect());
        Self { leader, has_followers }
    }

    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, CallError> {
        let timeout = Duration::from_millis(TIMEOUT_MS_MAX);
        if self.has_followers {
            return self.leader.ask(request, timeout).await;
        }
        let target = Target { address: address(1), expect: Expect::Role(Role::Meta) };
        self.leader.caller().ask(&target, request, timeout).await
    }

    /// Signs a change of the protection, as an operator.
    pub(crate) async fn sign(&self, change: &wire::ChangeRequest) -> anyhow::Result<()> {
        let (request, cluster) = (change.encode_to_vec(), self.ask(wire::ClusterInfo {}).await?.cluster_id);
        let signature =
            Some(self.leader.caller().env().net().sign(&Statement::Change(&request).encode(&cluster))?);
        self.ask(wire::SignChange { request: request.into(), signature }).await?;
        Ok(())
    }

    /// The same identity with a connection of its own.
    pub(crate) fn another(&self) -> Self {
        Self::new(self.leader.caller().env().clone(), self.has_followers)
    }

    /// Sends the heartbeats of a node, and reports the drops that it is offered as done, until dropped.
    pub(crate) async fn be_node(self, node: wire::Node, disks: Vec<u32>) {
        let report =
            |disk: &u32| wire::DiskReport { disk: *disk, capacity_bytes: DISK_BYTES, ..Default::default() };
        let disks = disks.iter().map(report).collect();
        let beat =
            wire::Heartbeat { node: node.id, incarnation: node.incarnation, disks, ..Default::default() };
        tokio::time::sleep(HEARTBEAT * node.id / NODES).await;
        loop {
            let next = tokio::time::Instant::now() + HEARTBEAT;
            let mut has_work = self.ask(beat.clone()).await.is_ok_and(|reply| reply.work);
            while has_work && tokio::time::Instant::now() < next {
                has_work = self.drop_some(node.id).await.unwrap_or(false);
            }
            tokio::time::sleep_until(next).await;
        }
    }

    /// Makes the calls of a node for one page of drops. Returns whether there may be more to drop.
    async fn drop_some(&self, node: u32) -> Result<bool, CallError> {
        let dropped = self.ask(wire::TakeWork { node, ..Default::default() }).await?.drops;
        if dropped.is_empty() {
            return Ok(false);
        }
        let name =
            |drop: &wire::DropExtent| wire::ExtentName { group: drop.group, extent: drop.extent.clone() };
        self.ask(wire::ConfirmDrops { extents: dropped.iter().map(name).collect() }).await?;
        self.ask(wire::ReportWork { node, dropped, ..Default::default() }).await.map(|_| true)
    }
}
