//! Measures puts and gets of 4 MiB in a plain bucket and in one that encrypts. Encryption needs a gateway, and a tenant's certificate.

#![allow(clippy::disallowed_methods, reason = "a measurement reads the real clock")]

use std::time::{Duration, Instant};

use cadole::{Bucket, Bytes, Cluster};
use futures_util::{StreamExt, TryStreamExt, stream};

const OBJECT_BYTES: u32 = 4 << 20;
const OBJECTS: u32 = 16;
const IN_FLIGHT: usize = 4;
/// The buckets take turns, so that a busy moment of the machines costs both alike.
const ROUNDS: u32 = 12;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let cluster = Cluster::from_env().await?;
    let buckets =
        [cluster.ensure_bucket("speed-plain").await?, cluster.ensure_bucket("speed-encrypted").await?];
    buckets[1].set_encryption(true).await?;
    let body: Bytes =
        (0..OBJECT_BYTES / 4).flat_map(|number| number.wrapping_mul(0x9e37_79b9).to_le_bytes()).collect();

    let mut puts = [Duration::ZERO; 2];
    let mut gets = [Duration::ZERO; 2];
    for round in 0..=ROUNDS {
        for turn in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            let bucket = &buckets[turn];
            let put_time = measure(async |key| bucket.put(key, body.clone()).await.map(drop)).await?;
            let get_time = measure(async |key| get(bucket, key).await).await?;
            // The first round opens the connections, and fetches the key.
            if round > 0 {
                puts[turn] += put_time;
                gets[turn] += get_time;
            }
        }
    }
    for (name, times) in [("puts", puts), ("gets", gets)] {
        let megabytes = f64::from(ROUNDS * OBJECTS) * f64::from(OBJECT_BYTES) / 1e6;
        let [plain, encrypted] = times.map(|time| megabytes / time.as_secs_f64());
        println!(
            "{name}: plain {plain:.0} MB/s, encrypted {encrypted:.0} MB/s, ratio {:.2}",
            encrypted / plain
        );
    }

    for bucket in buckets {
        bucket.delete_many((0..OBJECTS).map(|number| number.to_string())).await?;
        cluster.delete_bucket(bucket.name()).await?;
    }
    cluster.close().await;
    Ok(())
}

/// The time that a call takes for all keys.
async fn measure(call: impl AsyncFn(String) -> Result<(), cadole::Error>) -> Result<Duration, cadole::Error> {
    let began = Instant::now();
    let calls = stream::iter(0..OBJECTS).map(|number| call(number.to_string()));
    calls.buffer_unordered(IN_FLIGHT).try_collect::<()>().await?;
    Ok(began.elapsed())
}

async fn get(bucket: &Bucket, key: String) -> Result<(), cadole::Error> {
    let mut object = bucket.get(key).await?;
    while object.try_next().await?.is_some() {}
    Ok(())
}
