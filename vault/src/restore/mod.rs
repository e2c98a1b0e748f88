//! Brings the objects of a recovery point back to a cluster that serves, as new versions.
//!
//! A key that has the point's content already is only read, so a restore that is repeated continues where it stopped. It is restored
//! if its bytes turn out to be lost.

mod put_back;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use client::Cluster;
use env::Env;
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use proto::limits::{KEY_BYTES_MAX, OPEN_POINT};
use proto::wire::precondition::Condition;
use proto::wire::{self, BucketLock, Collection, CopyRow, Object, Quantity, RowName};
use proto::{ErrorCode, Level};

use self::put_back::{Writer, lost_lock, needs_other_mode};
use crate::batch::{BATCHES_AT_ONCE, Batch};
use crate::compare::before;
use crate::keys::KEYS_MAX;
use crate::route::Route;
use crate::task::spawned;
use crate::{Error, Link, Purpose, Rows, Transfer};

/// A batch ends after this many rows, even if it is empty, so that the progress shows.
const EXAMINED_MAX: usize = 10_000;
/// Further failures are only counted.
pub(crate) const FAILURES_MAX: usize = 1000;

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
    /// The prefix is the one key to restore.
    pub is_key: bool,
    /// The cluster that gets the objects, with the certificate of an operator.
    pub target: Cluster<E>,
    /// The bucket that gets the objects.
    pub into: Collection,
    /// Skips the keys whose version became current later than the point's did.
    pub keeps_newer: bool,
    /// Also restores the keys whose size, checksums and attributes are those of the point.
    pub replaces_equal: bool,
    /// The treatment of such keys otherwise.
    pub unreadable: Unreadable,
    /// Limits the bandwidth.
    pub link: Arc<Link>,
}

/// An object may have the point's attributes, although its bytes are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// No such object is read.
    Ignore,
    /// An unreadable object is a failure.
    Report,
    /// An unreadable object is restored.
    Replace,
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
    /// The latest end of those in COMPLIANCE mode.
    pub compliance_until_ms: u64,
    /// The present objects in whose place a restored one comes.
    pub replaced: u64,
    /// The keys that have the point's content already.
    pub equal: u64,
    /// Their size.
    pub equal_bytes: u64,
    /// The keys among them that get the point's retention or legal hold back.
    pub relocked: u64,
    /// The restored objects that had the point's attributes, but could not be read. A plan does not know them.
    pub unreadable: u64,
    /// The size of the present objects in whose place a restored one comes.
    pub replaced_bytes: u64,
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
        self.replaced_bytes += more.replaced_bytes;
        self.equal_bytes += more.equal_bytes;
        self.relocked += more.relocked;
        self.unreadable += more.unreadable;
        self.retained_until_ms = self.retained_until_ms.max(more.retained_until_ms);
        self.compliance_until_ms = self.compliance_until_ms.max(more.compliance_until_ms);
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
    /// One for each row.
    tasks: Vec<Task>,
    counts: RestoreCounts,
}

struct Task {
    /// The state that the key must still have.
    condition: Option<Condition>,
    /// The present version, if it has the row's attributes.
    equal: Option<Object>,
}

/// A walk through the point and the target's bucket.
struct Walk<'a, E: Env> {
    restore: &'a Restore<E>,
    wanted: Rows<E>,
    present: Rows<E>,
    after: RowName,
    lock: Option<BucketLock>,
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
        let mut walk = self.walk(None).await?;
        let mut counts = RestoreCounts::default();
        while let Some(Step { batch, tasks, counts: more }) = walk.next().await? {
            counts.add(more);
            for (row, _) in batch.added.iter().zip(tasks).filter(|(_, task)| task.equal.is_none()) {
                counts.restored.add(Quantity::version(row.object().size));
            }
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
        let walk = self.walk(counts.after.clone()).await?;
        let level = self.target.level().await.map_err(Error::Local)?;
        let transfer =
            Transfer::new(self.target.clone(), self.into.clone(), Purpose::Restore, self.link.clone());
        let writer = Arc::new(Writer {
            route: Route {
                remote: self.vault.clone(),
                from: self.from.clone(),
                transfer,
                is_new: !self.keeps_newer,
            },
            lock: walk.lock,
            renames: self.point.is_none(),
            unreadable: self.unreadable,
            repeats_decisions: self.keeps_newer && level >= Level::EXACT_RECOVERIES,
        });
        let batches = try_unfold(walk, |mut walk| async { Ok(walk.next().await?.map(|next| (next, walk))) });
        let start =
            |step| spawned(self.target.env(), "restore objects", writer.clone().put_back(step).boxed());
        let mut done = batches.map_ok(start).try_buffered(BATCHES_AT_ONCE).boxed();
        while let Some(more) = done.try_next().await? {
            counts.add(more);
        }
        Ok(())
    }

    async fn walk(&self, after: Option<RowName>) -> Result<Walk<'_, E>, Error> {
        let Collection { tenant, bucket } = self.into.clone();
        let lock = match self.target.ask(wire::ListBuckets { tenant, bucket }).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => None,
            listed => listed.map_err(Error::Local)?.buckets.first().and_then(|bucket| bucket.lock),
        };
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
            with_history: false,
        };
        let present =
            Rows::new(&self.target, &self.into, 0, Some(RowName { key: after.key.clone(), ..before("") }));
        Ok(Walk { restore: self, wanted: Rows::of(&self.vault, list), present, after, lock })
    }

    fn covers(&self, key: &[u8]) -> bool {
        proto::selects(self.prefix.as_bytes(), self.is_key, key)
    }
}

impl<E: Env> Walk<'_, E> {
    async fn next(&mut self) -> Result<Option<Step>, Error> {
        let mut step = Step::default();
        for _ in 0..EXAMINED_MAX {
            let next = self.wanted.peek().await.map_err(Error::Remote)?;
            let fits = next
                .is_some_and(|row| self.restore.covers(&row.object().key) && step.batch.has_room(Some(row)));
            let Some(row) = fits.then(|| self.wanted.take()).flatten() else { break };
            let last = std::mem::replace(&mut self.after, row.name());
            step.counts.after = Some(row.name());
            let is_older = last.key == row.object().key && last.point != 0 && self.restore.point.is_some();
            if is_older || row.object().is_marker || row.is_record() {
                continue;
            }
            let present = self.latest(&row).await.map_err(Error::Local)?;
            if let Some(task) = self.decide(&row, present, &mut step.counts) {
                step.tasks.push(task);
                step.batch.add(row);
            }
        }
        Ok(step.counts.after.is_some().then_some(step))
    }

    fn decide(&self, row: &CopyRow, present: Option<CopyRow>, counts: &mut RestoreCounts) -> Option<Task> {
        // The dates of the contents would not do: a restore makes an old content current.
        let is_newer = present.as_ref().is_some_and(|it| it.current_since_ms() > row.current_since_ms());
        let (wanted, present) = (row.object(), present.and_then(|it| it.object));
        let Restore { keeps_newer, replaces_equal, .. } = *self.restore;
        let now = self.restore.target.now();
        let equal = present.clone().filter(|present| {
            !replaces_equal && content(present) == content(wanted) && !needs_other_mode(wanted, present, now)
        });
        if equal.is_none() && keeps_newer && is_newer {
            counts.newer += 1;
            return None;
        }
        let replaced = present.filter(|it| !it.is_marker);
        if let Some(equal) = &equal {
            counts.equal += 1;
            counts.equal_bytes += equal.size;
            counts.relocked +=
                u64::from(self.lock.and_then(|lock| lost_lock(wanted, equal, lock, now)).is_some());
        } else {
            let lock = lock_of(wanted);
            counts.locked += u64::from(lock.is_held() || lock.retention_at(now).is_some());
            counts.retained_until_ms =
                counts.retained_until_ms.max(lock.retention.unwrap_or_default().until_ms);
            if let Some(strict) = lock.retention_at(now).filter(|it| it.mode() == wire::LockMode::Compliance)
            {
                counts.compliance_until_ms = counts.compliance_until_ms.max(strict.until_ms);
            }
            counts.replaced += u64::from(replaced.is_some());
            counts.replaced_bytes += replaced.as_ref().map_or(0, |it| it.size);
        }
        counts.tenant_keys.extend(tenant_key(wanted));
        let condition = replaced.map_or(Condition::IfAbsent(true), |it| Condition::IfVersion(it.version));
        Some(Task { condition: (keeps_newer || equal.is_some()).then_some(condition), equal })
    }

    /// The latest version or marker under the key to which a row is restored.
    async fn latest(&mut self, row: &CopyRow) -> Result<Option<CopyRow>, client::Error> {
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
                found => Ok(found?.object.map(CopyRow::from)),
            };
        }
        while let Some(present) = self.present.peek().await? {
            if present.object().key >= row.object().key {
                return Ok(Some(present).filter(|present| present.object().key == row.object().key).cloned());
            }
            self.present.take();
        }
        Ok(None)
    }
}

pub(crate) fn lock_of(object: &Object) -> wire::Lock {
    object.s3.as_ref().and_then(|facts| facts.lock).unwrap_or_default()
}

pub(crate) fn tenant_key(object: &Object) -> Option<u64> {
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
