//! The commands about nodes, disks and groups, and the reports of daemons. Their order is not that of any planner.

use bytes::Bytes;
use meta::state::db::tables as t;
use placement::AdminState;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::{self, Health, TaskKind, TaskState};

use super::Draw;
use crate::model::Replica;
use crate::world::cluster::PROFILE;

/// The nodes that get the first groups. One more begins without slots.
const NODES: u32 = 4;

/// Founds a cluster that is so small that all its rows can be checked after each command.
pub(crate) fn founding(draw: &Draw<'_>, level: u32) -> Vec<Action> {
    let found = action!(FoundCluster { cluster_id: vec![7_u8; 16], level });
    let nodes = (1..=NODES).map(|node| register(draw, node, node, &[node]));
    let spare = register(draw, NODES + 1, NODES + 1, &[NODES + 1, NODES + 2]);
    [found].into_iter().chain(nodes).chain([profile(draw, PROFILE), spare]).collect()
}

pub(crate) fn command(draw: &Draw<'_>, replica: &Replica) -> Action {
    let map = replica.machine.map();
    let number = |max: u32| draw.any(1..=max).unwrap_or_default();
    let node = number(NODES + 1);
    let disk = draw.any(map.disks().keys()).map_or(0, |id| id.0);
    let group = draw.any(map.groups().values()).map(wire::Group::from).unwrap_or_default();
    let id = draw.any(replica.machine.task_rows().active()).map_or(0, |task| task.id);
    let health = draw.one_of(&[Health::Up, Health::Up, Health::Suspect, Health::Down]);
    let command_id = draw.id();
    match draw.draws.below(48) {
        46 | 47 => {
            let of = wire::CanStop { daemons: Some(wire::can_stop::Daemons::Node(node)) };
            let running = draw.any(replica.machine.upkeep().maintenance.iter());
            let number = Some(draw.draws.below(3));
            match draw.draws.below(6) {
                4 => action!(SetNodeLimits {
                    changes: wire::NodeLimits {
                        repair_bytes_per_s: number,
                        move_bytes_per_s: None,
                        link_bytes_per_s: number.filter(|number| *number == 2)
                    },
                    command_id
                }),
                5 => action!(NoteDisk {
                    disk: node,
                    smart: wire::Smart { defects: number, ..Default::default() },
                    became_slow: true
                }),
                3 => action!(ClearDisk { disk: node, command_id }),
                0 => action!(EndMaintenance { of, command_id }),
                1 => action!(ExpireMaintenance {
                    node: running.map_or(node, |row| row.node),
                    until_ms: running.map_or(0, |row| row.until_ms)
                }),
                _ => action!(StartMaintenance { of, duration_ms: draw.draws.below(3) * 1000, command_id }),
            }
        }
        40 => action!(SetProfile {
            name: "other",
            failure_domain: draw.one_of(&[wire::Domain::Node, wire::Domain::Rack]),
            command_id
        }),
        41 | 42 => action!(DeleteProfile { name: "other", command_id }),
        43 | 44 => {
            let (tenant, bucket) =
                draw.any(draw.state.buckets.keys()).map(|id| draw.state.names(*id)).unwrap_or_default();
            action!(SetBucketProfile {
                tenant,
                bucket,
                profile: draw.one_of(&[PROFILE, "other"]),
                command_id
            })
        }
        45 => profile(draw, "other"),
        0..3 => register(draw, node, number(NODES + 1), &[node, number(2 * NODES)][..draw.draws.index(3)]),
        3 => profile(draw, draw.one_of(&[PROFILE, "other"])),
        4 => action!(FormSubstitutes { profile: group.profile, groups: number(3) }),
        5 => action!(GrowProfile { profile: group.profile }),
        6 => action!(SetHealth { disks: vec![message!(DiskHealth { disk, health })] }),
        7 => {
            let incarnation = map.nodes().get(&proto::NodeId(node)).map_or(0, |it| it.incarnation.0);
            action!(SetHealth { nodes: vec![message!(NodeHealth { node, incarnation, health })] })
        }
        8..14 => action!(MoveSlot {
            group: group.id,
            epoch: group.epoch,
            slot: number(3) - 1,
            to_disk: disk,
            task: id
        }),
        14 => action!(FailDisk { disk }),
        15..17 | 32..35 => retire(draw, replica, disk),
        17..19 => {
            action!(BeginTask { kind: draw.one_of(&[TaskKind::Rebalance, TaskKind::Scrub]), command_id })
        }
        19..21 => {
            let kind = draw.one_of(&[TaskKind::DrainDisk, TaskKind::FailDisk, TaskKind::ReplaceDisk]);
            action!(BeginTask { kind, disk, command_id })
        }
        21..23 => {
            let scrub = replica.machine.task_rows().active().find(|task| task.kind() == TaskKind::Scrub);
            action!(NoteScrub {
                id: scrub.map_or(id, |task| task.id),
                slots_done: number(9),
                bytes_done: number(9)
            })
        }
        23..27 => {
            action!(EndTask { id, state: if draw.chance(80) { TaskState::Done } else { TaskState::Failed } })
        }
        27..29 => {
            let is_empty = |id: &&proto::NodeId| map.disks_of(**id).all(|it| it.duty == AdminState::Retired);
            let empty = draw.any(map.nodes().keys().filter(is_empty));
            action!(ForgetNode { node: empty.map_or(node, |id| id.0), command_id })
        }
        29 => action!(NoteBackup { is_drill: draw.chance(50) }),
        30 if draw.state.level >= 5 && draw.chance(75) => traffic(draw),
        30 => action!(NoteKeyUse {
            uses: vec![message!(KeyUse { id: draw.key_id(), time_ms: draw.past_ms() })]
        }),
        31 => {
            let holder = draw.any(draw.certificates.iter().cloned());
            let count =
                message!(CallCount { holder, call: "status", is_forbidden: draw.chance(50), count: 1_u64 });
            action!(NoteCalls { counts: vec![count], alarm: draw.one_of(&["", "has met a forgery"]) })
        }
        _ => Action::ReportWork(report(draw, replica, group.id, disk).unwrap_or_default()),
    }
}

/// A report of a gateway, which is often a repeat. Its bytes may exceed a limit, or raise the alarm.
fn traffic(draw: &Draw<'_>) -> Action {
    let id = draw.key_id();
    let tenant = draw.state.keys.get(id).map_or("lille", |key| &key.tenant);
    let read_bytes = draw.one_of(&[0_u64, 600, 2 << 30]);
    let traffic = message!(Traffic { reads: 1_u64, read_bytes, refusals: u64::from(draw.chance(20)) });
    let address = draw.one_of(&["", "192.0.2.7", "2001:db8::7"]);
    let entry =
        message!(TrafficEntry { tenant, actor: wire::Actor::of_key(id), bucket: "files", address, traffic });
    let sequence = draw.one_of(&[1, draw.now_ms]);
    action!(NoteTraffic { reporter: "gateway/guests", instance: 1_u64, sequence, entries: vec![entry] })
}

/// The next step towards the end of a disk without slots.
fn retire(draw: &Draw<'_>, replica: &Replica, any_disk: u32) -> Action {
    let map = replica.machine.map();
    let Some(disk) = draw.any(map.disks().values().filter(|it| map.groups_on(it.id).next().is_none())) else {
        return action!(ForgetLeftovers { disk: any_disk });
    };
    match replica.machine.tasks().of_disk(disk.id) {
        Some(task) => action!(EndTask { id: task.id.0, state: TaskState::Done }),
        None if disk.duty == AdminState::Retired => action!(ForgetLeftovers { disk: disk.id.0 }),
        None => action!(BeginTask { kind: TaskKind::ReplaceDisk, disk: disk.id.0, command_id: draw.id() }),
    }
}

/// A disk may come from another node.
fn register(draw: &Draw<'_>, node: u32, rack: u32, disks: &[u32]) -> Action {
    let report = |(place, disk): (usize, &u32)| {
        let uuid = u128::from(*disk).to_be_bytes().to_vec();
        message!(DiskReport { uuid, name: format!("d{place}"), capacity_bytes: 1_u64 << 40 })
    };
    action!(RegisterNode {
        node,
        incarnation: draw.now_ms,
        site: "site",
        rack: format!("rack-{rack}"),
        address: format!("node-{node}:7000"),
        disks: Vec::from_iter(disks.iter().enumerate().map(report)),
    })
}

pub(crate) fn profile(draw: &Draw<'_>, name: &str) -> Action {
    action!(CreateProfile {
        name,
        k: 2_u32,
        m: 1_u32,
        shard_bytes: 1_u32 << 16,
        failure_domain: if name == PROFILE { wire::Domain::Rack } else { wire::Domain::Disk },
        min_durable: 2_u32,
        slots_per_disk: 1_u32,
        command_id: draw.id(),
    })
}

/// Reports several things about one slot, which may contradict each other.
fn report(draw: &Draw<'_>, replica: &Replica, any_group: u32, any_disk: u32) -> Option<wire::ReportWork> {
    let map = replica.machine.map();
    let table = draw.one_of(&[t::EXTENTS, t::GARBAGE]);
    let (key, value) =
        draw.any(replica.rows.rows(table).into_iter()).filter(|_| draw.chance(70)).unwrap_or_default();
    let (id, extent) = t::extent_of(&key).unwrap_or((proto::GroupId(any_group), proto::ExtentId(0)));
    let extent = if extent.0 == 0 { Bytes::new() } else { extent.to_wire() };
    let wire::Group { id: group, epoch, slots, .. } = wire::Group::from(map.groups().get(&id)?);
    let left = wire::GarbageRow::decode(value).unwrap_or_default().slots;
    let places = (0..).zip(slots).map(|(slot, it)| wire::GarbageSlot { slot, disk: it.disk });
    let wire::GarbageSlot { slot, disk } = draw.any(places.chain(left))?;
    let disk = if draw.chance(10) { any_disk } else { disk };
    let drops = |percent| {
        Vec::from_iter(draw.maybe(percent, || wire::DropExtent {
            group,
            extent: extent.clone(),
            slot,
            disk,
            epoch,
        }))
    };
    let shards = |percent| {
        let shard = wire::SlotFilled { group, extent: extent.clone(), slot, disk, epoch };
        Vec::from_iter((!extent.is_empty() && draw.chance(percent)).then_some(shard))
    };
    Some(wire::ReportWork {
        node: map.disks().get(&proto::DiskId(disk))?.node.0,
        rebuilt: Vec::from_iter(draw.maybe(70, || wire::SlotRebuilt { group, slot, disk, epoch })),
        dropped: drops(70),
        strays: drops(20),
        filled: shards(50),
        lost: shards(20),
        damaged: shards(20),
        misfits: shards(10),
    })
}
