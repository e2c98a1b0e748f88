//! A modest tenant beside a greedy one, in virtual time. The loads are those of the benchmark on real processes.
//!
//! The daemons are the production code with its default settings, on hard disks and ports of limited speed. Unlike in the
//! [rehearsal](super::rehearsal), each byte stands for itself, because the windows that keep tenants apart count bytes.
//!
//! Each metadata server has one core of its own, so its commands and listings take time. On other hosts, computing takes none.

use std::sync::Arc;
use std::time::Duration;

use client::Bucket;
use futures_util::future::join;
use neighbours::{Case, Greedy, Modest, Report, SlowJob};
use proto::limits::SMALL_BYTES_MAX_DEFAULT;
use simhost::net::NetFaults;
use simhost::{HostId, ProcessorSpeed, SimEnv, TraceOutput, World, WorldOptions};

use crate::world::cluster::{Cluster, PROFILE};
use crate::world::logs;
use crate::world::plan::{NodePlan, Plan};

const DISK_BYTES: u64 = 16 << 30;
/// With these times, the greedy tenant gets about as far as on real processes.
const PROCESSOR: ProcessorSpeed = ProcessorSpeed {
    poll: Duration::from_micros(20),
    seek: Duration::from_micros(5),
    step: Duration::from_micros(1),
};
/// A port of 10 Gbit/s.
const PORT_BYTES_PER_S: u64 = 1_250_000_000;
/// The first scrub of the empty disks ends within this time. It would disturb the measurement of the tenant alone.
const FIRST_SCRUB: Duration = Duration::from_secs(60);
/// The longest run, in virtual time.
const TIME_LIMIT: Duration = Duration::from_hours(3);

/// The parameters of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The length of each measurement, in virtual seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Runs only these cases.
    #[arg(long, value_name = "CASE", value_delimiter = ',')]
    only: Vec<Case>,
    /// The seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Prints the story to standard output: messages, disk writes and failures.
    #[arg(long)]
    pub trace: bool,
}

/// Measures the modest tenant alone, and then beside each greedy load.
///
/// # Errors
///
/// A description of the step that failed or did not end.
pub fn measure(options: &Options, story: TraceOutput) -> Result<Report, String> {
    let plan = plan(options.seed);
    let world = World::new(WorldOptions { schedule: plan.schedule, story, ..WorldOptions::new(plan.seed) });
    let _logs = logs::into_world(&world);
    let cluster = Cluster::build(&world, plan);
    let ended = world.run(TIME_LIMIT, Box::pin(play(&cluster, options)));
    world.end_of_days();
    ended.map_err(|stuck| format!("it did not end: {stuck:?}"))?
}

/// Three nodes with four disks each. In a cluster this small, the tenants meet on every disk.
fn plan(seed: u64) -> Plan {
    let mut plan = Plan::bench(seed);
    plan.racks = vec![vec![NodePlan { disks: vec![DISK_BYTES; 4] }]; 3];
    plan.profile.shard_bytes = 1 << 20;
    plan.profile.small_bytes_max = SMALL_BYTES_MAX_DEFAULT;
    plan.tunables.scale = Some(1);
    plan
}

async fn play(cluster: &Arc<Cluster>, options: &Options) -> Result<Report, String> {
    let network = cluster.world.network();
    let length = Duration::from_secs(options.seconds);
    model_hardware(cluster);
    cluster.found().await?;
    cluster.world.sleep(FIRST_SCRUB).await;

    let (_, bucket) = add_tenant(cluster, "modest").await?;
    let mut modest = Modest::prepare(bucket).await?;
    let mut report = Report::new(modest.measure(length).await);
    let (host, bucket) = add_tenant(cluster, "greedy").await?;
    for case in Case::chosen(&options.only) {
        network.set_bandwidth(host, PORT_BYTES_PER_S);
        let greedy = Greedy::prepare(bucket.clone(), case, length).await?;
        if case.has_slow_link() {
            network.set_bandwidth(host, SlowJob::LINK_BYTES_PER_S);
        }
        let (samples, achieved) = join(modest.measure(length), greedy.run()).await;
        report.add(case, samples, achieved);
    }
    Ok(report)
}

fn model_hardware(cluster: &Cluster) {
    let network = cluster.world.network();
    // A lost packet would decide a p99 by chance, and could hide the neighbour.
    network.configure(NetFaults { spike_ppm: 0, ..NetFaults::default() });
    for meta in cluster.metas() {
        network.set_bandwidth(meta.process.host().id(), PORT_BYTES_PER_S);
        meta.process.host().limit_processor(PROCESSOR);
    }
    for node in cluster.nodes() {
        let host = node.process.host();
        network.set_bandwidth(host.id(), PORT_BYTES_PER_S);
        for disk in node.disks.iter().filter_map(|path| host.disk(path)) {
            disk.make_sparse();
            disk.make_hard_disk(1);
        }
    }
}

/// Creates a tenant with a bucket, and a machine that has its certificate.
async fn add_tenant(cluster: &Cluster, name: &str) -> Result<(HostId, Bucket<SimEnv>), String> {
    let tenant = name.parse().map_err(text)?;
    cluster.admin().await.map_err(text)?.create_tenant(&tenant).await.map_err(text)?;
    let host = cluster.world.add_host(name, format!("tenant/{name}").parse().map_err(text)?);
    cluster.world.network().set_bandwidth(host.id(), PORT_BYTES_PER_S);
    let options = client::Options::new(cluster.meta_addresses());
    let tenant = client::Cluster::connect(host.boot(), options).await.map_err(text)?.tenant(tenant);
    let bucket = name.parse().map_err(text)?;
    tenant.create_bucket(&bucket, &PROFILE.parse().map_err(text)?).await.map_err(text)?;
    Ok((host.id(), tenant.bucket(bucket)))
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
