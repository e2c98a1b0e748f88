//! A running storage node.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, DaemonEnv, Elapsed, Listener, Net, Spawn, Task, rpc};
use tracing::{info, warn};

use crate::devices;
use crate::membership::agent;
use crate::node::Node;
use crate::options::{Options, StartError};
use crate::repair::{reconcile, work};
use crate::traffic::service::ShardService;

/// How long writes under way may take when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A running storage node. Dropping the handle leaves it running.
pub struct Server<E: DaemonEnv> {
    node: Arc<Node<E>>,
    address: String,
    tasks: Vec<<E::Spawn as Spawn>::Task>,
}

impl<E: DaemonEnv> std::fmt::Debug for Server<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server")
            .field("node", &self.node.options.id)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl<E: DaemonEnv> Server<E> {
    /// Starts a node. The node listens when this returns. A disk serves as soon as it is open and registered. The
    /// metadata servers and the disks may become available later.
    ///
    /// # Errors
    ///
    /// When an option cannot take effect, or the address cannot be listened on.
    pub async fn start(env: E, options: Options) -> Result<Self, StartError> {
        options.validate()?;
        let listener = env.net().listen(&options.listen).await?;
        let address = listener.address();
        let advertised = options.advertise.clone().unwrap_or_else(|| address.clone());
        info!(node = %options.id, address, advertised, "storage node starts");
        let node = Arc::new(Node::new(env.clone(), options, advertised));
        let service = ShardService::new(node.clone());
        let serving = rpc::serve(env.clone(), node.membership.local.clone(), listener, service);
        let disks = 0..node.options.disks.len();
        let mut tasks = vec![
            env.spawn().spawn("serve", serving),
            env.spawn().spawn("agent", agent::run(node.clone())),
            env.spawn().spawn("load", agent::report_load(node.clone())),
            env.spawn().spawn("traffic", agent::report_traffic(node.clone())),
            env.spawn().spawn("devices", devices::follow(node.clone())),
            env.spawn().spawn("work", work::run(node.clone())),
            env.spawn().spawn("reconcile", reconcile::run(node.clone())),
        ];
        tasks.extend(disks.map(|place| env.spawn().spawn("disk", agent::open_disk(node.clone(), place))));
        Ok(Self { node, address, tasks })
    }

    /// `host:port` that the node listens on.
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// The revocations that this node knows, and the requests that it has answered.
    pub fn local(&self) -> &rpc::Local {
        &self.node.membership.local
    }

    /// Sets the power that the machine draws. The next heartbeat reports it.
    pub fn set_power(&self, power: proto::wire::Power) {
        *self.node.membership.power.lock() = Some(power);
    }

    /// Stops the node: it refuses new requests, lets writes under way end, and closes the disks. Dropping this future
    /// leaves the node half stopped, but no data is lost.
    pub async fn stop(self) {
        for task in &self.tasks {
            task.abort();
        }
        for task in self.tasks {
            task.join().await;
        }
        let clock = self.node.env.clock();
        let writes = &self.node.traffic.writes;
        self.node.traffic.reads.refuse();
        self.node.traffic.peer_reads.refuse();
        if let Err(Elapsed) = clock.timeout(STOP_TIMEOUT, writes.close()).await {
            warn!("writes under way did not end in time");
        }
        self.node.disks.close();
        self.node.scrub.memory.close();
        info!(node = %self.node.options.id, "storage node stopped");
    }
}
