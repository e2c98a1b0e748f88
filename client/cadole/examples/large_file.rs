//! Stores a file of any size and reads it back. Neither way holds more than three stripes in memory.

use anyhow::Context;
use cadole::Cluster;
use tokio::fs::File;
use tokio::io;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let path = std::env::args().nth(1).context("usage: large_file FILE")?;
    let bucket = Cluster::from_env().await?.ensure_bucket("examples").await?;

    let receipt = bucket.put("large", File::open(&path).await?).await?;
    println!("stored {} bytes: {receipt}", receipt.size);

    // The object is a reader, and a stream of `Bytes`, too.
    let mut object = bucket.get("large").await?;
    let mut copy = File::create(format!("{path}.copy")).await?;
    println!("read {} bytes", io::copy(&mut object, &mut copy).await?);
    copy.sync_all().await?;
    Ok(())
}
