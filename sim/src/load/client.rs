//! The machine of a client, and the process on it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use client::{Bucket, Cluster as Client, Options};
use env::{Clock, Env, Spawn};
use proto::Level;
use simhost::{HostId, SimEnv, Stream};

use super::choice::Choice;
use super::worker::Worker;
use super::workload::Workload;
use crate::world::cluster::{BUCKET, Cluster, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::process::Process;
use crate::world::sites;

/// Interval of the heartbeat that detects pauses of the machine.
const BEAT: Duration = Duration::from_millis(250);
/// If a heartbeat is later than this, the machine was paused.
const LATE: Duration = Duration::from_millis(50);

/// Adds a machine with a client that works until the load ends.
pub(super) fn start(cluster: &Arc<Cluster>, workload: &Arc<Workload>, number: u32) {
    let name = format!("client-{number}");
    // The workers of a gateway share their lookups. A gateway that reports no keys would hold each rotation until the load ends.
    let is_gateway = number % 3 == 2 && !cluster.plan.has(FaultClass::Rotation);
    let identity = if is_gateway { format!("gateway/{name}") } else { format!("tenant/{TENANT}") };
    // These names are valid.
    let identity = identity.parse().unwrap_or_else(|error| unreachable!("{error}"));
    let host = cluster.world.add_host(&name, identity);
    let site = cluster.plan.sites.map(|sites| {
        let site = number % sites.count + 1;
        sites.place(&cluster.world, &host, site);
        site
    });
    let stream = cluster.world.stream("load").fork(&name);
    let workers: Vec<Stream> =
        (0..cluster.plan.load.workers).map(|worker| stream.fork(&format!("worker {worker}"))).collect();
    // The cluster owns the process, so the process has only a weak reference to the cluster.
    let (weak, workload): (Weak<Cluster>, _) = (Arc::downgrade(cluster), workload.clone());
    let process = Process::supervise(host, Level::NEWEST, move |env, _| {
        let Some(cluster) = weak.upgrade() else { return };
        let spawn = env.spawn().clone();
        spawn.spawn("beat", beat(env.clone(), workload.clone()));
        let session = Arc::new(Session {
            cluster: cluster.clone(),
            env: env.clone(),
            is_gateway,
            site,
            current: Default::default(),
        });
        for stream in &workers {
            let worker = Worker {
                choice: Choice::new(&cluster.plan),
                cluster: cluster.clone(),
                workload: workload.clone(),
                session: session.clone(),
                stream: stream.clone(),
                env: env.clone(),
                client: number,
            };
            spawn.spawn("worker", worker.run());
        }
    });
    cluster.add_client(process);
}

/// Detects pauses of the machine, even if the process dies before the pause ends.
async fn beat(env: SimEnv, workload: Arc<Workload>) {
    let host = env.life().host().id();
    loop {
        let _beat = Beat { host, since: workload.world.now(), workload: &workload };
        env.clock().sleep(BEAT).await;
    }
}

/// The time between two heartbeats, or from the last one to the death of the process.
struct Beat<'a> {
    host: HostId,
    since: Duration,
    workload: &'a Workload,
}

impl Drop for Beat<'_> {
    fn drop(&mut self) {
        let now = self.workload.world.now();
        if now.saturating_sub(self.since) > BEAT + LATE {
            self.workload.running.paused(self.host, self.since, now);
        }
    }
}

/// The connection that all workers of a client process share.
pub(super) struct Session {
    cluster: Arc<Cluster>,
    env: SimEnv,
    is_gateway: bool,
    site: Option<u32>,
    current: tokio::sync::Mutex<CurrentConnection>,
}

/// The current connection and its number.
#[derive(Default)]
struct CurrentConnection {
    number: u64,
    bucket: Option<Bucket<SimEnv>>,
}

impl Session {
    /// Returns the bucket over the current or a new connection, with the connection's number. `None` if no server
    /// answers.
    pub(super) async fn bucket(&self) -> Option<(u64, Bucket<SimEnv>)> {
        let mut current = self.current.lock().await;
        if current.bucket.is_none() {
            let tunables = &self.cluster.plan.tunables;
            let mut options = Options::new(self.cluster.meta_addresses());
            options.timeout = tunables.timeout;
            options.shard_timeout = tunables.shard_timeout;
            let client = Client::connect(self.env.clone(), options).await.ok()?;
            if let Some(site) = self.site {
                client.set_site(sites::label(site));
            }
            let client = if self.is_gateway { client.acting_for("") } else { client };
            client.set_extent_stripes_max(tunables.extent_stripes_max);
            client.set_part_time(tunables.part_time);
            let (tenant, bucket) = (TENANT.parse().ok()?, BUCKET.parse().ok()?);
            current.number += 1;
            current.bucket = Some(client.tenant(tenant).bucket(bucket));
        }
        current.bucket.clone().map(|bucket| (current.number, bucket))
    }

    /// Discards connection `number`, because all its servers may have been replaced. The next connection uses the
    /// present servers.
    pub(super) async fn give_up(&self, number: u64) {
        let mut current = self.current.lock().await;
        if current.number == number {
            current.bucket = None;
        }
    }
}
