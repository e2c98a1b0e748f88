//! Stores a file and reads it back.

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = cadole::Cluster::from_env().await?; // or ::open("client.toml")
    let bucket = cluster.create_bucket("archives", "rs-4-2").await?;
    let receipt = bucket.put("2026/LICENSE", tokio::fs::File::open("LICENSE").await?).await?;
    println!("{receipt}"); // tolerates: 2 disks, 1 rack
    let text = bucket.get("2026/LICENSE").await?.bytes().await?;
    println!("{} bytes are back", text.len());
    Ok(())
}
