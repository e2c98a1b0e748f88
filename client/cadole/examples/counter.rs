//! Changes an object without losing a change that another program makes at the same time.

use anyhow::Context;
use cadole::{Bucket, Cluster};
use futures_util::future::try_join_all;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let bucket = Cluster::from_env().await?.create_bucket("examples", "rs-4-2").await?;
    let mut numbers = try_join_all((0..4).map(|_| next_number(&bucket))).await?;
    numbers.sort_unstable();
    println!("numbers of new files: {numbers:?}");
    Ok(())
}

/// Returns the next number. No number is returned twice.
async fn next_number(bucket: &Bucket) -> anyhow::Result<u64> {
    loop {
        let stored = match bucket.get("last-number").await {
            Ok(object) => {
                let version = object.info().version;
                let text = String::from_utf8(object.bytes().await?.into())?;
                let last: u64 = text.parse().with_context(|| format!("last-number holds {text:?}"))?;
                let put = bucket.put("last-number", (last + 1).to_string()).if_version(version);
                put.await.map(|_| last + 1)
            }
            Err(error) if error.is_not_found() => bucket.put("last-number", "1").if_absent().await.map(|_| 1),
            Err(error) => return Err(error.into()),
        };
        match stored {
            // Another program has changed the object in the meantime: read it again.
            Err(error) if error.is_precondition_failed() => {}
            result => return Ok(result?),
        }
    }
}
