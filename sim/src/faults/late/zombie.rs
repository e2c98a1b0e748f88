//! The machine of a zombie process. It uses the certificate of a client or node that runs on another machine.

use std::time::Duration;

use bytes::Bytes;
use env::Expect;
use env::rpc::{CallError, Caller, Leader, Local, Reply, Target};
use proto::wire::request::Call;
use proto::{Identity, NodeId};
use simhost::SimEnv;

use crate::world::cluster::{Cluster, TENANT};
use crate::world::process::lock;

/// Timeout for a call to a node.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a call to the metadata service, over all attempts.
const META_TIMEOUT: Duration = Duration::from_secs(4);

/// A machine without faults. Clones share the machine.
#[derive(Clone)]
pub(super) struct Zombie {
    caller: Caller<SimEnv>,
}

impl Zombie {
    /// The machine with the tenant's certificate.
    pub(super) fn of_tenant(cluster: &Cluster) -> Self {
        // The tenant's name is valid.
        let identity = format!("tenant/{TENANT}").parse().unwrap_or_else(|error| unreachable!("{error}"));
        Self::of(cluster, identity)
    }

    /// The machine with a node's certificate.
    pub(super) fn of_node(cluster: &Cluster, node: NodeId) -> Self {
        Self::of(cluster, Identity::Node(node))
    }

    fn of(cluster: &Cluster, identity: Identity) -> Self {
        let mut zombies = lock(&cluster.late.zombies);
        if let Some((caller, _)) = zombies.get(&identity) {
            return Self { caller: caller.clone() };
        }
        let host = cluster.world.add_host(&format!("late-{identity}"), identity.clone());
        cluster.late.add_odd(host.id());
        let caller = Caller::new(host.boot(), Local::new());
        zombies.insert(identity, (caller.clone(), host));
        Self { caller }
    }

    /// Sends a call to the leader of the metadata servers.
    pub(super) async fn ask_meta(&self, cluster: &Cluster, call: Call) -> Result<Reply, CallError> {
        let leader = Leader::new(self.caller.clone(), cluster.meta_addresses());
        leader.call(call, META_TIMEOUT).await
    }

    /// Sends a call to a node, without retries. `None` if the node does not exist.
    pub(super) async fn ask_node(
        &self,
        cluster: &Cluster,
        node: NodeId,
        call: Call,
        payload: Vec<Bytes>,
    ) -> Option<Result<Reply, CallError>> {
        let address = cluster.nodes().iter().find(|known| known.id == node)?.address();
        let target = Target { address, expect: Expect::Exactly(Identity::Node(node)) };
        Some(self.caller.call(&target, call, payload, NODE_TIMEOUT).await)
    }
}
