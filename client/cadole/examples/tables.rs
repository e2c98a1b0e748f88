//! Works with a bucket through the crate `object_store`, as DataFusion, delta-rs and Lance do.

use std::sync::Arc;

use cadole::Cluster;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let bucket = Cluster::from_env().await?.create_bucket("examples", "rs-4-2").await?;
    let store: Arc<dyn ObjectStore> = bucket.object_store();

    // A table format commits by creating the next file of its log. Of several writers, one succeeds.
    let commit = Path::from("table/_delta_log/0.json");
    store.delete(&commit).await?;
    store.put_opts(&commit, "{}".into(), PutMode::Create.into()).await?;
    match store.put_opts(&commit, "{}".into(), PutMode::Create.into()).await {
        Err(error @ Error::AlreadyExists { .. }) => println!("{error}"),
        other => anyhow::bail!("there is one: {other:?}"),
    }

    let listed: Vec<_> = store.list(Some(&Path::from("table"))).try_collect().await?;
    println!("{} object", listed.len());
    Ok(())
}
