//! The scheduler decides which of the offered work to do now.
//!
//! - Each kind of work has its own bound, and no job runs twice at once. Each disk may have a few jobs beyond the bound of the
//!   node, so a node with many disks keeps all of them busy.
//! - A job that fails waits for a growing back-off, while the other jobs go on.
//! - Repairs of the stripes with the least tolerance go first, then the work that was offered first. Stripes that
//!   tolerate no further failure have extra room, so their repair does not wait for other work.
//! - Copies of slots that move take no room from reconstructions, since copies wait behind them and may take hours each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use codec::SlotMask;
use env::Monotonic;
use proto::limits::WAITING_MAX;
use proto::{DiskId, Epoch, ErrorCode, ExtentId, GroupId, InvalidInput, ShardName, SlotIndex, wire};
use tracing::warn;

use crate::limits::SchedulerLimits;
use crate::membership::map::Placement;
use crate::retry::Retry;

const BACK_OFF_MIN: Duration = Duration::from_secs(1);
const BACK_OFF_MAX: Duration = Duration::from_secs(60);
/// Consecutive failures for lack of room after which the disk counts as having no room for the group.
const FAILURES_WITHOUT_ROOM: u32 = 3;

/// One piece of work, which is also its key: equal jobs are the same work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Job {
    /// Drop the shards that a slot has of an extent. Without an extent, drop all shards of the slot, which moved away;
    /// `epoch` is the group's epoch when the work was offered.
    Drop { disk: DiskId, group: GroupId, slot: SlotIndex, extent: Option<ExtentId>, epoch: Epoch },
    /// Repair the shards that a slot misses of an extent.
    Fill { disk: DiskId, group: GroupId, slot: SlotIndex, extent: ExtentId },
    /// Repair all shards that a slot misses since its disk took it over, in the epoch `since`.
    Rebuild { disk: DiskId, group: GroupId, slot: SlotIndex, since: Epoch },
}

impl Job {
    fn disk(&self) -> DiskId {
        let (Self::Drop { disk, .. } | Self::Fill { disk, .. } | Self::Rebuild { disk, .. }) = *self;
        disk
    }
}

/// A job with the placement of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) job: Job,
    /// `None` for drops, which need no placement.
    pub(crate) placement: Option<Placement>,
    /// The number of further disk failures that its stripes tolerate; unknown for drops.
    pub(crate) spare: usize,
}

/// Work that shares a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Drop,
    Fill,
    /// A slot is reconstructed from the others.
    Rebuild,
    /// A slot moves, and its old disk still has the shards.
    Copy,
}

impl Kind {
    const fn max(self, limits: &SchedulerLimits) -> usize {
        match self {
            Self::Drop => limits.drops,
            Self::Fill => limits.fills,
            Self::Rebuild => limits.rebuilds,
            Self::Copy => limits.copies,
        }
    }
}

impl Offer {
    fn kind(&self) -> Kind {
        let has_source =
            |slot| self.placement.as_ref().is_some_and(|placement| placement.source(slot).is_some());
        match self.job {
            Job::Drop { .. } => Kind::Drop,
            Job::Fill { .. } => Kind::Fill,
            Job::Rebuild { slot, .. } if has_source(slot) => Kind::Copy,
            Job::Rebuild { .. } => Kind::Rebuild,
        }
    }
}

/// Parses the work in a reply. Work that is not valid is logged and left out.
pub(crate) fn parse(reply: wire::TakeWorkReply) -> Vec<Offer> {
    let drops = reply.drops.into_iter().map(parse_drop);
    let fills = reply.fills.into_iter().map(|fill| {
        let extent = ExtentId::from_wire(&fill.extent)?;
        let job = |disk, group, slot, _| Job::Fill { disk, group, slot, extent };
        parse_made(fill.placement, fill.slot, fill.missing, job)
    });
    let rebuilds = reply.rebuilds.into_iter().map(|rebuild| {
        let job = |disk, group, slot, since| Job::Rebuild { disk, group, slot, since };
        parse_made(rebuild.placement, rebuild.slot, 0, job)
    });
    let understood = |offer: Result<Offer, InvalidInput>| {
        offer.inspect_err(|error| warn!(%error, "work that cannot be understood")).ok()
    };
    drops.chain(fills).chain(rebuilds).filter_map(understood).collect()
}

fn parse_drop(drop: wire::DropExtent) -> Result<Offer, InvalidInput> {
    let extent = if drop.extent.is_empty() { None } else { Some(ExtentId::from_wire(&drop.extent)?) };
    let slot = wire::slot_index(drop.slot)?;
    let (disk, group, epoch) = (DiskId(drop.disk), GroupId(drop.group), Epoch(drop.epoch));
    let job = Job::Drop { disk, group, slot, extent, epoch };
    Ok(Offer { job, placement: None, spare: usize::MAX })
}

fn parse_made(
    placement: Option<wire::Placement>,
    slot: u32,
    missing: u32,
    job: impl FnOnce(DiskId, GroupId, SlotIndex, Epoch) -> Job,
) -> Result<Offer, InvalidInput> {
    let placement = placement.ok_or_else(|| InvalidInput::new("work without a placement"))?;
    let placement = Placement::parse(placement)?;
    let slot = wire::slot_index(slot)?;
    let place = placement.place(slot).ok_or_else(|| {
        InvalidInput::new(format!("work for slot {slot} of group {}, which has none", placement.group))
    })?;
    let job = job(place.at.disk, placement.group, slot, place.since);
    let spare = placement.spare(SlotMask::from_wire(missing, placement.geometry.slots())?);
    Ok(Offer { job, placement: Some(placement), spare })
}

/// The jobs that are under way, and those that wait after a failure.
#[derive(Debug)]
pub(crate) struct RepairScheduler {
    limits: SchedulerLimits,
    active: BTreeMap<Job, Kind>,
    /// The jobs that have failed, each with the code of its last failure.
    retries: BTreeMap<Job, (Retry, ErrorCode)>,
    /// Failed jobs that are no longer offered. Other work may only have pushed them off the page. If their back-off began anew
    /// each time, a few of them would take turns on the page for ever.
    displaced: BTreeMap<Job, Retry>,
    /// When each job was first offered.
    offered: BTreeMap<Job, Monotonic>,
    /// Jobs that are not to be offered now, since they wait after a failure.
    held_back: BTreeSet<Job>,
}

impl RepairScheduler {
    pub(crate) fn new(limits: SchedulerLimits) -> Self {
        Self {
            limits,
            active: BTreeMap::new(),
            retries: BTreeMap::new(),
            displaced: BTreeMap::new(),
            offered: BTreeMap::new(),
            held_back: BTreeSet::new(),
        }
    }

    /// The repairs that wait after a failure. Offers of them would only take the place of others.
    pub(crate) fn waiting(&mut self, now: Monotonic) -> Vec<wire::WaitingWork> {
        let waits = |(job, (retry, _)): (&Job, &(Retry, ErrorCode))| retry.waits(now).then_some(*job);
        let is_made = |job: &Job| !matches!(job, Job::Drop { .. });
        self.held_back = self.retries.iter().filter_map(waits).filter(is_made).take(WAITING_MAX).collect();
        let work = |job: &Job| match *job {
            Job::Fill { disk, group, extent, .. } => (disk, group, extent.to_wire()),
            Job::Rebuild { disk, group, .. } | Job::Drop { disk, group, .. } => (disk, group, Bytes::new()),
        };
        let work = self.held_back.iter().map(work);
        work.map(|(disk, group, extent)| wire::WaitingWork { disk: disk.0, group: group.0, extent }).collect()
    }

    /// The offers to begin now. They count as under way until [`done`](Self::done).
    pub(crate) fn choose(&mut self, mut offers: Vec<Offer>, now: Monotonic) -> Vec<Offer> {
        let mut offered = std::mem::take(&mut self.held_back);
        offered.extend(offers.iter().map(|offer| offer.job));
        self.displace_retries(&offered);
        self.offered.retain(|job, _| offered.contains(job) || self.active.contains_key(job));
        for job in offered {
            self.offered.entry(job).or_insert(now);
        }
        offers.sort_by_key(|offer| (offer.spare, self.offered.get(&offer.job).copied()));
        let mut chosen = Vec::new();
        for offer in offers {
            let kind = offer.kind();
            if let Some(known) = self.active.get_mut(&offer.job) {
                // The old disk of a slot that moves may have failed meanwhile.
                *known = kind;
                continue;
            }
            let waits = self.retries.get(&offer.job).is_some_and(|(retry, _)| retry.waits(now));
            if !waits && self.has_room(kind, &offer) {
                self.active.insert(offer.job, kind);
                chosen.push(offer);
            }
        }
        chosen
    }

    fn displace_retries(&mut self, offered: &BTreeSet<Job>) {
        let absent =
            self.retries.extract_if(.., |job, _| !offered.contains(job) && !self.active.contains_key(job));
        self.displaced.extend(absent.map(|(job, (retry, _))| (job, retry)));
        if offered.is_empty() || self.displaced.len() > WAITING_MAX {
            self.displaced.clear();
        }
    }

    /// Ends a job, with the code of its failure if it failed. Returns the number of consecutive failures.
    pub(crate) fn done(&mut self, job: &Job, failure: Option<ErrorCode>, now: Monotonic) -> u32 {
        self.active.remove(job);
        let earlier = self.displaced.remove(job).unwrap_or_default();
        let Some(code) = failure else {
            self.retries.remove(job);
            return 0;
        };
        let (retry, last) = self.retries.entry(*job).or_insert((earlier, code));
        retry.fail(now, BACK_OFF_MIN, BACK_OFF_MAX);
        *last = code;
        retry.failures()
    }

    /// The disks and groups whose repair keeps failing because the disk has no room.
    pub(crate) fn without_room(&self) -> BTreeSet<(DiskId, GroupId)> {
        let fails = |(retry, last): &(Retry, ErrorCode)| {
            *last == ErrorCode::DiskFull && retry.failures() >= FAILURES_WITHOUT_ROOM
        };
        let place = |job: &Job| match *job {
            Job::Fill { disk, group, .. } | Job::Rebuild { disk, group, .. } => Some((disk, group)),
            Job::Drop { .. } => None,
        };
        self.retries.iter().filter(|(_, retry)| fails(retry)).filter_map(|(job, _)| place(job)).collect()
    }

    /// Is the work under way, or was it offered last time and failed?
    pub(crate) fn knows(&self, job: &Job) -> bool {
        self.active.contains_key(job) || self.retries.contains_key(job)
    }

    /// Is the shard part of work that is under way, or has failed?
    pub(crate) fn makes(&self, disk: DiskId, shard: &ShardName) -> bool {
        let ShardName { group, extent, slot, .. } = *shard;
        let rebuild = |since| Job::Rebuild { disk, group, slot, since };
        let of_slot = rebuild(Epoch(0))..=rebuild(Epoch(u64::MAX));
        self.knows(&Job::Fill { disk, group, slot, extent })
            || self.active.range(of_slot.clone()).next().is_some()
            || self.retries.range(of_slot).next().is_some()
    }

    fn has_room(&self, kind: Kind, offer: &Offer) -> bool {
        let limits = &self.limits;
        let max = if offer.spare == 0 { kind.max(limits) + limits.urgent } else { kind.max(limits) };
        let active = || self.active.iter().filter(|(_, active)| **active == kind).map(|(job, _)| job.disk());
        let of_disk = if kind == Kind::Drop { limits.drops_of_disk } else { limits.jobs_of_disk };
        active().count() < max || active().filter(|disk| *disk == offer.job.disk()).count() < of_disk
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::map::tests::placement;

    const LIMITS: SchedulerLimits = crate::Limits::DEFAULT.jobs;

    fn fill(extent: u128) -> Offer {
        let (disk, group, slot) = (DiskId(1), GroupId(1), SlotIndex(0));
        Offer { job: Job::Fill { disk, group, slot, extent: ExtentId(extent) }, placement: None, spare: 1 }
    }

    fn rebuild() -> Offer {
        let (disk, group, slot) = (DiskId(1), GroupId(1), SlotIndex(0));
        Offer { job: Job::Rebuild { disk, group, slot, since: Epoch(1) }, placement: None, spare: 1 }
    }

    /// Nothing runs twice at once, and one kind of work does not take the room of another.
    #[test]
    fn work_is_bounded_by_kind() {
        let mut scheduler = RepairScheduler::new(LIMITS);
        let now = Monotonic::default();
        let offers: Vec<Offer> = (0..2 * LIMITS.fills as u128).map(fill).chain([rebuild()]).collect();
        let chosen = scheduler.choose(offers.clone(), now);
        assert_eq!(chosen.len(), LIMITS.fills + 1);
        assert!(scheduler.choose(offers.clone(), now).is_empty());
        scheduler.done(&chosen[0].job, None, now);
        assert_eq!(scheduler.choose(offers[1..].to_vec(), now), [fill(LIMITS.fills as u128)]);
    }

    /// Lost slots are reconstructed while any number of slots move. A move whose old disk fails makes room for other moves.
    #[test]
    fn moves_do_not_hold_up_repair() {
        let (mut scheduler, now) = (RepairScheduler::new(LIMITS), Monotonic::default());
        let rebuild = |group: u32, source: u32| {
            let mut wire = wire::Placement { group, ..placement(1) };
            wire.places[0].state = wire::SlotState::Rebuilding.into();
            (wire.places[0].source_disk, wire.places[0].source_health) = (source, wire::Health::Up.into());
            let rebuild = wire::RebuildSlot { placement: Some(wire), slot: 0 };
            parse(wire::TakeWorkReply { rebuilds: vec![rebuild], ..Default::default() }).remove(0)
        };
        let moves: Vec<Offer> = (1..=40).map(|group| rebuild(group, 99)).collect();
        assert_eq!(scheduler.choose(moves.clone(), now).len(), LIMITS.copies);
        let lost: Vec<Offer> = (101..=140).map(|group| rebuild(group, 0)).collect();
        let offers = || moves.iter().chain(&lost).cloned().collect::<Vec<Offer>>();
        let chosen = scheduler.choose(offers(), now);
        assert_eq!(chosen, lost[..LIMITS.rebuilds + LIMITS.urgent]);
        let mut offers = offers();
        offers[0] = rebuild(1, 0);
        scheduler.choose(offers.clone(), now);
        assert_eq!(scheduler.choose(offers, now), [], "one more began");
        assert!(scheduler.active.contains_key(&moves[LIMITS.copies].job));
    }

    /// The work with the least tolerance goes first, then the work that waits longest. Work without any tolerance finds
    /// room when other work finds none, up to a bound.
    #[test]
    fn the_last_margin_overtakes() {
        let (mut scheduler, at) =
            (RepairScheduler::new(LIMITS), |seconds| Monotonic::new(Duration::from_secs(seconds)));
        let with = |extent, spare| Offer { spare, ..fill(extent) };
        scheduler.choose(Vec::new(), at(0));
        // This work is offered from time 1 on, while there is no room.
        let others: Vec<Offer> = (100..100 + LIMITS.fills as u128).map(fill).collect();
        let mut offers = others.clone();
        offers.push(with(9, 2));
        assert_eq!(scheduler.choose(offers.clone(), at(1)), others);
        offers.extend([with(1, 2), with(2, 1), with(3, 0)]);
        assert_eq!(scheduler.choose(offers.clone(), at(2)), [with(3, 0)]);
        for (done, next) in [(&others[0], with(2, 1)), (&others[1], with(9, 2)), (&others[2], with(1, 2))] {
            offers.retain(|offer| offer != done);
            scheduler.done(&done.job, None, at(3));
            // The urgent job has taken no room from the others, only its own.
            scheduler.done(&with(3, 0).job, None, at(3));
            offers.retain(|offer| offer.spare > 0);
            assert_eq!(scheduler.choose(offers.clone(), at(3)), [next]);
        }
        let urgent: Vec<Offer> = (200..220).map(|extent| with(extent, 0)).collect();
        offers.extend(urgent.clone());
        assert_eq!(scheduler.choose(offers, at(4)), urgent[..LIMITS.urgent]);
    }

    const FAILED: Option<ErrorCode> = Some(ErrorCode::Unavailable);

    /// Lack of room is known by disk and group while work keeps failing for it. That ends when the work succeeds, fails
    /// for another reason, or is no longer offered.
    #[test]
    fn lack_of_room_is_known() {
        let (mut scheduler, job, now) = (RepairScheduler::new(LIMITS), fill(1).job, Monotonic::default());
        let full = Some(ErrorCode::DiskFull);
        let place = BTreeSet::from([(DiskId(1), GroupId(1))]);
        for failures in 1..=5 {
            assert_eq!(scheduler.without_room().is_empty(), failures <= 3);
            scheduler.done(&job, full, now);
        }
        assert_eq!(scheduler.without_room(), place);
        scheduler.done(&job, FAILED, now);
        assert!(scheduler.without_room().is_empty());
        scheduler.done(&job, full, now);
        assert_eq!(scheduler.without_room(), place);
        scheduler.choose(vec![fill(2)], now);
        assert!(scheduler.without_room().is_empty());
        assert_eq!(scheduler.done(&job, full, now), 8, "other work has only displaced the job");
        scheduler.choose(Vec::new(), now);
        for failures in 1..=3 {
            assert_eq!(scheduler.done(&job, full, now), failures);
        }
        scheduler.done(&job, None, now);
        assert!(scheduler.without_room().is_empty());
    }

    /// A drop needs no other disk, even if its own has no room for the record of the deletion.
    #[test]
    fn drops_move_no_slot() {
        let mut scheduler = RepairScheduler::new(LIMITS);
        let (disk, group, slot) = (DiskId(1), GroupId(1), SlotIndex(0));
        let job = Job::Drop { disk, group, slot, extent: None, epoch: Epoch(1) };
        for failures in 1..=5 {
            assert_eq!(scheduler.done(&job, Some(ErrorCode::DiskFull), Monotonic::default()), failures);
        }
        assert!(scheduler.without_room().is_empty());
    }

    /// A job that fails waits longer each time, the others go on, and a success resets the back-off.
    #[test]
    fn failures_wait() {
        let mut scheduler = RepairScheduler::new(LIMITS);
        let at = |seconds| Monotonic::new(Duration::from_secs(seconds));
        let job = fill(1).job;
        assert_eq!(scheduler.choose(vec![fill(1)], at(0)), [fill(1)]);
        assert_eq!(scheduler.done(&job, FAILED, at(0)), 1);
        assert_eq!(scheduler.choose(vec![fill(1), fill(2)], at(0)), [fill(2)]);
        assert_eq!(scheduler.choose(vec![fill(1)], at(1)), [fill(1)]);
        assert_eq!(scheduler.done(&job, FAILED, at(1)), 2);
        assert!(scheduler.choose(vec![fill(1)], at(2)).is_empty());
        assert_eq!(scheduler.choose(vec![fill(1)], at(3)), [fill(1)]);
        scheduler.done(&job, None, at(3));
        assert_eq!(scheduler.choose(vec![fill(1)], at(3)), [fill(1)]);
        // A job that is held back meanwhile is kept.
        scheduler.done(&job, FAILED, at(3));
        let held_back = wire::WaitingWork { disk: 1, group: 1, extent: ExtentId(1).to_wire() };
        assert_eq!(scheduler.waiting(at(3)), [held_back]);
        assert!(scheduler.choose(vec![fill(3)], at(3)) == [fill(3)] && scheduler.waiting(at(4)).is_empty());
        assert_eq!(scheduler.choose(vec![fill(1)], at(4)), [fill(1)]);
        // A job that is no longer offered is forgotten.
        scheduler.done(&job, FAILED, at(3));
        scheduler.choose(Vec::new(), at(3));
        assert!(scheduler.retries.is_empty() && scheduler.active.contains_key(&fill(2).job));
    }

    /// A page has one job, and the first five jobs fail after three seconds each. The sixth still gets its turn.
    #[test]
    fn failing_jobs_do_not_hide_later_ones() {
        let mut scheduler = RepairScheduler::new(LIMITS);
        let at = |round: u64| Monotonic::new(Duration::from_secs(3 * round));
        let is_reached = (0..40).any(|round| {
            scheduler.waiting(at(round));
            let first = (1..).map(fill).find(|offer| !scheduler.held_back.contains(&offer.job));
            let chosen = scheduler.choose(Vec::from_iter(first), at(round));
            scheduler.done(&chosen[0].job, FAILED, at(round + 1));
            chosen == [fill(6)]
        });
        assert!(is_reached);
    }

    /// Valid work is parsed with the disk that it is for. Work that is not valid is left out, and the rest remains.
    #[test]
    fn replies_are_parsed() {
        let extent = ExtentId(5);
        let good = wire::FillExtent {
            placement: Some(placement(4)),
            extent: extent.to_wire(),
            slot: 1,
            ..Default::default()
        };
        let bad = [
            wire::FillExtent { slot: 3, ..good.clone() },
            wire::FillExtent { placement: None, ..good.clone() },
            wire::FillExtent { extent: Vec::new().into(), ..good.clone() },
        ];
        let reply = wire::TakeWorkReply {
            drops: vec![wire::DropExtent { group: 7, disk: 9, slot: 99, ..Default::default() }],
            fills: bad.into_iter().chain([good]).collect(),
            rebuilds: vec![wire::RebuildSlot { placement: Some(placement(4)), slot: 2 }],
        };
        let jobs: Vec<Job> = parse(reply).into_iter().map(|offer| offer.job).collect();
        let group = GroupId(7);
        assert_eq!(
            jobs,
            [
                Job::Fill { disk: DiskId(12), group, slot: SlotIndex(1), extent },
                Job::Rebuild { disk: DiskId(13), group, slot: SlotIndex(2), since: Epoch(1) },
            ]
        );
    }
}
