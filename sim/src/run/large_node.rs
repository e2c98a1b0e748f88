//! The throughput of one large node, in virtual time: 60 hard disks behind two ports of 25 Gbit/s.
//!
//! The node is the production code with its default settings, and each byte stands for itself. Computing takes no time, so the
//! figures show what the disks, the ports and the node's budgets allow.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetOptions, PutOptions};
use futures_util::future::{join, try_join_all};
use simhost::net::NetFaults;
use simhost::{DiskDevice, SimEnv, TraceOutput, World, WorldOptions};

use crate::world::cluster::{BUCKET, Cluster, TENANT};
use crate::world::logs;
use crate::world::plan::{NodePlan, Plan};

const DISK_BYTES: u64 = 256 << 30;
/// Two ports of 25 Gbit/s, without the headers of packets.
const PORT_BYTES_PER_S: u64 = 5_900_000_000;
const CLIENTS: usize = 12;
/// The first scrub of the empty disks ends within this time.
const FIRST_SCRUB: Duration = Duration::from_secs(75);
/// A load is measured for `MEASURED` after its queues have had `WARM_UP` to fill.
const WARM_UP: Duration = Duration::from_millis(1500);
const MEASURED: Duration = Duration::from_secs(2);
const TIME_LIMIT: Duration = Duration::from_mins(10);

/// The parameters of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The disks of the node.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(6..=120))]
    pub disks: u16,
    /// The size of a shard, in KiB.
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(64..=4096))]
    pub shard_kib: u32,
    /// The size of an object, in KiB.
    #[arg(long, default_value_t = 65_536, value_parser = clap::value_parser!(u32).range(128..=262_144))]
    pub object_kib: u32,
    /// The transfers that all clients together have under way.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub streams: u16,
    /// The clients connect over QUIC instead of TCP.
    #[arg(long)]
    pub quic: bool,
    /// Prints the story to standard output: messages, disk writes and failures.
    #[arg(long)]
    pub trace: bool,
}

/// The bytes that the disks of the node have moved in a second.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// During puts, with the parity.
    pub written_bytes_per_s: u64,
    /// During gets.
    pub read_bytes_per_s: u64,
}

impl fmt::Display for Rates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let written = self.written_bytes_per_s / 1_000_000;
        let read = self.read_bytes_per_s / 1_000_000;
        write!(f, "the node writes {written} MB/s during puts, and reads {read} MB/s during gets")
    }
}

/// Puts objects as fast as the node takes them, and then gets them.
///
/// # Errors
///
/// A description of the step that failed or did not end.
pub fn measure(options: &Options, story: TraceOutput) -> Result<Rates, String> {
    let mut plan = Plan::bench(1);
    plan.racks = vec![vec![NodePlan { disks: vec![DISK_BYTES; options.disks.into()] }]];
    plan.profile.domain = "disk";
    plan.profile.shard_bytes = options.shard_kib << 10;
    plan.profile.slots_per_disk = placement::SLOTS_PER_DISK;
    plan.tunables.scale = Some(1);
    plan.has_tcp = !options.quic;
    let world = World::new(WorldOptions { schedule: plan.schedule, story, ..WorldOptions::new(plan.seed) });
    let _logs = logs::into_world(&world);
    let cluster = Cluster::build(&world, plan);
    let ended = world.run(TIME_LIMIT, Box::pin(play(&cluster, options)));
    world.end_of_days();
    ended.map_err(|stuck| format!("it did not end: {stuck:?}"))?
}

async fn play(cluster: &Arc<Cluster>, options: &Options) -> Result<Rates, String> {
    let disks = model_hardware(cluster);
    cluster.found().await?;
    cluster.world.sleep(FIRST_SCRUB).await;
    let mut buckets = Vec::new();
    for number in 0..CLIENTS {
        buckets.push(add_client(cluster, number).await?);
    }
    let load = Load { world: &cluster.world, buckets, streams: options.streams.into() };

    // Zeros take no memory on sparse disks, and neither does their parity.
    let content = Bytes::from(vec![0; options.object_kib as usize * 1024]);
    let objects = Cell::new(0_u64);
    let put = async |bucket: &Bucket<SimEnv>| {
        let key = objects.replace(objects.get() + 1).to_string().parse().map_err(text)?;
        bucket.put(&key, content.clone(), PutOptions::default()).await.map(drop).map_err(text)
    };
    let written = || disks.iter().map(|disk| disk.counters().bytes_written).sum();
    let written_bytes_per_s = load.rate(put, written).await?;

    let draws = cluster.world.stream("gets");
    let get = async |bucket: &Bucket<SimEnv>| {
        let key = draws.below(objects.get()).to_string().parse().map_err(text)?;
        let mut object = bucket.get(&key, GetOptions::default()).await.map_err(text)?;
        while object.next().await.map_err(text)?.is_some() {}
        Ok(())
    };
    let read = || disks.iter().map(|disk| disk.counters().bytes_read).sum();
    let read_bytes_per_s = load.rate(get, read).await?;
    Ok(Rates { written_bytes_per_s, read_bytes_per_s })
}

/// The clients, of which each stream has one operation under way.
struct Load<'a> {
    world: &'a World,
    buckets: Vec<Bucket<SimEnv>>,
    streams: usize,
}

impl Load<'_> {
    /// Repeats an operation in each stream, and returns by how much `count` grows in a second.
    async fn rate(
        &self,
        operate: impl AsyncFn(&Bucket<SimEnv>) -> Result<(), String>,
        count: impl Fn() -> u64,
    ) -> Result<u64, String> {
        let ends = self.world.now() + WARM_UP + MEASURED;
        let stream = async |bucket| {
            while self.world.now() < ends {
                operate(bucket).await?;
            }
            Ok::<(), String>(())
        };
        let streams = try_join_all(self.buckets.iter().cycle().take(self.streams).map(&stream));
        let meter = async {
            self.world.sleep(WARM_UP).await;
            let before = count();
            self.world.sleep(MEASURED).await;
            (count() - before) / MEASURED.as_secs()
        };
        let (ended, rate) = join(streams, meter).await;
        ended.map(|_| rate)
    }
}

/// Returns the disks of the node.
fn model_hardware(cluster: &Cluster) -> Vec<DiskDevice> {
    let network = cluster.world.network();
    network.configure(NetFaults { spike_ppm: 0, ..NetFaults::default() });
    let mut disks = Vec::new();
    for node in cluster.nodes() {
        let host = node.process.host();
        network.set_bandwidth(host.id(), PORT_BYTES_PER_S);
        disks.extend(node.disks.iter().filter_map(|path| host.disk(path)));
    }
    for disk in &disks {
        disk.make_sparse();
        disk.make_hard_disk(1);
    }
    disks
}

async fn add_client(cluster: &Cluster, number: usize) -> Result<Bucket<SimEnv>, String> {
    let identity = format!("tenant/{TENANT}").parse().map_err(text)?;
    let host = cluster.world.add_host(&format!("client-{number}"), identity);
    cluster.world.network().set_bandwidth(host.id(), PORT_BYTES_PER_S);
    let options = client::Options::new(cluster.meta_addresses());
    let client = client::Cluster::connect(host.boot(), options).await.map_err(text)?;
    Ok(client.tenant(TENANT.parse().map_err(text)?).bucket(BUCKET.parse().map_err(text)?))
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
