//! A modest tenant finishes each operation in bounded time beside a greedy one, and the operations of the greedy one succeed, too.
//!
//! During a storm, nearly any delay has an excuse. So this check runs in the healed cluster, on a network that loses no message. Its
//! time limit follows from the latencies of the run, and not from the backlog of the greedy tenant.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{ListOptions, Precondition, PutError};
use proto::text::with_causes;
use proto::{ErrorCode, Level};
use simhost::net::NetFaults;
use simhost::{Death, Host};

use super::convergence::whole_again;
use crate::faults::leap;
use crate::load::greedy::{self, CONNECTIONS, GREEDY, Greed, MODEST, Tenant, add_host};
use crate::model::Checked;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::verdict::{Kind, severity};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "fairness";

/// The [steps](step) that an operation may take. A put needs about a third of them if it has to connect, and to begin a segment.
const STEPS: u32 = 20;
/// A gateway moves a tenant to another connection only once it has this many requests at a node. The others may wait behind them.
const STEPS_OF_SHARED_CONNECTION: u32 = 64;
/// The last connections that the network has broken are noticed within this time.
const QUIET_AFTER: Duration = Duration::from_secs(7);
/// The most rounds of the modest tenant beside one burst, and their pause beside a slow link.
const ROUNDS: usize = 4;
const SLOW_PAUSE: Duration = Duration::from_millis(500);
/// A burst ends within this time.
const BURST_LIMIT: Duration = Duration::from_secs(60);
const REMOVAL_LIMIT: Duration = Duration::from_secs(600);

/// Lets the greedy tenant send two bursts in the repaired cluster.
pub(crate) async fn fairness(cluster: &Arc<Cluster>) {
    let has_batches = || oracle::latest(cluster).is_some_and(|latest| latest.machine.level() >= Level::S3);
    if !cluster.plan.has(FaultClass::Greedy)
        || cluster.plan.beyond
        || !cluster.findings.is_empty()
        || !has_batches()
    {
        return;
    }
    let network = cluster.world.network();
    let normal = network.faults();
    network.configure(NetFaults { spike_ppm: 0, reset_ppm: 0, ..normal });
    cluster.world.sleep(QUIET_AFTER).await;
    let hosts = [
        add_host(cluster, GREEDY, &format!("tenant/{GREEDY}")),
        add_host(cluster, MODEST, &format!("tenant/{MODEST}")),
        add_host(cluster, "s3-shared", "gateway/s3-shared"),
    ];
    match compete(cluster, &hosts).await {
        Ok(()) => cluster.world.probe("a modest tenant was timed beside a greedy one"),
        Err(error) if is_for_lack_of_room(&*error) => cluster.findings.excuse(Excuse::NoRoom),
        Err(error) => {
            return cluster.findings.report_error(&cluster.world, NAME, &*error);
        }
    }
    hosts.iter().for_each(|host| host.kill(Death::Process));
    network.configure(normal);
    // Later checkers expect a cluster without orphaned shards, and with nothing left to purge.
    leap(cluster);
    whole_again(cluster, REMOVAL_LIMIT).await;
}

fn is_for_lack_of_room(error: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    error.downcast_ref::<PutError>().is_some_and(|error| error.code() == Some(ErrorCode::ClusterFull))
}

/// Each tenant has a machine with its own certificate, and both use the same gateway.
async fn compete(cluster: &Cluster, [greedy_host, modest_host, gateway_host]: &[Host; 3]) -> Checked {
    let gateway = greedy::connect(cluster, &gateway_host.boot()).await?;
    let own = greedy::connect(cluster, &modest_host.boot()).await?;
    let modest = [Tenant::new(cluster, &gateway, MODEST)?, Tenant::new(cluster, &own, MODEST)?];
    let through_gateway = [Tenant::new(cluster, &gateway, GREEDY)?];
    let direct = Tenant::greedy(cluster, &greedy_host.boot(), CONNECTIONS).await?;
    modest[0].prepare().await?;
    through_gateway[0].prepare().await?;
    let draws = cluster.world.stream(NAME);
    for _ in 0..2 {
        let greed = if cluster.plan.focus.has_slow_readers { Greed::SlowReads } else { Greed::draw(&draws) };
        // The link of a gateway is that of all its tenants.
        let shares_gateway = !greed.has_slow_link() && draws.chance(600_000);
        let connections = if shares_gateway { &through_gateway[..] } else { &direct };
        let shares_connections = shares_gateway && greed == Greed::Reads;
        let steps = if shares_connections { STEPS + STEPS_OF_SHARED_CONNECTION } else { STEPS };
        // A follower learns of a commit with the next heartbeat at the latest.
        let limit = step(cluster) * steps + cluster.plan.tunables.raft_heartbeat;
        let race = Race { cluster, greed, limit, is_over: AtomicBool::new(false) };
        tokio::try_join!(biased; race.be_greedy(connections), race.be_modest(&modest))?;
    }
    Ok(())
}

/// The longest time of a round trip, and of a flush at its other end.
fn step(cluster: &Cluster) -> Duration {
    let latency_us = cluster.plan.network.latency_us.1 + cluster.plan.sites.map_or(0, |sites| sites.delay_us);
    Duration::from_micros(2 * latency_us + 2 * cluster.plan.disk_us_max)
}

/// One burst of the greedy tenant, and the operations of the modest one beside it.
struct Race<'a> {
    cluster: &'a Cluster,
    greed: Greed,
    /// The time limit of each modest operation.
    limit: Duration,
    is_over: AtomicBool,
}

impl Race<'_> {
    async fn be_greedy(&self, connections: &[Tenant<'_>]) -> Checked {
        let greed = self.greed;
        let results = tokio::select! {
            biased;
            results = greedy::burst(connections, greed, 1) => results,
            () = self.cluster.world.sleep(BURST_LIMIT) => {
                return Err(format!("a burst of {greed:?} has not ended within {BURST_LIMIT:?}").into());
            }
        };
        self.is_over.store(true, Ordering::Relaxed);
        match results.into_iter().find_map(Result::err) {
            None => Ok(()),
            Some(error) if is_for_lack_of_room(&*error) => Err(error),
            Some(error) if severity(&*error) == Kind::Correctness => Err(error),
            Some(error) => {
                Err(format!("in a burst of {greed:?}, a request has failed: {}", with_causes(&*error)).into())
            }
        }
    }

    /// Works through the gateway and with its own certificate in turn, until the burst is over.
    async fn be_modest(&self, connections: &[Tenant<'_>]) -> Checked {
        let pause = if self.greed.has_slow_link() { SLOW_PAUSE } else { step(self.cluster) / 2 };
        let key = "new".parse()?;
        for tenant in connections.iter().cycle().take(ROUNDS) {
            self.cluster.world.sleep(pause).await;
            self.time("get", tenant.get()).await?;
            self.time("put", tenant.put(&key, tenant.written_bytes())).await?;
            let mut listing = tenant.bucket.list(ListOptions::default());
            self.time("listing", async { Ok(listing.next_page().await.map(drop)?) }).await?;
            let delete = tenant.bucket.delete(&key, Precondition::None);
            self.time("delete", async { Ok(delete.await.map(drop)?) }).await?;
            if self.is_over.load(Ordering::Relaxed) {
                break;
            }
        }
        Ok(())
    }

    async fn time(&self, name: &str, operation: impl Future<Output = Checked>) -> Checked {
        let (world, greed, limit) = (&self.cluster.world, self.greed, self.limit);
        let began = world.now();
        operation.await?;
        let took = world.now() - began;
        let text = || {
            format!(
                "beside {greed:?}, a {name} of the modest tenant took {took:.1?}, and its limit is {limit:.1?}"
            )
        };
        world.tell(None, text);
        if took > limit { Err(text().into()) } else { Ok(()) }
    }
}
