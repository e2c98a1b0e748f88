//! Walks the extents of placement groups while the cluster changes.
//!
//! A node drops a shard only after the metadata has given up its extent or its place. So a fault counts only if the metadata
//! service, asked after the disk, still has the extent and the same place. Otherwise the extent is skipped or examined again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::rpc::{CallError, Caller, Leader, Local};
use env::{Clock, Env, Lock, Net, Rng};
use futures_util::{StreamExt, TryStreamExt, stream};
use placement::ClusterMap;
use proto::limits::GRANT_MS;
use proto::{ClusterId, DiskId, ExtentId, GroupId, Request, wire};

use crate::disks::Disks;
use crate::judge::{Evidence, Extent, GroupView, Tally};
use crate::report::{Fault, Report, Verdict};
use crate::sample::{Sample, confidence};
use crate::{Checkpoint, Error, SignedReport, owners};

/// Groups that are checked at once.
const GROUPS_AT_ONCE: usize = 8;
/// An extent is examined at most this many times. The first half of the rounds also waits for the repair of recent puts.
const ROUNDS_MAX: u32 = 10;
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The scope and the pace of a proof.
#[derive(Clone, Debug)]
pub struct Options {
    /// The groups to check; `None` for the whole cluster.
    pub groups: Option<Vec<u32>>,
    /// The task of a recoding that is done, which the report describes, too.
    pub recoding: Option<u32>,
    /// The approximate number of stripes to read; `None` reads all.
    pub sample: Option<u64>,
    /// The rate at which all disks together read shards; 0 for no limit.
    pub bytes_per_s: u64,
    /// The number of extents that the report lists at most. Further ones are only counted.
    pub findings_max: usize,
    /// The number of extents of a group that are in memory at once.
    pub page_extents: u32,
    /// The time limit of a call.
    pub timeout: Duration,
    /// The last checkpoint of an interrupted proof with the same cluster, groups and sample.
    pub checkpoint: Option<Checkpoint>,
}

impl Default for Options {
    /// Reads every byte of the cluster.
    fn default() -> Self {
        let timeout = Duration::from_secs(30);
        // The shards of a page of small objects fit into one listing of a disk.
        Self {
            groups: None,
            recoding: None,
            sample: None,
            bytes_per_s: 0,
            findings_max: 10_000,
            page_extents: 960,
            timeout,
            checkpoint: None,
        }
    }
}

/// The state of a running proof.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The first number of extents is checked, of about the second number.
    Checking(u64, u64),
    /// Another group has passed.
    Passed(&'a Checkpoint),
    /// This many rows of the metadata were searched for the names of objects.
    Naming(u64),
}

/// Makes proofs with the certificate of an operator.
pub struct Prover<E: Env> {
    leader: Leader<E>,
    options: Options,
}

impl<E: Env> Prover<E> {
    /// A prover for the cluster of these metadata servers. This sends no request.
    pub fn new(env: E, metas: Vec<String>, options: Options) -> Self {
        Self { leader: Leader::new(Caller::new(env, Local::new()), metas), options }
    }

    /// Checks every extent that exists from the beginning to the end of this call. Cancelling it is harmless.
    ///
    /// # Errors
    ///
    /// See [`Error`]. The failures of storage nodes are findings, and not errors.
    pub async fn run(&self, progress: &dyn Fn(Progress<'_>)) -> Result<SignedReport, Error> {
        let (caller, options) = (self.leader.caller(), &self.options);
        let status = self.ask(wire::GetStatus::first_page()).await?;
        let cluster = ClusterId::from_wire(&status.cluster_id)?;
        caller.local().join(cluster).map_err(CallError::from)?;
        let recoding = self.recoding().await?;
        let map = self.topology().await?;
        let mut groups =
            options.groups.clone().unwrap_or_else(|| map.groups().keys().map(|id| id.0).collect());
        let (extents, stripes) = estimate(&status, &map, groups.len());
        let passed = options.checkpoint.clone().unwrap_or(Checkpoint::new(status.cluster_time_ms, stripes));
        groups.retain(|group| !passed.groups.contains(group));
        let walk = Walk {
            prover: self,
            disks: Disks::new(
                caller,
                options,
                Sample::new(caller.env().rng().u64(), options.sample, passed.stripes),
            ),
            map: Lock::new(map),
            extents,
            extents_done: Lock::new(passed.counts.extents),
            passed: Lock::new(passed),
            failed: Lock::new(Tally::new(options.findings_max)),
            progress,
        };
        stream::iter(groups)
            .map(Ok)
            .try_for_each_concurrent(GROUPS_AT_ONCE, |group| walk.group(GroupId(group)))
            .await?;
        let passed = walk.passed.lock().clone();
        let Tally { mut counts, tolerance, findings, .. } =
            std::mem::replace(&mut *walk.failed.lock(), Tally::new(0));
        counts.add(&passed.counts);
        let (ids, mut findings): (Vec<_>, Vec<_>) =
            findings.into_iter().map(|((_, group, id), finding)| ((group.0, id.to_wire()), finding)).unzip();
        let named = owners::name(self, ids, &mut findings, progress).await;
        // A restored backup may name old extents that a recoding has released since. No get needs them.
        let is_replaced = |finding: &&crate::Finding| {
            !finding.objects.is_empty()
                && finding.objects.iter().all(|owner| owner.kind == crate::OwnerKind::Recoded)
        };
        let replaced = findings.iter().filter(|finding| !finding.readable).filter(is_replaced).count() as u64;
        counts.extents_unreadable -= replaced;
        counts.extents_degraded += replaced;
        let mut report = Report {
            cluster: cluster.to_string(),
            began_ms: passed.began_ms,
            ended_ms: self.leader.cluster_now().as_millis(),
            groups: options.groups.clone(),
            verdict: counts.verdict(),
            tolerates: (counts.extents > 0).then(|| tolerance.min_of(passed.tolerance()).into()),
            counts,
            confidence: confidence(&counts),
            findings,
            naming_error: named.err().map(|error| error.to_string()),
            recoding,
        };
        // The verdict is about shards, so a server that is down for the moment still counts.
        let sites_of_voters = wire::MemberStatus::sites_tolerated(&status.members, |_| true);
        let of_findings = report.findings.iter_mut().map(|finding| &mut finding.tolerates);
        for tolerated in report.tolerates.iter_mut().chain(of_findings) {
            tolerated.limit_sites(sites_of_voters);
        }
        let signature = caller.env().net().sign(&report.signed_bytes())?;
        Ok(SignedReport::new(report, signature))
    }

    async fn recoding(&self) -> Result<Option<crate::Recoding>, Error> {
        let Some(id) = self.options.recoding else { return Ok(None) };
        let tasks = self.ask(wire::ListTasks {}).await?.tasks;
        let task = tasks.iter().find(|task| task.id == id && task.state() == wire::TaskState::Done);
        let (task, order) = task.zip(task.and_then(wire::Task::recode)).ok_or_else(|| {
            proto::InvalidInput::new(format!(
                "--recoding needs a recoding that is done: see `clusterctl task show {id}`"
            ))
        })?;
        Ok(Some(crate::Recoding {
            task: id,
            order: order.to_string(),
            began_ms: task.created_ms,
            ended_ms: task.ended_ms,
            extents: task.slots_done,
            bytes: task.bytes_done,
            remark: task.reason.clone(),
        }))
    }

    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, CallError> {
        self.leader.ask(request, self.options.timeout).await
    }

    /// The cluster map with all disks up. Health changes during a proof, so it comes from the answers about each stripe.
    async fn topology(&self) -> Result<Arc<ClusterMap>, Error> {
        let first = self.ask(wire::GetMap::first_page()).await?;
        let (mut map, mut page) = (first.map.unwrap_or_default(), first.next);
        while page.is_some() {
            let reply = self.ask(wire::GetMap { page }).await?;
            map.add_page(reply.map.unwrap_or_default());
            page = reply.next;
        }
        map.nodes.iter_mut().for_each(|node| node.set_health(wire::Health::Up));
        map.disks.iter_mut().for_each(|disk| disk.set_health(wire::Health::Up));
        Ok(Arc::new(map.try_into()?))
    }
}

/// Estimates the extents and the stripes in this many groups. The stripes are underestimated, which enlarges the sample.
fn estimate(status: &wire::GetStatusReply, map: &ClusterMap, groups: usize) -> (u64, u64) {
    let bytes = status
        .bytes_by_disks_tolerated
        .iter()
        .fold(status.bytes_unreadable, |sum, bytes| sum.saturating_add(*bytes));
    let stripe_bytes =
        map.profiles().values().map(|profile| profile.k() as u64 * u64::from(profile.shard_bytes()));
    let stripes = status.extents.max(bytes / stripe_bytes.max().unwrap_or(1));
    let share = |all: u64| all.saturating_mul(groups as u64) / map.groups().len().max(1) as u64;
    (share(status.extents), share(stripes))
}

/// The state of one proof.
struct Walk<'a, E: Env> {
    prover: &'a Prover<E>,
    disks: Disks<'a, E>,
    map: Lock<Arc<ClusterMap>>,
    /// The estimated number of all extents.
    extents: u64,
    extents_done: Lock<u64>,
    passed: Lock<Checkpoint>,
    /// The finished groups that have findings.
    failed: Lock<Tally>,
    progress: &'a dyn Fn(Progress<'_>),
}

impl<E: Env> Walk<'_, E> {
    async fn group(&self, group: GroupId) -> Result<(), Error> {
        // The end is fixed first, or a slow proof would never catch up with the writers.
        let (mut after, mut end) = (Bytes::new(), Bytes::new());
        self.scan(group, Bytes::new(), ExtentId(u128::MAX), |id| end = id).await?;
        let mut tally = Tally::new(self.prover.options.findings_max);
        while after < end {
            let page = self.page(group, after, self.prover.options.page_extents).await?.extents;
            let Some(last) = page.last() else { break };
            after = last.id.clone();
            let view = self.view(group).await?;
            let parse = |extent: &wire::Extent| {
                let layout = view.codec.geometry().extent(extent.length)?;
                Ok(Extent { id: ExtentId::from_wire(&extent.id)?, layout, missing: extent.missing })
            };
            let extents = page.iter().map(parse).collect::<Result<_, Error>>()?;
            self.settle(view, extents, &mut tally).await?;
            let mut done = self.extents_done.lock();
            *done += page.len() as u64;
            (self.progress)(Progress::Checking(*done, self.extents.max(*done)));
        }
        if tally.counts.verdict() == Verdict::Passed {
            let mut passed = self.passed.lock();
            passed.add(group, &tally);
            (self.progress)(Progress::Passed(&passed));
        } else {
            self.failed.lock().merge(tally);
        }
        Ok(())
    }

    /// Examines extents until each of them is judged or deleted.
    async fn settle(
        &self,
        mut view: GroupView,
        mut extents: Vec<Extent>,
        tally: &mut Tally,
    ) -> Result<(), Error> {
        for round in 0..ROUNDS_MAX {
            let examined = self.disks.examine(&view, &extents).await;
            let (whole, faulty): (Vec<_>, Vec<_>) =
                examined.into_iter().partition(|evidence| evidence.faults.is_empty());
            tally.add(&view, whole);
            let (Some(first), Some(last)) = (faulty.first(), faulty.last()) else { return Ok(()) };
            let (before, mut existing) =
                (ExtentId(first.extent.id.0.saturating_sub(1)).to_wire(), BTreeSet::new());
            self.scan(view.id, before, last.extent.id, |id| existing.extend([id])).await?;
            let later = self.view(view.id).await?;
            let is_doubtful = |evidence: &Evidence| {
                let mut slots = evidence.faults.iter().filter_map(|fault| fault.slot);
                slots.any(|slot| view.places.get(slot) != later.places.get(slot))
                    || (round < ROUNDS_MAX / 2 && self.is_being_completed(evidence))
            };
            let faulty =
                faulty.into_iter().filter(|evidence| existing.contains(&evidence.extent.id.to_wire()));
            let (doubtful, certain): (Vec<_>, Vec<_>) = faulty.partition(is_doubtful);
            tally.add(&view, certain);
            if doubtful.is_empty() {
                return Ok(());
            }
            self.prover.leader.caller().env().clock().sleep(ROUND_PAUSE).await;
            extents = doubtful.iter().map(|evidence| evidence.extent).collect();
            view = self.view(view.id).await?;
        }
        Err(Error::Unstable(view.id))
    }

    /// A put may commit without a slot that was slow or has moved. The node of the slot adds the shards within seconds.
    fn is_being_completed(&self, evidence: &Evidence) -> bool {
        let age = self.prover.leader.cluster_now().since(evidence.extent.id.granted());
        evidence.extent.missing != 0
            && age < Duration::from_millis(GRANT_MS)
            && evidence.faults.iter().all(|fault| fault.kind == Fault::Lost)
    }

    /// Visits the ids of the extents after `after`, at least up to `last`.
    async fn scan(
        &self,
        group: GroupId,
        mut after: Bytes,
        last: ExtentId,
        mut visit: impl FnMut(Bytes),
    ) -> Result<(), Error> {
        loop {
            let page = self.page(group, after, 0).await?;
            let next = page.extents.last().map(|extent| extent.id.clone());
            page.extents.into_iter().for_each(|extent| visit(extent.id));
            match next {
                Some(next) if page.more && next < last.to_wire() => after = next,
                _ => return Ok(()),
            }
        }
    }

    async fn page(
        &self,
        group: GroupId,
        after: Bytes,
        limit: u32,
    ) -> Result<wire::ListGroupExtentsReply, Error> {
        let list = wire::ListGroupExtents { group: group.0, after, limit, not_before_ms: 0 };
        Ok(self.prover.ask(list).await?.checked()?)
    }

    /// The present places of a group. The map is fetched again if they have a new disk.
    async fn view(&self, group: GroupId) -> Result<GroupView, Error> {
        let placement =
            self.prover.ask(wire::GetPlacement { group: group.0 }).await?.placement.unwrap_or_default();
        let mut map = self.map.lock().clone();
        let mut disks = placement.places.iter().flat_map(|place| [place.disk, place.source_disk]);
        if disks.any(|disk| disk != 0 && !map.disks().contains_key(&DiskId(disk))) {
            map = self.prover.topology().await?;
            *self.map.lock() = map.clone();
        }
        Ok(GroupView::new(map, placement)?)
    }
}
