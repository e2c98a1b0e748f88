//! The loads of `cargo xtask bench neighbours`, which shows how much a [`Greedy`] tenant slows a [`Modest`] one.
//!
//! Neither a small machine nor the simulator shows the whole truth. On the first, the greedy tenant takes the cores that all servers
//! share. In the second, the time of computing is only modelled. So the loads run on any [`env::Env`], and both print the same [`Report`].

mod case;
mod greedy;
mod modest;
mod report;

use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetOptions, PutOptions};
use env::Env;
use proto::ObjectKey;

pub use case::Case;
pub use greedy::{Achieved, Greedy, SlowJob};
pub use modest::{Modest, Samples};
pub use report::Report;

/// Both tenants work for this long before a measurement begins, so that connections are open and queues are full.
pub const WARM_UP: Duration = Duration::from_secs(2);

/// The content of all objects. Zeros take no memory on simulated disks, and real ones treat them like other bytes.
fn zeros(bytes: usize) -> Bytes {
    Bytes::from(vec![0; bytes])
}

fn key(name: &str) -> Result<ObjectKey, String> {
    name.parse().map_err(text)
}

async fn put<E: Env>(bucket: &Bucket<E>, name: &str, content: Bytes) -> Result<(), String> {
    Box::pin(bucket.put(&key(name)?, content, PutOptions::default())).await.map_err(text)?;
    Ok(())
}

/// Reads an object to its end. It has to have this length.
async fn get<E: Env>(bucket: &Bucket<E>, name: &str, bytes: usize) -> Result<(), String> {
    let mut object = Box::pin(bucket.get(&key(name)?, GetOptions::default())).await.map_err(text)?;
    let mut read = 0;
    while let Some(piece) = object.next().await.map_err(text)? {
        read += piece.len();
    }
    if read == bytes { Ok(()) } else { Err(format!("{name} has {read} bytes instead of {bytes}")) }
}

/// Lists all keys with the prefix. There have to be this many.
async fn list<E: Env>(bucket: &Bucket<E>, prefix: &'static str, keys: usize) -> Result<(), String> {
    let mut listing = bucket.list(client::ListOptions { prefix: prefix.into(), ..Default::default() });
    let mut listed = 0;
    while let Some(page) = listing.next_page().await.map_err(text)? {
        listed += page.objects.len();
    }
    if listed == keys { Ok(()) } else { Err(format!("{prefix} has {listed} keys instead of {keys}")) }
}

fn text(error: impl std::error::Error + 'static) -> String {
    proto::text::with_causes(&error)
}
