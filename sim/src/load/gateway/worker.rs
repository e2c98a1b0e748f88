//! The worker of a gateway: one operation at a time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use env::Clock;
use env::{Env, Task};
use futures_util::future::join_all;
use keys::cipher::CustomerKey;
use proto::wire::{BeginTask, ExpiryRule, ExpiryRules, Quota, SetBucket, TaskKind, Versioning};
use s3::copy::CopyOptions;
use s3::delete::Deletion;
use s3::digest::ExpectedBody;
use s3::encryption::SseMode;
use s3::get::{GetRequest, RangeSpec};
use s3::put::{Attributes, Condition, PutResult};
use s3::uploads::UploadRef;
use s3::{Code, RequestContext};
use simhost::{SimEnv, Stream};

use super::model::{ANY_TAG, Bucket, Intent, NULL, Pieces, Version, bytes_of};
use super::repeats::{Completed, Listed, Resent};
use super::{EXPIRING, EXPIRY_MS, KEY, NAME, State, compare, connect, list};
use crate::history::ValueId;
use crate::world::cluster::{Cluster, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The shortest pause between two operations, in milliseconds.
const PAUSE_MS_MIN: u64 = 10;
/// Size of the pieces in which a client sends an object.
const PIECE_BYTES: usize = 20_000;
/// After this many consecutive failures, the gateway connects again.
const FAILURES_MAX: u32 = 4;
/// Number of keys in a bucket that are written.
const KEYS: u64 = 4;
/// The most bytes of an object or a part.
const BYTES_MAX: u64 = 150_000;
/// The first id for values of this worker. Other clients use lower ids.
const FIRST_VALUE: u64 = 1 << 40;

pub(super) struct Worker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) state: Arc<State>,
    pub(super) env: SimEnv,
    pub(super) draws: Stream,
}

impl Worker {
    /// Executes operations until the load ends.
    pub(super) async fn run(self, pause_ms_max: u64) {
        while !self.state.is_over.load(Ordering::Relaxed) {
            if let Some(gateway) = connect(&self.cluster, self.env.clone()).await {
                let mut failures = 0;
                let reports = super::start_reports(&self.cluster, &gateway);
                while failures < FAILURES_MAX && !self.state.is_over.load(Ordering::Relaxed) {
                    let pause = self.draws.between(PAUSE_MS_MIN, pause_ms_max);
                    self.env.clock().sleep(Duration::from_millis(pause)).await;
                    let done = match gateway.signer(KEY).await {
                        Ok(signer) => self.one(&gateway.context(signer.caller.clone())).await,
                        Err(_) => None,
                    };
                    self.cluster.count_operation(FaultClass::Gateway, done.is_some());
                    failures = if done.is_some() { 0 } else { failures + 1 };
                }
                reports.abort();
            }
            self.env.clock().sleep(Duration::from_secs(1)).await;
        }
    }

    /// Executes one operation. `None` if its outcome is unknown.
    async fn one(&self, work: &RequestContext<SimEnv>) -> Option<()> {
        let bucket = self.bucket(work).await?;
        let draws = &self.draws;
        match draws.below(21) {
            0..=5 => {
                let key = self.key(&bucket);
                self.put(work, &bucket, &key).await
            }
            6..=8 => {
                let key = self.key(&bucket);
                self.upload(work, &bucket, &key).await
            }
            9..=10 => self.copy(work, &bucket).await,
            11..=13 => {
                let key = self.key(&bucket);
                self.delete(work, &bucket, &key).await
            }
            14 => self.tag(work, &bucket).await,
            15 if draws.chance(200_000) => self.remove(&bucket).await,
            15 => self.set(work, &bucket).await,
            16 => {
                self.let_expire(work, &bucket).await;
                Some(())
            }
            17 => {
                let all = list(work, &bucket, draws).await.ok()?;
                self.judge(self.with(&bucket, |bucket| compare(bucket, &all)));
                Some(())
            }
            18 => {
                self.complete_late(work).await;
                Some(())
            }
            _ => {
                let (key, version) = self.version(&bucket)?;
                let size: u64 = version.pieces.iter().flatten().map(|(_, size)| size).sum();
                let first = (size > 0 && draws.chance(500_000)).then(|| draws.below(size));
                let range = first.map(|first| first..draws.between(first + 1, size));
                self.judge(read(work, &bucket, &key, &version, range).await.ok()?);
                Some(())
            }
        }
    }

    fn with<T>(&self, bucket: &str, of: impl FnOnce(&mut Bucket) -> T) -> T {
        of(lock(&self.state.buckets).entry(bucket.to_owned()).or_default())
    }

    pub(super) fn judge(&self, result: Result<(), String>) {
        if let Err(text) = result {
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, NAME, text);
        }
    }

    /// The newest bucket, or a new one if the newest is doubtful.
    async fn bucket(&self, work: &RequestContext<SimEnv>) -> Option<String> {
        let (newest, number) = {
            let buckets = lock(&self.state.buckets);
            let newest = buckets.iter().next_back().filter(|(_, bucket)| !bucket.is_doubtful);
            (newest.map(|(name, _)| name.clone()), buckets.len())
        };
        if newest.is_some() {
            return newest;
        }
        let name = format!("s3-{number:03}");
        self.with(&name, |bucket| (bucket.is_doubtful, bucket.may_be_absent) = (true, true));
        work.create_bucket(&name, false).await.ok()?;
        let quota = self.draws.chance(500_000).then(|| self.draws.between(BYTES_MAX / 3, 4 * BYTES_MAX));
        let rule = ExpiryRule {
            prefix: EXPIRING.into(),
            after_ms: EXPIRY_MS,
            markers: true,
            older_after_ms: EXPIRY_MS,
            uploads_after_ms: EXPIRY_MS,
            ..Default::default()
        };
        let set = SetBucket {
            quota: Some(Quota { bytes: quota, objects: None }),
            expiry: Some(ExpiryRules { rules: vec![rule] }),
            encrypts: Some(self.draws.chance(300_000)),
            ..Default::default()
        };
        work.set_bucket(&name, set).await.ok()?;
        self.with(&name, |bucket| *bucket = Bucket { quota, ..Bucket::default() });
        Some(name)
    }

    /// Puts an object that expires, or a part of an upload that is never completed.
    async fn let_expire(&self, work: &RequestContext<SimEnv>, bucket: &str) {
        let key = format!("{EXPIRING}{}", self.draws.below(KEYS));
        let bytes = Bytes::from(bytes_of(&vec![self.piece()]));
        let announced = ExpectedBody { size: u64::try_from(bytes.len()).ok(), ..Default::default() };
        // The outcome does not matter, because the object must be gone in the end.
        if self.draws.chance(700_000) {
            let put = work.put_object(bucket, &key, bytes, Attributes::default(), Condition::None, announced);
            drop(put.await);
        } else if let Ok((upload, _)) = work.create_upload(bucket, &key, Attributes::default(), None).await {
            let named = UploadRef { bucket, key: &key, upload: &upload, customer_key: None };
            drop(work.put_part(named, 1, bytes, announced).await);
        }
    }

    /// A key to write to. It counts as doubtful until the outcome of the operation is known.
    fn key(&self, bucket: &str) -> String {
        let drawn = self.draws.below(KEYS);
        self.with(bucket, |bucket| {
            let names =
                (0..).map(|age: u32| format!("{}k{drawn}.{age:03}", ["", "d/"][usize::from(drawn > 1)]));
            let mut free = names.filter(|name| bucket.keys.get(name).is_none_or(|key| !key.is_doubtful));
            let name = free.next().unwrap_or_default();
            let key = bucket.keys.entry(name.clone()).or_default();
            (key.is_doubtful, key.intent) = (true, Intent::Nothing);
            name
        })
    }

    /// Makes a key doubtful until the outcome of the next operation is known.
    fn intend(&self, bucket: &str, key: &str, intent: Intent) {
        self.with(bucket, |bucket| {
            let key = bucket.keys.entry(key.to_owned()).or_default();
            (key.is_doubtful, key.intent) = (true, intent);
        });
    }

    /// A random version of a key that is not doubtful.
    fn version(&self, bucket: &str) -> Option<(String, Version)> {
        self.with(bucket, |bucket| {
            let certain = bucket.keys.iter().filter(|(_, key)| !key.is_doubtful);
            let all: Vec<_> = certain
                .flat_map(|(name, key)| key.versions.iter().map(|version| (name.clone(), version.clone())))
                .collect();
            self.draws.pick(&all).cloned()
        })
    }

    /// Evaluates the result of an operation on a key. `expected` is the code of an expected refusal. `None` if the
    /// outcome is unknown.
    fn ended<T>(
        &self,
        (bucket, key): (&str, &str),
        result: Result<T, s3::Error>,
        expected: Option<Code>,
    ) -> Option<Option<T>> {
        let is_limited = || self.with(bucket, |bucket| bucket.quota.is_some());
        let found = match (result, expected) {
            (Err(refusal), _) if refusal.code == Code::QuotaExceeded && is_limited() => {
                self.cluster.world.probe("a quota had no room");
                None
            }
            (Ok(done), None) => Some(done),
            (Err(refusal), Some(code)) if refusal.code == code => None,
            (Err(refusal), _) if matches!(refusal.code, Code::InternalError | Code::SlowDown) => return None,
            (Ok(_), Some(code)) => {
                self.judge(Err(format!("{bucket}/{key}: {} was expected", code.name())));
                return None;
            }
            (Err(refusal), _) => {
                self.judge(Err(format!("{bucket}/{key}: {refusal}")));
                return None;
            }
        };
        self.with(bucket, |bucket| bucket.keys.entry(key.to_owned()).or_default().is_doubtful = false);
        Some(found)
    }

    fn piece(&self) -> (ValueId, u64) {
        let size = self.draws.skewed(1, BYTES_MAX.min(self.cluster.plan.load.size_max));
        (ValueId(FIRST_VALUE + self.draws.below(FIRST_VALUE)), size)
    }

    /// Attributes of a new object. Some objects are encrypted, and some of these with a key that only the client has.
    fn attributes(&self) -> Attributes {
        let encryption = match self.draws.below(6) {
            0 => SseMode::SseS3,
            1 => own_key().map_or(SseMode::BucketDefault, SseMode::SseC),
            _ => SseMode::BucketDefault,
        };
        Attributes { encryption, ..Default::default() }
    }

    fn add(&self, bucket: &str, key: &str, done: PutResult, pieces: Pieces) {
        let id = done.version.unwrap_or_else(|| NULL.to_owned());
        let needs_key = done.facts.encryption.is_some_and(|encryption| encryption.is_customers);
        let version = Version { id, pieces: Some(pieces), tag: None, needs_key };
        self.with(bucket, |bucket| bucket.add(key, version));
    }

    async fn put(&self, work: &RequestContext<SimEnv>, bucket: &str, key: &str) -> Option<()> {
        let pieces = vec![self.piece()];
        let bytes = bytes_of(&pieces);
        let sent: VecDeque<Bytes> = bytes.chunks(PIECE_BYTES).map(Bytes::copy_from_slice).collect();
        let is_wrong = self.draws.chance(50_000);
        let announced = ExpectedBody {
            size: u64::try_from(bytes.len()).ok(),
            md5: is_wrong.then(|| vec![0; 16].into()),
            ..Default::default()
        };
        let is_new = !is_wrong && self.draws.chance(200_000);
        let exists =
            self.with(bucket, |bucket| bucket.versions(key).first().is_some_and(|it| it.pieces.is_some()));
        let expected = if is_wrong {
            Some(Code::BadDigest)
        } else {
            (is_new && exists).then_some(Code::PreconditionFailed)
        };
        self.intend(
            bucket,
            key,
            expected.map_or_else(|| Intent::Add(Some(pieces.clone())), |_| Intent::Nothing),
        );
        let condition = if is_new { Condition::Absent } else { Condition::None };
        let put = work.put_object(bucket, key, sent, self.attributes(), condition, announced);
        if let Some(done) = self.ended((bucket, key), put.await, expected)? {
            self.add(bucket, key, done, pieces);
        }
        Some(())
    }

    /// Uploads an object in a few parts. A part may be sent twice, and another may be left out.
    async fn upload(&self, work: &RequestContext<SimEnv>, bucket: &str, key: &str) -> Option<()> {
        let (created, encryption) = work.create_upload(bucket, key, self.attributes(), None).await.ok()?;
        let customer_key = own_key().filter(|_| encryption.is_some_and(|encryption| encryption.is_customers));
        let named = UploadRef { bucket, key, upload: &created, customer_key: customer_key.as_ref() };
        let mut parts: BTreeMap<u32, (String, (ValueId, u64))> = BTreeMap::new();
        let mut took = Duration::ZERO;
        for _ in 0..self.draws.between(1, 5) {
            let began = self.env.clock().now();
            let (number, piece) = (u32::try_from(self.draws.between(1, 6)).ok()?, self.piece());
            let piece = (piece.0, piece.1.max(super::LIMITS.part_bytes_min));
            let bytes = Bytes::from(bytes_of(&vec![piece]));
            let announced = ExpectedBody { size: Some(piece.1), ..Default::default() };
            match work.put_part(named, number, bytes, announced).await {
                Ok(done) => drop(parts.insert(number, (done.etag, piece))),
                Err(refusal) if refusal.code == Code::QuotaExceeded => {
                    work.abort_upload(named, None).await.ok()?;
                    return self.ended((bucket, key), Err::<(), _>(refusal), None).map(drop);
                }
                Err(_) => return None,
            }
            took = self.env.clock().now().since(began);
        }
        if self.draws.chance(100_000) {
            self.ended((bucket, key), work.abort_upload(named, None).await, None)?;
            return Some(());
        }
        if parts.len() > 1 && self.draws.chance(200_000) {
            parts.pop_first();
        }
        let listed: Listed = parts.iter().map(|(number, (etag, _))| (*number, etag.clone())).collect();
        let number = self.draws.pick(&listed)?.0;
        let resent = Resent { number, bytes: bytes_of(&vec![parts.get(&number)?.1]).into(), took };
        let pieces: Pieces = parts.into_values().map(|(_, piece)| piece).collect();
        self.intend(bucket, key, Intent::Add(Some(pieces.clone())));
        let completed = Box::pin(self.complete_among_repeats(work, named, &listed, resent)).await;
        if let Some(done) = self.ended((bucket, key), completed, None)? {
            self.cluster.world.probe("parts became an object");
            *lock(&self.state.completed) = Some(Completed {
                bucket: bucket.to_owned(),
                key: key.to_owned(),
                upload: created.clone(),
                needs_key: customer_key.is_some(),
                listed,
                done: done.clone(),
            });
            self.add(bucket, key, done, pieces);
        }
        Some(())
    }

    /// Copies a version. A copy to another key may arrive twice at once, and then makes two versions.
    async fn copy(&self, work: &RequestContext<SimEnv>, bucket: &str) -> Option<()> {
        let (from, version) = self.version(bucket)?;
        let pieces = version.pieces?;
        let key = self.key(bucket);
        let asked = GetRequest::new(&from, Some(&version.id)).ok()?;
        let asked = GetRequest { customer_key: own_key().filter(|_| version.needs_key), ..asked };
        let options = CopyOptions {
            attributes: self.attributes(),
            replaces_metadata: true,
            replaces_tags: true,
            checksum: None,
        };
        let times = 1 + usize::from(from != key && self.draws.chance(300_000));
        let copy =
            |_| work.copy_object((bucket, asked.clone()), (bucket, &key), options.clone(), Condition::None);
        let mut made = Vec::new();
        self.intend(bucket, &key, Intent::Add(Some(pieces.clone())));
        for copied in join_all((0..times).map(copy)).await {
            self.with(bucket, |bucket| bucket.keys.entry(key.clone()).or_default().is_doubtful = true);
            made.extend(self.ended((bucket, &key), copied, None)?.map(|(done, _)| done));
        }
        // Version ids rise, and have a fixed length.
        made.sort_by(|one, other| one.version.cmp(&other.version));
        made.into_iter().for_each(|done| self.add(bucket, &key, done, pieces.clone()));
        Some(())
    }

    async fn delete(&self, work: &RequestContext<SimEnv>, bucket: &str, key: &str) -> Option<()> {
        let versions = self.with(bucket, |bucket| bucket.versions(key).to_vec());
        let version =
            self.draws.pick(&versions).filter(|_| self.draws.chance(500_000)).map(|it| it.id.clone());
        let deletion = Deletion { key: key.to_owned(), version: version.clone(), ..Default::default() };
        self.intend(bucket, key, version.clone().map_or(Intent::Add(None), Intent::Remove));
        let deleted = work.delete_object(bucket, &deletion).await;
        let deleted = self.ended((bucket, key), deleted, None)??;
        self.with(bucket, |bucket| match version {
            Some(id) => {
                let key = bucket.keys.entry(key.to_owned()).or_default();
                key.versions.retain(|version| version.id != id);
            }
            None => {
                let id = deleted.marker.unwrap_or_else(|| NULL.to_owned());
                bucket.add(key, Version { id, pieces: None, tag: None, needs_key: false });
            }
        });
        Some(())
    }

    async fn tag(&self, work: &RequestContext<SimEnv>, bucket: &str) -> Option<()> {
        let (key, version) = self.version(bucket)?;
        version.pieces?;
        let value = self.draws.below(1_000);
        self.intend(bucket, &key, Intent::Nothing);
        let tags = BTreeMap::from([("tag".to_owned(), value.to_string())]);
        let put = work.put_tags(bucket, &key, Some(&version.id), tags).await;
        self.ended((bucket, &key), put, None)?;
        self.with(bucket, |bucket| {
            let versions = &mut bucket.keys.entry(key).or_default().versions;
            versions.iter_mut().filter(|it| it.id == version.id).for_each(|it| it.tag = Some(value));
        });
        Some(())
    }

    /// Deletes the bucket with all its objects, as an operator.
    async fn remove(&self, bucket: &str) -> Option<()> {
        self.with(bucket, |bucket| (bucket.is_doubtful, bucket.may_be_absent) = (true, true));
        let kind = TaskKind::DeleteBucket.into();
        let (tenant, name) = (TENANT.to_owned(), bucket.to_owned());
        let begin = BeginTask { kind, tenant, bucket: name, ..Default::default() };
        self.cluster.admin().await.ok()?.begin_task(begin).await.ok()?;
        self.with(bucket, |bucket| bucket.is_gone = true);
        Some(())
    }

    async fn set(&self, work: &RequestContext<SimEnv>, bucket: &str) -> Option<()> {
        let versioning = [Versioning::Enabled, Versioning::Suspended][self.draws.index(2)];
        self.with(bucket, |bucket| bucket.is_doubtful = true);
        let set = SetBucket { versioning: Some(versioning.into()), ..Default::default() };
        work.set_bucket(bucket, set).await.ok()?;
        self.with(bucket, |bucket| {
            bucket.is_doubtful = false;
            bucket.versioning = versioning;
        });
        Some(())
    }
}

/// The key with which clients encrypt their objects.
pub(super) fn own_key() -> Option<CustomerKey> {
    CustomerKey::new(&[7; 32])
}

/// Reads a version, or a range of it. The inner error describes a broken promise.
pub(super) async fn read(
    work: &RequestContext<SimEnv>,
    bucket: &str,
    key: &str,
    version: &Version,
    range: Option<Range<u64>>,
) -> Result<Result<(), String>, s3::Error> {
    let broken = |text: String| Ok(Err(format!("{bucket}/{key}, version {}: {text}", version.id)));
    let asked = GetRequest::new(key, Some(&version.id))?;
    let spec = range.as_ref().map(|range| RangeSpec::From(range.start, Some(range.end - 1)));
    let asked = GetRequest { customer_key: own_key().filter(|_| version.needs_key), range: spec, ..asked };
    let mut found = match (work.get_object(bucket, asked).await, &version.pieces) {
        (Err(refusal), None) if refusal.code == Code::MethodNotAllowed => return Ok(Ok(())),
        (Err(refusal), _) if refusal.code.status() < 500 => return broken(refusal.to_string()),
        (found, _) => found?,
    };
    let Some(pieces) = &version.pieces else { return broken("a marker has bytes".to_owned()) };
    let tag = found.head.object.facts.tags.get("tag").cloned();
    if version.tag != Some(ANY_TAG) && tag != version.tag.map(|tag| tag.to_string()) {
        return broken(format!("its tag should be {:?}, not {tag:?}", version.tag));
    }
    let mut bytes = Vec::new();
    loop {
        match found.next().await {
            Ok(Some(piece)) => bytes.extend_from_slice(&piece),
            Ok(None) => break,
            // The gateway has noticed a wrong salt. No fault excuses that.
            Err(refusal) if refusal.message.contains("does not decrypt") => {
                return broken(refusal.to_string());
            }
            Err(refusal) => return Err(refusal),
        }
    }
    let whole = bytes_of(pieces);
    let index = |offset| usize::try_from(offset).unwrap_or_default();
    if bytes == whole[range.map_or(0..whole.len(), |range| index(range.start)..index(range.end))] {
        Ok(Ok(()))
    } else {
        broken("its bytes are not those that were put".to_owned())
    }
}
