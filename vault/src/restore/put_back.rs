//! Carries out one step of a restore.

use std::sync::Arc;

use client::{Cluster, GetError};
use env::Env;
use futures_util::future::try_join_all;
use proto::Timestamp;
use proto::limits::{DAY_MS, INLINE_BYTES_MAX, NULL_VERSION};
use proto::text::quoted;
use proto::wire::{self, Arrival, BucketLock, Collection, CopyRow, Hold, Object, Quantity, RowName};

use super::{RestoreCounts, Step, Task, Unreadable, lock_of, own_key, tenant_key};
use crate::Error;
use crate::route::Route;

pub(super) struct Writer<E: Env> {
    pub(super) route: Route<E>,
    /// The object lock of the target's bucket.
    pub(super) lock: Option<BucketLock>,
    /// Each row gets a key of its own.
    pub(super) renames: bool,
    pub(super) unreadable: Unreadable,
    /// The new versions count as current since the times of the point, so that a later put can still be salvaged on top.
    pub(super) repeats_decisions: bool,
}

impl<E: Env> Writer<E> {
    fn target(&self) -> &Cluster<E> {
        &self.route.transfer.cluster
    }

    pub(super) async fn put_back(
        self: Arc<Self>,
        Step { batch, tasks, mut counts }: Step,
    ) -> Result<RestoreCounts, Error> {
        let Collection { tenant, bucket } = self.route.transfer.to.clone();
        let mut keys = wire::TenantKeys::default();
        if !counts.tenant_keys.is_empty() {
            let get = wire::GetTenantKeys { tenant: tenant.clone() };
            keys = self.target().ask(get).await.map_err(Error::Local)?.keys.unwrap_or_default();
        }
        let kept =
            try_join_all(batch.added.iter().zip(&tasks).map(|(row, task)| self.keep(row, task))).await?;
        let mut copies = Vec::new();
        for ((row, task), is_kept) in batch.added.into_iter().zip(tasks).zip(kept) {
            let key = quoted(&row.object().key);
            counts.equal -= u64::from(task.equal.is_some() && !is_kept);
            match tenant_key(row.object()).filter(|id| keys.key(*id).is_none()).map(keys::KeyId) {
                Some(id) => {
                    counts.failures.push(format!("{key} needs tenant key {id}, which this cluster lacks"))
                }
                None if is_kept => {}
                None if task.equal.is_some() && self.unreadable == Unreadable::Report => {
                    counts.failures.push(format!("{key} is unreadable here"))
                }
                None if row.is_missing => {
                    counts.failures.push(format!("{key} was unreadable before the vault could copy it"))
                }
                None => copies.push((row, task)),
            }
        }
        let added = self.fetch(copies, &mut counts).await?;
        if !added.is_empty() {
            let import = wire::ImportVersions {
                command_id: self.target().command_id(),
                tenant,
                bucket,
                added,
                is_restore: true,
            };
            self.target().ask(import).await.map_err(Error::Local)?;
        }
        Ok(RestoreCounts { failed: counts.failures.len() as u64, ..counts })
    }

    /// Returns whether the present version can stay. It then gets the lock that it has lost.
    async fn keep(&self, wanted: &CopyRow, task: &Task) -> Result<bool, Error> {
        let Some(present) = &task.equal else { return Ok(false) };
        if self.unreadable != Unreadable::Ignore && present.size > INLINE_BYTES_MAX as u64 {
            match Box::pin(self.read(present)).await {
                Ok(()) => {}
                Err(GetError::Service(error)) => return Err(Error::Local(error)),
                // A client has deleted the version meanwhile.
                Err(GetError::NoSuchObject(_) | GetError::Changed { .. }) => return Ok(true),
                Err(_) => return Ok(false),
            }
        }
        if let Some(set) =
            self.lock.and_then(|lock| lost_lock(wanted.object(), present, lock, self.target().now()))
        {
            let Collection { tenant, bucket } = self.route.transfer.to.clone();
            let set = wire::SetLock { tenant, bucket, command_id: self.target().command_id(), ..set };
            self.target().ask(set).await.map_err(Error::Local)?;
        }
        Ok(true)
    }

    async fn read(&self, present: &Object) -> Result<(), GetError> {
        let name = RowName { key: present.key.clone(), version: present.version, point: 0 };
        let transfer = &self.route.transfer;
        let stream = self.target().open_row(&transfer.to, &name, None, 0..present.size).await?;
        keys::verify::object(stream, None, |bytes| transfer.link.pass(self.target().env().clock(), bytes))
            .await
            .map(drop)
    }

    async fn fetch(
        &self,
        copies: Vec<(CopyRow, Task)>,
        counts: &mut RestoreCounts,
    ) -> Result<Vec<Arrival>, Error> {
        let rows = copies.iter().map(|(row, _)| row.clone()).collect();
        let mut added = Vec::new();
        for ((row, task), fetched) in copies.into_iter().zip(self.route.fetch(rows).await?) {
            let name = row.name();
            match fetched {
                Ok(mut arrival) => {
                    let sent = arrival.row.get_or_insert_default();
                    // The restored version is a new one, by the operator. The target may not know authors yet.
                    sent.author = 0;
                    sent.decided_ms = if self.repeats_decisions { row.current_since_ms() } else { 0 };
                    let object = sent.object.get_or_insert_default();
                    object.key = if self.renames { own_key(&name) } else { name.key };
                    if let Some(facts) = &mut object.s3 {
                        facts.lock = facts
                            .lock
                            .zip(self.lock)
                            .map(|(lock, bucket)| allowed(lock, bucket, self.target().now()));
                    }
                    counts.restored.add(Quantity::version(object.size));
                    counts.unreadable += u64::from(task.equal.is_some());
                    arrival.precondition =
                        task.condition.map(|it| wire::Precondition { condition: Some(it) });
                    added.push(arrival);
                }
                Err(Error::Unreadable(reason)) => counts.failures.push(reason),
                Err(Error::Gone) => {
                    counts.failures.push(format!("{} has expired in the vault", quoted(&name.key)))
                }
                Err(error) => return Err(error),
            }
        }
        Ok(added)
    }
}

/// The part of a lock that has not ended, and that the target's bucket allows.
fn allowed(lock: wire::Lock, bucket: BucketLock, now: Timestamp) -> wire::Lock {
    // The client's idea of cluster time may be a little ahead.
    let latest_ms = now.as_millis().saturating_add(bucket.longest_retention_ms).saturating_sub(60_000);
    let retention =
        lock.retention_at(now).map(|it| wire::Retention { until_ms: it.until_ms.min(latest_ms), ..it });
    wire::Lock { retention, hold: if lock.is_held() { Hold::Set } else { Hold::Never }.into() }
}

/// Whether the copy has a stricter or longer retention in another mode. Only a new version can get that.
pub(super) fn needs_other_mode(wanted: &Object, present: &Object, now: Timestamp) -> bool {
    let both = lock_of(wanted).retention_at(now).zip(lock_of(present).retention_at(now));
    both.is_some_and(|(wanted, has)| {
        wanted.mode > has.mode || wanted.mode < has.mode && wanted.until_ms > has.until_ms
    })
}

/// The command that gives a present version the lock of its copy. It weakens nothing, and leaves a hold that was lifted.
pub(super) fn lost_lock(
    wanted: &Object,
    present: &Object,
    bucket: BucketLock,
    now: Timestamp,
) -> Option<wire::SetLock> {
    let wanted_lock = allowed(lock_of(wanted), bucket, now);
    // A retention that is cut ends a little later with each run.
    let slack_ms = if wanted_lock.retention == lock_of(wanted).retention { 0 } else { DAY_MS };
    let retention = match (wanted_lock.retention, lock_of(present).retention_at(now)) {
        (Some(wanted), Some(has)) => {
            (wanted.mode == has.mode && wanted.until_ms > has.until_ms + slack_ms).then_some(wanted)
        }
        (wanted, _) => wanted,
    };
    let hold = (wanted_lock.is_held() && lock_of(present).hold() == Hold::Never).then_some(true);
    let version = if present.named { present.version } else { NULL_VERSION };
    (retention.is_some() || hold.is_some()).then(|| wire::SetLock {
        key: present.key.clone(),
        version,
        retention,
        hold,
        ..Default::default()
    })
}
