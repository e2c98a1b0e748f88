//! Gives a bucket the versions of a recovery point, with their ids, dates, order, delete markers, tags and locks.
//!
//! Backup programs address versions by id, so a copy under a new id is of no use to them.
//!
//! A [`walk`] finds the differences, and the metadata service decides what each of them needs. Only the versions that it lacks are
//! copied. The restore keeps no state, so the same call continues it after an interruption, and a plan afterwards is its check.

mod walk;

use std::collections::BTreeSet;
use std::sync::Arc;

use client::Cluster;
use env::Env;
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use proto::ErrorCode;
use proto::text::quoted;
use proto::wire::{self, Arrival, Collection, CopyRow, LockMode, Need, Point, Quantity, RowName, TenantTime};

use self::walk::{Differences, Walk};
use crate::batch::BATCHES_AT_ONCE;
use crate::keys::KEYS_MAX;
use crate::restore::{FAILURES_MAX, lock_of, tenant_key};
use crate::route::Route;
use crate::task::spawned;
use crate::{Error, Link, Purpose, Transfer};

/// A run begins again this often because the bucket has changed between a plan and its command.
const ATTEMPTS_MAX: usize = 5;
/// Further differences are only counted.
const EXAMPLES_MAX: usize = 20;

/// The exact restore of one bucket. It needs level 5.
#[derive(Clone, Debug)]
pub struct Exact<E: Env> {
    /// The vault, with the certificate of a reader.
    pub vault: Cluster<E>,
    /// The copy in the vault.
    pub from: Collection,
    /// The recovery point.
    pub point: Point,
    /// The changes that are left out of the point.
    pub without: Option<TenantTime>,
    /// Only the keys that begin with this text.
    pub prefix: String,
    /// The prefix is the one key to restore.
    pub is_key: bool,
    /// The cluster that gets the versions, with the certificate of an operator.
    pub target: Cluster<E>,
    /// The bucket that gets them.
    pub into: Collection,
    /// Decides if the bucket and the point disagree.
    pub precedence: Precedence,
    /// The versions return without retentions and legal holds.
    pub drops_locks: bool,
    /// Limits the bandwidth.
    pub link: Arc<Link>,
}

/// The side that wins where a bucket differs from a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precedence {
    /// Each key of the point gets exactly the point's versions. Other keys stay.
    Point,
    /// The keys that the point lacks are deleted, too.
    OnlyPoint,
    /// The changes until the point are repeated, deletions included. All later ones stay.
    Later,
}

/// The effects of an exact restore.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExactCounts {
    /// The versions and delete markers that the point has in the selection.
    pub wanted: u64,
    /// Those that return, and the bytes that have to be copied for them.
    pub returned: Quantity,
    /// Those that are there, and get the point's tags, ACL or lock.
    pub changed: u64,
    /// The versions that the point lacks, and that are deleted.
    pub deleted: u64,
    /// The versions whose later state stays.
    pub later: u64,
    /// The keys that the point lacks, and that stay.
    pub newer_keys: u64,
    /// The versions that cannot get the point's state, because of a lock or of another version.
    pub blocked: u64,
    /// The first of all these differences.
    pub examples: Vec<String>,
    /// The returned and changed versions with a retention or a legal hold that has not ended.
    pub locked: u64,
    /// The latest end of their retentions, and of those in COMPLIANCE mode.
    pub retained_until_ms: u64,
    /// See `retained_until_ms`.
    pub compliance_until_ms: u64,
    /// The bucket needs versioning.
    pub needs_versioning: bool,
    /// The bucket needs object lock.
    pub needs_lock: bool,
    /// The tenant keys that the returned versions need.
    pub tenant_keys: BTreeSet<u64>,
    /// In a run: the reasons for the first versions that did not return.
    pub failures: Vec<String>,
}

impl ExactCounts {
    /// In a plan: the versions in which the bucket falls short of the point.
    pub fn differences(&self) -> u64 {
        self.returned.versions + self.changed + self.deleted + self.blocked
    }

    /// Adds the counts of another bucket, or of a further batch.
    pub fn add(&mut self, more: Self) {
        self.wanted += more.wanted;
        self.returned.add(more.returned);
        self.changed += more.changed;
        self.deleted += more.deleted;
        self.later += more.later;
        self.newer_keys += more.newer_keys;
        self.blocked += more.blocked;
        self.locked += more.locked;
        self.retained_until_ms = self.retained_until_ms.max(more.retained_until_ms);
        self.compliance_until_ms = self.compliance_until_ms.max(more.compliance_until_ms);
        self.needs_versioning |= more.needs_versioning;
        self.needs_lock |= more.needs_lock;
        self.tenant_keys
            .extend(more.tenant_keys.into_iter().take(KEYS_MAX.saturating_sub(self.tenant_keys.len())));
        self.examples.extend(more.examples);
        self.examples.truncate(EXAMPLES_MAX);
        self.failures.extend(more.failures);
        self.failures.truncate(FAILURES_MAX);
    }

    fn name(&mut self, name: &RowName, difference: &str) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(format!(
                "version {:016x} of {} {difference}",
                name.version,
                quoted(&name.key)
            ));
        }
    }

    fn count_version(&mut self, row: &CopyRow, need: Need, now: proto::Timestamp) {
        let object = row.object();
        match need {
            Need::Bytes | Need::Undelete => {
                self.returned.add(Quantity::version(if need == Need::Bytes { object.size } else { 0 }));
                self.tenant_keys.extend(tenant_key(object));
                self.name(
                    &row.name(),
                    if row.is_missing { "is absent, and the vault lacks its bytes" } else { "is absent" },
                );
            }
            Need::Properties => {
                self.changed += 1;
                self.name(&row.name(), "has other tags, another ACL or another lock");
            }
            Need::KeepLater => return self.later += 1,
            Need::Locked | Need::Conflict => {
                self.blocked += 1;
                return self.name(&row.name(), "cannot return, since another version has its place");
            }
            Need::Nothing | Need::Time | Need::Delete | Need::Unspecified => return,
        }
        let lock = lock_of(object);
        self.needs_versioning |= object.named || object.is_marker;
        self.needs_lock |= lock != wire::Lock::default();
        self.locked += u64::from(lock.is_held() || lock.retention_at(now).is_some());
        if let Some(retention) = lock.retention_at(now) {
            self.retained_until_ms = self.retained_until_ms.max(retention.until_ms);
            if retention.mode() == LockMode::Compliance {
                self.compliance_until_ms = self.compliance_until_ms.max(retention.until_ms);
            }
        }
    }

    fn count_surplus(&mut self, name: &RowName, need: Need) {
        match need {
            Need::Delete => {
                self.deleted += 1;
                self.name(name, "is not in the point");
            }
            Need::Locked => {
                self.blocked += 1;
                self.name(name, "is not in the point, and a lock keeps it");
            }
            Need::KeepLater => self.later += 1,
            _ => {}
        }
    }
}

/// One command, with the need of each of its versions.
struct Step {
    order: wire::ReturnVersions,
    needs: Vec<Need>,
    counts: ExactCounts,
}

impl<E: Env> Exact<E> {
    /// Counts the effects, and changes nothing. The bucket need not exist.
    ///
    /// # Errors
    ///
    /// When a site refuses or does not answer, or the point has expired.
    pub async fn plan(&self, progress: &mut (dyn FnMut(&ExactCounts) + Send)) -> Result<ExactCounts, Error> {
        let mut walk = Walk::new(self);
        let mut counts = ExactCounts::default();
        while let Some(differences) = walk.next().await? {
            counts.add(self.judge(differences).await?.counts);
            progress(&counts);
        }
        Ok(counts)
    }

    /// Gives the bucket the versioning and the object lock that the versions of a plan need.
    ///
    /// # Errors
    ///
    /// When the target refuses, or does not answer.
    pub async fn prepare_bucket(&self, plan: &ExactCounts) -> Result<(), Error> {
        let bucket = self.target.tenant(self.into.tenant.parse()?).bucket(self.into.bucket.parse()?);
        let now = bucket.settings().await.map_err(Error::Local)?;
        let lacks_lock = plan.needs_lock && now.lock.is_none();
        if lacks_lock || (plan.needs_versioning && now.versioning() == wire::Versioning::Never) {
            let versioning = Some(wire::Versioning::Enabled.into());
            bucket.set(wire::SetBucket { versioning, ..Default::default() }).await.map_err(Error::Local)?;
        }
        if lacks_lock {
            let Collection { tenant, bucket } = self.into.clone();
            let set = wire::SetBucketLock {
                tenant,
                bucket,
                command_id: self.target.command_id(),
                ..Default::default()
            };
            self.target.ask(set).await.map_err(Error::Local)?;
        }
        Ok(())
    }

    /// Returns the versions, and adds the effects to `counts`. After an error, another call continues.
    ///
    /// # Errors
    ///
    /// As [`plan`](Self::plan), and when the target takes no more bytes. The versions that the vault cannot read are in `counts`.
    pub async fn run(&self, counts: &mut ExactCounts) -> Result<(), Error> {
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt(counts).await {
                Err(Error::Local(error))
                    if matches!(
                        error.code(),
                        Some(ErrorCode::PreconditionFailed | ErrorCode::GrantExpired)
                    ) => {}
                done => return done,
            }
        }
        self.attempt(counts).await
    }

    /// Records that the bucket has all changes of the point. A salvage then leaves out the puts that the point has settled.
    ///
    /// # Errors
    ///
    /// When the target refuses, or does not answer.
    pub async fn mark_complete(&self) -> Result<(), Error> {
        self.send(wire::ReturnVersions { is_complete: true, ..self.order() }).await
    }

    /// The time of the point. Neither a vault nor its source can date it in the future.
    pub fn point_ms(&self) -> u64 {
        self.point.of_source_ms().min(self.target.now().as_millis())
    }

    async fn attempt(&self, counts: &mut ExactCounts) -> Result<(), Error> {
        // Each attempt meets the failures and the versions that stay anew.
        *counts = ExactCounts {
            returned: counts.returned,
            changed: counts.changed,
            deleted: counts.deleted,
            ..Default::default()
        };
        let shared = Arc::new(self.clone());
        let transfer =
            Transfer::new(self.target.clone(), self.into.clone(), Purpose::Restore, self.link.clone());
        let route =
            Arc::new(Route { remote: self.vault.clone(), from: self.from.clone(), transfer, is_new: false });
        let batches =
            try_unfold(Walk::new(self), |mut walk| async { Ok(walk.next().await?.map(|next| (next, walk))) });
        let start = |differences| {
            let (exact, route) = (shared.clone(), route.clone());
            let work = async move { exact.fetch(&route, exact.judge(differences).await?).await };
            spawned(self.target.env(), "return versions", work.boxed())
        };
        // The bytes travel side by side. The commands keep their order, so that no older version is current in between.
        let mut steps = batches.map_ok(start).try_buffered(BATCHES_AT_ONCE).boxed();
        while let Some(step) = steps.try_next().await? {
            if !step.order.added.is_empty() || !step.order.removed.is_empty() {
                self.send(step.order).await?;
            }
            counts.add(step.counts);
        }
        Ok(())
    }

    fn order(&self) -> wire::ReturnVersions {
        wire::ReturnVersions {
            collection: Some(self.into.clone()),
            point_ms: self.point_ms(),
            keeps_later: self.precedence == Precedence::Later,
            ..Default::default()
        }
    }

    async fn send(&self, order: wire::ReturnVersions) -> Result<(), Error> {
        let order = wire::ReturnVersions { command_id: self.target.command_id(), ..order };
        self.target.ask(order).await.map(drop).map_err(Error::Local)
    }

    /// Asks the target what the differences need.
    async fn judge(&self, Differences { batch, surplus, mut counts }: Differences) -> Result<Step, Error> {
        let added =
            batch.added.into_iter().map(|row| Arrival { row: Some(row), ..Default::default() }).collect();
        let mut order = wire::ReturnVersions { added, removed: surplus, ..self.order() };
        if order.added.is_empty() && order.removed.is_empty() {
            return Ok(Step { order, needs: Vec::new(), counts });
        }
        let reply =
            self.target.ask(wire::PlanReturn { order: Some(order.clone()) }).await.map_err(Error::Local)?;
        let needs = Vec::from_iter(reply.added());
        for (row, need) in order.added.iter().flat_map(|arrival| &arrival.row).zip(&needs) {
            counts.count_version(row, *need, self.target.now());
        }
        counts.deleted += reply.displaced;
        for (surplus, need) in std::mem::take(&mut order.removed).into_iter().zip(reply.removed()) {
            counts.count_surplus(&surplus.name.clone().unwrap_or_default(), need);
            if need == Need::Delete {
                order.removed.push(surplus);
            }
        }
        Ok(Step { order, needs, counts })
    }

    /// Copies the bytes that a step needs. The versions that need nothing, or cannot be had, leave its order.
    async fn fetch(&self, route: &Route<E>, mut step: Step) -> Result<Step, Error> {
        let mut keys = wire::TenantKeys::default();
        if !step.counts.tenant_keys.is_empty() {
            let get = wire::GetTenantKeys { tenant: self.into.tenant.clone() };
            keys = self.target.ask(get).await.map_err(Error::Local)?.keys.unwrap_or_default();
        }
        let mut failed = Vec::new();
        let mut lacking = Vec::new();
        for (arrival, need) in std::mem::take(&mut step.order.added).into_iter().zip(&step.needs) {
            let row = arrival.row.clone().unwrap_or_default();
            let lacks_key = tenant_key(row.object()).filter(|id| keys.key(*id).is_none()).map(keys::KeyId);
            match (need, lacks_key) {
                (Need::Bytes, Some(id)) => {
                    failed.push((row, format!("it needs tenant key {id}, which this cluster lacks")))
                }
                (Need::Bytes, _) if row.is_missing => {
                    failed.push((row, "it was unreadable before the vault could copy it".to_owned()))
                }
                (Need::Bytes, _) if !row.object().is_marker => lacking.push(row),
                (Need::Bytes | Need::Undelete | Need::Properties | Need::Time, _) => {
                    step.order.added.push(arrival)
                }
                _ => {}
            }
        }
        for (row, fetched) in lacking.clone().into_iter().zip(route.fetch(lacking).await?) {
            match fetched {
                Ok(arrival) => step.order.added.push(arrival),
                Err(error @ (Error::Unreadable(_) | Error::Gone)) => failed.push((row, error.to_string())),
                Err(error) => return Err(error),
            }
        }
        step.order.added.sort_by_key(|arrival| arrival.row.as_ref().map(CopyRow::name));
        for (row, reason) in failed {
            let object = row.object();
            step.counts.returned.versions -= 1;
            step.counts.returned.bytes -= object.size;
            step.counts.failures.push(format!(
                "version {:016x} of {}: {reason}",
                object.version,
                quoted(&object.key)
            ));
        }
        Ok(step)
    }
}
