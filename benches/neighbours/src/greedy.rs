//! The tenant that takes all that it can get. Its work has to succeed, too: a cluster that refused it would be fair only in appearance.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, Precondition};
use env::{Clock, Env};
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::{CommandId, ObjectKey, wire};

use crate::{Case, WARM_UP, get, key, list, put, text, zeros};

const LISTED_KEYS: usize = 3000;
const LISTED_PREFIX: &str = "listed/";
const BATCH_KEYS: usize = 1000;
/// The first size stays in the metadata, and the second reaches the disks.
const TINY_BYTES: [usize; 2] = [100, 5000];
const UPLOAD_KEY: &str = "upload";
/// The cluster only compares the digests that it is given.
const MD5: Bytes = Bytes::from_static(&[7; 16]);

/// The transfers over the slow link. All of them have to finish, so they are a fixed job.
#[derive(Clone, Copy, Debug)]
pub struct SlowJob {
    /// The number of objects.
    pub objects: usize,
}

impl SlowJob {
    /// The speed of the link in each direction: 100 Mbit/s.
    pub const LINK_BYTES_PER_S: u64 = 12_500_000;
    /// The transfers that run at the same time.
    pub const AT_ONCE: usize = 48;
    /// The length of each object.
    pub const OBJECT_BYTES: usize = 5 << 20;
    /// The prefix of the objects that are read.
    pub const READ_PREFIX: &str = "read/";
    /// The prefix of the objects that are written.
    pub const WRITTEN_PREFIX: &str = "written/";

    /// A job that keeps the link full during a measurement of this length, with at least half of the transfers still open at its end.
    pub fn outlasting(length: Duration) -> Self {
        let moved_bytes = (WARM_UP + length).as_secs() * Self::LINK_BYTES_PER_S;
        let moved = usize::try_from(moved_bytes / Self::OBJECT_BYTES as u64).unwrap_or(usize::MAX);
        Self { objects: moved.saturating_add(Self::AT_ONCE / 2).max(Self::AT_ONCE) }
    }
}

/// The work that the greedy tenant has done.
#[derive(Clone, Debug, Default)]
pub struct Achieved {
    /// The successful transfers, keys or requests.
    pub count: usize,
    /// The time until the last of them had ended.
    pub took: Duration,
    /// A description of each failure.
    pub errors: Vec<String>,
}

/// The greedy tenant, ready for one case.
pub struct Greedy<E: Env> {
    bucket: Bucket<E>,
    length: Duration,
    work: Work,
}

enum Work {
    SlowReads,
    SlowWrites,
    Listings,
    Deletes,
    TinyPuts,
    Repeats(CommandId),
}

impl<E: Env> Greedy<E> {
    /// Stores what the case needs for a measurement of this length. The link should still be fast.
    ///
    /// # Errors
    ///
    /// The description of a request that has failed.
    pub async fn prepare(bucket: Bucket<E>, case: Case, length: Duration) -> Result<Self, String> {
        let work = match case {
            Case::SlowReaders => {
                let objects = SlowJob::outlasting(length).objects;
                fill(&bucket, SlowJob::READ_PREFIX, objects, SlowJob::OBJECT_BYTES, 4).await?;
                Work::SlowReads
            }
            Case::SlowWriters => Work::SlowWrites,
            Case::Listings => {
                fill(&bucket, LISTED_PREFIX, LISTED_KEYS, 1, 128).await?;
                Work::Listings
            }
            Case::Deletes => {
                let versioning = Some(wire::Versioning::Enabled.into());
                bucket.set(wire::SetBucket { versioning, ..Default::default() }).await.map_err(text)?;
                Work::Deletes
            }
            Case::TinyPuts => Work::TinyPuts,
            Case::Repeats => Work::Repeats(begin_upload(&bucket).await?),
        };
        Ok(Self { bucket, length, work })
    }

    /// Works during the warm-up and the measurement, and waits for the requests that it has begun.
    pub async fn run(&self) -> Achieved {
        let clock = self.bucket.env().clock();
        let began = clock.now();
        let results = match self.work {
            Work::SlowReads | Work::SlowWrites => self.transfer_all().await,
            Work::Listings => self.repeat(16).await,
            Work::Deletes => self.repeat(8).await,
            Work::TinyPuts => self.repeat(256).await,
            Work::Repeats(_) => self.repeat(64).await,
        };
        let mut achieved = Achieved { took: clock.now().since(began), ..Achieved::default() };
        for result in results {
            match result {
                Ok(count) => achieved.count += count,
                Err(error) => achieved.errors.push(error),
            }
        }
        achieved
    }

    async fn transfer_all(&self) -> Vec<Result<usize, String>> {
        let objects = 0..SlowJob::outlasting(self.length).objects;
        let transfers = stream::iter(objects).map(|number| self.step(0, number));
        transfers.buffer_unordered(SlowJob::AT_ONCE).collect().await
    }

    /// Runs workers until the end of the measurement. A worker stops at its first failure.
    async fn repeat(&self, workers: usize) -> Vec<Result<usize, String>> {
        let clock = self.bucket.env().clock();
        let end = clock.now().after(WARM_UP + self.length);
        let work = |worker| async move {
            let mut count = 0;
            let mut steps = 0;
            while clock.now() < end {
                count += self.step(worker, steps).await?;
                steps += 1;
            }
            Ok(count)
        };
        join_all((0..workers).map(work)).await
    }

    /// Does one piece of the work. Returns the number of its transfers, keys or requests.
    async fn step(&self, worker: usize, number: usize) -> Result<usize, String> {
        let bucket = &self.bucket;
        match self.work {
            Work::SlowReads => {
                get(bucket, &format!("{}{number}", SlowJob::READ_PREFIX), SlowJob::OBJECT_BYTES).await?;
            }
            Work::SlowWrites => {
                put(bucket, &format!("{}{number}", SlowJob::WRITTEN_PREFIX), zeros(SlowJob::OBJECT_BYTES))
                    .await?;
            }
            Work::Listings => {
                list(bucket, LISTED_PREFIX, LISTED_KEYS).await?;
                return Ok(LISTED_KEYS);
            }
            Work::Deletes => return delete_twice(bucket, &format!("deleted/{worker}/{number}/")).await,
            Work::TinyPuts => {
                let content = zeros(TINY_BYTES[worker % TINY_BYTES.len()]);
                put(bucket, &format!("tiny/{worker}/{number}"), content).await?;
            }
            Work::Repeats(upload) => complete_upload(bucket, upload).await?,
        }
        Ok(1)
    }
}

async fn fill<E: Env>(
    bucket: &Bucket<E>,
    prefix: &str,
    objects: usize,
    bytes: usize,
    at_once: usize,
) -> Result<(), String> {
    let content = &zeros(bytes);
    let put_one = |number| async move { put(bucket, &format!("{prefix}{number}"), content.clone()).await };
    stream::iter(0..objects).map(put_one).buffer_unordered(at_once).try_collect().await
}

/// Sends two batches of deletes: the first makes delete markers, and the second removes them. So each delete changes rows, and
/// no objects have to be put for it, which would take ten times as long. Returns the number of deletes.
async fn delete_twice<E: Env>(bucket: &Bucket<E>, prefix: &str) -> Result<usize, String> {
    let mut keys: Vec<(ObjectKey, u64)> = Vec::new();
    for number in 0..BATCH_KEYS {
        keys.push((key(&format!("{prefix}{number}"))?, 0));
    }
    let marked = bucket.delete_many(&keys).await.map_err(text)?;
    if marked.iter().any(|reply| reply.marker == 0) {
        return Err("a delete has made no marker".to_owned());
    }
    for ((_, version), reply) in keys.iter_mut().zip(&marked) {
        *version = reply.marker;
    }
    let removed = bucket.delete_many(&keys).await.map_err(text)?;
    if removed.iter().any(|reply| !reply.existed) {
        return Err("a delete has missed its marker".to_owned());
    }
    Ok(marked.len() + removed.len())
}

/// The facts of the uploaded object, with as many and as long tags as S3 allows. The reply to each completion repeats them.
fn facts_with_tags() -> wire::S3Facts {
    let tag = |number| (format!("{number}{}", "k".repeat(127)), "v".repeat(256));
    let tags: BTreeMap<String, String> = (0..10).map(tag).collect();
    wire::S3Facts { tags, ..Default::default() }
}

/// Begins an upload, and puts its one part.
async fn begin_upload<E: Env>(bucket: &Bucket<E>) -> Result<CommandId, String> {
    let key = key(UPLOAD_KEY)?;
    let create = wire::CreateUpload { s3: Some(facts_with_tags()), ..Default::default() };
    let upload = bucket.create_upload(&key, create).await.map_err(text)?;
    let facts = async { Ok(Some(wire::S3Facts { md5: MD5, ..Default::default() })) };
    Box::pin(bucket.put_part(&key, (upload, 1), zeros(1), Some(1), Bytes::new(), facts))
        .await
        .map_err(text)?;
    Ok(upload)
}

async fn complete_upload<E: Env>(bucket: &Bucket<E>, upload: CommandId) -> Result<(), String> {
    let parts = vec![wire::NamedPart { number: 1, md5: MD5 }];
    let part_sizes = vec![wire::PartSizes { parts: 1, size: 1 }];
    let facts = wire::S3Facts { md5: MD5, parts: 1, part_sizes, ..facts_with_tags() };
    bucket
        .complete_upload(&key(UPLOAD_KEY)?, upload, parts, facts, Precondition::None)
        .await
        .map_err(text)?;
    Ok(())
}
