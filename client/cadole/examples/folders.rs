//! Lists objects by prefix, and folder by folder.

use cadole::{Cluster, Entry};
use futures_util::TryStreamExt;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let bucket = Cluster::from_env().await?.create_bucket("examples", "rs-4-2").await?;
    for key in ["plans/2025/a.pdf", "plans/2026/b.pdf", "plans/index.html"] {
        bucket.put(key, key).await?;
    }

    let mut objects = bucket.list("plans/");
    while let Some(object) = objects.try_next().await? {
        println!("{} has {} bytes", object.key, object.size);
    }

    let mut entries = bucket.list_folder("plans/");
    while let Some(entry) = entries.try_next().await? {
        match entry {
            Entry::Folder(prefix) => println!("folder {prefix}"),
            Entry::Object(object) => println!("object {}", object.key),
        }
    }
    Ok(())
}
