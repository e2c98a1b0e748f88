//! The callers of the server: an operator, a gateway, and nodes that have no disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use env::rpc::{CallError, Caller, Local, Target};
use env::{Env, Expect, Net};
use os::ca::Authority;
use os::{CredentialPaths, Credentials, Host, HostOptions};
use proto::limits::TIMEOUT_MS_MAX;
use proto::prost::Message;
use proto::{Request, Role, Statement, wire};

use crate::model::{DISK_BYTES, NODES};
use crate::server::FIRST_ADDRESS;

const HEARTBEAT: Duration = Duration::from_secs(1);

/// Issues certificates.
pub(crate) struct Certificates {
    authority: Authority,
    dir: PathBuf,
}

impl Certificates {
    pub(crate) fn new(dir: &Path) -> anyhow::Result<Self> {
        Ok(Self { authority: Authority::init(&dir.join("ca"))?, dir: dir.join("certificates") })
    }

    pub(crate) fn issue(&self, identity: &str) -> anyhow::Result<CredentialPaths> {
        Ok(self.authority.issue(&identity.parse()?, Duration::from_hours(365 * 24), &[])?.write(&self.dir)?)
    }

    pub(crate) fn peer(&self, identity: &str) -> anyhow::Result<Peer> {
        let host = Host::start(HostOptions::new(Credentials::load(&self.issue(identity)?)?))?;
        Ok(Peer(Caller::new(host, Local::new())))
    }
}

/// A caller with one connection to the first server.
#[derive(Clone)]
pub(crate) struct Peer(Caller<Host>);

impl Peer {
    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, CallError> {
        let target = Target { address: FIRST_ADDRESS.to_owned(), expect: Expect::Role(Role::Meta) };
        self.0.ask(&target, request, Duration::from_millis(TIMEOUT_MS_MAX)).await
    }

    /// Signs a change of the protection, as an operator.
    pub(crate) async fn sign(&self, change: &wire::ChangeRequest) -> anyhow::Result<()> {
        let (request, cluster) = (change.encode_to_vec(), self.ask(wire::ClusterInfo {}).await?.cluster_id);
        let signature = Some(self.0.env().net().sign(&Statement::Change(&request).encode(&cluster))?);
        self.ask(wire::SignChange { request: request.into(), signature }).await?;
        Ok(())
    }

    /// The same identity with a connection of its own.
    pub(crate) fn another(&self) -> Self {
        Self(Caller::new(self.0.env().clone(), Local::new()))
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
