//! The work loop: takes work from the metadata service, does it, and reports the results that are durable on the disk.
//!
//! All work is idempotent, and the metadata service derives it from its tables each time. When a report is lost, the
//! same work is offered again.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use env::{BackOff, Clock, DaemonEnv};
use futures_util::future::{BoxFuture, Shared, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use proto::{DiskId, Epoch, ErrorCode, ExtentId, Failure, GroupId, SlotIndex, Timestamp, wire};
use tracing::{debug, warn};

use crate::disks::{DiskSet, StoreOf};
use crate::limits;
use crate::membership::Membership;
use crate::membership::map::Placement;
use crate::membership::quorum::{Confirmed, unconfirmed};
use crate::node::Node;
use crate::repair::rebuild::{ExtentToRepair, ShardRepairer};
use crate::repair::resume::Progress;
use crate::repair::scheduler::{self, Job, Offer, RepairScheduler};
use crate::repair::slot::SlotRebuild;
use crate::repair::vacate::LeftSlot;

/// Consecutive failures after which a job is logged as a warning.
const FAILURES_TO_WARN: u32 = 3;

/// After a job has ended, the node asks for more work after this time. The time doubles with each request until it
/// reaches the time between heartbeats, which tell of work, too.
const ASK_AGAIN: Duration = Duration::from_millis(100);

type Ended = Vec<(Job, Result<Done, Failure>)>;
type Outcomes = FuturesUnordered<BoxFuture<'static, Ended>>;

/// The answer of the metadata servers, which the drops that begin together share.
type Confirmation = Shared<BoxFuture<'static, Arc<Confirmed>>>;

/// The result of a job.
enum Done {
    /// The drop is durable.
    Dropped,
    /// Every shard was written or verified, under this epoch of the group.
    Complete(Epoch),
    /// There is nothing to do any more, and nothing to report.
    Obsolete,
}

/// Works until dropped.
pub(crate) async fn run<E: DaemonEnv>(node: Arc<Node<E>>) {
    let mut scheduler = RepairScheduler::new(node.options.limits.jobs);
    let mut running = Outcomes::new();
    let mut ended = Vec::new();
    let mut due = true;
    let back_off = BackOff::new(ASK_AGAIN, node.options.heartbeat);
    // Requests since the last job ended.
    let mut requests = u32::MAX;
    loop {
        if due {
            due = false;
            let waiting = scheduler.waiting(node.env.clock().now());
            match while_working(&mut running, &mut ended, take(&node, waiting)).await {
                Ok(offers) => {
                    // More work may follow this page.
                    due = !offers.is_empty();
                    let chosen = scheduler.choose(offers, node.env.clock().now());
                    begin(&node, chosen, &mut running);
                    node.repair.resume.retain(|job| scheduler.knows(job) || is_open(&node.membership, job));
                    node.repair.quarantine.retain(|disk, shard| scheduler.makes(disk, shard));
                }
                Err(error) => debug!(%error, "no work taken"),
            }
        }
        node.repair.set_without_room(scheduler.without_room());
        if ended.is_empty() {
            let ask_again = back_off.pause(requests);
            tokio::select! {
                biased;
                Some(end) = running.next(), if !running.is_empty() => ended.extend(end),
                () = node.repair.work.notified() => due = true,
                () = node.env.clock().sleep(ask_again), if ask_again < node.options.heartbeat => {
                    (due, requests) = (true, requests + 1);
                }
            }
        }
        while let Some(Some(end)) = running.next().now_or_never() {
            ended.extend(end);
        }
        if !ended.is_empty() {
            requests = 0;
        }
        let report = settle(&node, &mut scheduler, std::mem::take(&mut ended));
        if let Some(report) = report {
            let sent = while_working(&mut running, &mut ended, node.membership.ask(report)).await;
            if let Err(error) = sent {
                debug!(%error, "report not delivered: the work will be offered again");
            }
        }
    }
}

/// Begins the chosen jobs. The drops of one group's extents run together, so that they share the group's lock and a flush.
fn begin<E: DaemonEnv>(node: &Arc<Node<E>>, chosen: Vec<Offer>, running: &mut Outcomes) {
    let (mut drops, mut extents) = (BTreeMap::<GroupId, Vec<Job>>::new(), Vec::new());
    for Offer { job, placement, .. } in chosen {
        if let Job::Drop { group, extent: Some(extent), .. } = job {
            drops.entry(group).or_default().push(job);
            extents.push((group, extent));
        } else {
            running.push(perform(node.clone(), job, placement).map(|end| vec![end]).boxed());
        }
    }
    let asking = node.clone();
    let confirmation = async move { Arc::new(asking.membership.confirm(extents).await) }.boxed().shared();
    for (group, jobs) in drops {
        running.push(drop_extents(node.clone(), group, jobs, confirmation.clone()).boxed());
    }
}

/// Waits for `other` while the jobs go on.
async fn while_working<T>(running: &mut Outcomes, ended: &mut Ended, other: impl Future<Output = T>) -> T {
    let mut other = std::pin::pin!(other);
    loop {
        tokio::select! {
            biased;
            output = &mut other => return output,
            Some(end) = running.next(), if !running.is_empty() => ended.extend(end),
        }
    }
}

/// Returns whether the slot must still be rebuilt, although the work is not offered at the moment.
fn is_open<E: DaemonEnv>(membership: &Membership<E>, job: &Job) -> bool {
    let Job::Rebuild { disk, group, slot, since } = *job else { return false };
    let placement = membership.placement(group);
    let place = placement.as_ref().and_then(|placement| placement.place(slot));
    place.is_some_and(|place| place.rebuilding && (place.at.disk, place.since) == (disk, since))
}

async fn take<E: DaemonEnv>(node: &Node<E>, waiting: Vec<wire::WaitingWork>) -> Result<Vec<Offer>, Failure> {
    let limit = limits::to_wire(node.options.limits.pages.work);
    let request = wire::TakeWork { node: node.options.id.0, limit, waiting };
    Ok(scheduler::parse(node.membership.ask(request).await?))
}

/// Takes ended jobs out of the scheduler. Returns the report of their results, if there is anything to report.
fn settle<E: DaemonEnv>(
    node: &Node<E>,
    scheduler: &mut RepairScheduler,
    ended: Ended,
) -> Option<wire::ReportWork> {
    let mut report = wire::ReportWork { node: node.options.id.0, ..Default::default() };
    let now = node.env.clock().now();
    for (job, result) in ended {
        let failures = scheduler.done(&job, result.as_ref().err().map(|error| error.code), now);
        match result {
            Ok(done) => add_to_report(&mut report, &job, &done),
            Err(error) if failures == FAILURES_TO_WARN => warn!(?job, %error, "work keeps failing"),
            Err(error) => debug!(?job, %error, "work failed, will be tried again"),
        }
    }
    let empty = report.dropped.is_empty() && report.filled.is_empty() && report.rebuilt.is_empty();
    (!empty).then_some(report)
}

fn add_to_report(report: &mut wire::ReportWork, job: &Job, done: &Done) {
    match (*job, done) {
        (Job::Drop { disk, group, slot, extent, epoch }, Done::Dropped) => {
            debug!(%disk, %group, %slot, "shards dropped");
            report.dropped.push(wire::DropExtent {
                group: group.0,
                extent: extent.map(ExtentId::to_wire).unwrap_or_default(),
                slot: u32::from(slot.0),
                disk: disk.0,
                epoch: epoch.0,
            });
        }
        (Job::Fill { disk, group, slot, extent }, Done::Complete(epoch)) => {
            report.filled.push(wire::SlotFilled {
                group: group.0,
                extent: extent.to_wire(),
                slot: u32::from(slot.0),
                disk: disk.0,
                epoch: epoch.0,
            });
        }
        (Job::Rebuild { disk, group, slot, .. }, Done::Complete(epoch)) => {
            report.rebuilt.push(wire::SlotRebuilt {
                group: group.0,
                slot: u32::from(slot.0),
                disk: disk.0,
                epoch: epoch.0,
            });
        }
        (_, Done::Obsolete | Done::Dropped | Done::Complete(_)) => {}
    }
}

async fn perform<E: DaemonEnv>(
    node: Arc<Node<E>>,
    job: Job,
    placement: Option<Placement>,
) -> (Job, Result<Done, Failure>) {
    let result = match (job, placement) {
        (Job::Drop { disk, group, slot, extent: None, .. }, _) => drop_slot(&node, disk, (group, slot)).await,
        (Job::Fill { disk, slot, extent, .. }, Some(placement)) => {
            fill(&node, disk, placement, slot, extent).await
        }
        (Job::Rebuild { disk, slot, .. }, Some(placement)) => {
            let mut progress = node.repair.resume.take(&job);
            let result = rebuild(&node, disk, placement, slot, &mut progress).await;
            if result.is_err() {
                node.repair.resume.keep(job, progress);
            }
            result
        }
        _ => Err(Failure::new(ErrorCode::InvalidRequest, "work without a placement")),
    };
    (job, result)
}

fn store_of<E: DaemonEnv>(disks: &DiskSet<E>, disk: DiskId) -> Result<StoreOf<E>, Failure> {
    let refusal = || Failure::new(ErrorCode::DiskFailed, format!("disk {disk} does not serve"));
    disks.store(disk).ok_or_else(refusal)
}

async fn drop_extents<E: DaemonEnv>(
    node: Arc<Node<E>>,
    group: GroupId,
    jobs: Vec<Job>,
    confirmation: Confirmation,
) -> Ended {
    let confirmed = confirmation.await;
    let _alone = node.groups.lock(group).await;
    join_all(jobs.into_iter().map(|job| drop_extent(&node, job, &confirmed).map(move |result| (job, result))))
        .await
}

/// The caller holds the lock of the group.
async fn drop_extent<E: DaemonEnv>(node: &Node<E>, job: Job, confirmed: &Confirmed) -> Result<Done, Failure> {
    match job {
        Job::Drop { disk, group, slot, extent: Some(extent), .. } if confirmed.frees(group, extent) => {
            store_of(&node.disks, disk)?.delete_extent(group, extent, slot).await?;
            Ok(Done::Dropped)
        }
        _ => Err(unconfirmed()),
    }
}

/// Drops the shards of a slot that moved away. The work may be old, so the node first fetches the newest map: the slot
/// must be on another disk, and this disk must not be its source.
async fn drop_slot<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    (group, slot): (GroupId, SlotIndex),
) -> Result<Done, Failure> {
    let store = store_of(&node.disks, disk)?;
    let _alone = node.groups.lock(group).await;
    node.membership.refresh_map().await?;
    LeftSlot { node, store, disk, group, slot }.vacate().await?;
    Ok(Done::Dropped)
}

pub(crate) fn needs(placement: &Placement, slot: SlotIndex, disk: DiskId) -> bool {
    placement.place(slot).is_some_and(|place| {
        place.at.disk == disk || place.source.as_ref().is_some_and(|source| source.disk == disk)
    })
}

async fn fill<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    placement: Placement,
    slot: SlotIndex,
    extent: ExtentId,
) -> Result<Done, Failure> {
    let store = store_of(&node.disks, disk)?;
    let _alone = node.groups.lock(placement.group).await;
    // The work may be older than the extent's deletion, so the node asks under the lock whether the extent still exists.
    let before = extent.0.checked_sub(1).map(ExtentId);
    let page = node.group_extents(placement.group, before, 1, Timestamp::ZERO).await?;
    let found = page.extents.first().map(|found| ExtentToRepair::parse(found, &placement)).transpose()?;
    let Some(to_make) = found.filter(|found| found.extent == extent) else {
        node.repair.quarantine.forget(disk, placement.group, slot, Some(extent));
        return Ok(Done::Obsolete);
    };
    ShardRepairer::new(node, &store, &placement, slot).repair_extent(to_make).await?;
    Ok(Done::Complete(placement.epoch))
}

/// Repairs all shards that the slot misses since its disk took it over.
async fn rebuild<E: DaemonEnv>(
    node: &Node<E>,
    disk: DiskId,
    placement: Placement,
    slot: SlotIndex,
    progress: &mut Progress,
) -> Result<Done, Failure> {
    let store = store_of(&node.disks, disk)?;
    let made = SlotRebuild::new(node, disk, store, placement, slot).run(progress).await?;
    Ok(made.map_or(Done::Obsolete, Done::Complete))
}
