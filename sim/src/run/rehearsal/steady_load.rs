//! The clients of a busy evening. They begin their operations at a fixed rate, however long the earlier ones take.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetOptions, PutOptions};
use env::Lock;
use simhost::{SimEnv, World};

use super::fill::{bucket_of, content, put_all};
use super::findings::Latencies;
use super::{OBJECT_BYTES, PORT_BYTES_PER_S, text};
use crate::world::cluster::{Cluster, TENANT};

const MACHINES: u64 = 4;
/// For each put in a second, this many objects in random groups are there to be read.
const READ_OBJECTS: u64 = 40;
/// One of this many operations is a put.
const OPERATIONS_PER_PUT: u32 = 4;

/// The clients.
pub(super) struct SteadyLoad {
    world: World,
    buckets: Vec<Bucket<SimEnv>>,
    puts_per_s: u32,
    content: Bytes,
    is_over: AtomicBool,
    under_way: AtomicU64,
    ended: Lock<Vec<Operation>>,
}

struct Operation {
    is_put: bool,
    began: Duration,
    /// `None` when the operation failed.
    took: Option<Duration>,
}

impl SteadyLoad {
    /// Connects the clients, and puts the objects that they will read.
    pub(super) async fn prepare(cluster: &Cluster, puts_per_s: u32) -> Result<Arc<Self>, String> {
        put_all(cluster, "read/", READ_OBJECTS * u64::from(puts_per_s), false).await?;
        let (world, mut buckets) = (cluster.world.clone(), Vec::new());
        for number in 0..MACHINES {
            let host = world
                .add_host(&format!("client-{number}"), format!("tenant/{TENANT}").parse().map_err(text)?);
            world.network().set_bandwidth(host.id(), PORT_BYTES_PER_S);
            let client =
                client::Cluster::connect(host.boot(), client::Options::new(cluster.meta_addresses())).await;
            buckets.push(bucket_of(&client.map_err(text)?)?);
        }
        let (is_over, under_way, ended) = Default::default();
        Ok(Arc::new(Self { world, buckets, puts_per_s, content: content(), is_over, under_way, ended }))
    }

    pub(super) fn begin(self: &Arc<Self>) {
        let (load, draws) = (self.clone(), self.world.stream("evening"));
        self.world.spawn("evening", async move {
            for number in (0..).take_while(|_| !load.is_over.load(Ordering::Relaxed)) {
                let read = draws.below(READ_OBJECTS * u64::from(load.puts_per_s));
                load.under_way.fetch_add(1, Ordering::Relaxed);
                load.world
                    .spawn("operation", load.clone().operate(number, draws.index(load.buckets.len()), read));
                load.world.sleep(Duration::from_secs(1) / (load.puts_per_s * OPERATIONS_PER_PUT)).await;
            }
        });
    }

    async fn operate(self: Arc<Self>, number: u32, machine: usize, read: u64) {
        let (is_put, began, bucket) =
            (number.is_multiple_of(OPERATIONS_PER_PUT), self.world.now(), &self.buckets[machine]);
        let done = if is_put { self.put(bucket, number).await } else { get(bucket, read).await };
        self.ended.lock().push(Operation { is_put, began, took: done.map(|()| self.world.now() - began) });
        self.under_way.fetch_sub(1, Ordering::Relaxed);
    }

    async fn put(&self, bucket: &Bucket<SimEnv>, number: u32) -> Option<()> {
        let key = format!("evening/{number}").parse().ok()?;
        bucket.put(&key, self.content.clone(), PutOptions::default()).await.ok().map(drop)
    }

    /// Lets the last operations end. Returns, for each period, the puts and the gets that began in it.
    pub(super) async fn end<const N: usize>(&self, periods: [Range<Duration>; N]) -> [[Latencies; 2]; N] {
        self.is_over.store(true, Ordering::Relaxed);
        while self.under_way.load(Ordering::Relaxed) > 0 {
            self.world.sleep(Duration::from_millis(100)).await;
        }
        let ended = self.ended.lock();
        periods.map(|period| {
            [true, false].map(|is_put| {
                let of_period =
                    ended.iter().filter(|one| one.is_put == is_put && period.contains(&one.began));
                Latencies::of(of_period.map(|one| one.took))
            })
        })
    }
}

async fn get(bucket: &Bucket<SimEnv>, number: u64) -> Option<()> {
    let key = format!("read/{number}").parse().ok()?;
    let (mut object, mut bytes) = (bucket.get(&key, GetOptions::default()).await.ok()?, 0);
    while let Some(piece) = object.next().await.ok()? {
        bytes += piece.len() as u64;
    }
    (bytes == OBJECT_BYTES).then_some(())
}
