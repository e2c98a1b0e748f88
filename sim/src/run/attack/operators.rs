//! The operators of an attack. They freeze, thaw, set limits, purge and restore, one command after the other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::rpc::CallError;
use proto::wire::change_request::Change;
use proto::{CommandId, ErrorCode, ObjectKey, Remedy, Request, Timestamp, wire};
use simhost::{Death, Stream};

use super::clients::bytes_of;
use super::contents::Contents;
use super::model::{Allowance, Model, difference};
use super::{Attack, BUCKETS, Outcome, SECOND, STOLEN_KEY, VAULT, VICTIM};
use crate::checkers::attack::RESTORE;
use crate::run::options::HEALING_LIMIT;
use crate::world::focus::Order;
use crate::world::process::lock;
use crate::world::verdict::Violation;

/// Timeout for one attempt of a command.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Interval at which operators look at a restore.
const LOOK: Duration = Duration::from_millis(20);

impl Attack {
    /// Gives random orders until the faults end. They may fail.
    pub(super) async fn operate(&self) {
        let (world, draws) = (&self.cluster.world, self.cluster.world.stream("nemesis").fork("operators"));
        loop {
            world.sleep(Duration::from_millis(draws.between(500, 4_000))).await;
            if self.cluster.faults.is_calm() {
                return;
            }
            let order =
                draws.pick(&self.cluster.plan.focus.orders).copied().unwrap_or_else(|| draw_order(&draws));
            let done = match order {
                Order::Freeze => self.freeze_for_a_while(&draws).await,
                Order::Thaw => self.thaw().await,
                Order::LimitTenant => self.set_limit(self.draw_limit(&draws)).await,
                Order::LimitKey => self.limit_key(&draws).await,
                Order::Purge => self.purge(&draws).await,
                Order::DeleteBucket => self.delete_bucket(&draws).await,
                Order::Restore => self.restore_and_thaw(&draws).await,
            };
            world.event(None, "operator", &[u64::from(done.is_ok())], || format!("{done:?}"));
        }
    }

    /// Repeats a command under one id until it is answered. So no copy of it takes effect later.
    async fn order<R: Request>(&self, make: impl Fn(Bytes) -> R) -> Outcome<R::Reply> {
        let (world, time) = (&self.cluster.world, Timestamp::from_millis(lock(&self.model).state.time_ms));
        let id = CommandId::new(time, self.draws.u128()).to_wire();
        world.tell(None, || format!("operators order {:?}", make(id.clone()).into_call()));
        loop {
            match self.leader.ask(make(id.clone()), TIMEOUT).await {
                Ok(reply) => return Ok(reply),
                Err(CallError::Failed(failure))
                    if failure.code != ErrorCode::NotBootstrapped
                        && !matches!(failure.remedy(), Remedy::Retry | Remedy::FindLeader) =>
                {
                    return Err(failure.into());
                }
                Err(_) => world.sleep(SECOND / 2).await,
            }
        }
    }

    /// Orders a change, and lets the model rely on it, unless a thaw or a restore of the metadata may have undone it.
    async fn establish<R: Request>(
        &self,
        make: impl Fn(Bytes) -> R,
        note: impl FnOnce(&mut Model),
    ) -> Outcome {
        let thaws = lock(&self.model).thaws;
        self.order(make).await?;
        let mut model = lock(&self.model);
        if model.thaws != thaws || lock(&self.cluster.faults.restores).is_down {
            return Err("the order may be undone".into());
        }
        note(&mut model);
        Ok(())
    }

    async fn freeze(&self, draws: &Stream) -> Outcome {
        // The other loads expect no freeze.
        let tenant = if self.cluster.plan.focus.is_alone && draws.chance(200_000) { "" } else { VICTIM };
        let freeze = |command_id| wire::Freeze { tenant: tenant.to_owned(), command_id };
        self.establish(freeze, |model| model.is_frozen = true).await
    }

    pub(super) async fn thaw(&self) -> Outcome {
        self.order(|command_id| wire::Thaw { tenant: String::new(), command_id }).await.map(drop)
    }

    async fn freeze_for_a_while(&self, draws: &Stream) -> Outcome {
        self.freeze(draws).await?;
        self.cluster.world.sleep(Duration::from_millis(draws.between(500, 7_000))).await;
        self.thaw().await
    }

    pub(super) async fn set_limit(&self, limit: wire::LossLimit) -> Outcome {
        let limit = Some(limit);
        lock(&self.model).of_tenant.limit = None;
        let set = |command_id| wire::SetLossRules {
            tenant: VICTIM.to_owned(),
            command_id,
            limit,
            ..Default::default()
        };
        self.establish(set, |model| model.of_tenant.limit = limit).await
    }

    /// Also ends a suspension of the key.
    async fn limit_key(&self, draws: &Stream) -> Outcome {
        let limit = Some(wire::LossLimit { suspends: draws.chance(500_000), ..self.draw_limit(draws) });
        lock(&self.model).of_key = Allowance::default();
        let set = |command_id| wire::SetAccessKey {
            id: STOLEN_KEY.to_owned(),
            command_id,
            limit,
            is_suspended: Some(false),
            read_bytes_max: None,
        };
        self.establish(set, |model| model.of_key.limit = limit).await
    }

    fn draw_limit(&self, draws: &Stream) -> wire::LossLimit {
        if let Some(versions) = self.cluster.plan.focus.loss_limit {
            return wire::LossLimit { versions: Some(versions), ..Default::default() };
        }
        let count = draws.skewed(1, 100);
        wire::LossLimit {
            versions: draws.chance(600_000).then_some(count),
            bytes: draws.chance(400_000).then(|| count * self.size(draws)),
            suspends: false,
        }
    }

    async fn purge(&self, draws: &Stream) -> Outcome {
        let until_ms = {
            let mut model = lock(&self.model);
            // Operators type the right time, whatever the clocks of the cluster say.
            let until_ms = model.state.time_ms.min(self.now_ms()) - draws.between(1, 5_000);
            model.purge_until_ms = model.purge_until_ms.max(until_ms);
            until_ms
        };
        let purge = Change::PurgeDeleted(wire::PurgeDeleted { tenant: VICTIM.to_owned(), until_ms });
        Ok(self.cluster.admin().await?.request_change(purge).await.map(drop)?)
    }

    /// An operator deletes a bucket with its objects by mistake.
    async fn delete_bucket(&self, draws: &Stream) -> Outcome {
        let (kind, bucket) = (wire::TaskKind::DeleteBucket.into(), BUCKETS[draws.index(BUCKETS.len())]);
        let begin = |command_id| wire::BeginTask {
            kind,
            tenant: VICTIM.to_owned(),
            bucket: bucket.to_owned(),
            command_id,
            ..Default::default()
        };
        self.order(begin).await.map(drop)
    }

    async fn restore_and_thaw(&self, draws: &Stream) -> Outcome {
        let restored = self.restore(draws).await;
        self.thaw().await?;
        restored
    }

    /// Freezes the victim, restores it to a random time, and compares it with the model of that time.
    pub(super) async fn restore(&self, draws: &Stream) -> Outcome {
        self.freeze(draws).await?;
        let thaws = lock(&self.model).thaws;
        let Some((restore, then)) = self.choose_restore(draws).await? else { return Ok(()) };
        let begin = |command_id| wire::BeginRestore {
            restore: Some(restore.clone()),
            command_id,
            ..Default::default()
        };
        let task = self.order(begin).await?.task.ok_or("the restore has no task")?;
        let task = self.follow(task.id, draws).await?;
        let model = lock(&self.model);
        if model.thaws != thaws || lock(&self.cluster.faults.restores).is_down {
            return Err("the metadata was restored meanwhile".into());
        }
        let wrong = match (task.state(), &model.restored) {
            (wire::TaskState::Done, Some(restored)) => mismatch(&restore, &then, restored),
            // Other operators pause and cancel any task.
            (wire::TaskState::Done, None) | (wire::TaskState::Cancelled, _) => return Ok(()),
            // Cluster time has gone back before the time of the restore.
            (wire::TaskState::Failed, _) if task.ended_ms <= restore.as_of_ms => return Ok(()),
            _ => Some(format!("the task has not succeeded: {task:?}")),
        };
        match wrong {
            Some(text) => self.report(RESTORE, format!("after the restore of {restore}: {text}")),
            None => self.cluster.world.probe("a restored tenant was compared with its past"),
        }
        Ok(())
    }

    /// Returns `None` if no time is left to which the victim can be restored exactly.
    async fn choose_restore(&self, draws: &Stream) -> Outcome<Option<(wire::Restore, Arc<Contents>)>> {
        let whole = wire::Restore { tenant: VICTIM.to_owned(), ..Default::default() };
        let plan = self.order(|_| wire::PlanRestore { restore: Some(whole.clone()), progress: None }).await?;
        let model = lock(&self.model);
        let points =
            Vec::from_iter(model.points.iter().filter(|(time_ms, _)| *time_ms >= plan.complete_from_ms));
        let Some((as_of_ms, then)) = draws.pick(&points).copied().cloned() else { return Ok(None) };
        let bucket = draws.pick(&Vec::from_iter(then.buckets.keys())).copied().cloned().unwrap_or_default();
        let whole = wire::Restore { as_of_ms, ..whole };
        let restore = match draws.below(8) {
            _ if bucket.is_empty() => return Ok(None),
            0 => whole,
            1 => wire::Restore { bucket, into: format!("copy-{}", model.state.applied), ..whole },
            2 => wire::Restore { bucket, removes_newer: true, unlocks: true, ..whole },
            _ => wire::Restore { removes_newer: true, unlocks: true, ..whole },
        };
        Ok(Some((restore, then)))
    }

    /// Waits for the end of a restore. During the faults, the leader is often killed in the middle.
    async fn follow(&self, id: u32, draws: &Stream) -> Outcome<wire::Task> {
        let (world, mut kills) = (&self.cluster.world, draws.below(3));
        let end = world.now() + HEALING_LIMIT;
        while world.now() < end {
            let tasks = self.order(|_| wire::ListTasks {}).await?.tasks;
            let task = tasks.into_iter().find(|task| task.id == id).ok_or("the task is gone")?;
            if !task.is_active() {
                return Ok(task);
            }
            let strikes = kills > 0 && task.slots_done > 0 && !self.cluster.faults.is_calm();
            if let Some(leader) = self.cluster.leader().filter(|_| strikes) {
                leader
                    .process
                    .kill(if draws.chance(500_000) { Death::Power } else { Death::Process }, SECOND);
                world.probe("the leader died during a restore");
                kills -= 1;
            }
            world.sleep(LOOK).await;
        }
        Err("the restore does not end".into())
    }

    /// Reads every version of a tenant.
    pub(super) async fn read_all(&self, tenant: &str, contents: &Contents) -> Outcome {
        let tenant = self.cluster.operator().await?.tenant(tenant.parse()?);
        let was_restored = lock(&self.cluster.faults.restores).count > 0;
        for (name, version) in contents.live.iter().filter(|(_, version)| !version.is_marker) {
            if was_restored && lock(&self.model).destroyed.contains(&version.label) {
                continue;
            }
            let (bucket, key) = (tenant.bucket(name.bucket.parse()?), ObjectKey::parse(name.key.clone())?);
            let mut stream = bucket.get_version(&key, version.id(name), Default::default()).await?;
            let mut read = Vec::new();
            while let Some(piece) = stream.next().await? {
                read.extend_from_slice(&piece);
            }
            if read != bytes_of(&version.label, version.size) {
                self.report(RESTORE, format!("{name:?} has other bytes than {}", version.label));
            }
        }
        Ok(())
    }

    /// Checks that new versions get the right time, and that a new lock lasts until its date and no longer.
    pub(super) async fn use_the_time(&self) -> Outcome {
        let tenant = self.cluster.operator().await?.tenant(super::NEIGHBOUR.parse()?);
        let (bucket, key, before_ms) = (tenant.bucket(VAULT.parse()?), "clock".parse()?, self.now_ms());
        let lock =
            Some(wire::Lock { retention: Some(self.retention(wire::LockMode::Compliance, 3_000)), hold: 0 });
        let receipt =
            match self.put(&bucket, &key, 10, Some(wire::S3Facts { lock, ..Default::default() })).await {
                // The disks may be full.
                Err(error) if error.code() == Some(ErrorCode::QuotaExceeded) => return Ok(()),
                put => put?,
            };
        // The leader dates a version by the clocks of a majority, which it knows only to a few milliseconds.
        if !(before_ms - 10..=self.now_ms()).contains(&receipt.modified.as_millis()) {
            return Err(Violation(format!("a new version has the time {}", receipt.modified)).into());
        }
        // The real time during which cluster time stood still may stay held back, and the lock ends that much later.
        let limit = super::RECOVERY_LIMIT + self.cluster.world.now();
        let delete = async || bucket.delete_version(&key, receipt.version.0, Default::default()).await;
        self.cluster.persist(limit, SECOND, delete).await?;
        if self.now_ms() < before_ms + 3_000 {
            self.report(crate::checkers::attack::LOCKS, "a new lock has ended before its date");
        }
        Ok(())
    }
}

fn draw_order(draws: &Stream) -> Order {
    match draws.below(12) {
        0..2 => Order::Freeze,
        2..4 => Order::Thaw,
        4..6 => Order::LimitTenant,
        6..8 => Order::LimitKey,
        8 => Order::Purge,
        9 => Order::DeleteBucket,
        _ => Order::Restore,
    }
}

/// Describes the first way in which the victim is not as the restore promises.
fn mismatch(restore: &wire::Restore, then: &Contents, now: &Contents) -> Option<String> {
    if !restore.into.is_empty() {
        return difference(&then.objects(&restore.bucket), &now.objects(&restore.into));
    }
    if restore.removes_newer {
        let part = |contents: &Contents| {
            let (mut buckets, mut live) = (contents.buckets.clone(), contents.live.clone());
            let is_restored = |bucket: &String| restore.bucket.is_empty() || *bucket == restore.bucket;
            buckets.retain(|bucket, _| is_restored(bucket));
            live.retain(|name, _| is_restored(&name.bucket));
            (buckets, live)
        };
        let (then, now) = (part(then), part(now));
        return difference(&then.1, &now.1).or_else(|| difference(&then.0, &now.0));
    }
    // Newer keys, versions and locks stay.
    if let Some((name, _)) = then.live.iter().find(|(name, it)| it.is_named && !now.live.contains_key(name)) {
        return Some(format!("{name:?} is not back"));
    }
    then.buckets.iter().find_map(|(bucket, settings)| {
        let (objects, mut found) = (then.objects(bucket), now.objects(bucket));
        found.retain(|key, _| objects.contains_key(key));
        let others = now.buckets.get(bucket).map(|settings| &settings.others);
        let differs = || format!("bucket {bucket} had {:?}, and has {others:?}", settings.others);
        difference(&objects, &found).or_else(|| (others != Some(&settings.others)).then(differs))
    })
}
