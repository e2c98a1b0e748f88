//! The rehearsal: a cluster of 290 disks loses a disk, a node or a rack on a busy evening, gets a new node, or is recoded.
//!
//! The daemons are the production code with its default settings, on disks and ports of limited speed. No simulator can move
//! 9 TB, so the model differs from the cluster in three ways:
//!
//! - Each byte stands for [`SCALE`] bytes. Shards, objects, bandwidths, limits and budgets are all that much smaller, so each shard
//!   takes its real time.
//! - Only the groups that the event concerns are filled, and only with enough objects to measure the steady rate of the repair.
//!   The time for the real volume is calculated from that rate. For a node and a rack the profile has fewer groups, so that each
//!   slot is still large; the leader rebuilds only a few hundred slots at a time in any case.
//! - Disks are out after [`OUT_AFTER`]. The result counts the default time instead.

mod fill;
mod findings;
mod steady_load;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::wire::{self, TaskKind};
use proto::{DiskId, NodeId};
use simhost::{Death, DiskDevice, TraceOutput, World, WorldOptions};

use crate::world::cluster::{Cluster, NodeHost, PROFILE};
use crate::world::plan::{NodePlan, Plan};
use crate::world::{logs, oracle};
pub use findings::{Findings, Latencies};
use steady_load::SteadyLoad;

/// The bytes for which one simulated byte stands: shards of 64 KiB stand for those of 1 MiB.
pub const SCALE: u64 = 16;
/// The mean object of the rehearsed cluster has 18 MB.
const OBJECT_BYTES: u64 = 18_000_000 / SCALE;
/// The objects of the rehearsed cluster.
const DATA_BYTES: u64 = 1_800_000_000_000_000;
/// The shards on each disk of the rehearsed cluster: 1.8 PB in `rs-4-2` on 290 disks.
const STORED_BYTES_OF_DISK: u64 = 9_300_000_000_000;
/// A port of 10 Gbit/s.
const PORT_BYTES_PER_S: u64 = 1_250_000_000 / SCALE;
/// The uplink of a rack has 25 Gbit/s.
const UPLINK_BYTES_PER_S: u64 = 3_125_000_000 / SCALE;
/// The simulated capacity of a disk. A disk that dies has a shard of each stripe.
const DISK_BYTES: u64 = 4 << 30;
const OUT_AFTER: Duration = Duration::from_secs(20);
/// How long clients are observed before the event.
const CALM: Duration = Duration::from_secs(15);
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The longest rehearsal, in virtual time.
const TIME_LIMIT: Duration = Duration::from_hours(1);

/// What happens to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Event {
    /// A disk dies.
    Disk,
    /// A disk dies while a new disk is still empty.
    DiskBesideEmpty,
    /// A node loses its power for good.
    Node,
    /// A rack loses its power for good. An operator drains its nodes, since the cluster takes that for an outage.
    Rack,
    /// A node is added, and an operator begins a rebalance.
    Growth,
    /// An operator recodes all data to 14 + 4. The bytes are those of objects, and not of shards.
    Recode,
}

impl Event {
    /// Whether an operator begins the work, and nothing has failed.
    fn is_task(self) -> bool {
        matches!(self, Self::Growth | Self::Recode)
    }
}

/// The parameters of a rehearsal.
#[derive(Clone, Debug)]
pub struct Rehearsal {
    /// What happens.
    pub event: Event,
    /// The cluster.
    pub plan: Plan,
    /// The objects in the groups that the event concerns.
    pub objects: u64,
    /// The puts of the evening in a second. There are three times as many gets.
    pub puts_per_s: u32,
}

impl Rehearsal {
    /// The rehearsed cluster: 6 racks of 4 nodes, with 290 disks in all.
    pub fn of_290_disks(event: Event, objects: u64, seed: u64) -> Self {
        let mut plan = Plan::bench(seed);
        let node = |disks| NodePlan { disks: vec![DISK_BYTES; disks] };
        plan.racks = (0..6)
            .map(|rack| vec![node(12), node(12), node(12), node(12 + usize::from(rack >= 4))])
            .collect();
        plan.profile.slots_per_disk = match event {
            Event::Disk | Event::DiskBesideEmpty => placement::SLOTS_PER_DISK,
            Event::Node => 30,
            Event::Rack | Event::Growth | Event::Recode => 8,
        };
        let tunables = &mut plan.tunables;
        (tunables.scale, tunables.out_after, tunables.run_shards) = (Some(SCALE), OUT_AFTER, 5);
        Self { event, plan, objects, puts_per_s: 10 }
    }
}

/// Plays the event, and measures the repair and the clients.
///
/// # Errors
///
/// A description of the step that failed or did not end.
pub fn rehearse(rehearsal: &Rehearsal, story: TraceOutput) -> Result<Findings, String> {
    let plan = rehearsal.plan.clone();
    let world = World::new(WorldOptions { schedule: plan.schedule, story, ..WorldOptions::new(plan.seed) });
    let _logs = logs::into_world(&world);
    let cluster = Cluster::build(&world, plan);
    let ended = world.run(TIME_LIMIT, play(&cluster, rehearsal));
    world.end_of_days();
    ended.map_err(|stuck| format!("it did not end: {stuck:?}"))?
}

async fn play(cluster: &Arc<Cluster>, rehearsal: &Rehearsal) -> Result<Findings, String> {
    let (world, event) = (&cluster.world, rehearsal.event);
    cluster.nodes().iter().flat_map(|node| devices(node)).for_each(|disk| disk.make_sparse());
    cluster.found().await?;
    let lost = lost_disks(cluster, event)?;
    fill::groups_on(cluster, &lost, rehearsal.objects).await?;
    let load = SteadyLoad::prepare(cluster, rehearsal.puts_per_s).await?;
    cluster.nodes().iter().for_each(|node| limit_speed(node));
    if event == Event::DiskBesideEmpty {
        add_node(cluster, &NodePlan { disks: vec![DISK_BYTES] }).await?;
    }
    load.begin();
    world.sleep(CALM).await;

    let began = world.now();
    strike(cluster, event).await?;
    let (bytes, curve) = follow(cluster, event).await?;
    let rate =
        |percent| findings::rate(&curve, bytes * SCALE, percent).ok_or("nothing was repaired or moved");
    let (working, ended) =
        (curve.iter().find(|(_, made)| *made > curve[0].1).map_or(began, |(at, _)| *at), world.now());
    let [before, waiting, working] = load.end([Duration::ZERO..began, began..working, working..ended]).await;
    let nodes = cluster.nodes();
    let real_bytes = match event {
        Event::Growth => {
            let disks = nodes.iter().map(|node| node.disks.len() as u64).sum::<u64>();
            let new = nodes.last().map_or(0, |node| node.disks.len() as u64);
            STORED_BYTES_OF_DISK * (disks - new) / disks * new
        }
        Event::Recode => DATA_BYTES,
        _ => STORED_BYTES_OF_DISK * lost.len() as u64,
    };
    Ok(Findings {
        event,
        measured_bytes: bytes * SCALE,
        bytes_per_s: rate(findings::STEADY_PERCENT)?,
        mean_bytes_per_s: rate(findings::ALL_PERCENT)?,
        real_bytes,
        before,
        waiting,
        working,
    })
}

fn devices(node: &NodeHost) -> impl Iterator<Item = DiskDevice> {
    node.disks.iter().filter_map(|path| node.process.host().disk(path))
}

fn limit_speed(node: &NodeHost) {
    let host = node.process.host();
    host.world().network().set_bandwidth(host.id(), PORT_BYTES_PER_S);
    host.world().network().set_rack(host.id(), node.rack, UPLINK_BYTES_PER_S);
    devices(node).for_each(|disk| disk.make_hard_disk(SCALE));
}

async fn add_node(cluster: &Cluster, plan: &NodePlan) -> Result<(), String> {
    let node = cluster.add_node(1, plan);
    devices(&node).for_each(|disk| disk.make_sparse());
    limit_speed(&node);
    cluster.wait_for_nodes(&cluster.admin().await.map_err(text)?).await.map(drop)
}

/// The nodes that the event strikes.
fn victims(cluster: &Cluster, event: Event) -> Vec<Arc<NodeHost>> {
    let is_struck = |node: &Arc<NodeHost>| match event {
        Event::Disk | Event::DiskBesideEmpty | Event::Node => node.id == NodeId(1),
        Event::Rack => node.rack == 1,
        Event::Growth | Event::Recode => false,
    };
    cluster.nodes().into_iter().filter(is_struck).collect()
}

fn lost_disks(cluster: &Cluster, event: Event) -> Result<BTreeSet<DiskId>, String> {
    let metadata = oracle::metadata(cluster)?;
    let disks = victims(cluster, event).into_iter().flat_map(|node| metadata.machine.map().disks_of(node.id));
    Ok(disks
        .filter(|disk| matches!(event, Event::Node | Event::Rack) || disk.name.as_str() == "disk-0")
        .map(|disk| disk.id)
        .collect())
}

async fn strike(cluster: &Cluster, event: Event) -> Result<(), String> {
    let admin = cluster.admin().await.map_err(text)?;
    let begin = |kind: TaskKind, node: NodeId| {
        admin.begin_task(wire::BeginTask { kind: kind.into(), node: node.0, ..Default::default() })
    };
    let victims = victims(cluster, event);
    match event {
        Event::Disk | Event::DiskBesideEmpty => {
            victims.iter().flat_map(|node| devices(node)).take(1).for_each(|disk| disk.set_gone(true))
        }
        Event::Node | Event::Rack => {
            victims.iter().for_each(|node| node.process.kill(Death::Power, TIME_LIMIT))
        }
        Event::Recode => {
            let to = super::recode::OTHER.to_owned();
            admin
                .create_profile(wire::CreateProfile { name: to.clone(), k: 14, m: 4, ..cluster.profile() })
                .await
                .map_err(text)?;
            let order = wire::Recode { from: PROFILE.into(), to, ..Default::default() };
            admin.request_change(wire::change_request::Change::Recode(order)).await.map_err(text)?;
        }
        Event::Growth => {
            add_node(cluster, &cluster.plan.racks[0][0]).await?;
            begin(TaskKind::Rebalance, NodeId(0)).await.map_err(text)?;
        }
    }
    if event == Event::Rack {
        cluster.world.sleep(cluster.plan.tunables.down_after + OUT_AFTER).await;
        for node in victims {
            begin(TaskKind::DrainNode, node.id).await.map_err(text)?;
        }
    }
    Ok(())
}

/// Waits until the work is done. Returns the bytes of the slots that were rebuilt, and the bytes that repairs had written at each
/// time.
async fn follow(cluster: &Cluster, event: Event) -> Result<(u64, Vec<(Duration, u64)>), String> {
    let admin = cluster.admin().await.map_err(text)?;
    let disks: Vec<DiskDevice> = cluster.nodes().iter().flat_map(|node| devices(node)).collect();
    let (mut bytes, mut curve) = (0, Vec::new());
    loop {
        // The status costs much more than the counters.
        for _ in 0..4 {
            curve.push((cluster.world.now(), disks.iter().map(|disk| disk.counters().patient_bytes).sum()));
            cluster.world.sleep(LOOK_EVERY).await;
        }
        if event.is_task() {
            let mut listed = admin.tasks().await.map_err(text)?;
            let task = listed.tasks.pop().ok_or("there is no task")?;
            // A recoding has copied everything when it waits for a backup.
            if task.state() != wire::TaskState::Running
                || listed.paces.iter().any(|pace| pace.stuck.contains("backup"))
            {
                return Ok((task.bytes_done, curve));
            }
        } else {
            let status = admin.status().await.map_err(text)?;
            bytes = status.bytes_away.max(bytes);
            if bytes > 0 && status.bytes_away + status.bytes_rebuilding + status.extents_incomplete == 0 {
                return Ok((bytes, curve));
            }
        }
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
