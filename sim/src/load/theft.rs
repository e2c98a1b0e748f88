//! An intruder copies the tenant's objects with a stolen key, through a gateway that faults may kill.
//!
//! The simulator knows each byte that the gateway has handed to him. The cluster must never count more, and may miss only the bytes
//! that a killed gateway had not reported. In some runs the key has a limit, which has to stop him.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Clock, Env, Spawn, Task};
use proto::{Level, wire};
use s3::Gateway;
use s3::get::GetRequest;
use simhost::{Host, SimEnv, Stream};

use super::choice::key_name;
use super::gateway;
use crate::world::cluster::{BUCKET, Cluster, TENANT};
use crate::world::process::{Process, lock};
use crate::world::verdict::{Checked, Kind};

/// The name of this checker in [`crate::checkers::TABLE`].
pub(crate) const NAME: &str = "traffic";
const KEY: &str = "CADOLETHIEF";
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 66));
/// The bytes that the gateway may send before they are counted. Objects are small here, and so is this number.
const UNCOUNTED_BYTES: (u64, u64) = (20_000, 400_000);
/// How often the key has a limit, in a million.
const LIMIT_PPM: u32 = 400_000;
/// The longest pause between two gets.
const PAUSE_MS_MAX: u64 = 800;
/// After the last fault, the gateway has reported all bytes within this time.
const REPORTED_WITHIN: Duration = Duration::from_secs(120);
const SECOND: Duration = Duration::from_secs(1);

/// The intruder with his gateway.
pub(crate) struct Theft {
    thief: Arc<Thief>,
    gateway: Process,
}

/// The intruder, and the truth about his reads.
struct Thief {
    host: Host,
    draws: Stream,
    uncounted_bytes_max: u64,
    limit: Option<u64>,
    /// The key exists, with its limit.
    has_key: AtomicBool,
    is_over: AtomicBool,
    /// By the life of the gateway's process.
    sent: Mutex<BTreeMap<u64, Sent>>,
}

#[derive(Clone, Copy, Default)]
struct Sent {
    bytes: u64,
    /// A piece that is larger than the allowed bytes passes alone.
    piece_bytes_max: u64,
}

/// Starts the gateway's machine, if the plan has a thief.
pub(crate) fn start(cluster: &Arc<Cluster>) -> Option<Theft> {
    if !cluster.plan.focus.has_thief {
        return None;
    }
    let draws = cluster.world.stream("thief");
    let uncounted_bytes_max = draws.between(UNCOUNTED_BYTES.0, UNCOUNTED_BYTES.1);
    let limit = draws.chance(LIMIT_PPM).then(|| draws.between(1, 3 * uncounted_bytes_max));
    let host = gateway::add_host(cluster, "s3-thief");
    let (has_key, is_over, sent) = Default::default();
    let thief =
        Arc::new(Thief { host: host.clone(), draws, uncounted_bytes_max, limit, has_key, is_over, sent });
    cluster.world.spawn("stolen-key", thief.clone().get_key(cluster.clone()));

    // The cluster owns the process, so the process has only a weak reference to the cluster.
    let weak = Arc::downgrade(cluster);
    let shared = thief.clone();
    let gateway = Process::supervise(host, Level::NEWEST, move |env, _| {
        if let Some(cluster) = weak.upgrade() {
            env.spawn().spawn("thief", shared.clone().steal(cluster, env.clone()));
        }
    });
    cluster.add_client(gateway.clone());
    Some(Theft { thief, gateway })
}

impl Theft {
    /// Begins no further get. Returns the gateway, which has to run until the check. A killed gateway may lose counts, and that excuse
    /// would hide every report that the cluster has lost.
    pub(crate) fn end(&self) -> &Process {
        self.thief.is_over.store(true, Ordering::Relaxed);
        &self.gateway
    }

    /// Compares the cluster's count with the truth, after the faults. The gateway ends then.
    pub(crate) async fn check(&self, cluster: &Cluster) {
        let compare = async || self.thief.compare(cluster).await;
        if let Err(error) = cluster.persist(REPORTED_WITHIN, SECOND, compare).await {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
        }
        self.gateway.want(false);
        self.gateway.kill(simhost::Death::Process, Duration::ZERO);
    }
}

impl Thief {
    async fn get_key(self: Arc<Self>, cluster: Arc<Cluster>) {
        gateway::make_key(cluster.clone(), KEY).await;
        let set = wire::SetAccessKey { id: KEY.to_owned(), read_bytes_max: self.limit, ..Default::default() };
        while self.limit.is_some() && !self.is_over() {
            if let Ok(admin) = cluster.admin().await
                && admin.set_access_key(set.clone()).await.is_ok()
            {
                break;
            }
            cluster.world.sleep(SECOND).await;
        }
        self.has_key.store(true, Ordering::Relaxed);
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// One life of the gateway's process.
    async fn steal(self: Arc<Self>, cluster: Arc<Cluster>, env: SimEnv) {
        let life = self.host.lives();
        let lower = |client: &client::Cluster<SimEnv>| {
            client.local().traffic().set_uncounted_bytes_max(self.uncounted_bytes_max)
        };
        let gateway = loop {
            if self.is_over() {
                return;
            }
            match gateway::connect_with(&cluster, env.clone(), lower).await {
                Some(gateway) => break gateway,
                None => env.clock().sleep(SECOND).await,
            }
        };
        let reports = gateway::start_reports(&cluster, &gateway);
        while !self.is_over() {
            env.clock().sleep(Duration::from_millis(self.draws.below(PAUSE_MS_MAX))).await;
            if self.has_key.load(Ordering::Relaxed) {
                let key = key_name(self.draws.below(cluster.plan.load.keys));
                // Other checkers judge the errors of gets.
                let _ = self.copy(&gateway, key.name.as_str(), life).await;
            }
        }
        // The last few bytes would wait for a minute otherwise.
        reports.abort();
        loop {
            gateway.report_last_key_uses().await;
            env.clock().sleep(SECOND).await;
        }
    }

    async fn copy(&self, gateway: &Gateway<SimEnv>, key: &str, life: u64) -> Result<(), s3::Error> {
        let caller = gateway.accept(gateway.signer(KEY).await?.caller.clone(), Some(ADDRESS))?;
        let mut object = gateway.context(caller).get_object(BUCKET, GetRequest::new(key, None)?).await?;
        while let Some(piece) = object.next().await? {
            let mut lives = lock(&self.sent);
            let sent = lives.entry(life).or_default();
            sent.bytes += piece.len() as u64;
            sent.piece_bytes_max = sent.piece_bytes_max.max(piece.len() as u64);
        }
        Ok(())
    }

    /// Fails while the count is too low, since a report may still come.
    async fn compare(&self, cluster: &Cluster) -> Checked {
        if lock(&self.sent).is_empty() {
            return Ok(());
        }
        let traffic = cluster.admin().await?.traffic(&TENANT.parse()?).await?;
        let own = traffic.authors.iter().find(|author| author.actor().access_key == KEY);
        let counted = own.map_or(0, |own| wire::Traffic::since(&own.days, 0).read_bytes);

        let mut sent = 0;
        let mut uncounted_max = 0;
        let mut lost_max = 0;
        for (life, of_life) in lock(&self.sent).iter() {
            let uncounted = of_life.bytes.min(self.uncounted_bytes_max.max(of_life.piece_bytes_max));
            sent += of_life.bytes;
            uncounted_max += uncounted;
            if !self.host.is_alive() || *life != self.host.lives() {
                lost_max += uncounted;
            }
        }
        let report = |text: String| cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        if counted > sent {
            report(format!(
                "the cluster has counted {counted} bytes for the stolen key, which has read only {sent}"
            ));
        }
        if let Some(limit) = self.limit.filter(|limit| sent > limit + uncounted_max) {
            report(format!(
                "the stolen key has read {sent} bytes; its limit is {limit}, and gateways may add {uncounted_max}"
            ));
        }
        if counted + lost_max < sent {
            let text = format!(
                "the cluster has counted {counted} of the {sent} bytes of the stolen key; crashes explain {lost_max}"
            );
            return Err(text.into());
        }

        cluster.world.probe(match sent.saturating_sub(counted) {
            0 => "the reads of a thief were counted exactly",
            _ => "a killed gateway lost counts",
        });
        if self.limit.is_some_and(|limit| counted > limit) {
            cluster.world.probe("a limit on reads stopped a thief");
        }
        Ok(())
    }
}
