//! Brings the objects of a recovery point back to a cluster that serves, as new versions.
//!
//! A key that has the point's content already is skipped, so a restore that is repeated continues where it stopped.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use client::Cluster;
use env::Env;
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use proto::ErrorCode;
use proto::limits::{KEY_BYTES_MAX, OPEN_POINT};
use proto::text::quoted;
use proto::wire::precondition::Condition;
use proto::wire::{self, BucketLock, Collection, CopyRow, Hold, Object, Quantity, RowName};

use crate::batch::{BATCHES_AT_ONCE, Batch};
use crate::compare::before;
use crate::keys::KEYS_MAX;
use crate::route::Route;
use crate::task::spawned;
use crate::{Error, Link, Purpose, Rows, Transfer};

/// A batch ends after this many rows, even if it is empty, so that the progress shows.
const EXAMINED_MAX: usize = 10_000;
/// Further failures are only counted.
const FAILURES_MAX: usize = 1000;

/// The restore of one bucket.
#[derive(Debug)]
pub struct Restore<E: Env> {
    /// The vault, with the certificate of a reader.
    pub vault: Cluster<E>,
    /// The copy in the vault.
    pub from: Collection,
    /// The number of the point. `None` stands for the versions that the source has lost despite their locks. Each of them gets a
    /// key of its own, which ends with `@` and its version.
    pub point: Option<u64>,
    /// Only the keys that begin with this text.
    pub prefix: String,
    /// The cluster that gets the objects, with the certificate of an operator.
    pub target: Cluster<E>,
    /// The bucket that gets the objects.
    pub into: Collection,
    /// Skips the keys that were written later than the point's version of them.
    pub keeps_newer: bool,
    /// Also restores the keys whose size, checksums and attributes are those of the point.
    pub replaces_equal: bool,
    /// Limits the bandwidth.
    pub link: Arc<Link>,
}

/// The effects of a restore so far.
#[derive(Clone, Debug, Default)]
pub struct RestoreCounts {
    /// The objects that get a new version.
    pub restored: Quantity,
    /// The objects among them that have a lock which has not ended.
    pub locked: u64,
    /// The latest end of their retentions.
    pub retained_until_ms: u64,
    /// The present objects in whose place a restored one comes.
    pub replaced: u64,
    /// The keys that have the point's content already.
    pub equal: u64,
    /// The keys that are skipped because they are newer.
    pub newer: u64,
    /// The objects that the vault cannot read, or whose tenant key the target lacks.
    pub failed: u64,
    /// The reasons for the first of them.
    pub failures: Vec<String>,
    /// The tenant keys that the restored objects need.
    pub tenant_keys: BTreeSet<u64>,
    /// All rows up to this one are counted.
    after: Option<RowName>,
}

impl RestoreCounts {
    fn add(&mut self, more: Self) {
        self.restored.add(more.restored);
        self.replaced += more.replaced;
        self.retained_until_ms = self.retained_until_ms.max(more.retained_until_ms);
        (self.locked, self.equal) = (self.locked + more.locked, self.equal + more.equal);
        (self.newer, self.failed, self.after) =
            (self.newer + more.newer, self.failed + more.failed, more.after);
        for id in more.tenant_keys {
            self.tenant_keys.extend((self.tenant_keys.len() < KEYS_MAX).then_some(id));
        }
        self.failures.extend(more.failures);
        self.failures.truncate(FAILURES_MAX);
    }
}

/// The work of one command.
#[derive(Default)]
struct Step {
    batch: Batch,
    /// For each row, the state that its key must still have.
    conditions: Vec<Option<Condition>>,
    counts: RestoreCounts,
}

/// A walk through the point and the target's bucket.
struct Walk<'a, E: Env> {
    restore: &'a Restore<E>,
    wanted: Rows<E>,
    present: Rows<E>,
    after: RowName,
}

impl<E: Env> Restore<E> {
    /// Counts the effects, and changes nothing. The target's bucket need not exist.
    ///
    /// # Errors
    ///
    /// When a site refuses or does not answer, or the point has expired.
    pub async fn plan(
        &self,
        progress: &mut (dyn FnMut(&RestoreCounts) + Send),
    ) -> Result<RestoreCounts, Error> {
        let (mut walk, mut counts) = (self.walk(None), RestoreCounts::default());
        while let Some(Step { batch, counts: more, .. }) = walk.next().await? {
            counts.add(more);
            batch.added.iter().for_each(|row| counts.restored.add(Quantity::version(row.object().size)));
            progress(&counts);
        }
        Ok(counts)
    }

    /// Restores the objects. After an error, a call with the same `counts` continues.
    ///
    /// # Errors
    ///
    /// As [`plan`](Self::plan), and when the target takes no more bytes. Unreadable objects are in `counts`.
    pub async fn run(&self, counts: &mut RestoreCounts) -> Result<(), Error> {
        loop {
            match self.attempt(counts).await {
                // A client has written a key since it was compared.
                Err(Error::Local(error))
                    if self.keeps_newer && error.code() == Some(ErrorCode::PreconditionFailed) => {}
                done => return done,
            }
        }
    }

    async fn attempt(&self, counts: &mut RestoreCounts) -> Result<(), Error> {
        let Collection { tenant, bucket } = self.into.clone();
        let listed = self.target.ask(wire::ListBuckets { tenant, bucket }).await.map_err(Error::Local)?;
        let (lock, renames) = (listed.buckets.first().and_then(|bucket| bucket.lock), self.point.is_none());
        let transfer =
            Transfer::new(self.target.clone(), self.into.clone(), Purpose::Restore, self.link.clone());
        let route = Arc::new(Route { remote: self.vault.clone(), from: self.from.clone(), transfer });
        let batches = try_unfold(self.walk(counts.after.clone()), |mut walk| async {
            Ok(walk.next().await?.map(|next| (next, walk)))
        });
        let start = |step| {
            spawned(
                self.target.env(),
                "restore objects",
                put_back(route.clone(), step, lock, renames).boxed(),
            )
        };
        let mut done = batches.map_ok(start).try_buffered(BATCHES_AT_ONCE).boxed();
        while let Some(more) = done.try_next().await? {
            counts.add(more);
        }
        Ok(())
    }

    fn walk(&self, after: Option<RowName>) -> Walk<'_, E> {
        let (after, point, lost_locks) = (
            after.unwrap_or_else(|| before(&self.prefix)),
            self.point.unwrap_or(OPEN_POINT),
            self.point.is_none(),
        );
        let list = wire::ListRows {
            collection: Some(self.from.clone()),
            point,
            after: Some(after.clone()),
            lost_locks,
        };
        let present =
            Rows::new(&self.target, &self.into, 0, Some(RowName { key: after.key.clone(), ..before("") }));
        Walk { restore: self, wanted: Rows::of(&self.vault, list), present, after }
    }
}

impl<E: Env> Walk<'_, E> {
    async fn next(&mut self) -> Result<Option<Step>, Error> {
        let (restore, Step { mut batch, mut conditions, mut counts }) = (self.restore, Step::default());
        for _ in 0..EXAMINED_MAX {
            let next = self.wanted.peek().await.map_err(Error::Remote)?;
            let fits = next.is_some_and(|row| {
                row.object().key.starts_with(restore.prefix.as_bytes()) && batch.has_room(Some(row))
            });
            let Some(row) = fits.then(|| self.wanted.take()).flatten() else { break };
            let (wanted, last) = (row.object(), std::mem::replace(&mut self.after, row.name()));
            counts.after = Some(row.name());
            let is_older = last.key == wanted.key && last.point != 0 && restore.point.is_some();
            if is_older || wanted.is_marker || row.is_record() {
                continue;
            }
            match self.latest(&row).await.map_err(Error::Local)? {
                Some(present) if !restore.replaces_equal && content(&present) == content(wanted) => {
                    counts.equal += 1
                }
                Some(present) if restore.keeps_newer && present.modified_ms > wanted.modified_ms => {
                    counts.newer += 1
                }
                present => {
                    let replaced = present.filter(|it| !it.is_marker).map(|it| it.version);
                    let condition = replaced.map_or(Condition::IfAbsent(true), Condition::IfVersion);
                    conditions.push(restore.keeps_newer.then_some(condition));
                    let lock = wanted.s3.as_ref().and_then(|facts| facts.lock).unwrap_or_default();
                    counts.locked +=
                        u64::from(lock.is_held() || lock.retention_at(restore.target.now()).is_some());
                    counts.retained_until_ms =
                        counts.retained_until_ms.max(lock.retention.unwrap_or_default().until_ms);
                    counts.replaced += u64::from(replaced.is_some());
                    counts.tenant_keys.extend(tenant_key(wanted));
                    batch.add(row);
                }
            }
        }
        Ok(counts.after.is_some().then_some(Step { batch, conditions, counts }))
    }

    /// The latest version or marker under the key to which a row is restored.
    async fn latest(&mut self, row: &CopyRow) -> Result<Option<Object>, client::Error> {
        if self.restore.point.is_none() {
            let Collection { tenant, bucket } = self.restore.into.clone();
            let get = wire::GetObject {
                tenant,
                bucket,
                key: own_key(&row.name()),
                head: true,
                ..Default::default()
            };
            return match self.restore.target.ask(get).await {
                Err(client::Error::Refused(_)) => Ok(None),
                found => Ok(found?.object),
            };
        }
        while let Some(present) = self.present.peek().await? {
            if present.object().key >= row.object().key {
                return Ok(Some(present.object()).filter(|present| present.key == row.object().key).cloned());
            }
            self.present.take();
        }
        Ok(None)
    }
}

fn tenant_key(object: &Object) -> Option<u64> {
    object.s3.as_ref()?.encryption.as_ref()?.tenant_key()
}

/// The attributes that a restored version shares with the original.
fn content(object: &Object) -> Object {
    let s3 = Some(wire::S3Facts { lock: None, ..object.s3.clone().unwrap_or_default() });
    Object { key: Bytes::new(), version: 0, modified_ms: 0, named: false, s3, ..object.clone() }
}

/// A key for exactly this row. A source that lies may have sent several contents for one version.
fn own_key(name: &RowName) -> Bytes {
    let (key, suffix) =
        (String::from_utf8_lossy(&name.key), format!("@{:016x}.{}", name.version, name.point));
    format!("{}{suffix}", &key[..key.floor_char_boundary(KEY_BYTES_MAX - suffix.len())]).into()
}

/// The part of a lock that has not ended, and that the target's bucket allows.
fn allowed(lock: wire::Lock, bucket: BucketLock, now: proto::Timestamp) -> wire::Lock {
    // The client's idea of cluster time may be a little ahead.
    let latest_ms = now.as_millis().saturating_add(bucket.longest_retention_ms).saturating_sub(60_000);
    let retention =
        lock.retention_at(now).map(|it| wire::Retention { until_ms: it.until_ms.min(latest_ms), ..it });
    wire::Lock { retention, hold: if lock.is_held() { Hold::Set } else { Hold::Never }.into() }
}

async fn put_back<E: Env>(
    route: Arc<Route<E>>,
    Step { batch, conditions, mut counts }: Step,
    lock: Option<BucketLock>,
    renames: bool,
) -> Result<RestoreCounts, Error> {
    let (target, names, mut added) =
        (&route.transfer.cluster, Vec::from_iter(batch.added.iter().map(CopyRow::name)), Vec::new());
    let mut keys = wire::TenantKeys::default();
    if !counts.tenant_keys.is_empty() {
        let get = wire::GetTenantKeys { tenant: route.transfer.to.tenant.clone() };
        keys = target.ask(get).await.map_err(Error::Local)?.keys.unwrap_or_default();
    }
    for ((name, condition), fetched) in names.into_iter().zip(conditions).zip(route.fetch(batch.added).await?)
    {
        match fetched {
            Ok(mut arrival) => {
                let object = arrival.row.get_or_insert_default().object.get_or_insert_default();
                if let Some(id) = tenant_key(object).filter(|id| keys.key(*id).is_none()) {
                    counts.failures.push(format!(
                        "{} needs tenant key {}, which this cluster lacks",
                        quoted(&name.key),
                        s3::KeyId(id)
                    ));
                    continue;
                }
                object.key = if renames { own_key(&name) } else { name.key };
                if let Some(facts) = &mut object.s3 {
                    facts.lock =
                        facts.lock.zip(lock).map(|(lock, bucket)| allowed(lock, bucket, target.now()));
                }
                counts.restored.add(Quantity::version(object.size));
                arrival.precondition = condition.map(|it| wire::Precondition { condition: Some(it) });
                added.push(arrival);
            }
            Err(Error::Unreadable(reason)) => counts.failures.push(reason),
            Err(Error::Gone) => {
                counts.failures.push(format!("{} has expired in the vault", quoted(&name.key)))
            }
            Err(error) => return Err(error),
        }
    }
    if !added.is_empty() {
        let Collection { tenant, bucket } = route.transfer.to.clone();
        let import =
            wire::ImportVersions { command_id: target.command_id(), tenant, bucket, added, is_restore: true };
        target.ask(import).map_err(Error::Local).await?;
    }
    Ok(RestoreCounts { failed: counts.failures.len() as u64, ..counts })
}
