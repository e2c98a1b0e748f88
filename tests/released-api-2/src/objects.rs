//! Puts, gets, listings and deletes.

use std::io::{self, Cursor};
use std::time::Duration;

use cadole::{Body, Bucket, Entry, Error, GetError, ObjectInfo, PutError, Receipt, Remedy};
use futures_util::{TryStreamExt, stream};
use tokio::io::AsyncReadExt;

use crate::Outcome;

const TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(bucket: Bucket) -> Outcome {
    bodies(&bucket).await?;
    conditions(&bucket).await?;
    listings(&bucket).await
}

/// Each kind of body is stored, and comes back through each way to read.
async fn bodies(bucket: &Bucket) -> Outcome {
    let bytes: Vec<u8> = (0..5_000_000_u32).map(|place| (place % 251) as u8).collect();
    let pieces: Vec<io::Result<Vec<u8>>> = bytes.chunks(700_001).map(|piece| Ok(piece.to_vec())).collect();
    let bodies =
        [bytes.clone().into(), Body::reader(Cursor::new(bytes.clone())), Body::stream(stream::iter(pieces))];
    for body in bodies {
        let put = bucket.put("scans/plan", body).content_type("image/tiff").metadata("author", "Émile");
        let receipt: Receipt = put.timeout(TIMEOUT).await?;
        let object = bucket.get("scans/plan").timeout(TIMEOUT).await?;
        let info: ObjectInfo = object.info().clone();
        assert_eq!((info.version, info.size), (receipt.version, 5_000_000), "{receipt}");
        assert_eq!(
            (info.content_type.as_str(), info.user_metadata["author"].as_str()),
            ("image/tiff", "Émile")
        );
        assert!(object.bytes().await? == bytes);
    }
    let (mut object, mut end) = (bucket.get("scans/plan").range(4_000_000..).await?, Vec::new());
    assert_eq!(object.range(), 4_000_000..5_000_000);
    object.read_to_end(&mut end).await?;
    assert!(end == bytes[4_000_000..]);
    let pieces: Vec<_> = bucket.get("scans/plan").range(..=9).await?.try_collect().await?;
    assert_eq!(pieces.concat(), bytes[..10]);

    let source = "/proc/self/cmdline";
    bucket.put("scans/file", tokio::fs::File::open(source).await?).await?;
    assert_eq!(bucket.get("scans/file").await?.bytes().await?, tokio::fs::read(source).await?);
    let broken = Body::stream(stream::iter([Ok("begun"), Err(io::Error::other("unplugged"))]));
    assert!(matches!(bucket.put("broken", broken).await, Err(Error::Put(PutError::Source(_)))));
    assert!(matches!(bucket.get("broken").await, Err(Error::Get(GetError::NoSuchObject(_)))));
    Ok(())
}

async fn conditions(bucket: &Bucket) -> Outcome {
    let first = bucket.put("counter", "1").if_absent().await?.version;
    let error = bucket.put("counter", "1").if_absent().await.expect_err("the key has an object");
    assert!(error.is_precondition_failed() && error.remedy() == Remedy::FixRequest, "{error}");
    let second = bucket.put("counter", String::from("2")).if_version(first).await?.version;
    assert!(
        bucket.delete("counter").if_version(first).await.is_err_and(|error| error.is_precondition_failed())
    );
    assert_eq!(bucket.head("counter").await?.version, second);
    assert!(bucket.delete("counter").if_version(second).await?);
    assert!(!bucket.delete("counter").await?);
    assert!(bucket.head("counter").await.is_err_and(|error| error.is_not_found()));
    Ok(())
}

async fn listings(bucket: &Bucket) -> Outcome {
    bucket.put("index.html", &b"<html>"[..]).await?;
    let keys: Vec<String> = bucket.list("scans/").map_ok(|info| info.key.to_string()).try_collect().await?;
    assert_eq!(keys, ["scans/file", "scans/plan"]);
    let line = |entry: Entry| match entry {
        Entry::Object(info) => format!("{} has {} bytes", info.key, info.size),
        Entry::Folder(prefix) => prefix,
    };
    let lines: Vec<String> = bucket.list_folder("").map_ok(line).try_collect().await?;
    assert_eq!(lines, ["index.html has 6 bytes", "scans/"]);
    Ok(())
}
