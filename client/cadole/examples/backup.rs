//! Stores a large file. After a crash, the same command goes on where the last one has stopped.

use std::io::{ErrorKind, SeekFrom};

use anyhow::{Context, ensure};
use cadole::{Bucket, Cluster, Resumed, Upload};
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt, AsyncSeekExt};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let path = std::env::args().nth(1).context("usage: backup FILE")?;
    let bucket = Cluster::from_env().await?.ensure_bucket("examples").await?;
    // This file has the id of the upload while the backup is unfinished.
    let journal = format!("{path}.upload");

    match open(&bucket, &path, &journal).await? {
        Resumed::Open(upload) => {
            let mut file = File::open(&path).await?;
            if upload.offset() > 0 {
                let is_same = checksum(&mut file, upload.offset()).await? == upload.crc32c();
                ensure!(is_same, "{path} has changed: remove {journal} to begin again");
                file.seek(SeekFrom::Start(upload.offset())).await?;
                println!("resuming at byte {}", upload.offset());
            }
            let receipt = upload.put(file).await?;
            println!("stored {} bytes: {receipt}", receipt.size);
        }
        Resumed::Completed(version) => println!("already stored as version {version}"),
    }
    Ok(fs::remove_file(journal).await?)
}

/// Finds the upload that the journal names, or begins a new one.
async fn open(bucket: &Bucket, key: &str, journal: &str) -> anyhow::Result<Resumed<Upload>> {
    match fs::read_to_string(journal).await {
        Ok(id) => match bucket.resume_upload(key, id.parse()?).await {
            Err(error) if error.is_not_found() => println!("the last upload is gone; beginning again"),
            resumed => return Ok(resumed?),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    let upload = bucket.create_upload(key).await?;
    // After a crash, the journal has a whole id or does not exist.
    fs::write(format!("{journal}.new"), upload.id().to_string()).await?;
    fs::rename(format!("{journal}.new"), journal).await?;
    Ok(Resumed::Open(upload))
}

/// The CRC-32C of the first bytes of a file.
async fn checksum(file: &mut File, bytes: u64) -> std::io::Result<u32> {
    let mut first = file.take(bytes);
    let mut buffer = vec![0; 1 << 20];
    let mut crc = 0;
    while let length @ 1.. = first.read(&mut buffer).await? {
        crc = crc32c::crc32c_append(crc, &buffer[..length]);
    }
    Ok(crc)
}
