//! A few faults and orders that meet in one group, and then last.
//!
//! The faults of a storm strike anywhere, and end within seconds. So they seldom meet, and the cluster is never asked to do its
//! work *despite* them. The steps of an episode aim at the disks of one group, and most of them last until the episode ends.

use std::sync::Arc;
use std::time::Duration;

use meta::state::leftover_disks;
use placement::{AdminState, Slot, SlotState};
use proto::wire::can_stop::Daemons;
use proto::wire::{TaskKind, TaskState};
use proto::{DiskId, GroupId, NodeId, StripeIndex, wire};
use simhost::{Death, Stream};

use super::dispatch::inject;
use super::fault::{Fault, Outcome};
use super::{active, calm, damage, late, losses, moves, victims};
use crate::world::active_fault::{ActiveFault, DiskAt};
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Metadata, shard_name};
use crate::world::process::{Process, lock};
use crate::world::verdict::Checked;

/// Longer than any episode.
const WHOLE_EPISODE: Duration = Duration::from_hours(24);
/// A new task has begun its first moves after this time.
const FIRST_MOVES: Duration = Duration::from_millis(700);
/// Under this limit, the work on a slot takes seconds, so that the next steps meet it.
const SLOW_BYTES_PER_S: u64 = 20_000;
/// How often a step aims at a disk of a slot that is rebuilding, if there is one, in a million.
const MOVING_PPM: u32 = 600_000;

/// One step of an episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    DiskAway,
    DiskLost,
    DiskFull,
    NodeOff,
    Maintenance,
    VoterOff,
    /// Several shards of the group rot on one disk.
    Rot,
    /// The same on a disk that has no room for their repair.
    RotOnFullDisk,
    Move,
    /// A slot moves, and its new disk is full.
    MoveToFullDisk,
    Drain,
    /// Operators mark a disk as failed. They prefer one that is absent.
    GiveUp,
    Rebalance,
    /// Operators pause each task that moves slots.
    Pause,
    /// Operators limit the rates of repairs and moves, until the last step.
    SlowDown,
    /// A client writes shards, and commits nothing.
    Orphan,
    /// All leases end.
    Leap,
    /// A fault of the storm, which ends by itself.
    Passing(FaultClass),
}

/// The effects of the steps so far.
pub(crate) struct Episode<'a> {
    cluster: &'a Arc<Cluster>,
    group: GroupId,
    /// The numbers of the lasting faults.
    faults: Vec<u64>,
    stopped: Vec<Process>,
    in_maintenance: Vec<NodeId>,
    away: Vec<DiskId>,
}

impl Step {
    /// The class under which a report counts the step.
    pub(crate) fn class(self) -> FaultClass {
        match self {
            Self::DiskAway => FaultClass::DiskAway,
            Self::DiskLost => FaultClass::DiskLost,
            Self::DiskFull | Self::MoveToFullDisk => FaultClass::DiskFull,
            Self::NodeOff | Self::VoterOff => FaultClass::PowerMachine,
            Self::Maintenance => FaultClass::Maintenance,
            Self::Rot | Self::RotOnFullDisk => FaultClass::Damage,
            Self::Move => FaultClass::MoveSlots,
            Self::Drain => FaultClass::Drain,
            Self::GiveUp => FaultClass::FailDisk,
            Self::Rebalance => FaultClass::Rebalance,
            Self::Pause | Self::SlowDown => FaultClass::SetTask,
            Self::Orphan => FaultClass::ClientVanishes,
            Self::Leap => FaultClass::ClockJump,
            Self::Passing(class) => class,
        }
    }
}

impl<'a> Episode<'a> {
    /// Begins an episode that aims at this group.
    pub(crate) fn new(cluster: &'a Arc<Cluster>, group: GroupId) -> Self {
        active::apply_normal_delays(cluster);
        Self {
            cluster,
            group,
            faults: Vec::new(),
            stopped: Vec::new(),
            in_maintenance: Vec::new(),
            away: Vec::new(),
        }
    }

    /// Takes a step as the fault with this number. The cluster may refuse an order, and the fault budget a loss.
    pub(crate) async fn take(&mut self, number: u64, step: Step, draws: Stream) {
        let fault = Fault { cluster: self.cluster, number, class: step.class(), draws };
        if let Step::Passing(_) = step {
            return inject(&fault);
        }
        if let Err(error) = self.perform(&fault, step).await {
            self.cluster.world.tell(None, || format!("step {number} {step:?} has failed: {error}"));
        }
    }

    async fn perform(&mut self, fault: &Fault<'_>, step: Step) -> Checked {
        let cluster = self.cluster;
        let latest = oracle::metadata(cluster)?;
        let mut disks = self.present_disks(&latest)?;
        let moving = moving_disks(&latest);
        if fault.draws.chance(MOVING_PPM) && moving.iter().any(|disk| self.is_present(&latest, *disk)) {
            disks = Vec::from_iter(moving.into_iter().filter(|disk| self.is_present(&latest, *disk)));
        }
        let disk = fault.pick(&disks).ok_or("the group has no disk left")?;
        let at = DiskAt::of(cluster, &latest, disk).ok_or("the disk has no machine")?;
        if step != Step::DiskLost {
            fault.hits(None, || format!("{step:?}, with disk {disk} of group {}", self.group));
        }
        match step {
            Step::DiskAway => {
                self.away.push(disk);
                self.begin(fault, ActiveFault::DiskAway(at));
            }
            Step::DiskLost => {
                if let Outcome::Refused(reason) = losses::lose(fault, at) {
                    return Err(reason.into());
                }
            }
            Step::DiskFull => self.begin(fault, ActiveFault::DiskLimited(at)),
            Step::NodeOff => self.stop_node(at.node),
            Step::Maintenance => {
                let daemons = Daemons::Node(at.node.0);
                cluster
                    .admin()
                    .await?
                    .start_maintenance(daemons, WHOLE_EPISODE / 2, "a new fan", true)
                    .await?;
                self.in_maintenance.push(at.node);
                self.stop_node(at.node);
            }
            Step::VoterOff => self.stop_voter(fault),
            Step::Rot => self.rot(fault, &latest, disk).await,
            Step::RotOnFullDisk => {
                self.begin(fault, ActiveFault::DiskLimited(at));
                self.rot(fault, &latest, disk).await;
            }
            Step::Move => moves::move_one(cluster, &fault.draws, self.group).await,
            Step::MoveToFullDisk => {
                moves::move_one(cluster, &fault.draws, self.group).await;
                self.fill_new_disk(fault)?;
            }
            Step::Drain => {
                begin_task(cluster, TaskKind::DrainDisk, disk).await?;
                cluster.world.sleep(FIRST_MOVES).await;
            }
            Step::GiveUp => {
                begin_task(cluster, TaskKind::FailDisk, self.away.last().copied().unwrap_or(disk)).await?
            }
            Step::Rebalance => begin_task(cluster, TaskKind::Rebalance, DiskId(0)).await?,
            Step::Pause => set_tasks(cluster, TaskState::Paused).await?,
            Step::SlowDown => {
                let rate = Some(SLOW_BYTES_PER_S);
                let limits = wire::NodeLimits {
                    repair_bytes_per_s: rate,
                    move_bytes_per_s: rate,
                    link_bytes_per_s: None,
                };
                cluster.admin().await?.set_node_limits(Some(limits)).await?;
            }
            Step::Orphan => late::leave_orphan(cluster, &fault.draws).await,
            Step::Leap => end_leases(cluster, &latest),
            Step::Passing(_) => {}
        }
        Ok(())
    }

    /// The disks that have or had a slot of the group, and are in their machines.
    fn present_disks(&self, latest: &Metadata) -> Checked<Vec<DiskId>> {
        let group = latest.machine.map().groups().get(&self.group).ok_or("the group is gone")?;
        let mut disks = Vec::from_iter(group.slots.iter().flat_map(Slot::disks));
        disks.extend(leftover_disks(&latest.rows.kv, self.group)?);
        disks.retain(|disk| self.is_present(latest, *disk));
        Ok(disks)
    }

    fn is_present(&self, latest: &Metadata, disk: DiskId) -> bool {
        latest.disk_uuid(disk).is_some_and(|uuid| oracle::disks(self.cluster).by_uuid.contains_key(&uuid))
    }

    fn begin(&mut self, fault: &Fault<'_>, effect: ActiveFault) {
        active::begin(self.cluster, fault.number, vec![effect]);
        self.faults.push(fault.number);
    }

    fn stop(&mut self, process: &Process) {
        process.kill(Death::Process, WHOLE_EPISODE);
        self.stopped.push(process.clone());
    }

    fn stop_node(&mut self, id: NodeId) {
        if let Some(node) = self.cluster.nodes().iter().find(|node| node.id == id) {
            self.stop(&node.process);
        }
    }

    /// A majority stays.
    fn stop_voter(&mut self, fault: &Fault<'_>) {
        let metas = victims::metas(self.cluster);
        if metas.len() >= 3
            && metas.iter().all(|meta| meta.process.host().is_alive())
            && let Some(meta) = fault.pick(&metas)
        {
            self.stop(&meta.process);
        }
    }

    fn fill_new_disk(&mut self, fault: &Fault<'_>) -> Checked {
        let latest = oracle::metadata(self.cluster)?;
        let group = latest.machine.map().groups().get(&self.group).ok_or("the group is gone")?;
        let slot = group.slots.iter().find(|slot| slot.state != SlotState::Whole).ok_or("no slot moves")?;
        let at = DiskAt::of(self.cluster, &latest, slot.disk).ok_or("the disk has no machine")?;
        self.begin(fault, ActiveFault::DiskLimited(at));
        Ok(())
    }

    async fn rot(&self, fault: &Fault<'_>, latest: &Metadata, disk: DiskId) {
        let Some(uuid) = latest.disk_uuid(disk) else { return };
        let share_ppm = fault.ppm(100_000, 1_000_000);
        for extent in latest.committed().iter().filter(|extent| extent.group.id == self.group) {
            if let Some((slot, _)) = extent.group.slot_on(disk)
                && fault.draws.chance(share_ppm)
            {
                let stripe = u32::try_from(fault.draws.below(latest.stripes(extent).into())).unwrap_or(0);
                damage::rot(
                    self.cluster,
                    uuid,
                    &shard_name(self.group, extent.id, StripeIndex(stripe), slot),
                );
            }
        }
        self.reveal_damage().await;
    }

    /// Reads the damaged shards, so that their nodes notice them. These runs have no regular scrub.
    async fn reveal_damage(&self) {
        let Some(latest) = oracle::latest(self.cluster) else { return };
        let damaged = lock(&self.cluster.damage).damaged.clone();
        let present = oracle::disks(self.cluster).by_uuid;
        for (uuid, shard) in damaged {
            let disk = latest.machine.map().disks().values().find(|disk| disk.uuid == uuid);
            let is_there = present.get(&uuid).is_some_and(|disk| disk.shards.get(&shard) == Some(&false));
            let is_on =
                |id| self.cluster.nodes().iter().any(|node| node.id == id && node.process.host().is_alive());
            if let Some(disk) = disk.filter(|disk| is_there && is_on(disk.node)) {
                late::digest_of(self.cluster, disk.id, &shard).await;
            }
        }
    }

    /// Ends the steps. The cluster now has all the time that it needs, and the faults last.
    ///
    /// # Errors
    ///
    /// When an order of the operators fails.
    pub(crate) async fn hold(&self) -> Checked {
        self.cluster.admin().await?.set_node_limits(None).await?;
        self.reveal_damage().await;
        Ok(())
    }

    /// Ends the lasting faults. Operators replace the lost disks.
    pub(crate) async fn end_faults(&self) {
        let cluster = self.cluster;
        self.faults.iter().for_each(|number| active::end(cluster, *number));
        self.stopped.iter().for_each(|process| process.rest(Duration::ZERO));
        let lost = Vec::from_iter(lock(&cluster.faults.lost).disks.keys().cloned());
        for (node, path) in lost {
            losses::replace_disk(cluster, node, &path);
        }
        if !self.away.is_empty() {
            calm::restart_nodes_with_broken_disks(cluster).await;
        }
    }

    /// Operators take their orders back, so that the next episode has all disks.
    ///
    /// # Errors
    ///
    /// When an order fails.
    pub(crate) async fn end_orders(&self) -> Checked {
        let admin = self.cluster.admin().await?;
        let latest = oracle::metadata(self.cluster)?;
        for node in
            self.in_maintenance.iter().filter(|node| latest.machine.nodes_in_maintenance().contains(node))
        {
            admin.end_maintenance(Daemons::Node(node.0)).await?;
        }
        set_tasks(self.cluster, TaskState::Running).await?;
        let present = oracle::disks(self.cluster).by_uuid;
        for disk in latest.machine.map().disks().values() {
            if matches!(disk.duty, AdminState::Draining | AdminState::Failed)
                && present.contains_key(&disk.uuid)
            {
                admin.undrain_disk(disk.id).await?;
            }
        }
        Ok(())
    }
}

/// The new disks and the sources of the slots that are rebuilding.
fn moving_disks(latest: &Metadata) -> Vec<DiskId> {
    let slots = latest.machine.map().groups().values().flat_map(|group| &group.slots);
    slots.filter(|slot| slot.state != SlotState::Whole).flat_map(Slot::disks).collect()
}

fn end_leases(cluster: &Cluster, latest: &Metadata) {
    for (uuid, disk) in oracle::disks(cluster).by_uuid {
        let leased = disk.shards.keys().filter(|shard| !latest.grant_is_over(shard.extent));
        lock(&cluster.faults.written_in_time).extend(leased.map(|shard| (uuid, *shard)));
    }
    calm::leap(cluster);
}

async fn begin_task(cluster: &Cluster, kind: TaskKind, disk: DiskId) -> Checked {
    let begin = wire::BeginTask { kind: kind.into(), disk: disk.0, ..Default::default() };
    Ok(cluster.admin().await?.begin_task(begin).await.map(drop)?)
}

/// Pauses or resumes the drains and the rebalance.
async fn set_tasks(cluster: &Cluster, state: TaskState) -> Checked {
    let latest = oracle::metadata(cluster)?;
    for task in latest.machine.task_rows().active() {
        if task.recoding.is_none() && task.state() != state {
            let set = wire::SetTask { id: task.id, state: state.into(), ..Default::default() };
            cluster.admin().await?.set_task(set).await?;
        }
    }
    Ok(())
}
