//! Invented commands about the existing nodes, disks, groups and tasks.

use meta::state::MetaState;
use proto::{CommandId, Timestamp, wire};
use simhost::Stream;
use wire::command::Action;

/// The number of the last kind of task.
const KINDS: u64 = 6;
/// The number of the last state of a task.
const STATES: u64 = 5;
/// The number of the last health.
const HEALTHS: u64 = 3;

/// A random element; 0 if there are none.
fn any<T: Clone + Default>(all: impl Iterator<Item = T>, draws: &Stream) -> T {
    draws.pick(&all.collect::<Vec<_>>()).cloned().unwrap_or_default()
}

/// A command that may be valid.
pub(super) fn command(machine: &MetaState, now: Timestamp, draws: &Stream) -> wire::Command {
    let map = machine.map();
    let disk = || any(map.disks().keys().map(|disk| disk.0), draws);
    let node = || any(map.nodes().keys().map(|node| node.0), draws);
    let task = || any(machine.task_rows().all().map(|task| task.id), draws);
    let command_id = CommandId::new(now, draws.u128()).to_wire();
    let reason = ["", "worn out"][draws.index(2)].to_owned();
    let action = match draws.below(12) {
        0..=2 => Action::BeginTask(begin(node(), disk(), [0, disk()][draws.index(2)], command_id, draws)),
        3 => Action::SetTask(wire::SetTask {
            id: task(),
            state: number(draws.below(STATES + 1)),
            limit_bytes_per_s: draws.chance(300_000).then(|| draws.below(1 << 20)),
            command_id,
        }),
        4 => Action::EndTask(wire::EndTask { id: task(), state: number(draws.below(STATES + 1)), reason }),
        5 => Action::FailDisk(wire::FailDisk { disk: disk(), reason }),
        6 => {
            let (node, disk) = if draws.chance(500_000) { (node(), 0) } else { (0, disk()) };
            Action::Undrain(wire::Undrain { node, disk, command_id })
        }
        7 => Action::ForgetNode(wire::ForgetNode { node: node(), command_id }),
        8 => Action::ForgetLeftovers(wire::ForgetLeftovers { disk: disk() }),
        9 => Action::SetHealth(health(machine, node(), disk(), draws)),
        10 => Action::MoveSlot(movement(machine, disk(), task(), draws)),
        _ => Action::RegisterNode(registration(machine, node(), draws)),
    };
    wire::Command { proposed_ms: now.as_millis(), action: Some(action), ..Default::default() }
}

fn number(value: u64) -> i32 {
    i32::try_from(value).unwrap_or_default()
}

fn begin(node: u32, disk: u32, to_disk: u32, command_id: bytes::Bytes, draws: &Stream) -> wire::BeginTask {
    let kind = number(draws.between(1, KINDS));
    let (node, disk) = match wire::TaskKind::try_from(kind).unwrap_or_default() {
        wire::TaskKind::DrainNode => (node, 0),
        wire::TaskKind::Rebalance => (0, 0),
        _ => (0, disk),
    };
    wire::BeginTask { kind, node, disk, to_disk, command_id, ..Default::default() }
}

fn health(machine: &MetaState, node: u32, disk: u32, draws: &Stream) -> wire::SetHealth {
    let drawn = || number(draws.between(1, HEALTHS));
    let known = machine.map().nodes().get(&proto::NodeId(node));
    let incarnation = known.map(|node| node.incarnation.0).unwrap_or_default();
    wire::SetHealth {
        nodes: vec![wire::NodeHealth { node, incarnation, health: drawn() }],
        disks: vec![wire::DiskHealth { disk, health: drawn(), reason: String::new() }],
    }
}

fn movement(machine: &MetaState, to_disk: u32, task: u32, draws: &Stream) -> wire::MoveSlot {
    let group = any(machine.map().groups().values().map(Some), draws);
    let (group, epoch, slots) =
        group.map_or((0, 0, 0), |group| (group.id.0, group.epoch.0, group.slots.len()));
    wire::MoveSlot {
        group,
        slot: u32::try_from(draws.index(slots)).unwrap_or_default(),
        epoch,
        to_disk,
        task,
    }
}

/// A node that starts again, perhaps in another rack, without one of its disks, or with one of another node.
fn registration(machine: &MetaState, node: u32, draws: &Stream) -> wire::RegisterNode {
    let map = machine.map();
    let Some(known) = map.nodes().get(&proto::NodeId(node)) else { return wire::RegisterNode::default() };
    let any_node = || any(map.nodes().values().map(Some), draws).unwrap_or(known);
    let other = any_node();
    let mut disks: Vec<_> = map.disks_of(known.id).collect();
    match draws.below(4) {
        0 => drop(disks.pop()),
        1 => disks.extend(map.disks_of(other.id).take(usize::from(other.id != known.id))),
        _ => {}
    }
    let report = |disk: &placement::Disk| wire::DiskReport {
        uuid: disk.uuid.to_wire(),
        name: disk.name.to_string(),
        capacity_bytes: disk.capacity_bytes,
        ..Default::default()
    };
    wire::RegisterNode {
        takes_refusals: false,
        node,
        incarnation: known.incarnation.0.saturating_add(1),
        site: any_node().site.to_string(),
        rack: other.rack.to_string(),
        address: known.address.clone(),
        disks: disks.into_iter().map(report).collect(),
    }
}
